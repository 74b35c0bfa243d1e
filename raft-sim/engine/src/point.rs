//! The list of coverage points. Schedules and traces name them, so it is below the oracles that count them.

macro_rules! points {
    ($($(#[$doc:meta])* $variant:ident => $name:literal,)+) => {
        /// A coverage point: a state that some bug needs, and that a fuzz campaign should reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        #[non_exhaustive]
        pub enum Point { $($(#[$doc])* #[serde(rename = $name)] $variant,)+ }

        impl Point {
            /// Every coverage point, in the order in which their counts are reported.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Returns the name of this point in reports and traces.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }
        }
    };
}

points! {
    /// Two candidates split the votes of a term, and no node won it before the next term began.
    VoteSplit => "vote-split",
    /// Three or more nodes were candidates at the same time.
    ThreeCandidates => "three-candidates-at-once",
    /// A pre-candidate became a follower again, because its pre-vote failed or a leader contacted
    /// it.
    PreVoteRefused => "pre-vote-refused",
    /// A leader stepped down within its term, as check-quorum requires when no quorum responds.
    CheckQuorumStepdown => "check-quorum-stepdown",
    /// Two nodes were leaders of different terms at the same time.
    TwoLeaders => "two-leaders-in-different-terms",
    /// A leader stepped down after a later term already had a leader.
    MinorityLeaderFenced => "minority-leader-fenced",
    /// A leader stepped down before it had committed an entry of its own term.
    LeaderWithoutCommit => "leader-without-commit",
    /// A leader stepped down with uncommitted entries in its log.
    LeaderDeposedWithTail => "leader-deposed-with-uncommitted-tail",
    /// A leader crashed.
    LeaderCrashed => "leader-crashed",
    /// A node truncated its log.
    FollowerTruncated => "follower-truncated",
    /// A node truncated log entries that were already durable.
    DurableTailTruncated => "durable-tail-truncated",
    /// A leader decreased a peer's next index, as it does after a rejected append.
    AppendRefused => "append-refused",
    /// A majority had an entry of an earlier term, but the leader could not commit it before an
    /// entry of its own term.
    CommitBlockedByPriorTerm => "commit-blocked-by-prior-term",
    /// A leader committed an entry that was not yet durable on its own disk.
    CommitAheadOfDisk => "commit-ahead-of-leaders-disk",
    /// Disk writes completed out of order.
    AcksOutOfOrder => "acks-out-of-order",
    /// A node reached its limit of pending writes.
    PersistWindowFull => "persist-window-full",
    /// A node crashed after a write became durable and before it could send the messages that
    /// depend on that write.
    CrashBetweenPersistAndSend => "crash-between-persist-and-send",
    /// A power loss discarded pending writes.
    PowerLossLostWrites => "power-loss-lost-writes",
    /// A power loss discarded a write that had been acknowledged while an earlier write was still
    /// incomplete.
    AckAboveHoleLost => "acknowledged-write-above-hole-lost",
    /// A node restarted with uncommitted entries in its log.
    RestartWithTail => "restart-with-uncommitted-tail",
    /// All initial voters were down at the same time.
    AllNodesDown => "all-nodes-down",
    /// Fewer than a quorum of voters were running, and later a quorum was running again.
    QuorumLostAndRegained => "quorum-lost-and-regained",
    /// A node applied an entry again after a restart.
    ApplyReplayed => "apply-replayed-after-restart",
    /// A node read log entries back from its disk.
    EntriesRead => "entries-read-for-catch-up",
    /// A duplicated message arrived after its receiver had moved to a later term.
    DuplicateCrossedTerms => "duplicate-crossed-terms",
    /// A message arrived after its sender had crashed.
    MessageOutlivedSender => "message-outlived-its-sender",
    /// A write whose outcome was unknown to its client took effect.
    UnknownYetApplied => "op-unknown-yet-applied",
    /// A write whose outcome was unknown to its client never took effect.
    UnknownNeverApplied => "op-unknown-never-applied",
    /// An accepted proposal was definitely replaced by another entry.
    ProposalSuperseded => "proposal-superseded",
    /// A node accepted a read while it had committed entries that were not yet applied.
    ReadWaitedForApply => "read-waited-for-apply",
    /// A node failed a read that it had accepted.
    ReadFailed => "read-failed-on-stepdown",
    /// A compare-and-set found a value other than the expected one.
    CasFailed => "cas-failed",
    /// A node installed a snapshot from another node in its state machine.
    SnapshotInstalled => "snapshot-installed",
    /// A leader changed the set of voters.
    VotersChanged => "voters-changed",
    /// A leader entered a joint configuration.
    JointEntered => "joint-entered",
    /// A node was restarted with a newer protocol version.
    NodeUpgraded => "node-upgraded",
    /// A node was restarted with an older protocol version.
    NodeDowngraded => "node-downgraded",
    /// A node used an older wire version than its own for a peer that supports no newer one.
    VersionsMixed => "versions-mixed",
    /// A message was not sent because the negotiated wire version cannot represent it.
    MessageNotInVersion => "message-not-in-version",
    /// A node switched to the newest wire version for a peer after all nodes had been upgraded.
    LevelRaised => "level-raised",
    /// A node disabled itself because of an entry that its protocol version does not support.
    UnknownEntryStopped => "unknown-entry-stopped-a-node",
    /// A state machine failed on a command.
    MachineFailed => "machine-failed",
    /// A node skipped an entry that the group had agreed to skip.
    EntrySkipped => "entry-skipped",
    /// A node that had lost its disk became a voter again with a new incarnation.
    DiskReplaced => "lost-disk-replaced",
    /// An operator performed an unsafe recovery after the loss of a majority.
    MajorityGivenUp => "majority-given-up",
    /// An unsafe recovery lost a write that had been acknowledged to its client.
    AcknowledgedWriteGivenUp => "acknowledged-write-given-up",
    /// A node received a message from the other side of an unsafe recovery (a forced restart after
    /// the loss of a majority): from the old cluster in the recovered one, or the reverse.
    OtherEpochHeard => "other-epoch-heard",
    /// The nodes that an unsafe recovery left behind elected a leader of their own.
    OldEpochLed => "old-epoch-led",
    /// A leader served a lease read while some voter was not bound by a promise to elect no other
    /// leader.
    LeaseReadWithoutAll => "lease-read-without-all-voters",
    /// A leader served a lease read while a voter was down and not bound by a promise to elect no
    /// other leader.
    LeaseReadAfterCrash => "lease-read-with-a-voter-down",
    /// A follower served a read whose index its leader had confirmed.
    FollowerRead => "follower-read-confirmed",
    /// A read was served through the log.
    ReadThroughLog => "read-through-the-log",
    /// A local read was served.
    LocalRead => "local-read-answered",
    /// A local read was rejected because the node's state was staler than the client allowed.
    StaleReadRefused => "stale-local-read-refused",
    /// A local read with a minimum index was served.
    LocalReadNamedIndex => "local-read-named-an-index",
    /// A leader sent `TimeoutNow` to transfer leadership.
    TransferAsked => "transfer-asked",
    /// A node became leader through a leadership transfer.
    LeadershipHandedOver => "leadership-handed-over",
    /// A leadership transfer replaced one that was in progress.
    TransferReplaced => "transfer-replaced",
    /// A leadership transfer was cancelled.
    TransferCancelled => "transfer-cancelled",
    /// A node campaigned in a term that an operator specified.
    CampaignNamedTerm => "campaign-in-a-named-term",
    /// A leader stepped down at an operator's request.
    SteppedDown => "stepped-down-on-request",
    /// A node forgot its leader at an operator's request.
    LeaderForgotten => "leader-forgotten",
    /// An operator made a node ineligible to lead, or gave it priority 0.
    MayNotCampaign => "told-not-to-campaign",
    /// Leases were enabled or disabled while the group was running.
    LeaseSwitched => "leases-switched",
    /// A deferred proposal was appended to the log.
    ProposalWaited => "proposal-appended-after-a-wait",
    /// A candidate buffered a proposal until its election was decided.
    ProposalKept => "proposal-kept-by-a-candidate",
    /// A buffered proposal was rejected because the candidate lost its election.
    KeptProposalRefused => "kept-proposal-refused",
    /// A proposal was rejected because its deadline had passed.
    DeadlinePassed => "proposal-deadline-passed",
    /// A proposal was rejected because the node had reached its limit of pending or deferred
    /// proposals.
    ProposalQueueFull => "proposal-queue-full",
    /// A request was rejected because the state machine was too far behind.
    ApplyQueueFull => "apply-queue-full",
    /// A read was rejected because the node had reached its limit of pending reads.
    ReadQueueFull => "read-queue-full",
    /// A write was rejected because the store was full.
    StoreWasFull => "write-refused-by-full-store",
    /// A driver correctly reported a peer as unreachable to a leader.
    UnreachableInTruth => "unreachable-peer-reported",
    /// A driver wrongly reported a reachable peer as unreachable to a leader.
    UnreachableInError => "reachable-peer-reported-unreachable",
    /// An operator disabled a node.
    TakenOutOfService => "taken-out-of-service",
    /// A node that an operator had disabled stayed disabled after a restart.
    OutOfServiceAfterRestart => "out-of-service-after-restart",
    /// An operator re-enabled a node.
    PutBackIntoService => "put-back-into-service",
    /// An operator shut a node down.
    ShutDown => "shut-down-on-request",
    /// A disk write failed and its node halted.
    WriteFailed => "write-failed",
    /// A node accepted an operator's request to take a snapshot.
    SnapshotAsked => "snapshot-asked-for",
    /// A membership change with a correct precondition started.
    ChangeExpected => "change-with-expectation",
    /// A forced membership change started.
    ChangeForced => "change-forced",
    /// An operator bootstrapped the group on an empty disk.
    GroupFounded => "group-founded",
    /// An operator tried to bootstrap a node that had already joined the group.
    FoundingCameLate => "founding-came-late",
    /// A copy of a disk was forked into a group of its own.
    DiskForked => "disk-forked",
    /// A node whose log has byte limits took a snapshot.
    LogLimitedByBytes => "log-limited-by-bytes",
    /// A node took a snapshot because of its log's size in bytes, before the entry count required
    /// one.
    SnapshotForBytes => "snapshot-taken-for-bytes",
    /// A byte limit made a node retain fewer entries before its snapshot than its entry limit
    /// allows.
    LogCutForBytes => "log-cut-for-bytes",
    /// A byte limit made a leader retain fewer entries for a lagging member than its entry limit
    /// allows.
    LeftBehindForBytes => "member-left-behind-for-bytes",
    /// A node received a snapshot in chunks.
    SnapshotInChunks => "snapshot-in-chunks",
    /// A chunked snapshot transfer resumed from its previous offset after the receiver restarted.
    SnapshotResumed => "snapshot-resumed-after-restart",
    /// A client opened a session.
    SessionOpened => "session-opened",
    /// A client retried a write that had already been applied, and received the cached reply.
    WriteReplayed => "write-replayed",
    /// A session expired while one of its writes was in flight.
    SessionExpiredInFlight => "session-expired-with-write-in-flight",
    /// A watch fired because the session that owned the watched key ended.
    OwnersWatchFired => "watch-fired-by-end-of-owner",
    /// A leader lost leadership while it held armed watches.
    LeaderChangedWithWatches => "leader-changed-with-armed-watches",
    /// A node installed a snapshot that contained live sessions.
    SnapshotWithSessions => "snapshot-with-sessions",
    /// A node learned of changed session limits from a snapshot.
    LimitsBySnapshot => "limits-by-snapshot",
    /// A client was notified that the group had skipped its command.
    SkipTold => "skipped-command-told",
    // The remaining points are those of the system `runtime`.
    /// A server found its data directory corrupt when it started.
    DamageAtStart => "damage-at-start",
    /// A running server found a corrupt file.
    DamageWhileRunning => "damage-while-running",
    /// A leader's reminder stopped a server whose directory had been rolled back.
    RollbackNoticed => "rollback-noticed",
    /// A damaged server set its files aside, because the others had a quorum.
    FilesSetAside => "files-set-aside",
    /// A server that had been damaged could vote again.
    RepairCompleted => "repair-completed",
    /// A damaged server stopped, because no repair was possible.
    StoppedForDamage => "stopped-for-damage",
    /// A server stopped after an error of its disk.
    StoppedForDiskError => "stopped-for-disk-error",
    /// A server whose state machine had failed stopped, in order to be started again.
    StoppedForSkip => "stopped-for-skip",
    /// A member was started on an empty directory with its usual command line.
    StartedOnEmptyVolume => "started-on-empty-volume",
    /// A comparison covered all replicas.
    ReplicasCompared => "replicas-compared",
    /// A call ended with an unknown outcome.
    CallUnknown => "call-unknown",
    /// A call timed out without any effect.
    CallTimedOut => "call-timed-out",
    /// A call reached no server.
    CallUnreachable => "call-unreachable",
    /// A write was applied, but its reply was no longer cached.
    CallReplyLost => "call-reply-lost",
    /// A call failed because its session had ended.
    CallSessionEnded => "call-session-ended",
    /// The state machine layer refused a committed request.
    CallRefused => "call-refused",
    /// A write failed because the cluster skipped its command.
    CallSkipped => "call-skipped",
    /// A server declined an administrative request.
    CallDeclined => "call-declined",
    /// A request or its result exceeded the size limit.
    CallTooLarge => "call-too-large",
    /// A leader rejected a write because its disk was nearly full.
    CallOutOfSpace => "call-out-of-space",
    /// A command needed a higher application version.
    CallNeedsVersion => "call-needs-version",
    /// The application's code failed, for example in a query, and the caller got an error.
    CallQueryFailed => "call-query-failed",
    /// A leader rejected a membership change.
    CallChangeRejected => "call-change-rejected",
    /// The operator restarted a process with current addresses, because all members had moved away from
    /// those that it knew.
    HelpNewAddresses => "help-new-addresses",
    /// The operator removed a member whose disk was lost, which no server can tell from an outage.
    HelpRemoveDisk => "help-remove-disk",
    /// The operator forced the removal of a member whose disk was lost, because an error had reported
    /// that a named group needs that.
    HelpForceRemoval => "help-force-removal",
    /// The operator replaced the disk of a server that had stopped as beyond repair.
    HelpReplaceDisk => "help-replace-disk",
    /// The operator restarted a server, because the simulator had made its state machine fail.
    HelpRestartMachine => "help-restart-machine",
    /// The operator had a command skipped, because every state machine failed on it.
    HelpSkipCommand => "help-skip-command",
    /// The operator left a joint configuration that it had entered with `explicit_leave`.
    HelpLeaveJoint => "help-leave-joint",
    /// The operator lifted its own limit on sessions, which was too low for the clients.
    HelpAllowSessions => "help-allow-sessions",
    /// The faults destroyed the disks of a quorum, so the run ended without a verdict on liveness.
    LostQuorum => "lost-quorum",
    /// A rolled-back server took part in the protocol before any leader could remind it, so the run ended.
    LostInRollback => "lost-in-rollback",
    /// The faults destroyed the replicas of a quorum of a named group, so the operator deleted it.
    LostGroup => "lost-group",
    /// A server closed a connection that did not follow the protocol.
    GarbageReceived => "garbage-received",
    /// A server closed a connection whose other side had stopped sending or reading.
    SlowConnection => "slow-connection",
    /// A server closed a connection that lacked a valid certificate.
    UnauthenticatedConnection => "unauthenticated-connection",
    /// A server closed a connection with an unexpected node, disk or cluster.
    ForeignConnection => "foreign-connection",
    /// A server rejected a connection because it had too many.
    ExcessConnection => "excess-connection",
    /// A replica rejected a Raft message.
    MessageRejected => "message-rejected",
    /// A server rejected an administrative request of an ordinary client.
    RequestForbidden => "request-forbidden",
    /// A server refused a request whose usual response would have misled the caller.
    RequestRefused => "request-refused",
    /// A server warned that a peer had another frame limit.
    FrameLimitsDiffer => "frame-limits-differ",
    /// A server warned that its cluster or group used other settings than its own.
    SettingsIgnored => "settings-ignored",
    /// A server reported why it could not bootstrap yet.
    BootstrapDelayed => "bootstrap-delayed",
    /// An empty server did not bootstrap, because a peer already belonged to a cluster.
    BootstrapAbandoned => "bootstrap-abandoned",
    /// A server found its restored backup corrupt, and waited for the data of its peers.
    BackupCorrupt => "backup-corrupt",
    /// A server reported why it had not joined yet.
    JoinDelayed => "join-delayed",
    /// A server reported that the cluster knew another disk under its id.
    OtherDiskIsMember => "other-disk-is-member",
    /// A server stopped because a recovery had replaced its cluster.
    ClusterReplaced => "cluster-replaced",
    /// A server found its disk nearly full.
    DiskLow => "disk-low",
    /// The scrub found a corrupt snapshot file.
    SnapshotCorrupt => "snapshot-corrupt",
    /// A server found corrupt entries in a log that it could still use.
    EntriesCorrupt => "entries-corrupt",
    /// The last corrupt entries of a server were replaced, compacted or truncated.
    EntriesRepaired => "entries-repaired",
    /// Different entries were corrupted on a majority of the voters at the same time.
    MajorityCorrupt => "majority-corrupt",
    /// A replica asked a peer for its snapshot, because no peer had a copy of its corrupt entries.
    EntriesFromSnapshot => "entries-from-snapshot",
    /// A replica dropped a corrupt entry that a quorum lacked.
    EntriesDiscarded => "entries-discarded",
    /// A running server found its data directory deleted.
    DirectoryGone => "directory-gone",
    /// A leader could not take the next step of a repair.
    RepairDelayed => "repair-delayed",
    /// A server could not replace its corrupt replica.
    RepairFailed => "repair-failed",
    /// A member reminded a damaged peer of a role that the peer had forgotten.
    RoleForgotten => "role-forgotten",
    /// A leader's reminder showed that a replica of a named group had been rolled back.
    ReplicaRolledBack => "replica-rolled-back",
    /// A host reported the loss of a replica to the catalogue.
    ReplicaLost => "replica-lost",
    /// A replica stopped because the catalogue no longer listed it.
    ReplicaGivenUp => "replica-given-up",
    /// A replica stopped because its host had been removed.
    ReplicaSuspended => "replica-suspended",
    /// A host deleted a replica because the catalogue told it to.
    ReplicaDoomed => "replica-doomed",
    /// An empty replica did not join, because its types differed from the group's.
    ReplicaBarred => "replica-barred",
    /// A replica ignored a message from another generation of its group.
    OtherGenerationHeard => "other-generation-heard",
    /// A member ignored the claim of a replica that was lost or about to be deleted.
    ClaimIgnored => "claim-ignored",
    /// A leader handed over, because it was much slower than a majority.
    LeaderSlow => "leader-slow",
    /// A server stopped because an older cluster still called it as a member.
    SecondCluster => "second-cluster",
    /// A replica of a named group was started.
    GroupOpened => "group-opened",
    /// A state machine failed to write its state.
    CaptureFailed => "capture-failed",
    /// The operator deleted a named group that the catalogue still listed after the deletion of its
    /// replicas, because one of its hosts had been asked to leave the cluster.
    HelpDeleteGroup => "help-delete-group",
    /// The operator deleted a replica that did not open, or an empty one that was left of a deleted group.
    HelpDeleteReplica => "help-delete-replica",
    /// The operator removed a host from a named group again, because its replica had joined once more.
    HelpRepeatRemoval => "help-repeat-removal",
    /// The operator added a learner to a named group again, because the deletion of its replica had given
    /// up its role.
    HelpAddLearner => "help-add-learner",
    /// A state machine applied the first command of a long batch.
    BatchBegun => "long-batch-begun",
    /// One leader committed the first commands of a batch, and a later leader the others.
    BatchCut => "batch-cut-by-leader-change",
    /// A server warned that its limit on entries exceeded what a frame can carry.
    EntryLimitIgnored => "entry-limit-ignored",
    /// A server stopped recording, because its log had corrupt entries.
    RecordingSuspended => "recording-suspended",
    /// A server created a cluster, by itself or for an operator.
    ClusterCreated => "cluster-created",
    /// An empty server found a cluster, and began to join it.
    JoinBegun => "join-begun",
    /// A server with data was told to join.
    JoinUnneeded => "join-unneeded",
    /// A restarted server continued to join.
    JoinResumed => "join-resumed",
    /// A joining server learned that it was a learner.
    JoinedAsLearner => "joined-as-learner",
    /// A joining server learned that it was a voter.
    JoinedAsVoter => "joined-as-voter",
    /// A server that had been removed while it was down asked to be added again.
    ReturnBegun => "return-begun",
    /// A server began a graceful shutdown.
    RetirementBegun => "retirement-begun",
    /// A server stopped with an error.
    StoppedWithError => "stopped-with-error",
    /// A leader proposed the timeouts with which all voters were configured.
    TimeoutsAdopted => "timeouts-adopted",
    /// A server warned that its command line listed servers that were not members.
    PeersIgnored => "peers-ignored",
    /// A server completed its handshake with a peer.
    PeerConnected => "peer-connected",
    /// A server lost its connection with a peer.
    PeerDisconnected => "peer-disconnected",
    /// A handle opened a session.
    HandleOpenedSession => "handle-opened-session",
    /// A session of a handle ended.
    HandleLostSession => "handle-lost-session",
    /// A replica logged its role, its members or its lifecycle.
    StatusLogged => "status-logged",
    /// A replica began an export of its state.
    StateExported => "state-exported",
    /// A replica stopped applying commands.
    MachineStopped => "machine-stopped",
    /// A replica could not decode a command, which had no effect.
    CommandUnreadable => "command-unreadable",
    /// A replica could not build, write or remove a snapshot.
    SnapshotNotTaken => "snapshot-not-taken",
    /// A file operation of a snapshot transfer failed.
    SnapshotTransferFailed => "snapshot-transfer-failed",
    /// A leader reported the result of a comparison of the replicas.
    ComparisonEnded => "comparison-ended",
    /// A replica learned that the states differed, or that they agreed again.
    VerdictChanged => "verdict-changed",
    /// A replica could not compute a digest, or stopped comparing automatically.
    ComparisonImpossible => "comparison-impossible",
    /// A server found room on its disk again.
    DiskFreed => "disk-freed",
    /// A server began to wait for its repair.
    DamageFound => "damage-found",
    /// An empty server had the leader treat its other disk as lost.
    DiskCountsAsLost => "disk-counts-as-lost",
    /// A damaged server learned which role to claim.
    RoleLearned => "role-learned",
    /// A server gave up its role, because it had been removed during its repair.
    RemovedDuringRepair => "removed-during-repair",
    /// A repaired server had its former role again.
    RoleRegained => "role-regained",
    /// A server learned that a peer was damaged.
    PeerDamaged => "peer-damaged",
    /// A leader allowed a damaged peer to set its files aside.
    RebuildAllowed => "rebuild-allowed",
    /// A leader began to remove the earlier disk of a claimant.
    LostDiskRemoved => "lost-disk-removed",
    /// A leader began to add a claimant as a learner.
    NewDiskAdded => "new-disk-added",
    /// A leader began to promote a claimant.
    NewDiskPromoted => "new-disk-promoted",
    /// A server learned that a peer was no longer damaged.
    PeerRepaired => "peer-repaired",
    /// A host sent a change of the catalogue to the leader.
    CatalogueAsked => "catalogue-asked",
    /// A host applied a change of a row of the catalogue.
    CatalogueRead => "catalogue-read",
    /// A host started a replica that it had loaded.
    ReplicaStarted => "replica-started",
    /// A replica reported that it still waited for its role or its data.
    ReplicaDelayed => "replica-delayed",
    /// A replica was removed while it joined.
    ReplicaRemovedEarly => "replica-removed-early",
    /// A replica stopped with an error.
    ReplicaStopped => "replica-stopped",
}

/// The number of coverage points.
#[doc(hidden)]
pub const POINTS: usize = Point::ALL.len();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_coverage_points_are_unique() {
        let mut names: Vec<_> = Point::ALL.iter().map(|point| point.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), POINTS);
    }
}
