//! Runs your state machine on a Raft cluster.

#[cfg(feature = "io")]
mod config;
#[doc(hidden)]
pub mod engine;
mod error;
mod handle;
#[cfg(feature = "io")]
mod shell;
pub mod store;
#[cfg(feature = "io")]
pub mod transport;
mod util;

#[cfg(feature = "io")]
pub use config::{ClientConfig, Config};
pub use engine::{Identity, Observer};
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
#[cfg(feature = "io")]
pub use shell::{UntilSignal, connect, connect_with, log_to_stderr, start, start_with_format};
