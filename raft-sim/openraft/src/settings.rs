//! Translates the plan of a run into openraft's settings.

use raft_sim::schedule::plan::Plan;

const NS_PER_MS: u64 = 1_000_000;

/// The settings that a plan varies in both versions of openraft.
pub struct Settings {
    pub election_min_ms: u64,
    pub election_max_ms: u64,
    pub heartbeat_ms: u64,
    pub append_entries: u64,
    /// The entries between two snapshots, or `None` for no snapshots.
    pub snapshot_entries: Option<u64>,
    /// The entries that stay in the log although a snapshot covers them.
    pub kept_entries: u64,
}

impl Settings {
    pub fn of(plan: &Plan) -> Self {
        let election_min_ms = plan.knobs.election_ns / NS_PER_MS;
        let every = u64::from(plan.snapshots.every_entries);
        Self {
            election_min_ms,
            election_max_ms: election_min_ms + (plan.knobs.election_jitter_ns / NS_PER_MS).max(1),
            heartbeat_ms: plan.knobs.heartbeat_ns.div_ceil(NS_PER_MS),
            append_entries: plan.knobs.append_entries.into(),
            // The simulator has no snapshot of entry 0 alone.
            snapshot_entries: (every > 0).then_some(every.max(2)),
            // The range of a plan starts at 1, and that of openraft at 0.
            kept_entries: plan.snapshots.keep_entries.saturating_sub(1).into(),
        }
    }
}
