//! Servers that join under awkward circumstances, and changes that outlive the disk that they meant.

use std::{path::Path, time::Duration};

use raft_core::{ConfigExpect, Configuration, Incarnation};
use raft_runtime::{
    Admin, ConfigAction, ConfigChange, GroupConfig, Handle, Health, NodeId, Runtime,
};

use super::{
    cluster::Cluster,
    hosts::{Hosts, local_total, with_snapshots},
};
use crate::{
    harness::{Task, until},
    machines::ledger::{Ledger, add},
};

/// The time in which a wrong membership change would be made.
const OBSERVATION: Duration = Duration::from_secs(3);
/// The id of a server that never runs, so that its address is silent.
const NEVER_STARTED: u64 = 99;

/// Starts `count` voters that server 1 leads.
fn led_by_first(count: u64) -> (Cluster<Ledger>, Admin) {
    let cluster = Cluster::ledger(count);
    let admin = cluster.server(1).admin();
    add(&cluster.server(1), 1);
    (1..=count).for_each(|id| cluster.await_health(id, Health::Ready));
    until(|| admin.transfer_to(1).wait().is_ok());
    (cluster, admin)
}

/// Starts three voters, and has server 4 as a learner that is down.
fn with_stopped_learner() -> (Cluster<Ledger>, Admin) {
    let (mut cluster, admin) = led_by_first(4);
    let demotion = change(ConfigAction::Demote { node: NodeId(4) });
    until(|| admin.change(demotion.clone()).wait().is_ok());
    cluster.stop(4);
    (cluster, admin)
}

const fn change(action: ConfigAction) -> ConfigChange {
    ConfigChange { expect: None, action, force: false }
}

fn configuration(admin: &Admin) -> Configuration {
    admin.configuration().wait().unwrap().configuration
}

fn corrupt(directory: &Path) {
    std::fs::write(directory.join("MANIFEST"), "corrupt").unwrap();
}

fn observe(server: &Handle<Ledger>) {
    server.sleep(OBSERVATION).wait().unwrap();
}

/// Lets a further server with the id of a member try to join for a while.
fn run_namesake(cluster: &Cluster<Ledger>, id: u64, directory: &Path) {
    let config = cluster.outsider(id).data(directory);
    let server = raft_runtime::start(config.join([cluster.address(1)]), Ledger::default()).unwrap();
    observe(&server);
    server.shutdown().wait().unwrap();
}

#[test]
fn a_damaged_joining_server_does_not_displace_a_member_that_is_down() {
    let (mut cluster, admin) = led_by_first(3);
    let before = configuration(&admin);
    cluster.stop(3);

    let directory = tempfile::tempdir().unwrap();
    run_namesake(&cluster, 3, directory.path());
    corrupt(directory.path());
    run_namesake(&cluster, 3, directory.path());
    assert_eq!(configuration(&admin), before);
}

#[test]
fn a_repaired_learner_does_not_get_the_role_that_a_namesake_has_asked_for() {
    let (mut cluster, admin) = with_stopped_learner();
    run_namesake(&cluster, 4, tempfile::tempdir().unwrap().path());

    corrupt(&cluster.data(4));
    cluster.run(4);
    cluster.await_health(4, Health::Ready);
    assert_eq!(configuration(&admin).learners(), [NodeId(4)]);
}

#[test]
fn a_server_whose_id_was_added_without_a_disk_joins() {
    let (mut cluster, admin) = led_by_first(3);
    let node = NodeId(4);
    let addition = ConfigAction::AddLearner { node, incarnation: Incarnation(0), witness: false };
    admin.change(change(addition)).wait().unwrap();

    cluster.run(4);
    until(|| configuration(&admin).is_voter(node));
}

/// Stops and damages server 10, whose join the limit of nine voters has held up, and makes room for it.
fn with_interrupted_join() -> (Cluster<Ledger>, Admin) {
    let (mut cluster, admin) = led_by_first(9);
    cluster.run(10);
    until(|| local_total(&cluster.server(10)) == Some(1));
    observe(&cluster.server(10));

    cluster.stop(10);
    corrupt(&cluster.data(10));
    until(|| admin.remove(9).wait().is_ok());
    (cluster, admin)
}

#[test]
fn a_joining_server_that_was_removed_stays_out_after_damage() {
    let (mut cluster, admin) = with_interrupted_join();
    admin.remove(10).wait().unwrap();

    cluster.run(10);
    observe(&cluster.server(10));
    assert!(!configuration(&admin).is_member(NodeId(10)));
}

#[test]
fn a_joining_server_that_has_lost_its_record_becomes_a_voter() {
    let (mut cluster, admin) = with_interrupted_join();
    std::fs::remove_file(cluster.data(10).join("MEMBERS")).unwrap();

    cluster.run(10);
    until(|| configuration(&admin).is_voter(NodeId(10)));
}

/// Adds and removes server `id`, whose directory shows only that it has begun to join.
fn add_and_remove_unnoticed(cluster: &mut Cluster<Ledger>, admin: &Admin, id: u64) {
    let silent = cluster.address(NEVER_STARTED);
    cluster.run_with(id, |config| config.join([silent]));
    observe(&cluster.server(id));
    cluster.stop(id);

    // Only a copy of the directory learns of the addition.
    let copy = tempfile::tempdir().unwrap();
    for file in cluster.data(id).read_dir().unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    let seed = cluster.address(1);
    cluster.run_with(id, |config| config.data(copy.path()).join([seed]));
    until(|| configuration(admin).is_voter(NodeId(id)));
    cluster.stop(id);
    until(|| admin.remove(id).wait().is_ok());
    // The old leader would keep sending its log to the removed server for a while.
    until(|| admin.transfer_to(2).wait().is_ok());
}

#[test]
fn a_removed_server_that_has_not_recorded_its_addition_stays_out() {
    let (mut cluster, admin) = led_by_first(3);
    add_and_remove_unnoticed(&mut cluster, &admin, 4);

    cluster.run(4);
    observe(&cluster.server(1));
    assert!(!configuration(&admin).is_member(NodeId(4)));
}

#[test]
fn a_removed_server_does_not_rely_on_a_member_that_has_missed_the_removal() {
    let (mut cluster, admin) = led_by_first(5);
    cluster.stop(5);
    add_and_remove_unnoticed(&mut cluster, &admin, 6);
    (1..=4).for_each(|id| cluster.stop(id));

    // The first attempt of server 6 times out while only the outdated server 5 is running.
    let seed = cluster.address(5);
    cluster.run(5);
    cluster.run_with(6, |config| config.join([seed]).call_timeout(OBSERVATION));
    cluster.server(5).sleep(OBSERVATION + Duration::from_secs(1)).wait().unwrap();
    (1..=4).for_each(|id| cluster.run(id));

    cluster.await_health(1, Health::Ready);
    observe(&cluster.server(1));
    assert!(!configuration(&cluster.server(1).admin()).is_member(NodeId(6)));
}

#[test]
fn the_claim_of_a_replica_does_not_undo_its_removal() {
    // The limit of nine voters keeps the tenth replica a learner.
    let hosts = Hosts::start_virtual(9, |config| config);
    let ledgers = hosts.ledgers("a");
    let admin = ledgers[0].admin();
    add(&ledgers[0], 1);

    let config = hosts.outsider(10).data(hosts.data(10));
    let tenth = Runtime::start(config.join([hosts.address(1)])).unwrap();
    let learner = tenth.group(GroupConfig::new("a").join(), Ledger::default()).unwrap();
    until(|| local_total(&learner) == Some(1));

    until(|| admin.remove(10).wait().is_ok());
    observe(&ledgers[0]);
    assert!(!configuration(&admin).is_member(NodeId(10)));

    // The catalogue no longer counts on the replica, so its host may leave.
    until(|| tenth.all_groups().wait().is_ok_and(|groups| groups[0].joining.is_empty()));
    let client = Runtime::connect_with(hosts.default_client_config(1)).unwrap();
    until(|| client.admin().remove(10).wait().is_ok());
    tenth.shutdown().wait().unwrap();
}

#[test]
fn a_removed_replica_stays_out_under_a_leader_that_has_never_seen_it() {
    // The limit of nine voters keeps the tenth replica a learner.
    let mut hosts = Hosts::start_virtual(9, with_snapshots);
    let ledgers = hosts.ledgers("a");
    let admin = ledgers[0].admin();
    add(&ledgers[0], 1);
    until(|| local_total(&ledgers[8]) == Some(1));
    hosts.stop(9);

    let config = hosts.outsider(10).data(hosts.data(10));
    let tenth = Runtime::start(config.join([hosts.address(1)])).unwrap();
    let learner = tenth.group(GroupConfig::new("a").join(), Ledger::default()).unwrap();
    until(|| local_total(&learner) == Some(1));
    add(&ledgers[0], 1);
    until(|| local_total(&learner) == Some(2));
    tenth.shutdown().wait().unwrap();

    // Host 9 catches up from a snapshot, which shows neither the addition nor the removal.
    until(|| admin.remove(10).wait().is_ok());
    for _ in 0..20 {
        add(&ledgers[0], 1);
    }
    hosts.run(9);
    let _ninth = hosts.ledger(9, "a");
    until(|| admin.transfer_to(9).wait().is_ok());
    let before = admin.configuration().wait().unwrap();

    let config = hosts.outsider(10).data(hosts.data(10));
    let tenth = Runtime::start(config.join([hosts.address(1)])).unwrap();
    let _learner = tenth.group(GroupConfig::new("a").join(), Ledger::default()).unwrap();
    observe(&ledgers[0]);
    assert_eq!(admin.configuration().wait().unwrap().index, before.index);
    tenth.shutdown().wait().unwrap();
}

#[test]
fn a_namesake_of_a_running_member_learns_of_its_rejection() {
    let (cluster, _admin) = led_by_first(3);
    let directory = tempfile::tempdir().unwrap();
    let config = cluster.outsider(3).data(directory.path());
    let server = raft_runtime::start(config.join([cluster.address(1)]), Ledger::default()).unwrap();

    // The server counts the rejections that it logs.
    let shows_rejection = |line: &str| {
        line.contains("foreign_connections") && !line.starts_with('#') && !line.ends_with(" 0")
    };
    until(|| server.metrics().wait().unwrap().lines().any(shows_rejection));
    server.shutdown().wait().unwrap();
}

#[test]
fn a_pending_promotion_spares_the_next_disk() {
    for expect in [None, Some(ConfigExpect::Voters([1, 2, 3].map(NodeId).into()))] {
        let (mut cluster, admin) = with_stopped_learner();
        let leader = cluster.server(1);
        observe(&leader);

        let action = ConfigAction::Promote { node: NodeId(4), if_ready: true };
        let promotion = Task::spawn(admin.change(ConfigChange { expect, action, force: false }));
        observe(&leader);

        admin.remove(4).wait().unwrap();
        std::fs::remove_dir_all(cluster.data(4)).unwrap();
        cluster.run(4);
        admin.add_learner(4).wait().unwrap();

        assert!(promotion.join().is_err());
        assert_eq!(configuration(&admin).learners(), [NodeId(4)]);
    }
}
