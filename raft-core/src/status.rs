//! The types that describe a node's state for monitoring.
//!
//! A [`Status`] is captured at one instant, so all its fields are consistent with each other. Times
//! are instants on the node's own clock, and helper methods convert them to ages relative to `now`.

use alloc::vec::Vec;
use core::fmt;

use crate::{
    base::lazy::Empty,
    error::{ApplyFailure, HaltReason, NoLease, Rejected},
    log::Entry,
    membership::configuration::Configuration,
    message::Message,
    options::Options,
    peer::progress::ProgressState,
    requests::leadership::TransferStatus,
    settings::Settings,
    storage::DisableReason,
    types::{
        BootId, ClusterId, GroupId, Incarnation, Instant, Lifecycle, LogIndex, LogPosition,
        Membership, NodeId, RecoveryEpoch, Role, Term,
    },
};

const SECOND_NS: u64 = 1_000_000_000;

/// A leader's view of one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct PeerStatus {
    /// The id of the peer.
    pub peer: NodeId,
    /// The incarnation of the peer's disk, or 0 if unknown.
    pub incarnation: Incarnation,
    /// Whether the leader is probing the peer, replicating to it, or waiting for it to receive a
    /// snapshot.
    pub state: ProgressState,
    /// Whether the peer is considered unresponsive and is sent only probes.
    pub silent: bool,
    /// The match index: the highest index known to be durable on the peer and to match the leader's
    /// log.
    pub matched: LogIndex,
    /// The index of the next entry to send to the peer.
    pub next: LogIndex,
    /// The applied index that the peer has reported in this term. It falls if the peer restarts.
    pub applied: LogIndex,
    /// When the peer last replied in this leader's term or, in a quiescent group, was last known to
    /// be alive.
    pub answered_at: Option<Instant>,
    /// The number of unacknowledged append messages with entries. Probes do not count.
    pub inflight: u64,
    /// The payload bytes of the unacknowledged append messages.
    pub inflight_bytes: u64,
    /// The incarnation of a different disk that responds under this peer's id while the peer itself
    /// is unresponsive.
    ///
    /// This means that the disk was replaced without a membership change. Remove the member, and
    /// add it again with this incarnation.
    #[cfg_attr(feature = "serde", serde(default))]
    pub replaced_by: Option<Incarnation>,
    /// Whether a disk responds under the peer's own incarnation, but is a different one or lacks
    /// entries that the peer has acknowledged.
    ///
    /// The leader does not catch that disk up, because it may also have forgotten a vote. Remove
    /// the member, and add it again with an empty disk and a new incarnation.
    #[cfg_attr(feature = "serde", serde(default))]
    pub wiped: bool,
}

/// The current sizes of a node's internal queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Queues {
    /// The number of log entries cached in memory.
    pub tail_entries: u64,
    /// The payload bytes of the log entries cached in memory.
    pub tail_bytes: u64,
    /// The number of writes that have been emitted and do not yet count as durable.
    pub persists: u64,
    /// The number of accepted reads that have not ended.
    pub reads: u64,
    /// The number of appended proposals that have not ended.
    pub proposals: u64,
    /// The number of high-priority proposals that were queued during an election and are not yet
    /// appended.
    pub buffered: u64,
    /// The number of low-priority proposals waiting to be appended.
    pub deferred: u64,
    /// The payload bytes of the `buffered` and `deferred` proposals together.
    pub deferred_bytes: u64,
    /// The number of pending bootstrap, skip, recovery, disable and enable operations.
    /// Configuration changes and leadership transfers are not included.
    pub operations: u64,
    /// The number of entries emitted for applying and not yet acknowledged.
    pub applying: u64,
    /// The number of entries that are committed but not applied.
    pub unapplied: u64,
    /// The payload bytes of the committed but unapplied entries, counting only those that have been
    /// in memory.
    pub unapplied_bytes: u64,
    /// The number of outputs waiting to be polled.
    pub outbox: u64,
}

/// Event counts since the node booted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Counters {
    /// The number of messages sent, by kind, in the order of [`Message::NAMES`].
    pub sent: [u64; Message::KINDS],
    /// The number of messages accepted, by kind, in the order of [`Message::NAMES`]. Rejected
    /// messages are counted in [`Status::rejections`].
    pub received: [u64; Message::KINDS],
    /// The number of elections that this node has started, not counting pre-votes.
    pub elections_started: u64,
    /// The number of elections that this node has won.
    pub elections_won: u64,
    /// The number of entries appended to this node's log, as leader or as follower.
    pub entries_appended: u64,
    /// The number of entries by which this node's commit index has advanced.
    pub entries_committed: u64,
}

impl Empty for Counters {
    const EMPTY: &'static Self = &Self {
        sent: [0; Message::KINDS],
        received: [0; Message::KINDS],
        elections_started: 0,
        elections_won: 0,
        entries_appended: 0,
        entries_committed: 0,
    };
}

impl Counters {
    pub(crate) fn sent(&mut self, kind: usize) {
        if let Some(count) = self.sent.get_mut(kind) {
            *count = count.wrapping_add(1);
        }
    }

    pub(crate) fn received(&mut self, kind: usize) {
        if let Some(count) = self.received.get_mut(kind) {
            *count = count.wrapping_add(1);
        }
    }
}

/// A condition that prevents a node from accepting writes at full speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Stall {
    /// Disk writes are pending, and none has completed for a long time.
    Disk,
    /// Entries or a snapshot are waiting for the state machine, which has made no progress for a
    /// long time.
    Machine,
    /// The driver has reported through `Input::Capacity` that its storage is full.
    Store,
    /// Writes are throttled, because the log retained for a member that is catching up is near its
    /// limit.
    Newcomer,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk => f.write_str("the disk has stalled and completes no writes"),
            Self::Machine => f.write_str("the state machine has stalled and applies no entries"),
            Self::Store => f.write_str("the driver reported that the store is full"),
            Self::Newcomer => f.write_str("writes are throttled so that a new member can catch up"),
        }
    }
}

/// A summary of whether a node can serve clients, for health checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Health {
    /// Whether the node is a running member, has recent contact with a quorum (as leader) or with a
    /// leader, and has no stalled disk or state machine.
    pub live: bool,
    /// Whether the node is not live, or its applied index trails the known commit index by more
    /// than `Options::lagging_entries`.
    pub lagging: bool,
    /// Whether the node is a running member that has had no contact with a leader within
    /// `Options::stale_ns` or, as leader, with a quorum within `max(check_quorum_ns, 2 *
    /// heartbeat_ns)`.
    pub stale: bool,
}

/// The result of looking up a log index with `Node::get_entry`. It reflects only the local log and
/// is not a linearizable read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Look {
    /// The entry is cached in memory. On a witness (a voter that stores no commands), it may have a
    /// digest in place of the payload; see [`EntryKind::is_stub`](crate::EntryKind::is_stub).
    Entry {
        /// The entry's term and index.
        position: LogPosition,
        /// The entry's content.
        entry: Entry,
        /// Whether this node knows the entry to be committed.
        committed: bool,
    },
    /// The entry is in the log but not in memory. Read it from storage, and check that the result
    /// has this position.
    OnDisk {
        /// The entry's term and index.
        position: LogPosition,
        /// Whether this node knows the entry to be committed.
        committed: bool,
    },
    /// The entry has been compacted, or the index is 0.
    Compacted {
        /// The first index that is still in the log.
        first: LogIndex,
    },
    /// The index is beyond the end of the log.
    NotYet {
        /// The last index of the log.
        last: LogIndex,
    },
}

/// The observable state of a node at one instant, as returned by `Node::status`. Its `Display` form
/// is a one-line summary.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Status {
    /// The time of the node's latest step, on its own clock.
    pub now: Instant,
    /// The id of the node's cluster.
    pub cluster: ClusterId,
    /// The id of the node's group.
    pub group: GroupId,
    /// The id of the node.
    pub node: NodeId,
    /// The incarnation of the node's disk.
    pub incarnation: Incarnation,
    /// The id of the current boot.
    pub boot: BootId,
    /// The recovery epoch, which identifies the group's latest forced recovery from a lost
    /// majority. `configuration.parts().recoveries` lists all past recoveries.
    pub epoch: RecoveryEpoch,
    /// The node's role. A halted node is always shown as a follower.
    pub role: Role,
    /// When the node entered its current role.
    pub role_since: Instant,
    /// The node's membership status in its group.
    pub membership: Membership,
    /// Whether the node is running, disabled, quarantined or halted.
    pub lifecycle: Lifecycle,
    /// The reason why the node is disabled, if it is.
    pub disabled: Option<DisableReason>,
    /// The reason why the node halted, if it did.
    pub halted: Option<HaltReason>,
    /// The entry that the state machine failed to apply, if any.
    pub apply_halted: Option<ApplyFailure>,
    /// The current term.
    pub term: Term,
    /// The candidate that the node voted for in the current term, if any.
    pub vote: Option<NodeId>,
    /// The current leader as far as this node knows. This may be out of date.
    pub leader: Option<NodeId>,
    /// When the node last received a message from a leader. Some events, such as a forced recovery,
    /// clear it.
    pub contact: Option<Instant>,
    /// During an election or pre-vote, the nodes that have granted their vote so far, in ascending
    /// order. Otherwise empty.
    pub votes: Vec<NodeId>,
    /// The position of the newest durable snapshot, if any.
    pub snapshot: Option<LogPosition>,
    /// The first index of the log. It is above `last.index` if the log is empty.
    pub first: LogIndex,
    /// The position of the last log entry, whether or not it is durable.
    pub last: LogPosition,
    /// The highest log index that is durable on this node.
    pub durable: LogIndex,
    /// The highest index at which a follower's log is known to match the current leader's.
    pub verified: LogIndex,
    /// This node's commit index.
    pub commit: LogIndex,
    /// The highest index known to be committed in the group. It exceeds `commit` if the leader has
    /// reported entries as committed that this node does not have yet.
    #[cfg_attr(feature = "serde", serde(default))]
    pub known_commit: LogIndex,
    /// The highest index that the state machine has applied.
    pub applied: LogIndex,
    /// The active configuration, committed or not.
    pub configuration: Configuration,
    /// The log index of the active configuration.
    pub configuration_index: LogIndex,
    /// Whether the active configuration is committed.
    pub configuration_committed: bool,
    /// The group's settings as of this node's commit index.
    pub settings: Settings,
    /// The replicated timestamp of the last log entry, in nanoseconds.
    pub stamp: u64,
    /// The application-defined number (label) of the last log entry, if known.
    pub label: Option<u64>,
    /// The replication progress of each peer, in ascending order of id. Empty unless the node is
    /// the leader.
    pub peers: Vec<PeerStatus>,
    /// The current sizes of the node's queues.
    pub queues: Queues,
    /// The node's effective options, including the limits on its queues.
    pub limits: Options,
    /// The target of the leadership transfer in progress, if any.
    pub transferring: Option<NodeId>,
    /// On a leader, the latest time at which a quorum is known to have recognized it.
    pub quorum_contact: Option<Instant>,
    /// The expiry of this leader's lease on its own clock, or the reason why it has no lease.
    pub lease: Result<Instant, NoLease>,
    /// The state of the leadership transfer in progress, if any.
    pub transfer: Option<TransferStatus>,
    /// The event counts since boot.
    pub counters: Counters,
    /// The number of rejected inputs for each reason that has occurred.
    pub rejections: Vec<(Rejected, u64)>,
    /// The number of steps whose time was earlier than that of a previous step.
    pub clock_regressions: u64,
    /// The condition that is limiting writes, if any.
    #[cfg_attr(feature = "serde", serde(default))]
    pub stall: Option<Stall>,
    /// Since when the write that stall detection is timing has been pending. `None` if there is
    /// none, or if no heartbeat has observed it yet.
    #[cfg_attr(feature = "serde", serde(default))]
    pub writing_since: Option<Instant>,
    /// Since when the `Apply` that stall detection is timing has been pending. `None` if there is
    /// none, or if no heartbeat has observed it yet.
    #[cfg_attr(feature = "serde", serde(default))]
    pub applying_since: Option<Instant>,
    /// Since when the pending snapshot install has been waiting. `None` if there is none, or if no
    /// heartbeat has observed it yet.
    #[cfg_attr(feature = "serde", serde(default))]
    pub installing_since: Option<Instant>,
}

impl Status {
    /// Returns whether the node is live, lagging or stale.
    #[must_use]
    pub fn health(&self) -> Health {
        let is_member = !matches!(self.membership, Membership::Blank | Membership::Removed);
        let is_active = is_member && self.lifecycle == Lifecycle::Running;

        let is_recent = |at: Option<Instant>, within_ns: u64| {
            at.is_some_and(|at| self.now.since(at) < within_ns)
        };
        let has_contact = match self.role {
            Role::Leader => is_recent(self.quorum_contact, self.limits.quorum_period()),
            _ => is_recent(self.contact, self.limits.stale_ns),
        };

        let is_stalled = matches!(self.stall, Some(Stall::Disk | Stall::Machine));
        let live = is_active && has_contact && !is_stalled;

        let lag = self.known_commit.max(self.commit).since(self.applied);
        let lagging = !live || lag > self.limits.lagging_entries;
        Health { live, lagging, stale: is_active && !has_contact }
    }

    /// Returns how long the node has had its current role, in nanoseconds.
    #[must_use]
    pub const fn time_in_role_ns(&self) -> u64 {
        self.now.since(self.role_since)
    }

    /// Returns the ages of `writing_since`, `applying_since` and `installing_since`, in that order,
    /// in nanoseconds.
    #[must_use]
    pub fn work_ages_ns(&self) -> [Option<u64>; 3] {
        let since = [self.writing_since, self.applying_since, self.installing_since];
        since.map(|since| since.map(|at| self.now.since(at)))
    }

    /// Returns the nanoseconds since the `answered_at` of `peer`, or `None` if `peers` has no such
    /// time for it.
    #[must_use]
    pub fn answer_age_ns(&self, peer: NodeId) -> Option<u64> {
        let peer = self.peers.iter().find(|other| other.peer == peer)?;
        peer.answered_at.map(|at| self.now.since(at))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.node, self.membership)?;
        match self.halted {
            Some(_) => f.write_str("HALTED")?,
            None => write!(f, "{}", self.role)?,
        }
        write!(
            f,
            " term {} last {} durable {} commit {} applied {}",
            self.term, self.last, self.durable, self.commit, self.applied
        )?;
        match self.leader {
            Some(leader) => write!(f, " leader {leader}")?,
            None => f.write_str(" no leader")?,
        }
        if let Some(at) = self.snapshot {
            write!(f, " snapshot {at}")?;
        }

        if self.configuration.is_joint() {
            f.write_str(" joint")?;
        }
        if !self.configuration_committed {
            write!(f, " configuration {} not committed", self.configuration_index)?;
        }
        if let Some(to) = self.transferring {
            write!(f, " transferring leadership to {to}")?;
        }

        for (work, age_ns) in ["write", "apply", "install"].iter().zip(self.work_ages_ns()) {
            let seconds = age_ns.unwrap_or_default() / SECOND_NS;
            if seconds > 0 {
                write!(f, " oldest {work} pending for {seconds} s")?;
            }
        }
        if let Some(stall) = self.stall {
            write!(f, " stalled: {stall}")?;
        }
        if let Some(failure) = self.apply_halted {
            write!(f, " state machine failed at {}", failure.index)?;
        }

        for peer in &self.peers {
            write!(f, "; {} {:?} match {}", peer.peer, peer.state, peer.matched)?;
            if peer.silent {
                f.write_str(" silent")?;
            }
            if let Some(incarnation) = peer.replaced_by {
                write!(f, ", replaced by unannounced incarnation {incarnation}")?;
            }
            if peer.wiped {
                f.write_str(", wiped and must be added with a new incarnation")?;
            }
        }

        match (self.halted, self.disabled, self.lifecycle) {
            (Some(reason), ..) => write!(f, "; halted: {reason}"),
            (None, Some(reason), _) => write!(f, "; disabled: {reason}"),
            (None, None, Lifecycle::Running) => Ok(()),
            (None, None, lifecycle) => write!(f, "; {lifecycle}"),
        }
    }
}
