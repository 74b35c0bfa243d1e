//! Turns a log into the scripts of an experiment, by inserting the steps that only B takes.

use super::Experiment;
use crate::simulation::{
    instance::{Code, Versions},
    script::{
        DiskStep::{self, Commit, Crash, Export, Import, InterruptedImport},
        Script, Step,
    },
};

/// The number of log steps in one [`DiskCycle`]. Disk steps are spaced out because they are slow.
const DISK_STRIDE: usize = 8;

/// The number of log steps between two restores of a database. It is odd, so that restores fall on
/// even and odd positions in turn, which [`upgrading_scripts`] uses to alternate between the codes.
const DISK_RESTORE_STRIDE: usize = DISK_STRIDE - 1;

/// The disk steps that B takes in every [`DISK_STRIDE`] steps of the log.
struct DiskCycle {
    halfway: &'static [DiskStep],
    at_end: &'static [DiskStep],
}

/// The cycles of [`Experiment::Crashed`], one for each script.
const CRASH_CYCLES: &[DiskCycle] = &[
    DiskCycle { halfway: &[], at_end: &[Commit, Crash] },
    DiskCycle { halfway: &[Crash], at_end: &[Commit] },
    DiskCycle { halfway: &[Commit], at_end: &[Export] },
];

/// The cycles of [`Experiment::Imported`], one for each script.
const IMPORT_CYCLES: &[DiskCycle] = &[
    DiskCycle { halfway: &[Commit], at_end: &[Import] },
    DiskCycle { halfway: &[], at_end: &[Commit, InterruptedImport] },
];

impl DiskCycle {
    /// Returns `script` with this cycle repeated throughout. Cycles are counted back from the end
    /// of `script`, so that its last step is always followed by `at_end`.
    fn insert_into(&self, script: &Script) -> Script {
        script.interleaved(|position| {
            let last_position = script.steps.len() - 1;
            let steps = match (last_position - position) % DISK_STRIDE {
                0 => self.at_end,
                remaining if remaining == DISK_STRIDE / 2 => self.halfway,
                _ => &[],
            };
            steps.iter().copied().map(Step::Disk)
        })
    }
}

/// Returns the scripts that `experiment` runs for `log`, in the order in which to try them. There
/// are none if the experiment needs a database or old code that the application lacks.
pub(super) fn generate(versions: &Versions, experiment: Experiment, log: &Script) -> Vec<Script> {
    let Versions { new, old } = versions;
    let plain = log.plain();
    let with_cycles =
        |cycles: &[DiskCycle]| cycles.iter().map(|cycle| cycle.insert_into(&plain)).collect();

    let mut scripts = match experiment {
        Experiment::Alone | Experiment::Repeated | Experiment::Later => return vec![plain],
        Experiment::Crashed | Experiment::Imported if !new.is_on_disk => return Vec::new(),
        Experiment::Crashed => with_cycles(CRASH_CYCLES),
        Experiment::Imported => with_cycles(IMPORT_CYCLES),
        Experiment::Restored => restoring_scripts(new, &plain),
        Experiment::Upgraded => {
            let Some(old) = old else { return Vec::new() };
            upgrading_scripts(old, new, plain)
        }
    };

    // A script from a file already has the steps that made it fail, so it is tried first.
    let has_own_steps = match experiment {
        Experiment::Upgraded => log.has_old_code(),
        Experiment::Restored => !log.has_old_code() && log.has_restores(),
        _ => !log.has_old_code() && log.has_disk_steps(),
    };
    if has_own_steps {
        scripts.insert(0, log.clone());
    }
    scripts
}

/// Returns `script` with a restore after every step, or for a database after every
/// [`DISK_RESTORE_STRIDE`] steps and after the last step.
///
/// `into_old` gets the position of the step before a restore, and returns whether B restarts with
/// the old code.
fn with_restores(new: &Code, script: &Script, into_old: impl Fn(usize) -> bool) -> Script {
    let stride = if new.is_on_disk { DISK_RESTORE_STRIDE } else { 1 };
    script.interleaved(|position| {
        let steps_taken = position + 1;
        let is_due = steps_taken % stride == 0 || steps_taken == script.steps.len();
        is_due.then(|| Step::Restore { into_old: into_old(position) })
    })
}

/// Returns `None` also if the state machine fails, which the experiments then report.
fn calendar_since(code: &Code) -> Option<u32> {
    code.create().and_then(|machine| machine.calendar_since()).unwrap_or_default()
}

/// Returns the scripts of [`Experiment::Restored`].
fn restoring_scripts(new: &Code, plain: &Script) -> Vec<Script> {
    // The newest version comes first, because its snapshots need no conversion.
    let version = new.version();
    let newest = (version > 1).then(|| plain.with_versions(calendar_since(new), |_| version));
    newest.iter().chain([plain]).map(|script| with_restores(new, script, |_| false)).collect()
}

/// Returns the scripts of [`Experiment::Upgraded`], in all of which B starts with the old code.
fn upgrading_scripts(old: &Code, new: &Code, plain: Script) -> Vec<Script> {
    let base = Script { starts_old: true, ..plain };
    let length = base.steps.len();
    let middle = length / 2;

    // A simulated cluster goes from version 1 directly to the newest, and may do so at any time.
    let since = calendar_since(new);
    let unraised = base.with_versions(since, |_| old.version());
    let version_at = |position| if position < middle { old.version() } else { new.version() };
    let raised = base.with_versions(since, version_at);
    let mut scripts = vec![unraised.clone(), raised];

    if new.is_on_disk {
        let upgrade_at = |position| (position == middle).then_some(Step::Disk(DiskStep::Upgrade));
        scripts.push(unraised.interleaved(upgrade_at));
    }

    // Without `to_older` there is no way back, so the upgrade is tried at several points. For
    // example, with a divisor of 4, B restarts with the old code in the first quarter of the log.
    let divisors: &[usize] = if new.is_on_disk { &[2] } else { &[1, 2, 4, 8] };
    for divisor in divisors {
        scripts.push(with_restores(new, &base, |position| position < length / divisor));
    }

    let alternating = with_restores(new, &base, |position| position % 2 == 1);
    scripts.push(alternating);

    // Types are compared last, because a misread value explains more than a difference in shape.
    scripts.push(Script { steps: vec![Step::Connect], ..base });
    scripts
}
