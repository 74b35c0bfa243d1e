//! Runs any Raft library in the simulator through the [`Raft`] trait.
//!
//! Most Raft libraries expect a sequential driver. It passes one input to the core, executes the
//! resulting work in order, and waits for each disk write. [`Hosted`] is such a driver, so an
//! adapter only has to forward inputs and translate outputs. A core that keeps several writes in
//! flight implements [`Process`](crate::process::Process) instead. See `docs/simulate/your-own-raft.md` for
//! a tutorial.
//!
//! # How a core is driven
//!
//! 1. The host takes the oldest input from its queue and calls the matching method, such as
//!    [`receive`](Raft::receive) or [`propose`](Raft::propose).
//! 2. The host calls [`work`](Raft::work) and executes the items in order. It waits for each
//!    [`Work::Save`] to become durable. Messages before a save may therefore be sent early, and
//!    messages after it can rely on the saved state.
//! 3. The host repeats step 2 until no work is left. It then reads the core's
//!    [`status`](Raft::status), applies the committed entries, and continues with the next input.
//!
//! A crash can occur at any point. The core then restarts from the saved state alone.
//!
//! # What an adapter must get right
//!
//! Every message needs a correct [`MessageLabel`], because the oracles use labels to check votes
//! and acknowledgements. All randomness must come from [`Restart::seed`], and all timing from
//! [`Work::Wait`] and [`Raft::set_time`]. The `pure` oracle detects a core that reads a clock, uses a
//! thread-local RNG or depends on hash map order.
//!
//! ```no_run
//! use raft_sim::host::*;
//!
//! struct Mine;
//! impl Raft for Mine {
//!     fn start(from: &Restart<'_>) -> Result<Self, String> { Ok(Self) }
//!     fn receive(&mut self, from: NodeId, message: &Message) {}
//!     fn timeout(&mut self) {}
//!     fn propose(&mut self, command: Bytes) -> Option<LogPosition> { None }
//!     fn work(&mut self, work: &mut Vec<Work>) {}
//!     fn status(&self) -> Status { Status::default() }
//! }
//! fn main() -> std::process::ExitCode {
//!     raft_sim::cli::main_of::<Mine>(&["mine"])
//! }
//! ```

mod apply;
mod hosted;
mod inbox;
mod inputs;
mod log;
mod members;
mod message;
mod observed;
mod reads;
mod snapshots;
mod work;

/// Re-exports of the types that an adapter needs from other modules and crates.
pub use crate::process::{Claim, Entry, Liberties, MessageKind, MessageLabel, PeerView, Promises};
use crate::{process::Kind, schedule::plan::Plan, units::Ns};
pub use bytes::Bytes;
pub use hosted::Hosted;
pub(crate) use inbox::Handled;
pub use message::{Body, Message};
pub use raft_core::{LogIndex, LogPosition, NodeId, Role, Term};
pub use work::{Save, Snapshot, Wait, Work};

/// A Raft core that is driven one input at a time and waits for each of its disk writes.
///
/// Implement this trait to test a Raft library in the simulator. The [module
/// documentation](crate::host) describes the order of calls and has an example.
pub trait Raft: 'static {
    /// Creates the core from its persisted state, which is empty on the first start. If the library
    /// has several storage implementations, mimic the one intended for production.
    ///
    /// # Errors
    /// Returns the reason why the core cannot start. The simulator reports this as a failure unless
    /// the disk has lost data.
    fn start(from: &Restart<'_>) -> Result<Self, String>
    where
        Self: Sized;

    /// Returns the guarantees that the simulator should check for this `variant` of the Raft
    /// library. The default is [`PROMISES`].
    fn promises(variant: u8) -> Promises
    where
        Self: Sized,
    {
        let _ = variant;
        PROMISES
    }

    /// Returns the legal but unusual behaviours of this `variant` of the Raft library, which the
    /// simulator would otherwise report as violations. Start from [`liberties`], which returns
    /// those that every implementation of this trait needs.
    fn liberties(variant: u8) -> Liberties
    where
        Self: Sized,
    {
        let _ = variant;
        liberties()
    }

    /// Returns how many queued inputs the host may pass to `variant` before it asks for work. The
    /// default is 1.
    ///
    /// Use a larger value for a library that merges the outputs of several inputs. Doing so also
    /// enables [`late_votes`](Liberties::late_votes).
    fn batch(variant: u8) -> usize
    where
        Self: Sized,
    {
        let _ = variant;
        1
    }

    /// Returns the version string that is recorded in traces.
    fn version() -> &'static str
    where
        Self: Sized,
    {
        ""
    }

    /// Tells the core its local time in nanoseconds, before each input.
    fn set_time(&mut self, now: Ns) {
        let _ = now;
    }

    /// Handles a message from node `from`. Messages can be delayed, reordered, duplicated or lost,
    /// unless the library declares [`Liberties::ordered_links`].
    ///
    /// Ignore library errors that a merely late message can cause. Report an error that would stop
    /// a real server as [`Work::Halt`]. The simulator reports a panic as a failure.
    fn receive(&mut self, from: NodeId, message: &Message);

    /// Handles the expiry of the timer set by the last [`Work::Wait`].
    ///
    /// If the library has one heartbeat timer per peer, request a single [`Wait::Heartbeat`] and
    /// fire all of those timers here.
    fn timeout(&mut self);

    /// Proposes a client command. Returns the position at which it was appended, or `None` if this
    /// node is not the leader.
    fn propose(&mut self, command: Bytes) -> Option<LogPosition>;

    /// Starts a linearizable read, identified by `ticket`. The default implementation rejects every
    /// read.
    ///
    /// Implement this method, because the liveness check requires a successful read after the
    /// faults are healed, whatever guarantees the system declares. It is enough to send heartbeats
    /// and return [`Read::Confirm`] with the commit index, provided that the entry at that index is
    /// from the leader's current term. A core that does not append an entry at the start of its
    /// term may reject reads forever.
    fn read(&mut self, ticket: u64) -> Read {
        let _ = ticket;
        Read::Refused
    }

    /// Reports that the state machine has been snapshotted up to `snapshot.last`. Returns whether
    /// the core has compacted its log up to that position.
    ///
    /// A leader has two ways to catch up a peer that needs compacted entries:
    ///
    /// - It sends `snapshot` in a message of its own, and the peer emits [`Work::Install`].
    /// - It emits [`Work::SendSnapshot`]. The host then transfers the snapshot and calls this
    ///   method on the peer.
    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let _ = snapshot;
        false
    }

    /// Requests a membership change to exactly `voters`. The default implementation ignores the
    /// request.
    ///
    /// A core that supports membership changes appends an [`Entry::configuration`], now or later,
    /// and sets [`Liberties::members_only`].
    fn reconfigure(&mut self, voters: &[NodeId]) {
        let _ = voters;
    }

    /// Reports that the latest [`Work::Save`] or [`Work::Install`] has failed. Returns whether the core
    /// keeps running. The default implementation stops the node.
    ///
    /// The host discards the work that waited for the write. The write may or may not be on the disk, so
    /// the core may repeat it, but must neither rely on it nor undo it. All later writes fail too, until
    /// the simulator restarts the node.
    fn save_failed(&mut self) -> bool {
        false
    }

    /// Appends the core's pending work to `work` in execution order, or nothing if the core is
    /// idle. The host calls this again after it has completed all of that work.
    fn work(&mut self, work: &mut Vec<Work>);

    /// Returns the node's current role, term, commit index and other observable state.
    fn status(&self) -> Status;
}

/// The Raft library's immediate response to a read request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// The read is rejected, because this node is not the leader or does not yet know the latest
    /// commit index.
    Refused,
    /// The Raft library accepted the read and will resolve it with [`Work::ReadReady`] or
    /// [`Work::ReadFailed`].
    Taken,
    /// The core sends heartbeats, and the host counts the responses. Once a majority has responded,
    /// the read can be served from any state at or after this index.
    Confirm(LogIndex),
}

/// The persisted state and the configuration from which a node of the Raft library under test
/// starts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Restart<'a> {
    /// The id of this node. Ids start at 1.
    pub node: NodeId,
    /// The initial voters of the cluster, in ascending order.
    pub voters: &'a [NodeId],
    /// The variant to run, for an adapter that provides several systems.
    pub variant: u8,
    /// The seed from which the Raft library must derive all of its randomness. It differs at each
    /// start of the node.
    pub seed: u64,
    /// The node's local time, in nanoseconds.
    pub now: Ns,
    /// The plan of the run, with settings such as timeouts, Pre-Vote and message size limits.
    pub plan: &'a Plan,
    /// The last persisted term.
    pub term: Term,
    /// The last persisted vote.
    pub vote: Option<NodeId>,
    /// The opaque bytes last persisted through [`Save::words`], or empty if there are none.
    pub words: Bytes,
    /// The position before the first entry of `log`: the position of `snapshot`, or term 0 and
    /// index 0.
    pub base: LogPosition,
    /// The snapshot that replaces the start of the log, if the log was compacted.
    pub snapshot: Option<Snapshot>,
    /// The persisted log entries after `base`.
    pub log: &'a [Entry],
}

/// The state that a node of the Raft library under test reports to the simulator. Leave fields that
/// do not apply at their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The node's current role.
    pub role: Role,
    /// The node's current term.
    pub term: Term,
    /// The current leader, if the node knows it.
    pub leader: Option<NodeId>,
    /// The commit index. The host applies entries up to this index.
    pub commit: LogIndex,
    /// The voters of the newest configuration in the log. Leave this empty if the Raft library does
    /// not support membership changes.
    pub voters: Vec<NodeId>,
    /// The old voters while the configuration is joint, and otherwise empty.
    pub outgoing: Vec<NodeId>,
    /// The leader's replication progress for each peer. If the library does not expose it, set
    /// [`Liberties::hides_progress`].
    pub peers: Vec<PeerView>,
}

/// The default guarantees of a hosted core: Raft's safety properties, and linearizability of the
/// reads that it accepts.
///
/// A core with Pre-Vote and check-quorum should also set [`Promises::partial_partition_progress`].
pub const PROMISES: Promises = Promises {
    partial_partition_progress: false,
    bounded: false,
    reads_log_back: false,
    operable: false,
    commits_ahead_of_disk: false,
    ..Promises::ALL
};

/// Returns the behaviours that the simulator must tolerate in every implementation of [`Raft`]: it
/// waits for each disk write, has no leases, and transfers snapshots inside messages.
#[must_use]
pub fn liberties() -> Liberties {
    Liberties {
        no_leases: true,
        waits_for_disk: true,
        carries_snapshots: true,
        ..Liberties::default()
    }
}

type Start = dyn Fn(&Restart<'_>) -> Result<Box<dyn Raft>, String> + Send + Sync;

/// A factory for the cores of one system. For [`Hosted`] processes, [`Kind::maker`] holds a value
/// of this type.
pub struct Maker {
    start: &'static Start,
    batch: fn(u8) -> usize,
}

impl Maker {
    /// Creates a factory from a closure, for cores that need runtime data such as a command line.
    ///
    /// The factory is leaked, so create one per system rather than one per run.
    #[must_use]
    pub fn leak(
        start: impl Fn(&Restart<'_>) -> Result<Box<dyn Raft>, String> + Send + Sync + 'static,
    ) -> &'static Self {
        Box::leak(Box::new(Self { start: Box::leak(Box::new(start)), batch: |_| 1 }))
    }
}

fn start<R: Raft>(from: &Restart<'_>) -> Result<Box<dyn Raft>, String> {
    Ok(Box::new(R::start(from)?))
}

/// Returns the guarantees, deviations and factory of `R` for `variant`.
pub(crate) fn kind<R: Raft>(variant: u8) -> Kind {
    let maker: &'static Maker = const { &Maker { start: &start::<R>, batch: R::batch } };
    let promises = R::promises(variant);
    let mut liberties = R::liberties(variant);
    liberties.late_votes |= R::batch(variant) > 1;
    Kind { variant, promises, liberties, maker: Some(maker) }
}

#[cfg(test)]
mod tests;
