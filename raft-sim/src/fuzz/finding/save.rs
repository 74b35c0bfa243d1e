//! Confirms a failure by running its schedule again, and writes the files that reproduce it.

use std::path::Path;

use super::Finding;
use crate::{
    error::CliError,
    files,
    fuzz::{
        place,
        trial::{Cause, Failure},
        watched,
    },
    lin::jsonl,
    outcome::{RunOptions, RunOutcome, Verdict},
    random::token::SeedToken,
    schedule::Schedule,
    story::{self, lines},
    system::System,
    trace::{document, record::Trace, write},
};

/// Returns the schedule to save for `failure`. It lists all injected outcomes up to the failure and
/// samples later ones, so after a fix it tests as much as the original seed.
pub(in crate::fuzz) fn saved_schedule(failure: &Failure) -> Schedule {
    Schedule { drawn: true, ..failure.schedule.clone() }
}

/// Reruns the schedule of `failure` to confirm it, and returns the finding with the traced outcome.
/// Creates the finding's directory but writes no files.
pub(in crate::fuzz) fn confirm(
    system: &System,
    options: &RunOptions,
    failure: &Failure,
    seed: Option<u64>,
    token: Option<SeedToken>,
    directory: &Path,
) -> (Finding, Option<Box<RunOutcome>>) {
    let schedule = saved_schedule(failure);
    let outcome = match &failure.cause {
        Cause::Panic(crash) if crash.hangs() => {
            Some(watched::traced_again(system, &schedule, options, crash))
        }
        _ => watched::traced(system, &schedule, options),
    };
    let confirmed = outcome.as_deref().is_some_and(|outcome| reproduces(&outcome.verdict, failure));

    let finding_directory = place::claim(directory, failure.fingerprint, &schedule);

    let seeds = Vec::from_iter(seed);
    let finding = Finding {
        fingerprint: failure.fingerprint,
        symptom: failure.symptom,
        cause: failure.cause.clone(),
        reason: failure.reason.clone(),
        event: failure.event,
        at_ns: failure.at_ns,
        node: failure.node,
        count: seeds.len() as u64,
        seeds,
        token,
        confirmed,
        schedule_file: finding_directory.join("schedule.json"),
        without: system.disabled_rules(options),
    };
    (finding, outcome)
}

/// Returns whether `verdict` reports the same rule or panic as `failure`, at the same event.
fn reproduces(verdict: &Verdict, failure: &Failure) -> bool {
    match verdict {
        Verdict::Violation(violation) => {
            failure.cause == Cause::Oracle(violation.rule) && violation.event == failure.event
        }
        Verdict::Panic { message, event, .. } => {
            matches!(&failure.cause, Cause::Panic(crash) if crash.message == *message)
                && *event == failure.event
        }
        _ => false,
    }
}

/// Writes the schedule, trace, history and explanation of one run to `directory`. Without an
/// `outcome`, writes only the schedule.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write_run(
    directory: &Path,
    system: &System,
    options: &RunOptions,
    schedule: &Schedule,
    outcome: Option<&RunOutcome>,
) -> Result<(), CliError> {
    files::write(&directory.join("schedule.json"), document::write_schedule(schedule).as_bytes())?;

    let Some(outcome) = outcome else { return Ok(()) };
    let trace = write::write_trace(&Trace::of_run(system, schedule, options, outcome));
    files::write(&directory.join("trace.jsonl"), trace.as_bytes())?;
    // A malformed history has already been reported as an internal error.
    if let Ok(history) = jsonl::write(&outcome.history) {
        files::write(&directory.join("history.jsonl"), history.as_bytes())?;
    }

    let explanation = lines::wrapped(&story::tell(schedule, outcome), lines::WIDTH);
    files::write(&directory.join("story.txt"), explanation.as_bytes())
}
