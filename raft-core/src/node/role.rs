//! Role transitions (thesis Fig. 3.3, and §9.6 for the pre-candidate).
//!
//! All role changes happen in this module. The four `become_*` functions correspond to the arrows
//! of the thesis's state diagram.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, UnknownReason},
    input::Changed,
    log::{Entry, EntryKind},
    node::Node,
    output::Outcome,
    requests::proposal::DeferredRefusal,
    role::{
        clock::LeaderClock,
        heard::KnownCommit,
        notice::CommitNotice,
        rivalry::Rivalry,
        rounds::Rounds,
        state::{Leader, RoleState},
        transfer::{AbortedTransfers, Transfers},
    },
    types::{LogIndex, NodeId, Role, Term},
};

impl Node {
    /// Returns the node's current role. A halted node reports `Follower` from the poll that returns
    /// [`crate::Output::Halted`] onwards.
    #[must_use]
    pub const fn role(&self) -> Role {
        match self.role {
            RoleState::Follower => Role::Follower,
            RoleState::PreCandidate { .. } => Role::PreCandidate,
            RoleState::Candidate(_) => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Enters a higher term with no vote, and discards the replies that were pending for the old
    /// term.
    pub(crate) fn enter_term(&mut self, term: Term) {
        assert!(term > self.hard.term, "the term never decreases (inv:monotone)");
        let hard = self.hard.change(&mut self.writes);
        hard.settle_disk(self.now);
        hard.term = term;
        hard.vote = None;

        // A match with the old leader's log implies nothing about the new leader's.
        self.verified = LogIndex::ZERO;
        self.answer.reset();
        self.heard.enter_term(self.machine.applied());
        if let Some(handover) = self.handover.allocated() {
            handover.enter_term();
        }
        for peer in &mut self.peers {
            peer.replies = Default::default();
            peer.request_due = false;
            peer.granted = None;
        }

        self.changed(Changed::TERM);
        self.changed(Changed::VOTE);
    }

    /// Returns whether another member could become the leader.
    pub(crate) fn has_rivals(&self) -> bool {
        self.peers.iter().any(|peer| peer.seat.may_lead())
    }

    /// Becomes a follower in `term`, which is the current term or a higher one. `leader` is `None`
    /// if the leader is unknown.
    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>) {
        let began_transfer =
            |old: &Leader| old.transfers.is_active() || !old.aborted_transfers.is_empty();
        let elected_in_ns = match &self.role {
            RoleState::Leader(old) if term > self.hard.term || began_transfer(old) => {
                old.elected_in_ns
            }
            _ => 0,
        };
        if term > self.hard.term {
            self.enter_term(term);
        }

        let old_role = self.role();
        if old_role == Role::Leader {
            self.end_leader_work();
        }
        if old_role != Role::Follower {
            self.role = RoleState::Follower;
            self.role_since = self.now;
            self.requests.refuse_deferred(if old_role == Role::Leader {
                DeferredRefusal::NotLeader
            } else {
                DeferredRefusal::ElectionLost
            });
            for peer in &mut self.peers {
                peer.request_due = false;
                peer.granted = None;
            }
            self.changed(Changed::ROLE);
        }

        if old_role == Role::Leader {
            // A former leader has no election timer running. Other roles keep theirs (§3.4).
            self.restart_election_timer();
            // With slow disks, give the successor as long as this node's own election took.
            // Otherwise the two would keep deposing each other.
            if self.has_rivals() {
                let write_ns = elected_in_ns.min(self.default_stall_timeout()) / 2;
                self.election.extend(self.now, write_ns, &self.options);
            }
            self.defer_to_successor();
            if self.own_seat.is_witness() {
                self.update_contents();
            }
        } else if old_role == Role::Candidate && !self.has_rivals() {
            self.shorten_election_backoff();
        }

        if self.leader != leader {
            self.change_leader(leader);
        }
    }

    /// Fails or sets a timeout on everything that depends on this node's leadership.
    fn end_leader_work(&mut self) {
        let expires = self.now.plus(self.options.pending_after_loss());
        self.requests.lose_leadership(expires);
        self.transfer_leadership_ends();
        self.change_leadership_ends();
        self.snapshot_leadership_ends();

        // From now on, only the next leader can tell how stale this node's state is.
        self.heard = KnownCommit::default();
    }

    /// Follows a different `leader`, or none.
    fn change_leader(&mut self, leader: Option<NodeId>) {
        if leader.is_some() {
            self.election.on_leader_known();
        }

        self.requests.fail_forwarded_reads();
        self.set_leader(leader);
        self.answer.reset();
        self.changed(Changed::ROLE);
    }

    /// Starts a pre-vote for a term of at least `min_term`. The hard state does not change.
    pub(crate) fn become_pre_candidate(&mut self, min_term: Term) {
        let round = self.election.begin_pre_vote();
        self.enter_role(RoleState::PreCandidate { round, min_term });

        self.requests.fail_forwarded_reads();
        self.leader = None;
        self.request_all_votes();
        self.restart_election_timer();
        self.changed(Changed::ROLE);
        self.tally_pre_votes();
    }

    /// Starts an election in the next term, or in `min_term` if that is higher.
    pub(crate) fn become_candidate(&mut self, min_term: Term) {
        let Some(term) = self.campaign_term() else {
            self.halt(HaltReason::NumberRange);
            return;
        };

        let is_retry = self.hard.vote == Some(self.hard.node);
        self.requests.fail_forwarded_reads();
        self.enter_term(term.max(min_term));
        let own_id = self.hard.node;
        self.hard.change(&mut self.writes).vote = Some(own_id);
        self.enter_role(RoleState::Candidate(Rivalry::default()));
        self.counters.elections_started = self.counters.elections_started.saturating_add(1);
        self.leader = None;

        self.request_all_votes();
        self.restart_election_timer();
        if is_retry {
            self.election.spread(&self.options);
        }
        self.changed(Changed::ROLE);
    }

    /// Resets the role to follower on a halt. No `RoleChanged` is emitted, because `Halted` is the
    /// last output.
    pub(crate) fn reset_role_on_halt(&mut self) {
        if self.role() != Role::Follower {
            self.enter_role(RoleState::Follower);
            self.changed(Changed::ROLE);
        }
        if self.leader == Some(self.hard.node) {
            self.leader = None;
        }
    }

    fn enter_role(&mut self, role: RoleState) {
        debug_assert!(
            matches!(role, RoleState::Follower) || self.role() != Role::Leader,
            "a leader changes its role only by becoming a follower"
        );
        self.role = role;
        self.role_since = self.now;
    }

    fn request_all_votes(&mut self) {
        for peer in &mut self.peers {
            peer.granted = None;
            peer.request_due = peer.seat.is_voter();
        }
        self.election.on_requests_scheduled(self.now, &self.options);
    }

    /// Becomes leader of the current term. The caller must have a quorum of durable votes,
    /// including this node's own.
    pub(crate) fn become_leader(&mut self) {
        assert_eq!(self.role(), Role::Candidate, "only a candidate wins (thesis Fig. 3.3)");
        assert_eq!(self.hard.vote, Some(self.hard.node), "a leader voted for itself");
        if self.log.term_runs() >= self.options.room_for_terms() {
            self.halt(HaltReason::TooManyTerms);
            return;
        }

        let last = self.log.last_index();
        // This leader does not know which configuration made each peer a data member, so it
        // conservatively assumes the newest.
        let configuration_index = self.markers.history.newest().index;
        for peer in &mut self.peers {
            peer.begin_leadership(last, self.now);
            peer.counts_from =
                if peer.seat.holds_data() { configuration_index } else { LogIndex::ZERO };
        }
        self.resume_departures();

        let opening = last.next();
        self.counters.elections_won = self.counters.elections_won.saturating_add(1);
        self.enter_role(RoleState::Leader(Box::new(Leader {
            opening,
            rounds: Rounds::new(self.now),
            heartbeat_at: self.now.plus(self.heartbeat_interval_ns()),
            notice: CommitNotice::default(),
            transfers: Transfers::new(self.first_offer_at()),
            aborted_transfers: AbortedTransfers::default(),
            clock: LeaderClock::start(self.last_stamp, self.now),
            configuration_since: self.now,
            elected_in_ns: self.now.since(self.role_since),
        })));
        self.leader = Some(self.hard.node);
        self.election.on_won();
        self.verified = LogIndex::ZERO;
        self.answer.reset();
        self.changed(Changed::ROLE);

        let lost = self.requests.ended.record(Outcome::Unknown(UnknownReason::LeadershipLost));
        self.requests.tickets.begin_leadership(self.hard.term, opening, lost);

        self.append_own(self.opening_entry());
        self.begin_round();
        self.advance_commit();
    }

    /// Returns the first entry of a leader's term: a no-op, or the leader's settings if the group
    /// has never changed its settings. In that case the members' own options may differ, and a driver
    /// may have omitted the earlier entries with those settings at boot.
    fn opening_entry(&self) -> Entry {
        if !self.shares_settings()
            || self.settings.version > 0
            || self.markers.has_pending_settings()
        {
            return Entry { kind: EntryKind::NOOP, ..Entry::default() };
        }

        let payload = self.settings.encode();
        Entry { kind: EntryKind::SETTINGS, payload, ..Entry::default() }
    }

    /// Returns whether other nodes may hold settings of this group. That includes former members,
    /// because they can be added again with their disks.
    fn shares_settings(&self) -> bool {
        self.markers.may_have_changed_members()
            || self.peers.iter().any(|peer| peer.seat.is_member())
    }
}
