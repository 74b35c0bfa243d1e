//! The `bench` command, which measures events per second with no oracles, the safety oracles, and
//! all oracles.
//!
//! It runs the same seeds three times on one thread, so the differences show the cost of the
//! oracles. Each measurement covers a whole run, from generating the plan to the final check.

use raft_json::json;

use crate::{
    cli::{
        args::BenchArgs,
        error::CliError,
        exit::Exit,
        print,
        progress::{Stopwatch, per_second, seconds},
        resolve,
    },
    fuzz::{percentile::Histogram, recipe::Recipe},
    oracle::OracleLevel,
    outcome::{RunOptions, Verdict},
    report::json::decimal,
    system::System,
};

/// The number of untimed runs that warm up the caches and the allocator.
const WARM_UP: u64 = 5;

struct Measurement {
    level: &'static str,
    runs: u64,
    events: u64,
    commits: u64,
    wall_ms: u64,
    per_run_us: Histogram,
    failed: u64,
}

/// Runs the `bench` command.
///
/// # Errors
/// Fails if an argument is invalid or stdout cannot be written.
pub(super) fn run(systems: &[System], args: &BenchArgs) -> Result<Exit, CliError> {
    let recipe = resolve::recipe(systems, &args.plan, None, 0)?;
    let without = resolve::rules(&args.plan.without_oracle)?;
    let levels =
        [("none", OracleLevel::None), ("safety", OracleLevel::Safety), ("all", OracleLevel::All)];

    let mut measured = Vec::new();
    for (level, oracles) in levels {
        let options = RunOptions { without: without.clone(), oracles, ..RunOptions::default() };
        measure(&recipe, &options, level, args.runs.min(WARM_UP))?;
        measured.push(measure(&recipe, &options, level, args.runs)?);
    }

    let name = recipe.system.name;
    if !args.output.quiet {
        let text = format!(
            "{name}, profile {}, seeds 0..{}, one thread\n{}",
            recipe.profile,
            args.runs,
            table(&measured)
        );
        if args.output.json { print::note(&text) } else { print::result(text.trim_end())? }
    }
    if args.output.json {
        let levels: raft_json::Map<_, _> =
            measured.iter().map(|row| (row.level.to_owned(), to_json(row))).collect();
        let value = json!({
            "system": name,
            "profile": recipe.profile,
            "runs": args.runs,
            "oracles": levels,
        });
        print::result(&format!("{value:#}"))?;
    }
    Ok(if args.runs == 0 { Exit::Vacuous } else { Exit::Clean })
}

fn table(rows: &[Measurement]) -> String {
    let mut table = format!(
        "{:<8} {:>12} {:>9} {:>9} {:>10} {:>10} {:>8}\n",
        "oracles", "events/s", "runs/s", "wall s", "p50 ms", "p90 ms", "failed"
    );
    for row in rows {
        table.push_str(&format!(
            "{:<8} {:>12} {:>9} {:>9} {:>10} {:>10} {:>8}\n",
            row.level,
            per_second(row.events, row.wall_ms),
            per_second(row.runs, row.wall_ms),
            seconds(row.wall_ms),
            // `seconds` divides by 1,000, so it also turns microseconds into milliseconds.
            seconds(row.per_run_us.percentile(50)),
            seconds(row.per_run_us.percentile(90)),
            row.failed,
        ));
    }
    table
}

fn measure(
    recipe: &Recipe,
    options: &RunOptions,
    level: &'static str,
    runs: u64,
) -> Result<Measurement, CliError> {
    let mut sum = Measurement {
        level,
        runs,
        events: 0,
        commits: 0,
        wall_ms: 0,
        per_run_us: Histogram::default(),
        failed: 0,
    };

    let watch = Stopwatch::start();
    for seed in 0..runs {
        let run_watch = Stopwatch::start();
        let schedule = recipe.schedule(seed).map_err(|error| resolve::refused(&error))?;
        let outcome = recipe.system.run(&schedule, options);
        sum.events += outcome.stats.events;
        sum.commits += outcome.stats.commits;
        if !matches!(outcome.verdict, Verdict::Clean | Verdict::Excused(_)) {
            sum.failed += 1;
        }
        sum.per_run_us.add(u64::try_from(run_watch.elapsed().as_micros()).unwrap_or(u64::MAX));
    }
    sum.wall_ms = watch.millis();
    Ok(sum)
}

fn to_json(row: &Measurement) -> raft_json::Value {
    json!({
        "events": row.events,
        "commits": row.commits,
        "wall_s": decimal(&seconds(row.wall_ms)),
        "events_per_s": per_second(row.events, row.wall_ms),
        "runs_per_s": per_second(row.runs, row.wall_ms),
        "run_us": {
            "p10": row.per_run_us.percentile(10),
            "p50": row.per_run_us.percentile(50),
            "p90": row.per_run_us.percentile(90),
            "max": row.per_run_us.max(),
        },
        "unclean": row.failed,
    })
}
