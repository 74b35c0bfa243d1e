//! The rules that the oracles check.

use core::fmt;

macro_rules! rules {
    ($($variant:ident, $id:literal, $group:ident, $statement:literal;)+) => {
        /// A rule that the simulator checks.
        ///
        /// Every rule belongs to a group, which is named after its most general rule. Checks are
        /// counted for each group, and disabling that rule disables the whole group.
        ///
        /// ```
        /// use raft_sim::oracle::Rule;
        ///
        /// let rule = Rule::from_id("flow-control").unwrap();
        /// assert_eq!(rule, Rule::FlowControl);
        /// assert_eq!(rule.group(), Rule::LaneOrder);
        /// println!("{rule}: {}", rule.statement());
        /// ```
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Rule { $(#[doc = $statement] $variant),+ }

        impl Rule {
            /// Every rule. The list starts with [`Rule::GROUPS`].
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the id that reports, traces and `--without-oracle` use for this rule.
            #[must_use]
            pub const fn id(self) -> &'static str {
                match self { $(Self::$variant => $id),+ }
            }

            /// Returns the rule as one sentence.
            #[must_use]
            pub const fn statement(self) -> &'static str {
                match self { $(Self::$variant => $statement),+ }
            }

            /// Returns the rule after which the group of this rule is named.
            #[must_use]
            pub const fn group(self) -> Self {
                match self { $(Self::$variant => Self::$group),+ }
            }
        }
    };
}

rules! {
    ElectionSafety, "election-safety", ElectionSafety,
        "At most one leader is elected in a term, and a leader that restarts does not resume \
         leading that term.";
    OneVotePerTerm, "one-vote-per-term", OneVotePerTerm,
        "A node votes for at most one candidate in a term, and remembers that vote across \
         restarts.";
    LeaderHoldsDurableQuorum, "leader-holds-durable-quorum", LeaderHoldsDurableQuorum,
        "A node becomes leader only after a majority of the voters have persisted their votes for \
         it.";
    Monotone, "monotone", Monotone,
        "The term never decreases, the commit and applied indexes never decrease while a node \
         runs, and a follower's match index never decreases within a leader's term.";
    LeaderAppendOnly, "leader-append-only", LeaderAppendOnly,
        "A leader only appends to its log, and never removes or overwrites an entry.";
    LogMatching, "log-matching", LogMatching,
        "If two logs contain an entry with the same index and term, the logs are identical up to \
         that entry.";
    LeaderCompleteness, "leader-completeness", LeaderCompleteness,
        "A leader's log contains every entry that was committed in an earlier term.";
    CommittedImmutable, "committed-immutable", CommittedImmutable,
        "Once an entry is committed at an index, no node removes it or commits a different entry \
         at that index.";
    CommittedDurable, "committed-durable", CommittedDurable,
        "A committed entry is on the disks of a majority of the voters, so that it survives any \
         crash.";
    PersistBeforeSend, "persist-before-send", PersistBeforeSend,
        "A node sends a message only after it has persisted the term, the vote and the entries \
         that the message reports.";
    ApplyOnceInOrder, "apply-once-in-order", ApplyOnceInOrder,
        "Every state machine applies the committed entries exactly once and in log order, and \
         reaches the same state at each index.";
    SnapshotAgrees, "snapshot-agrees", SnapshotAgrees,
        "A snapshot contains exactly the state that results from applying the committed log up to \
         its index.";
    ConfigurationSafety, "configuration-safety", ConfigurationSafety,
        "The majorities of consecutive configurations overlap, a leader starts a membership \
         change only after the previous one is committed, and every node follows the change.";
    OnlyVotersCount, "only-voters-count", OnlyVotersCount,
        "A node wins an election or commits an entry only with replies from a majority of the \
         voters in its configuration.";
    LeaseBound, "lease-bound", LeaseBound,
        "A leader serves lease reads only while a majority has promised not to vote for another \
         candidate, and no voter breaks that promise.";
    ReadFreshness, "read-freshness", ReadFreshness,
        "A linearizable read sees every write that was acknowledged to any client before the read \
         began.";
    Bounded, "bounded", Bounded,
        "Every queue and in-flight window of a node stays within its configured limit.";
    LaneOrder, "lane-order", LaneOrder,
        "A node emits its disk writes and its state machine work in log order, without gaps or \
         overlaps.";
    Pure, "pure", Pure,
        "Two instances of a node that receive the same inputs produce the same outputs.";
    Converges, "converges", Converges,
        "After all faults are healed, every member stores and applies the same log.";
    Live, "live", Live,
        "After all faults are healed, a leader is elected and requests complete in bounded time.";
    NothingLost, "nothing-lost", NothingLost,
        "An acknowledged write is applied once, at the index reported to its client, and a \
         rejected write is never applied.";
    Linearizable, "linearizable", Linearizable,
        "Each client operation appears to take effect at a single moment between its request and \
         its response.";
    Healthy, "healthy", Healthy,
        "After all faults are healed, and again after each operator request, every member reaches \
         the leader's configuration, settings and state in bounded time and completes its \
         requests.";
    SameAfterRestart, "same-after-restart", SameAfterRestart,
        "Restarting an idle member from its disk does not change its term, vote, log, \
         configuration or settings.";
    Sessions, "sessions", Sessions,
        "A session ends at the same log entry on every node, and expires in bounded time after \
         its client is gone.";
    EphemeralKeys, "ephemeral-keys", EphemeralKeys,
        "A key that is owned by a session exists until it is deleted or the session ends, and no \
         longer.";
    Watches, "watches", Watches,
        "A watch fires exactly once, either because the watched value changed or because the \
         watch ended.";
    RoleOrder, "role-order", LaneOrder,
        "A node reports its role changes in the order in which they happened.";
    StorageRequestsValid, "storage-requests-valid", LaneOrder,
        "A node reads, publishes, installs or compacts only entries and snapshots that its \
         storage holds.";
    RequestCompletion, "request-completion", LaneOrder,
        "Every accepted request has its own ticket and completes exactly once, at the latest when \
         the node halts or its state machine fails.";
    PollTerminates, "poll-terminates", LaneOrder,
        "A node emits a finite number of outputs for each input.";
    DriverObeyed, "driver-obeyed", LaneOrder,
        "A node halts when it is shut down or a write fails, sends nothing while it is disabled, \
         and accepts no write while its store is full.";
    DriverContract, "driver-contract", LaneOrder,
        "A node keeps the driver contract; this id is used when a report does not say which part \
         was broken.";
    StateMachineRuns, "state-machine-runs", LaneOrder,
        "The state machine layer processes every entry and snapshot that the node gives it.";
    LabelsMonotone, "labels-monotone", LaneOrder,
        "The labels of the applied entries never decrease.";
    VersionCompatibility, "version-compatibility", LaneOrder,
        "A node applies only entries that its protocol level supports, and encodes a message in a \
         version that can represent it.";
    ReadAfterApply, "read-after-apply", LaneOrder,
        "A node releases a read only when its state machine contains all entries up to the read \
         index.";
    ReadQuorumConfirmed, "read-quorum-confirmed", ReadFreshness,
        "A leader releases a linearizable read only after a quorum has replied to a message that \
         was sent after the read arrived.";
    ReadStalenessBound, "read-staleness-bound", LaneOrder,
        "If a local read reports a staleness of `d`, the state machine contains every entry that \
         the node knew to be committed `d` ago.";
    MembershipRoleSafety, "membership-role-safety", LaneOrder,
        "A new member votes only after it has caught up, and a witness never takes the place of a \
         copy of the data that the group still needs.";
    UnsafeChangeRejected, "unsafe-change-rejected", LaneOrder,
        "A leader rejects a membership change if its precondition is false or if the remaining \
         voters could not form a quorum.";
    SkipSafety, "skip-safety", LaneOrder,
        "A command is either skipped by every state machine or applied by every state machine.";
    SnapshotTransferIntact, "snapshot-transfer-intact", LaneOrder,
        "A snapshot that a node receives is identical to a snapshot that another node took.";
    RecoveryPossible, "recovery-possible", LaneOrder,
        "An operator can restart an interrupted recovery, and can start a new group with the same \
         state from a copy of any member's disk.";
    ErrorReasonsTrue, "error-reasons-true", LaneOrder,
        "The reason that a node gives for rejecting a request is true.";
    StatusAccuracy, "status-accuracy", LaneOrder,
        "The status that a node reports about itself and its peers agrees with what the node \
         knows.";
    NoRedundantRetransmit, "no-redundant-retransmit", LaneOrder,
        "A node does not repeat a message or a disk read that is merely slow.";
    FlowControl, "flow-control", LaneOrder,
        "A node moves entries in batches that are small enough for the receiver to hold and large \
         enough to be efficient.";
    SnapshotSupply, "snapshot-supply", LaneOrder,
        "A member that needs a snapshot receives one promptly, voters first, and no transfer is \
         wasted or retried forever.";
    SoleVoterElects, "sole-voter-elects", LaneOrder,
        "The only voter of a group starts an election as soon as its vote promise allows, without \
         waiting for an election timeout.";
    RequestDeadline, "request-deadline", Healthy,
        "An accepted request completes in bounded time, even while faults last.";
    ProgressUnderFaults, "progress-under-faults", Healthy,
        "While a majority of the voters is working and connected, client writes commit in bounded \
         time, whatever happens to the other members.";
    PromiseExpiry, "promise-expiry", Healthy,
        "After all faults are healed, the vote promise on a node's disk is no longer than the \
         current settings require.";
    RequestedSnapshotTaken, "requested-snapshot-taken", Healthy,
        "A node that accepts a request for a snapshot takes that snapshot.";
    LogSizeBound, "log-size-bound", Healthy,
        "A node takes a snapshot when its log exceeds the configured number of entries or bytes.";
    ApplicationInvariant, "application-invariant", ApplyOnceInOrder,
        "The invariant of the application holds after every command, tick and end of a session.";
    StoreDurable, "store-durable", PersistBeforeSend,
        "A server that starts from its data directory finds every write that it had reported as \
         durable. A damaged server gives its files up only after the others have shown a quorum.";
    CorruptionReal, "corruption-real", Live,
        "A server reports corruption or enters quarantine only if its files were damaged.";
    BackupComplete, "backup-complete", NothingLost,
        "A backup can be restored, and contains every write that completed before it was \
         requested.";
    TermRespected, "term-respected", ElectionSafety,
        "A node adopts a newer term, rejects the requests of an older one, follows the leader of \
         its term, and sends appends only in a term that it has won.";
    VoteUpToDate, "vote-up-to-date", LeaderCompleteness,
        "A node votes only for a candidate whose log is at least as up to date as its own.";
    CommitOwnTerm, "commit-own-term", LeaderCompleteness,
        "A leader commits by counting a majority of replicas only if the entry is of its own term.";
    MatchAcknowledged, "match-acknowledged", OnlyVotersCount,
        "A leader's match index for a follower never exceeds what that follower has acknowledged \
         in the leader's term.";
    TruncateOnConflict, "truncate-on-conflict", CommittedImmutable,
        "A follower removes an entry only if its leader's log does not contain that entry.";
    ReadIndex, "read-index", ReadFreshness,
        "A node releases a linearizable read only at an index that covers all earlier commits, \
         and only after a quorum has confirmed the leader.";
    AccessControl, "access-control", OnlyVotersCount,
        "A server accepts a peer only under the id in its certificate, and carries out only the \
         requests that a client's certificate allows.";
    DriverStorage, "driver-storage", PersistBeforeSend,
        "A driver boots its node from the result of a prefix of the node's writes that includes \
         everything reported as durable, reads back what it wrote, and reuses no id.";
    DriverTransport, "driver-transport", LaneOrder,
        "A driver delivers a message unchanged or not at all, and delivers messages when the \
         network works.";
    DriverDuties, "driver-duties", LaneOrder,
        "A driver executes and reports the work that its node requests, keeps the node's time, \
         answers every request, and stops only after a disk error.";
    IdempotencyKeys, "idempotency-keys", NothingLost,
        "A write that any process repeats with its idempotency key is applied once, and returns \
         its first reply.";
    FeedComplete, "feed-complete", NothingLost,
        "A reader of the feed gets each event once and in order, also after it has resumed in \
         another process.";
    CalendarTime, "calendar-time", ApplyOnceInOrder,
        "Calendar time only increases, and never passes the clocks of a majority of the voters.";
}

impl Rule {
    /// The rules after which the groups are named, in the order in which reports list them.
    pub const GROUPS: &'static [Self] = Self::ALL.split_at(Self::Watches as usize + 1).0;

    /// The rules that forbid a step, whether or not it leads to damage.
    #[doc(hidden)]
    pub const OF_STEPS: [Self; 6] = [
        Self::TermRespected,
        Self::VoteUpToDate,
        Self::CommitOwnTerm,
        Self::MatchAcknowledged,
        Self::TruncateOnConflict,
        Self::ReadIndex,
    ];

    /// Returns the other rule that can report the same fact as this one. Such failures have one
    /// finding ID, because an accident of the run decides which of the two rules is first.
    #[doc(hidden)]
    pub const fn twin(self) -> Option<Self> {
        match self {
            Self::OnlyVotersCount => Some(Self::LeaderHoldsDurableQuorum),
            Self::LeaderHoldsDurableQuorum => Some(Self::OnlyVotersCount),
            Self::CorruptionReal => Some(Self::StoreDurable),
            Self::StoreDurable => Some(Self::CorruptionReal),
            _ => None,
        }
    }

    /// Returns the rule with this id, if there is one.
    #[must_use]
    pub fn from_id(id: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|rule| rule.id() == id)
    }

    /// Returns the flags that disable `rules`, each with a leading space.
    #[doc(hidden)]
    pub fn disabling_flags(rules: &[Self]) -> String {
        rules.iter().map(|rule| format!(" --without-oracle {rule}")).collect()
    }

    /// Returns whether this rule requires the cluster as a whole to make progress.
    #[doc(hidden)]
    pub const fn is_liveness(self) -> bool {
        matches!(self, Self::Live | Self::Converges | Self::Healthy | Self::ProgressUnderFaults)
    }

    /// Returns whether a group is named after this rule.
    #[doc(hidden)]
    pub fn is_group(self) -> bool {
        self.group() == self
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id())
    }
}

/// A set of rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleSet(u128);

const _: () = assert!(Rule::ALL.len() <= u128::BITS as usize);

impl RuleSet {
    pub(crate) fn with(self, rules: &[Rule]) -> Self {
        Self(rules.iter().fold(self.0, |bits, rule| bits | (1 << (*rule as u32))))
    }

    pub(crate) const fn contains(self, rule: Rule) -> bool {
        (self.0 >> (rule as u32)) & 1 == 1
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Rule> {
        Rule::ALL.iter().copied().filter(move |rule| self.contains(*rule))
    }
}

impl FromIterator<Rule> for RuleSet {
    fn from_iter<I: IntoIterator<Item = Rule>>(rules: I) -> Self {
        rules.into_iter().fold(Self::default(), |set, rule| set.with(&[rule]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_are_listed_before_all_other_rules() {
        for rule in Rule::ALL {
            assert_eq!(rule.is_group(), Rule::GROUPS.contains(rule), "{rule}");
            assert!(rule.group().is_group(), "{rule}");
        }
    }

    #[test]
    fn ids_are_unique() {
        for rule in Rule::ALL {
            assert_eq!(Rule::from_id(rule.id()), Some(*rule));
        }
    }
}
