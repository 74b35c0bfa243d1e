//! Hosts of named groups in this process.

use std::{fs, sync::Arc};

use raft_core::{Entry, GroupId, LogIndex, LogPosition};
use raft_runtime::{
    Config, ConfigAction, ConfigChange, GroupConfig, GroupInfo, GroupStatus, Handle, Health,
    ReadLevel, Role, Runtime,
    store::{Files, OpenStore, Opening, OsFs, Store},
};

use crate::{
    harness::{
        LONG_TIMEOUT, Network, SHORT_TIMEOUT, Servers, Site, Task, quick_elections, quick_links,
        until,
    },
    machines::ledger::{Command, Ledger, Query},
};

pub(crate) type Hosts = Servers<Runtime>;

impl Hosts {
    /// Creates a site in virtual time, on which no host is running.
    pub(crate) fn stopped(count: u64, configure: fn(Config) -> Config) -> Self {
        Self::stopped_in(Network::VirtualSockets, count, configure)
    }

    fn stopped_in(network: Network, count: u64, configure: fn(Config) -> Config) -> Self {
        Self::on(Site::new(count, network).with(quick_elections).with(quick_links).with(configure))
    }

    /// Starts hosts in real time.
    pub(crate) fn start(count: u64, configure: fn(Config) -> Config) -> Self {
        Self::start_in(Network::Sockets, count, configure)
    }

    pub(crate) fn start_virtual(count: u64, configure: fn(Config) -> Config) -> Self {
        Self::start_in(Network::VirtualSockets, count, configure)
    }

    pub(crate) fn start_in(network: Network, count: u64, configure: fn(Config) -> Config) -> Self {
        let mut hosts = Self::stopped_in(network, count, configure);
        (1..=count).for_each(|id| hosts.run(id));
        hosts
    }

    pub(crate) fn run(&mut self, id: u64) {
        self.insert(id, Runtime::start(self.config(id)).unwrap());
    }

    /// Stops a host, corrupts its data directory, and starts it again.
    pub(crate) fn damage(&mut self, id: u64) {
        self.stop(id);
        fs::write(self.data(id).join("MANIFEST"), "corrupt").unwrap();
        self.run(id);
    }

    /// Opens the log of a stopped host.
    pub(crate) fn open_store(&self, id: u64) -> Box<dyn Store> {
        let format = fs::read_to_string(self.data(id).join("FORMAT")).unwrap();
        let directory_id = u64::from_str_radix(format.split(' ').nth(3).unwrap(), 16).unwrap();
        let files = Arc::new(OsFs::new(self.data(id)).unwrap());
        Files.open(&Opening::new(files, directory_id, false)).unwrap()
    }

    pub(crate) fn has_health(&self, id: u64, health: Health) -> bool {
        self.host(id).health().wait().is_ok_and(|found| found == health)
    }

    pub(crate) fn await_ready(&self) {
        until(|| self.ids().all(|id| self.has_health(id, Health::Ready)));
    }

    /// Returns the catalogue's description of the group `name`.
    pub(crate) fn info(&self, name: &str) -> GroupInfo {
        let groups = self.host(1).all_groups().wait().unwrap();
        groups.into_iter().find(|group| group.name == name).unwrap()
    }

    /// Makes a host open a ledger for each group that the cluster wants it to open.
    pub(crate) fn open_wanted(&self, id: u64) {
        let host = self.host(id).clone();
        Task::spawn(async move {
            while let Ok(names) = host.wanted_groups().await {
                for name in &names {
                    let _ = host.group(name, Ledger::default());
                }
            }
        });
    }

    pub(crate) fn remove_with_force(&self, id: u64) {
        let action = ConfigAction::Remove { node: id.into() };
        let change = ConfigChange { expect: None, action, force: true };
        until(|| self.host(1).admin().change(change.clone()).wait().is_ok());
    }

    pub(crate) fn host(&self, id: u64) -> &Runtime {
        &self[id]
    }

    pub(crate) fn ledger(&self, id: u64, group: impl Into<GroupConfig>) -> Handle<Ledger> {
        self.host(id).group(group, Ledger::default()).unwrap()
    }

    /// Opens a ledger on all running hosts, and returns the handles in the order of their ids.
    pub(crate) fn ledgers(&self, group: impl Into<GroupConfig> + Clone) -> Vec<Handle<Ledger>> {
        self.ids().map(|id| self.ledger(id, group.clone())).collect()
    }

    pub(crate) fn client(&self) -> Runtime {
        Runtime::connect_with(self.client_config(1)).unwrap()
    }

    pub(crate) fn groups(&self, id: u64) -> Vec<GroupStatus> {
        self.host(id).groups().wait().unwrap()
    }

    pub(crate) fn files(&self, id: u64, prefix: &str) -> usize {
        let names = self.data(id).read_dir().unwrap().map(|file| file.unwrap().file_name());
        names.filter(|name| name.to_str().unwrap().starts_with(prefix)).count()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.are_idle(self.ids())
    }

    pub(crate) fn are_idle(&self, hosts: impl IntoIterator<Item = u64>) -> bool {
        hosts.into_iter().all(|id| self.groups(id).iter().all(|group| group.is_idle))
    }

    /// Returns the host that leads the only group.
    pub(crate) fn group_leader(&self) -> Option<u64> {
        self.ids().find(|id| self.groups(*id)[0].role == Some(Role::Leader))
    }
}

pub(crate) fn stored_entries(store: &mut dyn Store, group: GroupId) -> Vec<(LogPosition, Entry)> {
    let entries = store.read(group, LogIndex(1), LogIndex(u64::MAX), u64::MAX).unwrap();
    entries.iter().map(|stored| (stored.position, stored.entry.clone())).collect()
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
