//! Holds the repair of node 3 at one of its steps, and checks where it ends.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use raft_core::{Configuration, NodeId};
use raft_runtime::{
    Config, Health,
    engine::VirtualTime,
    store::{Fs, FsFile, FsLock, OsFs},
};

use super::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind, lose_manifest},
    list::List,
    space::Full,
};
use crate::harness::{Network, sleep, wait_until};

pub(crate) const REPAIRED: NodeId = NodeId(3);

pub(crate) type Configure = fn(Config) -> Config;

pub(crate) const PLAIN: Configure = |config| config;
pub(crate) const JOIN: Configure = |config| config.join(["n1"]);
pub(crate) const AUTO_JOIN: Configure = Config::auto_join;

/// A directory that blocks a repair when it sets the files aside, until the test opens the gate.
#[derive(Debug)]
pub(crate) struct Gate {
    dir: OsFs,
    is_reached: AtomicBool,
    is_open: AtomicBool,
}

impl Gate {
    pub(crate) fn release(&self) {
        self.is_open.store(true, SeqCst);
    }
}

impl Fs for Gate {
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if to.starts_with("damaged.") {
            self.is_reached.store(true, SeqCst);
            wait_until("the gate was open", || self.is_open.load(SeqCst));
        }
        self.dir.rename(from, to)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        self.dir.create(name)
    }

    fn path(&self) -> String {
        self.dir.path()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        self.dir.open(name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.dir.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.dir.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.dir.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.dir.free_bytes()
    }

    fn lock(&self) -> io::Result<FsLock> {
        self.dir.lock()
    }

    fn exists(&self) -> io::Result<bool> {
        self.dir.exists()
    }

    fn random(&self) -> u64 {
        self.dir.random()
    }
}

/// Returns a running cluster in real time, because a [`Gate`] blocks a thread of its server.
pub(crate) fn cluster_for_gate() -> Cluster<List> {
    Cluster::running_in(Network::InProcess, Kind::Files, 40)
}

pub(crate) fn configuration(cluster: &Cluster<List>) -> Configuration {
    cluster.server(1).admin().configuration().wait().unwrap().configuration
}

pub(crate) fn remove(cluster: &Cluster<List>) {
    cluster.server(1).admin().remove(REPAIRED).wait().unwrap();
}

pub(crate) fn start(cluster: &mut Cluster<List>, configure: Configure) {
    cluster.start_with(3, configure(cluster.config(3))).unwrap();
}

/// Damages node 3, and blocks its repair after the leader has granted it a role.
pub(crate) fn repair_up_to_gate(cluster: &mut Cluster<List>, configure: Configure) -> Arc<Gate> {
    cluster.stop(&[3]);
    lose_manifest(cluster, 3);
    start_up_to_gate(cluster, configure)
}

/// Starts the damaged node 3, and blocks its repair when it sets the files aside.
pub(crate) fn start_up_to_gate(cluster: &mut Cluster<List>, configure: Configure) -> Arc<Gate> {
    assert!(VirtualTime::current().is_none(), "a gate needs `cluster_for_gate`");
    let dir = OsFs::new(cluster.data(3)).unwrap();
    let gate = Arc::new(Gate { dir, is_reached: false.into(), is_open: false.into() });
    let config = cluster.config_without_directory(3).fs(gate.clone());
    cluster.start_with(3, configure(config)).unwrap();
    wait_until("the gate was reached", || gate.is_reached.load(SeqCst));
    gate
}

/// Leaves node 3 stopped, with a new disk that no peer has seen.
pub(crate) fn stop_before_addition(cluster: &mut Cluster<List>, configure: Configure) {
    let gate = repair_up_to_gate(cluster, configure);
    cluster.stop(&[1, 2]);
    gate.release();
    wait_until("the files were set aside", || {
        matches!(cluster.server(3).health().wait(), Ok(Health::Repairing))
    });

    cluster.stop(&[3]);
    cluster.start(&[1, 2]);
    cluster.write(1);
}

pub(crate) fn start_as_stuck_learner(cluster: &mut Cluster<List>, configure: Configure) {
    let config = cluster.config_without_directory(3).fs(Full::new(cluster.data(3)));
    cluster.start_with(3, configure(config)).unwrap();

    wait_until("node 3 was a learner", || {
        let members = configuration(cluster);
        members.is_member(REPAIRED) && !members.is_voter(REPAIRED)
    });
}

#[track_caller]
pub(crate) fn assert_stays_out(cluster: &mut Cluster<List>) {
    sleep(10 * ELECTION_TIMEOUT);
    cluster.write(1);
    assert!(!configuration(cluster).is_member(REPAIRED), "node 3 has been added again");
}

#[track_caller]
pub(crate) fn assert_heals_as_voter(cluster: &Cluster<List>) {
    cluster.wait_until_healed();
    wait_until("node 3 was a voter", || configuration(cluster).is_voter(REPAIRED));
}
