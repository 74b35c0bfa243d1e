//! Shrinking passes for a schedule that lists its timeouts, deliveries, writes and requests as
//! explicit steps.
//!
//! Removing one step also removes the later steps that depended on it, because the search drops the
//! steps that have no effect.

use core::ops::Range;
use std::collections::BTreeSet;

use super::{Grain, Search, search::Rng};
use crate::{
    error::CliError,
    process::MessageKind,
    schedule::{Exception, Fault, Schedule},
};

/// The maximum number of random candidates that are tried without a success.
const RANDOM_TRIES_MAX: usize = 4_000;

/// Returns `best` without the exceptions for which `is_gone` is true, and without the operations
/// that no step starts. `is_gone` also receives the position. `Exception::Manual` always stays.
fn without(best: &Schedule, is_gone: impl Fn(usize, &Exception) -> bool) -> Schedule {
    let mut smaller = best.clone();
    let steps = smaller.exceptions.into_iter().enumerate();
    let kept = steps.filter(|(at, step)| *step == Exception::Manual {} || !is_gone(*at, step));
    smaller.exceptions = kept.map(|(_, step)| step).collect();

    let started = |step: &Exception| match *step {
        Exception::Request { client, number, .. } => Some((client, number)),
        _ => None,
    };
    let started: BTreeSet<_> = smaller.exceptions.iter().filter_map(started).collect();
    smaller.ops.retain(|op| started.contains(&(op.client, op.number)));
    smaller
}

/// Removes the faults whose effect the steps already describe: first partitions and clogs, and then
/// pauses too.
pub(super) fn remove_network_faults(search: &mut Search<'_>) -> Result<(), CliError> {
    let keeps_pauses = [true, false];
    search.try_each(keeps_pauses.len(), &|best, attempt| {
        let mut smaller = without(best, |_, _| false);
        smaller.faults.retain(|timed| match timed.fault {
            Fault::Cut { .. } | Fault::Clog { .. } => false,
            Fault::Pause { .. } => keeps_pauses[attempt],
            _ => true,
        });
        Some(smaller)
    })
}

fn is_request(step: &Exception) -> bool {
    matches!(step, Exception::Request { .. })
}

fn is_heartbeat(step: &Exception) -> bool {
    matches!(step, Exception::Tick { .. })
        || matches!(step, Exception::Deliver { message, .. } if *message == MessageKind::HEARTBEAT.0)
}

fn involves(step: &Exception, target: u64) -> bool {
    match *step {
        Exception::Deliver { from, to, .. } => from == target || to == target,
        Exception::Timeout { node, .. }
        | Exception::Tick { node, .. }
        | Exception::Write { node, .. }
        | Exception::Request { node, .. } => node == target,
        _ => false,
    }
}

/// The kinds of steps that are usually not needed.
const KINDS: [fn(&Exception) -> bool; 5] = [
    is_request,
    is_heartbeat,
    |step| matches!(step, Exception::Write { .. }),
    |step| matches!(step, Exception::Deliver { again: true, .. }),
    |step| step.step_time().is_none(),
];

/// Removes all steps of one node at a time, and large blocks of the steps of one kind.
pub(super) fn remove_groups(search: &mut Search<'_>) -> Result<(), CliError> {
    search.try_each(search.best.plan.nodes() as usize, &|best, at| {
        Some(without(best, |_, step| involves(step, at as u64 + 1)))
    })?;
    KINDS.into_iter().try_for_each(|is_of_kind| remove_blocks_of(search, Grain::Coarse, is_of_kind))
}

pub(super) fn remove_blocks(search: &mut Search<'_>, grain: Grain) -> Result<(), CliError> {
    if !matches!(grain, Grain::Coarse) {
        remove_blocks_of(search, grain, is_request)?;
    }
    remove_blocks_of(search, grain, |_| true)
}

fn remove_blocks_of(
    search: &mut Search<'_>,
    grain: Grain,
    is_of_kind: fn(&Exception) -> bool,
) -> Result<(), CliError> {
    let len = |best: &Schedule| best.exceptions.iter().filter(|step| is_of_kind(step)).count();
    search.remove_blocks(grain, &len, &|best, part| {
        let positions = positions_of(best, is_of_kind);
        without(best, |at, _| positions.binary_search(&at).is_ok_and(|rank| part.contains(&rank)))
    })
}

fn positions_of(schedule: &Schedule, is_of_kind: fn(&Exception) -> bool) -> Vec<usize> {
    let steps = schedule.exceptions.iter().enumerate();
    steps.filter(|(_, step)| is_of_kind(step)).map(|(at, _)| at).collect()
}

/// Returns the positions of the election timeouts.
fn timeouts(schedule: &Schedule) -> Vec<usize> {
    positions_of(schedule, |step| matches!(step, Exception::Timeout { .. }))
}

/// Removes everything between two election timeouts, so that a later election follows an earlier
/// one directly. This also removes the start of the run.
///
/// A window of `width` elections slides over the run, a quarter of its width at a time. It then
/// narrows by a quarter, so that the largest removals are tried first.
pub(super) fn remove_elections(search: &mut Search<'_>) -> Result<(), CliError> {
    let mut width = timeouts(&search.best).len().saturating_sub(1);
    while width > 0 {
        let stride = width.div_ceil(4);
        let mut first = 0;
        loop {
            let starts = timeouts(&search.best);
            let count = starts.len().saturating_sub(first + width).div_ceil(stride);
            let part = |at: usize| starts[first + at * stride]..starts[first + at * stride + width];
            match search.try_candidates(count, &|best, at| Some(without_part(best, part(at))))? {
                Some(at) => first += at * stride,
                None => break,
            }
        }
        width = width * 3 / 4;
    }
    Ok(())
}

fn without_part(best: &Schedule, part: Range<usize>) -> Schedule {
    without(best, |at, _| part.contains(&at))
}

/// Tries random combinations of changes, because some steps can only be removed together.
pub(super) fn remove_at_random(search: &mut Search<'_>) -> Result<(), CliError> {
    loop {
        let rng_for = search.rngs();
        let steps = search.best.exceptions.len();
        let events = search.run.as_ref().map_or(0, |run| run.events);
        let changed = |best: &Schedule, at| {
            let mut rng = rng_for(at);
            let mut smaller = without_random_block(best, &mut rng);
            for _ in 0..rng.below(3) {
                smaller = if rng.below(2) == 0 {
                    without_random_block(&smaller, &mut rng)
                } else {
                    repair(smaller, &mut rng)
                };
            }
            (smaller.exceptions.len() < steps).then_some(smaller)
        };

        let tries = (steps * steps / 2).min(RANDOM_TRIES_MAX);
        if search.try_within(events, tries, &changed)?.is_none() {
            return Ok(());
        }
    }
}

/// Removes a random block of up to three elections or up to 32 steps. In half of the cases, only the
/// steps of one node are removed from that block.
fn without_random_block(best: &Schedule, rng: &mut Rng) -> Schedule {
    let len = best.exceptions.len();
    let starts = timeouts(best);
    let part = if starts.len() > 1 && rng.below(2) == 0 {
        let first = rng.below(starts.len() - 1);
        starts[first]..starts[(first + 1 + rng.below(3)).min(starts.len() - 1)]
    } else {
        let first = rng.below(len);
        let longest = 1 << rng.below(6);
        first..first + 1 + rng.below(longest)
    };

    let nodes = best.plan.nodes() as usize;
    let choice = rng.below(2 * nodes);
    let only_node = (choice < nodes).then_some(choice as u64 + 1);
    without(best, |at, step| {
        part.contains(&at) && only_node.is_none_or(|node| involves(step, node))
    })
}

/// Makes a change that can compensate for a removal: a node that has missed a term times out twice,
/// or a delivery selects the newest message.
fn repair(mut schedule: Schedule, rng: &mut Rng) -> Schedule {
    let starts = timeouts(&schedule);
    if !starts.is_empty() && rng.below(2) == 0 {
        let at = starts[rng.below(starts.len())];
        schedule.exceptions.insert(at, schedule.exceptions[at].clone());
    } else {
        let first = rng.below(schedule.exceptions.len());
        for step in schedule.exceptions.iter_mut().skip(first).take(1 + rng.below(8)) {
            if let Exception::Deliver { sent_ns, at_ns, .. } = step {
                *sent_ns = *at_ns;
            }
        }
    }
    schedule
}
