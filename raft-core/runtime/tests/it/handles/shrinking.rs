//! The snapshots of a state that shrinks.

use std::fs;

use super::cluster::Cluster;
use crate::{
    harness::until,
    machines::texts::{Command, Texts},
};

#[test]
fn a_serde_state_that_has_shrunk_returns_its_disk_space() {
    let cluster = Cluster::<Texts>::start(1, raft_runtime::start);
    let snapshot_bytes = || -> u64 {
        let files = fs::read_dir(cluster.data(1)).unwrap().flatten();
        let snapshots = files.filter(|file| file.file_name().to_string_lossy().starts_with("snap"));
        snapshots.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    };

    let server = cluster.server(1);
    server.write(Command::Fill(17 << 20)).wait().unwrap();
    server.admin().backup(cluster.path("backup")).wait().unwrap();
    assert!(snapshot_bytes() > 17 << 20);

    server.write(Command::Fill(1 << 20)).wait().unwrap();
    until(|| snapshot_bytes() < 2 << 20);
}
