//! The process under test: one trait that any sans-IO Raft can stand behind.
//!
//! The simulator owns clock, network, disk and clients. A process is a value that
//! takes one input at a time and hands out work; everything it can observe of the world comes in
//! through [`Process::step`], so a run is a function of what the simulator feeds it.

pub mod core;
pub(crate) mod erased;
pub mod inspect;
mod label;
mod liberties;
mod stored;
pub mod view;

use ::core::fmt;

use bytes::Bytes;
use raft_core::{
    Incarnation, LogIndex, LogPosition, NodeId, Origin, PeerStatus, RecoveryPlan, Role, SnapshotId,
    SnapshotMeta, Term,
};

use crate::{
    digest::Digest,
    layer::News,
    schedule::Operation,
    workload::{reads::Wanted, terms::Offered},
};
pub use inspect::{Standing, Told};
pub use label::{Claim, MessageKind, MessageLabel};
pub use liberties::{Kind, Liberties};
pub use stored::{DiskImage, Entry, EntryId, HardRecord, Publish, Snapshot};
pub use view::{Changed, NodeView, PeerView};

pub use self::core::letter::Wording;
#[doc(hidden)]
pub use self::{
    core::{letter, options},
    inspect as standing,
};
#[doc(hidden)]
pub use crate::naive;
pub use crate::units::Ns;

/// What a system says of itself. Oracles and faults follow: nothing is demanded that was not
/// promised, and nothing promised goes unchecked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promises {
    /// Votes, acknowledgements and requests leave only when what they state is durable.
    pub persist_before_send: bool,
    /// Reads handed out as ready are linearizable.
    pub linearizable_reads: bool,
    /// Pre-Vote and check-quorum: progress under partial partitions.
    pub partial_partition_progress: bool,
    /// Queues and windows stay within the limits the view states.
    pub bounded: bool,
    /// Same inputs, same outputs.
    pub pure: bool,
    /// Old entries leave memory and are read back from disk. Nothing is judged by it; campaigns
    /// demand that it was seen.
    pub reads_log_back: bool,
    /// Membership changes, snapshots, transfers: what operators ask for. Nothing is judged by it.
    pub operable: bool,
    /// A leader commits on its peers' disks while its own is still writing. Nothing is judged by
    /// it; campaigns demand that it was seen.
    pub commits_ahead_of_disk: bool,
}

impl Promises {
    /// Everything; what `raft-core` promises.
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

/// Everything a process is given when it starts.
#[derive(Clone, Debug)]
pub struct Start<'a> {
    /// Its own id, from 1.
    pub node: NodeId,
    /// The first voters, ascending; a node that is not among them starts without a configuration.
    pub voters: &'a [NodeId],
    /// The disk's life.
    pub incarnation: Incarnation,
    /// Which start of this node in the run, from 1.
    pub boot: u64,
    /// Seed of its private randomness: a keyed draw of (node, boot).
    pub seed: u64,
    /// Local time.
    pub now: Ns,
    /// The plan of the run, for its tunables.
    pub plan: &'a crate::schedule::plan::Plan,
    /// Largest command that will be proposed, in bytes.
    pub command_bytes_max: u64,
    /// The protocol level it is of, in a cluster of mixed versions: what nodes say then travels
    /// as bytes. `None` where all are of the newest.
    pub level: Option<u8>,
    /// Which of a family of systems this is ([`crate::system::System::variant`]).
    pub variant: u8,
    /// What the disk holds.
    pub image: &'a DiskImage,
}

/// Why a process refused to start. From a disk the simulated store considers intact this is a bug.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootRefused(pub String);

/// A fact told to a process.
#[derive(Clone, Debug)]
pub enum Input<P: Process> {
    /// Time has passed; sent at [`Process::deadline`] at the latest.
    Tick,
    /// A message arrived.
    Receive {
        /// Who sent it, as the network knows.
        from: NodeId,
        /// What it says.
        message: P::Message,
    },
    /// A client's command.
    Propose(Bytes),
    /// A client's command, and how it is to be treated.
    ProposeWith(Bytes, Offered),
    /// A client's linearizable read.
    Read,
    /// A client's read at a chosen level.
    ReadWith(Wanted),
    /// A write is durable.
    Persisted(P::Ack),
    /// A write failed for good.
    PersistFailed(P::Ack),
    /// The machine has applied everything up to and including this index.
    Applied(LogIndex),
    /// The machine failed at this entry; everything before it is applied.
    ApplyFailed(LogIndex),
    /// Entries asked for with [`Effect::ReadEntries`].
    EntriesRead {
        /// The request's id.
        id: u64,
        /// A non-empty prefix of what was asked for.
        entries: Vec<Entry>,
    },
    /// The read could not be done now; ask again later.
    EntriesReadBusy {
        /// The request's id.
        id: u64,
    },
    /// An operator asks a leader to step down.
    StepDown,
    /// An operator's request of another kind.
    Operate(Operation),
    /// An operator founds a group on this empty disk.
    Found {
        /// Its members.
        voters: Vec<NodeId>,
        /// The position behind which its log begins.
        after: LogPosition,
    },
    /// An operator's plan to go on without a majority: to be carried out by the node that it
    /// keeps, and accepted by the other survivors.
    Recover(Box<RecoveryPlan>),
    /// The snapshot asked for with [`Effect::TakeSnapshot`] is durable.
    SnapshotTaken {
        /// The request's id.
        id: u64,
        /// Digest of the machine.
        digest: u64,
        /// Its size.
        size_bytes: u64,
    },
    /// It could not be taken.
    SnapshotFailed {
        /// The request's id.
        id: u64,
    },
    /// The snapshot asked for with [`Effect::SendSnapshot`] has arrived.
    SnapshotSent {
        /// The request's id.
        id: u64,
    },
    /// It has not.
    SnapshotSendFailed {
        /// The request's id.
        id: u64,
        /// Because the receiver has too much to do.
        overloaded: bool,
    },
    /// A snapshot is staged here, whole and durable.
    SnapshotReceived {
        /// Its place in the staging area.
        stage: u64,
        /// What it stands for.
        meta: Box<SnapshotMeta>,
        /// Who sent it.
        from: NodeId,
        /// In which term.
        term: Term,
        /// Of which cluster and epoch the sender was.
        origin: Origin,
    },
}

/// What one step did.
#[derive(Clone, Debug, Default)]
pub struct Stepped {
    /// Which parts of the view may have changed.
    pub changed: Changed,
    /// The lowest log index that was removed or written, if the log changed.
    pub log_from: Option<LogIndex>,
    /// Answer to `Propose` and `Read`.
    pub answer: Option<Answer>,
}

/// The immediate answer to a proposal or a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Accepted; it will end exactly once under this ticket (proposals and reads count apart).
    Accepted(u64),
    /// Refused for certain: no effect now or later.
    Refused {
        /// Why, as a stable short name (`not-leader`, `queue-full`, …).
        why: &'static str,
        /// Who leads, as this node believes.
        hint: Option<NodeId>,
    },
}

/// How an accepted proposal ended other than by being applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Another entry was committed at its index: it has no effect, ever.
    Superseded,
    /// It may have taken effect or may still.
    Unknown(&'static str),
    /// It was never appended and never will be; why, as a stable short name.
    Refused(&'static str),
}

/// Work a process asks for.
#[derive(Clone, Debug)]
pub enum Effect<P: Process> {
    /// Lane W: make durable, all or nothing, in the order handed out.
    Persist {
        /// Comes back in `Persisted`.
        ack: P::Ack,
        /// New hard state, if it changed.
        hard: Option<HardRecord>,
        /// Remove this index and everything after it first.
        truncate_from: Option<LogIndex>,
        /// Then append these.
        entries: Vec<Entry>,
        /// Publish this snapshot with it, before the log's part.
        snapshot: Option<Box<Publish>>,
    },
    /// Send to a peer; may be lost.
    Send {
        /// Destination.
        to: NodeId,
        /// What to say.
        message: P::Message,
    },
    /// Lane A: apply, in order, one at a time.
    Apply {
        /// Contiguous from the last handed out.
        entries: Vec<Entry>,
        /// Ticket of the first entry if these were proposed here; the rest count up from it.
        first_ticket: Option<u64>,
        /// The cluster has agreed that no machine sees this one entry.
        skipped: bool,
    },
    /// A read may be evaluated on any state at or above `index`.
    ReadReady {
        /// The read's ticket.
        ticket: u64,
        /// Lowest state that may answer it.
        index: LogIndex,
        /// How long ago, by the node's own clock, it surely was in touch with a working leader.
        staleness: Option<Ns>,
    },
    /// A read ended without an answer; reads have no effect.
    ReadFailed {
        /// The read's ticket.
        ticket: u64,
    },
    /// `count` proposals from `first_ticket` ended without being applied here.
    Ended {
        /// First ticket.
        first_ticket: u64,
        /// How many.
        count: u64,
        /// How.
        how: Ending,
    },
    /// Give back entries of the durable log.
    ReadEntries {
        /// Comes back in `EntriesRead`.
        id: u64,
        /// First index wanted.
        first: LogIndex,
        /// Last index wanted.
        last: LogIndex,
        /// Stop after this many payload bytes (at least one entry).
        bytes_max: u64,
    },
    /// Lane A: the role is now this one.
    RoleChanged {
        /// The new role.
        role: Role,
        /// Its term.
        term: Term,
    },
    /// Lane A: capture the machine, make it durable, then `SnapshotTaken`.
    TakeSnapshot {
        /// Comes back with the result.
        id: u64,
        /// What it stands for.
        meta: Box<SnapshotMeta>,
    },
    /// Bring the newest snapshot to a peer.
    SendSnapshot {
        /// Comes back with the result.
        id: u64,
        /// To whom.
        to: NodeId,
        /// The term it is sent in.
        term: Term,
        /// Of which cluster and epoch the sender is.
        origin: Origin,
        /// Which snapshot.
        meta: Box<SnapshotMeta>,
    },
    /// Lane A: the machine becomes the published snapshot; then `Applied`.
    InstallSnapshot {
        /// Which.
        meta: Box<SnapshotMeta>,
    },
    /// A staged snapshot is not wanted.
    DiscardSnapshot {
        /// Its place.
        stage: u64,
    },
    /// Nothing up to this index is needed any more.
    CompactTo(LogIndex),
    /// A deferred proposal has this ticket from now on.
    Admitted {
        /// What it was accepted under.
        deferred: u64,
        /// What it will end under.
        ticket: u64,
    },
    /// A change or transfer ended.
    OperationEnded {
        /// Its ticket.
        ticket: u64,
        /// Whether in success.
        done: bool,
    },
    /// Fail-stop for this boot; the host restarts it from disk later.
    Halted(String),
    /// The machine that failed is to be made anew, and the process started again.
    Rebuild,
    /// What the layer above the protocol tells, in a system that has one.
    Told(Box<News>),
}

/// A process under test, between one boot and the next crash.
pub trait Process: Clone + fmt::Debug + Sized + 'static {
    /// What travels.
    type Message: Clone + fmt::Debug;
    /// Names a write.
    type Ack: Copy + PartialEq + fmt::Debug;

    /// Name for `--system` and traces.
    const NAME: &'static str;
    /// Version for traces.
    const VERSION: &'static str;
    /// The profile of its plans where none is named. `harsh` is for a process that tells its
    /// [`standing`](Self::standing) and does all that operators ask.
    const PROFILE: &'static str = "default";

    /// What it promises.
    fn promises() -> Promises;

    /// Starts from a disk.
    ///
    /// # Errors
    /// When the durable state is impossible.
    fn boot(start: &Start<'_>) -> Result<Self, BootRefused>;

    /// Looks at the disks of those who are left and plans how to go on without the others.
    ///
    /// # Errors
    /// Why there is no plan.
    fn plan_recovery(survivors: &[Start<'_>], plan_id: u64) -> Result<RecoveryPlan, String> {
        let _ = plan_id;
        Err(format!(
            "{} has no recovery by plan: {} nodes survive, but `Process::plan_recovery` is not \
             implemented; run with --without recovery",
            Self::NAME,
            survivors.len()
        ))
    }

    /// Whether this variant has a machine of its own, and answers clients by [`Effect::Told`]. It is
    /// given reads as commands, then.
    #[must_use]
    fn answers_itself(variant: u8) -> bool {
        let _ = variant;
        false
    }

    /// Makes a disk that of a new group, with this node as its only member and the next life: the
    /// hard state that takes the place of the old one, and the entry to append.
    ///
    /// # Errors
    /// Why it cannot be.
    fn fork(start: &Start<'_>, plan_id: u64) -> Result<(HardRecord, Entry), String> {
        let _ = plan_id;
        Err(format!(
            "{} has no forks: cannot fork the disk of {}, because `Process::fork` is not \
             implemented; run with --without founding",
            Self::NAME,
            start.node
        ))
    }

    /// Starts from a disk of which its driver tells something else than most.
    ///
    /// # Errors
    /// When the durable state is impossible, or less than enough was told.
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

    /// Starts as one of the systems that this type stands for.
    ///
    /// # Errors
    /// When the durable state is impossible, or less than enough was told.
    fn boot_as(kind: &Kind, start: &Start<'_>, told: &Told<'_>) -> Result<Self, BootRefused> {
        let _ = kind;
        Self::boot_told(start, told)
    }

    /// A message that was taken in since the last call, and from whom; only asked of systems that
    /// queue what arrives ([`Liberties::waits_for_disk`]).
    fn heard(&mut self) -> Option<(NodeId, MessageLabel)> {
        None
    }

    /// What the system itself wants back with the hard state of the write `ack`, in its own words.
    /// Asked for once, right after the write was handed out; comes back in [`Told::words`].
    fn words(&mut self, ack: Self::Ack) -> Option<Bytes> {
        let _ = ack;
        None
    }

    /// The data of the snapshot asked for under `id`, of a system with a machine of its own: its state
    /// right after the last entry that the snapshot stands for.
    fn image(&mut self, id: u64) -> Bytes {
        let _ = id;
        Bytes::new()
    }

    /// The machine becomes the snapshot of `index`, which has this data.
    fn install(&mut self, index: LogIndex, image: Bytes) {
        let _ = (index, image);
    }

    /// Takes one input at local time `now`.
    fn step(&mut self, now: Ns, input: Input<Self>) -> Stepped;

    /// Hands out one piece of work. On an empty outbox it first builds all work due.
    fn poll(&mut self) -> Option<Effect<Self>>;

    /// What building the work has changed since the last step; asked for when all work is handed
    /// out.
    fn settled(&mut self) -> Stepped {
        Stepped::default()
    }

    /// When `Tick` is due at the latest, in local time.
    fn deadline(&self) -> Option<Ns>;

    /// Writes the visible state into `view`, reusing its buffers.
    fn view(&self, view: &mut NodeView);

    /// Appends to `out` the ids of the entries held in memory from `from` on. Entries that are not
    /// yet durable must all be there; older ones may have left memory and are skipped.
    fn log_from(&self, from: LogIndex, out: &mut Vec<EntryId>);

    /// Whether two messages say the same. Text covers every field, whatever the system; one whose
    /// messages can be compared is simulated faster if it does that.
    fn is_same_message(a: &Self::Message, b: &Self::Message) -> bool {
        format!("{a:?}") == format!("{b:?}")
    }

    /// Describes a message.
    fn label(message: &Self::Message) -> MessageLabel;

    /// How a message is said; `None` where all nodes speak alike.
    fn wording(message: &Self::Message) -> Option<Wording> {
        let _ = message;
        None
    }

    /// Folds everything a message says into `digest`.
    fn digest_message(message: &Self::Message, digest: &mut Digest);

    // The remaining methods are the inspection hooks, which only `Core` implements.

    /// How it stands, for a process that is held to everything it promises.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn standing(&self) -> Option<Standing> {
        None
    }

    /// What of such a process follows from its disk alone, by name.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn lasting(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// What it knows of its peers, if it leads.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn peers(&self) -> Vec<PeerStatus> {
        Vec::new()
    }

    /// Whether it leads, and takes `peer` to be too far behind for a vote or the lead.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn calls_lagging(&self, peer: NodeId) -> bool {
        let _ = peer;
        false
    }

    /// Whether it could give a vote; some cores deny that to a disk that has just joined.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn can_vote(&self) -> bool {
        true
    }

    /// What a snapshot must be above to be of use to it, if that is not its commit index.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn snapshot_above(&self) -> Option<LogIndex> {
        None
    }

    /// Of which cluster, group and epoch it is; only of systems whose drivers can send snapshots in
    /// chunks.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn origin(&self) -> Option<Origin> {
        None
    }

    /// What such a system itself calls the snapshot that it wants sent under `id`.
    ///
    /// This is an [inspection hook](inspect). Adapters of other libraries keep the default.
    fn snapshot_id(&self, id: u64) -> Option<SnapshotId> {
        let _ = id;
        None
    }
}
