//! The hash of a node's state that recordings store, to detect a replay that diverges.
//!
//! This hash and the `fold` functions that it calls are part of the recording format and must not
//! change. It covers only a part of the state, so a model checker needs `digest.rs` instead.

use crate::{
    base::rng::mix,
    node::Node,
    peer::{Departure, Peer},
    role::state::RoleState,
    storage::{DisableReason, fetch::Fetch},
    types::{Instant, LogIndex, NodeId, Role},
};

/// A running hash.
struct Fold(u64);

impl Fold {
    fn word(&mut self, word: u64) {
        self.0 = mix(self.0, word);
    }

    fn flag(&mut self, flag: bool) {
        self.word(u64::from(flag));
    }

    /// Hashes a deadline as the time remaining until it. All past deadlines hash equally.
    fn deadline(&mut self, now: Instant, at: Option<Instant>) {
        self.word(at.map_or(u64::MAX, |at| at.since(now)));
    }

    /// Hashes a past instant as the time elapsed since it.
    fn age(&mut self, now: Instant, at: Instant) {
        self.word(now.since(at));
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        for byte in bytes {
            self.word(u64::from(*byte));
        }
    }

    fn fetch(&mut self, now: Instant, fetch: &Fetch) {
        match fetch {
            Fetch::Idle => self.word(0),
            Fetch::Open { first, last, again_at, again, since, .. } => {
                self.word(1);
                self.word(first.0);
                self.word(last.0);
                self.deadline(now, Some(*again_at));
                self.flag(*again);
                self.age(now, *since);
            }
            Fetch::Later(at) => {
                self.word(2);
                self.deadline(now, Some(*at));
            }
            Fetch::Slow(latency_ns) => {
                self.word(3);
                self.word(*latency_ns);
            }
        }
    }

    fn node(&mut self, node: Option<NodeId>) {
        match node {
            Some(node) => {
                self.word(1);
                self.word(node.0);
            }
            None => self.word(0),
        }
    }
}

impl Node {
    /// Returns the hash of the node's state at `now` that a recording stores.
    ///
    /// Unlike [`Node::semantic_digest`], this hash is stable across releases, but nodes that behave
    /// differently can have the same one. Call this only after `poll` has returned `None`.
    #[must_use]
    pub fn recording_digest(&self, now: Instant) -> u64 {
        let mut hash = Fold(0);
        hash.word(self.role() as u64);
        hash.word(self.hard.term.0);
        hash.node(self.hard.vote);
        hash.word(self.hard.promise_ns);
        hash.node(self.leader);
        for index in [self.verified, self.commit, self.machine.emitted, self.machine.applied] {
            hash.word(index.0);
        }

        self.writes.fold(&self.hard, |word| hash.word(word));
        self.snapshots.fold(now, |word| hash.word(word));
        self.fold_log(&mut hash);
        self.answer.fold(|word| hash.word(word));
        self.heard.fold(now, |word| hash.word(word));
        self.fold_times(now, &mut hash);
        self.fold_peers(now, &mut hash);
        self.fold_pending_work(now, &mut hash);
        self.fold_lifecycle(&mut hash);
        hash.0
    }

    fn fold_log(&self, hash: &mut Fold) {
        hash.word(self.hard.mark.index.0);
        hash.word(self.log.base().index.0);
        hash.word(self.log.last_index().0);

        let mut index = self.log.base().index.max(LogIndex(1));
        while index <= self.log.last_index() {
            hash.word(self.log.term_at(index).map_or(0, |term| term.0));
            index = index.next();
        }

        hash.word(self.log.tail().first().0);
        for (_, entry) in self.log.tail().iter_from(self.log.tail().first()) {
            hash.word(u64::from(entry.kind.0));
            hash.bytes(&entry.payload);
        }
    }

    fn fold_pending_work(&self, now: Instant, hash: &mut Fold) {
        let round = self.round();
        self.requests.reads.fold(|index, read_round| {
            hash.word(index.0);
            hash.word(match read_round {
                0 => u64::MAX,
                u64::MAX => u64::MAX.saturating_sub(1),
                read_round => round.saturating_sub(read_round),
            });
        });
        for leadership in self.requests.tickets.leaderships() {
            hash.word(leadership.term.0);
            for index in [leadership.opening, leadership.last, leadership.ended] {
                hash.word(index.0);
            }
            hash.deadline(now, leadership.expires);
        }

        self.changes.fold(self.was_member, now, |word| hash.word(word));
        hash.fetch(now, &self.machine.fetch);
        hash.flag(self.machine.fetched.is_some());
        hash.word(self.machine.applying_bytes);
        hash.word(self.outbox.len() as u64);
        self.handover.fold(now, |word| hash.word(word));
        self.requests.deferred.fold(now, |word| hash.word(word));
        self.requests.operations.fold(now, self.writes.written(), |word| hash.word(word));
        self.skips.fold(|word| hash.word(word));

        if let Some(failure) = *self.machine.failed {
            hash.word(failure.index.0);
            hash.word(failure.digest.map_or(0, |digest| digest | 1));
        }
        hash.word(self.capacity as u64);
        let (_, unapplied_bytes) = self.apply_backlog();
        hash.word(unapplied_bytes);
    }

    fn fold_lifecycle(&self, hash: &mut Fold) {
        hash.word(self.hard.disabled.map_or(0, DisableReason::word));
        hash.flag(self.hard.joined);
        hash.flag(self.hard.newcomer);
        hash.word(self.hard.removed.0);
        hash.flag(self.is_log_summary_outdated());
        hash.flag(*self.reported_disabled == self.writes.durable_hard(&self.hard).disabled);
        hash.flag(self.quarantined);

        for word in [self.hard.cluster.0, self.hard.epoch.number, self.hard.epoch.plan_id] {
            hash.word(word);
        }
        hash.word(self.last_label.unwrap_or(u64::MAX));
        hash.flag(self.halted.is_some());
        hash.flag(self.halt_reported);
    }

    const fn round(&self) -> u64 {
        match &self.role {
            RoleState::Leader(leader) => leader.round,
            _ => 0,
        }
    }

    fn fold_times(&self, now: Instant, hash: &mut Fold) {
        match self.contact {
            Some((leader, at)) => {
                hash.word(leader.0);
                hash.age(now, at);
            }
            None => hash.word(u64::MAX),
        }

        hash.deadline(now, Some(self.booted_at.plus(self.promise.boot_ns)));
        hash.deadline(now, Some(self.promise.until));
        hash.deadline(now, Some(self.promise.stated_until));
        hash.word(self.promise.ns);

        hash.word(u64::from(self.options.priority));
        hash.flag(self.options.can_lead);
        hash.flag(self.election.needed);
        hash.flag(self.election.waited);
        let slow_losses = u64::from(self.election.slow_losses);
        let unopposed = u64::from(self.election.unopposed);
        hash.word((unopposed << 8) | slow_losses);
        self.fold_watchdog(now, |word| hash.word(word));
        hash.deadline(now, self.deadline());

        match &self.role {
            RoleState::Leader(leader) => {
                hash.word(leader.opening.0);
                hash.word(leader.round.saturating_sub(leader.quorum_round));
                for (round, began) in &leader.open_rounds {
                    hash.word(leader.round.saturating_sub(*round));
                    hash.age(now, *began);
                }

                hash.age(now, leader.contact);
                hash.deadline(now, Some(leader.heartbeat_at));
                hash.deadline(now, leader.notice_at);
                hash.deadline(now, Some(leader.offer_at));
                hash.age(now, leader.quorum_period_from);
                if self.changes.data_gate.is_some() {
                    hash.age(now, leader.configuration_since);
                    hash.word(leader.elected_in_ns);
                }

                hash.flag(leader.notice_due);
                if self.effective_transfer_timeout() > self.options.transfer_timeout() {
                    hash.word(leader.elected_in_ns);
                }
                hash.word(leader.round.saturating_sub(leader.lease_from));
                leader.aborted_transfers.fold(leader.round, |word| hash.word(word));
                if let Some(transfer) = &leader.transfer {
                    hash.word(transfer.to.0);
                    hash.deadline(now, Some(transfer.deadline));
                    hash.word(transfer.told.map_or(0, |position| position.index.0));
                    hash.flag(transfer.due);
                }
            }
            RoleState::Follower => hash.deadline(now, Some(self.election.at)),
            RoleState::PreCandidate { .. } | RoleState::Candidate(_) => {
                hash.deadline(now, Some(self.election.at));
                hash.deadline(now, Some(self.election.retry_at));
            }
        }
    }

    fn fold_peers(&self, now: Instant, hash: &mut Fold) {
        let round = self.round();
        let is_leader = self.role() == Role::Leader;

        for peer in &self.peers {
            hash.word(peer.id.0);
            hash.word(peer.incarnation.0);
            hash.flag(peer.request_due);
            for slot in
                [peer.granted, peer.replies.vote, peer.replies.pre_vote.map(|reply| reply.granted)]
            {
                hash.word(slot.map_or(2, u64::from));
            }
            if let Some(reply) = peer.replies.pre_vote {
                hash.word(reply.round.boot.0);
                hash.word(reply.round.number);
            }

            hash.flag(peer.replies.stale_append);
            hash.flag(peer.incarnation_unlisted);
            hash.flag(peer.declined_transfer);
            hash.flag(peer.replies.not_member);
            hash.word(peer.replies.incarnation.0);
            hash.word(u64::from(peer.seat.bits()));
            hash.word(peer.content as u64);
            hash.word(peer.counts_from.0);

            if let Some(departure) = peer.removal.departure {
                hash.word(departure.index.0);
                hash.word(if departure.decided_round == Departure::UNDECIDED {
                    u64::MAX
                } else {
                    round.saturating_sub(departure.decided_round)
                });
                hash.deadline(now, Some(departure.until));
            }
            hash.flag(peer.replies.need_snapshot.is_some());

            if is_leader {
                Self::fold_progress(peer, round, now, hash);
            }
        }
    }

    /// Hashes the state of `peer` that is valid only on a leader, whose latest round is `round`.
    fn fold_progress(peer: &Peer, round: u64, now: Instant, hash: &mut Fold) {
        let progress = &peer.progress;
        for word in [
            progress.matched.0,
            progress.next.0,
            progress.state as u64,
            progress.sent_commit.0,
            round.saturating_sub(progress.acked_round),
            round.saturating_sub(progress.sent_round),
            progress.inflight_messages(),
            progress.inflight_bytes(),
        ] {
            hash.word(word);
        }

        hash.word(peer.promise.ns);
        hash.word(peer.promise.at.map_or(u64::MAX, |at| now.since(at)));
        hash.word(peer.replied_at.get().map_or(u64::MAX, |at| now.since(at)));
        hash.word(peer.applied.0);
        peer.silence.fold(now, |word| hash.word(word));
        hash.flag(progress.probing);
        hash.word(progress.window());
        hash.flag(progress.fetched.is_some());
        hash.fetch(now, &progress.fetch);

        hash.word(progress.sending.as_ref().map_or(u64::MAX, |sending| sending.index().0));
        hash.deadline(now, Some(progress.supply.after));
        hash.word(progress.supply.above.0);
        hash.word(progress.supply.delivered.0);
        hash.word(progress.supply.from.0);
        hash.word(progress.supply.sent.0);
        hash.word(progress.supply.former_incarnation.0);
        hash.flag(progress.supply.emptied);
        if progress.supply.former_incarnation.0 > 0 {
            hash.word(progress.supply.distrusted_round);
        }
        hash.word(progress.supply.capped_requests());
    }
}
