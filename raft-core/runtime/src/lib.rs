//! Runs your state machine on a Raft cluster.

#[doc(hidden)]
pub mod engine;
mod error;
mod handle;
pub mod store;
mod util;

pub use engine::Identity;
pub use error::{Error, Result};
pub use handle::{
    Admin, Applied, AppliedCommands, Backup, Call, FailedEntry, Handle, Health, Leadership,
    Message, NodeStatus, Read, Replicated, ServerStatus, Session, Watch,
};
pub use raft_core::{
    self, LogIndex, NodeId, ReadLevel, Role, Term,
    client::SessionEnd,
    rsm::{Applying, Format, Limits, Machine, Scope, SessionId},
};
