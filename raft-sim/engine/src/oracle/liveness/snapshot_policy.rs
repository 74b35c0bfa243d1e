//! `requested-snapshot-taken` and `log-size-bound`: a node takes the snapshots that are due.

use raft_core::LogIndex;

use crate::{
    oracle::{About, Check, Cluster, Defect},
    schedule::{Operation, strike::Demand},
};

/// The minimum size in bytes that is assumed for a snapshot when the log's growth is compared with
/// it.
const SNAPSHOT_BYTES_MIN: u64 = 64 << 10;
/// The number of entries by which a log may exceed two snapshot intervals.
const SLACK_ENTRIES: u64 = 16;

#[derive(Clone, Copy, Debug, Default)]
struct NodeRecord {
    /// The minimum index of a snapshot that was requested from the node and has not been started
    /// yet.
    requested: Option<LogIndex>,
    /// The value of `requested` to restore if the node rejects the current operator request.
    requested_before: Option<LogIndex>,
    /// The number of boots since the node last stored a snapshot.
    restarts: u64,
}

#[derive(Debug)]
pub(crate) struct SnapshotPolicy(Vec<NodeRecord>);

impl SnapshotPolicy {
    pub(crate) fn new(nodes: usize) -> Self {
        Self(vec![NodeRecord::default(); nodes])
    }

    /// Whether node `n` has accepted a request for a snapshot that it has not started yet.
    pub(crate) fn is_requested(&self, n: usize) -> bool {
        self.0[n].requested.is_some()
    }

    pub(crate) fn on_start(&mut self, n: usize) {
        self.0[n].requested = None;
        self.0[n].restarts += 1;
    }

    pub(crate) fn on_requested(&mut self, cluster: &impl Cluster, n: usize, operation: &Operation) {
        let record = &mut self.0[n];
        record.requested_before = record.requested;
        if matches!(operation, Operation::TakeSnapshot) {
            // Record the request before the step, because the node may start the snapshot in that
            // same step.
            record.requested = Some(cluster.node(n).view.applied);
        }
    }

    pub(crate) fn on_rejected(&mut self, n: usize) {
        self.0[n].requested = self.0[n].requested_before;
    }

    pub(crate) fn on_taking(&mut self, n: usize) {
        self.0[n].requested = None;
    }

    pub(crate) fn on_stored(&mut self, n: usize) {
        self.0[n].restarts = 0;
    }

    pub(crate) fn on_published(&mut self, n: usize, index: LogIndex, received: bool) {
        // A witness's own snapshot always satisfies the request. A received snapshot does so only
        // if it is new enough.
        let record = &mut self.0[n];
        if record.requested.is_some_and(|requested| !received || index >= requested) {
            record.requested = None;
        }
    }

    /// Checks that node `n`, which may have been `removed` from the group, has no request pending.
    pub(crate) fn check_requested(&self, cluster: &impl Cluster, n: usize, removed: bool) -> Check {
        let node = cluster.node(n);
        // A removed node receives no more entries, not even a skip. If its state machine failed it
        // is stuck forever, and it cannot take a snapshot between a command and its uncommitted
        // skip.
        let stuck = removed && (node.faults.machine_failed || cluster.skip_requested());

        match self.0[n].requested {
            Some(index) if cluster.demands(Demand::PromisedSnapshots) && !stuck => {
                let id = node.id;
                let newest = node.snapshot_index();
                Defect::SnapshotNotTaken.at(
                    id,
                    format!(
                        "{id} accepted a request for a snapshot at index {index}, but has not \
                         started one; its newest snapshot is at index {newest}"
                    )
                    .about(&[&id, &index, &newest]),
                )
            }
            _ => Ok(()),
        }
    }

    /// Checks how much node `n` has applied since its newest snapshot.
    pub(crate) fn check_size(&self, cluster: &impl Cluster, n: usize, removed: bool) -> Check {
        let plan = &cluster.schedule().plan;
        let node = cluster.node(n);
        let id = node.id;
        let newest = node.snapshot_index();
        let applied = node.machine.applied();

        let check_limit = |size: u64, limit: u64, unit: &str| {
            if size <= limit {
                return Ok(());
            }
            Defect::LogTooLarge.at(
                id,
                format!(
                    "{id} has applied {size} {unit} since its snapshot at index {newest} and takes \
                     no new one; the limit is {limit}"
                )
                .about(&[&id, &newest]),
            )
        };

        let every = u64::from(plan.snapshots.every_entries);
        if every > 0 {
            let limit = every.saturating_mul(2).saturating_add(SLACK_ENTRIES);
            check_limit(applied.0.saturating_sub(newest.0), limit, "entries")?;
        }

        let growth =
            node.log_bytes.map_or(0, |limits| u64::from(limits.growth.max(plan.policy.growth)));
        if growth == 0 || removed || !cluster.demands(Demand::Endurance) {
            return Ok(());
        }

        let since = newest.next()..=applied;
        let entries =
            node.disk.entries.iter().filter(|entry| since.contains(&entry.position.index));
        let bytes: usize = entries.map(|entry| entry.payload.len()).sum();
        let snapshot = node.disk.snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.size_bytes);
        // The log may exceed its limit by a quarter, plus an eighth for each restart, because a
        // restart can lose that much of the node's count.
        let limit = snapshot.max(SNAPSHOT_BYTES_MIN) * growth * (10 + self.0[n].restarts) / 8;
        check_limit(bytes as u64, limit, "bytes")
    }
}
