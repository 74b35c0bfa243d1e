//! The parts that several benchmarks share. They need Linux.

mod process;
mod statistics;
pub mod usage;

use std::{io, net::TcpListener, time::Duration};

pub use process::Process;
pub use statistics::{Latencies, median_by};

/// The result of a step of a benchmark.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const METRICS_TIMEOUT: Duration = Duration::from_secs(120);

/// Listens on `count` ports of the loopback interface, and returns the listeners and their addresses.
pub fn listen(count: usize) -> io::Result<(Vec<TcpListener>, Vec<String>)> {
    let listen = |_| {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?.to_string();
        Ok((listener, address))
    };
    (0..count).map(listen).collect()
}

/// Returns `count` different addresses on the loopback interface that are free now.
pub fn free_addresses(count: usize) -> io::Result<Vec<String>> {
    listen(count).map(|(_, addresses)| addresses)
}

/// Reads a metric from the page `/metrics` of the server at `address`.
pub fn fetch_metric(address: &str, name: &str) -> io::Result<f64> {
    let config = ureq::Agent::config_builder().proxy(None).timeout_global(Some(METRICS_TIMEOUT));
    let response = config.build().new_agent().get(format!("http://{address}/metrics")).call();
    let page = response.and_then(|response| response.into_body().read_to_string());
    find_metric(&page.map_err(io::Error::other)?, name)
}

/// Returns the value of a metric without labels in a page of Prometheus text.
pub fn find_metric(page: &str, name: &str) -> io::Result<f64> {
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let value = value.ok_or_else(|| io::Error::other(format!("there is no metric {name}")))?;
    value.parse().map_err(io::Error::other)
}
