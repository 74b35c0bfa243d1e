//! Tests of the interval between publishing a snapshot and installing it in the state machine, with
//! a crash or a slow driver in between.

use raft_cluster::{Checks, Cluster, Contents, Disk, Image, Server, hard_state};
use raft_core::{
    Configuration, Entry, Input, LogIndex, LogPosition, NodeId, Options, Output, Rejected,
    SnapshotMeta, Term,
};

/// Boots a sole voter with a snapshot at index 3, entries up to index 5, and a durable state
/// machine at index `applied`.
fn booted(applied: u64) -> Cluster {
    let at = |index| LogPosition::new(Term(2), LogIndex(index));
    let voters = Configuration::new([NodeId(1)]).unwrap();
    let mut meta = SnapshotMeta::empty(at(3), voters.clone(), Options::default().settings(), 0);
    meta.digest = 7;
    meta.size_bytes = 100;

    let mut disk = Disk::storing(Contents::NoSnapshotData, hard_state(1));
    disk.hard.term = Term(2);
    disk.snapshot = Some(Image::without_data(meta));
    disk.log = vec![(at(4), Entry::default()), (at(5), Entry::default())];

    let mut server = Server::new(disk, voters, Options::default()).unwrap();
    server.slow_apply = true;
    let mut cluster = Cluster::new(Checks::Rejections);
    server.boot(cluster.now, |boot| boot.applied = LogIndex(applied)).unwrap();
    cluster.add(server);
    cluster
}

/// Ticks the node `ticks` times, completing its writes and log reads. Returns a description of each
/// apply and install that it emitted.
fn run(cluster: &mut Cluster, ticks: usize) -> Vec<String> {
    for _ in 0..ticks {
        cluster.drain(1).unwrap();
        cluster.now = cluster.servers[0].due().unwrap();
        cluster.step_only(1, Input::Tick).unwrap().unwrap();
    }

    let describe = |output| match output {
        Output::InstallSnapshot(meta) => format!("install {}", meta.index()),
        Output::Apply(apply) => format!("apply to {}", apply.last()),
        other => panic!("{other:?} is in the apply queue"),
    };
    cluster.servers[0].lane.drain(..).map(describe).collect()
}

#[test]
fn a_snapshot_is_installed_again_if_a_crash_interrupted_its_install() {
    let mut cluster = booted(1);
    assert_eq!(cluster.servers[0].node.applied(), LogIndex(1));
    assert_eq!(run(&mut cluster, 5), ["install 3"], "no entry is applied during the install");

    cluster.step_only(1, Input::Applied(LogIndex(3))).unwrap().unwrap();
    let emitted = run(&mut cluster, 2);
    assert_eq!(emitted.last().unwrap(), "apply to 6", "{emitted:?}");
    assert_eq!(cluster.servers[0].node.check(), Ok(()));
}

#[test]
fn a_state_machine_at_the_snapshot_index_needs_no_install() {
    let emitted = run(&mut booted(3), 5);
    assert!(emitted[0].starts_with("apply"), "{emitted:?}");
}

#[test]
fn a_failed_install_is_emitted_again() {
    let mut cluster = booted(1);
    assert_eq!(run(&mut cluster, 5), ["install 3"]);

    for _ in 0..3 {
        // Two failure reports before the next poll cause only one new install.
        cluster.step_only(1, Input::ApplyFailed(LogIndex(3))).unwrap().unwrap();
        cluster.step_only(1, Input::ApplyFailed(LogIndex(3))).unwrap().unwrap();
        assert_eq!(run(&mut cluster, 1), ["install 3"]);
    }

    cluster.step_only(1, Input::ApplyFailed(LogIndex(2))).unwrap().unwrap();
    assert_eq!(run(&mut cluster, 5), Vec::<String>::new(), "an older failure is ignored");
    assert_eq!(cluster.servers[0].node.apply_halted(), None);

    cluster.step_only(1, Input::Applied(LogIndex(3))).unwrap().unwrap();
    let emitted = run(&mut cluster, 2);
    assert_eq!(emitted.last().unwrap(), "apply to 6", "{emitted:?}");
    let late = cluster.step_only(1, Input::ApplyFailed(LogIndex(3))).unwrap();
    assert_eq!(late, Err(Rejected::AppliedTooFar), "the install has completed");
}
