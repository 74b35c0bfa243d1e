//! The checks and error paths of a server, so that the simulator can tell which ones it has provoked.

/// A check that has fired, or an error path that has been taken. Errors that reach a caller or stop the
/// server are typed already, and are listed only if their type does not show the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Defence {
    /// A server closed a connection that did not follow the protocol.
    GarbageReceived,
    /// A server closed a connection whose other side had stopped sending or reading.
    SlowConnection,
    /// A server closed a connection that lacked a valid certificate.
    UnauthenticatedConnection,
    /// A connection was rejected because of an unexpected node, disk, cluster or schema.
    ForeignConnection,
    /// A server had too many connections, or a peer rejected its dial without a greeting.
    ExcessConnection,
    /// A replica rejected a Raft message.
    MessageRejected,
    /// A server rejected an administrative request of an ordinary client.
    RequestForbidden,
    /// A server refused a request whose usual response would have misled the caller.
    RequestRefused,
    /// A server warned that a peer had another frame limit.
    FrameLimitsDiffer,
    /// A server warned that its cluster or group used other settings than its own.
    SettingsIgnored,
    /// A server reported why it could not bootstrap yet.
    BootstrapDelayed,
    /// An empty server did not bootstrap, because a peer already belonged to a cluster.
    BootstrapAbandoned,
    /// A server found its restored backup corrupt, and waited for the data of its peers.
    BackupCorrupt,
    /// A server reported why it had not joined yet.
    JoinDelayed,
    /// A server reported that the cluster knew another disk under its id.
    OtherDiskIsMember,
    /// A server stopped because a recovery had replaced its cluster.
    ClusterReplaced,
    /// A server found its disk nearly full.
    DiskLow,
    /// The scrub found a corrupt snapshot file.
    SnapshotCorrupt,
    /// A server found corrupt entries in a log that it could still use.
    EntriesCorrupt,
    /// The last corrupt entries of a server were replaced, compacted or truncated.
    EntriesRepaired,
    /// A replica asked a peer for its snapshot, because no peer had a copy of its corrupt entries.
    EntriesFromSnapshot,
    /// A replica dropped a corrupt entry that a quorum lacked.
    EntriesDiscarded,
    /// A running server found its data directory deleted.
    DirectoryGone,
    /// A leader could not take the next step of a repair.
    RepairDelayed,
    /// A server could not replace its corrupt replica.
    RepairFailed,
    /// A member reminded a damaged peer of a role that the peer had forgotten.
    RoleForgotten,
    /// A leader's reminder showed that a replica of a named group had been rolled back.
    ReplicaRolledBack,
    /// A host reported the loss of a replica to the catalogue.
    ReplicaLost,
    /// A replica stopped because the catalogue no longer listed it.
    ReplicaGivenUp,
    /// A replica stopped because its host had been removed.
    ReplicaSuspended,
    /// A host deleted a replica because the catalogue told it to.
    ReplicaDoomed,
    /// An empty replica did not join, because its types differed from the group's.
    ReplicaBarred,
    /// A replica ignored a message from another generation of its group.
    OtherGenerationHeard,
    /// A member ignored the claim of a replica that was lost, removed or about to be deleted.
    ClaimIgnored,
    /// A leader handed over, because it was much slower than a majority.
    LeaderSlow,
    /// A server stopped because an older cluster still called it as a member.
    SecondCluster,
}
