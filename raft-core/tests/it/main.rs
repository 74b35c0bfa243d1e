//! Tests of the core from outside, through its public interface alone.

mod dice;
mod disk;
mod rig;
mod say;
mod server;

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
