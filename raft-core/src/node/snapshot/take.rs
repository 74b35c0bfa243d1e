//! Taking snapshots of the local state machine (thesis §5.1.1–§5.1.2).
//!
//! `TakeSnapshot` is ordered in the apply queue, so the state machine is exactly at the requested
//! index when the driver executes it. The configuration, settings, timestamp and label in the
//! snapshot metadata are those at that index, not the newest ones.

use alloc::boxed::Box;

use crate::{
    base::cached::Cached,
    error::Rejected,
    input::{Capacity, Changed, Input},
    log::skips::Lookahead,
    node::{Node, membership::witness::DataState},
    options::Options,
    output::Output,
    snapshot::{
        PublishSnapshot, SnapshotId, SnapshotTaken, TakeSnapshotError,
        meta::SnapshotMeta,
        state::{PendingSnapshot, SnapshotThreshold},
    },
    types::{Instant, LogIndex, LogPosition, Role},
};

/// The minimum snapshot size assumed when comparing log growth with the snapshot, so that a nearly
/// empty state machine is not snapshotted after every entry.
const GROWTH_FLOOR_BYTES: u64 = 64 << 10;

/// The approximate disk overhead of an entry in bytes, excluding its payload.
const ENTRY_BYTES: u64 = 32;

/// The log growth in the hard state may lag by up to the snapshot threshold divided by this.
const GROWTH_LAG_DIVISOR: u64 = 8;

/// Returns how many payload bytes may be applied after a snapshot of `size` bytes before the next
/// is due, or `None` if there is no byte limit.
fn bytes_limit(options: &Options, size: u64) -> Option<u64> {
    let factor = u64::from(options.snapshot_growth);
    let by_growth = size.max(GROWTH_FLOOR_BYTES).saturating_mul(factor);
    match (factor, options.snapshot_bytes) {
        (0, 0) => None,
        (0, bytes_max) => Some(bytes_max),
        (_, 0) => Some(by_growth),
        (_, bytes_max) => Some(by_growth.min(bytes_max)),
    }
}

/// Returns whether the options call for a snapshot after applying `entries` entries with `bytes` of
/// payload since a snapshot of `size` bytes.
fn policy_wants_snapshot(options: &Options, entries: u64, bytes: u64, size: u64) -> bool {
    let by_count = options.snapshot_entries > 0 && entries >= options.snapshot_entries;
    let by_bytes = bytes_limit(options, size).is_some_and(|limit| bytes > limit);
    entries > 0 && (by_count || by_bytes)
}

/// Returns whether a nearly full store should take a snapshot, which is when that would free more
/// space than it uses. If `expects_more` entries can still arrive, small gains are postponed.
fn full_store_wants_snapshot(entries: u64, bytes: u64, size: u64, expects_more: bool) -> bool {
    let freed = bytes.saturating_add(entries.saturating_mul(ENTRY_BYTES));
    freed > if expects_more { size.max(GROWTH_FLOOR_BYTES) } else { size }
}

impl Node {
    /// Requests a snapshot now, regardless of the thresholds in `Options`.
    ///
    /// The snapshot covers everything emitted for applying when the node next emits
    /// `Output::TakeSnapshot`. [`Node::snapshot`] returns its metadata once it is durable.
    ///
    /// # Errors
    /// Returns a [`TakeSnapshotError`] if the node is halted, a snapshot is in progress, nothing
    /// was committed since the last one, or the state machine lacks data. The node is unchanged.
    pub fn take_snapshot(&mut self, now: Instant) -> Result<(), TakeSnapshotError> {
        let checked = self.check_take_snapshot();
        match self.step(now, Input::TakeSnapshot) {
            Ok(_) => Ok(()),
            Err(_) => Err(checked.err().unwrap_or(TakeSnapshotError::Halted)),
        }
    }

    /// Returns the payload, in bytes, that has been emitted for applying since the newest snapshot.
    #[must_use]
    pub fn bytes_since_snapshot(&self) -> u64 {
        self.snapshots.grown_bytes()
    }

    fn check_take_snapshot(&self) -> Result<(), TakeSnapshotError> {
        if self.halted.is_some() {
            return Err(TakeSnapshotError::Halted);
        }
        if self.snapshots.taking.is_some() || self.snapshots.incoming().is_some() {
            return Err(TakeSnapshotError::InProgress);
        }

        let newest = self.snapshots.newest_index();
        // Compare with the commit index, because only committed entries are certain to be applied.
        if self.commit <= newest {
            return Err(TakeSnapshotError::NothingNew { newest });
        }
        if self.data_state() == DataState::Missing {
            Err(TakeSnapshotError::NoData)
        } else {
            Ok(())
        }
    }

    pub(crate) fn on_take_snapshot(&mut self) -> Result<(), Rejected> {
        self.check_take_snapshot().map_err(|_| Rejected::SnapshotRefused)?;
        self.snapshots.wanted = true;
        self.snapshots.retry_at.clear();
        Ok(())
    }

    /// Returns whether the term index is nearly full and a snapshot taken now would free part of
    /// it.
    pub(super) fn term_index_needs_snapshot(&self) -> bool {
        self.term_index_is_nearly_full()
            && self
                .log
                .term_at(self.machine.emitted)
                .is_some_and(|term| term != self.log.base().term)
    }

    /// Returns whether the term index is at least three quarters full.
    fn term_index_is_nearly_full(&self) -> bool {
        let runs = self.log.term_runs() as u64;
        let max = u64::from(self.options.term_runs_max);
        runs.saturating_mul(4) >= max.saturating_mul(3)
    }

    /// Returns whether the fast path needs to call [`Node::take_if_due`].
    #[inline(always)]
    pub(crate) fn snapshot_may_be_due(&self) -> bool {
        let not_due = &self.snapshots.not_due.0;
        let emitted = &self.snapshots.handed_out;
        self.machine.emitted >= not_due.upto || emitted.bytes > not_due.bytes
    }

    /// Returns whether the hard state should be rewritten to record the log's growth, because a
    /// restart would otherwise underestimate it significantly.
    pub(crate) fn has_grown_unwritten(&self) -> bool {
        let unwritten = self.snapshots.grown_bytes().saturating_sub(self.hard.grown_bytes);
        unwritten > 0
            && self.bytes_limit().is_some_and(|limit| unwritten > limit / GROWTH_LAG_DIVISOR)
    }

    fn bytes_limit(&self) -> Option<u64> {
        let size = self.snapshots.newest.as_ref().map_or(0, |meta| meta.size_bytes);
        bytes_limit(&self.options, size)
    }

    /// Precomputes the index and byte count up to which the fast path can skip the snapshot check.
    pub(crate) fn schedule_snapshot_check(&mut self) {
        let snapshots = &self.snapshots;
        let options = &self.options;
        let never = SnapshotThreshold { upto: LogIndex(u64::MAX), bytes: u64::MAX };
        // The hard state must record the log's growth beyond this many bytes.
        let recorded =
            |limit: u64| self.hard.grown_bytes.saturating_add(limit / GROWTH_LAG_DIVISOR);
        let bytes_after = |grown: u64| snapshots.sizes.newest().saturating_add(grown);

        let not_due = if snapshots.taking.is_some() || snapshots.retry_at.is_some() {
            // Finishing the snapshot or the retry delay leaves the fast path, which recomputes
            // this. The log still grows until then.
            let bytes = self.bytes_limit().map(recorded).map_or(never.bytes, bytes_after);
            SnapshotThreshold { bytes, ..never }
        } else if snapshots.wanted
            || self.term_index_is_nearly_full()
            || self.capacity != Capacity::All
        {
            SnapshotThreshold::default()
        } else {
            let upto = match options.snapshot_entries {
                0 => never.upto,
                entries => snapshots.newest_index().plus(entries),
            };
            let grown = self.bytes_limit().map(|limit| recorded(limit).min(limit));
            SnapshotThreshold { upto, bytes: grown.map_or(never.bytes, bytes_after) }
        };
        self.snapshots.not_due = Cached(not_due);
    }

    /// Requests a snapshot at the last index emitted for applying, if one is due and can be taken.
    pub(crate) fn take_if_due(&mut self) {
        if self.has_grown_unwritten() {
            self.leave_fast_path();
        }

        let snapshots = &self.snapshots;
        let entries = self.machine.emitted.since(snapshots.newest_index());
        if entries == 0 || snapshots.taking.is_some() || snapshots.retry_at.is_some() {
            return;
        }

        let bytes = snapshots.grown_bytes();
        let size = snapshots.newest.as_ref().map_or(0, |meta| meta.size_bytes);
        // A leader with a full store accepts no commands, so no more entries will arrive once its
        // log is applied.
        let expects_more =
            || self.role() != Role::Leader || self.machine.emitted < self.log.last_index();
        let frees_space = self.capacity != Capacity::All
            && full_store_wants_snapshot(entries, bytes, size, expects_more());
        let is_requested = snapshots.wanted || frees_space;
        let due = is_requested
            || policy_wants_snapshot(&self.options, entries, bytes, size)
            || self.term_index_needs_snapshot();
        if !due || snapshots.incoming().is_some() {
            return;
        }

        if snapshots.handed_out.known_at != self.machine.emitted {
            self.fetch_last_emitted();
            return;
        }
        if self.data_state() == DataState::Missing
            || self.machine.failed.is_some()
            || self.skips.straddle(self.machine.emitted)
        {
            // The state machine will not reach this index, or the index lies between an entry and
            // its skip, where a snapshot would not show whether the entry was applied.
            return;
        }

        self.begin_taking();
    }

    /// Emits `TakeSnapshot` for the last emitted entry. A witness publishes the metadata instead.
    fn begin_taking(&mut self) {
        let Some(meta) = self.metadata_of_emitted() else { return };
        self.snapshots.wanted = false;
        if self.changes.witness_from.is_some() && !self.received_data_snapshot() {
            // A witness has no data, so the metadata is the whole snapshot.
            let digest = SnapshotMeta::WITHOUT_DATA;
            self.publish_own(SnapshotMeta { digest, ..meta });
            return;
        }

        let number = self.snapshots.mint();
        let id = SnapshotId { tag: self.writes.tag(), number };
        let bytes = self.snapshots.handed_out.bytes;
        self.snapshots.taking =
            Some(Box::new(PendingSnapshot { number, meta: meta.clone(), bytes }));
        let meta = Box::new(SnapshotMeta { size_bytes: SnapshotMeta::SIZE_UNKNOWN, ..meta });
        self.outbox.push_back(Output::TakeSnapshot { id, meta });
    }

    /// Builds the snapshot metadata as of the last entry emitted for applying, with digest and size
    /// set to 0.
    pub(super) fn metadata_of_emitted(&self) -> Option<SnapshotMeta> {
        let term = self.log.term_at(self.machine.emitted)?;
        let active = self.markers.history.at(self.machine.emitted);
        assert!(active.index <= self.machine.emitted, "inv:configuration-safety");

        let emitted = &self.snapshots.handed_out;
        Some(SnapshotMeta {
            position: LogPosition::new(term, self.machine.emitted),
            configuration: active.configuration.clone(),
            configuration_index: active.index,
            settings: self.settings_of_emitted(),
            stamp: emitted.stamp,
            label: emitted.label,
            machine_id: self.options.machine_id,
            digest: 0,
            size_bytes: 0,
        })
    }

    /// Reads from disk the last entry that the state machine had applied at boot, because the
    /// snapshot metadata needs its timestamp and label. This is unnecessary if more entries are
    /// about to be emitted, which supply both.
    fn fetch_last_emitted(&mut self) {
        let last = self.machine.emitted;
        // The commit of a skip of the next entry may need the peer that waits for this snapshot.
        let awaits_skip = self.skips.lookahead(last.next(), self.commit) == Lookahead::Wait;

        if (last == self.applicable() || awaits_skip) && !self.apply_is_held() {
            self.fetch_entry(last);
        }
    }

    /// Publishes a witness's own snapshot, which has no data.
    fn publish_own(&mut self, meta: SnapshotMeta) {
        // The log may still be complete, but the data is gone once it is compacted up to here.
        self.stub_appended(meta.index());
        self.writes.on_publish(meta.index());
        let publish = PublishSnapshot { stage: None, meta, keep_log: true };
        self.snapshots.pending = Some(Box::new(publish));

        // Request another pass, which builds the write that publishes the snapshot.
        self.unsettled = true;
    }

    pub(crate) fn on_snapshot_taken(&mut self, taken: SnapshotTaken) -> Result<(), Rejected> {
        if taken.size_bytes == SnapshotMeta::SIZE_UNKNOWN {
            return Err(Rejected::Malformed);
        }

        let taking = self.finish_taking(taken.id)?;
        if taking.index() > self.snapshots.newest_index() {
            self.snapshots.sizes.note(taking.index(), taking.bytes);
            let SnapshotTaken { digest, size_bytes, .. } = taken;
            let meta = SnapshotMeta { digest, size_bytes, ..taking.meta };
            self.snapshots.newest = Some(Box::new(meta));
            self.changed(Changed::SNAPSHOT);
        }
        Ok(())
    }

    /// Handles the report that a snapshot could not be taken. The log is kept, and the snapshot is
    /// requested again after `snapshot_retry_ns`.
    pub(crate) fn on_snapshot_failed(&mut self, id: SnapshotId) -> Result<(), Rejected> {
        self.finish_taking(id)?;
        self.snapshots.wanted = true;
        self.snapshots.retry_at.set(Some(self.now.plus(self.options.snapshot_retry())));
        Ok(())
    }

    fn finish_taking(&mut self, id: SnapshotId) -> Result<Box<PendingSnapshot>, Rejected> {
        let is_current =
            self.snapshots.taking.as_ref().is_some_and(|taking| taking.number == id.number);
        if !is_current || id.tag != self.writes.tag() {
            return Err(Rejected::StaleSnapshot);
        }
        self.snapshots.taking.take().ok_or(Rejected::StaleSnapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks each snapshot threshold separately and in combination.
    #[test]
    fn the_policy_counts_entries_and_bytes_and_requires_a_new_entry() {
        let limits = [(0, 0, 0), (3, 0, 0), (0, 2, 0), (3, 2, 0), (0, 0, 100_000), (3, 2, 100_000)];
        for (every, factor, bytes_max) in limits {
            let options = Options {
                snapshot_entries: every,
                snapshot_growth: factor,
                snapshot_bytes: bytes_max,
                ..Options::default()
            };
            for entries in 0..6 {
                for bytes in [0, 100_000, 131_072, 131_073, 200_000, 200_001] {
                    for size in [0_u64, 65_536, 100_000] {
                        let counted = every != 0 && entries >= every;
                        let measured = if size < 65_536 { 65_536 } else { size };
                        let grown = factor != 0 && bytes > measured * u64::from(factor);
                        let many = bytes_max != 0 && bytes > bytes_max;
                        let want = entries != 0 && (counted || grown || many);
                        let got = policy_wants_snapshot(&options, entries, bytes, size);
                        assert_eq!(got, want, "{options:?}: {entries} {bytes} {size}");
                    }
                }
            }
        }
    }
}
