//! Validation and start of membership and settings changes (thesis §4.1, §4.3).
//!
//! A change is validated completely before anything is appended, so a rejected change has no
//! effect. The leader accepts one change at a time, and only after committing an entry of its own
//! term. A change that is already in effect succeeds without appending anything, which makes
//! retries safe.

use alloc::boxed::Box;

use crate::{
    error::Rejected,
    input::{Accepted, Capacity, Input, Issued},
    log::{Entry, EntryKind},
    membership::{
        change::{Change, ChangeError, ConfigAction, ConfigChange, ConfigExpect},
        configuration::Configuration,
        guard::Readiness,
        pending::Stage,
        plan::{NextStep, plan},
    },
    node::Node,
    role::state::RoleState,
    settings::Settings,
    types::{Instant, Lifecycle, LogPosition, NUMBER_MAX, Role, Term},
};

impl Node {
    /// Requests a change of the group's membership or settings. Call this on the leader.
    ///
    /// Returns [`Change::Unchanged`] if the change is already in effect, so retrying is safe.
    /// Otherwise returns [`Change::Begun`] with a ticket that `Output::OperationEnded` reports when
    /// the change has been committed or has failed.
    ///
    /// # Errors
    /// Returns a [`ChangeError`] if, for example, this node is not the leader, another change is in
    /// progress, or the change would endanger the quorum. Nothing was appended.
    pub fn change(&mut self, now: Instant, change: ConfigChange) -> Result<Change, ChangeError> {
        let change = Box::new(change);
        let rejected = match self.step(now, Input::ChangeConfig(change.clone())) {
            Ok(Accepted { issued: Issued::Operation(ticket), .. }) => {
                return Ok(Change::Begun(ticket));
            }
            Ok(Accepted { issued: Issued::Unchanged(index), .. }) => {
                return Ok(Change::Unchanged(index));
            }
            Ok(_) => return Err(ChangeError::Halted),
            Err(rejected) => rejected,
        };

        // A rejected step changes nothing, so repeating the check yields the reason.
        match (rejected, self.check_change(&change)) {
            (Rejected::Halted, _) => Err(ChangeError::Halted),
            (_, Err(error)) => Err(error),
            (_, Ok(_)) => Err(ChangeError::CommitStalled),
        }
    }

    /// Validates a membership or settings change, appends its first entry, and issues the handle
    /// with which its result will be reported.
    pub(crate) fn on_change_config(&mut self, change: Box<ConfigChange>) -> Result<(), Rejected> {
        let next = self.check_change(&change).map_err(|error| match error {
            ChangeError::NotLeader { .. } => Rejected::NotLeader,
            ChangeError::ElectionInProgress { .. } => Rejected::ElectionInProgress,
            ChangeError::Transferring { .. } => Rejected::Transferring,
            ChangeError::NotInGroup => Rejected::NotInGroup,
            ChangeError::CommitStalled => Rejected::CommitStalled,
            ChangeError::OutOfService if self.hard.disabled.is_some() => Rejected::Disabled,
            ChangeError::OutOfService => Rejected::Quarantined,
            _ => Rejected::ChangeRefused,
        })?;

        let before = self.configuration.clone();
        let stage = match next {
            NextStep::Unchanged => {
                // An outdated duplicate succeeds too, but it must not cancel a later request.
                if self.is_expected(&change) {
                    self.overrule_promotions(&before, &change.action);
                }
                self.accepted.issued = Issued::Unchanged(self.markers.history.newest().index);
                return Ok(());
            }
            NextStep::Once(configuration) => {
                Stage::Last(self.append_configuration(&configuration)?)
            }
            NextStep::Joint(configuration) => {
                Stage::Joint(self.append_configuration(&configuration)?)
            }
            NextStep::Learner(node, configuration) => {
                Stage::Learner(node, self.append_configuration(&configuration)?)
            }
            NextStep::Waiting(node) => {
                let index = self.markers.history.newest().index;
                let term = self.log.term_at(index).unwrap_or(Term::ZERO);
                Stage::Learner(node, LogPosition::new(term, index))
            }
            NextStep::Settings(settings) => {
                let entry = Entry {
                    kind: EntryKind::SETTINGS,
                    payload: settings.encode(),
                    ..Entry::default()
                };
                Stage::Last(self.append_marker(entry)?)
            }
        };

        self.overrule_promotions(&before, &change.action);
        let ticket = self.mint_operation();
        self.changes.begin(ticket, stage);
        Ok(())
    }

    /// Validates a change without modifying the node, and returns what to append.
    pub(crate) fn check_change(&self, change: &ConfigChange) -> Result<NextStep, ChangeError> {
        self.check_role()?;

        let newest = self.markers.history.newest();
        let index = newest.index;
        let current = &newest.configuration;
        let leaves_joint = match &change.action {
            ConfigAction::LeaveJoint => true,
            // Reverting to the old voters is as safe as advancing to the new ones, because both
            // halves have committed the joint configuration and an entry of this leader's term.
            ConfigAction::ReplaceVoters { voters, .. } => current.outgoing() == &voters[..],
            _ => false,
        };
        if index > self.commit || (current.is_joint() && !leaves_joint) {
            return Err(ChangeError::ChangeInProgress { index });
        }
        if let Some(index) = self.markers.first_pending_settings() {
            return Err(ChangeError::ChangeInProgress { index });
        }

        let next = self.plan_action(current, &change.action);
        if matches!(next, Ok(NextStep::Unchanged)) {
            return next;
        }
        if !self.is_expected(change) {
            let configuration = current.clone();
            return Err(ChangeError::ConfigMismatch { index, configuration });
        }

        let is_promotable = matches!(next, Ok(_) | Err(ChangeError::LifeUnknown(_)));
        if let ConfigAction::Promote { node, if_ready: true } = change.action
            && let Some(peer) = self.peer(node)
            && let readiness = self.readiness(peer)
            && readiness != Readiness::Ready
            && is_promotable
        {
            return Err(ChangeError::NotReady(readiness));
        }

        let next = next?;
        if matches!(next, NextStep::Waiting(node) if self.changes.has_too_many_repeats(node)) {
            return Err(ChangeError::ChangeInProgress { index });
        }
        if let NextStep::Once(after) | NextStep::Joint(after) = &next {
            self.check_wiped_voters(current, after)?;
            if !change.force {
                self.check_uncommitted_stubs(current, after)?;
                self.check_quorum_after(current, after)?;
                self.check_snapshot_supply(current, after)?;
                self.check_lost_entries(current, after)?;
            }
        }

        if self.capacity == Capacity::None
            || self.log.last_index().0 >= NUMBER_MAX
            || self.changes.is_full()
        {
            return Err(ChangeError::CommitStalled);
        }
        Ok(next)
    }

    /// Returns whether the active configuration satisfies the `expect` condition of `change`.
    fn is_expected(&self, change: &ConfigChange) -> bool {
        let newest = self.markers.history.newest();
        match &change.expect {
            None => true,
            Some(ConfigExpect::Index(expected)) => *expected == newest.index,
            Some(ConfigExpect::Voters(expected)) => expected == newest.configuration.voters(),
        }
    }

    /// Checks that this node is a leader that may start a change now.
    fn check_role(&self) -> Result<(), ChangeError> {
        match self.lifecycle() {
            Lifecycle::Halted => return Err(ChangeError::Halted),
            Lifecycle::Disabled | Lifecycle::Quarantined => return Err(ChangeError::OutOfService),
            Lifecycle::Running => {}
        }

        if !self.belongs_to_group() && self.role() != Role::Leader {
            return Err(ChangeError::NotInGroup);
        }
        let RoleState::Leader(leader) = &self.role else {
            return Err(match self.not_leader() {
                Rejected::ElectionInProgress => {
                    ChangeError::ElectionInProgress { term: self.hard.term }
                }
                _ => ChangeError::NotLeader { hint: self.leader_hint() },
            });
        };

        if let Some(to) = leader.transfers.target() {
            return Err(ChangeError::Transferring { to });
        }
        if self.commit < leader.opening {
            return Err(ChangeError::NoQuorumInTerm);
        }
        if self.leads_as_witness() {
            return Err(ChangeError::ChangeInProgress {
                index: self.markers.history.newest().index,
            });
        }
        Ok(())
    }

    /// Computes what to append in order to apply `action` to the `current` configuration or to the
    /// settings.
    fn plan_action(
        &self,
        current: &Configuration,
        action: &ConfigAction,
    ) -> Result<NextStep, ChangeError> {
        let ConfigAction::SetSettings(requested) = action else {
            return plan(current, action, self.hard.node, &|node| self.known_incarnation(node));
        };

        let version = self.settings.version;
        let settings = Settings { version, ..*requested };
        if settings == self.settings {
            return Ok(NextStep::Unchanged);
        }

        settings.validate(&self.options).map_err(ChangeError::InvalidSettings)?;
        Ok(NextStep::Settings(Settings { version: version.saturating_add(1), ..settings }))
    }

    /// Appends a configuration entry to the leader's log, where it takes effect immediately.
    pub(crate) fn append_configuration(
        &mut self,
        configuration: &Configuration,
    ) -> Result<LogPosition, Rejected> {
        let payload = configuration.encode();
        self.append_marker(Entry { kind: EntryKind::CONFIGURATION, payload, ..Entry::default() })
    }

    fn append_marker(&mut self, entry: Entry) -> Result<LogPosition, Rejected> {
        assert!(self.role() == Role::Leader, "only a leader changes the membership");
        if !self.tail_has_room(1, entry.len_bytes()) {
            return Err(Rejected::CommitStalled);
        }

        let index = self.append_internal(entry);
        Ok(LogPosition::new(self.hard.term, index))
    }
}
