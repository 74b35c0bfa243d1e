//! Validation of incoming envelopes and dispatch of their messages (thesis §3.3, §4.2.3).
//!
//! A message with a higher term makes the node a follower in that term, except for pre-votes and
//! for vote requests that arrive while a leader is active. A vote request, append or snapshot with
//! a lower term gets a reply that carries the current term. Most other messages with a lower term
//! are dropped.

use alloc::boxed::Box;

use crate::{
    error::Rejected,
    input::Changed,
    message::{Envelope, Message, PreVoteReply, RoundId},
    node::{
        Node,
        validate::{check_message, is_from_candidate, is_from_leader},
    },
    peer::{Peer, progress::Progress},
    role::state::RoleState,
    types::{BootId, ClusterId, Incarnation, NUMBER_MAX, NodeId, Role, Term},
};

/// An unsolicited pre-vote rejection. A node without a configuration sends it only so that the
/// leader learns its incarnation.
const INCARNATION_NOTICE: PreVoteReply =
    PreVoteReply { round: RoundId { boot: BootId(0), number: 0 }, granted: false };

impl Node {
    /// Returns the sender's position in the peer list if the envelope is from a known member, has
    /// the current term, and all its ids and incarnations are as expected. Such an envelope passes
    /// [`Node::check_envelope`] unless the message itself is malformed.
    #[inline(always)]
    pub(crate) fn known_sender(&self, envelope: &Envelope) -> Option<usize> {
        let hard = &self.hard;
        let is_expected = envelope.term == hard.term
            && envelope.cluster == hard.cluster
            && envelope.group == hard.group
            && envelope.epoch == hard.epoch
            && envelope.to == hard.node
            && (envelope.to_incarnation == hard.incarnation
                || envelope.to_incarnation == Incarnation::NONE)
            && envelope.from_incarnation != Incarnation::NONE;

        let position = self.peers.iter().position(|peer| peer.id == envelope.from)?;
        let peer = self.peers.get(position)?;
        let is_member = peer.seat.is_member() && peer.incarnation == envelope.from_incarnation;
        (is_expected && is_member && peer.disk == envelope.from_disk).then_some(position)
    }

    /// Validates and handles an incoming message.
    #[inline(never)]
    pub(crate) fn on_receive(&mut self, envelope: Box<Envelope>) -> Result<(), Rejected> {
        self.check_listening(&envelope)?;
        if self.is_wiped_disk(envelope.sender()) && self.check_address(&envelope).is_ok() {
            // Two nodes that refuse each other would otherwise reply forever.
            if !matches!(envelope.message, Message::Disks(_)) {
                self.refuse_wiped_disk(envelope.sender());
            }
            return Ok(());
        }
        if let Message::Disks(disks) = &envelope.message {
            return self.on_disks(&envelope, disks);
        }
        if self.is_unannounced(&envelope) {
            self.report_own_incarnation(&envelope);
            return Ok(());
        }
        if self.is_from_replacement(&envelope) {
            self.on_replacement_heard(&envelope);
            return Ok(());
        }

        match self.check_envelope(&envelope) {
            Err(Rejected::WrongIncarnation) if self.notify_outdated_non_member(&envelope) => {
                return Ok(());
            }
            result => result?,
        }
        if is_from_candidate(&envelope.message)
            && !self.accepts_vote_requests()
            && !self.requests_vote_of_this_disk(&envelope)
        {
            return Err(Rejected::Quarantined);
        }

        self.accept_envelope(envelope)
    }

    /// Records that the sender of `envelope` has another disk than the configuration names.
    fn on_replacement_heard(&mut self, envelope: &Envelope) {
        let RoleState::Leader(leader) = &self.role else { return };
        let round = leader.rounds.latest();
        let Some(peer) = self.peer_mut(envelope.from) else { return };

        peer.progress.supply.replaced_by = envelope.from_incarnation;
        peer.doubt_disk(round);
        self.changed(Changed::PROGRESS);
    }

    /// Handles the message of a validated envelope. If the message is accepted, also records what
    /// the envelope shows about its sender and the group.
    #[inline(always)]
    fn accept_envelope(&mut self, envelope: Box<Envelope>) -> Result<(), Rejected> {
        let adoptable = self.may_adopt(&envelope);
        // A leader that names no incarnation has a newer configuration than the one that this
        // joining node has reached so far.
        let addressed = envelope.to_incarnation == self.hard.incarnation
            || (envelope.to_incarnation == Incarnation::NONE && self.hard.newcomer);
        let sender = envelope.sender();
        let Envelope { cluster, epoch, from, from_incarnation, term, message, .. } = *envelope;
        let kind = message.kind();
        let is_request = message.may_come_from_unknown();
        let from_leader = is_from_leader(&message);

        // Admitting a non-member or a new incarnation modifies the peer list. Both are rare, so
        // save a copy to restore if the message is rejected.
        let is_newer_disk =
            self.peer(from).is_some_and(|peer| peer.is_newer_disk(from_incarnation));
        let saved_peers = (is_newer_disk || self.peer(from).is_none()).then(|| self.peers.clone());
        if is_newer_disk {
            self.reset_peer(from, from_incarnation);
        }
        self.admit_non_member(from);
        if let Err(rejected) = self.on_message(from, term, message) {
            if let Some(peers) = saved_peers {
                self.peers = peers;
            }
            return Err(rejected);
        }

        if from_leader && self.own_membership.on_leader_message(addressed) {
            self.changed(Changed::LIFECYCLE);
        }

        self.counters.received(kind);
        self.probe_if_silent(from);
        if adoptable.cluster || adoptable.epoch {
            self.adopt_identity(cluster, epoch);
        }

        if let Some(peer) = self.peer_mut(from)
            && peer.incarnation == Incarnation::NONE
        {
            peer.incarnation = from_incarnation;
        }
        if is_request && self.is_in_service() {
            let from_current_leader = from_leader && term == self.hard.term;
            self.set_reply_incarnation(from, from_incarnation, from_current_leader);
        }
        self.on_disk_heard(sender, term);
        Ok(())
    }

    /// Replies `NotMember` to a vote request of a non-member that disagrees with this node about
    /// incarnations, and returns whether it did. For example, a voter misses its removal, and all
    /// members that it knows then replace their disks. Nothing else in the request is believed.
    #[cold]
    fn notify_outdated_non_member(&mut self, envelope: &Envelope) -> bool {
        let last = match &envelope.message {
            Message::PreVote(request) => request.last,
            Message::RequestVote(request) => request.last,
            _ => return false,
        };
        let from = envelope.from;
        let should_notify = self.accepts_vote_requests()
            && self.is_non_member(from)
            && self.leader != Some(from)
            && self.peer(from).is_none_or(|peer| !peer.is_replicated_to())
            && envelope.from_incarnation != Incarnation::NONE
            && check_message(&envelope.message, envelope.term).is_ok();

        if should_notify {
            self.admit_non_member(from);
            if let Some(peer) = self.peer_mut(from)
                && peer.incarnation != envelope.from_incarnation
            {
                peer.reset_for_incarnation(envelope.from_incarnation, Progress::default());
            }
            self.queue_not_member(from, envelope.term, last);
            self.leave_fast_path();
        }
        should_notify
    }

    /// Records that replies to `from` must be addressed to `incarnation`, which sent a request.
    /// `from_leader` is whether that request came from the current term's leader.
    fn set_reply_incarnation(&mut self, from: NodeId, incarnation: Incarnation, from_leader: bool) {
        // A term's leader has a single incarnation. Keep replying to it, even if another disk sends
        // requests under the same node id.
        if self.leader == Some(from) && !from_leader {
            return;
        }

        let Some(peer) = self.peer_mut(from) else { return };
        let other = if incarnation == peer.incarnation { Incarnation::NONE } else { incarnation };
        if peer.replies.requester() != other {
            peer.replies.redirect_to(other);
            self.leave_fast_path();
        }
    }

    /// Returns whether this blank node has received a leader's message addressed to another
    /// incarnation. That means that its disk was replaced without a matching membership change.
    fn is_unannounced(&self, envelope: &Envelope) -> bool {
        let hard = &self.hard;
        let any_cluster = self.may_adopt(envelope).cluster;
        self.configuration.is_blank()
            && envelope.from != hard.node
            && is_from_leader(&envelope.message)
            && (envelope.cluster == hard.cluster || any_cluster)
            && (envelope.group, envelope.to) == (hard.group, hard.node)
            && ![Incarnation::NONE, hard.incarnation].contains(&envelope.to_incarnation)
    }

    /// Tells the leader that a different incarnation now runs under this node id. The notice is an
    /// unsolicited pre-vote rejection, because a blank node can send that without a term or a log.
    fn report_own_incarnation(&mut self, envelope: &Envelope) {
        if self.own_membership.on_message_for_old_disk() {
            self.changed(Changed::LIFECYCLE);
        }

        if !self.is_in_service() {
            return;
        }

        self.admit_non_member(envelope.from);
        if let Some(peer) = self.peer_mut(envelope.from) {
            peer.replies.queue_incarnation_notice(INCARNATION_NOTICE, envelope.from_incarnation);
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
            && envelope.message == Message::PreVoteReply(INCARNATION_NOTICE)
            && addressee == (hard.group, hard.node, hard.incarnation)
            && [hard.cluster, ClusterId::NONE].contains(&envelope.cluster)
            && member.is_some_and(|peer| {
                ![Incarnation::NONE, envelope.from_incarnation].contains(&peer.incarnation)
            })
            && envelope.from_incarnation != Incarnation::NONE
    }

    /// Resets the state of peer `from` for its new `incarnation`, because its progress concerned the
    /// replaced disk. The form in which the peer is sent entries, and the limits on which of its
    /// acknowledgements count, still apply and are kept.
    fn reset_peer(&mut self, from: NodeId, incarnation: Incarnation) {
        let last = self.log.last_index();
        self.leave_fast_path();
        if let Some(peer) = self.peer_mut(from) {
            let Peer { content, counts_from, .. } = *peer;
            let distrusted_round = peer.progress.supply.distrusted_round;
            peer.reset_for_incarnation(incarnation, Progress::start(last));
            peer.content = content;
            peer.counts_from = counts_from;
            peer.incarnation_unlisted = true;
            peer.distrust_rounds_upto(distrusted_round);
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
            Message::PreVote(request) => request.last > self.log.last(),
            Message::RequestVote(request) => request.last > self.log.last(),
            message if !message.may_come_from_unknown() => false,
            _ if self.leader == Some(envelope.from) && envelope.term == self.hard.term => {
                // If the leader is known only from a snapshot, it has not shown an incarnation yet.
                let had_contact = self.contact.is_some_and(|(leader, _)| leader == envelope.from);
                let reply_to = self.peer(envelope.from).map(|peer| peer.replies.requester());
                reply_to == Some(incarnation)
                    || (!had_contact && reply_to == Some(Incarnation::NONE))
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

    /// Applies the term rules to any message other than a current append or append reply, and then
    /// handles the message.
    #[inline(never)]
    fn on_rare_message(
        &mut self,
        from: NodeId,
        term: Term,
        message: Message,
    ) -> Result<(), Rejected> {
        if let Message::PreVote(request) = message {
            self.queue_not_member(from, term, request.last);
            self.query_removal_of(from);
            self.on_pre_vote(from, request);
            return Ok(());
        }

        let adopts_term = term > self.hard.term;
        let authorised = self.is_authorised(from, &message, term);
        if adopts_term {
            match message {
                Message::RequestVote(request) if !authorised && self.is_bound_against(from) => {
                    return self.reject_while_bound(from, term, request.last);
                }
                // A granted pre-vote may carry a higher term, because the voter may already be in
                // the term of the planned election.
                Message::PreVoteReply(reply) if reply.granted => {
                    return self.on_pre_vote_reply(from, reply);
                }
                _ => self.become_follower(term, None),
            }
        }

        if let Message::RequestVote(request) = &message {
            self.queue_not_member(from, term, request.last);
        }
        let result = self.dispatch_message(from, term, message, authorised);

        // Adopting the term changed the node, so the step counts as accepted even if the message
        // was then rejected.
        if adopts_term { Ok(()) } else { result }
    }

    /// Passes a message whose `term` is at most the current one to its handler.
    #[inline(always)]
    fn dispatch_message(
        &mut self,
        from: NodeId,
        term: Term,
        message: Message,
        authorised: bool,
    ) -> Result<(), Rejected> {
        let stale = term < self.hard.term;
        match message {
            Message::RequestVote(_) if stale => {
                if let Some(peer) = self.peer_mut(from) {
                    peer.replies.queue_vote(false);
                }
                Ok(())
            }
            Message::AppendEntries(append) if stale => {
                self.confirm_removal_by(&append);
                self.queue_stale_reply(from);
                Ok(())
            }
            Message::InstallMeta(_) if stale => {
                self.queue_stale_reply(from);
                Ok(())
            }
            Message::VoteReply(_) | Message::AppendReply(_) if stale => Err(Rejected::Stale),
            Message::RequestVote(request) => {
                self.on_request_vote(from, request, authorised)?;
                self.query_removal_of(from);
                Ok(())
            }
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
            Message::TimeoutNow(request) => self.on_timeout_now(from, request),
            Message::TransferRefused(refusal) => self.on_transfer_refused(from, refusal),
            Message::ReadIndex(request) => self.on_read_index(from, request),
            Message::ReadIndexReply(reply) => self.on_read_index_reply(from, reply),
            Message::InstallMeta(install) => self.on_install_meta(from, install),
            // Accept this from any term, because a committed configuration stays committed.
            Message::NotMember(notice) => self.on_not_member(from, notice),
            // `on_rare_message` handles a pre-vote before it calls this method.
            Message::PreVote(_) => Ok(()),
            // `on_receive` handles this message, because its term has no effect.
            Message::Disks(_) => Ok(()),
        }
    }

    /// Validates the envelope's cluster, group, recovery epoch and recipient.
    pub(crate) fn check_address(&self, envelope: &Envelope) -> Result<(), Rejected> {
        let hard = &self.hard;
        let adoptable = self.may_adopt(envelope);
        if envelope.cluster != hard.cluster && !adoptable.cluster {
            return Err(Rejected::WrongCluster);
        }
        if envelope.group != hard.group {
            return Err(Rejected::WrongGroup);
        }
        if envelope.epoch != hard.epoch && !adoptable.epoch {
            return Err(Rejected::WrongEpoch);
        }
        if envelope.to != hard.node {
            return Err(Rejected::NotForUs);
        }
        Ok(())
    }

    /// Validates the envelope's address, sender, incarnations and term, and then its message.
    fn check_envelope(&self, envelope: &Envelope) -> Result<(), Rejected> {
        self.check_address(envelope)?;

        let hard = &self.hard;
        let known = match self.peer(envelope.from) {
            // A peer that is being removed may still reply, but must not be able to change this
            // node's term.
            Some(peer)
                if !peer.seat.is_member()
                    && !envelope.message.may_come_from_unknown()
                    && (peer.removal.departure.is_none() || envelope.term != hard.term) =>
            {
                return Err(Rejected::UnknownSender);
            }
            Some(peer) if peer.is_newer_disk(envelope.from_incarnation) => Incarnation::NONE,
            Some(peer) => peer.incarnation,
            None if envelope.from != hard.node && envelope.message.may_come_from_unknown() => {
                Incarnation::NONE
            }
            None => return Err(Rejected::UnknownSender),
        };
        let is_wrong_sender = envelope.from_incarnation == Incarnation::NONE
            || (known != Incarnation::NONE
                && known != envelope.from_incarnation
                && !self.accepts_other_incarnation(envelope));
        let is_wrong_recipient = envelope.to_incarnation != Incarnation::NONE
            && envelope.to_incarnation != hard.incarnation;
        if is_wrong_sender || is_wrong_recipient {
            return Err(Rejected::WrongIncarnation);
        }

        let is_pre_vote =
            matches!(envelope.message, Message::PreVote(_) | Message::PreVoteReply(_));
        if envelope.term.0 > NUMBER_MAX || (envelope.term.0 == 0 && !is_pre_vote) {
            return Err(Rejected::Malformed);
        }

        // Validate the message before any part of it, including its term, takes effect.
        check_message(&envelope.message, envelope.term)
    }
}
