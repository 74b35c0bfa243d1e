//! Everything that the driver needs from its environment.

use std::io;

use bytes::Bytes;
use raft_core::{ConfigChange, Instant, NodeId};

/// A client's request.
pub enum Request {
    /// Applies a command to the state machine.
    Write(Bytes),
    /// Evaluates a query on a state that includes every write acknowledged so far.
    Read(Bytes),
    /// Evaluates a query on this node's state machine, however far it lags.
    StaleRead(Bytes),
    /// Changes the members of the group.
    Change(ConfigChange),
}

/// The response to a [`Request`].
pub enum Reply {
    /// The request succeeded, with this result.
    Done(Bytes),
    /// The request has no effect for this reason, so the client may retry it.
    NoEffect(String),
    /// The request may have taken effect, or may still do so.
    Unknown(String),
}

/// Sends the response to the client.
pub type Responder = Box<dyn FnOnce(Reply) + Send>;

/// Something that has arrived from the network.
pub enum Event {
    /// A packet from the given peer.
    Packet(NodeId, Bytes),
    /// A request from a client.
    Request(Request, Responder),
}

/// A clock, a network and one directory.
#[expect(async_fn_in_trait, reason = "the driver is a single task, which need not be `Send`")]
pub trait Io {
    /// Returns the time on a monotonic clock.
    fn now(&self) -> Instant;
    /// Waits until [`Io::now`] has reached `deadline`.
    async fn sleep_until(&self, deadline: Instant);
    /// Returns a number that cannot be guessed.
    fn random(&self) -> u64;

    /// Sends a packet without waiting. The packet may be lost.
    fn send(&self, to: NodeId, packet: Bytes);
    /// Waits for the next event. Dropping the future loses no event.
    async fn next_event(&self) -> Event;

    /// Returns the names of all files.
    async fn list(&self) -> io::Result<Vec<String>>;
    /// Returns the contents of a file.
    async fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// Appends to a file, which is created if necessary, and syncs the file.
    async fn append_and_sync(&self, name: &str, bytes: Bytes) -> io::Result<()>;
    /// Renames a file, replacing any file called `to`.
    async fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    async fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes the creation and renaming of files durable.
    async fn sync_directory(&self) -> io::Result<()>;
}
