//! Writes the end of an explanation: the broken rule, the first wrong step or the step that was
//! due, and the state of the nodes involved.

use super::{
    Failure,
    actions::{Action, Narrator},
    facts::is_routine,
    focus::Focus,
    logs,
    mentions::nodes_in,
    rules,
    sentences::{add, with_subject},
    stall::Stall,
    words,
};
use crate::{
    evidence::{Topic, plain, status},
    system::HANGS,
};

/// The maximum number of nodes whose state is shown.
const STATES_MAX: usize = 4;

/// Returns the conclusion for `failure`. `narrator` has reached it through `actions`.
pub(super) fn of(
    failure: &Failure,
    (focus, stall): (&Focus, Option<&Stall>),
    narrator: &Narrator<'_>,
    actions: &[Action],
) -> String {
    let mut text = String::new();
    let mut parts = vec![("Seen:", plain::json(&words::evidence(&failure.reason)))];
    if let Some(id) = failure.rule() {
        let rule = rules::describe(id);
        add(&mut text, &format!("BROKEN: {}.", rule.broken));
        parts.insert(0, ("Rule:", format!("{}\n({}; {})", rule.words, id.id(), rule.source)));
    } else {
        // Skip the node name at the start of the message.
        let message = failure.reason.split_once(' ').map_or("", |(_, message)| message);
        let hangs = HANGS.strip_prefix("it ").is_some_and(|hangs| message.starts_with(hangs));
        let what = if hangs { "hangs" } else { "panicked" };
        add(&mut text, &format!("BROKEN: the system {what} in event {}.", failure.event));
        parts = vec![("Seen:", failure.reason.clone())];
    }
    if let Some(step) = first_wrong_step(actions) {
        // The first such step may have been harmless, so also name the one that did the damage.
        let mut later = actions.iter().filter(|action| action.flaw.is_some());
        let is_harmless = later.next().is_some_and(|first| !focus.has_entry(first));
        let harmful = later.find(|action| is_harmless && focus.has_entry(action)).map(|it| {
            format!(
                "\nAnother such step is at {}: {}.",
                words::time(it.at),
                with_subject(it, &[it.node])
            )
        });
        parts.push(("Cause:", step + &harmful.unwrap_or_default()));
    } else if narrator.known.is_present && focus.group.is_none() {
        if let Some(stall) = stall {
            parts.push(("Due:", stall.expected.clone()));
            let (since, loops) = (words::time(stall.since), stall.loops(actions).join("\n"));
            if !loops.is_empty() {
                parts.push(("Stuck:", format!("from {since} on, the nodes do this:\n{loops}")));
            }
        }
        let states = focus.nodes.iter().take(STATES_MAX);
        let states: Vec<String> =
            states.filter_map(|n| state(*n, focus, stall.is_some(), narrator)).collect();
        parts.push(("State:", states.join("\n")));
    }
    for (name, words) in parts.iter().filter(|(_, words)| !words.is_empty()) {
        add(&mut text, &format!("  {name:<6} {}", words.replace('\n', "\n         ")));
    }
    text
}

/// Describes the first of `actions` that Raft does not allow.
pub(super) fn first_wrong_step(actions: &[Action]) -> Option<String> {
    let first = actions.iter().find(|action| action.flaw.is_some())?;
    let (time, step) = (words::time(first.at), with_subject(first, &[first.node]));
    Some(format!("The first step that Raft does not allow is at {time}: {step}."))
}

/// Describes the final state of node `n`, leaving out routine parts that are not in `focus`.
fn state(n: u64, focus: &Focus, is_stall: bool, narrator: &Narrator<'_>) -> Option<String> {
    let node = narrator.cluster.nodes.get(&n)?;
    if !node.up {
        return Some(format!("n{n} is down"));
    }
    let vote = if node.vote > 0 { format!(" (voted for n{})", node.vote) } else { String::new() };
    let (role, (last_term, last)) = (words::role(&node.role), logs::end(&node.log));
    let log = if last == 0 {
        "is empty".into()
    } else {
        format!("ends with entry {last} of term {last_term}")
    };
    let mut parts = vec![format!(
        "n{n} is a {role} in term {}{vote}; its log {log}; persisted {}, committed {}, applied {}",
        node.term, node.durable, node.commit, node.applied
    )];
    let matters = |name: &str| {
        let (topic, peer) = (status::topic(name), nodes_in(name).first().copied());
        let is_topical = focus.topics.contains(&topic);
        match peer {
            Some(peer) => focus.nodes.contains(&peer) || is_stall && topic == Topic::Replication,
            None if name.starts_with(status::OPTION) || name.starts_with("election") => is_topical,
            None if name.starts_with(status::STORED) => {
                is_topical || !is_routine(name) && topic != Topic::Read
            }
            None if name == "incarnation" => focus.topics.contains(&Topic::Membership),
            None => true,
        }
    };
    let fields = narrator.known.status(n).filter(|(name, _)| matters(name));
    parts.extend(fields.map(|(name, value)| format!("{name}: {value}")));
    Some(parts.join("; "))
}
