//! The `replay` command, which runs schedules and traces again.
//!
//! For a schedule, the command reports the verdict. For a trace, it also compares every event with
//! the recorded one and reports the first difference. If two replays differ from each other, the
//! system is nondeterministic. If they agree with each other but not with the trace, the program
//! has changed since the trace was written.

use std::{
    fs,
    path::{Path, PathBuf},
};

use raft_json::{Value, json};

use crate::{
    cli::{
        args::ReplayArgs,
        error::CliError,
        exit::Exit,
        interrupt::Interrupt,
        print, resolve,
        subject::{self, RunFile, UNSHRUNK_FILE},
    },
    fuzz::{
        divergence, fingerprint,
        guard::Crash,
        trial,
        watched::{self, WatchedRun},
        window,
    },
    oracle::Rule,
    outcome::{RunOptions, RunOutcome, Verdict},
    replay::{ReplayError, compare},
    schedule::{Exception, Fault, Schedule},
    story,
    system::System,
    trace::{
        hand_written::{FileRole, HandWritten},
        record::Trace,
        spelling,
    },
};

/// The result of replaying one file.
struct ReplayResult {
    path: PathBuf,
    exit: Exit,
    /// A one-sentence summary of the result.
    message: String,
    digest: Option<u64>,
    /// Whether the replay reproduced the trace's digest, or `None` for a schedule or an error.
    exact: Option<bool>,
    fingerprint: Option<String>,
    /// The explanation of the failure, if the run failed.
    story: Option<String>,
}

impl ReplayResult {
    /// Appends the clause `more` to the summary.
    fn append(&mut self, more: &str) {
        self.message = format!("{}; {more}", self.message.trim_end_matches('.'));
    }
}

/// Runs the `replay` command.
///
/// # Errors
/// Fails if an argument is invalid or a path cannot be read.
pub(super) fn run(systems: &[System], args: &ReplayArgs) -> Result<Exit, CliError> {
    if let Some(exit) = super::import::replay(args)? {
        return Ok(exit);
    }

    let without = resolve::rules(&args.without_oracle)?;
    let interrupt = Interrupt::listen();
    let mut files = Vec::new();
    let mut exit = Exit::Clean;
    for path in &args.files {
        let before = files.len();
        collect(path, &mut files)?;
        if files.len() == before {
            print::note(&format!(
                "nothing to replay: found no schedule.json or trace.jsonl in `{}`",
                path.display()
            ));
            exit = Exit::Vacuous;
        }
    }

    let mut all = Vec::new();
    for path in files {
        if let Some(signal) = interrupt.exit() {
            exit = exit.worse(signal);
            break;
        }

        let replayed = match replay(systems, args, &without, &path) {
            Ok(replayed) => replayed,
            // Record the error for this file and continue with the others.
            Err(error) => ReplayResult {
                exit: error.exit(),
                message: error.to_string(),
                digest: None,
                exact: None,
                fingerprint: None,
                story: None,
                path,
            },
        };
        exit = exit.worse(replayed.exit);
        print_result(&replayed, &all, args)?;
        all.push(replayed);
    }

    if args.output.json {
        let value = json!({
            "files": all.iter().map(to_json).collect::<Vec<_>>(),
            "exit": exit.to_json(),
        });
        print::result(&format!("{value:#}"))?;
    }
    Ok(exit)
}

/// Prints the result of one file. `earlier` holds the results of the files before it.
fn print_result(
    replayed: &ReplayResult,
    earlier: &[ReplayResult],
    args: &ReplayArgs,
) -> Result<(), CliError> {
    if replayed.exit == Exit::Usage {
        print::note(&format!("raft-sim: {}", replayed.message));
        return Ok(());
    }
    if args.output.json || (args.output.quiet && replayed.exit == Exit::Clean) {
        return Ok(());
    }

    let message = format!("{}: {}", replayed.path.display(), replayed.message);
    print::result(&story::words::printable(&message))?;

    // Print one explanation per fingerprint, because a directory may hold many schedules with the
    // same cause.
    let is_repeated = earlier.iter().any(|result| result.fingerprint == replayed.fingerprint);
    if let Some(story) = &replayed.story
        && !args.output.quiet
        && !is_repeated
    {
        print::page(&format!("\n{story}"))?;
    }
    Ok(())
}

fn to_json(replayed: &ReplayResult) -> Value {
    json!({
        "file": replayed.path,
        "exit": replayed.exit.to_json(),
        "told": replayed.message,
        "digest": replayed.digest.map(|digest| format!("{digest:016x}")),
        "exact": replayed.exact,
        "fingerprint": replayed.fingerprint,
    })
}

/// Adds `path` to `files`, or all schedules and traces below it if it is a directory.
fn collect(path: &Path, files: &mut Vec<PathBuf>) -> Result<(), CliError> {
    let metadata = fs::metadata(path).map_err(|error| unreadable(path, &error))?;
    if metadata.is_dir() {
        return collect_directory(path, files);
    }
    files.push(path.to_path_buf());
    Ok(())
}

/// Adds all schedules and traces below `directory` to `files`, in name order. A finding's unshrunk
/// schedule is last in its directory, because it takes longest to replay.
fn collect_directory(directory: &Path, files: &mut Vec<PathBuf>) -> Result<(), CliError> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(directory).map_err(|error| unreadable(directory, &error))? {
        entries.push(entry.map_err(|error| unreadable(directory, &error))?.path());
    }
    entries.sort_by_key(|entry| (entry.ends_with(UNSHRUNK_FILE), entry.clone()));

    for entry in entries {
        if entry.is_dir() {
            collect_directory(&entry, files)?;
        } else if is_replayable(&entry) {
            files.push(entry);
        }
    }
    Ok(())
}

fn unreadable(path: &Path, error: &std::io::Error) -> CliError {
    CliError::Unreadable { path: path.to_path_buf(), why: error.to_string() }
}

/// Returns whether `path` is a schedule or trace, rather than a report, history or explanation.
/// Prints a note if the file may have been meant as a schedule.
fn is_replayable(path: &Path) -> bool {
    let name = path.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    if name.ends_with("trace.jsonl") || name == UNSHRUNK_FILE {
        return !name.starts_with('.');
    }

    let role = FileRole::of(path);
    if role == FileRole::Doubtful {
        print::note(&format!("raft-sim: skipped `{}`: not a schedule", path.display()));
    }
    role == FileRole::Schedule
}

fn replay(
    systems: &[System],
    args: &ReplayArgs,
    without: &[Rule],
    path: &Path,
) -> Result<ReplayResult, CliError> {
    let malformed = |why: String| CliError::Malformed { path: path.to_path_buf(), why };
    let trace = match subject::read(path)? {
        RunFile::Schedule(schedule, hand_written) => {
            subject::warn_of_misspellings(path, &schedule);
            let options = subject::options_of_schedule(path, without);
            let replay = Replay::new(systems, args, *schedule, options)?;
            return Ok(replay.schedule(path, hand_written));
        }
        RunFile::Trace(trace) => trace,
    };

    let schedule = trace
        .header
        .schedule
        .clone()
        .ok_or_else(|| malformed(ReplayError::NoSchedule.to_string()))?;
    let options =
        RunOptions { trace_events: trace.events(), ..subject::options_of(&trace.header, without) };
    Replay::new(systems, args, schedule, options)?.trace(path, &trace)
}

struct Replay<'a> {
    system: System,
    schedule: Schedule,
    options: RunOptions,
    args: &'a ReplayArgs,
}

impl<'a> Replay<'a> {
    fn new(
        systems: &[System],
        args: &'a ReplayArgs,
        schedule: Schedule,
        options: RunOptions,
    ) -> Result<Self, CliError> {
        let name = args.system.as_deref().unwrap_or(&schedule.system);
        let system = resolve::system(systems, Some(name))?;
        Ok(Self { system, schedule, options: RunOptions { trace: true, ..options }, args })
    }

    fn run(&self) -> WatchedRun {
        watched::execute(&self.system, &self.schedule, &self.options)
    }

    fn schedule(&self, path: &Path, hand_written: Option<HandWritten>) -> ReplayResult {
        // The ID of a failure and the check of a hand-written schedule need the whole trace.
        let mut run = window::first(&self.system, &self.schedule, &self.options);
        let has_passed = super::run::exit_of(&run.outcome.verdict) == Exit::Clean;
        if !window::fits(&run.outcome) && (!has_passed || hand_written.is_some()) {
            run = self.run();
        }

        let (mut replayed, first) = self.summarize(path, run);
        let unknown = unknown_kinds(&self.schedule);
        if unknown > 0 {
            replayed.append(&format!(
                "skipped {unknown} faults of a kind that this version does not support"
            ));
        }
        if self.args.strict && !spelling::warnings(&self.schedule).is_empty() {
            replayed.append("--strict does not allow unknown names");
            replayed.exit = replayed.exit.worse(Exit::Usage);
        }

        if let Ok(outcome) = &first {
            if let Some(missed) = hand_written
                .and_then(|marker| marker.missed_faults(&self.system, &self.schedule, outcome))
            {
                replayed.message = format!("{missed}; no rule was broken");
                replayed.exit = replayed.exit.worse(Exit::Vacuous);
            }

            if let Some(ignored) = outcome.stats.driver.describe_ignored() {
                replayed.append(&ignored);
            }

            let applied = outcome.fates.applied;
            let listed = outcome.fates.listed;
            if listed > 0 {
                replayed.append(&format!(
                    "applied {applied} of {listed} listed {}s",
                    self.schedule.exception_noun()
                ));
            }
            if self.args.strict && applied < listed {
                replayed.exit = replayed.exit.worse(Exit::Violation);
            }
        }

        if replayed.exit != Exit::Clean {
            self.check_determinism(&first, &mut replayed);
        }
        replayed
    }

    fn trace(&self, path: &Path, trace: &Trace) -> Result<ReplayResult, CliError> {
        let WatchedRun { outcome, crash } = self.run();
        let comparison = compare(trace, *outcome).map_err(|error| CliError::Malformed {
            path: path.to_path_buf(),
            why: error.to_string(),
        })?;
        let (mut replayed, first) =
            self.summarize(path, WatchedRun { outcome: Box::new(comparison.outcome), crash });

        replayed.exact = Some(comparison.exact);
        if comparison.exact {
            replayed.message =
                format!("matches the trace (digest {}); {}", trace.footer.digest, replayed.message);
            return Ok(replayed);
        }

        let location = comparison
            .divergence
            .map_or_else(|| "only the digest differs".to_owned(), |location| location.to_string());
        let header = &trace.header.system;
        let origin = if header.name != self.system.name || header.version != self.system.version {
            format!(" (recorded with {} {})", header.name, header.version)
        } else {
            String::new()
        };
        replayed.message = format!(
            "DIFFERS from the trace{origin}, {} of {} events reproduced: {location}; {}",
            comparison.score.events_met, comparison.score.events, replayed.message
        );

        if self.args.strict {
            replayed.exit = replayed.exit.worse(Exit::Violation);
        }
        self.check_determinism(&first, &mut replayed);
        Ok(replayed)
    }

    /// Runs the schedule a second time, and marks the result as nondeterministic if the runs
    /// differ.
    fn check_determinism(
        &self,
        first: &Result<Box<RunOutcome>, Crash>,
        replayed: &mut ReplayResult,
    ) {
        if first.as_ref().is_err_and(Crash::hangs) {
            // Do not repeat a hang, because each one takes ten seconds and leaks a thread.
            return;
        }

        let second = self.run().into_result();
        if !trial::same(first, &second) {
            let location =
                divergence::locate(&self.system, &self.schedule, &self.options, first, &second);
            replayed.exit = replayed.exit.worse(Exit::Nondeterminism);
            replayed.message = format!("NOT DETERMINISTIC: {location}; {}", replayed.message);
        }
    }

    /// Summarizes `run`, and also returns its outcome or crash.
    fn summarize(
        &self,
        path: &Path,
        run: WatchedRun,
    ) -> (ReplayResult, Result<Box<RunOutcome>, Crash>) {
        let mut replayed = ReplayResult {
            path: path.to_path_buf(),
            exit: super::run::exit_of(&run.outcome.verdict),
            message: story::verdict(&run.outcome.verdict),
            digest: None,
            exact: None,
            fingerprint: None,
            story: story::of_failure(&self.schedule, &run.outcome),
        };

        let result = run.into_result();
        match &result {
            Ok(outcome) => {
                replayed.digest = Some(outcome.digest);
                if let Verdict::Violation(violation) = &outcome.verdict {
                    let id = fingerprint::of_violation(violation, &outcome.trace);
                    replayed.fingerprint = Some(id.to_string());
                }
            }
            Err(crash) => {
                let location = format!("{}:{}", crash.file.display(), crash.line);
                if crash.is_ours() {
                    replayed.exit = Exit::Internal;
                }
                replayed.message = if crash.hangs() {
                    format!("VIOLATION: n{} hangs in event {}", crash.node, crash.event)
                } else {
                    format!("VIOLATION: panic at {location}: {}", crash.message)
                };
                replayed.fingerprint = Some(fingerprint::of_panic(crash).to_string());
            }
        }

        if let Some(id) = &replayed.fingerprint {
            replayed.message.push_str(&format!(" [{id}]"));
        }
        (replayed, result)
    }
}

fn unknown_kinds(schedule: &Schedule) -> usize {
    let faults = schedule.faults.iter().filter(|timed| matches!(timed.fault, Fault::Unknown(_)));
    let exceptions =
        schedule.exceptions.iter().filter(|exception| matches!(exception, Exception::Unknown(_)));
    faults.count() + exceptions.count()
}
