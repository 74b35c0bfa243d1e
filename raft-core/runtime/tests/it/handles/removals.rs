//! Draining hosts, and removing them from their cluster.

use raft_runtime::{ConfigAction, ConfigChange, Error, GroupConfig, Handle, Health, NodeId};

use super::hosts::{Hosts, members, with_snapshots, write_and_close};
use crate::{
    harness::{LONG_TIMEOUT, SHORT_TIMEOUT, Task, until},
    machines::ledger::{Command, Ledger, add},
};

#[test]
fn a_drained_host_has_no_replicas_and_can_be_removed() {
    let hosts = Hosts::start_virtual(3, with_snapshots);
    let pair = GroupConfig::new("pair").members([3, 1]);
    let ledgers = [
        hosts.ledgers("all").remove(0),
        [1, 3].map(|id| hosts.ledger(id, pair.clone()))[0].clone(),
        hosts.ledger(3, GroupConfig::new("alone").members([3])),
    ];
    for ledger in &ledgers {
        write_and_close(ledger, Command::Add(7));
    }

    (1..=2).for_each(|id| hosts.open_wanted(id));
    let client = hosts.client();
    client.drain(3).wait().unwrap();

    assert_eq!(hosts.groups(3), []);
    client.admin().remove(3).wait().unwrap();
    for (name, count) in [("all", 2), ("pair", 2), ("alone", 1)] {
        let ledger = client.handle(name).unwrap();
        assert_eq!(add(&ledger, 1), 8);
        assert_eq!(members(&ledger).len(), count);
    }
    let groups = client.all_groups().wait().unwrap();
    assert!(groups.iter().all(|group| !group.hosts.contains(&NodeId(3))));
    until(|| (1..=2).all(|id| hosts.has_health(id, Health::Ready)));
}

#[test]
fn a_repeated_drain_adds_only_one_member() {
    let hosts = Hosts::start_virtual(4, with_snapshots);
    let [ledger, _] = [1, 4].map(|id| hosts.ledger(id, GroupConfig::new("a").members([1, 4])));
    add(&ledger, 1);
    hosts.await_ready();

    assert!(hosts.host(1).drain(4).timeout(5 * SHORT_TIMEOUT).wait().is_err());
    [2, 3].into_iter().for_each(|id| hosts.open_wanted(id));
    until(|| hosts.info("a").voters.len() == 3 && hosts.info("a").joining.is_empty());

    hosts.host(1).drain(4).wait().unwrap();
    assert_eq!(members(&ledger).len(), 2);
}

#[test]
fn a_drain_does_not_take_a_rebuilding_member_for_the_new_one() {
    let mut hosts = Hosts::start_virtual(4, with_snapshots);
    let group = GroupConfig::new("a").members([1, 2, 3]);
    let [ledger, ..] = [1, 2, 3].map(|id| hosts.ledger(id, group.clone()));
    add(&ledger, 1);
    hosts.await_ready();
    hosts.open_wanted(4);

    hosts.damage(2);
    hosts.ledger(2, "a");
    until(|| !hosts.info("a").joining.is_empty());

    hosts.host(1).drain(3).wait().unwrap();
    hosts.await_ready();
    assert_eq!(members(&ledger), [1, 2, 4]);
}

/// Creates the group `a` on `members`, and returns its handle on the first.
fn create(hosts: &Hosts, members: &[u64]) -> Handle<Ledger> {
    let group = GroupConfig::new("a").members(members.iter().copied());
    let ledgers: Vec<_> = members.iter().map(|id| hosts.ledger(*id, group.clone())).collect();
    add(&ledgers[0], 1);
    hosts.await_ready();
    ledgers[0].clone()
}

fn start_drain(hosts: &Hosts, id: u64) -> Task<Result<(), Error>> {
    let client = hosts.client();
    Task::spawn(async move { client.drain(id).timeout(LONG_TIMEOUT).await })
}

#[test]
fn concurrent_drains_choose_different_successors() {
    let hosts = Hosts::start_virtual(5, with_snapshots);
    let ledger = create(&hosts, &[1, 2, 3]);
    let drains = [2, 3].map(|id| start_drain(&hosts, id));
    until(|| hosts.info("a").joining.len() == 2);

    for id in [4, 5] {
        hosts.open_wanted(id);
    }
    for drain in drains {
        let _may_meet_the_other_change = drain.join();
    }
    (2..=3).for_each(|id| hosts.host(1).drain(id).wait().unwrap());
    assert_eq!(members(&ledger), [1, 4, 5]);
}

#[test]
fn a_drain_is_declined_while_a_former_member_occupies_the_only_free_host() {
    let hosts = Hosts::start_virtual(3, with_snapshots);
    let ledger = create(&hosts, &[1, 2, 3]);
    ledger.admin().remove(3).wait().unwrap();
    until(|| hosts.info("a").voters.len() == 2);

    let drained = hosts.host(1).drain(2).wait();
    assert!(
        matches!(&drained, Err(Error::Declined(reason)) if reason.contains("n3")),
        "{drained:?}"
    );

    hosts.host(3).delete("a").wait().unwrap();
    hosts.open_wanted(3);
    hosts.host(1).drain(2).wait().unwrap();
    assert_eq!(members(&ledger), [1, 3]);
}

#[test]
fn a_drain_moves_a_group_that_has_been_created_again_since_it_began() {
    let hosts = Hosts::start_virtual(3, with_snapshots);
    create(&hosts, &[1, 2]);
    add(&hosts.ledger(2, GroupConfig::new("0").members([2])), 1);
    let drain = start_drain(&hosts, 2);
    until(|| !hosts.info("0").joining.is_empty());

    hosts.host(1).delete_group("a").wait().unwrap();
    let ledger = create(&hosts, &[1, 2]);
    hosts.host(1).delete_group("0").wait().unwrap();
    hosts.open_wanted(3);

    drain.join().unwrap();
    assert_eq!(members(&ledger), [1, 3]);
}

#[test]
fn a_drain_keeps_the_quorum_of_a_group_with_a_closed_replica() {
    let hosts = Hosts::start_virtual(3, with_snapshots);
    let ledgers = hosts.ledgers("a");
    add(&ledgers[0], 1);
    hosts.await_ready();

    ledgers[1].shutdown().wait().unwrap();
    let drained = hosts.host(1).drain(3).timeout(LONG_TIMEOUT).wait();
    let total = ledgers[0].write(Command::Add(1)).timeout(LONG_TIMEOUT).wait();
    assert!(total.is_ok(), "{drained:?} {total:?}");
}

#[test]
fn a_host_is_not_removed_if_the_quorum_without_it_has_no_data() {
    let mut hosts = Hosts::start_virtual(4, |config| config);
    let group = GroupConfig::new("a").members([1, 2, 3]);
    let [ledger, ..] = [1, 2, 3].map(|id| hosts.ledger(id, group.clone()));
    add(&ledger, 5);
    hosts.await_ready();

    hosts.host(2).delete("a").wait().unwrap();
    hosts.stop(3);
    until(|| hosts.info("a").unavailable == [NodeId(2), NodeId(3)]);

    let removed = hosts.host(1).admin().remove(3).wait();
    assert!(matches!(removed, Err(Error::Declined(_))), "{removed:?}");
}

#[test]
fn a_drained_and_removed_host_leaves_the_list_of_groups() {
    let mut hosts = Hosts::start_virtual(4, with_snapshots);
    let group = GroupConfig::new("a").members([1, 2, 4]);
    let [ledger, ..] = [1, 2, 4].map(|id| hosts.ledger(id, group.clone()));
    add(&ledger, 1);
    hosts.await_ready();
    hosts.open_wanted(3);

    hosts.stop(4);
    until(|| hosts.host(1).admin().remove(4).wait().is_ok());
    hosts.host(1).drain(4).wait().unwrap();
    assert_eq!(members(&ledger), [1, 2, 3]);
    until(|| hosts.info("a").unavailable.is_empty());
}

#[test]
fn a_removed_host_that_is_added_again_does_not_bring_a_second_history() {
    let mut hosts = Hosts::start_virtual(3, with_snapshots);
    let old = GroupConfig::new("a").members([3]);
    write_and_close(&hosts.ledger(3, old.clone()), Command::Add(500));
    hosts.await_ready();
    hosts.stop(3);
    hosts.remove_with_force(3);
    hosts.host(1).delete_group("a").wait().unwrap();
    assert_eq!(add(&hosts.ledger(1, GroupConfig::new("a").members([1])), 1), 1);

    hosts.run(3);
    hosts.host(1).admin().add(3).timeout(LONG_TIMEOUT).wait().unwrap();
    let stale = hosts.ledger(3, old);
    let stopped = stale.stopped().timeout(LONG_TIMEOUT).wait();
    assert!(matches!(stopped, Err(Error::Declined(_))), "{stopped:?}");
    assert_eq!(hosts.info("a").hosts, [NodeId(1)]);
}

#[test]
fn a_host_that_is_removed_while_it_runs_stops_its_replicas_until_it_is_added_again() {
    let hosts = Hosts::start_virtual(3, with_snapshots);
    let group = GroupConfig::new("a").members([3]);
    let ledger = hosts.ledger(3, group.clone());
    write_and_close(&ledger, Command::Add(500));
    until(|| hosts.host(1).admin().transfer_to(1).wait().is_ok());

    hosts.remove_with_force(3);
    assert_stops_for_removal(&ledger);

    hosts.host(1).admin().add(3).timeout(LONG_TIMEOUT).wait().unwrap();
    assert_eq!(hosts.host(3).wanted_groups().timeout(LONG_TIMEOUT).wait().unwrap(), ["a"]);
    assert_eq!(add(&hosts.ledger(3, group), 1), 501);
}

#[test]
fn a_host_that_has_missed_its_removal_stops_serving_a_deleted_group() {
    for is_learner in [false, true] {
        let mut hosts = Hosts::start_virtual(3, with_snapshots);
        let group = GroupConfig::new("a").members([3]);
        if is_learner {
            let action = ConfigAction::Demote { node: NodeId(3) };
            let change = ConfigChange { expect: None, action, force: false };
            let admin = hosts.host(1).admin();
            until(|| {
                admin.transfer_to(1).wait().is_ok() && admin.change(change.clone()).wait().is_ok()
            });
        }
        write_and_close(&hosts.ledger(3, group.clone()), Command::Add(500));

        hosts.stop(3);
        hosts.remove_with_force(3);
        hosts.host(1).delete_group("a").wait().unwrap();
        // A restarted leader no longer sends the removal to the former member.
        (1..=2).for_each(|id| hosts.stop(id));
        (1..=3).for_each(|id| hosts.run(id));

        assert_stops_for_removal(&hosts.ledger(3, group));
    }
}

#[track_caller]
fn assert_stops_for_removal(ledger: &Handle<Ledger>) {
    let stopped = ledger.stopped().timeout(LONG_TIMEOUT).wait();
    assert!(
        matches!(&stopped, Err(Error::Declined(reason)) if reason.contains("removed")),
        "{stopped:?}"
    );
}
