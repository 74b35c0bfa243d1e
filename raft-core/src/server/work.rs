//! The events that a server receives and the tasks that it emits.

use alloc::{boxed::Box, string::String, vec::Vec};
use core::fmt;

use crate::{
    BootstrapError, ChooseError, HaltReason, NodeId, SnapshotId, SnapshotMeta,
    client::protocol::{FrameOf, Hello},
    driver::{Batch, DriverError, FileReport, FileWork, SnapshotFile},
    rsm::{Event, Format, Job, Report, Save, StartError},
};

/// The sender of a frame, as established by the transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who<C> {
    /// Another node.
    Node(NodeId),
    /// A client or operator, identified by the connection to respond on.
    Client(C),
}

/// An external event, reported to a [`Server`](super::Server).
#[non_exhaustive]
pub enum Fact<M: Format, C> {
    /// A frame has arrived. Frames that this kind of sender may not send are counted and ignored.
    /// Use [`Frame::is_said_by`](crate::client::protocol::Frame::is_said_by) to detect them and
    /// close the connection.
    Said(Who<C>, FrameOf<M>),
    /// The batch from [`Todo::Write`] is durable. If a batch cannot be written, do not retry: call
    /// [`Server::end`](super::Server::end) and restart from disk.
    Written(Box<Batch>),
    /// The state machine has finished its tasks. Contains all the events polled from its
    /// `MachineHalf`, and its progress report.
    Machine(Vec<Event<M>>, Option<Report>),
    /// The snapshot from [`FileTask::Save`] is durable in this file.
    Saved(SnapshotFile, Box<Save<M>>),
    /// The snapshot with this id could not be written.
    NotSaved(SnapshotId),
    /// File work for a snapshot transfer has completed or failed.
    File(FileReport),
}

/// A task that a [`Server`](super::Server) asks the embedding program to carry out. Tasks of one
/// kind must run in order, but different kinds may run concurrently.
pub enum Todo<M: Format, C> {
    /// Send this handshake message on all new connections from now on, and keep a connection to
    /// each node whose address it lists.
    Greet(Hello),
    /// Send this frame to a node. It may be dropped.
    Send(NodeId, FrameOf<M>),
    /// Send this response to a client.
    Answer(C, FrameOf<M>),
    /// Write and sync this journal batch, and then report [`Fact::Written`].
    Write(Box<Batch>),
    /// Run this task on the `MachineHalf`, the part of the replica that owns the state machine.
    Machine(MachineTask<M>),
    /// Perform this operation in the data directory.
    File(FileTask<M, C>),
    /// Write this line to the operator's log.
    Say(super::Remark),
    /// An informational event, such as a role change, a membership change or the end of an
    /// operation. It may be ignored, with two exceptions that the embedding program opts into:
    /// messages after [`Server::emit_messages`](super::Server::emit_messages), and reads of entries
    /// that a journal in a database has [evicted](crate::driver::Journal::evicted).
    Tell(Event<M>),
}

/// A task for the `MachineHalf`, the part of a replica that owns the state machine. Run tasks in
/// order, and then report the resulting events with [`Fact::Machine`].
pub enum MachineTask<M: Format> {
    /// Pass this job to [`MachineHalf::run`](crate::rsm::MachineHalf::run).
    Run(Job<M>),
    /// Pass this snapshot to [`MachineHalf::install`](crate::rsm::MachineHalf::install), with the
    /// contents of the file, or with no data if there is no file.
    Install(Box<SnapshotMeta>, Option<SnapshotFile>),
}

/// A file operation. Perform these in order.
pub enum FileTask<M: Format, C> {
    /// Write the snapshot data to this file and make it durable. Then report [`Fact::Saved`] or
    /// [`Fact::NotSaved`].
    Save(SnapshotFile, Box<Save<M>>),
    /// Perform file work for a snapshot transfer, and pass the result of [`FileWork::report`] back
    /// in [`Fact::File`].
    Transfer(FileWork),
    /// Read part of a snapshot file for an operator, and respond with
    /// [`Operated::Piece`](crate::client::protocol::Operated::Piece).
    Piece {
        /// The connection to respond on, and the request number.
        to: (C, u64),
        /// The snapshot file to read.
        file: SnapshotFile,
        /// The byte offset at which to start.
        offset: u64,
        /// The number of bytes to read.
        len: u32,
    },
    /// Delete the file with this name, if it still exists.
    Remove(String),
}

/// One metric of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figure {
    /// The metric's name for monitoring systems.
    pub name: &'static str,
    /// A one-line description of the metric.
    pub help: &'static str,
    /// Whether the metric is a counter, which only increases, as opposed to a gauge.
    pub grows: bool,
    /// The current value.
    pub value: u64,
}

/// The error returned when a server cannot continue. End it, and restart it from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Halted {
    /// The Raft node has halted.
    Node(HaltReason),
    /// A task was carried out or reported incorrectly.
    Mistake(DriverError),
    /// Bootstrapping the group failed.
    Founding(BootstrapError),
}

impl From<DriverError> for Halted {
    fn from(error: DriverError) -> Self {
        Self::Mistake(error)
    }
}

impl fmt::Display for Halted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(reason) => reason.fmt(f),
            Self::Mistake(error) => error.fmt(f),
            Self::Founding(error) => write!(f, "cannot bootstrap the cluster: {error}"),
        }
    }
}

impl core::error::Error for Halted {}

/// The data directory operations that a [`Server`](super::Server) needs during startup.
pub trait Folder {
    /// The error type, which must also be able to represent invalid directory contents.
    /// `Box<dyn Error>` works.
    type Error: From<DriverError> + From<ChooseError> + From<StartError>;

    /// Returns the names of all files in the directory.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be listed.
    fn names(&mut self) -> Result<Vec<String>, Self::Error>;

    /// Returns the contents of the file `name`, or an empty vector if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the file exists but cannot be read.
    fn read(&mut self, name: &str) -> Result<Vec<u8>, Self::Error>;

    /// Returns the next bytes of the file `name` from `offset` on, or an empty vector at its end or
    /// if it does not exist. Pieces are requested in order.
    ///
    /// The default returns the whole file as one piece. Return smaller pieces to load a snapshot
    /// without holding all its data in memory.
    ///
    /// # Errors
    /// Returns an error if the file exists but cannot be read.
    fn read_piece(&mut self, name: &str, offset: u64) -> Result<Vec<u8>, Self::Error> {
        if offset == 0 { self.read(name) } else { Ok(Vec::new()) }
    }

    /// Writes and syncs the journal's first batch.
    ///
    /// # Errors
    /// Returns an error if the batch could not be made durable.
    fn write(&mut self, batch: &Batch) -> Result<(), Self::Error>;
}
