//! `export`: a run in the formats of other tools.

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

/// Runs the command.
///
/// # Errors
/// Bad arguments, files that cannot be read, what a format cannot say.
pub(super) fn run(systems: &[System], args: &ExportArgs) -> Result<Exit, CliError> {
    let format = Format::ALL.iter().copied().find(|format| format.name() == args.to);
    let format = format.ok_or_else(|| CliError::UnknownName {
        what: "format",
        given: args.to.clone(),
        known: Format::ALL.iter().map(|format| format.name().to_owned()).collect(),
    })?;
    let refused = |Refused(why): Refused| CliError::Malformed {
        path: args.subject.file.clone().unwrap_or_else(|| PathBuf::from("--seed")),
        why: format!("cannot export this run as {}: {why}", format.name()),
    };
    let text = match &args.subject.file {
        Some(path) if format.needs_only_trace() && path.is_file() => match subject::read(path)? {
            RunFile::Trace(trace) => Some(export::trace(&trace, format).map_err(refused)?),
            RunFile::Schedule(_) => None,
        },
        _ => None,
    };
    let text = match text {
        Some(text) => text,
        None => run_and_export(systems, args, format)?.map_err(refused)?,
    };
    match &args.out {
        Some(path) => {
            let path = files::in_folder(path, default_file_name(format));
            files::write(&path, text.as_bytes())?;
            print::result(&path.display().to_string())?;
        }
        None => print::result(text.trim_end())?,
    }
    Ok(Exit::Clean)
}

/// What the file is called if only its folder is named.
const fn default_file_name(format: Format) -> &'static str {
    match format {
        Format::Perfetto => "perfetto.json",
        Format::Shiviz => "shiviz.txt",
        Format::Edn => "history.edn",
        Format::RustTest => "test.rs",
        Format::Script => "script.txt",
    }
}

/// Makes the run and writes it.
fn run_and_export(
    systems: &[System],
    args: &ExportArgs,
    format: Format,
) -> Result<Result<String, Refused>, CliError> {
    let subject = subject::find(systems, &args.subject, &args.plan)?;
    let options = RunOptions { trace: true, materialise: true, ..subject.options.clone() };
    let ran = watched::ran(&subject.system, &subject.schedule, &options);
    if format == Format::RustTest
        && !matches!(ran.outcome.verdict, Verdict::Violation(_) | Verdict::Panic { .. })
    {
        print::note(&format!(
            "{} breaks no rule, so the exported test already passes",
            subject.name
        ));
    }
    // With all fates listed it replays on later versions as well.
    let schedule = ran.outcome.materialised.as_ref().unwrap_or(&subject.schedule);
    let run = Run {
        system: &subject.system,
        schedule,
        without: &subject.options.without,
        outcome: &ran.outcome,
    };
    Ok(export::run(&run, format))
}
