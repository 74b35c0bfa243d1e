//! Membership changes that take effect at most once, and on the disk that they were meant for.
//!
//! These requests belong to no session, so any leader executes any copy that reaches it. For example,
//! the retry of a removal could remove the server that has taken the id since. Each request therefore
//! names the configuration on which it is based, and all its copies become void with the next one.

use raft_core::{
    ChangeError, ConfigAction, ConfigChange, ConfigExpect, Configuration, Instant, LogIndex,
    NodeId,
    client::{Answer, Never, Request},
};

use super::{call::Timeout, port::Port};
use crate::{Error, Result};

/// A precondition that no configuration meets.
const NEVER: ConfigExpect = ConfigExpect::Voters(Vec::new());

/// A committed configuration of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedConfiguration {
    /// The index of the configuration's entry, for [`ConfigExpect::Index`].
    pub index: LogIndex,
    /// The members, their roles and their disks.
    pub configuration: Configuration,
}

/// A change, and what is known of its attempts so far.
pub(crate) struct PendingChange<'a> {
    port: &'a Port,
    deadline: Instant,
    action: ConfigAction,
    force: bool,
    base: CommittedConfiguration,
    /// Whether the caller expects the voters of `base`.
    needs_same_voters: bool,
    /// Whether an attempt may have taken effect.
    is_in_doubt: bool,
}

/// A leader's response to a change.
enum Reply {
    Committed(LogIndex),
    /// The configuration at this index needs no change. A deposed leader can send this too.
    Unchanged(LogIndex),
    Mismatch(CommittedConfiguration),
}

/// Returns the reason why the leader has rejected a change, if `error` is such a rejection.
pub(crate) fn rejection(error: &Error) -> Option<&ChangeError> {
    if let Error::Rejected(Never::Change(reason)) = error { Some(reason) } else { None }
}

fn mismatch(CommittedConfiguration { index, configuration }: CommittedConfiguration) -> Error {
    Error::Rejected(Never::Change(Box::new(ChangeError::ConfigMismatch { index, configuration })))
}

/// Returns whether `change` may have had an effect, although a leader has found it unnecessary in the
/// configuration at `index`. The client may have sent it more than once.
fn may_have_taken_effect(change: &ConfigChange, index: LogIndex) -> bool {
    match (&change.action, &change.expect) {
        // A leader records even the removal of a non-member.
        (ConfigAction::Remove { .. }, _) => true,
        // New settings leave the index of the configuration as it is.
        (ConfigAction::SetSettings(_), Some(ConfigExpect::Index(_))) => true,
        (_, Some(ConfigExpect::Index(base))) => index != *base,
        (_, expect) => *expect != Some(NEVER),
    }
}

impl Port {
    /// Makes `change`, and returns the index of the entry that records the result.
    pub(crate) async fn change(&self, change: ConfigChange, deadline: Instant) -> Result<LogIndex> {
        let has_base = matches!(change.expect, Some(ConfigExpect::Index(_)));
        if has_base || change.action == ConfigAction::Refresh {
            return self.change_as_given(change, deadline).await;
        }

        let mut pending = self.prepare_change(change.action.clone(), deadline).await?;
        if let Some(ConfigExpect::Voters(voters)) = &change.expect
            && voters != pending.base().voters()
        {
            // The leader still reports success if the change is not needed.
            return self
                .change_as_given(ConfigChange { expect: Some(NEVER), ..change }, deadline)
                .await;
        }

        pending.force = change.force;
        pending.needs_same_voters = change.expect.is_some();
        pending.complete().await
    }

    /// Bases `action` on the current configuration, without sending it yet.
    pub(crate) async fn prepare_change(
        &self,
        action: ConfigAction,
        deadline: Instant,
    ) -> Result<PendingChange<'_>> {
        let base = self.configuration(deadline).await?;
        Ok(PendingChange::new(self, action, base, deadline))
    }

    /// Asks the leader for its configuration. A leader returns that when it rejects a
    /// precondition, provided that the action is otherwise possible and needed.
    pub(crate) async fn configuration(&self, deadline: Instant) -> Result<CommittedConfiguration> {
        for action in [ConfigAction::LeaveJoint, ConfigAction::Refresh] {
            let change = ConfigChange { expect: Some(NEVER), action, force: false };
            if let Reply::Mismatch(current) = self.send_change(&change, deadline).await? {
                return Ok(current);
            }
        }
        Err(Error::Declined("the leader has not revealed its configuration".into()))
    }

    /// Makes a change whose copies are harmless without a further precondition.
    async fn change_as_given(&self, change: ConfigChange, deadline: Instant) -> Result<LogIndex> {
        let mut is_in_doubt = false;
        let error = loop {
            match self.send_change(&change, deadline).await {
                Ok(Reply::Committed(index)) => {
                    return self.void_copies(&change, deadline).await.map(|()| index);
                }
                Ok(Reply::Unchanged(index)) => {
                    is_in_doubt |= may_have_taken_effect(&change, index);
                    if self.renew(Some(index), deadline).await? {
                        return Ok(index);
                    }
                }
                Ok(Reply::Mismatch(current)) => break mismatch(current),
                Err(error) => break error,
            }
        };

        Err(if is_in_doubt { error.into_unknown() } else { error })
    }

    /// Voids the copies of a committed `change`, which new settings would leave valid.
    async fn void_copies(&self, change: &ConfigChange, deadline: Instant) -> Result<()> {
        if matches!(change.action, ConfigAction::SetSettings(_)) {
            self.renew(None, deadline).await?;
        }
        Ok(())
    }

    /// Commits the configuration again, which proves that it is current and voids all requests that are
    /// based on it. Returns `false` if it may no longer have been the one at `index`.
    async fn renew(&self, index: Option<LogIndex>, deadline: Instant) -> Result<bool> {
        let expect = index.map(ConfigExpect::Index);
        let change = ConfigChange { expect, action: ConfigAction::Refresh, force: false };

        match self.send_change(&change, deadline).await {
            Ok(reply) => Ok(matches!(reply, Reply::Committed(_))),
            Err(Error::Unknown(_)) if matches!(self.pause(deadline).await, Ok(true)) => Ok(false),
            Err(error) => Err(error.into_unknown()),
        }
    }

    /// Sends `change` to the leader, and repeats it briefly while too few voters seem available.
    async fn send_change(&self, change: &ConfigChange, deadline: Instant) -> Result<Reply> {
        let mut retry_until = None;
        loop {
            let request = Request::Change(Box::new(change.clone()));
            let error = match self.ask(Timeout::At(deadline), request).await {
                Ok(Answer::Changed { index, already: false }) => {
                    return Ok(Reply::Committed(index));
                }
                Ok(Answer::Changed { index, already: true }) => return Ok(Reply::Unchanged(index)),
                Ok(_) => Error::unexpected_reply(),
                Err(error) => error,
            };

            match rejection(&error).cloned() {
                Some(ChangeError::ConfigMismatch { index, configuration }) => {
                    return Ok(Reply::Mismatch(CommittedConfiguration { index, configuration }));
                }
                Some(ChangeError::WouldBreakQuorum { .. }) => {}
                _ => return Err(error),
            }

            // The request may have waited for another change, so the grace period starts only now.
            let until = *retry_until.get_or_insert(self.end_of_grace(deadline).await?);
            if !self.pause(until).await? {
                return Err(error);
            }
        }
    }
}

impl<'a> PendingChange<'a> {
    pub(crate) const fn new(
        port: &'a Port,
        action: ConfigAction,
        base: CommittedConfiguration,
        deadline: Instant,
    ) -> Self {
        Self {
            port,
            deadline,
            action,
            force: false,
            base,
            needs_same_voters: false,
            is_in_doubt: false,
        }
    }

    const fn base(&self) -> &Configuration {
        &self.base.configuration
    }

    pub(crate) async fn complete(mut self) -> Result<LogIndex> {
        self.submit().await.map_err(|error| self.give_up(error))
    }

    /// Repeats the request until it has a result. An error concerns only the last attempt, so pass it
    /// to [`PendingChange::give_up`] unless another call of this method follows.
    pub(crate) async fn submit(&mut self) -> Result<LogIndex> {
        let Self { port, deadline, force, .. } = *self;
        let is_removal = matches!(self.action, ConfigAction::Remove { .. });

        loop {
            let expect = Some(ConfigExpect::Index(self.base.index));
            let change = ConfigChange { expect, action: self.action.clone(), force };

            match port.send_change(&change, deadline).await {
                Ok(Reply::Committed(index)) => {
                    return port.void_copies(&change, deadline).await.map(|()| index);
                }
                // A removal ends only the repairs that had begun at its base, and a later one may
                // have taken the node out for a moment.
                Ok(Reply::Unchanged(index)) if is_removal && index > self.base.index => {
                    self.is_in_doubt = true;
                    self.base.index = index;
                }
                Ok(Reply::Unchanged(index)) => {
                    self.is_in_doubt |= may_have_taken_effect(&change, index);
                    if port.renew(Some(index), deadline).await? {
                        return Ok(index);
                    }
                }
                Ok(Reply::Mismatch(current)) => self.rebase(current).await?,
                // The rejection of a repeated request is reported as unknown, without its reason.
                Err(Error::Unknown(_)) if matches!(port.pause(deadline).await, Ok(true)) => {
                    self.is_in_doubt = true;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the result of the whole change, whose last step has failed with `error`.
    pub(crate) fn give_up(&self, error: Error) -> Error {
        if self.is_in_doubt { error.into_unknown() } else { error }
    }

    /// Bases the change on `current`, unless it could then take effect twice or on another disk.
    async fn rebase(&mut self, current: CommittedConfiguration) -> Result<()> {
        if current.index < self.base.index && self.port.pause(self.deadline).await? {
            return Ok(()); // A deposed leader has responded.
        }

        let is_safe = match self.action {
            _ if self.needs_same_voters
                && current.configuration.voters() != self.base().voters() =>
            {
                false
            }
            // Only the promotion is left.
            ConfigAction::AddVoter { node, incarnation, .. } if self.is_in_doubt => {
                current.configuration.is_member(node)
                    && [0, current.configuration.incarnation(node).0].contains(&incarnation.0)
            }
            _ if self.is_in_doubt => false,
            // The learner may have been removed.
            ConfigAction::AddVoter { node, .. } if self.base().is_member(node) => {
                current.configuration.is_member(node)
            }
            _ => self.targets().into_iter().all(|node| self.keeps_disk(node, &current)),
        };
        if !is_safe || current.index < self.base.index {
            return Err(mismatch(current));
        }

        self.base = current;
        Ok(())
    }

    /// Returns the members that the action names without their disks.
    fn targets(&self) -> Vec<NodeId> {
        match &self.action {
            ConfigAction::Promote { node, .. }
            | ConfigAction::Demote { node }
            | ConfigAction::Remove { node }
            | ConfigAction::ToWitness { node } => vec![*node],
            ConfigAction::ReplaceVoters { voters, .. } => [voters, self.base().voters()].concat(),
            _ => Vec::new(),
        }
    }

    fn keeps_disk(&self, node: NodeId, current: &CommittedConfiguration) -> bool {
        self.base().incarnation(node) == current.configuration.incarnation(node)
    }
}
