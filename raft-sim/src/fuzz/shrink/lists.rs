//! Shrinking passes that remove faults, client operations and listed message or disk outcomes.

use core::ops::Range;

use super::Search;
use crate::{
    error::CliError,
    schedule::{Exception, Schedule},
};

pub(super) fn faults(search: &mut Search<'_>) -> Result<(), CliError> {
    search.remove_chunks(|schedule| schedule.faults.len(), &without_faults)
}

fn without_faults(best: &Schedule, part: Range<usize>) -> Schedule {
    let mut smaller = best.clone();
    smaller.faults.drain(part);
    smaller
}

pub(super) fn operations(search: &mut Search<'_>) -> Result<(), CliError> {
    search.remove_chunks(|schedule| schedule.ops.len(), &without_operations)
}

/// Removes the operations in `part`. Their think time is added to the client's next operation, so
/// that it starts at about the same time.
fn without_operations(best: &Schedule, part: Range<usize>) -> Schedule {
    let mut smaller = best.clone();
    let gone: Vec<_> = smaller.ops.drain(part).collect();
    for op in gone {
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

/// Removes listed outcomes, first all of one kind at a time and then in ranges.
pub(super) fn exceptions(search: &mut Search<'_>) -> Result<(), CliError> {
    const KINDS: [fn(&Exception) -> bool; 5] = [
        |exception| matches!(exception, Exception::Disk { .. }),
        |exception| matches!(exception, Exception::PowerLoss { .. }),
        |exception| matches!(exception, Exception::Message { copies_ns, .. } if !copies_ns.is_empty()),
        |exception| matches!(exception, Exception::Message { delay_ns: Some(_), .. }),
        |exception| matches!(exception, Exception::Message { lost: true, .. }),
    ];
    // A run that panicked could not list its outcomes and still samples them, so try without
    // sampling.
    search.try_candidates(1, &|best, _| Some(Schedule { drawn: false, ..best.clone() }))?;
    let mut next = 0;
    while let Some(at) = search.try_candidates(KINDS.len() - next, &|best, at| {
        let mut smaller = best.clone();
        smaller.exceptions.retain(|exception| !KINDS[next + at](exception));
        Some(smaller)
    })? {
        next += at + 1;
    }
    search.remove_chunks(|schedule| schedule.exceptions.len(), &without_exceptions)
}

fn without_exceptions(best: &Schedule, part: Range<usize>) -> Schedule {
    let mut smaller = best.clone();
    smaller.exceptions.drain(part);
    smaller
}
