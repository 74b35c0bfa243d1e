//! Validation of incoming envelopes and dispatch of their messages (thesis §3.3, §4.2.3).
//!
//! A message with a higher term makes the node a follower in that term, except for pre-votes and
//! for vote requests that arrive while a leader is active. A request with a lower term gets a reply
//! that carries the current term, and a reply with a lower term is dropped.

use alloc::boxed::Box;

use crate::{
    error::Rejected,
    input::Changed,
    message::{Envelope, Message, PreVoteReply, RoundId},
    node::{
        Node,
        judge::{check_message, is_from_candidate, is_from_leader},
    },
    peer::progress::Progress,
    types::{BootId, ClusterId, Incarnation, LogPosition, NUMBER_MAX, NodeId, Role, Term},
};

/// An unsolicited pre-vote rejection. A node without a configuration sends it only so that the
/// leader learns the id of its disk (its incarnation).
const NOT_ASKED: PreVoteReply =
    PreVoteReply { round: RoundId { boot: BootId(0), number: 0 }, granted: false };

impl Node {
    /// Returns the sender's position in the peer list if the envelope is from a known member, has
    /// the current term, and all its ids and incarnations are as expected. Such an envelope passes
    /// [`Node::check_envelope`] unless the message itself is malformed.
    #[inline(always)]
    pub(crate) fn known_sender(&self, envelope: &Envelope) -> Option<usize> {
        let hard = &self.hard;
        let known = envelope.term == hard.term
            && envelope.cluster == hard.cluster
            && envelope.group == hard.group
            && envelope.epoch == hard.epoch
            && envelope.to == hard.node
            && (envelope.to_incarnation == hard.incarnation
                || envelope.to_incarnation == Incarnation(0))
            && envelope.from_incarnation != Incarnation(0);
        let place = self.peers.iter().position(|peer| peer.id == envelope.from)?;
        let peer = self.peers.get(place)?;
        let member = peer.seat.is_member() && peer.incarnation == envelope.from_incarnation;
        (known && member).then_some(place)
    }

    /// Validates and handles an incoming message.
    #[inline(never)]
    pub(crate) fn on_receive(&mut self, envelope: Box<Envelope>) -> Result<(), Rejected> {
        self.check_listening(&envelope)?;
        if self.is_unannounced(&envelope) {
            self.report_own_incarnation(&envelope);
            return Ok(());
        }
        if self.is_from_replacement(&envelope) {
            if let Some(peer) = self.peer_mut(envelope.from) {
                peer.progress.supply.replaced_by = envelope.from_incarnation;
            }
            self.changed(Changed::PROGRESS);
            return Ok(());
        }
        match self.check_envelope(&envelope) {
            Err(Rejected::WrongIncarnation) if self.notify_outdated_non_member(&envelope) => {
                return Ok(());
            }
            judged => judged?,
        }
        if is_from_candidate(&envelope.message)
            && !self.can_vote()
            && !self.is_asked_by_incarnation(&envelope)
        {
            return Err(Rejected::Quarantined);
        }

        let adopts = self.may_adopt(&envelope) != (false, false);
        // A leader that names no incarnation has a newer configuration than the one that this
        // joining node has reached so far.
        let addressed = envelope.to_incarnation == self.hard.incarnation
            || envelope.to_incarnation == Incarnation(0) && self.hard.newcomer;
        let Envelope { cluster, epoch, from, from_incarnation, term, message, .. } = *envelope;
        let kind = message.kind();
        let feeds = matches!(message, Message::AppendEntries(_) | Message::InstallMeta(_));
        let asks = message.may_come_from_unknown();
        let leads = is_from_leader(&message);
        let newer = self.peer(from).is_some_and(|peer| peer.is_newer_disk(from_incarnation));
        // Admitting a non-member or a new incarnation modifies the peer list. Both are rare, so
        // save a copy to restore if the message is rejected.
        let peers = (newer || self.peer(from).is_none()).then(|| self.peers.clone());
        if newer {
            self.reset_peer(from, from_incarnation);
        }
        self.admit_unknown(from);
        if let Err(refused) = self.on_message(from, term, message) {
            if let Some(peers) = peers {
                self.peers = peers;
            }
            return Err(refused);
        }
        if self.changes.unannounced && leads {
            self.changes.unannounced = false;
            self.changed(Changed::LIFECYCLE);
        }
        if feeds && self.changes.other_incarnation {
            self.changes.addressed = addressed;
        }
        self.counters.received(kind);
        self.on_sign_of_life(from);
        if adopts {
            self.adopt_identity(cluster, epoch);
        }
        if let Some(peer) = self.peer_mut(from)
            && peer.incarnation == Incarnation(0)
        {
            peer.incarnation = from_incarnation;
        }
        if asks && self.speaks() {
            self.set_reply_incarnation(from, from_incarnation, leads && term == self.hard.term);
        }
        Ok(())
    }

    /// Replies `NotMember` to a vote request of a non-member that disagrees with this node about
    /// incarnations, and returns whether it did. For example, a voter misses its removal, and all
    /// members that it knows then replace their disks. Nothing else in the request is believed.
    #[cold]
    fn notify_outdated_non_member(&mut self, envelope: &Envelope) -> bool {
        let last = match &envelope.message {
            Message::PreVote(ask) => ask.last,
            Message::RequestVote(request) => request.last,
            _ => return false,
        };
        let from = envelope.from;
        let tells = self.can_vote()
            && self.is_non_member(from)
            && self.leader != Some(from)
            && self.peer(from).is_none_or(|peer| !peer.is_replicated_to())
            && envelope.from_incarnation != Incarnation(0)
            && check_message(&envelope.message, envelope.term).is_ok();
        if tells {
            self.admit_unknown(from);
            if let Some(peer) = self.peer_mut(from)
                && peer.incarnation != envelope.from_incarnation
            {
                peer.reset_for_incarnation(envelope.from_incarnation, Progress::default());
            }
            self.queue_not_member(from, last);
            self.leave_fast_path();
        }
        tells
    }

    /// Records that replies to `from` must be addressed to `incarnation`, which sent a request.
    /// `leads` is whether that request came from the current term's leader.
    fn set_reply_incarnation(&mut self, from: NodeId, incarnation: Incarnation, leads: bool) {
        // A term's leader has a single incarnation. Keep replying to it, even if another disk sends
        // requests under the same node id.
        if self.leader == Some(from) && !leads {
            return;
        }
        let Some(peer) = self.peer_mut(from) else { return };
        let other = if incarnation == peer.incarnation { Incarnation(0) } else { incarnation };
        if peer.replies.incarnation != other {
            peer.replies.incarnation = other;
            self.leave_fast_path();
        }
    }

    /// Returns whether this blank node has received a leader's message addressed to another
    /// incarnation. That means that its disk was replaced without a matching membership change.
    fn is_unannounced(&self, envelope: &Envelope) -> bool {
        let hard = &self.hard;
        let (any_cluster, _) = self.may_adopt(envelope);
        self.configuration.is_blank()
            && envelope.from != hard.node
            && is_from_leader(&envelope.message)
            && (envelope.cluster == hard.cluster || any_cluster)
            && (envelope.group, envelope.to) == (hard.group, hard.node)
            && ![Incarnation(0), hard.incarnation].contains(&envelope.to_incarnation)
    }

    /// Tells the leader that a different incarnation now runs under this node id. The notice is an
    /// unsolicited pre-vote rejection, because a blank node can send that without a term or a log.
    fn report_own_incarnation(&mut self, envelope: &Envelope) {
        if !self.changes.unannounced {
            self.changes.unannounced = true;
            self.changed(Changed::LIFECYCLE);
        }
        if !self.speaks() {
            return;
        }
        self.admit_unknown(envelope.from);
        if let Some(peer) = self.peer_mut(envelope.from) {
            peer.replies.pre_vote = Some(NOT_ASKED);
            peer.replies.incarnation = envelope.from_incarnation;
        }
        self.leave_fast_path();
    }

    /// Returns whether this leader has received the notice that a member's disk was replaced
    /// without a membership change.
    fn is_from_replacement(&self, envelope: &Envelope) -> bool {
        let hard = &self.hard;
        let addressee = (envelope.group, envelope.to, envelope.to_incarnation);
        let member = self.peer(envelope.from).filter(|peer| peer.seat.is_member());
        self.role() == Role::Leader
            && envelope.message == Message::PreVoteReply(NOT_ASKED)
            && addressee == (hard.group, hard.node, hard.incarnation)
            && [hard.cluster, ClusterId(0)].contains(&envelope.cluster)
            && member.is_some_and(|peer| {
                ![Incarnation(0), envelope.from_incarnation].contains(&peer.incarnation)
            })
            && envelope.from_incarnation != Incarnation(0)
    }

    /// Resets the state of peer `from` for its new `incarnation`, because everything known so far
    /// concerned the replaced disk.
    fn reset_peer(&mut self, from: NodeId, incarnation: Incarnation) {
        let last = self.log.last_index();
        self.leave_fast_path();
        if let Some(peer) = self.peer_mut(from) {
            let (content, counts_from) = (peer.content, peer.counts_from);
            peer.reset_for_incarnation(incarnation, Progress::start(last));
            (peer.content, peer.counts_from, peer.unstated) = (content, counts_from, true);
        }
    }

    /// Returns whether to accept a request from a known peer whose incarnation differs from the one
    /// on record.
    ///
    /// The sender may be leading or campaigning under a newer configuration that lists its new
    /// incarnation, so its requests are treated like those of a non-member. Its replies never
    /// count. A candidate must have a more up-to-date log than this node, because that is where the
    /// newer configuration would be. A wiped disk that merely reuses the node id has no such log.
    fn accepts_other_incarnation(&self, envelope: &Envelope) -> bool {
        let incarnation = envelope.from_incarnation;
        match &envelope.message {
            Message::PreVote(ask) => ask.last > self.log.last(),
            Message::RequestVote(ask) => ask.last > self.log.last(),
            message if !message.may_come_from_unknown() => false,
            _ if self.leader == Some(envelope.from) && envelope.term == self.hard.term => {
                // If the leader is known only from a snapshot, it has not shown an incarnation yet.
                let heard = self.contact.is_some_and(|(leader, _)| leader == envelope.from);
                let owed = self.peer(envelope.from).map(|peer| peer.replies.incarnation);
                owed == Some(incarnation) || !heard && owed == Some(Incarnation(0))
            }
            _ => true,
        }
    }

    fn on_message(&mut self, from: NodeId, term: Term, message: Message) -> Result<(), Rejected> {
        // While there is a leader, almost every message is one of these two.
        let message = match message {
            Message::AppendEntries(append) if term == self.hard.term => {
                return self.on_append_entries(from, append);
            }
            Message::AppendReply(reply) if term == self.hard.term => {
                return self.on_append_reply(from, reply);
            }
            other => other,
        };
        self.on_rare_message(from, term, message)?;
        self.leave_fast_path();
        Ok(())
    }

    #[inline(never)]
    fn on_rare_message(
        &mut self,
        from: NodeId,
        term: Term,
        message: Message,
    ) -> Result<(), Rejected> {
        // The position of the sender's last entry, if this is a vote or pre-vote request.
        let asks = match &message {
            Message::PreVote(ask) => Some(ask.last),
            Message::RequestVote(request) => Some(request.last),
            _ => None,
        };
        if let Message::PreVote(ask) = message {
            self.queue_not_member(from, ask.last);
            self.on_pre_vote(from, ask);
            return Ok(());
        }
        let adopted = term > self.hard.term;
        let authorised = self.is_authorised(&message, term);
        if adopted {
            match message {
                Message::RequestVote(_) if !authorised && self.is_bound_against(from) => {
                    return self.refuse_bound(from, asks.unwrap_or(LogPosition::ZERO));
                }
                // A granted pre-vote may carry a higher term, because the voter may already be in
                // the term of the planned election.
                Message::PreVoteReply(reply) if reply.granted => {
                    return self.on_pre_vote_reply(from, reply);
                }
                _ => self.become_follower(term, None),
            }
        }
        if let Some(last) = asks {
            self.queue_not_member(from, last);
        }
        let stale = term < self.hard.term;
        let result = match message {
            Message::RequestVote(_) if stale => {
                if let Some(peer) = self.peer_mut(from) {
                    peer.replies.vote = Some(peer.replies.vote == Some(true));
                }
                Ok(())
            }
            Message::AppendEntries(_) | Message::InstallMeta(_) if stale => {
                self.queue_stale_reply(from);
                Ok(())
            }
            Message::VoteReply(_) | Message::AppendReply(_) if stale => Err(Rejected::Stale),
            Message::RequestVote(request) => self.on_request_vote(from, request, authorised),
            Message::PreVoteReply(reply) => self.on_pre_vote_reply(from, reply),
            Message::VoteReply(reply) => self.on_vote_reply(from, reply),
            Message::AppendEntries(append) => self.on_append_entries(from, append),
            Message::AppendReply(reply) => self.on_append_reply(from, reply),
            Message::TimeoutNow(_)
            | Message::TransferRefused(_)
            | Message::ReadIndex(_)
            | Message::ReadIndexReply(_)
                if stale =>
            {
                Err(Rejected::Stale)
            }
            Message::TimeoutNow(ask) => self.on_timeout_now(from, ask),
            Message::TransferRefused(answer) => self.on_transfer_refused(from, answer),
            Message::ReadIndex(ask) => self.on_read_index(from, ask),
            Message::ReadIndexReply(reply) => self.on_read_index_reply(from, reply),
            Message::InstallMeta(install) => self.on_install_meta(from, install),
            // Accept this from any term, because a committed configuration stays committed.
            Message::NotMember(notice) => self.on_not_member(from, notice),
            Message::PreVote(_) => Ok(()),
        };
        // Adopting the term changed the node, so the step counts as accepted even if the message
        // was then rejected.
        if adopted { Ok(()) } else { result }
    }

    /// Validates the envelope's cluster, group, recovery epoch, node ids, disk ids (incarnations)
    /// and term, and then its message.
    fn check_envelope(&self, envelope: &Envelope) -> Result<(), Rejected> {
        let hard = &self.hard;
        let (any_cluster, any_epoch) = self.may_adopt(envelope);
        if envelope.cluster != hard.cluster && !any_cluster {
            return Err(Rejected::WrongCluster);
        }
        if envelope.group != hard.group {
            return Err(Rejected::WrongGroup);
        }
        if envelope.epoch != hard.epoch && !any_epoch {
            return Err(Rejected::WrongEpoch);
        }
        if envelope.to != hard.node {
            return Err(Rejected::NotForUs);
        }
        let known = match self.peer(envelope.from) {
            // A peer that is being removed may still reply, but must not be able to change this
            // node's term.
            Some(peer)
                if !peer.seat.is_member()
                    && !envelope.message.may_come_from_unknown()
                    && (peer.departing.is_none() || envelope.term != hard.term) =>
            {
                return Err(Rejected::UnknownSender);
            }
            Some(peer) if peer.is_newer_disk(envelope.from_incarnation) => Incarnation(0),
            Some(peer) => peer.incarnation,
            None if envelope.from != hard.node && envelope.message.may_come_from_unknown() => {
                Incarnation(0)
            }
            None => return Err(Rejected::UnknownSender),
        };
        let unknown = Incarnation(0);
        if envelope.from_incarnation == unknown
            || known != unknown
                && known != envelope.from_incarnation
                && !self.accepts_other_incarnation(envelope)
            || envelope.to_incarnation != unknown && envelope.to_incarnation != hard.incarnation
        {
            return Err(Rejected::WrongIncarnation);
        }
        if envelope.term.0 > NUMBER_MAX
            || envelope.term.0 == 0
                && !matches!(envelope.message, Message::PreVote(_) | Message::PreVoteReply(_))
        {
            return Err(Rejected::Malformed);
        }
        // Validate the message before any part of it, including its term, takes effect.
        check_message(&envelope.message, envelope.term)
    }
}
