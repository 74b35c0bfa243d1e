//! Coverage points that show that a limit in bytes, rather than in entries, shortened the log.

use raft_core::{LogIndex, Role};

use crate::{
    oracle::{Observation, coverage::Point},
    process::Snapshot,
    schedule::{driver::ROOMY, plan::Plan},
    world::{node::host::Host, observe::Watch},
};

/// Records coverage of the log's byte limits when the node on `host` requests a snapshot at
/// `index`. `was_asked` specifies whether an operator has asked for a snapshot.
pub(super) fn note_snapshot_requested(
    host: &Host,
    plan: &Plan,
    index: LogIndex,
    was_asked: bool,
    watch: &mut Watch,
) {
    let plan = host.overrides.plan(plan);
    let Some(limits) = host.overrides.log_bytes else { return };

    let every = u64::from(plan.snapshots.every_entries);
    let newest = host.disk.image.snapshot.as_ref().map_or(0, |snapshot| snapshot.index().0);
    let early = index.0 < newest.saturating_add(every) && !was_asked;

    watch.see(Observation::Met { mark: Point::LogLimitedByBytes });
    if limits.growth > 0 && early {
        watch.see(Observation::Met { mark: Point::SnapshotForBytes });
    }
}

/// Records coverage of the log's byte limits when the node on `host` compacts its log up to
/// `index`.
pub(super) fn note_compaction(host: &Host, plan: &Plan, index: LogIndex, watch: &mut Watch) {
    let plan = host.overrides.plan(plan);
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
        watch.see(Observation::Met { mark: Point::LogCutForBytes });
    }
    if left_behind {
        watch.see(Observation::Met { mark: Point::LeftBehindForBytes });
    }
}
