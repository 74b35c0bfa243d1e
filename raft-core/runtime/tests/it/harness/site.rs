//! The addresses and directories of a cluster, which outlast its servers.

use std::{
    collections::BTreeMap,
    env, mem,
    net::TcpListener,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use raft_runtime::{ClientConfig, Config, Maintenance, engine::VirtualTime};
use tempfile::TempDir;

use super::{
    LINK_TIMEOUT, LONG_TIMEOUT, bind,
    local::{Local, SharedListener},
    time::enter_virtual_time,
};

/// An upper bound on the time that a server takes to shut down.
const SHUTDOWN_TIME: Duration = Duration::from_secs(10);

/// The way in which the servers of a site reach each other, and the time in which they run.
///
/// In virtual time, all servers and clients run on the thread of the test, and only while the test
/// waits for a call or in a function of the harness. Such a test must not use `std::thread` or
/// sockets, and its state machines and file systems must not block.
#[derive(Clone, Copy)]
pub(crate) enum Network {
    /// TCP on loopback. A stopped server is silent, like a host without power, so its peers wait for
    /// a timeout when they shut down or are recovered.
    Sockets,
    /// Streams in memory. Server 1 has the address `n1`, and a stopped server refuses connections.
    InProcess,
    /// Like [`Network::Sockets`], but in virtual time and with streams in memory.
    VirtualSockets,
    /// Like [`Network::InProcess`], but in virtual time.
    Virtual,
}

impl Network {
    /// Returns the counterpart in real time if the environment variable `REAL_TIME` is set.
    fn or_real_if_requested(self) -> Self {
        match (self, env::var_os("REAL_TIME")) {
            (Self::VirtualSockets, Some(_)) => Self::Sockets,
            (Self::Virtual, Some(_)) => Self::InProcess,
            _ => self,
        }
    }
}

enum Links {
    Sockets(Ports),
    /// A network, and the listener of each server, which stays bound while the server is down.
    Silent(Local, Mutex<BTreeMap<u64, SharedListener>>),
    Refusing(Local),
}

impl Links {
    fn local(&self) -> Option<&Local> {
        match self {
            Self::Sockets(_) => None,
            Self::Silent(network, _) | Self::Refusing(network) => Some(network),
        }
    }
}

/// The socket of each server. It stays bound while the server is down, so that no other test gets
/// its port.
#[derive(Default)]
struct Ports(Mutex<BTreeMap<u64, TcpListener>>);

impl Ports {
    fn listener(&self, id: u64) -> TcpListener {
        self.0.lock().unwrap().entry(id).or_insert_with(|| bind().0).try_clone().unwrap()
    }
}

impl Drop for Ports {
    /// Keeps the ports for a while, because a server that is still shutting down dials its peers.
    fn drop(&mut self) {
        let listeners = mem::take(&mut self.0);
        thread::spawn(move || {
            thread::sleep(SHUTDOWN_TIME);
            drop(listeners);
        });
    }
}

/// A place for any number of servers, of which those with the lowest ids are the initial members.
pub(crate) struct Site {
    /// Is dropped first, so that the servers in virtual time end before their directories are deleted.
    _time: Option<Arc<VirtualTime>>,
    size: u64,
    links: Links,
    outsiders: AtomicU64,
    settings: Vec<fn(Config) -> Config>,
    directory: TempDir,
}

impl Site {
    /// Creates a site whose initial members have the ids 1 to `size`.
    pub(crate) fn new(size: u64, network: Network) -> Self {
        let network = network.or_real_if_requested();
        let is_virtual = matches!(network, Network::VirtualSockets | Network::Virtual);
        assert!(is_virtual || VirtualTime::current().is_none(), "the test is in virtual time");

        let links = match network {
            Network::Sockets => Links::Sockets(Ports::default()),
            Network::VirtualSockets => Links::Silent(Local::default(), Mutex::default()),
            Network::InProcess | Network::Virtual => Links::Refusing(Local::default()),
        };
        Self {
            _time: is_virtual.then(enter_virtual_time),
            size,
            links,
            outsiders: AtomicU64::new(0),
            settings: Vec::new(),
            directory: TempDir::new().unwrap(),
        }
    }

    /// Applies `settings` to the configuration of every server.
    pub(crate) fn with(mut self, settings: fn(Config) -> Config) -> Self {
        self.settings.push(settings);
        self
    }

    pub(crate) fn address(&self, id: u64) -> String {
        match &self.links {
            Links::Sockets(ports) => ports.listener(id).local_addr().unwrap().to_string(),
            Links::Silent(network, listeners) => {
                let address = format!("n{id}");
                let mut listeners = listeners.lock().unwrap();
                listeners.entry(id).or_insert_with(|| SharedListener::bind(network, &address));
                address
            }
            Links::Refusing(_) => format!("n{id}"),
        }
    }

    /// Returns the id and address of each initial member.
    pub(crate) fn peers(&self) -> Vec<(u64, String)> {
        (1..=self.size).map(|id| (id, self.address(id))).collect()
    }

    /// Closes the port of a stopped server, which gets a new one at its next start.
    pub(crate) fn close_port(&self, id: u64) {
        let Links::Sockets(ports) = &self.links else { panic!("the site has no sockets") };
        ports.0.lock().unwrap().remove(&id);
    }

    pub(crate) fn transport(&self) -> Local {
        self.links.local().expect("the site uses sockets").clone()
    }

    /// Returns a path in the temporary directory that also holds the data directories.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn data(&self, id: u64) -> PathBuf {
        self.path(&format!("n{id}"))
    }

    /// Returns whether a repair has set the files of the server `id` aside.
    pub(crate) fn was_rebuilt(&self, id: u64) -> bool {
        let mut files = self.data(id).read_dir().unwrap().flatten();
        files.any(|file| file.file_name().to_string_lossy().starts_with("damaged."))
    }

    /// Configures the server `id` without peers and without a data directory.
    pub(crate) fn bare_config(&self, id: u64) -> Config {
        let config = Config::new().id(id).call_timeout(LONG_TIMEOUT);
        let address = self.address(id);
        let config = match &self.links {
            Links::Sockets(ports) => config.listener(ports.listener(id)),
            Links::Silent(network, listeners) => {
                let listener = listeners.lock().unwrap()[&id].clone();
                config.transport(network.clone()).listener(listener)
            }
            Links::Refusing(network) => config.transport(network.clone()).listen(address),
        };
        self.settings.iter().fold(config, |config, settings| settings(config))
    }

    /// Configures a server at a new address, without any of the site's settings.
    pub(crate) fn outsider(&self, id: u64) -> Config {
        let config = Config::new().id(id);
        let Some(network) = self.links.local() else { return config.listen("127.0.0.1:0") };
        let number = self.outsiders.fetch_add(1, Relaxed);
        config.transport(network.clone()).listen(format!("outsider{number}"))
    }

    /// Configures an initial member, or a later one that joins through server 1.
    pub(crate) fn config_without_directory(&self, id: u64) -> Config {
        let config = self.bare_config(id);
        if id <= self.size { config.peers(self.peers()) } else { config.join([self.address(1)]) }
    }

    /// Like [`Site::config_without_directory`], with the directory [`Site::data`].
    pub(crate) fn config(&self, id: u64) -> Config {
        self.config_without_directory(id).data(self.data(id))
    }

    /// Configures a client that knows only the address of the server `id`.
    pub(crate) fn client_config(&self, id: u64) -> ClientConfig {
        self.default_client_config(id).link_timeout(LINK_TIMEOUT).call_timeout(LONG_TIMEOUT)
    }

    /// Like [`Site::client_config`], with the default timeouts.
    pub(crate) fn default_client_config(&self, id: u64) -> ClientConfig {
        let config = ClientConfig::new([self.address(id)]);
        match self.links.local() {
            None => config,
            Some(network) => config.transport(network.clone()),
        }
    }

    /// Returns settings with which a recovery can reach the running servers.
    pub(crate) fn maintenance(&self) -> Maintenance {
        match self.links.local() {
            None => Maintenance::new(),
            Some(network) => Maintenance::new().transport(network.clone()),
        }
    }
}
