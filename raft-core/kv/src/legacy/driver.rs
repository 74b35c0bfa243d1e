//! The events that the network and the worker threads report.

use raft_core::{driver, rsm::machines::Kv};

use crate::{commands::Trouble, connection::Outgoing};

/// An event for the thread that owns the server.
pub enum Fact {
    /// An event for the core's `Server`.
    Core(driver::Fact<Kv, Outgoing>),
    /// Whether the disk has enough free space.
    Room(bool),
    /// The node cannot continue, for the given reason.
    Lost(String),
    /// The process should exit.
    Stop,
}

/// A server's event loop. The type has no public constructor, so it has no values.
pub struct Driver(!);

impl Driver {
    /// Runs the event loop.
    pub fn run(self) -> Result<(), Trouble> {
        match self.0 {}
    }
}
