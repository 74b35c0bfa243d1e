//! The benchmark `kv footprint`, which measures memory, bytes written and restart time. It reads
//! `/proc`, so it needs Linux.

use std::{
    fs,
    path::PathBuf,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::ValueEnum;
use raft_core::{
    NodeId,
    rsm::machines::{Change, Kv, KvAnswer, KvCommand, KvQuery},
};
use raft_runtime::Handle;

use crate::{children::Children, commands::print, error::Trouble, store::Kind};

const NODE: NodeId = NodeId(1);
const KEY_BYTES: u64 = 16;
/// The target size of one transaction, in bytes. A transaction has 1 to 64 items in any case.
const TRANSACTION_BYTES: u64 = 64_000;
const CLIENTS: u64 = 8;
const TIMEOUT: Duration = Duration::from_secs(600);
/// The unit of processor times in `/proc`, which is the same on all common architectures.
const TICKS_PER_SECOND: f64 = 100.0;

/// The flags of the benchmark.
#[derive(clap::Args)]
pub struct Plan {
    /// The sizes of the state (keys and values) to measure, in MB
    #[arg(long, value_delimiter = ',', default_value = "100,1000")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    megabytes: Vec<u64>,
    /// The size of a key together with its value
    #[arg(long, default_value_t = 1_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(100..=100_000))]
    item_bytes: u64,
    /// The log stores to measure
    #[arg(long, value_delimiter = ',', default_value = "file,redb")]
    store: Vec<Kind>,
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
        let read = |name: &str| {
            let path = format!("/proc/{pid}/{name}");
            fs::read_to_string(&path)
                .map_err(|error| format!("cannot read {path}: {error}; this benchmark needs Linux"))
        };
        let field = |name: &str, label: &str| -> Result<u64, Trouble> {
            let text = read(name)?;
            let value = text.split_whitespace().skip_while(|word| *word != label).nth(1);
            Ok(value.ok_or(format!("/proc/{pid}/{name} has no field {label}"))?.parse()?)
        };

        // The user and system times are the 12th and 13th fields after the program's name.
        let stat = read("stat")?;
        let times = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
        Ok(Self {
            processor_seconds: times.map(str::parse::<f64>).sum::<Result<f64, _>>()?
                / TICKS_PER_SECOND,
            peak_bytes: field("status", "VmHWM:")? * 1024,
            written_bytes: field("io", "write_bytes:")?,
        })
    }
}

/// Fills a cluster of one server, kills the server and restarts it, for each store and size.
pub fn footprint(plan: &Plan) -> Result<ExitCode, Trouble> {
    print(
        "| store | state | load: wall / processor | bytes written | peak memory under load \
         | restart: wall / processor | peak memory at restart |\n|---|--:|--:|--:|--:|--:|--:|",
    )?;
    for store in plan.store.iter().filter_map(ValueEnum::to_possible_value) {
        for megabytes in &plan.megabytes {
            print(measure(plan, store.get_name(), *megabytes)?)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns one row of the table.
fn measure(plan: &Plan, store: &str, megabytes: u64) -> Result<String, Trouble> {
    let dir = tempfile::Builder::new().prefix("kv-footprint-").tempdir_in(&plan.dir)?;
    let mut servers = Children::new(std::env::current_exe()?, dir.path(), 1)?;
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
