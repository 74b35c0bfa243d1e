//! Listing, creating and deleting groups through the catalogue.

use raft_runtime::{Error, GroupConfig, GroupInfo, GroupPhase, Health, NodeId};

use super::hosts::{Hosts, local_total, with_snapshots, write_and_close};
use crate::{
    harness::{LONG_TIMEOUT, SHORT_TIMEOUT, until},
    machines::ledger::{Command, Query, add},
};

fn ids<const N: usize>(ids: [u64; N]) -> Vec<NodeId> {
    ids.map(NodeId).into()
}

fn all_groups(hosts: &Hosts) -> Vec<GroupInfo> {
    hosts.host(1).all_groups().wait().unwrap()
}

#[test]
fn a_client_lists_all_groups_with_their_members() {
    let mut hosts = Hosts::start(3, |config| config);
    let ledgers = hosts.ledgers("b");
    add(&ledgers[0], 1);
    hosts.ledger(1, GroupConfig::new("a").members([1, 2]));
    until(|| ledgers[0].admin().remove(2).wait().is_ok());
    hosts.stop(3);

    let client = hosts.client();
    until(|| {
        let groups = client.all_groups().wait().unwrap();
        groups.len() == 2 && groups[1].voters == ids([1, 3]) && groups[1].unavailable == ids([3])
    });
    let groups = client.all_groups().wait().unwrap();
    assert_eq!((groups[0].name.as_str(), groups[0].phase), ("a", GroupPhase::Creating));
    assert_eq!((groups[1].phase, &groups[1].hosts), (GroupPhase::Live, &ids([1, 2, 3])));
}

#[test]
fn a_list_of_many_groups_has_several_pages() {
    let hosts = Hosts::start(1, |config| config);
    let names: Vec<_> = (0..150).map(|number| format!("{number:0250}")).collect();
    for name in &names {
        hosts.ledger(1, name);
    }

    until(|| all_groups(&hosts).iter().map(|group| &group.name).eq(&names));
}

#[test]
fn one_call_deletes_a_group_on_all_hosts() {
    let hosts = Hosts::start(3, |config| config);
    let ledgers = hosts.ledgers("a");
    add(&ledgers[0], 5);
    ledgers[2].shutdown().wait().unwrap();
    let first = all_groups(&hosts)[0].generation;

    hosts.client().delete_group("a").wait().unwrap();
    assert_eq!(all_groups(&hosts), []);
    assert!(ledgers.iter().all(|ledger| ledger.stopped().wait().is_ok()));
    assert!((1..=3).all(|id| hosts.groups(id).is_empty()));
    hosts.client().delete_group("a").wait().unwrap();

    assert_eq!(add(&hosts.ledgers("a")[0], 1), 1);
    assert!(all_groups(&hosts)[0].generation > first);
}

#[test]
fn a_majority_of_hosts_does_not_create_a_group_whose_members_are_down() {
    let mut hosts = Hosts::start(3, |config| config);
    add(&hosts.ledger(3, GroupConfig::new("a").members([3])), 5);
    hosts.stop(3);

    let second = hosts.ledger(1, GroupConfig::new("a").members([1]));
    assert!(second.read(Query::Total).timeout(15 * SHORT_TIMEOUT).wait().is_err());

    hosts.run(3);
    hosts.ledger(3, "a");
    assert_eq!(add(&second, 1), 6);
}

#[test]
fn a_name_is_created_again_when_its_last_leftover_is_deleted() {
    let hosts = Hosts::start(3, |config| config);
    let ledgers = hosts.ledgers("a");
    add(&ledgers[0], 5);
    until(|| local_total(&ledgers[2]) == Some(5));
    until(|| ledgers[0].admin().remove(3).wait().is_ok());
    (1..=2).for_each(|id| hosts.host(id).delete("a").wait().unwrap());

    let [ledger, _] = [1, 2].map(|id| hosts.ledger(id, GroupConfig::new("a").members([1, 2])));
    assert!(ledger.read(Query::Total).timeout(3 * SHORT_TIMEOUT).wait().is_err());
    hosts.host(3).delete("a").wait().unwrap();
    assert_eq!(add(&ledger, 1), 1);
}

#[test]
fn a_group_restarts_and_serves_without_a_quorum_of_hosts() {
    let mut hosts = Hosts::start(3, |config| config);
    let group = GroupConfig::new("a").members([1]);
    write_and_close(&hosts.ledger(1, group.clone()), Command::Add(5));
    (1..=3).for_each(|id| hosts.stop(id));

    hosts.run(1);
    assert_eq!(add(&hosts.ledger(1, group), 1), 6);
}

#[test]
fn a_host_is_removed_only_if_its_groups_can_do_without_it() {
    let mut hosts = Hosts::start(5, |config| config);
    let group = GroupConfig::new("a").members([1, 4, 5]);
    let [ledger, ..] = [1, 4, 5].map(|id| hosts.ledger(id, group.clone()));
    add(&ledger, 1);
    until(|| (1..=5).all(|id| hosts.has_health(id, Health::Ready)));
    let admin = hosts.host(1).admin();
    let is_declined = |id: u64, text: &str| match admin.remove(id).wait() {
        Err(Error::Declined(reason)) => reason.contains(text),
        _ => false,
    };
    assert!(is_declined(4, "is a member of the groups `a`"));

    hosts.stop(4);
    until(|| admin.remove(4).wait().is_ok());
    hosts.stop(5);
    until(|| is_declined(5, "the groups `a` have no quorum without"));

    hosts.remove_with_force(5);
    assert_eq!(admin.members().wait().unwrap().len(), 3);
}

#[test]
fn a_name_is_created_again_with_a_host_that_was_down_during_the_deletion() {
    let mut hosts = Hosts::start(3, with_snapshots);
    let old = hosts.ledgers("a");
    add(&old[0], 5);
    until(|| local_total(&old[2]) == Some(5));

    hosts.stop(3);
    hosts.host(1).delete_group("a").wait().unwrap();
    let new = hosts.ledgers("a");

    hosts.run(3);
    hosts.ledger(3, "a");
    hosts.open_wanted(3);
    assert_eq!(new[0].read(Query::Total).timeout(LONG_TIMEOUT).wait().unwrap(), 0);
}

#[test]
fn a_name_can_be_opened_directly_after_its_deletion() {
    let hosts = Hosts::start(3, with_snapshots);
    let client = hosts.client();
    for round in 0..10 {
        let ledgers = hosts.ledgers("a");
        let total = ledgers[round % 3].write(Command::Add(1)).timeout(LONG_TIMEOUT).wait();
        assert_eq!(total.unwrap(), 1, "round {round}");
        client.delete_group("a").wait().unwrap();
    }
}

#[test]
fn a_host_that_was_repaired_before_its_first_group_creates_groups_in_a_new_cluster() {
    let mut hosts = Hosts::start(3, |config| config);
    hosts.await_ready();

    hosts.damage(3);
    until(|| hosts.was_rebuilt(3));
    hosts.await_ready();
    assert_eq!(add(&hosts.ledger(3, GroupConfig::new("a").members([3])), 1), 1);
}

#[test]
fn a_new_cluster_lists_its_groups() {
    assert_eq!(all_groups(&Hosts::start(3, |config| config)), []);
}
