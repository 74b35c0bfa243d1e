//! Exports, which are sent instead of a snapshot that has no usable file.
//!
//! The snapshots of a state machine on disk are checkpoints, which have no file. When a peer or a
//! backup needs one, the server exports its latest commit to a file and sends that instead, which
//! is at least as new.
//!
//! Any state machine is also exported for a peer if the snapshot's file is corrupt. A new snapshot
//! needs a later entry, whose commit may depend on that peer.
//!
//! Neither the node nor the journal knows of an export, so a restart removes it as garbage.

use alloc::{string::ToString, vec::Vec};
use core::mem::take;

use super::{FileTask, MachineTask, Server, SnapshotFailure, Todo, metrics::increment};
use crate::{
    Input, Instant, LogIndex, SendFailure, SendSnapshot, SnapshotId, SnapshotMeta,
    client::protocol::Operated,
    driver::SnapshotFile,
    rsm::{Format, Job, Save},
};

/// The time for which an export is kept while a backup or a lagging peer may resume its transfer.
const IDLE_NS: u64 = 30_000_000_000;
/// The maximum number of exports on disk.
const FILES_MAX: usize = 4;

struct Export {
    file: SnapshotFile,
    meta: SnapshotMeta,
    is_downloading: bool,
    /// Whether a backup may still request a piece again.
    was_offered: bool,
    expires_at: Instant,
}

#[derive(Default)]
pub(super) struct Exports {
    /// The finished exports, oldest first.
    files: Vec<Export>,
    is_exporting: bool,
    /// The transfers that wait for an export, at most one for each peer.
    sends: Vec<SendSnapshot>,
    /// The index that a backup needs an export to include.
    backup: Option<LogIndex>,
}

impl Exports {
    /// Returns whether no export is wanted, in progress or waiting for its removal.
    pub(super) const fn is_empty(&self) -> bool {
        self.files.is_empty()
            && self.sends.is_empty()
            && self.backup.is_none()
            && !self.is_exporting
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.files.iter().map(|export| export.expires_at).min()
    }

    /// Queues a request to send a snapshot that has no usable file.
    pub(super) fn on_send(&mut self, send: SendSnapshot) {
        self.sends.retain(|earlier| earlier.to != send.to);
        self.sends.push(send);
    }

    /// Offers an export that includes `index` for download, if there is one.
    pub(super) fn offer(&mut self, now: Instant, index: LogIndex) -> Option<Operated> {
        let export = self.files.last_mut().filter(|export| export.meta.index() >= index)?;
        export.is_downloading = true;
        export.was_offered = true;
        export.expires_at = now.plus(IDLE_NS);
        Some(Operated::Snapshot(export.file.0, export.meta.encode()))
    }

    /// Returns the job for an export that serves everything that waits, or `None` if nothing does.
    fn next_job<M: Format>(&self) -> Option<Job<M>> {
        let snapshots = self.sends.iter().map(|send| &send.meta);
        if M::IS_ON_DISK {
            snapshots.map(SnapshotMeta::index).chain(self.backup).max().map(Job::export)
        } else {
            snapshots.max_by_key(|meta| meta.index()).map(Job::recapture)
        }
    }

    /// Requests an export for a backup that needs `index`, which a checkpoint includes.
    pub(super) fn on_backup(&mut self, index: LogIndex) {
        self.backup = Some(index);
    }

    /// Records that an operator has requested the bytes of `file` below `end`.
    pub(super) fn on_piece(&mut self, now: Instant, file: SnapshotFile, end: u64) {
        for export in self.files.iter_mut().filter(|export| export.file == file) {
            export.is_downloading = end < export.meta.size_bytes;
            export.expires_at = now.plus(IDLE_NS);
        }
    }
}

impl<M: Format, C: Clone> Server<M, C> {
    /// Returns whether an export must be sent in place of the snapshot `meta`.
    pub(super) fn needs_export(&self, meta: &SnapshotMeta) -> bool {
        let is_checkpoint = M::IS_ON_DISK && meta.is_checkpoint();
        is_checkpoint || self.corrupt_snapshot == Some(meta.index())
    }

    /// Starts the transfers and the export that are due, and removes unused files. Returns whether a
    /// transfer has stopped waiting or a task is queued.
    pub(super) fn advance_exports(&mut self, now: Instant) -> bool {
        let Some(mut exports) = self.exports.take() else { return false };

        let waiting = exports.sends.len();
        exports.sends.retain(|send| {
            let is_dispatched = self.dispatch(now, send, exports.files.last());
            !is_dispatched
        });
        let has_dispatched = exports.sends.len() < waiting;

        for export in &mut exports.files {
            if self.transfers.is_reading(export.file) {
                export.expires_at = now.plus(IDLE_NS);
            }
        }
        let lowest_matched = self.replica.node().peers().map(|peer| peer.matched).min();
        self.remove_exports(&mut exports, |export| {
            let is_for_backup = export.is_downloading || export.was_offered;
            let is_for_peer = lowest_matched.is_some_and(|index| index < export.meta.index());
            export.expires_at <= now || !(is_for_backup || is_for_peer)
        });

        self.begin_export(&mut exports);
        self.exports = Some(exports);
        has_dispatched || !self.todo.is_empty()
    }

    /// Starts or rejects a transfer. Returns `false` if the transfer must wait for an export.
    fn dispatch(&mut self, now: Instant, send: &SendSnapshot, newest: Option<&Export>) -> bool {
        let node = self.replica.node();
        if send.term != node.term() || self.transfers.is_sending(send) {
            return true;
        }

        // The node keeps trying a peer that is down, which must not cost an export each time.
        let has_asked = send.id == SnapshotId::ASKED_BY_PEER;
        let is_responsive =
            has_asked || node.peers().any(|peer| peer.peer == send.to && !peer.silent);
        let suits = |meta: &SnapshotMeta| {
            if has_asked { meta.has_data_for(send.to) } else { node.snapshot_suits(send.to, meta) }
        };

        match newest.filter(|export| export.meta.index() >= send.meta.index()) {
            None if is_responsive => return false,
            Some(export) if is_responsive && suits(&export.meta) => {
                let send = SendSnapshot { meta: export.meta.clone(), ..send.clone() };
                self.transfers.send_file(now, send, Some(export.file));
            }
            _ => self.fail_send(now, send.id),
        }
        true
    }

    fn fail_send(&mut self, now: Instant, id: SnapshotId) {
        self.step_or_ignore(now, Input::SnapshotSendFailed { id, failure: SendFailure::Failed });
    }

    fn begin_export(&mut self, exports: &mut Exports) {
        if exports.is_exporting {
            return;
        }
        let Some(job) = exports.next_job() else { return };

        self.remove_exports(exports, |export| !export.is_downloading);
        if exports.files.len() < FILES_MAX {
            exports.is_exporting = true;
            self.log(super::Remark::Exporting);
            self.todo.push_back(Todo::Machine(MachineTask::Run(job)));
        }
    }

    /// Removes the exports that match `is_unneeded` and that no transfer is reading.
    fn remove_exports(&mut self, exports: &mut Exports, is_unneeded: impl Fn(&Export) -> bool) {
        let is_unused =
            |export: &mut Export| is_unneeded(export) && !self.transfers.is_reading(export.file);
        for export in exports.files.extract_if(.., is_unused) {
            self.todo.push_back(Todo::File(FileTask::Remove(export.file.to_string())));
        }
    }

    /// Handles an export that has been written to `file`.
    pub(super) fn on_exported(&mut self, now: Instant, file: SnapshotFile, save: Save<M>) {
        let Some(exports) = &mut self.exports else { return };
        let Some(taken) = save.image.taken(save.id) else {
            self.on_export_failed(now);
            return;
        };

        increment(&mut self.counters.snapshots);
        let meta = SnapshotMeta { digest: taken.digest, size_bytes: taken.size_bytes, ..save.meta };
        // The flag keeps the file until the operator's next request has found it.
        let is_downloading = exports.backup.is_some_and(|index| index <= meta.index());
        if is_downloading {
            exports.backup = None;
        }

        let expires_at = now.plus(IDLE_NS);
        exports.files.push(Export { file, meta, is_downloading, was_offered: false, expires_at });
        exports.is_exporting = false;
    }

    /// Ends the requests that waited for an export. The node repeats its own later.
    pub(super) fn on_export_failed(&mut self, now: Instant) {
        let Some(exports) = &mut self.exports else { return };
        exports.is_exporting = false;

        if let Some(index) = exports.backup.take() {
            let reason = "its export has failed; see the server's log".into();
            self.snapshot_failure = Some(SnapshotFailure { index, reason });
        }
        for send in take(&mut exports.sends) {
            self.fail_send(now, send.id);
        }
    }

    /// Removes `file` if it is an export, so that the next transfer gets a new one.
    pub(super) fn on_corrupt_export(&mut self, file: SnapshotFile) {
        let Some(exports) = &mut self.exports else { return };
        if exports.files.iter().any(|export| export.file == file) {
            exports.files.retain(|export| export.file != file);
            self.log(super::Remark::ExportCorrupt(file));
            self.todo.push_back(Todo::File(FileTask::Remove(file.to_string())));
        }
    }
}
