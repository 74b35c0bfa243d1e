//! Finds the work that a stalled cluster has begun and never finished.
//!
//! A stall usually starts with an ordinary step whose sequel is missing: a node enters a temporary
//! state and never leaves it, or a message is lost and never sent again.

use std::collections::BTreeSet;

use super::{
    actions::{Action, Kind},
    cluster::Role,
    flaws::is_majority,
    history::{Dated, History},
    requests,
    traffic::Transit,
    words,
};
use crate::explain::evidence::{Field, FieldValue, Meaning, Obstacle, Topic};

/// The parts of a node's state that are temporary in a healthy cluster, each with its description.
/// `{}` stands for the last value.
const TEMPORARY: &[(Field, &str)] = &[
    (Field::OutgoingVoters, "has been in a joint configuration (outgoing voters: {})"),
    (Field::Configuration, "has had an {} configuration"),
    (Field::Transfer, "has been transferring its leadership ({})"),
    (Field::PendingOperatorRequests, "has had operator requests without a result ({} at the end)"),
    (Field::PendingProposals, "has had proposals without an outcome ({} at the end)"),
    (Field::WaitingProposals, "has held proposals back from its log ({} at the end)"),
    (Field::PendingReads, "has had reads without a response ({} at the end)"),
    (Field::WritesInFlight, "has been waiting for its disk"),
    (Field::EntriesBeingApplied, "has been waiting for its state machine"),
    (Field::StateMachine, "has had a state machine that {}"),
    (Field::Stall, "has reported a stall ({})"),
    (Field::Lifecycle, "has been in the state {}"),
    (Field::RightToVote, "has withheld its vote"),
    (Field::Timer, "has had no timer set"),
];
/// The number of election timeouts after which work counts as unfinished.
const OVERDUE_TIMEOUTS: u64 = 3;
const STATES_MAX: usize = 8;
const MESSAGES_MAX: usize = 3;

/// One piece of unfinished work.
pub(super) struct Unfinished {
    pub(super) node: u64,
    /// The trace index of the event in which the work began, if a step of the node began it.
    pub(super) position: Option<usize>,
    pub(super) text: String,
}

/// Returns the unfinished work, starting with that of the nodes `in_focus`. Nodes that are
/// `cut_off` are not expected to finish anything.
pub(super) fn find(history: &History<'_>, in_focus: &[u64], cut_off: &[u64]) -> Vec<Unfinished> {
    let state = |n: u64| history.state(n, history.timeline.end);
    let nodes = active_nodes(history, in_focus, cut_off);

    let mut found = Vec::new();
    let leaders = nodes.iter().filter(|n| state(**n).role == Role::Leader);
    if let Some(&leader) = leaders.max_by_key(|n| state(**n).term) {
        if let Some(work) = unfit_leader(history, leader, &nodes) {
            found.push(work);
        }
        found.extend(history.nodes().filter_map(|peer| stuck_replication(history, leader, peer)));
        found.extend(nodes.iter().filter_map(|n| unnoticed_removal(history, leader, *n)));
    }

    found.extend(nodes.iter().filter_map(|n| inactivity(history, *n)));
    found.extend(nodes.iter().flat_map(|n| requests::unanswered(history, *n)));
    if let Some(&first) = nodes.first() {
        found.extend(requests::dropped(history, first));
    }
    found.extend(nodes.iter().flat_map(|n| temporary_states(history, *n)).take(STATES_MAX));
    found.extend(lost_messages(history, &nodes, in_focus));
    found
}

/// Returns the nodes that are expected to finish their work, starting with those `in_focus`.
fn active_nodes(history: &History<'_>, in_focus: &[u64], cut_off: &[u64]) -> Vec<u64> {
    let is_active = |n: &u64| {
        let state = history.state(*n, history.timeline.end);
        let is_reachable = state.role != Role::Down && !cut_off.contains(n);
        let is_member = state.term > 0 && !knows_its_removal(history, *n);
        is_reachable && (is_member || in_focus.contains(n))
    };

    let mut nodes: Vec<u64> = history.nodes().filter(is_active).collect();
    nodes.sort_by_key(|n| !in_focus.contains(n));
    nodes
}

fn knows_its_removal(history: &History<'_>, n: u64) -> bool {
    history.meaning(n, Field::Membership, history.timeline.end) == Meaning::Removed
}

/// Returns whether work that began at the time `at` had enough time to finish.
pub(super) fn is_old(history: &History<'_>, at: u64) -> bool {
    history.timeline.end.saturating_sub(at) >= history.timeouts(OVERDUE_TIMEOUTS)
}

/// Returns the change that began the unusual condition that `field` shows at the end of the run.
fn onset_of<'a>(history: &'a History<'_>, n: u64, field: Field) -> Option<&'a Dated<FieldValue>> {
    let mut changes = history.values(n, field).iter().rev();
    let mut onset = changes.next().filter(|last| last.value.meaning != Meaning::Usual)?;

    for earlier in changes {
        if !is_same_condition(field, &earlier.value.meaning, &onset.value.meaning) {
            break;
        }
        onset = earlier;
    }
    Some(onset)
}

/// Returns whether a change of `field` continues its condition. That is the case if a count grows,
/// or if a queue of requests was not empty `before`.
fn is_same_condition(field: Field, before: &Meaning, after: &Meaning) -> bool {
    match field {
        Field::PendingOperatorRequests | Field::PendingProposals | Field::PendingReads => {
            *before != Meaning::Usual
        }
        _ => before.number().zip(after.number()).is_some_and(|(before, after)| before < after),
    }
}

fn temporary_states(history: &History<'_>, n: u64) -> Vec<Unfinished> {
    TEMPORARY
        .iter()
        .filter_map(|&(field, template)| temporary_state(history, n, field, template))
        .collect()
}

/// Describes the `field` of node `n` with `template`, if the field has long had an unusual value.
fn temporary_state(
    history: &History<'_>,
    n: u64,
    field: Field,
    template: &str,
) -> Option<Unfinished> {
    let end = history.timeline.end;
    let onset = onset_of(history, n, field).filter(|change| is_old(history, change.at))?;
    let then = history.state_before(n, onset.position + 1);
    let now = history.state(n, end);

    // A follower that only shares the configuration of its leader adds nothing.
    let is_shared = now.leader != n && history.field(now.leader, field, end) == onset.value.text;
    if is_shared && matches!(field, Field::OutgoingVoters | Field::Configuration) {
        return None;
    }

    let condition = template.replace("{}", history.field(n, field, end));
    let mut text = format!("since {}, n{n} {condition}", words::instant(onset.at));
    if then.role == Role::Leader && (now.role != then.role || now.term != then.term) {
        text.push_str(&format!("; it was {} then and is {} now", then.describe(), now.describe()));
    }

    let is_committed = history.meaning(n, Field::Configuration, end) == Meaning::Usual;
    if field == Field::OutgoingVoters && now.role == Role::Leader && is_committed {
        text.push_str("; it leads, but has not appended the final configuration");
    }
    Some(Unfinished { node: n, position: Some(onset.position), text })
}

/// Describes a running node that has long been without any input or output.
fn inactivity(history: &History<'_>, n: u64) -> Option<Unfinished> {
    let is_step = |action: &&Action| {
        action.node == n && action.topic != Topic::Files && action.kind != Kind::Log
    };
    let last = history.actions.iter().rfind(is_step).filter(|action| is_old(history, action.at))?;

    let text = format!(
        "after {}, n{n} takes no visible step, not even for a timer; it is {}",
        words::instant(last.at),
        history.state(n, history.timeline.end).describe()
    );
    Some(Unfinished { node: n, position: Some(last.position), text })
}

/// Describes what keeps node `n` from serving clients at the end of the run.
fn defect(history: &History<'_>, n: u64) -> Option<String> {
    let end = history.timeline.end;
    let hangs = [Obstacle::DiskHangs(n), Obstacle::MachineHangs(n)];
    if let Some(span) = history.timeline.at(end).find(|span| hangs.contains(&span.obstacle)) {
        return Some(format!(
            "{} (since {})",
            words::obstacle(span.obstacle),
            words::instant(span.from)
        ));
    }

    let failure = onset_of(history, n, Field::StateMachine)?;
    Some(format!("its state machine {} (at {})", failure.value.text, words::instant(failure.at)))
}

fn unfit_leader(history: &History<'_>, leader: u64, nodes: &[u64]) -> Option<Unfinished> {
    let reason = defect(history, leader)?;
    let win =
        history.actions.iter().rfind(|action| action.node == leader && action.kind == Kind::Win)?;
    let mut text = format!(
        "n{leader} won its term at {} and still leads, although {reason}",
        words::instant(win.at)
    );

    let voters = history.voters(leader, history.timeline.end);
    let is_fit = |n: &u64| voters.concat().contains(n) && defect(history, *n).is_none();
    let fit: Vec<u64> = nodes.iter().copied().filter(is_fit).collect();
    if !fit.is_empty() {
        let quorum = if is_majority(&voters, &fit) { ", which are a quorum" } else { "" };
        text.push_str(&format!("; voters without such a fault: {}{quorum}", words::nodes(&fit)));
    }
    Some(Unfinished { node: leader, position: Some(win.position), text })
}

fn stuck_replication(history: &History<'_>, leader: u64, peer: u64) -> Option<Unfinished> {
    let onset = onset_of(history, leader, Field::Replication(peer))?;
    let is_stuck = onset.value.meaning != Meaning::REPLICATING && is_old(history, onset.at);

    let text = format!(
        "since {}, the replication from n{leader} to n{peer} has been {}",
        words::instant(onset.at),
        onset.value.text
    );
    is_stuck.then_some(Unfinished { node: leader, position: Some(onset.position), text })
}

fn unnoticed_removal(history: &History<'_>, leader: u64, n: u64) -> Option<Unfinished> {
    let end = history.timeline.end;
    let is_listed_by = |node: u64| {
        let lists = [Field::Voters, Field::OutgoingVoters, Field::Learners];
        lists.iter().any(|list| history.meaning(node, *list, end).nodes().contains(&n))
    };
    if is_listed_by(leader) || !is_listed_by(n) || knows_its_removal(history, n) {
        return None;
    }

    let sent = history.nodes().filter_map(|peer| history.traffic.link(n, peer).sent.last());
    let last = sent.max_by_key(|sent| sent.position)?;
    let text = format!(
        "leader n{leader} no longer lists n{n} as a member, but n{n} still does; the last message \
         that n{n} sent to any node was at {} ({})",
        words::instant(last.at),
        last.message.text
    );
    Some(Unfinished { node: n, position: None, text })
}

/// Returns the latest messages that were lost and were the last of their kind on their link.
fn lost_messages(history: &History<'_>, nodes: &[u64], in_focus: &[u64]) -> Vec<Unfinished> {
    let links = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
    let mut lost: Vec<Unfinished> = links
        .filter(|(from, to)| in_focus.contains(from) || in_focus.contains(to))
        .flat_map(|(from, to)| lost_on_link(history, from, to))
        .collect();

    lost.sort_by_key(|work| work.position);
    lost.split_off(lost.len().saturating_sub(MESSAGES_MAX))
}

fn lost_on_link(history: &History<'_>, from: u64, to: u64) -> Vec<Unfinished> {
    let link = history.traffic.link(from, to);
    let mut kinds = BTreeSet::new();
    let mut lost = Vec::new();

    for sent in link.sent.iter().rev() {
        let is_last_of_kind = kinds.insert(&sent.message.kind);
        if is_last_of_kind
            && is_old(history, sent.at)
            && is_still_needed(history, from, to, sent)
            && link.arrival(sent).is_none()
        {
            let text = format!(
                "at {}, n{from} sent to n{to}: {}; that message never arrived, and n{from} never \
                 sent n{to} another of its kind",
                words::instant(sent.at),
                sent.message.text
            );
            lost.push(Unfinished { node: from, position: Some(sent.position), text });
        }
    }
    lost
}

/// Returns whether the message `sent` would still serve its purpose at the end of the run.
fn is_still_needed(history: &History<'_>, from: u64, to: u64, sent: &Transit) -> bool {
    let sender_then = history.state_before(from, sent.position + 1);
    let sender = history.state(from, history.timeline.end);
    let receiver = history.state(to, history.timeline.end);
    if sender.term != sender_then.term
        || sender.role != sender_then.role
        || receiver.term > sender.term
    {
        return false;
    }

    let is_decided = sent.is(&["vote-reply", "pre-vote-reply"]) && sender.leader > 0;
    let is_replicated = sent.is(&["append"]) && receiver.log_end() == sender.log_end();
    !is_decided && !is_replicated
}
