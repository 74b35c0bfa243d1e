//! The shrinking pass that removes the start of a run, so that the failure happens earlier.

use super::{
    Search,
    lists::{self, Rank},
    search::Rng,
};
use crate::{error::CliError, schedule::Schedule, units::Ns};

/// The number of candidates for each length. The cluster is in another state when the remaining
/// faults start, so each candidate gambles on another run key.
const TRIES: usize = 16;
/// Shorter runs are not tried, because a cluster needs about this many events to start.
const EVENTS_MIN: u64 = 40;

/// Tries to keep only the end of the time before the failure or healing: at most a sixteenth of that
/// time, and then at most an eighth, a quarter and a half.
pub(super) fn remove(search: &mut Search<'_>) -> Result<(), CliError> {
    for share in [16, 8, 4, 2] {
        let Some(run) = &search.run else { break };
        let events = run.events / share * 3 / 2;
        let ended = run.ended_ns.min(search.best.heal_at_ns);
        if events < EVENTS_MIN {
            continue;
        }

        let rng_for = search.rngs();
        let make = |best: &Schedule, at| Some(last_part(best, ended, share, rng_for(at)));
        if search.try_within(events, TRIES, &make)?.is_some() {
            break;
        }
    }
    Ok(())
}

/// Returns `best` with only the timed faults from the end of a run that lasts until `ended`. The
/// length of that part is random, between half and all of `ended / share`.
fn last_part(best: &Schedule, ended: Ns, share: u64, mut rng: Rng) -> Schedule {
    let mut smaller = best.clone();
    smaller.key.k0 = rng.word();

    let sixteenths = 8 + rng.below(9) as u64;
    let start = ended - ended / share * sixteenths / 16;
    // Leave time for the first election.
    let lead = best.plan.knobs.election_ns.saturating_mul(1 + rng.below(3) as u64);
    let shift = start.saturating_sub(lead);
    smaller.faults.retain(|timed| !timed.fault.is_timed() || timed.at_ns >= start);
    smaller.faults.iter_mut().for_each(|timed| timed.at_ns = timed.at_ns.saturating_sub(shift));
    smaller.heal_at_ns = smaller.heal_at_ns.saturating_sub(shift);

    // Operations have no start times, and most are interchangeable, so half of the candidates keep
    // them all.
    if rng.below(2) == 0 {
        let is_in_last_part = |rank: &Rank| {
            let later = rank.total - rank.earlier - 1;
            later * share < rank.total
        };
        let ranks = lists::ranks(best);
        let mut kept = ranks.iter().map(is_in_last_part);
        smaller.ops.retain(|_| kept.next().unwrap_or(true));
    }
    smaller
}
