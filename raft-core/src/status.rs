//! Status: everything worth seeing, taken in one look.
//!
//! One value from one moment, so that no two numbers in it are from different times. Moments are given
//! as moments of the node's clock, with its `now`; how long ago something was is asked of the value.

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

/// One peer as a leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct PeerStatus {
    /// Whose.
    pub peer: NodeId,
    /// The life of its disk; 0 while not known.
    pub incarnation: Incarnation,
    /// Probing, streaming, or waiting for a snapshot.
    pub state: ProgressState,
    /// It has not answered for so long that it is only probed.
    pub silent: bool,
    /// Highest index durable there and equal to ours.
    pub matched: LogIndex,
    /// Next index to send.
    pub next: LogIndex,
    /// Highest index its machine has applied, as it last said.
    pub applied: LogIndex,
    /// When its last answer of this reign came.
    pub answered_at: Option<Instant>,
    /// Appends on their way.
    pub inflight: u64,
    /// Payload bytes on their way.
    pub inflight_bytes: u64,
    /// It is silent, and another disk answers under its name, in this incarnation. Nobody told the
    /// group that the disk was replaced: remove the member, and add it in the new incarnation.
    #[cfg_attr(feature = "serde", serde(default))]
    pub replaced_by: Option<Incarnation>,
}

/// What the queues hold now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Queues {
    /// Entries held in memory.
    pub tail_entries: u64,
    /// Payload bytes held in memory.
    pub tail_bytes: u64,
    /// Writes handed out and not acknowledged.
    pub persists: u64,
    /// Reads accepted and not answered.
    pub reads: u64,
    /// Proposals appended and not ended.
    pub proposals: u64,
    /// Proposals of high priority that a candidate keeps.
    pub buffered: u64,
    /// Proposals of low priority that wait to be appended.
    pub deferred: u64,
    /// Payload bytes of both.
    pub deferred_bytes: u64,
    /// Changes, transfers and other operations not ended, as far as they end by this list.
    pub operations: u64,
    /// Entries handed to apply and not applied.
    pub applying: u64,
    /// Entries committed and not applied.
    pub unapplied: u64,
    /// Payload bytes of those, as far as they were in memory.
    pub unapplied_bytes: u64,
    /// Outputs waiting to be polled.
    pub outbox: u64,
}

/// What was counted since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Counters {
    /// Messages sent, by kind in the order of [`Message::NAMES`].
    pub sent: [u64; Message::KINDS],
    /// Messages accepted, likewise; refused ones are counted by reason.
    pub received: [u64; Message::KINDS],
    /// Elections begun here.
    pub elections_started: u64,
    /// Elections won here.
    pub elections_won: u64,
    /// Entries appended to the log here, own or a leader's.
    pub entries_appended: u64,
    /// Entries that became committed here.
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

/// Why a node takes less than it could.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Stall {
    /// Its disk has open writes and has finished none for long.
    Disk,
    /// Its machine has entries or a snapshot to take, and has finished nothing for long.
    Machine,
    /// Its driver said that the store takes no more (`Input::Capacity`).
    Store,
    /// A member is being brought up, and the log has little room left for it.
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

/// Whether a node is of use to its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Health {
    /// It takes part, leads with a quorum or has lately heard from a leader, and neither its disk
    /// nor its machine hangs.
    pub live: bool,
    /// It is not live, or its machine is more than `Options::lagging_entries` behind what it knows
    /// to be committed in the group.
    pub lagging: bool,
    /// It takes part and has heard from no leader for `Options::stale_ns`, or never.
    pub stale: bool,
}

/// What is known of one index. Local and at once: nothing about linearizability is claimed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Look {
    /// The entry, held in memory. A witness's has a kind for which
    /// [`EntryKind::is_stub`](crate::EntryKind::is_stub) holds, and a digest for its payload.
    Entry {
        /// Where it stands.
        position: LogPosition,
        /// What it says.
        entry: Entry,
        /// Whether it is committed.
        committed: bool,
    },
    /// It is in the log and not in memory: ask the driver's store, whose answer is right if it has
    /// this position.
    OnDisk {
        /// Where it stands.
        position: LogPosition,
        /// Whether it is committed.
        committed: bool,
    },
    /// A snapshot stands in its place, or it is index 0.
    Compacted {
        /// The first index that could be looked at.
        first: LogIndex,
    },
    /// The log ends before it.
    NotYet {
        /// Where it ends.
        last: LogIndex,
    },
}

/// One look at a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Status {
    /// When it was taken, by the node's own clock: the time of its newest step.
    pub now: Instant,
    /// The cluster.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// This node.
    pub node: NodeId,
    /// The life of its disk.
    pub incarnation: Incarnation,
    /// This boot.
    pub boot: BootId,
    /// The recovery epoch. Which recoveries there were is told by
    /// `configuration.parts().recoveries`, for ever.
    pub epoch: RecoveryEpoch,
    /// Role. A node that halted leads nothing and campaigns for nothing, whatever it did before: it
    /// is shown as a follower, of nobody unless it was one.
    pub role: Role,
    /// Since when.
    pub role_since: Instant,
    /// What it is to its group.
    pub membership: Membership,
    /// Whether it takes part.
    pub lifecycle: Lifecycle,
    /// Why it is out of service, if it is.
    pub disabled: Option<DisableReason>,
    /// Why it halted, if it did.
    pub halted: Option<HaltReason>,
    /// Where its machine failed, if it did.
    pub apply_halted: Option<ApplyFailure>,
    /// Current term.
    pub term: Term,
    /// Vote in it.
    pub vote: Option<NodeId>,
    /// Who leads, as this node believes; advisory.
    pub leader: Option<NodeId>,
    /// When it last heard from a leader.
    pub contact: Option<Instant>,
    /// While campaigning, who granted so far, ascending; else empty.
    pub votes: Vec<NodeId>,
    /// The newest durable snapshot's position.
    pub snapshot: Option<LogPosition>,
    /// First index of the log; above `last` if it is empty.
    pub first: LogIndex,
    /// Last position of the log, durable or not.
    pub last: LogPosition,
    /// Highest durable index.
    pub durable: LogIndex,
    /// Highest index verified by this term's leader.
    pub verified: LogIndex,
    /// Commit index.
    pub commit: LogIndex,
    /// Highest index known to be committed in the group: by the word of the present term's leader,
    /// whose log this node may not have yet, or here.
    #[cfg_attr(feature = "serde", serde(default))]
    pub known_commit: LogIndex,
    /// Highest index the machine has applied.
    pub applied: LogIndex,
    /// The configuration in force.
    pub configuration: Configuration,
    /// The index of its entry.
    pub configuration_index: LogIndex,
    /// Whether that is committed.
    pub configuration_committed: bool,
    /// The group's settings, as committed here.
    pub settings: Settings,
    /// Replicated time at the end of the log, in nanoseconds.
    pub stamp: u64,
    /// Label of the last entry, if known.
    pub label: Option<u64>,
    /// Progress by peer, while leading; else empty. Ascending.
    pub peers: Vec<PeerStatus>,
    /// Queues.
    pub queues: Queues,
    /// Their limits, and everything else that was chosen for this node.
    pub limits: Options,
    /// Whom leadership is being handed over to.
    pub transferring: Option<NodeId>,
    /// Newest time at which a quorum was surely with this leader.
    pub quorum_contact: Option<Instant>,
    /// Until when this leader may answer reads by its lease, by its own clock, or why it may not.
    pub lease: Result<Instant, NoLease>,
    /// The transfer of leadership under way.
    pub transfer: Option<TransferStatus>,
    /// What was counted since boot.
    pub counters: Counters,
    /// Steps refused, with their reason; zeros left out.
    pub rejections: Vec<(Rejected, u64)>,
    /// Times `now` went backwards.
    pub clock_regressions: u64,
    /// Why it takes less than it could, if it does.
    #[cfg_attr(feature = "serde", serde(default))]
    pub stall: Option<Stall>,
    /// Since when the oldest open write is awaited, if a heartbeat has found it open.
    #[cfg_attr(feature = "serde", serde(default))]
    pub writing_since: Option<Instant>,
    /// Since when the machine owes the oldest entry that it was handed, likewise.
    #[cfg_attr(feature = "serde", serde(default))]
    pub applying_since: Option<Instant>,
    /// Since when the machine is being brought to a snapshot, likewise.
    #[cfg_attr(feature = "serde", serde(default))]
    pub installing_since: Option<Instant>,
}

impl Status {
    /// Whether the node is of use to its clients.
    #[must_use]
    pub fn health(&self) -> Health {
        let member = !matches!(self.membership, Membership::Blank | Membership::Removed);
        let takes_part = member && self.lifecycle == Lifecycle::Running;
        let recent =
            |at: Option<Instant>, grace: u64| at.is_some_and(|at| self.now.since(at) < grace);
        let in_touch = match self.role {
            Role::Leader => recent(self.quorum_contact, self.limits.quorum_period()),
            _ => recent(self.contact, self.limits.stale_ns),
        };
        let hangs = matches!(self.stall, Some(Stall::Disk | Stall::Machine));
        let live = takes_part && in_touch && !hangs;
        let behind = self.known_commit.max(self.commit).since(self.applied);
        let behind = behind > self.limits.lagging_entries;
        Health { live, lagging: !live || behind, stale: takes_part && !in_touch }
    }

    /// How long the node has had its role, in nanoseconds.
    #[must_use]
    pub const fn time_in_role_ns(&self) -> u64 {
        self.now.since(self.role_since)
    }

    /// How long the oldest open write, apply and install have been awaited, in nanoseconds.
    #[must_use]
    pub fn work_ages_ns(&self) -> [Option<u64>; 3] {
        let since = [self.writing_since, self.applying_since, self.installing_since];
        since.map(|since| since.map(|at| self.now.since(at)))
    }

    /// How long ago a peer answered, in nanoseconds.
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
        for (what, age_ns) in ["write", "apply", "install"].iter().zip(self.work_ages_ns()) {
            if let Some(seconds) = age_ns.map(|ns| ns / 1_000_000_000).filter(|s| *s > 0) {
                write!(f, " oldest {what} pending for {seconds} s")?;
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
        }
        match (self.halted, self.disabled, self.lifecycle) {
            (Some(reason), ..) => write!(f, "; halted: {reason}"),
            (None, Some(reason), _) => write!(f, "; disabled: {reason}"),
            (None, None, Lifecycle::Running) => Ok(()),
            (None, None, lifecycle) => write!(f, "; {lifecycle}"),
        }
    }
}
