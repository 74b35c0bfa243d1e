//! The protocol messages and their envelope (thesis Fig. 3.1 and §9.6).
//!
//! The envelope identifies the cluster, group, recovery epoch, sender and recipient, and carries
//! the sender's term. Any message may be lost, duplicated, reordered or delayed without bound.

use alloc::{boxed::Box, vec::Vec};
use core::fmt;

use crate::{
    log::Entries,
    snapshot::meta::SnapshotMeta,
    storage::HardState,
    types::{
        BootId, ClusterId, DiskId, GroupId, Incarnation, LogIndex, LogPosition, NodeId,
        RecoveryEpoch, Term,
    },
};

/// A protocol message together with its addressing information.
///
/// The driver takes envelopes from `Output::Send`, delivers them to the node named in `to`, and
/// passes them in there with `Input::Receive`. The [`wire`](crate::wire) module converts them to
/// and from bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Envelope {
    /// The cluster of the sender and the recipient.
    pub cluster: ClusterId,
    /// The Raft group within the cluster.
    pub group: GroupId,
    /// The sender's recovery epoch, which identifies the group's latest forced recovery from a lost
    /// majority.
    pub epoch: RecoveryEpoch,
    /// The id of the sender.
    pub from: NodeId,
    /// The incarnation of the sender's disk.
    pub from_incarnation: Incarnation,
    /// The id of the sender's disk, or [`DiskId::NONE`].
    #[cfg_attr(feature = "serde", serde(default))]
    pub from_disk: DiskId,
    /// The id of the recipient.
    pub to: NodeId,
    /// The incarnation that the sender expects the recipient's disk to have, or 0 if unknown.
    pub to_incarnation: Incarnation,
    /// The sender's current term, which it has already persisted.
    pub term: Term,
    /// The protocol message.
    pub message: Message,
}

impl Envelope {
    /// Returns the binding that the sender claims for itself.
    pub(crate) const fn sender(&self) -> DiskBinding {
        DiskBinding { node: self.from, incarnation: self.from_incarnation, disk: self.from_disk }
    }

    /// Creates a boxed envelope with the sender identity and term from `hard_state`.
    // The box is allocated first and the message is built in place. Building it earlier would
    // require a copy, which stalls on the preceding stores to each field.
    #[inline(always)]
    pub(crate) fn boxed(
        hard_state: &HardState,
        (to, to_incarnation): (NodeId, Incarnation),
        message: impl FnOnce() -> Message,
    ) -> Box<Self> {
        let allocation = Box::new_uninit();
        let envelope = Self {
            cluster: hard_state.cluster,
            group: hard_state.group,
            epoch: hard_state.epoch,
            from: hard_state.node,
            from_incarnation: hard_state.incarnation,
            from_disk: hard_state.disk,
            to,
            to_incarnation,
            term: hard_state.term,
            message: message(),
        };
        Box::write(allocation, envelope)
    }

    /// Creates a boxed envelope from `hard_state`, reusing the allocation `spare` of a received
    /// message if there is one. The old message is not dropped, so it must own no heap memory.
    #[inline(always)]
    pub(crate) fn reused(
        spare: Option<Box<Self>>,
        hard_state: &HardState,
        (to, to_incarnation): (NodeId, Incarnation),
        message: impl FnOnce() -> Message,
    ) -> Box<Self> {
        let Some(mut envelope) = spare else {
            return Self::boxed(hard_state, (to, to_incarnation), message);
        };

        envelope.cluster = hard_state.cluster;
        envelope.group = hard_state.group;
        envelope.epoch = hard_state.epoch;
        envelope.from = hard_state.node;
        envelope.from_incarnation = hard_state.incarnation;
        envelope.from_disk = hard_state.disk;
        envelope.to = to;
        envelope.to_incarnation = to_incarnation;
        envelope.term = hard_state.term;
        core::mem::forget(core::mem::replace(&mut envelope.message, message()));
        envelope
    }
}

/// A message of the Raft protocol. Section numbers refer to the Raft thesis.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Message {
    /// Asks whether the recipient would vote for the sender, without changing its term or vote
    /// (§9.6).
    PreVote(PreVote),
    /// The response to a [`PreVote`].
    PreVoteReply(PreVoteReply),
    /// Requests the recipient's vote (§3.4).
    RequestVote(RequestVote),
    /// The response to a [`RequestVote`].
    VoteReply(VoteReply),
    /// Replicates log entries (§3.5). Without entries, it serves as a heartbeat, a probe or a
    /// commit index update.
    AppendEntries(AppendEntries),
    /// The response to an [`AppendEntries`].
    AppendReply(AppendReply),
    /// Tells the target of a leadership transfer to start an election immediately (§3.10).
    TimeoutNow(TimeoutNow),
    /// Reports that the target of a leadership transfer will not start an election.
    TransferRefused(TransferRefused),
    /// Asks the leader for the index that a follower's linearizable read must wait for (§6.4).
    ReadIndex(ReadIndex),
    /// The response to a [`ReadIndex`].
    ReadIndexReply(ReadIndexReply),
    /// Installs a snapshot that consists only of metadata, for a witness or for a state machine
    /// that is still empty.
    InstallMeta(InstallMeta),
    /// Reports that the recipient is not a member of the sender's committed configuration.
    NotMember(NotMember),
    /// Reports the disks to which the sender has bound the incarnations of its peers.
    Disks(Disks),
}

/// Identifies a pre-vote round or a read index request. Ids are unique across restarts of the
/// requesting node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RoundId {
    /// The boot id of the requesting node.
    pub boot: BootId,
    /// A counter that increases within one boot.
    pub number: u64,
}

/// A Pre-Vote request, which asks whether the recipient would grant its vote in an election (thesis
/// §9.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PreVote {
    /// The id of this pre-vote round, which the reply repeats.
    pub round: RoundId,
    /// The term in which the sender would campaign: its current term plus one.
    pub campaign_term: Term,
    /// The position of the sender's last log entry.
    pub last: LogPosition,
}

/// The response to a [`PreVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PreVoteReply {
    /// The round id from the request.
    pub round: RoundId,
    /// Whether the sender would grant its vote.
    pub granted: bool,
}

/// A request for the recipient's vote in the envelope's term.
///
/// The candidate sends it only after its term, its vote for itself and its log up to `last` are
/// durable, as in the asynchronous storage contract of etcd-io/raft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestVote {
    /// The position of the candidate's last log entry.
    pub last: LogPosition,
    /// The term of the leader that requested this election by a leadership transfer, if any. It is
    /// one below the election's term. Voters that are in exactly that term may vote even though
    /// they have recently had contact with the leader.
    pub authorised_by: Option<Term>,
}

/// The response to a [`RequestVote`] in the envelope's term. A granted vote is sent only after it
/// is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct VoteReply {
    /// Whether the sender has granted its vote.
    pub granted: bool,
}

/// A leader's request to append `entries` after the log position `previous`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct AppendEntries {
    /// The position of the entry directly before `entries`.
    pub previous: LogPosition,
    /// The entries to append. Empty in a heartbeat.
    pub entries: Entries,
    /// The leader's commit index.
    pub commit: LogIndex,
    /// The leader's latest heartbeat round in this term. A follower replies immediately to the
    /// first message of each round.
    pub round: u64,
    /// Leadership transfers of this term with a number up to and including this one have been
    /// aborted. The follower must ignore their `TimeoutNow` messages.
    pub void_transfer: u64,
}

/// A follower's response to [`AppendEntries`]. Each reply is cumulative and supersedes earlier
/// ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct AppendReply {
    /// The latest heartbeat round that the follower has received from this term's leader.
    pub round: u64,
    /// The result of the log consistency check.
    pub result: AppendResult,
    /// The follower's vote promise: it will not help elect another leader for this many
    /// nanoseconds, on its own clock, after receiving `round`. The promise is persisted before it
    /// is sent. 0 means no promise.
    pub promise_ns: u64,
    /// The follower's applied index, or 0 while it cannot vote after joining. With
    /// [`AppendResult::NeedSnapshot`], this is instead the index that the snapshot must exceed, or
    /// 0 if any snapshot will do. With [`AppendResult::StaleTerm`], see [`AppendReply::stored`].
    pub applied: LogIndex,
}

impl AppendReply {
    /// Returns the index up to which this reply promises that the follower's log is durable and matches
    /// the leader's, or `None` if it makes no such promise.
    ///
    /// Besides [`AppendResult::Matched`], that covers the report of a former witness that still lacks
    /// its data. The report is a [`AppendResult::StaleTerm`] with a round and with the index in
    /// `applied`, because leaders of earlier releases must ignore it.
    #[must_use]
    pub const fn stored(&self) -> Option<LogIndex> {
        match self.result {
            AppendResult::Matched { matched } => Some(matched),
            AppendResult::StaleTerm if self.round > 0 && self.applied.0 > 0 => Some(self.applied),
            _ => None,
        }
    }
}

/// The result of an [`AppendEntries`] request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AppendResult {
    /// The follower's log matches the leader's up to `matched`, and is durable up to that index.
    Matched {
        /// The highest index that is both durable and verified against this term's leader.
        matched: LogIndex,
    },
    /// The follower's log does not contain the request's `previous` position, or the follower had
    /// room for only some of the entries.
    Refused {
        /// The index of the rejected `previous` position, or of the last entry that did not fit.
        previous: LogIndex,
        /// The highest position in the follower's log that may still match. Neither its index nor
        /// its term exceeds that of the rejected position.
        hint: LogPosition,
    },
    /// The follower cannot use log entries and needs a snapshot, for example because its disk is
    /// empty and has no configuration.
    NeedSnapshot,
    /// The request's term was older than the follower's term, which is in this reply's envelope. The
    /// other fields of such a reply are 0. If they are not, see [`AppendReply::stored`].
    #[default]
    StaleTerm,
}

/// Tells the target of a leadership transfer to start an election immediately, provided that its
/// log ends exactly at `last` and it is eligible to lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TimeoutNow {
    /// The number of the transfer within the leader's term, starting at 1.
    pub transfer: u64,
    /// The position of the leader's last log entry.
    pub last: LogPosition,
}

/// The response to a [`TimeoutNow`] from a target that will not start an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TransferRefused {
    /// The transfer number from the `TimeoutNow` message.
    pub transfer: u64,
    /// The reason why the target declined.
    pub reason: TransferRefusal,
}

/// The reason why the target of a leadership transfer does not start an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum TransferRefusal {
    /// The target's log does not end at the same position as the leader's.
    LogDiffers,
    /// The target cannot lead, for example because it is not a voter with data or is configured not
    /// to lead.
    Ineligible,
}

impl fmt::Display for TransferRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LogDiffers => "the target's log differs from the leader's",
            Self::Ineligible => "the target cannot lead; choose another voter",
        })
    }
}

impl core::error::Error for TransferRefusal {}

/// A follower's request for the index that a linearizable read must wait for (thesis §6.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReadIndex {
    /// The id of the request. All reads that arrived since the previous request share it.
    pub context: RoundId,
}

/// The response to a [`ReadIndex`]. The follower's reads are linearizable once it has applied
/// `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReadIndexReply {
    /// The id from the request.
    pub context: RoundId,
    /// The read index, or `None` if the leader cannot provide one because it is transferring
    /// leadership.
    pub index: Option<LogIndex>,
}

/// A snapshot without state machine data. The recipient adopts its log position, configuration and
/// replicated time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct InstallMeta {
    /// The snapshot metadata.
    pub meta: Box<SnapshotMeta>,
    /// The leader's latest heartbeat round in this term.
    pub round: u64,
}

/// A notice that the recipient is not a member of the sender's committed configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NotMember {
    /// The sender's commit index.
    pub commit: LogIndex,
    /// The log index of the committed configuration that excludes the recipient.
    pub configuration_index: LogIndex,
}

/// The bindings that the sender has stored durably. It goes only to nodes that have stated a
/// [`DiskId`], because earlier releases cannot read it.
///
/// A leader repeats it until the peer has replied with all of its bindings. Any node also sends it
/// in response to a message from a wiped disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Disks {
    /// The bindings of the members and of the recipient.
    pub bindings: Vec<DiskBinding>,
}

/// The fact that an incarnation of a node belongs to one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct DiskBinding {
    /// The id of the node.
    pub node: NodeId,
    /// The incarnation of the node.
    pub incarnation: Incarnation,
    /// The disk that was first seen under that incarnation.
    pub disk: DiskId,
}

impl Message {
    /// Returns whether this kind of message is accepted from a non-member. `NotMember`, `Disks` and
    /// the requests of candidates and leaders are, because the sender's configuration may be newer than
    /// the recipient's (thesis §4.1).
    pub(crate) const fn may_come_from_unknown(&self) -> bool {
        match self {
            Self::PreVote(_)
            | Self::RequestVote(_)
            | Self::AppendEntries(_)
            | Self::InstallMeta(_)
            | Self::TimeoutNow(_)
            | Self::NotMember(_)
            | Self::Disks(_) => true,
            Self::PreVoteReply(_)
            | Self::VoteReply(_)
            | Self::AppendReply(_)
            | Self::TransferRefused(_)
            | Self::ReadIndex(_)
            | Self::ReadIndexReply(_) => false,
        }
    }

    /// Returns whether this message is addressed to a requester or to the leader, as opposed to
    /// being sent to a node because it is a member.
    pub(crate) const fn is_answer(&self) -> bool {
        matches!(self, Self::NotMember(_)) || !self.may_come_from_unknown()
    }

    /// The number of message kinds.
    pub const KINDS: usize = 13;

    /// The values that [`Message::kind`] returns for the two replication messages.
    pub(crate) const APPEND_ENTRIES: usize = 4;
    pub(crate) const APPEND_REPLY: usize = 5;

    /// Returns the zero-based number of this message's kind, for indexing counters.
    pub(crate) const fn kind(&self) -> usize {
        match self {
            Self::PreVote(_) => 0,
            Self::PreVoteReply(_) => 1,
            Self::RequestVote(_) => 2,
            Self::VoteReply(_) => 3,
            Self::AppendEntries(_) => Self::APPEND_ENTRIES,
            Self::AppendReply(_) => Self::APPEND_REPLY,
            Self::TimeoutNow(_) => 6,
            Self::TransferRefused(_) => 7,
            Self::ReadIndex(_) => 8,
            Self::ReadIndexReply(_) => 9,
            Self::InstallMeta(_) => 10,
            Self::NotMember(_) => 11,
            Self::Disks(_) => 12,
        }
    }

    /// The names of all message kinds, in the order of the per-kind counters.
    pub const NAMES: [&'static str; Self::KINDS] = [
        "PreVote",
        "PreVoteReply",
        "RequestVote",
        "VoteReply",
        "AppendEntries",
        "AppendReply",
        "TimeoutNow",
        "TransferRefused",
        "ReadIndex",
        "ReadIndexReply",
        "InstallMeta",
        "NotMember",
        "Disks",
    ];

    /// Returns the name of this message's kind, such as `AppendEntries`, for logs and metrics.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::PreVote(_) => "PreVote",
            Self::PreVoteReply(_) => "PreVoteReply",
            Self::RequestVote(_) => "RequestVote",
            Self::VoteReply(_) => "VoteReply",
            Self::AppendEntries(_) => "AppendEntries",
            Self::AppendReply(_) => "AppendReply",
            Self::TimeoutNow(_) => "TimeoutNow",
            Self::TransferRefused(_) => "TransferRefused",
            Self::ReadIndex(_) => "ReadIndex",
            Self::ReadIndexReply(_) => "ReadIndexReply",
            Self::InstallMeta(_) => "InstallMeta",
            Self::NotMember(_) => "NotMember",
            Self::Disks(_) => "Disks",
        }
    }
}
