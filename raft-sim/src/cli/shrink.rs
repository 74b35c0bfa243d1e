//! The `shrink` command, which reduces a failing schedule to a minimal one that fails for the same
//! reason.
//!
//! Shrinking can be slow and can be interrupted, so the smallest schedule so far is always on disk.
//! If it cannot be written, the result is still printed.

use std::path::{Path, PathBuf};

use raft_json::json;

use crate::{
    cli::{
        args::ShrinkArgs,
        error::CliError,
        exit::Exit,
        fuzz::publish::OutputErrors,
        interrupt::Interrupt,
        print,
        progress::Progress,
        resolve,
        subject::{self, Subject},
    },
    files,
    fuzz::{
        finding,
        shrink::{Keeper, Limits, SameFailure, Shrunk, Size},
        trial::{self, Cause, Ended, Failure},
        watched,
    },
    outcome::RunOptions,
    schedule::Schedule,
    story,
    trace::document,
};

/// The default parent directory for results, used without `--out`.
const DEFAULT_DIRECTORY: &str = "shrunk";

/// Runs the `shrink` command.
///
/// # Errors
/// Fails if an argument is invalid, the input cannot be read, or the output cannot be written.
pub(super) fn run(systems: &[crate::system::System], args: &ShrinkArgs) -> Result<Exit, CliError> {
    if let Some(out) = &args.out {
        files::can_be_folder(out)?;
    }

    let mut subject = subject::find(systems, &args.subject, &args.plan)?;
    // The saved files must name the system that failed, so that `replay` selects it.
    subject.system.name.clone_into(&mut subject.schedule.system);

    let jobs = resolve::jobs(args.jobs)?;
    let interrupt = Interrupt::listen();
    match run_once(&subject) {
        Ended::Failed(failure) => shrink(&subject, *failure, args, jobs, interrupt),
        Ended::Internal(why) => Err(CliError::Internal(why)),
        Ended::Clean | Ended::Excused(_) | Ended::Inconclusive(_) => {
            print::note(&format!(
                "{} breaks no rule on {}, so there is nothing to shrink",
                subject.name, subject.system.name
            ));
            Ok(Exit::Vacuous)
        }
    }
}

/// Shrinks the `failure` of `subject`, and saves and prints the result.
fn shrink(
    subject: &Subject,
    failure: Failure,
    args: &ShrinkArgs,
    jobs: usize,
    interrupt: Interrupt,
) -> Result<Exit, CliError> {
    let Subject { system, options, .. } = subject;
    let Failure { cause, fingerprint, event, node, schedule, .. } = failure;
    let directory = args
        .out
        .clone()
        .unwrap_or_else(|| Path::new(DEFAULT_DIRECTORY).join(fingerprint.to_string()));
    let file = directory.join("schedule.json");
    let mut keeper = ScheduleWriter {
        file: file.clone(),
        progress: Progress::without_count(args.output.quiet),
        interrupt,
        output_errors: OutputErrors::default(),
    };

    if let Cause::Panic(crash) = &cause
        && crash.hangs()
    {
        let exit = report_hang(&subject.name, node, event, &file, args)?;
        let outcome = watched::traced_again(system, &schedule, options, crash);
        let written = finding::write_run(&directory, system, options, &schedule, Some(&outcome));
        keeper.output_errors.record(written);
        return Ok(keeper.output_errors.exit(exit));
    }

    if !args.output.quiet {
        let rule = cause.id();
        let size = Size::of(&schedule);
        print::note(&format!("{} breaks {rule} [{fingerprint}] with {size}", subject.name));
    }
    let target = SameFailure::new(system, options, cause.clone(), fingerprint, event);
    keeper.keep(&schedule)?;
    let limits = Limits { jobs, events: args.shrink_events };
    let (schedule, shrunk) = target.shrink(schedule, limits, &mut keeper)?;
    keeper.progress.finish();

    let traced = RunOptions { trace: true, ..options.clone() };
    let outcome = watched::execute(system, &schedule, &traced).outcome;
    let ScheduleWriter { interrupt, mut output_errors, .. } = keeper;
    if !output_errors.any() {
        let written = finding::write_run(&directory, system, options, &schedule, Some(&outcome));
        output_errors.record(written);
    }

    let saved = (!output_errors.any()).then(|| file.display().to_string());
    if args.output.json {
        let mut value = raft_json::json!(shrunk);
        value["fingerprint"] = fingerprint.to_string().into();
        value["oracle"] = cause.group_id().into();
        value["rule"] = cause.id().into();
        value["schedule"] = saved.into();
        print::result(&format!("{value:#}"))?;
    } else {
        let saved = saved.unwrap_or_else(|| "the shrunk schedule could not be saved".to_owned());
        print::result(&format!("{}\n{saved}", shrunk.told()))?;
        if let Some(story) = story::of_failure(&schedule, &outcome) {
            print::page(&format!("\n{}", story.trim_end()))?;
        }
    }
    Ok(interrupt.exit().unwrap_or_else(|| output_errors.exit(Exit::Clean)))
}

/// Runs `subject` and returns its result, treating a hang as a failure.
fn run_once(subject: &Subject) -> Ended {
    let system = subject.system;
    let schedule = subject.schedule.clone();
    let options = subject.options.clone();
    let ended = watched::wait(move || trial::ended(&system, &schedule, &options));
    ended.unwrap_or_else(|hang| trial::crashed(&hang.crash, subject.schedule.clone()))
}

/// Reports that a hanging run is not shrunk, because each candidate that also hangs would take ten
/// seconds and leak a thread.
fn report_hang(
    name: &str,
    node: Option<u64>,
    event: u64,
    file: &Path,
    args: &ShrinkArgs,
) -> Result<Exit, CliError> {
    print::note(&format!(
        "{name} hangs at n{} in event {event}. The schedule is saved without shrinking, because \
         each attempt that hangs would leak a thread",
        node.unwrap_or(0)
    ));
    if args.output.json {
        let value = json!({ "oracle": "hang", "schedule": file.to_string_lossy() });
        print::result(&format!("{value:#}"))?;
    } else {
        print::result(&file.display().to_string())?;
    }
    Ok(Exit::Violation)
}

struct ScheduleWriter {
    file: PathBuf,
    progress: Progress,
    interrupt: Interrupt,
    output_errors: OutputErrors,
}

impl Keeper for ScheduleWriter {
    fn keep(&mut self, best: &Schedule) -> Result<(), CliError> {
        // Stop writing after the first error, so that it is reported only once.
        if !self.output_errors.any() {
            let text = document::write_schedule(best);
            self.output_errors.record(files::write(&self.file, text.as_bytes()));
        }
        Ok(())
    }

    fn stop(&mut self) -> bool {
        self.interrupt.raised()
    }

    fn progress(&mut self, so_far: &Shrunk) {
        self.progress.shrinking(so_far);
    }
}
