//! Shrinks the script of a failed experiment.

use super::{Experiment, Finding, diagnose::REPETITIONS};
use crate::simulation::{
    input::{Generator, Generators},
    instance::Versions,
    script::Script,
    value::Encoded,
};

/// The number of ticks that cost as much as one attempt in the budget for shrinking.
const TICKS_PER_ATTEMPT: u64 = 1_000;

impl Versions {
    /// Removes steps and queries, and simplifies the rest, as long as the experiment still fails.
    pub(in crate::simulation) fn shrink(
        &self,
        finding: Finding,
        generators: Generators<'_>,
    ) -> Finding {
        let attempts = match finding.experiment {
            Experiment::Later => 3,
            _ if self.new.is_on_disk => 300,
            _ => 3_000,
        };
        let mut search = Search { versions: self, best: finding, attempts };

        search.remove_steps();
        for at in (0..search.best.script.queries.len()).rev() {
            search.try_change(|script| drop(script.queries.remove(at)));
        }
        for at in 0..search.best.script.queries.len() {
            search.simplify(generators.queries, |script| script.queries.get_mut(at));
        }
        for at in 0..search.best.script.steps.len() {
            search.simplify(Some(generators.commands), |script| {
                script.steps.get_mut(at)?.command_mut()
            });
        }

        search.remove_steps();
        search.best
    }
}

/// A greedy search for a smaller script that fails the same experiment.
struct Search<'a> {
    versions: &'a Versions,
    best: Finding,
    /// The remaining budget. A candidate with many ticks costs several attempts.
    attempts: u64,
}

impl Search<'_> {
    /// Applies `change` to the best script, and keeps the result if it still fails with the same
    /// proven cause. Returns whether it was kept, which it never is once the budget is exhausted.
    fn try_change(&mut self, change: impl FnOnce(&mut Script)) -> bool {
        let cost = 1 + self.best.a.ticks / TICKS_PER_ATTEMPT;
        let Some(attempts) = self.attempts.checked_sub(cost) else { return false };
        self.attempts = attempts;

        let mut script = self.best.script.clone();
        change(&mut script);
        // No cluster applies a command before it has the calendar time.
        let since = self.best.script.calendar_version();
        if since.is_some_and(|since| script.undated_command(since).is_some()) {
            return false;
        }

        match self.versions.attempt(self.best.experiment, &script, REPETITIONS) {
            Some(finding) if finding.proven_cause() == self.best.proven_cause() => {
                self.best = finding;
                true
            }
            _ => false,
        }
    }

    /// Removes ever shorter ranges of steps, until no single step can be removed.
    fn remove_steps(&mut self) {
        let mut size = self.best.script.steps.len().saturating_sub(1).max(1);
        loop {
            let before = self.best.script.steps.len();
            let mut at = 0;
            while at + size <= self.best.script.steps.len() {
                if !self.try_change(|script| drop(script.steps.drain(at..at + size))) {
                    at += size;
                }
            }

            if size == 1 && self.best.script.steps.len() == before {
                return;
            }
            size = size.div_ceil(2);
        }
    }

    /// Simplifies the command or query that `place` selects, if `generator` has generated it.
    fn simplify(
        &mut self,
        generator: Option<&dyn Generator>,
        place: impl Fn(&mut Script) -> Option<&mut Encoded>,
    ) {
        let word = place(&mut self.best.script).and_then(|value| value.word);
        let Some((generator, word)) = generator.zip(word) else { return };

        generator.simplify(word, &mut |simpler| {
            self.try_change(|script| {
                if let Some(value) = place(script) {
                    *value = simpler;
                }
            })
        });
    }
}
