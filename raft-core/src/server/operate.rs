//! What operators ask a server for.

use alloc::{
    format,
    string::{String, ToString},
};

use super::Server;
use crate::{
    Instant, LogIndex, TakeSnapshotError, TransferRequest,
    client::protocol::{Operate, Operated},
    rsm::Format,
};

impl<M: Format, C: Clone> Server<M, C> {
    pub(super) fn operate(&mut self, now: Instant, what: Operate) -> Operated {
        let refused = |why: String| Operated::Refused(why);
        match what {
            Operate::Status => {
                let status = self.node().status();
                let full =
                    if self.is_full { ", takes no writes: its disk is nearly full" } else { "" };
                Operated::Status(status.role, status.term, format!("{status}{full}"))
            }
            Operate::Disk(of) => Operated::Disk(self.disk_of(of), self.node().term()),
            Operate::Transfer(to) => {
                let begun = self.replica.transfer(now, TransferRequest { to, replace: false });
                begun.map_or_else(|why| refused(why.to_string()), |_| Operated::Begun)
            }
            Operate::Snapshot(index) => self.snapshot(now, index),
            Operate::Piece(..) => refused("snapshot pieces are read by the file task".into()),
        }
    }

    /// The newest snapshot, if it holds this entry. Otherwise one is begun.
    fn snapshot(&mut self, now: Instant, index: LogIndex) -> Operated {
        let newest = self.journal.snapshot().filter(|stored| stored.meta.index() >= index);
        if let Some(stored) = newest
            && let Some(file) = stored.file()
        {
            return Operated::Snapshot(file.0, stored.meta.encode());
        }
        match self.replica.take_snapshot(now) {
            Err(why @ (TakeSnapshotError::NoData | TakeSnapshotError::Halted)) => {
                Operated::Refused(why.to_string())
            }
            _ => Operated::Begun,
        }
    }
}
