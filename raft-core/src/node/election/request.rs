//! Operator-requested elections, election priorities, and eligibility to campaign.
//!
//! An operator can trigger an election early, but it is a regular election, and it never shortens a
//! vote promise on which a leader's lease may depend.
//!
//! A low priority lengthens a node's election timeout. A node with priority 0 campaigns only if no
//! other member can lead, another candidate had an outdated log, or a quorum has had no leader for
//! a long time. A short time is enough if it has declined a transfer from the last leader. Such a
//! node transfers leadership as soon as another voter has caught up. Priorities do not affect how
//! votes are granted, so the group stays available when its preferred nodes are down.

use crate::{
    error::Rejected,
    input::{Changed, Input},
    node::Node,
    options::PRIORITY_MAX,
    requests::leadership::CampaignError,
    types::{Instant, Lifecycle, NUMBER_MAX, Role, Term},
};

impl Node {
    /// Starts an election immediately, for a term of at least `min_term`. Pass 0 for the next term.
    /// This is a regular election, which the node may lose.
    ///
    /// # Errors
    /// Returns a [`CampaignError`] if the node is halted, is not a follower, is not eligible, is
    /// bound by a vote promise on which a lease may depend, or if `min_term` is out of range. The
    /// node is unchanged.
    pub fn campaign(&mut self, now: Instant, min_term: Term) -> Result<(), CampaignError> {
        match self.step(now, Input::Campaign { min_term }) {
            Ok(_) => Ok(()),
            // A rejected step changes nothing, so repeating the check yields the reason.
            Err(_) => Err(self.check_campaign(min_term).err().unwrap_or(CampaignError::Halted)),
        }
    }

    /// Forgets the current leader. Until it next receives a message from a leader, this node may
    /// vote for any candidate with an up-to-date log without waiting for an election timeout.
    ///
    /// # Errors
    /// Returns [`CampaignError::WrongRole`] on a leader, [`CampaignError::LeaseHeld`] while a lease
    /// may depend on this node's vote promise, or [`CampaignError::Halted`]. The node is unchanged.
    pub fn forget_leader(&mut self, now: Instant) -> Result<(), CampaignError> {
        match self.step(now, Input::ForgetLeader) {
            Ok(_) => Ok(()),
            Err(_) => Err(self.check_forget_leader().err().unwrap_or(CampaignError::Halted)),
        }
    }

    /// Returns when this node's promise not to elect another leader expires, if a leader's lease
    /// may depend on that promise.
    fn lease_held(&self) -> Option<Instant> {
        let until = self.bound_until()?;

        // A promise not to vote that was made before the restart always counts, because leases may
        // have been enabled then.
        if self.options.lease || self.boot_promise_holds() {
            return Some(until);
        }

        // Leases are off now, but may be re-enabled while a leader still holds this node's earlier
        // promise not to vote.
        self.promise.stated_beyond(self.now)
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
        let is_stale = min_term > Term::ZERO && min_term <= term;
        // Cap `min_term`, so that one request cannot use up the term range that later elections
        // need.
        if is_stale || min_term.0 > NUMBER_MAX / 2 || self.campaign_term().is_none() {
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
        self.promise.revoke();
        self.requests.fail_forwarded_reads();
        self.set_leader(None);
        self.answer.reset();
        self.changed(Changed::ROLE);

        debug_assert_eq!(self.lifecycle() == Lifecycle::Halted, self.halted.is_some());
        Ok(())
    }

    /// Returns whether this node is fully fit to lead. A node that is not defers to other
    /// candidates first.
    pub(crate) fn is_preferred_leader(&self) -> bool {
        self.may_campaign() && self.options.priority > 0 && self.can_serve()
    }

    /// Returns whether this node is allowed to campaign, possibly after an additional delay.
    pub(crate) fn may_campaign(&self) -> bool {
        self.is_electable()
            && self.options.can_lead
            && (self.options.priority > 0 || self.may_be_only_winner())
            && self.lifecycle() == Lifecycle::Running
            && self.has_room_for_a_term()
            // A new leader must be able to append an entry.
            && self.log.last_index().0 < NUMBER_MAX
            && self.holds_recovery_entry()
            && !self.applied_a_skipped_entry()
    }

    /// Returns whether this node may be the only one that can win an election, as far as it knows.
    pub(crate) fn may_be_only_winner(&self) -> bool {
        self.election.is_needed() || !self.peers.iter().any(|peer| peer.seat.may_lead())
    }

    /// Evaluates, at an election timeout of a node with priority 0, the pre-votes that it requested
    /// at the previous timeout. If a quorum would have elected it for enough timeouts and no leader
    /// has appeared, no other node can win, so this node becomes eligible to campaign.
    pub(crate) fn count_unopposed_timeouts(&mut self) {
        let recent_ns = self.options.election_max_ns.saturating_mul(2);
        let had_leader = self.contact.is_some_and(|(_, at)| self.now.since(at) <= recent_ns);
        let has_quorum = self.is_quorum(true, |peer| peer.granted == Some(true));
        self.election.count_unopposed(had_leader, has_quorum);
        for peer in &mut self.peers {
            peer.granted = None;
        }

        if self.election.was_unopposed_long_enough(self.is_fallback_successor())
            && !self.waits_for_own_work()
        {
            self.election.mark_needed();
        }
    }

    /// Returns whether this node can serve requests, but has declined a transfer in this term.
    ///
    /// If the leader then disappears, it has probably stepped down because it found no successor. This
    /// node must campaign before the nodes that cannot serve, or two such nodes could take turns at
    /// leading forever.
    pub(crate) fn is_fallback_successor(&self) -> bool {
        self.handover.has_declined() && self.can_serve()
    }

    /// Sets this node's election priority and whether it may lead. A candidate that is no longer
    /// eligible gives up, and a leader looks for a successor.
    pub(crate) fn on_set_eligibility(
        &mut self,
        priority: u8,
        can_lead: bool,
    ) -> Result<(), Rejected> {
        if priority > PRIORITY_MAX {
            return Err(Rejected::Malformed);
        }
        self.election.adapt(self.now, self.election_range(), self.options.priority, priority);

        let options = alloc::sync::Arc::make_mut(&mut self.options);
        options.priority = priority;
        options.can_lead = can_lead;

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
