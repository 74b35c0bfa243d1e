//! `check --twin`, which compares the checker with a brute-force reference implementation on
//! generated histories.
//!
//! Batches rotate through all kinds of history. Each batch has its own seed, so the result does not
//! depend on the number of threads. The test suite runs the same comparison on fewer histories.

use std::{
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

use raft_json::json;

use crate::{
    cli::{
        args::CheckArgs,
        error::CliError,
        exit::Exit,
        interrupt::Interrupt,
        print,
        progress::{Progress, Stopwatch, seconds},
        resolve,
    },
    lin::reference::{Disagreement, Subject, Tally, campaign, every_register_history},
    report::json::decimal,
};

/// The number of histories generated from one seed.
const BATCH: u64 = 10_000;
/// The number of requested histories from which the exhaustive comparison covers five operations
/// instead of four.
const EXHAUSTIVE_FROM: u64 = 1_000_000;
/// The share of histories that must have a violation.
const ILLEGAL_PERCENT_MIN: u64 = 30;
/// The share of histories that must have an unknown outcome.
const UNKNOWN_PERCENT_MIN: u64 = 20;

/// The tally for each kind of history, and the first disagreement found.
#[derive(Default)]
struct Results {
    tallies: [Tally; Subject::ALL.len()],
    disagreement: Option<(Subject, Box<Disagreement>)>,
}

/// Compares the checker with the reference implementation on `runs` histories.
///
/// # Errors
/// Fails if an argument is invalid or stdout cannot be written.
pub(super) fn run(args: &CheckArgs, runs: u64) -> Result<Exit, CliError> {
    let jobs = resolve::jobs(args.jobs)?;
    let interrupt = Interrupt::listen();
    let watch = Stopwatch::start();

    // First compare all small register histories exhaustively. Each further operation multiplies the
    // time, so the depth follows the size of the request.
    let ops_max = match runs {
        0..BATCH => 3,
        BATCH..EXHAUSTIVE_FROM => 4,
        _ => 5,
    };
    let exhaustive = every_register_history(ops_max);
    if !args.output.json
        && let Ok(tally) = &exhaustive
    {
        let small = format!("every register history of up to {ops_max} operations");
        print::result(&format!("{small}: {}", describe_tally(tally)))?;
    }

    let Results { tallies, disagreement } =
        compare_random(runs, jobs, args.output.quiet, &interrupt);
    let disagreement = disagreement.or(exhaustive.err().map(|error| (Subject::Register, error)));
    let mut sum = Tally::default();
    for tally in &tallies {
        sum.add(*tally);
    }

    if !args.output.json {
        for (subject, tally) in Subject::ALL.iter().zip(&tallies) {
            print::result(&format!("{:<15} {}", subject.name(), describe_tally(tally)))?;
        }
        let wall = seconds(watch.millis());
        let end = if disagreement.is_none() {
            "the checker agrees with brute force"
        } else {
            "STOPPED because the checker disagrees with brute force"
        };
        print::result(&format!("{:<15} {}: {end}, in {wall} s", "all", describe_tally(&sum)))?;
    }
    if let Some((subject, disagreement)) = &disagreement {
        print::note(&format!("raft-sim: {}: {disagreement}", subject.name()));
    }

    // Agreement proves little unless many histories have a violation or an unknown outcome.
    let enough = sum.illegal * 100 >= sum.histories * ILLEGAL_PERCENT_MIN
        && sum.unknown * 100 >= sum.histories * UNKNOWN_PERCENT_MIN;
    let exit = match (&disagreement, interrupt.exit()) {
        (Some(_), _) => Exit::Violation,
        (None, Some(signal)) => signal,
        (None, None) if sum.histories == 0 || !enough => Exit::Vacuous,
        (None, None) => Exit::Clean,
    };

    if args.output.json {
        let each: raft_json::Map<_, _> = Subject::ALL
            .iter()
            .zip(&tallies)
            .map(|(subject, tally)| (subject.name().to_owned(), to_json(tally)))
            .collect();
        let value = json!({
            "all": to_json(&sum),
            "subjects": each,
            "difference": disagreement.map(|(_, disagreement)| disagreement.to_string()),
            "wall_s": decimal(&seconds(watch.millis())),
            "exit": exit.to_json(),
        });
        print::result(&format!("{value:#}"))?;
    }
    Ok(exit)
}

/// Compares `runs` generated histories on `jobs` threads, up to the first disagreement or signal.
fn compare_random(runs: u64, jobs: usize, quiet: bool, interrupt: &Interrupt) -> Results {
    let next = AtomicU64::new(0);
    let batches = runs.div_ceil(BATCH);
    let results = Mutex::new(Results::default());

    let work = || {
        loop {
            let batch = next.fetch_add(1, Ordering::Relaxed);
            if batch >= batches || interrupt.raised() {
                return;
            }

            let kind = (batch % Subject::ALL.len() as u64) as usize;
            let size = BATCH.min(runs - batch * BATCH);
            let result = campaign(Subject::ALL[kind], batch, size);

            let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
            match result {
                Ok(tally) => results.tallies[kind].add(tally),
                Err(disagreement) => {
                    results.disagreement.get_or_insert((Subject::ALL[kind], disagreement));
                    next.store(batches, Ordering::Relaxed);
                }
            }
        }
    };

    let mut progress = Progress::new(quiet, batches);
    thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        while workers.iter().any(|worker| !worker.is_finished()) {
            thread::park_timeout(core::time::Duration::from_millis(100));

            // Do not count the batches that are still in progress.
            let started = next.load(Ordering::Relaxed);
            let done = started.saturating_sub(jobs as u64).min(batches);
            progress.tick(done, |ms| {
                format!("{} of {runs} histories compared in {} s", done * BATCH, ms / 1_000)
            });
        }
    });
    progress.finish();

    results.into_inner().unwrap_or_else(PoisonError::into_inner)
}

fn describe_tally(tally: &Tally) -> String {
    let Tally { histories, illegal, unknown } = *tally;
    let percent = |part: u64| part * 100 / histories.max(1);
    format!(
        "{histories} histories, {illegal} with a violation ({} %), {unknown} with an unknown \
         outcome ({} %)",
        percent(illegal),
        percent(unknown)
    )
}

fn to_json(tally: &Tally) -> raft_json::Value {
    json!({
        "histories": tally.histories,
        "illegal": tally.illegal,
        "unknown": tally.unknown,
    })
}
