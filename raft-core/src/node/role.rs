//! Roles change here and nowhere else.
//!
//! The four `become_*` functions are the arrows of the thesis's role diagram. Thesis Fig. 3.3, §9.6
//! (pre-candidate).

use alloc::{boxed::Box, collections::VecDeque};

use crate::{
    error::{HaltReason, ReadFailure, UnknownReason},
    input::Changed,
    log::{Entry, EntryKind},
    node::Node,
    output::Outcome,
    requests::proposal::DeferredRefusal,
    role::{
        clock::LeaderClock,
        heard::KnownCommit,
        state::{Leader, RoleState},
        transfer::AbortedTransfers,
    },
    types::{LogIndex, NodeId, Role, Term},
};

impl Node {
    /// The role without its data. A halted node has none any more: it is a follower from the settle
    /// that hands out [`crate::Output::Halted`] on.
    #[must_use]
    pub const fn role(&self) -> Role {
        match self.role {
            RoleState::Follower => Role::Follower,
            RoleState::PreCandidate { .. } => Role::PreCandidate,
            RoleState::Candidate => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Takes over a higher term, with no vote in it yet. Everything owed in the old term is void.
    pub(crate) fn enter_term(&mut self, term: Term) {
        assert!(term > self.hard.term, "a term never falls (inv:monotone)");
        let hard = self.hard.change(&mut self.writes);
        (hard.term, hard.vote) = (term, None);
        // Whatever the old term's leader verified says nothing about the new leader's log.
        self.verified = LogIndex::ZERO;
        self.answer.reset();
        self.heard.enter_term(self.machine.applied);
        if let Some(handover) = self.handover.made() {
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

    /// Follower of `leader`, or of nobody yet, in `term` (its own or a higher one).
    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>) {
        let called = |old: &Leader| old.transfer.is_some() || !old.aborted_transfers.are_none();
        let elected_in_ns = match &self.role {
            RoleState::Leader(old) if term > self.hard.term || called(old) => old.elected_in_ns,
            _ => 0,
        };
        if term > self.hard.term {
            self.enter_term(term);
        }
        let was = self.role();
        if was == Role::Leader {
            self.operations_leadership_ends();
            self.fail_led_reads(ReadFailure::LeadershipLost);
            self.requests.tickets.close(self.now.plus(self.options.pending_after_loss()));
            self.transfer_leadership_ends();
            self.change_leadership_ends();
            self.snapshot_leadership_ends();
            // How old the state is from now on only another leader can tell.
            self.heard = KnownCommit::default();
        }
        if was != Role::Follower {
            self.role = RoleState::Follower;
            self.role_since = self.now;
            self.refuse_deferred(if was == Role::Leader {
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
        if was == Role::Leader {
            // Only a deposed leader has no timer running; others keep theirs (§3.4).
            self.restart_election_timer();
            // On slow disks its successor needs as long as it did, or the two depose each other for ever.
            self.extend_election_timeout(elected_in_ns.min(self.default_stall_timeout()) / 2);
            if self.own_seat.is_witness() {
                self.update_contents();
            }
        }
        if self.leader != leader {
            self.election.needed &= leader.is_none();
            self.election.waited &= leader.is_none();
            if leader.is_some() {
                self.election.slow_losses = 0;
            }
            self.leave_leader();
            self.leader = leader;
            self.answer.reset();
            self.changed(Changed::ROLE);
        }
    }

    /// Asks whether an election in a term of at least `min_term` would succeed; nothing durable
    /// changes.
    pub(crate) fn become_pre_candidate(&mut self, min_term: Term) {
        self.election.pre_vote_rounds = self.election.pre_vote_rounds.saturating_add(1);
        self.enter_role(RoleState::PreCandidate {
            round: self.election.pre_vote_rounds.into(),
            min_term,
        });
        self.leave_leader();
        self.leader = None;
        self.request_all_votes();
        self.restart_election_timer();
        self.changed(Changed::ROLE);
        self.tally_pre_votes();
    }

    /// Campaigns in the next term, or in `min_term` if that is higher.
    pub(crate) fn become_candidate(&mut self, min_term: Term) {
        let Some(term) = self.campaign_term() else {
            self.halt(HaltReason::NumberRange);
            return;
        };
        let retries = self.hard.vote == Some(self.hard.node);
        self.leave_leader();
        self.enter_term(term.max(min_term));
        let own = self.hard.node;
        self.hard.change(&mut self.writes).vote = Some(own);
        self.enter_role(RoleState::Candidate);
        self.counters.elections_started = self.counters.elections_started.saturating_add(1);
        self.leader = None;
        self.request_all_votes();
        self.restart_election_timer();
        if retries {
            self.spread_candidates();
        }
        self.changed(Changed::ROLE);
    }

    /// This boot is over. Nobody is told by `RoleChanged`: nothing follows a halt.
    pub(crate) fn role_ends(&mut self) {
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
        self.election.retry_at = self.now.plus(self.options.heartbeat_ns);
    }

    /// Leads its term. Called only with a quorum of durable grants, its own included.
    pub(crate) fn become_leader(&mut self) {
        assert_eq!(self.role(), Role::Candidate, "only a candidate wins (thesis Fig. 3.3)");
        assert_eq!(self.hard.vote, Some(self.hard.node), "a leader voted for itself");
        if self.log.term_runs() >= self.options.room_for_terms() {
            self.halt(HaltReason::TooManyTerms);
            return;
        }
        let last = self.log.last_index();
        // Which configuration made a member what it is, earlier leaders knew: it is one of these.
        let (seated, _) = self.markers.history.newest();
        for peer in &mut self.peers {
            peer.begin_leadership(last, self.now);
            peer.counts_from = if peer.seat.may_lead() { seated } else { LogIndex::ZERO };
        }
        let opening = last.next();
        self.counters.elections_won = self.counters.elections_won.saturating_add(1);
        self.enter_role(RoleState::Leader(Box::new(Leader {
            opening,
            round: 0,
            open_rounds: VecDeque::new(),
            quorum_round: 0,
            contact: self.now,
            heartbeat_at: self.now.plus(self.options.heartbeat_ns),
            notice_at: None,
            notice_due: false,
            transfer: None,
            transfers: 0,
            aborted_transfers: AbortedTransfers::default(),
            lease_from: 0,
            clock: LeaderClock::start(self.last_stamp, self.now),
            judged_from: self.now,
            in_force_since: self.now,
            offer_at: self.now,
            elected_in_ns: self.now.since(self.role_since),
        })));
        self.leader = Some(self.hard.node);
        self.verified = LogIndex::ZERO;
        self.answer.reset();
        self.changed(Changed::ROLE);
        let (term, ended) = (self.hard.term, &mut self.requests.ended);
        self.requests.tickets.open(term, opening, |range| {
            ended.push((range, Outcome::Unknown(UnknownReason::LeadershipLost)));
        });
        self.append_own(self.opening_entry());
        self.begin_round();
        self.advance_commit();
    }

    /// The first entry of a leadership. Settings that were never changed stand in no other entry,
    /// and the options of each voter may differ: so the leader's are told with it.
    fn opening_entry(&self) -> Entry {
        let alone = !self.has_other_voters();
        if alone || self.settings.version > 0 || !self.markers.settings.is_empty() {
            return Entry { kind: EntryKind::NOOP, ..Entry::default() };
        }
        let payload = self.settings.encode();
        Entry { kind: EntryKind::SETTINGS, payload, ..Entry::default() }
    }
}
