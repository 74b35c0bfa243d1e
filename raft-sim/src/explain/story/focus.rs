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
    mentions::{group_in, nodes_in, numbers_after, tokens_in},
    stall::Stall,
};
use crate::{
    explain::evidence::Topic,
    oracle::{Rule, Subject},
};

/// The words that precede a log index in the text of an output.
const INDEX_WORDS: &[&str] = &["index", "since", "changed at"];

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
    /// The shortened random numbers that identify the commands and watches involved.
    tokens: BTreeSet<String>,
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
            tokens: BTreeSet::new(),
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

        let named = actions
            .iter()
            .filter(|action| action.topic == Topic::Session && self.has_entry(action));
        self.tokens = named.flat_map(|action| tokens_in(&action.text)).map(str::to_owned).collect();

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
            self.group = named.last().and_then(|action| group_in(&action.text));
        }

        let own: Vec<&Action> =
            named.into_iter().filter(|action| self.has_group_of(action)).collect();
        for action in own {
            self.sessions.extend(numbers_after(&action.text, "session"));
            self.entries.extend(numbers_after(&action.text, "index"));
            if action.kind != Kind::Output {
                let nodes = nodes_in(&action.text).into_iter().chain([action.node]);
                self.nodes.extend(nodes.filter(|n| *n != NO_NODE));
            }
        }
    }

    /// Returns whether `action` belongs to the group in which the failure occurred.
    pub(super) fn has_group_of(&self, action: &Action) -> bool {
        self.followed_group.is_some() || group_in(&action.text) == self.group
    }

    /// Returns whether `action` involves one of the entries.
    pub(super) fn has_entry(&self, action: &Action) -> bool {
        if let Some(range) = &action.entries {
            return self.entries.range(range.clone()).next().is_some();
        }

        // An output has its indexes only in its text, as in "releases a read at index 7".
        let mut named = INDEX_WORDS.iter().flat_map(|word| numbers_after(&action.text, word));
        action.kind == Kind::Output && named.any(|index| self.entries.contains(&index))
    }

    /// Returns whether `action` is part of one of the operations.
    pub(super) fn has_operation(&self, action: &Action) -> bool {
        let named = action
            .operation
            .map_or_else(|| numbers_after(&action.text, "operation"), |op| vec![op]);
        named.iter().any(|op| self.operations.contains(op))
    }

    /// Returns whether `action` involves one of the commands, watches, sessions or keys.
    pub(super) fn has_object(&self, action: &Action) -> bool {
        let has = |word, all: &BTreeSet<u64>| {
            !all.is_empty() && numbers_after(&action.text, word).iter().any(|id| all.contains(id))
        };
        tokens_in(&action.text).any(|token| self.tokens.contains(token))
            || has("session", &self.sessions)
            || (action.kind == Kind::Client && has("key", &self.keys))
    }
}
