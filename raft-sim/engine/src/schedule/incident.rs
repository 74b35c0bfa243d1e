//! The faults and operator actions that only the system `runtime` has.

use serde::{Deserialize, Serialize};

use super::plan::AxisId;

/// Something that happens around a server or client of `raft-runtime`.
///
/// Details, such as the affected connections, client or file, derive from the run key and the id of
/// the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Incident {
    /// Some or all connections of the node are reset.
    Reset,
    /// Some or all connections of the node never deliver anything again, and neither side is
    /// notified.
    Silence,
    /// Some or all connections of the node end, and only one side is notified.
    HalfOpen,
    /// The node's links have little bandwidth for a while.
    Throttle,
    /// A client process is killed, loses power or shuts down.
    KillClient,
    /// A client process can reach no server for a while.
    IsolateClient,
    /// The node is shut down gracefully and started again.
    Restart,
    /// The node is shut down gracefully and started again at another address.
    Move,
    /// An operator takes a backup.
    Backup,
    /// All processes and disks are lost, and an operator restores the last backup, if there is one.
    Restore,
    /// An operator asks the cluster to raise its application version.
    RaiseVersion,
    /// A file of the node is corrupted, whether or not the node is running.
    Corrupt,
    /// The node is shut down gracefully, and one of its files is corrupted before it starts again.
    CorruptStopped,
    /// The node's data directory is copied, and the copy is put back a while later.
    RollBack,
    /// The node is started on an empty directory with its usual command line.
    LoseVolume,
    /// An operator compares the replicas.
    Compare,
    /// The query of the next read panics on every state machine.
    FailQuery,
    /// The next attempt of a state machine to write its state fails.
    FailCapture,
    /// Another program connects to the node, and sends garbage, an HTTP request or nothing.
    StrayConnection,
    /// The node is restarted with the addresses of two peers swapped.
    SwapAddresses,
    /// The node is restarted with twice the frame limit of the others, or with theirs again.
    ChangeFrameLimit,
    /// The data directory of the running node is deleted.
    DeleteDirectory,
    /// A client starts a write and a watch, and it or its leader then hears nothing from the servers.
    LoseReplies,
    /// The node runs with the certificate of another node for a while.
    WrongCertificate,
    /// The node runs with room for only one client for a while.
    LimitClients,
    /// A client without the right to administer the cluster asks for a membership change.
    ForbiddenRequest,
    /// The payloads of different entries are corrupted on a majority of the voters, most of which are then
    /// restarted.
    CorruptEntries,
    /// A client starts more writes at once than most appends can carry.
    LongBatch,
}

impl Incident {
    /// Returns the kind of fault under which this incident is enabled and counted.
    #[must_use]
    pub const fn axis(self) -> AxisId {
        match self {
            Self::Reset
            | Self::Silence
            | Self::HalfOpen
            | Self::Throttle
            | Self::StrayConnection => AxisId::Connections,
            Self::KillClient
            | Self::IsolateClient
            | Self::FailQuery
            | Self::FailCapture
            | Self::LoseReplies
            | Self::LongBatch
            | Self::ForbiddenRequest => AxisId::ClientFaults,
            Self::Restart
            | Self::Move
            | Self::Backup
            | Self::Restore
            | Self::RaiseVersion
            | Self::Compare
            | Self::SwapAddresses
            | Self::WrongCertificate
            | Self::LimitClients
            | Self::ChangeFrameLimit => AxisId::Operations,
            Self::Corrupt
            | Self::CorruptStopped
            | Self::CorruptEntries
            | Self::RollBack
            | Self::LoseVolume
            | Self::DeleteDirectory => AxisId::Corruption,
        }
    }
}
