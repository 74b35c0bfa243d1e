//! Checks that every committed entry stays durable on the disks of a quorum.
//!
//! Only disks count. An entry that a node has only in memory does not count, and an entry on the
//! disk of a crashed node does. Thesis §3.5, §3.8.

use raft_core::{LogIndex, NodeId};

use crate::oracle::{About, Check, Rule, broken, mirrors::Mirrors};

/// The `committed-durable` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durable {
    pub(crate) checks: u64,
}

impl Durable {
    /// Checks that a quorum has the committed log on disk, after `node` has extended it.
    pub(crate) fn on_committed(&mut self, mirrors: &Mirrors, node: NodeId) -> Check {
        self.check(mirrors, node, "was committed")
    }

    /// Checks that a quorum still has the committed log on disk, after the disk of `node` lost or
    /// replaced its entries from index `from` on.
    pub(crate) fn on_disk_truncated(
        &mut self,
        mirrors: &Mirrors,
        node: NodeId,
        from: LogIndex,
    ) -> Check {
        if from > mirrors.committed.last() {
            return Ok(());
        }
        self.check(mirrors, node, "is committed")
    }

    fn check(&mut self, mirrors: &Mirrors, node: NodeId, predicate: &str) -> Check {
        let upto = mirrors.committed.last();
        if upto <= mirrors.bootstrap_index {
            return Ok(());
        }

        self.checks += 1;
        let chain = mirrors.committed.at(upto);
        // The prefix hash at `upto` covers all earlier entries, so one comparison is enough.
        let holders = mirrors.nodes_where(|mirror| mirror.disk.at(upto) == chain);
        let quorum = mirrors.commit_quorum;
        if quorum.is_in(holders) {
            return Ok(());
        }

        broken(
            Rule::CommittedDurable,
            "not-durable",
            node,
            format!(
                "index {upto} {predicate}, but {} would still have it after a crash",
                mirrors.of_voters(quorum, holders)
            )
            .about(&[&upto]),
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::oracle::{
        Rule::CommittedDurable,
        testkit::{Kit, hard},
    };

    fn leader_with_two_entries() -> Kit {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        kit.append(1, 1, 2).unwrap();
        kit
    }

    /// The scenario comes from openraft #1753.
    #[test]
    fn a_commit_on_memory_alone_is_detected() {
        let mut kit = leader_with_two_entries();
        kit.append(2, 1, 2).unwrap();
        kit.append(3, 1, 2).unwrap();
        kit.store(2).unwrap();

        let outcome = kit.commit(1, 2);
        kit.assert_violation(
            outcome,
            CommittedDurable,
            1,
            "of 3 voters only n2 would still have it",
        );
    }

    #[test]
    fn a_quorum_without_the_leaders_own_disk_is_enough() {
        let mut kit = leader_with_two_entries();
        kit.replicate(2, 1, 2).unwrap();
        kit.replicate(3, 1, 2).unwrap();
        kit.commit(1, 2).unwrap();
        assert_eq!(kit.checks(CommittedDurable), 1);
    }

    /// The scenario comes from openraft #1753.
    #[test]
    fn the_disk_of_a_crashed_node_counts() {
        let mut kit = leader_with_two_entries();
        kit.store(1).unwrap();
        kit.replicate(2, 1, 2).unwrap();
        kit.crash(2).unwrap();
        kit.commit(1, 2).unwrap();
    }

    #[test]
    fn a_write_acknowledged_above_a_hole_does_not_count() {
        let mut kit = leader_with_two_entries();
        kit.store(1).unwrap();
        kit.append(2, 1, 2).unwrap();
        // The write is emitted but not durable, like one that was acknowledged while an earlier
        // write is incomplete.
        kit.emit_write(2, None, None, &[]).unwrap();
        let outcome = kit.commit(1, 2);
        kit.assert_violation(outcome, CommittedDurable, 1, "only n1 would still");
    }

    #[test]
    fn a_disk_that_drops_a_committed_entry_is_detected() {
        let mut kit = leader_with_two_entries();
        kit.store(1).unwrap();
        kit.replicate(2, 1, 2).unwrap();
        kit.commit(1, 2).unwrap();

        // n2 does not know of the commit yet and truncates its log.
        kit.log(2, 2, &[]).unwrap();
        let outcome = kit.store(2);
        kit.assert_violation(
            outcome,
            CommittedDurable,
            2,
            "index 2 is committed, but of 3 voters only n1 would still",
        );
    }

    #[test]
    fn a_disk_that_loses_a_committed_entry_in_a_crash_is_detected() {
        let mut kit = Kit::settled(2);
        kit.crash_leaving(3, hard(1, 1), 1).unwrap();
        let outcome = kit.crash_leaving(2, hard(1, 1), 0);
        kit.assert_violation(outcome, CommittedDurable, 2, "only n1 would still");
    }
}
