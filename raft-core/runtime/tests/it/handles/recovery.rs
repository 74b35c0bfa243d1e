//! Backups of stopped servers, restores, and recovery from a lost majority.

use std::{fs, path::Path, sync::Arc};

use raft_core::rsm::Serde;
use raft_runtime::{
    Admin, Config, Health, Maintenance, NodeId,
    store::{DEFAULT_GAP, OsFs, Storage, StorageOptions, StoreError},
};

use super::cluster::Cluster;
use crate::{
    harness::{SHORT_TIMEOUT, contents, until},
    machines::ledger::{Command, Ledger, Query},
};

fn machine() -> Serde<Ledger> {
    Serde(Ledger::default())
}

/// Flips a bit in the last byte of the first file in `dir`.
fn corrupt_first_file(dir: &Path) {
    let (name, mut bytes) = contents(dir).pop_first().unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(dir.join(name), bytes).unwrap();
}

/// Stops all servers of a cluster of three, after making sure that n3 has the total 7.
fn stopped_cluster() -> Cluster<Ledger> {
    let mut cluster = Cluster::ledger(3);
    cluster.server(1).write(Command::Add(3)).wait().unwrap();
    cluster.stop(1);
    cluster.server(3).write(Command::Add(4)).wait().unwrap();
    (2..=3).for_each(|id| cluster.stop(id));
    cluster
}

#[test]
fn a_survivor_becomes_a_cluster_that_stops_the_lost_members() {
    let mut cluster = stopped_cluster();
    let maintenance = cluster.maintenance();
    let dirs = [cluster.data(3)];

    let majority = maintenance.recover(&[cluster.data(2), cluster.data(3)], machine());
    assert!(majority.unwrap_err().to_string().contains("majority"));
    let foreign = cluster.maintenance().cluster("other").recover(&dirs, machine());
    assert!(foreign.unwrap_err().to_string().contains("--cluster"));

    let before = contents(&dirs[0]);
    assert!(!maintenance.plan_recovery(&dirs).unwrap().is_done);
    assert_eq!(contents(&dirs[0]), before);

    let recovery = maintenance.recover(&dirs, machine()).unwrap();
    assert_eq!(recovery.members, [NodeId(3)]);
    assert_eq!(recovery.lost, [NodeId(1), NodeId(2)]);

    cluster.run(3);
    assert!(maintenance.recover(&dirs, machine()).unwrap_err().to_string().contains("stop it"));
    assert_eq!(cluster.server(3).write(Command::Add(1)).wait().unwrap(), 8);
    let term = cluster.server(3).leadership().wait().unwrap().term();
    assert!(term.0 > recovery.kept.term.0 + DEFAULT_GAP);

    let second = maintenance.recover(&[cluster.data(2)], machine()).unwrap_err();
    assert!(second.to_string().contains("already been recovered"), "{second}");

    cluster.run(2);
    let error = cluster.server(2).stopped().wait().unwrap_err().to_string();
    assert!(error.contains("a recovery has replaced this cluster"), "{error}");
    let _halted = cluster.try_stop(&[2]);

    // A member that joins later also stops the old ones.
    fs::remove_dir_all(cluster.data(2)).unwrap();
    let seed = cluster.address(3);
    cluster.run_with(2, |config| config.join([seed]));
    until(|| cluster.server(3).admin().transfer_to(2).wait().is_ok());
    assert_eq!(cluster.server(2).write(Command::Add(1)).wait().unwrap(), 9);

    cluster.stop(3);
    cluster.run(1);
    let error = cluster.server(1).stopped().wait().unwrap_err().to_string();
    assert!(error.contains("n2 reports that a recovery"), "{error}");
}

#[test]
fn a_recovery_declines_while_the_running_members_complete_a_majority() {
    let mut cluster = Cluster::ledger(3);
    cluster.server(3).write(Command::Add(1)).wait().unwrap();
    cluster.stop(3);
    cluster.server(1).write(Command::Add(1)).wait().unwrap();
    let dirs = [cluster.data(3)];
    let before = contents(&dirs[0]);

    let serving = cluster.maintenance().recover(&dirs, machine()).unwrap_err().to_string();
    assert!(serving.contains("still serves") && serving.contains(&cluster.address(1)), "{serving}");

    cluster.stop(2);
    cluster.await_health(1, Health::NoLeader);
    let needless = || cluster.maintenance().plan_recovery(&dirs).unwrap_err().to_string();
    until(|| needless().contains("still has a majority"));
    assert_eq!(contents(&dirs[0]), before);

    // A server that has lost its disk does not count.
    cluster.stop(1);
    fs::remove_dir_all(cluster.data(1)).unwrap();
    cluster.run(1);
    assert!(cluster.maintenance().recover(&dirs, machine()).unwrap().is_done);
}

#[test]
fn a_backup_replaces_only_an_older_one_of_the_same_cluster() {
    let mut cluster = Cluster::ledger(3);
    let file = cluster.path("backup");
    cluster.server(3).write(Command::Add(1)).wait().unwrap();
    cluster.stop(3);
    Maintenance::new().backup(cluster.data(3), &file, machine()).unwrap();
    cluster.server(1).admin().backup(&file).wait().unwrap();
    let good = fs::read(&file).unwrap();

    let stale = Maintenance::new().backup(cluster.data(3), &file, machine()).unwrap_err();
    assert!(stale.to_string().contains("it is newer"), "{stale}");

    let mut other = Cluster::ledger(1);
    let online = other.server(1).admin().backup(&file).wait().unwrap_err();
    other.stop(1);
    let offline = Maintenance::new().backup(other.data(1), &file, machine()).unwrap_err();
    for error in [online, offline] {
        assert!(error.to_string().contains("another cluster"), "{error}");
    }
    assert_eq!(fs::read(&file).unwrap(), good);

    fs::write(&file, "notes").unwrap();
    let foreign = cluster.server(1).admin().backup(&file).wait().unwrap_err();
    assert!(foreign.to_string().contains("not a backup"), "{foreign}");
    fs::write(&file, "").unwrap();
    cluster.server(1).admin().backup(&file).wait().unwrap();
}

#[test]
fn each_restore_of_one_backup_continues_above_the_earlier_ones() {
    let old = stopped_cluster();
    let file = old.path("backup");
    Maintenance::new().backup(old.data(3), &file, machine()).unwrap();

    let restore = || {
        let mut cluster = Cluster::<Ledger>::stopped(3, raft_runtime::start);
        for id in 1..=3 {
            Maintenance::new().restore(&file, cluster.data(id)).unwrap();
            cluster.run(id);
        }
        assert_eq!(cluster.server(1).write(Command::Add(1)).wait().unwrap(), 8);
        (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));

        let term =
            cluster.server(1).admin().status().wait().unwrap().remove(0).status.unwrap().term;
        (term.0, cluster.server(1).admin().backup_to(Vec::new()).wait().unwrap().1.index.0)
    };
    let first = restore();
    let second = restore();
    assert!(second.0 > first.0 + 1_000 && second.1 > first.1 + 1_000, "{first:?}, {second:?}");
    assert!(second.1 < 1 << 53, "a JSON number must hold the index");
}

#[test]
fn the_backup_of_a_directory_has_its_log_and_needs_equal_gaps() {
    let old = stopped_cluster();
    let dir = old.data(3);
    let file = old.path("backup");
    let before = contents(&dir);
    let backup = Maintenance::new().backup(&dir, &file, machine()).unwrap();
    assert!(Maintenance::new().backup(&dir, dir.join("FORMAT"), machine()).is_err());
    assert_eq!(contents(&dir), before);
    assert_eq!(Maintenance::new().verify(&file).unwrap(), backup);

    let mut cluster = Cluster::<Ledger>::stopped(2, raft_runtime::start);
    let restore = |dir, gap| Maintenance::new().gap(gap).restore(&file, dir);
    assert!(restore(cluster.data(1), u64::MAX).is_err() && !cluster.data(1).exists());
    restore(cluster.data(1), 500).unwrap();
    restore(cluster.data(2), 501).unwrap();
    let options = StorageOptions::default();
    let unstarted = Storage::open(Arc::new(OsFs::new(cluster.data(1)).unwrap()), None, options);
    assert!(matches!(unstarted, Err(StoreError::NotBootstrapped { .. })));

    (1..=2).for_each(|id| cluster.run(id));
    assert!(cluster.server(1).write(Command::Add(1)).timeout(SHORT_TIMEOUT).wait().is_err());
    assert_eq!(cluster.server(1).health().wait().unwrap(), Health::NotMember);

    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    restore(cluster.data(2), 500).unwrap();
    cluster.run(2);
    assert_eq!(cluster.server(2).read(Query::Total).wait().unwrap(), 7);
    let (_, next) = cluster.server(2).admin().backup_to(Vec::new()).wait().unwrap();
    assert!(next.index.0 > backup.index.0 + 500);

    let mut bytes = fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&file, bytes).unwrap();
    assert!(Maintenance::new().verify(&file).unwrap_err().to_string().contains("corrupt"));
}

#[test]
fn a_corrupt_restored_copy_needs_a_majority_of_intact_ones() {
    let old = stopped_cluster();
    let file = old.path("backup");
    Maintenance::new().backup(old.data(3), &file, machine()).unwrap();
    let restore = |cluster: &Cluster<Ledger>, id| {
        let _may_be_missing = fs::remove_dir_all(cluster.data(id));
        Maintenance::new().restore(&file, cluster.data(id)).unwrap();
    };

    // First only n2 is restored, and then only n1 has an intact copy.
    for (intact, corrupt) in [(None, vec![2]), (Some(1), vec![2, 3])] {
        let mut cluster = Cluster::<Ledger>::stopped(3, raft_runtime::start);
        if let Some(id) = intact {
            restore(&cluster, id);
        }
        for id in corrupt {
            restore(&cluster, id);
            corrupt_first_file(&cluster.data(id));
        }

        (1..=3).for_each(|id| cluster.run(id));
        assert!(cluster.server(1).read(Query::Total).timeout(SHORT_TIMEOUT).wait().is_err());
        assert_eq!(cluster.server(1).health().wait().unwrap(), Health::NotMember);

        for id in [1, 3].into_iter().filter(|id| intact != Some(*id)) {
            cluster.stop(id);
            restore(&cluster, id);
            cluster.run(id);
        }
        assert_eq!(cluster.server(2).read(Query::Total).wait().unwrap(), 7);
    }
}

#[test]
fn the_backup_of_a_directory_leaves_out_a_skipped_command() {
    let mut cluster = Cluster::ledger(1);
    let server = cluster.server(1);
    let file = cluster.path("backup");
    server.write(Command::Add(5)).wait().unwrap();
    assert!(server.write(Command::Panic).timeout(SHORT_TIMEOUT).wait().is_err());

    let failed = |admin: &Admin| admin.status().wait().ok()?.pop()?.status.ok()?.failed_entry;
    until(|| failed(&server.admin()).is_some());
    let entry = failed(&server.admin()).unwrap();

    drop(server);
    cluster.stop(1);
    let poisoned = Maintenance::new().backup(cluster.data(1), &file, machine()).unwrap_err();
    assert!(
        poisoned.to_string().contains(&format!("entry {} panicked", entry.index)),
        "{poisoned}"
    );

    cluster.run(1);
    let admin = cluster.server(1).admin();
    until(|| failed(&admin).is_some());
    let _the_server_may_stop_first = admin.skip(entry.index, entry.digest).wait();
    assert!(cluster.server(1).stopped().wait().is_err());
    let _halted = cluster.try_stop(&[1]);
    Maintenance::new().backup(cluster.data(1), &file, machine()).unwrap();
}

#[test]
fn a_server_without_space_takes_a_snapshot_to_drop_its_log() {
    let mut cluster = Cluster::ledger(1);
    cluster.server(1).write(Command::Add(1)).wait().unwrap();
    cluster.stop(1);

    let dir = cluster.data(1);
    let has_snapshot = || {
        let mut names = dir.read_dir().unwrap().map(|file| file.unwrap().file_name());
        names.any(|name| name.to_string_lossy().starts_with("snapshot-"))
    };
    assert!(!has_snapshot());

    cluster.run_with(1, |config: Config| {
        config.storage_options(|options| options.reserve_bytes = u64::MAX)
    });
    until(has_snapshot);
}
