//! Experiments that run the log of a simulation on state machines alone, to isolate a defect.
//!
//! A cluster shows that something is wrong. Each experiment varies one thing between two state
//! machines, A and B, so the first experiment that fails names the cause.

use std::time::Duration;

use super::{
    difference::{self, Part},
    input::{Encoded, Generator},
    instance::{Transcript, Versions},
    script::{Script, Step},
};

/// The number of runs of B in a search for nondeterminism, because two runs may agree by chance.
const REPETITIONS: usize = 16;

/// The difference between B and A. Each experiment assumes that the earlier ones pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Experiment {
    /// There is no B. A panics, violates the invariant or cannot be serialized.
    Alone,
    /// B is a repetition of A.
    Repeated,
    /// B restarts from its snapshots.
    Restored,
    /// B also runs the old code.
    Upgraded,
    /// B runs a second later, which reveals a clock with a low resolution.
    Later,
}

/// The evidence from an experiment that has failed.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) experiment: Experiment,
    /// The steps up to the symptom.
    pub(super) script: Script,
    pub(super) symptom: Symptom,
    pub(super) a: Transcript,
    pub(super) b: Option<Transcript>,
}

#[derive(Debug)]
pub(super) enum Symptom {
    /// The last state machine that ran has failed, as this sentence describes.
    Fails(String),
    Differs(Part),
}

/// Lets the wall clock advance, which a correct state machine cannot notice.
#[expect(clippy::disallowed_methods, reason = "the experiment is about the wall clock")]
pub(super) fn pause(experiment: Experiment) {
    match experiment {
        Experiment::Repeated => std::thread::sleep(Duration::from_millis(1)),
        Experiment::Later => std::thread::sleep(Duration::from_millis(1_001)),
        _ => {}
    }
}

impl Versions {
    /// Returns the scripts that `experiment` runs for a log.
    fn scripts(&self, experiment: Experiment, log: &Script) -> Vec<Script> {
        let plain = log.without_restores();
        let variants = match experiment {
            Experiment::Restored => vec![plain.with_restores(|_| false)],
            Experiment::Upgraded if self.old.is_none() => Vec::new(),
            Experiment::Upgraded => {
                let old = Script { starts_old: true, ..plain };
                // Without `to_older` there is no way back, so the upgrade is tried at several points.
                let upgrade = |after: usize| old.with_restores(|at| at < after);
                let points = [1, 2, 4, 8].map(|part| upgrade(old.steps.len() / part));
                points.into_iter().chain([old.with_restores(|at| at % 2 == 1)]).collect()
            }
            _ => return vec![plain],
        };
        // A script from a file already has the restores that made it fail.
        let fits = match experiment {
            Experiment::Upgraded => log.has_old_code(),
            _ => !log.has_old_code() && log.steps.iter().any(|step| step.context().is_none()),
        };
        fits.then(|| log.clone()).into_iter().chain(variants).collect()
    }

    fn attempt(&self, experiment: Experiment, script: &Script, runs: usize) -> Option<Finding> {
        let found = |steps: usize, symptom, a, b| {
            let mut script = script.clone();
            script.steps.truncate(steps);
            Some(Finding { experiment, script, symptom, a, b })
        };
        let a = self.run(script, true);
        if experiment == Experiment::Alone {
            return found(a.observations.len(), Symptom::Fails(a.failure.clone()?), a, None);
        }
        pause(experiment);
        for _ in 0..if experiment == Experiment::Repeated { runs } else { 1 } {
            let b = self.run(script, false);
            if let Some((steps, part)) = difference::first(&a, &b) {
                return found(steps, Symptom::Differs(part), a, Some(b));
            }
            let steps = b.observations.len();
            if let Some(why) = b.failure.clone().filter(|_| steps < a.observations.len()) {
                return found(steps, Symptom::Fails(why), a, Some(b));
            }
        }
        None
    }

    /// Returns whether any experiment fails at its first attempt. Only a `patient` check waits for
    /// the wall clock.
    pub(super) fn is_suspect(&self, log: &Script, is_patient: bool) -> bool {
        use Experiment::{Alone, Later, Restored, Upgraded};
        // A difference that a repetition would show also shows after a restore.
        [Alone, Restored, Upgraded].into_iter().chain(is_patient.then_some(Later)).any(|it| {
            self.scripts(it, log).iter().any(|script| self.attempt(it, script, 1).is_some())
        })
    }

    /// Returns the first experiment that fails twice, which rules out the chance tick of a clock.
    pub(super) fn diagnose(&self, log: &Script) -> Option<Finding> {
        use Experiment::{Alone, Later, Repeated, Restored, Upgraded};
        let confirmed = |experiment| {
            self.scripts(experiment, log).iter().find_map(|script| {
                let finding = self.attempt(experiment, script, REPETITIONS)?;
                self.attempt(experiment, script, REPETITIONS).and(Some(finding))
            })
        };
        // Nondeterminism comes first, because it can also cause a panic or violate the invariant.
        [Repeated, Alone, Restored, Upgraded, Later].into_iter().find_map(confirmed)
    }

    /// Removes steps and queries, and simplifies the rest, as long as the experiment still fails.
    pub(super) fn shrink(
        &self,
        finding: Finding,
        generators: [Option<&dyn Generator>; 2],
    ) -> Finding {
        let attempts = if finding.experiment == Experiment::Later { 3 } else { 3_000 };
        let mut search = Search { versions: self, best: finding, attempts };
        search.remove_steps();
        let [commands, queries] = generators;
        for at in (0..search.best.script.queries.len()).rev() {
            search.try_change(|script| drop(script.queries.remove(at)));
        }
        for at in 0..search.best.script.queries.len() {
            search.simplify(queries, |script| script.queries.get_mut(at));
        }
        for at in 0..search.best.script.steps.len() {
            search.simplify(commands, |script| match script.steps.get_mut(at) {
                Some(Step::Command(_, command)) => Some(command),
                _ => None,
            });
        }
        search.remove_steps();
        search.best
    }
}

struct Search<'a> {
    versions: &'a Versions,
    best: Finding,
    /// The number of candidates that may still be tried.
    attempts: usize,
}

impl Search<'_> {
    fn try_change(&mut self, change: impl FnOnce(&mut Script)) -> bool {
        let Some(attempts) = self.attempts.checked_sub(1) else { return false };
        self.attempts = attempts;
        let mut script = self.best.script.clone();
        change(&mut script);
        let finding = self.versions.attempt(self.best.experiment, &script, REPETITIONS);
        finding.map(|finding| self.best = finding).is_some()
    }

    fn remove_steps(&mut self) {
        let mut size = self.best.script.steps.len().saturating_sub(1).max(1);
        loop {
            let (before, mut at) = (self.best.script.steps.len(), 0);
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

    fn simplify(
        &mut self,
        generator: Option<&dyn Generator>,
        place: impl Fn(&mut Script) -> Option<&mut Encoded>,
    ) {
        let word = place(&mut self.best.script).and_then(|value| value.word);
        let Some((generator, word)) = generator.zip(word) else { return };
        generator.simplify(word, &mut |simpler| {
            self.try_change(|script| place(script).into_iter().for_each(|it| *it = simpler.clone()))
        });
    }
}
