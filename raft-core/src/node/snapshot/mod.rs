//! The node's handling of snapshots: taking, sending, receiving, persisting and installing them,
//! and compacting the log.

#[cfg(feature = "rsm")]
mod checkpoint;
pub(crate) mod compact;
pub(crate) mod publish;
pub(crate) mod receive;
pub(crate) mod room;
pub(crate) mod send;
pub(crate) mod take;
mod turns;

use crate::{
    log::Run,
    node::{Node, invariant::ensure},
    output::Output,
    settings::Settings,
};

impl Node {
    /// Emits `InstallSnapshot` for a snapshot that has become durable, and `DiscardSnapshot` for
    /// unwanted ones. Must run before further entries are emitted for applying.
    pub(crate) fn settle_snapshots(&mut self) {
        if self.snapshots.publishing_count() > 0 {
            self.install_published();
        }
        self.retry_install();
        self.outbox.extend(self.snapshots.take_unwanted().map(Output::DiscardSnapshot));
    }

    /// Returns the group's settings as of the last entry emitted for applying.
    pub(crate) fn settings_of_emitted(&self) -> Settings {
        self.snapshots.handed_out.settings(self.settings)
    }

    /// Records that `run` was emitted for applying.
    #[inline]
    pub(crate) fn note_emitted(&mut self, run: &Run) {
        let last = run.last();
        self.snapshots.handed_out.add(run);
        if self.markers.history.len() > 0 {
            self.markers.history.settle_upto(last);
        }
    }

    /// Abandons the snapshot transfers and write throttling of a leader that has stepped down.
    pub(crate) fn snapshot_leadership_ends(&mut self) {
        for peer in &mut self.peers {
            peer.progress.sending = None;
        }
        self.stop_throttling();
    }

    /// Checks the node's snapshot invariants.
    pub(crate) fn check_snapshots(&self) -> Result<(), &'static str> {
        let snapshots = &self.snapshots;
        let base = self.log.base().index;
        let applied = self.machine.applied();
        let newest = snapshots.newest_index();
        let covered = newest.max(snapshots.incoming().unwrap_or_default());

        ensure(base <= covered, "a snapshot covers every compacted entry")?;
        ensure(newest <= self.commit, "a snapshot covers only committed entries")?;
        ensure(
            newest <= self.writes.durable(),
            "the durable index is at least the newest snapshot's index",
        )?;
        ensure(
            base <= applied.max(covered),
            "every compacted entry is applied or covered by a snapshot",
        )?;
        ensure(
            snapshots.publishing_count() as u64 <= u64::from(self.options.persist_inflight_max),
            "snapshots being published do not exceed persist_inflight_max",
        )?;

        if let Some(index) = snapshots.installing() {
            // A former witness may install a snapshot at its applied index, because it never
            // executed those entries.
            let is_unapplied = index > applied || (index == applied && self.gaps.needs_install());
            ensure(
                index <= self.machine.emitted() && is_unapplied,
                "a snapshot being installed was emitted and is not yet applied",
            )?;
        }
        ensure(
            snapshots.taking().is_none_or(|index| index <= self.machine.emitted()),
            "a snapshot being taken covers only entries emitted for apply",
        )
    }
}
