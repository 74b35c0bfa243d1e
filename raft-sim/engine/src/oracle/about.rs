//! Maps an observation to the node that it concerns.
//!
//! After an unsafe recovery, the node decides which epoch's oracles check the observation.

use raft_core::NodeId;

use super::Observation;

impl Observation<'_> {
    /// Returns the node that this observation concerns, if any.
    pub(crate) const fn node(&self) -> Option<NodeId> {
        match self {
            Self::Booted { node, .. }
            | Self::Crashed { node, .. }
            | Self::AckedWritesLost { node, .. }
            | Self::View { node, .. }
            | Self::Log { node, .. }
            | Self::PersistHanded { node, .. }
            | Self::PersistDurable { node, .. }
            | Self::Sent { node, .. }
            | Self::LateDelivery { node, .. }
            | Self::Delivered { node, .. }
            | Self::ApplyHanded { node, .. }
            | Self::Applied { node, .. }
            | Self::Based { node, .. }
            | Self::SnapshotCaptured { node, .. }
            | Self::InstallHanded { node, .. }
            | Self::Installed { node, .. }
            | Self::ReadEntries { node, .. }
            | Self::RoleChanged { node, .. }
            | Self::OpAccepted { node, .. }
            | Self::OpDeclined { node, .. }
            | Self::LeaseRead { node, .. }
            | Self::ReadReady { node, .. }
            | Self::ReadFailed { node, .. }
            | Self::ContractBroken { node, .. }
            | Self::ShadowAgreed { node, .. }
            | Self::ShadowDiffered { node, .. }
            | Self::Stopped { node, .. }
            | Self::DiskLost { node }
            | Self::DiskEmptied { node }
            | Self::Final { node, .. } => Some(*node),
            Self::ConfigurationWritten { .. }
            | Self::OpInvoked { .. }
            | Self::OpApplied { .. }
            | Self::OpReturned { .. }
            | Self::OpRefused { .. }
            | Self::OpUnknown { .. }
            | Self::CasFailed { .. }
            | Self::Operated { .. }
            | Self::Founded { .. }
            | Self::Recovered { .. }
            | Self::Judged { .. }
            | Self::Met { .. }
            | Self::PhaseEnded { .. } => None,
        }
    }
}
