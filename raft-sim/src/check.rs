//! Helpers that run the simulator from a Rust test.
//!
//! [`check`] and [`fuzz`] run a range of seeds, and [`replay`] runs a saved schedule. As in
//! `raft-sim fuzz`, seeds run on all processors, a run that hangs is reported, and a sample of the
//! runs is repeated to detect nondeterminism.
//!
//! When a seed fails, its schedule is shrunk and written to the temporary directory. The panic
//! message explains the failure and gives a command that reproduces it on any host that has the
//! file.

use core::{
    convert::identity,
    ops::{ControlFlow, Range},
};
use std::{
    path::{Path, PathBuf},
    thread::available_parallelism,
};

use crate::{
    error::CliError,
    files,
    fuzz::{
        divergence,
        finding::quoted,
        guard, pool,
        recipe::Recipe,
        shrink::{Keeper, Limits, SameFailure},
        trial::{self, Ended, Failure},
        watched::{self, WatchedRun},
    },
    oracle::Rule,
    outcome::{RunOptions, RunOutcome, RunStats, Verdict},
    schedule::{Schedule, axes::AxisFilter, plan::Plan, swarm},
    story::{self, lines},
    system::System,
    trace::{
        document::{read_schedule, write_schedule},
        hand_written::HandWritten,
    },
};

/// The limits for shrinking a failure.
const SHRINKING: Limits = Limits { jobs: 1, events: 1_000_000 };

/// [`check`] recognizes the plans of the seeds below this number.
const RECOGNIZED_SEEDS: u64 = 256;

/// Runs `plan` on `system` once for each of `seeds`.
///
/// One plan has only a few kinds of fault. If `plan` is the unchanged result of [`swarm::plan`] for
/// a seed below 256 or for the first of `seeds`, each seed therefore also runs its own plan of the
/// same profile, as in `raft-sim fuzz`. A plan that you have changed is the only one that runs. Use
/// [`fuzz`] to apply your changes to the plan of every seed.
///
/// # Panics
/// Panics with an explanation at the first run that fails, or that differs from its repetition. A
/// run does not fail if its own plan made a liveness goal unreachable.
#[track_caller]
pub fn check(system: &System, plan: &Plan, seeds: Range<u64>) {
    let is_plan_of = |seed| swarm::plan(&plan.profile, seed).is_ok_and(|own| own == *plan);
    let recipe = (0..RECOGNIZED_SEEDS).chain([seeds.start]).any(is_plan_of).then(|| Recipe {
        system: *system,
        profile: plan.profile.clone(),
        axes: AxisFilter::default(),
        settings: Vec::new(),
        script: None,
    });

    check_schedules(system, seeds, |seed| {
        let own = recipe.as_ref().and_then(|recipe| recipe.schedule(seed).ok());
        let given = swarm::schedule(plan.clone(), seed, system.name);
        let own = own.filter(|own| *own != given);
        [given].into_iter().chain(own).collect()
    });
}

/// Runs `seeds` exactly as `raft-sim fuzz` does with the system, profile and overrides of `recipe`.
///
/// # Panics
/// Panics like [`check`], or if `recipe` is invalid.
#[track_caller]
pub fn fuzz(recipe: &Recipe, seeds: Range<u64>) {
    if let Err(error) = recipe.plan(seeds.start) {
        panic!("{error}");
    }
    check_schedules(&recipe.system, seeds, |seed| recipe.schedule(seed).into_iter().collect());
}

/// Replays `schedule`, the contents of a `schedule.json` file, on `system`. The rules listed in
/// `without` are disabled.
///
/// # Panics
/// Panics with an explanation if the run is neither clean nor excused, for example if an invariant
/// is violated or the system panics or hangs, or if `schedule` cannot be parsed. A schedule without
/// a `format` header also causes a panic if it has an unknown name, or lists a fault that is never
/// injected. So does a schedule that was recorded on bare nodes, if `system` is a driver.
#[track_caller]
pub fn replay(system: &System, schedule: &str, without: &[Rule]) {
    let bytes = schedule.as_bytes();
    let schedule = match read_schedule(bytes) {
        Ok(schedule) => schedule,
        Err(error) => panic!("cannot read the schedule: {error}"),
    };
    let hand_written = match HandWritten::check(bytes, &schedule) {
        Ok(hand_written) => hand_written,
        Err(mistakes) => panic!("cannot read the schedule: {mistakes}"),
    };

    let options = RunOptions { trace: true, without: without.to_vec(), ..RunOptions::default() };
    let outcome = watched::execute(system, &schedule, &options).outcome;
    if !passes(&outcome) {
        panic!("{}", explanation(&schedule, &outcome));
    }
    if let Some(missed) =
        hand_written.and_then(|marker| marker.missed_faults(system, &schedule, &outcome))
    {
        panic!("{missed}");
    }

    let driver = outcome.stats.driver;
    if let Some(ignored) = driver.describe_ignored() {
        assert!(
            driver.ignored_exceptions == 0,
            "{ignored}; this is not the run that was recorded, so find the failure again with `fuzz`"
        );
        println!("{ignored}");
    }
}

#[track_caller]
fn check_schedules(
    system: &System,
    seeds: Range<u64>,
    schedules: impl Fn(u64) -> Vec<Schedule> + Sync,
) {
    let Some(found) = search(system, seeds, schedules, SHRINKING, true, &|_| ()) else { return };
    let Found { seed, text, .. } = &found;
    let next_step = found.save(system).map_or_else(identity, |path| replay_command(system, &path));
    panic!("{} failed with seed {seed}: {}\n\n{next_step}", system.name, text.trim_end());
}

/// The first run that has failed.
pub(crate) struct Found {
    pub(crate) seed: u64,
    /// The schedule, which is shrunk if that was possible.
    pub(crate) schedule: Schedule,
    /// The verdict of the schedule, or `None` if its runs differ.
    pub(crate) verdict: Option<Verdict>,
    /// The summary and the explanation of the failure.
    pub(crate) text: String,
}

impl Found {
    /// Writes the schedule to the temporary directory. Returns its path, or an error message.
    pub(crate) fn save(&self, system: &System) -> Result<PathBuf, String> {
        let name = format!("raft-sim-{}-{}.schedule.json", system.name, self.seed);
        let path = std::env::temp_dir().join(name);
        match files::write(&path, write_schedule(&self.schedule).as_bytes()) {
            Ok(()) => Ok(path),
            Err(error) => Err(format!("the schedule could not be saved: {error}")),
        }
    }
}

/// Runs the `schedules` of each seed until one fails, and calls `on_pass` for those that do not.
/// Unless the system `must_repeat` its runs exactly, a failure that does not recur is reported as it is.
pub(crate) fn search(
    system: &System,
    seeds: Range<u64>,
    schedules: impl Fn(u64) -> Vec<Schedule> + Sync,
    shrinking: Limits,
    must_repeat: bool,
    on_pass: &(dyn Fn(&RunStats) + Sync),
) -> Option<Found> {
    let (seed, (schedule, problem)) = first_of(seeds.clone(), |seed| {
        let is_sampled = trial::is_rechecked(seed - seeds.start, seed);
        let repeats = &|has_failed| must_repeat && (is_sampled || has_failed);
        let mut schedules = schedules(seed).into_iter();
        schedules.find_map(|schedule| find_problem(system, schedule, repeats, on_pass))
    })?;

    Some(match problem {
        Problem::Failure(run) => {
            eprintln!("{}: shrinking seed {seed}: {}", system.name, summary(&run.outcome));
            let (schedule, verdict, text) = shrink_and_explain(system, schedule, run, shrinking);
            Found { seed, schedule, verdict: Some(verdict), text }
        }
        Problem::Nondeterminism(text) => Found { seed, schedule, verdict: None, text },
    })
}

/// Calls `work` for `seeds` on all processors, and returns the lowest seed that has a result.
pub(crate) fn first_of<T: Send>(
    seeds: Range<u64>,
    work: impl Fn(u64) -> Option<T> + Sync,
) -> Option<(u64, T)> {
    let jobs = available_parallelism().map_or(1, usize::from);
    let count = Some(seeds.end.saturating_sub(seeds.start));

    let mut first = None;
    let take = |number, result: Option<T>| {
        first = result.map(|result| (seeds.start + number, result));
        if first.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    pool::in_order(jobs, count, |number| work(seeds.start + number), take);
    first
}

enum Problem {
    Failure(WatchedRun),
    Nondeterminism(String),
}

fn find_problem(
    system: &System,
    schedule: Schedule,
    repeats: &dyn Fn(bool) -> bool,
    on_pass: &dyn Fn(&RunStats),
) -> Option<(Schedule, Problem)> {
    let options = RunOptions::default();
    let first = watched::execute(system, &schedule, &options);
    let has_failed = !passes(&first.outcome);

    if repeats(has_failed) && !first.crash.as_ref().is_some_and(guard::Crash::hangs) {
        let left = first.crash.clone().map_or_else(|| Ok(first.outcome.clone()), Err);
        let right = watched::run(system, &schedule, &options);
        if !trial::same(&left, &right) {
            let divergence = divergence::locate(system, &schedule, &options, &left, &right);
            let verdict = summary(&first.outcome);
            let text =
                format!("the system is not deterministic: {divergence}\nfirst run: {verdict}");
            return Some((schedule, Problem::Nondeterminism(text)));
        }
    }
    if !has_failed {
        on_pass(&first.outcome.stats);
    }
    has_failed.then_some((schedule, Problem::Failure(first)))
}

/// Shrinks `schedule` within `limits` if possible, and returns it with its verdict and explanation.
fn shrink_and_explain(
    system: &System,
    schedule: Schedule,
    run: WatchedRun,
    limits: Limits,
) -> (Schedule, Verdict, String) {
    let options = RunOptions::default();
    // A hang is not shrunk, because each candidate that also hangs would leak a thread.
    if let Some(crash) = run.crash.as_ref().filter(|crash| crash.hangs()) {
        let outcome = watched::traced_again(system, &schedule, &options, crash);
        let text = format!("{}\n\n{}", summary(&outcome), explanation(&schedule, &outcome));
        return (schedule, outcome.verdict, text);
    }

    let Ended::Failed(failure) = trial::ended(system, &schedule, &options) else {
        return (schedule, run.outcome.verdict.clone(), summary(&run.outcome));
    };
    let Failure { cause, fingerprint, event, schedule: listed, .. } = *failure;
    let target = SameFailure::new(system, &options, cause, fingerprint, event);
    let Ok((schedule, shrunk)) = target.shrink(listed, limits, &mut Unsaved) else {
        return (schedule, run.outcome.verdict.clone(), summary(&run.outcome));
    };

    let outcome =
        watched::execute(system, &schedule, &RunOptions { trace: true, ..options }).outcome;
    if passes(&outcome) {
        return (schedule, run.outcome.verdict.clone(), summary(&run.outcome));
    }

    let verdict = summary(&outcome);
    let text = explanation(&schedule, &outcome);
    (schedule, outcome.verdict, format!("{verdict}\n{}\n\n{text}", shrunk.told()))
}

/// A [`Keeper`] that saves no intermediate schedules and never stops.
pub(crate) struct Unsaved;

impl Keeper for Unsaved {
    fn keep(&mut self, _: &Schedule) -> Result<(), CliError> {
        Ok(())
    }

    fn stop(&mut self) -> bool {
        false
    }
}

/// Returns the command that replays the schedule at `path`.
fn replay_command(system: &System, path: &Path) -> String {
    let (flag, value) = system.flag();
    let value = quoted(value);
    let path = quoted(&path.to_string_lossy());
    let disabled = system.disabling_flags(&RunOptions::default());
    format!("reproduce: raft-sim replay {flag} {value} {path}{disabled}")
}

pub(crate) const fn passes(outcome: &RunOutcome) -> bool {
    matches!(outcome.verdict, Verdict::Clean | Verdict::Excused(_))
}

pub(crate) fn explanation(schedule: &Schedule, outcome: &RunOutcome) -> String {
    let explanation = story::of_failure(schedule, outcome).unwrap_or_else(|| summary(outcome));
    lines::wrapped(&explanation, lines::WIDTH)
}

fn summary(outcome: &RunOutcome) -> String {
    match &outcome.verdict {
        Verdict::Clean => "clean".to_owned(),
        Verdict::Excused(why) => format!("excused: {why}"),
        Verdict::Violation(broken) => format!("{} broken at event {}", broken.rule, broken.event),
        Verdict::Panic { message, node, event, .. } => {
            format!("n{node} panicked or hung at event {event}: {message}")
        }
        Verdict::Inconclusive(why) => format!("inconclusive: {why}"),
        Verdict::Internal(why) => format!("the simulator failed: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::naive::Bug;

    fn failure(system: &System, plan: &Plan, seeds: Range<u64>) -> Option<String> {
        let caught = std::panic::catch_unwind(|| check(system, plan, seeds)).err()?;
        Some(*caught.downcast::<String>().unwrap())
    }

    #[test]
    fn a_clean_system_passes() {
        let plan = swarm::plan("smoke", 3).unwrap();
        check(&Bug::None.as_system(), &plan, 0..3);
    }

    #[test]
    fn a_failure_is_shrunk_and_explained_and_can_be_replayed() {
        let system = Bug::CommitRegress.as_system();
        let text = failure(&system, &swarm::plan("default", 0).unwrap(), 0..20).unwrap();
        for part in ["monotone broken at event", "shrunk in", "Rule:"] {
            assert!(text.contains(part), "{text}");
        }

        let command = text.lines().last().unwrap();
        let path =
            command.strip_prefix("reproduce: raft-sim replay --system naive+commit-regress ");
        let bytes = std::fs::read(path.unwrap()).unwrap();
        let schedule = read_schedule(&bytes).unwrap();
        assert!(schedule.ops.len() < 10, "{text}");
        let outcome = system.run(&schedule, &RunOptions::default());
        assert!(matches!(outcome.verdict, Verdict::Violation(_)), "{:?}", outcome.verdict);
    }

    #[test]
    fn each_seed_gets_its_own_plan_unless_the_caller_has_changed_the_plan() {
        let plans = (0..).map(|seed| swarm::plan("smoke", seed).unwrap());
        let mut calm =
            plans.into_iter().find(|plan| plan.stratum == "calm" && plan.voters == 3).unwrap();
        let system = Bug::ReignResumed.as_system();
        assert!(failure(&system, &calm, 0..20).is_some());

        calm.chaos_ns += 1;
        assert_eq!(failure(&system, &calm, 0..20), None);
    }
}
