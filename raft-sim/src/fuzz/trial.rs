//! Runs one seed, checks its determinism, and describes any failure.
//!
//! A failure is only useful if it can be reproduced, so every failing seed is run twice. About one
//! in fifty other seeds is also run twice, to detect nondeterminism such as a hidden clock.

use crate::{
    fuzz::{
        divergence::{self, Divergence},
        fingerprint::{self, Fingerprint},
        guard::{self, Crash},
        recipe::Recipe,
    },
    oracle::{Rule, Violation},
    outcome::{RunOptions, RunOutcome, RunStats, Verdict},
    schedule::Schedule,
    system::System,
};

/// One seed in this many is run twice to check determinism.
const RECHECK_ONE_IN: u64 = 50;

/// The kind of failure in a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// An oracle reported a violation of this rule.
    Oracle(Rule),
    /// The system panicked or hung.
    Panic(Crash),
}

impl Cause {
    /// Returns the id of the broken rule, or `panic` or `hang`.
    #[must_use]
    pub const fn id(&self) -> &'static str {
        match self {
            Self::Oracle(rule) => rule.id(),
            Self::Panic(crash) if crash.hangs() => "hang",
            Self::Panic(_) => "panic",
        }
    }

    /// Returns the id of the broken rule's group, or `panic` or `hang`.
    #[must_use]
    pub const fn group_id(&self) -> &'static str {
        match self {
            Self::Oracle(rule) => rule.group().id(),
            Self::Panic(_) => self.id(),
        }
    }

    /// Returns the group of the broken rule, unless the system panicked or hung.
    pub(crate) const fn group(&self) -> Option<Rule> {
        match self {
            Self::Oracle(rule) => Some(rule.group()),
            Self::Panic(_) => None,
        }
    }

    /// Returns whether the failure is a hang.
    #[must_use]
    pub const fn hangs(&self) -> bool {
        matches!(self, Self::Panic(crash) if crash.hangs())
    }
}

/// The description of a failed run.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The violated invariant, or the panic or hang.
    pub cause: Cause,
    /// A one-sentence description of the failure.
    pub reason: String,
    /// The number of the event after which the failure was detected.
    pub event: u64,
    /// The simulated time of that event, in nanoseconds.
    pub at_ns: u64,
    /// The node on which the failure was detected, if it is specific to one.
    pub node: Option<u64>,
    /// The fingerprint by which equivalent failures are recognized.
    pub fingerprint: Fingerprint,
    /// The fingerprint of the rule and the defect, without the step that has led to them.
    pub symptom: Fingerprint,
    /// The schedule that reproduces the failure. It lists all injected outcomes, unless a panic or
    /// hang prevented recording them.
    pub schedule: Schedule,
}

/// The result of running one seed or schedule.
#[derive(Clone, Debug)]
pub enum Ended {
    /// All checks passed.
    Clean,
    /// No check failed, but the run was excused from a liveness goal for the given reason.
    Excused(String),
    /// The run reached no verdict, for example because it or a checker exhausted a budget.
    Inconclusive(String),
    /// An invariant was violated, or the system panicked or hung.
    Failed(Box<Failure>),
    /// The simulator itself failed, for the given reason.
    Internal(String),
}

/// The result and statistics of one seed.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The seed that was run.
    pub seed: u64,
    /// The result of the run.
    pub ended: Ended,
    /// The statistics of the run, or `None` if it panicked, hung or could not be generated.
    pub stats: Option<RunStats>,
    /// The strategy by which the run's faults were chosen, such as `calm` (none) or `swarm` (a
    /// random subset).
    pub stratum: String,
    /// The number of initial voters in the run's plan.
    pub voters: u32,
    /// Whether the seed was run twice to check determinism.
    pub rechecked: bool,
    /// The location of the first difference, if the two runs differed.
    pub divergence: Option<Box<Divergence>>,
}

/// Returns whether `seed` is run twice even if it passes. `number` is its zero-based position in
/// the fuzz campaign. The first seed always is, and for the others the choice depends only on the
/// seed.
#[must_use]
pub const fn is_rechecked(number: u64, seed: u64) -> bool {
    number == 0 || (seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32).is_multiple_of(RECHECK_ONE_IN)
}

/// Runs `seed`. A second run is compared with the first if `recheck` is set, or if the run fails
/// and `recheck_failures` is set.
#[must_use]
pub fn run(
    recipe: &Recipe,
    options: &RunOptions,
    seed: u64,
    recheck: bool,
    recheck_failures: bool,
) -> Trial {
    let schedule = match recipe.schedule(seed) {
        Ok(schedule) => schedule,
        Err(error) => {
            return internal_error(
                seed,
                format!("cannot generate the schedule of seed {seed}: {error}"),
            );
        }
    };

    let system = &recipe.system;
    let mut trial = Trial {
        seed,
        ended: Ended::Clean,
        stats: None,
        stratum: schedule.plan.stratum.clone(),
        voters: schedule.plan.voters,
        rechecked: false,
        divergence: None,
    };

    let first = guard::run(system, &schedule, options);
    let failed = match &first {
        Ok(outcome) => matches!(outcome.verdict, Verdict::Violation(_)),
        Err(crash) => !crash.is_ours(),
    };

    // The second run of a failing seed also records the trace and the outcome of each random fault,
    // which are needed to classify the failure and to save it.
    let second = (failed || recheck).then(|| {
        let options = RunOptions {
            trace: failed || options.trace,
            materialise: failed || options.materialise,
            ..options.clone()
        };
        guard::run(system, &schedule, &options)
    });
    if let Some(second) = &second
        && (recheck || recheck_failures)
    {
        trial.rechecked = true;
        if !same(&first, second) {
            let found = divergence::locate(system, &schedule, options, &first, second);
            trial.divergence = Some(Box::new(found));
        }
    }

    trial.ended = match &first {
        Ok(outcome) => end(&outcome.verdict, second.and_then(Result::ok), schedule),
        Err(crash) => match crashed(crash, schedule) {
            Ended::Internal(why) => Ended::Internal(format!("seed {seed}: {why}")),
            failed => failed,
        },
    };
    trial.stats = first.ok().map(|outcome| outcome.stats);
    trial
}

/// Runs `schedule` once and returns the result, including the fingerprint and schedule of any
/// failure.
#[must_use]
pub fn ended(system: &System, schedule: &Schedule, options: &RunOptions) -> Ended {
    let options = RunOptions { trace: true, materialise: true, ..options.clone() };
    match guard::run(system, schedule, &options) {
        Ok(outcome) => end(&outcome.verdict.clone(), Some(outcome), schedule.clone()),
        Err(crash) => crashed(&crash, schedule.clone()),
    }
}

/// Runs a stored schedule. Returns its result and the hit count of each coverage point.
pub(super) fn replayed(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
) -> (Ended, Vec<u64>) {
    let outcome = match guard::run(system, schedule, options) {
        Ok(outcome) => outcome,
        Err(crash) => return (crashed(&crash, schedule.clone()), Vec::new()),
    };

    // Only a violation needs the slower, traced run, for its fingerprint.
    let result = match &outcome.verdict {
        Verdict::Violation(_) => ended(system, schedule, options),
        verdict => end(verdict, None, schedule.clone()),
    };
    (result, outcome.stats.marks)
}

/// Builds the result for a seed whose run hangs.
pub(super) fn hung(recipe: &Recipe, seed: u64, crash: Crash) -> Trial {
    let mut trial = internal_error(seed, String::new());
    match recipe.schedule(seed) {
        Ok(schedule) => {
            trial.stratum.clone_from(&schedule.plan.stratum);
            trial.voters = schedule.plan.voters;
            trial.ended = crashed(&crash, schedule);
        }
        Err(error) => trial.ended = Ended::Internal(error.to_string()),
    }
    trial
}

/// Converts a panic or hang into a result. A panic in the simulator itself becomes an internal
/// error.
pub(crate) fn crashed(crash: &Crash, schedule: Schedule) -> Ended {
    if crash.is_ours() {
        let Crash { message, file, line, .. } = crash;
        return Ended::Internal(format!("{message} ({}:{line})", file.display()));
    }

    Ended::Failed(Box::new(Failure {
        reason: crash.message.clone(),
        event: crash.event,
        at_ns: crash.at_ns,
        node: (crash.node > 0).then_some(crash.node),
        fingerprint: fingerprint::of_panic(crash),
        symptom: fingerprint::of_panic(crash),
        cause: Cause::Panic(crash.clone()),
        schedule,
    }))
}

fn internal_error(seed: u64, why: String) -> Trial {
    Trial {
        seed,
        ended: Ended::Internal(why),
        stats: None,
        stratum: String::new(),
        voters: 0,
        rechecked: false,
        divergence: None,
    }
}

/// Returns whether two runs of one schedule had the same digest, event count and verdict, or the
/// same panic.
#[must_use]
pub fn same(left: &Result<Box<RunOutcome>, Crash>, right: &Result<Box<RunOutcome>, Crash>) -> bool {
    match (left, right) {
        (Ok(left), Ok(right)) => {
            left.digest == right.digest
                && left.stats.events == right.stats.events
                && left.verdict == right.verdict
        }
        (Err(left), Err(right)) => left == right,
        (Ok(_), Err(_)) | (Err(_), Ok(_)) => false,
    }
}

/// Converts a verdict into a result. `traced` is a repetition of the run with its trace and listed
/// outcomes.
fn end(verdict: &Verdict, traced: Option<Box<RunOutcome>>, generated: Schedule) -> Ended {
    match verdict {
        Verdict::Clean => Ended::Clean,
        Verdict::Excused(why) => Ended::Excused(why.clone()),
        Verdict::Inconclusive(why) => Ended::Inconclusive(why.clone()),
        Verdict::Internal(why) => Ended::Internal(why.clone()),
        // This should not occur, because the guard converts panics into errors.
        Verdict::Panic { message, .. } => Ended::Internal(message.clone()),
        Verdict::Violation(violation) => {
            let mut schedule = generated;
            let mut fingerprint = fingerprint::of_violation(violation, &[]);
            if let Some(traced) = traced {
                fingerprint = fingerprint::of_violation(violation, &traced.trace);
                if let Some(materialised) = traced.materialised {
                    schedule = materialised;
                }
            }
            Ended::Failed(Box::new(failure(violation, fingerprint, schedule)))
        }
    }
}

fn failure(violation: &Violation, fingerprint: Fingerprint, schedule: Schedule) -> Failure {
    Failure {
        cause: Cause::Oracle(violation.rule),
        reason: violation.reason.clone(),
        event: violation.event,
        at_ns: violation.at,
        node: violation.node.map(|node| node.0),
        fingerprint,
        symptom: fingerprint::of_symptom(violation),
        schedule,
    }
}

#[cfg(test)]
mod tests {
    use super::is_rechecked;

    #[test]
    fn about_two_seeds_in_a_hundred_are_run_twice_whatever_the_range() {
        let count = (0..100_000).filter(|&seed| is_rechecked(1, seed)).count();
        assert!((1_800..2_200).contains(&count), "{count}");
        assert!(is_rechecked(0, 1));
        assert!(!is_rechecked(1, 1));
    }
}
