//! Explains why a leader did not commit, and why it lost its role.

use super::{
    Period,
    blackouts::Blackouts,
    elections::{circumstances, last_contact},
    find::has_quorum,
    reach::{barrier, list_by_node},
};
use crate::{
    explain::evidence::{Field, Meaning, Obstacle, Topic},
    story::{
        actions::Kind,
        cluster::Role,
        flaws::describe_voters,
        history::History,
        traffic::{Transit, from_event},
        words,
    },
    units::Ns,
};

/// A node that has led for no more than one part in this many of a phase is not blamed for it.
const BRIEF_LEADERSHIP_PARTS: u64 = 8;

/// The time for which a node has led one term.
pub(super) struct Leadership {
    pub(super) term: u64,
    pub(super) period: Period,
    /// The trace index of the event that ended the leadership.
    ended_by: Option<usize>,
}

pub(super) fn terms_led(history: &History<'_>, n: u64) -> Vec<Leadership> {
    let mut all: Vec<Leadership> = Vec::new();
    for state in history.states(n) {
        let term = state.value.term;
        let is_leader = state.value.role == Role::Leader;
        if let Some(led) = all.last_mut().filter(|led| led.ended_by.is_none()) {
            if is_leader && term == led.term {
                continue;
            }
            led.period = Period { until: state.at, is_over: true, ..led.period };
            led.ended_by = Some(state.position);
        }

        if is_leader {
            let period = Period { from: state.at, until: history.timeline.end, is_over: false };
            all.push(Leadership { term, period, ended_by: None });
        }
    }
    all
}

/// Explains why node `n` has committed nothing as a leader in `phase`.
pub(super) fn explain(history: &History<'_>, n: u64, phase: Period) -> Vec<String> {
    let overlap = |led: &Leadership| led.period.overlap(phase);
    let terms = terms_led(history, n);
    let total: Ns = terms.iter().map(overlap).sum();
    let longest = terms.into_iter().max_by_key(overlap);

    let mut lines = Vec::new();
    if total > phase.length() / BRIEF_LEADERSHIP_PARTS
        && let Some(led) = longest
    {
        lines = blockage(history, n, led.period.last().min(phase.last()));
    }
    lines.extend(losses(history, n, phase));
    lines
}

/// Describes what keeps leader `n` from committing at the time `at`.
fn blockage(history: &History<'_>, n: u64, at: Ns) -> Vec<String> {
    let state = history.state(n, at);
    let voters = history.voters(n, at);
    let conditions = history.timeline.conditions(at);
    let blackouts = Blackouts::of(history);

    let mut clauses = vec![format!("leads term {}{}", state.term, circumstances(history, n, at))];
    if !conditions.runs(n) {
        return clauses;
    }
    if !has_quorum(history, &conditions, &blackouts, n, at) {
        clauses.push("it reaches no quorum of working voters".to_owned());
    }
    if state.commit < state.last {
        clauses
            .push(format!("it has not committed {}", words::entries(state.commit + 1, state.last)));
    }
    if state.durable <= state.commit && state.durable < state.last {
        clauses.push(format!("it has persisted its log only up to index {}", state.durable));
    }
    if !voters.is_empty() {
        clauses.push(describe_voters(&voters));
    }

    let peers = history.nodes().filter(|peer| *peer != n && voters.concat().contains(peer));
    let describe =
        |peer: u64| replication(history, n, peer, at) + &blackout(history, &blackouts, n, peer, at);
    let findings: Vec<_> = peers.map(|peer| (peer, describe(peer))).collect();
    let mut lines = vec![clauses.join("; ")];
    list_by_node(&mut lines, &findings);
    lines
}

/// Returns a clause on the blackout between `leader` and `peer` at the time `at`, if there is one.
fn blackout(
    history: &History<'_>,
    blackouts: &Blackouts,
    leader: u64,
    peer: u64,
    at: Ns,
) -> String {
    if let Some(period) = blackouts.at(leader, peer, at) {
        format!("; no message of n{leader} reaches it {}", period.describe(history))
    } else if let Some(period) = blackouts.at(peer, leader, at) {
        format!("; none of its messages reaches n{leader} {}", period.describe(history))
    } else {
        String::new()
    }
}

/// Describes where the replication from `leader` to `peer` has stopped at the time `at`.
pub(in crate::explain::story) fn replication(
    history: &History<'_>,
    leader: u64,
    peer: u64,
    at: Ns,
) -> String {
    let own = history.state(leader, at);
    let theirs = history.state(peer, at);
    let mut responses = history.traffic.link(peer, leader).arrived.iter();
    let response = responses.rfind(|reply| {
        reply.at <= at && reply.is(&["append-reply"]) && reply.message.term >= own.term
    });

    let is_complete = |last: u64| last >= own.last;
    let has_acknowledged_all =
        response.and_then(|reply| reply.message.entries).is_some_and(|(_, last)| is_complete(last));
    let leader_knows = history.match_index(leader, peer, at).is_none_or(is_complete);

    if let Some(barrier) = barrier(history, leader, peer, at) {
        return format!("appends cannot arrive, because {barrier}");
    } else if let Some(barrier) = barrier(history, peer, leader, at) {
        return format!("appends can arrive but responses cannot, because {barrier}");
    } else if history.timeline.conditions(at).has(Obstacle::DiskHangs(peer)) {
        return "cannot persist entries, because its disk hangs".to_owned();
    } else if theirs.term > own.term {
        return format!("is already {}", theirs.describe());
    } else if has_acknowledged_all && leader_knows {
        return format!("has acknowledged the whole log, up to entry {}", own.last);
    }

    let response = match response {
        Some(reply) => {
            let error =
                reply.error.as_ref().map(|error| format!(", which n{leader} discards {error}"));
            format!(
                "the last response, at {}, is {}{}{}",
                words::instant(reply.at),
                reply.message.text,
                unknown_round(history, leader, peer, reply).unwrap_or_default(),
                error.unwrap_or_default()
            )
        }
        None => format!("n{leader} has received no response in its term"),
    };
    let details = circumstances(history, peer, at);
    let sent = supply(history, leader, peer, at) + &window(history, leader, peer, at);
    format!("has persisted its log up to index {}{details}; {sent}; {response}", theirs.durable)
}

/// Returns a remark if `response` echoes a round that `leader` has not sent in that term.
fn unknown_round(
    history: &History<'_>,
    leader: u64,
    peer: u64,
    response: &Transit,
) -> Option<String> {
    let echoed = response.message.round?;
    let sent = history.traffic.link(leader, peer).sent.iter();
    let earlier = sent.filter(|transit| {
        transit.position < response.position && transit.message.term == response.message.term
    });
    let highest = earlier.filter_map(|transit| transit.message.round).max()?;

    (echoed > highest).then(|| {
        format!(" (it echoes round {echoed}, but n{leader} has sent only rounds up to {highest} in this term)")
    })
}

/// Returns a clause on what `leader` believes about `peer` at the time `at`, if the system exposes that.
fn window(history: &History<'_>, leader: u64, peer: u64, at: Ns) -> String {
    let Meaning::Number(next) = history.meaning(leader, Field::NextIndex(peer), at) else {
        return String::new();
    };

    let in_flight = history.meaning(leader, Field::AppendsInFlight(peer), at);
    let in_flight = words::count(in_flight.number().unwrap_or(0), "append");
    let origin = source(history, leader, peer, next, at);
    format!(
        "; n{leader} has next index {next} for it and counts {in_flight} in flight{}",
        origin.unwrap_or_default()
    )
}

/// Returns a clause on the snapshot of `leader`, if its log cannot supply the entry `next` to `peer`.
fn source(history: &History<'_>, leader: u64, peer: u64, next: u64, at: Ns) -> Option<String> {
    let base = history.meaning(leader, Field::LogBase, at).number().unwrap_or(0);
    let mode = history.meaning(leader, Field::Replication(peer), at);
    let snapshot = match history.meaning(leader, Field::SnapshotIndex, at).number() {
        Some(index) => format!("one at index {index}"),
        None => "none".to_owned(),
    };
    (next <= base || mode.needs_snapshot())
        .then(|| format!("; it needs a snapshot, and n{leader} has {snapshot}"))
}

/// Describes the last entries or snapshot data that `leader` has sent to `peer` in its term, up to
/// the time `at`.
fn supply(history: &History<'_>, leader: u64, peer: u64, at: Ns) -> String {
    let term = history.state(leader, at).term;
    let link = history.traffic.link(leader, peer);
    let is_current = |transit: &&Transit| transit.at <= at && transit.message.term == term;
    let has_data =
        |transit: &&Transit| transit.is(&["append", "snapshot", "install-meta", "chunk"]);

    let last = link.sent.iter().filter(is_current).rfind(has_data);
    let later = from_event(&link.sent, last.map_or(0, |transit| transit.position + 1))
        .iter()
        .filter(is_current);
    let heartbeats = later.filter(|transit| transit.is(&["heartbeat"])).count() as u64;
    let rest = match heartbeats {
        0 => String::new(),
        count => format!(", and since then {} without entries", words::count(count, "heartbeat")),
    };
    let Some(last) = last else { return format!("n{leader} has sent it no entries in its term") };

    let is_copy = |transit: &Transit| {
        transit.is(&["append"]) && transit.message.entries == last.message.entries
    };
    let is_repetition = link.arrived.iter().filter(is_current).any(is_copy);
    let delivery = match link.arrival(last).filter(|transit| transit.at <= at) {
        None if is_repetition => " again".to_owned(),
        None => ", which has not arrived".to_owned(),
        Some(Transit { error: Some(error), .. }) => format!(", which it discards {error}"),
        Some(_) => String::new(),
    };
    format!(
        "at {} n{leader} sent it {}{delivery}{rest}",
        words::instant(last.at),
        last.message.text
    )
}

/// Describes how often node `n` has stepped down in `phase`, and how it did so last.
pub(super) fn losses(history: &History<'_>, n: u64, phase: Period) -> Vec<String> {
    let terms = terms_led(history, n).into_iter().filter(|led| phase.contains(led.period.until));
    let step_down = |led: Leadership| {
        history
            .event(led.ended_by?)
            .find(|action| action.node == n && action.kind == Kind::StepDown)
    };
    let steps: Vec<_> = terms.filter_map(step_down).collect();
    let Some(last) = steps.last() else { return Vec::new() };

    let term = history.state_before(n, last.position).term;
    let trigger = history.event(last.position).find(|action| action.node == n && action.is_input());
    let trigger = trigger.map(|action| format!(", when it {}", action.text)).unwrap_or_default();
    let times = match steps.len() {
        1 => String::new(),
        count => format!(" {count} times, most recently"),
    };

    let mut lines = vec![format!(
        "steps down{times} as leader of term {term} at {}{trigger}",
        words::instant(last.at)
    )];
    if last.term > term
        && let Some(line) = challenger(history, n, last.term, last.position)
    {
        lines.push(line);
    }
    lines
}

/// Describes the node that has started `term`, which deposed `leader` in the event at `position`.
fn challenger(history: &History<'_>, leader: u64, term: u64, position: usize) -> Option<String> {
    let start_of = |n: u64| {
        let mut earlier = history.states(n).iter().take_while(|state| state.position <= position);
        let start = earlier
            .find(|state| state.value.term == term && state.value.role == Role::Candidate)?;
        Some((start, n))
    };
    let others = history.nodes().filter(|n| *n != leader);
    let (start, n) = others.filter_map(start_of).min_by_key(|(start, _)| start.position)?;

    let is_transfer = history.event(start.position).any(|action| action.topic == Topic::Transfer);
    let why = match barrier(history, leader, n, start.at) {
        _ if is_transfer => " for a leadership transfer".to_owned(),
        Some(barrier) => format!("; the heartbeats of n{leader} cannot arrive, because {barrier}"),
        None => last_contact(history, leader, n, start.at),
    };
    Some(format!(
        "- n{n}: has started the election of term {term} at {}{why}",
        words::instant(start.at)
    ))
}
