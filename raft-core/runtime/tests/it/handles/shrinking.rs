//! The snapshots of a state that shrinks.

use std::fs;

use raft_runtime::{Applying, Machine};
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use crate::harness::until;

#[derive(Default, Serialize, Deserialize)]
struct Texts(Vec<String>);

impl Machine for Texts {
    /// The new number of texts, each of which has 1 MiB.
    type Command = usize;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, count: usize) {
        self.0.resize(count, "x".repeat(1 << 20));
    }

    fn query(&self, (): ()) {}
}

#[test]
fn a_serde_state_that_has_shrunk_returns_its_disk_space() {
    let cluster = Cluster::<Texts>::start(1, raft_runtime::start);
    let snapshot_bytes = || -> u64 {
        let files = fs::read_dir(cluster.data(1)).unwrap().flatten();
        let snapshots = files.filter(|file| file.file_name().to_string_lossy().starts_with("snap"));
        snapshots.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    };

    let server = cluster.server(1);
    server.write(17).wait().unwrap();
    server.admin().backup(cluster.path("backup")).wait().unwrap();
    assert!(snapshot_bytes() > 17 << 20);

    server.write(1).wait().unwrap();
    until(|| snapshot_bytes() < 2 << 20);
}
