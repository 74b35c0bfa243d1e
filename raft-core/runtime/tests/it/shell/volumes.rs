//! Servers that start without their volume.

use std::{sync::Arc, time::Duration};

use raft_core::{ConfigAction, ConfigChange};
use raft_runtime::{
    Config, Handle, Health, Maintenance, NodeId, start, store::MemoryFs, transport::InProcess,
};

use super::{Queue, enqueue, start_error};
use crate::harness::{Network, Site, Task, sleep, wait_until};

fn config(site: &Site, id: u64) -> Config {
    site.bare_config(id).fs(Arc::new(MemoryFs::new()))
}

fn start_ready(config: Config) -> Handle<Queue> {
    let server = start(config, Queue::default()).unwrap();
    wait_until("the server is ready", || server.health().wait().unwrap() == Health::Ready);
    server
}

/// Lets n2 and n3 join n1, stops n1, and returns n2 and n3.
fn survivors_of_the_first_server(site: &Site) -> [Handle<Queue>; 2] {
    let first = start_ready(config(site, 1));
    first.write(enqueue("a")).wait().unwrap();

    let others = [2, 3].map(|id| start_ready(config(site, id).join(["n1"])));
    first.shutdown().wait().unwrap();
    others
}

#[test]
fn a_second_cluster_stops_until_an_operator_chooses_to_keep_it() {
    let site = Site::new(3, Network::Virtual);
    let _survivors = survivors_of_the_first_server(&site);
    let volume = Arc::new(MemoryFs::new());
    let on_empty_volume = || config(&site, 1).fs(volume.clone());

    // The bootstrap happens where no survivor can prevent it.
    start_ready(on_empty_volume().transport(InProcess::new())).shutdown().wait().unwrap();
    let second = start(on_empty_volume(), Queue::default()).unwrap();
    let reason = second.stopped().timeout(Duration::from_secs(60)).wait().unwrap_err().to_string();
    assert!(reason.contains("belongs to an older one"), "{reason}");
    assert_eq!(start_error(on_empty_volume()), reason);

    assert_eq!(start_ready(on_empty_volume().no_bootstrap()).read(()).wait().unwrap(), 0);
}

#[test]
fn an_automatic_join_replaces_a_lost_disk_in_its_role() {
    let site = Site::new(3, Network::Virtual);
    let [survivor, _other] = survivors_of_the_first_server(&site);
    let peers = [(2, "n2"), (3, "n3")];
    let replace = |id| start_ready(config(&site, id).peers(peers).auto_join());
    let voter = replace(1);

    let learner =
        start(config(&site, 4).peers(peers).wait_until_added(), Queue::default()).unwrap();
    survivor.admin().add_learner(4).wait().unwrap();
    learner.shutdown().wait().unwrap();
    let _learner = replace(4);

    let members = survivor.admin().configuration().wait().unwrap().configuration;
    assert_eq!(members.voters(), [1, 2, 3].map(NodeId));
    assert!(members.is_member(NodeId(4)));
    assert_eq!(voter.read(()).wait().unwrap(), 1);
}

#[test]
fn a_replaced_volume_that_returns_is_rebuilt() {
    for is_removed_first in [false, true] {
        let site = Site::new(3, Network::Virtual);
        let [survivor, _other] = survivors_of_the_first_server(&site);
        let pod = || config(&site, 1).peers([(2, "n2"), (3, "n3")]).auto_join();
        let volume = Arc::new(MemoryFs::new());

        let original = start_ready(pod().fs(volume.clone()));
        if is_removed_first {
            survivor.admin().remove(1).wait().unwrap();
            wait_until("n1 knows", || original.health().wait().unwrap() == Health::NotMember);
        }
        original.shutdown().wait().unwrap();

        let replacement = start_ready(pod());
        replacement.write(enqueue("b")).wait().unwrap();
        replacement.shutdown().wait().unwrap();

        let returned = start_ready(pod().fs(volume));
        assert_eq!(returned.read(()).wait().unwrap(), 2);
        let members = survivor.admin().configuration().wait().unwrap().configuration;
        assert_eq!(members.voters(), [1, 2, 3].map(NodeId));
    }
}

#[test]
fn a_removed_server_with_a_damaged_volume_joins_again() {
    let site = Site::new(3, Network::Virtual);
    let [survivor, _other] = survivors_of_the_first_server(&site);
    let volume = tempfile::tempdir().unwrap();
    let pod = || {
        let config = Config::new().id(1).listen("n1").data(volume.path());
        config.transport(site.transport()).peers([(2, "n2"), (3, "n3")]).auto_join()
    };

    start_ready(pod()).shutdown().wait().unwrap();
    survivor.admin().remove(1).wait().unwrap();
    std::fs::write(volume.path().join("MANIFEST"), "garbage").unwrap();

    assert_eq!(start_ready(pod()).read(()).wait().unwrap(), 1);
    let members = survivor.admin().configuration().wait().unwrap().configuration;
    assert_eq!(members.voters(), [1, 2, 3].map(NodeId));
}

#[test]
fn a_voter_that_is_lost_in_a_joint_configuration_with_a_witness_is_repaired() {
    let site = Site::new(3, Network::Virtual);
    let pod = |id| config(&site, id).peers([(1, "n1")]).auto_join();
    let leader = start_ready(config(&site, 1));
    let [_second, _third, lost] = [2, 3, 4].map(|id| start_ready(pod(id)));

    let admin = leader.admin();
    let change = |action| admin.change(ConfigChange { expect: None, action, force: false });
    let members = || admin.configuration().wait().unwrap().configuration;
    let voters = [1, 3, 4].map(NodeId);
    change(ConfigAction::ToWitness { node: NodeId(3) }).wait().unwrap();

    let replace = ConfigAction::ReplaceVoters { voters: voters.into(), explicit_leave: true };
    let replacing = Task::spawn(change(replace));
    wait_until("the configuration is joint", || members().is_joint());

    lost.shutdown().wait().unwrap();
    let repaired = start(pod(4), Queue::default()).unwrap();
    // The leader must have stopped counting on the lost disk.
    sleep(Duration::from_secs(5));

    change(ConfigAction::LeaveJoint).wait().unwrap();
    wait_until("n4 is repaired", || repaired.health().wait().unwrap() == Health::Ready);
    assert_eq!(members().voters(), voters);
    replacing.join().unwrap();
}

#[test]
fn a_start_that_has_found_no_cluster_does_not_prevent_a_bootstrap() {
    let site = Site::new(3, Network::Virtual);
    let volume = Arc::new(MemoryFs::new());
    let initial = |id| config(&site, id).peers([(1, "n1"), (2, "n2")]).auto_join();

    let early = config(&site, 1).fs(volume.clone()).peers([(2, "n2")]).auto_join();
    let early = start(early, Queue::default()).unwrap();
    assert_eq!(early.health().wait().unwrap(), Health::NotMember);
    early.shutdown().wait().unwrap();

    let _second = start(initial(2), Queue::default()).unwrap();
    start_ready(initial(1).fs(volume)).write(enqueue("a")).wait().unwrap();
}

#[test]
fn an_automatic_join_does_not_discard_a_restored_backup() {
    let site = Site::new(3, Network::Virtual);
    let survivors = survivors_of_the_first_server(&site);
    let scratch = tempfile::tempdir().unwrap();
    let [backup, data] = ["backup", "data"].map(|name| scratch.path().join(name));
    survivors[0].admin().backup(&backup).wait().unwrap();

    Maintenance::new().restore(&backup, &data).unwrap();
    let restored = || {
        let config = Config::new().id(1).data(&data).transport(site.transport());
        config.peers([(1, "n1"), (2, "n2"), (3, "n3")]).auto_join()
    };
    assert!(start_error(restored().join(["n2"])).contains("has a restored backup"));

    let server = start(restored(), Queue::default()).unwrap();
    sleep(Duration::from_secs(3));
    assert_eq!(server.health().wait().unwrap(), Health::NotMember);
}
