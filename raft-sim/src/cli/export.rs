//! The `export` command, which converts a run to the formats of other tools.

use std::path::PathBuf;

use crate::{
    cli::{
        args::ExportArgs,
        error::CliError,
        exit::Exit,
        print,
        subject::{self, RunFile},
    },
    export::{self, Format, Refused, Run},
    files,
    fuzz::watched,
    outcome::{RunOptions, Verdict},
    system::System,
};

/// Runs the `export` command.
///
/// # Errors
/// Fails if an argument is invalid, the file cannot be read, or the format cannot represent the
/// run.
pub(super) fn run(systems: &[System], args: &ExportArgs) -> Result<Exit, CliError> {
    let format = Format::ALL.iter().copied().find(|format| format.name() == args.to);
    let format = format.ok_or_else(|| CliError::UnknownName {
        what: "format",
        given: args.to.clone(),
        known: Format::ALL.iter().map(|format| format.name().to_owned()).collect(),
    })?;
    let unexportable = |Refused(why): Refused| CliError::Malformed {
        path: args.subject.file.clone().unwrap_or_else(|| PathBuf::from("--seed")),
        why: format!("cannot export this run as {}: {why}", format.name()),
    };

    let exported = if let Some(path) = &args.subject.file
        && format.needs_only_trace()
        && path.is_file()
        && let RunFile::Trace(trace) = subject::read(path)?
        // The model needs the start of the run, which the trace of a long run lacks.
        && (format != Format::Itf || trace.events().start == 0)
    {
        export::trace(&trace, format)
    } else {
        run_and_export(systems, args, format)?
    };
    let text = exported.map_err(unexportable)?;

    match &args.out {
        Some(path) => {
            let path = files::in_folder(path, default_file_name(format));
            files::write(&path, text.as_bytes())?;
            print::written(&path)?;
        }
        None => print::result(text.trim_end())?,
    }
    Ok(Exit::Clean)
}

/// Returns the default file name, used when `--out` is a directory.
const fn default_file_name(format: Format) -> &'static str {
    match format {
        Format::Perfetto => "perfetto.json",
        Format::Shiviz => "shiviz.txt",
        Format::Edn => "history.edn",
        Format::RustTest => "test.rs",
        Format::Script => "script.txt",
        Format::Itf => "trace.itf.json",
    }
}

/// Runs the selected schedule and converts the run to `format`.
fn run_and_export(
    systems: &[System],
    args: &ExportArgs,
    format: Format,
) -> Result<Result<String, Refused>, CliError> {
    let subject = subject::find(systems, &args.subject, &args.plan)?;
    let options = RunOptions { trace: true, materialise: true, ..subject.options.clone() };
    let watched_run = watched::execute(&subject.system, &subject.schedule, &options);
    if format == Format::RustTest
        && !matches!(watched_run.outcome.verdict, Verdict::Violation(_) | Verdict::Panic { .. })
    {
        print::note(&format!(
            "{} breaks no rule, so the exported test already passes",
            subject.name
        ));
    }

    // Prefer the schedule with all injected outcomes listed, because it also replays on later
    // versions.
    let schedule = watched_run.outcome.materialised.as_ref().unwrap_or(&subject.schedule);
    let run = Run {
        system: &subject.system,
        schedule,
        without: &subject.options.without,
        outcome: &watched_run.outcome,
    };
    Ok(export::run(&run, format))
}
