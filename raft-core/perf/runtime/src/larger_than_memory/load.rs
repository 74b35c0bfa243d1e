//! Writes generated items from several threads, and times the writes.

use std::{
    fmt,
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use perf_common::{Latencies, Result};
use raft_runtime::machines::KvCommand;

use super::Kv;

pub(crate) const VALUE_BYTES: usize = 4_000;
/// The multiplier of Fibonacci hashing. It is odd, so distinct numbers give distinct keys.
const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

pub(crate) struct Item {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl Item {
    /// Generates the item with this number. Consecutive numbers have scattered keys.
    pub(crate) fn new(number: u64) -> Self {
        let key = number.wrapping_mul(HASH_MULTIPLIER).to_be_bytes();
        Self { key: key.into(), value: key.repeat(VALUE_BYTES / key.len()) }
    }
}

/// Writes the items with these numbers, from `callers` threads.
pub(crate) fn write(
    kv: &Kv,
    numbers: impl Iterator<Item = u64> + Send,
    callers: usize,
) -> Result<Report> {
    let started_at = Instant::now();
    let numbers = Mutex::new(numbers);

    let mut latencies: Vec<Duration> = Vec::new();
    thread::scope(|scope| -> Result<()> {
        let mut threads = Vec::new();
        for _ in 0..callers {
            threads.push(scope.spawn(|| run_caller(kv, &numbers)));
        }
        for thread in threads {
            latencies.extend(thread.join().or(Err("a caller has panicked"))??);
        }
        Ok(())
    })?;

    Ok(Report { latencies: Latencies::new(latencies), elapsed: started_at.elapsed() })
}

/// Writes one item at a time until `numbers` is exhausted, and returns the latencies.
fn run_caller(kv: &Kv, numbers: &Mutex<impl Iterator<Item = u64>>) -> Result<Vec<Duration>> {
    // The closure releases the lock before the write starts.
    let next_number = || -> Option<u64> { numbers.lock().ok()?.next() };

    let mut latencies = Vec::new();
    while let Some(number) = next_number() {
        let Item { key, value } = Item::new(number);
        let sent_at = Instant::now();
        kv.write(KvCommand::put(key, value)).wait()?;
        latencies.push(sent_at.elapsed());
    }
    Ok(latencies)
}

/// The throughput and latency of a completed load.
pub(crate) struct Report {
    latencies: Latencies,
    elapsed: Duration,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.latencies.count();
        let per_second = count as u128 * 1_000 / self.elapsed.as_millis().max(1);
        write!(
            f,
            "{count} writes in {:.1?}, {per_second}/s; p50 {:.1?}, p99 {:.1?}, max {:.1?}",
            self.elapsed,
            self.latencies.percentile(50),
            self.latencies.percentile(99),
            self.latencies.percentile(100),
        )
    }
}
