//! The coverage points that only the system `runtime` has.

use super::Point;
use crate::schedule::plan::AxisId;

impl Point {
    #[doc(hidden)]
    pub const fn is_of_runtime(self) -> bool {
        self as usize >= Self::DamageAtStart as usize
    }

    pub(super) const fn needs_named_groups(self) -> bool {
        matches!(
            self,
            Self::GroupOpened
                | Self::ReplicaRolledBack
                | Self::ReplicaLost
                | Self::ReplicaGivenUp
                | Self::ReplicaSuspended
                | Self::ReplicaDoomed
                | Self::ReplicaBarred
                | Self::OtherGenerationHeard
                | Self::ClaimIgnored
                | Self::CatalogueAsked
                | Self::CatalogueRead
                | Self::ReplicaStarted
                | Self::ReplicaDelayed
                | Self::ReplicaRemovedEarly
                | Self::ReplicaStopped
        )
    }

    /// Returns the kind of fault that this point of the runtime needs, if it needs a certain one.
    pub(super) const fn runtime_axis(self) -> Option<AxisId> {
        match self {
            Self::DamageAtStart
            | Self::DamageWhileRunning
            | Self::RollbackNoticed
            | Self::FilesSetAside
            | Self::RepairCompleted
            | Self::StoppedForDamage
            | Self::StartedOnEmptyVolume
            | Self::RequestRefused
            | Self::BackupCorrupt
            | Self::SnapshotCorrupt
            | Self::EntriesCorrupt
            | Self::EntriesRepaired
            | Self::MajorityCorrupt
            | Self::EntriesFromSnapshot
            | Self::EntriesDiscarded
            | Self::DirectoryGone
            | Self::RepairDelayed
            | Self::RepairFailed
            | Self::RoleForgotten
            | Self::DamageFound
            | Self::RoleLearned
            | Self::RemovedDuringRepair
            | Self::RoleRegained
            | Self::PeerDamaged
            | Self::RebuildAllowed
            | Self::PeerRepaired
            | Self::ReplicaRolledBack => Some(AxisId::Corruption),
            Self::StoppedForDiskError | Self::CallOutOfSpace | Self::DiskLow => {
                Some(AxisId::StorePressure)
            }
            Self::StoppedForSkip | Self::CallSkipped => Some(AxisId::Poison),
            Self::BatchBegun => Some(AxisId::ClientFaults),
            Self::BatchCut => Some(AxisId::Crash),
            Self::CallNeedsVersion => Some(AxisId::MixedVersions),
            Self::GarbageReceived | Self::SlowConnection => Some(AxisId::Connections),
            _ => None,
        }
    }
}
