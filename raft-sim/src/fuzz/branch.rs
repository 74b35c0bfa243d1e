//! From where on a run was doomed: its begin is kept, and the rest drawn anew.
//!
//! A rule is seen to be broken long after the step that made it inevitable. If whatever comes after
//! an event breaks the rule again, the cause lies at that event or before it; if some runs still go
//! well, it lies behind it. The first event of the former kind is found by bisection.

use super::watched;
use crate::{
    oracle::OracleId,
    outcome::{Line, RunOptions, RunOutcome, Verdict},
    schedule::{Exception, Fault, Schedule, TimedFault, swarm},
    system::System,
};

/// Runs drawn after each event that is looked at.
const RUNS: u64 = 40;

/// How runs with one begin ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tally {
    /// Runs that broke the rule again.
    pub broken: u64,
    /// All runs.
    pub runs: u64,
}

/// Where a run was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Doomed {
    /// Place among the trace's lines of the first event after which every run broke the rule.
    pub place: usize,
    /// How runs ended that parted one event earlier; nothing if it is the first of all.
    pub before: Option<Tally>,
}

/// A run that broke a rule, to be begun again.
#[derive(Debug)]
pub struct Branches<'a> {
    system: &'a System,
    schedule: &'a Schedule,
    lines: &'a [Line],
    options: RunOptions,
    broken: Option<OracleId>,
}

impl<'a> Branches<'a> {
    /// Of `outcome`, which `schedule` led to with a trace. Nothing if no rule was broken.
    #[must_use]
    pub fn of(
        system: &'a System,
        schedule: &'a Schedule,
        options: &RunOptions,
        outcome: &'a RunOutcome,
    ) -> Option<Self> {
        let broken = match &outcome.verdict {
            Verdict::Violation(violation) => Some(violation.oracle),
            Verdict::Panic { .. } => None,
            _ => return None,
        };
        let mut options = RunOptions { trace: false, materialise: false, ..options.clone() };
        let of_history = [OracleId::Linearizable, OracleId::NothingLost];
        if !broken.is_some_and(|id| of_history.contains(&id)) {
            // It is judged when all else has passed, and can take longer than the run.
            options.without.push(OracleId::Linearizable);
        }
        Some(Self { system, schedule, lines: &outcome.trace, options, broken })
    }

    /// The run up to the event at `place`, and another rest for each `number`: faults that had not
    /// begun and all chance are drawn anew. What clients ask for stays.
    #[must_use]
    pub fn schedule(&self, place: usize, number: u64) -> Schedule {
        let Some(line) = self.lines.get(place) else { return self.schedule.clone() };
        let other = swarm::schedule(self.schedule.plan.clone(), number, self.system.name);
        let later = |timed: &TimedFault| timed.at_ns > line.t && is_timed(&timed.fault);
        let mut faults = self.schedule.faults.clone();
        faults.retain(|timed| !later(timed));
        let next = faults.iter().map(|timed| timed.id + 1).max().unwrap_or(0);
        let new = other.faults.into_iter().filter(later);
        faults.extend((next..).zip(new).map(|(id, timed)| TimedFault { id, ..timed }));
        let mut exceptions = self.schedule.exceptions.clone();
        exceptions.push(Exception::Redraw { after: line.i, key: other.key, drawn: true });
        Schedule { token: None, faults, exceptions, ..self.schedule.clone() }
    }

    fn fails_again(&self, place: usize, number: u64) -> bool {
        let ran = watched::run(self.system, &self.schedule(place, number), &self.options);
        match (&ran, self.broken) {
            (Ok(outcome), Some(id)) => {
                matches!(&outcome.verdict, Verdict::Violation(broken) if broken.oracle == id)
            }
            (Err(crash), None) => !crash.is_ours(),
            _ => false,
        }
    }

    /// How runs end that part after the event at `place`.
    #[must_use]
    pub fn tally(&self, place: usize) -> Tally {
        let broken = (0..RUNS).filter(|number| self.fails_again(place, *number)).count() as u64;
        Tally { broken, runs: RUNS }
    }

    fn always_fails(&self, place: usize) -> bool {
        (0..RUNS).all(|number| self.fails_again(place, number))
    }

    /// The first event after which every run breaks the rule. Nothing if there is none, as after a
    /// failure that needs all of the run as it was.
    #[must_use]
    pub fn doomed(&self) -> Option<Doomed> {
        // Some runs that part before `low` go well, none that part after `high`.
        let (mut low, mut high) = (0, self.lines.len().checked_sub(1)?);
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

/// Whether a fault strikes at its time, rather than say from the start what the run is like.
const fn is_timed(fault: &Fault) -> bool {
    !matches!(
        fault,
        Fault::Unlike { .. }
            | Fault::Upkeep { .. }
            | Fault::SlowDisks { .. }
            | Fault::Chunks { .. }
            | Fault::Strict { .. }
            | Fault::Unknown(_)
    )
}
