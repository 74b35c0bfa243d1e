//! Errors for rejected inputs and requests, and the reasons for which a node halts.
//!
//! There are three separate kinds of failure:
//!
//! - A *rejection* leaves the node unchanged and reports the reason to the caller.
//! - A *halt* means that a guarantee that the node depends on was violated. Continuing could lose
//!   data, so the node stops until it is restarted.
//! - A *bug* is a failed assertion about the node's own state.

use core::fmt;

use crate::{
    base::text,
    message::TransferRefusal,
    status::Stall,
    storage::DisableReason,
    types::{Instant, LogIndex, NodeId, Priority, Term},
};

/// The error returned when `Node::step` rejects an input. The input has no effect, apart from the
/// exceptions that `Node::step` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Rejected {
    /// The node has halted and must be restarted from disk.
    Halted,
    /// This node is not the leader. [`crate::Node::leader_hint`] returns the leader, if known.
    NotLeader,
    /// An election is in progress, so there is no leader to redirect to.
    ElectionInProgress,
    /// The payload is larger than `Options::entry_bytes_max`.
    TooLarge,
    /// `Options::proposals_max` accepted proposals are not yet applied, or the queue of deferred
    /// proposals has reached `Options::deferred_max` or `Options::deferred_bytes_max`.
    QueueFull,
    /// The in-memory log is full of entries that are not yet durable (or, for a proposal, not yet
    /// committed), the driver reported through `Input::Capacity` that its storage is full, or
    /// writes are throttled so that a member can catch up.
    CommitStalled,
    /// `Options::reads_max` reads are already pending.
    ReadQueueFull,
    /// The message belongs to a different cluster.
    WrongCluster,
    /// The message belongs to a different Raft group.
    WrongGroup,
    /// The sender and this node differ in their recovery epoch, which identifies the group's latest
    /// forced recovery from a lost majority.
    WrongEpoch,
    /// The message names an unexpected incarnation of its sender or recipient.
    WrongIncarnation,
    /// The message is addressed to a different node.
    NotForUs,
    /// The sender, or the peer in `Input::Unreachable`, is not in the configuration or has this
    /// node's own id.
    UnknownSender,
    /// The input is a reply from an older term, or a response to a request that is no longer
    /// pending.
    Stale,
    /// A vote request was ignored because this node has recently had contact with a leader (thesis
    /// §4.2.3).
    LeaderAlive,
    /// The message or report is inconsistent, violates the protocol, or contains an out-of-range
    /// number.
    Malformed,
    /// The write acknowledgement belongs to a different store, node or boot.
    ForeignAck,
    /// `Applied` or `ApplyFailed` names an index that was never emitted for applying. `Applied` is
    /// also rejected for an index that the state machine cannot have reached because it has failed,
    /// and `ApplyFailed` for one that is already applied.
    AppliedTooFar,
    /// The node has an empty disk and belongs to no group yet, or it was removed from its group.
    NotInGroup,
    /// The node is disabled. `Status::disabled` gives the reason.
    Disabled,
    /// The node is [quarantined](crate::Lifecycle::Quarantined), or it received a vote request
    /// after joining and cannot vote yet.
    Quarantined,
    /// A leadership transfer is in progress, or is due because the leader has become a witness. Retry
    /// at the next leader.
    Transferring,
    /// Too many committed entries are waiting for the state machine to apply them.
    ApplyQueueFull,
    /// The state machine failed to apply an entry and cannot continue until that entry is skipped.
    ApplyHalted,
    /// The request's deadline has already been reached.
    DeadlinePassed,
    /// This node has no state machine data to read from, for example because it is a witness.
    NoData,
    /// The minimum index of the read is far beyond the end of this node's log.
    IndexTooFarAhead,
    /// The node holds no lease: leases are off, a quorum has not granted one yet, or a leadership
    /// transfer may still be in progress.
    LeaseUnavailable,
    /// The configuration change is not allowed now. `Node::change` returns the detailed reason.
    ChangeRefused,
    /// The leadership transfer is not possible now. `Node::transfer` returns the detailed reason.
    TransferRefused,
    /// This node may not start an election or forget its leader now. `Node::campaign` and
    /// `Node::forget_leader` return the detailed reason.
    CampaignRefused,
    /// This node has promised the leader not to help elect another node for some time, and that
    /// time has not passed yet.
    LeaseHeld,
    /// The node rejected the bootstrap, for example because its disk is not empty, the configuration
    /// is invalid, or too many operations are pending. `Node::bootstrap` returns the detailed reason.
    BootstrapRefused,
    /// The recovery plan does not match this node's state. `Node::unsafe_recover` returns the
    /// detailed reason.
    RecoveryRefused,
    /// The request to disable or enable the node was rejected, for example because the node is
    /// already in that state.
    LifecycleRefused,
    /// The entry cannot be skipped now. `Node::skip_entry` returns the detailed reason.
    SkipRefused,
    /// The snapshot report does not match any pending snapshot request.
    StaleSnapshot,
    /// The snapshot's state machine id differs from `Options::machine_id`.
    WrongMachine,
    /// No snapshot can be taken now. `Node::take_snapshot` returns the detailed reason.
    SnapshotRefused,
    /// This node's disk is stalled: writes are pending and none has completed for a long time.
    DiskHangs,
    /// This node's state machine is stalled: applies are pending and none has completed for a long
    /// time.
    MachineHangs,
}

impl Rejected {
    /// All rejection reasons, in the order of the counters in `Status::rejections`.
    pub const ALL: &'static [Self] = &[
        Self::Halted,
        Self::NotLeader,
        Self::ElectionInProgress,
        Self::TooLarge,
        Self::QueueFull,
        Self::CommitStalled,
        Self::ReadQueueFull,
        Self::WrongCluster,
        Self::WrongGroup,
        Self::WrongEpoch,
        Self::WrongIncarnation,
        Self::NotForUs,
        Self::UnknownSender,
        Self::Stale,
        Self::LeaderAlive,
        Self::Malformed,
        Self::ForeignAck,
        Self::AppliedTooFar,
        Self::NotInGroup,
        Self::Disabled,
        Self::Quarantined,
        Self::Transferring,
        Self::ApplyQueueFull,
        Self::ApplyHalted,
        Self::DeadlinePassed,
        Self::NoData,
        Self::IndexTooFarAhead,
        Self::LeaseUnavailable,
        Self::ChangeRefused,
        Self::TransferRefused,
        Self::CampaignRefused,
        Self::LeaseHeld,
        Self::BootstrapRefused,
        Self::RecoveryRefused,
        Self::LifecycleRefused,
        Self::SkipRefused,
        Self::StaleSnapshot,
        Self::WrongMachine,
        Self::SnapshotRefused,
        Self::DiskHangs,
        Self::MachineHangs,
    ];
    /// The number of rejection reasons.
    pub const COUNT: usize = Self::ALL.len();

    /// Returns a short, stable name such as `not-leader`, suitable for logs and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Halted => "halted",
            Self::NotLeader => "not-leader",
            Self::ElectionInProgress => "election-in-progress",
            Self::TooLarge => "too-large",
            Self::QueueFull => "queue-full",
            Self::CommitStalled => "commit-stalled",
            Self::ReadQueueFull => "read-queue-full",
            Self::WrongCluster => "wrong-cluster",
            Self::WrongGroup => "wrong-group",
            Self::WrongEpoch => "wrong-epoch",
            Self::WrongIncarnation => "wrong-incarnation",
            Self::NotForUs => "not-for-us",
            Self::UnknownSender => "unknown-sender",
            Self::Stale => "stale",
            Self::LeaderAlive => "leader-alive",
            Self::Malformed => "malformed",
            Self::ForeignAck => "foreign-ack",
            Self::AppliedTooFar => "applied-too-far",
            Self::NotInGroup => "not-in-group",
            Self::Disabled => "disabled",
            Self::Quarantined => "quarantined",
            Self::Transferring => "transferring",
            Self::ApplyQueueFull => "apply-queue-full",
            Self::ApplyHalted => "apply-halted",
            Self::DeadlinePassed => "deadline-passed",
            Self::NoData => "no-data",
            Self::IndexTooFarAhead => "index-too-far-ahead",
            Self::LeaseUnavailable => "lease-unavailable",
            Self::ChangeRefused => "change-refused",
            Self::TransferRefused => "transfer-refused",
            Self::CampaignRefused => "campaign-refused",
            Self::LeaseHeld => "lease-held",
            Self::BootstrapRefused => "bootstrap-refused",
            Self::RecoveryRefused => "recovery-refused",
            Self::LifecycleRefused => "lifecycle-refused",
            Self::SkipRefused => "skip-refused",
            Self::StaleSnapshot => "stale-snapshot",
            Self::WrongMachine => "wrong-machine",
            Self::SnapshotRefused => "snapshot-refused",
            Self::DiskHangs => "disk-hangs",
            Self::MachineHangs => "machine-hangs",
        }
    }
}

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl core::error::Error for Rejected {}

/// The error returned when a proposal is rejected. The command was not appended and will never take
/// effect, so it is safe to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ProposeError {
    /// This node is not the leader. Retry at the hinted node, or at any other if there is no hint.
    NotLeader {
        /// The current leader, as far as this node knows.
        hint: Option<NodeId>,
    },
    /// An election is in progress. Retry after an election timeout.
    ElectionInProgress {
        /// The term of the election.
        term: Term,
    },
    /// This node has not joined a group yet, or was removed from it. Retry at another node.
    NotInGroup,
    /// This node is disabled. Retry at another node.
    Disabled {
        /// The reason why the node is disabled, if known.
        reason: Option<DisableReason>,
    },
    /// This node is [quarantined](crate::Lifecycle::Quarantined). Retry at another node.
    Quarantined,
    /// A leadership transfer is in progress, or is due because the leader has become a witness. Retry
    /// at the target, or here after an election timeout.
    Transferring {
        /// The target of the leadership transfer, if known.
        to: Option<NodeId>,
    },
    /// The state machine failed to apply an entry. Retry after an operator has skipped that entry.
    ApplyHalted {
        /// The entry at which this node's state machine failed.
        at: Option<ApplyFailure>,
    },
    /// Too many committed entries are waiting to be applied. Retry when the state machine has
    /// caught up.
    ApplyQueueFull {
        /// The number of entries that are committed but not applied.
        entries: u64,
        /// The total payload size of the unapplied entries, in bytes.
        bytes: u64,
    },
    /// The command exceeds the size limit for one entry. Split it into smaller commands.
    TooLarge {
        /// The limit in bytes, from `Options::entry_bytes_max`.
        max: u64,
    },
    /// Too many proposals are pending. Retry after earlier ones have been applied.
    QueueFull {
        /// The priority of the rejected proposal.
        priority: Priority,
    },
    /// The leader is applying backpressure. Retry later.
    ///
    /// Either too much of the log is not yet durable or committed (`Options::tail_bytes_max`), the
    /// driver reported that its storage is full (`Input::Capacity`), or writes are throttled so
    /// that a member can catch up. [`Node::stall`](crate::Node::stall) reports the last two causes.
    CommitStalled,
    /// This node's disk has completed no write for a long time. Retry, possibly at another node:
    /// the leader transfers leadership if another member is healthier.
    DiskHangs,
    /// This node's state machine has made no progress for a long time. Retry, possibly at another
    /// node: the leader transfers leadership if another member is healthier.
    MachineHangs,
    /// The proposal's deadline has already been reached.
    DeadlinePassed,
    /// The node has halted and must be restarted from disk.
    Halted,
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint } => text::not_leader(f, *hint),
            Self::ElectionInProgress { term } => text::election(f, *term),
            Self::Transferring { to } => text::transferring(f, *to),
            Self::NotInGroup => f.write_str(text::NOT_IN_GROUP),
            Self::Disabled { reason: Some(reason) } => {
                write!(f, "this node is disabled ({reason}); send the request to another node")
            }
            Self::Disabled { reason: None } => f.write_str(text::DISABLED),
            Self::Quarantined => f.write_str(text::QUARANTINED),
            Self::ApplyHalted { at: Some(at) } => write!(
                f,
                "the state machine failed at entry {}; an operator must repair it or skip the \
                 entry",
                at.index
            ),
            Self::ApplyHalted { at: None } => f.write_str(
                "the state machine failed at an entry; send the request to another node",
            ),
            Self::ApplyQueueFull { entries, bytes } => write!(
                f,
                "the state machine is {entries} entries ({bytes} bytes) behind the commit \
                 index; retry later"
            ),
            Self::CommitStalled => f.write_str(text::COMMIT_STALLED),
            Self::DeadlinePassed => f.write_str(text::DEADLINE_PASSED),
            Self::TooLarge { max } => write!(
                f,
                "the command exceeds entry_bytes_max ({max} bytes); split it or raise the limit"
            ),
            Self::QueueFull { priority: Priority::High } => {
                f.write_str("too many proposals are waiting to be applied; retry later")
            }
            Self::QueueFull { priority: Priority::Low } => {
                f.write_str("too many low-priority proposals are waiting; retry later")
            }
            Self::DiskHangs => write!(f, "{}; retry, or use another node", Stall::Disk),
            Self::MachineHangs => write!(f, "{}; retry, or use another node", Stall::Machine),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for ProposeError {}

/// The error returned when a read is rejected. Reads have no side effects, so it is always safe to
/// retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ReadError {
    /// This node is not the leader. Retry at the hinted node, or at any other if there is no hint.
    NotLeader {
        /// The current leader, as far as this node knows.
        hint: Option<NodeId>,
    },
    /// An election is in progress. Retry after an election timeout.
    ElectionInProgress {
        /// The term of the election.
        term: Term,
    },
    /// A leadership transfer is in progress. Retry at the target, or here later.
    Transferring {
        /// The target of the leadership transfer, if known.
        to: Option<NodeId>,
    },
    /// `Options::reads_max` reads are already pending or, for a read through the log,
    /// `Options::proposals_max` proposals. Retry after some have completed.
    QueueFull,
    /// Too many committed entries are waiting to be applied. Retry when the state machine has
    /// caught up.
    ApplyQueueFull {
        /// The number of entries that are committed but not applied.
        entries: u64,
        /// The total payload size of the unapplied entries, in bytes.
        bytes: u64,
    },
    /// A read through the log must append an entry, but the log accepts none now: too much of it is
    /// not yet durable, or the driver reported that its storage is full (`Input::Capacity`).
    CommitStalled,
    /// A read based on the leader's lease was requested, but the node holds no lease. Use another
    /// consistency mode, such as a linearizable read.
    LeaseUnavailable(NoLease),
    /// The minimum index of the read is far beyond the end of this node's log. Retry at a more
    /// up-to-date node.
    IndexTooFarAhead {
        /// The last index of this node's log.
        last: LogIndex,
    },
    /// The read's deadline has already been reached.
    DeadlinePassed,
    /// This node has no state machine data, for example because it is a witness. Retry at another
    /// node.
    NoData,
    /// This node was removed from its group, or has not been added yet. Retry at another node.
    NotInGroup,
    /// This node is disabled. Retry at another node.
    Disabled {
        /// The reason why the node is disabled, if known.
        reason: Option<DisableReason>,
    },
    /// This node is [quarantined](crate::Lifecycle::Quarantined). Retry at another node.
    Quarantined,
    /// This node's state machine failed to apply an entry. Retry at another node, or after an
    /// operator has skipped the entry.
    ApplyHalted {
        /// The entry at which this node's state machine failed.
        at: Option<ApplyFailure>,
    },
    /// The node has halted and must be restarted from disk.
    Halted,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint } => text::not_leader(f, *hint),
            Self::ElectionInProgress { term } => text::election(f, *term),
            Self::Transferring { to } => text::transferring(f, *to),
            Self::NotInGroup => f.write_str(text::NOT_IN_GROUP),
            Self::Disabled { reason: Some(reason) } => {
                write!(f, "this node is disabled ({reason}); send the request to another node")
            }
            Self::Disabled { reason: None } => f.write_str(text::DISABLED),
            Self::Quarantined => f.write_str(text::QUARANTINED),
            Self::ApplyHalted { at: Some(at) } => write!(
                f,
                "the state machine failed at entry {}; an operator must repair it or skip the \
                 entry",
                at.index
            ),
            Self::ApplyHalted { at: None } => f.write_str(
                "the state machine failed at an entry; send the request to another node",
            ),
            Self::ApplyQueueFull { entries, bytes } => write!(
                f,
                "the state machine is {entries} entries ({bytes} bytes) behind the commit \
                 index; retry later"
            ),
            Self::CommitStalled => f.write_str(text::COMMIT_STALLED),
            Self::DeadlinePassed => f.write_str(text::DEADLINE_PASSED),
            Self::QueueFull => f.write_str("too many reads are pending; retry later"),
            Self::LeaseUnavailable(why) => {
                write!(f, "no lease is available because {why}; use a linearizable read")
            }
            Self::IndexTooFarAhead { last } => write!(
                f,
                "the read's min_index is too far above this node's last index, {last}; use a \
                 node that has caught up"
            ),
            Self::NoData => f.write_str("this node holds no data; send the read to another node"),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for ReadError {}

/// The reason why a node halted.
///
/// A halted node rejects all inputs and must be restarted from disk. If it halts again for the same
/// reason, its storage is probably violating the driver contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum HaltReason {
    /// The driver reported that a write failed, so the contents of the disk are unknown.
    PersistFailed,
    /// The driver acknowledged a write that the node never emitted.
    AckNeverIssued,
    /// The storage could not read back entries that it had acknowledged as durable.
    ReadBroken,
    /// The storage returned entries that differ from those written, or that are outside the
    /// requested range.
    ReadMismatch {
        /// The index of the mismatch, or the first index requested.
        index: LogIndex,
    },
    /// The current leader's log conflicts with an entry that this node knows to be committed.
    CommittedConflict {
        /// The index of the conflicting entry.
        index: LogIndex,
    },
    /// A configuration, settings or skip entry cannot be decoded. Ignoring it would make this node
    /// diverge from the group.
    UnreadableEntry {
        /// The index of the entry that cannot be decoded.
        index: LogIndex,
    },
    /// A member that must store full entries found one without its payload in its log, and
    /// the `Boot` did not include it. Only witnesses, which vote but store no commands, are sent
    /// such entries.
    StubWithoutData {
        /// The index of the entry that lacks its payload.
        index: LogIndex,
    },
    /// The log contains a configuration, settings or skip entry that the `Boot` omitted, so this
    /// node may have used outdated quorums or settings. Boot it again, and pass every entry of the
    /// log to `Boot::from_log`.
    MarkNotTold {
        /// The index of the omitted entry.
        index: LogIndex,
    },
    /// The group has committed a decision to skip an entry that this node's state machine failed at
    /// or has already applied. This is not a storage fault. Discard the state machine, rebuild it
    /// from the newest snapshot, and boot without `Boot::with_applied`.
    SkipDecided {
        /// The index of the skipped entry.
        index: LogIndex,
    },
    /// A new leader's entry would exceed `max(Options::term_runs_max, 1024)` terms in the log.
    TooManyTerms,
    /// The node had to start an election, but the term has reached its maximum value.
    NumberRange,
    /// The driver sent `Input::Shutdown`.
    Shutdown,
}

impl fmt::Display for HaltReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PersistFailed => {
                f.write_str("a disk write failed; repair the disk and restart the node")
            }
            Self::AckNeverIssued => f.write_str(
                "the driver acknowledged a write that the node never issued; fix the driver",
            ),
            Self::ReadBroken => f.write_str(
                "the store cannot read entries that it acknowledged as durable; replace the \
                 disk",
            ),
            Self::ReadMismatch { index } => write!(
                f,
                "the store returned wrong entries at index {index}; check the driver, or \
                 replace the disk"
            ),
            Self::CommittedConflict { index } => write!(
                f,
                "the leader's log conflicts with committed entry {index}; check whether a disk \
                 of the group has lost data"
            ),
            Self::SkipDecided { index } => write!(
                f,
                "the group skips entry {index}; rebuild the state machine from the newest \
                 snapshot and restart the node"
            ),
            Self::UnreadableEntry { index } => write!(
                f,
                "entry {index} is a configuration, settings or skip entry that cannot be \
                 decoded; upgrade the node or replace its disk"
            ),
            Self::StubWithoutData { index } => write!(
                f,
                "entry {index} is a witness's stub without data, but was missing at boot; \
                 restart, and pass every entry of the log to `Boot::from_log`"
            ),
            Self::MarkNotTold { index } => write!(
                f,
                "entry {index} is a configuration, settings or skip entry that was missing at \
                 boot; restart, and pass every entry of the log to `Boot::from_log`"
            ),
            Self::TooManyTerms => f.write_str(
                "the log holds more terms than term_runs_max allows; raise the limit and \
                 restart",
            ),
            Self::NumberRange => f.write_str(
                "the term or log index has reached its maximum; bootstrap a new group from a \
                 snapshot",
            ),
            Self::Shutdown => f.write_str("the driver shut the node down"),
        }
    }
}

impl core::error::Error for HaltReason {}

/// The reason why the outcome of an accepted proposal or operation is unknown. The request may have
/// taken effect, or may still do so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum UnknownReason {
    /// The node lost leadership and did not learn the outcome in time, or an operation's entry was
    /// compacted before the node could check it.
    LeadershipLost,
    /// A snapshot from a leader covers the entry's index, so the node cannot tell which entry was
    /// committed there.
    CoveredBySnapshot,
    /// The node halted.
    Halted,
    /// The node was shut down.
    Shutdown,
    /// The state machine failed at this entry or an earlier one, and applies nothing more until the
    /// node restarts.
    ApplyHalted,
}

impl fmt::Display for UnknownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LeadershipLost => "this node lost leadership before it learned the outcome",
            Self::CoveredBySnapshot => "a snapshot from the leader replaced the entry",
            Self::Halted => "this node halted",
            Self::Shutdown => "this node was shut down",
            Self::ApplyHalted => "the state machine failed at this entry or an earlier one",
        })
    }
}

impl core::error::Error for UnknownReason {}

/// The reason why an accepted read failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ReadFailure {
    /// This node was disabled, lost leadership or, if it is a follower, lost its leader. Retry at the
    /// new leader.
    LeadershipLost,
    /// A leadership transfer has started. Retry at the target, or here later.
    Transferring {
        /// The target of the leadership transfer.
        to: NodeId,
    },
    /// The leader declined to confirm this follower's read, for example during a leadership
    /// transfer. Retry later.
    NotConfirmed,
    /// The read was not ready by its deadline. A follower read without an explicit deadline times
    /// out after `Options::pending_after_loss_ns`.
    DeadlinePassed,
    /// The node halted or was shut down.
    Halted,
    /// The state machine will not reach the index that the read is waiting for: it has failed, this
    /// member has become a witness, or a snapshot without data has reset it. Retry at another
    /// member.
    ApplyHalted,
    /// The state machine panicked or returned an error while evaluating the query, and keeps running.
    /// The same query may fail on every member.
    Panicked,
}

impl fmt::Display for ReadFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeadershipLost => {
                f.write_str("this node lost leadership or its leader; retry at the new leader")
            }
            Self::Transferring { to } => text::transferring(f, Some(*to)),
            Self::NotConfirmed => f.write_str("the leader did not confirm the read; retry later"),
            Self::DeadlinePassed => f.write_str(text::DEADLINE_PASSED),
            Self::Halted => f.write_str(text::HALTED),
            Self::ApplyHalted => {
                f.write_str("this node's state machine has stopped; retry at another node")
            }
            Self::Panicked => f.write_str("the state machine failed to evaluate the query"),
        }
    }
}

impl core::error::Error for ReadFailure {}

/// The reason why an accepted operation, such as a configuration change or a leadership transfer,
/// did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum OperationFailure {
    /// The committed log rules out the operation's entry, so the operation will never take effect.
    Superseded,
    /// The outcome is unknown: the operation may have taken effect, or may still do so.
    Unknown(UnknownReason),
    /// The target rejected the leadership transfer. This node is still the leader.
    Refused(TransferRefusal),
    /// The leadership transfer timed out. This node is still the leader, but the target may yet take
    /// over.
    TimedOut,
    /// The leadership transfer was cancelled or replaced by another. This node is still the leader,
    /// but the target may yet take over.
    Cancelled,
    /// A later change cancelled this one. There are three cases:
    ///
    /// - The learner that was to be promoted was removed, demoted, left out of `ReplaceVoters` or
    ///   switched between witness and data member, or the group has no room for another voter.
    /// - A joint configuration was left for other voters than the requested ones.
    /// - A voter that was to become a witness keeps its data, because too few others had a copy.
    Overruled,
    /// The member was added back under its old incarnation, but its disk is empty, so it has
    /// forgotten its votes and acknowledgements. Remove it, and add it with an incarnation that was
    /// never used before.
    Emptied,
}

impl fmt::Display for OperationFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Superseded => {
                f.write_str("a new leader overwrote the operation's entry; retry at the new leader")
            }
            Self::Unknown(why) => {
                write!(f, "the operation may or may not take effect, because {why}")
            }
            Self::Refused(why) => write!(f, "the leadership transfer was rejected: {why}"),
            Self::TimedOut => f.write_str("the leadership transfer timed out; retry it"),
            Self::Cancelled => f.write_str("the leadership transfer was cancelled"),
            Self::Overruled => f.write_str("a later change of the members cancelled this one"),
            Self::Emptied => f.write_str(
                "the member has an empty disk but its old incarnation; remove it, and add it \
                 with a new incarnation",
            ),
        }
    }
}

impl core::error::Error for OperationFailure {}

/// The reason why a node cannot serve lease reads now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum NoLease {
    /// This node is not the leader, or has halted.
    NotLeader,
    /// Leases are not enabled in the group's settings, or this node's `check_quorum` is off.
    SwitchedOff,
    /// The leader has not yet committed an entry of its own term.
    NothingCommitted,
    /// A leadership transfer is in progress.
    Transferring {
        /// The target of the leadership transfer.
        to: NodeId,
    },
    /// A leadership transfer was aborted, but its target may still receive the `TimeoutNow` message
    /// and win an election.
    TransferAlive {
        /// The target of the aborted transfer.
        to: NodeId,
    },
    /// The time passed to the latest step was earlier than a previous one, so the clock cannot be
    /// trusted to measure the lease.
    ClockWentBack,
    /// A quorum of voters has not yet promised to refrain from electing another leader.
    NotEarned,
    /// The lease may have expired. It rests on the voters' time-limited promises not to elect
    /// another leader.
    Expired {
        /// The time at which the lease expired.
        at: Instant,
    },
}

impl fmt::Display for NoLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader => f.write_str("this node is not the leader"),
            Self::SwitchedOff => f.write_str("leases are disabled"),
            Self::NothingCommitted => {
                f.write_str("the leader has not yet committed an entry in its term")
            }
            Self::Transferring { to } => write!(f, "leadership is being transferred to {to}"),
            Self::TransferAlive { to } => {
                write!(f, "{to} may still start an election for an aborted leadership transfer")
            }
            Self::ClockWentBack => f.write_str("the clock went backwards"),
            Self::NotEarned => f.write_str("no quorum has given its vote promise yet"),
            Self::Expired { at } => write!(f, "the lease expired at {} ns", at.0),
        }
    }
}

impl core::error::Error for NoLease {}

/// The log entry that a state machine failed to apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ApplyFailure {
    /// The index of the entry.
    pub index: LogIndex,
    /// The entry's [`Entry::digest`](crate::Entry::digest), or `None` while the entry is still
    /// being read back from disk.
    pub digest: Option<u64>,
}

impl fmt::Display for ApplyFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the state machine failed to apply entry {}", self.index)
    }
}

impl core::error::Error for ApplyFailure {}
