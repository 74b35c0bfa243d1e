//! The parts of Raft that an explanation shows for each rule and defect.

use super::{Defect, Rule};
use crate::subject::Topic::{
    self, Client, Disk, Election, Files, Machine, Membership, Read, Replication, Session, Snapshot,
    Transfer,
};

impl Rule {
    /// Returns the topics of every violation of this rule.
    pub(super) const fn topics(self) -> &'static [Topic] {
        match self {
            Self::ElectionSafety
            | Self::OneVotePerTerm
            | Self::LeaderHoldsDurableQuorum
            | Self::LeaderCompleteness
            | Self::VoteUpToDate
            | Self::SoleVoterElects => &[Election],
            Self::NoRedundantRetransmit | Self::FlowControl | Self::MatchAcknowledged => {
                &[Replication]
            }
            Self::SnapshotAgrees
            | Self::SnapshotTransferIntact
            | Self::SnapshotSupply
            | Self::RequestedSnapshotTaken
            | Self::LogSizeBound
            | Self::BackupComplete => &[Snapshot],
            Self::ConfigurationSafety
            | Self::OnlyVotersCount
            | Self::CommittedDurable
            | Self::MembershipRoleSafety
            | Self::UnsafeChangeRejected => &[Membership],
            Self::LeaseBound
            | Self::ReadFreshness
            | Self::ReadQuorumConfirmed
            | Self::ReadStalenessBound
            | Self::ReadIndex
            | Self::PromiseExpiry => &[Read],
            Self::ReadAfterApply => &[Read, Machine],
            Self::ApplyOnceInOrder | Self::StateMachineRuns | Self::SkipSafety => &[Machine],
            Self::RequestCompletion | Self::LabelsMonotone => &[Client],
            Self::StoreDurable | Self::CorruptionReal | Self::DriverStorage => &[Files],
            Self::Sessions | Self::EphemeralKeys | Self::Watches => &[Session],
            _ => &[],
        }
    }
}

impl Defect {
    /// Returns the topics of this defect, in addition to those of its rule.
    pub(super) const fn topics(self) -> &'static [Topic] {
        match self {
            Self::OutdatedRequestGranted | Self::CandidacyOutlivesTerm => &[Election],
            Self::OutdatedAppendAccepted | Self::CandidateIgnoresLeader | Self::PeerNotSilent => {
                &[Replication]
            }
            Self::WriteOverlapsSnapshot
            | Self::MissingSnapshot
            | Self::DataDroppedEarly
            | Self::ReadWithoutData => &[Snapshot],
            Self::ApplyBeforeInstall | Self::SnapshotOutOfOrder => &[Snapshot, Machine],
            Self::VoterNotLagging
            | Self::VoterServedLast
            | Self::ReplacedDiskNotReported
            | Self::LeaveJointIgnored
            | Self::StuckInJoint
            | Self::ChangeNotCommitted
            | Self::RemovalUnnoticed
            | Self::WrongMembership
            | Self::NotRunning
            | Self::NotFollowing
            | Self::ConfigurationDiffers
            | Self::SettingsDiffer
            | Self::PromiseTooLong
            | Self::CannotJoin
            | Self::ChangeMisreported => &[Membership],
            Self::TransferNotCancelled | Self::CannotTransfer | Self::WitnessStepsDownEarly => {
                &[Transfer]
            }
            Self::DamageNotReported => &[Files],
            Self::VersionTooOld => &[Election, Transfer],
            Self::FaultyLeader => &[Transfer, Machine],
            Self::LeaseWithheld
            | Self::NoLease
            | Self::StaleRead
            | Self::SoleVoterWaits
            | Self::ReadOverdue
            | Self::ReadResultMissing => &[Read],
            Self::WriteSequenceGap
            | Self::AppendGap
            | Self::ReadOfMissingEntries
            | Self::DiskReadRepeated
            | Self::ReadsTooSmall => &[Disk],
            Self::PendingAfterFailure
            | Self::UnsupportedEntryApplied
            | Self::StateDiffers
            | Self::WriteNotApplied
            | Self::WrongResult => &[Machine],
            Self::AcceptedWhileFull
            | Self::QueueNotFull
            | Self::ProposalOverdue
            | Self::OperationResultMissing
            | Self::ProposalResultMissing => &[Client],
            _ => &[],
        }
    }
}
