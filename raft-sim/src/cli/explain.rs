//! The `explain` command, which describes in sentences how a run came to violate an invariant.
//!
//! A schedule or seed is run first. A trace is explained as recorded, so its system need not be
//! available.

use std::io::{IsTerminal, stdout};

use crate::{
    cli::{
        args::{ExplainArgs, PlanArgs, SubjectArgs},
        error::CliError,
        exit::Exit,
        print,
        subject::{self, RunFile, Subject},
    },
    fuzz::{watched, window},
    outcome::RunOptions,
    replay::ReplayError,
    story::{self, Detail},
    system::System,
    trace::record::Trace,
};

/// Runs the `explain` command.
///
/// # Errors
/// Fails if an argument is invalid or the file cannot be read.
pub(super) fn run(systems: &[System], args: &ExplainArgs) -> Result<Exit, CliError> {
    let trace = trace_of(systems, &args.subject, &args.plan)?;
    let detail = if args.verbose { Detail::Long } else { Detail::Short };
    let width = print::width(stdout().is_terminal());
    let text =
        story::explain_in_columns(&trace, detail, width).ok_or_else(|| CliError::Malformed {
            path: args.subject.file.clone().unwrap_or_default(),
            why: ReplayError::NoSchedule.to_string(),
        })?;
    print::page(text.trim_end())?;
    Ok(Exit::Clean)
}

/// Returns the trace that the arguments select, either read from a file or recorded by running a
/// schedule or seed. A new trace of a long run has only its last events.
///
/// # Errors
/// Fails if an argument is invalid or the file cannot be read.
pub(super) fn trace_of(
    systems: &[System],
    args: &SubjectArgs,
    plan: &PlanArgs,
) -> Result<Trace, CliError> {
    if let Some(path) = args.file.as_ref().filter(|path| path.is_file())
        && let RunFile::Trace(trace) = subject::read(path)?
    {
        return Ok(*trace);
    }

    let Subject { system, schedule, options, .. } = subject::find(systems, args, plan)?;
    let mut outcome = window::last(&system, &schedule, &options).outcome;
    // Move the lines, because a copy would double the memory.
    let lines = core::mem::take(&mut outcome.trace);
    let mut trace = Trace::of_run(&system, &schedule, &options, &outcome);
    trace.footer.lines = lines.len() as u64;
    Ok(Trace { lines, ..trace })
}

/// Runs `subject` and returns its trace. If the system panics or hangs, the trace ends at that
/// point.
pub(super) fn traced(subject: &Subject) -> Trace {
    let Subject { system, schedule, options, .. } = subject;
    let options = RunOptions { trace: true, ..options.clone() };
    let run = watched::execute(system, schedule, &options);
    Trace::of_run(system, schedule, &options, &run.outcome)
}
