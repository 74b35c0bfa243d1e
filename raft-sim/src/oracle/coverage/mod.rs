//! Marks: hard states a campaign must reach, or it has shown nothing.
//!
//! A simulator that never splits a vote has not tested split votes, however many
//! runs were clean. Each mark is a state that some bug needs; a campaign counts in how many of its
//! runs each was reached, and is vacuous where one was within reach and never met.

mod reach;
mod requests;
mod tally;
mod watch;

pub use reach::Asks;
pub use tally::{GATE_RUNS, Gap, Missing, Tally};
pub(super) use watch::Coverage;

macro_rules! marks {
    (
        $($(#[$doc:meta])* $variant:ident => $name:literal),+ $(,)?;
        $($(#[$new_doc:meta])* $new:ident => $new_name:literal),* $(,)?
    ) => {
        /// A coverage point: a state that some bug needs, and that a fuzz campaign should reach.
        ///
        /// This is the extensible successor of [`Mark`]. Later releases add points only here.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Point { $($(#[$doc])* $variant,)+ $($(#[$new_doc])* $new,)* }

        impl Point {
            /// Every coverage point. The list starts with the points of [`Mark::ALL`].
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+ $(Self::$new,)*];

            /// Returns the name of this point in reports and traces.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ $(Self::$new => $new_name,)* }
            }

            /// Returns the [`Mark`] for this point, or `None` if the point was added later.
            #[must_use]
            pub fn mark(self) -> Option<Mark> {
                Mark::ALL.get(self as usize).copied()
            }
        }

        impl From<Mark> for Point {
            fn from(mark: Mark) -> Self {
                mark.point()
            }
        }

        /// States worth reaching.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Mark { $($(#[$doc])* $variant),+ }
        impl Mark {
            /// All marks.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];
            const fn point(self) -> Point { match self { $(Self::$variant => Point::$variant),+ } }
            /// Name in reports.
            #[must_use]
            pub const fn name(self) -> &'static str { match self { $(Self::$variant => $name),+ } }
        }
    };
}

marks! {
    /// Two candidates shared the votes of a term and nobody won it before the next one began.
    VoteSplit => "vote-split",
    /// Three nodes or more were candidates at the same time.
    ThreeCandidates => "three-candidates-at-once",
    /// A pre-candidate went back to following: its round was refused, or a leader was heard.
    PreVoteRefused => "pre-vote-refused",
    /// A leader gave up its role within its term, since it heard no quorum.
    CheckQuorumStepdown => "check-quorum-stepdown",
    /// Two nodes led at the same time, in different terms.
    TwoLeaders => "two-leaders-in-different-terms",
    /// A leader stepped down after a later term already had a leader.
    MinorityLeaderFenced => "minority-leader-fenced",
    /// A leader stepped down before an entry of its own term was committed.
    LeaderWithoutCommit => "leader-without-commit",
    /// A leader stepped down with entries that were not committed.
    LeaderDeposedWithTail => "leader-deposed-with-uncommitted-tail",
    /// A leader crashed.
    LeaderCrashed => "leader-crashed",
    /// A node removed entries from its log.
    FollowerTruncated => "follower-truncated",
    /// Among the removed entries some had become durable.
    DurableTailTruncated => "durable-tail-truncated",
    /// A leader moved a peer's next index back.
    AppendRefused => "append-refused",
    /// A majority held an entry of an earlier term, and the leader had to wait for its own.
    CommitBlockedByPriorTerm => "commit-blocked-by-prior-term",
    /// A leader committed what its own disk did not hold yet.
    CommitAheadOfDisk => "commit-ahead-of-leaders-disk",
    /// Writes completed out of order.
    AcksOutOfOrder => "acks-out-of-order",
    /// As many writes were open as a node allows.
    PersistWindowFull => "persist-window-full",
    /// A crash came after a write reached the disk and before anything could be sent on it.
    CrashBetweenPersistAndSend => "crash-between-persist-and-send",
    /// Power loss took writes.
    PowerLossLostWrites => "power-loss-lost-writes",
    /// Power loss took writes that had been acknowledged above a hole.
    AckAboveHoleLost => "acknowledged-write-above-hole-lost",
    /// A node started with entries that were not committed.
    RestartWithTail => "restart-with-uncommitted-tail",
    /// All voters were down at the same time.
    AllNodesDown => "all-nodes-down",
    /// Too few voters were up for a quorum, and later enough.
    QuorumLostAndRegained => "quorum-lost-and-regained",
    /// A node applied an entry again after a restart.
    ApplyReplayed => "apply-replayed-after-restart",
    /// A node read entries back from its disk.
    EntriesRead => "entries-read-for-catch-up",
    /// A copy of a message arrived when its receiver was in a later term.
    DuplicateCrossedTerms => "duplicate-crossed-terms",
    /// A message arrived after the boot that sent it was over.
    MessageOutlivedSender => "message-outlived-its-sender",
    /// A client gave up on a write that took effect.
    UnknownYetApplied => "op-unknown-yet-applied",
    /// A client gave up on a write that never took effect.
    UnknownNeverApplied => "op-unknown-never-applied",
    /// A proposal was accepted and then displaced for certain.
    ProposalSuperseded => "proposal-superseded",
    /// A read was accepted while commands below its index were not applied yet.
    ReadWaitedForApply => "read-waited-for-apply",
    /// A node gave up on a read it had accepted.
    ReadFailed => "read-failed-on-stepdown",
    /// A compare-and-set met another value.
    CasFailed => "cas-failed",
    /// A machine became a snapshot that came from another node.
    SnapshotInstalled => "snapshot-installed",
    /// A leader put other voters in force.
    VotersChanged => "voters-changed",
    /// A leader put a joint configuration in force.
    JointEntered => "joint-entered",
    /// A node was stopped and started with a newer protocol level.
    NodeUpgraded => "node-upgraded",
    /// A node was stopped and started with an older protocol level.
    NodeDowngraded => "node-downgraded",
    /// A node spoke an older version than its own to a peer that knows no newer one.
    VersionsMixed => "versions-mixed",
    /// A message was left unsent because its version has no words for it.
    MessageNotInVersion => "message-not-in-version",
    /// Two nodes took up the newest version with each other once all were upgraded.
    LevelRaised => "level-raised",
    /// A node went out of service at an entry that its level does not know.
    UnknownEntryStopped => "unknown-entry-stopped-a-node",
    /// A machine failed at a command.
    MachineFailed => "machine-failed",
    /// A node passed over an entry that the cluster agreed to skip.
    EntrySkipped => "entry-skipped",
    /// A node that had lost its disk votes again, as a new life.
    DiskReplaced => "lost-disk-replaced",
    /// An operator had the survivors of a lost majority go on by plan.
    MajorityGivenUp => "majority-given-up",
    /// A write that its client had been told of was lost by that.
    AcknowledgedWriteGivenUp => "acknowledged-write-given-up",
    /// A message of another epoch arrived.
    OtherEpochHeard => "other-epoch-heard",
    /// Those who were given up elected a leader of their own.
    OldEpochLed => "old-epoch-led",
    /// A leader read by its lease while some voter was not bound to it.
    LeaseReadWithoutAll => "lease-read-without-all-voters",
    /// A leader read by its lease while a voter that is not bound to it was down.
    LeaseReadAfterCrash => "lease-read-with-a-voter-down",
    /// A follower answered a read that its leader had confirmed.
    FollowerRead => "follower-read-confirmed",
    /// A read went through the log.
    ReadThroughLog => "read-through-the-log",
    /// A local read was answered.
    LocalRead => "local-read-answered",
    /// A local read was refused: what was there was too old for its asker.
    StaleReadRefused => "stale-local-read-refused",
    /// A local read named the least index it may see.
    LocalReadNamedIndex => "local-read-named-an-index",
    /// A leader asked a peer to campaign at once.
    TransferAsked => "transfer-asked",
    /// A node came to lead because the leader before asked it to.
    LeadershipHandedOver => "leadership-handed-over",
    /// A transfer took the place of another.
    TransferReplaced => "transfer-replaced",
    /// A transfer was called off.
    TransferCancelled => "transfer-cancelled",
    /// A node campaigned in a term that an operator named.
    CampaignNamedTerm => "campaign-in-a-named-term",
    /// A leader stepped down on request.
    SteppedDown => "stepped-down-on-request",
    /// A node was told to follow nobody, and did.
    LeaderForgotten => "leader-forgotten",
    /// A node was told not to campaign.
    MayNotCampaign => "told-not-to-campaign",
    /// Leases were switched while the group was at work.
    LeaseSwitched => "leases-switched",
    /// A proposal that had to wait was appended.
    ProposalWaited => "proposal-appended-after-a-wait",
    /// A candidate kept a proposal until its election was decided.
    ProposalKept => "proposal-kept-by-a-candidate",
    /// A kept proposal ended with the election that it waited for.
    KeptProposalRefused => "kept-proposal-refused",
    /// A proposal was refused since its time was over.
    DeadlinePassed => "proposal-deadline-passed",
    /// As many proposals were open, or waited, as a node allows.
    ProposalQueueFull => "proposal-queue-full",
    /// The machine was so far behind that requests were refused.
    ApplyQueueFull => "apply-queue-full",
    /// As many reads were open as a node allows.
    ReadQueueFull => "read-queue-full",
    /// A write was refused since the store was full.
    StoreWasFull => "write-refused-by-full-store",
    /// A leader was told that a peer cannot be reached, which was true.
    UnreachableInTruth => "unreachable-peer-reported",
    /// A leader was told so of a peer that could be reached.
    UnreachableInError => "reachable-peer-reported-unreachable",
    /// An operator took a node out of service.
    TakenOutOfService => "taken-out-of-service",
    /// A node that an operator had taken out of service stayed so across a restart.
    OutOfServiceAfterRestart => "out-of-service-after-restart",
    /// An operator put a node back.
    PutBackIntoService => "put-back-into-service",
    /// An operator shut a node down.
    ShutDown => "shut-down-on-request",
    /// A write failed, and its node halted.
    WriteFailed => "write-failed",
    /// A snapshot was taken because somebody asked for it.
    SnapshotAsked => "snapshot-asked-for",
    /// A change of membership began that said rightly what it expects.
    ChangeExpected => "change-with-expectation",
    /// A change of membership began that was forced.
    ChangeForced => "change-forced",
    /// An operator founded the group on an empty disk.
    GroupFounded => "group-founded",
    /// An operator came to found the group where it had taken the node in already.
    FoundingCameLate => "founding-came-late",
    /// A copy of a disk went on as a group of its own.
    DiskForked => "disk-forked",
    /// A member whose log is limited in bytes took a snapshot.
    LogLimitedByBytes => "log-limited-by-bytes",
    /// It took one for the bytes of its log, before their number asked for it.
    SnapshotForBytes => "snapshot-taken-for-bytes",
    /// It kept less below a snapshot than its limit in entries allows.
    LogCutForBytes => "log-cut-for-bytes",
    /// A leader kept less for a member that lags than its limit in entries allows.
    LeftBehindForBytes => "member-left-behind-for-bytes",
    /// A snapshot came in chunks.
    SnapshotInChunks => "snapshot-in-chunks",
    /// One went on after a restart where it had been before.
    SnapshotResumed => "snapshot-resumed-after-restart",
    /// A client opened a session.
    SessionOpened => "session-opened",
    /// A write had been applied though its client did not know, and was given its reply when it came
    /// again.
    WriteReplayed => "write-replayed",
    /// A session expired while a write of it was on its way.
    SessionExpiredInFlight => "session-expired-with-write-in-flight",
    /// A watch fired because the owner of what it watched was over.
    OwnersWatchFired => "watch-fired-by-end-of-owner",
    /// A leader went while it kept watches.
    LeaderChangedWithWatches => "leader-changed-with-armed-watches",
    /// A machine became a snapshot with live sessions in it.
    SnapshotWithSessions => "snapshot-with-sessions",
    /// A machine learned of other limits by a snapshot.
    LimitsBySnapshot => "limits-by-snapshot",
    /// A client was told that the group passed over its command.
    SkipTold => "skipped-command-told";
    // New points go here, because `Mark` is exhaustive and cannot grow.
}

/// How many marks there are.
pub const MARKS: usize = Mark::ALL.len();
/// The number of coverage points.
pub(crate) const POINTS: usize = Point::ALL.len();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mark_is_a_point_with_the_same_name_and_position() {
        for (mark, point) in Mark::ALL.iter().zip(Point::ALL) {
            assert_eq!((Point::from(*mark), mark.name()), (*point, point.name()));
            assert_eq!(point.mark(), Some(*mark));
        }
    }

    #[test]
    fn the_catalogue_is_large_and_its_names_differ() {
        const { assert!(MARKS >= 24) };
        let mut names: Vec<_> = Point::ALL.iter().map(|m| m.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), POINTS);
    }
}
