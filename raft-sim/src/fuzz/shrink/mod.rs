//! Shrinking, which reduces a failing schedule to a minimal one that fails for the same reason.
//!
//! A generated schedule may have a hundred faults, of which three matter. The shrinker removes
//! parts, large ones first, and keeps each removal if the run still fails with the same
//! fingerprint. This is delta debugging (Zeller and Hildebrandt, 2002). It works because the
//! outcome of each message depends only on its identity, so removing one item leaves the others
//! unchanged.
//!
//! Candidates may run on several threads, but only the first success in order counts. The result
//! and the event count therefore do not depend on the number of threads.

mod lists;
mod nodes;
mod same;
mod settings;
mod times;

use core::ops::{ControlFlow, Range};

pub use same::SameFailure;

use serde_json::{Value, json};

use crate::{error::CliError, fuzz::pool, schedule::Schedule, units::Ns};

/// The result of running one candidate schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tried {
    /// Whether the candidate reproduces the target failure.
    pub fails: bool,
    /// The number of events that were simulated to find out.
    pub events: u64,
}

/// The size of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// The number of nodes, including spares.
    pub nodes: usize,
    /// The number of timed faults.
    pub faults: usize,
    /// The number of client operations.
    pub operations: usize,
    /// The number of explicitly listed outcomes, such as dropped messages and disk stalls.
    pub fates: usize,
}

impl Size {
    /// Measures `schedule`.
    #[must_use]
    pub const fn of(schedule: &Schedule) -> Self {
        Self {
            nodes: schedule.plan.nodes() as usize,
            faults: schedule.faults.len(),
            operations: schedule.ops.len(),
            fates: schedule.exceptions.len(),
        }
    }

    fn to_json(self) -> Value {
        json!({
            "nodes": self.nodes,
            "faults": self.faults,
            "operations": self.operations,
            "fates": self.fates,
        })
    }

    fn of_json(value: &Value) -> Option<Self> {
        let count = |name| usize::try_from(value.get(name)?.as_u64()?).ok();
        Some(Self {
            nodes: count("nodes")?,
            faults: count("faults")?,
            operations: count("operations")?,
            fates: count("fates")?,
        })
    }
}

impl core::fmt::Display for Size {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let count = |n: usize, one: &str| format!("{n} {one}{}", if n == 1 { "" } else { "s" });
        write!(
            f,
            "{}, {}, {}, {}",
            count(self.nodes, "node"),
            count(self.faults, "scheduled fault"),
            count(self.operations, "client operation"),
            count(self.fates, "message or disk fault"),
        )
    }
}

/// The reason why shrinking ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// No single item can be removed without losing the failure.
    Minimal,
    /// The event budget is exhausted.
    Budget,
    /// The [`Keeper`] requested a stop.
    Stopped,
}

impl Ended {
    /// Returns the name used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Minimal => "minimal",
            Self::Budget => "budget",
            Self::Stopped => "stopped",
        }
    }
}

/// The result and the cost of shrinking a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shrunk {
    /// The size of the original schedule.
    pub before: Size,
    /// The size of the shrunk schedule.
    pub after: Size,
    /// The number of candidate schedules that were run.
    pub replays: u64,
    /// The total number of events simulated.
    pub events: u64,
    /// The reason why shrinking ended, which indicates whether the result is minimal.
    pub ended: Ended,
}

impl Shrunk {
    /// Returns a one-sentence summary.
    #[must_use]
    pub fn told(&self) -> String {
        let end = match self.ended {
            Ended::Minimal => "nothing more can be removed",
            Ended::Budget => {
                "the --shrink-events limit was reached, so the result may not be minimal"
            }
            Ended::Stopped => "shrinking was interrupted, so the result may not be minimal",
        };
        let Self { before, after, replays, .. } = self;
        format!("shrunk in {replays} replays; {end}\n  before: {before}\n  after:  {after}")
    }

    /// Returns the JSON form used in reports.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "ended": self.ended.name(),
            "before": self.before.to_json(),
            "after": self.after.to_json(),
            "replays": self.replays,
            "events": self.events,
        })
    }

    /// Parses the output of [`Shrunk::to_json`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn of_json(value: &Value) -> Option<Self> {
        let ended = value.get("ended")?.as_str()?;
        Some(Self {
            before: Size::of_json(value.get("before")?)?,
            after: Size::of_json(value.get("after")?)?,
            replays: value.get("replays")?.as_u64()?,
            events: value.get("events")?.as_u64()?,
            ended: [Ended::Minimal, Ended::Budget, Ended::Stopped]
                .into_iter()
                .find(|end| end.name() == ended)?,
        })
    }
}

/// An observer that saves the progress of shrinking and can stop it.
pub trait Keeper {
    /// Receives each new smallest schedule that reproduces the failure.
    ///
    /// # Errors
    /// An error, such as a failure to write the schedule, aborts shrinking.
    fn keep(&mut self, best: &Schedule) -> Result<(), CliError>;

    /// Returns whether to stop shrinking. Called after each candidate.
    fn stop(&mut self) -> bool;
}

/// The resource limits for shrinking.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of worker threads.
    pub jobs: usize,
    /// The total number of events that may be simulated.
    pub events: u64,
}

/// Shrinks `schedule` for as long as `fails` reports that the failure is reproduced. Returns the
/// smallest schedule found and the statistics.
///
/// # Errors
/// Returns any error from [`Keeper::keep`].
pub fn shrink(
    schedule: Schedule,
    fails: &(dyn Fn(&Schedule) -> Tried + Sync),
    limits: Limits,
    keeper: &mut dyn Keeper,
) -> Result<(Schedule, Shrunk), CliError> {
    let before = Size::of(&schedule);
    let mut search = Search {
        best: schedule,
        fails,
        limits,
        keeper,
        replays: 0,
        events: 0,
        ended: None,
        found: 0,
    };
    search.rounds()?;
    let shrunk = Shrunk {
        before,
        after: Size::of(&search.best),
        replays: search.replays,
        events: search.events,
        ended: search.ended.unwrap_or(Ended::Minimal),
    };
    Ok((search.best, shrunk))
}

/// A shrinking pass, which reduces one aspect of the schedule.
type Pass = fn(&mut Search<'_>) -> Result<(), CliError>;

/// The passes in order. Those that save the most simulation time come first, and times and nodes
/// are easier to reduce once little else is left.
const PASSES: &[Pass] = &[
    lists::faults,
    lists::operations,
    lists::exceptions,
    settings::simplify,
    times::shorten,
    nodes::remove,
];

struct Search<'a> {
    best: Schedule,
    fails: &'a (dyn Fn(&Schedule) -> Tried + Sync),
    limits: Limits,
    keeper: &'a mut dyn Keeper,
    replays: u64,
    events: u64,
    ended: Option<Ended>,
    /// The number of successful reductions so far.
    found: u64,
}

impl Search<'_> {
    /// Repeats all passes until none of them can reduce the current schedule.
    fn rounds(&mut self) -> Result<(), CliError> {
        let mut seen = vec![None; PASSES.len()];
        while self.ended.is_none() {
            let mut idle = true;
            for (pass, seen) in PASSES.iter().zip(&mut seen) {
                if *seen == Some(self.found) {
                    continue;
                }
                idle = false;
                let before = self.found;
                pass(self)?;
                // Record the count from before the pass, so that a pass that changed something runs
                // again.
                *seen = Some(before);
            }
            if idle {
                break;
            }
        }
        Ok(())
    }

    /// Tries the candidates that `make` builds for indexes `0..count`, and adopts the first that
    /// reproduces the failure. Returns its index. Candidates that are `None`, unchanged or invalid
    /// are skipped.
    fn try_candidates(
        &mut self,
        count: usize,
        make: &(dyn Fn(&Schedule, usize) -> Option<Schedule> + Sync),
    ) -> Result<Option<usize>, CliError> {
        if self.ended.is_some() {
            return Ok(None);
        }
        let (best, fails) = (&self.best, self.fails);
        let work = |at: u64| {
            let candidate = make(best, at as usize).filter(|c| c != best && c.check().is_ok())?;
            let tried = fails(&candidate);
            Some((candidate, tried))
        };
        let (keeper, limit) = (&mut *self.keeper, self.limits.events);
        let (replays, events, ended) = (&mut self.replays, &mut self.events, &mut self.ended);
        let mut found = None;
        let mut take = |at: u64, result: Option<(Schedule, Tried)>| {
            let Some((candidate, tried)) = result else { return ControlFlow::Continue(()) };
            *replays += 1;
            *events = events.saturating_add(tried.events);
            if tried.fails {
                found = Some((at as usize, candidate));
            }
            if keeper.stop() {
                *ended = Some(Ended::Stopped);
            } else if *events >= limit {
                *ended = Some(Ended::Budget);
            }
            if found.is_some() || ended.is_some() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        if self.limits.jobs > 1 && count > 1 {
            pool::in_order(self.limits.jobs, Some(count as u64), work, take);
        } else {
            for at in 0..count as u64 {
                if take(at, work(at)).is_break() {
                    break;
                }
            }
        }
        let Some((at, candidate)) = found else { return Ok(None) };
        self.best = candidate;
        self.found += 1;
        self.keeper.keep(&self.best)?;
        Ok(Some(at))
    }

    /// Tries to remove ranges from a list: everything, then halves, quarters and so on down to
    /// single items. It works from the end, because later items are less likely to matter.
    fn remove_chunks(
        &mut self,
        len: fn(&Schedule) -> usize,
        without: &(dyn Fn(&Schedule, Range<usize>) -> Schedule + Sync),
    ) -> Result<(), CliError> {
        let mut size = len(&self.best);
        while size > 0 && self.ended.is_none() {
            let mut end = len(&self.best);
            while end > 0 {
                let part = |at: usize| {
                    let end = end - at * size;
                    end.saturating_sub(size)..end
                };
                let make = |best: &Schedule, at: usize| Some(without(best, part(at)));
                match self.try_candidates(end.div_ceil(size), &make)? {
                    Some(at) => end = part(at).start,
                    None => break,
                }
            }
            size /= 2;
        }
        Ok(())
    }
}

/// Halves a duration and rounds it down to two significant digits. A result below 1 ms becomes 0.
const fn shorter(time: Ns) -> Ns {
    let half = time / 2;
    if half < 1_000_000 {
        return 0;
    }
    let mut unit = 1;
    while half / unit >= 100 {
        unit *= 10;
    }
    half / unit * unit
}

#[cfg(test)]
mod tests;
