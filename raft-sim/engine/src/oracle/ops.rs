//! Records the outcome of each client operation.
//!
//! The record has both the client's side (succeeded, rejected or unknown) and the state machines'
//! side (applied at an index, or never applied).

use raft_core::LogIndex;

use crate::collections::FixedMap;

/// The known state of one client operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OperationRecord {
    /// Whether the operation is a read.
    pub(super) read: bool,
    /// Whether some node has accepted the operation.
    pub(super) accepted: bool,
    /// Whether the latest attempt was rejected and no node has accepted the operation since.
    pub(super) declined: bool,
    /// The index at which the operation's command was applied, if it was.
    pub(super) applied: Option<LogIndex>,
    /// Set if the client learned that the operation definitely had no effect. The value is the
    /// number of unsafe recoveries that the cluster had gone through by then.
    pub(super) refused_in: Option<u32>,
    /// Whether the operation is a write whose client gave up without learning the outcome.
    pub(super) unknown: bool,
    /// The index that was returned to the client, if the operation is a write that succeeded.
    pub(super) returned: Option<LogIndex>,
}

/// The records of all client operations in a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Ops {
    records: FixedMap<u64, OperationRecord>,
    /// For each log index, the operation that was first applied there.
    applied_at: Vec<Option<u64>>,
    /// The number of unsafe recoveries so far.
    epoch: u32,
    /// The number of operations that some node has applied.
    pub(super) commits: u64,
    /// The number of writes whose outcome is unknown to their client.
    pub(super) unknown: u64,
    /// The number of writes with an unknown outcome that were applied.
    pub(super) unknown_applied: u64,
}

impl Ops {
    /// Returns the record of `op`, creating it if necessary.
    pub(super) fn record(&mut self, op: u64) -> &mut OperationRecord {
        self.records.entry(op).or_default()
    }

    /// Returns the record of `op`, if there is one.
    pub(super) fn get(&self, op: u64) -> Option<&OperationRecord> {
        self.records.get(&op)
    }

    /// Returns the operation that was first applied at `index`.
    pub(super) fn at(&self, index: LogIndex) -> Option<u64> {
        let at = usize::try_from(index.0.checked_sub(1)?).ok()?;
        self.applied_at.get(at).copied().flatten()
    }

    /// Records that `op` was applied at `index`. Only the first index of an operation and the first
    /// operation at an index are kept.
    pub(super) fn note_applied(&mut self, op: u64, index: LogIndex) {
        let record = self.records.entry(op).or_default();
        if record.applied.is_none() {
            record.applied = Some(index);
            self.commits += 1;
            if record.unknown {
                self.unknown_applied += 1;
            }
        }

        let at = index.prev().0 as usize;
        if at >= self.applied_at.len() {
            self.applied_at.resize(at + 1, None);
        }
        let first = &mut self.applied_at[at];
        if first.is_none() {
            *first = Some(op);
        }
    }

    /// Records that the client of `op` learned that the operation had no effect.
    pub(super) fn note_refused(&mut self, op: u64) {
        let epoch = self.epoch;
        self.record(op).refused_in = Some(epoch);
    }

    /// Returns whether `op` was definitely rejected in the current epoch. An earlier epoch does not
    /// count, because a survivor's log may revive an entry that the lost nodes had overwritten.
    pub(super) fn is_refused(&self, op: u64) -> bool {
        self.get(op).is_some_and(|record| record.refused_in == Some(self.epoch))
    }

    /// Records an unsafe recovery that kept the log only up to index `kept`, so that later
    /// operations count as never applied. Returns whether any of them had been acknowledged to a
    /// client.
    pub(super) fn begin_epoch(&mut self, kept: LogIndex) -> bool {
        self.epoch += 1;

        let mut acknowledged = false;
        let kept = usize::try_from(kept.0).unwrap_or(usize::MAX).min(self.applied_at.len());
        for op in self.applied_at.drain(kept..).flatten() {
            if let Some(record) = self.records.get_mut(&op) {
                record.applied = None;
                acknowledged |= record.returned.is_some();
            }
        }
        acknowledged
    }

    /// Records that the client of `op` gave up. Reads are not counted, because they have no effect.
    pub(super) fn note_unknown(&mut self, op: u64) {
        let record = self.records.entry(op).or_default();
        if record.read || record.unknown {
            return;
        }

        record.unknown = true;
        self.unknown += 1;
        if record.applied.is_some() {
            self.unknown_applied += 1;
        }
    }
}
