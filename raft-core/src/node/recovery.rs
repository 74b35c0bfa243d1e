//! Unsafe recovery: going on without a majority, because an operator says so.
//!
//! When a majority is gone for good, somebody must decide that what the survivors hold is all there
//! is. The decision is a new epoch. At the survivor with the greatest last position it becomes a
//! *decree*: a configuration of the survivors, written in a term above all of theirs, in which
//! every other survivor gives its vote to that node by accepting the plan. Messages of other epochs
//! are refused for ever, so an old majority that comes back cannot mix with the new group.

use alloc::vec::Vec;

use crate::{
    error::Rejected,
    input::{Changed, Input},
    log::{Entry, EntryKind},
    membership::configuration::{Configuration, ConfigurationParts},
    node::{Node, lifecycle::operation},
    requests::group::{RecoveryError, RecoveryPlan},
    storage::HardState,
    types::{
        Instant, Lifecycle, LogIndex, LogPosition, Membership, NUMBER_MAX, NodeId, OperationTicket,
        RecoveryEpoch, Term,
    },
};

impl Node {
    /// Carries a plan out at the survivor it names. **Loses what only the others held.** The
    /// ticket ends when the configuration of the survivors is committed.
    ///
    /// # Errors
    /// [`RecoveryError`]: definite, nothing changed.
    pub fn unsafe_recover(
        &mut self,
        now: Instant,
        plan: RecoveryPlan,
    ) -> Result<OperationTicket, RecoveryError> {
        self.check_recover(&plan)?;
        let result = self.step(now, Input::UnsafeRecover(alloc::boxed::Box::new(plan)));
        operation(result).ok_or(RecoveryError::Busy)
    }

    /// Accepts, at another survivor, the plan that is carried out at its keeper: from then on only
    /// messages of the plan's epoch are heard. The ticket ends when that is durable.
    ///
    /// # Errors
    /// [`RecoveryError`]: definite, nothing changed.
    pub fn accept_recovery(
        &mut self,
        now: Instant,
        plan: RecoveryPlan,
    ) -> Result<OperationTicket, RecoveryError> {
        self.check_accept(&plan)?;
        let result = self.step(now, Input::AcceptRecovery(alloc::boxed::Box::new(plan)));
        operation(result).ok_or(RecoveryError::Busy)
    }

    /// The epoch in force here.
    #[must_use]
    pub const fn epoch(&self) -> RecoveryEpoch {
        self.hard.get().epoch
    }

    /// Whether the log here holds the decree of the epoch in force, if there is one: without it
    /// nobody campaigns.
    pub(crate) fn holds_recovery_entry(&self) -> bool {
        let decreed = self.configuration.parts().recoveries.last().map(|(epoch, _)| *epoch);
        self.hard.epoch == decreed.unwrap_or_default()
    }

    /// What keeper and other survivors look at alike.
    fn check_plan(&self, plan: &RecoveryPlan) -> Result<(), RecoveryError> {
        if self.halted.is_some() {
            return Err(RecoveryError::WrongLifecycle(Lifecycle::Halted));
        }
        if !plan.data_may_be_lost {
            return Err(RecoveryError::NotAcknowledged);
        }
        if self.membership() == Membership::Blank {
            return Err(RecoveryError::NotInGroup);
        }
        for node in [plan.keep, self.hard.node] {
            if !plan.survivors.contains(&node) {
                return Err(RecoveryError::NotSurvivor(node));
            }
        }
        if plan.epoch.number <= self.hard.epoch.number {
            return Err(RecoveryError::OldEpoch { have: self.hard.epoch });
        }
        if self.hard.term > plan.term {
            return Err(RecoveryError::TermMoved { term: self.hard.term });
        }
        if plan.term.0 >= NUMBER_MAX || plan.last.index.0 >= NUMBER_MAX {
            return Err(RecoveryError::NumberRange);
        }
        if self.requests.operations.is_full() { Err(RecoveryError::Busy) } else { Ok(()) }
    }

    /// The configuration of the decree.
    fn check_recover(&self, plan: &RecoveryPlan) -> Result<Configuration, RecoveryError> {
        self.check_plan(plan)?;
        let lifecycle = self.lifecycle();
        if lifecycle == Lifecycle::Disabled {
            return Err(RecoveryError::WrongLifecycle(lifecycle));
        }
        if plan.keep != self.hard.node {
            return Err(RecoveryError::NotKeeper { keep: plan.keep });
        }
        if self.configuration.is_witness(plan.keep) || self.lacks_data() {
            return Err(RecoveryError::KeeperIsWitness);
        }
        if plan.last != self.log.last() {
            return Err(RecoveryError::LogMoved { last: self.log.last() });
        }
        if self.writes.durable() < plan.last.index {
            return Err(RecoveryError::NotDurable);
        }
        // The decree's term and that of the leadership which follows it.
        if self.log.term_runs().saturating_add(2) > self.options.room_for_terms() {
            return Err(RecoveryError::NumberRange);
        }
        survivors(&self.configuration, plan, self.hard.get())
    }

    fn check_accept(&self, plan: &RecoveryPlan) -> Result<(), RecoveryError> {
        self.check_plan(plan)?;
        let lifecycle = self.lifecycle();
        if lifecycle != Lifecycle::Running {
            return Err(RecoveryError::WrongLifecycle(lifecycle));
        }
        if plan.keep == self.hard.node {
            return Err(RecoveryError::IsKeeper);
        }
        if self.log.last() > plan.last {
            // The keeper is not the one that holds most.
            return Err(RecoveryError::LogMoved { last: self.log.last() });
        }
        Ok(())
    }

    pub(crate) fn on_unsafe_recover(&mut self, plan: &RecoveryPlan) -> Result<(), Rejected> {
        let configuration = self.check_recover(plan).map_err(|_| Rejected::RecoveryRefused)?;
        let me = self.hard.node;
        let Some(term) = self.enter_epoch(plan, me) else { return Err(Rejected::RecoveryRefused) };
        // What it holds is all there is, however it came to hold it.
        self.hard.change(&mut self.writes).disabled = None;
        self.quarantined = false;
        let entry = Entry {
            kind: EntryKind::CONFIGURATION,
            stamp: self.last_stamp,
            label: self.last_label.unwrap_or(0),
            payload: configuration.encode(),
        };
        assert_eq!(self.log.last(), plan.last, "a decree stands right behind what is kept");
        let index = self.log.append(term, entry.clone());
        self.log_changed(index);
        let position = LogPosition::new(term, index);
        self.marker_appended(position, &entry);
        // Nobody else can lead this term, so there is nobody to wait for.
        self.election.at = self.now;
        self.begin_until_committed(position);
        Ok(())
    }

    pub(crate) fn on_accept_recovery(&mut self, plan: &RecoveryPlan) -> Result<(), Rejected> {
        self.check_accept(plan).map_err(|_| Rejected::RecoveryRefused)?;
        if self.enter_epoch(plan, plan.keep).is_none() {
            return Err(Rejected::RecoveryRefused);
        }
        self.restart_election_timer();
        self.begin_until_durable(LogIndex::ZERO);
        Ok(())
    }

    /// Enters the plan's epoch and, with a vote for its keeper, the term of its decree.
    fn enter_epoch(&mut self, plan: &RecoveryPlan, keep: NodeId) -> Option<Term> {
        let term = plan.term.next()?;
        self.become_follower(self.hard.term, None);
        let hard = self.hard.change(&mut self.writes);
        // A survivor takes part, also one that the old group had removed or was still bringing up.
        (hard.epoch, hard.removed, hard.newcomer) = (plan.epoch, LogIndex::ZERO, false);
        if let Some(changes) = self.changes.made() {
            changes.told_removed = false;
        }
        self.enter_term(term);
        self.hard.change(&mut self.writes).vote = Some(keep);
        // The leader of the old epoch is owed nothing.
        self.leader = None;
        self.contact = None;
        self.changed(Changed::LIFECYCLE);
        Some(term)
    }
}

/// The survivors, each as it was, but that the keeper votes, whose record `keeper` is: with the disk
/// that it has now, also if the group had disowned that. A learner does not vote: who gains a vote
/// has the incarnation of its disk stated, and of the others' the keeper may have heard nothing.
pub(crate) fn survivors(
    before: &Configuration,
    plan: &RecoveryPlan,
    keeper: &HardState,
) -> Result<Configuration, RecoveryError> {
    if let Some(outsider) = plan.survivors.iter().find(|node| !before.is_member(**node)) {
        return Err(RecoveryError::NotMember(*outsider));
    }
    let old = before.parts();
    let stays = |node: &NodeId| plan.survivors.binary_search(node).is_ok();
    let votes = |node: &NodeId| *node == plan.keep || before.is_voter(*node);
    let (voters, learners) = plan.survivors.iter().copied().partition(votes);
    let mut incarnations: Vec<_> =
        old.incarnations.iter().copied().filter(|(node, _)| stays(node)).collect();
    if !before.is_voter(plan.keep) || keeper.is_disowned_by(before) {
        incarnations.retain(|(node, _)| *node != plan.keep);
        let at = incarnations.partition_point(|(node, _)| *node < plan.keep);
        incarnations.insert(at, (plan.keep, keeper.incarnation));
    }
    let mut recoveries = old.recoveries.clone();
    recoveries.push((plan.epoch, plan.last.index.next()));
    Configuration::from_parts(ConfigurationParts {
        voters,
        learners,
        witnesses: old.witnesses.iter().copied().filter(stays).collect(),
        incarnations,
        recoveries,
        ..ConfigurationParts::default()
    })
    .map_err(RecoveryError::Configuration)
}
