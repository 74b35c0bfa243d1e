//! Damage in a cluster of two servers, where only a learner can be repaired.

use raft_core::{ConfigAction, ConfigChange};
use raft_runtime::{Error, Result};

use super::{
    cluster::{Cluster, Contents, KINDS, Kind},
    list::List,
    steps::{REPAIRED, configuration},
};
use crate::harness::wait_until;

/// Returns a running cluster of the voters 1 and 3.
fn pair(kind: Kind, snapshot_entries: u64) -> Cluster<List> {
    let mut cluster = Cluster::new(kind);
    cluster.snapshot_entries = snapshot_entries;
    start(&mut cluster, 1).unwrap();
    start(&mut cluster, 3).unwrap();
    write_to_both(&mut cluster);
    cluster
}

fn start(cluster: &mut Cluster<List>, id: u64) -> Result<()> {
    cluster.start_with(id, cluster.config(id).peers([(1, "n1"), (3, "n3")]))
}

fn write_to_both(cluster: &mut Cluster<List>) {
    cluster.write(40);
    cluster.wait_until_healed();
}

fn demote(cluster: &mut Cluster<List>) {
    let action = ConfigAction::Demote { node: REPAIRED };
    let change = ConfigChange { expect: None, action, force: false };
    let admin = cluster.server(1).admin();

    wait_until("node 3 was demoted", || {
        admin.transfer_to(1).wait().is_ok() && admin.change(change.clone()).wait().is_ok()
    });
    write_to_both(cluster);
}

/// Stops node 3, and returns its files as a kill would have left them. Unlike a shutdown, a kill adds no
/// host record to the end of the log.
fn kill(cluster: &mut Cluster<List>) -> Contents {
    let files = cluster.contents(3);
    cluster.stop(&[3]);
    files
}

/// Demotes node 3, kills it, and returns its files with the `MEMBERS` that it had as a voter.
fn learner_with_outdated_copy(cluster: &mut Cluster<List>) -> Contents {
    let as_voter = cluster.contents(3);
    demote(cluster);

    let mut files = kill(cluster);
    files.insert("MEMBERS".into(), as_voter["MEMBERS"].clone());
    files
}

/// Inverts the first byte of each file whose name is `chosen`.
fn corrupt(files: &mut Contents, chosen: impl Fn(&str) -> bool) {
    assert!(files.keys().any(|name| chosen(name)), "no such file among {:?}", files.keys());
    for (_, bytes) in files.iter_mut().filter(|(name, _)| chosen(name)) {
        bytes[0] = !bytes[0];
    }
}

/// Inverts a byte of the host record in the log of which `MEMBERS` is a copy.
fn corrupt_host_record(files: &mut Contents) {
    let copy = files["MEMBERS"].clone();
    let (record, _checksum) = copy.split_last_chunk::<4>().unwrap();

    for (_, bytes) in files.iter_mut().filter(|(name, _)| name.starts_with("journal")) {
        if let Some(at) = bytes.windows(record.len()).rposition(|window| window == record) {
            bytes[at] = !bytes[at];
        }
    }
}

fn assert_stops(cluster: &mut Cluster<List>, files: &Contents, damaged_file: &str) {
    cluster.set_contents(3, files);
    let error = start(cluster, 3).unwrap_err();

    assert!(matches!(&error, Error::Store(error) if error.is_corruption()), "{error}");
    assert!(error.to_string().contains(damaged_file), "{error}");
}

fn assert_heals_as_learner(cluster: &mut Cluster<List>, files: &Contents) {
    cluster.set_contents(3, files);
    start(cluster, 3).unwrap();
    cluster.wait_until_healed();

    assert!(cluster.was_rebuilt(3));
    assert!(!configuration(cluster).is_voter(REPAIRED));
}

#[test]
fn a_learner_whose_copy_shows_a_vote_is_repaired_if_its_log_ends_intact() {
    let mut cluster = pair(Kind::Files, 1_000);
    let mut files = learner_with_outdated_copy(&mut cluster);
    corrupt(&mut files, |name| name == "journal-1-1");
    assert_heals_as_learner(&mut cluster, &files);
}

#[test]
fn a_learner_whose_copy_shows_a_vote_is_repaired_if_only_its_snapshots_are_corrupt() {
    for kind in KINDS {
        let mut cluster = pair(kind, 16);
        let mut files = learner_with_outdated_copy(&mut cluster);
        corrupt(&mut files, |name| name.starts_with("snapshot"));
        assert_heals_as_learner(&mut cluster, &files);
    }
}

#[test]
fn a_voter_stops_although_an_earlier_record_in_its_log_shows_it_as_a_learner() {
    let mut cluster = pair(Kind::Files, 1_000);
    demote(&mut cluster);
    let as_learner = cluster.contents(3);
    cluster.server(1).admin().promote(REPAIRED).wait().unwrap();
    write_to_both(&mut cluster);
    let as_voter = kill(&mut cluster);

    let mut files = as_voter.clone();
    files.insert("MANIFEST".into(), as_learner["MANIFEST"].clone());
    assert_stops(&mut cluster, &files, "MANIFEST");

    let mut files = as_voter;
    corrupt_host_record(&mut files);
    assert_stops(&mut cluster, &files, "journal");
}
