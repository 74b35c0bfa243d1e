//! The command `kv serve`, which turns its flags into a configuration of the runtime.

use std::{
    io::{self, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::PathBuf,
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::builder::BoolishValueParser;
use raft_core::{NodeId, Options, client::protocol::Book};
use raft_json::json;
use raft_runtime::{
    Config, LogFormat, LogLevel,
    store::{Files, Redb},
    transport::{LocalUsers, Tcp, Transport},
};
use rustix::process::{Resource, getrlimit};
use signal_hook::{consts::TERM_SIGNALS, iterator::Signals};

use crate::{
    api::Api,
    children,
    commands::Group,
    disk_faults::{self, Faults},
    error::Trouble,
    http,
    machine::{self, Keyspace},
    quota,
    recorder::Record,
    settings::{parse_boolean, parse_size},
    store::Kind,
    tls::Identity,
};

/// The addresses of a server that is given none.
const DEFAULT_ADDRESS: &str = "127.0.0.1:7001";
const DEFAULT_HTTP_ADDRESS: &str = "127.0.0.1:8001";
const CLIENTS_MAX: u64 = 16_384;
const HTTP_CONNECTIONS: u32 = 8_192;
const HTTP_THREADS_MAX: usize = 4;

/// The flags of a server.
#[derive(clap::Args)]
pub struct Serve {
    /// The id of this node, which no other node has ever had; a name such as kv-0, or `hostname`, gives its
    /// ordinal plus 1 [default: 1, as a cluster of one]
    #[arg(long, env = "KV_ID", value_parser = raft_runtime::parse_node_id)]
    id: Option<u64>,
    /// The address of each node, including this one: 1=127.0.0.1:7001,2=127.0.0.1:7002
    #[arg(long, env = "KV_PEERS", value_parser = parse_peers)]
    peers: Option<Book>,
    /// The data directory [default: kv-nID]
    #[arg(long, env = "KV_DATA")]
    data: Option<PathBuf>,
    /// The address to listen at [default: from --peers or --advertise, or 127.0.0.1:7001]
    #[arg(long, env = "KV_LISTEN", value_name = "ADDRESS")]
    listen: Option<String>,
    /// The address at which other processes reach this node [default: from --peers or --listen]
    #[arg(long, env = "KV_ADVERTISE", value_name = "ADDRESS")]
    advertise: Option<String>,
    /// The address of the HTTP API, or `off` [default: 127.0.0.1:8001 if no other address is set]
    #[arg(long, env = "KV_HTTP", value_name = "ADDRESS")]
    http: Option<String>,
    /// The maximum number of HTTP connections, of which three quarters may watch [default: 8192]
    #[arg(long, env = "KV_HTTP_CONNECTIONS", value_name = "NUMBER",
          value_parser = clap::value_parser!(u32).range(2..=1_000_000))]
    http_connections: Option<u32>,
    /// The users that may connect without TLS besides the server's own and root: numeric ids, or `all`
    #[arg(long, env = "KV_ALLOW_USERS", value_name = "UID,...")]
    allow_users: Option<LocalUsers>,
    /// Also serve the probes and metrics at this address, without TLS
    #[arg(long, env = "KV_PROBES", value_name = "ADDRESS")]
    probes: Option<String>,
    /// If all peers are on this host and their directories are empty, create a cluster without `kv init`
    #[arg(long, env = "KV_NEW", value_parser = BoolishValueParser::new())]
    new: bool,
    /// If the directory is empty, join the cluster at ADDRESS, or else wait for `kv member add`
    #[arg(long, env = "KV_JOIN", value_name = "ADDRESS", num_args = 0..=1, value_delimiter = ',')]
    join: Option<Vec<String>>,
    /// Enter the cluster of --peers without an operator: as a new node, after a removal, or in place of a lost
    /// disk
    #[arg(long, env = "KV_AUTO_JOIN", value_parser = BoolishValueParser::new())]
    auto_join: bool,
    /// The cluster's first quota, such as 8GiB; `kv quota` changes it later [default: a quarter of the
    /// smallest member's memory, and at most 2GiB]
    #[arg(long, env = "KV_QUOTA", value_name = "SIZE", value_parser = parse_size)]
    quota: Option<u64>,
    /// Stop if the data is corrupt, instead of rebuilding it from the other members
    #[arg(long, env = "KV_NO_REPAIR", value_parser = BoolishValueParser::new())]
    no_repair: bool,
    /// A fixed interval at which the leader checks that all servers have the same state [default: in
    /// proportion to the writes]
    #[arg(long, env = "KV_COMPARE_INTERVAL", value_name = "TIME",
          value_parser = raft_runtime::parse_duration_or_seconds)]
    compare_interval: Option<Duration>,
    /// The log store of a new directory [default: file]
    #[arg(long, env = "KV_STORE", ignore_case = true)]
    store: Option<Kind>,
    /// The least severe lines to log [default: RUST_LOG, or info]
    #[arg(long, env = "KV_LOG_LEVEL", value_name = "LEVEL", ignore_case = true)]
    log_level: Option<LogLevel>,
    /// The form of the log
    #[arg(
        long,
        env = "KV_LOG_FORMAT",
        value_name = "FORMAT",
        ignore_case = true,
        default_value = "text"
    )]
    log_format: LogFormat,
    /// The highest protocol level to use, for older releases in the cluster
    #[arg(long, env = "KV_LEVEL", default_value_t = Options::LEVEL_MAX,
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
    /// The lines to log about flags that have no effect.
    #[arg(skip)]
    warnings: Vec<&'static str>,
}

fn parse_peers(text: &str) -> Result<Book, String> {
    let mut peers = Book::new();
    for peer in text.split(',') {
        let (id, address) =
            peer.trim().split_once('=').ok_or("write ID=ADDRESS, as in 1=127.0.0.1:7001")?;
        let number = id.parse().ok().filter(|id| *id > 0);
        let node = NodeId(number.ok_or(format!("{id} is not an id: use a number above 0"))?);
        if peers.contains_key(&node) || peers.values().any(|other| other == address) {
            return Err(format!("{peer} has the id or the address of another node"));
        }
        peers.insert(node, address.to_owned());
    }
    Ok(peers)
}

/// Runs a server until it receives SIGTERM, SIGINT or SIGQUIT, or fails.
fn serve(serve: Serve, group: &Group) -> Result<(), Trouble> {
    if let Some(parent) = serve.parent {
        children::die_with(parent)?;
    }
    raft_runtime::log_to_stderr_as(serve.log_format, serve.log_level)?;
    for warning in &serve.warnings {
        tracing::warn!("{warning}");
    }

    let identity = group.identity()?;
    let mut signals = Signals::new(TERM_SIGNALS)?;
    let (config, port) = serve.with_http(serve.config(group, identity.clone())?, identity)?;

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
    let (quota_api, id, flag) = (api.clone(), NodeId(serve.id()), serve.quota);
    thread::Builder::new().spawn(move || quota::follow(&quota_api, id, flag))?;
    let Some(port) = port else { return Ok(kv.stopped().wait()?) };

    let threads = thread::available_parallelism().map_or(1, usize::from).min(HTTP_THREADS_MAX);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    let http = port.serve(&runtime, api, subscribers, group.patience())?;

    let stopped = kv.stopped().wait();
    runtime.block_on(http.close());
    Ok(stopped?)
}

impl Serve {
    /// Runs the server until it stops. If the log is JSON, a failure becomes its last line.
    pub fn run(self, group: &Group) -> Result<ExitCode, Trouble> {
        let is_json = self.log_format == LogFormat::Json;
        match serve(self, group) {
            Err(error) if is_json => {
                let timestamp = format!("{:.6}", jiff::Timestamp::now());
                let message = error.to_string();
                let line = json!({ "timestamp": timestamp, "level": "ERROR", "message": message });
                let _exit_code_suffices = writeln!(io::stderr(), "{line}");
                Ok(ExitCode::from(2))
            }
            result => result.map(|()| ExitCode::SUCCESS),
        }
    }

    /// Makes the server log `warning` when it starts.
    pub fn warn_of(&mut self, warning: &'static str) {
        self.warnings.push(warning);
    }

    /// Returns the addresses of `--join`. A variable cannot be a bare flag, so it may be true or false.
    fn join(&self) -> Option<&[String]> {
        let addresses = self.join.as_deref()?;
        match parse_boolean(&addresses.concat()) {
            Some(is_on) => is_on.then_some(&[]),
            None => Some(addresses),
        }
    }

    fn id(&self) -> u64 {
        self.id.unwrap_or(1)
    }

    fn has_address(&self) -> bool {
        self.peers.is_some() || self.listen.is_some() || self.advertise.is_some()
    }

    /// Binds the HTTP port, if there is one, and divides the file descriptors between the two ports.
    fn with_http(
        &self,
        config: Config,
        identity: Option<Identity>,
    ) -> Result<(Config, Option<http::Port>), Trouble> {
        let address = match self.http.as_deref() {
            None if !self.has_address() => Some(DEFAULT_HTTP_ADDRESS),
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
        let clients = CLIENTS_MAX.min((descriptors / 4 * 3).saturating_sub(connections));
        let port = http::Port::bind(
            address,
            identity.map(|identity| identity.transport),
            self.allow_users.clone().unwrap_or_default(),
            connections as u32,
        )?;
        Ok((config.clients_max(clients as usize), Some(port)))
    }

    fn config(&self, group: &Group, identity: Option<Identity>) -> Result<Config, Trouble> {
        if self.id.is_none() && (self.peers.is_some() || self.join().is_some()) {
            return Err("--peers and --join need --id, a number that no other node has".into());
        }

        let mut config = Config::new()
            .id(self.id())
            .cluster(&group.cluster)
            .call_timeout(group.patience())
            // The largest value or transaction has 500 KiB, so no client needs a larger frame.
            .frame_bytes_max(1 << 20)
            .start_at_newest_version()
            .administrative::<Keyspace>(machine::changes_limits)
            .allow_users(self.allow_users.clone().unwrap_or_default())
            .metrics_prefix(http::METRICS_PREFIX)
            .service()
            .options(|options| options.level = self.level);
        config = self.with_addresses(config, identity.is_some())?;
        if let Some(identity) = identity {
            config = config.transport(identity.transport);
        }
        config = self.with_membership(config)?;

        if self.auto_join {
            config = config.auto_join();
        }
        if let Some(address) = &self.probes
            && parse_boolean(address) != Some(false)
        {
            config = config.probes(address);
        }
        if self.no_repair {
            config = config.no_repair();
        }
        if let Some(interval) = self.compare_interval {
            config = config.compare_interval(interval);
        }

        config = match self.store {
            None => config,
            Some(Kind::File) => config.store(Files),
            Some(Kind::Redb) => config.store(Redb),
        };
        let data = self.data.clone().unwrap_or_else(|| format!("kv-n{}", self.id()).into());
        config = match self.faults {
            None => config.data(data),
            Some(faults) => config.fs(disk_faults::directory(&data, faults)?),
        };
        Ok(match self.record.recorder()? {
            None => config,
            Some(recorder) => config.observer(recorder),
        })
    }

    /// Sets how a node with an empty directory becomes a member.
    fn with_membership(&self, config: Config) -> Result<Config, Trouble> {
        match self.join() {
            None if self.new || self.id.is_none() => Ok(config),
            None => Ok(config.no_bootstrap()),
            Some(_) if self.new => Err("--new cannot be used with --join; keep one".into()),
            Some(_) if !self.has_address() => {
                Err("--join needs an address for this node: set --listen".into())
            }
            Some([]) if self.peers.is_none() => {
                Err("--join needs the address of a member, or --peers".into())
            }
            Some([]) => Ok(config.wait_until_added()),
            Some(addresses) => Ok(config.join(addresses)),
        }
    }

    /// Starts to listen, and sets the peers and the advertised address.
    fn with_addresses(&self, mut config: Config, has_tls: bool) -> Result<Config, Trouble> {
        let id = NodeId(self.id());
        let mut peers = self.peers.clone().unwrap_or_default();
        let address = self.listen.as_ref().or(peers.get(&id)).or(self.advertise.as_ref());
        let default = (!self.has_address()).then(|| DEFAULT_ADDRESS.to_owned());
        let address = address.or(default.as_ref()).ok_or_else(|| {
            format!("{id} has no address to listen at: add it to --peers, or set --listen")
        })?;

        let listener =
            Tcp.listen(address).map_err(|error| format!("cannot listen at {address}: {error}"))?;
        let bound = listener.address();
        if listener.is_exposed() && !has_tls {
            return Err(format!(
                "{bound} can be reached from other hosts, and nothing authenticates them: listen \
                 at 127.0.0.1, or create certificates with `kv certs` and pass them with --certs"
            )
            .into());
        }

        // With port 0, only the bound address has the real port.
        let listening = if address.ends_with(":0") { bound.clone() } else { address.clone() };
        let own_entry = match peers.remove(&id) {
            // The node's own entry may be only a place to listen at, such as 0.0.0.0:7001.
            Some(listed) if self.listen.is_none() && Tcp.check_address(&listed).is_err() => {
                let derived = reachable_address(bound.parse()?, &peers).to_string();
                Some(self.advertise.clone().unwrap_or(derived))
            }
            listed => listed,
        };

        let advertised = self.advertise.clone().or(own_entry.clone()).unwrap_or(listening);
        config = config.advertise(advertised);
        if let Some(own_entry) = own_entry {
            peers.insert(id, own_entry);
        }
        Ok(config.listener(listener).peers(peers.into_iter().map(|(id, address)| (id.0, address))))
    }
}

/// Replaces a wildcard in `bound` with the address from which this host reaches one of `peers`, or
/// with loopback if it reaches none.
fn reachable_address(bound: SocketAddr, peers: &Book) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }

    let route_to = |peer: &String| {
        // Connecting a UDP socket selects a route and sends nothing.
        let socket = UdpSocket::bind((bound.ip(), 0)).ok()?;
        socket.connect(peer).and_then(|()| socket.local_addr()).ok()
    };
    let loopback: IpAddr =
        if bound.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    let ip = peers.values().find_map(route_to).map_or(loopback, |local| local.ip().to_canonical());
    SocketAddr::new(ip, bound.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_becomes_an_address_that_others_can_dial() {
        let reachable = |bound: &str, peers: &Book| {
            reachable_address(bound.parse().unwrap(), peers).to_string()
        };
        let peers = Book::from([(NodeId(2), "127.0.0.1:7002".into())]);
        assert_eq!(reachable("0.0.0.0:7001", &peers), "127.0.0.1:7001");
        assert_eq!(reachable("[::]:7001", &Book::new()), "[::1]:7001");
        assert_eq!(reachable("127.0.0.2:7001", &peers), "127.0.0.2:7001");
    }
}
