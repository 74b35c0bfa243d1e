//! The inputs that a driver passes to a node, and the result of an accepted step.
//!
//! Inputs are the only way to affect a node. Replaying the same sequence of `step(now, input)` and
//! `poll` calls reproduces its behaviour exactly.

use alloc::boxed::Box;

use bytes::Bytes;

use crate::{
    log::Entries,
    membership::change::ConfigChange,
    message::Envelope,
    requests::{
        group::{Bootstrap, RecoveryPlan},
        leadership::TransferRequest,
        proposal::Proposal,
        read::ReadRequest,
    },
    snapshot::{ReceivedSnapshot, SendFailure, SnapshotId, SnapshotTaken},
    storage::{
        DisableReason,
        fetch::{FetchFailure, FetchId},
        write_queue::PersistAck,
    },
    types::{LogIndex, NodeId, OperationTicket, ReadTicket, Term, Ticket},
};

/// An event that the driver passes to [`Node::step`](crate::Node::step): a timer tick, a message, a
/// request, or the completion of work that the node asked for.
///
/// For most requests, `Node` also has a dedicated method, such as
/// [`Node::propose`](crate::Node::propose), that returns a more detailed error. See [the driver
/// contract](crate#the-driver-contract) for when completions may be reported.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Input {
    /// Advances the node's timers. Send it when [`crate::Node::deadline`] is reached. An early tick
    /// is harmless, and a late one only delays elections and heartbeats.
    Tick,
    /// Delivers a message from a peer. Messages may be reordered or duplicated. The node trusts the
    /// envelope's `from` field, so the transport must authenticate the sender.
    Receive(Box<Envelope>),
    /// Proposes a command for the log.
    Propose(Bytes),
    /// Requests a linearizable read of the state machine (thesis §6.4).
    Read,
    /// Reports that an `Output::Persist` write is durable. Writes may be acknowledged in any order,
    /// and a duplicate has no effect.
    Persisted(PersistAck),
    /// Reports that an `Output::Persist` write failed. The node halts, because the contents of the
    /// disk are no longer known.
    PersistFailed(PersistAck),
    /// Reports that the state machine has applied everything up to and including this index. The
    /// report is cumulative, and also acknowledges `Output::InstallSnapshot`.
    Applied(LogIndex),
    /// Delivers entries requested by `Output::ReadEntries`. Any non-empty prefix of the requested
    /// range is sufficient.
    EntriesRead {
        /// The id of the `ReadEntries` request.
        id: FetchId,
        /// The entries read from the log.
        entries: Entries,
    },
    /// Reports that the entries requested by `Output::ReadEntries` could not be read.
    EntriesReadFailed {
        /// The id of the `ReadEntries` request.
        id: FetchId,
        /// The cause of the failure.
        failure: FetchFailure,
    },
    /// Asks the leader to step down. The node waits for the maximum election timeout before it
    /// campaigns again.
    StepDown,
    /// Proposes a command with options such as a priority, a deadline or a label (an
    /// application-defined number stored with the entry).
    ProposeWith(Box<Proposal>),
    /// Requests a read with an explicit consistency mode, minimum applied index and deadline.
    ReadWith(ReadRequest),
    /// Requests a change of the group's membership or replicated settings.
    ChangeConfig(Box<ConfigChange>),
    /// Asks the leader to transfer leadership to another voter.
    TransferLeader(TransferRequest),
    /// Cancels the leadership transfer in progress.
    CancelTransfer,
    /// Starts an election immediately.
    Campaign {
        /// The lowest term to campaign in. Use 0 for the next term.
        min_term: Term,
    },
    /// Makes a follower forget its current leader until it next receives a message from a leader.
    ForgetLeader,
    /// Changes this node's election priority and whether it may become leader.
    SetEligibility {
        /// The election priority, from 0 to 10. With 0, the node campaigns only when no other node
        /// can win.
        priority: u8,
        /// Whether the node may be leader. If this is `false` on a leader, it transfers leadership
        /// once another voter is ready.
        can_lead: bool,
    },
    /// Bootstraps a new group on this node, whose disk must be empty.
    Bootstrap(Box<Bootstrap>),
    /// Requests a snapshot of this node's state machine now, regardless of the snapshot thresholds
    /// in `Options`.
    TakeSnapshot,
    /// Reports that the snapshot requested by `Output::TakeSnapshot` is durable.
    SnapshotTaken(SnapshotTaken),
    /// Reports that the snapshot requested by `Output::TakeSnapshot` could not be taken. The node
    /// requests another one later.
    SnapshotFailed(SnapshotId),
    /// Reports that the transport has delivered the snapshot requested by `Output::SendSnapshot`.
    SnapshotSent(SnapshotId),
    /// Reports that the snapshot requested by `Output::SendSnapshot` could not be delivered.
    SnapshotSendFailed {
        /// The id of the `SendSnapshot` request.
        id: SnapshotId,
        /// The cause of the failure.
        failure: SendFailure,
    },
    /// Reports that a snapshot from a peer has been received completely, verified against its
    /// digest, and stored durably. It is not yet the node's current snapshot.
    SnapshotReceived(Box<ReceivedSnapshot>),
    /// Reports that the transport cannot reach this peer. The leader switches to probing the peer
    /// without waiting for `Options::request_timeout_ns`.
    Unreachable(NodeId),
    /// Reports which new requests the storage has room for from now on.
    Capacity(Capacity),
    /// Reports that the state machine failed while applying the entry at this index, having applied
    /// all earlier entries and no later one.
    ///
    /// The node continues to vote and replicate, but rejects proposals and linearizable reads. If
    /// the index is that of a pending `Output::InstallSnapshot`, the report instead means that the
    /// install failed or was lost, and the node emits it again.
    ApplyFailed(LogIndex),
    /// Asks the whole group to skip the entry that this leader's state machine failed to apply.
    SkipEntry {
        /// The index of the entry at which the state machine failed.
        index: LogIndex,
        /// The [`crate::Entry::digest`] of the entry that the operator inspected, which guards
        /// against skipping a different entry.
        digest: u64,
    },
    /// Disables this node and persists that decision. Only an operator's reason is accepted.
    Disable(DisableReason),
    /// Re-enables a disabled node.
    Enable,
    /// Forces a new configuration consisting of the plan's survivors after a majority was lost,
    /// with this node's log as the source of truth. Committed data may be lost.
    UnsafeRecover(Box<RecoveryPlan>),
    /// Makes this survivor join an unsafe recovery that is carried out on another node.
    AcceptRecovery(Box<RecoveryPlan>),
    /// Announces that the process is about to exit. The next polls end all pending proposals, reads
    /// and operations, and the node does nothing afterwards.
    Shutdown,
    /// Makes a leader stamp its next entries with at least this replicated timestamp. Other nodes
    /// ignore it.
    ///
    /// A cluster that is bootstrapped from a backup starts its timestamps at 0. Use this input to
    /// continue from the time that the restored state machine has reached.
    RaiseStamp(u64),
    /// Ends a period in which the driver has withheld [`Input::Tick`] from a
    /// [quiescent](crate::Node::is_quiescent) node. The value is the latest time at which the driver
    /// knows that the leader was running or, on the leader, a quorum.
    ///
    /// A follower's election timeout and a leader's check-quorum period then count from that time,
    /// and replicated time advances to it. No lease or vote promise is renewed, so a wrong value can
    /// only delay an election. On a leader, first report each member that was not running with
    /// [`Input::Unreachable`].
    Resume(crate::Instant),
    /// Compacts the log up to this index, including the entries that
    /// [`Options::snapshot_keep_entries`](crate::Options::snapshot_keep_entries) would keep.
    ///
    /// The node still keeps the entries that no durable snapshot covers, and a leader keeps those
    /// that a lagging member needs. The node does not remember the request.
    Compact(LogIndex),
    /// Reports that the entries up to this index cannot be read, because some are corrupt on disk.
    ///
    /// If the node's snapshot covers them, the node compacts its log. If the state machine still needs
    /// them, the node accepts a snapshot in their place, which the driver fetches from any peer. Until
    /// then, a leader removes no member without `force`, because that member may have the last copy. In any
    /// other state the input is rejected as stale.
    EntriesLost(LogIndex),
    /// Makes a leader or a candidate step down, and truncates its log from this uncommitted entry,
    /// which is corrupt on disk.
    ///
    /// This is safe only if a quorum of other voters, or every other member, has confirmed that it lacks
    /// the entry, each with a [durable term](crate::Node::durable_term) of at least this node's term. The
    /// input is rejected as stale if the entry is committed, or is not newer than the configuration.
    DiscardEntries(crate::LogPosition),
}

/// A bit set of the parts of a node's visible state that a step may have changed. Observers can use
/// it to avoid re-reading everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Changed(pub u16);

impl Changed {
    pub(crate) const NOTHING: Self = Self(0);
    /// The current term changed.
    pub const TERM: Self = Self(1);
    /// The vote in the current term changed.
    pub const VOTE: Self = Self(1 << 1);
    /// The role or the known leader changed.
    pub const ROLE: Self = Self(1 << 2);
    /// Log entries were appended or removed.
    pub const LOG: Self = Self(1 << 3);
    /// More of the log or hard state became durable, or the durable part was truncated.
    pub const DURABLE: Self = Self(1 << 4);
    /// The commit index changed.
    pub const COMMIT: Self = Self(1 << 5);
    /// The applied index changed.
    pub const APPLIED: Self = Self(1 << 6);
    /// The replication progress of a peer changed.
    pub const PROGRESS: Self = Self(1 << 7);
    /// The node halted, was disabled, enabled or quarantined, gained or lost the ability to vote,
    /// or its state machine failed.
    pub const LIFECYCLE: Self = Self(1 << 8);
    /// The active configuration or the committed configuration changed.
    pub const CONFIGURATION: Self = Self(1 << 9);
    /// The node's current snapshot changed.
    pub const SNAPSHOT: Self = Self(1 << 10);

    /// Returns whether any bit of `other` is set in `self`.
    #[must_use]
    pub const fn any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub(crate) const fn set(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

/// The handle (ticket), if any, that the node assigned to a request when it accepted it. Later
/// outputs carry the same ticket to report the request's result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Issued {
    /// The input started no request whose result will be reported later.
    #[default]
    Nothing,
    /// A proposal was appended to the log. Its result will be reported with this handle.
    Proposal(Ticket),
    /// A read was accepted. Its result will be reported with this handle.
    Read(ReadTicket),
    /// The provisional ticket of a proposal that is queued but not yet appended
    /// ([`Ticket::is_deferred`]). `Output::Admitted` gives the final ticket when it is appended;
    /// otherwise `Output::Outcome` ends it.
    Deferred(Ticket),
    /// An operation, such as a configuration change or a leadership transfer, has started. Its
    /// result will be reported with this handle.
    Operation(OperationTicket),
    /// The requested change is already in effect. Contains the log index of the current
    /// configuration.
    Unchanged(LogIndex),
}

/// The result of an accepted step. It also covers changes that `poll` made since the previous step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Accepted {
    /// The parts of the node's state that may have changed.
    pub changed: Changed,
    /// The lowest log index that was written or removed, or 0 if the log did not change.
    pub log_from: LogIndex,
    /// The handle with which the result will be reported, if the input was a proposal, a read or an
    /// administrative operation.
    pub issued: Issued,
}

/// The kinds of new requests that the storage has room for, as reported by `Input::Capacity`.
///
/// Capacity restricts only new requests at a leader. A follower still accepts what its leader
/// sends, and the node's internal entries are always appended. Report a full store while there is
/// still room for one more snapshot, because the node takes one in order to compact the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Capacity {
    /// The storage has room for all requests.
    #[default]
    All,
    /// The leader accepts configuration changes but rejects proposals.
    ConfigOnly,
    /// The leader rejects all requests that append an entry except a skip, which may be needed
    /// before the log can be compacted.
    None,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Rejected;

    #[test]
    fn inputs_stay_small() {
        assert!(size_of::<Input>() <= 64, "{}", size_of::<Input>());
        assert!(size_of::<Accepted>() <= 32);
        assert!(size_of::<Rejected>() <= 16);
    }
}
