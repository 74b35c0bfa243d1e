//! Checks the results of membership changes against the configurations that are committed.

use std::collections::BTreeMap;

use raft_core::{ConfigAction, Configuration, LogIndex, NodeId};
use raft_runtime::Error;

use super::{CallId, Ledger, operation};
use crate::oracle::{About, Defect, Details};

/// The role of one node in a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberRole {
    Outside,
    Learner,
    Voter,
}

impl MemberRole {
    fn of(node: NodeId, configuration: &Configuration) -> Self {
        if configuration.is_voter(node) {
            Self::Voter
        } else if configuration.is_member(node) {
            Self::Learner
        } else {
            Self::Outside
        }
    }
}

/// A request that may change the role of a node.
struct Request {
    /// The node, or `None` if the request may affect any node.
    node: Option<NodeId>,
    /// The node must have had one of these roles if the request succeeds. Empty once it has.
    awaited_roles: &'static [MemberRole],
    /// The error that promised the caller that the request has no effect.
    rejection: Option<String>,
}

/// A change of a node's role that only a request can explain.
struct RoleChange {
    node: NodeId,
    index: LogIndex,
    /// The first call that began after the change.
    next_call: CallId,
}

#[derive(Default)]
pub(super) struct Members {
    /// The newest committed configuration, and its index.
    committed: Option<(LogIndex, Configuration)>,
    /// The number of configurations committed after the first.
    config_changes: u64,
    requests: BTreeMap<CallId, Request>,
    changes: Vec<RoleChange>,
}

impl Members {
    /// Returns a change of a role for which all requests have failed.
    fn unexplained_change(&self) -> Option<Details> {
        self.changes.iter().find_map(|&RoleChange { node, index, next_call }| {
            let rejections = self
                .requests
                .range(..next_call)
                .filter(|(_, request)| request.node.is_none_or(|named| named == node))
                .map(|(id, request)| Some((*id, request.rejection.as_ref()?)));

            let change = format!("the role of {node} changed at index {index}");
            Some(match rejections.collect::<Option<Vec<_>>>()?.last() {
                Some((id, reason)) => {
                    format!("{change}, but operation {id} had failed with: {reason}").about(&[
                        &node,
                        &index,
                        &operation(*id),
                    ])
                }
                None => format!("{change} without a request").about(&[&node, &index]),
            })
        })
    }

    fn note_fulfilled_requests(&mut self) {
        let Some((_, configuration)) = &self.committed else { return };
        for request in self.requests.values_mut() {
            if let Some(node) = request.node
                && request.awaited_roles.contains(&MemberRole::of(node, configuration))
            {
                request.awaited_roles = &[];
            }
        }
    }
}

impl Ledger {
    /// Records that the call `id` requests `action`.
    pub(in crate::runtime) fn begin_change(&mut self, id: CallId, action: &ConfigAction) {
        let (node, awaited_roles): (_, &[_]) = match *action {
            ConfigAction::AddVoter { node, .. } | ConfigAction::Promote { node, .. } => {
                (Some(node), &[MemberRole::Voter])
            }
            ConfigAction::AddLearner { node, .. } => {
                (Some(node), &[MemberRole::Learner, MemberRole::Voter])
            }
            ConfigAction::Demote { node } => (Some(node), &[MemberRole::Learner]),
            ConfigAction::Remove { node } => (Some(node), &[MemberRole::Outside]),
            ConfigAction::Refresh | ConfigAction::SetSettings(_) => return,
            _ => (None, &[]),
        };

        self.members.requests.insert(id, Request { node, awaited_roles, rejection: None });
        self.members.note_fulfilled_requests();
    }

    /// Checks the result of the call `id`, if that is a membership change.
    pub(super) fn end_change(&mut self, id: CallId, error: Option<&Error>) {
        let Some(request) = self.members.requests.get_mut(&id) else { return };
        request.rejection = error.filter(|error| !error.is_unknown()).map(Error::to_string);

        let is_unfulfilled = error.is_none() && !request.awaited_roles.is_empty();
        let unfulfilled = || {
            format!("operation {id} succeeded, but no committed configuration shows it")
                .about(&[&operation(id)])
        };
        let problem =
            is_unfulfilled.then(unfulfilled).or_else(|| self.members.unexplained_change());
        self.check(Defect::ChangeMisreported, None, problem);
    }

    /// Returns the number of configurations committed since the cluster was bootstrapped or restored.
    pub(in crate::runtime) const fn config_changes(&self) -> u64 {
        self.members.config_changes
    }

    /// Returns whether a configuration at `index` would be the newest committed one.
    pub(in crate::runtime) fn is_newer_configuration(&self, index: LogIndex) -> bool {
        self.members.committed.as_ref().is_none_or(|(newest, _)| *newest < index)
    }

    /// Checks a newly committed configuration. `joins_by_itself` selects the nodes that change their
    /// membership without an operator.
    pub(in crate::runtime) fn on_configuration(
        &mut self,
        index: LogIndex,
        new: &Configuration,
        joins_by_itself: impl Fn(NodeId) -> bool,
    ) {
        if let Some((_, old)) = self.members.committed.replace((index, new.clone())) {
            self.members.config_changes += 1;

            let next_call = self.calls.len();
            for node in old.members().into_iter().chain(new.members()) {
                let has_changed = MemberRole::of(node, &old) != MemberRole::of(node, new);
                if has_changed && !joins_by_itself(node) {
                    self.members.changes.push(RoleChange { node, index, next_call });
                }
            }
        }

        self.members.note_fulfilled_requests();
        let problem = self.members.unexplained_change();
        self.check(Defect::ChangeMisreported, None, problem);
    }
}
