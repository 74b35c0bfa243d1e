//! Names the cause of a failure: a step of one node, and the input that the node was handling.
//!
//! The step is the first one that Raft does not allow. If the trace shows no such step, it is the one
//! that has broken the rule. The cause of a stall is the step that did not happen.

use super::{
    Failure,
    actions::{Action, Kind},
    answers,
    focus::Focus,
    history::History,
    sentences::with_subject,
    words,
};
use crate::{collections::FixedSet, explain::evidence::Topic};

/// The maximum number of actions that describe a step.
const ACTIONS_MAX: usize = 4;
/// The maximum number of decisions that a cause names.
const DECISIONS_MAX: usize = 3;

/// The step to which a failure is traced.
#[derive(Clone, Copy)]
pub(super) struct Culprit {
    /// The index of an action of that step.
    pub(super) action: usize,
}

impl Culprit {
    /// Returns the step that has caused `failure`, or `None` if no node has taken a step.
    pub(super) fn of(failure: &Failure, focus: &Focus, history: &History<'_>) -> Option<Self> {
        let actions = &history.actions;
        if let Some(action) = actions.iter().position(|action| action.flaw.is_some()) {
            return Some(Self { action });
        }

        // A rule that is checked at the end of the run blames a response, and not the last event.
        let responses = answers::responses(history, focus).map(|(_, response)| response);
        let response = responses.filter(|_| failure.is_found_late()).max_by_key(|it| it.position);
        let (node, until) = match response {
            Some(response) => (Some(response.value), response.position),
            None => (focus.nodes.first().copied(), usize::MAX),
        };

        let is_step = |action: &Action| action.has_node() && action.position <= until;
        let last = actions.iter().rposition(is_step)?;
        let own = actions.iter().rposition(|action| is_step(action) && Some(action.node) == node);

        // A rule that is checked after each event was broken in the last one, by whichever node acted.
        let is_in_time =
            |at: &usize| failure.is_found_late() || actions[*at].position == actions[last].position;
        Some(Self { action: own.filter(is_in_time).unwrap_or(last) })
    }

    /// Describes the step, followed by a line for each of its inputs.
    pub(super) fn describe(self, actions: &[Action], focus: &Focus) -> String {
        let culprit = &actions[self.action];
        let time = words::instant(culprit.at);
        let inputs = inputs(actions, self.action);

        let mut lines = vec![if culprit.flaw.is_some() {
            first_wrong_step(culprit)
        } else {
            format!("No earlier step is known to be wrong. At {time}, {}.", self.deeds(actions))
        }];
        for input in inputs.into_iter().map(|at| &actions[at]) {
            let text = with_subject(input);
            lines.push(format!("- input at {}: {text}", words::instant(input.at)));
        }

        if culprit.flaw.is_some() && !focus.has_entry(culprit) {
            let is_harmful = |action: &&Action| action.flaw.is_some() && focus.has_entry(action);
            lines.extend(actions.iter().find(is_harmful).map(|harmful| {
                let time = words::instant(harmful.at);
                format!("Another such step is at {time}: {}.", with_subject(harmful))
            }));
        }
        lines.join("\n")
    }

    /// Lists what the node has done in its step. Routine is left out, unless there is nothing else.
    fn deeds(self, actions: &[Action]) -> String {
        let Action { position, node, .. } = actions[self.action];
        let step = || {
            let event = event(actions, position).map(|at| &actions[at]);
            event.filter(|action| action.node == node && !action.is_input())
        };

        let is_routine = |action: &&Action| action.kind == Kind::Bookkeeping;
        let has_more = !step().all(|action| is_routine(&action));
        let notable = step().filter(|action| !(has_more && is_routine(action)));
        let texts: Vec<&str> = notable.take(ACTIONS_MAX).map(|it| it.text.as_str()).collect();

        if texts.is_empty() {
            format!("n{node} takes a step without a visible effect")
        } else {
            format!("n{node} {}", texts.join("; "))
        }
    }
}

/// Describes `action`, which is the first that Raft does not allow.
pub(super) fn first_wrong_step(action: &Action) -> String {
    let time = words::instant(action.at);
    format!("The first step that Raft does not allow is at {time}: {}.", with_subject(action))
}

/// Returns the indexes of the last decisions that concern the `focus`, one of each kind for each process.
pub(super) fn decisions(actions: &[Action], focus: &Focus) -> Vec<usize> {
    let mut seen = FixedSet::default();
    let latest = (0..actions.len()).rev().filter(|at| {
        let action = &actions[*at];
        focus.has_decision(action) && seen.insert((action.peer, action.shape()))
    });

    let mut latest: Vec<usize> = latest.take(DECISIONS_MAX).collect();
    latest.reverse();
    latest
}

/// Returns the indexes of the actions of the event with the trace index `position`.
fn event(actions: &[Action], position: usize) -> core::ops::Range<usize> {
    actions.partition_point(|action| action.position < position)
        ..actions.partition_point(|action| action.position <= position)
}

/// Returns the indexes of the inputs that the node was handling in the action at index `at`.
///
/// A node with a queue reports these inputs. For any other node, the completion of a write is
/// preceded by the last message from the peer to which the node then replies.
pub(super) fn inputs(actions: &[Action], at: usize) -> Vec<usize> {
    let Action { position, node, .. } = actions[at];
    let event = event(actions, position);
    let is_input = |action: &Action| action.node == node && action.is_input();

    let is_queued = |at: &usize| is_input(&actions[*at]) && actions[*at].kind == Kind::Queued;
    let queued: Vec<usize> = event.clone().filter(is_queued).collect();
    if !queued.is_empty() {
        return queued;
    }

    let Some(trigger) = event.clone().find(|at| is_input(&actions[*at])) else { return Vec::new() };
    let reply = actions[event].iter().find(|action| action.kind == Kind::Send && !action.led);
    if actions[trigger].topic == Topic::Disk
        && let Some(reply) = reply
    {
        let is_request = |action: &Action| is_input(action) && action.peer == reply.peer;
        if let Some(request) = actions[..trigger].iter().rposition(is_request) {
            return vec![request, trigger];
        }
    }
    vec![trigger]
}
