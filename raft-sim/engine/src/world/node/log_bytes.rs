//! Coverage points that show that a limit in bytes, rather than in entries, shortened the log.

use raft_core::{LogIndex, Role};

use crate::{
    oracle::{Observation, coverage::Point},
    process::Snapshot,
    schedule::driver::ROOMY,
    world::World,
};

impl World<'_> {
    fn hit(&mut self, mark: Point) {
        self.watch.see(Observation::Met { mark });
    }

    /// Records coverage of the log's byte limits when node `n` requests a snapshot at `index`.
    pub(crate) fn note_snapshot_requested(&mut self, n: usize, index: LogIndex) {
        let host = &self.hosts[n];
        let plan = host.overrides.plan(&self.schedule.plan);
        let Some(limits) = host.overrides.log_bytes else { return };

        let every = u64::from(plan.snapshots.every_entries);
        let newest = host.disk.image.snapshot.as_ref().map_or(0, |snapshot| snapshot.index().0);
        let early = index.0 < newest.saturating_add(every)
            && !self.monitors.borrow().snapshot_policy.is_requested(n);

        self.hit(Point::LogLimitedByBytes);
        if limits.growth > 0 && early {
            self.hit(Point::SnapshotForBytes);
        }
    }

    /// Records coverage of the log's byte limits when node `n` compacts its log up to `index`.
    pub(crate) fn note_compaction(&mut self, n: usize, index: LogIndex) {
        let host = &self.hosts[n];
        let plan = host.overrides.plan(&self.schedule.plan);
        // A node with a full store retains no entries, regardless of its limits.
        if host.overrides.log_bytes.is_none() || host.capacity < ROOMY {
            return;
        }

        let keep = u64::from(plan.snapshots.keep_entries);
        let newest = host.disk.image.snapshot.as_ref().map_or(LogIndex::ZERO, Snapshot::index);
        let view = &host.view;
        let has_lagging_peer = view.peers.iter().any(|peer| peer.matched < index);
        let tuned = Some(host.overrides.tuning.retained_entries).filter(|entries| *entries > 0);
        let within_entry_limit =
            view.last.index.since(index) < tuned.unwrap_or_else(|| plan.retained_entries());
        let left_behind = view.role == Role::Leader && has_lagging_peer && within_entry_limit;

        if index.0.saturating_add(keep) > newest.0 {
            self.hit(Point::LogCutForBytes);
        }
        if left_behind {
            self.hit(Point::LeftBehindForBytes);
        }
    }
}
