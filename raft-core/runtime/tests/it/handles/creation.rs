//! Groups that one call creates, and that their hosts open by themselves.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use raft_runtime::{
    Config, Error, GroupConfig, GroupMachine, GroupPhase, Handle, Health, NodeId, Runtime, Serde,
};

use super::hosts::{Hosts, members, with_snapshots};
use crate::{
    harness::{LONG_TIMEOUT, Network, SHORT_TIMEOUT, sleep, until},
    machines::ledger::{Command, Ledger, Query, add},
};

fn with_ledgers(config: Config) -> Config {
    with_snapshots(config).group_machines(|_, _| Ok(GroupMachine::new(Serde(Ledger::default()))))
}

fn ready(count: u64) -> Hosts {
    let hosts = Hosts::start_in(Network::Virtual, count, with_ledgers);
    hosts.await_ready();
    hosts
}

fn create(client: &Runtime, group: impl Into<GroupConfig>) -> Handle<Ledger> {
    client.handle(&client.create_group(group).wait().unwrap().name).unwrap()
}

fn is_unknown<T>(result: Result<T, Error>) -> bool {
    matches!(result, Err(Error::NoSuchGroup(name)) if name == "a")
}

#[test]
fn a_created_group_gets_three_hosts_and_survives_their_restart() {
    let mut hosts = ready(5);
    let client = hosts.client();
    let ledgers: Vec<_> = (0..10).map(|number| create(&client, format!("g{number}"))).collect();
    assert!(ledgers.iter().all(|ledger| add(ledger, 5) == 5 && members(ledger).len() == 3));
    assert!((1..=5).all(|id| !hosts.groups(id).is_empty()));

    (1..=5).for_each(|id| hosts.stop(id));
    (1..=5).for_each(|id| hosts.run(id));
    assert_eq!(add(&create(&client, "g0"), 1), 6);
    assert!(ledgers.iter().all(|ledger| ledger.read(Query::Total).wait().unwrap() >= 5));
}

#[test]
fn a_created_group_restarts_without_a_quorum_of_hosts() {
    let mut hosts = ready(3);
    add(&create(hosts.host(1), GroupConfig::new("a").members([1])), 5);
    (1..=3).for_each(|id| hosts.stop(id));

    hosts.run(1);
    let ledger = hosts.host(1).handle::<Ledger>("a").unwrap();
    assert_eq!(add(&ledger, 1), 6);
    ledger.leadership().wait().unwrap();
}

#[test]
fn a_host_that_is_down_during_a_creation_joins_when_it_returns() {
    let mut hosts = ready(3);
    hosts.stop(3);
    let created = create(&hosts.client(), "a");
    let opened = hosts.ledgers("b");
    assert_eq!([add(&created, 5), add(&opened[0], 5)], [5, 5]);
    assert_eq!(hosts.info("a").joining, [NodeId(3)]);

    hosts.run(3);
    hosts.ledger(3, "b");
    until(|| ["a", "b"].map(|name| hosts.info(name).voters.len()) == [3, 3]);
    until(|| hosts.info("a").joining.is_empty());
    hosts.stop(1);
    assert_eq!(add(&created, 1), 6);
}

#[test]
fn a_minority_of_its_members_does_not_create_a_group() {
    let mut hosts = ready(5);
    (4..=5).for_each(|id| hosts.stop(id));
    let creation = hosts.host(1).create_group(GroupConfig::new("a").members([1, 4, 5]));
    let error = creation.timeout(10 * SHORT_TIMEOUT).wait().unwrap_err();
    assert!(error.is_unknown() && error.to_string().contains("are down"), "{error}");
    assert_eq!(hosts.info("a").phase, GroupPhase::Creating);

    assert_eq!(members(&create(hosts.host(1), "a")), [1, 2, 3]);
}

#[test]
fn a_repaired_host_rebuilds_its_replica_and_a_drain_moves_it() {
    let mut hosts = ready(4);
    let ledger = create(&hosts.client(), GroupConfig::new("a").members([1, 2, 3]));
    add(&ledger, 5);

    hosts.damage(3);
    until(|| hosts.was_rebuilt(3) && hosts.has_health(3, Health::Ready));
    hosts.host(1).drain(2).wait().unwrap();
    assert_eq!(members(&ledger), [1, 3, 4]);
    assert_eq!(hosts.groups(2), []);

    hosts.stop(1);
    assert_eq!(add(&ledger, 1), 6);
}

#[test]
fn a_drain_gives_away_the_seat_of_a_host_that_has_never_joined() {
    let mut hosts = ready(4);
    hosts.stop(3);
    let ledger = create(&hosts.client(), GroupConfig::new("a").members([1, 2, 3]));

    hosts.host(1).drain(3).wait().unwrap();
    until(|| hosts.info("a").voters == [1, 2, 4].map(NodeId) && hosts.info("a").joining.is_empty());
    assert_eq!(add(&ledger, 1), 1);
}

#[test]
fn the_only_replica_of_a_created_group_is_not_replaced_by_an_empty_one() {
    let mut hosts = ready(3);
    let group = || GroupConfig::new("a").members([3]);
    add(&create(hosts.host(1), group()), 5);
    hosts.damage(3);
    until(|| hosts.was_rebuilt(3));

    let read = create(hosts.host(1), group()).read(Query::Total).timeout(20 * SHORT_TIMEOUT).wait();
    assert!(matches!(read, Err(Error::TimedOut(_))), "{read:?}");
}

#[test]
fn a_deleted_group_stays_deleted_and_its_name_can_be_used_again() {
    let mut hosts = ready(3);
    let client = hosts.client();
    add(&create(&client, "a"), 5);
    hosts.stop(3);
    client.delete_group("a").wait().unwrap();
    assert!(is_unknown(client.handle::<Ledger>("a").unwrap().read(Query::Total).wait()));

    let ledger = create(&client, "a");
    assert_eq!(add(&ledger, 1), 1);
    hosts.run(3);
    until(|| hosts.info("a").voters.len() == 3);

    client.delete_group("a").wait().unwrap();
    sleep(10 * SHORT_TIMEOUT);
    assert_eq!(client.all_groups().wait().unwrap(), []);
    assert!((1..=3).all(|id| hosts.groups(id).is_empty()));
}

#[test]
fn calls_to_an_unknown_name_fail_quickly_until_the_group_exists() {
    let hosts = ready(3);
    for runtime in [hosts.client(), hosts.host(2).clone()] {
        let ledger = runtime.handle::<Ledger>("a").unwrap();
        assert!(is_unknown(ledger.write(Command::Add(1)).timeout(SHORT_TIMEOUT).wait()));
        assert!(is_unknown(ledger.read(Query::Total).timeout(SHORT_TIMEOUT).wait()));
        assert!(is_unknown(ledger.session(LONG_TIMEOUT).timeout(SHORT_TIMEOUT).wait()));
        assert!(is_unknown(ledger.watch(Query::Total).next().timeout(SHORT_TIMEOUT).wait()));
        assert!(is_unknown(ledger.admin().members().timeout(SHORT_TIMEOUT).wait()));

        runtime.create_group("a").wait().unwrap();
        assert_eq!(add(&ledger, 1), 1);
        runtime.delete_group("a").wait().unwrap();
    }
}

#[test]
fn a_name_that_a_host_has_opened_is_not_unknown() {
    let hosts = ready(3);
    hosts.ledger(3, GroupConfig::new("a").join());
    let read = hosts.client().handle::<Ledger>("a").unwrap().read(Query::Total);
    assert!(matches!(read.timeout(5 * SHORT_TIMEOUT).wait(), Err(Error::TimedOut(_))));
}

#[test]
fn hosts_take_over_the_opening_of_a_group_only_when_asked() {
    let mut hosts = ready(1);
    add(&hosts.ledger(1, "a"), 5);
    hosts.stop(1);
    hosts.run(1);
    hosts.await_ready();
    sleep(SHORT_TIMEOUT);
    assert_eq!(hosts.groups(1)[0].role, None);

    assert_eq!(add(&create(hosts.host(1), "a"), 1), 6);
    assert!(matches!(hosts.ledger(1, "a").stopped().wait(), Err(Error::Config(_))));
}

#[test]
fn a_state_machine_that_cannot_be_created_is_tried_again() {
    static WORKS: AtomicBool = AtomicBool::new(false);
    let hosts = Hosts::start_in(Network::Virtual, 1, |config| {
        config.group_machines(|_, _| match WORKS.load(Relaxed) {
            true => Ok(GroupMachine::new(Serde(Ledger::default()))),
            false => Err(Error::Config("the database is locked".into())),
        })
    });
    let error = hosts.host(1).create_group("a").timeout(10 * SHORT_TIMEOUT).wait().unwrap_err();
    assert!(error.to_string().contains("n1 has not opened the group"), "{error}");
    assert!(hosts.has_health(1, Health::Degraded));

    WORKS.store(true, Relaxed);
    assert_eq!(add(&create(hosts.host(1), "a"), 1), 1);
}

#[test]
fn mistakes_in_an_order_are_reported() {
    let hosts = ready(1);
    let create = |group: GroupConfig| hosts.host(1).create_group(group).wait();
    let a = || GroupConfig::new("a");

    for wrong in [GroupConfig::new(""), a().join(), a().members([1, 1]), a().members([0_u64; 0])] {
        assert!(matches!(create(wrong), Err(Error::Config(_))));
    }
    assert!(matches!(create(a().members([1, 9])), Err(Error::Declined(_))));
    assert!(matches!(hosts.host(1).prefer_hosts([9]).wait(), Err(Error::Declined(_))));
}

#[test]
fn a_comparison_of_the_hosts_covers_all_groups() {
    let mut hosts = ready(3);
    add(&create(hosts.host(1), "a"), 1);
    add(&create(hosts.host(1), GroupConfig::new("b").members([3])), 1);
    let comparison = hosts.client().admin().compare().wait().unwrap();
    assert!(comparison.is_complete() && comparison.groups.len() == 2, "{comparison}");

    hosts.stop(3);
    let text = hosts.client().admin().compare().wait().unwrap().to_string();
    assert!(text.contains("the group has no quorum") && text.contains("0 of 2 groups"), "{text}");
}
