//! The node's lifecycle: running, disabled, quarantined or halted.
//!
//! A node that is disabled, or quarantined because its disk lost data, sends no messages. It drops
//! incoming messages before processing any part of them, including the term, so it makes no
//! promises. Disabling takes effect immediately. Enabling takes effect only once it is durable,
//! because otherwise the node could send messages and then come back from a crash as disabled
//! (thesis §3.8).

use crate::{
    error::{ReadFailure, Rejected},
    input::{Accepted, Changed, Input, Issued},
    log::EntryKind,
    membership::configuration::Configuration,
    message::{Envelope, Message},
    node::{
        Node,
        invariant::ensure,
        validate::{is_from_candidate, is_from_leader},
    },
    output::Output,
    peer::replies::PendingReplies,
    requests::service::LifecycleError,
    storage::DisableReason,
    types::{ClusterId, Instant, Lifecycle, LogIndex, OperationTicket, RecoveryEpoch, Role},
};

/// Which parts of its group's identity a node may adopt from a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Adoptable {
    pub(crate) cluster: bool,
    pub(crate) epoch: bool,
}

impl Node {
    /// Returns whether this node is running, disabled, quarantined or halted. Disabling shows here
    /// immediately, and enabling only once it is durable.
    #[must_use]
    pub fn lifecycle(&self) -> Lifecycle {
        if self.halted.is_some() {
            return Lifecycle::Halted;
        }

        match self.disabled() {
            Some(DisableReason::MustRejoin) => Lifecycle::Quarantined,
            Some(_) => Lifecycle::Disabled,
            None if self.is_unknown_disk() => Lifecycle::Quarantined,
            // A removed node no longer waits for missing data.
            None if self.wants_data() && !self.own_membership.knows_removal() => {
                Lifecycle::Quarantined
            }
            None => Lifecycle::Running,
        }
    }

    /// Returns whether this disk may contradict votes or acknowledgements given earlier under this
    /// node's id, because it lost data or replaces another incarnation.
    fn is_unknown_disk(&self) -> bool {
        self.quarantined || self.own_membership.replaces_other_disk()
    }

    /// Returns whether this node is able to vote.
    ///
    /// A node that has just joined cannot vote until it has caught up with a leader once, and has
    /// persisted that. Until then, the other voters must form a quorum without it. A halted or
    /// disabled node, or one whose disk cannot be trusted, cannot vote either.
    ///
    /// With [`Options::unique_incarnations`](crate::Options::unique_incarnations), a node that has just
    /// joined still votes for a candidate that names its disk.
    #[must_use]
    pub fn can_vote(&self) -> bool {
        self.accepts_vote_requests() && !self.writes.is_newcomer(&self.hard)
    }

    /// Like [`Node::can_vote`], but the catching up need not be durable, because a vote is persisted
    /// after it.
    pub(crate) fn accepts_vote_requests(&self) -> bool {
        // Missing payloads do not prevent voting, because witnesses vote without them.
        let in_service = self.halted.is_none() && self.disabled().is_none();
        in_service && !self.is_unknown_disk() && !self.hard.newcomer
    }

    /// Returns the reason why this node is disabled, whether or not that is durable yet, or `None`
    /// if it is not disabled.
    #[must_use]
    pub fn disabled(&self) -> Option<DisableReason> {
        self.hard.disabled.or_else(|| self.writes.disabled(&self.hard))
    }

    /// Returns the matching rejection if this node is disabled or its disk lost data.
    pub(crate) fn check_in_service(&self) -> Result<(), Rejected> {
        match self.disabled() {
            Some(DisableReason::MustRejoin) => Err(Rejected::Quarantined),
            Some(_) => Err(Rejected::Disabled),
            None if self.quarantined => Err(Rejected::Quarantined),
            None => Ok(()),
        }
    }

    /// Returns whether this node may send messages and act on committed entries.
    pub(crate) fn is_in_service(&self) -> bool {
        self.disabled().is_none() && !self.quarantined
    }

    /// Checks the bounds on pending requests, and the invariants of a node that is disabled, has
    /// lost durable data, has no configuration yet, or has a failed state machine.
    pub(crate) fn check_lifecycle(&self) -> Result<(), &'static str> {
        self.requests.deferred.check(u64::from(self.options.deferred_max))?;

        let is_follower = self.role() == Role::Follower;
        if !self.is_in_service() {
            ensure(is_follower, "a node that is disabled or quarantined is a follower")?;
            ensure(
                self.peers.iter().all(|peer| *peer.replies == PendingReplies::default()),
                "a node that is disabled or quarantined has no pending replies",
            )?;
        }
        if self.configuration.is_blank() {
            ensure(is_follower, "a node without a configuration is a follower")?;
        }
        if is_follower {
            ensure(self.requests.deferred.is_empty(), "a follower has no deferred proposals")?;
        }

        if let Some(failure) = self.machine.failure() {
            ensure(
                failure.index > self.machine.applied() && failure.index <= self.machine.emitted(),
                "the entry at which the state machine failed was emitted but not applied",
            )?;
        }
        self.requests.operations.check()
    }

    /// Returns whether `envelope` asks this very disk for a vote. No earlier disk can have voted or
    /// acknowledged entries in its name, so it may vote with whatever log it has, as in the thesis.
    pub(crate) fn requests_vote_of_this_disk(&self, envelope: &Envelope) -> bool {
        self.options.unique_incarnations
            && envelope.to_incarnation == self.hard.incarnation
            && is_from_candidate(&envelope.message)
    }

    /// Returns whether `configuration` gives a vote to this very disk.
    pub(crate) fn is_voter_by_incarnation(&self, configuration: &Configuration) -> bool {
        self.options.unique_incarnations
            && configuration.is_voter(self.hard.node)
            && configuration.incarnation(self.hard.node) == self.hard.incarnation
    }

    /// Returns whether a node without a configuration accepts `envelope`.
    fn is_for_blank_node(&self, envelope: &Envelope) -> bool {
        is_from_leader(&envelope.message) || self.requests_vote_of_this_disk(envelope)
    }

    /// Checks whether this node may process `envelope` in its current state.
    pub(crate) fn check_listening(&self, envelope: &Envelope) -> Result<(), Rejected> {
        self.check_in_service()?;
        if matches!(envelope.message, Message::Disks(_)) {
            // An empty disk must be able to learn that it was wiped.
            return Ok(());
        }
        if self.configuration.is_blank() && !self.is_for_blank_node(envelope) {
            return Err(Rejected::NotInGroup);
        }
        Ok(())
    }

    /// Returns which identifiers this node may adopt from `envelope`. Only a node without a
    /// configuration adopts any, and only those that are still unset.
    pub(crate) fn may_adopt(&self, envelope: &Envelope) -> Adoptable {
        let is_joining = self.configuration.is_blank() && self.is_for_blank_node(envelope);
        Adoptable {
            cluster: is_joining && self.hard.cluster == ClusterId::NONE,
            epoch: is_joining && self.hard.epoch == RecoveryEpoch::default(),
        }
    }

    /// Adopts the cluster id and recovery epoch of an accepted message, where they are
    /// unset. They are persisted together with the term, for which the reply waits.
    pub(crate) fn adopt_identity(&mut self, cluster: ClusterId, epoch: RecoveryEpoch) {
        if self.hard.cluster == ClusterId::NONE {
            self.hard.change(&mut self.writes).cluster = cluster;
        }
        if self.hard.epoch == RecoveryEpoch::default() {
            self.hard.change(&mut self.writes).epoch = epoch;
        }
    }

    /// Disables this node, so that it stops sending and accepting messages immediately.
    ///
    /// `operator` is an application-defined number that is stored as the reason.
    /// `Output::OperationEnded` reports the returned ticket once the decision is durable. From then
    /// on it survives restarts, until [`Node::enable`] is called.
    ///
    /// # Errors
    /// Returns a [`LifecycleError`] if the node is halted or already disabled, or if too many
    /// operations are pending. The node is unchanged.
    pub fn disable(
        &mut self,
        now: Instant,
        operator: u64,
    ) -> Result<OperationTicket, LifecycleError> {
        let reason = DisableReason::Operator(operator);
        self.check_disable(reason)?;
        let result = self.step(now, Input::Disable(reason));
        operation(result).ok_or(LifecycleError::Halted)
    }

    /// Re-enables a disabled node. This takes effect once it is durable, at which point
    /// `Output::OperationEnded` reports the returned ticket.
    ///
    /// The result depends on why the node was disabled:
    ///
    /// - By an operator: the node resumes as a follower.
    /// - By an entry that it did not understand: the node resumes if it now understands the entry.
    /// - By a skip of an entry that it had already applied: the node resumes if its state machine
    ///   was rebuilt from a snapshot before that entry. Otherwise it is quarantined permanently.
    ///
    /// # Errors
    /// Returns a [`LifecycleError`] if the node is halted, not disabled or must rejoin, if the
    /// entry is still unsupported, or if too many operations are pending. The node is unchanged.
    pub fn enable(&mut self, now: Instant) -> Result<OperationTicket, LifecycleError> {
        self.check_enable()?;
        let result = self.step(now, Input::Enable);
        operation(result).ok_or(LifecycleError::Halted)
    }

    fn check_disable(&self, reason: DisableReason) -> Result<(), LifecycleError> {
        if self.halted.is_some() {
            return Err(LifecycleError::Halted);
        }

        // Check only the in-memory state, so that a node that is being enabled can be disabled
        // again.
        if let Some(reason) = self.hard.disabled {
            return Err(LifecycleError::AlreadyDisabled { reason });
        }
        if !matches!(reason, DisableReason::Operator(_)) {
            return Err(LifecycleError::NotAnOperator);
        }
        if self.requests.operations.is_full() { Err(LifecycleError::Busy) } else { Ok(()) }
    }

    /// Checks whether the node can be enabled, and returns the value that the hard state's
    /// `disabled` field should have afterwards.
    fn check_enable(&self) -> Result<Option<DisableReason>, LifecycleError> {
        if self.halted.is_some() {
            return Err(LifecycleError::Halted);
        }

        let new_reason = match self.hard.disabled {
            None if self.quarantined => return Err(LifecycleError::MustRejoin),
            None => return Err(LifecycleError::AlreadyEnabled),
            Some(DisableReason::Operator(_)) => None,
            Some(DisableReason::UnsupportedEntry { index, kind }) => {
                if !EntryKind(kind).is_known(self.options.level) {
                    return Err(LifecycleError::StillUnsupported { index, kind });
                }
                None
            }
            Some(DisableReason::SkipAfterApply { index }) => {
                (self.machine.applied() >= index).then_some(DisableReason::MustRejoin)
            }
            Some(DisableReason::MustRejoin) => return Err(LifecycleError::MustRejoin),
        };

        if self.requests.operations.is_full() { Err(LifecycleError::Busy) } else { Ok(new_reason) }
    }

    pub(crate) fn on_disable(&mut self, reason: DisableReason) -> Result<(), Rejected> {
        self.check_disable(reason).map_err(|_| Rejected::LifecycleRefused)?;
        self.disable_for(reason);
        self.begin_until_durable(LogIndex::ZERO);
        Ok(())
    }

    pub(crate) fn on_enable(&mut self) -> Result<(), Rejected> {
        let new_reason = self.check_enable().map_err(|_| Rejected::LifecycleRefused)?;

        self.hard.change(&mut self.writes).disabled = new_reason;
        self.restart_election_timer();
        self.changed(Changed::LIFECYCLE);
        self.begin_until_durable(LogIndex::ZERO);
        Ok(())
    }

    /// Disables the node immediately, until it is explicitly enabled. An existing reason is kept,
    /// so that a later one cannot hide that the disk is untrustworthy.
    pub(crate) fn disable_for(&mut self, reason: DisableReason) {
        self.become_follower(self.hard.term, None);
        if let Some(reads) = self.requests.reads.allocated() {
            reads.fail_all(ReadFailure::LeadershipLost);
        }
        for peer in &mut self.peers {
            peer.replies = Default::default();
            peer.request_due = false;
        }

        self.hard.change(&mut self.writes).disabled.get_or_insert(reason);
        self.changed(Changed::LIFECYCLE);
    }

    /// Emits `LifecycleChanged` once a change of the disabled state is durable.
    pub(crate) fn announce_lifecycle(&mut self) {
        let durable = self.writes.durable_hard(&self.hard).disabled;
        if durable != *self.reported_disabled {
            self.reported_disabled.set(durable);
            let lifecycle = self.lifecycle();
            self.outbox.push_back(Output::LifecycleChanged { lifecycle, reason: durable });
        }
    }
}

/// Returns the handle of the operation that a step started, if it started one.
pub(crate) fn operation(result: Result<Accepted, Rejected>) -> Option<OperationTicket> {
    match result.ok()?.issued {
        Issued::Operation(ticket) => Some(ticket),
        _ => None,
    }
}
