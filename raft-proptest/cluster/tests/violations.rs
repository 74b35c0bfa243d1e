//! Each test breaks one rule on purpose and expects the cluster to name it.

#![cfg(test)]

use raft_cluster::{Checks, Clock, Cluster, Disk, hard_state};
use raft_core::{Input, Instant, LogIndex, NodeId, Options, Output, Term};

const SECOND: u64 = 1_000_000_000;

/// Returns three voters that have committed one command, and the id of their leader.
fn cluster_with_leader() -> (Cluster, u64) {
    let mut cluster = Cluster::with_voters(3, 0, &Options::default(), Checks::All).unwrap();
    cluster.records_history = true;
    cluster.run(2 * SECOND).unwrap();

    let leader = cluster.leader().unwrap();
    cluster.step(leader, Input::Propose("a".into())).unwrap().unwrap();
    cluster.run(SECOND).unwrap();
    (cluster, leader)
}

#[track_caller]
fn assert_violation<T: std::fmt::Debug>(result: Result<T, raft_cluster::Error>, expected: &str) {
    let violation = result.unwrap_err().to_string();
    assert!(violation.contains(expected), "{violation}");
}

#[test]
fn a_write_must_continue_the_log() {
    let (mut cluster, leader) = cluster_with_leader();
    cluster.server_mut(leader).unwrap().disk.log.pop();
    assert_violation(cluster.step(leader, Input::Propose("b".into())), "inv:lane-order");
}

#[test]
fn a_write_must_not_change_a_vote() {
    let (cluster, leader) = cluster_with_leader();
    let writes = &cluster.server(leader).unwrap().writes;
    let vote = writes.iter().find(|write| write.hard_state().is_some_and(|h| h.vote.is_some()));

    let mut disk = Disk::empty(vote.unwrap().hard_state().unwrap().clone());
    disk.hard.vote = Some(NodeId(9));
    assert_violation(disk.publish(vote.unwrap()), "inv:one-vote-per-term");
}

#[test]
fn only_a_snapshot_allows_compaction() {
    assert_violation(Disk::empty(hard_state(1)).compact_to(LogIndex(1)), "covers only index 0");
}

#[test]
fn a_message_needs_a_durable_term() {
    let (mut cluster, leader) = cluster_with_leader();
    cluster.server_mut(leader).unwrap().disk.hard.term = Term(0);
    assert_violation(cluster.run(SECOND), "inv:persist-before-send");
}

#[test]
fn a_request_ends_exactly_once() {
    let (mut cluster, leader) = cluster_with_leader();
    let apply = cluster.server(leader).unwrap().applies.last().unwrap().clone();
    assert_violation(cluster.execute(leader, Output::Apply(apply)), "which was not pending");

    cluster.step(leader, Input::Read).unwrap().unwrap();
    assert_violation(cluster.check_requests_ended(leader), "never ended");
}

#[test]
fn all_nodes_apply_the_same_entry() {
    let (mut cluster, leader) = cluster_with_leader();
    let follower = leader % 3 + 1;
    cluster.server_mut(follower).unwrap().disk.log[1].1.payload = "forged".into();
    cluster.restart(follower).unwrap();
    assert_violation(cluster.run(SECOND), "inv:apply-once-in-order");
}

#[test]
fn a_rejected_call_must_change_nothing() {
    let (mut cluster, leader) = cluster_with_leader();
    let result = cluster.call(leader, |node, now| {
        node.step(now, Input::StepDown).unwrap();
        Err::<(), ()>(())
    });
    assert_violation(result, "rejected an input, but its status changed");
}

#[test]
fn a_deadline_is_never_converted_to_an_earlier_time() {
    let clock = Clock { offset_ns: -7, rate_ppm: 900_001 };
    for reading in (SECOND..SECOND + 100).map(Instant) {
        let at = clock.true_time(reading);
        assert!(clock.read(at) >= reading && clock.read(Instant(at.0 - 1)) < reading);
    }
}

#[test]
fn a_held_message_is_not_reported_as_endless_sending() {
    let (mut cluster, leader) = cluster_with_leader();
    cluster.step(leader, Input::Propose("b".into())).unwrap().unwrap();
    cluster.net.flights[0].held = true;

    cluster.deliver_all().unwrap();
    assert_eq!(cluster.net.len(), 1);
}
