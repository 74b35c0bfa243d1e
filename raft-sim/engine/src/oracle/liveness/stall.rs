//! Classifies why a group was stuck when a phase timed out.
//!
//! Runs that fail for the same reason differ in ids, terms, indexes and what each node was doing.
//! They share the step that the group as a whole could not complete, so findings are grouped by
//! that step.

/// The step at which a group was stuck when a phase timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    NoCandidate,
    NoWinner,
    NoCommit,
    NoJointCommit,
    WritePending,
    ReadPending,
    MembersBusy,
    DiskNotReplaced,
    MemberDown,
    MemberLags,
    CommitUnknown,
    NotApplied,
}

impl Stall {
    /// Describes the stall without numbers, because the text is part of the fingerprint.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::NoCandidate => "no node is leader or requests votes",
            Self::NoWinner => "no candidate wins an election",
            Self::NoCommit => "the leader commits nothing",
            Self::NoJointCommit => "nothing commits in a joint configuration",
            Self::WritePending => "a write gets no response",
            Self::ReadPending => "a read gets no response",
            Self::MembersBusy => "members still have work pending",
            Self::DiskNotReplaced => "a lost disk is not replaced",
            Self::MemberDown => "a member is down",
            Self::MemberLags => "a member lags or has no data",
            Self::CommitUnknown => "a member does not learn the commit index",
            Self::NotApplied => "a member does not apply the committed entries",
        }
    }
}
