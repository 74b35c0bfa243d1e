//! State machines on disk in a host with many groups.

use std::time::Duration;

use raft_runtime::{DatabaseError, Error, GroupConfig, Runtime};

use crate::{
    cluster::{Cluster, INTERVAL, add, await_total},
    total::Disk,
};

#[test]
fn a_failed_database_stops_only_its_group_which_reopens_from_its_checkpoint() {
    let cluster = Cluster::new(1);
    let host = Runtime::start(cluster.config(1)).unwrap();
    let (disk, other_disk) = (Disk::default(), Disk::default());
    let group = host.group_on_disk("a", disk.open()).unwrap();
    let other = host.group_on_disk("b", other_disk.open()).unwrap();
    add(&group, 3 * INTERVAL);
    disk.lock().failing = "commit";
    group.admin().backup_to(Vec::new()).wait().unwrap_err();
    assert!(matches!(group.stopped().wait(), Err(Error::Database(DatabaseError::Failed(_)))));
    assert_eq!(other.write(5).wait().unwrap(), 5);

    disk.lock().failing = "";
    let foreign = host.group_on_disk("c", disk.open()).unwrap().stopped().wait();
    assert!(matches!(foreign, Err(Error::Database(DatabaseError::Foreign { .. }))), "{foreign:?}");
    let group = host.group_on_disk("a", disk.open()).unwrap();
    assert_eq!(group.read(()).wait().unwrap(), 3 * INTERVAL);
    assert_eq!(disk.count("import"), 0);
}

#[test]
fn a_new_replica_of_a_named_group_gets_an_export() {
    let cluster = Cluster::new(2);
    let [first, second] = [1, 2].map(|id| Runtime::start(cluster.config(id)).unwrap());
    let alone = GroupConfig::new("a").members([1]);
    add(&first.group_on_disk(alone, cluster.disk(1).open()).unwrap(), 3 * INTERVAL);
    let joined = second.group_on_disk(GroupConfig::new("a").join(), cluster.disk(2).open());
    await_total(&joined.unwrap(), 3 * INTERVAL);
    assert!(cluster.disk(2).count("import") > 0);
}

#[test]
fn a_repair_replaces_the_database_of_a_named_group_at_a_start_and_while_running() {
    let cluster = Cluster::new(3);
    let start = |id| Runtime::start(cluster.config(id)).unwrap();
    let open = |host: &Runtime, id| host.group_on_disk("a", cluster.disk(id).open()).unwrap();
    let hosts = [1, 2, 3].map(start);
    let groups = [1, 2, 3].map(|id| open(&hosts[id as usize - 1], id));
    let until = |condition: &mut dyn FnMut() -> bool| {
        let pause = || groups[0].sleep(Duration::from_millis(10)).wait().unwrap();
        assert!((0..3_000).inspect(|_| pause()).any(|_| condition()));
    };
    add(&groups[0], 3 * INTERVAL);
    await_total(&groups[2], 3 * INTERVAL);

    hosts[2].shutdown().wait().unwrap();
    std::fs::write(cluster.path(3).join("MANIFEST"), "corrupt").unwrap();
    let repaired = start(3);
    let group = open(&repaired, 3);
    await_total(&group, 3 * INTERVAL);
    until(&mut || repaired.health().wait().unwrap().is_ready());

    let imports = cluster.disk(3).count("import");
    assert!(imports > 0);
    std::fs::remove_file(cluster.path(3).join("FORMAT")).unwrap();
    until(&mut || cluster.disk(3).count("import") > imports);
    await_total(&group, 3 * INTERVAL);
}

#[cfg(feature = "redb")]
#[test]
fn a_group_releases_its_database_when_it_ends_and_a_new_group_rejects_that_database() {
    use raft_runtime::{
        DiskKv,
        machines::{KvAnswer, KvCommand, KvQuery},
    };

    let cluster = Cluster::new(1);
    let (host, path) = (Runtime::start(cluster.config(1)).unwrap(), cluster.path("database"));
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
