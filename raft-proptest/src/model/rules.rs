//! A reference model of a follower's rules for replication and voting.
//!
//! The model implements the boxes "AppendEntries RPC" and "RequestVote RPC" of thesis Fig. 3.1. It
//! deliberately deviates from the figure in the same ways as `raft-core`:
//!
//! - A reply reports the index up to which the log is known to match the current leader's log, not
//!   the length of the log. The commit index advances only up to that index.
//! - If `sticky` is set, a vote request is ignored while the follower has recently received a
//!   message from a leader (§4.2.3).

/// A log entry in the model: its term and its payload.
pub type ModelEntry = (u64, Vec<u8>);

/// A reply that the model sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A reply to a vote request: whether the vote is granted.
    Vote(bool),
    /// A reply to a Pre-Vote request: whether the pre-vote is granted.
    PreVote(bool),
    /// The append succeeded, and the log matches the leader's log up to this index.
    Matched(u64),
    /// The append was rejected, because the log does not contain its previous entry.
    Refused {
        /// The previous index of the rejected append.
        previous: u64,
        /// The term and index of the last entry that may match the leader's log.
        hint: (u64, u64),
    },
    /// The append was rejected, because the sender's term is outdated.
    StaleTerm,
}

/// The result of delivering a message to the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The message was accepted. Holds the reply, or `None` if the follower has nothing new to
    /// report.
    Taken(Option<Reply>),
    /// The message was ignored, and the state is unchanged.
    Dropped,
    /// The node must halt, because the leader's log conflicts with a committed entry.
    Stop,
}

/// A reference model of one follower.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowerModel {
    /// The current term.
    pub term: u64,
    /// The node that was voted for in the current term, if any.
    pub vote: Option<u64>,
    /// The log entries, starting at index 1.
    pub log: Vec<ModelEntry>,
    /// The commit index.
    pub commit: u64,
    /// The leader of the current term, once a message from it has been received.
    pub leader: Option<u64>,
    /// The highest index up to which the log is known to match the current leader's log.
    pub verified: u64,
    /// The time, in nanoseconds, for which the follower denies its vote to other nodes after a
    /// message from a leader.
    pub patience: u64,
    /// Whether recent contact with a leader blocks real votes as well as pre-votes (leader
    /// stickiness).
    pub sticky: bool,
    /// The sender and the arrival time of the last message from a leader.
    leader_contact: Option<(u64, u64)>,
    /// The latest round received from the current leader.
    round: u64,
    /// The latest round reported to the current leader.
    reported_round: u64,
    /// The highest match index reported to the current leader.
    reported_match: u64,
    /// Whether the latest reply to the current leader was a rejection.
    reported_rejection: bool,
}

impl FollowerModel {
    /// Creates a follower with an empty log. The arguments initialise the fields of the same names.
    #[must_use]
    pub fn new(patience: u64, sticky: bool) -> Self {
        Self { patience, sticky, ..Self::default() }
    }

    /// Returns the term and index of the last entry, or `(0, 0)` if the log is empty.
    #[must_use]
    pub fn last(&self) -> (u64, u64) {
        (self.log.last().map_or(0, |(term, _)| *term), self.log.len() as u64)
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        match index {
            0 => Some(0),
            _ => self.log.get(index as usize - 1).map(|(term, _)| *term),
        }
    }

    fn enter_term(&mut self, term: u64) {
        self.term = term;
        self.vote = None;
        self.verified = 0;
        self.follow(None);
    }

    fn follow(&mut self, leader: Option<u64>) {
        if self.leader != leader || leader.is_none() {
            self.leader = leader;
            self.round = 0;
            self.reported_round = 0;
            self.reported_match = 0;
            self.reported_rejection = false;
        }
    }

    fn is_bound_by_promise(&self, now: u64, candidate: u64) -> bool {
        self.leader_contact
            .is_some_and(|(leader, at)| leader != candidate && now - at < self.patience)
    }

    /// Handles a vote request for `term` from candidate `from`, whose last entry has the term and
    /// index `last`.
    ///
    /// `authorised_by` is the term of the leader that is transferring leadership to the candidate,
    /// if any. Followers in that term disregard leader stickiness for this request.
    pub fn request_vote(
        &mut self,
        now: u64,
        from: u64,
        term: u64,
        last: (u64, u64),
        authorised_by: Option<u64>,
    ) -> Outcome {
        if term < self.term {
            return Outcome::Taken(Some(Reply::Vote(false)));
        }

        let authorised = authorised_by == Some(self.term) && term == self.term + 1;
        let bound = self.sticky && !authorised && self.is_bound_by_promise(now, from);
        if term > self.term {
            if bound {
                return Outcome::Dropped;
            }
            self.enter_term(term);
        }

        let can_vote = self.vote.is_none_or(|holder| holder == from);
        let granted = can_vote && last >= self.last();
        // Recent contact with a leader also blocks a new vote in the current term, because that
        // contact may have been with the leader of the previous term.
        if granted && bound && self.vote.is_none() {
            return Outcome::Dropped;
        }

        if granted {
            self.vote = Some(from);
        }
        Outcome::Taken(Some(Reply::Vote(granted)))
    }

    /// Handles a Pre-Vote request, in which `from` asks whether it would get the vote in term
    /// `campaign`. The model's state does not change.
    #[must_use]
    pub fn pre_vote(&self, now: u64, from: u64, campaign: u64, last: (u64, u64)) -> Outcome {
        let can_vote = campaign > self.term
            || (campaign == self.term && self.vote.is_none_or(|holder| holder == from));
        let granted = can_vote && last >= self.last() && !self.is_bound_by_promise(now, from);
        Outcome::Taken(Some(Reply::PreVote(granted)))
    }

    /// Handles a reply for which the follower has no pending request. The only possible effect is
    /// that the follower adopts a higher `term`.
    pub fn stray_answer(&mut self, term: u64) -> Outcome {
        if term <= self.term {
            return Outcome::Dropped;
        }
        self.enter_term(term);
        Outcome::Taken(None)
    }

    /// Handles an `AppendEntries` request from the leader of `term`. `previous` is the term and
    /// index of the entry that precedes `entries`.
    #[expect(clippy::too_many_arguments, reason = "the fields of the thesis's RPC")]
    pub fn append_entries(
        &mut self,
        now: u64,
        from: u64,
        term: u64,
        previous: (u64, u64),
        entries: &[ModelEntry],
        commit: u64,
        round: u64,
    ) -> Outcome {
        if term < self.term {
            return Outcome::Taken(Some(Reply::StaleTerm));
        }
        if term > self.term {
            self.enter_term(term);
        } else if self.leader.is_some_and(|leader| leader != from)
            || self.contradicts_verified_log(previous, entries)
        {
            return Outcome::Dropped;
        }

        self.follow(Some(from));
        self.leader_contact = Some((from, now));
        self.round = self.round.max(round);

        let (previous_term, previous_index) = previous;
        if self.term_at(previous_index) != Some(previous_term) {
            return self.reject_append(previous_term, previous_index);
        }

        for (index, entry) in (previous_index + 1..).zip(entries) {
            let (entry_term, _) = entry;
            match self.term_at(index) {
                Some(held) if held == *entry_term => continue,
                Some(_) if index <= self.commit => return Outcome::Stop,
                Some(_) => self.log.truncate(index as usize - 1),
                None => {}
            }
            self.log.push(entry.clone());
        }
        self.verified = self.verified.max(previous_index + entries.len() as u64);
        self.commit = self.commit.max(commit.min(self.verified));

        let has_news = self.reported_rejection
            || self.round > self.reported_round
            || self.verified > self.reported_match;
        self.reported_rejection = false;
        self.reported_round = self.round;
        self.reported_match = self.verified;
        Outcome::Taken(has_news.then_some(Reply::Matched(self.verified)))
    }

    /// Returns whether an append first conflicts with an uncommitted entry that is already known to
    /// match the current leader's log.
    fn contradicts_verified_log(&self, previous: (u64, u64), entries: &[ModelEntry]) -> bool {
        let (previous_term, previous_index) = previous;
        let conflict = if self.term_at(previous_index) == Some(previous_term) {
            let mut indexed = (previous_index + 1..).zip(entries);
            indexed.find(|(at, (term, _))| self.term_at(*at) != Some(*term)).map(|(at, _)| at)
        } else {
            Some(previous_index)
        };
        conflict.is_some_and(|at| at > self.commit && at <= self.verified)
    }

    fn reject_append(&mut self, previous_term: u64, previous_index: u64) -> Outcome {
        if previous_index <= self.commit {
            return Outcome::Stop;
        }

        // Find the last entry that may match: its index and term must not exceed those of
        // the append's previous entry.
        let mut index = previous_index.min(self.log.len() as u64);
        while index > 0 && self.term_at(index).is_some_and(|term| term > previous_term) {
            index -= 1;
        }
        // The hint is never below the commit index, because every leader has all committed entries.
        let index = index.max(self.commit);
        let hint = (self.term_at(index).unwrap_or(0), index);

        self.reported_rejection = true;
        self.reported_round = self.round;
        Outcome::Taken(Some(Reply::Refused { previous: previous_index, hint }))
    }
}
