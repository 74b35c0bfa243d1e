//! Backups, restores, and recovery from a lost majority.

use std::fs;

use raft_runtime::{Maintenance, NodeId, store::DEFAULT_GAP};

use super::{
    account::Form,
    cluster::{ALL, Cluster, NO_SNAPSHOTS, SNAPSHOT_INTERVAL, Variant},
};
use crate::{
    harness::{SHORT_TIMEOUT, contents, wait_until},
    machines::ledger::{Command, Query, add},
};

matrix!(
    Virtual:
    a_backup_of_a_running_group_has_all_completed_writes,
    a_restored_group_continues_after_a_gap_and_survives_a_restart,
    a_corrupt_or_truncated_backup_fails_its_verification,
    a_backup_of_a_stopped_server_has_its_whole_log_and_changes_nothing,
    a_backup_does_not_make_the_server_keep_an_uncommitted_write,
    the_directory_of_a_running_server_is_not_backed_up,
    the_survivor_of_a_lost_majority_keeps_its_whole_log,
    a_recovered_directory_needs_no_other_server,
);

/// The numbers of writes that end before the first snapshot, and after several.
const WRITES: [u64; 2] = [1, 3 * SNAPSHOT_INTERVAL];

/// Returns a stopped cluster with the total `writes`, whose last write is in no snapshot.
fn stopped_after<M: Form>(variant: Variant, writes: u64) -> Cluster<M> {
    let mut cluster = Cluster::stopped(variant);
    if writes > 1 {
        cluster.start(&ALL);
        cluster.count_up(writes - 1);
        cluster.await_total(writes - 1);
        cluster.stop(&ALL);
    }

    cluster.snapshot_interval = NO_SNAPSHOTS;
    cluster.start(&ALL);
    cluster.count_up(1);
    cluster.await_total(writes);
    cluster.stop(&ALL);
    cluster
}

/// Restores the file "backup" of `source` as a new cluster, and returns the total of that cluster.
fn restored_total<M: Form>(variant: Variant, source: &Cluster<M>) -> u64 {
    let mut restored = Cluster::<M>::stopped(variant);
    restored.start_from(&source.path("backup"));
    restored.server(1).read(Query::Total).wait().unwrap()
}

fn a_backup_of_a_running_group_has_all_completed_writes<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);

    for total in 1..=2 {
        add(&client, 1);
        let (bytes, backup) = client.admin().backup_to(Vec::new()).wait().unwrap();
        fs::write(cluster.path("backup"), bytes).unwrap();

        assert_eq!(Maintenance::new().verify(cluster.path("backup")).unwrap(), backup);
        assert_eq!(restored_total(variant, &cluster), total);
    }
}

fn a_restored_group_continues_after_a_gap_and_survives_a_restart<M: Form>(variant: Variant) {
    let source = Cluster::<M>::ready(variant);
    let total = source.count_up(SNAPSHOT_INTERVAL + 3);
    let backup = source.server(1).admin().backup(source.path("backup")).wait().unwrap();
    add(&source.server(1), 100);

    let mut restored = Cluster::<M>::stopped(variant);
    restored.snapshot_interval = NO_SNAPSHOTS;
    restored.start_from(&source.path("backup"));
    assert_eq!(restored.count_up(1), total + 1);
    restored.await_total(total + 1);

    restored.stop(&ALL);
    restored.start(&ALL);
    restored.await_total(total + 1);
    assert_eq!(restored.database(1).imports(), usize::from(M::HAS_DATABASE));

    let next = restored.server(1).admin().backup(restored.path("backup")).wait().unwrap();
    assert!(next.index.0 > backup.index.0 + DEFAULT_GAP, "{next} follows {backup}");
}

fn a_corrupt_or_truncated_backup_fails_its_verification<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let file = cluster.path("backup");
    cluster.count_up(3);
    let backup = cluster.server(1).admin().backup(&file).wait().unwrap();
    let machine = M::for_maintenance(cluster.database(1));
    assert_eq!(Maintenance::new().verify_with(&file, machine).unwrap(), backup);

    let intact = fs::read(&file).unwrap();
    let mut flipped = intact.clone();
    *flipped.last_mut().unwrap() ^= 1;

    for corrupt in [&flipped, &intact[..intact.len() - 1]] {
        fs::write(&file, corrupt).unwrap();
        let error = Maintenance::new().verify(&file).unwrap_err();
        assert!(error.to_string().contains("corrupt"), "{error}");
    }
}

fn a_backup_of_a_stopped_server_has_its_whole_log_and_changes_nothing<M: Form>(variant: Variant) {
    for writes in WRITES {
        let mut cluster = stopped_after::<M>(variant, writes);
        let file = cluster.path("backup");
        let files = contents(&cluster.data(3));
        let database = cluster.database(3).bytes();

        for _ in 0..2 {
            let backup = cluster.back_up_directory(3, &file).unwrap();
            assert_eq!(Maintenance::new().verify(&file).unwrap(), backup);
            assert_eq!(restored_total(variant, &cluster), writes);

            let plan = cluster.maintenance().plan_recovery(&[cluster.data(3)]).unwrap();
            assert_eq!(backup.index, plan.kept.index);
        }
        assert!(contents(&cluster.data(3)) == files, "the backup has changed the data directory");
        assert!(database.is_none() || cluster.database(3).bytes() == database);

        cluster.start(&ALL);
        cluster.count_up(1);
        cluster.await_total(writes + 1);
        assert!(!cluster.was_rebuilt(3));
    }
}

fn a_backup_does_not_make_the_server_keep_an_uncommitted_write<M: Form>(variant: Variant) {
    const UNCOMMITTED: u64 = 1_000;
    let mut cluster = Cluster::<M>::ready(variant);
    let mut total = cluster.count_up(2 * SNAPSHOT_INTERVAL);

    // The attempt is repeated because the leader may step down before it appends the write.
    wait_until("a backup had the uncommitted write", || {
        cluster.elect(1);
        total = add(&cluster.server(1), 1);
        cluster.stop(&[2, 3]);
        cluster
            .server(1)
            .write(Command::Add(UNCOMMITTED))
            .timeout(SHORT_TIMEOUT)
            .wait()
            .unwrap_err();
        cluster.stop(&[1]);

        cluster.back_up_directory(1, &cluster.path("backup")).unwrap();
        let total_in_backup = restored_total(variant, &cluster);

        cluster.start(&[2, 3]);
        assert_eq!(cluster.count_up(1), total + 1);
        cluster.start(&[1]);
        cluster.await_total(total + 1);
        total_in_backup == total + UNCOMMITTED
    });
}

fn the_directory_of_a_running_server_is_not_backed_up<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let file = cluster.path("backup");

    let error = cluster.back_up_directory(1, &file).unwrap_err();
    assert!(error.to_string().contains("stop it"), "{error}");
    assert!(!file.exists());
    assert_eq!(cluster.count_up(1), 1);
}

fn the_survivor_of_a_lost_majority_keeps_its_whole_log<M: Form>(variant: Variant) {
    for writes in WRITES {
        let mut cluster = stopped_after::<M>(variant, writes);

        // An operator who does not know whether a recovery has completed repeats it.
        for _ in 0..2 {
            let machine = M::for_maintenance(cluster.database(3));
            let recovery = cluster.maintenance().recover(&[cluster.data(3)], machine).unwrap();
            assert_eq!(recovery.members, [NodeId(3)]);
        }

        let second_host = cluster.start_bare_host(2);
        cluster.start(&[3]);
        assert_eq!(cluster.count_up(1), writes + 1);
        assert_eq!(cluster.member_ids(), [3]);
        cluster.await_total(writes + 1);
        cluster.stop(&[3]);

        // A named group needs a quorum of the hosts only for its first start.
        second_host.into_iter().for_each(|host| host.shutdown().wait().unwrap());
        cluster.start(&[3]);
        assert_eq!(cluster.count_up(1), writes + 2);
    }
}

fn a_recovered_directory_needs_no_other_server<M: Form>(variant: Variant) {
    let writes = WRITES[1];
    let mut cluster = stopped_after::<M>(variant, writes);
    (0..2).for_each(|_| cluster.recover_directory(3));

    for total in [writes + 1, writes + 2] {
        cluster.start(&[3]);
        assert_eq!(cluster.count_up(1), total);
        assert_eq!(cluster.member_ids(), [3]);
        cluster.await_total(total);
        cluster.stop(&[3]);
    }
}
