//! The state that a process exposes to the oracles.
//!
//! A system fills in one flat [`NodeView`] with facts that every Raft implementation has. The
//! [`Changed`] bits indicate which parts need to be checked again after a step.

use raft_core::{Incarnation, LogIndex, LogPosition, NodeId, Role, Term};

/// A bit set of the parts of a [`NodeView`] that may have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changed(pub u16);

impl Changed {
    /// The current term.
    pub const TERM: Self = Self(1);
    /// The vote.
    pub const VOTE: Self = Self(1 << 1);
    /// The role or the known leader.
    pub const ROLE: Self = Self(1 << 2);
    /// The contents of the log.
    pub const LOG: Self = Self(1 << 3);
    /// The durable index.
    pub const DURABLE: Self = Self(1 << 4);
    /// The commit index.
    pub const COMMIT: Self = Self(1 << 5);
    /// The applied index.
    pub const APPLIED: Self = Self(1 << 6);
    /// The replication progress of the peers.
    pub const PEERS: Self = Self(1 << 7);
    /// The lifecycle state, such as running or halted.
    pub const LIFECYCLE: Self = Self(1 << 8);
    /// The queue sizes.
    pub const LOADS: Self = Self(1 << 9);
    /// The active configuration.
    pub const CONFIGURATION: Self = Self(1 << 10);
    /// The base position, after which the log starts.
    pub const BASE: Self = Self(1 << 11);
    /// Every part of the [`NodeView`].
    pub const ALL: Self = Self(u16::MAX);

    /// Returns whether `self` contains at least one of the parts in `other`.
    #[must_use]
    pub const fn any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Returns the union of `self` and `other`, which is their bitwise OR. For example,
    /// `Changed::TERM.and(Changed::VOTE)` contains both the term and the vote.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// A leader's view of the replication progress of one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// The id of the peer.
    pub peer: NodeId,
    /// The highest index known to be durably replicated on the peer.
    pub matched: LogIndex,
    /// The index of the next entry to send to the peer.
    pub next: LogIndex,
    /// The number of appends in flight to the peer.
    pub inflight: u64,
    /// The payload bytes in flight to the peer.
    pub inflight_bytes: u64,
}

impl PeerView {
    /// Creates a peer's progress with the in-flight counters set to zero.
    #[must_use]
    pub const fn new(peer: NodeId, matched: LogIndex, next: LogIndex) -> Self {
        Self { peer, matched, next, inflight: 0, inflight_bytes: 0 }
    }
}

/// The queue sizes that a process guarantees to bound, each as a pair `(current, limit)`. The
/// `bounded` oracle checks that `current <= limit` holds for every pair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loads {
    /// The number of entries held in memory, and its limit.
    pub tail_entries: (u64, u64),
    /// The payload bytes held in memory, and their limit.
    pub tail_bytes: (u64, u64),
    /// The number of writes in flight, and its limit.
    pub persists: (u64, u64),
    /// The number of pending reads, and its limit.
    pub reads: (u64, u64),
    /// The number of entries passed to the state machine but not yet applied, and its limit.
    pub applying: (u64, u64),
    /// The largest number of appends in flight to any one peer, and its limit.
    pub inflight: (u64, u64),
    /// The number of outputs waiting to be polled, and its limit.
    pub outbox: (u64, u64),
    /// The number of pending proposals, and its limit.
    pub proposals: (u64, u64),
    /// The length of the longer of the two queues of proposals that wait to be appended, and its
    /// limit. One queue is for low-priority proposals, and the other for proposals buffered by a
    /// candidate.
    pub deferred: (u64, u64),
    /// The total payload bytes of the proposals that wait to be appended, and their limit.
    pub deferred_bytes: (u64, u64),
    /// The number of pending operator requests, and its limit.
    pub operations: (u64, u64),
}

/// The state of one process that the oracles can observe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// The node's current role.
    pub role: Role,
    /// The node's current term.
    pub term: Term,
    /// The candidate that the node voted for in `term`.
    pub vote: Option<NodeId>,
    /// The current leader, if the node knows it.
    pub leader: Option<NodeId>,
    /// The position of the last log entry, whether or not it is durable.
    pub last: LogPosition,
    /// The highest index that the process knows to be durable on its own disk.
    pub durable: LogIndex,
    /// The commit index.
    pub commit: LogIndex,
    /// The highest index that the driver has reported as applied.
    pub applied: LogIndex,
    /// Whether the process has stopped after a fatal error and needs a restart.
    pub halted: bool,
    /// The position before the first entry of the log: that of the last compacted entry, or term 0 and
    /// index 0.
    pub base: LogPosition,
    /// The index of the entry that holds the active configuration, or 0 for the initial
    /// configuration.
    pub configuration: LogIndex,
    /// The voters of the active configuration in ascending order, or the new voters if it is joint.
    /// Empty if the system has a fixed membership or the node has no configuration yet.
    pub voters: Vec<NodeId>,
    /// The old voters while the configuration is joint, and otherwise empty.
    pub outgoing: Vec<NodeId>,
    /// The pairs `(member, incarnation)` that the active configuration lists. An incarnation
    /// identifies one disk of a member, and changes when that disk is wiped or replaced. A member
    /// that is not listed is taken to be in its first incarnation.
    pub lives: Vec<(NodeId, Incarnation)>,
    /// All members that store data (that is, all but witnesses), in ascending order.
    pub members: Vec<NodeId>,
    /// The replication progress of each peer, sorted by id. Empty unless the node is the leader.
    pub peers: Vec<PeerView>,
    /// The current queue sizes and their limits.
    pub loads: Loads,
}

impl NodeView {
    /// Returns whether `node` is in `voters` and is a witness, which stores no data.
    pub(crate) fn is_witness(&self, node: NodeId) -> bool {
        self.voters.contains(&node) && !self.members.contains(&node)
    }
}

/// Compares two short slices with a plain loop, which is faster here than a call to `memcmp`.
#[inline]
pub(crate) fn same<T: PartialEq>(left: &[T], right: &[T]) -> bool {
    left.len() == right.len() && (0..left.len()).all(|at| left[at] == right[at])
}

/// Copies `wanted` into `list` unless they are already equal, which is the usual case.
#[inline]
pub(super) fn fill<T: Copy + PartialEq>(list: &mut Vec<T>, wanted: &[T]) {
    if !same(list, wanted) {
        wanted.clone_into(list);
    }
}
