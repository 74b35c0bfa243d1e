//! The addresses and directories of a cluster, which outlast its servers.

use std::{
    collections::BTreeMap, mem, net::TcpListener, path::PathBuf, sync::Mutex, thread,
    time::Duration,
};

use raft_runtime::{ClientConfig, Config, Maintenance, transport::InProcess};
use tempfile::TempDir;

use super::{LINK_TIMEOUT, LONG_TIMEOUT, bind};

/// An upper bound on the time that a server takes to shut down.
const SHUTDOWN_TIME: Duration = Duration::from_secs(10);

/// The way in which the servers of a site reach each other.
#[derive(Clone, Copy)]
pub(crate) enum Network {
    /// TCP on loopback. A stopped server is silent, like a host without power, so its peers wait for
    /// a timeout when they shut down or are recovered.
    Sockets,
    /// [`InProcess`], in which server 1 has the address `n1`. A stopped server refuses connections.
    InProcess,
}

enum Links {
    Sockets(Ports),
    InProcess(InProcess),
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
    size: u64,
    links: Links,
    settings: Vec<fn(Config) -> Config>,
    directory: TempDir,
}

impl Site {
    /// Creates a site whose initial members have the ids 1 to `size`.
    pub(crate) fn new(size: u64, network: Network) -> Self {
        let links = match network {
            Network::Sockets => Links::Sockets(Ports::default()),
            Network::InProcess => Links::InProcess(InProcess::new()),
        };
        Self { size, links, settings: Vec::new(), directory: TempDir::new().unwrap() }
    }

    /// Applies `settings` to the configuration of every server.
    pub(crate) fn with(mut self, settings: fn(Config) -> Config) -> Self {
        self.settings.push(settings);
        self
    }

    pub(crate) fn address(&self, id: u64) -> String {
        match &self.links {
            Links::Sockets(ports) => ports.listener(id).local_addr().unwrap().to_string(),
            Links::InProcess(_) => format!("n{id}"),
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

    pub(crate) fn transport(&self) -> InProcess {
        let Links::InProcess(transport) = &self.links else { panic!("the site uses sockets") };
        transport.clone()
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
        let config = match &self.links {
            Links::Sockets(ports) => config.listener(ports.listener(id)),
            Links::InProcess(transport) => {
                config.transport(transport.clone()).listen(self.address(id))
            }
        };
        self.settings.iter().fold(config, |config, settings| settings(config))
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
        let config = ClientConfig::new([self.address(id)]);
        let config = config.link_timeout(LINK_TIMEOUT).call_timeout(LONG_TIMEOUT);
        match &self.links {
            Links::Sockets(_) => config,
            Links::InProcess(transport) => config.transport(transport.clone()),
        }
    }

    /// Returns settings with which a recovery can reach the running servers.
    pub(crate) fn maintenance(&self) -> Maintenance {
        match &self.links {
            Links::Sockets(_) => Maintenance::new(),
            Links::InProcess(transport) => Maintenance::new().transport(transport.clone()),
        }
    }
}
