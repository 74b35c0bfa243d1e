//! Checks Election Safety: each term has at most one period of leadership.
//!
//! A period is identified by node, boot and sequence number, not by node alone. A leader that loses
//! its memory and leads the same term again could append a different entry at the same index, just
//! as a second node could. Thesis Fig. 3.2.

use raft_core::Term;

use crate::oracle::{About, Check, Rule, broken, mirrors::Leadership};

/// The `election-safety` oracle. The record of leaders is part of the state that all oracles share.
#[derive(Clone, Debug, Default)]
pub(crate) struct Election {
    pub(crate) checks: u64,
    /// Whether a leader may continue its term after a restart.
    pub(crate) resumes_term: bool,
}

impl Election {
    /// Returns whether `leadership` lawfully continues the period `previous`, and so needs no
    /// votes.
    pub(crate) fn is_resumed(&self, leadership: Leadership, previous: Option<Leadership>) -> bool {
        let is_restart = |previous: Leadership| {
            previous.slot == leadership.slot && previous.boot < leadership.boot
        };
        self.resumes_term && leadership.number == 1 && previous.is_some_and(is_restart)
    }

    /// Checks the new `leadership` of `term`. It is a violation if the term already
    /// had the period `previous`.
    pub(crate) fn check(
        &mut self,
        term: Term,
        leadership: Leadership,
        previous: Option<Leadership>,
    ) -> Check {
        self.checks += 1;
        match previous {
            None => Ok(()),
            Some(previous) => broken(
                Rule::ElectionSafety,
                "two-leaders",
                leadership.node,
                format!(
                    "{} leads term {term} (boot {}, reign {}), which {} already led (boot {}, \
                     reign {})",
                    leadership.node,
                    leadership.boot,
                    leadership.number,
                    previous.node,
                    previous.boot,
                    previous.number
                )
                .about(&[&leadership.node, &previous.node, &term]),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{NodeId, Role};

    use super::*;
    use crate::oracle::{Rule::ElectionSafety, testkit::Kit};

    #[test]
    fn a_second_node_leading_the_term_is_detected() {
        let mut kit = Kit::with(3, crate::oracle::testkit::ALL, &[Rule::LeaderHoldsDurableQuorum]);
        kit.elect(1, 5, &[2]).unwrap();
        kit.vote(3, 5, 3).unwrap();

        let outcome = kit.lead(3);
        kit.assert_violation(
            outcome,
            ElectionSafety,
            3,
            "n3 leads term 5 (boot 1, reign 1), which n1 already",
        );
    }

    #[test]
    fn the_same_node_leading_a_term_twice_is_detected() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.view(1, |view| view.role = Role::Follower).unwrap();

        let outcome = kit.lead(1);
        kit.assert_violation(outcome, ElectionSafety, 1, "n1 leads term 5 (boot 1, reign 2)");
    }

    #[test]
    fn leading_on_after_a_restart_is_detected() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.crash(1).unwrap();
        kit.boot(1).unwrap();

        let outcome = kit.lead(1);
        kit.assert_violation(
            outcome,
            ElectionSafety,
            1,
            "(boot 2, reign 1), which n1 already led (boot 1",
        );
    }

    #[test]
    fn booting_as_leader_counts_as_an_election() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.crash(1).unwrap();

        let mut view = kit.node(1).view.clone();
        view.role = Role::Leader;
        let outcome = kit.boot_as(1, &view);
        kit.assert_violation(outcome, ElectionSafety, 1, "which n1 already led");
    }

    #[test]
    fn each_new_term_may_have_a_leader() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.elect(1, 6, &[2]).unwrap();
        kit.elect(2, 7, &[3]).unwrap();

        assert_eq!(kit.oracles.terms(), 3);
        assert_eq!(kit.checks(ElectionSafety), 3);
        assert_eq!(kit.oracles.leader_now(), Some(NodeId(2)));
    }
}
