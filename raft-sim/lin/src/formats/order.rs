//! Compares the order of the lines in a file with the order of their timestamps.
//!
//! The order of the lines defines real time if all clients wrote under one lock while they ran.
//! Timestamps may then decrease a little, because a thread reads the clock before it takes the
//! lock. If lines were buffered or joined afterwards, only the timestamps define real time. A file
//! does not show which of the two happened, so it is checked in both orders.

use std::collections::BTreeMap;

use super::events::{Event, Kind};

/// The order in which the events of a file are taken to have happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Lines,
    /// The order of the timestamps, in which each client's own events keep their order.
    Times,
}

/// Returns the line of the first event whose timestamp is less than an earlier one.
pub(super) fn first_decrease(events: &[Event]) -> Option<usize> {
    let mut latest = 0;
    for event in events {
        let Some(time) = event.time else { continue };
        if time < latest {
            return Some(event.line);
        }
        latest = time;
    }
    None
}

/// Sorts `events` by time. Returns the line of the earliest tie, which is a time at which several
/// clients complete an operation and invoke their next one. No sequence of those events keeps the
/// order of each client and lets all operations of different clients overlap.
pub(super) fn sort(events: &mut Vec<Event>) -> Option<usize> {
    let times = times_of(events);
    let mut successions = successions(events, &times);
    successions.sort_by_key(|succession| times[succession.invocation]);
    let first_tie = successions.array_windows().find_map(|[first, second]| {
        let [first, second] = [first.invocation, second.invocation];
        let is_tie = times[first] == times[second] && events[first].client != events[second].client;
        is_tie.then_some(events[first].line)
    });

    let mut phases: Vec<Phase> = events.iter().map(|event| Phase::of(event.kind)).collect();
    for Succession { completion, invocation } in successions {
        phases[completion] = Phase::Succession;
        phases[invocation] = Phase::Succession;
    }

    let mut keyed: Vec<_> = times.into_iter().zip(phases).zip(events.drain(..)).collect();
    keyed.sort_by_key(|(key, _)| *key);
    events.extend(keyed.into_iter().map(|(_, event)| event));
    first_tie
}

/// The order among events with the same time, which lets their operations overlap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Invocation,
    Succession,
    Completion,
}

impl Phase {
    const fn of(kind: Kind) -> Self {
        match kind {
            Kind::Invoke => Self::Invocation,
            Kind::Ok | Kind::Fail | Kind::Info => Self::Completion,
        }
    }
}

/// The positions of a client's completion and of its next invocation, which have the same time.
struct Succession {
    completion: usize,
    invocation: usize,
}

/// Returns the time of each event, raised to that of its client's previous event. A client's first
/// event without a timestamp gets the time of the previous line.
fn times_of(events: &[Event]) -> Vec<u64> {
    let mut latest_by_client = BTreeMap::new();
    let mut now = 0;
    let mut times = Vec::with_capacity(events.len());

    for event in events {
        let previous = latest_by_client.get(&event.client).copied();
        now = event.time.max(previous).unwrap_or(now);
        latest_by_client.insert(event.client, now);
        times.push(now);
    }
    times
}

fn successions(events: &[Event], times: &[u64]) -> Vec<Succession> {
    let mut latest_by_client = BTreeMap::new();
    let mut found = Vec::new();

    for (position, event) in events.iter().enumerate() {
        let Some(previous) = latest_by_client.insert(event.client, position) else { continue };
        if event.kind == Kind::Invoke && times[previous] == times[position] {
            found.push(Succession { completion: previous, invocation: position });
        }
    }
    found
}
