//! Declared deviations: legal ways in which a system differs from `raft-core`.
//!
//! [`Promises`] selects which guarantees are checked. Within those, Raft leaves implementations
//! some choices. For example, a node may persist its vote after its term, and a leader's next index
//! for a peer may be only a guess. The oracles assume the strictest choice unless the system
//! declares another. Behaviour that is unsafe under every choice is always reported.

use core::any::Any;

use super::{Process, Promises};

/// The legal deviations that a system declares, each of which relaxes a check.
///
/// The default declares none, and is what `raft-core` is tested with. Set a field only after you
/// have seen the corresponding false alarm, because relaxing a check can hide real bugs.
///
/// ```
/// # use raft_sim::process::Liberties;
/// let mut liberties = Liberties::default();
/// liberties.two_hard_writes = true;
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Liberties {
    /// The system has no leader leases. It serves a lease read as an ordinary linearizable read.
    pub no_leases: bool,
    /// A leader's next index for a peer may drop to or below the peer's match index. The match
    /// index itself must still never decrease.
    pub next_is_a_guess: bool,
    /// A follower may overwrite its vote with the leader of the current term. This is safe because
    /// that term's election is already decided.
    pub votes_for_leader: bool,
    /// The system persists a new term and its vote in two writes. Between them, the disk still
    /// holds the previous term's vote.
    pub two_hard_writes: bool,
    /// A vote or vote request may be sent after its election was decided or its sender has moved to
    /// a later term. This happens if the message waited for a write or if the outputs of several
    /// inputs were merged. It is equivalent to network delay.
    pub late_votes: bool,
    /// The system has one write in flight at a time and queues inputs meanwhile. A message counts
    /// as received only when the system dequeues it, which it reports through [`Process::heard`].
    pub waits_for_disk: bool,
    /// The system transfers snapshots inside its own messages. A write that installs a received
    /// snapshot identifies it by the digest that its data had when it was taken.
    pub carries_snapshots: bool,
    /// The only operator request that the system supports is a change of voters.
    pub members_only: bool,
    /// An append always carries all entries up to the end of the leader's log. A follower's first
    /// acknowledgement therefore also covers the leader's first entry of its term.
    pub whole_appends: bool,
    /// The system does not expose a leader's replication progress for its peers.
    pub hides_progress: bool,
    /// A node may discard a message from a voter without adopting its newer term, for example a reply
    /// to a request that it has forgotten, and a candidate may discard an append of its own term. This is
    /// as safe as the loss of the message.
    pub ignores_newer_terms: bool,
    /// A leader may serve any read under a lease of its own, without a round of heartbeats. A stale
    /// read is still reported.
    pub reads_by_lease: bool,
    /// A leader may continue its term after a restart, without an election. It is still reported if it
    /// has lost an entry that it had sent, and writes another one in its place.
    pub resumes_term: bool,
    /// Every change of the voters enters, leaves or replaces one half of a joint configuration. A change
    /// that keeps the newest voters as one half need not wait for a commit in the leader's term, unless
    /// another leader has dropped that half.
    pub joint_changes: bool,
    /// Each term belongs to one candidate, as a ballot does in Paxos. A node stores that candidate as its
    /// vote whenever it adopts the term, and only its reply shows whether it has granted the vote.
    pub ballots: bool,
    /// A new leader may raise its commit index without a quorum, over entries that are committed already.
    pub inherits_commit: bool,
    /// A follower whose log conflicts with a committed entry may also drop the entries before that one,
    /// down to its own commit index. The quorum that has committed the entry holds them too.
    pub drops_conflicting_log: bool,
    /// The system consists of tasks that the simulator cannot look into. A message may wait inside the
    /// node for any time, and the process implements [`Process::wake`] and [`Process::notice`].
    pub runs_tasks: bool,
    /// The system needs links that behave like TCP. The messages of a link arrive in order and at most
    /// once, and a restart of either node discards those in flight. Messages can still be lost, because
    /// connections break.
    pub ordered_links: bool,
    /// The storage does not sync when it is opened. After a kill, the node reads its unfinished writes
    /// back, but a power loss discards them until the node has completed another write. This deviation
    /// adds a fault, and relaxes no check.
    pub reads_unsynced: bool,
}

/// A description of one of the systems that a process type implements.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The variant number, which the process receives as [`Start::variant`](super::Start::variant).
    pub variant: u8,
    /// The guarantees that the oracles check for this system.
    pub promises: Promises,
    /// The legal deviations that this system declares.
    pub liberties: Liberties,
    /// Additional data that the process type needs to start a node, such as a factory for hosted
    /// cores.
    pub maker: Option<&'static (dyn Any + Send + Sync)>,
}

impl Kind {
    /// Returns the description of `variant` with the guarantees of `P`, no deviations and no
    /// factory.
    #[must_use]
    pub fn of<P: Process>(variant: u8) -> Self {
        Self { variant, promises: P::promises(), liberties: Liberties::default(), maker: None }
    }

    /// Returns whether the system is a library behind an adapter. Unlike `raft-core`, it need not halt
    /// or complete its requests after a failed write.
    pub(crate) const fn is_adapter(&self) -> bool {
        self.maker.is_some()
    }
}
