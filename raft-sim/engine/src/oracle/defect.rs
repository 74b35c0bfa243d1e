//! The different ways to break a rule, each with the headline that starts its message.

use raft_core::NodeId;

use super::{Broken, Check, Details, Rule};

macro_rules! defects {
    ($($variant:ident, $rule:ident, $headline:literal;)+) => {
        /// One way to break a rule.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[doc(hidden)]
        pub enum Defect { $($variant),+ }

        impl Defect {
            #[doc(hidden)]
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            #[doc(hidden)]
            pub const fn rule(self) -> Rule {
                match self { $(Self::$variant => Rule::$rule),+ }
            }

            /// The name in traces and finding IDs.
            #[doc(hidden)]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => stringify!($variant)),+ }
            }

            /// The words that start the message.
            #[doc(hidden)]
            pub const fn headline(self) -> &'static str {
                match self { $(Self::$variant => $headline),+ }
            }
        }
    };
}

defects! {
    WriteSequenceGap, LaneOrder, "gap in the write sequence";
    TruncationBeyondLog, LaneOrder, "truncation outside the log";
    TruncationOfCommitted, LaneOrder, "truncation of committed entries";
    AppendGap, LaneOrder, "gap between written entries";
    WriteRejectedByDisk, LaneOrder, "write does not continue the log";
    WriteOverlapsSnapshot, LaneOrder, "write overlaps its snapshot";
    ApplyBeforeInstall, LaneOrder, "apply before snapshot install";
    SnapshotOutOfOrder, LaneOrder, "snapshot requested out of order";
    RoleOfOldTerm, RoleOrder, "outdated role change to";
    RoleAfterLeading, RoleOrder, "role change from leader to";
    ReadOfMissingEntries, StorageRequestsValid, "read of entries that are not durable";
    MissingSnapshot, StorageRequestsValid, "missing snapshot";
    TicketMisused, RequestCompletion, "invalid ticket";
    PendingAfterHalt, RequestCompletion, "requests pending after halt";
    PendingAfterFailure, RequestCompletion, "proposals pending on a failed state machine";
    EndlessOutput, PollTerminates, "endless output";
    ShutdownIgnored, DriverObeyed, "shutdown ignored";
    WriteFailureIgnored, DriverObeyed, "failed write ignored";
    SentWhileDisabled, DriverObeyed, "message from a disabled node";
    AcceptedWhileFull, DriverObeyed, "write accepted with a full store";
    ReportedByHost, DriverContract, "driver contract violated";
    StateMachineStopped, StateMachineRuns, "state machine layer failed";
    LabelDecreased, LabelsMonotone, "label decreased";
    UnsupportedEntryApplied, VersionCompatibility, "unsupported entry applied";
    VersionTooOld, VersionCompatibility, "wire version too old";
    ReadWithoutData, ReadAfterApply, "read from a state machine without data";
    ReadBeforeApply, ReadAfterApply, "read released before apply";
    UnconfirmedRead, ReadQuorumConfirmed, "unconfirmed read";
    StaleLocalRead, ReadStalenessBound, "stale local read";
    TooFewCopies, MembershipRoleSafety, "commit with a single copy of the data";
    WitnessAhead, MembershipRoleSafety, "witness ahead of the data";
    WitnessLeaderAppends, MembershipRoleSafety, "witness appends as leader";
    WitnessStepsDownEarly, MembershipRoleSafety, "witness stepped down too early";
    DataDroppedEarly, MembershipRoleSafety, "data dropped too early";
    VotesBeforeCatchUp, MembershipRoleSafety, "new member can vote too early";
    ChangeLosesQuorum, UnsafeChangeRejected, "membership change loses the quorum";
    PreconditionIgnored, UnsafeChangeRejected, "precondition ignored";
    SkippedEntrySent, SkipSafety, "skipped command replicated";
    AppliedEntrySkipped, SkipSafety, "applied command skipped";
    UnknownSnapshotData, SnapshotTransferIntact, "unknown snapshot data";
    CorruptTransfer, SnapshotTransferIntact, "corrupt snapshot transfer";
    RecoveryNotRepeatable, RecoveryPossible, "interrupted recovery cannot be restarted";
    ForkFailed, RecoveryPossible, "a fork of the disk";
    QueueNotFull, ErrorReasonsTrue, "false queue-full error";
    VoterNotLagging, ErrorReasonsTrue, "false lagging-voter error";
    LagNotReported, StatusAccuracy, "lag not reported";
    LeaseWithheld, StatusAccuracy, "lease withheld without cause";
    TransferNotCancelled, StatusAccuracy, "leadership transfer not cancelled";
    PeerNotSilent, StatusAccuracy, "responsive peer reported as silent";
    ReplacedDiskNotReported, StatusAccuracy, "replaced disk not reported";
    DiskReadRepeated, NoRedundantRetransmit, "disk read repeated";
    LogResent, NoRedundantRetransmit, "log sent repeatedly";
    EntriesResent, NoRedundantRetransmit, "entries retransmitted without cause";
    WindowTooLarge, FlowControl, "too many bytes in flight";
    ReadsTooSmall, FlowControl, "log read in small batches";
    LogDroppedDuringTransfer, SnapshotSupply, "log compacted during a snapshot transfer";
    SnapshotNotRetried, SnapshotSupply, "snapshot not retried";
    VoterServedLast, SnapshotSupply, "voter served after learners";
    TransferStalled, SnapshotSupply, "stalled snapshot transfer";
    TransferRestarted, SnapshotSupply, "snapshot transfer restarted";
    SoleVoterWaits, SoleVoterElects, "sole voter waits";
    ReadOverdue, RequestDeadline, "read overdue";
    ProposalOverdue, RequestDeadline, "proposal overdue";
    NoProgress, ProgressUnderFaults, "no progress with a working majority";
    PromiseTooLong, PromiseExpiry, "outdated vote promise";
    SnapshotNotTaken, RequestedSnapshotTaken, "requested snapshot not taken";
    LogTooLarge, LogSizeBound, "log too large";
    NoLeader, Healthy, "the group has no leader";
    LeaderDeposed, Healthy, "leader deposed without cause";
    FaultyLeader, Healthy, "faulty member keeps the leadership";
    LeaveJointIgnored, Healthy, "request to leave the joint configuration ignored";
    StuckInJoint, Healthy, "stuck in a joint configuration";
    ChangeNotCommitted, Healthy, "membership change not committed";
    NoLease, Healthy, "the leader has no lease";
    MemberDown, Healthy, "a member is down";
    RequestsPending, Healthy, "requests still pending";
    OperationResultMissing, Healthy, "operation result never reported";
    ProposalResultMissing, Healthy, "proposal result never reported";
    ReadResultMissing, Healthy, "read result never reported";
    RemovalUnnoticed, Healthy, "a removed member still acts as a";
    WrongMembership, Healthy, "a member that is configured as a";
    NotRunning, Healthy, "member not running";
    NotFollowing, Healthy, "member does not follow the leader";
    ConfigurationDiffers, Healthy, "configuration differs from the leader";
    SettingsDiffer, Healthy, "settings differ from the leader";
    StateDiffers, Healthy, "state machine differs from the leader";
    FalseAlarm, Healthy, "healthy member reports a problem";
    CannotJoin, Healthy, "a running node cannot join";
    CannotTransfer, Healthy, "leadership cannot be transferred";
    RestartFails, SameAfterRestart, "restart would fail";
    NoCommitAfterHealing, Live, "no write committed after healing";
    OperationsPending, Live, "operations still pending after healing";
    Stopped, Live, "stopped on an intact disk";
    FinalReadsPending, Live, "final reads were not answered";
    NotConverged, Converges, "the healed nodes did not converge";
    WriteNotApplied, NothingLost, "acknowledged write not applied";
    WriteAppliedTwice, NothingLost, "write applied twice";
    FailedWriteApplied, NothingLost, "write applied although it failed";
    WrongResult, Linearizable, "result from no state machine";
    StaleRead, Linearizable, "read from an outdated state";
    ReplicasDiffer, ApplyOnceInOrder, "state machines behave differently";
    SnapshotsDiffer, SnapshotAgrees, "state differs from a replay of the log";
    InvariantBroken, ApplicationInvariant, "invariant of the application violated";
    SessionEndedEarly, Sessions, "session ended before its client was notified";
    EndedSessionUsed, Sessions, "session used after its end";
    SessionNeverEnds, Sessions, "session outlives its client";
    WatchWrong, Watches, "watch returned a wrong answer";
    WatchBehind, Watches, "watch missed the latest answer";
    IdleWhileLagging, Converges, "group went idle with a lagging member";
    GroupNeverRests, Converges, "group does not converge and go idle";
    IdleGroupSlow, Live, "idle group slower than an active one";
    CallOverdue, RequestDeadline, "call overdue";
    FalseStatus, StatusAccuracy, "handle reported something untrue";
    DurableWriteLost, StoreDurable, "durable write lost";
    PrematureRepair, StoreDurable, "files set aside without a quorum";
    FalseCorruption, CorruptionReal, "intact disk reported as corrupt";
    BackupIncomplete, BackupComplete, "incomplete backup";
    ResourcesPileUp, Bounded, "unbounded growth";
    EngineSpins, PollTerminates, "busy loop";
    TimeJumps, Sessions, "replicated time ran backwards or too fast";
    ChangeMisreported, StatusAccuracy, "membership change reported wrongly";
    MatchBeyondLog, CommittedDurable, "match index beyond the follower's log";
    HungLeaderStays, Live, "leader with a hung disk does not hand over";
    FailureWithoutFault, Live, "failure in a run without faults";
    GroupCreatedTwice, NothingLost, "group created again without a deletion";
    ReplicaVanished, NothingLost, "replica deleted without a request";
    TwoGenerationsServe, Linearizable, "two generations of a group serve";
    GroupMisreported, StatusAccuracy, "existence of a group reported wrongly";
    LeadershipNotReturned, Converges, "preferred host does not lead its group";
    LearnerPromoted, MembershipRoleSafety, "learner of a group promoted without a request";
    OutdatedAppendAccepted, TermRespected, "append of an old term accepted";
    OutdatedRequestGranted, TermRespected, "vote request of an old term granted";
    NewerTermIgnored, TermRespected, "newer term ignored";
    CandidateIgnoresLeader, TermRespected, "candidate does not yield to its leader";
    CandidacyOutlivesTerm, TermRespected, "candidacy continued in an adopted term";
    AppendWithoutLeadership, TermRespected, "append without leadership";
    VoteForOutdatedLog, VoteUpToDate, "vote for an outdated log";
    OldTermCommitted, CommitOwnTerm, "commit of an old term by counting replicas";
    MatchNotAcknowledged, MatchAcknowledged, "match index without an acknowledgement";
    NeedlessTruncation, TruncateOnConflict, "truncation without a conflict";
    ReadIndexTooLow, ReadIndex, "read index too low";
    LeadershipNotConfirmed, ReadIndex, "read without a quorum";
    RollbackUnnoticed, StoreDurable, "rollback not noticed";
    DamageNotReported, StatusAccuracy, "damage not reported";
    ImpostorAdmitted, AccessControl, "server with a wrong certificate admitted";
    ForbiddenRequestServed, AccessControl, "forbidden request served";
    ConfigurationNotStored, ConfigurationSafety, "voters differ from the log";
    ThreadUsed, Pure, "work on another thread";
    IndexRepeated, Sessions, "two calls of the state machine share an index";
    KeyForgotten, IdempotencyKeys, "repetition with an idempotency key not recognised";
    FeedWrong, FeedComplete, "feed skips or repeats an event";
    CalendarJumps, CalendarTime, "calendar time ran backwards or ahead of the majority";
    WrongFirstBoot, DriverStorage, "wrong boot from an empty disk";
    ReportedWriteLost, DriverStorage, "reported write lost";
    WriteTorn, DriverStorage, "write not atomic";
    BootDiffers, DriverStorage, "boot differs from the writes";
    ReportedSnapshotLost, DriverStorage, "reported snapshot lost";
    RecoveryFails, DriverStorage, "driver cannot start from its disk";
    EntriesAltered, DriverStorage, "entry read back wrongly";
    EntriesMissing, DriverStorage, "entries cannot be read back";
    IdReused, DriverStorage, "id used again";
    MessageAltered, DriverTransport, "message changed in transit";
    MessagesWithheld, DriverTransport, "messages never arrive";
    OutputIgnored, DriverDuties, "output never completed";
    TickMissed, DriverDuties, "deadline missed";
    NotPolled, DriverDuties, "node not polled";
    OutdatedTime, DriverDuties, "outdated time";
    RequestUnanswered, DriverDuties, "request never answered";
    DriverStopped, DriverDuties, "driver stopped without a disk error";
    TransferUnreported, SnapshotSupply, "end of a snapshot transfer never reported";
    UnknownCommand, NothingLost, "command from no client";
}

impl Defect {
    /// Reports this defect with the message "headline: details".
    #[cold]
    #[doc(hidden)]
    pub fn at(self, node: impl Into<Option<NodeId>>, details: Details) -> Check {
        self.report(node.into(), details.within(|text| format!("{}: {text}", self.headline())))
    }

    /// Returns the result of a check for this defect, which has failed if there is a `problem`.
    #[cfg(feature = "embed")]
    #[doc(hidden)]
    pub fn check(
        self,
        node: impl Into<Option<NodeId>>,
        problem: Option<Details>,
    ) -> super::Checked {
        (self, problem.map_or(Ok(()), |details| self.at(node, details)))
    }

    /// Reports a defect whose headline is an unfinished phrase, with the message
    /// "headline ending: details".
    #[cold]
    pub(crate) fn ending_in(self, ending: impl ToString, node: NodeId, details: Details) -> Check {
        let headline = format!("{} {}", self.headline(), ending.to_string());
        self.report(Some(node), details.within(|text| format!("{headline}: {text}")))
    }

    pub(super) fn report(self, node: Option<NodeId>, details: Details) -> Check {
        Err(Broken::new(self.rule(), Some(self), node, details))
    }
}
