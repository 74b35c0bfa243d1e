//! Administration through a handle.

use raft_runtime::{Call, Config, Error, Health, NodeId};

use super::cluster::Cluster;
use crate::{
    harness::{Network, SHORT_TIMEOUT, block_on, until},
    machines::ledger::{Command, Ledger},
};

#[test]
fn a_client_follows_a_cluster_whose_members_are_all_replaced() {
    let mut cluster = Cluster::ledger(1);
    let client = cluster.client(1);
    client.write(Command::Add(1)).wait().unwrap();

    let peers = [(1, cluster.address(1))];
    cluster.run_with(2, |config| config.peers(peers).wait_until_added());
    client.admin().add(2).wait().unwrap();
    client.admin().remove(1).wait().unwrap();
    cluster.stop(1);

    assert_eq!(client.write(Command::Add(1)).wait().unwrap(), 2);
    assert_eq!(cluster.members(), [NodeId(2)]);
    let known = || cluster.client(2).admin().status().wait().unwrap();
    until(|| known().iter().map(|server| server.id).eq([NodeId(2)]));
}

#[test]
fn a_member_is_found_after_it_has_moved_and_the_others_have_restarted() {
    let mut cluster = Cluster::start_in(Network::Sockets, 3, raft_runtime::start::<Ledger>);
    let old = cluster.peers();
    cluster.server(1).write(Command::Add(1)).wait().unwrap();
    cluster.await_health(3, Health::Ready);

    cluster.stop(3);
    cluster.close_port(3);
    cluster.run(3);
    cluster.await_health(3, Health::Ready);

    let address_of_3 = |cluster: &Cluster<Ledger>| {
        let servers = cluster.server(1).admin().status().timeout(SHORT_TIMEOUT).wait().unwrap();
        servers.into_iter().find(|server| server.id == NodeId(3)).map(|server| server.address)
    };
    until(|| address_of_3(&cluster) == Some(cluster.address(3)));

    (1..=3).rev().for_each(|id| cluster.stop(id));
    cluster.run_with(1, |config| config.peers(old));
    until(|| address_of_3(&cluster) == Some(cluster.address(3)));
    cluster.run(3);
    assert_eq!(cluster.client(1).write(Command::Add(1)).wait().unwrap(), 2);
}

#[test]
fn members_that_disagree_on_their_settings_do_not_bootstrap() {
    let mut cluster = Cluster::<Ledger>::stopped(2, raft_runtime::start);
    let peers = cluster.peers();
    cluster.run(1);
    cluster.run_with(2, |config: Config| config.peers(peers).election_timeout(SHORT_TIMEOUT));

    assert!(cluster.server(1).write(Command::Add(1)).timeout(3 * SHORT_TIMEOUT).wait().is_err());
    assert_eq!(cluster.server(1).health().wait().unwrap(), Health::NotMember);

    cluster.stop(2);
    cluster.run(2);
    assert_eq!(cluster.server(1).write(Command::Add(1)).wait().unwrap(), 1);
}

#[test]
fn running_handles_forget_a_removed_member_once_it_has_stopped() {
    let mut cluster = Cluster::ledger(3);
    let handles = [cluster.server(1), cluster.client(1), cluster.client(3)];
    cluster.await_health(3, Health::Ready);
    for handle in &handles {
        handle.admin().status().wait().unwrap();
    }

    handles[0].admin().remove(3).wait().unwrap();
    cluster.stop(3);

    for handle in handles {
        let known = || handle.admin().status().timeout(SHORT_TIMEOUT).wait().unwrap_or_default();
        until(|| known().iter().map(|server| server.id.0).eq([1, 2]));
    }
}

#[test]
fn a_second_server_with_the_id_of_a_running_member_does_not_displace_it() {
    let mut cluster = Cluster::ledger(3);
    let admin = cluster.server(1).admin();
    admin.transfer_to(2).wait().unwrap();
    cluster.await_health(1, Health::Ready);

    let seed = cluster.address(1);
    cluster.run_with(4, |config| config.id(2).join([seed]));
    for _ in 0..20 {
        let servers = admin.status().wait().unwrap();
        assert_eq!(servers[1].address, cluster.address(2));
        cluster.server(1).sleep(SHORT_TIMEOUT / 6).wait().unwrap();
    }
    assert_eq!(cluster.client(1).write(Command::Add(1)).wait().unwrap(), 1);
    assert_eq!(cluster.server(4).health().wait().unwrap(), Health::NotMember);
}

#[test]
fn a_change_waits_briefly_for_voters_that_a_new_leader_has_not_heard_from() {
    let mut cluster = Cluster::ledger(3);
    let admin = cluster.server(1).admin();
    admin.transfer_to(2).wait().unwrap();
    cluster.stop(3);
    admin.transfer_to(1).wait().unwrap();
    cluster.await_health(1, Health::Ready);

    let error = wait_for_retried_call(&cluster, admin.remove(2)).unwrap_err();
    assert!(error.to_string().contains("needs 2 available voters"), "{error}");
}

#[test]
fn a_rejected_transfer_is_repeated_briefly() {
    let mut cluster = Cluster::ledger(1);
    let admin = cluster.server(1).admin();
    let peers = [(1, cluster.address(1))];
    cluster.run_with(2, |config| config.peers(peers).wait_until_added());
    admin.add_learner(2).wait().unwrap();
    cluster.await_health(2, Health::Ready);

    let error = wait_for_retried_call(&cluster, admin.transfer_to(2)).unwrap_err();
    assert!(matches!(&error, Error::Declined(reason) if reason.contains("learner")), "{error}");
}

/// Returns the result of `call`, and panics if it arrives within [`SHORT_TIMEOUT`].
fn wait_for_retried_call(cluster: &Cluster<Ledger>, mut call: Call<()>) -> Result<(), Error> {
    let pause = cluster.server(1).sleep(SHORT_TIMEOUT);
    block_on(async {
        tokio::select! {
            biased;
            _ = pause => {}
            result = &mut call => panic!("the call was not repeated: {result:?}"),
        }
    });
    call.wait()
}
