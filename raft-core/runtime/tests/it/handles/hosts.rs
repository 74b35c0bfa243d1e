//! Hosts of named groups in this process.

use std::{collections::BTreeMap, net::TcpListener, path::PathBuf, time::Duration};

use raft_runtime::{
    ClientConfig, Config, ConfigAction, ConfigChange, GroupConfig, GroupInfo, GroupStatus, Handle,
    Health, ReadLevel, Role, Runtime,
};
use tempfile::TempDir;

use crate::cluster::{Command, LONG_TIMEOUT, Ledger, Query, SHORT_TIMEOUT};

/// Hosts whose sockets stay bound while they are down.
pub(crate) struct Hosts {
    listeners: BTreeMap<u64, TcpListener>,
    pub(crate) running: BTreeMap<u64, Runtime>,
    configure: fn(Config) -> Config,
    directory: TempDir,
}

impl Hosts {
    pub(crate) fn stopped(count: u64, configure: fn(Config) -> Config) -> Self {
        let listeners = (1..=count).map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
        let listeners = listeners.collect();
        let directory = TempDir::new().unwrap();
        Self { listeners, running: BTreeMap::new(), configure, directory }
    }

    pub(crate) fn start(count: u64, configure: fn(Config) -> Config) -> Self {
        let mut hosts = Self::stopped(count, configure);
        (1..=count).for_each(|id| hosts.run(id));
        hosts
    }

    pub(crate) fn address(&self, id: u64) -> String {
        self.listeners[&id].local_addr().unwrap().to_string()
    }

    pub(crate) fn data(&self, id: u64) -> PathBuf {
        self.directory.path().join(format!("n{id}"))
    }

    pub(crate) fn config(&self, id: u64) -> Config {
        let config = Config::new()
            .id(id)
            .data(self.data(id))
            .peers(self.listeners.keys().map(|id| (*id, self.address(*id))))
            .listener(self.listeners[&id].try_clone().unwrap())
            .election_timeout(Duration::from_millis(200))
            .link_timeout(Duration::from_secs(1))
            .call_timeout(LONG_TIMEOUT);
        (self.configure)(config)
    }

    pub(crate) fn run(&mut self, id: u64) {
        self.running.insert(id, Runtime::start(self.config(id)).unwrap());
    }

    pub(crate) fn stop(&mut self, id: u64) {
        self.running.remove(&id).unwrap().shutdown().wait().unwrap();
    }

    /// Stops a host, corrupts its data directory, and starts it again.
    pub(crate) fn damage(&mut self, id: u64) {
        self.stop(id);
        std::fs::write(self.data(id).join("MANIFEST"), "corrupt").unwrap();
        self.run(id);
    }

    pub(crate) fn has_health(&self, id: u64, health: Health) -> bool {
        self.host(id).health().wait().is_ok_and(|found| found == health)
    }

    pub(crate) fn await_ready(&self) {
        self.until(|| self.running.keys().all(|id| self.has_health(*id, Health::Ready)));
    }

    /// Returns the catalogue's description of the group `name`.
    pub(crate) fn info(&self, name: &str) -> GroupInfo {
        let groups = self.host(1).all_groups().wait().unwrap();
        groups.into_iter().find(|group| group.name == name).unwrap()
    }

    /// Makes a host open a ledger for each group that the cluster wants it to open.
    #[allow(clippy::disallowed_methods, reason = "the loop blocks until its host stops")]
    pub(crate) fn open_wanted(&self, id: u64) {
        let host = self.host(id).clone();
        std::thread::spawn(move || {
            while let Ok(names) = host.wanted_groups().wait() {
                for name in &names {
                    let _ = host.group(name, Ledger::default());
                }
            }
        });
    }

    pub(crate) fn remove_with_force(&self, id: u64) {
        let action = ConfigAction::Remove { node: id.into() };
        let change = ConfigChange { expect: None, action, force: true };
        self.until(|| self.host(1).admin().change(change.clone()).wait().is_ok());
    }

    pub(crate) fn host(&self, id: u64) -> &Runtime {
        &self.running[&id]
    }

    pub(crate) fn ledger(&self, id: u64, group: impl Into<GroupConfig>) -> Handle<Ledger> {
        self.host(id).group(group, Ledger::default()).unwrap()
    }

    /// Opens a ledger on all running hosts, and returns the handles in the order of their ids.
    pub(crate) fn ledgers(&self, group: impl Into<GroupConfig> + Clone) -> Vec<Handle<Ledger>> {
        self.running.keys().map(|id| self.ledger(*id, group.clone())).collect()
    }

    pub(crate) fn client(&self) -> Runtime {
        let config = ClientConfig::new([self.address(1)]).link_timeout(Duration::from_secs(1));
        Runtime::connect_with(config.call_timeout(LONG_TIMEOUT)).unwrap()
    }

    pub(crate) fn groups(&self, id: u64) -> Vec<GroupStatus> {
        self.host(id).groups().wait().unwrap()
    }

    pub(crate) fn files(&self, id: u64, prefix: &str) -> usize {
        let names = self.data(id).read_dir().unwrap().map(|file| file.unwrap().file_name());
        names.filter(|name| name.to_str().unwrap().starts_with(prefix)).count()
    }

    pub(crate) fn until(&self, mut condition: impl FnMut() -> bool) {
        let timer = raft_runtime::connect::<Ledger>([self.address(1)]).unwrap();
        let mut attempts = 0..3_000;
        while !condition() {
            assert!(attempts.next().is_some(), "the condition did not become true");
            timer.sleep(LONG_TIMEOUT / 3_000).wait().unwrap();
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.are_idle(self.running.keys().copied())
    }

    pub(crate) fn are_idle(&self, hosts: impl IntoIterator<Item = u64>) -> bool {
        hosts.into_iter().all(|id| self.groups(id).iter().all(|group| group.is_idle))
    }

    /// Returns the host that leads the only group.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.running.keys().copied().find(|id| self.groups(*id)[0].role == Some(Role::Leader))
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for host in self.running.values() {
            let _ = host.shutdown().wait();
        }
    }
}

pub(crate) fn add(ledger: &Handle<Ledger>, amount: u64) -> u64 {
    ledger.write(Command::Add(amount)).wait().unwrap()
}

/// Writes in a session that cannot expire on a busy host, and does not keep the group awake.
pub(crate) fn write_and_close(ledger: &Handle<Ledger>, command: Command) -> u64 {
    let session = ledger.session(LONG_TIMEOUT).wait().unwrap();
    let total = session.write(command).wait().unwrap();
    session.close().wait().unwrap();
    total
}

pub(crate) fn local_total(ledger: &Handle<Ledger>) -> Option<u64> {
    ledger.read(Query::Total).level(ReadLevel::Local).timeout(SHORT_TIMEOUT).wait().ok()
}

pub(crate) fn members(ledger: &Handle<Ledger>) -> Vec<u64> {
    let mut members: Vec<_> =
        ledger.admin().members().wait().unwrap().iter().map(|id| id.0).collect();
    members.sort_unstable();
    members
}

pub(crate) fn with_snapshots(config: Config) -> Config {
    config.options(|options| {
        options.snapshot_entries = 4;
        options.snapshot_keep_entries = 0;
        options.retained_entries_max = 4;
    })
}
