//! The test of whether a candidate schedule reproduces a given failure.

use super::{Attempt, Keeper, Limits, Shrunk, Target, Tried, search::Run};
use crate::{
    error::CliError,
    fuzz::{
        fingerprint::{self, Fingerprint},
        trial::Cause,
        watched,
    },
    oracle::Rule,
    outcome::{RunOptions, Verdict},
    schedule::Schedule,
    system::System,
};

/// A predicate that accepts schedules that fail with a given cause and fingerprint.
#[derive(Clone, Debug)]
pub struct SameFailure {
    system: System,
    options: RunOptions,
    cause: Cause,
    fingerprint: Fingerprint,
    /// The event limit in [`SameFailure::tried`]. A candidate that fails much later than the original
    /// is not considered smaller.
    events_max: u64,
}

impl SameFailure {
    /// Creates the predicate for a failure of `system` that was first seen at event number `event`.
    #[must_use]
    pub fn new(
        system: &System,
        options: &RunOptions,
        cause: Cause,
        fingerprint: Fingerprint,
        event: u64,
    ) -> Self {
        let mut options = RunOptions { trace: false, materialise: false, ..options.clone() };
        if !matches!(cause.group(), Some(Rule::Linearizable | Rule::NothingLost)) {
            // Skip the linearizability check, which runs only after all others pass and can take
            // longer than the run.
            options.without.push(Rule::Linearizable);
        }

        let events_max = event.saturating_mul(3).div_ceil(2).saturating_add(1_500);
        Self { system: *system, options, cause, fingerprint, events_max }
    }

    /// Runs `schedule` and reports whether it reproduces the failure.
    #[must_use]
    pub fn tried(&self, schedule: &Schedule) -> Tried {
        let Attempt { fails, cost, .. } = self.attempt_within(schedule, self.events_max);
        Tried { fails, events: cost }
    }

    /// Shrinks `schedule`, which has this failure. The result is usually smaller than that of
    /// [`shrink`](super::shrink) with [`SameFailure::tried`], because the runs guide the search.
    ///
    /// # Errors
    /// Returns any error from [`Keeper::keep`].
    pub fn shrink(
        &self,
        schedule: Schedule,
        limits: Limits,
        keeper: &mut dyn Keeper,
    ) -> Result<(Schedule, Shrunk), CliError> {
        super::shrink_target(schedule, self, limits, keeper)
    }
}

impl Target for SameFailure {
    fn attempt(&self, schedule: &Schedule) -> Attempt {
        let (events, verdict) = match watched::run(&self.system, schedule, &self.options) {
            Ok(outcome) => (outcome.stats.events, outcome.verdict),
            Err(crash) => {
                let fails = matches!(self.cause, Cause::Panic(_))
                    && !crash.is_ours()
                    && fingerprint::of_panic(&crash) == self.fingerprint;
                let run = Run { events: crash.event, ended_ns: crash.at_ns, ..Run::default() };
                return Attempt { fails, cost: crash.event, run: Some(run) };
            }
        };

        let mismatch = |cost| Attempt { fails: false, cost, run: None };
        let violation = match verdict {
            Verdict::Violation(violation) if Some(violation.rule.group()) == self.cause.group() => {
                violation
            }
            _ => return mismatch(events),
        };

        // Only the few candidates that get this far pay for a trace and a list of outcomes.
        let trace = fingerprint::needs_trace(&violation);
        let options = RunOptions { trace, materialise: true, ..self.options.clone() };
        let cost = events.saturating_mul(2);
        let Ok(rerun) = watched::run(&self.system, schedule, &options) else {
            return mismatch(cost);
        };
        let fails = fingerprint::of_violation(&violation, &rerun.trace) == self.fingerprint;
        Attempt { cost, ..Attempt::of(fails, *rerun) }
    }
}
