//! Follows the memory of three servers under many writes and watchers.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use clap::value_parser;
use futures_util::future::try_join_all;
use perf_common::usage::resident_bytes;
use pollster::block_on;
use raft_kv::{
    api::{Api, Failure},
    children::{Children, free_addresses},
    client::{self, retry},
    commands::Trouble,
    machine::{Operation, Request, Transaction},
};
use raft_torture::http_client::{HttpClient, Notice};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const TIMEOUT: Duration = Duration::from_secs(120);
/// The number of table rows that are printed after the row for creating the keys.
const LINES: u64 = 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// The flags of the benchmark.
#[derive(clap::Args)]
pub(crate) struct Plan {
    /// The number of keys, which are created first
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=1 << 32))]
    keys: u64,
    /// The number of writes after that
    #[arg(long, default_value_t = 10_000_000, value_parser = value_parser!(u64).range(LINES..=1 << 40))]
    writes: u64,
    /// The number of HTTP watchers, each of its own share of the keys, spread over the servers
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u64).range(0..=10_000))]
    watchers: u64,
    /// The number of writes in a transaction
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=1_000))]
    batch: u64,
    /// The number of transactions in flight
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u64).range(1..=4_096))]
    in_flight: u64,
    /// The size of a value
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(..=100_000))]
    value_bytes: u64,
    /// Where to create the temporary data directories
    #[arg(long, default_value = ".")]
    dir: PathBuf,
}

/// The sums over all watchers.
#[derive(Default)]
struct WatchTotals {
    started: AtomicU64,
    changes: AtomicU64,
    gaps: AtomicU64,
    is_over: AtomicBool,
}

impl WatchTotals {
    /// Waits until `count`, which is one of these totals, reaches `goal`, or until there is a gap.
    fn await_count(&self, count: &AtomicU64, goal: u64) -> Result<(), Trouble> {
        retry(TIMEOUT, || {
            let count = count.load(Relaxed);
            if count < goal && self.gaps.load(Relaxed) == 0 {
                return Err(format!("the watchers have reached {count} of {goal}").into());
            }
            Ok(())
        })
    }
}

/// Prints the peak memory of each server in each part of the run. The exit code is 1 if the memory
/// of a server keeps growing, or if a watcher has lost changes in a gap.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<ExitCode, Trouble> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _may_suffice_anyway = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });

    let dir = tempfile::Builder::new().prefix("kv-soak-").tempdir_in(&plan.dir)?;
    let mut servers = Children::new(program.into(), dir.path(), 3)?;
    let book = servers.book.clone();
    let http = free_addresses(3, book.values())?;
    for (id, address) in book.keys().zip(&http) {
        servers.start(*id, &book, &["--new", "--http", address])?;
    }
    let (leader, _) = servers.connect(TIMEOUT)?;
    let api = Api::new(client::open_as("kv", &servers.addresses(), None, TIMEOUT)?);
    block_on(api.change_quota(Request::SetQuota(u64::MAX)))?;

    let totals = Arc::<WatchTotals>::default();
    for number in 0..plan.watchers {
        let client = HttpClient::new(http.clone(), number as usize, TIMEOUT);
        let totals = Arc::clone(&totals);
        thread::Builder::new().spawn(move || watch(client, number, &totals))?;
    }
    totals.await_count(&totals.started, plan.watchers)?;

    println!("{leader} leads; the memory is the peak resident size since the previous line\n");
    println!("| writes | seconds | changes watched | n1 | n2 | n3 |\n|--:|--:|--:|--:|--:|--:|");

    let began = Instant::now();
    let mut from = 0;
    let mut peaks = Vec::new();
    for line in 0..=LINES {
        let until = plan.keys + plan.writes * line / LINES;
        let peak = measure(&servers, || block_on(write(&api, plan, from, until)))?;
        let [n1, n2, n3] = peak.map(|bytes| bytes / 1_000_000);
        let seconds = began.elapsed().as_secs();
        let changes = totals.changes.load(Relaxed);
        println!("| {until} | {seconds} | {changes} | {n1} MB | {n2} MB | {n3} MB |");
        peaks.push(peak);
        from = until;
    }

    let expected = if plan.watchers == 0 { 0 } else { from };
    totals.await_count(&totals.changes, expected)?;
    totals.is_over.store(true, Relaxed);
    Ok(print_verdict(&totals, expected, &peaks))
}

/// Prints whether the watchers have all `expected` changes and the memory is steady.
fn print_verdict(totals: &WatchTotals, expected: u64, peaks: &[[u64; 3]]) -> ExitCode {
    let changes = totals.changes.load(Relaxed);
    let gaps = totals.gaps.load(Relaxed);
    let are_all_steady =
        (0..3).all(|at| is_steady(&peaks.iter().map(|peak| peak[at]).collect::<Vec<_>>()));

    println!("\nthe watchers have received {changes} of {expected} changes, with {gaps} gaps");
    println!(
        "the memory {}",
        if are_all_steady { "is steady" } else { "has grown in the second half" }
    );
    if are_all_steady && changes == expected { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns whether the peak of the second half exceeds that of the first by at most a tenth.
fn is_steady(peaks: &[u64]) -> bool {
    let (first, second) = peaks.split_at(peaks.len().div_ceil(2));
    let peak = |half: &[u64]| half.iter().copied().max().unwrap_or(0);
    peak(second) <= peak(first) + peak(first) / 10
}

fn watch(mut client: HttpClient, number: u64, totals: &WatchTotals) {
    let mut cursor = None;
    let mut has_started = false;

    while !totals.is_over.load(Relaxed) {
        client.watch(&format!("{number:05}/"), cursor, |notice| {
            if !has_started {
                has_started = true;
                totals.started.fetch_add(1, Relaxed);
            }

            match notice {
                Notice::Change(at, _) => {
                    totals.changes.fetch_add(1, Relaxed);
                    cursor = Some(at);
                }
                Notice::Progress(at) => cursor = Some(at),
                Notice::Gap => {
                    totals.gaps.fetch_add(1, Relaxed);
                    cursor = None;
                }
            }
            true
        });
    }
}

/// Carries out the writes with the numbers `from..until`, which go through the keys in turn.
async fn write(api: &Api, plan: &Plan, from: u64, until: u64) -> Result<(), Failure> {
    let next = AtomicU64::new(from);
    let value = vec![b'x'; plan.value_bytes as usize];
    let put = |number: u64| {
        let number = number % plan.keys;
        let key = format!("{:05}/{number:010}", number % plan.watchers.max(1));
        Operation::Put { key: key.into(), value: value.clone().into(), ttl_ms: None }
    };

    let writer = |_| async {
        loop {
            let first = next.fetch_add(plan.batch, Relaxed);
            if first >= until {
                return Ok(());
            }
            let then = (first..until.min(first + plan.batch)).map(put).collect();
            api.transact(Transaction { then, ..Transaction::default() }).await?;
        }
    };
    try_join_all((0..plan.in_flight).map(writer)).await.map(drop)
}

/// Returns the peak memory of each server while `work` runs.
fn measure(
    servers: &Children,
    work: impl FnOnce() -> Result<(), Failure> + Send,
) -> Result<[u64; 3], Trouble> {
    thread::scope(|scope| {
        let work = scope.spawn(work);
        let mut peaks = [0; 3];

        loop {
            let is_finished = work.is_finished();
            for (peak, (_, child)) in peaks.iter_mut().zip(&servers.running) {
                *peak = resident_bytes(child.id())?.max(*peak);
            }

            if is_finished {
                work.join().map_err(|_| "a writer has panicked")??;
                return Ok(peaks);
            }
            thread::sleep(SAMPLE_INTERVAL);
        }
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn continuous_growth_is_detected() {
        assert!(super::is_steady(&[50, 100, 90, 105, 95]));
        assert!(!super::is_steady(&[90, 100, 110, 120, 130]));
    }
}
