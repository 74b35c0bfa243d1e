//! Shrinking passes that remove faults, client operations and listed message or disk outcomes.

use core::{mem::discriminant, ops::Range};
use std::collections::BTreeMap;

use super::{Grain, Search};
use crate::{
    error::CliError,
    schedule::{Exception, Schedule},
};

/// The number of random candidates for each item of a schedule.
const RANDOM_TRIES_PER_ITEM: usize = 8;
const RANDOM_TRIES_MAX: usize = 64;

/// Removes the faults that would start after the failure.
pub(super) fn unreached(search: &mut Search<'_>) -> Result<(), CliError> {
    let ended = search.run.as_ref().map_or(u64::MAX, |run| run.ended_ns);
    search.try_candidates(1, &|best, _| {
        let mut smaller = best.clone();
        smaller.faults.retain(|timed| !timed.fault.is_timed() || timed.at_ns <= ended);
        Some(smaller)
    })?;
    Ok(())
}

pub(super) fn faults(search: &mut Search<'_>, grain: Grain) -> Result<(), CliError> {
    search.remove_blocks(grain, &|schedule| schedule.faults.len(), &|best, part| {
        let mut smaller = best.clone();
        smaller.faults.drain(part);
        smaller
    })
}

pub(super) fn operations(search: &mut Search<'_>, grain: Grain) -> Result<(), CliError> {
    search.remove_blocks(grain, &|schedule| schedule.ops.len(), &without_operations)
}

/// Removes the operations in `part`. Their think time is added to the client's next operation, so
/// that it starts at about the same time.
fn without_operations(best: &Schedule, part: Range<usize>) -> Schedule {
    let mut smaller = best.clone();
    let removed: Vec<_> = smaller.ops.drain(part).collect();
    for op in removed {
        let later = smaller
            .ops
            .iter_mut()
            .filter(|later| later.client == op.client && later.number > op.number)
            .min_by_key(|later| later.number);
        if let Some(later) = later {
            later.think_ns = later.think_ns.saturating_add(op.think_ns);
        }
    }
    smaller
}

/// The position of an operation among those of its client.
pub(super) struct Rank {
    /// The number of operations that the client runs earlier.
    pub(super) earlier: u64,
    /// The number of operations that the client runs in total.
    pub(super) total: u64,
}

/// Returns the rank of each operation of `schedule`.
pub(super) fn ranks(schedule: &Schedule) -> Vec<Rank> {
    let mut numbers: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    schedule.ops.iter().for_each(|op| numbers.entry(op.client).or_default().push(op.number));
    numbers.values_mut().for_each(|numbers| numbers.sort_unstable());

    let rank = |all: &[u32], number| Rank {
        earlier: all.partition_point(|other| *other < number) as u64,
        total: all.len() as u64,
    };
    schedule.ops.iter().map(|op| rank(&numbers[&op.client], op.number)).collect()
}

/// Keeps only the first 0, 1, 2, 4 and so on operations of each client, and one late operation.
pub(super) fn later_operations(search: &mut Search<'_>) -> Result<(), CliError> {
    let ranks = ranks(&search.best);
    let counts = 1 + ranks.iter().map(|rank| rank.total.ilog2() as usize + 1).max().unwrap_or(0);
    search.try_candidates(counts, &|best, at| {
        let mut smaller = best.clone();
        let mut kept = ranks.iter().map(|rank| rank.earlier < (1 << at) / 2);
        let removed: Vec<_> = smaller.ops.extract_if(.., |_| kept.next() == Some(false)).collect();

        // Faults are healed as soon as all clients have finished, so let one client wait.
        // That keeps one operation, so the candidate is smaller only if two were removed.
        let [_, .., last] = &removed[..] else { return None };
        smaller.ops.push(crate::schedule::ClientOp { think_ns: best.heal_at_ns, ..last.clone() });
        Some(smaller)
    })?;
    Ok(())
}

/// Removes all faults of one kind at a time, and likewise the listed outcomes.
pub(super) fn kinds(search: &mut Search<'_>) -> Result<(), CliError> {
    const KINDS: [fn(&Exception) -> bool; 5] = [
        |exception| matches!(exception, Exception::Disk { .. }),
        |exception| matches!(exception, Exception::PowerLoss { .. }),
        |exception| matches!(exception, Exception::Message { copies_ns, .. } if !copies_ns.is_empty()),
        |exception| matches!(exception, Exception::Message { delay_ns: Some(_), .. }),
        |exception| matches!(exception, Exception::Message { lost: true, .. }),
    ];

    let mut kinds = Vec::new();
    for kind in search.best.faults.iter().map(|timed| discriminant(&timed.fault)) {
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    search.try_each(kinds.len(), &|best, at| {
        let mut smaller = best.clone();
        smaller.faults.retain(|timed| discriminant(&timed.fault) != kinds[at]);
        Some(smaller)
    })?;

    // A run that panicked could not list its outcomes and still samples them, so try without
    // sampling.
    search.try_candidates(1, &|best, _| Some(Schedule { drawn: false, ..best.clone() }))?;

    search.try_each(KINDS.len(), &|best, at| {
        let mut smaller = best.clone();
        smaller.exceptions.retain(|exception| !KINDS[at](exception));
        Some(smaller)
    })
}

pub(super) fn exceptions(search: &mut Search<'_>, grain: Grain) -> Result<(), CliError> {
    search.remove_blocks(grain, &|schedule| schedule.exceptions.len(), &|best, part| {
        let mut smaller = best.clone();
        smaller.exceptions.drain(part);
        smaller
    })
}

/// Removes random items and changes the run key. Many items are needed only because they shift the
/// timing, and another key can produce the right timing without them.
pub(super) fn at_random(search: &mut Search<'_>) -> Result<(), CliError> {
    let items = |schedule: &Schedule| {
        schedule.faults.len() + schedule.ops.len() + schedule.exceptions.len()
    };
    loop {
        let rng_for = search.rngs();
        let removable = items(&search.best).saturating_sub(2);
        let tries = (RANDOM_TRIES_PER_ITEM * removable).min(RANDOM_TRIES_MAX);
        let found = search.try_candidates(tries, &|best, at| {
            let mut smaller = best.clone();
            let mut rng = rng_for(at);
            smaller.key.k0 = rng.word();

            // Remove a half or a quarter of one of the three lists.
            let one_in = 2 << rng.below(2);
            match rng.below(3) {
                0 => smaller.faults.retain(|_| rng.below(one_in) > 0),
                1 => smaller.exceptions.retain(|_| rng.below(one_in) > 0),
                _ => {
                    let count = best.ops.len().div_ceil(one_in);
                    let first = rng.below(best.ops.len() - count + 1);
                    smaller.ops = without_operations(best, first..first + count).ops;
                }
            }
            (items(&smaller) < items(best)).then_some(smaller)
        })?;
        if found.is_none() {
            return Ok(());
        }
    }
}
