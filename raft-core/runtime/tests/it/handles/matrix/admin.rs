//! Administration through a handle.

use raft_runtime::{Error, Health, Never, NodeId, Role};

use super::{
    account::Form,
    cluster::{ALL, Admission, Cluster, SNAPSHOT_INTERVAL, Variant},
};
use crate::{
    harness::{SHORT_TIMEOUT, block_on, wait_until},
    machines::ledger::{Command, add},
};

matrix!(
    VirtualSockets:
    leadership_moves_to_a_chosen_voter_or_to_any_other,
    a_learner_gets_the_state_and_leads_only_after_its_promotion,
    a_joining_server_gets_the_state_and_becomes_a_voter,
    the_leader_is_removed_while_another_change_is_in_progress,
    the_status_shows_every_server_and_an_upgrade_needs_them_all,
    a_new_command_is_accepted_once_the_version_is_raised,
    a_command_that_panics_is_skipped,
);

fn leadership_moves_to_a_chosen_voter_or_to_any_other<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);

    for (total, id) in (1..).zip([2, 3, 1]) {
        client.admin().transfer_to(id).wait().unwrap();
        assert_eq!(cluster.leader(), id);
        assert_eq!(add(&client, 1), total);
    }

    let successor = client.admin().transfer().wait().unwrap();
    assert_ne!(successor, NodeId(1));
    assert_eq!(cluster.leader(), successor.0);
}

fn a_learner_gets_the_state_and_leads_only_after_its_promotion<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::with_spare(variant);
    let admin = cluster.server(1).admin();
    let total = cluster.count_up(3 * SNAPSHOT_INTERVAL);
    assert_eq!(cluster.member_ids(), [1, 2]);
    cluster.await_health(3, Health::NotMember);

    admin.add_learner(3).wait().unwrap();
    cluster.await_total(total);
    assert_eq!(cluster.member_ids(), ALL);
    let error = admin.transfer_to(3).wait().unwrap_err();
    assert!(matches!(&error, Error::Declined(reason) if reason.contains("learner")), "{error}");

    wait_until("the learner was promoted", || admin.promote(3).wait().is_ok());
    cluster.elect(3);
    assert_eq!(add(&cluster.server(3), 1), total + 1);
}

fn a_joining_server_gets_the_state_and_becomes_a_voter<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::with_spare(variant);
    let total = cluster.count_up(3 * SNAPSHOT_INTERVAL);

    cluster.stop(&[3]);
    cluster.start_as(3, Admission::Join).unwrap();
    cluster.await_total(total);
    assert_eq!(cluster.database(3).imports() > 0, M::HAS_DATABASE);

    cluster.elect(3);
    assert_eq!(add(&cluster.server(3), 1), total + 1);
}

fn the_leader_is_removed_while_another_change_is_in_progress<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let admin = cluster.server(3).admin();
    cluster.elect(1);

    block_on(async { tokio::try_join!(admin.remove(2), admin.remove(1)) }).unwrap();
    assert_eq!(admin.members().wait().unwrap(), [NodeId(3)]);

    cluster.stop(&[1, 2]);
    assert_eq!(add(&cluster.server(3), 1), 1);
}

fn the_status_shows_every_server_and_an_upgrade_needs_them_all<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let admin = cluster.client(1).admin();
    admin.raise_version().wait().unwrap();

    cluster.stop(&[3]);
    let error = admin.raise_version().wait().unwrap_err();
    assert!(matches!(&error, Error::Declined(reason) if reason.contains("n3")), "{error}");

    wait_until("the status showed a leader, and no report of n3", || {
        let servers = admin.status().wait().unwrap();
        let roles: Vec<_> =
            servers.into_iter().map(|server| Some(server.status.ok()?.role)).collect();
        roles.len() == 3 && roles.contains(&Some(Role::Leader)) && roles[2].is_none()
    });
}

fn a_new_command_is_accepted_once_the_version_is_raised<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::upgraded(variant);
    let client = cluster.client(1);
    let error = client.write(Command::ReportVersion).wait().unwrap_err();
    assert!(matches!(error, Error::Rejected(Never::Version { needs: 2, version: 1 })), "{error}");

    client.admin().raise_version().wait().unwrap();
    assert_eq!(client.write(Command::ReportVersion).wait().unwrap(), 2);

    // After these writes, only the snapshots and checkpoints record the version.
    cluster.count_up(2 * SNAPSHOT_INTERVAL);
    cluster.stop(&ALL);
    cluster.start(&ALL);
    assert_eq!(client.write(Command::ReportVersion).wait().unwrap(), 2);
}

fn a_command_that_panics_is_skipped<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::stopped(variant);
    cluster.initial_members = vec![1];
    cluster.start(&[1]);
    cluster.start_as(2, Admission::WaitUntilAdded).unwrap();
    cluster.start_as(3, Admission::WaitUntilAdded).unwrap();
    let client = cluster.client(1);
    add(&client, 1);

    let error = client.write(Command::Panic).timeout(3 * SHORT_TIMEOUT).wait().unwrap_err();
    assert!(error.is_unknown(), "{error}");
    cluster.await_health(1, Health::Failed);

    let servers = client.admin().status().wait().unwrap();
    let entry = servers[0].status.as_ref().unwrap().failed_entry.unwrap();
    let skipped = client.admin().skip(entry.index, entry.digest).wait();
    assert!(skipped.as_ref().err().is_none_or(Error::is_unknown), "{skipped:?}");
    let stopped = cluster.server(1).stopped().wait();
    assert!(matches!(stopped, Err(Error::Halted(_))), "{stopped:?}");

    let _may_report_the_halt = cluster.try_stop(&[1]);
    cluster.start(&[1]);
    assert_eq!(add(&client, 1), 2);
}
