//! The effect of an offline backup on the database, including an interrupted backup.

use std::fs;

use raft_runtime::{
    Backup, DatabaseError, Error, Maintenance, OnDisk, Result, Runtime,
    machines::{Kv, KvAnswer, KvCommand, KvQuery},
};

use super::cluster::{Cluster, INTERVAL, Server};

const UNDO_FILE: &str = "snapshot-18446744073709551615";

/// Starts a server that commits no checkpoint by itself.
fn start(cluster: &Cluster) -> Server {
    let config = cluster.config(1).options(|options| options.snapshot_entries = 1_000);
    raft_runtime::start_on_disk(config, cluster.disk(1).open()).unwrap()
}

/// Returns a stopped server with the total `count`, whose last write is only in the log.
fn stopped(count: u64) -> Cluster {
    let cluster = Cluster::new(1);
    cluster.start_with(count - 1).shutdown().wait().unwrap();

    let server = start(&cluster);
    server.write(1).wait().unwrap();
    server.shutdown().wait().unwrap();
    cluster
}

fn back_up(cluster: &Cluster) -> Result<Backup> {
    let machine = OnDisk::new(cluster.disk(1).open());
    Maintenance::new().backup(cluster.data(1), cluster.path("backup"), machine)
}

/// Backs up the server with a database whose operation number `call` fails.
fn back_up_failing(cluster: &Cluster, call: usize) -> Result<Backup> {
    cluster.disk(1).lock().calls.clear();
    cluster.disk(1).lock().failing_call = Some(call);
    let backup = back_up(cluster);
    cluster.disk(1).lock().failing_call = None;
    backup
}

fn total(cluster: &Cluster) -> u64 {
    let server = start(cluster);
    let total = server.read(()).wait().unwrap();
    server.shutdown().wait().unwrap();
    total
}

fn restored_total(cluster: &Cluster) -> u64 {
    let restored = Cluster::new(1);
    Maintenance::new().restore(cluster.path("backup"), restored.data(1)).unwrap();
    total(&restored)
}

fn restored_keys(cluster: &Cluster) -> KvAnswer {
    let restored = Cluster::new(1);
    Maintenance::new().restore(cluster.path("backup"), restored.data(1)).unwrap();
    let server = raft_runtime::start_with_format(restored.config(1), Kv::default()).unwrap();
    server.read(KvQuery::Count).wait().unwrap()
}

/// A failed operation blocks all later ones, so it leaves the database as a crash would.
fn check_failure(count: u64, call: usize, panics: bool) {
    let cluster = stopped(count);
    cluster.disk(1).lock().panics = panics;
    back_up_failing(&cluster, call).unwrap_err();
    assert!(!cluster.path("backup").exists(), "call {call}");

    assert_eq!(total(&cluster), count, "call {call}");
    assert!(!cluster.data(1).join(UNDO_FILE).exists(), "call {call}");
}

#[test]
fn a_server_starts_with_its_state_after_a_backup_has_failed() {
    check_failures(5);
}

#[test]
#[ignore = "fails every operation of the database; .ci/nightly/runtime runs it"]
fn a_server_starts_with_its_state_wherever_a_backup_has_failed() {
    check_failures(1);
}

/// Makes every `step`-th operation of a backup fail, counted from the last one.
fn check_failures(step: usize) {
    for (count, panics) in [(2, false), (2 * INTERVAL, false), (2 * INTERVAL, true)] {
        let cluster = stopped(count);
        back_up_failing(&cluster, usize::MAX).unwrap();
        let calls = cluster.disk(1).lock().calls.len();
        assert_eq!(restored_total(&cluster), count);

        // In real time, the cases mostly wait for their servers.
        std::thread::scope(|scope| {
            for call in (0..calls).rev().step_by(step) {
                scope.spawn(move || check_failure(count, call, panics));
            }
        });
    }
}

/// Returns a stopped server whose database still has the commit of a backup.
fn interrupted(count: u64) -> Cluster {
    let cluster = stopped(count);
    cluster.disk(1).fail("import");
    back_up(&cluster).unwrap_err();
    cluster.disk(1).stop_failing();
    cluster
}

#[test]
fn a_backup_completes_after_an_interrupted_one() {
    let cluster = interrupted(2 * INTERVAL);
    back_up(&cluster).unwrap();
    assert_eq!(restored_total(&cluster), 2 * INTERVAL);
    assert_eq!(total(&cluster), 2 * INTERVAL);
}

#[test]
fn the_commit_of_a_backup_is_never_used_without_its_undo_file() {
    let cluster = interrupted(2 * INTERVAL);
    let file = cluster.data(1).join(UNDO_FILE);
    let intact = fs::read(&file).unwrap();

    for bytes in [&intact[1..], &[]] {
        fs::write(&file, bytes).unwrap();
        let started = cluster.start(1).map(drop);
        assert!(matches!(started, Err(Error::Database(DatabaseError::NotReverted))), "{started:?}");
    }

    fs::write(&file, intact).unwrap();
    assert_eq!(total(&cluster), 2 * INTERVAL);
}

#[test]
fn a_database_that_has_the_whole_log_is_only_exported() {
    let cluster = Cluster::new(1);
    cluster.start_with(3).shutdown().wait().unwrap();
    let server = start(&cluster);
    server.admin().backup_to(Vec::new()).wait().unwrap();
    server.shutdown().wait().unwrap();

    cluster.disk(1).lock().calls.clear();
    back_up(&cluster).unwrap();
    assert_eq!(["commit", "export", "import"].map(|call| cluster.disk(1).count(call)), [0, 1, 0]);
    assert_eq!(restored_total(&cluster), 3);
}

#[test]
fn each_named_group_of_a_stopped_host_is_backed_up() {
    let cluster = Cluster::new(1);
    let host = Runtime::start(cluster.config(1)).unwrap();
    let on_disk = host.group_on_disk("on disk", cluster.disk(1).open()).unwrap();
    let in_memory = host.group_with_format("in memory", Kv::default()).unwrap();
    let count = 2 * INTERVAL + 1;
    for key in 0..count {
        on_disk.write(1).wait().unwrap();
        in_memory.write(KvCommand::put(key.to_string(), "value")).wait().unwrap();
    }
    host.shutdown().wait().unwrap();

    let dir = cluster.data(1);
    let file = cluster.path("backup");
    let of = |name| Maintenance::new().group(name);
    of("on disk").backup(&dir, &file, OnDisk::new(cluster.disk(1).open())).unwrap();
    assert_eq!(restored_total(&cluster), count);

    let other = of("in memory").backup(&dir, &file, Kv::default()).unwrap_err();
    assert!(other.to_string().contains("another cluster or group"), "{other}");
    fs::remove_file(&file).unwrap();
    of("in memory").backup(&dir, &file, Kv::default()).unwrap();
    assert_eq!(restored_keys(&cluster), KvAnswer::Count(count));

    let backup_error = |maintenance: Maintenance| {
        maintenance.backup(&dir, &file, Kv::default()).unwrap_err().to_string()
    };
    assert!(backup_error(Maintenance::new()).contains("--group"));
    assert!(backup_error(of("other")).contains("no replica of the group \"other\""));
    assert!(backup_error(of("on disk")).contains("belongs to a state machine on disk"));
    assert!(backup_error(of("in memory").cluster("other")).contains("--cluster"));
    assert!(of("in memory").recover(&[&dir], Kv::default()).is_err());

    let host = Runtime::start(cluster.config(1)).unwrap();
    let on_disk = host.group_on_disk("on disk", cluster.disk(1).open()).unwrap();
    assert_eq!(on_disk.read(()).wait().unwrap(), count);
}

#[cfg(feature = "redb")]
#[test]
fn the_key_value_store_is_backed_up_and_continues() {
    use raft_runtime::DiskKv;

    for count in [2, 2 * INTERVAL + 3] {
        let cluster = Cluster::new(1);
        let open = || DiskKv::open(cluster.path("database"), 1 << 20).unwrap();
        let server = raft_runtime::start_on_disk(cluster.config(1), open()).unwrap();
        for key in 0..count {
            server.write(KvCommand::put(key.to_string(), "value")).wait().unwrap();
        }
        server.shutdown().wait().unwrap();

        let file = cluster.path("backup");
        Maintenance::new().backup(cluster.data(1), &file, OnDisk::new(open())).unwrap();
        let server = raft_runtime::start_on_disk(cluster.config(1), open()).unwrap();
        assert_eq!(server.read(KvQuery::Count).wait().unwrap(), KvAnswer::Count(count));

        assert_eq!(restored_keys(&cluster), KvAnswer::Count(count));
    }
}
