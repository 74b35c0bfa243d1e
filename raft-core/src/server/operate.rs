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
        (to, number): (C, u64),
        what: Operate,
    ) -> Todo<M, C> {
        let response = match what {
            Operate::Status => {
                let status = self.node().status();
                let full =
                    if self.is_full { ", takes no writes: its disk is nearly full" } else { "" };
                Operated::Status(status.role, status.term, format!("{status}{full}"))
            }
            Operate::Disk(of) => Operated::Disk(self.disk_of(of), self.node().term()),
            Operate::Transfer(target) => self.transfer_leadership(now, number, target),
            Operate::Snapshot(index) => self.snapshot(now, index),
            Operate::Piece(stage, offset, len) => {
                let (file, len) = (SnapshotFile(stage), len.min(self.piece_bytes_max));
                let end = offset.saturating_add(len.into());
                self.downloads.on_piece(now, file, end);
                self.exports.iter_mut().for_each(|exports| exports.on_piece(now, file, end));
                return Todo::File(FileTask::Piece { to: (to, number), file, offset, len });
            }
        };
        Todo::Answer(to, Frame::Operated(number, response.into()))
    }

    fn transfer_leadership(&mut self, now: Instant, number: u64, to: Option<NodeId>) -> Operated {
        if let Some(response) = self.duplicates.transfer(number) {
            return response;
        }
        let begun = self.replica.transfer(now, TransferRequest { to, replace: false });
        let response =
            begun.map_or_else(|why| Operated::Refused(why.to_string()), |_| Operated::Begun);
        self.duplicates.on_transfer(number, &response);
        response
    }

    /// Returns the newest snapshot if it covers `index`, and otherwise requests a new one.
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
        if let Some((_, why)) = self.unwritable.take_if(|(applied, _)| *applied >= index) {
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
