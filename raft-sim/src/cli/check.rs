//! The `check` command, which checks history files for linearizability.
//!
//! The command is independent of the simulator and accepts histories from any system. Each file
//! gets one of three distinct verdicts: linearizable, not linearizable, or unknown. The most urgent
//! result among the files determines the exit code.

mod input;
mod reference;
mod verdict;

use std::{path::Path, time::Duration};

use bytesize::ParseOptions;
use input::{Found, Source};
use raft_json::{Value, json};

use crate::{
    cli::{
        args::CheckArgs, error::CliError, exit::Exit, interrupt::Interrupt, print,
        progress::Stopwatch, resolve,
    },
    lin::{
        Budget, Level, Verdict,
        formats::{
            Assumption, FileAnswer, FileOptions, Format, Initial, ModelName, ReadOptions, Unused,
            Violation, check_file_as, convert,
        },
        history::HistoryError,
        html,
    },
    report::json::decimal,
};

/// Runs the `check` command.
///
/// # Errors
/// Fails if an argument is invalid, a directory or the file to convert cannot be read, or the
/// output cannot be written.
pub(super) fn run(args: &CheckArgs) -> Result<Exit, CliError> {
    let options = FileOptions {
        format: parse_name("format", args.format.as_deref(), Format::ALL, Format::name)?,
        model: parse_name("model", args.model.as_deref(), ModelName::ALL, ModelName::name)?,
        level: parse_name("level", Some(&args.level), Level::ALL, Level::name)?.unwrap_or_default(),
        budget: Budget {
            configurations: args.configurations,
            memory_bytes: memory_bytes(&args.memory)?,
        },
        explain: args.explain || args.html.is_some(),
    };
    let time_ms = resolve::duration_ms(&args.time)?;

    if let Some(runs) = args.twin {
        return reference::run(args, runs);
    }

    let initial = Initial::parse(&args.initial).map_err(|expected| CliError::BadValue {
        what: "--initial".into(),
        given: args.initial.join(" "),
        expected,
    })?;
    let mut read = ReadOptions::default();
    if args.keyed || args.whole {
        read.keyed = Some(args.keyed);
    }
    read.initial = initial;
    read.ignored_fields.clone_from(&args.ignore_field);
    for name in &args.assume {
        let assumption = parse_name("assumption", Some(name), Assumption::ALL, Assumption::name)?;
        read.assumptions.extend(assumption);
    }
    if let Some(to) = parse_name("format", args.convert.as_deref(), Format::ALL, Format::name)? {
        return convert_file(args, &options, &read, to, time_ms);
    }

    check_files(args, &options, &read, time_ms)
}

/// Checks every history that `args` names, each for at most `time_ms`.
fn check_files(
    args: &CheckArgs,
    options: &FileOptions,
    read: &ReadOptions,
    time_ms: u64,
) -> Result<Exit, CliError> {
    let interrupt = Interrupt::listen();
    let mut exit = Exit::Clean;
    let found = all_files(args, options, &mut exit)?;

    let mut totals = Totals::default();
    let mut page = args.html.as_deref();
    for source in &found.sources {
        if interrupt.raised() {
            break;
        }

        // The time for which a pipe waits for its writer does not count.
        let content = source.read(&options.budget);
        let watch = Stopwatch::start();
        let mut stop = || interrupt.raised() || watch.millis() >= time_ms;
        let result = content.map_err(Failure::from).and_then(|content| {
            let mut stop_explaining = explanation_timeout(watch, content.len());
            check_file_as(&content, options, read, &mut stop, &mut stop_explaining)
                .map_err(|error| Failure::of(&source.path, &error))
        });
        let checked = Checked { path: &source.path, result, took: watch.elapsed() };

        checked.print(args, options.level)?;
        if let Some(file) = page
            && let Some(html) = checked.html()
        {
            write_file(file, &html)?;
            page = None;
        }
        exit = exit.worse(checked.exit());
        totals.add(&checked, options.level);
    }

    if let Some(signal) = interrupt.exit() {
        exit = exit.worse(signal);
    }
    totals.print(args, &found, options.level, exit)?;
    if let Some(file) = page
        && !args.output.quiet
    {
        let file = file.display();
        print::note(&format!(
            "raft-sim: {file} was not written because there is no violation with an explanation"
        ));
    }
    Ok(exit)
}

/// The result of checking one history.
struct Checked<'a> {
    path: &'a Path,
    result: Result<FileAnswer, Failure>,
    took: Duration,
}

impl Checked<'_> {
    const fn exit(&self) -> Exit {
        match &self.result {
            Ok(answer) => exit_of(&answer.file.report.verdict),
            Err(failure) => failure.exit,
        }
    }

    /// Prints the verdict and the warnings, or the reason why there is no verdict.
    fn print(&self, args: &CheckArgs, level: Level) -> Result<(), CliError> {
        match &self.result {
            Ok(answer) => {
                if !args.output.json && (!args.output.quiet || self.exit() != Exit::Clean) {
                    let text = verdict::describe(self.path, answer, level, args.explain, self.took);
                    print::result(&text)?;
                }
                warn(self.path, &answer.unused);
            }
            Err(failure) => print::note(&format!("raft-sim: {}", failure.error)),
        }
        Ok(())
    }

    /// Returns the page for `--html`, if there is a violation with an explanation.
    fn html(&self) -> Option<String> {
        let answer = self.result.as_ref().ok()?;
        let violation = answer.violation.as_ref()?;
        let explanation = answer.file.explanation.as_ref()?;

        let name = self.path.display().to_string();
        Some(html::page_in_words(&name, violation, &answer.hints, explanation))
    }
}

/// The results of the histories that have been checked so far.
#[derive(Default)]
struct Totals {
    /// The JSON report of each history.
    reports: Vec<Value>,
    passed: u64,
    violated: u64,
    unknown: u64,
    unreadable: u64,
    took: Duration,
}

impl Totals {
    fn add(&mut self, checked: &Checked<'_>, level: Level) {
        match checked.exit() {
            Exit::Clean => self.passed += 1,
            Exit::Violation => self.violated += 1,
            Exit::Inconclusive => self.unknown += 1,
            _ => self.unreadable += 1,
        }
        self.took += checked.took;
        self.reports.push(to_json(checked, level));
    }

    /// Prints the JSON report, or a summary line if there are several histories.
    fn print(
        &self,
        args: &CheckArgs,
        found: &Found,
        level: Level,
        exit: Exit,
    ) -> Result<(), CliError> {
        let Self { reports, passed, violated, unknown, unreadable, took } = self;
        if args.output.json {
            let skipped = found
                .skipped
                .iter()
                .map(|(path, why)| json!({ "file": path.display().to_string(), "reason": why }));
            let value = json!({
                "files": reports,
                "skipped": Vec::from_iter(skipped),
                "wall_s": decimal(&seconds_us(*took)),
                "exit": exit.to_json(),
            });
            print::result(&format!("{value:#}"))?;
        } else if found.sources.len() > 1 && !args.output.quiet {
            print::result(&format!(
                "{} files: {passed} {}, {violated} with a violation, {unknown} unknown, \
                 {unreadable} unreadable; {} ms in total",
                found.sources.len(),
                level.name(),
                millis_us(*took)
            ))?;
        }
        Ok(())
    }
}

/// Returns a callback that signals when to abandon an explanation that the user did not request.
///
/// The time limit starts at the first call and is a quarter of the time that the verdict took, but
/// at least 5 ms. Small files get at least a second, so that a busy host prints the same output.
fn explanation_timeout(watch: Stopwatch, bytes: usize) -> impl FnMut() -> bool {
    const SMALL: usize = 64 << 10;
    let minimum = Duration::from_millis(if bytes <= SMALL { 1_000 } else { 5 });
    let mut verdict_took = None;
    move || {
        let took = *verdict_took.get_or_insert_with(|| watch.elapsed());
        watch.elapsed() - took > minimum.max(took / 4)
    }
}

/// The maximum number of skipped files that are named in a message.
const SKIPPED_MAX: usize = 20;

/// Expands the arguments into histories, and names the other files in their directories. A
/// directory without any history is reported and makes the result vacuous.
fn all_files(args: &CheckArgs, options: &FileOptions, exit: &mut Exit) -> Result<Found, CliError> {
    let mut found = Found::default();
    for given in &args.files {
        let before = found.sources.len();
        found.add(given, options)?;
        if found.sources.len() == before {
            print::note(&format!("raft-sim: found no history files in `{}`", given.display()));
            *exit = exit.worse(Exit::Vacuous);
        }
    }

    if args.output.quiet {
        return Ok(found);
    }

    for (path, why) in found.skipped.iter().take(SKIPPED_MAX) {
        print::note(&format!("raft-sim: skipped `{}`: {why}", path.display()));
    }
    if found.skipped.len() > SKIPPED_MAX {
        let more = found.skipped.len() - SKIPPED_MAX;
        print::note(&format!("raft-sim: skipped {more} more; --json lists all of them"));
    }
    for source in found.sources.iter().filter(|source| !source.parts.is_empty()) {
        print::note(&format!(
            "raft-sim: `{}` is checked as one history; its line numbers are those of `cat \
             client-*/operations.json`",
            source.path.display()
        ));
    }
    Ok(found)
}

fn warn(path: &Path, unused: &Unused) {
    for warning in &unused.warnings {
        print::note(&format!("raft-sim: warning: `{}`: {warning}", path.display()));
    }
}

fn convert_file(
    args: &CheckArgs,
    options: &FileOptions,
    read: &ReadOptions,
    to: Format,
    time_ms: u64,
) -> Result<Exit, CliError> {
    let [path] = &args.files[..] else {
        return Err(CliError::BadValue {
            what: "FILE".into(),
            given: format!("{} files", args.files.len()),
            expected: "exactly one file when --convert is used".into(),
        });
    };

    let content = Source::file(path.clone()).read(&options.budget)?;
    let watch = Stopwatch::start();
    let (text, unused) = convert(&content, options, read, to, &mut || watch.millis() >= time_ms)
        .map_err(|error| Failure::of(path, &error).error)?;

    warn(path, &unused);
    if !unused.ignored.is_empty() && !args.output.quiet {
        print::note(&format!("raft-sim: left out {}", unused.ignored.join(", ")));
    }
    print::result(text.trim_end())?;
    Ok(Exit::Clean)
}

/// Writes the file that `--html` or `--write` names.
fn write_file(path: &Path, text: &str) -> Result<(), CliError> {
    if path.is_dir() || path.file_name().is_none() {
        return Err(CliError::BadValue {
            what: "--html or --write".into(),
            given: path.display().to_string(),
            expected: "the path of a file, not of a directory".into(),
        });
    }
    crate::files::write(path, text.as_bytes())
}

/// Formats a duration as milliseconds with three decimal places.
fn millis_us(took: Duration) -> String {
    format!("{}.{:03}", took.as_millis(), took.subsec_micros() % 1000)
}

/// Formats a duration as seconds with six decimal places.
fn seconds_us(took: Duration) -> String {
    format!("{}.{:06}", took.as_secs(), took.subsec_micros())
}

/// Parses `--memory`. `8G` is rejected, because programs differ in whether it means GB or GiB.
fn memory_bytes(text: &str) -> Result<u64, CliError> {
    let has_unit = text.contains(char::is_alphabetic);
    let size = format!("{text}{}", if has_unit { "" } else { "MiB" });

    match ParseOptions::default().reject_short_units().parse(&size) {
        Ok(size) => Ok(size.as_u64()),
        Err(_) => Err(CliError::BadValue {
            what: "--memory".into(),
            given: text.to_owned(),
            expected: "a size with a full unit, such as 8GiB or 8GB".into(),
        }),
    }
}

fn parse_name<T: Copy>(
    what: &'static str,
    given: Option<&str>,
    all: &[T],
    name: impl Fn(T) -> &'static str,
) -> Result<Option<T>, CliError> {
    let Some(given) = given else { return Ok(None) };
    let found = all.iter().copied().find(|&item| name(item) == given);
    found.map(Some).ok_or_else(|| CliError::UnknownName {
        what,
        given: given.to_owned(),
        known: all.iter().map(|&item| name(item).to_owned()).collect(),
    })
}

/// The reason why a file has no verdict, and the exit code for it.
struct Failure {
    error: CliError,
    exit: Exit,
}

impl Failure {
    fn of(path: &Path, error: &HistoryError) -> Self {
        let is_limit = matches!(error, HistoryError::Limit { .. });
        let error = CliError::Malformed { path: path.to_path_buf(), why: error.to_string() };
        Self { exit: if is_limit { Exit::Inconclusive } else { error.exit() }, error }
    }
}

impl From<CliError> for Failure {
    fn from(error: CliError) -> Self {
        Self { exit: error.exit(), error }
    }
}

const fn exit_of(verdict: &Verdict) -> Exit {
    match verdict {
        Verdict::Ok { .. } => Exit::Clean,
        Verdict::Illegal(_) => Exit::Violation,
        Verdict::Unknown { .. } => Exit::Inconclusive,
    }
}

fn to_json(checked: &Checked<'_>, level: Level) -> Value {
    let Checked { path, took, .. } = *checked;
    let exit = checked.exit().to_json();
    let answer = match &checked.result {
        Ok(answer) => answer,
        Err(Failure { error, .. }) => {
            return json!({ "file": path, "exit": exit, "error": error.to_string() });
        }
    };

    let file = &answer.file;
    let report = &file.report;
    let (verdict, detail) = match &report.verdict {
        Verdict::Ok { how } => (level.name(), json!({ "how": how.name() })),
        Verdict::Illegal(illegal) => (
            "illegal",
            json!({
                "key": illegal.key,
                "ops": illegal.ops,
                "prefix": illegal.prefix,
                "stuck": illegal.stuck,
            }),
        ),
        Verdict::Unknown { key, exhausted } => {
            ("unknown", json!({ "key": key, "exhausted": exhausted.to_string() }))
        }
    };

    json!({
        "file": path,
        "exit": exit,
        "format": file.format.name(),
        "model": file.model.name(),
        "level": level.name(),
        "verdict": verdict,
        "detail": detail,
        "operations": report.operations,
        "unknown_operations": report.unknown_operations,
        "asked": answer.asked,
        "violation": answer.violation.as_ref().map(violation_json),
        "hints": answer.hints,
        "ignored": answer.unused.ignored,
        "warnings": answer.unused.warnings,
        "keys_searched": report.keys_searched,
        "configurations": report.configurations,
        "bytes": report.bytes,
        "wall_s": decimal(&seconds_us(took)),
        "explanation": file.explanation.as_ref().map(|explanation| json!({
            "core": explanation.core,
            "minimal": explanation.minimal,
            "prefix": explanation.prefix,
            "candidates": explanation.candidates,
        })),
    })
}

fn violation_json(violation: &Violation) -> Value {
    let operations: Vec<Value> = violation
        .operations
        .iter()
        .map(|operation| {
            json!({
                "op": operation.op,
                "client": operation.client,
                "asked_line": operation.asked,
                "answered_line": operation.answered,
                "text": operation.text,
            })
        })
        .collect();
    json!({
        "key": violation.key,
        "sentence": violation.sentence,
        "stuck": violation.stuck,
        "operations": operations,
    })
}
