//! The test of whether a candidate schedule reproduces a given failure.

use super::Tried;
use crate::{
    fuzz::{
        fingerprint::{self, Fingerprint},
        trial::Cause,
        watched,
    },
    oracle::OracleId,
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
    /// The event limit for a candidate. One that fails much later than the original is not
    /// considered smaller.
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
        let of_history = [OracleId::Linearizable, OracleId::NothingLost];
        if !matches!(&cause, Cause::Oracle(id) if of_history.contains(id)) {
            // Skip the linearizability check, which runs only after all others pass and can take
            // longer than the run.
            options.without.push(OracleId::Linearizable);
        }
        let events_max = event.saturating_mul(2).saturating_add(2_000);
        Self { system: *system, options, cause, fingerprint, events_max }
    }

    /// Runs `schedule` and reports whether it reproduces the failure.
    #[must_use]
    pub fn tried(&self, schedule: &Schedule) -> Tried {
        let mut schedule = schedule.clone();
        let whole = schedule.plan.events_max;
        schedule.plan.events_max = whole.min(self.events_max);
        let ran = watched::run(&self.system, &schedule, &self.options);
        let outcome = match (&ran, &self.cause) {
            (Ok(outcome), _) => outcome,
            (Err(crash), cause) => {
                let fails = matches!(cause, Cause::Panic(_))
                    && !crash.is_ours()
                    && fingerprint::of_panic(crash) == self.fingerprint;
                return Tried { fails, events: crash.event };
            }
        };
        let events = outcome.stats.events;
        let violation = match (&outcome.verdict, &self.cause) {
            (Verdict::Violation(violation), Cause::Oracle(id)) if violation.oracle == *id => {
                violation
            }
            _ => return Tried { fails: false, events },
        };
        // A run that nears its event limit heals its faults early, so this failure might not occur
        // under the original limit.
        if schedule.plan.events_max < whole && events >= schedule.plan.events_max / 4 * 3 {
            return Tried { fails: false, events };
        }
        if !fingerprint::needs_trace(violation) {
            let fails = fingerprint::of_violation(violation, &[]) == self.fingerprint;
            return Tried { fails, events };
        }
        let options = RunOptions { trace: true, ..self.options.clone() };
        let fails = watched::run(&self.system, &schedule, &options)
            .is_ok_and(|ran| fingerprint::of_violation(violation, &ran.trace) == self.fingerprint);
        Tried { fails, events: events.saturating_mul(2) }
    }
}
