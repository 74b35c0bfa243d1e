//! Runs your state machine on a Raft cluster.

#[doc(hidden)]
pub mod engine;

pub use engine::Identity;
