//! Named groups in the clusters of earlier releases, which these tests imitate by rewriting directories.

use std::fs;

use bytes::Bytes;
use raft_core::{Entries, Entry, EntryKind};
use raft_runtime::{
    Error, GroupConfig, Health, NodeId,
    store::{Store, Update},
};

use super::hosts::{Hosts, local_total, stored_entries};
use crate::{
    harness::{Network, SHORT_TIMEOUT, sleep, until},
    machines::ledger::{Query, add},
};

const ALL: [u64; 3] = [1, 2, 3];

fn only_on_3(name: &str) -> GroupConfig {
    GroupConfig::new(name).members([3])
}

fn three_hosts() -> Hosts {
    // A port that stayed bound would deliver greetings from before the directories were rewritten.
    let hosts = Hosts::start_in(Network::Virtual, 3, |config| config);
    hosts.await_ready();
    hosts
}

/// Stops all hosts, and empties their records. The cluster then knows as little about its origin as one
/// that 0.2.0 has created.
fn stop_as_older_release(hosts: &mut Hosts) {
    sleep(SHORT_TIMEOUT);
    hosts.try_stop(&ALL).unwrap();

    for id in ALL {
        let mut store = hosts.open_store(id);
        let mut update = Update::new(store.groups().unwrap().into_iter().max().unwrap());
        update.state = Some(Bytes::from_static(&[0]));
        store.save(&[update]).unwrap();
        store.close().unwrap();
        fs::remove_file(hosts.data(id).join("MEMBERS")).unwrap();
    }
}

/// Stops all hosts, and leaves a cluster as 0.1.2 has created it.
fn stop_without_catalogue(hosts: &mut Hosts) {
    stop_as_older_release(hosts);
    for id in ALL {
        remove_catalogue(hosts.open_store(id).as_mut());
    }
}

/// Replaces each command of the group of all hosts with its address book.
fn remove_catalogue(store: &mut dyn Store) {
    let group = store.groups().unwrap().into_iter().min().unwrap();
    let log = stored_entries(store, group);
    let is_book = |entry: &&Entry| entry.payload.ends_with(b"n3");
    let book = log.iter().map(|(_, entry)| entry).find(is_book).unwrap().payload.clone();

    let mut update = Update::new(group);
    update.truncate_from = Some(log[0].0.index);
    let rewritten = log.into_iter().map(|(position, mut entry)| {
        if entry.kind == EntryKind::COMMAND {
            entry.payload = book.clone();
        }
        (position, entry)
    });
    update.entries = Entries::collect(rewritten).unwrap();
    store.save(&[update]).unwrap();
    store.close().unwrap();
}

fn run_all(hosts: &mut Hosts) {
    for id in ALL {
        hosts.run(id);
    }
}

/// Starts the stopped host 3 with neither its log nor the copy of its record, and waits for its repair.
fn repair_without_record(hosts: &mut Hosts) {
    for name in ["MANIFEST", "MEMBERS"] {
        fs::write(hosts.data(3).join(name), "corrupt").unwrap();
    }
    hosts.run(3);
    until(|| hosts.was_rebuilt(3) && hosts.has_health(3, Health::Ready));
}

#[track_caller]
fn assert_declines(hosts: &Hosts, name: &str) {
    let ledger = hosts.ledger(3, only_on_3(name));
    let result = ledger.stopped().timeout(30 * SHORT_TIMEOUT).wait();
    let is_declined =
        matches!(&result, Err(Error::Declined(reason)) if reason.contains("`damaged.` files"));
    assert!(is_declined, "{result:?}");
}

#[test]
fn a_host_that_was_repaired_before_it_registered_does_not_create_its_group_again() {
    let mut hosts = three_hosts();
    add(&hosts.ledger(3, only_on_3("lost")), 5);
    stop_without_catalogue(&mut hosts);

    hosts.run(1);
    hosts.run(2);
    repair_without_record(&mut hosts);
    assert_declines(&hosts, "lost");

    hosts.stop(3);
    hosts.run(3);
    assert_declines(&hosts, "lost");

    hosts.stop(3);
    for file in hosts.data(3).read_dir().unwrap().map(Result::unwrap) {
        if file.file_name().to_string_lossy().starts_with("damaged.") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    hosts.run(3);
    assert_eq!(add(&hosts.ledger(3, only_on_3("lost")), 1), 1);
}

#[test]
fn a_host_that_returns_to_a_complete_catalogue_learns_its_age_from_the_others() {
    let mut hosts = three_hosts();
    add(&hosts.ledger(3, only_on_3("lost")), 5);
    stop_without_catalogue(&mut hosts);

    hosts.run(1);
    hosts.run(2);
    repair_without_record(&mut hosts);
    until(|| hosts.host(1).all_groups().wait().is_ok());

    hosts.stop(3);
    repair_without_record(&mut hosts);
    assert_declines(&hosts, "lost");
}

#[test]
fn a_host_that_has_registered_creates_groups_after_it_has_lost_its_record() {
    let mut hosts = three_hosts();
    stop_without_catalogue(&mut hosts);
    run_all(&mut hosts);
    until(|| hosts.host(1).all_groups().wait().is_ok());
    sleep(SHORT_TIMEOUT);

    hosts.stop(3);
    repair_without_record(&mut hosts);
    assert_eq!(add(&hosts.ledger(3, only_on_3("new")), 1), 1);
}

#[test]
fn a_host_that_was_repaired_before_the_upgrade_from_0_2_0_creates_groups() {
    let mut hosts = three_hosts();
    hosts.stop(3);
    repair_without_record(&mut hosts);
    stop_as_older_release(&mut hosts);

    run_all(&mut hosts);
    assert_eq!(add(&hosts.ledger(3, only_on_3("new")), 1), 1);
}

#[test]
fn a_host_of_a_cluster_from_0_2_0_creates_groups_after_it_has_lost_its_record() {
    let mut hosts = three_hosts();
    stop_as_older_release(&mut hosts);
    run_all(&mut hosts);
    hosts.await_ready();

    hosts.stop(3);
    repair_without_record(&mut hosts);
    assert_eq!(add(&hosts.ledger(3, only_on_3("new")), 1), 1);
}

#[test]
fn empty_replicas_elect_the_only_member_that_has_bootstrapped_before_the_catalogue() {
    let mut hosts = three_hosts();
    let group = || GroupConfig::new("half").members(ALL);
    let offered = [2, 3].map(|id| hosts.ledger(id, group()));
    until(|| hosts.host(1).all_groups().wait().unwrap().iter().any(|info| info.hosts.len() == 2));
    for ledger in offered {
        ledger.shutdown().wait().unwrap();
    }
    let first = hosts.ledger(1, group());
    assert!(first.read(Query::Total).timeout(3 * SHORT_TIMEOUT).wait().is_err());
    stop_without_catalogue(&mut hosts);

    run_all(&mut hosts);
    until(|| hosts.host(1).all_groups().wait().is_ok());
    assert_eq!(hosts.info("half").hosts, [NodeId(1)], "only a replica with data is registered");

    let ledgers = hosts.ledgers(group());
    assert_eq!(add(&ledgers[0], 1), 1);
    until(|| ledgers.iter().all(|ledger| local_total(ledger) == Some(1)));
}
