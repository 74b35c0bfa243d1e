//! Recovery from a lost majority with several survivors.

use raft_runtime::{Maintenance, NodeId};

use super::{
    cluster::{Cluster, Kind, lose_manifest},
    list::{ListOnDisk, Subject, in_memory_and_on_disk},
};

in_memory_and_on_disk!(several_survivors_get_the_data_of_the_best_one_and_can_be_repaired,);

/// Backs up the stopped server `id`, and returns the list that a restored server has.
fn backed_up<M: Subject>(cluster: &Cluster<M>, id: u64) -> Vec<u32> {
    let mut restored = Cluster::<M>::new(Kind::Files);
    let file = restored.path("backup");
    let machine = M::open(&cluster.database(id));
    let backup = Maintenance::new().backup(cluster.data(id), &file, machine).unwrap();
    let plan = Maintenance::new().plan_recovery(&[cluster.data(id)]).unwrap();
    assert_eq!(backup.index, plan.kept.index);

    Maintenance::new().restore(&file, restored.data(1)).unwrap();
    restored.start_with(1, restored.config(1).peers([(1, "n1")])).unwrap();
    restored.server(1).read(()).wait().unwrap()
}

/// Returns a stopped cluster in which nodes 1 to 3 are the survivors of seven, and node 2 has the
/// longest log.
fn three_of_seven<M: Subject>(writes: u32) -> Cluster<M> {
    let mut cluster = Cluster::new(Kind::Files);
    let peers = [(1, "n1"), (2, "n2"), (3, "n3"), (4, "n4"), (5, "n5"), (6, "n6"), (7, "n7")];
    for (id, _) in peers {
        cluster.start_with(id, cluster.config(id).peers(peers)).unwrap();
    }
    cluster.write(writes);
    cluster.wait_until_healed();

    cluster.stop(&[1, 3]);
    cluster.write(2);
    cluster.wait_until_healed();
    cluster.stop(&[2, 4, 5, 6, 7]);
    cluster
}

fn several_survivors_get_the_data_of_the_best_one_and_can_be_repaired<M: Subject>() {
    let mut cluster = three_of_seven::<M>(20);
    let dirs = [1, 2, 3].map(|id| cluster.data(id));
    let recovery = Maintenance::new().recover(&dirs, M::open(&cluster.database(2))).unwrap();
    assert_eq!(recovery.source, NodeId(2));
    assert_eq!(backed_up(&cluster, 1), cluster.expected());

    lose_manifest(&cluster, 3);
    cluster.start(&[1, 2, 3]);
    cluster.write(1);
    cluster.wait_until_healed();
    assert!(cluster.was_rebuilt(3));
}

#[test]
fn a_recovery_names_the_survivor_whose_database_it_needs() {
    let cluster = three_of_seven::<ListOnDisk>(20);
    let dirs = [1, 2, 3].map(|id| cluster.data(id));
    let before = [1, 2, 3].map(|id| cluster.contents(id));

    let recovered = Maintenance::new().recover(&dirs, ListOnDisk::open(&cluster.database(1)));
    let error = recovered.unwrap_err().to_string();
    assert!(error.contains("repeat the command with the database of n2"), "{error}");
    assert!([1, 2, 3].map(|id| cluster.contents(id)) == before);
}

#[test]
fn a_recovery_does_not_claim_the_empty_database_of_another_survivor() {
    let mut cluster = three_of_seven::<ListOnDisk>(1);
    assert!(!cluster.database(1).exists());
    let dirs = [1, 2, 3].map(|id| cluster.data(id));
    Maintenance::new().recover(&dirs, ListOnDisk::open(&cluster.database(1))).unwrap();

    cluster.start(&[1, 2, 3]);
    cluster.wait_until_healed();
}
