//! Measures one cluster: its throughput and latency under load, and its failover time.

use std::time::{Duration, Instant};

use perf_common::Latencies;
use raft_kv::commands::Trouble;
use tokio::task::spawn_local;

use super::{
    cluster::{Cluster, Connection, Operation},
    usage::{Costs, Usage},
};

const KEYS: u64 = 10_000;

/// Concurrent callers, each with one request in flight.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) operation: Operation,
    pub(crate) callers: usize,
    pub(crate) duration: Duration,
}

pub(crate) struct Measurement {
    /// Successful requests per second.
    pub(crate) rate: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) costs: Costs,
}

impl Load {
    pub(crate) async fn measure(self, cluster: &Cluster) -> Result<Measurement, Trouble> {
        let leader = cluster.leader().await?;
        let mut connections = Vec::new();
        for _ in 0..self.callers.div_ceil(cluster.callers_per_connection()) {
            connections.push(cluster.connect(&leader).await?);
        }

        let usage_before = Usage::sample(cluster)?;
        let started_at = Instant::now();
        let mut tasks = Vec::new();
        for caller in 0..self.callers {
            let connection = connections[caller / cluster.callers_per_connection()].clone();
            tasks.push(spawn_local(self.run_caller(caller, connection, started_at)));
        }

        let mut latencies = Vec::new();
        for task in tasks {
            latencies.extend(task.await?);
        }
        let elapsed = started_at.elapsed();
        let usage_after = Usage::sample(cluster)?;

        let latencies = Latencies::new(latencies);
        Ok(Measurement {
            rate: latencies.count() as f64 / elapsed.as_secs_f64(),
            p50_ms: latencies.percentile(50).as_secs_f64() * 1e3,
            p99_ms: latencies.percentile(99).as_secs_f64() * 1e3,
            costs: usage_after.costs_since(&usage_before, elapsed, latencies.count()),
        })
    }

    /// Sends requests until the load ends, and returns the latency of each successful request.
    async fn run_caller(
        self,
        caller: usize,
        connection: Connection,
        started_at: Instant,
    ) -> Vec<Duration> {
        let mut latencies = Vec::new();
        let mut key = caller as u64;
        while started_at.elapsed() < self.duration {
            key = next_key(key);
            let sent_at = Instant::now();
            if connection.request(self.operation, key).await {
                latencies.push(sent_at.elapsed());
            }
        }
        latencies
    }
}

/// Steps a linear congruential generator, so that each run uses the same keys.
const fn next_key(key: u64) -> u64 {
    const MULTIPLIER: u64 = 6_364_136_223;
    const INCREMENT: u64 = 1_442_695;

    (key * MULTIPLIER + INCREMENT) % KEYS
}

/// Kills the leader, and returns the time until the next successful write.
pub(crate) async fn measure_failover(cluster: &mut Cluster) -> Result<Duration, Trouble> {
    let old_leader = cluster.leader().await?;
    cluster.kill(&old_leader)?;
    let killed_at = Instant::now();

    loop {
        let leader = cluster.leader().await?;
        if let Ok(connection) = cluster.connect(&leader).await
            && connection.request(Operation::Write, 0).await
        {
            return Ok(killed_at.elapsed());
        }
    }
}
