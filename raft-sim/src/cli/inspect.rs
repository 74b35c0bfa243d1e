//! `replay` with `--node`, `--from` or `--until`, which shows every event of a node or time range
//! in detail.

use raft_json::{Value, json};

use crate::{
    cli::{
        args::ReplayArgs,
        error::CliError,
        exit::Exit,
        print, resolve,
        subject::{self, Subject},
    },
    fuzz::{watched, window},
    story,
    system::System,
    trace::record::Trace,
};

/// The number of last events that are shown without `--from` and `--node`. Earlier events at the
/// same simulated time are shown too.
const DEFAULT_EVENTS: usize = 20;

/// Runs the detailed form of the `replay` command.
///
/// # Errors
/// Fails if an argument is invalid or the file cannot be read.
pub(super) fn run(systems: &[System], args: &ReplayArgs) -> Result<Exit, CliError> {
    let [file] = args.files.as_slice() else {
        return Err(CliError::BadValue {
            what: "FILE".to_owned(),
            given: format!("{} files", args.files.len()),
            expected: "exactly one file when --node, --from or --until is used".to_owned(),
        });
    };

    let from = args.from.as_deref().map(|text| resolve::duration_of("--from", text)).transpose()?;
    let without = resolve::rules(&args.without_oracle)?;
    let mut subject = subject::stored(systems, file, args.system.as_deref(), &without)?;

    let nodes = u64::from(subject.schedule.plan.nodes());
    if let Some(node) = args.node.filter(|node| !(1..=nodes).contains(node)) {
        return Err(CliError::BadValue {
            what: "--node".to_owned(),
            given: node.to_string(),
            expected: format!("a node number from 1 to {nodes}"),
        });
    }

    let (trace, until) = trace_until(&mut subject, args)?;
    let lines = trace.lines.get(..trace.lines.partition_point(|line| line.i <= until));
    let lines = lines.unwrap_or(&trace.lines);

    // Without `--from`, show all events of the chosen node, or otherwise only the last events.
    let from = from.unwrap_or_else(|| {
        let start =
            if args.node.is_some() { 0 } else { lines.len().saturating_sub(DEFAULT_EVENTS) };
        lines.get(start).map_or(0, |line| line.t)
    });
    let text = story::closely(&subject.schedule, lines, args.node, from);

    let shown: Vec<u64> = match args.node {
        Some(node) => vec![node],
        None if args.until.is_some() => (1..=nodes).collect(),
        None => Vec::new(),
    };
    let debug = lines.last().and_then(|line| line.rest.get("debug"));
    let debug_output: String = shown.into_iter().map(|node| describe_debug(debug, node)).collect();

    if args.output.json {
        let report = json!({ "file": subject.name, "until": until, "told": text, "debug": debug });
        print::result(&format!("{report:#}"))?;
        return Ok(Exit::Clean);
    }

    print::page(text.trim_end())?;
    if !debug_output.is_empty() {
        print::result(&story::words::printable(debug_output.trim_end()))?;
    }
    Ok(Exit::Clean)
}

/// Runs `subject`, and returns the number of the last event to show, and a window of the trace that ends
/// there. With `--node` or `--until`, that event has the debug output of the nodes.
fn trace_until(subject: &mut Subject, args: &ReplayArgs) -> Result<(Trace, u64), CliError> {
    let Subject { system, schedule, options, .. } = &*subject;
    let last = watched::execute(system, schedule, options).outcome.stats.events.saturating_sub(1);
    let until = args.until.unwrap_or(last);
    if until > last {
        return Err(CliError::BadValue {
            what: "--until".to_owned(),
            given: until.to_string(),
            expected: format!("an event number from 0 to {last}, the last event of this run"),
        });
    }

    // Run again, because the debug output of a process can be captured only during the run.
    if args.node.is_some() || args.until.is_some() {
        subject.options.look_at = Some(until);
    }
    // The line of an event is complete only when the next one begins.
    subject.options.trace_events = until.saturating_sub(window::EVENTS)..until + 2;
    Ok((super::explain::traced(subject), until))
}

/// Formats the output of `node` in `debug`, the field of a trace line that holds that of all nodes.
fn describe_debug(debug: Option<&Value>, node: u64) -> String {
    let output = debug.and_then(|all| all.get(format!("n{node}"))).and_then(Value::as_str);
    let output = output.unwrap_or("(none, because the node is down)");
    format!("\nDebug output of n{node}:\n{output}\n")
}
