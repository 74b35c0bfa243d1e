//! Explains why a node did not become leader during an outage.

use std::collections::BTreeMap;

use super::{
    Period,
    ballots::{Ballot, Outcome},
    leaders::terms_led,
    reach::list_by_node,
};
use crate::{
    explain::evidence::{Field, Meaning, Obstacle, Topic},
    story::{
        actions::{Kind, NO_NODE},
        cluster::Role,
        flaws::{describe_end, describe_voters, is_majority},
        history::History,
        shape,
        traffic::Transit,
        words,
    },
    units::Ns,
};

/// The number of the latest requests to one voter that are followed to their outcome.
const SAMPLES: usize = 48;

/// The kind of a message with which a node campaigns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Vote,
    PreVote,
}

impl Request {
    fn of(transit: &Transit) -> Option<Self> {
        match transit.message.kind.as_str() {
            "request-vote" => Some(Self::Vote),
            "pre-vote" => Some(Self::PreVote),
            _ => None,
        }
    }

    /// Returns what the node asks for.
    const fn noun(self) -> &'static str {
        match self {
            Self::Vote => "votes",
            Self::PreVote => "pre-votes",
        }
    }

    /// Returns what the node should do once a quorum consents.
    const fn next_step(self) -> &'static str {
        match self {
            Self::Vote => "become leader",
            Self::PreVote => "start an election",
        }
    }
}

/// The failed requests of one kind that a node has sent, and their outcomes.
struct Tally<'a> {
    /// One request of each round, in the order of the trace.
    rounds: Vec<&'a Transit>,
    /// The usual outcome at each voter.
    findings: Vec<(u64, String)>,
    /// The consenting nodes, including the candidate, by the trace position of the round.
    grants: BTreeMap<usize, Vec<u64>>,
}

/// Explains the failed campaigns of node `n` in `phase`, or its failure to campaign.
pub(super) fn explain(history: &History<'_>, n: u64, phase: Period) -> Vec<String> {
    // A node that still gets as far as requesting votes is not held up by its pre-votes.
    let latter_half = Period { from: phase.from + phase.length() / 2, ..phase };
    let gets_far = history
        .nodes()
        .any(|voter| !failed_requests(history, n, voter, latter_half, Request::Vote).is_empty());
    let mut lines = campaign(history, n, phase, Request::Vote).unwrap_or_default();
    if !gets_far && let Some(pre_votes) = campaign(history, n, phase, Request::PreVote) {
        lines.extend(pre_votes);
    }

    let won = terms_led(history, n).into_iter().find(|led| {
        (phase.from + 1..=phase.until).contains(&led.period.from) && led.period.until >= phase.until
    });
    if let Some(led) = won {
        lines.push(format!("wins term {} at {}", led.term, words::instant(led.period.from)));
    } else if let Some(line) = inaction(history, n, phase) {
        lines.push(line);
    }
    lines
}

/// Describes the failed requests of `kind`, if node `n` has sent any.
fn campaign(history: &History<'_>, n: u64, phase: Period, kind: Request) -> Option<Vec<String>> {
    let Tally { rounds, mut findings, grants } = tally(history, n, phase, kind);
    let last = rounds.last()?;
    let voters = history.voters(n, last.at);

    let peers = history.nodes().filter(|peer| *peer != n && voters.concat().contains(peer));
    let unasked = peers.filter(|voter| !was_asked(history, n, *voter, phase, kind));
    findings.extend(unasked.map(|voter| (voter, "is never asked".to_owned())));

    let mut lines = vec![headline(history, n, kind, &rounds)?];
    list_by_node(&mut lines, &findings);

    let quorums = grants.values().filter(|all| !voters.is_empty() && is_majority(&voters, all));
    if quorums.count() > 1 {
        lines.push(unused_quorum(history, n, kind, last));
    }
    Some(lines)
}

/// Follows the failed requests of `kind` from node `n` to their outcomes.
fn tally<'a>(history: &'a History<'_>, n: u64, phase: Period, kind: Request) -> Tally<'a> {
    let mut findings = Vec::new();
    let mut grants: BTreeMap<usize, Vec<u64>> = BTreeMap::new();
    let mut rounds: Vec<&Transit> = Vec::new();
    for voter in history.nodes() {
        let requests = failed_requests(history, n, voter, phase, kind);
        let ballot = |request| Ballot { history, candidate: n, voter, request, phase };
        let ballots: Vec<_> = requests.iter().rev().take(SAMPLES).copied().map(ballot).collect();
        if let Some(text) = summarize(&ballots) {
            findings.push((voter, text));
        }
        rounds.extend(requests);

        for ballot in ballots.iter().filter(|ballot| ballot.was_granted()) {
            grants.entry(ballot.request.position).or_insert_with(|| vec![n]).push(voter);
        }
    }

    rounds.sort_by_key(|request| request.position);
    rounds.dedup_by_key(|request| request.position);
    Tally { rounds, findings, grants }
}

fn was_asked(history: &History<'_>, n: u64, voter: u64, phase: Period, kind: Request) -> bool {
    let sent = &history.traffic.link(n, voter).sent;
    sent.iter().any(|sent| Request::of(sent) == Some(kind) && phase.contains(sent.at))
}

/// Summarizes the failed `rounds` of node `n`, if there are any, and its state in the last one.
fn headline(history: &History<'_>, n: u64, kind: Request, rounds: &[&Transit]) -> Option<String> {
    let last = rounds.last()?;
    let state = history.state_before(n, last.position + 1);
    let first_term = history.state_before(n, rounds[0].position + 1).term;
    let terms = if first_term == state.term {
        format!("term {first_term}")
    } else {
        format!("terms {first_term} to {}", state.term)
    };
    let noun = kind.noun();
    let times = words::times(rounds.len());
    let log = describe_end(state.log_end());

    let mut head = format!("asks for {noun} {times} in {terms} without success; its log {log}");
    let voters = history.voters(n, last.at);
    if !voters.is_empty() {
        head = format!("{head}; {}", describe_voters(&voters));
    }
    Some(head + &circumstances(history, n, last.at))
}

/// Describes a node that has repeatedly got a quorum for requests like `last` and has not used it.
fn unused_quorum(history: &History<'_>, n: u64, kind: Request, last: &Transit) -> String {
    let step = kind.next_step();
    let role = history.state_before(n, last.position + 1).describe();
    let is_voter = history.voters(n, last.at).concat().contains(&n);
    let remark = if is_voter { "" } else { ", and is no voter in its own configuration" };

    format!("repeatedly gets the consent of a quorum, but does not {step}; it is {role}{remark}")
}

/// Returns the requests of `kind` from `n` to `voter` in `phase` that did not lead to the next role.
fn failed_requests<'a>(
    history: &'a History<'_>,
    n: u64,
    voter: u64,
    phase: Period,
    kind: Request,
) -> Vec<&'a Transit> {
    let states = history.states(n);
    let terms_won: Vec<_> = terms_led(history, n)
        .into_iter()
        .filter(|led| led.period.from <= phase.until)
        .map(|led| led.term)
        .collect();

    let has_failed = |request: &&Transit| {
        if kind == Request::Vote {
            return !terms_won.contains(&request.message.term);
        }

        let deadline = request.at.saturating_add(history.election_ns).min(phase.until);
        let later = &states[states.partition_point(|state| state.position <= request.position)..];
        !later
            .iter()
            .take_while(|state| state.at <= deadline)
            .any(|state| state.value.role == Role::Candidate)
    };

    let sent = history.traffic.link(n, voter).sent.iter();
    sent.filter(|sent| Request::of(sent) == Some(kind) && phase.contains(sent.at))
        .filter(has_failed)
        .collect()
}

/// Describes the usual outcome of `ballots`, and that of the promising ones if it differs.
fn summarize(ballots: &[Ballot<'_>]) -> Option<String> {
    let usual = usual_outcome(ballots.iter())?;
    let promising = usual_outcome(ballots.iter().filter(|ballot| ballot.was_promising()));

    match promising.filter(|outcome| outcome.kind != usual.kind) {
        Some(promising) => Some(format!("{}; at other times: {}", promising.text, usual.text)),
        None => Some(usual.text),
    }
}

/// Returns the first example of the most frequent outcome.
fn usual_outcome<'a>(ballots: impl Iterator<Item = &'a Ballot<'a>>) -> Option<Outcome> {
    let kinds = shape::group(ballots.map(Ballot::outcome), |outcome| outcome.kind);
    kinds.into_iter().max_by_key(Vec::len)?.into_iter().next()
}

/// Describes a running node that requests no votes in the latter part of `phase`.
fn inaction(history: &History<'_>, n: u64, phase: Period) -> Option<String> {
    let end = phase.last();
    let state = history.state(n, end);
    let is_unused = state.term == 0
        && !history.nodes().any(|peer| history.voters(peer, end).concat().contains(&n));
    if matches!(state.role, Role::Down | Role::Leader)
        || is_unused
        || !history.timeline.conditions(end).runs(n)
    {
        return None;
    }

    let sent = history.nodes().flat_map(|peer| &history.traffic.link(n, peer).sent);
    let asked = sent.filter(|sent| Request::of(sent).is_some()).map(|sent| sent.at);
    let led = terms_led(history, n).into_iter().map(|led| led.period.until);
    let since = asked.chain(led).filter(|at| *at <= end).fold(phase.from, Ns::max);
    let quiet = phase.until.saturating_sub(since);
    if quiet < min_quiet_time(history, phase, since) || !history.narrator.known.is_present {
        return None;
    }

    let mut text = format!(
        "requests no votes for {}; after that time it is {}",
        words::time(quiet),
        state.describe()
    );
    if state.leader != NO_NODE {
        text.push_str(&last_contact(history, state.leader, n, end));
    }
    if history.state(state.leader, end).role != Role::Leader {
        text.push_str(&prospects(history, n, end));
    }
    Some(text + &circumstances(history, n, end))
}

/// Returns how long a node must request no votes after `since` for that to be worth reporting.
fn min_quiet_time(history: &History<'_>, phase: Period, since: Ns) -> Ns {
    // Every node waits for an election timeout. A node that has campaigned or led in this phase
    // gets a second one, because it may just be waiting for its randomized timer to retry.
    let was_active = since != phase.from;
    let normal_wait = history.timeouts(if was_active { 2 } else { 1 });

    // A pause that covers only a small part of the phase does not explain the outage.
    let significant_part = phase.length() / 3;
    normal_wait.max(significant_part)
}

/// Returns clauses on whether node `n` could have won an election at the time `at`.
fn prospects(history: &History<'_>, n: u64, at: Ns) -> String {
    let state = history.state(n, at);
    let mut text = format!("; its log {}", describe_end(state.log_end()));

    let mut others =
        history.nodes().filter(|other| *other != n).map(|other| history.state(other, at));
    if state.last > 0
        && others.all(|other| other.role == Role::Down || other.log_end() < state.log_end())
    {
        text.push_str(", which is more up to date than that of any other running node");
    }

    let voters = history.voters(n, at);
    if !voters.is_empty() && !voters.concat().contains(&n) {
        text.push_str(&format!("; {}, without itself", describe_voters(&voters)));
    }

    if state.vote != NO_NODE && state.leader == NO_NODE {
        text.push_str(&format!("; it has voted for n{} in this term", state.vote));
    }

    let own = history.actions.iter().rev().filter(|action| action.node == n && action.at <= at);
    let mut own = own.take_while(|action| action.kind != Kind::Restart);
    let request = own.find(|action| match action.kind {
        Kind::Request => matches!(action.topic, Topic::Election | Topic::Lifecycle),
        Kind::Input => voters.is_empty() && action.topic == Topic::Membership,
        _ => false,
    });
    if let Some(request) = request {
        text.push_str(&format!("; at {} it {}", words::instant(request.at), request.text));
    }
    text
}

/// Returns a clause on when node `n` has last received an append from `leader`, as of `at`.
pub(super) fn last_contact(history: &History<'_>, leader: u64, n: u64, at: Ns) -> String {
    let mut arrived = history.traffic.link(leader, n).arrived.iter();
    let Some(last) =
        arrived.rfind(|arrival| arrival.at <= at && arrival.is(&["append", "heartbeat"]))
    else {
        return String::new();
    };

    let silence = at - last.at;
    if silence < history.election_ns {
        return format!(", with a recent heartbeat or append of n{leader}");
    }
    format!(", {} after the last heartbeat or append of n{leader}", words::time(silence))
}

/// Returns the unusual parts of the state of node `n` at the time `at`, in parentheses.
pub(super) fn circumstances(history: &History<'_>, n: u64, at: Ns) -> String {
    const FIELDS: &[Field] = &[
        Field::Membership,
        Field::Configuration,
        Field::Lifecycle,
        Field::Eligibility,
        Field::Stall,
        Field::StateMachine,
        Field::Timer,
        Field::Transfer,
    ];

    let conditions = history.timeline.conditions(at);
    let obstacles = [Obstacle::Paused(n), Obstacle::DiskHangs(n), Obstacle::MachineHangs(n)];
    let obstacles = obstacles.into_iter().filter(|obstacle| conditions.has(*obstacle));
    let mut parts: Vec<String> = obstacles.map(words::obstacle).collect();

    for &field in FIELDS {
        if !matches!(history.meaning(n, field, at), Meaning::Usual | Meaning::Voter) {
            parts.push(format!("{field}: {}", history.field(n, field, at)));
        }
    }
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join("; ")) }
}
