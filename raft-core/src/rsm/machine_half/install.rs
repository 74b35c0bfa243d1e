//! Replaces the state with a snapshot. Jobs that arrive before the snapshot's data wait in a queue.

use alloc::boxed::Box;

use bytes::Bytes;

use super::MachineHalf;
use crate::{
    LogIndex, SnapshotMeta,
    rsm::{error::ImageError, event::Event, format::Format, image::Incoming, job::Task},
};

impl<M: Format> MachineHalf<M> {
    pub(super) fn request_snapshot(&mut self, meta: Box<SnapshotMeta>) {
        // A group that was bootstrapped without data starts from the initial state machine.
        if meta.size_bytes == 0 && self.state.index == LogIndex::ZERO {
            self.state.begin_at(&meta);
            return;
        }

        self.loading = Some(meta.clone());
        self.events.push_back(Event::Load(meta));
    }

    /// Replaces the state machine with the snapshot that [`Event::Load`] requested, and then runs
    /// the jobs that were waiting for it. If a newer snapshot has been requested since, the call
    /// does nothing.
    ///
    /// # Errors
    /// Returns an [`ImageError`] if `image` is not the valid data of that snapshot. The state
    /// machine then keeps waiting for the correct data.
    pub fn install(&mut self, meta: &SnapshotMeta, image: Bytes) -> Result<(), ImageError> {
        self.load(meta, Incoming::whole(image))
    }

    /// Installs a snapshot like [`MachineHalf::install`], but reads its `meta.size_bytes` bytes from
    /// `pieces`, which may be cut anywhere. If reading fails, end the iterator early.
    ///
    /// # Errors
    /// Returns an [`ImageError`] like `install`, which is `Damaged` for any corrupt or missing byte.
    /// No command, query or snapshot then runs until the correct data is installed, and
    /// [`MachineHalf::machine`] may return a partly loaded state.
    pub fn install_from_pieces(
        &mut self,
        meta: &SnapshotMeta,
        pieces: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), ImageError> {
        self.load(meta, Incoming::new(pieces, meta.size_bytes))
    }

    fn load(
        &mut self,
        meta: &SnapshotMeta,
        image: Incoming<impl Iterator<Item = Bytes>>,
    ) -> Result<(), ImageError> {
        if self.loading.as_deref() != Some(meta) {
            let is_superseded = self.superseded.is_some_and(|index| meta.index() <= index);
            return if is_superseded { Ok(()) } else { Err(ImageError::NotAskedFor) };
        }

        self.state.load(image, self.machine_id, meta)?;
        self.has_changed = true;
        self.loading = None;
        self.stopped = None;

        self.commit(meta);
        self.run_queued();
        Ok(())
    }

    /// Installs the snapshot of a witness. Neither a failure nor an awaited snapshot matters any more,
    /// because the node uses the state again only after a snapshot with data has replaced it.
    pub(super) fn install_without_data(&mut self, meta: &SnapshotMeta) {
        if let Some(older) = self.loading.take() {
            self.superseded = Some(older.index());
        }
        for task in core::mem::take(&mut self.queue) {
            self.fail_task(task);
        }

        self.stopped = None;
        self.state.begin_at(meta);
    }

    /// Switches to a newer snapshot while an older one is still awaited. The queued commands are
    /// dropped because it covers them, and the queued reads are served from it.
    pub(super) fn install_newer(&mut self, meta: Box<SnapshotMeta>) {
        let (kept, dropped) = core::mem::take(&mut self.queue).into_iter().partition(|task| {
            matches!(
                task,
                Task::Answer(_) | Task::SetLeaderTerm(_) | Task::Unwatch(_) | Task::Export(_)
            )
        });
        self.queue = kept;

        self.superseded = self.loading.as_ref().map(|older| older.index());
        for task in dropped {
            self.fail_task(task);
        }
        self.request_snapshot(meta);
    }
}
