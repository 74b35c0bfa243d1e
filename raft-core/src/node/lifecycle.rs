//! Lifecycle: whether a node takes part at all, and how it is taken out of service and put back.
//!
//! A node that must not speak says nothing at all: it drops what it hears before believing any of
//! it, its term included, so no promise can come from it. Taking it out works at once. Putting it
//! back waits for the disk, or a crash could let it speak and then forget that it may. Thesis §3.8.

use crate::{
    error::{ReadFailure, Rejected},
    input::{Accepted, Changed, Input, Issued},
    log::EntryKind,
    message::{Envelope, Message},
    node::{Node, judge::is_from_leader},
    output::Output,
    peer::PendingReplies,
    requests::service::LifecycleError,
    storage::DisableReason,
    types::{ClusterId, Instant, Lifecycle, LogIndex, OperationTicket, RecoveryEpoch, Role},
};

impl Node {
    /// Whether this node takes part. Taken out of service it is at once, put back once that is
    /// durable.
    #[must_use]
    pub fn lifecycle(&self) -> Lifecycle {
        if self.halted.is_some() {
            return Lifecycle::Halted;
        }
        match self.disabled() {
            Some(DisableReason::MustRejoin) => Lifecycle::Quarantined,
            Some(_) => Lifecycle::Disabled,
            None if self.is_unknown_disk() => Lifecycle::Quarantined,
            // Who was removed waits for no data any more.
            None if self.wants_data() && !self.changes.told_removed => Lifecycle::Quarantined,
            None => Lifecycle::Running,
        }
    }

    /// Whether what this disk says, or its silence, may belie one that spoke for this member before.
    fn is_unknown_disk(&self) -> bool {
        self.quarantined || self.changes.other_incarnation || self.changes.unannounced
    }

    /// Whether this node could give its vote. A disk that has just joined could not: a leader has to
    /// bring it level first, and until then the others must be a quorum without it.
    #[must_use]
    pub fn can_vote(&self) -> bool {
        // Stubs do not stand in the way: a witness has nothing else.
        let in_service = self.halted.is_none() && self.disabled().is_none();
        in_service && !self.is_unknown_disk() && !self.hard.newcomer
    }

    /// Why this node is out of service, durably or about to be.
    #[must_use]
    pub fn disabled(&self) -> Option<DisableReason> {
        self.hard.disabled.or_else(|| self.writes.disabled(&self.hard))
    }

    /// The refusal of a node that is out of service.
    pub(crate) fn check_in_service(&self) -> Result<(), Rejected> {
        match self.disabled() {
            Some(DisableReason::MustRejoin) => Err(Rejected::Quarantined),
            Some(_) => Err(Rejected::Disabled),
            None if self.quarantined => Err(Rejected::Quarantined),
            None => Ok(()),
        }
    }

    /// Whether this node may say anything, or act on what is committed.
    pub(crate) fn speaks(&self) -> bool {
        self.disabled().is_none() && !self.quarantined
    }

    /// What is always true of nodes that take part in less than everything.
    pub(crate) fn check_lifecycle(&self) -> Result<(), &'static str> {
        self.requests.deferred.check(u64::from(self.options.deferred_max))?;
        let (silent, follows) = (!self.speaks(), self.role() == Role::Follower);
        let waits = self.requests.deferred.waiting() != (0, 0);
        let holds = [
            (!silent || follows, "who is out of service follows"),
            (
                !silent || self.peers.iter().all(|p| *p.replies == PendingReplies::default()),
                "and owes nothing",
            ),
            (!self.configuration.is_blank() || follows, "who knows no configuration follows"),
            (!follows || !waits, "a follower keeps no proposals"),
            (
                self.machine.failed.is_none_or(|f| {
                    f.index > self.machine.applied && f.index <= self.machine.handed
                }),
                "the machine failed at what was handed out and is not applied",
            ),
            (self.requests.operations.open_count() <= 16, "open operations are bounded"),
        ];
        holds.iter().find(|(held, _)| !held).map_or(Ok(()), |(_, what)| Err(what))
    }

    /// Whether this node listens to such a message at all. A disk that knows no configuration
    /// listens to leaders only: it has neither a vote nor anything to answer with.
    pub(crate) fn check_listening(&self, message: &Message) -> Result<(), Rejected> {
        self.check_in_service()?;
        if self.configuration.is_blank() && !is_from_leader(message) {
            return Err(Rejected::NotInGroup);
        }
        Ok(())
    }

    /// Whether this disk is so empty that it takes over the identity of the first leader it hears:
    /// it knows no configuration, and neither cluster nor recovery were stated to it.
    pub(crate) fn may_adopt(&self, envelope: &Envelope) -> (bool, bool) {
        let open = self.configuration.is_blank() && is_from_leader(&envelope.message);
        (
            open && self.hard.cluster == ClusterId(0),
            open && self.hard.epoch == RecoveryEpoch::default(),
        )
    }

    /// Takes over cluster and epoch of a leader's message that was accepted. The answer waits for
    /// its term to be durable, and is written together with this.
    pub(crate) fn adopt_identity(&mut self, cluster: ClusterId, epoch: RecoveryEpoch) {
        if self.hard.cluster == ClusterId(0) {
            self.hard.change(&mut self.writes).cluster = cluster;
        }
        if self.hard.epoch == RecoveryEpoch::default() {
            self.hard.change(&mut self.writes).epoch = epoch;
        }
    }

    /// The timestamp and label of the last entry, if the log is empty or ends at the newest snapshot.
    pub(crate) fn log_end_in_snapshot(&self) -> Option<(u64, u64)> {
        let last = self.log.last_index();
        match &self.snapshots.newest {
            Some(meta) if meta.index() == last => Some((meta.stamp, meta.label)),
            _ => (last.0 == 0).then_some((0, 0)),
        }
    }

    /// Records the timestamp and label of the last entry. With `None` the entry is read back before
    /// this node leads, because continuing from a truncated entry would make replicated time jump.
    pub(crate) fn set_log_end(&mut self, end: Option<(u64, u64)>) {
        self.last_stamp = end.map_or(self.last_stamp, |(stamp, _)| stamp);
        self.last_label = end.map(|(_, label)| label);
    }

    /// Takes this node out of service. It stops speaking at once; the ticket ends when the reason
    /// is durable, and survives restarts from then on.
    ///
    /// # Errors
    /// [`LifecycleError`]: definite, nothing changed.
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

    /// Puts this node back into service once that is durable, which is when the ticket ends.
    ///
    /// - Disabled by an operator: it follows again.
    /// - By an entry it did not understand: it follows again if this version understands it.
    /// - By a skip after the entry was applied: it follows again if its machine was made anew from
    ///   a snapshot below the entry; otherwise it is quarantined for good.
    ///
    /// # Errors
    /// [`LifecycleError`]: definite, nothing changed.
    pub fn enable(&mut self, now: Instant) -> Result<OperationTicket, LifecycleError> {
        self.check_enable()?;
        let result = self.step(now, Input::Enable);
        operation(result).ok_or(LifecycleError::Halted)
    }

    fn check_disable(&self, reason: DisableReason) -> Result<(), LifecycleError> {
        if self.halted.is_some() {
            return Err(LifecycleError::Halted);
        }
        // One that is being put back may be taken out again.
        if let Some(reason) = self.hard.disabled {
            return Err(LifecycleError::AlreadyDisabled { reason });
        }
        if !matches!(reason, DisableReason::Operator(_)) {
            return Err(LifecycleError::NotAnOperator);
        }
        if self.requests.operations.is_full() { Err(LifecycleError::Busy) } else { Ok(()) }
    }

    /// What the record is to say after it is enabled.
    fn check_enable(&self) -> Result<Option<DisableReason>, LifecycleError> {
        if self.halted.is_some() {
            return Err(LifecycleError::Halted);
        }
        let after = match self.hard.disabled {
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
                (self.machine.applied >= index).then_some(DisableReason::MustRejoin)
            }
            Some(DisableReason::MustRejoin) => return Err(LifecycleError::MustRejoin),
        };
        if self.requests.operations.is_full() { Err(LifecycleError::Busy) } else { Ok(after) }
    }

    pub(crate) fn on_disable(&mut self, reason: DisableReason) -> Result<(), Rejected> {
        self.check_disable(reason).map_err(|_| Rejected::LifecycleRefused)?;
        self.disable_for(reason);
        self.begin_until_durable(LogIndex::ZERO);
        Ok(())
    }

    pub(crate) fn on_enable(&mut self) -> Result<(), Rejected> {
        let after = self.check_enable().map_err(|_| Rejected::LifecycleRefused)?;
        self.hard.change(&mut self.writes).disabled = after;
        self.restart_election_timer();
        self.changed(Changed::LIFECYCLE);
        self.begin_until_durable(LogIndex::ZERO);
        Ok(())
    }

    /// Falls silent at once, and for good until enabled. The first reason stands: what an answer
    /// that comes late would say must not hide that this disk is not to be trusted.
    pub(crate) fn disable_for(&mut self, reason: DisableReason) {
        self.become_follower(self.hard.term, None);
        if let Some(reads) = self.requests.reads.made() {
            reads.fail_all(ReadFailure::LeadershipLost);
        }
        for peer in &mut self.peers {
            peer.replies = Default::default();
            peer.request_due = false;
        }
        self.hard.change(&mut self.writes).disabled.get_or_insert(reason);
        self.changed(Changed::LIFECYCLE);
    }

    /// Tells the driver once it is durable that this node is in or out of service.
    pub(crate) fn announce_lifecycle(&mut self) {
        let durable = self.writes.durable_hard(&self.hard).disabled;
        if durable != *self.told_disabled {
            self.told_disabled.set(durable);
            let lifecycle = self.lifecycle();
            self.outbox.push_back(Output::LifecycleChanged { lifecycle, reason: durable });
        }
    }
}

/// The ticket of an operation that was accepted.
pub(crate) fn operation(result: Result<Accepted, Rejected>) -> Option<OperationTicket> {
    match result.ok()?.issued {
        Issued::Operation(ticket) => Some(ticket),
        _ => None,
    }
}
