//! The layer that applications use, under the simulator: machines, sessions, watches and clients.
//!
//! Every node of the system `layer` is a replica with its machine, a desk that answers clients, and
//! clients of its own. What the simulator's clients ask of a node, its clients ask of the group; so
//! what they do is judged from end to end, and everything else that they use (sessions, watches,
//! locks, keys that go with their session) by rules of its own.
//!
//! Without the feature `layer` something empty stands in
//! the place of each of its types.

#[cfg(not(feature = "layer"))]
mod absent;
#[cfg(feature = "layer")]
mod app;
#[cfg(feature = "layer")]
mod certain;
#[cfg(feature = "layer")]
mod front;
#[cfg(feature = "layer")]
mod judge;
#[cfg(feature = "layer")]
mod news;
mod rules;
#[cfg(feature = "layer")]
mod said;
#[cfg(feature = "layer")]
mod server;
#[cfg(feature = "layer")]
mod talk;

#[cfg(not(feature = "layer"))]
pub(crate) use absent::{Judge, Server};
#[cfg(not(feature = "layer"))]
pub use absent::{News, Talk};
#[cfg(feature = "layer")]
pub use {
    app::App,
    news::{Answered, News, Outcome, WatchName},
    said::{Command, Deed, Found, Query, Reply},
    talk::{Asked, Talk},
};
#[cfg(feature = "layer")]
pub(crate) use {judge::Judge, server::Server};

use raft_core::{NodeId, Output};

pub use rules::{Rule, Sight};

/// More than the layer adds to a command: what kind of entry it is, its session and its numbers.
pub(crate) const WRAPPER_BYTES_MAX: u64 = 64;

/// A client: of which node, in which boot, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    /// Its node.
    pub node: NodeId,
    /// The boot that it belongs to.
    pub boot: u64,
    /// Its number.
    pub number: u64,
}

/// What a server wants done, or has to tell.
#[derive(Debug)]
#[cfg_attr(not(feature = "layer"), expect(dead_code, reason = "nobody says it"))]
pub(crate) enum Out {
    /// The node's own work, also what its machine is to do.
    Node(Output),
    /// Something to say to another node.
    Say(NodeId, Talk),
    /// For the world.
    News(News),
}
