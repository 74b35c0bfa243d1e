//! Liveness oracles: the group makes progress in bounded time.

pub(super) mod converges;
pub(super) mod healthy;
pub(super) mod live;
pub(super) mod progress_under_faults;
mod removals;
pub(super) mod request_deadline;
pub(super) mod snapshot_policy;
pub(super) mod sole_voter;
pub(super) mod stall;
