//! Tests of the core from outside, through its public interface alone.

mod rig;
mod say;

mod driver;
mod election;
mod membership;
mod reads;
mod recovery;
mod replication;
mod rsm;
mod snapshots;
mod soak;
mod wire;
