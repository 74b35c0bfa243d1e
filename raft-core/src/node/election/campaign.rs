//! Campaigning: what happens when the election timer runs out, who is asked, and who has won.
//!
//! A request for votes says two things about this node's disk: the vote for itself is there, and so
//! is the log it boasts of. It leaves only when both are true; sent earlier, a crash could let the
//! node win the same term twice. The own vote counts when it is durable and not before. Thesis
//! §3.4, §9.6.

use crate::{
    error::Rejected,
    message::{Message, PreVote, PreVoteReply, RequestVote, RoundId, VoteReply},
    node::{Node, timer::stretch},
    role::state::RoleState,
    types::{NUMBER_MAX, NodeId, Role, Term},
};

/// So many of the longest election timeouts a node leaves to others that are fit to lead.
const OTHERS_FIRST_TIMEOUTS: u64 = 4;

/// So many of the longest election timeouts without a leader are a long time.
const ALONE_TIMEOUTS: u64 = 10;

/// Lost elections after which candidates part no further.
const SLOW_LOSSES_MAX: u8 = 8;

impl Node {
    /// The election timer ran out.
    pub(crate) fn on_election_timeout(&mut self) {
        // Who leads goes on from it, and so does whoever is told to recover without a majority.
        if self.awaits_last_label() {
            self.election.at = self.now.plus(self.options.heartbeat_ns);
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
        let others = self.peers.iter().any(|peer| peer.seat.may_lead());
        if others
            && !self.is_preferred_leader()
            && !core::mem::replace(&mut self.election.waited, true)
        {
            let others_first = self.options.election_max_ns.saturating_mul(OTHERS_FIRST_TIMEOUTS);
            self.election.at = self.now.plus(others_first);
            return;
        }
        if let Some(until) = self.bound_until() {
            // A campaign is a vote for oneself, and this node has promised not to give one.
            self.election.at = until;
            return;
        }
        self.begin_election(Term::ZERO);
    }

    /// Nobody leads, as far as is heard here. Who may not campaign is perhaps no member any more
    /// and was away when it was told: whoever is asked for a vote says so.
    fn query_own_membership(&mut self) {
        let asks = self.speaks() && self.holds_recovery_entry() && !self.configuration.is_blank();
        if !asks || self.changes.told_removed {
            return;
        }
        let widely = self.queries_learners();
        for peer in &mut self.peers {
            peer.request_due = peer.seat.is_voter() || widely;
        }
        self.leave_fast_path();
    }

    /// Who has heard no leader for long was perhaps removed, and the voters that it knows as well.
    /// Its learners may be the voters of today, who can tell.
    pub(crate) fn queries_learners(&self) -> bool {
        let heard = self.contact.map_or(self.booted_at, |(_, at)| at);
        let patience = self.options.election_max_ns.saturating_mul(ALONE_TIMEOUTS);
        self.now.since(heard) > patience
    }

    /// The own vote is on disk. That of the others takes as long, and they wait for it: so does
    /// this candidate, or a slow disk would let nobody be elected. Chance decides how long: timeouts
    /// that differ by less than a write takes let two candidates stand at the same time for ever.
    pub(crate) fn own_vote_written(&mut self) {
        self.extend_election_timeout(self.now.since(self.role_since));
    }

    /// So does a voter: if this candidate loses, several would else stand again within one write. What
    /// took longer than a timeout may have been an outage.
    pub(crate) fn vote_given(&mut self) {
        let since = core::mem::replace(&mut self.election.retry_at, self.now);
        let took = self.now.since(since);
        self.extend_election_timeout(took.min(self.options.election_max_ns));
    }

    pub(crate) fn extend_election_timeout(&mut self, took: u64) {
        let least = took.saturating_mul(2);
        if self.now.plus(least) > self.election.at {
            let wait = self.election.jitter.between(least, took.saturating_mul(6));
            self.election.at = self.now.plus(wait);
        }
    }

    /// Somebody refused, so there are several candidates or a better one, and the long wait that
    /// [`own_vote_written`](Self::own_vote_written) chose may be in vain: what made the own disk slow is
    /// perhaps over. Each time that it is not parts the candidates further, until that outgrows a write.
    fn vote_refused(&mut self) {
        let options = &self.options;
        let usual = stretch(options.election_max_ns, options.priority);
        if self.election.at <= self.now.plus(usual) {
            return;
        }
        self.election.slow_losses =
            self.election.slow_losses.saturating_add(1).min(SLOW_LOSSES_MAX);
        let times = 16_u64.saturating_pow(self.election.slow_losses.into());
        let most = options.election_max_ns.saturating_mul(times);
        let wait = self.election.jitter.between(options.election_min_ns, most);
        let at = self.now.plus(stretch(wait, options.priority));
        self.election.at = self.election.at.min(at);
    }

    /// A worse candidate asks in a term in which this node has no part yet. A long wait that its own
    /// candidacy of an earlier term chose is in vain, but for the time that the other's election takes.
    pub(super) fn shorten_election_backoff(&mut self) {
        let most = self.options.election_max_ns.saturating_mul(OTHERS_FIRST_TIMEOUTS);
        let at = self.now.plus(stretch(most, self.options.priority));
        let idle =
            self.role() == Role::Follower && self.hard.vote.is_none() && self.leader.is_none();
        if idle && !self.election.waited && self.election.at > at.plus(most) {
            self.restart_election_timer();
            self.election.at = at.plus(self.election.at.since(self.now));
        }
    }

    /// Starts an ordinary election, in a term of at least `min_term`.
    pub(crate) fn begin_election(&mut self, min_term: Term) {
        self.election.waited = false;
        if self.options.pre_vote {
            self.become_pre_candidate(min_term);
        } else {
            self.become_candidate(min_term);
        }
        self.settle_candidacy();
    }

    /// The next term, unless numbers end there.
    pub(crate) fn campaign_term(&self) -> Option<Term> {
        self.hard.term.next().filter(|term| term.0 <= NUMBER_MAX)
    }

    /// Repeats the request to everybody who has not answered (thesis §3.3).
    pub(crate) fn repeat_vote_requests(&mut self) {
        let widely = self.queries_learners();
        for peer in &mut self.peers {
            peer.request_due |= peer.granted.is_none() && (peer.seat.is_voter() || widely);
        }
        self.election.retry_at = self.now.plus(self.options.heartbeat_ns);
    }

    /// Sends requests whose gate is open.
    pub(crate) fn send_requests(&mut self) {
        let last = self.log.last();
        let durable = self.writes.durable_hard(&self.hard);
        let message = match self.role {
            RoleState::PreCandidate { round, .. } => {
                let Some(campaign_term) = self.campaign_term() else { return };
                let round = RoundId { boot: self.boot_id, number: round };
                Message::PreVote(PreVote { round, campaign_term, last })
            }
            RoleState::Candidate => {
                let backed = durable.term == self.hard.term
                    && durable.vote == Some(self.hard.node)
                    && self.writes.durable() >= last.index;
                if !backed {
                    return;
                }
                Message::RequestVote(RequestVote { last, authorised_by: self.handover.authorised })
            }
            RoleState::Follower => {
                // A question that is answered, and no election.
                let Some(campaign_term) = self.campaign_term() else { return };
                let round =
                    RoundId { boot: self.boot_id, number: self.election.pre_vote_rounds.into() };
                Message::PreVote(PreVote { round, campaign_term, last })
            }
            RoleState::Leader(_) => return,
        };
        self.with_peers(|node, peer| {
            if core::mem::take(&mut peer.request_due) {
                node.send(peer, message.clone());
            }
        });
    }

    /// A pre-candidate may already have its quorum (a sole voter), a candidate its durable vote.
    pub(crate) fn settle_candidacy(&mut self) {
        if self.role() == Role::PreCandidate {
            self.tally_pre_votes();
        }
        if self.role() == Role::Candidate {
            self.tally_votes();
        }
    }

    /// Takes an answer to our request for a vote; its term is ours.
    pub(crate) fn on_vote_reply(&mut self, from: NodeId, reply: VoteReply) -> Result<(), Rejected> {
        if self.role() != Role::Candidate {
            return Err(Rejected::Stale);
        }
        if !reply.granted && self.peers.iter().all(|peer| peer.granted != Some(false)) {
            self.vote_refused();
        }
        if let Some(peer) = self.peer_mut(from) {
            // A vote once given is never taken back: a late refusal is an older answer.
            peer.granted = Some(reply.granted || peer.granted == Some(true));
        }
        self.tally_votes();
        Ok(())
    }

    /// Takes an answer to our pre-vote; older rounds and boots do not count.
    pub(crate) fn on_pre_vote_reply(
        &mut self,
        from: NodeId,
        reply: PreVoteReply,
    ) -> Result<(), Rejected> {
        let round = match self.role {
            RoleState::PreCandidate { round, .. } => round,
            // It only asked whether it is a member, and is one.
            RoleState::Follower => self.election.pre_vote_rounds.into(),
            RoleState::Candidate | RoleState::Leader(_) => return Err(Rejected::Stale),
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
        // The rest of a quorum never elects without our own durable vote: what we would claim as
        // leader must survive our crash. Nor does a leader begin before it knows the label to go on from.
        if won && own_counts && self.role() == Role::Candidate && !self.awaits_last_label() {
            self.become_leader();
        }
    }

    pub(crate) fn own_vote_durable(&self) -> bool {
        let durable = self.writes.durable_hard(&self.hard);
        durable.term == self.hard.term && durable.vote == Some(self.hard.node)
    }
}
