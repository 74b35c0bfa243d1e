//! Runs your state machine on a Raft cluster.

#[doc(hidden)]
pub mod engine;
pub mod store;

pub use engine::Identity;
