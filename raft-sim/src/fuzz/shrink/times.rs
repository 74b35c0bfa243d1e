//! The shrinking pass that shortens fault durations, intervals between faults, delays and think
//! times.

use super::{Search, shorter};
use crate::{
    error::CliError,
    schedule::{Exception, Fault, Schedule},
    units::Ns,
};

/// Halves ranges of durations for as long as the failure persists, down to single durations.
pub(super) fn shorten(search: &mut Search<'_>) -> Result<(), CliError> {
    let mut size = count(&search.best);
    while size > 0 && search.ended.is_none() {
        let mut from = 0;
        while from < count(&search.best) {
            let parts = (count(&search.best) - from).div_ceil(size);
            let halved = search.try_candidates(parts, &|best, at| {
                let part = from + at * size..from + (at + 1) * size;
                let mut smaller = best.clone();
                let mut place = 0;
                each(&mut smaller, &mut |time| {
                    if part.contains(&place) {
                        *time = shorter(*time);
                    }
                    place += 1;
                });
                Some(smaller)
            })?;
            // Retry the same range, because it may be possible to halve it again.
            match halved {
                Some(at) => from += at * size,
                None => break,
            }
        }
        size /= 2;
    }
    Ok(())
}

fn count(schedule: &Schedule) -> usize {
    let mut count = 0;
    each(&mut schedule.clone(), &mut |_| count += 1);
    count
}

/// Visits every duration in the schedule. A fault's start is visited as the interval since the
/// previous fault, so shortening it moves all later faults and preserves their order.
fn each(schedule: &mut Schedule, visit: &mut dyn FnMut(&mut Ns)) {
    visit(&mut schedule.heal_at_ns);
    schedule.faults.sort_by_key(|timed| timed.at_ns);
    let (mut before, mut now) = (0, 0);
    for timed in &mut schedule.faults {
        let mut gap = timed.at_ns - before;
        before = timed.at_ns;
        visit(&mut gap);
        now += gap;
        timed.at_ns = now;
        match &mut timed.fault {
            Fault::Cut { for_ns, .. }
            | Fault::Clog { for_ns, .. }
            | Fault::Pause { for_ns, .. }
            | Fault::AtMoment { for_ns, .. }
            | Fault::Incident { for_ns, .. }
            | Fault::Hang { for_ns, .. } => visit(for_ns),
            Fault::Kill { down_ns, again_after_ns, .. } => {
                visit(down_ns);
                visit(again_after_ns);
            }
            Fault::PowerLoss { down_ns, .. } => down_ns.iter_mut().for_each(&mut *visit),
            Fault::Relevel { down_ns, .. } => visit(down_ns),
            Fault::LoseMajority { plan_after_ns, back_after_ns, .. } => {
                visit(plan_after_ns);
                visit(back_after_ns);
            }
            _ => {}
        }
    }
    schedule.ops.iter_mut().for_each(|op| visit(&mut op.think_ns));
    for exception in &mut schedule.exceptions {
        match exception {
            Exception::Message { delay_ns, copies_ns, .. } => {
                delay_ns.iter_mut().chain(copies_ns).for_each(&mut *visit);
            }
            Exception::Disk { latency_ns, .. } => visit(latency_ns),
            Exception::PowerLoss { .. } | Exception::Redraw { .. } | Exception::Unknown(_) => {}
        }
    }
}
