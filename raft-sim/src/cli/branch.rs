//! `replay --branch`, which explores other continuations of a failing run and finds the event after
//! which the failure was inevitable.

use raft_json::json;

use crate::{
    cli::{
        args::ReplayArgs,
        error::CliError,
        exit::Exit,
        print, resolve,
        subject::{self, Subject},
    },
    fuzz::{
        branch::{Branches, Tally},
        guard::Crash,
        watched,
    },
    outcome::{Line, RunOptions},
    schedule::Schedule,
    story,
    system::System,
};

/// Runs `replay --branch`, branching after event number `event`.
///
/// # Errors
/// Fails if an argument is invalid or the file cannot be read.
pub(super) fn run(systems: &[System], args: &ReplayArgs, event: u64) -> Result<Exit, CliError> {
    let [file] = args.files.as_slice() else {
        return Err(CliError::BadValue {
            what: "FILE".to_owned(),
            given: format!("{} files", args.files.len()),
            expected: "exactly one file when --branch is used".to_owned(),
        });
    };

    let without = resolve::rules(&args.without_oracle)?;
    let subject = subject::stored(systems, file, args.system.as_deref(), &without)?;
    let Subject { system, schedule, options, name } = &subject;

    let traced = RunOptions { trace: true, ..options.clone() };
    let run = watched::execute(system, schedule, &traced);
    if run.crash.as_ref().is_some_and(Crash::hangs) {
        print::note(&format!(
            "cannot branch {name}: the run hangs, and each continuation could block for 10 s"
        ));
        return Ok(Exit::Violation);
    }

    let lines = &run.outcome.trace;
    let Some(branches) = Branches::of(system, schedule, options, &run.outcome) else {
        print::note(&format!(
            "{name} breaks no rule on {}, so there is no failure for --branch to locate",
            system.name
        ));
        return Ok(Exit::Vacuous);
    };

    let last = lines.last().map_or(0, |line| line.i);
    let Some(place) = lines.iter().position(|line| line.i == event) else {
        return Err(CliError::BadValue {
            what: "--branch".to_owned(),
            given: event.to_string(),
            expected: format!("an event number from 0 to {last}, the last event of this run"),
        });
    };

    if args.output.json {
        let Tally { broken, runs } = branches.tally(place);
        let doomed = branches.doomed().and_then(|doomed| lines.get(doomed.place));
        let report = json!({
            "file": name,
            "event": event,
            "runs": runs,
            "broken": broken,
            "point_of_no_return": doomed.map(|line| line.i),
        });
        print::result(&format!("{report:#}"))?;
        return Ok(Exit::Clean);
    }

    print_analysis(&branches, schedule, lines, place)?;
    Ok(Exit::Clean)
}

/// Prints the result of branching after trace index `place`, and the point of no return.
fn print_analysis(
    branches: &Branches<'_>,
    schedule: &Schedule,
    lines: &[Line],
    place: usize,
) -> Result<(), CliError> {
    let event = lines[place].i;
    let describe = |place: usize| story::one_event(schedule, lines, place);
    print::page(&format!(
        "{}\n\nWith random continuations after event {event}, {}.",
        describe(place),
        describe_tally(branches.tally(place))
    ))?;

    let Some(doomed) = branches.doomed() else {
        print::page(
            "No event makes the failure inevitable: some continuations pass even after the last \
             event.",
        )?;
        return Ok(());
    };

    let number = lines.get(doomed.place).map_or(0, |line| line.i);
    print::page(&format!(
        "\nPoint of no return: after event {number}, every continuation that was tried breaks \
         the rule.\n\n{}",
        describe(doomed.place)
    ))?;
    if let Some(before) = doomed.before {
        let before = describe_tally(before);
        print::page(&format!("\nOne event earlier the failure was still avoidable: {before}."))?;
    }
    Ok(())
}

/// Formats a tally, for example as `13 of 40 runs break the rule again`.
fn describe_tally(Tally { broken, runs }: Tally) -> String {
    match broken {
        0 => format!("none of {runs} runs breaks the rule again"),
        1 => format!("1 of {runs} runs breaks the rule again"),
        some => format!("{some} of {runs} runs break the rule again"),
    }
}
