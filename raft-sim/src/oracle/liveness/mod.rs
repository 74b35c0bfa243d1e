//! Liveness oracles: the group makes progress in bounded time.

pub(super) mod converges;
pub(super) mod live;
