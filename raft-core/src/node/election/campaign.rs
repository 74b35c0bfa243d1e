//! The candidate's side of an election: timeouts, vote requests and counting (thesis §3.4, §9.6).
//!
//! A candidate sends vote requests only after its vote for itself and the log position that it
//! advertises are durable. Otherwise it could crash, forget the term, and win the same term twice.
//! Its own vote also counts only once it is durable.

use crate::{
    error::Rejected,
    membership::seat::Seat,
    message::{Message, PreVote, PreVoteReply, RequestVote, RoundId, VoteReply},
    node::Node,
    peer::Peer,
    role::{election::OTHERS_FIRST_TIMEOUTS, state::RoleState},
    types::{Incarnation, NUMBER_MAX, NodeId, Role, Term},
};

/// How long a former leader waits for its successor, in maximum election timeouts.
const SUCCESSOR_TIMEOUTS: u64 = 2;

/// The time without a leader, in maximum election timeouts, after which a node also sends its
/// requests to learners.
const LEADERLESS_TIMEOUTS: u64 = 10;

impl Node {
    /// Handles expiry of the election timer, starting an election unless something requires the
    /// node to wait.
    pub(crate) fn on_election_timeout(&mut self) {
        // Wait until the last entry's label (a number set by the application) has been read from
        // disk, because entries appended by a new leader or a forced recovery inherit it.
        self.request_last_label();
        if self.awaits_last_label() {
            self.election.expire_at(self.now.plus(self.options.heartbeat_ns));
            return;
        }

        self.watch_for_stalls();
        if self.options.priority == 0 && self.role() == Role::Follower {
            self.count_unopposed_timeouts();
        }

        if !self.may_campaign() {
            self.query_own_membership();
            self.restart_election_timer();
            return;
        }
        if self.waits_for_own_work() {
            self.restart_election_timer();
            return;
        }

        let delay_ns = self
            .wait_for_better_candidates()
            .saturating_add(self.election.wait_after_split(&self.role, &self.options));
        if self.election.delay_once(self.now, delay_ns) {
            return;
        }

        if let Some(until) = self.bound_until() {
            // Campaigning means voting for oneself, so wait until the node's promise not to elect
            // another leader expires.
            self.election.expire_at(until);
            return;
        }

        self.begin_election(Term::ZERO);
    }

    /// Returns for how long this node delays its campaign because others are more suitable leaders.
    fn wait_for_better_candidates(&self) -> u64 {
        let goes_first = self.is_preferred_leader() || self.is_fallback_successor();
        if goes_first || !self.has_rivals() {
            return 0;
        }

        self.options.election_max_ns.saturating_mul(OTHERS_FIRST_TIMEOUTS)
    }

    /// Sends pre-votes only to learn whether this node is still a member. A node that cannot
    /// campaign and has no leader may have been removed while it was offline, in which case the
    /// recipients respond with `NotMember`.
    fn query_own_membership(&mut self) {
        if !self.own_membership.knows_removal() || self.awaits_commit_of_removal() {
            let includes_learners = self.queries_learners();
            self.query_peers(|seat| seat.is_voter() || includes_learners);
        }
    }

    /// Sends pre-votes that start no election, but to which a `NotMember` may be the reply. They go to
    /// the peers whose seat `is_asked`.
    pub(crate) fn query_peers(&mut self, is_asked: impl Fn(Seat) -> bool) {
        let may_query =
            self.is_in_service() && self.holds_recovery_entry() && !self.configuration.is_blank();
        if !may_query {
            return;
        }

        for peer in &mut self.peers {
            peer.request_due = is_asked(peer.seat);
        }
        self.leave_fast_path();
    }

    /// Returns whether vote requests should also go to learners, which is the case after a long
    /// time without a leader. This node and all the voters that it knows may have been removed, and
    /// its learners may be the current voters, which can tell it so.
    pub(crate) fn queries_learners(&self) -> bool {
        let last_contact = self.contact.map_or(self.booted_at, |(_, at)| at);
        let timeout_ns = self.options.election_max_ns.saturating_mul(LEADERLESS_TIMEOUTS);
        self.now.since(last_contact) > timeout_ns
    }

    /// Extends the election timer after this candidate's own vote became durable, in proportion to
    /// how long that write took.
    ///
    /// The voters probably need as long to persist their votes, so with slow disks no election
    /// would finish within the normal timeout. The extension is random, because two candidates
    /// whose timeouts differ by less than one write would keep splitting the vote.
    pub(crate) fn on_own_vote_durable(&mut self) {
        self.election.extend(self.now, self.now.since(self.role_since), &self.options);
    }

    /// Lets the other voters time out first if this node has just given up leadership on request.
    ///
    /// The target's election can fail, for example in wire version 0, which cannot release voters
    /// from their promise. This node would then probably win again, because no promise holds
    /// against it.
    pub(crate) fn defer_to_successor(&mut self) {
        if self.handover.watched_target().is_some() {
            let wait_ns = self.options.election_max_ns.saturating_mul(SUCCESSOR_TIMEOUTS);
            self.election.postpone_to(self.now.plus(wait_ns));
        }
    }

    /// Shortens an extended election timer when a candidate with an outdated log requests a vote or
    /// pre-vote while this node has not voted in its term, or when the only possible leader enters such a term.
    ///
    /// The extension came from this node's own candidacy in an earlier term and no longer serves a
    /// purpose. The new timer leaves just enough time for the other candidate's election.
    pub(crate) fn shorten_election_backoff(&mut self) {
        let idle =
            self.role() == Role::Follower && self.hard.vote.is_none() && self.leader.is_none();
        if idle {
            self.election.shorten_backoff(self.now, self.election_range(), &self.options);
        }
    }

    /// Starts a regular election, with Pre-Vote if enabled, for a term of at least `min_term`.
    pub(crate) fn begin_election(&mut self, min_term: Term) {
        self.election.on_campaign();
        if self.options.pre_vote {
            self.become_pre_candidate(min_term);
        } else {
            self.become_candidate(min_term);
        }
        self.settle_candidacy();
    }

    /// Returns the next term, or `None` if it would exceed the maximum.
    pub(crate) fn campaign_term(&self) -> Option<Term> {
        self.hard.term.next().filter(|term| term.0 <= NUMBER_MAX)
    }

    /// Schedules a retry of the vote or pre-vote request to each voter that has not responded (thesis
    /// §3.3). Learners are included after a long time without a leader.
    pub(crate) fn repeat_vote_requests(&mut self) {
        let include_learners = self.queries_learners();
        for peer in &mut self.peers {
            peer.request_due |=
                peer.granted.is_none() && (peer.seat.is_voter() || include_learners);
        }
        self.election.on_requests_scheduled(self.now, &self.options);
    }

    /// Sends the scheduled vote or pre-vote requests. Vote requests wait until the node's own vote
    /// and its log are durable.
    pub(crate) fn send_requests(&mut self) {
        let last = self.log.last();
        let message = match self.role {
            RoleState::PreCandidate { round, .. } => {
                let Some(campaign_term) = self.campaign_term() else { return };
                let round = RoundId { boot: self.boot_id, number: round };
                Message::PreVote(PreVote { round, campaign_term, last })
            }
            RoleState::Candidate(_) => {
                let is_durable = self.own_vote_durable() && self.writes.durable() >= last.index;
                if !is_durable {
                    return;
                }
                Message::RequestVote(RequestVote {
                    last,
                    authorised_by: self.handover.authorised_by(),
                })
            }
            RoleState::Follower => {
                // A follower sends a pre-vote only to check its membership, and starts no election.
                let Some(campaign_term) = self.campaign_term() else { return };
                let round = RoundId { boot: self.boot_id, number: self.election.pre_vote_round() };
                Message::PreVote(PreVote { round, campaign_term, last })
            }
            RoleState::Leader(_) => return,
        };

        self.with_peers(|node, peer| {
            if core::mem::take(&mut peer.request_due) {
                node.send_to((peer.id, node.incarnation_to_ask(peer)), message.clone());
            }
        });
    }

    /// Returns the incarnation to which a vote request for `peer` is addressed.
    fn incarnation_to_ask(&self, peer: &Peer) -> Incarnation {
        if self.options.unique_incarnations {
            // A disk that has merely responded under a voter's id must not take that for its seat.
            self.configuration.incarnation(peer.id)
        } else {
            peer.addressed_incarnation()
        }
    }

    /// Counts the votes without waiting for a reply, because a sole voter already has a quorum and
    /// a candidate's own vote may have become durable.
    pub(crate) fn settle_candidacy(&mut self) {
        if self.role() == Role::PreCandidate {
            self.tally_pre_votes();
        }
        if self.role() == Role::Candidate {
            self.tally_votes();
        }
    }

    /// Handles a vote reply for the current term.
    pub(crate) fn on_vote_reply(&mut self, from: NodeId, reply: VoteReply) -> Result<(), Rejected> {
        let RoleState::Candidate(rivalry) = &mut self.role else { return Err(Rejected::Stale) };

        if !reply.granted && self.peers.iter().all(|peer| peer.granted != Some(false)) {
            rivalry.on_first_rejection(self.now.since(self.role_since));
            self.election.on_first_rejection(self.now, rivalry, &self.options);
        }
        if let Some(peer) = self.peer_mut(from) {
            // A granted vote is final, so a rejection that arrives after it must be an older reply.
            peer.granted = Some(reply.granted || peer.granted == Some(true));
        }
        self.tally_votes();
        Ok(())
    }

    /// Handles a pre-vote reply. Replies from earlier rounds or boots are rejected as stale.
    pub(crate) fn on_pre_vote_reply(
        &mut self,
        from: NodeId,
        reply: PreVoteReply,
    ) -> Result<(), Rejected> {
        let round = match self.role {
            RoleState::PreCandidate { round, .. } => round,
            // The follower was only checking its membership, and the reply confirms it.
            RoleState::Follower => self.election.pre_vote_round(),
            RoleState::Candidate(_) | RoleState::Leader(_) => return Err(Rejected::Stale),
        };
        if reply.round != (RoundId { boot: self.boot_id, number: round }) {
            return Err(Rejected::Stale);
        }

        if let Some(peer) = self.peer_mut(from) {
            peer.granted = Some(reply.granted || peer.granted == Some(true));
        }
        self.tally_pre_votes();
        Ok(())
    }

    pub(crate) fn tally_pre_votes(&mut self) {
        let RoleState::PreCandidate { min_term, .. } = self.role else { return };
        if self.is_quorum(true, |peer| peer.granted == Some(true)) {
            self.become_candidate(min_term);
            self.tally_votes();
        }
    }

    pub(crate) fn tally_votes(&mut self) {
        let own_counts = self.own_vote_durable();
        let won = self.is_quorum(own_counts, |peer| peer.granted == Some(true));

        // Even with a quorum of other votes, wait until this node's own vote is durable, because
        // its leadership of the term must survive a crash.
        if won && own_counts && self.role() == Role::Candidate {
            // A new leader must know the last entry's label, from which it continues.
            self.request_last_label();
            if !self.awaits_last_label() {
                self.become_leader();
            }
        }
    }

    pub(crate) fn own_vote_durable(&self) -> bool {
        let durable = self.writes.durable_hard(&self.hard);
        durable.term == self.hard.term && durable.vote == Some(self.hard.node)
    }
}
