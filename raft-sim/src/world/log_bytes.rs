//! Limits of the log in bytes: that they hold, and marks that they, and not those in entries, decided.

use raft_core::{LogIndex, Role};

use super::{World, node::host::Host};
use crate::{
    oracle::{Observation, coverage::Mark},
    process::Snapshot,
    schedule::{driver::ROOMY, plan::Plan},
};

/// A snapshot counts as at least so large where the log's growth is measured by it.
const SNAPSHOT_BYTES_MIN: u64 = 64 << 10;

impl Host {
    /// Whether more was applied since its snapshot than its limit in bytes allows: by a quarter, and an
    /// eighth for each restart, which may forget so much.
    pub(super) fn has_outgrown_its_bytes(&self, plan: &Plan) -> bool {
        let image = &self.disk.image;
        let growth = self
            .special
            .log_bytes
            .map_or(0, |limits| u64::from(limits.growth.max(plan.policy.growth)));
        let (newest, size) = image
            .snapshot
            .as_ref()
            .map_or((LogIndex::ZERO, 0), |held| (held.index(), held.meta.size_bytes));
        let applied = newest.next()..=self.machine.applied();
        let above = image.entries.iter().filter(|entry| applied.contains(&entry.position.index));
        let bytes: usize = above.map(|entry| entry.payload.len()).sum();
        growth > 0
            && bytes as u64
                > size.max(SNAPSHOT_BYTES_MIN) * growth * (10 + self.special.restarts) / 8
    }
}

impl World<'_> {
    fn bytes_decided(&mut self, mark: Mark) {
        self.watch.see(Observation::Met { mark });
    }

    /// Node `n` wants a snapshot of `index`.
    pub(super) fn note_wanted(&mut self, n: usize, index: LogIndex) {
        let host = &self.hosts[n];
        let plan = host.special.plan(&self.schedule.plan);
        let Some(limits) = host.special.log_bytes else { return };
        let (every, grows) = (u64::from(plan.snapshots.every_entries), limits.growth > 0);
        let newest = host.disk.image.snapshot.as_ref().map_or(0, |held| held.index().0);
        let early = index.0 < newest.saturating_add(every) && host.special.owes_snapshot.is_none();
        self.bytes_decided(Mark::LogLimitedByBytes);
        if grows && early {
            self.bytes_decided(Mark::SnapshotForBytes);
        }
    }

    /// Node `n` lets go of its log up to `index`.
    pub(super) fn note_let_go(&mut self, n: usize, index: LogIndex) {
        let host = &self.hosts[n];
        let plan = host.special.plan(&self.schedule.plan);
        // In a full store nothing is kept, whatever the limits.
        if host.special.log_bytes.is_none() || host.capacity < ROOMY {
            return;
        }
        let keep = u64::from(plan.snapshots.keep_entries);
        let newest = host.disk.image.snapshot.as_ref().map_or(LogIndex::ZERO, Snapshot::index);
        let view = &host.view;
        let lacks = view.peers.iter().any(|peer| peer.matched < index);
        let own = Some(host.special.tuning.retained_entries).filter(|entries| *entries > 0);
        let few = view.last.index.since(index) < own.unwrap_or_else(|| plan.retained_entries());
        let left_behind = view.role == Role::Leader && lacks && few;
        if index.0.saturating_add(keep) > newest.0 {
            self.bytes_decided(Mark::LogCutForBytes);
        }
        if left_behind {
            self.bytes_decided(Mark::LeftBehindForBytes);
        }
    }
}
