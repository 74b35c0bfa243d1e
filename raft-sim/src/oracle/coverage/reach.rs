//! The faults, cluster size and guarantees that a run needs in order to reach each coverage point.

use super::{Mark, Point};
use crate::{process::Liberties, schedule::plan::Axis};

use Axis::{
    Admission, Clog, ClusterPowerLoss, ConditionalChanges, Crash, Delay, Disable, DiskLatency,
    DiskReorder, Duplicate, Founding, Hold, Leadership, Loss, Membership, MixedVersions, Partition,
    Pause, Poison, PowerLoss, Recovery, Replace, SlowNode, SnapshotPolicy, Snapshots,
    StorePressure, Unreachable,
};

/// Trouble that keeps nodes from hearing each other.
const APART: &[Axis] = &[Partition, Loss, Delay, Clog, Pause];
/// Trouble that deposes leaders.
const DEPOSES: &[Axis] = &[Partition, Loss, Delay, Clog, Pause, Crash, PowerLoss, ClusterPowerLoss];
/// Trouble that restarts nodes.
const RESTARTS: &[Axis] = &[Crash, PowerLoss, ClusterPowerLoss];
/// Trouble that loses power.
const POWER: &[Axis] = &[PowerLoss, ClusterPowerLoss];
/// Slow disks.
const SLOW: &[Axis] = &[DiskLatency, SlowNode];

/// A promise without which a mark is out of reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asks {
    /// Any system can reach it.
    Nothing,
    /// Pre-Vote and check-quorum.
    PartialPartitionProgress,
    /// Limits, stated and kept.
    Bounded,
    /// Old entries that leave memory.
    ReadsLogBack,
    /// Leaders that do not wait for their own disk.
    CommitsAheadOfDisk,
    /// What operators ask for.
    Operable,
    /// The layer that applications use.
    Layer,
    /// Limits of the log in bytes, which only some runs have.
    LogBytes,
    /// Snapshots that travel in chunks, which only some runs have.
    Chunks,
}

impl Point {
    /// The axes that bring it within reach: it is demanded of runs in which *any* of them is on,
    /// and of every run if there is none.
    #[must_use]
    pub const fn needs(self) -> &'static [Axis] {
        match self {
            Self::CasFailed
            | Self::SessionOpened
            | Self::FollowerRead
            | Self::ReadThroughLog
            | Self::LocalRead
            | Self::LocalReadNamedIndex => &[],
            Self::StaleReadRefused => APART,
            Self::LeaseReadAfterCrash => RESTARTS,
            Self::LeaseReadWithoutAll => DEPOSES,
            Self::TransferAsked
            | Self::LeadershipHandedOver
            | Self::TransferReplaced
            | Self::TransferCancelled
            | Self::CampaignNamedTerm
            | Self::SteppedDown
            | Self::LeaderForgotten
            | Self::MayNotCampaign
            | Self::LeaseSwitched => &[Leadership],
            Self::WriteReplayed | Self::SessionExpiredInFlight | Self::LeaderChangedWithWatches => {
                DEPOSES
            }
            Self::OwnersWatchFired => RESTARTS,
            Self::SkipTold => &[Poison],
            Self::SnapshotInstalled
            | Self::SnapshotWithSessions
            | Self::LimitsBySnapshot
            | Self::LogLimitedByBytes
            | Self::SnapshotForBytes
            | Self::LogCutForBytes
            | Self::LeftBehindForBytes
            | Self::SnapshotInChunks
            | Self::SnapshotResumed => &[Snapshots],
            Self::VotersChanged | Self::JointEntered => &[Membership],
            Self::NodeUpgraded
            | Self::NodeDowngraded
            | Self::VersionsMixed
            | Self::MessageNotInVersion
            | Self::LevelRaised
            | Self::UnknownEntryStopped => &[MixedVersions],
            Self::MachineFailed | Self::EntrySkipped => &[Poison],
            Self::DiskReplaced => &[Replace],
            Self::ProposalWaited
            | Self::ProposalKept
            | Self::KeptProposalRefused
            | Self::DeadlinePassed
            | Self::ProposalQueueFull
            | Self::ApplyQueueFull
            | Self::ReadQueueFull => &[Admission],
            Self::StoreWasFull | Self::WriteFailed => &[StorePressure],
            Self::SnapshotAsked => &[SnapshotPolicy],
            Self::ChangeExpected | Self::ChangeForced => &[ConditionalChanges],
            Self::GroupFounded | Self::FoundingCameLate | Self::DiskForked => &[Founding],
            Self::UnreachableInTruth | Self::UnreachableInError => &[Unreachable],
            Self::TakenOutOfService | Self::PutBackIntoService | Self::ShutDown => &[Disable],
            Self::OutOfServiceAfterRestart => RESTARTS,
            Self::MajorityGivenUp
            | Self::AcknowledgedWriteGivenUp
            | Self::OtherEpochHeard
            | Self::OldEpochLed => &[Recovery],
            Self::VoteSplit
            | Self::ThreeCandidates
            | Self::LeaderWithoutCommit
            | Self::LeaderDeposedWithTail
            | Self::FollowerTruncated
            | Self::DurableTailTruncated
            | Self::AppendRefused
            | Self::CommitBlockedByPriorTerm
            | Self::UnknownYetApplied
            | Self::UnknownNeverApplied
            | Self::ProposalSuperseded
            | Self::ReadFailed => DEPOSES,
            Self::PreVoteRefused
            | Self::CheckQuorumStepdown
            | Self::TwoLeaders
            | Self::MinorityLeaderFenced => APART,
            Self::LeaderCrashed
            | Self::CrashBetweenPersistAndSend
            | Self::RestartWithTail
            | Self::QuorumLostAndRegained
            | Self::ApplyReplayed
            | Self::EntriesRead => RESTARTS,
            Self::CommitAheadOfDisk | Self::PersistWindowFull => SLOW,
            Self::ReadWaitedForApply => &[SlowNode, Partition, Crash, PowerLoss],
            Self::AcksOutOfOrder => &[DiskReorder],
            Self::PowerLossLostWrites => POWER,
            Self::AckAboveHoleLost => &[PowerLoss],
            Self::AllNodesDown => &[ClusterPowerLoss],
            Self::DuplicateCrossedTerms => &[Duplicate],
            Self::MessageOutlivedSender => &[Hold, Crash, PowerLoss, ClusterPowerLoss],
        }
    }

    /// Axes that must be on *besides* one of [`Point::needs`]: all of them.
    #[must_use]
    pub const fn needs_all(self) -> &'static [Axis] {
        match self {
            Self::AckAboveHoleLost => &[DiskReorder],
            Self::UnknownEntryStopped => &[Poison],
            Self::OutOfServiceAfterRestart => &[Disable],
            Self::LeaseReadAfterCrash | Self::LeaseReadWithoutAll => &[Leadership],
            _ => &[],
        }
    }

    /// Fewest voters with which it can be reached.
    #[must_use]
    pub const fn voters_min(self) -> u32 {
        match self {
            Self::CasFailed
            | Self::LeaderCrashed
            | Self::PowerLossLostWrites
            | Self::AllNodesDown
            | Self::ApplyReplayed
            | Self::AcksOutOfOrder
            | Self::PersistWindowFull
            | Self::NodeUpgraded
            | Self::NodeDowngraded
            | Self::MachineFailed
            | Self::EntrySkipped
            | Self::ProposalWaited
            | Self::DeadlinePassed
            | Self::ProposalQueueFull
            | Self::ApplyQueueFull
            | Self::ReadQueueFull
            | Self::StoreWasFull
            | Self::WriteFailed
            | Self::SnapshotAsked
            | Self::ShutDown
            | Self::TakenOutOfService
            | Self::PutBackIntoService
            | Self::GroupFounded
            | Self::DiskForked
            | Self::LogLimitedByBytes
            | Self::SnapshotForBytes
            | Self::LogCutForBytes => 1,
            _ => 3,
        }
    }

    /// What the system must have promised.
    #[must_use]
    pub const fn asks(self) -> Asks {
        match self {
            Self::PreVoteRefused | Self::CheckQuorumStepdown => Asks::PartialPartitionProgress,
            Self::PersistWindowFull => Asks::Bounded,
            Self::EntriesRead => Asks::ReadsLogBack,
            Self::CommitAheadOfDisk => Asks::CommitsAheadOfDisk,
            Self::LogLimitedByBytes
            | Self::SnapshotForBytes
            | Self::LogCutForBytes
            | Self::LeftBehindForBytes => Asks::LogBytes,
            Self::SnapshotInChunks | Self::SnapshotResumed => Asks::Chunks,
            Self::SessionOpened
            | Self::WriteReplayed
            | Self::SessionExpiredInFlight
            | Self::OwnersWatchFired
            | Self::LeaderChangedWithWatches
            | Self::SnapshotWithSessions
            | Self::LimitsBySnapshot
            | Self::SkipTold => Asks::Layer,
            Self::SnapshotInstalled
            | Self::VotersChanged
            | Self::JointEntered
            | Self::NodeUpgraded
            | Self::NodeDowngraded
            | Self::VersionsMixed
            | Self::MessageNotInVersion
            | Self::LevelRaised
            | Self::UnknownEntryStopped
            | Self::MachineFailed
            | Self::EntrySkipped
            | Self::DiskReplaced
            | Self::MajorityGivenUp
            | Self::AcknowledgedWriteGivenUp
            | Self::OtherEpochHeard
            | Self::OldEpochLed
            | Self::LeaseReadWithoutAll
            | Self::LeaseReadAfterCrash
            | Self::FollowerRead
            | Self::ReadThroughLog
            | Self::StaleReadRefused
            | Self::LocalRead
            | Self::LocalReadNamedIndex
            | Self::TransferAsked
            | Self::LeadershipHandedOver
            | Self::TransferReplaced
            | Self::TransferCancelled
            | Self::CampaignNamedTerm
            | Self::SteppedDown
            | Self::LeaderForgotten
            | Self::MayNotCampaign
            | Self::LeaseSwitched
            | Self::ProposalWaited
            | Self::ProposalKept
            | Self::KeptProposalRefused
            | Self::DeadlinePassed
            | Self::ProposalQueueFull
            | Self::ApplyQueueFull
            | Self::ReadQueueFull
            | Self::StoreWasFull
            | Self::UnreachableInTruth
            | Self::UnreachableInError
            | Self::TakenOutOfService
            | Self::OutOfServiceAfterRestart
            | Self::PutBackIntoService
            | Self::ShutDown
            | Self::WriteFailed
            | Self::SnapshotAsked
            | Self::ChangeExpected
            | Self::ChangeForced
            | Self::GroupFounded
            | Self::FoundingCameLate
            | Self::DiskForked => Asks::Operable,
            _ => Asks::Nothing,
        }
    }

    /// Whether a system that takes `liberties` never gets there.
    #[must_use]
    pub const fn is_out_of_reach(self, liberties: Liberties) -> bool {
        match self {
            // One write at a time keeps its order and leaves no hole.
            Self::AcksOutOfOrder | Self::AckAboveHoleLost | Self::PersistWindowFull => {
                liberties.waits_for_disk
            }
            // Nobody holds entries of earlier terms without the first one of the leader's own.
            Self::CommitBlockedByPriorTerm => liberties.whole_appends || liberties.hides_progress,
            Self::AppendRefused => liberties.hides_progress,
            _ => false,
        }
    }

    /// Whether it is about requests that clients make of a node itself, or about what the layer above
    /// the node takes no part in: out of reach where there is one.
    #[must_use]
    pub const fn is_below_layer(self) -> bool {
        matches!(
            self,
            Self::ProposalSuperseded
                | Self::ReadFailed
                | Self::MajorityGivenUp
                | Self::AcknowledgedWriteGivenUp
                | Self::OtherEpochHeard
                | Self::OldEpochLed
                | Self::LeaseReadWithoutAll
                | Self::LeaseReadAfterCrash
                | Self::FollowerRead
                | Self::ReadThroughLog
                | Self::StaleReadRefused
                | Self::LocalRead
                | Self::LocalReadNamedIndex
                | Self::ProposalWaited
                | Self::ProposalKept
                | Self::KeptProposalRefused
                | Self::DeadlinePassed
                | Self::ProposalQueueFull
                | Self::ApplyQueueFull
                | Self::ReadQueueFull
                | Self::StoreWasFull
                | Self::DiskForked
        )
    }

    /// Of a thousand runs that could reach it, how many must.
    #[must_use]
    pub const fn per_thousand(self) -> u64 {
        1
    }
}

impl Mark {
    /// See [`Point::needs`].
    #[must_use]
    pub const fn needs(self) -> &'static [Axis] {
        self.point().needs()
    }

    /// See [`Point::needs_all`].
    #[must_use]
    pub const fn needs_all(self) -> &'static [Axis] {
        self.point().needs_all()
    }

    /// See [`Point::voters_min`].
    #[must_use]
    pub const fn voters_min(self) -> u32 {
        self.point().voters_min()
    }

    /// See [`Point::asks`].
    #[must_use]
    pub const fn asks(self) -> Asks {
        self.point().asks()
    }

    /// See [`Point::is_out_of_reach`].
    #[must_use]
    pub const fn is_out_of_reach(self, liberties: Liberties) -> bool {
        self.point().is_out_of_reach(liberties)
    }

    /// See [`Point::is_below_layer`].
    #[must_use]
    pub const fn is_below_layer(self) -> bool {
        self.point().is_below_layer()
    }

    /// See [`Point::per_thousand`].
    #[must_use]
    pub const fn per_thousand(self) -> u64 {
        self.point().per_thousand()
    }
}
