//! Shrinking, which reduces a failing schedule to a minimal one that fails for the same reason.
//!
//! A generated schedule may have a hundred faults, of which three matter. The shrinker removes
//! parts, large ones first, and keeps each removal if the run still fails with the same
//! fingerprint. This is delta debugging (Zeller and Hildebrandt, 2002).
//!
//! Removing an early fault changes the timing of everything after it, so a failure that needs
//! several coincidences can resist. The shrinker then lists every timeout, delivery, write and
//! request of the run as an explicit step, and removes steps instead, like DEMi (Scott et al., NSDI
//! 2016).
//!
//! Candidates may run on several threads, but only the first success in order counts. The result
//! and the event count therefore do not depend on the number of threads.

mod front;
mod lists;
mod nodes;
mod same;
mod search;
mod settings;
mod steps;
mod times;

pub use same::SameFailure;
pub(crate) use search::{Attempt, Target};
use search::{Grain, Pass, Search};
use serde::{Deserialize, Serialize};

use crate::{error::CliError, schedule::Schedule};

/// The result of running one candidate schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tried {
    /// Whether the candidate reproduces the target failure.
    pub fails: bool,
    /// The number of events that were simulated to find out.
    pub events: u64,
}

/// The size of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The number of nodes, including spares.
    pub nodes: usize,
    /// The number of scheduled faults.
    pub faults: usize,
    /// The number of client operations.
    pub operations: usize,
    /// The number of explicitly listed outcomes, such as dropped messages, disk stalls and explicit
    /// steps.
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
}

impl core::fmt::Display for Size {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let count = |n: usize, noun: &str| format!("{n} {noun}{}", if n == 1 { "" } else { "s" });
        write!(
            f,
            "{}, {}, {}, {}",
            count(self.nodes, "node"),
            count(self.faults, "scheduled fault"),
            count(self.operations, "client operation"),
            count(self.fates, "listed outcome"),
        )
    }
}

/// The reason why shrinking ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ended {
    /// No single item can be removed without losing the failure.
    Minimal,
    /// The event budget is exhausted.
    Budget,
    /// The [`Keeper`] requested a stop.
    Stopped,
}

/// The result and the cost of shrinking a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shrunk {
    /// The reason why shrinking ended, which indicates whether the result is minimal.
    pub ended: Ended,
    /// The size of the original schedule.
    pub before: Size,
    /// The size of the shrunk schedule.
    pub after: Size,
    /// The number of schedules that were run, including the original.
    pub replays: u64,
    /// The total number of events simulated.
    pub events: u64,
}

impl Shrunk {
    /// Returns a summary of three lines: how shrinking ended, and the sizes before and after.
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

    /// Receives the statistics so far after each candidate, for example to display progress.
    fn progress(&mut self, so_far: &Shrunk) {
        let _ = so_far;
    }
}

/// The resource limits for shrinking.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of worker threads.
    pub jobs: usize,
    /// The total number of simulated events after which shrinking ends. The last run may exceed it.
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
    let target = |schedule: &Schedule| {
        let Tried { fails, events } = fails(schedule);
        Attempt { fails, cost: events, run: None }
    };
    shrink_target(schedule, &target, limits, keeper)
}

/// The passes for a schedule that leaves timing to chance. Cheap passes that can remove much come
/// first, and times and nodes are easier to reduce once little else is left.
const PASSES: &[Pass] = &[
    lists::unreached,
    |search| lists::faults(search, Grain::Coarse),
    lists::later_operations,
    front::remove,
    lists::kinds,
    |search| lists::operations(search, Grain::Coarse),
    |search| lists::exceptions(search, Grain::Coarse),
    settings::simplify,
    |search| lists::faults(search, Grain::Medium),
    |search| lists::operations(search, Grain::Medium),
    |search| times::shorten(search, Grain::Coarse),
    nodes::remove,
    |search| lists::exceptions(search, Grain::Medium),
    lists::at_random,
    |search| lists::faults(search, Grain::Fine),
    |search| lists::operations(search, Grain::Fine),
    |search| lists::exceptions(search, Grain::Fine),
    |search| times::shorten(search, Grain::Medium),
    |search| times::shorten(search, Grain::Fine),
];

/// The passes for a schedule that lists its steps.
const STEP_PASSES: &[Pass] = &[
    steps::remove_network_faults,
    steps::remove_groups,
    steps::remove_elections,
    |search| lists::faults(search, Grain::Coarse),
    |search| steps::remove_blocks(search, Grain::Coarse),
    settings::simplify,
    |search| lists::faults(search, Grain::Medium),
    |search| steps::remove_blocks(search, Grain::Medium),
    nodes::remove,
    |search| lists::faults(search, Grain::Fine),
    |search| steps::remove_blocks(search, Grain::Fine),
    steps::remove_at_random,
    times::remove_idle,
];

/// The [weight](Search::weight) up to which a run is easier to read without explicit steps.
const SMALL: u64 = 150;

/// Like [`shrink`], but `target` also describes each run, which allows more passes.
pub(crate) fn shrink_target(
    schedule: Schedule,
    target: &dyn Target,
    limits: Limits,
    keeper: &mut dyn Keeper,
) -> Result<(Schedule, Shrunk), CliError> {
    let mut search = Search::new(schedule, target, limits, keeper);
    if search.best.is_manual() {
        search.rounds(STEP_PASSES, u64::MAX)?;
        return Ok(search.finish());
    }

    // Leave half of the budget to the steps, because they can shrink what these passes cannot.
    let mut is_minimal = search.rounds(PASSES, limits.events / 2)?;
    if search.weight() > SMALL && search.list_steps() {
        search.rounds(STEP_PASSES, u64::MAX)?;
        is_minimal |= search.return_to_smallest();
    }
    if !is_minimal {
        search.rounds(PASSES, u64::MAX)?;
    }
    Ok(search.finish())
}

#[cfg(test)]
mod tests;
