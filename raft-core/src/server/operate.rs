//! Handling of operator requests to a server.

use alloc::{format, string::ToString};

use super::{FileTask, Server, Todo};
use crate::{
    Instant, LogIndex, NodeId, TakeSnapshotError, TransferRequest,
    client::protocol::{Frame, Operate, Operated},
    driver::SnapshotFile,
    rsm::Format,
};

/// The maximum number of snapshot bytes returned for one backup request.
pub(super) const PIECE_BYTES_MAX: u32 = 128 << 10;

impl<M: Format, C: Clone> Server<M, C> {
    pub(super) fn operate(
        &mut self,
        now: Instant,
        to: C,
        number: u64,
        request: Operate,
    ) -> Todo<M, C> {
        let response = match request {
            Operate::Status => {
                let status = self.node().status();
                let full =
                    if self.is_full { ", takes no writes: its disk is nearly full" } else { "" };
                Operated::Status(status.role, status.term, format!("{status}{full}"))
            }
            Operate::Disk(node) => Operated::Disk(self.disk_of(node), self.node().term()),
            Operate::Transfer(target) => self.transfer_leadership(now, number, target),
            Operate::Snapshot(index) => self.snapshot(now, index),
            Operate::Piece(stage, offset, len) => {
                let file = SnapshotFile(stage);
                let len = len.min(self.piece_bytes_max);
                let end = offset.saturating_add(len.into());

                self.downloads.on_piece(now, file, end);
                if let Some(exports) = &mut self.exports {
                    exports.on_piece(now, file, end);
                }
                return Todo::File(FileTask::Piece { to: (to, number), file, offset, len });
            }
        };

        Todo::Answer(to, Frame::Operated(number, response.into()))
    }

    fn transfer_leadership(&mut self, now: Instant, number: u64, to: Option<NodeId>) -> Operated {
        if let Some(response) = self.duplicates.transfer(number) {
            return response;
        }

        let response = match self.replica.transfer(now, TransferRequest { to, replace: false }) {
            Ok(_) => Operated::Begun,
            Err(error) => Operated::Refused(error.to_string()),
        };
        self.duplicates.on_transfer(number, &response);
        response
    }

    /// Offers a snapshot or an export that covers `index`. If there is none, requests one or reports
    /// why it cannot be made.
    fn snapshot(&mut self, now: Instant, index: LogIndex) -> Operated {
        if let Some(offer) = self.exports.as_mut().and_then(|exports| exports.offer(now, index)) {
            return offer;
        }

        let newest = self.journal.snapshot().filter(|stored| stored.meta.index() >= index);
        if let Some(stored) = newest
            && let Some(file) = stored.file()
        {
            self.downloads.on_offer(now, file, stored.meta.size_bytes);
            return Operated::Snapshot(file.0, stored.meta.encode());
        }

        if let Some(failure) = self.snapshot_failure.take_if(|failure| failure.index >= index) {
            let why = failure.reason;
            return Operated::Refused(format!("the state cannot be written to a snapshot: {why}"));
        }

        if let Some(exports) = &mut self.exports
            && newest.is_some_and(|stored| stored.meta.is_checkpoint())
        {
            exports.on_backup(index);
            return Operated::Begun;
        }
        match self.replica.take_snapshot(now) {
            Err(why @ (TakeSnapshotError::NoData | TakeSnapshotError::Halted)) => {
                Operated::Refused(why.to_string())
            }
            _ => Operated::Begun,
        }
    }
}
