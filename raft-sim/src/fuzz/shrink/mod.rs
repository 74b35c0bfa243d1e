//! Shrinking: the smallest schedule that still fails for the same reason.
//!
//! A schedule as drawn has a hundred faults, of which three matter. Parts are taken away, large ones
//! first, and a part stays away if what is left has the same fingerprint. Fates are keyed by what
//! they are about, so taking one thing away leaves the others as they were. Delta debugging after
//! Zeller and Hildebrandt (2002).
//!
//! Replays may run on several threads, yet the first success in order counts and nothing behind it,
//! so the result and the events counted do not depend on their number.

mod lists;
mod nodes;
mod same;
mod settings;
mod times;

use core::ops::{ControlFlow, Range};

pub use same::SameFailure;

use serde_json::{Value, json};

use crate::{error::CliError, fuzz::pool, schedule::Schedule, units::Ns};

/// What a schedule came to when it was tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tried {
    /// It fails for the reason that is looked for.
    pub fails: bool,
    /// Events that were run to know it.
    pub events: u64,
}

/// How much a schedule asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// Nodes, those that may join later included.
    pub nodes: usize,
    /// Timed faults.
    pub faults: usize,
    /// Operations of clients.
    pub operations: usize,
    /// Exceptional fates.
    pub fates: usize,
}

impl Size {
    /// Counts what `schedule` lists.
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

/// Why shrinking ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// No single thing can be taken away any more.
    Minimal,
    /// All events that it was given are used up.
    Budget,
    /// It was told to stop.
    Stopped,
}

impl Ended {
    /// Name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Minimal => "minimal",
            Self::Budget => "budget",
            Self::Stopped => "stopped",
        }
    }
}

/// How far a schedule was shrunk, and what that took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shrunk {
    /// The size that it began with.
    pub before: Size,
    /// The size that it has now.
    pub after: Size,
    /// Schedules tried.
    pub replays: u64,
    /// Events run for them.
    pub events: u64,
    /// Whether more could go.
    pub ended: Ended,
}

impl Shrunk {
    /// In a sentence, with what it took.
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

    /// For tools.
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

    /// What [`Shrunk::to_json`] wrote.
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

/// Who is told of progress, and may end it.
pub trait Keeper {
    /// A smaller schedule fails in the same way.
    ///
    /// # Errors
    /// When it cannot be written; shrinking ends with it.
    fn keep(&mut self, best: &Schedule) -> Result<(), CliError>;

    /// Whether to stop. Asked after each replay.
    fn stop(&mut self) -> bool;
}

/// How to shrink.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Threads.
    pub jobs: usize,
    /// Events that may be run.
    pub events: u64,
}

/// Makes `schedule` smaller as long as it `fails`.
///
/// # Errors
/// When a smaller one cannot be kept.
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

/// One kind of thing that is made smaller.
type Pass = fn(&mut Search<'_>) -> Result<(), CliError>;

/// What costs most and explains least goes first; times and nodes are easy once little is left.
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
    /// How often something smaller was found.
    found: u64,
}

impl Search<'_> {
    /// Repeats all passes until each has seen the best schedule and found nothing to take away.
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
                // What a pass changed it looks at once more.
                *seen = Some(before);
            }
            if idle {
                break;
            }
        }
        Ok(())
    }

    /// Tries the schedules `make(0)`, `make(1)`, … below `count`, and takes the first that fails.
    /// Returns which it was. Where `make` has nothing to offer, nothing is run.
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

    /// Takes parts out of a list of `len` things, from the end, since what came later had less to
    /// do with the failure: all of them, halves, quarters, and at last one by one.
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

/// Half of a time, short enough to be read; what is below a millisecond becomes nothing.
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
