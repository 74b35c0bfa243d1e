//! Captures the state for a snapshot, an export or a digest.

use alloc::boxed::Box;

use super::{Call, MachineHalf};
use crate::{
    LogIndex, SnapshotId, SnapshotMeta,
    rsm::{
        checkpoint::{DatabaseEvent, export},
        comparison::{ComparisonPoint, DigestFailure, DigestRequest, PendingDigest, StateDigest},
        draft::Draft,
        event::{Event, Save},
        format::{Format, FormatError},
        image::Image,
        job::{Job, Task},
    },
};

impl<M: Format> MachineHalf<M> {
    /// Captures all replicated state as snapshot data. Replicas at the same index produce identical
    /// bytes, provided that the state machine serializes deterministically.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized, or if a
    /// failed install has left it incomplete.
    pub fn image(&self) -> Result<Image<M>, FormatError> {
        Image::of(&self.state, self.machine_id)
    }

    /// Begins the snapshot that `job` requests, without reading the application's state.
    ///
    /// # Errors
    /// Returns `job` if [`MachineHalf::run`] must carry it out.
    #[doc(hidden)]
    pub fn draft(&self, job: Job<M>) -> Result<Draft, Job<M>> {
        let is_running = self.loading.is_none() && self.stopped.is_none() && !self.state.is_torn;
        if !M::HAS_COPIES || !is_running {
            return Err(job);
        }

        let (id, meta) = match job.0 {
            Task::Capture { id, meta } => (id, meta),
            Task::Recapture(meta) if meta.index() == self.state.index => (SnapshotId::EXPORT, meta),
            task => return Err(Job(task)),
        };
        Ok(Draft::of(&self.state, self.machine_id, self.owner, id, *meta))
    }

    /// Takes a snapshot of a state machine in memory.
    pub(super) fn capture(&mut self, id: SnapshotId, meta: SnapshotMeta) {
        self.active_call = Some(Call::Capture(id));
        let image = Image::of(&self.state, self.machine_id);
        self.active_call = None;

        let event = match image {
            Ok(image) => Event::Save(Box::new(Save { id, meta, image })),
            Err(error) => {
                self.fail_capture(id);
                Event::Unwritable(error)
            }
        };
        self.events.push_back(event);
    }

    /// Exports a state machine in memory in place of the snapshot `meta`, whose file is corrupt.
    pub(super) fn recapture(&mut self, meta: SnapshotMeta) {
        if self.state.index == meta.index() {
            self.capture(SnapshotId::EXPORT, meta);
        } else {
            self.fail_capture(SnapshotId::EXPORT);
        }
    }

    /// Reports that snapshot `id` was not taken: to the server for an export, and otherwise to the
    /// node.
    pub(super) fn fail_capture(&mut self, id: SnapshotId) {
        if id == SnapshotId::EXPORT {
            self.events.push_back(Event::Database(DatabaseEvent::NotExported));
        } else {
            self.failed_snapshot = Some(id);
        }
    }

    /// Takes a snapshot of a state machine on disk, which only needs a commit.
    pub(super) fn checkpoint(&mut self, id: SnapshotId, meta: Box<SnapshotMeta>) {
        if self.commit(&meta) {
            self.events.push_back(Event::Database(DatabaseEvent::Committed(id, meta)));
        } else {
            self.failed_snapshot = Some(id);
        }
    }

    pub(super) fn export(&mut self, index: LogIndex) {
        let event = match export(&mut self.state.machine, self.owner) {
            Some(save) if save.meta.index() >= index => Event::Save(Box::new(save)),
            _ => Event::Database(DatabaseEvent::NotExported),
        };
        self.events.push_back(event);
    }

    /// Begins the digest for a comparison whose entry has just been applied.
    pub(super) fn digest(&mut self, request: &DigestRequest) {
        let point = request.point;
        if let Some(meta) = &request.checkpoint {
            if !self.commit(meta) {
                self.emit_digest(point, Err(DigestFailure::Stopped));
                return;
            }
        } else if M::IS_ON_DISK {
            self.emit_digest(point, Err(DigestFailure::Missed));
            return;
        }

        debug_assert_eq!(self.state.index, point.index, "a digest follows its entry");
        self.active_call = Some(Call::Digest(point));
        let state = self.state.machine.state_digest();
        self.active_call = None;
        self.emit_digest(point, state.map_err(DigestFailure::from));
    }

    pub(super) fn emit_digest(
        &mut self,
        point: ComparisonPoint,
        state: Result<StateDigest<M::Capture>, DigestFailure>,
    ) {
        let feed = self.state.feed.clone();
        self.events.push_back(Event::Digest(Box::new(PendingDigest { point, state, feed })));
    }
}
