//! The `explore` command: searches every state of a small world of `raft-core` nodes.

use std::path::Path;

use raft_json::{Value, json};

use crate::{
    cli::{
        args::ExploreArgs,
        error::CliError,
        exit::Exit,
        interrupt::Interrupt,
        print, program,
        progress::{Progress, Stopwatch, per_second, seconds},
    },
    explore::{Bounds, Counterexample, DIGEST_RULE, End, Merge, PANIC_RULE, Search, Size},
    files,
    fuzz::watched,
    oracle::Rule,
    outcome::{RunOptions, Verdict},
    script,
    system::System,
};

const MIB: u64 = 1 << 20;

/// Why the search stopped.
enum Stop {
    Finished(End),
    MemoryLimit,
    Signal(Exit),
}

impl Stop {
    fn exit(&self) -> Exit {
        match self {
            Self::Finished(End::Complete) => Exit::Clean,
            Self::Finished(End::Violation(found)) if found.violation.rule == DIGEST_RULE => {
                Exit::Nondeterminism
            }
            Self::Finished(End::Violation(_)) => Exit::Violation,
            Self::MemoryLimit => Exit::Inconclusive,
            Self::Signal(exit) => *exit,
        }
    }

    const fn counterexample(&self) -> Option<&Counterexample> {
        match self {
            Self::Finished(End::Violation(found)) => Some(found),
            _ => None,
        }
    }
}

/// Runs the command.
///
/// # Errors
/// Fails if the program does not contain `raft-core`, or if the script cannot be written.
pub(super) fn run(systems: &[System], args: &ExploreArgs) -> Result<Exit, CliError> {
    // In a program for another Raft, a clean result would be mistaken for a result about that Raft.
    let Some(core) = systems.iter().position(|system| system.name == "core") else {
        return Err(CliError::BadValue {
            what: "the system under test".into(),
            given: systems.first().map_or("", |system| system.name).into(),
            expected: "`core`, the only system that `explore` can search; use `fuzz` instead"
                .into(),
        });
    };

    let path = files::in_folder(&args.out, "counterexample.txt");
    if let Some(directory) = path.parent() {
        files::can_be_folder(directory)?;
    }

    let bounds = bounds_of(args);
    let quiet = args.output.quiet;
    let merge = if args.verify_digest { Merge::Equal } else { Merge::Digest };
    let mut search = Search::new(bounds, merge).map_err(CliError::Internal)?;

    let interrupt = Interrupt::listen();
    let watch = Stopwatch::start();
    if !quiet {
        print::note(&format!("searching raft-core within {}", flags(bounds)));
    }
    let stop = drive(&mut search, args, &interrupt);
    let size = search.size();
    let millis = watch.millis();

    if !quiet || stop.exit() != Exit::Clean {
        let text = format!("{}\n{}", verdict(&stop, bounds, size, args), figures(size, millis));
        print::human(&text, args.output.json)?;
    }

    let saved = match stop.counterexample() {
        Some(found) => files::write(&path, found.script.as_bytes()),
        None => Ok(()),
    };
    if args.output.json {
        let exit = if let Err(error) = &saved { error.exit() } else { stop.exit() };
        print::result(&format!("{:#}", to_json(&stop, exit, bounds, size, millis)))?;
    }
    saved?;

    if let Some(found) = stop.counterexample() {
        let text = replay_line(systems, core, found, &path);
        print::human(&text, args.output.json)?;
    }
    Ok(stop.exit())
}

fn bounds_of(args: &ExploreArgs) -> Bounds {
    let ExploreArgs {
        nodes,
        terms,
        entries,
        heartbeats,
        crashes,
        lost,
        duplicated,
        reordered,
        stalls,
        ..
    } = *args;
    let elections = args.elections.unwrap_or(terms);
    Bounds {
        nodes,
        terms,
        elections,
        entries,
        heartbeats,
        crashes,
        lost,
        duplicated,
        reordered,
        stalls,
    }
}

/// Advances the search until it finishes or must stop.
fn drive(search: &mut Search, args: &ExploreArgs, interrupt: &Interrupt) -> Stop {
    let mut progress = Progress::new(args.output.quiet, 0);
    let stop = loop {
        if let Some(end) = search.advance() {
            break Stop::Finished(end);
        }

        let size = search.size();
        if let Some(exit) = interrupt.exit() {
            break Stop::Signal(exit);
        }
        if size.memory_bytes > args.memory.saturating_mul(MIB) {
            break Stop::MemoryLimit;
        }
        progress.tick(size.states, |millis| {
            format!("depth {}, {} queued: {}", size.depth, size.queued, figures(size, millis))
        });
    };
    progress.finish();
    stop
}

/// Returns the flags that select `bounds`.
fn flags(bounds: Bounds) -> String {
    let fields = json!(bounds);
    let flags = fields.as_object().into_iter().flatten().map(|(name, n)| format!("--{name} {n}"));
    flags.collect::<Vec<_>>().join(" ")
}

fn verdict(stop: &Stop, bounds: Bounds, size: Size, args: &ExploreArgs) -> String {
    let incomplete = |why: &str| {
        let depth = size.depth;
        format!("INCOMPLETE: {why}\nno execution of up to {depth} steps violates a rule")
    };

    let result = match stop {
        Stop::Finished(End::Complete) => "complete: no execution violates a rule".to_owned(),
        Stop::Finished(End::Violation(Counterexample { violation, steps, .. })) => {
            let lines = (1..).zip(steps).map(|(number, step)| format!("\n{number:4}. {step}"));
            let lines = String::from_iter(lines);
            let rule = &violation.rule;
            let message = &violation.message;
            format!("VIOLATION of {rule}: {message}\na shortest execution:{lines}")
        }
        Stop::MemoryLimit => incomplete(&format!(
            "the search needs more than {} MiB; raise --memory or lower a bound",
            args.memory
        )),
        Stop::Signal(_) => incomplete("a signal stopped the search"),
    };
    format!("{result}\nbounds: {}", flags(bounds))
}

fn figures(size: Size, millis: u64) -> String {
    format!(
        "{} states and {} transitions in {} s ({} states/s), about {} MiB",
        size.states,
        size.transitions,
        seconds(millis),
        per_second(size.states, millis),
        size.memory_bytes.div_ceil(MIB)
    )
}

/// Replays `found` in the simulator, and returns the flags with which `run` reports the same rule.
///
/// The simulator has more rules than the search, and these can report the cause of a violation
/// before its effect. For example, one of two leaders in a term may already lack a quorum.
fn replay_flags(core: &System, found: &Counterexample) -> Option<String> {
    let scenario = script::parse(&found.script, core).ok()?;
    let schedule = script::alone(&found.script, &scenario, core);
    let mut earlier: Vec<Rule> = Vec::new();
    loop {
        let options = RunOptions { without: earlier.clone(), ..RunOptions::default() };
        match watched::execute(core, &schedule, &options).outcome.verdict {
            Verdict::Violation(violation) if violation.rule.id() == found.violation.rule => break,
            Verdict::Violation(violation) if !earlier.contains(&violation.rule) => {
                earlier.push(violation.rule)
            }
            Verdict::Panic { .. } if found.violation.rule == PANIC_RULE => break,
            _ => return None,
        }
    }

    let ids: Vec<&str> = earlier.into_iter().map(Rule::id).collect();
    Some(if ids.is_empty() {
        String::new()
    } else {
        format!(" --without-oracle {}", ids.join(","))
    })
}

/// Returns the line that tells the user how to replay the script at `path`.
fn replay_line(systems: &[System], core: usize, found: &Counterexample, path: &Path) -> String {
    let path = path.to_string_lossy();
    let path = shlex::try_quote(&path).unwrap_or_default();
    let system = if core == 0 { "" } else { " --system core" };
    let command = format!("{} run {path}{system}", program());
    match replay_flags(&systems[core], found) {
        Some(flags) => format!("replay: {command}{flags}"),
        None => format!("`{command}` repeats the steps, but does not report this rule"),
    }
}

fn to_json(stop: &Stop, exit: Exit, bounds: Bounds, size: Size, millis: u64) -> Value {
    json!({
        "complete": matches!(stop, Stop::Finished(End::Complete)),
        "bounds": bounds,
        "search": size,
        "wall_ms": millis,
        "states_per_second": per_second(size.states, millis),
        "violation": stop.counterexample(),
        "exit": exit.to_json(),
    })
}
