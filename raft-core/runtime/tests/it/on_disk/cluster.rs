//! The databases of a cluster, and the servers that use them.

use std::ops::Deref;

use raft_runtime::{Config, Handle, OnDisk, ReadLevel, Result, start_on_disk};

use super::total::{Disk, Total};
use crate::harness::{Network, Site, quick_elections, quick_links, until};

pub(crate) type Server = Handle<OnDisk<Total>>;

/// The number of entries between two checkpoints.
pub(crate) const INTERVAL: u64 = 8;

pub(crate) struct Cluster {
    site: Site,
    disks: [Disk; 3],
}

fn frequent_checkpoints(config: Config) -> Config {
    config.options(|options| {
        options.snapshot_entries = INTERVAL;
        options.snapshot_keep_entries = 0;
        options.retained_entries_max = 0;
    })
}

impl Cluster {
    /// Creates a cluster in virtual time.
    pub(crate) fn new(initial: u64) -> Self {
        Self::new_in(Network::VirtualSockets, initial)
    }

    pub(crate) fn new_in(network: Network, initial: u64) -> Self {
        let site = Site::new(initial, network).with(quick_elections).with(quick_links);
        Self { site: site.with(frequent_checkpoints), disks: Default::default() }
    }

    pub(crate) fn disk(&self, id: u64) -> &Disk {
        &self.disks[id as usize - 1]
    }

    /// Configures a server without comparisons, because the tests count the commits and the exports,
    /// and make them fail.
    pub(crate) fn config(&self, id: u64) -> Config {
        self.config_with_comparisons(id).no_automatic_comparison()
    }

    pub(crate) fn config_with_comparisons(&self, id: u64) -> Config {
        self.site.config(id)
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

impl Deref for Cluster {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

pub(crate) fn add(server: &Server, count: u64) {
    for _ in 0..count {
        server.write(1).wait().unwrap();
    }
}

/// Waits until the server's own copy of the total is `total`.
pub(crate) fn await_total(server: &Server, total: u64) {
    until(|| server.read(()).level(ReadLevel::Local).wait().is_ok_and(|found| found == total));
}
