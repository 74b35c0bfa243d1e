//! Counts the defences of the servers as coverage points.

use raft_runtime::engine::Defence;

use super::World;
use crate::{oracle::coverage::Point, runtime::Application};

const fn point_of(defence: Defence) -> Point {
    match defence {
        Defence::GarbageReceived => Point::GarbageReceived,
        Defence::SlowConnection => Point::SlowConnection,
        Defence::UnauthenticatedConnection => Point::UnauthenticatedConnection,
        Defence::ForeignConnection => Point::ForeignConnection,
        Defence::ExcessConnection => Point::ExcessConnection,
        Defence::MessageRejected => Point::MessageRejected,
        Defence::RequestForbidden => Point::RequestForbidden,
        Defence::RequestRefused => Point::RequestRefused,
        Defence::FrameLimitsDiffer => Point::FrameLimitsDiffer,
        Defence::SettingsIgnored => Point::SettingsIgnored,
        Defence::BootstrapDelayed => Point::BootstrapDelayed,
        Defence::BootstrapAbandoned => Point::BootstrapAbandoned,
        Defence::BackupCorrupt => Point::BackupCorrupt,
        Defence::JoinDelayed => Point::JoinDelayed,
        Defence::OtherDiskIsMember => Point::OtherDiskIsMember,
        Defence::ClusterReplaced => Point::ClusterReplaced,
        Defence::LeaderSlow => Point::LeaderSlow,
        Defence::SecondCluster => Point::SecondCluster,
        Defence::DiskLow => Point::DiskLow,
        Defence::SnapshotCorrupt => Point::SnapshotCorrupt,
        Defence::EntriesCorrupt => Point::EntriesCorrupt,
        Defence::EntriesRepaired => Point::EntriesRepaired,
        Defence::EntriesFromSnapshot => Point::EntriesFromSnapshot,
        Defence::EntriesDiscarded => Point::EntriesDiscarded,
        Defence::DirectoryGone => Point::DirectoryGone,
        Defence::RepairDelayed => Point::RepairDelayed,
        Defence::RepairFailed => Point::RepairFailed,
        Defence::RoleForgotten => Point::RoleForgotten,
        Defence::ReplicaRolledBack => Point::ReplicaRolledBack,
        Defence::ReplicaLost => Point::ReplicaLost,
        Defence::ReplicaGivenUp => Point::ReplicaGivenUp,
        Defence::ReplicaSuspended => Point::ReplicaSuspended,
        Defence::ReplicaDoomed => Point::ReplicaDoomed,
        Defence::ReplicaBarred => Point::ReplicaBarred,
        Defence::OtherGenerationHeard => Point::OtherGenerationHeard,
        Defence::ClaimIgnored => Point::ClaimIgnored,
    }
}

impl<A: Application> World<'_, A> {
    pub(super) fn count_defences(&mut self, host: usize) {
        while let Some(process) = &mut self.hosts[host].process
            && let Some(defence) = process.engine.take_defence()
        {
            self.count(point_of(defence));
            match defence {
                Defence::EntriesCorrupt => self.on_corrupt_entries_noticed(host),
                Defence::EntriesRepaired => self.servers[host].awaits_entries = false,
                _ => {}
            }
        }
    }
}
