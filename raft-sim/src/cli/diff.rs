//! The `diff` command, which finds the first event at which two runs diverge and describes it as
//! `explain` would.

use std::{collections::BTreeMap, path::Path};

use crate::{
    cli::{
        args::DiffArgs,
        error::CliError,
        exit::Exit,
        print, resolve,
        subject::{self, RunFile},
    },
    outcome::Line,
    story::{self, words},
    system::System,
    trace::{diff::lines_divergence, record::Trace},
};

/// Runs the `diff` command.
///
/// # Errors
/// Fails if an argument is invalid or a file cannot be read.
pub(super) fn run(systems: &[System], args: &DiffArgs) -> Result<Exit, CliError> {
    let (first, second) = match args.files.as_slice() {
        [file] if args.system.is_none() => {
            return Err(CliError::BadValue {
                what: "FILE".to_owned(),
                given: file.display().to_string(),
                expected:
                    "two files, or one file and --system to select the system for the second run"
                        .to_owned(),
            });
        }
        [file] => (file, file),
        [first, second, ..] => (first, second),
        [] => return Ok(Exit::Usage),
    };

    let left = read(systems, args, first, None)?;
    let right = read(systems, args, second, args.system.as_deref())?;
    compare(&left, &right)
}

/// Prints the first difference between two runs.
fn compare(left: &Trace, right: &Trace) -> Result<Exit, CliError> {
    let across_systems = family(left) != family(right);
    // Digests are not comparable between different implementations.
    let in_digests =
        if across_systems { None } else { lines_divergence(&left.lines, &right.lines) };
    let left_events = comparable_events(left, across_systems);
    let right_events = comparable_events(right, across_systems);

    let Some(divergence) = lines_divergence(&left_events, &right_events) else {
        let Some(in_digests) = in_digests else {
            print::result("The two runs are identical.")?;
            return Ok(Exit::Clean);
        };
        let event = in_digests.event;
        print::page(&format!(
            "The two runs have the same events, but their state digests differ from event \
             {event} on."
        ))?;
        return Ok(Exit::Violation);
    };

    let place = left_events.iter().zip(&right_events).take_while(|(a, b)| a == b).count();
    let value = |text: &str| if text.is_empty() { "absent" } else { text }.to_owned();
    let difference = match divergence.field.as_str() {
        "i" | "t" | "n" | "ev" | "end" => "The next event differs".to_owned(),
        field => {
            let left = value(&divergence.left);
            let right = value(&divergence.right);
            format!(
                "In the next event, `{field}` is {left} in the first run and {right} in the \
                second"
            )
        }
    };

    let mut text = format!(
        "The runs match for {}, up to {}. {difference}.\n",
        words::count(place as u64, "event"),
        words::instant(divergence.t)
    );
    if let Some(in_digests) = in_digests.filter(|in_digests| in_digests.event < divergence.event) {
        let event = in_digests.event;
        text.push_str(&format!("Their state digests already differ from event {event} on.\n"));
    }
    text.push_str(&describe_runs(left, right, place));
    print::page(text.trim_end())?;
    Ok(Exit::Violation)
}

/// Describes the event at trace index `place` in each run, and each run's first forbidden step.
fn describe_runs(left: &Trace, right: &Trace, place: usize) -> String {
    let runs = [("first", left), ("second", right)];

    let mut text = String::new();
    for (name, trace) in runs {
        let system = &trace.header.system.name;
        text.push_str(&format!("\nThe {name} run ({system}):\n"));
        if let Some(schedule) = &trace.header.schedule
            && place < trace.lines.len()
        {
            text.push_str(&story::one_event(schedule, &trace.lines, place));
        } else {
            text.push_str("  has no more events");
        }
        text.push_str(&format!("\n  final result: {}\n", trace.footer.verdict));
    }

    for (name, trace) in runs {
        let schedule = trace.header.schedule.as_ref();
        if let Some((at, step)) =
            schedule.and_then(|schedule| story::first_wrong_step(schedule, &trace.lines))
        {
            let event = trace.lines[at].i;
            text.push_str(&format!(
                "\nThe first step that Raft does not allow is event {event} of the {name} run:\n{step}\n"
            ));
        }
    }
    text
}

/// Returns the system name up to the first `+`, which all variants of one implementation share.
fn family(trace: &Trace) -> &str {
    let name = &trace.header.system.name;
    name.split_once('+').map_or(name, |(family, _)| family)
}

/// Returns the events of a trace without their digests. If `across_systems` is set, keeps only the
/// time, the node, the event kind and the node's state, because different implementations write
/// and send differently.
fn comparable_events(trace: &Trace, across_systems: bool) -> Vec<Line> {
    let mut views = BTreeMap::new();
    let mut lines = trace.lines.clone();
    for line in &mut lines {
        line.d.clear();
        line.rest.shift_remove(crate::explain::evidence::FIELD);
        if across_systems {
            if let Some(view) = line.rest.shift_remove("view") {
                views.insert(line.n, view);
            }
            line.rest.clear();
            if let Some(view) = views.get(&line.n) {
                line.rest.insert("view".to_owned(), view.clone());
            }
        }
    }
    lines
}

/// Returns the trace stored at `path`. If `path` is a schedule or a directory, or `system` is
/// given, runs the schedule and returns the new trace.
fn read(
    systems: &[System],
    args: &DiffArgs,
    path: &Path,
    system: Option<&str>,
) -> Result<Trace, CliError> {
    if system.is_none()
        && path.is_file()
        && let RunFile::Trace(trace) = subject::read(path)?
    {
        return Ok(*trace);
    }

    let without = resolve::rules(&args.without_oracle)?;
    Ok(super::explain::traced(&subject::stored(systems, path, system, &without)?))
}
