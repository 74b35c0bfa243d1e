//! State machines on disk in a host with many groups.

use std::time::Duration;

use raft_runtime::{DatabaseError, Error, GroupConfig, Runtime};

use super::{
    cluster::{Cluster, INTERVAL, add},
    total::Disk,
};
use crate::harness::Task;

#[test]
fn a_failed_database_stops_only_its_group_which_reopens_from_its_checkpoint() {
    let cluster = Cluster::new(1);
    let host = Runtime::start(cluster.config(1)).unwrap();
    let disk = Disk::default();
    let other_disk = Disk::default();
    let group = host.group_on_disk("a", disk.open()).unwrap();
    let other = host.group_on_disk("b", other_disk.open()).unwrap();
    add(&group, 3 * INTERVAL);

    disk.fail("commit");
    group.admin().backup_to(Vec::new()).wait().unwrap_err();
    assert!(matches!(group.stopped().wait(), Err(Error::Database(DatabaseError::Failed(_)))));
    assert_eq!(other.write(5).wait().unwrap(), 5);

    disk.stop_failing();
    let foreign = host.group_on_disk("c", disk.open()).unwrap().stopped().wait();
    assert!(matches!(foreign, Err(Error::Database(DatabaseError::Foreign { .. }))), "{foreign:?}");

    let group = host.group_on_disk("a", disk.open()).unwrap();
    assert_eq!(group.read(()).wait().unwrap(), 3 * INTERVAL);
    assert_eq!(disk.count("import"), 0);
}

#[test]
fn a_group_that_returns_to_a_drained_host_overwrites_its_old_database() {
    let cluster = Cluster::new(2);
    let hosts = [1, 2].map(|id| Runtime::start(cluster.config(id)).unwrap());
    let disks = [Disk::default(), Disk::default()];
    let alone = GroupConfig::new("a").members([1]);
    let mut group = hosts[0].group_on_disk(alone, disks[0].open()).unwrap();

    for (from, to) in [(0, 1), (1, 0)] {
        add(&group, 3 * INTERVAL);
        let drain = Task::spawn(hosts[from].drain(hosts[from].node().unwrap()));

        assert_eq!(
            hosts[to].wanted_groups().timeout(Duration::from_secs(30)).wait().unwrap(),
            ["a"]
        );
        group = hosts[to].group_on_disk("a", disks[to].open()).unwrap();
        drain.join().unwrap();
    }
    assert_eq!(group.read(()).wait().unwrap(), 6 * INTERVAL);
}

#[cfg(feature = "redb")]
#[test]
fn a_group_releases_its_database_when_it_ends_and_a_new_group_rejects_that_database() {
    use raft_runtime::{
        DiskKv,
        machines::{KvAnswer, KvCommand, KvQuery},
    };

    let cluster = Cluster::new(1);
    let host = Runtime::start(cluster.config(1)).unwrap();
    let path = cluster.path("database");
    let open = || host.group_on_disk("a", DiskKv::open(&path, 1 << 20).unwrap()).unwrap();

    let group = open();
    group.write(KvCommand::put("exported", "1")).wait().unwrap();
    group.admin().backup(cluster.path("backup")).wait().unwrap();
    group.write(KvCommand::put("only in the log", "2")).wait().unwrap();
    group.shutdown().wait().unwrap();
    assert_eq!(open().read(KvQuery::Count).wait().unwrap(), KvAnswer::Count(2));

    host.delete("a").wait().unwrap();
    let reused = open().stopped().wait();
    assert!(matches!(reused, Err(Error::Database(DatabaseError::OtherIncarnation))), "{reused:?}");

    std::fs::remove_dir_all(&path).unwrap();
    assert_eq!(open().read(KvQuery::Count).wait().unwrap(), KvAnswer::Count(0));
}
