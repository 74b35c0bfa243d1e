//! The parts of a node's state on which an explanation bases decisions.
//!
//! A trace stores their names and values as text, so the spellings here are part of its format.

use core::fmt;

use raft_core::Stall;

/// A part of a node's state. A number identifies the peer that a leader tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Voters,
    OutgoingVoters,
    Learners,
    Configuration,
    Membership,
    RightToVote,
    Eligibility,
    Lifecycle,
    Stall,
    StateMachine,
    Timer,
    Transfer,
    Lease,
    LogBase,
    SnapshotIndex,
    PendingReads,
    PendingProposals,
    PendingOperatorRequests,
    WaitingProposals,
    WritesInFlight,
    EntriesBeingApplied,
    StoredVotePromise,
    MatchIndex(u64),
    NextIndex(u64),
    AppendsInFlight(u64),
    Replication(u64),
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Voters => f.write_str("voters"),
            Self::OutgoingVoters => f.write_str("outgoing voters"),
            Self::Learners => f.write_str("learners"),
            Self::Configuration => f.write_str("configuration"),
            Self::Membership => f.write_str("membership"),
            Self::RightToVote => f.write_str("right to vote"),
            Self::Eligibility => f.write_str("eligibility as leader"),
            Self::Lifecycle => f.write_str("lifecycle"),
            Self::Stall => f.write_str("stall"),
            Self::StateMachine => f.write_str("state machine"),
            Self::Timer => f.write_str("timer"),
            Self::Transfer => f.write_str("leadership transfer"),
            Self::Lease => f.write_str("lease"),
            Self::LogBase => f.write_str("log base"),
            Self::SnapshotIndex => f.write_str("snapshot index"),
            Self::PendingReads => f.write_str("pending reads"),
            Self::PendingProposals => f.write_str("pending proposals"),
            Self::PendingOperatorRequests => f.write_str("pending operator requests"),
            Self::WaitingProposals => f.write_str("proposals waiting to be appended"),
            Self::WritesInFlight => f.write_str("writes in flight"),
            Self::EntriesBeingApplied => f.write_str("entries being applied"),
            Self::StoredVotePromise => f.write_str("stored vote promise"),
            Self::MatchIndex(peer) => write!(f, "match index for n{peer}"),
            Self::NextIndex(peer) => write!(f, "next index for n{peer}"),
            Self::AppendsInFlight(peer) => write!(f, "appends in flight to n{peer}"),
            Self::Replication(peer) => write!(f, "replication to n{peer}"),
        }
    }
}

/// The part of a [`Field::Replication`] that says that the peer has responded from another disk.
pub const NEW_DISK_MARK: &str = ", marked as having a new disk";

/// The meaning of the value of a [`Field`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The value that a trace leaves out, such as the length of an empty queue.
    Usual,
    Number(u64),
    /// A node has no configuration, for example because its disk was wiped.
    Blank,
    Voter,
    Witness,
    Removed,
    Halted,
    StorageFull,
    /// A peer is in replicate mode, and is neither silent nor on a new disk.
    Replicating,
    /// A peer is in snapshot mode.
    NeedsSnapshot,
    /// A value that explanations only quote.
    Other,
}

impl Meaning {
    pub fn parse(text: &str) -> Self {
        if let Ok(number) = text.parse() {
            return Self::Number(number);
        }

        match text {
            "" => Self::Usual,
            "Blank" => Self::Blank,
            "Voter" => Self::Voter,
            "Witness" => Self::Witness,
            "Removed" => Self::Removed,
            "in replicate mode" => Self::Replicating,
            _ if text.starts_with("in snapshot mode") => Self::NeedsSnapshot,
            _ if text.starts_with("Halted") => Self::Halted,
            _ if text == Stall::Store.to_string().as_str() => Self::StorageFull,
            _ => Self::Other,
        }
    }

    pub const fn number(self) -> Option<u64> {
        match self {
            Self::Number(number) => Some(number),
            _ => None,
        }
    }
}

/// The value of a [`Field`], as text for sentences and as a meaning for decisions.
#[derive(Debug)]
pub struct FieldValue {
    pub text: String,
    pub meaning: Meaning,
}

impl FieldValue {
    pub fn parse(text: String) -> Self {
        let meaning = Meaning::parse(&text);
        Self { text, meaning }
    }
}
