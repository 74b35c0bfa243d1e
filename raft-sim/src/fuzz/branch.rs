//! Finds the event after which a failure was inevitable, by keeping a prefix of the run and
//! randomizing the rest.
//!
//! A violation is often detected long after its cause. If every random continuation after an event
//! fails in the same way, the cause lies at or before that event. If some continuations pass, it
//! lies later. The first event of the former kind is found by bisection.

use super::watched;
use crate::{
    oracle::Rule,
    outcome::{Line, RunOptions, RunOutcome, Verdict},
    schedule::{Exception, Schedule, TimedFault, swarm},
    system::System,
    world::enables_leases,
};

/// The number of random continuations tried for each candidate event.
const RUNS: u64 = 40;

/// The results of the random continuations of one prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tally {
    /// The number of continuations that reproduced the failure.
    pub broken: u64,
    /// The total number of continuations.
    pub runs: u64,
}

/// The point in a run after which its failure was inevitable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Doomed {
    /// The index in the trace of the first event after which every sampled continuation failed.
    pub place: usize,
    /// The results of branching one event earlier, or `None` if `place` is the first event.
    pub before: Option<Tally>,
}

/// A failed run from which alternative continuations can be generated.
#[derive(Debug)]
pub struct Branches<'a> {
    system: &'a System,
    schedule: &'a Schedule,
    lines: &'a [Line],
    options: RunOptions,
    /// The oracle that reported the failure, or `None` for a panic.
    oracle: Option<Rule>,
}

impl<'a> Branches<'a> {
    /// Prepares to branch from `outcome`, the result of running `schedule` with a trace. Returns
    /// `None` unless the run violated an invariant or panicked.
    #[must_use]
    pub fn of(
        system: &'a System,
        schedule: &'a Schedule,
        options: &RunOptions,
        outcome: &'a RunOutcome,
    ) -> Option<Self> {
        let oracle = match &outcome.verdict {
            Verdict::Violation(violation) => Some(violation.rule.group()),
            Verdict::Panic { .. } => None,
            _ => return None,
        };

        let mut options = RunOptions { trace: false, materialise: false, ..options.clone() };
        let history_oracles = [Rule::Linearizable, Rule::NothingLost];
        if !oracle.is_some_and(|id| history_oracles.contains(&id)) {
            // Skip the linearizability check, which runs only after all others pass and can take
            // longer than the run.
            options.without.push(Rule::Linearizable);
        }

        Some(Self { system, schedule, lines: &outcome.trace, options, oracle })
    }

    /// Returns a schedule that matches the run up to trace index `place` and then continues
    /// differently for each `number`.
    ///
    /// Faults that have not started and all later random decisions are generated again. The client
    /// operations are unchanged.
    #[must_use]
    pub fn schedule(&self, place: usize, number: u64) -> Schedule {
        let Some(line) = self.lines.get(place) else { return self.schedule.clone() };
        let other = swarm::schedule(self.schedule.plan.clone(), number, self.system.name);
        let is_manual = self.schedule.is_manual();
        let is_regenerated = |timed: &TimedFault| {
            let changes_prefix = is_manual && enables_leases(&timed.fault);
            timed.at_ns > line.t && timed.fault.is_timed() && !changes_prefix
        };

        let mut faults = self.schedule.faults.clone();
        faults.retain(|timed| !is_regenerated(timed));
        let next = faults.iter().map(|timed| timed.id + 1).max().unwrap_or(0);
        let new = other.faults.into_iter().filter(is_regenerated);
        faults.extend((next..).zip(new).map(|(id, timed)| TimedFault { id, ..timed }));

        let mut exceptions = self.schedule.exceptions.clone();
        exceptions.push(Exception::Redraw { after: line.i, key: other.key, drawn: true });
        Schedule { token: None, faults, exceptions, ..self.schedule.clone() }
    }

    fn fails_again(&self, place: usize, number: u64) -> bool {
        let result = watched::run(self.system, &self.schedule(place, number), &self.options);
        match (&result, self.oracle) {
            (Ok(outcome), Some(id)) => {
                matches!(&outcome.verdict, Verdict::Violation(violation) if violation.rule.group() == id)
            }
            (Err(crash), None) => !crash.is_ours(),
            _ => false,
        }
    }

    /// Runs the continuations that branch after trace index `place`, and counts those that
    /// reproduce the failure.
    #[must_use]
    pub fn tally(&self, place: usize) -> Tally {
        let broken = (0..RUNS).filter(|number| self.fails_again(place, *number)).count() as u64;
        Tally { broken, runs: RUNS }
    }

    fn always_fails(&self, place: usize) -> bool {
        (0..RUNS).all(|number| self.fails_again(place, number))
    }

    /// Finds the first event after which every sampled continuation reproduces the failure. Returns
    /// `None` if some continuation does not reproduce it even after the last event.
    #[must_use]
    pub fn doomed(&self) -> Option<Doomed> {
        // Invariant: branching before `low` lets some continuation pass, and branching at `high`
        // lets none pass.
        let mut low = 0;
        let mut high = self.lines.len().checked_sub(1)?;
        if !self.always_fails(high) {
            return None;
        }

        while low < high {
            let middle = low + (high - low) / 2;
            if self.always_fails(middle) { high = middle } else { low = middle + 1 }
        }

        let before = high.checked_sub(1).map(|place| self.tally(place));
        Some(Doomed { place: high, before })
    }
}
