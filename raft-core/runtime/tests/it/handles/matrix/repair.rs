//! The repair of a corrupt data directory from the other members.

use std::fs;

use raft_runtime::{Error, Health};

use super::{
    account::Form,
    cluster::{ALL, Admission, Cluster, NO_SNAPSHOTS, SNAPSHOT_INTERVAL, Variant},
};
use crate::{
    harness::{SHORT_TIMEOUT, contents, wait_until},
    machines::ledger::{Query, add},
};

matrix!(
    Virtual:
    a_corrupt_voter_gets_its_data_and_its_vote_back,
    a_corrupt_voter_is_repaired_before_the_first_snapshot,
    a_corrupt_learner_gets_its_data_back_and_stays_a_learner,
    a_running_leader_is_repaired_and_its_handle_continues,
    a_corrupt_server_is_damaged_and_keeps_its_files_until_the_others_have_a_quorum,
    without_repair_a_corrupt_server_does_not_start,
);

/// Stops the server `id`, and corrupts its data directory.
fn stop_and_corrupt(cluster: &mut Cluster<impl Form>, id: u64) {
    cluster.stop(&[id]);
    fs::write(cluster.data(id).join("MANIFEST"), "corrupt").unwrap();
}

/// Waits until the server `id` has been rebuilt, and all servers are ready and have `total`.
#[track_caller]
fn await_repair(cluster: &Cluster<impl Form>, id: u64, total: u64) {
    wait_until("the corrupt files were set aside", || cluster.was_rebuilt(id));
    cluster.await_total(total);
}

/// Checks that the server `id` is a voter, by making it the leader and stopping another voter.
#[track_caller]
fn assert_votes(cluster: &mut Cluster<impl Form>, id: u64, total: u64) {
    cluster.elect(id);
    cluster.stop(&[id % 3 + 1]);
    assert_eq!(add(&cluster.server(id), 1), total + 1);
}

fn a_corrupt_voter_gets_its_data_and_its_vote_back<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let total = cluster.count_up(3 * SNAPSHOT_INTERVAL);
    cluster.await_total(total);

    stop_and_corrupt(&mut cluster, 3);
    let imports = cluster.database(3).imports();
    // The repair restores the former role, so the server must not wait for an operator.
    cluster.start_as(3, Admission::WaitUntilAdded).unwrap();

    await_repair(&cluster, 3, total);
    assert_eq!(cluster.database(3).imports() > imports, M::HAS_DATABASE);
    assert_votes(&mut cluster, 3, total);
}

fn a_corrupt_voter_is_repaired_before_the_first_snapshot<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::stopped(variant);
    cluster.snapshot_interval = NO_SNAPSHOTS;
    cluster.start(&ALL);
    cluster.count_up(3);
    cluster.await_total(3);

    stop_and_corrupt(&mut cluster, 3);
    cluster.start(&[3]);
    await_repair(&cluster, 3, 3);
    assert_votes(&mut cluster, 3, 3);
}

fn a_corrupt_learner_gets_its_data_back_and_stays_a_learner<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::with_spare(variant);
    let admin = cluster.server(1).admin();
    cluster.count_up(1);
    admin.add_learner(3).wait().unwrap();
    let total = cluster.count_up(3 * SNAPSHOT_INTERVAL);
    cluster.await_total(total);

    // A new server that joins would become a voter.
    stop_and_corrupt(&mut cluster, 3);
    cluster.start_as(3, Admission::Join).unwrap();
    await_repair(&cluster, 3, total);

    let error = admin.transfer_to(3).wait().unwrap_err();
    assert!(matches!(&error, Error::Declined(reason) if reason.contains("learner")), "{error}");
    cluster.count_up(1);
    cluster.await_total(total + 1);
}

fn a_running_leader_is_repaired_and_its_handle_continues<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let handle = cluster.server(3);
    cluster.elect(3);
    let total = cluster.count_up(3 * SNAPSHOT_INTERVAL);
    cluster.await_total(total);

    let imports = cluster.database(3).imports();
    fs::remove_file(cluster.data(3).join("FORMAT")).unwrap();
    await_repair(&cluster, 3, total);

    assert_eq!(add(&handle, 1), total + 1);
    assert_votes(&mut cluster, 3, total + 1);
    assert_eq!(cluster.database(3).imports() > imports, M::HAS_DATABASE);
}

fn a_corrupt_server_is_damaged_and_keeps_its_files_until_the_others_have_a_quorum<M: Form>(
    variant: Variant,
) {
    let mut cluster = Cluster::<M>::ready(variant);
    let total = cluster.count_up(3 * SNAPSHOT_INTERVAL);
    cluster.await_total(total);
    cluster.stop(&[2]);
    stop_and_corrupt(&mut cluster, 3);
    let files = contents(&cluster.data(3));

    cluster.start(&[3]);
    assert_eq!(cluster.probe(3), Some(Health::Damaged));
    cluster.await_health(1, Health::NoLeader);
    let read = cluster.server(3).read(Query::Total).timeout(SHORT_TIMEOUT).wait();
    assert!(matches!(read, Err(Error::TimedOut(_))), "{read:?}");
    assert!(contents(&cluster.data(3)) == files, "the corrupt server has changed its files");

    cluster.start(&[2]);
    await_repair(&cluster, 3, total);
    assert_votes(&mut cluster, 3, total);
}

fn without_repair_a_corrupt_server_does_not_start<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    cluster.count_up(1);
    cluster.stop(&[3]);
    fs::remove_file(cluster.data(3).join("MANIFEST")).unwrap();
    let files = contents(&cluster.data(3));

    cluster.repairs = false;
    let error = cluster.start_as(3, Admission::Bootstrap).unwrap_err();
    assert!(error.to_string().contains("n3/MANIFEST is damaged"), "{error}");
    assert!(contents(&cluster.data(3)) == files, "the rejected start has changed the files");
}
