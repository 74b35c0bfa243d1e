//! Simulates the state machine layer (`raft_core::rsm`) with its sessions, watches and clients.
//!
//! Each node of the system `layer` runs a replica, a request handler and its own clients. These
//! clients forward the workload's operations to the group, so the history is checked end to end.
//! Separate rules check the replicated state, snapshots, sessions, watches and ephemeral keys.
//!
//! Without the feature `layer`, uninhabited types replace those that the simulated world uses.

#[cfg(not(feature = "layer"))]
mod absent;
#[cfg(feature = "layer")]
mod app;
#[cfg(feature = "layer")]
mod clients;
#[cfg(feature = "layer")]
mod commands;
#[cfg(feature = "layer")]
mod judge;
#[cfg(feature = "layer")]
mod news;
mod rules;
#[cfg(feature = "layer")]
mod server;
#[cfg(feature = "layer")]
mod session_model;
#[cfg(feature = "layer")]
mod talk;

#[cfg(not(feature = "layer"))]
pub(crate) use absent::{Judge, Server};
#[cfg(not(feature = "layer"))]
pub use absent::{News, Talk};
#[cfg(feature = "layer")]
pub use {
    app::App,
    commands::{Command, Deed, Found, Query, Reply},
    news::{Answered, News, Outcome, WatchName},
    talk::{Asked, Talk},
};
#[cfg(feature = "layer")]
pub(crate) use {judge::Judge, server::Server};

use raft_core::{NodeId, Output};

pub use rules::{Rule, Sight};

/// An upper bound on the bytes that wrap a command: the entry's tag, session and serial numbers.
pub(crate) const WRAPPER_BYTES_MAX: u64 = 64;

/// The number of consecutive writes to a disk that a session outlasts. The keep-alives of all clients
/// then leave room in the log even of a leader that replicates one entry at a time.
pub(crate) const TTL_WRITES: u64 = 120;

/// The data that a failing install gives to the layer in place of a snapshot.
pub(crate) const CORRUPT_IMAGE: &[u8] = b"corrupt";

/// The address of a client that runs on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    /// The node on which the client runs.
    pub node: NodeId,
    /// The boot of the node in which the client was created.
    pub boot: u64,
    /// The client's number within the boot. Client 0 has no session.
    pub number: u64,
}

/// An output of a server.
#[derive(Debug)]
#[cfg_attr(not(feature = "layer"), expect(dead_code, reason = "no server exists"))]
pub(crate) enum Out {
    /// An output of the Raft node, including work for its state machine.
    Node(Output),
    /// A message to send to another node.
    Send(NodeId, Talk),
    /// An event to report to the simulated world.
    News(News),
}
