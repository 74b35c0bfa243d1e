//! A cluster of three servers in one process, whose directories a test can copy and damage.

use std::{collections::BTreeMap, fs, ops::Deref, path::PathBuf, time::Duration};

use raft_runtime::{
    Config, Handle, Health, ReadLevel, Result,
    store::{Files, Redb},
};

use super::list::Subject;
use crate::harness::{Network, Servers, Site, wait_until};

pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_millis(120);

/// The names and contents of the files in a directory.
pub(crate) type Contents = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Files,
    Redb,
}

pub(crate) const KINDS: [Kind; 2] = [Kind::Files, Kind::Redb];

pub(crate) struct Cluster<M: Subject> {
    servers: Servers<Handle<M>>,
    kind: Kind,
    /// The last number that was acknowledged. The list must hold all numbers from 0 up to it.
    pub(crate) written: u32,
    pub(crate) snapshot_entries: u64,
}

pub(crate) fn lose_manifest(cluster: &Cluster<impl Subject>, id: u64) {
    fs::remove_file(cluster.data(id).join("MANIFEST")).unwrap();
}

impl<M: Subject> Cluster<M> {
    /// Creates a cluster in virtual time, whose servers are not running yet.
    pub(crate) fn new(kind: Kind) -> Self {
        Self::new_in(Network::Virtual, kind)
    }

    pub(crate) fn new_in(network: Network, kind: Kind) -> Self {
        let servers = Servers::on(Site::new(3, network));
        Self { servers, kind, written: 0, snapshot_entries: 16 }
    }

    pub(crate) fn running(kind: Kind, writes: u32) -> Self {
        Self::running_in(Network::Virtual, kind, writes)
    }

    pub(crate) fn running_in(network: Network, kind: Kind, writes: u32) -> Self {
        let mut cluster = Self::new_in(network, kind);
        cluster.start(&[1, 2, 3]);
        cluster.write(writes);
        cluster.wait_until_healed();
        cluster
    }

    /// Returns the file in which a state machine on disk keeps its state.
    pub(crate) fn database(&self, id: u64) -> PathBuf {
        self.path(&format!("database{id}"))
    }

    pub(crate) fn config(&self, id: u64) -> Config {
        self.config_without_directory(id).data(self.data(id))
    }

    pub(crate) fn config_without_directory(&self, id: u64) -> Config {
        let config = self.bare_config(id).peers(self.peers());
        let config = match self.kind {
            Kind::Files => config.store(Files),
            Kind::Redb => config.store(Redb),
        };

        config
            .election_timeout(ELECTION_TIMEOUT)
            .storage_options(|options| {
                options.segment_bytes = 4 << 10;
                options.reserve_bytes = 0;
            })
            .options(|options| {
                options.snapshot_entries = self.snapshot_entries;
                options.snapshot_keep_entries = 2;
                options.retained_entries_max = 2;
            })
    }

    pub(crate) fn start_with(&mut self, id: u64, config: Config) -> Result<()> {
        let server = M::start(config, &self.database(id))?;
        self.servers.insert(id, server);
        Ok(())
    }

    pub(crate) fn start(&mut self, ids: &[u64]) {
        ids.iter().for_each(|id| self.start_with(*id, self.config(*id)).unwrap());
    }

    pub(crate) fn stop(&mut self, ids: &[u64]) {
        ids.iter().for_each(|id| self.servers.stop(*id));
    }

    pub(crate) fn health(&self, id: u64) -> Health {
        self.server(id).health().wait().unwrap()
    }

    /// Appends the next `count` numbers through the running server with the lowest id.
    pub(crate) fn write(&mut self, count: u32) {
        for _ in 0..count {
            let server = self.servers.first();
            server.write((self.written + 1, "x".repeat(300))).wait().unwrap();
            self.written += 1;
        }
    }

    pub(crate) fn expected(&self) -> Vec<u32> {
        (0..=self.written).collect()
    }

    /// Waits until every running server is ready and has all writes. No server may ever return
    /// anything but a prefix of them.
    pub(crate) fn wait_until_healed(&self) {
        for id in self.servers.ids() {
            let server = self.server(id);
            wait_until(&format!("n{id} was healed"), || {
                let read = server.read(()).level(ReadLevel::Local).timeout(ELECTION_TIMEOUT).wait();
                let list = read.unwrap_or_default();
                assert!(self.expected().starts_with(&list), "n{id} has {list:?}");
                list == self.expected() && self.health(id) == Health::Ready
            });
        }
    }

    /// Returns the files of a server. If it is running, they are what a kill would leave.
    pub(crate) fn contents(&self, id: u64) -> Contents {
        let read = || -> Option<Contents> {
            let files = fs::read_dir(self.data(id)).ok()?.map(|file| {
                let file = file.ok()?;
                Some((file.file_name().into_string().ok()?, fs::read(file.path()).ok()?))
            });
            files.collect()
        };

        let mut contents = None;
        wait_until("the files were at rest", || {
            let earlier = std::mem::replace(&mut contents, read());
            earlier.is_some() && earlier == contents
        });
        contents.unwrap()
    }

    /// Replaces the files of a stopped server.
    pub(crate) fn set_contents(&self, id: u64, contents: &Contents) {
        let directory = self.data(id);
        let _may_be_missing = fs::remove_dir_all(&directory);
        fs::create_dir(&directory).unwrap();
        contents.iter().for_each(|(name, bytes)| fs::write(directory.join(name), bytes).unwrap());
    }
}

impl<M: Subject> Deref for Cluster<M> {
    type Target = Servers<Handle<M>>;

    fn deref(&self) -> &Self::Target {
        &self.servers
    }
}
