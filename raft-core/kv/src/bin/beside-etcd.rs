//! Compares this server with etcd or with another build of itself, and prints the tables of
//! `docs/reference/benchmarks.md`. Each system runs as three processes on this host and syncs every write.
//!
//! Sixteen callers share a connection to the leader. Each has one request in flight: a put of 256
//! bytes, or a linearizable read. The puts to this server are exactly-once writes in a session.

use std::{
    fmt::Display,
    net::TcpListener,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use bytes::{BufMut, Bytes, BytesMut};
use clap::Parser;
use h2::client::SendRequest;
use raft_core::rsm::machines::{Kv, KvCommand, KvQuery, KvReply};
use raft_kv::{children::Children, commands::Trouble};
use raft_runtime::{ClientConfig, Handle};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::{LocalSet, spawn_local},
};

const CALLERS: [usize; 3] = [1, 16, 256];
/// The numbers of callers that also appear in the table of used resources.
const CALLERS_WITH_COSTS: [usize; 2] = [1, 256];
const CALLERS_PER_CONNECTION: usize = 16;
const VALUE_BYTES: usize = 256;
const KEYS: u64 = 10_000;
/// The number of failovers, each in a new cluster. Many are needed because timeouts are random.
const FAILOVERS: usize = 15;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Compares this server with etcd, or with another build of itself.
#[derive(Parser)]
struct Arguments {
    /// The program `kv`, built with the same settings as this one
    #[arg(long)]
    kv: Option<PathBuf>,
    /// Another program `kv` to measure in the same run, for example an earlier release
    #[arg(long)]
    other_kv: Option<PathBuf>,
    /// The program `etcd`, for example from Debian's package etcd-server
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Leave etcd out
    #[arg(long, conflicts_with = "etcd")]
    no_etcd: bool,
    /// The number of times that the systems take turns. The round with the median rate is printed
    #[arg(long, default_value = "1")]
    rounds: NonZeroUsize,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Skip the measurement of failovers
    #[arg(long)]
    no_failovers: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Write,
    Read,
}

/// A connection that several callers share.
#[derive(Clone)]
enum Connection {
    Kv(Handle<Kv>),
    Etcd(SendRequest<Bytes>),
}

impl Connection {
    async fn to_kv(address: &str) -> Result<Self, Trouble> {
        // The client shares this program's thread, as the client of etcd does.
        let executor = tokio::runtime::Handle::current();
        let config = ClientConfig::new([address]).cluster("kv").executor(executor);
        let kv = raft_runtime::connect_with(config)?;
        kv.connected().await?;
        Ok(Self::Kv(kv))
    }

    async fn to_etcd(address: &str) -> Result<Self, Trouble> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (requests, connection) = h2::client::handshake(socket).await?;
        spawn_local(connection);
        Ok(Self::Etcd(requests))
    }

    /// Writes or reads a key, and returns whether that succeeded.
    async fn request(&self, operation: Operation, key: u64) -> bool {
        let is_write = operation == Operation::Write;
        let key = format!("{key:08}");
        let value = Bytes::from_static(&[b'x'; VALUE_BYTES]);

        match self {
            Self::Kv(kv) if is_write => {
                matches!(kv.write(KvCommand::put(key, value)).await, Ok(KvReply::Done(_)))
            }
            Self::Kv(kv) => kv.read(KvQuery::get(key)).await.is_ok(),
            Self::Etcd(requests) => {
                let mut message = BytesMut::new();
                put_field(&mut message, KEY_FIELD, key.as_bytes());
                if is_write {
                    put_field(&mut message, VALUE_FIELD, &value);
                }
                let method = if is_write { "KV/Put" } else { "KV/Range" };
                grpc(requests.clone(), method, &message).await.is_ok()
            }
        }
    }
}

/// The protobuf wire type of bytes and nested messages.
const LENGTH_DELIMITED: u8 = 2;
/// The numbers of the fields in etcd's `PutRequest`. A `RangeRequest` has the same key field.
const KEY_FIELD: u8 = 1;
const VALUE_FIELD: u8 = 2;
/// The size of the compression flag and the length that precede a gRPC message.
const GRPC_HEADER_BYTES: usize = 5;

/// Appends a protobuf field of bytes, which must be shorter than 16 KiB.
fn put_field(out: &mut BytesMut, number: u8, bytes: &[u8]) {
    out.put_u8((number << 3) | LENGTH_DELIMITED);
    // The length is a varint of two bytes, with its lower seven bits first.
    out.put_u8(bytes.len() as u8 | 0x80);
    out.put_u8((bytes.len() >> 7) as u8);
    out.put_slice(bytes);
}

async fn grpc(
    requests: SendRequest<Bytes>,
    method: &str,
    message: &[u8],
) -> Result<Bytes, Trouble> {
    let mut requests = requests.ready().await?;
    let request = http::Request::post(format!("http://etcd/etcdserverpb.{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    let (response, mut stream) = requests.send_request(request, false)?;

    let mut body = BytesMut::new();
    body.put_u8(0);
    body.put_u32(message.len() as u32);
    body.put_slice(message);
    stream.send_data(body.freeze(), true)?;

    let mut response = response.await?.into_body();
    let mut reply = BytesMut::new();
    while let Some(piece) = response.data().await {
        let piece = piece?;
        response.flow_control().release_capacity(piece.len())?;
        reply.extend_from_slice(&piece);
    }

    let trailers = response.trailers().await?.unwrap_or_default();
    match trailers.get("grpc-status") {
        Some(status) if status == "0" => Ok(reply.freeze()),
        status => Err(format!("{method}: {status:?}").into()),
    }
}

/// A server program under test.
#[derive(Clone, Copy)]
enum System<'a> {
    Kv(&'a Path),
    Etcd(&'a Path),
}

/// A running cluster, with its directory.
enum Cluster {
    Kv(Children, #[expect(dead_code, reason = "only dropped")] TempDir),
    Etcd(Etcd, #[expect(dead_code, reason = "only dropped")] TempDir),
}

impl Cluster {
    fn start(system: System<'_>, etcd_flags: &[&str]) -> Result<Self, Trouble> {
        let dir = tempfile::tempdir()?;
        match system {
            System::Kv(program) => {
                let mut servers = Children::new(program.into(), dir.path(), 3)?;
                let book = servers.book.clone();
                for id in book.keys() {
                    let failed = |error| format!("cannot start {}: {error}", program.display());
                    servers.start(*id, &book, &["--new"]).map_err(failed)?;
                }
                Ok(Self::Kv(servers, dir))
            }
            System::Etcd(program) => {
                Ok(Self::Etcd(Etcd::start(program, dir.path(), etcd_flags)?, dir))
            }
        }
    }

    /// Returns the address of the leader.
    async fn leader(&self) -> Result<String, Trouble> {
        match self {
            Self::Kv(servers, _) => {
                let (leader, _) = servers.connect(TIMEOUT)?;
                Ok(servers.book[&leader].clone())
            }
            Self::Etcd(etcd, _) => etcd.leader().await,
        }
    }

    async fn connect(&self, address: &str) -> Result<Connection, Trouble> {
        match self {
            Self::Kv(..) => Connection::to_kv(address).await,
            Self::Etcd(..) => Connection::to_etcd(address).await,
        }
    }

    fn kill(&mut self, address: &str) -> Result<(), Trouble> {
        match self {
            Self::Kv(servers, _) => {
                let id = servers.book.iter().find(|(_, at)| *at == address).map(|(id, _)| *id);
                servers.kill(id.ok_or("no server has the leader's address")?)?;
            }
            Self::Etcd(etcd, _) => {
                for (_, mut child) in etcd.members.extract_if(.., |(at, _)| at == address) {
                    child.kill()?;
                    child.wait()?;
                }
            }
        }
        Ok(())
    }

    /// Returns the id and the metrics address of each process.
    fn processes(&self) -> Vec<(u32, &str)> {
        match self {
            Self::Kv(servers, _) => {
                servers.running.iter().map(|(id, child)| (child.id(), &*servers.book[id])).collect()
            }
            Self::Etcd(etcd, _) => {
                etcd.members.iter().map(|(at, child)| (child.id(), &**at)).collect()
            }
        }
    }

    /// Returns the name of the metric that counts syncs.
    const fn syncs_metric(&self) -> &'static str {
        match self {
            Self::Kv(..) => "kv_batches",
            Self::Etcd(..) => "etcd_disk_wal_fsync_duration_seconds_count",
        }
    }
}

/// The resources that a cluster and this program have used so far.
struct Usage {
    servers: Duration,
    client: Duration,
    syncs: f64,
    packets: f64,
}

impl Usage {
    async fn by(cluster: &Cluster) -> Result<Self, Trouble> {
        let mut servers = Duration::ZERO;
        let mut syncs = 0.0;
        for (process, address) in cluster.processes() {
            servers += processor_time(process)?;
            syncs += read_metric(address, cluster.syncs_metric()).await?;
        }

        let client = processor_time(std::process::id())?;
        Ok(Self { servers, client, syncs, packets: packets()? })
    }

    /// Returns the use until `end`, per second or per request.
    fn until(&self, end: &Self, time: Duration, requests: f64) -> [String; USAGE_NAMES.len()] {
        let seconds = time.as_secs_f64();
        let cores = |from: Duration, to: Duration| (to - from).as_secs_f64() / seconds;
        [
            format!("{:.0}", (end.syncs - self.syncs) / seconds),
            format!("{:.2}", cores(self.servers, end.servers)),
            format!("{:.2}", cores(self.client, end.client)),
            format!("{:.1}", (end.servers - self.servers).as_secs_f64() * 1e6 / requests.max(1.0)),
            format!("{:.1}", (end.packets - self.packets) / requests.max(1.0)),
        ]
    }
}

/// The names of the values that [`Usage::until`] returns.
const USAGE_NAMES: [&str; 5] = [
    "syncs a second, all three",
    "processors used by all three",
    "processors used by the client program",
    "µs of processor time of all three for each request",
    "packets on the loopback for each request",
];

/// Processor time of a process, its threads included.
fn processor_time(process: u32) -> Result<Duration, Trouble> {
    let text = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The name may contain anything. The times after it are in hundredths of a second.
    let numbers = text.rsplit_once(')').ok_or("no process")?.1;
    let ticks = numbers.split_whitespace().skip(11).take(2).flat_map(str::parse::<u64>);
    Ok(Duration::from_millis(10 * ticks.sum::<u64>()))
}

/// Returns the number of packets on the loopback interface, from all processes.
fn packets() -> Result<f64, Trouble> {
    let text = std::fs::read_to_string("/proc/net/dev")?;
    let loopback = text.lines().find_map(|line| line.trim().strip_prefix("lo:"));
    Ok(loopback.and_then(|line| line.split_whitespace().nth(1)).ok_or("no loopback")?.parse()?)
}

/// Reads a metric from a server's `/metrics` page.
async fn read_metric(address: &str, name: &str) -> Result<f64, Trouble> {
    let mut socket = TcpStream::connect(address).await?;
    socket.write_all(b"GET /metrics HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n").await?;

    let line_start = format!("\n{name} ");
    let mut text = Vec::new();
    loop {
        let read = tokio::time::timeout(TIMEOUT, socket.read_buf(&mut text)).await??;
        let so_far = String::from_utf8_lossy(&text);
        let value = so_far.split_once(&line_start).and_then(|(_, rest)| rest.split_once('\n'));
        match value {
            Some((value, _)) => return Ok(value.trim().parse()?),
            None if read == 0 => return Err(format!("{address} has no metric {name}").into()),
            None => {}
        }
    }
}

/// A running etcd cluster.
struct Etcd {
    /// The client address and the process of each member.
    members: Vec<(String, Child)>,
}

impl Etcd {
    fn start(program: &Path, dir: &Path, flags: &[&str]) -> Result<Self, Trouble> {
        let listeners =
            (0..6).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
        let ports = listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string()));
        let ports = ports.collect::<Result<Vec<String>, std::io::Error>>()?;
        drop(listeners);

        let url = |at: usize| format!("http://{}", ports[at]);
        let cluster: Vec<String> = (0..3).map(|at| format!("e{at}={}", url(at + 3))).collect();
        let mut etcd = Self { members: Vec::new() };
        for (at, port) in ports.iter().take(3).enumerate() {
            let client = url(at);
            let peer = url(at + 3);
            let log = std::fs::File::create(dir.join(format!("e{at}.log")))?;

            // The child exits with this process, whatever ends it.
            let child = Command::new("setpriv")
                .args(["--pdeathsig", "KILL"])
                .arg(program)
                .args(["--name", &format!("e{at}"), "--data-dir"])
                .arg(dir.join(format!("e{at}")))
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &cluster.join(","), "--initial-cluster-state", "new"])
                .args(flags)
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log)
                .spawn()?;
            etcd.members.push((port.clone(), child));
        }
        Ok(etcd)
    }

    async fn leader(&self) -> Result<String, Trouble> {
        let until = Instant::now() + TIMEOUT;
        while Instant::now() < until {
            for (address, _) in &self.members {
                let Ok(Connection::Etcd(requests)) = Connection::to_etcd(address).await else {
                    continue;
                };
                let Ok(status) = grpc(requests, "Maintenance/Status", &[]).await else { continue };

                if is_from_leader(status.get(GRPC_HEADER_BYTES..).unwrap_or_default()) {
                    return Ok(address.clone());
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err("etcd has no leader".into())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for (_, child) in &mut self.members {
            let _may_have_exited = child.kill();
            let _status = child.wait();
        }
    }
}

/// Returns whether `header.member_id` equals `leader` in a `StatusResponse`.
fn is_from_leader(mut message: &[u8]) -> bool {
    const HEADER_FIELD: u64 = 1;
    const MEMBER_ID_FIELD: u64 = 2;
    const LEADER_FIELD: u64 = 4;

    let mut own = None;
    let mut leader = None;
    while let Some(tag) = varint(&mut message) {
        let Some(value) = varint(&mut message) else { break };
        let field = tag >> 3;
        let wire_type = tag & 7;

        if wire_type == u64::from(LENGTH_DELIMITED) {
            let (inside, rest) = message.split_at(message.len().min(value as usize));
            if field == HEADER_FIELD {
                own = find_number(inside, MEMBER_ID_FIELD);
            }
            message = rest;
        } else if field == LEADER_FIELD {
            leader = Some(value);
        }
    }
    own.is_some() && own == leader
}

/// Returns the value of `field` in a protobuf message whose fields are all varints.
fn find_number(mut message: &[u8], field: u64) -> Option<u64> {
    loop {
        let tag = varint(&mut message)?;
        let value = varint(&mut message)?;
        if (tag >> 3) == field {
            return Some(value);
        }
    }
}

fn varint(from: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = from.split_first()?;
        *from = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

struct Measurement {
    rate: f64,
    /// The requests per second with their p50 and p99 latency.
    summary: String,
    used: [String; USAGE_NAMES.len()],
}

async fn measure(
    cluster: &Cluster,
    callers: usize,
    operation: Operation,
    time: Duration,
) -> Result<Measurement, Trouble> {
    let leader = cluster.leader().await?;
    let mut connections = Vec::new();
    for _ in 0..callers.div_ceil(CALLERS_PER_CONNECTION) {
        connections.push(cluster.connect(&leader).await?);
    }

    let used = Usage::by(cluster).await?;
    let began = Instant::now();
    let tasks: Vec<_> = (0..callers)
        .map(|caller| {
            let connection = connections[caller / CALLERS_PER_CONNECTION].clone();
            spawn_local(async move {
                let mut latencies = Vec::new();
                let mut key = caller as u64;
                while began.elapsed() < time {
                    // A linear congruential generator, so that each run uses the same keys.
                    key = (key * 6_364_136_223 + 1_442_695) % KEYS;
                    let sent_at = Instant::now();
                    if connection.request(operation, key).await {
                        latencies.push(sent_at.elapsed());
                    }
                }
                latencies
            })
        })
        .collect();

    let mut latencies = Vec::new();
    for task in tasks {
        latencies.extend(task.await?);
    }
    let elapsed = began.elapsed();
    let used = used.until(&Usage::by(cluster).await?, elapsed, latencies.len() as f64);

    latencies.sort_unstable();
    let percentile_ms = |percent: usize| {
        let time = latencies.get(latencies.len() * percent / 100).copied().unwrap_or_default();
        time.as_secs_f64() * 1e3
    };
    let rate = latencies.len() as f64 / elapsed.as_secs_f64();
    Ok(Measurement {
        rate,
        summary: format!("{rate:.0} ({:.1} / {:.1})", percentile_ms(50), percentile_ms(99)),
        used,
    })
}

/// Returns the time from killing the leader until the next successful write.
async fn fail_over(cluster: &mut Cluster) -> Result<Duration, Trouble> {
    let old = cluster.leader().await?;
    cluster.kill(&old)?;
    let killed = Instant::now();

    loop {
        let leader = cluster.leader().await?;
        if let Ok(connection) = cluster.connect(&leader).await
            && connection.request(Operation::Write, 0).await
        {
            return Ok(killed.elapsed());
        }
    }
}

/// The systems of a run, each with the title of its column.
type Columns<'a> = [(&'a str, System<'a>)];

fn print_row<T: Display>(title: &str, cells: impl IntoIterator<Item = T>) {
    let cells: Vec<String> = cells.into_iter().map(|cell| cell.to_string()).collect();
    println!("| {title} | {} |", cells.join(" | "));
}

fn print_header(title: &str, columns: &Columns<'_>) {
    print_row(title, columns.iter().map(|(name, _)| name));
    println!("|---|{}", "--:|".repeat(columns.len()));
}

async fn compare_rates(arguments: &Arguments, columns: &Columns<'_>) -> Result<(), Trouble> {
    let time = Duration::from_secs(arguments.seconds);
    print_header("a second (p50 / p99 in ms)", columns);

    let mut costs = Vec::new();
    for (operation, label) in
        [(Operation::Write, "writes"), (Operation::Read, "linearizable reads")]
    {
        let clusters = columns.iter().map(|(_, system)| Cluster::start(*system, &[]));
        let clusters = clusters.collect::<Result<Vec<_>, _>>()?;
        for callers in CALLERS {
            let mut rounds: Vec<_> = clusters.iter().map(|_| Vec::new()).collect();
            // The clusters are measured in turn. An idle one uses almost no resources.
            for _ in 0..arguments.rounds.get() {
                for (cluster, rounds) in clusters.iter().zip(&mut rounds) {
                    rounds.push(measure(cluster, callers, operation, time).await?);
                }
            }

            let median = |mut rounds: Vec<Measurement>| {
                rounds.sort_by(|a, b| a.rate.total_cmp(&b.rate));
                rounds.swap_remove(rounds.len() / 2)
            };
            let medians: Vec<_> = rounds.into_iter().map(median).collect();
            let title = format!("{label}, callers: {callers}");
            print_row(&title, medians.iter().map(|median| &median.summary));
            if CALLERS_WITH_COSTS.contains(&callers) {
                costs.push((title, medians));
            }
        }
    }

    println!();
    let processors = std::thread::available_parallelism()?;
    print_header(&format!("what it took, of {processors} processors"), columns);
    for (title, medians) in costs {
        for (at, name) in USAGE_NAMES.iter().enumerate() {
            print_row(&format!("{title}: {name}"), medians.iter().map(|median| &median.used[at]));
        }
    }
    Ok(())
}

async fn compare_failovers(columns: &Columns<'_>) -> Result<(), Trouble> {
    println!();
    print_header("without a leader", columns);

    for (label, etcd_flags) in [
        ("each one's timeouts", &[][..]),
        (
            "timeouts of 500 to 1,000 ms",
            // etcd counts in heartbeats: with 100 ms it would wait for 400 to 900.
            &["--election-timeout", "500", "--heartbeat-interval", "10"],
        ),
    ] {
        let mut medians = Vec::new();
        for (_, system) in columns {
            let mut times = Vec::new();
            for _ in 0..FAILOVERS {
                times.push(fail_over(&mut Cluster::start(*system, etcd_flags)?).await?);
            }
            times.sort_unstable();
            medians.push(format!("{} ms", times[times.len() / 2].as_millis()));
        }

        let title = format!("until the next write after a kill, {label} (median of {FAILOVERS})");
        print_row(&title, medians);
    }
    Ok(())
}

async fn compare(arguments: &Arguments) -> Result<(), Trouble> {
    let kv = arguments.kv.clone().unwrap_or(std::env::current_exe()?.with_file_name("kv"));
    let mut columns = vec![("raft-kv", System::Kv(&kv))];
    if let Some(other) = &arguments.other_kv {
        columns.push(("the other kv", System::Kv(other)));
    }
    if !arguments.no_etcd {
        columns.push(("etcd", System::Etcd(&arguments.etcd)));
    }

    compare_rates(arguments, &columns).await?;
    if arguments.no_failovers { Ok(()) } else { compare_failovers(&columns).await }
}

fn main() -> Result<(), Trouble> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, compare(&arguments))
}
