//! The phases of the measurement. Each phase prints its results.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use perf_common::{Result, free_addresses};
use raft_runtime::{ClientConfig, machines::KvCommand};
use tempfile::TempDir;

use super::{
    CALL_TIMEOUT, Kv, baseline,
    load::{self, VALUE_BYTES},
    process::{INITIAL_MEMBERS, ServerProcess, database_name},
    server::{END_KEY, MEMORY_BYTES},
};

/// One server joins an idle cluster, and one joins under load.
const ADDED_MEMBERS: usize = 2;
const FILL_CALLERS: usize = 128;
const LOAD_CALLERS: usize = 8;
/// The most writes with which the load is measured while no server joins.
const LOAD_ALONE_WRITES: usize = 10_000;

pub(crate) fn run(state_bytes: u64) -> Result<()> {
    let keys = state_bytes / VALUE_BYTES as u64;
    let mut cluster = Cluster::new()?;
    println!("{keys} values of {VALUE_BYTES} bytes; each server may allocate {MEMORY_BYTES} bytes");

    let per_server = fill(&mut cluster, keys)?;
    cluster.kill_all();
    let plain = baseline::fill_redb(cluster.directory.path(), keys)?;
    let ratio = per_server.div_duration_f64(plain);
    println!(
        "  processor time: {per_server:.1?} per server, {plain:.1?} for plain redb; ratio {ratio:.2}"
    );

    let kv = restart(&mut cluster)?;
    let report = load::write(&kv, (0..keys).take(LOAD_ALONE_WRITES), LOAD_CALLERS)?;
    println!("load alone: {report}");

    let idle_catch_up = add_member(&mut cluster)?;
    let loaded_catch_up = add_member_under_load(&mut cluster, &kv, keys)?;
    verify(&mut cluster, &kv, keys)?;
    cluster.print_peak_memory();

    cluster.kill_all();
    let copy = baseline::copy_locally(&cluster.directory.path().join(database_name(1)))?;
    let ratios = [idle_catch_up, loaded_catch_up].map(|time| time.div_duration_f64(copy));
    println!("local export and import: {copy:.1?}; ratios of the two additions: {ratios:.2?}");
    Ok(())
}

/// Bootstraps and fills the cluster, and returns the mean processor time of a server.
fn fill(cluster: &mut Cluster, keys: u64) -> Result<Duration> {
    cluster.start_initial_members()?;
    let report = load::write(&cluster.connect()?, 0..keys, FILL_CALLERS)?;
    println!("fill: {report}");
    cluster.print_peak_memory();

    let times = cluster.servers.iter().map(ServerProcess::processor_time);
    Ok(times.sum::<Result<Duration>>()? / INITIAL_MEMBERS as u32)
}

/// Restarts the killed servers, and returns a client.
fn restart(cluster: &mut Cluster) -> Result<Kv> {
    let started_at = Instant::now();
    let kv = cluster.connect()?;
    cluster.start_initial_members()?;

    load::write(&kv, 0..1, 1)?;
    println!("restart after killing all servers: first write after {:.1?}", started_at.elapsed());

    for server in &mut cluster.servers {
        server.wait_until_ready()?;
    }
    println!("  all servers ready after {:.1?}", started_at.elapsed());
    Ok(kv)
}

/// Adds a server to the idle cluster, and returns the time that the server takes to catch up.
fn add_member(cluster: &mut Cluster) -> Result<Duration> {
    let started_at = Instant::now();
    cluster.start_next_server()?.wait_until_ready()?;

    let catch_up = started_at.elapsed();
    println!("new member: caught up after {catch_up:.1?}");
    Ok(catch_up)
}

/// Like [`add_member`], but overwrites items until the server has caught up.
fn add_member_under_load(cluster: &mut Cluster, kv: &Kv, keys: u64) -> Result<Duration> {
    let started_at = Instant::now();
    let server = cluster.start_next_server()?;
    let stop_load = AtomicBool::new(false);

    thread::scope(|scope| -> Result<Duration> {
        let numbers = (0..keys).cycle().take_while(|_| !stop_load.load(Ordering::Relaxed));
        let writer = scope.spawn(|| load::write(kv, numbers, LOAD_CALLERS));

        // Stop the load even after an error, because the scope waits for its thread.
        let ready = server.wait_until_ready();
        stop_load.store(true, Ordering::Relaxed);
        ready?;

        let catch_up = started_at.elapsed();
        println!("new member under load: caught up after {catch_up:.1?}");
        let report = writer.join().or(Err("the load has panicked"))??;
        println!("  load meanwhile: {report}");
        Ok(catch_up)
    })
}

/// Checks that all servers hold the same state: `keys` items and [`END_KEY`].
fn verify(cluster: &mut Cluster, kv: &Kv, keys: u64) -> Result<()> {
    kv.write(KvCommand::put(END_KEY, "")).wait()?;
    let digests =
        cluster.servers.iter_mut().map(ServerProcess::digest).collect::<Result<Vec<_>>>()?;

    let is_complete = digests[0].starts_with(&format!("{} keys", keys + 1));
    if !is_complete || digests.iter().any(|digest| *digest != digests[0]) {
        return Err(format!("the servers hold different or incomplete data: {digests:?}").into());
    }

    println!("all servers hold {}", digests[0]);
    Ok(())
}

struct Cluster {
    /// The running servers, in the order of their ids.
    servers: Vec<ServerProcess>,
    addresses: Vec<String>,
    /// Declared last, so that the servers stop before their data is removed.
    directory: TempDir,
}

impl Cluster {
    fn new() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let addresses = free_addresses(INITIAL_MEMBERS + ADDED_MEMBERS)?;
        Ok(Self { servers: Vec::new(), addresses, directory })
    }

    fn start_initial_members(&mut self) -> Result<()> {
        for _ in 0..INITIAL_MEMBERS {
            self.start_next_server()?;
        }
        Ok(())
    }

    fn start_next_server(&mut self) -> Result<&mut ServerProcess> {
        let id = self.servers.len() + 1;
        self.servers.push(ServerProcess::start(self.directory.path(), id, &self.addresses)?);
        Ok(&mut self.servers[id - 1])
    }

    fn kill_all(&mut self) {
        self.servers.clear();
    }

    fn connect(&self) -> Result<Kv> {
        let config = ClientConfig::new(&self.addresses).call_timeout(CALL_TIMEOUT);
        Ok(raft_runtime::connect_with(config)?)
    }

    fn print_peak_memory(&self) {
        let peaks: Vec<_> =
            self.servers.iter().filter_map(ServerProcess::peak_resident_megabytes).collect();
        println!("  peak resident memory of each server, in MB: {peaks:?}");
    }
}
