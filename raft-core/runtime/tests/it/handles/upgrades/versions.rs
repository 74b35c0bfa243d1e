//! The version at which a group starts, and rolling upgrades to a newer one.

use raft_runtime::{Handle, Health, Maintenance, ReadLevel, Runtime};

use super::{
    Appended, Backdated, Command, Dated, First, ForgetsNeeds, MovedAndReordered, Moving, Reordered,
    Usual, new_site, take_snapshot,
};
use crate::{
    harness::{SHORT_TIMEOUT, until},
    machines::ledger::{self, Account, Ledger, Query, add},
};

/// Returns the application version of the group.
fn version(server: &Handle<Account<2>>) -> u64 {
    server.write(ledger::Command::Version).wait().unwrap()
}

fn snapshot_count(server: &Handle<Moving>) -> u64 {
    let metrics = server.metrics().wait().unwrap();
    let count = metrics.lines().find_map(|line| line.strip_prefix("raft_snapshots_total "));
    count.unwrap().parse().unwrap()
}

#[test]
fn a_new_cluster_starts_at_the_newest_version_that_all_its_initial_members_have() {
    for (is_mixed, expected) in [(false, 2), (true, 1)] {
        let site = new_site(3);
        let new = [1, 2].map(|id| site.start::<Account<2>>(id).unwrap());
        let _old = is_mixed.then(|| site.start::<Ledger>(3).unwrap());
        let _third = (!is_mixed).then(|| site.start::<Account<2>>(3).unwrap());

        until(|| new[0].admin().transfer_to(1).wait().is_ok());
        assert_eq!(version(&new[0]), expected);
    }
}

#[test]
fn a_restored_cluster_keeps_the_version_of_its_backup_by_default() {
    let source = new_site(1);
    let backup = source.path("backup");
    source.start::<Ledger>(1).unwrap().admin().backup(&backup).wait().unwrap();

    for (is_raised, expected) in [(false, 1), (true, 2)] {
        let site = new_site(1);
        Maintenance::new().restore(&backup, site.data(1)).unwrap();
        let config = site.config(1);
        let config = if is_raised { config.start_at_newest_version() } else { config };

        let server = raft_runtime::start(config, Account::<2>::default()).unwrap();
        assert_eq!(version(&server), expected);
    }
}

#[test]
fn a_named_group_of_mixed_versions_starts_at_the_older_one() {
    let site = new_site(2);
    let hosts = [1, 2].map(|id| Runtime::start(site.config(id)).unwrap());
    let new = hosts[0].group("a", Account::<2>::default()).unwrap();
    let _old = hosts[1].group("a", Ledger::default()).unwrap();

    until(|| new.admin().transfer_to(1).wait().is_ok());
    assert_eq!(version(&new), 1);
}

#[test]
fn only_a_new_named_group_starts_at_the_newest_version() {
    let site = new_site(1);
    let host = Runtime::start(site.config(1)).unwrap();
    add(&host.group("old", Ledger::default()).unwrap(), 1);
    host.shutdown().wait().unwrap();

    let host = Runtime::start(site.config(1)).unwrap();
    let version_of = |name| version(&host.group(name, Account::<2>::default()).unwrap());
    assert_eq!([version_of("old"), version_of("new")], [1, 2]);
}

#[test]
fn a_named_group_starts_at_the_newest_version_although_it_is_closed_before_its_first_election() {
    let site = new_site(2);
    let hosts = [1, 2].map(|id| Runtime::start(site.config(id)).unwrap());
    hosts[0].all_groups().wait().unwrap();

    for host in [&hosts[0], &hosts[1], &hosts[0]] {
        let alone = host.group("a", Account::<2>::default()).unwrap();
        assert!(alone.read(Query::Total).timeout(3 * SHORT_TIMEOUT).wait().is_err());
        alone.shutdown().wait().unwrap();
    }

    let replicas = hosts.each_ref().map(|host| host.group("a", Account::<2>::default()).unwrap());
    assert_eq!(version(&replicas[0]), 2);
}

#[test]
fn old_code_waits_at_a_command_whose_needs_was_forgotten() {
    let site = new_site(3);
    let old = [2, 3].map(|id| site.start::<First>(id).unwrap());
    let new = site.start::<ForgetsNeeds>(1).unwrap();
    until(|| new.admin().transfer_to(1).wait().is_ok());
    new.write(Appended::Refund { cents: 500 }).wait().unwrap();
    new.write(Appended::Deposit(1)).wait().unwrap();

    for (server, id) in old.iter().zip([2, 3]) {
        until(|| server.health().wait().unwrap() == Health::Failed);
        server.shutdown().wait().unwrap();

        let upgraded = site.start::<ForgetsNeeds>(id).unwrap();
        let local = || upgraded.read(()).level(ReadLevel::Local).wait();
        until(|| local().is_ok_and(|balance| balance == 501));
        upgraded.shutdown().wait().unwrap();
    }
}

#[test]
fn the_calendar_of_a_later_release_begins_at_the_entry_that_raises_the_version() {
    let site = new_site(3);
    let old = [2, 3].map(|id| site.start::<Usual>(id).unwrap());
    let new = site.start::<Dated>(1).unwrap();
    until(|| new.admin().transfer_to(1).wait().is_ok());
    assert_eq!(new.write(Command::Deposit(1)).wait().unwrap(), 1);

    let _upgraded = [2, 3].map(|id| {
        let server = &old[id as usize - 2];
        until(|| server.read(()).level(ReadLevel::Local).wait().is_ok_and(|balance| balance == 1));
        server.shutdown().wait().unwrap();
        site.start::<Dated>(id).unwrap()
    });
    assert_eq!(new.write(Command::Deposit(1)).wait().unwrap(), 2);

    until(|| new.admin().raise_version().wait().is_ok());
    assert_eq!(new.write(Command::Deposit(1)).wait().unwrap(), 1_027);
}

#[test]
fn old_code_waits_at_a_calendar_that_has_begun_too_early() {
    let site = new_site(3);
    let old = [2, 3].map(|id| site.start::<Usual>(id).unwrap());
    let new = site.start::<Backdated>(1).unwrap();
    until(|| new.admin().transfer_to(1).wait().is_ok());
    assert_eq!(new.write(Command::Deposit(1)).wait().unwrap(), 1_025);

    until(|| old[0].health().wait().unwrap() == Health::Failed);
    old[0].shutdown().wait().unwrap();
    let upgraded = site.start::<Backdated>(2).unwrap();
    let local = || upgraded.read(()).level(ReadLevel::Local).wait();
    until(|| local().is_ok_and(|balance| balance == 1_025));
}

#[test]
fn a_cluster_moves_from_postcard_to_cbor_in_a_rolling_upgrade() {
    let site = new_site(3);
    let old = [1, 2, 3].map(|id| site.start::<First>(id).unwrap());
    let old_client = raft_runtime::connect_with::<First>(site.client_config(1)).unwrap();
    let new_client = raft_runtime::connect_with::<Moving>(site.client_config(1)).unwrap();
    let mut balance = 0;
    let mut deposit = || {
        assert_eq!(old_client.write(Command::Deposit(1)).wait().unwrap(), balance + 1);
        assert_eq!(new_client.write(Command::Deposit(10)).wait().unwrap(), balance + 11);
        balance += 11;
        balance
    };

    let new = [1, 2, 3].map(|id| {
        deposit();
        old[id as usize - 1].shutdown().wait().unwrap();
        let server = site.start::<Moving>(id).unwrap();
        until(|| server.admin().transfer_to(id).wait().is_ok());
        take_snapshot(&server);
        server
    });
    deposit();
    // An election may have moved a backup, and with it a snapshot, to another server.
    let snapshots_before = new.each_ref().map(snapshot_count);
    until(|| new[0].admin().raise_version().wait().is_ok());
    deposit();

    // Each server replaces its postcard with a snapshot, after which the types may change.
    for (server, before) in new.iter().zip(snapshots_before) {
        until(|| snapshot_count(server) > before);
    }
    let expected = deposit();
    new.iter().for_each(|server| server.shutdown().wait().unwrap());
    let later = [1, 2, 3].map(|id| site.start::<MovedAndReordered>(id).unwrap());
    assert_eq!(later[0].write(Reordered::Deposit(1)).wait().unwrap(), expected + 1);
}
