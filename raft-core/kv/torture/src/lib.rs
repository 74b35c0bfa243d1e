//! Kills, pauses and partitions real servers and breaks their disks, and checks what clients see.

mod actors;
mod checks;
mod history;
pub mod http_client;
mod proxy;
mod workload;

use std::{
    fs,
    path::PathBuf,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use raft_core::NodeId;
use raft_kv::{
    children::{Children, free_addresses},
    commands::Trouble,
    disk_faults::{DISK_BROKEN, DISK_FULL},
};
use rustix::process::Signal;

use self::proxy::{CLIENTS, Link, Proxy};

const TIMEOUT: Duration = Duration::from_secs(30);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The time before the first fault, in which the clients write something that could be lost.
const QUIET: Duration = Duration::from_secs(2);

/// The exit codes of a server after a graceful shutdown, and after a failure of its disk.
const EXIT_SHUT_DOWN: i32 = 0;
const EXIT_FAILED: i32 = 2;

/// Injects faults into a cluster of `kv` servers, and checks what its clients see.
#[derive(Clone, Debug, clap::Parser)]
pub struct Plan {
    /// The program `kv` [default: the one next to this program]
    #[arg(long)]
    kv: Option<PathBuf>,
    /// The duration of the run
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The number of clients, each with one request at a time; every other one uses HTTP
    #[arg(long, default_value_t = 8)]
    clients: u64,
    /// The number of servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=9))]
    count: u64,
    /// The log store
    #[arg(long, default_value = "file", value_parser = ["file", "redb"])]
    store: String,
    /// The seed that selects the faults
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Make the disks ignore syncs, which the checker must detect
    #[arg(long)]
    no_fsync: bool,
    /// The file for the history
    #[arg(long, default_value = "history.jsonl")]
    history: PathBuf,
}

/// A seeded random number generator.
struct Rng(u64);

impl Rng {
    /// Returns a number below `end`.
    fn below(&mut self, end: u64) -> u64 {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % end
    }

    fn time(&mut self, from_ms: u64, to_ms: u64) -> Duration {
        Duration::from_millis(from_ms + self.below(to_ms - from_ms))
    }
}

/// The duration of the faults, and their number by kind.
#[derive(Debug, Default)]
struct Tally {
    seconds: u64,
    kills: u64,
    leaders_killed: u64,
    majorities_killed: u64,
    stops: u64,
    partitions: u64,
    silent_drops: u64,
    disks: u64,
    shutdowns: u64,
}

struct Nemesis {
    servers: Children,
    proxy: Proxy,
    /// The HTTP address of each server, in the order of their ids.
    http: Vec<String>,
    http_proxies: Vec<String>,
    rng: Rng,
    tally: Tally,
    faults: &'static str,
}

/// Runs the torture, writes the history and prints a summary. The exit code is 1 if a check has
/// found a violation.
pub fn torture(plan: &Plan) -> Result<ExitCode, Trouble> {
    let kv = plan.kv.clone().unwrap_or(std::env::current_exe()?.with_file_name("kv"));
    if !kv.is_file() {
        let advice = "run `cargo build -p raft-kv`, or name the server with --kv";
        return Err(format!("there is no program {}; {advice}", kv.display()).into());
    }

    let dir = tempfile::Builder::new().prefix("kv-torture-").tempdir()?;
    let servers = Children::new(kv, dir.path(), plan.count)?;
    let book = servers.book.clone();
    let http = free_addresses(book.len(), book.values())?;

    let proxy = Proxy::start(&book, &http)?;
    let http_proxies =
        book.keys().zip(&http).map(|(id, address)| proxy.add_http(*id, address.clone()));
    let http_proxies = http_proxies.collect::<Result<_, _>>()?;

    let faults = if plan.no_fsync { "no-sync" } else { "lossy" };
    let rng = Rng(plan.seed);
    let tally = Tally::default();
    let mut nemesis = Nemesis { servers, proxy, http, http_proxies, rng, tally, faults };
    for id in book.keys() {
        nemesis.start(*id, &["--new", "--store", &plan.store])?;
    }
    nemesis.servers.connect(TIMEOUT)?;

    let result = workload::run(plan, &mut nemesis);
    if result.as_ref().is_ok_and(Vec::is_empty) {
        println!(
            "nothing is lost, no lock had two holders, no watch missed a change unannounced, and \
             the history is linearizable"
        );
        println!("to check them: raft-sim check {}", plan.history.display());
        return Ok(ExitCode::SUCCESS);
    }

    println!("the history is in {}", plan.history.display());
    println!("the servers' directories and logs are in {}", dir.keep().display());
    for violation in result? {
        println!("BROKEN: {violation}");
    }
    Ok(ExitCode::FAILURE)
}

impl Nemesis {
    fn start(&mut self, id: NodeId, extra: &[&str]) -> Result<(), Trouble> {
        // Each node advertises its proxy, because a node's own address would bypass the partitions.
        let listen = self.servers.book[&id].clone();
        let http = &self.http[id.0 as usize - 1];
        let extra =
            [extra, &["--listen", &listen, "--http", http, "--faults", self.faults]].concat();
        Ok(self.servers.start(id, self.proxy.book(), &extra)?)
    }

    fn inject_faults(&mut self, duration: Duration) -> Result<(), Trouble> {
        let began = Instant::now();
        thread::sleep(QUIET);
        while began.elapsed() < duration {
            self.inject_fault()?;
        }
        self.tally.seconds = began.elapsed().as_secs();
        Ok(())
    }

    fn print_tally(&self, plan: &Plan) {
        let Tally { seconds, kills, leaders_killed, majorities_killed, .. } = self.tally;
        let Tally { stops, partitions, silent_drops, disks, shutdowns, .. } = self.tally;
        println!(
            "{seconds} s, seed {}, store {}\n\
             {kills} kills: {leaders_killed} of the leader, {majorities_killed} of a majority at once\n\
             {stops} stops, {partitions} cuts of the network, {disks} disks full or broken, \
             {shutdowns} graceful shutdowns\n\
             {silent_drops} of the cuts dropped packets silently",
            plan.seed, plan.store
        );
    }

    fn random_server(&mut self) -> NodeId {
        NodeId(1 + self.rng.below(self.servers.book.len() as u64))
    }

    /// Injects one fault, heals it, and lets the cluster run for a moment.
    fn inject_fault(&mut self) -> Result<(), Trouble> {
        let (leader, _) = self.servers.connect(TIMEOUT)?;
        let other = self.random_server();
        let target = if self.rng.below(2) == 0 { leader } else { other };

        match self.rng.below(25) {
            0..8 => self.kill(&[leader], leader)?,
            8..10 => self.kill(&[other], leader)?,
            10..12 => self.kill_majority(other, leader)?,
            12..15 => {
                self.tally.stops += 1;
                self.servers.signal(target, Signal::STOP)?;
                thread::sleep(self.rng.time(100, 3_000));
                self.servers.signal(target, Signal::CONT)?;
            }
            15..21 => self.partition(target),
            21..23 => self.partition(CLIENTS),
            23 => self.break_disk(target)?,
            _ => {
                self.tally.shutdowns += 1;
                self.servers.signal(leader, Signal::TERM)?;
                self.await_exit(leader, EXIT_SHUT_DOWN)?;
                self.start(leader, &[])?;
            }
        }

        thread::sleep(self.rng.time(100, 1_500));
        self.check_running()
    }

    /// Kills a majority, or all servers, starting with the one that follows `after`.
    fn kill_majority(&mut self, after: NodeId, leader: NodeId) -> Result<(), Trouble> {
        let count = self.servers.book.len();
        let victims = if self.rng.below(2) == 0 { count / 2 + 1 } else { count };
        let ids = self.servers.book.keys().copied().cycle().skip(after.0 as usize);
        let ids: Vec<NodeId> = ids.take(victims).collect();

        self.tally.majorities_killed += 1;
        self.kill(&ids, leader)
    }

    /// Makes the writes of a server fail until it exits, and restarts it.
    fn break_disk(&mut self, id: NodeId) -> Result<(), Trouble> {
        let name = if self.rng.below(2) == 0 { DISK_FULL } else { DISK_BROKEN };
        let fault = self.servers.data(id).join(name);
        self.tally.disks += 1;

        fs::write(&fault, "")?;
        self.await_exit(id, EXIT_FAILED)?;
        fs::remove_file(fault)?;
        self.start(id, &[])
    }

    /// Kills the servers simultaneously, and restarts them one after the other.
    fn kill(&mut self, ids: &[NodeId], leader: NodeId) -> Result<(), Trouble> {
        self.tally.kills += ids.len() as u64;
        if ids.contains(&leader) {
            self.tally.leaders_killed += 1;
        }

        // Pause them all first, so that none can write after another has died.
        ids.iter().try_for_each(|id| self.servers.signal(*id, Signal::STOP))?;
        ids.iter().try_for_each(|id| self.servers.kill(*id))?;

        for id in ids {
            thread::sleep(self.rng.time(0, 500));
            self.start(*id, &[])?;
        }
        Ok(())
    }

    /// Partitions a server, or the clients, from the others in one or both directions, and then
    /// heals the network.
    fn partition(&mut self, id: NodeId) {
        self.tally.partitions += 1;
        let links = [Link::Silent, Link::Closed, Link::Dropping, Link::Dropping];
        let link = links[self.rng.below(4) as usize];
        if link == Link::Dropping {
            self.tally.silent_drops += 1;
        }

        // A server that keeps its clients can give them stale results, so most partitions spare them.
        let spares_clients = id != CLIENTS && self.rng.below(3) > 0;
        let direction = self.rng.below(3);
        let blocks_outgoing = direction != 0;
        let blocks_incoming = direction != 1;
        self.proxy.set(link, |from, to| {
            let is_spared = spares_clients && [from, to].contains(&CLIENTS);
            let is_blocked = (blocks_outgoing && from == id) || (blocks_incoming && to == id);
            is_blocked && !is_spared
        });

        thread::sleep(self.rng.time(100, 6_000));
        self.proxy.set(Link::Open, |_, _| true);
    }

    /// Waits until a server exits by itself with the exit code `code`.
    fn await_exit(&mut self, id: NodeId, code: i32) -> Result<(), Trouble> {
        let until = Instant::now() + TIMEOUT;
        let found = self.servers.running.iter().position(|(running, _)| *running == id);
        let (_, child) = &mut self.servers.running[found.ok_or("the server is not running")?];

        loop {
            match child.try_wait()? {
                Some(status) if status.code() == Some(code) => break,
                Some(status) => return Err(format!("{id} ended with {status}").into()),
                None if Instant::now() > until => return Err(format!("{id} does not exit").into()),
                None => thread::sleep(Duration::from_millis(10)),
            }
        }
        self.servers.kill(id)?;
        Ok(())
    }

    /// Fails if a server has exited unexpectedly.
    fn check_running(&mut self) -> Result<(), Trouble> {
        for (id, child) in &mut self.servers.running {
            let Ok(Some(status)) = child.try_wait() else { continue };

            let id = *id;
            let log = fs::read_to_string(self.servers.log(id)).unwrap_or_default();
            let last = log.lines().last().unwrap_or_default();
            return Err(format!("{id} ended by itself ({status}): {last}").into());
        }
        Ok(())
    }
}
