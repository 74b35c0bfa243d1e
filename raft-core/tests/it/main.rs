//! Black-box tests of `raft-core` that use only its public API.

mod messages;
mod rig;

mod driver;
mod election;
mod errors;
mod membership;
mod reads;
mod recovery;
mod replication;
mod rsm;
mod snapshots;
mod soak;
mod wire;
