//! Writes the end of an explanation: the broken rule, the cause, and the state of the nodes
//! involved.

use super::{
    Failure,
    actions::Narrator,
    answers,
    cause::{self, Culprit},
    flaws::describe_end,
    focus::Focus,
    history::History,
    ignored, logs,
    outage::{Period, leaders},
    rules,
    sentences::{add, add_part},
    stall::Stall,
    unfinished::Unfinished,
    words,
};
use crate::{
    explain::evidence::{Field, Place, Topic},
    oracle::Rule,
};

/// The maximum number of nodes whose state is shown.
const STATES_MAX: usize = 4;

/// The results of studying a failed run.
pub(super) struct Findings<'a> {
    pub(super) focus: &'a Focus,
    pub(super) stall: Option<&'a Stall>,
    pub(super) unfinished: &'a [Unfinished],
    /// The goal that the simulator has waited for, or an empty string.
    pub(super) goal: &'a str,
    /// The step that has caused the failure, unless the cause is a missing step.
    pub(super) culprit: Option<Culprit>,
    pub(super) outages: &'a [Period],
}

impl Findings<'_> {
    /// Returns the outage in which the run has ended, if there is one.
    fn final_outage(&self) -> Option<&Period> {
        self.outages.last().filter(|outage| !outage.is_over)
    }
}

/// Returns the conclusion for `failure`, with which `history` ends.
pub(super) fn of(failure: &Failure, findings: &Findings<'_>, history: &History<'_>) -> String {
    let Findings { focus, stall, .. } = *findings;
    let History { narrator, actions, .. } = history;

    let mut text = String::new();
    let mut parts = Vec::new();
    if let Some(id) = failure.rule {
        let rule = rules::describe(id);
        add(&mut text, &format!("BROKEN: {}.", rule.broken));
        parts.push(("Rule:", format!("{}\n({}; {})", rule.words, id.id(), rule.source)));
        parts.push(("Seen:", failure.reason.clone()));
    } else {
        let verb = if failure.is_hang { "hangs" } else { "panicked" };
        add(&mut text, &format!("BROKEN: the system {verb} in event {}.", failure.event));
        parts.push(("Seen:", failure.reason.clone()));
    }

    if let Some(group) = &focus.followed_group {
        parts.push(("Group:", format!("This explanation follows the replicas of group {group}.")));
    }
    parts.push(("Reply:", answers::describe(history, focus).join("\n")));

    let mut cause = match (findings.culprit, stall) {
        (Some(culprit), _) => culprit.describe(actions, focus),
        (None, Some(stall)) => missing_step(stall, findings, history),
        (None, None) if findings.goal.is_empty() => "No node has taken a step.".to_owned(),
        (None, None) => findings.goal.to_owned(),
    };
    let has_flaw = findings.culprit.is_some_and(|step| actions[step.action].flaw.is_some());
    for decision in cause::decisions(actions, focus).into_iter().map(|at| &actions[at]) {
        cause += &format!("\n- decision at {}: {}", words::instant(decision.at), decision.text);
    }
    parts.push(("Cause:", cause));

    if !has_flaw && narrator.known.is_present && focus.group.is_none() {
        if let Some(stall) = stall {
            parts.push(("Stuck:", stuck(failure, stall, findings, history)));
        }
        let states = focus.nodes.iter().take(STATES_MAX);
        let states: Vec<String> =
            states.filter_map(|n| state(*n, focus, stall.is_some(), narrator)).collect();
        parts.push(("State:", states.join("\n")));
    }

    for (label, content) in &parts {
        add_part(&mut text, label, content);
    }
    text
}

/// Describes the step that was due, and has not happened.
fn missing_step(stall: &Stall, findings: &Findings<'_>, history: &History<'_>) -> String {
    let mut due = vec![findings.goal.to_owned(), stall.expected.clone()];
    if let [leader, peer] = stall.nodes[..]
        && !stall.is_leaderless
        && findings.final_outage().is_none()
    {
        let replication = leaders::replication(history, leader, peer, history.timeline.end);
        due.push(format!("- n{peer}: {replication}"));
    }

    due.retain(|line| !line.is_empty());
    if due.is_empty() {
        due.push(format!("{} had to make progress", words::nodes(&stall.nodes)));
    }
    due.join("\n")
}

/// Lists the unfinished work, and what the nodes kept doing.
fn stuck(
    failure: &Failure,
    stall: &Stall,
    findings: &Findings<'_>,
    history: &History<'_>,
) -> String {
    let end = history.timeline.end;
    let final_outage = findings.final_outage();
    let is_in_outage = final_outage.is_some();

    let mut stuck: Vec<String> = findings.unfinished.iter().map(|work| work.text.clone()).collect();
    let awaits_writes = matches!(failure.rule, Some(Rule::Live | Rule::ProgressUnderFaults));
    if awaits_writes
        && !is_in_outage
        && let Some(last) = history.commits.last()
        && *last < stall.since
    {
        let quiet = words::time(end.saturating_sub(*last));
        stuck.push(format!("nothing is committed for {quiet} after {}", words::instant(*last)));
    }

    let since = final_outage.map_or(stall.since, |outage| outage.from.max(stall.since));
    let involved = stall.nodes.iter().take(STATES_MAX);
    let mut loops: Vec<_> = involved.flat_map(|n| ignored::inputs(history, *n, since)).collect();
    loops.extend(stall.loops(&history.actions, since));
    if !loops.is_empty() {
        stuck.push(format!("from {} on, the nodes do this:", words::instant(since)));
        stuck.extend(loops.iter().map(|line| format!("- {line}")));
    }
    stuck.join("\n")
}

/// Describes the final state of node `n`, leaving out routine parts that are not in `focus`.
fn state(n: u64, focus: &Focus, is_stall: bool, narrator: &Narrator<'_>) -> Option<String> {
    let node = narrator.cluster.nodes.get(&n)?;
    if !node.up {
        return Some(format!("n{n} is down"));
    }

    let vote = if node.vote > 0 { format!(" (voted for n{})", node.vote) } else { String::new() };
    let role = node.role.noun();
    let log = describe_end(logs::last_position(&node.log));
    let mut parts = vec![format!(
        "n{n} is a {role} in term {}{vote}; its log {log}; persisted {}, committed {}, applied {}",
        node.term, node.durable, node.commit, node.applied
    )];

    let matters = |field: Field| {
        let topic = field.topic();
        let is_topical = focus.topics.contains(&topic);
        match field.peer() {
            Some(peer) => focus.nodes.contains(&peer) || (is_stall && topic == Topic::Replication),
            None if field.place() == Place::Stored => {
                is_topical || (!field.is_routine() && topic != Topic::Read)
            }
            None if field.place() == Place::Option => is_topical,
            None => is_topical || !matches!(field, Field::ElectionTimeout | Field::Incarnation),
        }
    };
    let fields = narrator.known.status(n).filter(|(field, _)| matters(*field));
    parts.extend(fields.map(|(field, value)| format!("{field}: {}", value.text)));
    parts[1..].sort();
    Some(parts.join("; "))
}
