//! Puts load on a cluster, and checks the result.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use perf_common::{Latencies, median_by};
use tokio::time::sleep;

use crate::{
    cluster::{Cluster, Nodes},
    setup::{Add, Result, TIMEOUT},
};

/// One in this many writes is timed, because reading the clock costs a tenth of a write.
const SAMPLE_INTERVAL: u64 = 7;
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) struct Round {
    pub(crate) writes: u64,
    elapsed: Duration,
    pub(crate) processor_time: Duration,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
}

impl Round {
    pub(crate) fn rate(&self) -> f64 {
        self.writes as f64 / self.elapsed.as_secs_f64()
    }
}

/// One system in one row of the table.
pub(crate) struct Contender {
    cluster: Cluster,
    rounds: Vec<Round>,
}

impl Contender {
    pub(crate) const fn new(cluster: Cluster) -> Self {
        Self { cluster, rounds: Vec::new() }
    }

    pub(crate) async fn run_round(
        &mut self,
        command: &Add,
        callers: u64,
        duration: Duration,
    ) -> Result<()> {
        let nodes = Arc::clone(&self.cluster.nodes);
        let load = Arc::new(Load { nodes, command: command.clone(), is_over: false.into() });
        let processor_start = self.cluster.processor_time()?;
        let start = Instant::now();

        let spawn = |caller| tokio::spawn(Arc::clone(&load).call(caller));
        let tasks: Vec<_> = (0..callers).map(spawn).collect();
        sleep(duration).await;
        load.is_over.store(true, Ordering::Relaxed);

        let mut writes = 0;
        let mut latencies = Vec::new();
        for task in tasks {
            let tally = task.await??;
            writes += tally.writes;
            latencies.extend(tally.latencies);
        }
        let elapsed = start.elapsed();
        let processor_time = self.cluster.processor_time()? - processor_start;

        let latencies = Latencies::new(latencies);
        let [p50, p99] = [50, 99].map(|percent| latencies.percentile(percent));
        self.rounds.push(Round { writes, elapsed, processor_time, p50, p99 });
        self.verify().await
    }

    /// Checks that every node has applied every acknowledged write exactly once.
    async fn verify(&mut self) -> Result<()> {
        let start = Instant::now();
        let writes: u64 = self.rounds.iter().map(|round| round.writes).sum();

        loop {
            let counters = self.cluster.counters().await?;
            if counters.iter().all(|counter| *counter == writes) {
                return Ok(());
            } else if start.elapsed() > TIMEOUT {
                return Err(format!("after {writes} writes, the counters are {counters:?}").into());
            }
            sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// Stops the cluster, and returns the round with the median rate. The first has only warmed up.
    pub(crate) async fn finish(mut self) -> Result<Round> {
        self.cluster.stop().await?;

        self.rounds.remove(0);
        Ok(median_by(self.rounds, Round::rate))
    }
}

struct Load {
    nodes: Arc<Nodes>,
    command: Add,
    is_over: AtomicBool,
}

#[derive(Default)]
struct Tally {
    writes: u64,
    latencies: Vec<Duration>,
}

impl Load {
    /// Writes until the round is over.
    async fn call(self: Arc<Self>, caller: u64) -> Result<Tally> {
        let mut tally = Tally::default();
        while tally.writes == 0 || !self.is_over.load(Ordering::Relaxed) {
            let start = (caller + tally.writes).is_multiple_of(SAMPLE_INTERVAL).then(Instant::now);
            self.nodes.write(self.command.clone()).await?;

            tally.latencies.extend(start.map(|start| start.elapsed()));
            tally.writes += 1;
        }
        Ok(tally)
    }
}
