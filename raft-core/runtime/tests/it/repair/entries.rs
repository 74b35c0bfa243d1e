//! Corrupt payloads of single entries, and committed entries that a later leader lacks.

use std::{
    fs,
    io::{Seek, SeekFrom, Write},
    time::Duration,
};

use raft_core::{ConfigAction, ConfigChange, NodeId, Role};
use raft_runtime::{Error, Health, ReadLevel, Recorder};

use super::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind},
    list::{List, Subject},
};
use crate::harness::{Task, sleep, together, wait_until};

fn without_snapshots(writes: u32) -> Cluster<List> {
    let mut cluster = Cluster::new(Kind::Files);
    cluster.snapshot_entries = 10_000;
    cluster.start(&[1, 2, 3]);
    cluster.write(writes);
    cluster.wait_until_healed();
    cluster
}

/// Returns whether `bytes` are the padding of a write, and the byte before it.
fn is_padding(bytes: &[u8]) -> bool {
    bytes[0] != b'x' && bytes[1..].iter().all(|byte| *byte == b'x')
}

/// Counts the intact commands in the log.
fn stored_writes(cluster: &Cluster<List>, id: u64) -> usize {
    let files = cluster.contents(id).into_values();
    files.map(|bytes| bytes.windows(301).filter(|bytes| is_padding(bytes)).count()).sum()
}

/// A leader without a quorum may step down before a write reaches it, so the newest may be committed.
fn corrupt_newest_write(cluster: &Cluster<List>, id: u64) {
    corrupt_write(cluster, id, stored_writes(cluster, id));
}

/// Flips a bit in the stored command of a write. Its `number` counts the intact ones from 1.
fn corrupt_write(cluster: &Cluster<List>, id: u64, number: usize) {
    let mut segments: Vec<_> = cluster.contents(id).into_iter().collect();
    segments.retain(|(name, _)| name.starts_with("journal"));
    segments.sort_by_key(|(name, _)| (name.len(), name.clone()));

    let mut commands = segments.iter().flat_map(|(name, bytes)| {
        let starts = bytes.windows(301).enumerate().filter(|(_, bytes)| is_padding(bytes));
        starts.map(move |(at, _)| (name, bytes, at))
    });
    let (name, bytes, at) = commands.nth(number - 1).unwrap();

    let mut file = fs::File::options().write(true).open(cluster.data(id).join(name)).unwrap();
    file.seek(SeekFrom::Start(at as u64 + 100)).unwrap();
    file.write_all(&[bytes[at + 100] ^ 1]).unwrap();
}

fn assert_nothing_was_rebuilt(cluster: &Cluster<List>) {
    assert_eq!([1, 2, 3].map(|id| cluster.was_rebuilt(id)), [false; 3]);
}

#[test]
fn a_majority_repairs_different_entries_without_the_third_server() {
    let mut cluster = without_snapshots(5);
    cluster.stop(&[3]);
    cluster.write(3);
    cluster.wait_until_healed();
    cluster.stop(&[1, 2]);

    corrupt_write(&cluster, 1, 8);
    corrupt_write(&cluster, 1, 2);
    corrupt_write(&cluster, 2, 7);
    cluster.start(&[1, 2]);
    cluster.write(1);
    cluster.wait_until_healed();

    cluster.start(&[3]);
    cluster.wait_until_healed();
    assert_nothing_was_rebuilt(&cluster);
}

#[test]
fn servers_with_a_recorder_repair_their_entries_too() {
    let mut cluster = without_snapshots(3);
    cluster.stop(&[1, 2, 3]);

    let recordings = tempfile::tempdir().unwrap();
    for id in [1, 2, 3] {
        corrupt_write(&cluster, id, id as usize);
        let recorder = Recorder::new(recordings.path().join(id.to_string()), 1 << 20).unwrap();
        cluster.start_with(id, cluster.config(id).observer(recorder)).unwrap();
    }

    cluster.write(1);
    cluster.wait_until_healed();
    assert_nothing_was_rebuilt(&cluster);
}

#[test]
fn servers_with_an_unlimited_cache_repair_their_entries_too() {
    let mut cluster = without_snapshots(3);
    cluster.stop(&[1, 2, 3]);

    for id in [1, 2, 3] {
        corrupt_write(&cluster, id, id as usize);
        let config = cluster.config(id).storage_options(|storage| storage.cache_bytes = u64::MAX);
        cluster.start_with(id, config).unwrap();
    }

    cluster.write(1);
    cluster.wait_until_healed();
    assert_nothing_was_rebuilt(&cluster);
}

#[test]
fn the_scrub_replaces_an_entry_that_rots_under_a_running_server() {
    let mut cluster = without_snapshots(3);
    let before = stored_writes(&cluster, 1);

    corrupt_write(&cluster, 1, 2);
    wait_until("the entry was stored again", || stored_writes(&cluster, 1) == before);
    cluster.stop(&[1, 2, 3]);

    // Without peers, the server can apply only what it has.
    cluster.start(&[1]);
    wait_until("n1 applied its log", || {
        let list =
            cluster.server(1).read(()).level(ReadLevel::Local).timeout(ELECTION_TIMEOUT).wait();
        list.is_ok_and(|list| list == cluster.expected())
    });
}

#[test]
fn a_server_waits_for_the_only_intact_copy_and_names_the_entry() {
    let mut cluster = without_snapshots(4);
    cluster.stop(&[1, 2, 3]);
    corrupt_write(&cluster, 1, 2);
    corrupt_write(&cluster, 2, 2);

    cluster.start(&[1, 2]);
    wait_until("n1 named its damage", || {
        let damage = cluster.status(1).and_then(|status| status.damage);
        damage.is_some_and(|damage| damage.contains("journal-1-") && damage.contains("is corrupt"))
    });
    assert_eq!([cluster.health(1), cluster.health(2)], [Health::Damaged; 2]);

    wait_until("a damaged server led", || {
        [1, 2]
            .iter()
            .any(|id| cluster.status(*id).is_some_and(|status| status.role == Role::Leader))
    });
    let recovery = cluster.maintenance().plan_recovery(&[cluster.data(3)]);
    assert!(matches!(recovery, Err(Error::Config(_))), "{recovery:?}");

    cluster.start(&[3]);
    cluster.wait_until_healed();
    assert_nothing_was_rebuilt(&cluster);
}

#[test]
fn a_leader_that_can_neither_send_nor_drop_an_entry_steps_down() {
    let mut cluster = without_snapshots(2);
    wait_until("n1 led", || cluster.server(1).admin().transfer_to(1).wait().is_ok());
    cluster.write(1);
    cluster.wait_until_healed();

    // A later configuration entry keeps the leader from dropping the command.
    cluster.stop(&[2, 3]);
    let brief = Duration::from_millis(300);
    let write = cluster.server(1).write((99, "x".repeat(300))).timeout(brief);
    let write = Task::spawn(write);
    sleep(Duration::from_millis(30));
    cluster.server(1).admin().remove(3).timeout(brief).wait().unwrap_err();
    write.join().unwrap_err();
    cluster.stop(&[1]);

    corrupt_newest_write(&cluster, 1);
    cluster.start(&[1, 2]);
    wait_until("n1 led", || cluster.status(1).is_some_and(|status| status.role == Role::Leader));
    cluster.start(&[3]);
    cluster.write(1);
    cluster.wait_until_healed();
}

#[test]
fn a_corrupt_entry_that_only_its_leader_has_stored_is_dropped() {
    let mut cluster = without_snapshots(2);
    wait_until("n1 led", || cluster.server(1).admin().transfer_to(1).wait().is_ok());
    cluster.write(1);
    cluster.wait_until_healed();

    cluster.stop(&[2, 3]);
    let write = cluster.server(1).write((99, "x".repeat(300)));
    write.timeout(Duration::from_millis(300)).wait().unwrap_err();
    cluster.stop(&[1]);

    corrupt_newest_write(&cluster, 1);
    cluster.start(&[1, 2, 3]);
    cluster.write(1);
    cluster.wait_until_healed();
    assert_nothing_was_rebuilt(&cluster);
}

#[test]
fn an_only_member_starts_if_a_snapshot_covers_the_corrupt_entry() {
    let mut cluster = Cluster::<List>::new(Kind::Files);
    let config = |cluster: &Cluster<List>| {
        let keep_log = |options: &mut raft_core::Options| options.snapshot_keep_entries = 1_000;
        cluster.config(1).peers([(1, "n1")]).options(keep_log)
    };
    cluster.start_with(1, config(&cluster)).unwrap();
    cluster.write(40);
    cluster.stop(&[1]);

    corrupt_write(&cluster, 1, 3);
    cluster.start_with(1, config(&cluster)).unwrap();
    cluster.write(1);
    cluster.wait_until_healed();
}

#[test]
fn an_only_voter_keeps_its_learners_and_installs_the_snapshot_of_one() {
    let mut cluster = Cluster::<List>::new(Kind::Files);
    cluster.start(&[2, 3]);
    cluster.snapshot_entries = 10_000;
    cluster.start(&[1]);
    cluster.write(1);
    wait_until("n1 led", || cluster.server(1).admin().transfer_to(1).wait().is_ok());
    for node in [2, 3].map(NodeId) {
        let demotion =
            ConfigChange { expect: None, action: ConfigAction::Demote { node }, force: false };
        cluster.server(1).admin().change(demotion).wait().unwrap();
    }
    cluster.write(60);
    cluster.wait_until_healed();

    cluster.stop(&[2, 3, 1]);
    corrupt_write(&cluster, 1, 3);
    cluster.start(&[1]);

    wait_until("n1 led", || cluster.status(1).is_some_and(|status| status.role == Role::Leader));
    let error = cluster.server(1).admin().remove(2).wait().unwrap_err().to_string();
    assert!(error.contains("may have the last copy"), "{error}");

    cluster.snapshot_entries = 16;
    cluster.start(&[2, 3]);
    cluster.write(1);
    cluster.wait_until_healed();
    assert_nothing_was_rebuilt(&cluster);
    assert_eq!(cluster.server(1).admin().members().wait().unwrap().len(), 3);
}

#[test]
fn an_only_member_starts_if_the_corrupt_entry_was_saved_with_entries_after_the_snapshot() {
    let mut cluster = Cluster::<List>::new(Kind::Files);
    let config = |cluster: &Cluster<List>| {
        let apply_singly = |options: &mut raft_core::Options| {
            options.snapshot_keep_entries = 1_000;
            options.apply_inflight_entries_max = 1;
        };
        cluster.config(1).peers([(1, "n1")]).options(apply_singly)
    };
    cluster.start_with(1, config(&cluster)).unwrap();
    cluster.write(1);

    // Concurrent writes share a record, in the middle of which the snapshot becomes due.
    let server = cluster.server(1);
    let writes = (2..=24).map(|number| server.write((number, "x".repeat(300))));
    together(writes).for_each(Result::unwrap);
    let list = cluster.server(1).read(()).wait().unwrap();
    assert_eq!(list.len(), 25);
    cluster.stop(&[1]);

    corrupt_write(&cluster, 1, 8);
    cluster.start_with(1, config(&cluster)).unwrap();
    assert_eq!(cluster.server(1).read(()).wait().unwrap(), list);
}

#[test]
fn a_directory_of_format_3_is_upgraded_once_the_cluster_has_the_rules() {
    let mut cluster = without_snapshots(2);
    cluster.stop(&[1]);
    let path = cluster.data(1).join("FORMAT");
    let current = fs::read_to_string(&path).unwrap();
    let line = current.rsplit_once(' ').unwrap().0.replace("raft-kv 4", "raft-kv 3");
    fs::write(&path, format!("{line} {:08x}\n", crc32fast::hash(line.as_bytes()))).unwrap();

    cluster.start(&[1]);
    cluster.write(1);
    wait_until("n1 had format 4", || fs::read_to_string(&path).unwrap() == current);
    cluster.write(1);
    cluster.stop(&[1]);

    cluster.start(&[1]);
    cluster.wait_until_healed();
    assert_nothing_was_rebuilt(&cluster);
}

#[test]
fn a_server_never_truncates_the_last_copy_of_a_committed_write() {
    let mut cluster = without_snapshots(2);
    wait_until("n1 led", || cluster.server(1).admin().transfer_to(1).wait().is_ok());
    let old_image = cluster.contents(2);
    cluster.stop(&[3]);
    cluster.write(1);
    cluster.stop(&[2, 1]);

    cluster.set_contents(2, &old_image);
    cluster.start(&[2, 3]);
    cluster.server(2).write((99, String::new())).wait().unwrap();

    // The second start does not depend on a leader, whose snapshot could hide the conflict by then.
    for peers in [&[2, 3][..], &[]] {
        let server = List::start(cluster.config(1), &cluster.database(1));
        let error = server.unwrap().stopped().wait().unwrap_err().to_string();
        assert!(error.contains("which this server knows to be committed"), "{error}");
        cluster.stop(peers);
    }
}
