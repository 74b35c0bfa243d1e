//! Makes writes through three servers of `raft-runtime`, so that valgrind can count their instructions and
//! allocations. The difference between two runs of different lengths leaves out the start.
//!
//! The callers, the servers and their workers share one thread in virtual time, so the counts repeat.

use std::time::Duration;

use clap::{Parser, value_parser};
use perf_common::Result;
use raft_runtime::{Applying, Config, Handle, Machine, engine::VirtualTime, transport::InProcess};
use serde::{Deserialize, Serialize};
use tokio::{runtime::Builder, task::JoinSet};

const SERVERS: u64 = 3;
const SINCE_1970: Duration = Duration::from_secs(1_800_000_000);

/// Makes writes with the default encoding through three servers in memory
#[derive(Parser)]
struct Options {
    /// The number of callers, each of which waits for its reply before it writes again
    #[arg(value_parser = value_parser!(u64).range(1..=65_536))]
    callers: u64,
    /// The number of writes of all callers together, which is rounded down to a multiple of the callers
    writes: u64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Add {
    amount: u64,
}

#[derive(Serialize, Deserialize)]
struct Counter(u64);

impl Machine for Counter {
    type Command = Add;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, command: Add) -> u64 {
        self.0 += command.amount;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

fn main() -> Result<()> {
    let options = Options::parse();
    let paused = Builder::new_current_thread().enable_time().start_paused(true).build()?;
    VirtualTime::enter(paused, SINCE_1970).block_on(run(options))
}

async fn run(Options { callers, writes }: Options) -> Result<()> {
    let network = InProcess::new();
    let mut servers = Vec::new();
    for id in 1..=SERVERS {
        let peers = (1..=SERVERS).map(|id| (id, format!("n{id}")));
        let config = Config::new().id(id).peers(peers).transport(network.clone()).in_memory();
        servers.push(raft_runtime::start(config, Counter(0))?);
    }

    let leader = &servers[0];
    leader.read(()).await?;
    leader.admin().transfer_to(1).await?;

    let each = writes / callers;
    let tasks: JoinSet<_> = (0..callers).map(|_| write(leader.clone(), each)).collect();
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;

    let (total, expected) = (leader.read(()).await?, each * callers);
    if total != expected {
        return Err(format!("the counter is {total} after {expected} writes").into());
    }
    Ok(())
}

async fn write(leader: Handle<Counter>, count: u64) -> Result<()> {
    for _ in 0..count {
        leader.write(Add { amount: 1 }).await?;
    }
    Ok(())
}
