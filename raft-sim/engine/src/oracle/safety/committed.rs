//! Checks that a committed entry never changes.
//!
//! The first node that commits an index adds its entry to the global committed log. Every later
//! commit on any node must have the same prefix, and no node may change entries that it has
//! committed. Thesis Fig. 3.2 (State Machine Safety), §3.6.2.

use raft_core::{LogIndex, NodeId};

use crate::oracle::{
    About, Check, Rule, broken,
    mirrors::{CommitStep, Mirrors},
};

/// The `committed-immutable` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Committed {
    pub(crate) checks: u64,
}

impl Committed {
    /// Checks that the commit index of `node` rose to `commit` consistently. `step` is the result
    /// of comparing its log with the committed log.
    pub(crate) fn on_commit(
        &mut self,
        mirrors: &Mirrors,
        node: NodeId,
        commit: LogIndex,
        step: CommitStep,
    ) -> Check {
        match step {
            CommitStep::Agrees => {
                self.checks += 1;
                Ok(())
            }
            CommitStep::Advanced { before } => {
                // The first commit has nothing to be compared with.
                if before > LogIndex::ZERO {
                    self.checks += 1;
                }
                Ok(())
            }
            CommitStep::Conflict { index } => broken(
                Rule::CommittedImmutable,
                "other-entry",
                node,
                format!(
                    "{node} committed up to {commit}, but at or below {index} its log differs \
                     from what was committed before (up to {})",
                    mirrors.committed.last()
                )
                .about(&[&node, &commit, &mirrors.committed.last()]),
            ),
            CommitStep::BeyondLog => broken(
                Rule::CommittedImmutable,
                "beyond-log",
                node,
                format!("{node} committed up to {commit}, beyond the end of its own log")
                    .about(&[&node, &commit]),
            ),
        }
    }

    /// Checks that a change to the log of the node at `slot`, starting at `from`, leaves its
    /// entries up to `commit` unchanged.
    pub(crate) fn on_log(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        from: LogIndex,
        commit: LogIndex,
    ) -> Check {
        if from > commit {
            return Ok(());
        }

        self.checks += 1;
        let node = &mirrors.nodes[slot];
        if node.memory.at(commit) == mirrors.committed.at(commit) {
            return Ok(());
        }

        broken(
            Rule::CommittedImmutable,
            "changed",
            node.id,
            format!(
                "{} changed its log from index {from} on, although it had committed up to \
                 {commit}",
                node.id
            )
            .about(&[&node.id, &from, &commit]),
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::oracle::{
        Rule::CommittedImmutable,
        testkit::{Kit, entry},
    };

    #[test]
    fn committing_something_else_at_an_index_is_detected() {
        let mut kit = Kit::settled(2);
        kit.crash(3).unwrap();
        kit.boot(3).unwrap();
        kit.log(3, 2, &[entry(2, 2)]).unwrap();

        let outcome = kit.commit(3, 2);
        kit.assert_violation(
            outcome,
            CommittedImmutable,
            3,
            "n3 committed up to 2, but at or below 2 its log differs",
        );
    }

    #[test]
    fn committing_beyond_the_log_is_detected() {
        let mut kit = Kit::settled(2);
        kit.replicate(1, 1, 1).unwrap();
        kit.replicate(2, 1, 1).unwrap();
        kit.commit(1, 3).unwrap();

        let outcome = kit.commit(3, 3);
        kit.assert_violation(outcome, CommittedImmutable, 3, "beyond the end of its own log");
    }

    #[test]
    fn truncating_committed_entries_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = kit.log(2, 3, &[]);
        kit.assert_violation(
            outcome,
            CommittedImmutable,
            2,
            "changed its log from index 3 on, although it had committed up to 3",
        );
    }

    #[test]
    fn commits_that_match_the_committed_log_pass_and_are_counted() {
        let mut kit = Kit::settled(3);
        let before = kit.checks(CommittedImmutable);
        assert_eq!(before, 2, "the first commit had nothing to compare with");

        kit.replicate(1, 1, 1).unwrap();
        kit.replicate(2, 1, 1).unwrap();
        kit.commit(1, 4).unwrap();
        kit.commit(2, 4).unwrap();

        // n3 may change entries that it has not committed.
        kit.log(3, 4, &[entry(1, 4)]).unwrap();
        kit.commit(3, 4).unwrap();
        assert_eq!(kit.oracles.committed().0, 4);
    }
}
