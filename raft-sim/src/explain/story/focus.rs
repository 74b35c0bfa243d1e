//! Works out which nodes, entries, operations and topics a failure is about.
//!
//! The search starts from the subject of the violation and follows it backwards: from an
//! operation to its session and its log entries, from an entry to the terms in which it was written
//! and committed, and from a node to the leader on which it depended.

use std::collections::BTreeSet;

use super::{
    Failure,
    actions::{Action, Kind, NO_NODE, Narrator},
    logs,
    stall::Stall,
};
use crate::{
    explain::evidence::Topic,
    oracle::{Rule, Subject},
};

/// What a failure is about.
#[derive(Debug, Default)]
pub(super) struct Focus {
    /// The nodes involved, the most important first.
    pub(super) nodes: Vec<u64>,
    pub(super) terms: BTreeSet<u64>,
    pub(super) entries: BTreeSet<u64>,
    pub(super) operations: BTreeSet<u64>,
    pub(super) topics: BTreeSet<Topic>,
    /// The named group in which the failure occurred, unless it has become the `followed_group`.
    pub(super) group: Option<String>,
    /// The named group whose steps are being explained in place of those of the main group.
    pub(super) followed_group: Option<String>,

    sessions: BTreeSet<u64>,
    keys: BTreeSet<u64>,
}

impl Focus {
    /// Starts from the `subject` of a failure.
    pub(super) fn on(subject: Subject) -> Self {
        let Subject { nodes, terms, entries, operations, sessions, keys, topics, group } = subject;
        Self {
            nodes,
            terms,
            entries,
            operations,
            topics,
            group,
            followed_group: None,

            sessions,
            keys,
        }
    }

    /// Records that the steps of the named group are explained in place of those of the main group.
    /// All actions then belong to that group, so they are no longer filtered by its name.
    pub(super) fn switch_to_group(&mut self) {
        self.followed_group = self.group.take();
    }

    /// Adds the causes of the named facts. `narrator` has read the run up to the failure.
    pub(super) fn follow(
        &mut self,
        failure: &Failure,
        stall: Option<&Stall>,
        narrator: &Narrator<'_>,
        actions: &[Action],
    ) {
        if let Some(stall) = stall {
            self.nodes.extend(&stall.nodes);
            self.operations.extend(&stall.pending);
        }
        self.follow_operations(actions);

        if self.nodes.is_empty()
            && !failure.is_found_late()
            && let Some(last) = actions.iter().rfind(|action| action.has_node())
        {
            self.nodes.push(last.node);
        }

        if failure.rule.map(Rule::group) == Some(Rule::LeaderCompleteness) {
            // The oracle names the last committed entry, but the first missing one is the cause.
            let log = self.nodes.first().map(|n| narrator.cluster.node(*n).log).unwrap_or_default();
            self.entries =
                [logs::common_prefix_len(&log, &narrator.known.committed) as u64 + 1].into();
        }

        let writes = actions.iter().filter(|action| {
            action.kind == Kind::Write || (action.kind == Kind::Commit && action.led)
        });
        let terms: Vec<u64> =
            writes.filter(|action| self.has_entry(action)).map(|action| action.term).collect();
        self.terms.extend(terms);

        let mut seen = BTreeSet::new();
        self.nodes.retain(|n| seen.insert(*n));
    }

    /// Adds the sessions, entries and nodes through which the named operations were executed.
    fn follow_operations(&mut self, actions: &[Action]) {
        let named: Vec<&Action> =
            actions.iter().filter(|action| self.has_operation(action)).collect();
        // If the main group has none of the operations, they belong to a named group.
        let is_main_group = self.followed_group.is_none() && self.group.is_none();
        if is_main_group && !named.iter().any(|action| self.has_group_of(action)) {
            self.group = named.last().and_then(|action| action.about.group.clone());
        }

        let own: Vec<&Action> =
            named.into_iter().filter(|action| self.has_group_of(action)).collect();
        for action in own {
            self.sessions.extend(&action.about.sessions);
            self.entries.extend(&action.about.entries);
            if action.kind != Kind::Output {
                let nodes = action.about.nodes.iter().copied().chain([action.node]);
                self.nodes.extend(nodes.filter(|n| *n != NO_NODE));
            }
        }
    }

    /// Returns whether `action` belongs to the group in which the failure occurred.
    pub(super) fn has_group_of(&self, action: &Action) -> bool {
        self.followed_group.is_some() || action.about.group == self.group
    }

    /// Returns whether `action` is a notable decision about the group, the sessions or the nodes.
    pub(super) fn has_decision(&self, action: &Action) -> bool {
        let group = self.followed_group.as_ref().or(self.group.as_ref());
        let is_involved = match (&action.about.group, action.kind) {
            (Some(name), _) => Some(name) == group,
            (None, Kind::Output) => self.has_object(action),
            (None, _) => action.about.nodes.iter().any(|n| self.nodes.contains(n)),
        };
        action.is_notable_decision() && is_involved
    }

    /// Returns whether `action` involves one of the entries.
    pub(super) fn has_entry(&self, action: &Action) -> bool {
        if let Some(range) = &action.entries {
            return self.entries.range(range.clone()).next().is_some();
        }

        matches!(action.kind, Kind::Output | Kind::Log)
            && !action.about.entries.is_disjoint(&self.entries)
    }

    /// Returns whether `action` is part of one of the operations.
    pub(super) fn has_operation(&self, action: &Action) -> bool {
        let mut named = action.operation.iter().chain(&action.about.operations);
        named.any(|op| self.operations.contains(op))
    }

    /// Returns whether `action` involves one of the sessions or keys.
    pub(super) fn has_object(&self, action: &Action) -> bool {
        !action.about.sessions.is_disjoint(&self.sessions)
            || !action.about.keys.is_disjoint(&self.keys)
    }
}
