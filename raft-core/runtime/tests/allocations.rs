//! Counts the allocations of a write, from its caller through three servers and back.
//!
//! This is a separate test binary because it installs a counting allocator. That counts per thread, so
//! the callers, the servers and their workers share one, in virtual time.

use std::time::Duration;

use raft_runtime::{
    Config, Handle,
    engine::VirtualTime,
    machines::{Counter, CounterCommand},
    transport::InProcess,
};
use tokio::{runtime::Builder, task::JoinSet};

/// The number of measurements. The test checks the lowest, because timers also allocate, for example
/// to publish the metrics.
const ROUNDS: usize = 16;

/// Returns the servers of a new cluster, with the leader first.
async fn start_cluster() -> Vec<Handle<Counter>> {
    let network = InProcess::new();
    let start = |id| {
        let config = Config::new()
            .id(id)
            .peers((1..=3).map(|id| (id, format!("n{id}"))))
            .transport(network.clone())
            .election_timeout(Duration::from_secs(2))
            .in_memory();
        raft_runtime::start(config, Counter::default()).unwrap()
    };

    let servers: Vec<_> = (1..=3).map(start).collect();
    servers[0].admin().transfer_to(1).timeout(Duration::from_secs(60)).await.unwrap();
    servers
}

async fn write(leader: &Handle<Counter>, callers: u64, writes: u64) {
    let call = |leader: Handle<Counter>| async move {
        for _ in 0..writes / callers {
            leader.write(CounterCommand::Add(1)).await.unwrap();
        }
    };

    let tasks: JoinSet<()> = (0..callers).map(|_| call(leader.clone())).collect();
    tasks.join_all().await;
}

#[test]
fn a_write_needs_few_allocations() {
    let paused = Builder::new_current_thread().enable_time().start_paused(true).build();
    let executor = VirtualTime::enter(paused.unwrap(), Duration::from_secs(1_800_000_000));
    let servers = executor.block_on(start_cluster());

    // A write allocates only its call. The rest belongs to its batch.
    for (callers, writes, allocations_max) in [(256, 2_048, 2), (1, 256, 72)] {
        let run = || executor.block_on(write(&servers[0], callers, writes));
        let totals = (0..ROUNDS).map(|_| allocation_counter::measure(run).count_total);

        let total = totals.min().unwrap();
        assert!(
            total <= allocations_max * writes,
            "{writes} writes of {callers} callers have made {total} allocations"
        );
    }
}
