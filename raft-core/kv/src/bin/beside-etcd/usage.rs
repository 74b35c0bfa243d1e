//! Measures the processor time, syncs and packets that a load costs.

use std::{fs, time::Duration};

use raft_kv::commands::Trouble;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{TIMEOUT, cluster::Cluster};

pub(crate) const COST_NAMES: [&str; 5] = [
    "syncs a second, all three",
    "processors used by all three",
    "processors used by the client program",
    "µs of processor time of all three for each request",
    "packets on the loopback for each request",
];

/// One table cell for each of [`COST_NAMES`].
pub(crate) type Costs = [String; COST_NAMES.len()];

/// The resources that a cluster and this program have used so far.
pub(crate) struct Usage {
    server_time: Duration,
    client_time: Duration,
    syncs: f64,
    packets: f64,
}

impl Usage {
    pub(crate) async fn sample(cluster: &Cluster) -> Result<Self, Trouble> {
        let mut server_time = Duration::ZERO;
        let mut syncs = 0.0;
        for process in cluster.processes() {
            server_time += processor_time(process.pid)?;
            syncs += read_metric(process.metrics_address, cluster.syncs_metric()).await?;
        }

        let client_time = processor_time(std::process::id())?;
        Ok(Self { server_time, client_time, syncs, packets: loopback_packets()? })
    }

    /// Returns the usage since `start`, per second or per request.
    pub(crate) fn costs_since(&self, start: &Self, elapsed: Duration, requests: usize) -> Costs {
        let seconds = elapsed.as_secs_f64();
        let requests = requests.max(1) as f64;
        let server_seconds = (self.server_time - start.server_time).as_secs_f64();
        let client_seconds = (self.client_time - start.client_time).as_secs_f64();
        let server_micros = server_seconds * 1e6;

        [
            format!("{:.0}", (self.syncs - start.syncs) / seconds),
            format!("{:.2}", server_seconds / seconds),
            format!("{:.2}", client_seconds / seconds),
            format!("{:.1}", server_micros / requests),
            format!("{:.1}", (self.packets - start.packets) / requests),
        ]
    }
}

/// Returns the user and system time of all threads of a process.
fn processor_time(pid: u32) -> Result<Duration, Trouble> {
    /// The position of `utime` after the process name. `stime` is next.
    const UTIME_FIELD: usize = 11;
    const MS_PER_TICK: u64 = 10;

    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Search from the end, because the name may contain spaces and parentheses.
    let (_name, fields) = stat.rsplit_once(')').ok_or("no process")?;
    let ticks = fields.split_whitespace().skip(UTIME_FIELD).take(2).flat_map(str::parse::<u64>);
    Ok(Duration::from_millis(MS_PER_TICK * ticks.sum::<u64>()))
}

/// Returns the number of packets on the loopback interface, from all processes.
fn loopback_packets() -> Result<f64, Trouble> {
    const RECEIVED_PACKETS_FIELD: usize = 1;

    let interfaces = fs::read_to_string("/proc/net/dev")?;
    let loopback = interfaces.lines().find_map(|line| line.trim().strip_prefix("lo:"));
    let packets = loopback.and_then(|line| line.split_whitespace().nth(RECEIVED_PACKETS_FIELD));
    Ok(packets.ok_or("no loopback")?.parse()?)
}

/// Reads a metric from a server's `/metrics` page.
async fn read_metric(address: &str, name: &str) -> Result<f64, Trouble> {
    let mut socket = TcpStream::connect(address).await?;
    socket
        .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .await?;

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
