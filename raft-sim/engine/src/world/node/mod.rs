//! The simulated host of each node: its process, disk, state machine and work queues.

pub(super) mod boots;
mod chunks;
pub(super) mod driver;
mod effects;
pub(super) mod host;
pub(super) mod hosts;
pub(super) mod known_snapshots;
pub(super) mod log_bytes;
pub(super) mod overrides;
pub(super) mod queues;
pub(super) mod shadow;
pub(super) mod snapshots;
mod step;
mod tasks;
mod timer;
pub(super) mod transfers;
