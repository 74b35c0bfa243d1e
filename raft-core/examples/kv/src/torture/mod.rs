//! Kills, pauses and partitions real servers and breaks their disks, while clients record a history.

mod history;
mod proxy;

use std::{
    fs,
    path::PathBuf,
    process::ExitCode,
    sync::{Arc, atomic::Ordering},
    thread,
    time::{Duration, Instant},
};

use raft_core::NodeId;
use rustix::process::Signal;

use crate::{
    children::Children,
    client,
    commands::{Trouble, print},
    store::Kind,
};
use history::History;
use proxy::{Link, Proxy};

const TIMEOUT: Duration = Duration::from_secs(30);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The time before the first fault, in which the clients write something that could be lost.
const QUIET: Duration = Duration::from_secs(2);

/// The flags of `kv torture`.
#[derive(Clone, Debug, clap::Args)]
pub struct Plan {
    /// The duration of the run
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The number of clients, each with one request at a time
    #[arg(long, default_value_t = 8)]
    clients: u64,
    /// The number of servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=9))]
    count: u64,
    /// The log store
    #[arg(long, default_value = "file")]
    store: Kind,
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
pub struct Rng(u64);

impl Rng {
    /// Returns a number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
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

/// The number of faults of each kind.
#[derive(Debug, Default)]
struct Tally {
    kills: u64,
    leaders_killed: u64,
    majorities_killed: u64,
    stops: u64,
    cuts: u64,
    disks: u64,
    ends: u64,
}

struct Nemesis {
    servers: Children,
    proxy: Proxy,
    rng: Rng,
    tally: Tally,
    faults: &'static str,
}

/// Runs the torture, writes the history and prints a summary.
pub fn torture(plan: &Plan) -> Result<ExitCode, Trouble> {
    let dir = tempfile::Builder::new().prefix("kv-torture-").tempdir()?;
    let servers = Children::new(std::env::current_exe()?, dir.path(), plan.count)?;
    let (book, proxy) = (servers.book.clone(), Proxy::start(&servers.book)?);
    let faults = if plan.no_fsync { "no-sync" } else { "lossy" };
    let (rng, tally) = (Rng(plan.seed), Tally::default());
    let mut nemesis = Nemesis { servers, proxy, rng, tally, faults };
    let store = format!("{:?}", plan.store).to_lowercase();
    for id in book.keys() {
        nemesis.start(*id, &["--new", "--store", &store])?;
    }
    nemesis.servers.connect(TIMEOUT)?;

    let history = Arc::new(History::create(&plan.history)?);
    let mut clients = Vec::new();
    for number in 0..plan.clients {
        let kv = client::open("kv", &nemesis.servers.addresses(), None, CALL_TIMEOUT)?;
        let (history, rng) = (Arc::clone(&history), Rng(plan.seed << 32 | number));
        clients.push(thread::Builder::new().spawn(move || history.run(&kv, rng))?);
    }
    let began = Instant::now();
    thread::sleep(QUIET);
    let mut result = Ok(());
    while result.is_ok() && began.elapsed() < Duration::from_secs(plan.seconds) {
        result = nemesis.inject_fault();
    }
    history.over.store(true, Ordering::Relaxed);
    for client in clients {
        client.join().map_err(|_| "a client has panicked")??;
    }
    // After a failure too, because the remaining servers show what was lost.
    let read = nemesis.servers.connect(TIMEOUT).and_then(|(_, kv)| Ok(history.finish(&kv)?));
    history.flush()?;
    if let Err(trouble) = result.and(read) {
        print(format!("the history is in {}", plan.history.display()))?;
        print(format!("the servers' directories and logs are in {}", dir.keep().display()))?;
        return Err(trouble);
    }

    let Tally { kills, leaders_killed, majorities_killed, stops, cuts, disks, ends } =
        nemesis.tally;
    print(format!("{} s, seed {}, store {store}", began.elapsed().as_secs(), plan.seed))?;
    print(format!(
        "{kills} kills: {leaders_killed} of the leader, {majorities_killed} of a majority at once"
    ))?;
    print(format!(
        "{stops} stops, {cuts} cuts of the network, {disks} disks full or broken, {ends} graceful shutdowns"
    ))?;
    let count = |it: &std::sync::atomic::AtomicU64| it.load(Ordering::Relaxed);
    let (sure, refused, unknown) =
        (count(&history.acknowledged), count(&history.refused), count(&history.unknown));
    print(format!(
        "{} clients: {sure} operations acknowledged, {refused} refused, {unknown} unknown",
        plan.clients
    ))?;
    print(format!("to check them: raft-sim check {}", plan.history.display()))?;
    Ok(ExitCode::SUCCESS)
}

impl Nemesis {
    fn start(&mut self, id: NodeId, more: &[&str]) -> Result<(), Trouble> {
        // Each node advertises its proxy, because a node's own address would bypass the partitions.
        let listen = self.servers.book[&id].clone();
        let more = [more, &["--listen", &listen, "--faults", self.faults]].concat();
        Ok(self.servers.start(id, self.proxy.book(), &more)?)
    }

    fn any(&mut self) -> NodeId {
        NodeId(1 + self.rng.below(self.servers.book.len() as u64))
    }

    /// Injects one fault, heals it, and lets the cluster run for a moment.
    fn inject_fault(&mut self) -> Result<(), Trouble> {
        let (leader, _) = self.servers.connect(TIMEOUT)?;
        let other = self.any();
        let one = if self.rng.below(2) == 0 { leader } else { other };
        match self.rng.below(20) {
            0..8 => self.kill(&[leader], leader)?,
            8..10 => self.kill(&[other], leader)?,
            10..12 => {
                // Kill a majority, or all servers.
                let count = self.servers.book.len();
                let more = self.rng.below(2) as usize * (count - 1) / 2;
                let first = other.0 as usize;
                let ids = self.servers.book.keys().copied().cycle().skip(first);
                let ids: Vec<NodeId> = ids.take(count / 2 + 1 + more).collect();
                self.tally.majorities_killed += 1;
                self.kill(&ids, leader)?;
            }
            12..15 => {
                self.tally.stops += 1;
                self.servers.signal(one, Signal::STOP)?;
                thread::sleep(self.rng.time(100, 3_000));
                self.servers.signal(one, Signal::CONT)?;
            }
            15..18 => self.cut(one),
            18 => {
                let name = if self.rng.below(2) == 0 { "disk-full" } else { "disk-broken" };
                let fault = self.servers.data(one).join(name);
                self.tally.disks += 1;
                fs::write(&fault, "")?;
                self.await_exit(one, 2)?;
                fs::remove_file(fault)?;
                self.start(one, &[])?;
            }
            _ => {
                self.tally.ends += 1;
                self.servers.signal(leader, Signal::TERM)?;
                self.await_exit(leader, 0)?;
                self.start(leader, &[])?;
            }
        }
        thread::sleep(self.rng.time(100, 1_500));
        self.check_running()
    }

    /// Kills the servers simultaneously, and restarts them one after the other.
    fn kill(&mut self, ids: &[NodeId], leader: NodeId) -> Result<(), Trouble> {
        self.tally.kills += ids.len() as u64;
        self.tally.leaders_killed += u64::from(ids.contains(&leader));
        // Pause them all first, so that none can write after another has died.
        ids.iter().try_for_each(|id| self.servers.signal(*id, Signal::STOP))?;
        ids.iter().try_for_each(|id| self.servers.kill(*id))?;
        for id in ids {
            thread::sleep(self.rng.time(0, 500));
            self.start(*id, &[])?;
        }
        Ok(())
    }

    /// Partitions a server from the others in one or both directions, and heals the network.
    fn cut(&mut self, id: NodeId) {
        self.tally.cuts += 1;
        let link = if self.rng.below(2) == 0 { Link::Silent } else { Link::Closed };
        let way = self.rng.below(3);
        self.proxy.set(link, |from, to| way != 0 && from == id || way != 1 && to == id);
        thread::sleep(self.rng.time(100, 4_000));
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
        let mut ends = self.servers.running.iter_mut().map(|(id, child)| (*id, child.try_wait()));
        let Some((id, Ok(Some(status)))) = ends.find(|(_, end)| matches!(end, Ok(Some(_)))) else {
            return Ok(());
        };
        let log = fs::read_to_string(self.servers.log(id)).unwrap_or_default();
        let last = log.lines().last().unwrap_or_default();
        Err(format!("{id} ended by itself ({status}): {last}").into())
    }
}
