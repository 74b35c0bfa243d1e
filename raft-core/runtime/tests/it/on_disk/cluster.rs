//! The addresses, data directories and databases of a cluster in this process.

use std::{net::TcpListener, path::PathBuf, time::Duration};

use raft_runtime::{Config, Handle, OnDisk, ReadLevel, Result, start_on_disk};
use tempfile::TempDir;

use crate::total::{Disk, Total};

pub(crate) type Server = Handle<OnDisk<Total>>;

/// The timeout of a call that is expected to succeed, even on a busy host.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of entries between two checkpoints.
pub(crate) const INTERVAL: u64 = 8;

/// The resources of a server that outlive a restart.
struct Slot {
    /// The socket stays bound while the server is down, so that no other test gets its port.
    listener: TcpListener,
    disk: Disk,
}

pub(crate) struct Cluster {
    /// The number of initial members.
    initial: u64,
    slots: [Slot; 3],
    directory: TempDir,
}

impl Cluster {
    pub(crate) fn new(initial: u64) -> Self {
        let slots = [(); 3].map(|()| Slot {
            listener: TcpListener::bind("127.0.0.1:0").unwrap(),
            disk: Disk::default(),
        });
        Self { initial, slots, directory: TempDir::new().unwrap() }
    }

    fn slot(&self, id: u64) -> &Slot {
        &self.slots[id as usize - 1]
    }

    pub(crate) fn disk(&self, id: u64) -> &Disk {
        &self.slot(id).disk
    }

    pub(crate) fn path(&self, name: impl ToString) -> PathBuf {
        self.directory.path().join(name.to_string())
    }

    /// Configures an initial member, or a later one that joins through node 1.
    pub(crate) fn config(&self, id: u64) -> Config {
        self.config_without_directory(id).data(self.path(id))
    }

    pub(crate) fn config_without_directory(&self, id: u64) -> Config {
        // The tests count the commits and the exports, and make them fail.
        self.config_with_comparisons(id).no_automatic_comparison()
    }

    pub(crate) fn config_with_comparisons(&self, id: u64) -> Config {
        let listener = |id: u64| &self.slot(id).listener;
        let address = |id| listener(id).local_addr().unwrap().to_string();
        let config = Config::new()
            .id(id)
            .listener(listener(id).try_clone().unwrap())
            .election_timeout(Duration::from_millis(200))
            .link_timeout(Duration::from_secs(1))
            .call_timeout(LONG_TIMEOUT)
            .options(|options| {
                options.snapshot_entries = INTERVAL;
                options.snapshot_keep_entries = 0;
                options.retained_entries_max = 0;
            });

        if id <= self.initial {
            config.peers((1..=self.initial).map(|id| (id, address(id))))
        } else {
            config.join([address(1)])
        }
    }

    pub(crate) fn start(&self, id: u64) -> Result<Server> {
        start_on_disk(self.config(id), self.disk(id).open())
    }

    /// Stops a server without another commit, as a crash would.
    pub(crate) fn crash(&self, server: Server) {
        let disk = self.disk(server.node().unwrap().0);
        disk.fail("commit");
        let _may_report_a_failed_commit = server.shutdown().wait();
        disk.stop_failing();
    }

    /// Starts node 1, and adds 1 to the total `count` times.
    pub(crate) fn start_with(&self, count: u64) -> Server {
        let server = self.start(1).unwrap();
        add(&server, count);
        server
    }
}

pub(crate) fn add(server: &Server, count: u64) {
    for _ in 0..count {
        server.write(1).wait().unwrap();
    }
}

/// Waits until `condition` holds.
pub(crate) fn until(timer: &Server, mut condition: impl FnMut() -> bool) {
    let mut attempts = 0..6_000;
    while !condition() {
        assert!(attempts.next().is_some(), "the condition did not become true");
        timer.sleep(LONG_TIMEOUT / 6_000).wait().unwrap();
    }
}

/// Waits until the server's own copy of the total is `total`.
pub(crate) fn await_total(server: &Server, total: u64) {
    until(server, || {
        server.read(()).level(ReadLevel::Local).wait().is_ok_and(|found| found == total)
    });
}
