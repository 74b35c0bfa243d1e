//! Three servers that replicate an account in any of the four variants.

use std::{
    collections::BTreeMap,
    ops::Deref,
    path::{Path, PathBuf},
    time::Duration,
};

use raft_runtime::{
    Backup, Call, Config, GroupConfig, GroupMachine, Handle, Health, Maintenance, ReadLevel,
    Result, Role, Runtime,
};

use super::account::{Database, Form};
use crate::{
    harness::{
        LONG_TIMEOUT, Network, Replica, SHORT_TIMEOUT, Server, Servers, Site, quick_elections,
        quick_links, wait_until,
    },
    machines::ledger::{Command, Query},
};

/// The ids of the servers.
pub(super) const ALL: [u64; 3] = [1, 2, 3];
/// The default number of entries between two snapshots.
pub(super) const SNAPSHOT_INTERVAL: u64 = 8;
/// A number of entries between two snapshots that no test reaches.
pub(super) const NO_SNAPSHOTS: u64 = 100_000;

const GROUP: &str = "account";

/// The kind of group that replicates the account.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// The only group of a server.
    Main,
    /// A named group of a `Runtime`.
    Named,
}

/// The kind of group that a test uses, and the network of its servers.
#[derive(Clone, Copy)]
pub(super) struct Variant {
    pub(super) kind: Kind,
    pub(super) network: Network,
}

/// The way in which a server without data becomes a member of the group.
#[derive(Clone, Copy)]
pub(super) enum Admission {
    Bootstrap,
    Join,
    WaitUntilAdded,
}

pub(super) struct Member<M: Form> {
    handle: Handle<M>,
    /// The host, if the group is a named one.
    host: Option<Runtime>,
}

impl<M: Form> Server for Member<M> {
    fn stop(&self) -> Call<()> {
        self.host.as_ref().map_or_else(|| self.handle.shutdown(), Runtime::shutdown)
    }
}

impl<M: Form> Replica for Member<M> {
    type Machine = M;

    fn handle(&self) -> &Handle<M> {
        &self.handle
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
    databases: BTreeMap<u64, Database>,
    servers: Servers<Member<M>>,
}

/// Starting and stopping.
impl<M: Form> Cluster<M> {
    /// Creates a cluster whose servers are not running yet.
    pub(super) fn stopped(variant: Variant) -> Self {
        let site = Site::new(3, variant.network).with(quick_elections).with(quick_links);
        Self::on(site, variant.kind)
    }

    fn on(site: Site, kind: Kind) -> Self {
        let database = |id| Database::new(site.path(&format!("database{id}")));
        Self {
            initial_members: ALL.into(),
            snapshot_interval: SNAPSHOT_INTERVAL,
            repairs: true,
            kind,
            group_backup: None,
            databases: ALL.map(|id| (id, database(id))).into(),
            servers: Servers::on(site),
        }
    }

    /// Starts three voters, and waits until they are ready.
    pub(super) fn ready(variant: Variant) -> Self {
        let mut cluster = Self::stopped(variant);
        cluster.start(&ALL);
        cluster.await_total(0);
        cluster
    }

    /// Starts three voters in a group that their older version has created.
    pub(super) fn upgraded(variant: Variant) -> Self {
        let mut older = Cluster::<M::Older>::ready(variant);
        older.stop(&ALL);

        let mut cluster = Self::on(older.servers.into_site(), variant.kind);
        cluster.start(&ALL);
        cluster.await_total(0);
        cluster
    }

    /// Starts the voters 1 and 2, and a server 3 that waits until it is added.
    pub(super) fn with_spare(variant: Variant) -> Self {
        let mut cluster = Self::stopped(variant);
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
        self.servers.insert(id, server);
        Ok(())
    }

    fn start_main(&self, id: u64, admission: Admission) -> Result<Member<M>> {
        let peers = self.initial_members.iter().map(|id| (*id, self.address(*id)));
        let config = match admission {
            Admission::Bootstrap => self.config(id).peers(peers),
            Admission::Join => self.config(id).join([self.address(1)]),
            Admission::WaitUntilAdded => self.config(id).peers(peers).wait_until_added(),
        };

        let handle = M::start(config, self.database(id))?;
        Ok(Member { handle, host: None })
    }

    fn start_host(&self, id: u64) -> Result<Runtime> {
        Runtime::start(self.config(id).peers(self.peers()))
    }

    fn start_named(&self, id: u64, admission: Admission) -> Result<Member<M>> {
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
        Ok(Member { handle, host: Some(host) })
    }

    fn config(&self, id: u64) -> Config {
        let config = self
            .bare_config(id)
            .data(self.data(id))
            // Larger frames would outlast the election timeout in a build without optimisation.
            .frame_bytes_max(1 << 20)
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
    pub(super) fn try_stop(&mut self, ids: &[u64]) -> Result<()> {
        self.servers.try_stop(ids)
    }
}

/// Handles and observations.
impl<M: Form> Cluster<M> {
    /// Returns a client that knows only the address of the server `id`.
    pub(super) fn client(&self, id: u64) -> Handle<M> {
        self.client_with_timeout(id, LONG_TIMEOUT)
    }

    pub(super) fn client_with_timeout(&self, id: u64, timeout: Duration) -> Handle<M> {
        let config = self.client_config(id).call_timeout(timeout);
        match self.kind {
            Kind::Main => raft_runtime::connect_with(config).unwrap(),
            Kind::Named => Runtime::connect_with(config).unwrap().handle(GROUP).unwrap(),
        }
    }

    /// Adds 1 to the total `count` times, and returns the last reply.
    pub(super) fn count_up(&self, count: u64) -> u64 {
        // A session that stayed open would delay a shutdown without a quorum.
        let session = self.first().handle.session(LONG_TIMEOUT).wait().unwrap();
        let mut total = 0;
        for _ in 0..count {
            total = session.write(Command::Add(1)).wait().unwrap();
        }

        session.close().wait().unwrap();
        total
    }

    /// Returns the ids of the voters and learners in ascending order.
    pub(super) fn member_ids(&self) -> Vec<u64> {
        let mut members = self.servers.members();
        members.sort_unstable();
        members.iter().map(|member| member.0).collect()
    }

    /// Returns the health that the probes of the server `id` report. For a named group, that is the
    /// health of the host.
    pub(super) fn probe(&self, id: u64) -> Option<Health> {
        let server = &self.servers[id];
        server.host.as_ref().map_or_else(|| server.handle.health(), Runtime::health).wait().ok()
    }

    /// Waits until every running server is ready, and has `total` in its own copy of the state. No
    /// server may report more than `total` meanwhile.
    #[track_caller]
    pub(super) fn await_total(&self, total: u64) {
        for id in self.servers.ids() {
            wait_until(&format!("n{id} had the total {total}"), || {
                let read = self.server(id).read(Query::Total).level(ReadLevel::Local);
                let found = read.timeout(SHORT_TIMEOUT).wait().ok();
                assert!(found <= Some(total), "n{id} has the total {found:?} instead of {total}");
                found == Some(total)
            });

            self.await_health(id, Health::Ready);
            wait_until(&format!("n{id} was ready"), || self.probe(id) == Some(Health::Ready));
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
    pub(super) fn database(&self, id: u64) -> &Database {
        &self.databases[&id]
    }

    /// Returns the settings that select the group in a data directory.
    pub(super) fn maintenance(&self) -> Maintenance {
        match self.kind {
            Kind::Main => self.servers.maintenance(),
            Kind::Named => self.servers.maintenance().group(GROUP),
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
                self.servers.maintenance().recover(&survivors, machine()).unwrap();
            }
            Kind::Named => {
                let machines = |_: &str, _| Ok(GroupMachine::new(machine()));
                let recovery =
                    self.servers.maintenance().recover_groups(&survivors, machines).unwrap();
                assert_eq!(recovery.groups.len(), 1);
            }
        }
    }
}

impl<M: Form> Deref for Cluster<M> {
    type Target = Servers<Member<M>>;

    fn deref(&self) -> &Self::Target {
        &self.servers
    }
}
