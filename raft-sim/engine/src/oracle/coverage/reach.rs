//! The faults, cluster size and guarantees that a run needs in order to reach each coverage point.

use super::Point;
use crate::{process::Liberties, schedule::plan::AxisId};

use AxisId::{
    Admission, Clog, ClusterPowerLoss, ConditionalChanges, Crash, Delay, Disable, DiskLatency,
    DiskReorder, Duplicate, Founding, Hold, Leadership, Loss, Membership, MixedVersions, Partition,
    Pause, Poison, PowerLoss, Recovery, Replace, SlowNode, SnapshotPolicy, Snapshots,
    StorePressure, Unreachable,
};

/// The kinds of fault that prevent nodes from communicating.
const DISCONNECTS: &[AxisId] = &[Partition, Loss, Delay, Clog, Pause];
/// The kinds of fault that can depose a leader.
const DEPOSES: &[AxisId] =
    &[Partition, Loss, Delay, Clog, Pause, Crash, PowerLoss, ClusterPowerLoss];
/// The kinds of fault that restart nodes.
const RESTARTS: &[AxisId] = &[Crash, PowerLoss, ClusterPowerLoss];
/// The kinds of fault that cause power losses.
const CUTS_POWER: &[AxisId] = &[PowerLoss, ClusterPowerLoss];
/// The kinds of fault that slow down disks.
const SLOWS_DISKS: &[AxisId] = &[DiskLatency, SlowNode];

/// A capability of the implementation, or a feature of the run, without which a coverage point is
/// unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asks {
    /// The point needs none of these capabilities and features.
    Nothing,
    /// The implementation must have Pre-Vote and check-quorum.
    PartialPartitionProgress,
    /// The implementation must declare and enforce limits on its queues.
    Bounded,
    /// The implementation must evict old entries from memory and read them back from disk.
    ReadsLogBack,
    /// The implementation's leaders must be able to commit without waiting for their own disk.
    CommitsAheadOfDisk,
    /// The implementation must support operator requests.
    Operable,
    /// The nodes must run the state machine layer (`rsm`).
    Layer,
    /// The run must limit the size of the log in bytes, which only some runs do.
    LogBytes,
    /// The run must transfer snapshots in chunks, which only some runs do.
    Chunks,
}

impl Point {
    /// Returns whether the recorded steps of a node inside a server can show this point.
    pub(super) const fn shows_in_servers(self) -> bool {
        matches!(
            self,
            Self::VoteSplit
                | Self::ThreeCandidates
                | Self::PreVoteRefused
                | Self::CheckQuorumStepdown
                | Self::TwoLeaders
                | Self::MinorityLeaderFenced
                | Self::LeaderWithoutCommit
                | Self::LeaderDeposedWithTail
                | Self::LeaderCrashed
                | Self::FollowerTruncated
                | Self::DurableTailTruncated
                | Self::AppendRefused
                | Self::CommitBlockedByPriorTerm
                | Self::CommitAheadOfDisk
                | Self::PowerLossLostWrites
                | Self::RestartWithTail
                | Self::AllNodesDown
                | Self::QuorumLostAndRegained
                | Self::ApplyReplayed
                | Self::EntriesRead
                | Self::SnapshotInstalled
                | Self::VotersChanged
                | Self::JointEntered
                | Self::TransferAsked
                | Self::LeadershipHandedOver
        )
    }

    /// Returns the fault axes of which a run must enable *at least one* for this point to be expected.
    /// An empty list imposes no such condition.
    #[must_use]
    pub const fn needs(self) -> &'static [AxisId] {
        match self {
            Self::CasFailed
            | Self::SessionOpened
            | Self::FollowerRead
            | Self::ReadThroughLog
            | Self::LocalRead
            | Self::LocalReadNamedIndex => &[],
            Self::StaleReadRefused => DISCONNECTS,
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
            | Self::MinorityLeaderFenced => DISCONNECTS,
            Self::LeaderCrashed
            | Self::CrashBetweenPersistAndSend
            | Self::RestartWithTail
            | Self::QuorumLostAndRegained
            | Self::ApplyReplayed
            | Self::EntriesRead => RESTARTS,
            Self::CommitAheadOfDisk | Self::PersistWindowFull => SLOWS_DISKS,
            Self::ReadWaitedForApply => &[SlowNode, Partition, Crash, PowerLoss],
            Self::AcksOutOfOrder => &[DiskReorder],
            Self::PowerLossLostWrites => CUTS_POWER,
            Self::AckAboveHoleLost => &[PowerLoss],
            Self::AllNodesDown => &[ClusterPowerLoss],
            Self::DuplicateCrossedTerms => &[Duplicate],
            Self::MessageOutlivedSender => &[Hold, Crash, PowerLoss, ClusterPowerLoss],
            _ => &[],
        }
    }

    /// Returns the kinds of fault that must *all* be enabled for a run to reach this coverage
    /// point, in addition to one of [`Point::needs`].
    #[must_use]
    pub const fn needs_all(self) -> &'static [AxisId] {
        match self {
            Self::AckAboveHoleLost => &[DiskReorder],
            Self::UnknownEntryStopped => &[Poison],
            Self::OutOfServiceAfterRestart => &[Disable],
            Self::LeaseReadAfterCrash | Self::LeaseReadWithoutAll => &[Leadership],
            _ => &[],
        }
    }

    /// Returns the minimum number of voters with which a run is expected to reach this point. It is
    /// ignored for the points that only the runtime has.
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

    /// Returns the capability or feature that is required to reach this point.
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

    /// Returns whether this coverage point is unreachable for a Raft implementation with the legal
    /// but unusual behaviours in `liberties`.
    #[must_use]
    pub const fn is_out_of_reach(self, liberties: Liberties) -> bool {
        match self {
            // Tasks need not overlap their writes, and state no limit for them.
            Self::AcksOutOfOrder | Self::AckAboveHoleLost | Self::PersistWindowFull
                if liberties.runs_tasks =>
            {
                true
            }
            // With only one write in flight at a time, writes cannot be reordered and leave no
            // gaps.
            Self::AcksOutOfOrder | Self::AckAboveHoleLost | Self::PersistWindowFull => {
                liberties.waits_for_disk
            }
            // With whole appends, no follower gets entries of earlier terms without the leader's
            // first own entry. With hidden progress, the state cannot be observed.
            Self::CommitBlockedByPriorTerm => liberties.whole_appends || liberties.hides_progress,
            Self::AppendRefused => liberties.hides_progress,
            Self::VoteSplit => liberties.ballots,
            Self::DuplicateCrossedTerms | Self::MessageOutlivedSender => liberties.ordered_links,
            // Tasks may report every lost proposal as unknown.
            Self::ProposalSuperseded => liberties.runs_tasks,
            _ => false,
        }
    }

    /// Returns how many of every thousand runs that can reach this point must reach it.
    #[must_use]
    pub const fn per_thousand(self) -> u64 {
        // Some profiles of the runtime lack the incidents that these points need.
        if self.is_of_runtime() { 0 } else { 1 }
    }
}
