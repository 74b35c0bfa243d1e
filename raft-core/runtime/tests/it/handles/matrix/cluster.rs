//! Three servers on loopback sockets that replicate an account in any of the four variants.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "real servers need time")]

use std::{
    collections::BTreeMap,
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use raft_runtime::{
    Backup, ClientConfig, Config, GroupConfig, GroupMachine, Handle, Health, Maintenance, NodeId,
    NodeStatus, ReadLevel, Result, Role, Runtime,
};
use tempfile::TempDir;

use super::account::{Command, Database, Form, Query};
use crate::cluster::{LONG_TIMEOUT, SHORT_TIMEOUT};

/// The ids of the servers.
pub(super) const ALL: [u64; 3] = [1, 2, 3];
/// The default number of entries between two snapshots.
pub(super) const SNAPSHOT_INTERVAL: u64 = 8;
/// A number of entries between two snapshots that no test reaches.
pub(super) const NO_SNAPSHOTS: u64 = 100_000;

const GROUP: &str = "account";
const LINK_TIMEOUT: Duration = Duration::from_secs(1);

/// The kind of group that replicates the account.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// The only group of a server.
    Main,
    /// A named group of a `Runtime`.
    Named,
}

/// The way in which a server without data becomes a member of the group.
#[derive(Clone, Copy)]
pub(super) enum Admission {
    Bootstrap,
    Join,
    WaitUntilAdded,
}

/// The resources of a server that outlive a restart.
struct Slot {
    /// The socket stays bound while the server is down, so that no other test gets its port.
    listener: TcpListener,
    database: Database,
}

struct Server<M: Form> {
    handle: Handle<M>,
    /// The host, if the group is a named one.
    host: Option<Runtime>,
}

impl<M: Form> Server<M> {
    fn shut_down(&self) -> Result<()> {
        self.host.as_ref().map_or_else(|| self.handle.shutdown(), Runtime::shutdown).wait()
    }
}

/// A cluster whose public fields apply to the servers that are started afterwards.
pub(super) struct Cluster<M: Form> {
    /// The voters that bootstrap the group. All three servers are hosts of a named group.
    pub(super) initial_members: Vec<u64>,
    pub(super) snapshot_interval: u64,
    pub(super) repairs: bool,
    kind: Kind,
    /// The backup from which a named group is created.
    group_backup: Option<PathBuf>,
    slots: BTreeMap<u64, Slot>,
    running: BTreeMap<u64, Server<M>>,
    directory: TempDir,
}

/// Starting and stopping.
impl<M: Form> Cluster<M> {
    /// Creates a cluster whose servers are not running yet.
    pub(super) fn stopped(kind: Kind) -> Self {
        let directory = TempDir::new().unwrap();
        let slot = |id| Slot {
            listener: TcpListener::bind("127.0.0.1:0").unwrap(),
            database: Database::new(directory.path().join(format!("database{id}"))),
        };

        Self {
            initial_members: ALL.into(),
            snapshot_interval: SNAPSHOT_INTERVAL,
            repairs: true,
            kind,
            group_backup: None,
            slots: ALL.map(|id| (id, slot(id))).into(),
            running: BTreeMap::new(),
            directory,
        }
    }

    /// Starts three voters, and waits until they are ready.
    pub(super) fn ready(kind: Kind) -> Self {
        let mut cluster = Self::stopped(kind);
        cluster.start(&ALL);
        cluster.await_total(0);
        cluster
    }

    /// Starts three voters in a group that their older version has created.
    pub(super) fn upgraded(kind: Kind) -> Self {
        let mut older = Cluster::<M::Older>::ready(kind);
        older.stop(&ALL);

        let mut cluster = Self::stopped(kind);
        std::mem::swap(&mut cluster.slots, &mut older.slots);
        std::mem::swap(&mut cluster.directory, &mut older.directory);
        cluster.start(&ALL);
        cluster.await_total(0);
        cluster
    }

    /// Starts the voters 1 and 2, and a server 3 that waits until it is added.
    pub(super) fn with_spare(kind: Kind) -> Self {
        let mut cluster = Self::stopped(kind);
        cluster.initial_members = vec![1, 2];
        cluster.start(&[1, 2]);
        cluster.start_as(3, Admission::WaitUntilAdded).unwrap();
        cluster
    }

    pub(super) fn start(&mut self, ids: &[u64]) {
        ids.iter().for_each(|id| self.start_as(*id, Admission::Bootstrap).unwrap());
    }

    pub(super) fn start_as(&mut self, id: u64, admission: Admission) -> Result<()> {
        let server = match self.kind {
            Kind::Main => self.start_main(id, admission)?,
            Kind::Named => self.start_named(id, admission)?,
        };
        self.running.insert(id, server);
        Ok(())
    }

    fn start_main(&self, id: u64, admission: Admission) -> Result<Server<M>> {
        let peers = self.initial_members.iter().map(|id| (*id, self.address(*id)));
        let config = match admission {
            Admission::Bootstrap => self.config(id).peers(peers),
            Admission::Join => self.config(id).join([self.address(1)]),
            Admission::WaitUntilAdded => self.config(id).peers(peers).wait_until_added(),
        };

        let handle = M::start(config, self.database(id))?;
        Ok(Server { handle, host: None })
    }

    fn start_host(&self, id: u64) -> Result<Runtime> {
        Runtime::start(self.config(id).peers(ALL.map(|id| (id, self.address(id)))))
    }

    fn start_named(&self, id: u64, admission: Admission) -> Result<Server<M>> {
        let host = self.start_host(id)?;

        let mut group = match admission {
            Admission::Bootstrap => GroupConfig::new(GROUP).members(self.initial_members.clone()),
            Admission::Join => GroupConfig::new(GROUP).join(),
            Admission::WaitUntilAdded => GroupConfig::new(GROUP).wait_until_added(),
        };
        if let Some(backup) = &self.group_backup {
            group = group.restore(backup);
        }

        let handle = M::open(&host, group, self.database(id))?;
        Ok(Server { handle, host: Some(host) })
    }

    fn config(&self, id: u64) -> Config {
        let config = Config::new()
            .id(id)
            .data(self.data(id))
            .listener(self.slots[&id].listener.try_clone().unwrap())
            .election_timeout(Duration::from_millis(200))
            .link_timeout(LINK_TIMEOUT)
            // Larger frames would outlast the election timeout in a build without optimisation.
            .frame_bytes_max(1 << 20)
            .call_timeout(LONG_TIMEOUT)
            .options(|options| {
                options.snapshot_entries = self.snapshot_interval;
                options.snapshot_keep_entries = 2;
                options.retained_entries_max = 2;
            });
        if self.repairs { config } else { config.no_repair() }
    }

    pub(super) fn stop(&mut self, ids: &[u64]) {
        self.try_stop(ids).unwrap();
    }

    /// Stops servers, and returns an error that had already stopped one of them, if any.
    ///
    /// The servers stop concurrently, because each may wait for peers that are already down.
    pub(super) fn try_stop(&mut self, ids: &[u64]) -> Result<()> {
        let servers = ids.iter().map(|id| self.running.remove(id).unwrap());
        thread::scope(|scope| {
            let stops: Vec<_> =
                servers.map(|server| scope.spawn(move || server.shut_down())).collect();
            stops.into_iter().try_for_each(|stop| stop.join().unwrap())
        })
    }
}

/// Handles and observations.
impl<M: Form> Cluster<M> {
    /// Returns the handle of the replica on the server `id`.
    pub(super) fn server(&self, id: u64) -> Handle<M> {
        self.running[&id].handle.clone()
    }

    /// Returns a client that knows only the address of the server `id`.
    pub(super) fn client(&self, id: u64) -> Handle<M> {
        self.client_with_timeout(id, LONG_TIMEOUT)
    }

    pub(super) fn client_with_timeout(&self, id: u64, timeout: Duration) -> Handle<M> {
        let config = ClientConfig::new([self.address(id)]);
        let config = config.link_timeout(LINK_TIMEOUT).call_timeout(timeout);
        match self.kind {
            Kind::Main => raft_runtime::connect_with(config).unwrap(),
            Kind::Named => Runtime::connect_with(config).unwrap().handle(GROUP).unwrap(),
        }
    }

    fn address(&self, id: u64) -> String {
        self.slots[&id].listener.local_addr().unwrap().to_string()
    }

    fn first_running(&self) -> &Handle<M> {
        &self.running.values().next().unwrap().handle
    }

    /// Adds 1 to the total `count` times, and returns the last reply.
    pub(super) fn count_up(&self, count: u64) -> u64 {
        // A session that stayed open would delay a shutdown without a quorum.
        let session = self.first_running().session(LONG_TIMEOUT).wait().unwrap();
        let mut total = 0;
        for _ in 0..count {
            total = session.write(Command::Add(1)).wait().unwrap();
        }

        session.close().wait().unwrap();
        total
    }

    pub(super) fn leader(&self) -> u64 {
        self.first_running().admin().members().wait().unwrap()[0].0
    }

    /// Returns the ids of the voters and learners in ascending order.
    pub(super) fn members(&self) -> Vec<u64> {
        let mut members = self.first_running().admin().members().wait().unwrap();
        members.sort_unstable();
        members.iter().map(|member| member.0).collect()
    }

    /// Returns the report of the replica on the server `id`, if the replica responds.
    pub(super) fn status(&self, id: u64) -> Option<NodeStatus> {
        let servers = self.server(id).admin().status().timeout(SHORT_TIMEOUT).wait().ok()?;
        servers.into_iter().find(|server| server.id == NodeId(id))?.status.ok()
    }

    /// Returns the health that the probes of the server `id` report. For a named group, that is the
    /// health of the host.
    pub(super) fn probe(&self, id: u64) -> Option<Health> {
        let server = &self.running[&id];
        server.host.as_ref().map_or_else(|| server.handle.health(), Runtime::health).wait().ok()
    }

    /// Waits until the replica on the server `id` has the given health.
    #[track_caller]
    pub(super) fn await_health(&self, id: u64, health: Health) {
        wait_until(&format!("the health of n{id} was {health:?}"), || {
            self.server(id).health().wait().is_ok_and(|found| found == health)
        });
    }

    /// Waits until every running server is ready, and has `total` in its own copy of the state. No
    /// server may report more than `total` meanwhile.
    #[track_caller]
    pub(super) fn await_total(&self, total: u64) {
        for (id, server) in &self.running {
            wait_until(&format!("n{id} had the total {total}"), || {
                let read = server.handle.read(Query::Total).level(ReadLevel::Local);
                let found = read.timeout(SHORT_TIMEOUT).wait().ok();
                assert!(found <= Some(total), "n{id} has the total {found:?} instead of {total}");
                found == Some(total)
            });

            self.await_health(*id, Health::Ready);
            wait_until(&format!("n{id} was ready"), || self.probe(*id) == Some(Health::Ready));
        }
    }

    /// Makes the server `id` the leader. That succeeds only once the server is a voter.
    #[track_caller]
    pub(super) fn elect(&self, id: u64) {
        wait_until(&format!("n{id} was the leader"), || {
            let transfer = self.server(id).admin().transfer_to(id).wait();
            transfer.is_ok() && self.status(id).is_some_and(|status| status.role == Role::Leader)
        });
    }
}

/// Files, and the procedures of the manual that differ between the two kinds of group.
impl<M: Form> Cluster<M> {
    /// Returns a path outside of all data directories.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn data(&self, id: u64) -> PathBuf {
        self.path(&format!("n{id}"))
    }

    pub(super) fn database(&self, id: u64) -> &Database {
        &self.slots[&id].database
    }

    /// Returns the names and contents of the files in a data directory that is not being written.
    pub(super) fn files(&self, id: u64) -> BTreeMap<String, Vec<u8>> {
        let files = self.data(id).read_dir().unwrap().map(Result::unwrap);
        files
            .map(|file| (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap()))
            .collect()
    }

    /// Returns whether a repair has set the files of the server `id` aside.
    pub(super) fn was_rebuilt(&self, id: u64) -> bool {
        let mut files = self.data(id).read_dir().unwrap().flatten();
        files.any(|file| file.file_name().to_string_lossy().starts_with("damaged."))
    }

    /// Returns the settings that select the group in a data directory.
    pub(super) fn maintenance(&self) -> Maintenance {
        match self.kind {
            Kind::Main => Maintenance::new(),
            Kind::Named => Maintenance::new().group(GROUP),
        }
    }

    /// Backs up the group from the data directory of the server `id` to `file`.
    pub(super) fn back_up_directory(&self, id: u64, file: &Path) -> Result<Backup> {
        self.maintenance().backup(self.data(id), file, M::for_maintenance(self.database(id)))
    }

    /// Starts all servers of a new cluster with the state in the file `backup`.
    pub(super) fn start_from(&mut self, backup: &Path) {
        match self.kind {
            Kind::Main => {
                for id in ALL {
                    Maintenance::new().restore(backup, self.data(id)).unwrap();
                }
            }
            Kind::Named => self.group_backup = Some(backup.into()),
        }
        self.start(&ALL);
    }

    /// Starts the server `id` without its replica, if the group is a named one.
    pub(super) fn start_bare_host(&self, id: u64) -> Option<Runtime> {
        (self.kind == Kind::Named).then(|| self.start_host(id).unwrap())
    }

    /// Recovers everything in the directory of the stopped server `id`.
    pub(super) fn recover_directory(&self, id: u64) {
        let survivors = [self.data(id)];
        let machine = || M::for_maintenance(self.database(id));

        match self.kind {
            Kind::Main => {
                Maintenance::new().recover(&survivors, machine()).unwrap();
            }
            Kind::Named => {
                let machines = |_: &str, _| Ok(GroupMachine::new(machine()));
                let recovery = Maintenance::new().recover_groups(&survivors, machines).unwrap();
                assert_eq!(recovery.groups.len(), 1);
            }
        }
    }
}

impl<M: Form> Drop for Cluster<M> {
    fn drop(&mut self) {
        let ids: Vec<u64> = self.running.keys().copied().collect();
        let _may_have_failed = self.try_stop(&ids);
    }
}

/// Adds `amount`, and returns the new total.
#[track_caller]
pub(super) fn add(handle: &Handle<impl Form>, amount: u64) -> u64 {
    handle.write(Command::Add(amount)).wait().unwrap()
}

/// Polls `condition` until it holds. `event` completes the sentence "timed out before ...".
#[track_caller]
pub(super) fn wait_until(event: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < LONG_TIMEOUT, "timed out before {event}");
        thread::sleep(Duration::from_millis(10));
    }
}
