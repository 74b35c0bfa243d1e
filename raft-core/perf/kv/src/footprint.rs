//! Measures the memory, bytes written and restart time of a server with a large state.

use std::{
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use perf_common::usage;
use raft_core::{
    NodeId,
    rsm::machines::{Change, Kv, KvAnswer, KvCommand, KvQuery},
};
use raft_kv::{children::Children, commands::Trouble};
use raft_runtime::Handle;

const NODE: NodeId = NodeId(1);
const KEY_BYTES: u64 = 16;
/// The target size of one transaction, in bytes. A transaction has 1 to 64 items in any case.
const TRANSACTION_BYTES: u64 = 64_000;
const CLIENTS: u64 = 8;
const TIMEOUT: Duration = Duration::from_secs(600);

/// The flags of the benchmark.
#[derive(clap::Args)]
pub(crate) struct Plan {
    /// The sizes of the state (keys and values) to measure, in MB
    #[arg(long, value_delimiter = ',', default_value = "100,1000")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    megabytes: Vec<u64>,
    /// The size of a key together with its value
    #[arg(long, default_value_t = 1_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(100..=100_000))]
    item_bytes: u64,
    /// The log stores to measure
    #[arg(long, value_delimiter = ',', default_value = "file,redb", value_parser = ["file", "redb"])]
    store: Vec<String>,
    /// Where to create the temporary data directory; this needs four times the size of the state
    #[arg(long, default_value = ".")]
    dir: PathBuf,
}

/// The resources that a process has used since it started.
struct Usage {
    processor_seconds: f64,
    peak_bytes: u64,
    written_bytes: u64,
}

impl Usage {
    fn of(servers: &Children) -> Result<Self, Trouble> {
        let pid = servers.running.first().ok_or("the server is not running")?.1.id();
        Ok(Self {
            processor_seconds: usage::processor_time(pid)?.as_secs_f64(),
            peak_bytes: usage::peak_resident_bytes(pid)?,
            written_bytes: usage::written_bytes(pid)?,
        })
    }
}

/// Fills a cluster of one server, kills the server and restarts it, for each store and size.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(), Trouble> {
    println!(
        "| store | state | load: wall / processor | bytes written | peak memory under load \
         | restart: wall / processor | peak memory at restart |\n|---|--:|--:|--:|--:|--:|--:|"
    );
    for store in &plan.store {
        for megabytes in &plan.megabytes {
            println!("{}", measure(program, plan, store, *megabytes)?);
        }
    }
    Ok(())
}

/// Returns one row of the table.
fn measure(program: &Path, plan: &Plan, store: &str, megabytes: u64) -> Result<String, Trouble> {
    let dir = tempfile::Builder::new().prefix("kv-footprint-").tempdir_in(&plan.dir)?;
    let mut servers = Children::new(program.into(), dir.path(), 1)?;
    let book = servers.book.clone();
    let items = megabytes * 1_000_000 / plan.item_bytes;
    servers.start(NODE, &book, &["--new", "--store", store, "--quota", "10000GB"])?;
    let (_, kv) = servers.connect(TIMEOUT)?;

    let began = Instant::now();
    fill(&kv, items, plan.item_bytes)?;
    let load_time = began.elapsed();
    let load = Usage::of(&servers)?;
    drop(kv);
    servers.kill(NODE)?;

    let began = Instant::now();
    servers.start(NODE, &book, &[])?;
    let count = servers.connect(TIMEOUT)?.1.read(KvQuery::Count).wait()?;
    let restart_time = began.elapsed();
    let restart = Usage::of(&servers)?;
    if count != KvAnswer::Count(items) {
        return Err(format!("the restarted server returned {count:?}; expected {items}").into());
    }

    let size = |bytes: u64| {
        let found = bytes as f64 / 1e6;
        format!("{found:.0} MB ({:.2}×)", found / megabytes as f64)
    };
    let times = |wall: Duration, usage: &Usage| {
        format!("{:.1} s / {:.1} s", wall.as_secs_f64(), usage.processor_seconds)
    };
    Ok(format!(
        "| {store} | {megabytes} MB | {} | {} | {} | {} | {} |",
        times(load_time, &load),
        size(load.written_bytes),
        size(load.peak_bytes),
        times(restart_time, &restart),
        size(restart.peak_bytes),
    ))
}

/// Writes `items` different keys in scattered order.
fn fill(kv: &Handle<Kv>, items: u64, item_bytes: u64) -> Result<(), Trouble> {
    let per_write = (TRANSACTION_BYTES / item_bytes).clamp(1, 64);
    let put = |number: u64| {
        // Multiplying by an odd number is a permutation.
        let key = format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Change::put(key, vec![b'x'; (item_bytes - KEY_BYTES) as usize])
    };
    let client = |first: u64| {
        (first * per_write..items).step_by((CLIENTS * per_write) as usize).try_for_each(|start| {
            let then = (start..items.min(start + per_write)).map(put).collect();
            let command = KvCommand::Transact { guards: Vec::new(), then, otherwise: Vec::new() };
            kv.write(command).wait().map(drop)
        })
    };

    thread::scope(|scope| {
        let clients: Vec<_> =
            (0..CLIENTS).map(|number| scope.spawn(move || client(number))).collect();
        for client in clients {
            client.join().map_err(|_| "a client panicked")??;
        }
        Ok(())
    })
}
