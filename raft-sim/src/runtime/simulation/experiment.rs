//! Experiments that run the log of a simulation on state machines alone, to isolate a defect.
//!
//! A cluster shows that something is wrong. Each experiment varies one thing between two state
//! machines, A and B, so the first experiment that fails names the cause.

use std::time::Duration;

use super::{
    difference::{self, Part},
    failure::{Cause, Checked, Failure},
    input::{Generator, Generators},
    instance::{Snapshot, Versions},
    run::{Side, Transcript},
    script::{DiskStep, Script, Step},
    value::Encoded,
};

/// The number of runs of B in a search for nondeterminism, because two runs may agree by chance.
const REPETITIONS: usize = 16;

/// The number of restores that must reproduce a snapshot before its order counts as fixed.
const RESTORES: usize = 40;

/// The approximate number of steps between two restarts of a database, which are slow.
const DISK_STRIDE: usize = 8;

/// The number of ticks that cost as much as one attempt in the budget for shrinking.
const TICKS_PER_ATTEMPT: u64 = 1_000;

/// The difference between B and A. Each experiment assumes that the earlier ones pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Experiment {
    /// There is no B. A panics, violates the invariant or cannot be serialized.
    Alone,
    /// B is a repetition of A.
    Repeated,
    /// B commits, crashes and exports.
    Crashed,
    /// B restarts from its snapshots.
    Restored,
    /// B imports into a database that is in use.
    Imported,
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
    /// The last state machine that ran has failed.
    Fails(Failure),
    Differs(Part),
}

impl Finding {
    /// Returns the cause, as far as the experiment alone shows it.
    pub(super) fn cause(&self, is_on_disk: bool) -> Cause {
        if let Symptom::Fails(failure) = &self.symptom
            && (self.b.is_none() || !failure.cause.may_be_consequence())
        {
            return failure.cause;
        }

        let suspect = self.b.as_ref().and_then(|b| b.suspect);
        suspect.unwrap_or(match self.experiment {
            Experiment::Alone | Experiment::Repeated => Cause::OutsideInput,
            Experiment::Crashed | Experiment::Imported => Cause::IncompleteCommit,
            Experiment::Restored if is_on_disk => Cause::IncompleteExport,
            Experiment::Restored => Cause::IncompleteSnapshot,
            Experiment::Upgraded => Cause::MixedVersions,
            Experiment::Later => Cause::Clock,
        })
    }

    /// Returns the cause that the symptom itself proves, which shrinking must preserve.
    fn proven_cause(&self) -> Option<Cause> {
        match &self.symptom {
            Symptom::Fails(failure) if !failure.cause.may_be_consequence() => Some(failure.cause),
            _ => None,
        }
    }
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
        use DiskStep::{Commit, Crash, Export, Import, InterruptedImport};

        let plain = log.plain();
        let mut variants = match experiment {
            Experiment::Alone | Experiment::Repeated | Experiment::Later => return vec![plain],
            Experiment::Crashed | Experiment::Imported if !self.new.is_on_disk => {
                return Vec::new();
            }
            Experiment::Crashed => vec![
                with_disk_steps(&plain, [&[], &[Commit, Crash]]),
                with_disk_steps(&plain, [&[Crash], &[Commit]]),
                with_disk_steps(&plain, [&[Commit], &[Export]]),
            ],
            Experiment::Imported => vec![
                with_disk_steps(&plain, [&[Commit], &[Import]]),
                with_disk_steps(&plain, [&[], &[Commit, InterruptedImport]]),
            ],
            Experiment::Restored => self.restoring_scripts(&plain),
            Experiment::Upgraded if self.old.is_none() => return Vec::new(),
            Experiment::Upgraded => self.upgrading_scripts(plain),
        };

        // A script from a file already has the steps that made it fail.
        let fits = match experiment {
            Experiment::Upgraded => log.has_old_code(),
            Experiment::Restored => !log.has_old_code() && log.has_restores(),
            _ => !log.has_old_code() && log.has_disk_steps(),
        };
        if fits {
            variants.insert(0, log.clone());
        }
        variants
    }

    /// Returns `script` with restores. `into_old` gets the position of the step before each.
    fn with_restores(&self, script: &Script, into_old: impl Fn(usize) -> bool) -> Script {
        let stride = if self.new.is_on_disk { DISK_STRIDE - 1 } else { 1 };
        script.interleaved(|position| {
            let is_due = (position + 1) % stride == 0 || position + 1 == script.steps.len();
            is_due.then(|| Step::Restore { into_old: into_old(position) })
        })
    }

    fn restoring_scripts(&self, plain: &Script) -> Vec<Script> {
        // The newest version comes first, because its snapshots need no conversion.
        let version = self.new.version();
        let newest = (version > 1).then(|| plain.with_versions(|_| version));
        newest.iter().chain([plain]).map(|script| self.with_restores(script, |_| false)).collect()
    }

    fn upgrading_scripts(&self, plain: Script) -> Vec<Script> {
        let old = Script { starts_old: true, ..plain };
        let length = old.steps.len();
        let old_version = self.code(true).version();

        // A simulated cluster goes from version 1 directly to the newest, and may do so at any time.
        let unraised = old.with_versions(|_| old_version);
        let new_version = self.new.version();
        let version_at = |position| if position < length / 2 { old_version } else { new_version };
        let raised = old.with_versions(version_at);

        // Without `to_older` there is no way back, so the upgrade is tried at several points.
        let parts: &[usize] = if self.new.is_on_disk { &[2] } else { &[1, 2, 4, 8] };
        let upgrade = |part: &usize| self.with_restores(&old, |position| position < length / part);
        let alternating = self.with_restores(&old, |position| position % 2 == 1);

        let mut scripts = vec![unraised.clone(), raised];
        if self.new.is_on_disk {
            scripts.push(unraised.interleaved(|position| {
                (position == length / 2).then_some(Step::Disk(DiskStep::Upgrade))
            }));
        }
        scripts.extend(parts.iter().map(upgrade));
        scripts.push(alternating);
        // This comes last, because a value that is misread explains more than a shape.
        scripts.push(Script { steps: vec![Step::Connect], ..old });
        scripts
    }

    fn attempt(&self, experiment: Experiment, script: &Script, runs: usize) -> Option<Finding> {
        let found = |steps: usize, symptom, a, b| {
            let mut script = script.clone();
            script.steps.truncate(steps);
            Some(Finding { experiment, script, symptom, a, b })
        };

        let a = self.run(script, Side::A);
        if experiment == Experiment::Alone {
            return found(a.observations.len(), Symptom::Fails(a.failure.clone()?), a, None);
        }

        pause(experiment);
        let runs = if experiment == Experiment::Repeated { runs } else { 1 };
        for _ in 0..runs {
            let b = self.run(script, Side::B);
            if let Some((steps, part)) = difference::first(&a, &b) {
                return found(steps, Symptom::Differs(part), a, Some(b));
            }

            let steps = b.observations.len();
            if steps < a.observations.len()
                && let Some(failure) = b.failure.clone()
            {
                return found(steps, Symptom::Fails(failure), a, Some(b));
            }
            if experiment == Experiment::Repeated && self.is_reordered(&a, &b) {
                return found(steps - 1, Symptom::Differs(Part::State), a, Some(b));
            }
        }
        None
    }

    /// Returns whether the last snapshots, in a format of the application's own, have the same bytes
    /// in different orders, and the order is a part of the state. A restore keeps the order of a
    /// list, but not that of a hash table.
    fn is_reordered(&self, a: &Transcript, b: &Transcript) -> bool {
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

    /// Returns whether any experiment fails at its first attempt. Only a thorough check includes
    /// [`Experiment::Later`], which takes a second.
    pub(super) fn is_suspect(&self, log: &Script, is_thorough: bool) -> bool {
        use Experiment::{Alone, Crashed, Imported, Later, Repeated, Restored, Upgraded};

        let mut experiments = vec![Alone, Repeated, Crashed, Restored, Imported, Upgraded];
        if is_thorough {
            experiments.push(Later);
        }

        experiments.into_iter().any(|experiment| {
            self.scripts(experiment, log)
                .iter()
                .any(|script| self.attempt(experiment, script, 1).is_some())
        })
    }

    /// Returns the first experiment that fails twice, which rules out the chance tick of a clock.
    pub(super) fn diagnose(&self, log: &Script) -> Option<Finding> {
        use Experiment::{Alone, Crashed, Imported, Later, Repeated, Restored, Upgraded};

        let confirmed = |experiment| {
            self.scripts(experiment, log).iter().find_map(|script| {
                let finding = self.attempt(experiment, script, REPETITIONS)?;
                self.attempt(experiment, script, REPETITIONS).and(Some(finding))
            })
        };
        // Nondeterminism comes first, because it can also cause a panic or violate the invariant.
        [Repeated, Alone, Crashed, Restored, Imported, Upgraded, Later]
            .into_iter()
            .find_map(confirmed)
    }

    /// Removes steps and queries, and simplifies the rest, as long as the experiment still fails.
    pub(super) fn shrink(&self, finding: Finding, generators: Generators<'_>) -> Finding {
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

/// Returns `script` with the two groups of steps in turn, at regular distances and at its end.
fn with_disk_steps(script: &Script, groups: [&[DiskStep]; 2]) -> Script {
    script.interleaved(|position| {
        let remaining = script.steps.len() - 1 - position;
        let group = match remaining % DISK_STRIDE {
            0 => groups[1],
            distance if distance == DISK_STRIDE / 2 => groups[0],
            _ => &[],
        };
        group.iter().copied().map(Step::Disk)
    })
}

struct Search<'a> {
    versions: &'a Versions,
    best: Finding,
    /// The remaining budget. A candidate with many ticks costs several attempts.
    attempts: u64,
}

impl Search<'_> {
    fn try_change(&mut self, change: impl FnOnce(&mut Script)) -> bool {
        let cost = 1 + self.best.a.ticks / TICKS_PER_ATTEMPT;
        let Some(attempts) = self.attempts.checked_sub(cost) else { return false };
        self.attempts = attempts;

        let mut script = self.best.script.clone();
        change(&mut script);
        match self.versions.attempt(self.best.experiment, &script, REPETITIONS) {
            Some(finding) if finding.proven_cause() == self.best.proven_cause() => {
                self.best = finding;
                true
            }
            _ => false,
        }
    }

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
