//! Measures the processor time, syncs and packets that a load costs.

use std::time::Duration;

use perf_common::{
    fetch_metric,
    usage::{loopback_packets, processor_time},
};
use raft_kv::commands::Trouble;

use super::cluster::Cluster;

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
    pub(crate) fn sample(cluster: &Cluster) -> Result<Self, Trouble> {
        let mut server_time = Duration::ZERO;
        let mut syncs = 0.0;
        for process in cluster.processes() {
            server_time += processor_time(process.pid)?;
            syncs += fetch_metric(process.metrics_address, cluster.syncs_metric())?;
        }

        let client_time = processor_time(std::process::id())?;
        Ok(Self { server_time, client_time, syncs, packets: loopback_packets()? as f64 })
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
