//! The command `kv serve`, which adds its own flags to the runtime's configuration.

use std::{
    io::{self, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::PathBuf,
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::{ArgMatches, parser::ValueSource};
use raft_core::{NodeId, Options};
use raft_json::json;
use raft_runtime::{
    Config, LogFormat,
    transport::{LocalUsers, Tcp, Transport},
};
use rustix::process::{Resource, getrlimit};
use signal_hook::{consts::TERM_SIGNALS, iterator::Signals};

use crate::{
    api::Api,
    children,
    disk_faults::{self, Faults},
    error::Trouble,
    http,
    machine::{self, Keyspace},
    quota,
    recorder::Record,
    settings::{parse_boolean, parse_size},
};

/// The address of the HTTP API of a server that is given no address at all.
const DEFAULT_HTTP_ADDRESS: &str = "127.0.0.1:8001";
const CLIENTS_MAX: usize = 16_384;
const HTTP_CONNECTIONS: u32 = 8_192;
const HTTP_THREADS_MAX: usize = 4;

/// The flags that a server has in addition to those of the runtime.
#[derive(clap::Args)]
pub struct Serve {
    /// The address of the HTTP API, or `off` [default: 127.0.0.1:8001 if no other address is set]
    #[arg(long, value_name = "ADDRESS")]
    http: Option<String>,
    /// The maximum number of HTTP connections, of which three quarters may watch [default: 8192]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(2..=1_000_000))]
    http_connections: Option<u32>,
    /// If all peers are on this host and their directories are empty, create a cluster without `kv init`
    #[arg(long)]
    new: bool,
    /// The cluster's first quota, such as 8GiB; `kv quota` changes it later [default: a quarter of the
    /// smallest member's memory, and at most 2GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    quota: Option<u64>,
    /// The highest protocol level to use, for older releases in the cluster
    #[arg(long, default_value_t = Options::LEVEL_MAX,
          value_parser = clap::value_parser!(u8).range(..=i64::from(Options::LEVEL_MAX)))]
    level: u8,
    #[command(flatten)]
    record: Record,
    /// For tests: inject disk faults
    #[arg(long, hide = true)]
    faults: Option<Faults>,
    /// For tests: exit when this process does
    #[arg(long, hide = true)]
    parent: Option<u32>,
}

/// Returns the data directory of the node `id`.
#[must_use]
pub fn data_directory(flags: &ArgMatches, id: u64) -> PathBuf {
    flags.get_one("data").cloned().unwrap_or_else(|| format!("kv-n{id}").into())
}

fn node_id(flags: &ArgMatches) -> u64 {
    flags.get_one("id").copied().unwrap_or(1)
}

impl Serve {
    /// Runs the server of the command line `program` until it stops. If the log is JSON, a failure becomes
    /// its last line.
    pub fn run(self, program: &ArgMatches) -> Result<ExitCode, Trouble> {
        let flags = program.subcommand_matches("serve").unwrap_or(program);
        let format = flags.get_one("log_format").copied().unwrap_or(LogFormat::Text);
        raft_runtime::log_to_stderr_as(format, flags.get_one("log_level").copied())?;

        match self.serve(program, flags) {
            Err(error) if format == LogFormat::Json => {
                let timestamp = format!("{:.6}", jiff::Timestamp::now());
                let message = error.to_string();
                let line = json!({ "timestamp": timestamp, "level": "ERROR", "message": message });
                let _exit_code_suffices = writeln!(io::stderr(), "{line}");
                Ok(ExitCode::from(2))
            }
            result => result.map(|()| ExitCode::SUCCESS),
        }
    }

    /// Runs a server until it receives SIGTERM, SIGINT or SIGQUIT, or fails. `flags` are those of `serve`.
    fn serve(self, program: &ArgMatches, flags: &ArgMatches) -> Result<(), Trouble> {
        if let Some(parent) = self.parent {
            children::die_with(parent)?;
        }
        if flags.value_source("servers") == Some(ValueSource::CommandLine) {
            tracing::warn!("--servers has no effect on a server; use --peers or --join");
        }

        let mut signals = Signals::new(TERM_SIGNALS)?;
        let (config, port) = self.with_http(self.config(program, flags)?, flags)?;

        let keyspace = Keyspace::default();
        let subscribers = keyspace.subscribers();
        let kv = raft_runtime::start_with_format(config, keyspace)?;
        let api = Api::new(kv.clone());

        let server = kv.clone();
        thread::Builder::new().spawn(move || {
            for _ in signals.forever() {
                let _reported_by_the_main_thread = server.shutdown().wait();
            }
        })?;
        let (quota_api, id, flag) = (api.clone(), NodeId(node_id(flags)), self.quota);
        thread::Builder::new().spawn(move || quota::follow(&quota_api, id, flag))?;
        let Some(port) = port else { return Ok(kv.stopped().wait()?) };

        let threads = thread::available_parallelism().map_or(1, usize::from).min(HTTP_THREADS_MAX);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build()?;
        let timeout: Duration = *flags.get_one("timeout").expect("the timeout has a default");
        let http = port.serve(&runtime, api, subscribers, timeout)?;

        let stopped = kv.stopped().wait();
        runtime.block_on(http.close());
        Ok(stopped?)
    }

    /// Binds the HTTP port, if there is one, and divides the file descriptors between the two ports.
    fn with_http(
        &self,
        config: Config,
        flags: &ArgMatches,
    ) -> Result<(Config, Option<http::Port>), Trouble> {
        let has_address = ["peers", "listen", "advertise"].iter().any(|id| flags.contains_id(id));
        let address = match self.http.as_deref() {
            None if !has_address => Some(DEFAULT_HTTP_ADDRESS),
            configured => configured,
        };
        let Some(address) = address.filter(|address| parse_boolean(address) != Some(false)) else {
            if self.http_connections.is_some() {
                tracing::warn!("--http-connections has no effect without an address in --http");
            }
            return Ok((config, None));
        };

        // The runtime raises the limit to this maximum. A quarter remains for files and peers.
        let descriptors = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
        let connections =
            u64::from(self.http_connections.unwrap_or(HTTP_CONNECTIONS)).min(descriptors / 2);
        let clients = flags.get_one("clients_max").copied().unwrap_or(CLIENTS_MAX) as u64;
        let clients = clients.min((descriptors / 4 * 3).saturating_sub(connections));

        let users = flags.get_one::<LocalUsers>("allow_users").cloned().unwrap_or_default();
        let port =
            http::Port::bind(address, config.certificates().cloned(), users, connections as u32)?;
        Ok((config.clients_max(clients as usize), Some(port)))
    }

    fn config(&self, program: &ArgMatches, flags: &ArgMatches) -> Result<Config, Trouble> {
        let is_off = |word: &String| parse_boolean(word) == Some(false);
        if self.new && flags.get_many("join").is_some_and(|mut words| !words.any(is_off)) {
            return Err("--new cannot be used with --join; keep one".into());
        }

        // A configuration has either a directory or a file system.
        let mut program = program.clone();
        program.remove_one::<PathBuf>("data");
        let data = data_directory(flags, node_id(flags));

        let mut config = Config::from_matches(&program)?
            // The largest value or transaction has 500 KiB, so no client needs a larger frame.
            .frame_bytes_max(1 << 20)
            .start_at_newest_version()
            .administrative::<Keyspace>(machine::changes_limits)
            .metrics_prefix(http::METRICS_PREFIX)
            .options(|options| options.level = self.level);
        config = with_own_entry(config, flags)?;
        if flags.contains_id("id") && !self.new {
            config = config.no_bootstrap();
        }
        config = match self.faults {
            None => config.data(data),
            Some(faults) => config.fs(disk_faults::directory(&data, faults)?),
        };
        Ok(match self.record.recorder()? {
            None => config,
            Some(recorder) => config.observer(recorder),
        })
    }
}

/// Accepts an own entry in `--peers` that is only a place to listen at, such as 0.0.0.0:7001.
fn with_own_entry(config: Config, flags: &ArgMatches) -> Result<Config, Trouble> {
    let mut peers: Vec<(u64, String)> =
        flags.get_many("peers").into_iter().flatten().cloned().collect();
    let is_open = |(id, address): &(u64, String)| {
        *id == node_id(flags) && Tcp.check_address(address).is_err()
    };
    let Some(at) = peers.iter().position(is_open).filter(|_| !flags.contains_id("listen")) else {
        return Ok(config);
    };

    let (id, address) = peers.remove(at);
    let listener =
        Tcp.listen(&address).map_err(|error| format!("cannot listen at {address}: {error}"))?;
    let derived = reachable_address(listener.address().parse()?, &peers).to_string();
    peers.push((id, flags.get_one("advertise").cloned().unwrap_or(derived)));
    Ok(config.listener(listener).peers(peers))
}

/// Replaces a wildcard in `bound` with the address from which this host reaches one of `peers`, or
/// with loopback if it reaches none.
fn reachable_address(bound: SocketAddr, peers: &[(u64, String)]) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }

    let route_to = |(_, peer): &(u64, String)| {
        // Connecting a UDP socket selects a route and sends nothing.
        let socket = UdpSocket::bind((bound.ip(), 0)).ok()?;
        socket.connect(peer).and_then(|()| socket.local_addr()).ok()
    };
    let loopback: IpAddr =
        if bound.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    let ip = peers.iter().find_map(route_to).map_or(loopback, |local| local.ip().to_canonical());
    SocketAddr::new(ip, bound.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_becomes_an_address_that_others_can_dial() {
        let reachable = |bound: &str, peers: &[(u64, String)]| {
            reachable_address(bound.parse().unwrap(), peers).to_string()
        };
        let peers = [(2, "127.0.0.1:7002".into())];
        assert_eq!(reachable("0.0.0.0:7001", &peers), "127.0.0.1:7001");
        assert_eq!(reachable("[::]:7001", &[]), "[::1]:7001");
        assert_eq!(reachable("127.0.0.2:7001", &peers), "127.0.0.2:7001");
    }
}
