//! A deterministic, sans-IO implementation of the Raft consensus algorithm.
//!
//! A [`Node`] is one member of a Raft group. It performs no I/O, reads no clock and starts no
//! threads. Your code, called the *driver*, passes it events ([`Input`]) together with the current
//! time, and carries out the work that it returns ([`Output`]): persisting log entries, sending
//! messages, and applying committed commands to your state machine. The same sequence of calls
//! always produces the same outputs, so a node can be simulated, recorded and replayed exactly.
//!
//! The node emits an output only after everything that the output depends on has been acknowledged.
//! For example, it emits a vote only after the driver has reported that the vote is durable. The
//! driver therefore never has to order messages against disk writes, and can run its disk, network
//! and state machine concurrently. The rules that it must follow are in [the driver
//! contract](crate#the-driver-contract).
//!
//! Besides elections and log replication, the crate implements Pre-Vote, check-quorum, snapshots,
//! joint consensus, learners, witnesses, leadership transfer, and linearizable, lease and follower
//! reads. It is `no_std` and requires `alloc`.
//!
//! This crate is a library, not a server: it includes no networking, file I/O or threads. It is
//! also young. We know of no production use, and its API may still change.
//!
//! # Example
//!
//! This driver runs a single-node group in memory until one command has been applied.
//!
//! ```
//! use raft_core::{Boot, Configuration, HardState, Input, Node, Options, Output};
//! use raft_core::{BootId, ClusterId, GroupId, Incarnation, Instant, NodeId};
//! use raft_core::{notification, request_result};
//!
//! let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
//! let voters = Configuration::new([NodeId(1)])?;
//! let boot = Boot::new(BootId(1), 42, me, voters);
//! let mut node = Node::boot(Options::default(), boot, Instant(0))?;
//!
//! let mut machine: Vec<Vec<u8>> = Vec::new(); // the replicated state
//! let mut disk = Vec::new(); // stands in for durable storage
//! let mut ticket = None;
//! while machine.is_empty() {
//!     // 1. Pass in events. Here, time advances until the node is leader and accepts the proposal.
//!     let now = node.deadline().unwrap_or(Instant(0));
//!     node.step(now, Input::Tick)?;
//!     if ticket.is_none() {
//!         ticket = node.propose(now, "hello".into()).ok();
//!     }
//!     // 2. Carry out the outputs, and report each completion.
//!     while let Some(output) = node.poll() {
//!         match output {
//!             Output::Persist(write) => {
//!                 disk.push((write.hard_state().cloned(), write.truncate_from(), write.entries));
//!                 node.step(now, Input::Persisted(write.ack))?;
//!             }
//!             Output::Apply(apply) => {
//!                 let last = apply.entries.last().map(|position| position.index);
//!                 machine.extend(apply.commands().map(|(_, e)| e.entry.payload.to_vec()));
//!                 node.step(now, Input::Applied(last.unwrap_or_default()))?;
//!             }
//!             Output::Send(envelope) => drop(envelope), // to the network; losing it is safe
//!             Output::Halted(reason) => return Err(reason.into()),
//!             notification!() | request_result!() => {} // no caller waits here
//!             // These duties come with a longer log.
//!             Output::ReadEntries(_) | Output::CompactTo(_) | Output::TakeSnapshot { .. }
//!             | Output::SendSnapshot(_) | Output::InstallSnapshot(_)
//!             | Output::DiscardSnapshot(_) => unreachable!(),
//!         }
//!     }
//! }
//! assert_eq!(machine, [b"hello".to_vec()]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! For a complete driver with snapshots and real files, see `raft-core/tokio-driver`.
//!
//! # Tour of the crate
//!
//! | Item | Purpose |
//! |---|---|
//! | [`Node`], [`Input`], [`Output`] | The Raft protocol, and the events and work that pass in and out of it. |
//! | [`Boot`], [`HardState`] | The durable state from which a node starts. |
//! | [`Options`], [`Settings`] | Timeouts and limits, for one node and for the whole group. |
//! | [`Configuration`], [`ConfigChange`] | Group membership and changes to it. |
//! | [`driver`] | Optional building blocks for drivers: a log file format, an in-memory log, and tracking of waiting callers. |
//! | [`wire`] | The binary encoding of messages and disk records. |
//! | [`chunk`] | Resumable transfer of snapshots in chunks. |
//! | [`rsm`] | A layer above the node that runs a typed state machine, with snapshots, restarts and client sessions for exactly-once writes. |
//! | [`client`] | Clients for a group built on [`rsm`], with leader discovery and retries. |
//! | [`types`] | Ids, terms, log indexes and time. |
//!
//! # Further reading
//!
//! - `docs/embed/driver.md` is a tutorial on writing a driver.
//! - `docs/embed/protocol.md` specifies the node's guarantees and each extension of Raft.
//! - `docs/embed/procedures.md` covers membership changes, backups and disaster recovery.
//! - `docs/build/tutorial.md` explains how to run a state machine on `raft-runtime`.
#![doc = ""]
#![doc = include_str!("contract.md")]
#![no_std]
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::unreachable,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation,
        clippy::print_stdout,
        clippy::std_instead_of_core,
        clippy::alloc_instead_of_core
    )
)]

extern crate alloc;
#[cfg(feature = "tap")]
extern crate std;

/// Runs the migration from raft-rs as a test.
#[cfg(doctest)]
#[doc = include_str!("../../docs/embed/from-raft-rs.md")]
struct FromRaftRs;

/// Runs the examples of the operating procedures as tests.
#[cfg(doctest)]
#[doc = include_str!("../../docs/embed/procedures.md")]
struct Operations;

mod base;
#[cfg(feature = "rsm")]
pub mod client;
pub mod driver;
mod error;
mod input;
mod lifecycle;
mod log;
mod machine;
mod membership;
mod message;
mod node;
mod note;
mod options;
mod output;
mod peer;
mod requests;
mod role;
#[cfg(feature = "rsm")]
pub mod rsm;
#[cfg(feature = "rsm")]
pub mod server;
mod settings;
mod snapshot;
mod status;
mod storage;
pub mod types;
mod watchdog;
pub mod wire;

pub use error::{
    ApplyFailure, HaltReason, NoLease, OperationFailure, ProposeError, ReadError, ReadFailure,
    Rejected, UnknownReason,
};
pub use input::{Accepted, Capacity, Changed, Input, Issued};
pub use lifecycle::{
    fork::{Fork, ForkError, Forked, fork},
    plan::PlanError,
};
pub use log::{
    Entries, Entry, EntryKind, EntryRef, NotContiguous, Run, TermRun, stub::payload_digest,
};
pub use membership::{
    change::{Change, ChangeError, ConfigAction, ConfigChange, ConfigExpect},
    codec::DecodeConfigurationError,
    configuration::{ConfigLevel, Configuration, ConfigurationError, ConfigurationParts},
    guard::Readiness,
};
pub use message::{
    AppendEntries, AppendReply, AppendResult, DiskBinding, Disks, Envelope, InstallMeta, Message,
    NotMember, PreVote, PreVoteReply, ReadIndex, ReadIndexReply, RequestVote, RoundId, TimeoutNow,
    TransferRefusal, TransferRefused, VoteReply,
};
pub use node::Node;
#[cfg(feature = "tap")]
#[doc(hidden)]
pub use node::tap;
pub use note::Note;
pub use options::{Options, OptionsError};
pub use output::{Apply, ConfigChanged, Outcome, Output, Persist, ReadEntries, SendSnapshot};
pub use peer::progress::ProgressState;
pub use requests::{
    group::{Bootstrap, BootstrapError, Leftover, RecoveryError, RecoveryPlan, Unfit},
    leadership::{CampaignError, TransferError, TransferRequest, TransferStatus},
    proposal::{DeferredRefusal, Proposal},
    read::{ReadLevel, ReadRequest},
    service::{LifecycleError, SkipError},
};
pub use settings::{DecodeSettingsError, Settings};
pub use snapshot::{
    PublishSnapshot, ReceivedSnapshot, SendFailure, SnapshotId, SnapshotTaken, TakeSnapshotError,
    catalogue::{Archive, Catalogue, CatalogueError, Kept},
    choose::{ChooseError, ChosenSnapshot, FoundSnapshot, Inspection, choose_snapshot, inspect},
    chunk,
    meta::SnapshotMeta,
};
pub use status::{Counters, Health, Look, PeerStatus, Queues, Stall, Status};
pub use storage::{
    Boot, BootState, DisableReason, HardState,
    fetch::{FetchFailure, FetchId, FetchPurpose},
    recover::BootError,
    write_queue::PersistAck,
};
pub use types::{
    BootId, ClusterId, DiskId, GroupId, Incarnation, Instant, Lifecycle, LogIndex, LogPosition,
    Membership, NodeId, OperationTicket, Origin, Priority, ReadTicket, RecoveryEpoch, Role,
    StageId, Term, Ticket,
};
