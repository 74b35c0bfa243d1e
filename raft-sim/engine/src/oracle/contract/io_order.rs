//! `lane-order`: a node emits its writes and its state machine work in log order.
//!
//! A driver executes its write queue and its apply queue without further checks, so the work must
//! be contiguous: writes are numbered without gaps, and an append starts where the log ends.
//! `apply-once-in-order` checks that each batch of entries to apply follows the previous one.

use raft_core::{LogIndex, NodeId};

use crate::{
    oracle::{About, Check, Cluster, Defect, Details, mirrors::NODES_MAX},
    process::EntryId,
};

#[derive(Clone, Copy, Debug, Default)]
struct QueueEnds {
    /// The sequence number of the last write.
    sequence: u64,
    /// The last log index after all emitted writes.
    log_end: LogIndex,
}

/// The oracle that checks that writes are emitted in order and without gaps.
#[derive(Clone, Debug)]
pub(crate) struct LaneOrder {
    pub(crate) checks: u64,
    queues: Vec<QueueEnds>,
}

impl Default for LaneOrder {
    fn default() -> Self {
        Self { checks: 0, queues: vec![QueueEnds::default(); NODES_MAX] }
    }
}

impl LaneOrder {
    /// Records that the node at `slot` started from a log that ends at `last`.
    pub(crate) fn on_boot(&mut self, slot: usize, last: LogIndex) {
        self.queues[slot] = QueueEnds { sequence: 0, log_end: last };
    }

    /// Records that a write publishes a snapshot at `index`. Unless `keep_log` is set, the log
    /// continues from that index.
    pub(crate) fn on_publish(&mut self, slot: usize, index: LogIndex, keep_log: bool) {
        if !keep_log {
            self.queues[slot].log_end = index;
        }
    }

    /// Checks that an emitted write has the next sequence number, leaves no gap in the log, and
    /// truncates at or below `commit` only if it appends up to that index again.
    pub(crate) fn on_persist(
        &mut self,
        slot: usize,
        node: NodeId,
        commit: LogIndex,
        sequence: u64,
        truncate_from: Option<LogIndex>,
        entries: &[EntryId],
    ) -> Check {
        self.checks += 1;
        let queue = &mut self.queues[slot];
        if sequence != queue.sequence + 1 {
            return Defect::WriteSequenceGap.at(
                node,
                format!("{node} emits write {sequence} after {}", queue.sequence).about(&[&node]),
            );
        }
        queue.sequence = sequence;

        if let Some(from) = truncate_from {
            if from == LogIndex::ZERO || from > queue.log_end.next() {
                return Defect::TruncationBeyondLog.at(
                    node,
                    format!("{node} truncates from {from}, but its log ends at {}", queue.log_end)
                        .about(&[&node, &from, &queue.log_end]),
                );
            }

            // A follower may commit entries whose write is still waiting for space in the write
            // window. That write then truncates the conflicting entries on disk and appends the
            // committed ones, which is valid.
            let end = entries.last().map_or(LogIndex::ZERO, |entry| entry.position.index);
            if from <= commit && end < commit {
                return Defect::TruncationOfCommitted.at(
                    node,
                    format!("{node} truncates from {from}, at or below its commit index {commit}")
                        .about(&[&node, &from, &commit]),
                );
            }
            queue.log_end = from.prev();
        }

        for entry in entries {
            if entry.position.index != queue.log_end.next() {
                return Defect::AppendGap.at(
                    node,
                    format!(
                        "{node} writes entry {} where its log ends at {}",
                        entry.position.index, queue.log_end
                    )
                    .about(&[&node, &entry.position.index, &queue.log_end]),
                );
            }
            queue.log_end = entry.position.index;
        }
        Ok(())
    }
}

/// A write must not append entries that the snapshot in the same write already covers.
pub(crate) fn on_write_with_snapshot(
    cluster: &impl Cluster,
    n: usize,
    first: LogIndex,
    snapshot: LogIndex,
) -> Check {
    if !cluster.strictness().on || first == LogIndex::ZERO || first > snapshot {
        return Ok(());
    }

    let id = cluster.node(n).id;
    Defect::WriteOverlapsSnapshot.at(
        id,
        format!(
            "{id} appends from entry {first} in a write that publishes a snapshot at {snapshot}"
        )
        .about(&[&id, &first, &snapshot]),
    )
}

pub(crate) fn impossible_write(cluster: &impl Cluster, n: usize, why: &str) -> Check {
    let id = cluster.node(n).id;
    Defect::WriteRejectedByDisk.at(id, Details::quote(why).within(|why| format!("at {id}, {why}")))
}

pub(crate) fn apply_during_install(
    cluster: &impl Cluster,
    n: usize,
    first: LogIndex,
    install: LogIndex,
) -> Check {
    let id = cluster.node(n).id;
    Defect::ApplyBeforeInstall.at(
        id,
        format!("{id} emits entry {first} for apply before the snapshot at {install} is installed")
            .about(&[&id, &first, &install]),
    )
}

/// A request for a snapshot must come directly after the last entry that the snapshot covers.
pub(crate) fn on_snapshot_due(cluster: &impl Cluster, n: usize, index: LogIndex) -> Check {
    let id = cluster.node(n).id;
    let applied = cluster.node(n).machine.applied();
    if applied == index {
        return Ok(());
    }

    Defect::SnapshotOutOfOrder.at(
        id,
        format!("{id} requests a snapshot at {index}, but its state machine is at {applied}")
            .about(&[&id, &index, &applied]),
    )
}

#[cfg(test)]
mod tests {
    use raft_core::{Role, Term};

    use super::*;
    use crate::oracle::{
        Observation, Rule,
        Rule::LaneOrder as ID,
        testkit::{Kit, Outcome, entry},
    };

    #[test]
    fn a_gap_between_writes_is_detected() {
        let mut kit = Kit::new(3);
        let outcome = kit.observe(Observation::PersistHanded {
            node: NodeId(1),
            sequence: 2,
            hard: None,
            truncate_from: None,
            entries: &[],
            snapshot: None,
        });
        kit.assert_violation(outcome, ID, 1, "emits write 2 after 0");
    }

    #[test]
    fn a_gap_between_written_entries_is_detected() {
        let mut kit = Kit::new(3);
        kit.emit_write(1, None, None, &[entry(1, 1), entry(1, 2)]).unwrap();
        let outcome = kit.emit_write(1, None, None, &[entry(1, 4)]);
        kit.assert_violation(outcome, ID, 1, "writes entry 4 where its log ends at 2");
    }

    #[test]
    fn a_truncation_beyond_the_end_of_the_log_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = kit.emit_write(2, None, Some(5), &[]);
        kit.assert_violation(outcome, ID, 2, "truncates from 5, but its log ends at 3");
    }

    #[test]
    fn a_truncation_from_index_zero_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = kit.emit_write(2, None, Some(0), &[]);
        kit.assert_violation(outcome, ID, 2, "truncates from 0");
    }

    #[test]
    fn a_truncation_of_a_committed_entry_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = kit.emit_write(2, None, Some(3), &[]);
        kit.assert_violation(outcome, ID, 2, "truncates from 3, at or below its commit index 3");
    }

    #[test]
    fn uncommitted_entries_may_be_replaced() {
        let mut kit = Kit::settled(3);
        kit.emit_write(2, None, None, &[entry(1, 4), entry(1, 5)]).unwrap();
        kit.emit_write(2, None, Some(4), &[entry(2, 4)]).unwrap();
        kit.emit_write(2, None, None, &[entry(2, 5)]).unwrap();
    }

    fn announce(kit: &mut Kit, role: Role, term: u64) -> Outcome {
        kit.observe(Observation::RoleChanged { node: NodeId(1), role, term: Term(term) })
    }

    #[test]
    fn a_role_change_of_an_earlier_term_is_detected() {
        let mut kit = Kit::new(3);
        announce(&mut kit, Role::Candidate, 2).unwrap();
        announce(&mut kit, Role::Leader, 2).unwrap();
        announce(&mut kit, Role::Follower, 2).unwrap();
        announce(&mut kit, Role::PreCandidate, 2).unwrap();
        announce(&mut kit, Role::Candidate, 3).unwrap();
        let outcome = announce(&mut kit, Role::Follower, 2);
        assert_eq!(outcome.as_ref().unwrap_err().rule, Rule::RoleOrder);
        kit.assert_violation(outcome, ID, 1, "change to Follower: n1 reports term 2 after term 3");
    }

    #[test]
    fn becoming_leader_twice_in_a_term_is_detected() {
        let mut kit = Kit::new(3);
        announce(&mut kit, Role::Leader, 2).unwrap();
        let outcome = announce(&mut kit, Role::Leader, 2);
        kit.assert_violation(outcome, ID, 1, "n1 has already been the leader of term 2");
    }

    #[test]
    fn only_durable_entries_can_be_read_back() {
        let mut kit = Kit::new(3);
        kit.replicate(1, 1, 2).unwrap();
        kit.append(1, 1, 1).unwrap();
        let read = |kit: &mut Kit, first, last| {
            kit.observe(Observation::ReadEntries {
                node: NodeId(1),
                first: LogIndex(first),
                last: LogIndex(last),
            })
        };

        read(&mut kit, 1, 2).unwrap();
        let outcome = read(&mut kit, 2, 3);
        kit.assert_violation(
            outcome,
            ID,
            1,
            "asks for entries 2 to 3, but its disk is durable up to 2",
        );
        let outcome = read(&mut kit, 0, 1);
        kit.assert_violation(outcome, ID, 1, "asks for entries 0 to 1");
        let outcome = read(&mut kit, 2, 1);
        kit.assert_violation(outcome, ID, 1, "asks for entries 2 to 1");
    }

    #[test]
    fn a_violation_that_the_host_detects_is_reported() {
        let mut kit = Kit::new(3);
        let how = "ticket 7 ended twice";
        let outcome = kit.observe(Observation::ContractBroken { node: NodeId(2), how });
        assert_eq!(outcome.as_ref().unwrap_err().rule, Rule::DriverContract);
        kit.assert_violation(outcome, ID, 2, "ticket 7 ended twice: seen by the host of n2");
    }

    #[test]
    fn write_sequence_numbers_restart_with_each_boot() {
        let mut kit = Kit::new(3);
        kit.replicate(1, 1, 2).unwrap();
        kit.crash(1).unwrap();
        kit.boot(1).unwrap();
        kit.replicate(1, 1, 1).unwrap();
    }
}
