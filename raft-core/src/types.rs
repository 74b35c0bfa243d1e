//! Basic value types: ids, terms, log indexes and positions, time, and node states.
//!
//! Each quantity has its own type, so that, for example, a term cannot be compared with an index by
//! mistake. See thesis §3.3 (terms), §3.5 (indexes) and §3.6.1 (comparing positions).

use core::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
        #[cfg_attr(feature = "serde", serde(transparent))]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

id! {
    /// The id of a node. Any value is allowed, but an id must never be reused for a different node
    /// of the cluster.
    NodeId, "n"
}

impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

id! {
    /// An election term (thesis §3.3). Term 0 precedes the first election.
    Term, ""
}
id! {
    /// The index of a log entry. The first entry has index 1, and 0 means "before the first entry".
    LogIndex, ""
}
id! {
    /// The id of a cluster, normally derived from its bootstrap arguments. A node rejects messages
    /// from other clusters. 0 means that the node has not joined a cluster yet.
    ClusterId, "c"
}
id! {
    /// The application-defined id of a Raft group, which is the same on all its members. It
    /// distinguishes groups that share hosts.
    GroupId, "g"
}
id! {
    /// The number that distinguishes successive disks of one node.
    ///
    /// A node's first disk may have any incarnation above 0. Whenever the node continues with a
    /// wiped or different disk, it must use a number that it never used before, because it has
    /// forgotten its votes and acknowledgements. In messages and configurations, 0 means "unknown".
    Incarnation, "i"
}

/// The random id of one disk, by which peers notice a wipe that has kept its [`Incarnation`].
///
/// A new disk derives its id from the boot id, the seed, and the times of its boot and of its first
/// term. It keeps the id in its [`HardState`](crate::HardState).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct DiskId(pub u32);

impl DiskId {
    /// The disk has no id, or the sender's release or protocol level cannot state it.
    pub const NONE: Self = Self(0);
    /// The id of every disk that was in use before it got one. No new disk has this id.
    pub const INHERITED: Self = Self(1);
    /// The id that a binding names once members have met two disks under its incarnation.
    pub(crate) const CONTESTED: Self = Self(2);
}
id! {
    /// The id of one start of a node. The driver chooses it and must never reuse it for the same
    /// disk, so that the node can reject reports and replies from before a restart.
    BootId, "b"
}
id! {
    /// Identifies an accepted proposal. Each ticket ends exactly once, in `Output::Apply` or
    /// `Output::Outcome`.
    ///
    /// Tickets are issued in log order, so consecutive entries have consecutive tickets. A proposal
    /// that is not yet appended has a provisional ticket from a separate range
    /// ([`Ticket::is_deferred`]).
    Ticket, "t"
}
id! {
    /// The handle of an accepted read. Its result is reported exactly once, by an
    /// `Output::ReadReady` or `Output::ReadFailed` that carries this handle.
    ReadTicket, "r"
}

id! {
    /// The handle of an accepted operation, such as a configuration change, leadership transfer,
    /// bootstrap or decision to skip an entry. Its result is reported exactly once, by an
    /// `Output::OperationEnded` that carries this handle.
    OperationTicket, "o"
}
id! {
    /// The driver's id for a *stage*: snapshot data that it has stored durably and that a write may
    /// later publish. Stage ids must never repeat on one disk, even across restarts.
    StageId, "s"
}

impl Ticket {
    const DEFERRED: u64 = 1 << 63;

    pub(crate) const fn deferred(number: u64) -> Self {
        Self(number | Self::DEFERRED)
    }

    /// Returns whether this is the provisional ticket of a proposal that was not appended
    /// immediately. Such a ticket either ends in `Outcome::Refused`, or is replaced by a regular
    /// one in `Output::Admitted`.
    #[must_use]
    pub const fn is_deferred(self) -> bool {
        self.0 & Self::DEFERRED != 0
    }
}

impl Incarnation {
    /// The value that no disk has, which stands for an unknown or unspecified incarnation.
    pub(crate) const NONE: Self = Self(0);
}

impl ClusterId {
    /// The cluster id of a node that has not joined a cluster.
    pub(crate) const NONE: Self = Self(0);
}

impl Term {
    /// The initial term, before any election.
    pub const ZERO: Self = Self(0);

    /// Returns the next term, or `None` on overflow.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(term) => Some(Self(term)),
            None => None,
        }
    }
}

impl LogIndex {
    /// The index before the first entry.
    pub const ZERO: Self = Self(0);

    /// Returns the next index. This saturates at `u64::MAX`, which no log can reach.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous index, saturating at 0.
    #[must_use]
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns this index plus `count`, saturating at `u64::MAX`.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }

    /// Returns `self - below`, the number of entries after `below` up to this index, saturating at
    /// 0.
    #[must_use]
    pub const fn since(self, below: Self) -> u64 {
        self.0.saturating_sub(below.0)
    }
}

/// The term and index of a log entry, displayed as `term/index`.
///
/// Positions are ordered by term and then by index, so the log with the greater last position is
/// the more up-to-date one (thesis §3.6.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogPosition {
    /// The term of the entry. It is 0 only if the index is 0.
    pub term: Term,
    /// The index of the entry.
    pub index: LogIndex,
}

impl LogPosition {
    /// The position before the first entry: term 0, index 0.
    pub const ZERO: Self = Self { term: Term::ZERO, index: LogIndex::ZERO };

    /// Creates a position from a term and an index.
    #[must_use]
    pub const fn new(term: Term, index: LogIndex) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.term, self.index)
    }
}

/// A time on the node's own monotonic clock, in nanoseconds from an arbitrary origin.
///
/// The origin may change with each boot, and instants are never compared between nodes. For leases
/// to be safe, the clock must keep running while the host is suspended, as `CLOCK_BOOTTIME` does on
/// Linux.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Instant(pub u64);

impl Instant {
    /// Returns the instant `nanos` nanoseconds later, saturating at `u64::MAX`.
    #[must_use]
    pub const fn plus(self, nanos: u64) -> Self {
        Self(self.0.saturating_add(nanos))
    }

    /// Returns the nanoseconds from `earlier` to this instant, or 0 if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// Returns the earlier of two optional deadlines.
#[inline]
pub(crate) fn earliest(first: Option<Instant>, second: Option<Instant>) -> Option<Instant> {
    match (first, second) {
        (Some(first), Some(second)) => Some(first.min(second)),
        _ => first.or(second),
    }
}

/// Identifies a group's latest unsafe recovery, in which an operator forces a new configuration
/// after a majority is lost. Nodes reject messages from other epochs, so members of the lost
/// majority cannot interfere if they return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RecoveryEpoch {
    /// A number that increases with each recovery, or 0 if there has been none.
    pub number: u64,
    /// The id of the plan that the latest recovery carried out.
    pub plan_id: u64,
}

/// The cluster, group and recovery epoch of a snapshot's sender. A snapshot travels without an
/// envelope, so it carries these for the receiver to check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Origin {
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The sender's group.
    pub group: GroupId,
    /// The sender's recovery epoch, which identifies the group's latest forced recovery from a lost
    /// majority.
    pub epoch: RecoveryEpoch,
}

/// A node's role in the Raft protocol (thesis Fig. 3.3, with the pre-candidate of §9.6).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Role {
    /// The node follows a leader, or is waiting for one.
    #[default]
    Follower,
    /// The node is running a pre-vote and has not incremented its term.
    PreCandidate,
    /// The node has started a new term and is requesting votes.
    Candidate,
    /// The node is the leader of its current term.
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Follower => "Follower",
            Self::PreCandidate => "PreCandidate",
            Self::Candidate => "Candidate",
            Self::Leader => "Leader",
        })
    }
}

/// A node's membership status in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Membership {
    /// The node has no configuration, and is waiting to be bootstrapped or added to a group.
    #[default]
    Blank,
    /// The node receives the log, but does not count towards quorums.
    Learner,
    /// The node stores data and counts towards election and commit quorums.
    Voter,
    /// The node stores entries without their payloads and never campaigns. Unless it is still a
    /// learner, it counts towards quorums.
    Witness,
    /// The node is no longer a member of the group.
    Removed,
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Blank => "Blank",
            Self::Learner => "Learner",
            Self::Voter => "Voter",
            Self::Witness => "Witness",
            Self::Removed => "Removed",
        })
    }
}

/// Whether a node participates in the protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Lifecycle {
    /// The node is operating normally.
    #[default]
    Running,
    /// The node's disk has lost acknowledged data, has diverged, or has an incarnation that the group
    /// does not expect. The node neither votes, acknowledges nor campaigns until it is added again
    /// with a new incarnation.
    ///
    /// A former witness that has become a data member is also in this state until it has received
    /// its data.
    Quarantined,
    /// The node was disabled by an operator or by an entry that it cannot process. This survives
    /// restarts.
    Disabled,
    /// The node has stopped after a fatal error or a shutdown. A restart clears this state.
    Halted,
}

impl fmt::Display for Lifecycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Running => "Running",
            Self::Quarantined => "Quarantined",
            Self::Disabled => "Disabled",
            Self::Halted => "Halted",
        })
    }
}

/// The priority of a proposal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Priority {
    /// A leader appends the proposal immediately, unless proposals from its election are still
    /// queued. It is never rejected because of pending low-priority proposals.
    #[default]
    High,
    /// The proposal is deferred, and appended after the high-priority proposals of the same batch.
    Low,
}

/// The highest allowed term and log index. It leaves enough headroom that arithmetic on them cannot
/// overflow.
pub(crate) const NUMBER_MAX: u64 = u64::MAX >> 2;
