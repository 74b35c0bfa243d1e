//! Runs your state machine on a Raft cluster, with durable storage, networking and exactly-once
//! writes.
//!
//! 1. Implement [`Machine`] for your state.
//! 2. Call [`start`] with a [`Config`] on each server, and [`connect`] in other processes.
//! 3. Write and read through the [`Handle`] that both return.
//!
//! To run many groups in one process, start a [`Runtime`] instead.
//!
//! `docs/build/tutorial.md` is a tutorial that starts from this program:
//!
//! ```no_run
#![doc = include_str!("../examples/queue.rs")]
//! ```
//!
//! # Features
//!
//! | feature | provides |
//! |---|---|
//! | `io` (default) | [`start`], [`connect`], TCP and the real file system. Without it, only the simulator can run a server. |
//! | `tls` | Mutual TLS, and the creation of certificates. |
//! | `redb` | A log store and the key-value state machine `DiskKv` in the embedded database redb. |

/// Runs the examples in the README as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
struct Readme;

/// Runs the examples in the tutorial as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/build/tutorial.md")]
#[doc = include_str!("../../../docs/build/upgrades.md")]
#[doc = include_str!("../../../docs/build/services.md")]
struct Tutorial;

/// Runs the examples in the pages on many groups as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/build/groups.md")]
#[doc = include_str!("../../../docs/operate/groups.md")]
struct Groups;

/// Runs the examples about state on disk as doctests.
#[cfg(all(doctest, feature = "redb"))]
#[doc = include_str!("../../../docs/build/on-disk.md")]
struct OnDiskManual;

mod boundary;
#[cfg(feature = "io")]
mod config;
#[cfg(feature = "io")]
mod console;
#[doc(hidden)]
pub mod engine;
mod error;
mod group_machine;
mod handle;
#[cfg(feature = "io")]
mod log;
#[cfg(feature = "io")]
mod maintenance;
mod on_disk;
#[cfg(feature = "io")]
mod recorder;
mod replicated;
mod request;
mod schema;
#[cfg(feature = "io")]
mod shell;
#[cfg(feature = "io")]
mod stack;
pub mod store;
#[cfg(feature = "io")]
pub mod transport;
mod util;

#[cfg(feature = "io")]
pub use config::{
    ClientConfig, Config, RecoverArgs, RestoreArgs, parse_duration, parse_duration_or_seconds,
    parse_node_id,
};
#[cfg(feature = "io")]
pub use console::{AdminCommand, Console, MemberChange};
pub use engine::Observer;
pub use error::{Error, Result};
pub use group_machine::GroupMachine;
pub use handle::{
    Admin, AppliedCommands, Backup, Emits, Feed, Handle, Leadership, Runtime, ServerStatus,
    Session, SharedSession, Watch,
};
#[cfg(feature = "io")]
pub use log::{LogFormat, LogLevel, log_to_stderr, log_to_stderr_as, log_to_stderr_at};
#[cfg(feature = "io")]
pub use maintenance::{GroupsBackup, GroupsRecovery, Maintenance, Recovery, Restored, Survivor};
#[cfg(feature = "redb")]
pub use on_disk::DiskKv;
pub use on_disk::{DiskMachine, DiskResult, OnDisk};
pub use raft_core::{
    self, ConfigAction, ConfigChange, LogIndex, NodeId, ReadLevel, Role, Term,
    client::{Never, SessionEnd},
    rsm::{
        Applying, DatabaseError, Encoding, EventId, Format, Gap, Limits, Machine, Plain, Position,
        Refusal, Scope, Serde, SessionId, StateDigest, machines,
    },
};
#[cfg(feature = "io")]
pub use recorder::Recorder;
pub use replicated::{Message, Replicated};
pub use request::changes::CommittedConfiguration;
pub use request::{
    call::{Call, Read},
    comparison::{Comparison, NotCompared, ReplicaDigest},
    group::{GroupConfig, GroupInfo, GroupPhase, GroupStatus},
    identity::{Access, Identity},
    messages::Applied,
    status::{FailedEntry, Health, NodeStatus},
};
#[cfg(feature = "io")]
pub use shell::{UntilSignal, connect, connect_with, start, start_on_disk, start_with_format};
