//! Runs the experiments on a log, to find out whether and why a state machine is faulty.

use super::{Experiment, Finding, Symptom, pause, scripts};
use crate::simulation::{
    difference::{self, Part},
    failure::Checked,
    instance::{Snapshot, Versions},
    run::{Side, Transcript},
    script::Script,
};

/// The number of runs of B in a search for nondeterminism, because two runs may agree by chance.
pub(super) const REPETITIONS: usize = 16;

/// The number of restores that must reproduce a snapshot before its order counts as fixed.
const RESTORES: usize = 40;

impl Versions {
    /// Returns whether any experiment fails at its first attempt. Only a thorough check includes
    /// [`Experiment::Later`], which takes a second.
    pub(in crate::simulation) fn is_suspect(&self, log: &Script, is_thorough: bool) -> bool {
        use Experiment::{Alone, Crashed, Imported, Later, Repeated, Restored, Upgraded};

        let mut experiments = vec![Alone, Repeated, Crashed, Restored, Imported, Upgraded];
        if is_thorough {
            experiments.push(Later);
        }

        experiments.into_iter().any(|experiment| {
            scripts::generate(self, experiment, log)
                .iter()
                .any(|script| self.attempt(experiment, script, 1).is_some())
        })
    }

    /// Returns the first experiment that fails twice, which rules out the chance tick of a clock.
    pub(in crate::simulation) fn diagnose(&self, log: &Script) -> Option<Finding> {
        use Experiment::{Alone, Crashed, Imported, Later, Repeated, Restored, Upgraded};

        let confirmed = |experiment| {
            scripts::generate(self, experiment, log).iter().find_map(|script| {
                let finding = self.attempt(experiment, script, REPETITIONS)?;
                self.attempt(experiment, script, REPETITIONS).and(Some(finding))
            })
        };
        // Nondeterminism comes first, because it can also cause a panic or violate the invariant.
        [Repeated, Alone, Crashed, Restored, Imported, Upgraded, Later]
            .into_iter()
            .find_map(confirmed)
    }

    /// Runs `experiment` on `script`, and returns the evidence if it fails. B runs up to
    /// `repetitions` times in [`Experiment::Repeated`], and at most once otherwise.
    pub(super) fn attempt(
        &self,
        experiment: Experiment,
        script: &Script,
        repetitions: usize,
    ) -> Option<Finding> {
        let finding_after = |steps: usize, symptom, a, b| {
            let mut script = script.clone();
            script.steps.truncate(steps);
            Finding { experiment, script, symptom, a, b }
        };

        let a = self.run(script, Side::A);
        if experiment == Experiment::Alone {
            let failure = a.failure.clone()?;
            return Some(finding_after(
                steps_through_failure(&a),
                Symptom::Fails(failure),
                a,
                None,
            ));
        }

        pause(experiment);
        let runs = if experiment == Experiment::Repeated { repetitions } else { 1 };
        for _ in 0..runs {
            let b = self.run(script, Side::B);
            if let Some((steps, symptom)) = self.compare(experiment, &a, &b) {
                return Some(finding_after(steps, symptom, a, Some(b)));
            }
        }
        None
    }

    /// Returns the first symptom by which `b` deviates from `a`, after the number of steps that are
    /// needed to show it.
    fn compare(
        &self,
        experiment: Experiment,
        a: &Transcript,
        b: &Transcript,
    ) -> Option<(usize, Symptom)> {
        if let Some((steps, part)) = difference::first(a, b) {
            return Some((steps, Symptom::Differs(part)));
        }

        let has_ended_early = b.observations.len() < a.observations.len();
        if has_ended_early && let Some(failure) = &b.failure {
            return Some((steps_through_failure(b), Symptom::Fails(failure.clone())));
        }

        if experiment == Experiment::Repeated && self.has_lasting_byte_difference(a, b) {
            return Some((steps_completed(b), Symptom::Differs(Part::State)));
        }
        None
    }

    /// Returns whether the last states of `a` and `b` have different bytes, and A's bytes are
    /// reproduced exactly each time that they are restored and captured again. Always returns
    /// `false` for a database, and for a state that is serialized with serde.
    ///
    /// This finds what [`difference::first`] misses, because the default digest of a snapshot
    /// ignores the order of its bytes. A restore keeps the order of a list, where it is a part of
    /// the state, but not that of a hash table, where it is harmless. Whether the bytes differ only
    /// in their order is not checked here.
    fn has_lasting_byte_difference(&self, a: &Transcript, b: &Transcript) -> bool {
        let last =
            |run: &Transcript| Some(run.observations.last()?.state.as_ref()?.payload.clone());
        let Some((a, b)) = last(a).zip(last(b)) else { return false };
        if a == b || self.new.is_on_disk {
            return false;
        }

        let snapshot = Snapshot { version: self.new.version(), bytes: a.bytes().to_vec().into() };
        let is_reproduced = || -> Checked<bool> {
            let mut machine = self.new.create()?;
            machine.restore(&snapshot)?;
            Ok(machine.capture(snapshot.version)?.bytes == snapshot.bytes)
        };
        (0..RESTORES).all(|_| is_reproduced().unwrap_or(false))
    }
}

/// Returns the number of steps that `run` has completed. A transcript has one observation of the
/// initial state, which must be present, and one for each completed step.
fn steps_completed(run: &Transcript) -> usize {
    run.observations.len() - 1
}

/// Returns the number of steps up to and including the one in which `run` has failed. That step has
/// no observation, but the initial state has one, so the two counts are equal.
fn steps_through_failure(run: &Transcript) -> usize {
    run.observations.len()
}
