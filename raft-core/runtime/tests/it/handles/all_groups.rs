//! Backups, restores and upgrades of all groups of a cluster.

use std::{fs, path::Path};

use raft_runtime::{
    Error, GroupConfig, GroupMachine, GroupPhase, Health, Maintenance, NodeId, Runtime,
    raft_core::rsm::Serde, store::DEFAULT_GAP,
};
use tempfile::TempDir;

use super::hosts::{Hosts, local_total, with_snapshots};
use crate::{
    harness::{LONG_TIMEOUT, SHORT_TIMEOUT, until},
    machines::ledger::{Account, Command, Ledger, Query, add},
};

/// Backs up a cluster whose groups `a` and `b` have the totals 1 and 2.
fn back_up_two_groups(path: &Path) {
    let hosts = Hosts::start_virtual(2, with_snapshots);
    add(&hosts.ledgers("a")[0], 1);
    add(&hosts.ledger(2, GroupConfig::new("b").members([2])), 2);

    let backup = hosts.client().admin().backup(path).wait().unwrap();
    assert_eq!(Maintenance::new().verify(path).unwrap(), backup);
}

fn restore(backup: &Path, count: u64, restored: &[u64]) -> Hosts {
    let mut hosts = Hosts::stopped(count, with_snapshots);
    for id in restored {
        Maintenance::new().restore(backup, hosts.data(*id)).unwrap();
    }
    (1..=count).for_each(|id| hosts.run(id));
    hosts
}

#[test]
fn a_restored_cluster_has_all_groups_on_the_members_that_open_them() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    back_up_two_groups(&backup);

    let mut hosts = restore(&backup, 3, &[1, 2, 3]);
    let groups = hosts.host(1).all_groups().wait().unwrap();
    let groups: Vec<_> = groups.iter().map(|group| (group.name.as_str(), group.phase)).collect();
    assert_eq!(groups, [("a", GroupPhase::Restoring), ("b", GroupPhase::Restoring)]);
    let first = hosts.ledgers("a").remove(0);
    assert_eq!(add(&first, 10), 11);
    assert!(first.admin().backup_to(Vec::new()).wait().unwrap().1.index.0 > DEFAULT_GAP);

    (1..=3).for_each(|id| hosts.stop(id));
    (1..=3).for_each(|id| hosts.run(id));
    assert_eq!(hosts.host(1).all_groups().wait().unwrap()[1].phase, GroupPhase::Restoring);
    assert_eq!(add(&hosts.ledger(1, GroupConfig::new("b").members([1])), 10), 12);
    until(|| (1..=3).all(|id| hosts.files(id, "founding") == 0));
    assert_eq!(hosts.groups(2).len(), 1);
}

#[test]
fn a_restored_group_that_is_deleted_starts_empty() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    back_up_two_groups(&backup);

    let hosts = restore(&backup, 1, &[1]);
    assert_eq!(add(&hosts.ledger(1, "a"), 10), 11);
    hosts.host(1).delete_group("a").wait().unwrap();
    assert_eq!(add(&hosts.ledger(1, "a"), 10), 10);
}

#[test]
fn hosts_of_which_only_some_are_restored_create_nothing() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    back_up_two_groups(&backup);

    let hosts = restore(&backup, 3, &[1]);
    let [ledger, _] = [2, 3].map(|id| hosts.ledger(id, GroupConfig::new("a").members([2, 3])));
    assert!(ledger.read(Query::Total).timeout(10 * SHORT_TIMEOUT).wait().is_err());
}

#[test]
fn damage_to_an_archive_is_detected() {
    check_damage_to_an_archive(37);
}

#[test]
#[ignore = "damages every byte; .ci/nightly/runtime runs it"]
fn any_damage_to_an_archive_is_detected() {
    check_damage_to_an_archive(1);
}

/// Flips a bit in an archive, and truncates the archive, at every `step`-th byte from its end.
fn check_damage_to_an_archive(step: usize) {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    back_up_two_groups(&backup);
    let intact = fs::read(&backup).unwrap();

    for at in (0..intact.len()).rev().step_by(step) {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped, &intact[..at]] {
            fs::write(&backup, damaged).unwrap();
            assert!(Maintenance::new().verify(&backup).is_err(), "at byte {at}");
        }
    }
}

#[test]
fn a_backup_of_the_other_kind_does_not_start_a_server() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    back_up_two_groups(&backup);
    let hosts = Hosts::stopped(1, |config| config);
    Maintenance::new().restore(&backup, hosts.data(1)).unwrap();
    let error = raft_runtime::start(hosts.config(1), Ledger::default()).unwrap_err();
    assert!(error.to_string().contains("the named groups of a `Runtime`"), "{error}");

    let backup = directory.path().join("single");
    let source = Hosts::start_virtual(1, |config| config);
    source.ledger(1, "a").admin().backup(&backup).wait().unwrap();
    let hosts = Hosts::stopped(1, |config| config);
    Maintenance::new().restore(&backup, hosts.data(1)).unwrap();
    let error = Runtime::start(hosts.config(1)).unwrap_err();
    assert!(error.to_string().contains("GroupConfig::restore"), "{error}");
}

#[test]
fn one_group_is_restored_into_a_running_cluster() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    let mut hosts = Hosts::start_virtual(3, with_snapshots);
    let group = GroupConfig::new("a").restore(&backup);
    let missing = hosts.ledger(1, group.clone()).stopped().timeout(LONG_TIMEOUT).wait();
    assert!(matches!(missing, Err(Error::Store(_))), "{missing:?}");
    until(|| hosts.has_health(1, Health::Degraded));
    hosts.host(1).delete("a").wait().unwrap();
    hosts.await_ready();

    let ledger = hosts.ledgers("a").remove(0);
    add(&ledger, 5);
    ledger.admin().backup(&backup).wait().unwrap();
    add(&ledger, 100);
    hosts.host(1).delete_group("a").wait().unwrap();
    let ledgers = hosts.ledgers(group.clone());
    assert_eq!(add(&ledgers[0], 1), 6);

    // A replica that is rebuilt does not need the file.
    until(|| ledgers.iter().all(|ledger| local_total(ledger) == Some(6)));
    fs::remove_file(&backup).unwrap();
    hosts.damage(3);
    let rebuilt = hosts.ledger(3, group);
    until(|| local_total(&rebuilt) == Some(6));
}

#[test]
fn the_survivors_of_a_lost_majority_of_hosts_restore_their_latest_data() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    let mut hosts = Hosts::start_virtual(5, with_snapshots);
    let ledgers = hosts.ledgers("everywhere");
    add(&ledgers[0], 1);
    add(&hosts.ledger(5, GroupConfig::new("lost").members([5])), 1);
    add(&hosts.ledgers("deleted")[0], 1);
    until(|| local_total(&ledgers[0]) == Some(1));

    hosts.stop(1);
    hosts.host(2).delete_group("deleted").wait().unwrap();
    add(&ledgers[1], 1);
    until(|| local_total(&ledgers[1]) == Some(2));
    (2..=5).for_each(|id| hosts.stop(id));

    let mut sources = Vec::new();
    let machine = |name: &str, host: NodeId| {
        sources.push((name.to_owned(), host.0));
        Ok(GroupMachine::new(Serde(Ledger::default())))
    };
    let survivors = [hosts.data(1), hosts.data(2)];
    let written = Maintenance::new().backup_groups(&survivors, &backup, machine).unwrap();
    assert_eq!(sources, [("everywhere".into(), 2)]);
    assert_eq!(written.missing, ["lost"]);

    let restored = restore(&backup, 2, &[1, 2]);
    assert_eq!(add(&restored.ledgers("everywhere")[0], 1), 3);
}

#[test]
fn each_group_is_raised_to_the_version_that_all_its_members_have() {
    let hosts = Hosts::start_virtual(2, |config| config);
    for name in ["upgraded", "mixed"] {
        let first = [1, 2].map(|id| hosts.host(id).group(name, Account::<1>::default()).unwrap());
        first
            .iter()
            .for_each(|replica| assert_eq!(replica.write(Command::Version).wait().unwrap(), 1));
        first.iter().for_each(|replica| replica.shutdown().wait().unwrap());
    }

    let upgraded =
        [1, 2].map(|id| hosts.host(id).group("upgraded", Account::<3>::default()).unwrap());
    let mixed = hosts.host(1).group("mixed", Account::<3>::default()).unwrap();
    hosts.host(2).group("mixed", Account::<2>::default()).unwrap();
    let versions =
        || [&upgraded[0], &mixed].map(|group| group.write(Command::Version).wait().unwrap());
    assert_eq!(versions(), [1, 1]);

    hosts.client().raise_group_versions().wait().unwrap();
    assert_eq!(versions(), [3, 2]);
}

#[test]
fn the_indexes_keep_increasing_when_a_group_is_restored_twice() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    let hosts = Hosts::start_virtual(1, |config| config);
    let original = hosts.ledger(1, "a");
    add(&original, 5);
    original.admin().backup(&backup).wait().unwrap();

    let restore_and_write = |group: GroupConfig| {
        hosts.host(1).delete_group("a").wait().unwrap();
        let ledger = hosts.ledger(1, group);
        assert_eq!(add(&ledger, 1), 6);
        ledger.admin().backup_to(Vec::new()).wait().unwrap().1.index
    };
    let first = restore_and_write(GroupConfig::new("a").restore(&backup));
    let second = restore_and_write(GroupConfig::new("a").restore(&backup));
    let third = restore_and_write(GroupConfig::new("a").restore_with_gap(&backup, 1 << 55));

    assert!(second.0 > first.0 + 1_000, "{second} follows {first}");
    assert!(third.0 > 1 << 55, "{third}");
}

#[test]
fn a_named_backup_is_used_instead_of_the_archive_of_a_deleted_group() {
    let directory = TempDir::new().unwrap();
    let [archive, single] = ["archive", "single"].map(|name| directory.path().join(name));
    back_up_two_groups(&archive);
    let mut hosts = restore(&archive, 1, &[1]);
    let ledger = hosts.ledger(1, "a");
    assert_eq!(add(&ledger, 100), 101);
    ledger.admin().backup(&single).wait().unwrap();
    hosts.host(1).delete_group("a").wait().unwrap();

    hosts.stop(1);
    hosts.run(1);
    assert_eq!(add(&hosts.ledger(1, GroupConfig::new("a").restore(&single)), 0), 101);
}

#[test]
fn a_backup_directly_after_a_restore_is_not_empty() {
    let directory = TempDir::new().unwrap();
    let [archive, next] = ["archive", "next"].map(|name| directory.path().join(name));
    back_up_two_groups(&archive);
    let hosts = restore(&archive, 3, &[1, 2, 3]);
    let backup = hosts.host(1).admin().backup(&next).wait();
    assert!(backup.is_err(), "{backup:?}");
}

#[test]
fn a_deletion_directly_after_a_restore_takes_effect() {
    let directory = TempDir::new().unwrap();
    let archive = directory.path().join("archive");
    back_up_two_groups(&archive);
    let hosts = restore(&archive, 3, &[1, 2, 3]);
    hosts.host(1).delete_group("a").wait().unwrap();
    assert_eq!(add(&hosts.ledgers("a")[0], 0), 0);
}

#[test]
fn a_restore_survives_the_repair_of_one_host() {
    let directory = TempDir::new().unwrap();
    let archive = directory.path().join("archive");
    back_up_two_groups(&archive);
    let mut hosts = restore(&archive, 3, &[1, 2, 3]);
    add(&hosts.ledgers("a")[0], 1);
    hosts.await_ready();

    hosts.damage(3);
    hosts.ledger(3, "a");
    hosts.await_ready();

    let ledgers = hosts.ledgers("b");
    assert_eq!(ledgers[0].read(Query::Total).timeout(LONG_TIMEOUT).wait().unwrap(), 2);
}

#[test]
fn a_stopped_backup_includes_the_groups_that_wait_in_the_archive() {
    let directory = TempDir::new().unwrap();
    let [archive, next] = ["archive", "next"].map(|name| directory.path().join(name));
    back_up_two_groups(&archive);
    let mut hosts = restore(&archive, 1, &[1]);
    add(&hosts.ledger(1, "a"), 1);
    hosts.stop(1);

    let machine = |_: &str, _| Ok(GroupMachine::new(Serde(Ledger::default())));
    let written = Maintenance::new().backup_groups(&[hosts.data(1)], &next, machine);
    assert!(written.unwrap().missing.is_empty());

    let restored = restore(&next, 1, &[1]);
    assert_eq!(["a", "b"].map(|name| add(&restored.ledger(1, name), 0)), [2, 2]);
}

#[test]
fn a_group_is_restored_although_one_of_its_disks_has_been_replaced_meanwhile() {
    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    back_up_two_groups(&backup);
    let mut hosts = restore(&backup, 3, &[1, 2, 3]);
    hosts.await_ready();

    hosts.stop(3);
    hosts.remove_with_force(3);
    fs::remove_dir_all(hosts.data(3)).unwrap();
    hosts.insert(3, Runtime::start(hosts.config(3).wait_until_added()).unwrap());
    hosts.host(1).admin().add(3).wait().unwrap();

    let ledgers = hosts.ledgers(GroupConfig::new("a").members([1, 2, 3]));
    assert_eq!(add(&ledgers[0], 10), 11);
    until(|| local_total(&ledgers[2]) == Some(11));
}

#[test]
fn an_initial_member_that_has_lost_the_backup_votes_for_one_that_has_it() {
    let mut hosts = Hosts::start_virtual(3, with_snapshots);
    let backup = hosts.data(1).with_file_name("backup");
    let original = hosts.ledgers("original").remove(0);
    add(&original, 5);
    original.admin().backup(&backup).wait().unwrap();

    let group = GroupConfig::new("a").members([1, 2]).restore(&backup);
    hosts.ledger(2, group.clone());
    until(|| hosts.host(1).all_groups().wait().unwrap().len() == 2);
    hosts.stop(2);
    let ledger = hosts.ledger(1, group);
    until(|| hosts.info("a").phase == GroupPhase::Live);

    hosts.run(2);
    hosts.ledger(2, "a");
    assert_eq!(add(&ledger, 1), 6);
}
