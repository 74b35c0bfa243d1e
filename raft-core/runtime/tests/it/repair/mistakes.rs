//! The mistakes of an operator, which must not harm any data.

use std::fs;

use raft_runtime::{Health, Maintenance};

use super::{
    cluster::{Cluster, Contents, Kind, lose_manifest},
    list::{List, Subject, in_memory_and_on_disk},
};
use crate::harness::wait_until;

in_memory_and_on_disk!(
    a_directory_of_another_program_is_not_repaired,
    a_repair_leaves_the_files_of_others_in_place,
    a_replaced_disk_does_not_count_toward_a_surviving_majority,
    a_damaged_only_voter_stops_instead_of_waiting_for_its_former_peers,
);

fn files(names: &[&str]) -> Contents {
    names.iter().map(|name| (name.to_string(), b"not ours".to_vec())).collect()
}

/// Stops the server `id`, corrupts its directory, and waits until it has been rebuilt.
fn rebuild(cluster: &mut Cluster<impl Subject>, id: u64) {
    cluster.stop(&[id]);
    lose_manifest(cluster, id);
    cluster.start(&[id]);
    cluster.wait_until_healed();
}

fn a_directory_of_another_program_is_not_repaired<M: Subject>() {
    let mut cluster = Cluster::<M>::new(Kind::Files);
    for name in ["journal", "journal.txt", "MANIFEST", "MEMBERS", "snapshot-1"] {
        let theirs = files(&[name, "photo"]);
        cluster.set_contents(3, &theirs);
        assert!(cluster.start_with(3, cluster.config(3)).is_err(), "{name}");
        assert!(cluster.contents(3) == theirs);
    }
}

fn a_repair_leaves_the_files_of_others_in_place<M: Subject>() {
    let mut cluster = Cluster::<M>::running(Kind::Files, 1);
    let theirs = files(&["journal-1-1.copy", "group-photo", "damaged.notes"]);
    for (name, bytes) in &theirs {
        fs::write(cluster.data(3).join(name), bytes).unwrap();
    }

    rebuild(&mut cluster, 3);
    let mut after = cluster.contents(3);
    assert!(after.contains_key("damaged.FORMAT"));
    after.retain(|name, _| theirs.contains_key(name));
    assert_eq!(after, theirs);
}

#[test]
fn a_disk_that_returns_after_its_repair_reports_that_it_is_no_member() {
    let mut cluster = Cluster::<List>::running(Kind::Files, 1);
    cluster.stop(&[3]);
    let replaced = cluster.contents(3);
    cluster.start(&[3]);
    rebuild(&mut cluster, 3);

    cluster.stop(&[3]);
    cluster.set_contents(3, &replaced);
    cluster.start(&[3]);
    let health = || cluster.server(3).health().wait().ok();
    wait_until("the old disk was recognised", || health() == Some(Health::NotMember));
}

#[test]
fn a_recovery_explains_why_it_cannot_use_a_directory() {
    let mut cluster = Cluster::<List>::running(Kind::Files, 1);
    cluster.stop(&[1, 2, 3]);
    lose_manifest(&cluster, 2);

    let plan_error = |dirs: &[_]| Maintenance::new().plan_recovery(dirs).unwrap_err().to_string();
    let [first, second] = [1, 2].map(|id| cluster.data(id));
    let twice = plan_error(&[first.clone(), first.join(".")]);
    assert!(twice.contains("are the same directory"), "{twice}");
    let corrupt = plan_error(&[first, second]);
    assert!(corrupt.contains("n2/MANIFEST") && corrupt.contains("leave it out"), "{corrupt}");
}

fn a_replaced_disk_does_not_count_toward_a_surviving_majority<M: Subject>() {
    let mut cluster = Cluster::<M>::running(Kind::Files, 1);
    cluster.stop(&[3]);
    let replaced = cluster.contents(3);
    cluster.start(&[3]);
    rebuild(&mut cluster, 3);

    cluster.stop(&[1, 2, 3]);
    cluster.set_contents(3, &replaced);
    let _that_disk_had_no_checkpoint = fs::remove_file(cluster.database(3));

    let dirs = [1, 3].map(|id| cluster.data(id));
    Maintenance::new().recover(&dirs, M::open(&cluster.database(1))).unwrap();
    cluster.start(&[1, 3]);
    cluster.wait_until_healed();
}

fn a_damaged_only_voter_stops_instead_of_waiting_for_its_former_peers<M: Subject>() {
    for has_run in [false, true] {
        let mut cluster = Cluster::<M>::running(Kind::Files, 1);
        cluster.stop(&[1, 2, 3]);
        Maintenance::new().recover(&[cluster.data(1)], M::open(&cluster.database(1))).unwrap();
        if has_run {
            cluster.start(&[1]);
            cluster.write(1);
            cluster.stop(&[1]);
        }

        lose_manifest(&cluster, 1);
        let started = cluster.start_with(1, cluster.config(1));
        assert!(started.is_err_and(|error| error.to_string().contains("n1/MANIFEST is damaged")));
    }
}
