//! Checks the results of membership changes against the configurations that are committed.

use std::collections::BTreeMap;

use raft_core::{ConfigAction, Configuration, LogIndex, NodeId};
use raft_runtime::Error;

use super::{CallId, Ledger, operation};
use crate::oracle::{About, Defect, Details};

/// The place of one node in a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seat {
    Outside,
    Learner,
    Voter,
}

impl Seat {
    fn of(node: NodeId, configuration: &Configuration) -> Self {
        match (configuration.is_voter(node), configuration.is_member(node)) {
            (true, _) => Self::Voter,
            (_, true) => Self::Learner,
            _ => Self::Outside,
        }
    }
}

/// A request that may change the seat of a node.
struct Request {
    /// The node, or `None` if the request may affect any node.
    node: Option<NodeId>,
    /// The seats of which success promises one, until the node has had one of them.
    promised: &'static [Seat],
    /// The error that promised the caller that the request has no effect.
    rejection: Option<String>,
}

#[derive(Default)]
pub(super) struct Members {
    /// The newest committed configuration, and its index.
    committed: Option<(LogIndex, Configuration)>,
    requests: BTreeMap<CallId, Request>,
    /// Each change of a seat that only a request can explain, with the number of calls before it.
    changes: Vec<(NodeId, LogIndex, CallId)>,
}

impl Members {
    /// Returns a change of a seat for which all requests have failed.
    fn unexplained_change(&self) -> Option<Details> {
        self.changes.iter().find_map(|&(node, index, calls)| {
            let earlier = self.requests.range(..calls);
            let causes = earlier.filter(|(_, it)| it.node.is_none_or(|named| named == node));
            let rejections = causes.map(|(id, it)| Some((*id, it.rejection.as_ref()?)));
            let change = format!("the role of {node} changed at index {index}");
            Some(match rejections.collect::<Option<Vec<_>>>()?.last() {
                Some((id, why)) => format!("{change}, but operation {id} had failed with: {why}")
                    .about(&[&node, &index, &operation(*id)]),
                None => format!("{change} without a request").about(&[&node, &index]),
            })
        })
    }

    fn keep_promises(&mut self) {
        let Some((_, configuration)) = &self.committed else { return };
        for request in self.requests.values_mut() {
            if request
                .node
                .is_some_and(|it| request.promised.contains(&Seat::of(it, configuration)))
            {
                request.promised = &[];
            }
        }
    }
}

impl Ledger {
    /// Records that the call `id` requests `action`.
    pub(in crate::runtime) fn begin_change(&mut self, id: CallId, action: &ConfigAction) {
        let (node, promised): (_, &[_]) = match *action {
            ConfigAction::AddVoter { node, .. } | ConfigAction::Promote { node, .. } => {
                (Some(node), &[Seat::Voter])
            }
            ConfigAction::AddLearner { node, .. } => (Some(node), &[Seat::Learner, Seat::Voter]),
            ConfigAction::Demote { node } => (Some(node), &[Seat::Learner]),
            ConfigAction::Remove { node } => (Some(node), &[Seat::Outside]),
            ConfigAction::Refresh | ConfigAction::SetSettings(_) => return,
            _ => (None, &[]),
        };
        self.members.requests.insert(id, Request { node, promised, rejection: None });
        self.members.keep_promises();
    }

    /// Checks the result of the call `id`, if that is a membership change.
    pub(super) fn end_change(&mut self, id: CallId, error: Option<&Error>) {
        let Some(request) = self.members.requests.get_mut(&id) else { return };
        request.rejection = error.filter(|it| !it.is_unknown()).map(Error::to_string);
        let is_unkept = error.is_none() && !request.promised.is_empty();
        let unkept = || {
            format!("operation {id} succeeded, but no committed configuration shows it")
                .about(&[&operation(id)])
        };
        let problem = is_unkept.then(unkept).or_else(|| self.members.unexplained_change());
        self.check(Defect::ChangeMisreported, None, problem);
    }

    /// Returns whether a configuration at `index` would be the newest committed one.
    pub(in crate::runtime) fn is_newer_configuration(&self, index: LogIndex) -> bool {
        self.members.committed.as_ref().is_none_or(|(newest, _)| *newest < index)
    }

    /// Checks a newly committed configuration. `asks_itself` selects the nodes that change their
    /// membership without an operator.
    pub(in crate::runtime) fn on_configuration(
        &mut self,
        (index, new): (LogIndex, &Configuration),
        asks_itself: impl Fn(NodeId) -> bool,
    ) {
        if let Some((_, old)) = self.members.committed.replace((index, new.clone())) {
            let nodes = old.members().into_iter().chain(new.members());
            let changed = nodes.filter(|it| Seat::of(*it, &old) != Seat::of(*it, new));
            let calls = self.calls.len();
            let changes = changed.filter(|it| !asks_itself(*it)).map(|it| (it, index, calls));
            self.members.changes.extend(changes);
        }
        self.members.keep_promises();
        let problem = self.members.unexplained_change();
        self.check(Defect::ChangeMisreported, None, problem);
    }
}
