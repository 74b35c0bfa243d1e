//! Identities and completion times of disk operations.
//!
//! The latency of each operation is derived from its identity. On a disk that does not reorder, a
//! write always completes after the previous one, even if its own latency is shorter.

use super::Disk;
use crate::{schedule::DiskOpId, units::Ns};

/// The operation kind of a write.
pub(crate) const WRITE: u8 = 1;
/// The operation kind of a log read.
pub(crate) const READ: u8 = 2;
/// The operation kind of applying entries to the state machine.
pub(crate) const APPLY: u8 = 3;
/// The operation kind of writing a snapshot in the background.
pub(crate) const SNAPSHOT: u8 = 4;

impl<A: Copy> Disk<A> {
    /// Returns a unique identity for the next operation of `kind` on entries `first` to `last`.
    pub(crate) fn identify(
        &mut self,
        node: u64,
        boot: u64,
        kind: u8,
        first: u64,
        last: u64,
    ) -> DiskOpId {
        let nth = self.nth.next([u64::from(kind), first, last]);
        DiskOpId { node, boot, kind, first, last, nth }
    }

    /// Returns the completion time of a write submitted at `now`. Unless `reorder` is set, it is
    /// later than that of the previous write.
    pub(crate) fn completion(&mut self, now: Ns, latency: Ns, reorder: bool) -> Ns {
        let at = now.saturating_add(latency);
        if reorder {
            return at;
        }

        let at = at.max(self.last_completion.saturating_add(1));
        self.last_completion = at;
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ordered_disk_completes_in_order() {
        let mut disk: Disk<u64> = Disk::new();
        assert_eq!(disk.completion(10, 100, false), 110);
        assert_eq!(disk.completion(20, 5, false), 111);
        assert_eq!(disk.completion(20, 5, true), 25);
    }

    #[test]
    fn repeated_operations_get_distinct_identities() {
        let mut disk: Disk<u64> = Disk::new();
        assert_eq!(disk.identify(1, 1, WRITE, 0, 0).nth, 0);
        assert_eq!(disk.identify(1, 1, WRITE, 0, 0).nth, 1);
        assert_eq!(disk.identify(1, 1, WRITE, 1, 1).nth, 0);
    }
}
