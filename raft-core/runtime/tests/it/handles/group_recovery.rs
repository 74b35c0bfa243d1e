//! Recovery of named groups, and of their hosts, from a lost majority.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use bytes::Bytes;
use raft_core::{Entries, GroupId, LogIndex, rsm::Serde};
use raft_runtime::{
    Error, GroupConfig, GroupMachine, Handle, Maintenance, NodeId, Recovery, Result,
    store::{Files, OpenStore, Opening, Store, StoreError, Update},
    transport::InProcess,
};
use tempfile::TempDir;

use super::hosts::{Hosts, local_total, members, with_snapshots, write_and_close};
use crate::{
    harness::{LONG_TIMEOUT, Network, SHORT_TIMEOUT, contents, until},
    machines::ledger::{Command, Ledger, Query},
};

fn machine(_: &str, _: NodeId) -> Result<GroupMachine> {
    Ok(GroupMachine::new(Serde(Ledger::default())))
}

fn add(ledger: &Handle<Ledger>, amount: u64) -> u64 {
    write_and_close(ledger, Command::Add(amount))
}

/// Creates a group, and waits until all its `members` have the total 1.
fn create(hosts: &Hosts, name: &str, members: &[u64]) -> Vec<Handle<Ledger>> {
    let group = GroupConfig::new(name).members(members.to_vec());
    let ledgers: Vec<_> = members.iter().map(|id| hosts.ledger(*id, group.clone())).collect();
    add(&ledgers[0], 1);
    until(|| ledgers.iter().all(|ledger| local_total(ledger) == Some(1)));
    ledgers
}

/// Starts hosts that refuse connections while they are down, so that a recovery does not wait for them.
fn start(count: u64) -> Hosts {
    Hosts::start_in(Network::Virtual, count, with_snapshots)
}

/// Returns stopped hosts that all have the group `a`.
fn stopped(count: u64) -> Hosts {
    let mut hosts = start(count);
    create(&hosts, "a", &Vec::from_iter(1..=count));
    (1..=count).for_each(|id| hosts.stop(id));
    hosts
}

fn recover(hosts: &Hosts, survivors: &[u64]) -> Result<Recovery> {
    let dirs: Vec<_> = survivors.iter().map(|id| hosts.data(*id)).collect();
    hosts.maintenance().group("a").recover(&dirs, Serde(Ledger::default()))
}

/// Recovers the group with a transport that reaches none of the hosts, as during a partition.
fn recover_cut_off(hosts: &Hosts, survivor: u64) {
    let cut_off = Maintenance::new().group("a").transport(InProcess::new());
    cut_off.recover(&[hosts.data(survivor)], Serde(Ledger::default())).unwrap();
}

fn is_unavailable(ledger: &Handle<Ledger>) -> bool {
    ledger.read(Query::Total).timeout(4 * SHORT_TIMEOUT).wait().is_err()
}

fn stop_reason(ledger: &Handle<Ledger>) -> String {
    ledger.stopped().timeout(LONG_TIMEOUT).wait().unwrap_err().to_string()
}

fn copy_directory(from: &Path, to: &Path) {
    let _may_be_missing = fs::remove_dir_all(to);
    fs::create_dir(to).unwrap();
    contents(from).iter().for_each(|(name, bytes)| fs::write(to.join(name), bytes).unwrap());
}

#[test]
fn a_recovered_group_waits_for_the_hosts_and_stops_the_replicas_that_return() {
    let mut hosts = stopped(3);
    assert!(recover(&hosts, &[1, 2]).unwrap_err().to_string().contains("majority"));
    assert_eq!(recover(&hosts, &[1]).unwrap().lost, [2, 3].map(NodeId));

    hosts.run(1);
    let ledger = hosts.ledger(1, "a");
    assert!(is_unavailable(&ledger));
    hosts.run(2);
    assert_eq!(add(&ledger, 1), 2);

    hosts.run(3);
    until(|| hosts.info("a").unavailable == [2, 3].map(NodeId));
    assert!(stop_reason(&hosts.ledger(3, "a")).contains("given up"));
    hosts.host(3).delete("a").wait().unwrap();

    let successor = hosts.ledger(3, "a");
    until(|| local_total(&successor) == Some(2));
    until(|| hosts.info("a").voters == [1, 3].map(NodeId));
    assert!(!hosts.info("a").is_split);
}

#[test]
fn a_needless_recovery_leaves_the_newer_data_of_the_majority_on_disk() {
    let mut hosts = start(3);
    let old = create(&hosts, "a", &[1, 2, 3]).remove(1);
    hosts.stop(1);
    assert_eq!(add(&old, 10), 11);

    let declined = recover(&hosts, &[1]).unwrap_err().to_string();
    assert!(declined.contains("the group `a` still serves"), "{declined}");
    let all = hosts.maintenance().recover_groups(&[hosts.data(1)], machine).unwrap_err();
    assert!(all.to_string().contains("while hosts are running"), "{all}");

    recover_cut_off(&hosts, 1);
    hosts.run(1);
    assert!(stop_reason(&old).contains("given up"));

    // The replica remembers that without a quorum of the hosts.
    (1..=3).for_each(|id| hosts.stop(id));
    hosts.run(2);
    assert!(stop_reason(&hosts.ledger(2, "a")).contains("given up"));
    hosts.stop(2);

    let directory = TempDir::new().unwrap();
    let file = directory.path().join("backup");
    hosts.maintenance().group("a").backup(hosts.data(2), &file, Serde(Ledger::default())).unwrap();
    let other = start(1);
    assert_eq!(add(&other.ledger(1, GroupConfig::new("a").restore(file)), 0), 11);
}

#[test]
fn replicas_that_running_hosts_have_not_opened_are_not_lost() {
    let mut hosts = stopped(3);
    (1..=2).for_each(|id| hosts.run(id));
    until(|| hosts.info("a").unavailable == [NodeId(3)]);

    let declined = recover(&hosts, &[3]).unwrap_err().to_string();
    assert!(declined.contains("still has a majority"), "{declined}");
}

#[test]
fn only_the_first_of_two_separate_recoveries_is_accepted() {
    let mut hosts = stopped(3);
    recover(&hosts, &[1]).unwrap();
    recover(&hosts, &[2]).unwrap();
    hosts.run(1);
    hosts.run(3);
    let first = hosts.ledger(1, "a");
    assert_eq!(add(&first, 1), 2);

    hosts.run(2);
    if let Ok(second) = hosts.host(2).group("a", Ledger::default()) {
        assert_ne!(second.read(Query::Total).timeout(4 * SHORT_TIMEOUT).wait().ok(), Some(1));
    }
    assert_eq!(add(&first, 1), 3);
    assert!(!hosts.info("a").is_split);
}

#[test]
fn a_recovered_leftover_does_not_displace_the_next_generation() {
    let mut hosts = start(3);
    create(&hosts, "a", &[1, 2, 3]);
    hosts.stop(3);
    hosts.host(1).delete_group("a").wait().unwrap();
    let live = create(&hosts, "a", &[1, 2]).remove(0);
    add(&live, 10);

    recover_cut_off(&hosts, 3);
    hosts.run(3);
    until(|| hosts.groups(3).is_empty());
    assert_eq!(add(&live, 1), 12);
    assert_eq!(hosts.info("a").voters, [1, 2].map(NodeId));
}

#[test]
fn a_group_is_recovered_again_before_its_first_start() {
    let mut hosts = stopped(4);
    recover(&hosts, &[1, 2]).unwrap();
    recover(&hosts, &[1]).unwrap();

    [1, 3, 4].into_iter().for_each(|id| hosts.run(id));
    assert_eq!(add(&hosts.ledger(1, "a"), 1), 2);
}

#[test]
fn each_group_of_the_surviving_hosts_gets_what_it_needs() {
    let mut hosts = start(5);
    create(&hosts, "missing", &[4, 5]);
    create(&hosts, "intact", &[1, 2, 3]);
    create(&hosts, "deleted", &[1, 2, 3]);
    let everywhere = create(&hosts, "a", &[1, 2, 3, 4, 5]).remove(1);

    // The catalogue of n1 is stale from here on.
    hosts.stop(1);
    hosts.host(2).delete_group("deleted").wait().unwrap();
    create(&hosts, "late", &[2, 3, 4]);
    add(&everywhere, 1);
    until(|| local_total(&everywhere) == Some(2));
    (2..=5).for_each(|id| hosts.stop(id));

    let dirs = [hosts.data(1), hosts.data(2)];
    let before = dirs.each_ref().map(|dir| contents(dir));
    let plan = hosts.maintenance().plan_groups_recovery(&dirs).unwrap();
    assert!(dirs.each_ref().map(|dir| contents(dir)) == before);

    let done = hosts.maintenance().recover_groups(&dirs, machine).unwrap();
    for report in [plan, done] {
        let recovered: Vec<_> =
            report.groups.iter().flat_map(|recovery| recovery.group.clone()).collect();
        assert_eq!(recovered, ["a", "late"]);
        assert_eq!(report.intact, ["intact"]);
        assert_eq!(report.missing, ["missing"]);
        assert_eq!(report.unused, [("deleted".into(), NodeId(1))]);
    }

    (1..=2).for_each(|id| hosts.run(id));
    for (name, total) in [("a", 2), ("late", 1), ("intact", 1)] {
        assert_eq!(add(&hosts.ledgers(name)[1], 0), total, "{name}");
    }
    assert!(is_unavailable(&hosts.ledgers("missing")[0]));
    until(|| hosts.groups(1).iter().all(|group| group.name != "deleted"));

    hosts.host(1).drain(3).wait().unwrap();
    until(|| hosts.info("intact").voters == [1, 2].map(NodeId));
    create(&hosts, "new", &[1, 2]);
}

#[test]
fn a_group_that_fails_does_not_keep_the_others_down() {
    let mut hosts = start(2);
    create(&hosts, "a", &[1, 2]);
    create(&hosts, "b", &[1, 2]);
    (1..=2).for_each(|id| hosts.stop(id));

    let dirs = [hosts.data(1)];
    let without_a = |name: &str, host| match name {
        "a" => Err(Error::Config("no database".into())),
        _ => machine(name, host),
    };
    let error = hosts.maintenance().recover_groups(&dirs, without_a).unwrap_err().to_string();
    assert!(error.contains("`a`") && error.contains("no database"), "{error}");
    hosts.run(1);
    assert_eq!(add(&hosts.ledger(1, "b"), 1), 2);

    hosts.stop(1);
    let repeated = hosts.maintenance().recover_groups(&dirs, machine).unwrap();
    assert_eq!(repeated.hosts, None);
    assert_eq!(repeated.intact, ["b"]);
    hosts.run(1);
    assert_eq!(add(&hosts.ledger(1, "a"), 1), 2);
}

/// The number of saves in a recovery of two hosts with one group.
const SAVES: i64 = 10;

#[test]
fn a_recovery_of_all_groups_is_repeated_after_a_failed_save() {
    check_recovery_after_failures([1, SAVES / 2, SAVES - 1]);
}

#[test]
#[ignore = "fails every save; .ci/nightly/runtime runs it"]
fn a_recovery_of_all_groups_is_repeated_after_any_failed_save() {
    check_recovery_after_failures(0..SAVES);
}

/// Interrupts a recovery after each of the given numbers of saves, and repeats it.
fn check_recovery_after_failures(interruptions: impl IntoIterator<Item = i64>) {
    let mut hosts = stopped(4);
    let dirs = [hosts.data(1), hosts.data(2)];
    let copies = dirs.each_ref().map(|_| TempDir::new().unwrap());
    dirs.iter().zip(&copies).for_each(|(dir, copy)| copy_directory(dir, copy.path()));

    let reset =
        || dirs.iter().zip(&copies).for_each(|(dir, copy)| copy_directory(copy.path(), dir));
    let complete = failing_after(&hosts, SAVES).recover_groups(&dirs, machine).unwrap();
    assert_eq!(complete.groups.len(), 1);

    for saves in interruptions {
        reset();
        let interrupted = failing_after(&hosts, saves).recover_groups(&dirs, machine);
        assert!(interrupted.is_err(), "{saves} saves are enough");
        assert_eq!(hosts.maintenance().recover_groups(&dirs, machine).unwrap().groups.len(), 1);

        (1..=2).for_each(|id| hosts.run(id));
        let ledgers = hosts.ledgers("a");
        assert_eq!(add(&ledgers[0], 1), 2, "after {saves} saves");
        assert_eq!(members(&ledgers[0]), [1, 2]);
        (1..=2).for_each(|id| hosts.stop(id));
    }
}

#[test]
fn a_replica_that_an_interrupted_recovery_has_not_converted_does_not_run() {
    // The second survivor is untouched after 3 saves, and has only its note after 4.
    for saves in [3, 4] {
        let mut hosts = stopped(4);
        let dirs = [hosts.data(1), hosts.data(2)];
        let maintenance = failing_after(&hosts, saves).group("a");
        let unconverted = maintenance.plan_recovery(&dirs).unwrap().survivors[1].id;
        maintenance.recover(&dirs, Serde(Ledger::default())).unwrap_err();

        (1..=3).for_each(|id| hosts.run(id));
        let reason = stop_reason(&hosts.ledger(unconverted.0, "a"));
        assert!(reason.contains("repeat the recovery"), "{reason}");

        (1..=2).for_each(|id| hosts.stop(id));
        recover(&hosts, &[1, 2]).unwrap();
        (1..=2).for_each(|id| hosts.run(id));
        assert_eq!(add(&[1, 2].map(|id| hosts.ledger(id, "a"))[0], 1), 2);
    }
}

fn failing_after(hosts: &Hosts, saves: i64) -> Maintenance {
    hosts.maintenance().store(Failing { inner: Files, saves_left: Arc::new(saves.into()) })
}

/// A store that fails after a number of saves in all directories together.
#[derive(Debug)]
struct Failing<T> {
    inner: T,
    saves_left: Arc<AtomicI64>,
}

impl OpenStore for Failing<Files> {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn open(&self, opening: &Opening) -> Result<Box<dyn Store>, StoreError> {
        let inner = self.inner.open(opening)?;
        Ok(Box::new(Failing { inner, saves_left: Arc::clone(&self.saves_left) }))
    }
}

impl Store for Failing<Box<dyn Store>> {
    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        self.inner.groups()
    }

    fn state(&mut self, group: GroupId) -> Result<Option<Bytes>, StoreError> {
        self.inner.state(group)
    }

    fn read(
        &mut self,
        group: GroupId,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Entries, StoreError> {
        self.inner.read(group, first, last, bytes_max)
    }

    fn save(&mut self, updates: &[Update]) -> Result<(), StoreError> {
        if self.saves_left.fetch_sub(1, Ordering::Relaxed) <= 0 {
            return Err(StoreError::other("the test interrupts this save"));
        }
        self.inner.save(updates)
    }
}
