//! Runs seeds on the system `runtime`, and turns the first failure into a report.

use std::{
    ops::Range,
    sync::{Arc, Mutex},
};

use raft_core::rsm::ImageError;

use super::{
    case::{self, Execute, Executed, Rollout, Workload},
    explain::Explanation,
    input::{Generator, Generators},
    instance::Versions,
    saved::Saved,
    script::Script,
    value::{Encoded, shortened},
};
use crate::{
    check::{self, Unsaved},
    escape::neutralised,
    fuzz::{
        shrink::{self, Attempt, Ended, Limits},
        watched,
    },
    oracle::Violation,
    outcome::{RunOptions, RunOutcome, Verdict},
    schedule::Schedule,
    trace::document::read_schedule,
};

/// The maximum number of seeds whose workloads are generated together. Generators need not be
/// `Send`, so this happens on the caller's thread.
const BATCH_MAX: u64 = 128;

/// The budget for shrinking a schedule. It is small because tests are often built without optimisation.
const SHRINKING: Limits = Limits { jobs: 1, events: 150_000 };

const NEEDS_CLUSTER: &str = "The state machines pass when they run this log without a cluster. \
    Check that `restore` replaces the whole state, that `query` changes nothing, and that `scope` \
    covers the keys that commands report. If so, this may be a bug in raft-runtime or in the \
    simulator; please report it with the file.";

/// The parts of a simulation that several threads share.
pub(super) struct Runner {
    pub(super) versions: Versions,
    pub(super) execute: Execute,
    pub(super) rollout: Rollout,
}

pub(super) struct Report {
    pub(super) headline: &'static str,
    pub(super) text: String,
    pub(super) saved: Saved,
}

/// The result of running a range of seeds.
pub(super) enum SeedsOutcome {
    Passed(Totals),
    /// `seed` is the lowest one that fails.
    Failed {
        seed: u64,
        report: Box<Report>,
    },
}

/// The input and the results of one simulated cluster.
struct ClusterRun {
    schedule: Schedule,
    workload: Arc<Workload>,
    /// The outcome, or a sentence about a panic or a hang.
    outcome: Result<RunOutcome, String>,
    /// The cluster's log, unless the run hangs.
    log: Option<Script>,
    followed: Vec<Encoded>,
}

/// Returns whether a run shows a defect. A run that exceeds its budget of events does not.
const fn has_failed(outcome: &Result<RunOutcome, String>) -> bool {
    match outcome {
        Ok(outcome) => {
            !check::passes(outcome) && !matches!(outcome.verdict, Verdict::Inconclusive(_))
        }
        Err(_) => true,
    }
}

/// The statistics of the seeds that passed.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) commands: u64,
    pub(super) inconclusive: u64,
    pub(super) rejected_snapshots: u64,
    /// The runs in which the group reached the version of the new code.
    pub(super) upgrades: u64,
}

impl Runner {
    fn run(&self, schedule: Schedule, workload: Arc<Workload>, options: RunOptions) -> ClusterRun {
        let job = {
            let execute = self.execute;
            let versions = self.versions.clone();
            let schedule = schedule.clone();
            let workload = Arc::clone(&workload);
            move || execute(&versions, &schedule, workload, &options)
        };

        let (outcome, log, followed) = match watched::wait(job) {
            Ok(Executed { outcome, log, followed }) => {
                (outcome.map_err(|panic| format!("The code {panic}")), Some(log), followed)
            }
            Err(hang) => {
                let node = hang.crash.node;
                let how = &hang.crash.message;
                (
                    Err(format!("n{node} hangs: {how}. Look for an endless loop or a lock.")),
                    None,
                    Vec::new(),
                )
            }
        };
        ClusterRun { schedule, workload, outcome, log, followed }
    }

    /// Continues the log of `run` until its deadlines have passed.
    fn pass_deadlines(&self, mut run: ClusterRun, is_thorough: bool) -> ClusterRun {
        if let Some(log) = &mut run.log {
            self.versions.pass_deadlines(log, is_thorough);
        }
        run
    }

    /// Rejects a command that an upgraded cluster would never accept, and so would never test.
    fn check_needs(&self, workload: &Workload) -> Result<(), String> {
        if self.versions.old.is_none() {
            return Ok(());
        }

        let version = self.versions.new.version();
        for command in workload.all_commands() {
            if let Ok(needs) = (self.versions.new.needs)(command)
                && needs > version
            {
                return Err(format!(
                    "`Machine::needs` returns {needs} for {}, but `Machine::VERSION` is {version}, \
                     so no cluster ever accepts that command; raise `VERSION`",
                    shortened(&command.json)
                ));
            }
        }
        Ok(())
    }

    /// Runs `seeds` until one fails. Returns an error if no usable workload can be generated.
    pub(super) fn check(
        &self,
        seeds: Range<u64>,
        commands: &dyn Generator,
        queries: Option<&dyn Generator>,
    ) -> Result<SeedsOutcome, String> {
        let totals = Mutex::new(Totals::default());
        let mut next = seeds.start;
        while next < seeds.end {
            // Most defects show in the first seeds, so the batches start small.
            let size = (next - seeds.start).clamp(4, BATCH_MAX);
            let batch = next..seeds.end.min(next.saturating_add(size));
            let generate = |seed| case::generate(seed, self.rollout, commands, queries);
            let cases = batch.clone().map(generate).collect::<Result<Vec<_>, _>>()?;
            cases.iter().try_for_each(|(_, workload)| self.check_needs(workload))?;

            let first = check::first_of(batch.clone(), |seed| {
                let (schedule, workload) = cases[(seed - batch.start) as usize].clone();
                let run = self.run(schedule, Arc::new(workload), RunOptions::default());
                let is_thorough = seed == seeds.start;
                let run = self.pass_deadlines(run, is_thorough);
                if self.is_suspect(&run, is_thorough) {
                    return Some(run);
                }
                self.count(&run, &mut *totals.lock().ok()?);
                None
            });

            next = batch.end;
            if let Some((seed, suspect)) = first {
                let report = self.report(suspect, Generators { commands, queries });
                return Ok(SeedsOutcome::Failed { seed, report: Box::new(report) });
            }
        }
        Ok(SeedsOutcome::Passed(totals.into_inner().unwrap_or_default()))
    }

    /// Returns whether an old node has stopped at a snapshot in the new format. That is the documented
    /// behaviour without `to_older`, and upgrading the node ends it.
    fn has_rejected_snapshot(&self, run: &ClusterRun) -> bool {
        if self.rollout.can_roll_back {
            return false;
        }
        let Some(old) = &self.versions.old else { return false };
        let Some(violation) = run.violation() else { return false };

        let error =
            ImageError::NewerVersion { version: self.versions.new.version(), known: old.version() };
        violation.reason.contains(&error.to_string())
    }

    fn is_suspect(&self, run: &ClusterRun, is_thorough: bool) -> bool {
        let cluster_fails = has_failed(&run.outcome) && !self.has_rejected_snapshot(run);
        cluster_fails
            || run.log.as_ref().is_some_and(|log| self.versions.is_suspect(log, is_thorough))
    }

    fn count(&self, run: &ClusterRun, totals: &mut Totals) {
        let (Ok(outcome), Some(log)) = (&run.outcome, &run.log) else { return };
        totals.commands += outcome.stats.commits;
        if matches!(outcome.verdict, Verdict::Inconclusive(_)) {
            totals.inconclusive += 1;
        }
        if self.has_rejected_snapshot(run) {
            totals.rejected_snapshots += 1;
        }

        let last = log.steps.last().and_then(|step| step.context());
        if last.is_some_and(|at| at.version == self.versions.new.version()) {
            totals.upgrades += 1;
        }
    }

    /// Repeats a saved failure, and returns its report if it still fails.
    pub(super) fn replay(&self, saved: Saved) -> Result<Option<Report>, String> {
        match saved {
            Saved::Script(script) => Ok(self.isolate(&script, None)),
            Saved::Run { schedule, workload } => {
                let schedule = read_schedule(schedule.to_string().as_bytes());
                let schedule = schedule.map_err(|error| error.to_string())?;
                let run = self.run(schedule, Arc::new(workload), traced());
                Ok(self.is_suspect(&run, false).then(|| {
                    let isolated = run.log.as_ref().and_then(|log| self.isolate(log, None));
                    isolated.unwrap_or_else(|| describe(&run, ""))
                }))
            }
        }
    }

    /// Explains `log` by an experiment without a cluster, and shrinks it if there are generators.
    fn isolate(&self, log: &Script, generators: Option<Generators<'_>>) -> Option<Report> {
        let mut finding = self.versions.diagnose(log)?;
        if let Some(generators) = generators {
            finding = self.versions.shrink(finding, generators);
        }
        let Explanation { headline, text } = finding.explain(&self.versions);
        Some(Report { headline, text, saved: Saved::Script(finding.script) })
    }

    fn report(&self, suspect: ClusterRun, generators: Generators<'_>) -> Report {
        let isolated = suspect.log.as_ref().and_then(|log| self.isolate(log, Some(generators)));
        isolated.or_else(|| self.shrink_run(&suspect)).unwrap_or_else(|| describe(&suspect, ""))
    }

    /// Shrinks the schedule of a violation. Returns `None` if there is none, or it does not repeat.
    fn shrink_run(&self, suspect: &ClusterRun) -> Option<Report> {
        let run = |schedule: &Schedule, options| {
            self.run(schedule.clone(), Arc::clone(&suspect.workload), options)
        };
        let original = suspect.violation()?;
        println!("shrinking the run that failed with: {}", neutralised(&original.reason));

        let kind =
            |violation: &Violation| (violation.rule, violation.defect, violation.cause.clone());
        let attempt = |schedule: &Schedule| {
            let candidate =
                run(schedule, RunOptions { materialise: true, ..RunOptions::default() });
            let is_same = candidate.violation().map(kind) == Some(kind(original));
            let fails = is_same && !self.has_rejected_snapshot(&candidate);
            // A candidate that hangs leaks its thread, so it ends the search.
            let hangs = Attempt { fails, cost: SHRINKING.events, run: None };
            candidate.outcome.map_or(hangs, |outcome| Attempt::of(fails, outcome))
        };

        let listed = run(&suspect.schedule, RunOptions { materialise: true, ..Default::default() });
        let listed = listed.outcome.ok()?.materialised?;
        // Most defects of a state machine need no faults, and runs without faults are short.
        let calm = Schedule { faults: Vec::new(), exceptions: Vec::new(), ..listed.clone() };
        let start = if attempt(&calm).fails { calm } else { listed };
        let (schedule, shrunk) =
            shrink::shrink_target(start, &attempt, SHRINKING, &mut Unsaved).ok()?;

        let smallest = run(&schedule, traced());
        let limit = if shrunk.ended == Ended::Minimal { "" } else { " It may not be minimal." };
        let preface = format!("The run was shrunk to {}.{limit}\n\n", shrunk.after);
        smallest.violation().map(|_| describe(&smallest, &preface))
    }
}

impl ClusterRun {
    const fn violation(&self) -> Option<&Violation> {
        match &self.outcome {
            Ok(RunOutcome { verdict: Verdict::Violation(violation), .. }) => Some(violation),
            _ => None,
        }
    }
}

fn traced() -> RunOptions {
    RunOptions { trace: true, ..RunOptions::default() }
}

/// Reports a failure that no experiment reproduces.
fn describe(run: &ClusterRun, preface: &str) -> Report {
    let text = match &run.outcome {
        Err(sentence) => format!("{sentence}\n"),
        Ok(outcome) if has_failed(&run.outcome) => {
            let explanation = check::explanation(&run.schedule, outcome);
            format!("{preface}{}\n\n{NEEDS_CLUSTER}\n", explanation.trim_end())
        }
        Ok(_) => "Two state machines differed on the log of this run, but did not when they were \
                  run again. Look for a clock, a random number or a global variable.\n"
            .into(),
    };
    let mut workload = Workload::clone(&run.workload);
    workload.followed.clone_from(&run.followed);
    Report { headline: "the cluster fails", text, saved: Saved::run(&run.schedule, &workload) }
}
