//! Finds the periods in which no write could commit.
//!
//! A write could commit if a leader is connected to a quorum of working voters and has committed
//! all entries of its term. Idleness alone is therefore no outage, and an outage needs no request.

use std::collections::BTreeSet;

use super::{Period, blackouts::Blackouts};
use crate::{
    explain::evidence::{Field, Meaning, Obstacle},
    story::{cluster::Role, flaws::is_majority, history::History, obstacles::Conditions},
    units::Ns,
};

/// The number of election timeouts that the first election may take without counting as an outage.
const START_TIMEOUTS: u64 = 4;
/// The number of election timeouts that a commit may take while its leader has a quorum.
const COMMIT_TIMEOUTS: u64 = 2;

/// How well the cluster can serve writes, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Service {
    /// No leader accepts writes and reaches a quorum.
    Unavailable,
    /// A leader reaches a quorum, but has uncommitted entries of its term.
    Committing,
    Ready,
}

/// Returns the outages in order. Every commit ends an outage.
pub(super) fn outages(history: &History<'_>) -> Vec<Period> {
    let blackouts = Blackouts::of(history);
    let times = times_of_changes(history, &blackouts);
    let end = history.timeline.end;
    let mut outages = Vec::new();
    let mut began: Option<Ns> = None;
    let mut worst = Service::Ready;

    for &at in &times {
        let service = service_at(history, &blackouts, at);
        let is_over = service == Service::Ready || history.commits.binary_search(&at).is_ok();

        if (is_over || at == end)
            && let Some(from) = began
        {
            let is_first_election = is_over && times.first() == Some(&from);
            let shortest = if is_first_election {
                history.timeouts(START_TIMEOUTS)
            } else if worst == Service::Unavailable {
                history.election_ns / 2
            } else {
                history.timeouts(COMMIT_TIMEOUTS)
            };
            if at - from >= shortest {
                outages.push(Period { from, until: at, is_over });
            }
            began = None;
            worst = Service::Ready;
        }

        if service != Service::Ready {
            began.get_or_insert(at);
            worst = worst.min(service);
        }
    }
    outages
}

/// Returns the times at which a node or a link changes, from the first start of a node on.
fn times_of_changes(history: &History<'_>, blackouts: &Blackouts) -> BTreeSet<Ns> {
    let states = history.nodes().flat_map(|n| history.states(n));
    let mut times: BTreeSet<Ns> = states.map(|state| state.at).collect();
    let Some(&start) = times.first() else { return times };

    times.extend(history.timeline.spans.iter().flat_map(|span| [span.from, span.until]));
    times.extend(blackouts.times());
    times.extend(&history.commits);
    for field in [Field::Lifecycle, Field::Membership, Field::Stall] {
        times
            .extend(history.nodes().flat_map(|n| history.values(n, field)).map(|change| change.at));
    }
    times.insert(history.timeline.end);
    times.retain(|at| (start..=history.timeline.end).contains(at));
    times
}

fn service_at(history: &History<'_>, blackouts: &Blackouts, at: Ns) -> Service {
    let conditions = history.timeline.conditions(at);
    let of_node = |n: u64| {
        let state = history.state(n, at);
        let accepts_writes = state.role == Role::Leader
            && history.meaning(n, Field::Stall, at) != Meaning::StorageFull;
        if !accepts_writes || !has_quorum(history, &conditions, blackouts, n, at) {
            Service::Unavailable
        } else if state.last_term == state.term && state.commit < state.last {
            Service::Committing
        } else {
            Service::Ready
        }
    };
    history.nodes().map(of_node).max().unwrap_or(Service::Unavailable)
}

/// Returns whether a quorum could persist and acknowledge an entry of `leader` at the time `at`.
pub(super) fn has_quorum(
    history: &History<'_>,
    conditions: &Conditions,
    blackouts: &Blackouts,
    leader: u64,
    at: Ns,
) -> bool {
    let term = history.state(leader, at).term;
    let can_acknowledge = |n: &u64| {
        conditions.runs(*n)
            && conditions.connects(leader, *n)
            && !blackouts.separate(leader, *n, at)
            && !conditions.has(Obstacle::DiskHangs(*n))
            && history.field(*n, Field::Lifecycle, at).is_empty()
            && history.meaning(*n, Field::Membership, at) != Meaning::Blank
            && history.state(*n, at).term <= term
    };

    // A recording may lack some of the voters, so a node without events counts as working.
    let voters = history.voters(leader, at);
    let working: Vec<u64> = voters.concat().into_iter().filter(can_acknowledge).collect();
    conditions.runs(leader) && is_majority(&voters, &working)
}

/// Splits `outage` wherever an obstacle begins or ends.
pub(super) fn phases(history: &History<'_>, outage: Period) -> Vec<Period> {
    let changes = history.timeline.spans.iter().flat_map(|span| [span.from, span.until]);
    let mut times: Vec<Ns> = changes.filter(|at| outage.contains(*at)).collect();
    times.extend([outage.from, outage.until]);
    times.sort_unstable();
    times.dedup();

    let phase = |&[from, until]: &[Ns; 2]| Period {
        from,
        until,
        is_over: outage.is_over || until < outage.until,
    };
    times.array_windows().map(phase).collect()
}
