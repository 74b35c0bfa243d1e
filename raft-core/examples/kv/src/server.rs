//! The command `kv serve`, which turns its flags into a configuration of the runtime.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::PathBuf,
    thread,
};

use raft_core::{NodeId, Options, client::protocol::Book, rsm::machines::Kv};
use raft_runtime::{
    Config,
    store::{Files, Redb},
    transport::{Tcp, Transport},
};
use signal_hook::{consts::TERM_SIGNALS, iterator::Signals};

use crate::{
    children,
    commands::{Group, Trouble},
    recorder::Record,
    store::{self, Faults, Kind},
};

/// The flags of a server.
#[derive(clap::Args)]
pub struct Serve {
    /// The id of this node, which no other node has ever had
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    id: u64,
    /// The address of each node, including this one: 1=127.0.0.1:7001,2=127.0.0.1:7002
    #[arg(long, value_parser = parse_peers, required_unless_present_any = ["listen", "advertise"])]
    peers: Option<Book>,
    /// The data directory
    #[arg(long)]
    data: PathBuf,
    /// The address to listen at [default: the advertised address]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// The address at which other processes reach this node [default: from --peers or --listen]
    #[arg(long, value_name = "ADDRESS")]
    advertise: Option<String>,
    /// If the directory is empty, bootstrap a cluster of all peers
    #[arg(long, conflicts_with = "join")]
    new: bool,
    /// If the directory is empty, join the cluster at ADDRESS, or else wait for `kv member add`
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, value_delimiter = ',')]
    join: Option<Vec<String>>,
    /// Stop if the data is corrupt, instead of rebuilding it from the other members
    #[arg(long)]
    no_repair: bool,
    /// The log store of a new directory [default: file]
    #[arg(long)]
    store: Option<Kind>,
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

fn parse_peers(text: &str) -> Result<Book, String> {
    let mut peers = Book::new();
    for peer in text.split(',') {
        let (id, address) =
            peer.split_once('=').ok_or("write ID=ADDRESS, as in 1=127.0.0.1:7001")?;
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
pub fn serve(serve: Serve, group: &Group) -> Result<(), Trouble> {
    serve.parent.map(children::die_with).transpose()?;
    raft_runtime::log_to_stderr()?;
    let kv = raft_runtime::start_with_format(serve.config(group)?, Kv::default())?;
    let (mut signals, server) = (Signals::new(TERM_SIGNALS)?, kv.clone());
    thread::Builder::new()
        .spawn(move || signals.forever().for_each(|_| _ = server.shutdown().wait()))?;
    Ok(kv.stopped().wait()?)
}

impl Serve {
    fn config(&self, group: &Group) -> Result<Config, Trouble> {
        let mut config = Config::new()
            .id(self.id)
            .cluster(&group.cluster)
            .metrics_prefix("kv")
            .apply_inline(true)
            .options(|options| options.level = self.level);
        let identity = group.identity()?;
        config = self.with_addresses(config, identity.is_some())?;
        if let Some(identity) = identity {
            config = config.transport(identity.transport);
        }
        config = match self.join.as_deref() {
            None if self.new => config,
            None => config.no_bootstrap(),
            Some([]) if self.peers.is_none() => {
                return Err("--join needs the address of a member, or --peers".into());
            }
            Some([]) => config.wait_until_added(),
            Some(addresses) => config.join(addresses),
        };
        if self.no_repair {
            config = config.no_repair();
        }
        config = match self.store {
            None => config,
            Some(Kind::File) => config.store(Files),
            Some(Kind::Redb) => config.store(Redb),
        };
        config = match self.faults {
            None => config.data(&self.data),
            Some(faults) => config.fs(store::directory(&self.data, Some(faults))?),
        };
        Ok(match self.record.recorder()? {
            None => config,
            Some(recorder) => config.observer(recorder),
        })
    }

    /// Starts to listen, and sets the peers and the advertised address.
    fn with_addresses(&self, mut config: Config, has_tls: bool) -> Result<Config, Trouble> {
        let (id, mut peers) = (NodeId(self.id), self.peers.clone().unwrap_or_default());
        let address = self.listen.as_ref().or(peers.get(&id)).or(self.advertise.as_ref());
        let address = address.ok_or_else(|| {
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
        let named = Some(address.clone()).filter(|address| !address.ends_with(":0"));
        let own = match peers.remove(&id) {
            // The node's own entry may be only a place to listen at, such as 0.0.0.0:7001.
            Some(listed) if self.listen.is_none() && Tcp.check_address(&listed).is_err() => {
                let derived = reachable_address(bound.parse()?, &peers).to_string();
                Some(self.advertise.clone().unwrap_or(derived))
            }
            listed => listed,
        };
        config =
            config.advertise(self.advertise.clone().or(own.clone()).or(named).unwrap_or(bound));
        peers.extend(own.map(|own| (id, own)));
        Ok(config.listener(listener).peers(peers.into_iter().map(|(id, address)| (id.0, address))))
    }
}

/// Replaces a wildcard in `bound` with the address from which this host reaches one of `peers`, or
/// with loopback if it reaches none.
fn reachable_address(bound: SocketAddr, peers: &Book) -> SocketAddr {
    let route_to = |peer: &String| {
        // Connecting a UDP socket selects a route and sends nothing.
        let socket = UdpSocket::bind((bound.ip(), 0)).ok()?;
        socket.connect(peer).and_then(|()| socket.local_addr()).ok()
    };
    let loopback: IpAddr =
        if bound.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    if !bound.ip().is_unspecified() {
        return bound;
    }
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
