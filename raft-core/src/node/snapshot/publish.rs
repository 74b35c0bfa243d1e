//! Publishing of a snapshot: one atomic write makes it the node's current snapshot and adjusts the
//! log to match.
//!
//! As with an append, the in-memory state changes immediately. Nothing new is acknowledged or
//! applied until that write and all earlier ones are durable. The state machine is then replaced,
//! in order with the apply queue. Entries after the snapshot are kept only if the log contains the
//! snapshot's last position (thesis §5.1, steps 6–8 of InstallSnapshot).

use alloc::boxed::Box;

use crate::{
    error::{ReadFailure, UnknownReason},
    input::Changed,
    membership::markers::Markers,
    node::Node,
    options::Options,
    output::{Outcome, Output},
    snapshot::{PublishSnapshot, meta::SnapshotMeta},
    types::{LogIndex, LogPosition, StageId},
};

impl Node {
    /// Switches the in-memory state to the snapshot `meta`, and schedules it to be published by the
    /// next write.
    ///
    /// The caller must have checked that the snapshot is above the commit index, supplies missing
    /// data, or is this node's first configuration.
    pub(crate) fn publish_snapshot(&mut self, stage: Option<StageId>, meta: SnapshotMeta) {
        let position = meta.position;
        let blank = self.configuration.is_blank();
        assert!(
            position.index > self.commit || blank || self.supplies_data(position),
            "a snapshot never reverts committed state (inv:monotone)"
        );

        // Before the log is replaced, because its terms show which proposals were superseded.
        self.end_superseded(position);

        let log_matches = self.log.matches(position);
        // The log on disk can be kept only if no pending truncation or append falls at or below the
        // snapshot. Otherwise it is reset, and the same write re-appends the entries after the
        // snapshot.
        let keep_log = log_matches && self.writes.has_issued_upto(position.index);
        if keep_log {
            self.writes.on_publish(position.index);
        } else {
            self.begin_log_at(position, log_matches);
        }
        if !log_matches {
            self.last_stamp = meta.stamp;
            self.last_label = Some(meta.label);
        }

        // The snapshot covers any pending read of entries, or else the read is requested again.
        self.machine.cancel_fetch();
        if meta.lacks_data() {
            self.gaps.stub_appended(position.index);
        }

        if position.index > self.commit || blank {
            self.adopt_settings(&meta);
        }
        self.adopt_configuration(&meta, log_matches);

        let covered =
            self.requests.ended.record(Outcome::Unknown(UnknownReason::CoveredBySnapshot));
        self.requests.tickets.end_covered(position.index, covered);
        if position.index > self.commit {
            self.set_commit(position.index);
        }

        self.snapshots.publish(PublishSnapshot { stage, meta, keep_log }, blank);
    }

    /// Schedules the log on disk to be emptied and to continue after `position`. The in-memory log
    /// keeps its later entries only if it contains that position (`log_matches`).
    fn begin_log_at(&mut self, position: LogPosition, log_matches: bool) {
        let first_dropped = self.commit.next();
        self.writes.on_reset(self.commit, position.index);
        if log_matches {
            self.log.compact_to(position.index);
        } else {
            // Any entries stored without payloads are discarded with the log.
            if let Some(gaps) = self.gaps.allocated() {
                gaps.truncate_from(LogIndex(1));
            }
            self.log.reset_to(position);
        }

        for peer in &mut self.peers {
            peer.progress.cancel_fetch();
        }
        self.log_changed(first_dropped);
        self.changed(Changed::DURABLE);
    }

    /// Makes the snapshot's configuration the base of the history, keeping later configuration
    /// entries only if the log contains the snapshot's position (`log_matches`).
    fn adopt_configuration(&mut self, meta: &SnapshotMeta, log_matches: bool) {
        if log_matches {
            self.change_pending_settings(|markers| markers.discard_settings_upto(meta.index()));
        } else {
            self.skips.truncate_from(LogIndex::ZERO);
            self.change_pending_settings(Markers::on_log_discarded);
        }

        let upto = if log_matches { meta.index() } else { LogIndex(u64::MAX) };
        self.markers.history.rebase(meta.configuration_index, meta.configuration.clone(), upto);
        self.markers.announce_again();
        self.activate_configuration(None);
    }

    /// Adopts the snapshot's settings. The caller must have checked that no newer settings are
    /// committed.
    fn adopt_settings(&mut self, meta: &SnapshotMeta) {
        let before = core::mem::replace(&mut self.settings, meta.settings);
        self.snapshots.handed_out.settings_adopted(before);
        Options::adopt_shared(&mut self.options, &meta.settings);
        if before != meta.settings {
            self.retime_election();
        }
    }

    /// Makes the newest published snapshot that has become durable the current one, and emits
    /// `InstallSnapshot` if the state machine needs it.
    pub(super) fn install_published(&mut self) {
        let Some(durable) = self.writes.published() else { return };
        let Some(meta) = self.snapshots.finish_publishing(durable) else { return };

        let index = meta.index();
        if index >= self.machine.emitted() {
            // A snapshot at index 0 carries settings but no state machine data.
            self.snapshots.handed_out.jump(index, meta.settings);
        }

        // A former witness needs the install even at the same index, because it never executed
        // those entries.
        let supplies_data = index == self.machine.emitted() && self.gaps.needs_install();
        if index > self.machine.emitted() || supplies_data {
            self.begin_install(&meta);
        }

        self.snapshots.make_newest(meta);
    }

    /// Emits `InstallSnapshot` for `meta`, which must not yet be recorded as the newest snapshot.
    fn begin_install(&mut self, meta: &SnapshotMeta) {
        self.snapshots.handed_out.continue_from(meta);
        self.skips.on_install(meta.index(), self.log.base().index);
        self.machine.forget_failure_upto(meta.index());
        self.emit_install(Box::new(meta.clone()));

        // The data is on disk now, but the state machine has it only once the install is
        // acknowledged.
        if self.snapshots.newest().is_some_and(SnapshotMeta::lacks_data) {
            self.gaps.await_install();
        }

        // A snapshot without data empties the state machine, even if it predates this node's
        // becoming a witness.
        if meta.lacks_data()
            && let Some(reads) = self.requests.reads.allocated()
        {
            reads.fail_all(ReadFailure::ApplyHalted);
        }
    }

    /// Emits `InstallSnapshot`, and holds back further entries until the driver acknowledges it.
    fn emit_install(&mut self, meta: Box<SnapshotMeta>) {
        self.machine.on_install_emitted(meta.index());
        self.snapshots.begin_install(meta.index());
        self.outbox.push_back(Output::InstallSnapshot(meta));
    }

    /// Returns whether applying must pause, because a newer snapshot is being persisted or an
    /// install has not been acknowledged yet.
    pub(crate) fn apply_is_held(&self) -> bool {
        self.snapshots.installing().is_some()
            || self.snapshots.incoming().is_some_and(|at| at > self.machine.emitted())
    }

    /// Returns whether a snapshot install has been emitted and not yet acknowledged.
    #[cfg(feature = "rsm")]
    pub(crate) fn is_installing(&self) -> bool {
        self.snapshots.installing().is_some()
    }

    /// Emits `InstallSnapshot` at boot if the state machine is behind the newest snapshot, as after
    /// a crash during an install.
    pub(crate) fn install_recovered(&mut self) {
        let Some(meta) = self.snapshots.newest() else { return };
        let index = meta.index();
        if index > self.machine.applied() {
            self.emit_install(Box::new(meta.clone()));
            // Assume that the state machine lacks data, because an earlier snapshot without data
            // may have emptied it.
            self.gaps.await_install();
        }
    }

    /// Emits the pending `InstallSnapshot` again after the driver reported it as failed or lost.
    /// This is safe because nothing has been applied since. Does nothing if an install is already
    /// in the outbox, as it is when a newer snapshot has just become durable.
    pub(super) fn retry_install(&mut self) {
        let Some(meta) = self.snapshots.take_failed_install() else { return };

        let is_install = |output: &Output| matches!(output, Output::InstallSnapshot(_));
        if !self.outbox.iter().any(is_install) {
            self.outbox.push_back(Output::InstallSnapshot(Box::new(meta.clone())));
        }
    }

    /// Records that the driver has acknowledged the pending snapshot install.
    pub(crate) fn finish_install(&mut self) {
        self.snapshots.finish_install();
        if let Some(gaps) = self.gaps.allocated() {
            gaps.on_installed();
            self.gaps.free_if_empty();
        }
    }
}
