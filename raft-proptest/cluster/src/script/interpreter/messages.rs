//! The commands that deliver, drop and rearrange messages.

use std::collections::{BTreeMap, BTreeSet};

use super::{Halt, Losses, PlayResult, QueuedMessage, Runner};
use crate::script::{pattern::Pattern, step::Handling};

/// The largest number of messages in flight that `duplicate` may produce.
const FLIGHTS_MAX: usize = 100_000;
/// The largest number of messages that an error message lists.
const LISTED_MAX: usize = 12;

fn is_among(message: &impl QueuedMessage, nodes: &[u64]) -> bool {
    let (from, to) = message.ends();
    nodes.contains(&from) && nodes.contains(&to)
}

fn line(message: &impl QueuedMessage) -> String {
    let (from, to) = message.ends();
    let held = if message.is_held() { " (held)" } else { "" };
    format!("n{from}->n{to} {}{held}", message.describe())
}

pub(super) fn print<R: Runner>(runner: &mut R) {
    let lines: Vec<String> = runner.flights().iter().map(line).collect();
    runner.print(if lines.is_empty() { vec![R::NO_MESSAGES.to_owned()] } else { lines });
}

/// Applies `handling` to the messages in flight that `pattern` selects.
pub(super) fn handle(
    runner: &mut impl Runner,
    handling: Handling,
    pattern: &Pattern,
) -> PlayResult {
    let flights = runner.flights_mut();
    let held = handling == Handling::Release;
    let queue = flights.iter().map(|message| {
        let (from, to) = message.ends();
        message.is_held() == held && pattern.matches(from, to, message.kind())
    });
    let found = pattern.select(queue).map_err(|why| no_match(flights, &why))?;
    let selected: Vec<_> = found.iter().map(|at| flights[*at].clone()).collect();

    match handling {
        Handling::Hold | Handling::Release => {
            for at in found {
                flights[at].set_held(!held);
            }
        }
        Handling::Reorder => {
            for (at, message) in found.into_iter().rev().zip(selected) {
                flights[at] = message;
            }
        }
        Handling::Duplicate if flights.len() + selected.len() > FLIGHTS_MAX => {
            let why = format!("more than {FLIGHTS_MAX} messages would be in flight");
            return Err(Halt::from(why));
        }
        Handling::Duplicate => flights.extend(selected.iter().map(QueuedMessage::duplicate)),
        Handling::Drop | Handling::Deliver => {
            for at in found.into_iter().collect::<BTreeSet<_>>().into_iter().rev() {
                flights.remove(at);
            }
            if handling == Handling::Deliver {
                return selected.into_iter().try_for_each(|message| runner.deliver(message));
            }
        }
    }
    Ok(())
}

/// Adds the messages in flight to the reason why a pattern selects none of them.
fn no_match(flights: &[impl QueuedMessage], why: &str) -> Halt {
    let mut listed: Vec<_> = flights.iter().take(LISTED_MAX).map(line).collect();
    match flights.len() {
        0 => listed.push("nothing".to_owned()),
        all if all > LISTED_MAX => listed.push(format!("and {} more", all - LISTED_MAX)),
        _ => {}
    }
    Halt::NoMatch(format!("{why}; in flight: {}", listed.join(", ")))
}

pub(super) fn isolate(runner: &mut impl Runner, nodes: &[u64]) {
    let crosses = |(from, to): &(u64, u64)| nodes.contains(from) != nodes.contains(to);
    runner.flights_mut().retain(|message| message.is_held() || !crosses(&message.ends()));

    let all = runner.ids();
    let links = all.iter().flat_map(|from| all.iter().map(|to| (*from, *to)));
    runner.cut(&links.filter(crosses).collect::<Vec<_>>());
}

/// Drops the messages that are neither held nor among `nodes`. Returns whether a message remains
/// that is not held.
pub(super) fn keep_among(runner: &mut impl Runner, nodes: &[u64]) -> bool {
    let flights = runner.flights_mut();
    flights.retain(|message| message.is_held() || is_among(message, nodes));
    flights.iter().any(|message| !message.is_held())
}

/// Returns when the next message among `nodes` can arrive, and its position.
pub(super) fn next_message(runner: &impl Runner, nodes: &[u64]) -> Option<(u64, usize)> {
    let flights = runner.flights().iter().zip(0..);
    let mut deliverable =
        flights.filter(|(message, _)| !message.is_held() && is_among(*message, nodes));
    if runner.is_timed() {
        return deliverable.map(|(message, at)| (message.due(), at)).min();
    }
    deliverable.next().map(|(_, at)| (0, at))
}

/// Completes writes and delivers messages and snapshots among `nodes` until none is due. Held
/// messages stay in flight.
pub fn stabilize<R: Runner>(runner: &mut R, nodes: &[u64], is_lost: Losses<'_, R>) -> PlayResult {
    let now = runner.now();
    let rounds = runner.limits().rounds;
    let mut rejections = BTreeMap::new();

    for _ in 0..rounds {
        let due_write = |id: &u64| {
            let (due, write) = runner.next_write(*id)?;
            (due <= now).then_some((*id, write))
        };

        if runner.next_event_at().is_some_and(|at| at <= now) {
            runner.handle_next_event()?;
        } else if let Some((id, write)) = nodes.iter().find_map(due_write) {
            runner.complete_write(id, write)?;
        } else if let Some((_, at)) = next_message(runner, nodes).filter(|(due, _)| *due <= now) {
            let message = runner.flights_mut().remove(at);
            if !is_lost(runner, &message) && !count_rejection(runner, &message, &mut rejections) {
                runner.deliver(message)?;
            }
        } else if !runner.ship_among(nodes)? {
            return Ok(());
        }
    }
    Err(Halt::from(format!("the nodes are still busy after {rounds} writes and messages")))
}

/// Counts `message` if it rejects an append, and returns whether it is one too many on its link.
fn count_rejection<R: Runner>(
    runner: &R,
    message: &R::Message,
    rejections: &mut BTreeMap<(u64, u64), u64>,
) -> bool {
    let Some(max) = runner.rejections_max(message) else { return false };
    let count = rejections.entry(message.ends()).or_default();
    *count += 1;
    *count > max
}
