//! Checks that, when a node becomes leader, a quorum has persisted its vote for that node.
//!
//! A vote that a crash can erase would let the same voters elect another leader in the same term.
//! Thesis §3.4, §3.8.

use raft_core::Term;

use crate::oracle::{About, Check, Rule, broken, mirrors::Mirrors};

/// The `leader-holds-durable-quorum` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuorumAtElection {
    pub(crate) checks: u64,
    /// Whether a vote may count that its sender never persisted, because the sender persisted a
    /// later term first.
    pub(crate) late_votes: bool,
}

impl QuorumAtElection {
    /// Checks that a quorum has persisted its vote for the node at `slot`, which became leader of
    /// `term`.
    pub(crate) fn check(&mut self, mirrors: &Mirrors, slot: usize, term: Term) -> Check {
        self.checks += 1;
        let node = mirrors.nodes[slot].id;
        let quorum = mirrors.nodes[slot].quorum;

        let mut holders = mirrors.durable_votes(term, node);
        if self.late_votes {
            // A node with a later durable term cannot vote for another candidate either.
            // `only-voters-count` checks that it actually granted its vote.
            holders |= mirrors.nodes_where(|other| other.hard.term > term);
        }
        if quorum.is_in(holders) {
            return Ok(());
        }

        broken(
            Rule::LeaderHoldsDurableQuorum,
            "votes",
            node,
            format!(
                "{node} leads term {term}, but {} ever persisted a vote for it",
                mirrors.of_voters(quorum, holders)
            )
            .about(&[&node, &term]),
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::oracle::{Rule::LeaderHoldsDurableQuorum, testkit::Kit};

    #[test]
    fn too_few_votes_are_detected() {
        let mut kit = Kit::new(3);
        let outcome = kit.elect(1, 2, &[]);
        kit.assert_violation(
            outcome,
            LeaderHoldsDurableQuorum,
            1,
            "of 3 voters only n1 ever persisted a vote",
        );
    }

    #[test]
    fn four_voters_need_three() {
        let mut kit = Kit::new(4);
        let outcome = kit.elect(1, 2, &[2]);
        kit.assert_violation(outcome, LeaderHoldsDurableQuorum, 1, "only n1, n2");
        Kit::new(4).elect(1, 2, &[2, 3]).unwrap();
    }

    #[test]
    fn a_vote_only_in_memory_does_not_count() {
        let mut kit = Kit::new(3);
        kit.vote(1, 2, 1).unwrap();
        kit.vote_in_memory(2, 2, 1).unwrap();
        let outcome = kit.lead(1);
        kit.assert_violation(outcome, LeaderHoldsDurableQuorum, 1, "only n1");
    }

    #[test]
    fn voters_that_moved_on_or_crashed_still_count() {
        let mut kit = Kit::new(5);
        for voter in [1, 2, 3] {
            kit.vote(voter, 2, 1).unwrap();
        }
        kit.vote(2, 3, 0).unwrap();
        kit.crash(3).unwrap();

        kit.lead(1).unwrap();
        assert_eq!(kit.checks(LeaderHoldsDurableQuorum), 1);
    }
}
