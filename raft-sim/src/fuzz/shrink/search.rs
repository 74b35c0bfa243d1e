//! The search that all shrinking passes share: it runs candidates, keeps the best and counts the
//! budget.

use core::ops::{ControlFlow, Range};

use super::{Ended, Keeper, Limits, Shrunk, Size};
use crate::{
    error::CliError,
    fuzz::pool,
    outcome::RunOutcome,
    random::{
        prf::{Prf, RunKey},
        sample,
    },
    schedule::{Exception, Schedule},
    units::Ns,
};

/// The failure that candidates must reproduce.
pub(crate) trait Target: Sync {
    /// Runs `schedule`.
    fn attempt(&self, schedule: &Schedule) -> Attempt;

    /// Runs `schedule`, and gives up unless it fails within about `events` events.
    fn attempt_within(&self, schedule: &Schedule, events: u64) -> Attempt {
        // A run heals its faults early after three quarters of its event limit, so a later failure
        // might not occur under the schedule's own limit.
        let limit = (events / 3 + 1).saturating_mul(4);
        if limit >= schedule.plan.events_max {
            return self.attempt(schedule);
        }

        let mut limited = schedule.clone();
        limited.plan.events_max = limit;
        let mut attempt = self.attempt(&limited);
        attempt.fails &= attempt.run.as_ref().is_none_or(|run| run.events < limit / 4 * 3);
        attempt
    }
}

impl<F: Fn(&Schedule) -> Attempt + Sync> Target for F {
    fn attempt(&self, schedule: &Schedule) -> Attempt {
        self(schedule)
    }
}

/// The result of running one candidate.
#[derive(Debug)]
pub(crate) struct Attempt {
    /// Whether the candidate reproduces the failure.
    pub(crate) fails: bool,
    /// The number of events that were simulated to find out.
    pub(crate) cost: u64,
    /// A description of the run, if the target can give one.
    pub(crate) run: Option<Run>,
}

impl Attempt {
    pub(crate) fn of(fails: bool, outcome: RunOutcome) -> Self {
        let RunOutcome { stats, materialised: listed, .. } = outcome;
        let run = Run { events: stats.events, ended_ns: stats.virtual_ns, listed };
        Self { fails, cost: stats.events, run: Some(run) }
    }
}

/// What the shrinker needs to know about a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Run {
    pub(super) events: u64,
    pub(super) ended_ns: Ns,
    /// The run's materialised schedule. A run that panics has none.
    pub(super) listed: Option<Schedule>,
}

/// A shrinking pass, which reduces one aspect of the schedule.
pub(super) type Pass = fn(&mut Search<'_>) -> Result<(), CliError>;
/// Builds the candidate with a given index from the best schedule.
type MakeCandidate<'a> = &'a (dyn Fn(&Schedule, usize) -> Option<Schedule> + Sync);

/// The size of the blocks that a pass removes from a list.
#[derive(Clone, Copy, Debug)]
pub(super) enum Grain {
    /// The whole list, halves and quarters.
    Coarse,
    /// An eighth to a 32nd of the list.
    Medium,
    /// Smaller blocks, down to single items.
    Fine,
}

impl Grain {
    /// Returns the block sizes for a list of `len` items, largest first.
    pub(super) fn sizes(self, len: usize) -> impl Iterator<Item = usize> {
        let halved = |size: &usize| (*size > 1).then(|| size.div_ceil(2));
        let all = core::iter::successors((len > 0).then_some(len), halved);
        let halvings = match self {
            Self::Coarse => 0..3,
            Self::Medium => 3..6,
            Self::Fine => 6..usize::MAX,
        };
        all.take(halvings.end).skip(halvings.start)
    }
}

/// Pseudorandom numbers for building one candidate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rng(u64);

impl Rng {
    pub(super) fn word(&mut self) -> u64 {
        self.0 = Prf::new(RunKey { k0: 0x7368_7269_6e6b, k1: 1 }).hash([self.0]);
        self.0
    }

    /// Returns a number below `n`, or 0 if `n` is 0.
    pub(super) fn below(&mut self, n: usize) -> usize {
        sample::below(self.word(), n.max(1) as u64) as usize
    }
}

/// The best schedule and its run from before [`Search::list_steps`].
struct Fallback {
    schedule: Schedule,
    run: Option<Run>,
}

pub(super) struct Search<'a> {
    /// The schedule that the passes reduce.
    pub(super) best: Schedule,
    /// The run of `best`, if the target describes its runs.
    pub(super) run: Option<Run>,
    /// A schedule without explicit steps and its run, for as long as `best` is no improvement on it.
    fallback: Option<Fallback>,
    target: &'a dyn Target,
    limits: Limits,
    keeper: &'a mut dyn Keeper,
    stats: Shrunk,
    /// The number of simulated events at which the current rounds end.
    until: u64,
    /// The number of successful reductions so far.
    reductions: u64,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        mut best: Schedule,
        target: &'a dyn Target,
        limits: Limits,
        keeper: &'a mut dyn Keeper,
    ) -> Self {
        let before = Size::of(&best);
        let Attempt { fails, cost, run } = target.attempt(&best);
        let mut run = if fails { run } else { None };
        prune(&mut best, &mut run);

        let after = Size::of(&best);
        let stats = Shrunk { before, after, replays: 1, events: cost, ended: Ended::Minimal };
        Self { best, run, fallback: None, target, limits, keeper, stats, until: 0, reductions: 0 }
    }

    pub(super) fn finish(self) -> (Schedule, Shrunk) {
        (self.best, self.stats)
    }

    /// Estimates the effort of reading the best schedule and its run.
    pub(super) fn weight(&self) -> u64 {
        weight(&self.best, self.run.as_ref())
    }

    fn is_over(&self) -> bool {
        self.stats.ended != Ended::Minimal || self.stats.events >= self.until
    }

    /// Repeats `passes` until none of them can reduce the schedule, or until `until` events have
    /// been simulated in total. Returns whether the passes were exhausted.
    pub(super) fn rounds(&mut self, passes: &[Pass], until: u64) -> Result<bool, CliError> {
        self.until = until;
        let mut last_run_at = vec![None; passes.len()];
        let mut next = 0;
        let mut weight = self.weight();
        while !self.is_over() {
            let mut order = (next..passes.len()).chain(0..next);
            let Some(at) = order.find(|at| last_run_at[*at] != Some(self.reductions)) else {
                return Ok(true);
            };

            // Record the count from before the pass, so that a pass that changed something runs
            // again.
            last_run_at[at] = Some(self.reductions);
            passes[at](self)?;
            next = at + 1;

            // After a large reduction, the cheap passes may succeed again.
            if self.weight() < weight / 3 * 2 {
                next = 0;
                weight = self.weight();
            }
        }
        Ok(false)
    }

    /// Replaces the best schedule by one that lists every step of its run. Returns whether that is
    /// possible and reproduces the failure.
    pub(super) fn list_steps(&mut self) -> bool {
        // The times of a schedule that starts with a script count from the end of the script.
        let has_script = self.best.has_script();
        if self.stats.ended != Ended::Minimal || self.run.is_none() || has_script {
            return false;
        }

        let mut recorded = self.best.clone();
        recorded.exceptions.push(Exception::Record);
        let listed = self.counted_attempt(&recorded).run.and_then(|run| run.listed);
        let Some(mut listed) = listed.filter(|listed| listed.is_manual() && listed.check().is_ok())
        else {
            return false;
        };

        let Attempt { fails, mut run, .. } = self.counted_attempt(&listed);
        if fails {
            prune(&mut listed, &mut run);
            self.fallback = Some(Fallback {
                schedule: core::mem::replace(&mut self.best, listed),
                run: core::mem::replace(&mut self.run, run),
            });
        }
        fails
    }

    fn counted_attempt(&mut self, schedule: &Schedule) -> Attempt {
        let attempt = self.target.attempt(schedule);
        self.stats.replays += 1;
        self.stats.events = self.stats.events.saturating_add(attempt.cost);
        attempt
    }

    /// Undoes [`Search::list_steps`] if the steps brought no improvement. Returns whether they stay.
    pub(super) fn return_to_smallest(&mut self) -> bool {
        let Some(Fallback { schedule, run }) = self.fallback.take() else { return true };
        self.best = schedule;
        self.run = run;
        false
    }

    /// Tries the candidates that `make` builds for indexes `0..count`, and adopts the first that
    /// reproduces the failure. Returns its index. Candidates that are `None`, unchanged or invalid
    /// are skipped.
    pub(super) fn try_candidates(
        &mut self,
        count: usize,
        make: MakeCandidate<'_>,
    ) -> Result<Option<usize>, CliError> {
        // With fewer faults a cluster gets more done, so a simpler run may have more events.
        let events = match &self.run {
            None => u64::MAX,
            Some(run) if self.best.is_manual() => run.events + 8,
            Some(run) => run.events + run.events / 4 + 100,
        };
        self.try_within(events, count, make)
    }

    /// Like [`Search::try_candidates`], but continues with the later indexes after a success.
    pub(super) fn try_each(
        &mut self,
        count: usize,
        make: MakeCandidate<'_>,
    ) -> Result<(), CliError> {
        let mut next = 0;
        while let Some(at) = self.try_candidates(count - next, &|best, at| make(best, next + at))? {
            next += at + 1;
        }
        Ok(())
    }

    /// Returns the random numbers for each index of a candidate. They differ after each replay.
    pub(super) fn rngs(&self) -> impl Fn(usize) -> Rng + Sync + use<> {
        let replays = self.stats.replays;
        move |at| Rng((replays << 32) | at as u64)
    }

    /// Like [`Search::try_candidates`], for candidates that must fail within about `events` events.
    pub(super) fn try_within(
        &mut self,
        events: u64,
        count: usize,
        make: MakeCandidate<'_>,
    ) -> Result<Option<usize>, CliError> {
        if self.is_over() {
            return Ok(None);
        }

        let best = &self.best;
        let target = self.target;
        let heaviest = self.weight();
        let work = |at: u64| {
            let mut candidate =
                make(best, at as usize).filter(|c| c != best && c.check().is_ok())?;
            let mut attempt = target.attempt_within(&candidate, events);
            if attempt.fails {
                prune(&mut candidate, &mut attempt.run);
                // Some candidates add steps, so the search ends only if the weight never grows.
                let grew = weight(&candidate, attempt.run.as_ref()) > heaviest;
                attempt.fails = !(grew && best.is_manual()) && candidate != *best;
            }
            Some((candidate, attempt))
        };

        let keeper = &mut *self.keeper;
        let stats = &mut self.stats;
        let limit = self.limits.events;
        let until = self.until;
        let mut found = None;
        let mut take = |at: u64, result: Option<(Schedule, Attempt)>| {
            let Some((candidate, attempt)) = result else { return ControlFlow::Continue(()) };
            stats.replays += 1;
            stats.events = stats.events.saturating_add(attempt.cost);
            if attempt.fails {
                found = Some((at as usize, candidate, attempt.run));
            }

            keeper.progress(stats);
            if keeper.stop() {
                stats.ended = Ended::Stopped;
            } else if stats.events >= limit {
                stats.ended = Ended::Budget;
            }

            if found.is_some() || stats.ended != Ended::Minimal || stats.events >= until {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };

        if self.limits.jobs > 1 && count > 1 {
            pool::in_order(self.limits.jobs, Some(count as u64), work, take);
        } else {
            let _: ControlFlow<()> = (0..count as u64).try_for_each(|at| take(at, work(at)));
        }

        let Some((at, candidate, run)) = found else { return Ok(None) };
        self.adopt(candidate, run)?;
        Ok(Some(at))
    }

    /// Makes `candidate` the best schedule, and saves it unless the fallback is at least as small.
    fn adopt(&mut self, candidate: Schedule, run: Option<Run>) -> Result<(), CliError> {
        self.best = candidate;
        self.run = run;
        self.reductions += 1;

        let new_weight = self.weight();
        if let Some(Fallback { schedule, run }) = &self.fallback
            && new_weight < weight(schedule, run.as_ref())
        {
            self.fallback = None;
        }
        if self.fallback.is_none() {
            self.stats.after = Size::of(&self.best);
            self.keeper.keep(&self.best)?;
        }
        Ok(())
    }

    /// Tries to remove blocks from a list. It works from the end, because later items are less
    /// likely to matter.
    pub(super) fn remove_blocks(
        &mut self,
        grain: Grain,
        len: &(dyn Fn(&Schedule) -> usize + Sync),
        without: &(dyn Fn(&Schedule, Range<usize>) -> Schedule + Sync),
    ) -> Result<(), CliError> {
        for size in grain.sizes(len(&self.best)) {
            let mut end = len(&self.best);
            while end > 0 {
                let part = |at: usize| {
                    let end = end - at * size;
                    end.saturating_sub(size)..end
                };
                let make = |best: &Schedule, at: usize| Some(without(best, part(at)));
                match self.try_candidates(end.div_ceil(size), &make)? {
                    Some(at) => end = part(at).start.min(len(&self.best)),
                    None => break,
                }
            }
        }
        Ok(())
    }
}

/// Removes the exceptions that had no effect on `run`, which leaves the run unchanged.
fn prune(schedule: &mut Schedule, run: &mut Option<Run>) {
    let Some(mut listed) = run.as_mut().and_then(|run| run.listed.take()) else { return };
    listed.exceptions.retain(|exception| !matches!(exception, Exception::Unknown(_)));
    *schedule = schedule.materialised(listed.exceptions);
}

/// Estimates the effort of reading `schedule` and its `run`, in units of one event.
fn weight(schedule: &Schedule, run: Option<&Run>) -> u64 {
    const PER_FAULT_OR_OPERATION: usize = 10;
    /// An election timeout also counts once as a listed outcome.
    const EXTRA_PER_TIMEOUT: usize = 3;

    let Size { faults, operations, fates, .. } = Size::of(schedule);
    let is_timeout = |step: &&Exception| matches!(step, Exception::Timeout { .. });
    let timeouts = schedule.exceptions.iter().filter(is_timeout).count();

    let items =
        PER_FAULT_OR_OPERATION * (faults + operations) + fates + EXTRA_PER_TIMEOUT * timeouts;
    run.map_or(0, |run| run.events) + items as u64
}
