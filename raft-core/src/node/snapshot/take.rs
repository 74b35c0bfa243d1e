//! Taking snapshots of the local state machine (thesis §5.1.1–§5.1.2).
//!
//! `TakeSnapshot` is ordered in the apply queue, so the state machine is exactly at the requested
//! index when the driver executes it. The configuration, settings, timestamp and label in the
//! snapshot metadata are those at that index, not the newest ones.

use alloc::boxed::Box;

use crate::{
    error::Rejected,
    input::{Capacity, Changed, Input},
    log::skips::Lookahead,
    membership::gaps::DataState,
    node::Node,
    output::Output,
    snapshot::{SnapshotId, SnapshotTaken, TakeSnapshotError, meta::SnapshotMeta},
    types::{Instant, LogPosition, Role},
};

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
        if self.snapshots.taking().is_some() || self.snapshots.incoming().is_some() {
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
        self.snapshots.request_now();
        Ok(())
    }

    /// Returns whether the term index is nearly full and a snapshot taken now would free part of
    /// it.
    pub(super) fn term_index_needs_snapshot(&self) -> bool {
        self.term_index_is_nearly_full()
            && self
                .log
                .term_at(self.machine.emitted())
                .is_some_and(|term| term != self.log.base().term)
    }

    /// Returns whether the term index is at least three quarters full.
    fn term_index_is_nearly_full(&self) -> bool {
        let runs = self.log.term_runs() as u64;
        let max = u64::from(self.options.term_runs_max);
        runs.saturating_mul(4) >= max.saturating_mul(3)
    }

    /// Returns whether the hard state should be rewritten to record the log's growth, because a
    /// restart would otherwise underestimate it significantly.
    pub(crate) fn has_grown_unwritten(&self) -> bool {
        self.snapshots.has_outgrown(self.hard.grown_bytes, &self.options)
    }

    /// Precomputes the index and byte count up to which the fast path can skip the snapshot check.
    pub(crate) fn schedule_snapshot_check(&mut self) {
        let lacks_room = self.term_index_is_nearly_full() || self.capacity != Capacity::All;
        self.snapshots.schedule_check(self.hard.grown_bytes, lacks_room, &self.options);
    }

    /// Requests a snapshot at the last index emitted for applying, if one is due and can be taken.
    pub(crate) fn take_if_due(&mut self) {
        if self.has_grown_unwritten() {
            self.leave_fast_path();
        }

        let snapshots = &self.snapshots;
        let entries = self.machine.emitted().since(snapshots.newest_index());
        if entries == 0 || !snapshots.can_take() {
            return;
        }

        // A leader with a full store accepts no commands, so no more entries will arrive once its
        // log is applied.
        let expects_more =
            || self.role() != Role::Leader || self.machine.emitted() < self.log.last_index();
        let frees_space =
            self.capacity != Capacity::All && snapshots.would_free_space(entries, expects_more());
        let due = frees_space
            || snapshots.is_due(entries, &self.options)
            || self.term_index_needs_snapshot();
        if !due || snapshots.incoming().is_some() {
            return;
        }

        if !snapshots.handed_out.describes(self.machine.emitted()) {
            self.fetch_last_emitted();
            return;
        }
        if self.data_state() == DataState::Missing
            || self.machine.has_failed()
            || self.skips.straddle(self.machine.emitted())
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

        if self.gaps.witness_from().is_some() && !self.received_data_snapshot() {
            // A witness has no data, so the metadata is the whole snapshot.
            let digest = SnapshotMeta::WITHOUT_DATA;
            self.publish_own(SnapshotMeta { digest, ..meta });
            return;
        }

        let number = self.snapshots.begin_taking(meta.clone());
        let id = SnapshotId { tag: self.writes.tag(), number };
        let meta = Box::new(SnapshotMeta { size_bytes: SnapshotMeta::SIZE_UNKNOWN, ..meta });
        self.outbox.push_back(Output::TakeSnapshot { id, meta });
    }

    /// Builds the snapshot metadata as of the last entry emitted for applying, with digest and size
    /// set to 0.
    pub(super) fn metadata_of_emitted(&self) -> Option<SnapshotMeta> {
        let term = self.log.term_at(self.machine.emitted())?;
        let active = self.markers.history.at(self.machine.emitted());
        assert!(active.index <= self.machine.emitted(), "inv:configuration-safety");

        let (stamp, label) = self.snapshots.handed_out.stamp_and_label();
        Some(SnapshotMeta {
            position: LogPosition::new(term, self.machine.emitted()),
            configuration: active.configuration.clone(),
            configuration_index: active.index,
            settings: self.settings_of_emitted(),
            stamp,
            label,
            machine_id: self.options.machine_id,
            digest: 0,
            size_bytes: 0,
        })
    }

    /// Reads from disk the last entry that the state machine had applied at boot, because the
    /// snapshot metadata needs its timestamp and label. This is unnecessary if more entries are
    /// about to be emitted, which supply both.
    fn fetch_last_emitted(&mut self) {
        let last = self.machine.emitted();
        // The commit of a skip of the next entry may need the peer that waits for this snapshot.
        let awaits_skip = self.skips.lookahead(last.next(), self.commit) == Lookahead::Wait;

        if (last == self.applicable() || awaits_skip) && !self.apply_is_held() {
            self.fetch_entry(last);
        }
    }

    /// Publishes a witness's own snapshot, which has no data.
    fn publish_own(&mut self, meta: SnapshotMeta) {
        // The log may still be complete, but the data is gone once it is compacted up to here.
        self.gaps.stub_appended(meta.index());
        self.writes.on_publish(meta.index());
        self.snapshots.publish_own(meta);

        // Request another pass, which builds the write that publishes the snapshot.
        self.unsettled = true;
    }

    pub(crate) fn on_snapshot_taken(&mut self, taken: SnapshotTaken) -> Result<(), Rejected> {
        if taken.size_bytes == SnapshotMeta::SIZE_UNKNOWN {
            return Err(Rejected::Malformed);
        }

        self.check_requested_since_boot(taken.id)?;

        let is_newest = self.snapshots.on_taken(taken)?;
        if is_newest {
            self.changed(Changed::SNAPSHOT);
        }
        Ok(())
    }

    /// Handles the report that a snapshot could not be taken. The log is kept, and the snapshot is
    /// requested again after `snapshot_retry_ns`.
    pub(crate) fn on_snapshot_failed(&mut self, id: SnapshotId) -> Result<(), Rejected> {
        self.check_requested_since_boot(id)?;
        self.snapshots.on_take_failed(id.number, self.now.plus(self.options.snapshot_retry()))
    }

    fn check_requested_since_boot(&self, id: SnapshotId) -> Result<(), Rejected> {
        if id.tag != self.writes.tag() {
            return Err(Rejected::StaleSnapshot);
        }
        Ok(())
    }
}
