//! Takes snapshots on behalf of the Raft library under test, and installs snapshots received from a
//! leader.

use raft_core::{LogIndex, SnapshotMeta};

use super::{
    Snapshot, Work,
    hosted::Host,
    inbox::Arrival,
    members::{Members, configuration},
};
use crate::process::{Effect, Publish};

impl Host {
    /// Handles a snapshot sent by the leader's host. The snapshot is ignored unless it is beyond
    /// the local commit index.
    pub(super) fn receive_snapshot(&mut self, snapshot: &Snapshot) {
        if snapshot.last.index > self.core.status().commit && self.core.compact(snapshot) {
            self.todo.push_back(Work::Install(snapshot.clone()));
        }
    }

    pub(super) fn install(&mut self, snapshot: &Snapshot) {
        let Some(meta) = meta_of(snapshot) else {
            self.halt(format!(
                "no snapshot has such data: {snapshot:?}; install only a snapshot that the \
                 simulator delivered"
            ));
            return;
        };

        let index = snapshot.last.index;
        let keep_log = self.log.begin_after(snapshot.last);
        self.members = Members::new(meta.configuration_index, meta.configuration.clone());
        if let Err(reason) = self.members.append(index, &self.log.entries) {
            self.halt(reason);
            return;
        }
        if !keep_log {
            self.mark_log_changed(index.next());
        }

        self.newest = Some(snapshot.clone());
        let publish = Publish { stage: None, meta: meta.clone(), keep_log };
        self.installing = Some(Box::new(meta));
        self.write(None, None, Vec::new(), Some(Box::new(publish)));
    }

    pub(super) fn take_snapshot(&mut self) {
        let Some(last) = self.log.get(self.last_emitted).map(|entry| entry.position) else {
            return;
        };
        let active = self.members.at(last.index);
        let settings = raft_core::Options::default().settings();
        let mut meta = SnapshotMeta::empty(last, active.configuration.clone(), settings, 0);
        meta.configuration_index = active.index;

        self.pending_snapshot = Some(meta.clone());
        self.effects.push_back(Effect::TakeSnapshot { id: last.index.0, meta: Box::new(meta) });
    }

    pub(super) fn on_taken(&mut self, digest: u64, size_bytes: u64) {
        let Some(mut meta) = self.pending_snapshot.take() else { return };
        meta.digest = digest;
        meta.size_bytes = size_bytes;

        // Ignore this snapshot if a newer one arrived from the leader in the meantime.
        if meta.index() > self.snapshot_index {
            self.snapshot_index = meta.index();
            self.inbox.push(Arrival::SnapshotTaken(snapshot_of(&meta)));
        }
    }
}

/// Converts snapshot metadata into the form that a core receives. The data holds only the state
/// machine's digest and size and the configuration index, because the simulator keeps the state
/// itself.
pub(super) fn snapshot_of(meta: &SnapshotMeta) -> Snapshot {
    let words = [meta.digest, meta.size_bytes, meta.configuration_index.0];
    let data = words.map(u64::to_le_bytes).concat();
    let voters = meta.configuration.voters().to_vec();
    let outgoing = meta.configuration.outgoing().to_vec();
    Snapshot { last: meta.position, voters, outgoing, data: data.into() }
}

/// Converts a snapshot from the Raft library under test back into the simulator's snapshot
/// metadata. Returns `None` if its voters or its data are invalid.
fn meta_of(snapshot: &Snapshot) -> Option<SnapshotMeta> {
    let voters = configuration(&snapshot.voters, &snapshot.outgoing)?;
    let settings = raft_core::Options::default().settings();
    let mut meta = SnapshotMeta::empty(snapshot.last, voters, settings, 0);
    let ([digest, size, at], []) = snapshot.data.as_chunks() else { return None };
    meta.digest = u64::from_le_bytes(*digest);
    meta.size_bytes = u64::from_le_bytes(*size);
    meta.configuration_index = LogIndex(u64::from_le_bytes(*at));
    Some(meta)
}
