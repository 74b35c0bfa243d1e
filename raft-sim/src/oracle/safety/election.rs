//! Checks Election Safety: each term has at most one period of leadership.
//!
//! A period is identified by node, boot and sequence number, not by node alone. A leader that loses
//! its memory and leads the same term again could append a different entry at the same index, just
//! as a second node could. Thesis Fig. 3.2.

use raft_core::Term;

use crate::oracle::{About, Check, OracleId, broken, mirrors::Reign};

/// The `election-safety` oracle. The record of leaders is part of the state that all oracles share.
#[derive(Clone, Debug, Default)]
pub(crate) struct Election {
    pub(crate) checks: u64,
    /// Whether a leader may continue its term after a restart.
    pub(crate) resumes_term: bool,
}

impl Election {
    /// Returns whether `reign` lawfully continues the period `held`, and so needs no votes.
    pub(crate) fn is_resumed(&self, reign: Reign, held: Option<Reign>) -> bool {
        let is_restart = |held: Reign| held.slot == reign.slot && held.boot < reign.boot;
        self.resumes_term && reign.number == 1 && held.is_some_and(is_restart)
    }

    /// Checks the new leadership period `reign` of `term`. It is a violation if the term already
    /// had the period `held`.
    pub(crate) fn judge(&mut self, term: Term, reign: Reign, held: Option<Reign>) -> Check {
        self.checks += 1;
        match held {
            None => Ok(()),
            Some(held) => broken(
                OracleId::ElectionSafety,
                reign.node,
                format!(
                    "{} leads term {term} (boot {}, reign {}), which {} already led (boot {}, \
                     reign {})",
                    reign.node, reign.boot, reign.number, held.node, held.boot, held.number
                )
                .about(&[&reign.node, &held.node, &term]),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{NodeId, Role};

    use super::*;
    use crate::oracle::OracleId::ElectionSafety;
    use crate::oracle::testkit::Kit;

    #[test]
    fn a_second_node_leading_the_term_is_seen() {
        let mut kit =
            Kit::with(3, crate::oracle::testkit::ALL, &[OracleId::LeaderHoldsDurableQuorum]);
        kit.elect(1, 5, &[2]).unwrap();
        kit.vote(3, 5, 3).unwrap();
        let seen = kit.lead(3);
        kit.broke(seen, ElectionSafety, 3, "n3 leads term 5 (boot 1, reign 1), which n1 already");
    }

    #[test]
    fn the_same_node_reigning_twice_in_a_term_is_seen() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.view(1, |v| v.role = Role::Follower).unwrap();
        let seen = kit.lead(1);
        kit.broke(seen, ElectionSafety, 1, "n1 leads term 5 (boot 1, reign 2)");
    }

    #[test]
    fn leading_on_after_a_restart_is_seen() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.crash(1).unwrap();
        kit.boot(1).unwrap();
        let seen = kit.lead(1);
        kit.broke(seen, ElectionSafety, 1, "(boot 2, reign 1), which n1 already led (boot 1");
    }

    #[test]
    fn a_leader_already_at_boot_counts_as_a_reign() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.crash(1).unwrap();
        let mut view = kit.node(1).view.clone();
        view.role = Role::Leader;
        let seen = kit.boot_as(1, &view);
        kit.broke(seen, ElectionSafety, 1, "which n1 already led");
    }

    #[test]
    fn new_reigns_in_new_terms_are_fine() {
        let mut kit = Kit::new(3);
        kit.elect(1, 5, &[2]).unwrap();
        kit.elect(1, 6, &[2]).unwrap();
        kit.elect(2, 7, &[3]).unwrap();
        assert_eq!(kit.oracles.terms(), 3);
        assert_eq!(kit.checks(ElectionSafety), 3);
        assert_eq!(kit.oracles.leader_now(), Some(NodeId(2)));
    }
}
