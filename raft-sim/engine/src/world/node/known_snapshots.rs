//! The contents of the snapshots that travel in chunks or in a system's own messages.

use raft_core::SnapshotMeta;

use crate::process::Snapshot;

/// The snapshots that were taken or sent, for looking up the contents of a snapshot that arrives in
/// messages.
#[derive(Debug, Default)]
pub(crate) struct KnownSnapshots(Vec<Snapshot>);

impl KnownSnapshots {
    /// Keeps `snapshot`, which a node has just taken.
    pub(super) fn on_taken(&mut self, snapshot: &Snapshot) {
        self.0.push(snapshot.clone());
    }

    /// Keeps `snapshot`, which a node starts to send, unless one with the same metadata is known.
    pub(super) fn on_sent(&mut self, snapshot: &Snapshot) {
        if !self.0.iter().any(|known| known.meta == snapshot.meta) {
            self.0.push(snapshot.clone());
        }
    }

    /// Returns the snapshot that has the metadata `meta` and is encoded as `bytes`.
    pub(super) fn encoded_as(&self, meta: &SnapshotMeta, bytes: &[u8]) -> Option<Snapshot> {
        self.0.iter().find(|known| known.meta == *meta && known.machine.encode() == bytes).cloned()
    }

    /// Returns a snapshot with the metadata `meta` and the contents of the known snapshot that has the
    /// same position and digest.
    pub(super) fn described_by(&self, meta: &SnapshotMeta) -> Option<Snapshot> {
        let is_same = |known: &&Snapshot| {
            known.meta.position == meta.position && known.meta.digest == meta.digest
        };
        let known = self.0.iter().find(is_same)?.clone();
        Some(Snapshot { meta: meta.clone(), ..known })
    }
}
