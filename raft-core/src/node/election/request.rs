//! Elections on request, and who may campaign at all.
//!
//! An operator may make the election timer run out now, and no more: the election is an ordinary one.
//! What this node has promised a leader who builds a lease on it is the one thing no request shortens.
//! A low priority stretches the wait before a campaign. One of priority 0 campaigns only where others
//! asked and had the shorter log, or a quorum has long been left without a leader, and hands over as soon as another is level.
//! Neither changes how votes are judged, so the group stays live without its favourites.

use crate::{
    error::Rejected,
    input::{Changed, Input},
    node::Node,
    requests::leadership::CampaignError,
    types::{Instant, Lifecycle, NUMBER_MAX, Role, Term},
};

/// So many of its timeouts a node of priority 0 leaves to others: as long as one of priority 1 waits.
const UNOPPOSED_TIMEOUTS: u8 = 10;

/// The highest priority.
const PRIORITY_MAX: u8 = 10;

impl Node {
    /// Campaigns now, in a term of at least `min_term` (0 for the next one). The election is an
    /// ordinary one and may be lost.
    ///
    /// # Errors
    /// [`CampaignError`]: definite, nothing changed.
    pub fn campaign(&mut self, now: Instant, min_term: Term) -> Result<(), CampaignError> {
        match self.step(now, Input::Campaign { min_term }) {
            Ok(_) => Ok(()),
            // A refused step changed nothing, so the judgement still stands.
            Err(_) => Err(self.check_campaign(min_term).err().unwrap_or(CampaignError::Halted)),
        }
    }

    /// Follows nobody, and votes for whoever asks with a good log, until a leader is heard again.
    ///
    /// # Errors
    /// [`CampaignError::WrongRole`] of a leader, [`CampaignError::LeaseHeld`] or
    /// [`CampaignError::Halted`]: nothing changed.
    pub fn forget_leader(&mut self, now: Instant) -> Result<(), CampaignError> {
        match self.step(now, Input::ForgetLeader) {
            Ok(_) => Ok(()),
            Err(_) => Err(self.check_forget_leader().err().unwrap_or(CampaignError::Halted)),
        }
    }

    /// While somebody may build a lease on what this node promised: until when.
    fn lease_held(&self) -> Option<Instant> {
        let until = self.bound_until()?;
        // Before a restart leases may have been on, whatever the options say now.
        if self.options.lease || self.promise_holds() {
            return Some(until);
        }
        // Switched off meanwhile; somebody may switch them on again within the promise.
        (self.now < self.promise.stated_until).then_some(self.promise.stated_until)
    }

    fn check_campaign(&self, min_term: Term) -> Result<(), CampaignError> {
        if self.halted.is_some() {
            return Err(CampaignError::Halted);
        }
        if self.role() != Role::Follower {
            return Err(CampaignError::WrongRole { role: self.role() });
        }
        if !self.is_electable() {
            return Err(CampaignError::NotVoter);
        }
        if !self.may_campaign() {
            return Err(CampaignError::Ineligible);
        }
        let term = self.hard.term;
        let past = min_term > Term::ZERO && min_term <= term;
        // One request must not use up the terms of the elections that come after it.
        if past || min_term.0 > NUMBER_MAX / 2 || self.campaign_term().is_none() {
            return Err(CampaignError::StaleTerm { term });
        }
        match self.lease_held() {
            Some(until) => Err(CampaignError::LeaseHeld { until }),
            None => Ok(()),
        }
    }

    fn check_forget_leader(&self) -> Result<(), CampaignError> {
        if self.halted.is_some() {
            return Err(CampaignError::Halted);
        }
        if self.role() == Role::Leader {
            return Err(CampaignError::WrongRole { role: Role::Leader });
        }
        match self.lease_held() {
            Some(until) => Err(CampaignError::LeaseHeld { until }),
            None => Ok(()),
        }
    }

    pub(crate) fn on_campaign(&mut self, min_term: Term) -> Result<(), Rejected> {
        match self.check_campaign(min_term) {
            Ok(()) => self.begin_election(min_term),
            Err(CampaignError::LeaseHeld { .. }) => return Err(Rejected::LeaseHeld),
            Err(_) => return Err(Rejected::CampaignRefused),
        }
        Ok(())
    }

    pub(crate) fn on_forget_leader(&mut self) -> Result<(), Rejected> {
        match self.check_forget_leader() {
            Ok(()) => {}
            Err(CampaignError::LeaseHeld { .. }) => return Err(Rejected::LeaseHeld),
            Err(_) => return Err(Rejected::CampaignRefused),
        }
        self.contact = None;
        self.promise.until = Instant(0);
        self.promise.stated_until = Instant(0);
        self.leave_leader();
        self.leader = None;
        self.answer.reset();
        self.changed(Changed::ROLE);
        debug_assert_eq!(self.lifecycle() == Lifecycle::Halted, self.halted.is_some());
        Ok(())
    }

    /// Whether nothing speaks against this node as a leader. Who is not lets others go first.
    pub(crate) fn is_preferred_leader(&self) -> bool {
        self.may_campaign() && self.options.priority > 0 && self.can_serve()
    }

    /// Whether an election timeout leads to a campaign here, sooner or later.
    pub(crate) fn may_campaign(&self) -> bool {
        self.is_electable()
            && self.options.can_lead
            && (self.options.priority > 0 || self.may_be_only_winner())
            && self.lifecycle() == Lifecycle::Running
            && self.has_room_for_a_term()
            // A leader begins with an entry of its own.
            && self.log.last_index().0 < NUMBER_MAX
            && self.holds_recovery_entry()
            && !self.applied_a_skipped_entry()
    }

    /// Whether nobody else can win, as far as this node has heard.
    pub(crate) fn may_be_only_winner(&self) -> bool {
        self.election.needed || !self.peers.iter().any(|peer| peer.seat.may_lead())
    }

    /// A timeout has passed at a node of priority 0, which asked the voters at the last one. If for long
    /// they would have elected it and nobody leads, then nobody else stands who could win.
    pub(crate) fn count_unopposed_timeouts(&mut self) {
        let lately = self.options.election_max_ns.saturating_mul(2);
        let led = self.contact.is_some_and(|(_, at)| self.now.since(at) <= lately);
        let count = self.election.unopposed;
        self.election.unopposed = match self.is_quorum(true, |peer| peer.granted == Some(true)) {
            _ if led || self.election.needed => 0,
            true => count.saturating_add(1).min(UNOPPOSED_TIMEOUTS),
            // Answers get lost.
            false => count.saturating_sub(1),
        };
        self.peers.iter_mut().for_each(|peer| peer.granted = None);
        let long = self.election.unopposed == UNOPPOSED_TIMEOUTS;
        self.election.needed |= long && !self.waits_for_own_work();
    }

    /// From now on this node campaigns with `priority`, if it `can_lead` at all.
    pub(crate) fn on_set_eligibility(
        &mut self,
        priority: u8,
        can_lead: bool,
    ) -> Result<(), Rejected> {
        if priority > PRIORITY_MAX {
            return Err(Rejected::Malformed);
        }
        let own = alloc::sync::Arc::make_mut(&mut self.options);
        own.priority = priority;
        own.can_lead = can_lead;
        match self.role() {
            Role::Leader if !can_lead => {
                self.end_offer_pause();
                self.offer_leadership();
            }
            Role::PreCandidate | Role::Candidate if !self.may_campaign() => {
                self.become_follower(self.hard.term, None);
            }
            _ => {}
        }
        self.changed(Changed::ROLE);
        Ok(())
    }
}
