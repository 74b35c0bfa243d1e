//! What a server is told, and what it asks for.

use alloc::{boxed::Box, string::String, vec::Vec};
use core::fmt;

use crate::{
    BootstrapError, ChooseError, HaltReason, NodeId, SnapshotId, SnapshotMeta,
    client::protocol::{FrameOf, Hello},
    driver::{Batch, FileReport, FileWork, Mistake, SnapshotFile},
    rsm::{Event, Format, Job, Report, Save, StartError},
};

/// Who says something. Your transport must know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who<C> {
    /// Another node.
    Node(NodeId),
    /// A client or an operator, and how to answer.
    Client(C),
}

/// What has happened outside of a [`Server`](super::Server).
#[non_exhaustive]
pub enum Fact<M: Format, C> {
    /// A frame has come. What its sender may not say is counted and left out; hang up, as
    /// [`Frame::is_said_by`](crate::client::protocol::Frame::is_said_by) tells.
    Said(Who<C>, FrameOf<M>),
    /// A batch is durable. If it cannot be written, do not try again: [`Server::end`](super::Server::end), and start anew from
    /// what the disk holds.
    Written(Box<Batch>),
    /// The machine's half has done what it was told: all that it hands out.
    Machine(Vec<Event<M>>, Option<Report>),
    /// A snapshot of this machine is durable.
    Saved(SnapshotFile, Box<Save<M>>),
    /// It could not be written.
    NotSaved(SnapshotId),
    /// Work for a transfer was done, or failed.
    File(FileReport),
}

/// What is to be done for a [`Server`](super::Server). Each kind in its order; nothing has to wait for another kind.
pub enum Todo<M: Format, C> {
    /// Say this from now on to whoever calls or is called, and keep a connection with each node of its
    /// book.
    Greet(Hello),
    /// Send this to a node; it may get lost.
    Send(NodeId, FrameOf<M>),
    /// Answer a client.
    Answer(C, FrameOf<M>),
    /// Make this durable, then [`Fact::Written`].
    Write(Box<Batch>),
    /// Something for the machine's half.
    Machine(MachineTask<M>),
    /// Something for the folder.
    File(FileTask<M, C>),
    /// Tell this to whoever runs the server.
    Say(String),
    /// What else happened, if you care: changes of role and members, ends of operations.
    Tell(Event<M>),
}

/// What the machine's half is to do, in order. Then report all that it hands out by [`Fact::Machine`].
pub enum MachineTask<M: Format> {
    /// For [`MachineHalf::run`](crate::rsm::MachineHalf::run).
    Run(Job<M>),
    /// For [`MachineHalf::install`](crate::rsm::MachineHalf::install), with what the file holds; without a file, with nothing.
    Install(Box<SnapshotMeta>, Option<SnapshotFile>),
}

/// Work with files, to be done in order.
pub enum FileTask<M: Format, C> {
    /// Write the image to this file, and make it durable. Then [`Fact::Saved`].
    Save(SnapshotFile, Box<Save<M>>),
    /// For a transfer: [`FileWork::report`] says what to report by [`Fact::File`].
    Transfer(FileWork),
    /// Read a piece of a file for an operator, and answer with [`Operated::Piece`](crate::client::protocol::Operated::Piece).
    Piece {
        /// Who asked, and under which number.
        to: (C, u64),
        /// Which file.
        file: SnapshotFile,
        /// Where the piece begins.
        offset: u64,
        /// How long it is.
        len: u32,
    },
    /// Nobody needs the file of this name. It may be gone already.
    Remove(String),
}

/// What a server counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figure {
    /// Its name, as monitoring knows it.
    pub name: &'static str,
    /// What it is.
    pub help: &'static str,
    /// Whether it only grows.
    pub grows: bool,
    /// How much it is.
    pub value: u64,
}

/// Why a server cannot go on: end it, and start it anew from its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Halted {
    /// The node says so.
    Node(HaltReason),
    /// A task was not done as it should be.
    Mistake(Mistake),
    /// No group can be founded.
    Founding(BootstrapError),
}

impl From<Mistake> for Halted {
    fn from(mistake: Mistake) -> Self {
        Self::Mistake(mistake)
    }
}

impl fmt::Display for Halted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(reason) => reason.fmt(f),
            Self::Mistake(mistake) => mistake.fmt(f),
            Self::Founding(error) => write!(f, "cannot bootstrap the cluster: {error}"),
        }
    }
}

impl core::error::Error for Halted {}

/// What a [`Server`](super::Server) reads and writes before it runs.
pub trait Folder {
    /// Takes in what is found wrong with the folder. `Box<dyn Error>` does.
    type Error: From<Mistake> + From<ChooseError> + From<StartError>;

    /// The names of all files.
    ///
    /// # Errors
    /// They cannot be read.
    fn names(&mut self) -> Result<Vec<String>, Self::Error>;

    /// What a file holds; nothing if there is none.
    ///
    /// # Errors
    /// It cannot be read.
    fn read(&mut self, name: &str) -> Result<Vec<u8>, Self::Error>;

    /// Makes the journal's first batch durable.
    ///
    /// # Errors
    /// It is not.
    fn write(&mut self, batch: &Batch) -> Result<(), Self::Error>;
}
