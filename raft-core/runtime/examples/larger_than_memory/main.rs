//! Measures a cluster whose state is larger than the memory of its processes.
//!
//! ```sh
//! cargo run --release -p raft-runtime --features redb --example larger_than_memory -- [MEGABYTES]
//! ```
//!
//! The program fills three servers on this host, kills and restarts them, adds a fourth, and adds a
//! fifth under load. It compares the fill with plain redb, and the additions with a local copy. It needs
//! Linux, uses the temporary directory (`TMPDIR`), and removes its data at the end.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "this is a measurement")]

mod baseline;

use std::{
    env, fs,
    io::{BufRead, BufReader, Write, stdin},
    iter,
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use raft_runtime::{
    ClientConfig, Config, DiskKv, DiskResult as Result, Handle, Health, OnDisk, ReadLevel,
    machines::{KvAnswer, KvCommand, KvQuery},
    raft_core::chunk::SnapshotDigest,
};

type Kv = Handle<OnDisk<DiskKv>>;

const MEMORY_BYTES: u64 = 256_000_000;
const CACHE_BYTES: usize = 32 << 20;
const VALUE_BYTES: usize = 4_000;
const TIMEOUT: Duration = Duration::from_secs(120);

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match &arguments[..] {
        [mode, database, flags @ ..] if mode == "serve" => serve(database, flags),
        [] => measure(1_000),
        [megabytes] => measure(megabytes.parse().or(Err("MEGABYTES must be a number"))?),
        _ => Err("usage: larger_than_memory [MEGABYTES]".into()),
    }
}

/// Runs one server, which responds to the requests on its standard input until that is closed.
fn serve(database: &str, flags: &[String]) -> Result<()> {
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{Resource, Rlimit, setrlimit};
        setrlimit(
            Resource::Data,
            Rlimit { current: Some(MEMORY_BYTES), maximum: Some(MEMORY_BYTES) },
        )?;
        // Some sandboxes accept the limit without enforcing it.
        let mut probe = Vec::<u8>::new();
        if std::hint::black_box(&mut probe).try_reserve_exact(MEMORY_BYTES as usize).is_ok() {
            return Err("this system does not enforce the memory limit".into());
        }
    }
    if env::var_os("VERBOSE").is_some() {
        raft_runtime::log_to_stderr()?;
    }
    let config = Config::from_arg_list(flags)?.call_timeout(TIMEOUT);
    let kv = raft_runtime::start_on_disk(config, DiskKv::open(database, CACHE_BYTES)?)?;
    for request in stdin().lines() {
        let deadline = Instant::now() + 5 * TIMEOUT;
        while kv.health().wait()? != Health::Ready {
            if Instant::now() > deadline {
                return Err("the server did not become ready".into());
            }
            thread::sleep(Duration::from_millis(20));
        }
        println!("{}", if request? == "digest" { digest(&kv)? } else { "ready".into() });
    }
    Ok(())
}

/// Describes the server's own copy of the state, once that includes all completed writes.
fn digest(kv: &Kv) -> Result<String> {
    let read = |query| kv.read(query).level(ReadLevel::Local).wait();
    while read(KvQuery::get("end"))? == KvAnswer::Item(None) {
        thread::sleep(Duration::from_millis(20));
    }
    let (mut digest, mut from, mut count) = (SnapshotDigest::new(), Vec::new(), 0);
    while let KvAnswer::Items { items, .. } =
        read(KvQuery::Range { from: from.into(), to: None, limit: 100 })?
        && let Some((last, _)) = items.last()
    {
        from = [last, &[0][..]].concat();
        count += items.len();
        for (key, item) in &items {
            digest.update(&[key, &item.value, &item.version.to_le_bytes()[..]].concat());
        }
    }
    Ok(format!("{count} keys with the digest {:016x}", digest.finish()))
}

struct Server(Child);

impl Server {
    fn start(directory: &Path, id: usize, addresses: &[String]) -> Result<Self> {
        let peers: Vec<_> = (1..=3).map(|id| format!("{id}={}", addresses[id - 1])).collect();
        let mut command = Command::new(env::current_exe()?);
        command.current_dir(directory).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.args(format!("serve state{id} --id {id} --data n{id}").split(' '));
        match id {
            1..=3 => command.args(["--peers", &peers.join(",")]),
            _ => command.args(["--listen", &addresses[id - 1], "--join", &addresses[0]]),
        };
        Ok(Self(command.spawn()?))
    }

    fn ask(&mut self, request: &str) -> Result<String> {
        writeln!(self.0.stdin.as_mut().ok_or("no input")?, "{request}")?;
        let mut lines = BufReader::new(self.0.stdout.as_mut().ok_or("no output")?).lines();
        Ok(lines.next().ok_or("a server has stopped")??)
    }

    /// Returns the most memory that the process has had resident, in megabytes.
    fn peak_megabytes(&self) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.0.id())).ok()?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        Some(peak.split_whitespace().next()?.parse::<u64>().ok()? * 1_024 / 1_000_000)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _already_gone = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn report_memory(servers: &[Server]) {
    let peaks: Vec<_> = servers.iter().filter_map(Server::peak_megabytes).collect();
    println!("  peak resident memory of each server, in MB: {peaks:?}");
}

/// Returns the processor time that the threads of a process have used.
fn processor_time(process: u32) -> Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    let (_name, fields) = stat.rsplit_once(')').ok_or("cannot read the processor time")?;
    let hundredths = fields.split_whitespace().skip(11).take(2).flat_map(str::parse::<u64>);
    Ok(Duration::from_millis(10 * hundredths.sum::<u64>()))
}

/// Returns the key and the value with this number. Consecutive numbers have scattered keys.
fn item(number: u64) -> (Vec<u8>, Vec<u8>) {
    let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    (key.into(), key.repeat(VALUE_BYTES / key.len()))
}

/// Writes the items with these numbers, from `callers` threads.
fn write(kv: &Kv, numbers: impl Iterator<Item = u64> + Send, callers: usize) -> Result<String> {
    let (started, numbers) = (Instant::now(), Mutex::new(numbers));
    let put = |number: u64| {
        let (key, value) = item(number);
        let sent = Instant::now();
        kv.write(KvCommand::put(key, value)).wait()?;
        Ok(sent.elapsed())
    };
    let call =
        || iter::from_fn(|| numbers.lock().ok()?.next()).map(put).collect::<Result<Vec<_>>>();
    let latencies = thread::scope(|scope| {
        let threads: Vec<_> = (0..callers).map(|_| scope.spawn(call)).collect();
        threads.into_iter().map(|it| it.join().or(Err("a caller has panicked"))?).collect()
    });
    let mut latencies = Result::<Vec<_>>::map(latencies, |all| all.concat())?;
    latencies.sort_unstable();
    let (count, time) = (latencies.len(), started.elapsed());
    let at = |percent| latencies.get(count.saturating_sub(1) * percent / 100).copied();
    let [p50, p99, max] = [50, 99, 100].map(|percent| at(percent).unwrap_or_default());
    let rate = count as u128 * 1_000 / time.as_millis().max(1);
    Ok(format!(
        "{count} writes in {time:.1?}, {rate}/s; p50 {p50:.1?}, p99 {p99:.1?}, max {max:.1?}"
    ))
}

fn measure(megabytes: u64) -> Result<()> {
    let keys = megabytes.max(1) * 1_000_000 / VALUE_BYTES as u64;
    let directory = tempfile::tempdir()?;
    let listeners = [(); 5].map(|()| TcpListener::bind("127.0.0.1:0"));
    let addresses = listeners.into_iter().map(|it| Ok(it?.local_addr()?.to_string()));
    let addresses = addresses.collect::<Result<Vec<_>>>()?;
    let start = |id| Server::start(directory.path(), id, &addresses);
    let connect =
        || raft_runtime::connect_with(ClientConfig::new(&addresses).call_timeout(TIMEOUT));

    println!("{keys} values of {VALUE_BYTES} bytes; each server may allocate {MEMORY_BYTES} bytes");
    let mut servers = (1..=3).map(start).collect::<Result<Vec<_>>>()?;
    println!("fill: {}", write(&connect()?, 0..keys, 128)?);
    report_memory(&servers);
    let used = servers.iter().map(|server| processor_time(server.0.id()));
    let per_server = used.sum::<Result<Duration>>()? / 3;

    servers.clear();
    let plain = baseline::fill_redb(directory.path(), keys)?;
    let ratio = per_server.div_duration_f64(plain);
    println!(
        "  processor time: {per_server:.1?} per server, {plain:.1?} for plain redb; ratio {ratio:.2}"
    );

    let (killed, kv): (_, Kv) = (Instant::now(), connect()?);
    let mut servers = (1..=3).map(start).collect::<Result<Vec<_>>>()?;
    write(&kv, 0..1, 1)?;
    println!("restart after killing all servers: first write after {:.1?}", killed.elapsed());
    servers.iter_mut().try_for_each(|server| server.ask("ready").map(drop))?;
    println!("  all servers ready after {:.1?}", killed.elapsed());
    println!("load alone: {}", write(&kv, (0..keys).take(10_000), 8)?);

    let joined = Instant::now();
    servers.push(start(4)?);
    servers[3].ask("ready")?;
    let quiet_addition = joined.elapsed();
    println!("new member: caught up after {quiet_addition:.1?}");

    let joined = Instant::now();
    let is_ready = AtomicBool::new(false);
    servers.push(start(5)?);
    let addition = thread::scope(|scope| {
        let numbers = (0..keys).cycle().take_while(|_| !is_ready.load(Ordering::Relaxed));
        let load = scope.spawn(|| write(&kv, numbers, 8));
        let ready = servers[4].ask("ready");
        is_ready.store(true, Ordering::Relaxed);
        ready?;

        let addition = joined.elapsed();
        println!("new member under load: caught up after {addition:.1?}");
        println!("  load meanwhile: {}", load.join().or(Err("the load has panicked"))??);
        Result::Ok(addition)
    })?;

    kv.write(KvCommand::put("end", "")).wait()?;
    let digests = servers.iter_mut().map(|it| it.ask("digest")).collect::<Result<Vec<_>>>()?;
    let is_complete = digests[0].starts_with(&format!("{} keys", keys + 1));
    if !is_complete || digests.iter().any(|digest| *digest != digests[0]) {
        return Err(format!("the servers hold different or incomplete data: {digests:?}").into());
    }
    println!("all servers hold {}", digests[0]);
    report_memory(&servers);

    servers.clear();
    let copy = baseline::copy_locally(&directory.path().join("state1"))?;
    let ratios = [quiet_addition, addition].map(|time| time.div_duration_f64(copy));
    println!("local export and import: {copy:.1?}; ratios of the two additions: {ratios:.2?}");
    Ok(())
}
