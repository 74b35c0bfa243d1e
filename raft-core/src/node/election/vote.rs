//! Voting: who gets this node's single vote in a term, and who would get it.
//!
//! A vote is a promise kept on disk. Any two majorities share a node, and that node promises once
//! per term, so at most one candidate can collect a majority of promises. A pre-vote is only a
//! question: no term, no vote, no timer changes. Thesis §3.4, §3.6.1 (election restriction), §3.8,
//! §4.2.3 (a living leader), §9.6.

use crate::{
    error::Rejected,
    input::Changed,
    message::{Message, PreVote, PreVoteReply, RequestVote, VoteReply},
    node::Node,
    note::Note,
    role::state::RoleState,
    storage::HardState,
    types::{Instant, LogPosition, NodeId, Role},
};

/// The answer to a candidate together with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Granted,
    AlreadyVoted { holder: NodeId },
    LogBehind { ours: LogPosition },
}

/// Judges one request of our own term and changes nothing.
fn decide_vote(own: &HardState, ours: LogPosition, from: NodeId, last: LogPosition) -> Verdict {
    match own.vote {
        Some(holder) if holder != from => Verdict::AlreadyVoted { holder },
        // Positions compare by term, then by index: the thesis's "at least as up-to-date".
        _ if last < ours => Verdict::LogBehind { ours },
        _ => Verdict::Granted,
    }
}

impl Node {
    /// Whether a leader other than `asker` was heard from within the shortest election timeout, or
    /// may have been before a restart (thesis §4.2.3). The leader itself counts as having heard
    /// when a quorum answered it lately. A promise given lasts, also if the timeout was shortened
    /// since.
    pub(crate) fn leader_alive(&self, asker: NodeId) -> bool {
        let patience = self.options.election_min_ns;
        let heard = match &self.role {
            RoleState::Leader(leader) => self.now.since(leader.contact) < patience,
            _ => self.contact.is_some_and(|(leader, at)| {
                let lately = self.now.since(at) < patience || self.now < self.promise.until;
                leader != asker && lately
            }),
        };
        heard || self.promise_holds()
    }

    /// Whether a promise given before the restart may still bind. Nothing shortens it.
    pub(crate) fn promise_holds(&self) -> bool {
        self.now.since(self.booted_at) < self.promise.boot_ns
    }

    /// Whether this node may not help to elect `asker` now.
    pub(crate) fn is_bound_against(&self, asker: NodeId) -> bool {
        self.promise_holds() || self.options.check_quorum && self.leader_alive(asker)
    }

    /// Until when this node is bound to a leader of before the restart, or to one it heard since;
    /// `None` if it is not, or if nobody else votes. That must be committed: until then a leader
    /// that leaves may still lead, and hold its lease by this node's word alone.
    pub(crate) fn bound_until(&self) -> Option<Instant> {
        let boot = self.booted_at.plus(self.promise.boot_ns);
        let until = boot.max(self.promise.until);
        let decided = self.markers.history.newest().0 <= self.commit;
        let alone = decided && !self.has_other_voters();
        (self.now < until && !alone).then_some(until)
    }

    /// Answers a request whose term is already our own. `authorised`: the leader of the term we
    /// were in hands over to this candidate, so what we promised that leader does not bind. The
    /// reply waits behind the write of the hard state: a promise is given after it is durable.
    pub(crate) fn on_request_vote(
        &mut self,
        from: NodeId,
        request: RequestVote,
        authorised: bool,
    ) -> Result<(), Rejected> {
        let verdict = decide_vote(&self.hard, self.log.last(), from, request.last);
        let granted = verdict == Verdict::Granted;
        if granted && self.hard.vote.is_none() && !authorised && self.is_bound_against(from) {
            return self.refuse_bound(from, request.last);
        }
        match verdict {
            Verdict::Granted => {
                if self.hard.vote.is_none() {
                    self.hard.change(&mut self.writes).vote = Some(from);
                    self.election.retry_at = self.now;
                    self.changed(Changed::VOTE);
                    if self.options.check_quorum {
                        // What is promised to a leader once it is heard is written with the vote:
                        // on a slow disk its first heartbeats would else stay without an answer.
                        let promise = self.options.election_min_ns;
                        let hard = self.hard.change(&mut self.writes);
                        hard.promise_ns = hard.promise_ns.max(promise);
                    }
                }
                if self.role() == Role::PreCandidate {
                    // Its own plans are moot: it has just given its vote of this term away.
                    self.become_follower(self.hard.term, None);
                }
                self.note(Note::VoteGranted { candidate: from });
            }
            Verdict::AlreadyVoted { holder } => {
                self.note(Note::AlreadyVoted { candidate: from, holder });
            }
            Verdict::LogBehind { ours } => {
                self.election.needed |= !self.leader_alive(from);
                self.shorten_election_backoff();
                self.note(Note::LogBehind { candidate: from, ours });
            }
        }
        if let Some(peer) = self.peer_mut(from) {
            peer.replies.vote = Some(granted || peer.replies.vote == Some(true));
        }
        assert!(!granted || self.hard.vote == Some(from), "inv:one-vote-per-term");
        Ok(())
    }

    /// A candidate asks while we are bound to a leader. No answer: it asks again, and by then the
    /// promise is over. Who is no member learns that instead (hashicorp/raft #524, LogCabin #56,
    /// willemt/raft #58), so its message was taken.
    pub(crate) fn refuse_bound(&mut self, from: NodeId, last: LogPosition) -> Result<(), Rejected> {
        self.note(Note::LeaderAlive { candidate: from });
        self.queue_not_member(from, last);
        if self.is_non_member(from) { Ok(()) } else { Err(Rejected::LeaderAlive) }
    }

    /// Sends the votes and refusals whose gate is open. The election timer restarts with a grant
    /// that leaves, not with one that waits for the disk (Ratis-980).
    pub(crate) fn send_vote_replies(&mut self) {
        let durable = self.writes.durable_hard(&self.hard);
        let mut gave = false;
        let term = self.hard.term;
        self.with_peers(|node, peer| {
            let Some(granted) = peer.replies.vote else { return };
            if granted && !(durable.term == term && durable.vote == Some(peer.id)) {
                return;
            }
            peer.replies.vote = None;
            gave |= granted;
            node.send(peer, Message::VoteReply(VoteReply { granted }));
        });
        if gave && self.role() == Role::Follower {
            self.restart_election_timer();
            self.vote_given();
        }
    }

    /// Answers an asker; its own term may be anything.
    pub(crate) fn on_pre_vote(&mut self, from: NodeId, ask: PreVote) {
        let alive = self.leader_alive(from);
        let term_open = ask.campaign_term > self.hard.term
            || ask.campaign_term == self.hard.term
                && self.hard.vote.is_none_or(|vote| vote == from);
        let granted = term_open && ask.last >= self.log.last() && !alive;
        self.election.needed |= !alive && ask.last < self.log.last();
        if alive {
            self.note(Note::LeaderAlive { candidate: from });
        }
        if let Some(peer) = self.peer_mut(from) {
            // Only the newest question is answered; an older round's answer would be ignored.
            if peer.replies.pre_vote.is_none_or(|owed| owed.round <= ask.round) {
                peer.replies.pre_vote = Some(PreVoteReply { round: ask.round, granted });
            }
        }
    }

    /// Sends the answers; the caller has checked that our term is durable.
    pub(crate) fn send_pre_vote_replies(&mut self) {
        let leading = self.role() == Role::Leader;
        self.with_peers(|node, peer| {
            if let Some(mut reply) = peer.replies.made().and_then(|owed| owed.pre_vote.take()) {
                reply.granted &= !leading;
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
        let mut own = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        own.term = Term(5);
        for vote in [None, Some(NodeId(2)), Some(NodeId(3))] {
            own.vote = vote;
            for ours in [at(0, 0), at(2, 4), at(3, 1)] {
                for theirs in [at(0, 0), at(2, 3), at(2, 4), at(2, 9), at(3, 1), at(4, 1)] {
                    let got = decide_vote(&own, ours, NodeId(2), theirs);
                    // The slow twin, spelled out as in §3.6.1.
                    let up_to_date = theirs.term > ours.term
                        || theirs.term == ours.term && theirs.index >= ours.index;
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
