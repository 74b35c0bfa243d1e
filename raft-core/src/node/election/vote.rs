//! The voter's side of an election (thesis §3.4, §3.6.1, §3.8, §4.2.3, §9.6).
//!
//! A node votes at most once per term and persists the vote before sending it. Any two majorities
//! overlap, so at most one candidate wins a term. Responding to a pre-vote changes no term or vote, and
//! delays no timer. A leader without a quorum steps down if the request proves it deposed.

use crate::{
    error::Rejected,
    input::Changed,
    message::{Message, PreVote, PreVoteReply, RequestVote},
    node::Node,
    note::Note,
    role::state::RoleState,
    storage::HardState,
    types::{Instant, LogPosition, NodeId, Role, Term},
};

/// The decision on a vote request, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Granted,
    AlreadyVoted { holder: NodeId },
    LogBehind { ours: LogPosition },
}

/// Decides on a vote request for the current term, without changing any state.
fn decide_vote(hard: &HardState, ours: LogPosition, from: NodeId, last: LogPosition) -> Verdict {
    match hard.vote {
        Some(holder) if holder != from => Verdict::AlreadyVoted { holder },
        // Positions compare by term and then by index, which is the thesis's "at least as
        // up-to-date".
        _ if last < ours => Verdict::LogBehind { ours },
        _ => Verdict::Granted,
    }
}

impl Node {
    /// Returns whether this node must assume that a leader other than `candidate` is still active
    /// (thesis §4.2.3).
    ///
    /// That is the case if it received a message from such a leader within the minimum election
    /// timeout, or if a vote promise is still running, including one from before a restart or
    /// before the timeout was shortened. A leader considers itself active if a quorum responded
    /// within the minimum election timeout.
    pub(crate) fn leader_alive(&self, candidate: NodeId) -> bool {
        let timeout_ns = self.options.election_min_ns;
        let in_contact = match &self.role {
            RoleState::Leader(leader) => self.now.since(leader.rounds.contact()) < timeout_ns,
            _ => self.contact.is_some_and(|(leader, at)| {
                let is_recent = self.now.since(at) < timeout_ns || self.promise.outlasts(self.now);
                leader != candidate && is_recent
            }),
        };
        in_contact || self.boot_promise_holds()
    }

    /// Returns whether a promise not to elect another leader, made before the restart, may still be
    /// running. Such a promise cannot be shortened.
    pub(crate) fn boot_promise_holds(&self) -> bool {
        self.promise.holds_from_boot(self.now.since(self.booted_at))
    }

    /// Returns whether this node must not vote for `candidate` now, because of recent contact with
    /// a leader or a promise to a leader from before the restart.
    pub(crate) fn is_bound_against(&self, candidate: NodeId) -> bool {
        self.boot_promise_holds() || (self.options.check_quorum && self.leader_alive(candidate))
    }

    /// Returns when this node's vote promise expires, including a promise from before the restart.
    ///
    /// Returns `None` if no promise is running, or if this node is the sole voter of a committed
    /// configuration. The configuration must be committed because, until then, a leader that is
    /// being removed may still lead and hold a lease based on this node's promise alone.
    pub(crate) fn bound_until(&self) -> Option<Instant> {
        let until = self.promise.expiry(self.booted_at);
        let is_committed = self.markers.history.newest().index <= self.commit;
        let is_sole_voter = is_committed && !self.has_other_voters();
        (self.now < until && !is_sole_voter).then_some(until)
    }

    /// Handles a vote request for the current term. A granted vote is sent only after the hard
    /// state is durable.
    ///
    /// `authorised` means that the previous term's leader is transferring leadership to this
    /// candidate, which releases this node from its vote promise to that leader.
    pub(crate) fn on_request_vote(
        &mut self,
        from: NodeId,
        request: RequestVote,
        authorised: bool,
    ) -> Result<(), Rejected> {
        let verdict = decide_vote(&self.hard, self.log.last(), from, request.last);
        let granted = verdict == Verdict::Granted;
        if granted && self.hard.vote.is_none() && !authorised && self.is_bound_against(from) {
            return self.reject_while_bound(from, self.hard.term, request.last);
        }

        match verdict {
            Verdict::Granted => {
                if self.hard.vote.is_none() {
                    self.cast_vote(from);
                }
                if self.role() == Role::PreCandidate {
                    // Abandon the pre-vote, because this node has just voted for another candidate.
                    self.become_follower(self.hard.term, None);
                }
                self.note(Note::VoteGranted { candidate: from });
            }
            Verdict::AlreadyVoted { holder } => {
                if let RoleState::Candidate(rivalry) = &mut self.role
                    && self.configuration.seat(from).may_lead()
                {
                    rivalry.rank((self.hard.node, self.log.last()), (from, request.last));
                }
                self.note(Note::AlreadyVoted { candidate: from, holder });
            }
            Verdict::LogBehind { ours } => {
                if !self.leader_alive(from) {
                    self.election.mark_needed();
                }
                self.shorten_election_backoff();
                self.note(Note::LogBehind { candidate: from, ours });
            }
        }

        if let Some(peer) = self.peer_mut(from) {
            peer.replies.queue_vote(granted);
        }
        assert!(!granted || self.hard.vote == Some(from), "inv:one-vote-per-term");
        Ok(())
    }

    /// Records this term's vote for `candidate` in the hard state.
    fn cast_vote(&mut self, candidate: NodeId) {
        self.hard.change(&mut self.writes).vote = Some(candidate);
        self.election.on_vote_cast(self.now);
        self.changed(Changed::VOTE);

        if self.options.check_quorum {
            // Persist the future vote promise together with the vote. Otherwise, on a slow disk,
            // replies to the new leader's first heartbeats would wait for another write.
            let promise = self.options.election_min_ns;
            let hard = self.hard.change(&mut self.writes);
            hard.promise_ns = hard.promise_ns.max(promise);
        }
    }

    /// Handles a vote request that arrives while this node is bound to a leader.
    ///
    /// A member gets no reply: it retries, and by then the promise may have expired. A non-member
    /// is sent `NotMember`, so its request counts as accepted (see hashicorp/raft #524, LogCabin
    /// #56, willemt/raft #58).
    pub(crate) fn reject_while_bound(
        &mut self,
        from: NodeId,
        term: Term,
        last: LogPosition,
    ) -> Result<(), Rejected> {
        self.note(Note::LeaderAlive { candidate: from });
        self.queue_not_member(from, term, last);
        if self.is_non_member(from) { Ok(()) } else { Err(Rejected::LeaderAlive) }
    }

    /// Sends the pending vote replies, holding back a granted vote until it is durable. The
    /// election timer restarts when the vote is sent, not while it waits for the disk (Ratis-980).
    pub(crate) fn send_vote_replies(&mut self) {
        let durable = self.writes.durable_hard(&self.hard);
        let mut sent_grant = false;
        let term = self.hard.term;
        self.with_peers(|node, peer| {
            let Some(pending) = peer.replies.allocated() else { return };
            let is_durable = durable.term == term && durable.vote == Some(peer.id);
            if let Some(reply) = pending.take_vote(is_durable) {
                sent_grant |= reply.granted;
                node.send(peer, Message::VoteReply(reply));
            }
        });

        if sent_grant && self.role() == Role::Follower {
            self.restart_election_timer();
            self.election.on_vote_sent(self.now, &self.options);
            self.defer_to_successor();
        }
    }

    /// Handles a pre-vote request, whatever the sender's term.
    pub(crate) fn on_pre_vote(&mut self, from: NodeId, request: PreVote) {
        if self.role() == Role::Leader
            && request.last.term > self.hard.term
            && !self.leader_alive(from)
        {
            // The sender has an entry of a later leader. Without check-quorum, this node might never
            // learn that otherwise, because the sender may be missing from its configuration.
            self.become_follower(self.hard.term, None);
        }

        let alive = self.leader_alive(from);
        let may_vote_in_term = request.campaign_term > self.hard.term
            || (request.campaign_term == self.hard.term
                && self.hard.vote.is_none_or(|vote| vote == from));
        let granted = may_vote_in_term && request.last >= self.log.last() && !alive;
        if alive {
            self.note(Note::LeaderAlive { candidate: from });
        } else if request.last < self.log.last() {
            self.election.mark_needed();
            self.shorten_election_backoff();
        }

        if let Some(peer) = self.peer_mut(from) {
            peer.replies.queue_pre_vote(PreVoteReply { round: request.round, granted });
        }
    }

    /// Sends the pending pre-vote replies. The caller must have checked that the current term is
    /// durable.
    pub(crate) fn send_pre_vote_replies(&mut self) {
        let is_leader = self.role() == Role::Leader;
        self.with_peers(|node, peer| {
            let Some(pending) = peer.replies.allocated() else { return };
            if let Some(mut reply) = pending.take_pre_vote() {
                reply.granted &= !is_leader;
                node.send(peer, Message::PreVoteReply(reply));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ClusterId, GroupId, Incarnation, LogIndex, Term};

    #[test]
    fn every_combination_of_vote_and_log() {
        let at = |term, index| LogPosition::new(Term(term), LogIndex(index));
        let mut hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        hard.term = Term(5);

        for vote in [None, Some(NodeId(2)), Some(NodeId(3))] {
            hard.vote = vote;
            for ours in [at(0, 0), at(2, 4), at(3, 1)] {
                for theirs in [at(0, 0), at(2, 3), at(2, 4), at(2, 9), at(3, 1), at(4, 1)] {
                    let got = decide_vote(&hard, ours, NodeId(2), theirs);
                    // Reference implementation, following thesis §3.6.1.
                    let up_to_date = theirs.term > ours.term
                        || (theirs.term == ours.term && theirs.index >= ours.index);
                    let want = match vote {
                        Some(NodeId(3)) => Verdict::AlreadyVoted { holder: NodeId(3) },
                        _ if up_to_date => Verdict::Granted,
                        _ => Verdict::LogBehind { ours },
                    };
                    assert_eq!(got, want, "{vote:?} {ours} {theirs}");
                }
            }
        }
    }
}
