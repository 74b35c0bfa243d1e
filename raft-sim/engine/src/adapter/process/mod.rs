//! The interface between the simulator and a sans-IO Raft implementation.
//!
//! The simulator owns the clock, the network, the disks and the clients. A [`Process`] is one node.
//! It receives one [`Input`] at a time through [`Process::step`] and emits [`Effect`]s through
//! [`Process::poll`]. It observes nothing else, so a run depends only on the inputs that the
//! simulator supplies.
//!
//! For a core that waits for each disk write, the [`host::Raft`](crate::host::Raft) trait is
//! simpler to implement.

pub mod core;
pub(crate) mod erased;
pub mod inspect;
mod label;
mod liberties;
mod notice;
mod stored;
pub mod view;

use ::core::fmt;

use bytes::Bytes;
use raft_core::{
    DiskBinding, Incarnation, LogIndex, LogPosition, NodeId, Origin, PeerStatus, RecoveryPlan,
    Role, SnapshotId, SnapshotMeta, Term,
};

use crate::{
    digest::Digest,
    schedule::Operation,
    workload::{reads::Wanted, terms::Offered},
};
pub use inspect::{Standing, Told};
pub use label::{Claim, MessageKind, MessageLabel};
pub use liberties::{Kind, Liberties};
pub use notice::Notice;
pub use stored::{DiskImage, Entry, EntryId, HardRecord, Publish, Snapshot};
pub use view::{Changed, NodeView, PeerView};

pub use self::core::letter::Wording;
pub use crate::units::Ns;

/// The guarantees and capabilities that a system declares. The simulator checks every declared
/// guarantee and no others, and chooses faults accordingly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promises {
    /// Votes, acknowledgements and requests are sent only after the state that they assert is
    /// durable.
    pub persist_before_send: bool,
    /// Reads that the system reports as ready are linearizable.
    pub linearizable_reads: bool,
    /// The system makes progress under partial partitions, which requires Pre-Vote and
    /// check-quorum.
    pub partial_partition_progress: bool,
    /// Queues and windows stay within the limits that the node reports in its [`NodeView`].
    pub bounded: bool,
    /// The system is deterministic: the same inputs produce the same outputs.
    pub pure: bool,
    /// The system evicts old entries from memory and reads them back from disk. No oracle depends
    /// on this, but a fuzz campaign must observe it to pass.
    pub reads_log_back: bool,
    /// The system supports operator requests such as membership changes, snapshots and leadership
    /// transfers.
    pub operable: bool,
    /// A leader can commit an entry that a majority of followers has persisted while its own write
    /// is still in flight. No oracle depends on this, but a fuzz campaign must observe it to pass.
    pub commits_ahead_of_disk: bool,
}

impl Promises {
    /// All guarantees and capabilities, as declared by `raft-core`.
    pub const ALL: Self = Self {
        persist_before_send: true,
        linearizable_reads: true,
        partial_partition_progress: true,
        bounded: true,
        pure: true,
        reads_log_back: true,
        commits_ahead_of_disk: true,
        operable: true,
    };
}

/// The identity, configuration and disk contents with which a process starts.
#[derive(Clone, Debug)]
pub struct Start<'a> {
    /// The id of this node. Ids start at 1.
    pub node: NodeId,
    /// The initial voters, in ascending order. A node that is not among them starts without a
    /// configuration.
    pub voters: &'a [NodeId],
    /// The incarnation of the node's disk, which changes when the disk is wiped.
    pub incarnation: Incarnation,
    /// The number of this start of the node within the run, counting from 1.
    pub boot: u64,
    /// The seed for the process's own randomness, derived from the run key, the node id and the
    /// boot number.
    pub seed: u64,
    /// The node's local time, in nanoseconds.
    pub now: Ns,
    /// The plan of the run, which contains the settings to use.
    pub plan: &'a crate::schedule::plan::Plan,
    /// The size of the largest command that will be proposed, in bytes.
    pub command_bytes_max: u64,
    /// The protocol version that the node runs in a mixed-version run, in which messages are
    /// encoded as bytes. `None` if all nodes run the newest version.
    pub level: Option<u8>,
    /// The variant to run, for a type that implements several systems (see
    /// [`crate::system::System::variant`]).
    pub variant: u8,
    /// The durable contents of the node's disk.
    pub image: &'a DiskImage,
}

/// The error returned when a process cannot start. The simulator reports it as a bug if the disk is
/// intact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootRefused(pub String);

impl fmt::Display for BootRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for BootRefused {}

/// An event that the simulator passes to a process.
#[derive(Clone, Debug)]
pub enum Input<P: Process> {
    /// Time has passed. A tick is due at [`Process::deadline`], but a fault can delay it.
    Tick,
    /// A message has arrived from a peer.
    Receive {
        /// The sender, according to the network.
        from: NodeId,
        /// The message.
        message: P::Message,
    },
    /// A client proposes a command.
    Propose(Bytes),
    /// A client proposes a command with admission options, such as a priority.
    ProposeWith(Bytes, Offered),
    /// A client requests a linearizable read.
    Read,
    /// A client requests a read at a given consistency level.
    ReadWith(Wanted),
    /// The write with this acknowledgement id has completed. Writes may complete in any order, and
    /// a write is durable only when all earlier writes have completed too. Until then, a power loss
    /// can still lose it.
    Persisted(P::Ack),
    /// The write with this acknowledgement id has failed permanently.
    PersistFailed(P::Ack),
    /// The state machine has applied all entries up to and including this index.
    Applied(LogIndex),
    /// The state machine failed to apply the entry at this index. All earlier entries have been
    /// applied.
    ApplyFailed(LogIndex),
    /// The result of an [`Effect::ReadEntries`] request.
    EntriesRead {
        /// The id of the request.
        id: u64,
        /// A non-empty prefix of the requested entries.
        entries: Vec<Entry>,
    },
    /// An [`Effect::ReadEntries`] request failed temporarily and should be retried.
    EntriesReadBusy {
        /// The id of the request.
        id: u64,
    },
    /// An operator asks the leader to step down.
    StepDown,
    /// An operator makes a request, such as a membership change or a leadership transfer.
    Operate(Operation),
    /// An operator bootstraps a group on this node's empty disk.
    Found {
        /// The initial voters of the group.
        voters: Vec<NodeId>,
        /// The position after which the group's log starts.
        after: LogPosition,
    },
    /// An operator submits a plan to recover from the loss of a majority. The node that the plan
    /// keeps executes it, and the other survivors accept it.
    Recover(Box<RecoveryPlan>),
    /// The snapshot requested with [`Effect::TakeSnapshot`] is durable.
    SnapshotTaken {
        /// The id of the request.
        id: u64,
        /// The digest of the captured state.
        digest: u64,
        /// The size of the snapshot, in bytes.
        size_bytes: u64,
    },
    /// The snapshot requested with [`Effect::TakeSnapshot`] could not be taken.
    SnapshotFailed {
        /// The id of the request.
        id: u64,
    },
    /// The transfer requested with [`Effect::SendSnapshot`] has reached the peer.
    SnapshotSent {
        /// The id of the request.
        id: u64,
    },
    /// The transfer requested with [`Effect::SendSnapshot`] has failed.
    SnapshotSendFailed {
        /// The id of the request.
        id: u64,
        /// Whether the transfer failed because the receiver is overloaded.
        overloaded: bool,
    },
    /// A complete snapshot from a peer is durable in this node's staging area.
    SnapshotReceived {
        /// The id under which the received snapshot is stored until it is installed or discarded.
        stage: u64,
        /// The snapshot metadata.
        meta: Box<SnapshotMeta>,
        /// The node that sent the snapshot.
        from: NodeId,
        /// The term in which the snapshot was sent.
        term: Term,
        /// The sender's cluster, group and recovery epoch, which the receiver checks against its
        /// own.
        origin: Origin,
        /// The sender's disk, if it has an id that the receiver can check.
        from_disk: Option<DiskBinding>,
    },
}

/// The result of passing one input to a process.
#[derive(Clone, Debug, Default)]
pub struct Stepped {
    /// The parts of the node's [`NodeView`] (the state that the simulator can observe, such as the
    /// term, role and commit index) that the input may have changed.
    pub changed: Changed,
    /// The lowest log index that was removed or written, if the log changed.
    pub log_from: Option<LogIndex>,
    /// The immediate response to a proposal, a read or an operator request, or the rejection of any
    /// input.
    pub answer: Option<Answer>,
}

/// A process's immediate response to a proposal, a read or an operator request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The request was accepted with this id (its ticket), and exactly one result will be reported
    /// for it, except for an operator request with the id 0. Proposals and reads are numbered
    /// separately.
    Accepted(u64),
    /// The request was rejected and will never take effect.
    Refused {
        /// The reason, as a short stable name such as `not-leader` or `queue-full`.
        why: &'static str,
        /// The current leader, if this node knows it.
        hint: Option<NodeId>,
    },
}

/// The outcome of an accepted proposal that was not applied on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The committed log rules out the proposal's entry, so the proposal will never take effect.
    Superseded,
    /// The proposal may have taken effect, or may still do so. The string names the reason.
    Unknown(&'static str),
    /// The proposal was never appended and never will be. The string is a short stable name for the
    /// reason.
    Refused(&'static str),
}

/// Work that a process asks the simulator to perform.
///
/// Writes go through the write queue, and state machine work goes through the apply queue. Each
/// queue preserves the order in which its effects were emitted.
#[derive(Clone, Debug)]
pub enum Effect<P: Process> {
    /// Persist the given changes atomically. Writes take effect in the order in which they are
    /// emitted.
    Persist {
        /// The id that is passed back in [`Input::Persisted`].
        ack: P::Ack,
        /// The hard state that replaces the stored one, or `None` if it is unchanged.
        hard: Option<HardRecord>,
        /// The first index to remove. The log is truncated before `entries` are appended.
        truncate_from: Option<LogIndex>,
        /// The entries to append.
        entries: Vec<Entry>,
        /// A snapshot to make current in the same write, before the log changes take effect.
        snapshot: Option<Box<Publish>>,
    },
    /// Send a message to a peer. Delivery is not guaranteed.
    Send {
        /// The destination node.
        to: NodeId,
        /// The message to send.
        message: P::Message,
    },
    /// Apply committed entries to the state machine, one at a time. This effect is ordered in the
    /// apply queue.
    Apply {
        /// The entries, which directly follow the previous apply or the restored snapshot.
        entries: Vec<Entry>,
        /// The request id of the proposal that created the first entry, if the entries were
        /// proposed on this node. The other entries have consecutive ids.
        first_ticket: Option<u64>,
        /// Whether this is a single entry that the cluster has agreed to skip, so that no state
        /// machine executes it.
        skipped: bool,
    },
    /// Serve a pending read from any state at or after `index`.
    ReadReady {
        /// The id that the read was given in [`Answer::Accepted`].
        ticket: u64,
        /// The minimum applied index at which the read may be served.
        index: LogIndex,
        /// An upper bound on the time since the node was in contact with a working leader, in
        /// nanoseconds of its local clock.
        staleness: Option<Ns>,
    },
    /// Fail a pending read.
    ReadFailed {
        /// The id that the read was given in [`Answer::Accepted`].
        ticket: u64,
    },
    /// Report that `count` proposals with consecutive request ids ended without being applied on
    /// this node.
    Ended {
        /// The request id of the first proposal.
        first_ticket: u64,
        /// The number of proposals.
        count: u64,
        /// The outcome of the proposals.
        how: Ending,
    },
    /// Read entries from the durable log.
    ReadEntries {
        /// The id that is passed back in [`Input::EntriesRead`].
        id: u64,
        /// The first index to read.
        first: LogIndex,
        /// The last index to read, inclusive.
        last: LogIndex,
        /// The limit on payload bytes. At least one entry is returned regardless.
        bytes_max: u64,
    },
    /// Notify the state machine that the node's role has changed. This effect is ordered in the
    /// apply queue.
    RoleChanged {
        /// The new role.
        role: Role,
        /// The term in which the node took that role.
        term: Term,
    },
    /// Capture the state machine, persist the snapshot, and respond with [`Input::SnapshotTaken`].
    /// The capture is ordered in the apply queue.
    TakeSnapshot {
        /// The id that is passed back with the result.
        id: u64,
        /// The metadata of the snapshot to take.
        meta: Box<SnapshotMeta>,
    },
    /// Transfer the newest snapshot to a peer.
    SendSnapshot {
        /// The id that is passed back with the result.
        id: u64,
        /// The destination node.
        to: NodeId,
        /// The sender's current term.
        term: Term,
        /// The sender's cluster, group and recovery epoch, which the receiver checks against its
        /// own.
        origin: Origin,
        /// The sender's disk, if it has an id that the receiver can check.
        from_disk: Option<DiskBinding>,
        /// The metadata of the snapshot to send.
        meta: Box<SnapshotMeta>,
    },
    /// Restore the state machine from a persisted snapshot, and respond with [`Input::Applied`].
    /// This effect is ordered in the apply queue.
    InstallSnapshot {
        /// The metadata of the snapshot to restore.
        meta: Box<SnapshotMeta>,
    },
    /// Delete a received snapshot that will not be installed.
    DiscardSnapshot {
        /// The id under which the received snapshot is stored.
        stage: u64,
    },
    /// Allow the log to be compacted up to and including this index.
    CompactTo(LogIndex),
    /// Report that a proposal that had to wait has now been admitted to the log, under a new
    /// request id.
    Admitted {
        /// The request id under which the proposal was first accepted.
        deferred: u64,
        /// The request id under which the proposal's outcome will be reported.
        ticket: u64,
    },
    /// Report the end of an operator request, such as a membership change or a leadership transfer.
    OperationEnded {
        /// The id that the request was given in [`Answer::Accepted`].
        ticket: u64,
        /// Whether the request succeeded.
        done: bool,
    },
    /// Report that the process has stopped after a fatal error. The simulator later restarts it
    /// from its disk.
    Halted(String),
    /// Rebuild the failed state machine and restart the process.
    Rebuild,
}

/// One node of a system under test, from a start until the next crash.
///
/// The simulator creates the node with [`boot`](Self::boot). For each event it calls
/// [`step`](Self::step), and then [`poll`](Self::poll) to collect the resulting work. The oracles
/// inspect the node through [`view`](Self::view) and [`log_from`](Self::log_from). Methods with a
/// default implementation are optional.
pub trait Process: Clone + fmt::Debug + Sized + 'static {
    /// The type of the messages between nodes.
    type Message: Clone + fmt::Debug;
    /// The identifier by which a write is acknowledged.
    type Ack: Copy + PartialEq + fmt::Debug;

    /// The name of the system, used by `--system` and in traces.
    const NAME: &'static str;
    /// The version of the system, recorded in traces.
    const VERSION: &'static str;
    /// The profile from which plans are generated when the user names none. Use `harsh` only for a
    /// process that implements [`standing`](Self::standing) and supports every operator request.
    const PROFILE: &'static str = "mixed";

    /// Returns the guarantees that the oracles should check.
    fn promises() -> Promises;

    /// Starts a node from the contents of its disk.
    ///
    /// # Errors
    /// Fails if the durable state is invalid.
    fn boot(start: &Start<'_>) -> Result<Self, BootRefused>;

    /// Inspects the disks of the surviving nodes and plans a recovery without the lost ones.
    ///
    /// # Errors
    /// Returns the reason if no plan is possible. The default implementation always fails.
    fn plan_recovery(survivors: &[Start<'_>], plan_id: u64) -> Result<RecoveryPlan, String> {
        let _ = plan_id;
        Err(format!(
            "{} has no recovery by plan: {} nodes survive, but `Process::plan_recovery` is not \
             implemented; run with --without recovery",
            Self::NAME,
            survivors.len()
        ))
    }

    /// Forks a disk into a new group that has this node, in its next incarnation, as the only
    /// member. Returns the replacement hard state and the entry to append.
    ///
    /// # Errors
    /// Returns the reason if the disk cannot be forked. The default implementation always fails.
    fn fork(start: &Start<'_>, plan_id: u64) -> Result<(HardRecord, Entry), String> {
        let _ = plan_id;
        Err(format!(
            "{} has no forks: cannot fork the disk of {}, because `Process::fork` is not \
             implemented; run with --without founding",
            Self::NAME,
            start.node
        ))
    }

    /// Starts a node with the additional or non-default boot information in `told`.
    ///
    /// # Errors
    /// Fails if the durable state is invalid or the information is insufficient. The default
    /// implementation fails for any non-default `told`.
    fn boot_told(start: &Start<'_>, told: &Told<'_>) -> Result<Self, BootRefused> {
        if *told == Told::default() {
            return Self::boot(start);
        }
        Err(BootRefused(format!(
            "{} knows nothing of {told:?}; implement `Process::boot_told`, or use a profile \
             other than harsh",
            Self::NAME
        )))
    }

    /// Starts a node of the system that `kind` describes, for a type that implements several
    /// systems.
    ///
    /// # Errors
    /// Fails if the durable state is invalid or the boot information is insufficient.
    fn boot_as(kind: &Kind, start: &Start<'_>, told: &Told<'_>) -> Result<Self, BootRefused> {
        let _ = kind;
        Self::boot_told(start, told)
    }

    /// Returns the sender and a summary of the next message that the node has taken from its input
    /// queue and not yet reported. Called only for systems that set [`Liberties::waits_for_disk`].
    fn heard(&mut self) -> Option<(NodeId, MessageLabel)> {
        None
    }

    /// Moves the node's clock to its deadline or beyond, and returns whether the node has reacted, so
    /// that an [`Input::Tick`] must follow. A process that does not know its next timer can thus ask for
    /// frequent deadlines without filling the trace. Called only with [`Liberties::runs_tasks`].
    fn wake(&mut self, now: Ns) -> bool {
        let _ = now;
        true
    }

    /// Returns the next notice of the last step. Called only with [`Liberties::runs_tasks`].
    fn notice(&mut self) -> Option<Notice> {
        None
    }

    /// Returns opaque bytes to store with the hard state of write `ack`.
    ///
    /// The simulator calls this once, right after a write with a hard state is emitted, and passes
    /// the bytes back in [`Told::words`] at the next start.
    fn words(&mut self, ack: Self::Ack) -> Option<Bytes> {
        let _ = ack;
        None
    }

    /// Processes one input at local time `now`.
    fn step(&mut self, now: Ns, input: Input<Self>) -> Stepped;

    /// Returns the next effect, or `None` if there is no more work. If no effect is queued, the
    /// process first builds all work that is due.
    fn poll(&mut self) -> Option<Effect<Self>>;

    /// Returns the changes that polling has caused since the last step. Called after all effects
    /// have been polled.
    fn settled(&mut self) -> Stepped {
        Stepped::default()
    }

    /// Returns the local time by which the process needs an [`Input::Tick`], if any.
    fn deadline(&self) -> Option<Ns>;

    /// Writes the node's observable state into `view`, reusing its buffers.
    fn view(&self, view: &mut NodeView);

    /// Appends the ids of the in-memory entries from index `from` onwards to `out`. Every entry
    /// that is not yet durable must be included. Older entries that were evicted from memory are
    /// skipped.
    fn log_from(&self, from: LogIndex, out: &mut Vec<EntryId>);

    /// Returns whether two messages are equal. The default compares their `Debug` output. Override
    /// it with a direct comparison to speed up the simulation.
    fn is_same_message(a: &Self::Message, b: &Self::Message) -> bool {
        format!("{a:?}") == format!("{b:?}")
    }

    /// Returns a summary of `message` (kind, term, indexes) for the simulator's invariant checks.
    fn label(message: &Self::Message) -> MessageLabel;

    /// Returns how `message` is encoded in a mixed-version run, or `None` if it is not encoded.
    fn wording(message: &Self::Message) -> Option<Wording> {
        let _ = message;
        None
    }

    /// Adds the entire contents of `message` to `digest`.
    fn digest_message(message: &Self::Message, digest: &mut Digest);

    // The remaining methods expose a node's internals for extra checks. Only the `raft-core`
    // adapter implements them.

    /// Returns the node's own report of its membership, settings and health, if it provides one.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default, because
    /// the simulator expects two behaviours of `raft-core` from a node that returns a report:
    ///
    /// - A leader that needs long to apply its log again transfers leadership to a voter that has
    ///   already applied it.
    /// - With check-quorum, the node ignores vote requests while it has a leader.
    fn standing(&self) -> Option<Standing> {
        None
    }

    /// Returns the named values that depend only on the node's disk, and must therefore be equal
    /// after a restart.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn lasting(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Returns the replication status of each peer if this node is the leader, and otherwise
    /// nothing.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn peers(&self) -> Vec<PeerStatus> {
        Vec::new()
    }

    /// Returns whether this node is the leader and considers `peer` too far behind to be promoted
    /// or to take over leadership.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn calls_lagging(&self, peer: NodeId) -> bool {
        let _ = peer;
        false
    }

    /// Returns whether this node can vote. A node that has just joined may not vote until it has
    /// caught up.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn can_vote(&self) -> bool {
        true
    }

    /// Returns the index that a snapshot must exceed to be useful to this node. `None` stands for
    /// its commit index.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn snapshot_above(&self) -> Option<LogIndex> {
        None
    }

    /// Returns the node's cluster, group and epoch, if the system supports chunked snapshot
    /// transfers.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn origin(&self) -> Option<Origin> {
        None
    }

    /// Returns the system's own identifier for the snapshot transfer that the simulator knows as
    /// `id`.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn snapshot_id(&self, id: u64) -> Option<SnapshotId> {
        let _ = id;
        None
    }
}
