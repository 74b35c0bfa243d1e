//! The bugs that can be planted in the naive Raft.
//!
//! An oracle that has never fired may not work. Each bug violates one rule of the protocol or of
//! the driver contract. The self-test requires the intended oracle to fire with the bug, and no
//! oracle to fire without it.

use crate::oracle::Rule;

macro_rules! bugs {
    ($($(#[$doc:meta])* $variant:ident => $name:literal, $breaks:expr;)+) => {
        /// A bug that can be planted in the naive Raft to test an oracle.
        ///
        /// # Examples
        ///
        /// ```
        /// use raft_sim::{naive::Bug, oracle::Rule};
        ///
        /// let system = Bug::VoteCleared.as_system();
        /// assert_eq!(system.name, "naive+vote-cleared");
        /// assert_eq!(Bug::VoteCleared.breaks(), Some(Rule::OneVotePerTerm));
        /// ```
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Bug { $($(#[$doc])* $variant),+ }

        impl Bug {
            /// All variants, starting with `None`.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the name of the system that has this bug.
            #[must_use]
            pub const fn system(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }

            /// Returns the naive Raft with this bug as a runnable system.
            #[must_use]
            pub fn as_system(self) -> crate::system::System {
                let kind = crate::process::Kind::of::<super::Naive>(self as u8);
                crate::system::System::of_kind::<super::Naive>(self.system(), kind)
            }

            /// Returns the group of rules with which the self-test must catch this bug, or `None` if
            /// the self-test leaves the bug out.
            #[must_use]
            pub const fn breaks(self) -> Option<Rule> {
                match self { $(Self::$variant => $breaks),+ }
            }

        }

        /// Returns the bug-free naive system, followed by one for each other [`Bug`].
        #[must_use]
        pub fn systems() -> Vec<crate::system::System> {
            Bug::ALL.iter().map(|bug| bug.as_system()).collect()
        }
    };
}

bugs! {
    /// No bug: the correct naive Raft.
    None => "naive", None;
    /// A leader that restarts resumes leadership of its term without an election.
    ReignResumed => "naive+reign-resumed", Some(Rule::ElectionSafety);
    /// A candidate clears its vote when it learns of the leader of its term.
    VoteCleared => "naive+vote-cleared", Some(Rule::OneVotePerTerm);
    /// A candidate treats half of the voters as a majority.
    HalfIsMajority => "naive+half-is-majority", Some(Rule::LeaderHoldsDurableQuorum);
    /// A candidate counts its own vote before it is durable.
    SelfVoteEarly => "naive+self-vote-early", Some(Rule::LeaderHoldsDurableQuorum);
    /// A follower adopts the leader's commit index even if it is lower than its own.
    CommitRegress => "naive+commit-regress", Some(Rule::Monotone);
    /// A leader overwrites a follower's match index with the lower value from a stale response.
    MatchAssigned => "naive+match-assigned", Some(Rule::Monotone);
    /// A leader truncates its own log to match a follower that rejected an append.
    LeaderTruncates => "naive+leader-truncates", Some(Rule::LeaderAppendOnly);
    /// A follower does not check the term of the entry that precedes the appended ones.
    PrevCheckSkipped => "naive+prev-check-skipped", Some(Rule::LogMatching);
    /// A voter grants its vote without checking that the candidate's log is up to date.
    VoteWithoutLog => "naive+vote-without-log", Some(Rule::LeaderCompleteness);
    /// A leader commits entries of earlier terms by counting replicas. To expose this, it delays
    /// sending its own entries for a few election timeouts.
    OldTermCommit => "naive+old-term-commit", Some(Rule::LeaderCompleteness);
    /// A follower bounds its commit index by its last entry, rather than by the last entry known to
    /// match the leader's.
    CommitByLast => "naive+commit-by-last", Some(Rule::CommittedImmutable);
    /// A follower truncates its log after the entries of a stale append.
    TruncateOnStale => "naive+truncate-on-stale", Some(Rule::CommittedImmutable);
    /// A leader counts its own entries towards a commit before they are durable.
    OwnMatchEarly => "naive+own-match-early", Some(Rule::CommittedDurable);
    /// A voter sends its vote before the vote is durable.
    VoteBeforeFsync => "naive+vote-before-fsync", Some(Rule::PersistBeforeSend);
    /// A candidate sends vote requests before its own vote is durable.
    RequestBeforeFsync => "naive+request-before-fsync", Some(Rule::PersistBeforeSend);
    /// A follower acknowledges an append before the entries are durable.
    AckBeforeFsync => "naive+ack-before-fsync", Some(Rule::PersistBeforeSend);
    /// The vote is never persisted.
    VoteNotWritten => "naive+vote-not-written", Some(Rule::PersistBeforeSend);
    /// A leader applies entries that are durable locally but not committed.
    ApplyEarly => "naive+apply-early", Some(Rule::ApplyOnceInOrder);
    /// A leader that steps down applies its last applied entry again.
    ApplyAgain => "naive+apply-again", Some(Rule::ApplyOnceInOrder);
    /// A node skips an entry when it has several to apply.
    ApplySkips => "naive+apply-skips", Some(Rule::ApplyOnceInOrder);
    /// A leader serves reads without confirming its leadership with a quorum.
    ReadWithoutRound => "naive+read-without-round", Some(Rule::ReadFreshness);
    /// A leader serves reads before it has committed an entry of its own term.
    ReadBeforeOwnTerm => "naive+read-before-own-term", Some(Rule::ReadFreshness);
    /// A leader ignores the limit on appends in flight.
    WindowIgnored => "naive+window-ignored", Some(Rule::Bounded);
    /// The count of pending proposals is never decremented.
    ProposalsStayOpen => "naive+proposals-stay-open", Some(Rule::Bounded);
    /// While no leader is known, proposals are buffered without a limit on their number.
    KeptWithoutLimit => "naive+kept-without-limit", Some(Rule::Bounded);
    /// While no leader is known, proposals are buffered without a limit on their size.
    KeptBytesIgnored => "naive+kept-bytes-ignored", Some(Rule::Bounded);
    /// Operator requests stay pending forever.
    RequestsStayOpen => "naive+requests-stay-open", Some(Rule::Bounded);
    /// A proposal that is applied after its node lost leadership is reported as ended twice.
    TicketTwice => "naive+ticket-twice", Some(Rule::LaneOrder);
    /// The last entry of a batch is emitted in a separate write, before the entries that precede
    /// it.
    WritesSwapped => "naive+writes-swapped", Some(Rule::LaneOrder);
    /// Election timeouts depend on a global counter, which makes runs nondeterministic.
    HiddenCounter => "naive+hidden-counter", Some(Rule::Pure);
    /// The leader never sends entries to its last follower again once that follower has rejected an
    /// append.
    ProbeStuck => "naive+probe-stuck", Some(Rule::Converges);
    /// A follower that has ever received a message from a leader rejects all candidates forever.
    StickyForEver => "naive+sticky-for-ever", Some(Rule::Live);
    /// A candidate that loses an election never starts another.
    CandidateGivesUp => "naive+candidate-gives-up", Some(Rule::Live);
    /// A leader that steps down reports its pending proposals as rejected, although they may still
    /// commit.
    RefusedThoughOpen => "naive+refused-though-open", Some(Rule::NothingLost);
    /// A leader panics when it appends an entry at index 20 or higher.
    Panics => "naive+panics", None;
    /// The leader corrupts one command in sixteen before replicating it.
    CommandGarbled => "naive+command-garbled", Some(Rule::Linearizable);
    /// On any operator request, the leader makes itself the only voter.
    VotersDropped => "naive+voters-dropped", Some(Rule::ConfigurationSafety);
    /// On any operator request, the leader of an odd number of voters removes another voter, but
    /// still counts it towards quorums.
    RemovedVoterCounts => "naive+removed-voter-counts", Some(Rule::OnlyVotersCount);
    /// A leader starts its lease when a response arrives, instead of when the request was sent.
    LeaseFromArrival => "naive+lease-from-arrival", Some(Rule::LeaseBound);
    /// A voter grants a vote during the time in which it has promised its leader not to, which
    /// undermines the leader's lease.
    PromiseBroken => "naive+promise-broken", Some(Rule::LeaseBound);
    /// A snapshot's metadata has a later term than its last entry.
    SnapshotMisdated => "naive+snapshot-misdated", Some(Rule::SnapshotAgrees);
    // The tests of the step rules and the scenarios use the remaining bugs.
    /// An election starts without a Pre-Vote round. This breaks no rule, but deposes leaders.
    PreVoteSkipped => "naive+pre-vote-skipped", None;
    /// A leader counts the acknowledgements that were sent to it in an earlier term.
    OldTermAck => "naive+old-term-ack", None;
    /// A follower accepts an append from the leader of an earlier term.
    OldTermAppend => "naive+old-term-append", None;
    /// A voter grants a request of an earlier term.
    OldTermVote => "naive+old-term-vote", None;
    /// A leader discards an append reply with a later term, and keeps leading.
    NewerTermIgnored => "naive+newer-term-ignored", None;
    /// A candidate accepts the appends of its term's leader, and stays a candidate.
    CandidateStays => "naive+candidate-stays", None;
    /// A deposed leader sends another heartbeat, with the term of its successor.
    LateHeartbeat => "naive+late-heartbeat", None;
    /// A leader sends heartbeats while its disk hangs, and never steps down for that.
    HeartbeatDespiteDisk => "naive+heartbeat-despite-disk", None;
    /// A pre-candidate discards a reply with a later term.
    PreVoteTermIgnored => "naive+pre-vote-term-ignored", None;
    /// A leader panics if a follower rejects entries that it has acknowledged.
    LostLogPanics => "naive+lost-log-panics", None;
    /// A candidate discards a vote reply with a later term.
    VoteTermIgnored => "naive+vote-term-ignored", None;
}
