//! The repair of a server whose disk has no room for the snapshot.

use std::{
    collections::BTreeMap,
    fs, io,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use raft_runtime::store::{Fs, FsFile, FsLock, OsFs};

use super::{
    cluster::{Cluster, Kind},
    list::List,
};
use crate::harness::wait_until;

/// A directory in which each snapshot file fails after it has been created, until there is room.
#[derive(Debug)]
pub(crate) struct Full {
    dir: OsFs,
    has_room: AtomicBool,
    /// The name of each file that has failed, and the number of snapshot files at that time.
    failures: Mutex<BTreeMap<String, usize>>,
}

impl Full {
    pub(crate) fn new(directory: PathBuf) -> Arc<Self> {
        let dir = OsFs::new(directory).unwrap();
        Arc::new(Self { dir, has_room: false.into(), failures: Mutex::default() })
    }
}

impl Fs for Full {
    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        let file = self.dir.create(name)?;
        if name.starts_with("snapshot") && !self.has_room.load(SeqCst) {
            let files = self.list()?.iter().filter(|name| name.starts_with("snapshot")).count();
            self.failures.lock().unwrap().insert(name.into(), files);
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(file)
    }

    fn path(&self) -> String {
        self.dir.path()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        self.dir.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.dir.rename(from, to)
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

#[test]
fn failed_transfers_do_not_use_up_the_space_for_the_next_one() {
    let mut cluster = Cluster::<List>::running(Kind::Files, 20);
    cluster.stop(&[3]);
    fs::remove_file(cluster.data(3).join("MANIFEST")).unwrap();
    let full = Full::new(cluster.data(3));
    cluster.start_with(3, cluster.config_without_directory(3).fs(full.clone())).unwrap();

    // A node that waits for a snapshot writes nothing to its log, so no write can trigger the cleanup.
    let failures = || full.failures.lock().unwrap().clone();
    wait_until("five transfers had failed", || failures().len() >= 5);
    // The removal of one file may still be in flight when the next one is created.
    assert!(failures().values().all(|files| *files <= 2), "{:?}", failures());
    full.has_room.store(true, SeqCst);
    cluster.wait_until_healed();
}
