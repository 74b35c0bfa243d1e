//! Many groups on hosts in this process.

use std::{
    sync::{Arc, Barrier},
    time::Duration,
};

use raft_runtime::{
    Applying, Error, GroupConfig, Health, Machine, NodeId,
    machines::{Kv, KvAnswer, KvCommand, KvQuery},
};

use super::hosts::{Hosts, local_total, members, with_snapshots, write_and_close};
use crate::{
    harness::{LONG_TIMEOUT, SHORT_TIMEOUT, until},
    machines::{
        Hooked,
        ledger::{Command, Ledger, Query, add},
    },
};

const SESSION_TTL: Duration = Duration::from_secs(2);

#[test]
fn groups_have_their_own_members_and_types_and_survive_a_restart() {
    let mut hosts = Hosts::start_virtual(3, with_snapshots);
    let open = |hosts: &Hosts| {
        hosts.ledgers("ledger");
        for id in [2, 3] {
            let pair = GroupConfig::new("kv").members([3, 2]);
            hosts.host(id).group_with_format(pair, Kv::default()).unwrap();
        }
    };

    open(&hosts);
    let ledger = hosts.client().handle::<Ledger>("ledger").unwrap();
    let kv = hosts.host(1).handle::<Kv>("kv").unwrap();
    (1..=10).for_each(|total| assert_eq!(add(&ledger, 1), total));
    kv.write(KvCommand::put("a", "1")).wait().unwrap();
    assert_eq!(kv.admin().members().wait().unwrap().len(), 2);

    (1..=3).for_each(|id| hosts.stop(id));
    assert!(kv.stopped().wait().is_ok());
    (1..=3).for_each(|id| hosts.run(id));
    let stored =
        |id| hosts.groups(id).into_iter().map(|group| (group.name, group.role)).collect::<Vec<_>>();
    assert_eq!(stored(1), [("ledger".into(), None)]);
    assert_eq!(stored(2), [("kv".into(), None), ("ledger".into(), None)]);

    open(&hosts);
    assert_eq!(add(&ledger, 1), 11);
    let kv = hosts.client().handle::<Kv>("kv").unwrap();
    kv.write(KvCommand::put("b", "1")).wait().unwrap();
    assert_eq!(kv.read(KvQuery::Count).wait().unwrap(), KvAnswer::Count(2));
}

#[test]
fn a_replica_moves_to_another_host() {
    let hosts = Hosts::start_virtual(3, with_snapshots);
    let pair = GroupConfig::new("moving").members([1, 2]);
    let first = hosts.ledger(1, pair.clone());
    let second = hosts.ledger(2, pair);
    for _ in 0..12 {
        add(&first, 1);
    }

    let third = hosts.ledger(3, "moving");
    until(|| local_total(&third) == Some(12) && second.admin().transfer_to(3).wait().is_ok());
    until(|| second.admin().remove(1).wait().is_ok());
    until(|| hosts.files(1, "group-") > 0);

    hosts.host(1).delete("moving").wait().unwrap();
    assert_eq!(hosts.groups(1), []);
    assert_eq!(hosts.files(1, "group-"), 0);
    assert!(first.stopped().wait().is_ok());
    assert_eq!(members(&third), [2, 3]);
    assert_eq!(add(&third, 1), 13);

    let learner = hosts.ledger(1, GroupConfig::new("moving").wait_until_added());
    until(|| third.admin().add_learner(1).wait().is_ok());
    until(|| local_total(&learner) == Some(13));
}

#[test]
fn a_deleted_group_starts_empty_and_a_closed_one_continues() {
    let hosts = Hosts::start_virtual(1, with_snapshots);
    let ledger = hosts.ledger(1, "a");
    assert_eq!(add(&ledger, 5), 5);

    ledger.shutdown().wait().unwrap();
    assert!(matches!(ledger.write(Command::Add(1)).wait(), Err(Error::Stopped)));
    assert_eq!(add(&hosts.ledger(1, "a"), 1), 6);

    hosts.host(1).delete("a").wait().unwrap();
    assert_eq!(add(&hosts.ledger(1, "a"), 1), 1);
}

#[test]
fn mistakes_are_reported() {
    let mut hosts = Hosts::start_virtual(1, |config| config);
    let open = |group: GroupConfig| hosts.host(1).group(group, Ledger::default()).map(drop);
    open("a".into()).unwrap();

    let named = |name: &str| GroupConfig::new(name);
    for wrong in [named("a"), named(""), named("b").members([2, 3]), named("b").members([1, 1])] {
        assert!(matches!(open(wrong), Err(Error::Config(_))));
    }

    let client = hosts.client();
    assert!(matches!(client.group("a", Ledger::default()), Err(Error::NotAServer)));
    let unknown = client.handle::<Ledger>("b").unwrap().write(Command::Add(1));
    assert!(matches!(unknown.wait(), Err(Error::NoSuchGroup(_))));
    let single = raft_runtime::connect_with::<Ledger>(hosts.default_client_config(1)).unwrap();
    assert!(matches!(single.read(Query::Total).wait(), Err(Error::Unreachable(_))));

    hosts.stop(1);
    assert!(matches!(
        raft_runtime::start(hosts.config(1), Ledger::default()),
        Err(Error::Store(_))
    ));
}

/// Returns a barrier, and a hook that blocks until the test has passed the barrier twice.
fn blocking_hook() -> (Arc<Barrier>, impl Fn() + Send + 'static) {
    let barrier = Arc::new(Barrier::new(2));
    let shared = Arc::clone(&barrier);
    let hook = move || {
        shared.wait();
        shared.wait();
    };
    (barrier, hook)
}

#[test]
fn a_slow_or_failed_group_does_not_stall_the_others() {
    let hosts = Hosts::start(1, |config| config);
    let (barrier, hook) = blocking_hook();
    let slow = hosts.host(1).group("slow", Hooked::in_apply(hook)).unwrap();
    let writer = std::thread::spawn(move || slow.write(()).wait());
    barrier.wait();

    let failed = hosts.ledger(1, "failed");
    add(&failed, 1);
    assert!(failed.write(Command::Panic).timeout(SHORT_TIMEOUT).wait().is_err());
    until(|| failed.health().wait().unwrap() == Health::Failed);

    assert_eq!(add(&hosts.ledger(1, "sound"), 3), 3);
    assert_eq!(hosts.host(1).health().wait().unwrap(), Health::Degraded);

    barrier.wait();
    writer.join().unwrap().unwrap();
}

#[test]
fn a_state_machine_that_is_slow_to_drop_does_not_stall_the_others() {
    let hosts = Hosts::start(1, |config| config);
    let (barrier, hook) = blocking_hook();
    let slow = hosts.host(1).group("slow", Hooked::in_drop(hook)).unwrap();
    slow.read(()).wait().unwrap();

    let closer = std::thread::spawn(move || slow.shutdown().wait());
    barrier.wait();
    assert_eq!(add(&hosts.ledger(1, "sound"), 3), 3);

    barrier.wait();
    closer.join().unwrap().unwrap();
}

#[test]
fn an_idle_group_does_not_keep_the_shared_log_from_being_cleaned_up() {
    let mut hosts = Hosts::start_virtual(1, |config| {
        with_snapshots(config).storage_options(|options| options.segment_bytes = 8 << 10)
    });
    assert_eq!(add(&hosts.ledger(1, "idle"), 5), 5);

    let busy = hosts.ledger(1, "busy");
    for _ in 0..60 {
        busy.write(Command::Ignore("x".repeat(4 << 10))).wait().unwrap();
    }
    until(|| add(&busy, 0) == 0 && hosts.files(1, "journal") < 8);

    hosts.stop(1);
    hosts.run(1);
    assert_eq!(add(&hosts.ledger(1, "idle"), 1), 6);
}

#[test]
fn idle_groups_wake_for_requests_and_for_a_lost_or_returning_host() {
    let mut hosts = Hosts::start_virtual(3, |config| config.session_ttl(SESSION_TTL));
    let ledgers = hosts.ledgers("a");
    write_and_close(&ledgers[0], Command::Add(1));
    until(|| ledgers[0].write(Command::Add(0)).wait().is_ok()); // opens an implicit session
    until(|| hosts.is_idle());
    until(|| ledgers[1].health().wait().unwrap() == Health::Ready && hosts.is_idle());
    assert_eq!(ledgers[1].read(Query::Total).wait().unwrap(), 1);
    until(|| hosts.is_idle());

    let mut leader = None;
    until(|| {
        leader = hosts.group_leader();
        leader.is_some()
    });
    let lost = leader.unwrap();
    let other = lost as usize % 3;

    hosts.stop(lost);
    assert_eq!(write_and_close(&ledgers[other], Command::Add(1)), 2);
    until(|| hosts.is_idle());

    hosts.run(lost);
    let returned = hosts.ledger(lost, "a");
    until(|| hosts.is_idle());
    assert_eq!(local_total(&returned), Some(2));
    until(|| ledgers[other].admin().transfer_to(NodeId(lost)).wait().is_ok());
}

#[test]
fn a_timer_or_a_member_that_never_idles_keeps_its_group_awake() {
    let hosts = Hosts::start_virtual(2, |config| config);
    let timed = hosts.ledgers("timed").remove(0);
    write_and_close(&timed, Command::ResetIn(3_600_000));
    let mixed = hosts.ledger(1, "mixed");
    hosts.ledger(2, GroupConfig::new("mixed").never_idle());
    write_and_close(&mixed, Command::Add(1));
    write_and_close(&hosts.ledgers("plain")[0], Command::Add(1));

    let idle =
        |id| hosts.groups(id).into_iter().filter(|group| group.is_idle).map(|group| group.name);
    until(|| idle(1).eq(["plain"]) && idle(2).eq(["plain"]));

    write_and_close(&timed, Command::ResetIn(1));
    until(|| idle(1).eq(["plain", "timed"]) && idle(2).eq(["plain", "timed"]));
}

#[test]
fn a_reopened_replica_wakes_an_idle_leader_that_it_does_not_know() {
    let hosts = Hosts::start_virtual(4, with_snapshots);
    let group = GroupConfig::new("a").members([1, 2, 3]);
    let [first, _, third] = [1, 2, 3].map(|id| hosts.ledger(id, group.clone()));
    write_and_close(&first, Command::Add(1));
    until(|| local_total(&third) == Some(1));
    third.shutdown().wait().unwrap();

    hosts.ledger(4, "a");
    until(|| first.admin().transfer_to(4).wait().is_ok());
    for _ in 0..3 {
        write_and_close(&first, Command::Add(1));
    }
    until(|| hosts.are_idle([1, 2, 4]));

    let third = hosts.ledger(3, group);
    until(|| local_total(&third) == Some(4));
}

#[test]
fn a_replica_that_missed_its_removal_learns_of_it_from_an_idle_group() {
    let hosts = Hosts::start_virtual(3, with_snapshots);
    let ledgers = hosts.ledgers("a");
    write_and_close(&ledgers[2], Command::Add(1));
    until(|| hosts.is_idle());

    ledgers[2].shutdown().wait().unwrap();
    until(|| ledgers[0].admin().remove(3).wait().is_ok());
    until(|| hosts.are_idle([1, 2]));

    let removed = hosts.ledger(3, "a");
    until(|| removed.health().wait().is_ok_and(|health| health == Health::NotMember));
    until(|| hosts.is_idle());
}

#[test]
fn a_returning_host_deletes_its_replica_of_a_group_that_was_created_again() {
    let mut hosts = Hosts::start_virtual(3, with_snapshots);
    let ledgers = hosts.ledgers("a");
    let client = hosts.client().handle("a").unwrap();
    assert_eq!(write_and_close(&client, Command::Add(5)), 5);
    // A read wakes the group, so the two conditions cannot be polled together.
    until(|| local_total(&ledgers[2]) == Some(5));
    until(|| hosts.is_idle());

    hosts.stop(3);
    hosts.host(1).delete_group("a").wait().unwrap();
    hosts.ledgers(GroupConfig::new("a").members([1, 2]));
    assert_eq!(write_and_close(&client, Command::Add(1)), 1);

    hosts.run(3);
    until(|| hosts.groups(3).is_empty());
    assert_eq!(hosts.files(3, "group-"), 0);
    assert_eq!(write_and_close(&client, Command::Add(1)), 2);
}

#[test]
fn a_host_that_has_just_started_does_not_create_a_group_that_another_host_has() {
    let mut hosts = Hosts::start_virtual(2, |config| {
        config.link_timeout(LONG_TIMEOUT).handshake_timeout(LONG_TIMEOUT)
    });
    add(&hosts.ledger(2, GroupConfig::new("a").members([2])), 5);
    until(|| hosts.host(1).health().wait().unwrap() == Health::Ready);
    (1..=2).for_each(|id| hosts.stop(id));

    // The socket of host 2 accepts the connection, so that host is slow and not known to be down.
    hosts.run(1);
    let second = hosts.ledger(1, GroupConfig::new("a").members([1]));
    assert!(second.read(Query::Total).timeout(3 * SHORT_TIMEOUT).wait().is_err());

    hosts.run(2);
    hosts.ledger(2, "a");
    assert_eq!(add(&second, 1), 6);
}

#[test]
fn the_first_host_to_restart_does_not_create_a_group_that_the_others_have() {
    let mut hosts = Hosts::start_virtual(3, |config| config);
    add(&hosts.ledger(2, GroupConfig::new("a").members([2])), 5);
    until(|| hosts.host(1).health().wait().unwrap() == Health::Ready);
    (1..=3).for_each(|id| hosts.stop(id));

    // Host 1 counts the others as down once its handshakes have timed out.
    hosts.run(1);
    let second = hosts.ledger(1, GroupConfig::new("a").members([1]));
    assert!(second.read(Query::Total).timeout(15 * SHORT_TIMEOUT).wait().is_err());

    hosts.run(2);
    hosts.ledger(2, "a");
    assert_eq!(add(&second, 1), 6);
}

#[test]
fn a_group_keeps_little_of_its_log_below_a_snapshot() {
    let hosts = Hosts::start_virtual(1, |config| {
        config.storage_options(|options| options.segment_bytes = 256 << 10)
    });
    let ledger = hosts.ledger(1, "a");
    for _ in 0..100 {
        ledger.write(Command::Ignore("x".repeat(128 << 10))).wait().unwrap();
    }

    // The commands have filled about 50 segments.
    let mut attempts = 0..500;
    until(|| {
        assert!(attempts.next().is_some(), "the log has {} files", hosts.files(1, "journal"));
        add(&ledger, 0) == 0 && hosts.files(1, "journal") < 16
    });
}

#[test]
fn many_small_groups_share_the_log_of_their_host() {
    let hosts = Hosts::start_virtual(1, |config| {
        let config = config.options(|options| options.retained_bytes_max = 512 << 10);
        config.storage_options(|options| options.segment_bytes = 256 << 10)
    });
    let ledgers: Vec<_> = (0..32).map(|n| hosts.ledger(1, format!("g{n}"))).collect();
    for ledger in &ledgers {
        ledger.write(Command::Ignore("x".repeat(384 << 10))).wait().unwrap();
    }

    // Each command has filled a segment, but is too small to cause a snapshot in a lone group.
    let mut attempts = 0..200;
    until(|| {
        assert!(attempts.next().is_some(), "the log has {} files", hosts.files(1, "journal"));
        ledgers.iter().all(|ledger| add(ledger, 0) == 0) && hosts.files(1, "journal") < 12
    });
}

#[test]
fn the_leaders_on_a_host_share_the_log_that_they_keep_for_lagging_members() {
    let mut hosts = Hosts::start_virtual(3, |config| {
        let config = config.options(|options| options.retained_bytes_max = 16 << 20);
        config.storage_options(|options| options.segment_bytes = 256 << 10)
    });
    let ledgers: Vec<_> = (0..16).map(|n| hosts.ledgers(format!("g{n}")).remove(0)).collect();
    for ledger in &ledgers {
        write_and_close(ledger, Command::Add(1));
    }
    hosts.stop(3);

    let ledger = &ledgers[0];
    until(|| ledger.admin().transfer_to(1).wait().is_ok());
    for _ in 0..100 {
        ledger.write(Command::Ignore("x".repeat(128 << 10))).wait().unwrap();
    }

    // The commands have filled about 50 segments, and the group's share is 4.
    let mut attempts = 0..500;
    until(|| {
        assert!(attempts.next().is_some(), "the log has {} files", hosts.files(1, "journal"));
        add(ledger, 0) == 1 && hosts.files(1, "journal") < 20
    });

    hosts.run(3);
    let lagging = hosts.ledger(3, "g0");
    until(|| local_total(&lagging) == Some(1));
}

/// Has the requests of a [`Ledger`], but cannot decode its results.
struct Misread;

impl Machine for Misread {
    type Command = Command;
    type Reply = String;
    type Query = Query;
    type Answer = String;

    fn apply(&mut self, _: &Applying, _: Command) -> String {
        String::new()
    }

    fn query(&self, _: Query) -> String {
        String::new()
    }
}

#[test]
fn a_handle_of_the_wrong_type_fails_its_calls_instead_of_the_shared_connection() {
    let hosts = Hosts::start_virtual(1, |config| config);
    let ledger = hosts.ledger(1, "a");
    let wrong = hosts.client().handle::<Misread>("a").unwrap();

    assert!(matches!(wrong.write(Command::Add(100)).wait(), Err(Error::Rejected(_))));
    assert!(matches!(wrong.read(Query::Total).wait(), Err(Error::Rejected(_))));
    assert!(matches!(wrong.watch(Query::Total).next().wait(), Err(Error::Rejected(_))));
    assert_eq!(add(&ledger, 1), 1);
}

#[test]
fn closing_the_session_of_a_deleted_group_ends_none_in_its_successor() {
    let hosts = Hosts::start_virtual(1, |config| config);
    let deleted = hosts.ledger(1, "a");
    deleted.read(Query::Total).wait().unwrap();
    let client = hosts.client().handle::<Ledger>("a").unwrap();
    let stale = [(); 4].map(|()| client.session(LONG_TIMEOUT).wait().unwrap());
    hosts.host(1).delete("a").wait().unwrap();

    let successor = hosts.ledger(1, "a");
    let session = successor.session(LONG_TIMEOUT).wait().unwrap();
    session.write(Command::Enter).wait().unwrap();
    assert!(stale.iter().any(|old| old.id() == session.id()), "the groups use the same ids");

    for session in stale {
        // The session has ended with its group.
        let _ = session.close().wait();
    }
    assert_eq!(successor.read(Query::Present).wait().unwrap(), 1);
}
