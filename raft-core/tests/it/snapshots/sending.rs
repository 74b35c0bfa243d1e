//! Tests of sending snapshots to peers (thesis §5.1).

use raft_core::{
    AppendResult, Input, LogIndex, Message, NodeId, ProgressState, Rejected, Role, SendFailure,
};

use super::setup::{eager, led_with, one_behind};
use crate::rig::*;

/// Tests a rule from §5 of the Raft thesis.
#[test]
fn a_peer_gets_entries_down_to_the_base_and_a_snapshot_below() {
    // The leader can send entries as long as it knows the term of the entry before the peer's next
    // index.
    for (matched_at, state) in
        [(9, ProgressState::Replicate), (8, ProgressState::Snapshot), (1, ProgressState::Snapshot)]
    {
        let mut rig = one_behind();
        rig.lose_all();
        rig.propose(1, "x");
        rig.lose_all();

        rig.forge(3, 1, 1, refused(10, (1, matched_at), 1)).unwrap();
        rig.forge(3, 1, 1, matched(matched_at, 1)).unwrap();
        let peer = rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
        assert_eq!(peer.state, state, "match {matched_at}");
        assert_eq!(rig.at(1).sends.len(), usize::from(state == ProgressState::Snapshot));

        let sent = rig.take(|e| e.to.0 == 3);
        let mut first: Vec<_> =
            sent.iter().filter_map(|e| as_append(&e.message).entries.first()).collect();
        first.dedup();
        assert_eq!(first, if matched_at == 9 { vec![LogIndex(10)] } else { vec![] });
    }
}

/// The scenario comes from another Raft implementation: openraft #1828.
#[test]
fn a_leader_with_a_fully_compacted_log_detects_a_lagging_peer() {
    // Without any proposals, a probe at the compaction point is enough to detect that the peer
    // needs a snapshot.
    let mut rig = one_behind();
    rig.lose_all();
    rig.elect_among(2, &[1, 2]);

    rig.slow_parcels = false;
    rig.run(200 * MS);
    assert_eq!(rig.commit(3), rig.commit(2));
    assert_eq!(rig.servers[2].machine, rig.servers[1].machine);
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn replication_resumes_after_a_snapshot() {
    // See §5 and §5.1 of the Raft thesis, and RaftedValue.
    let mut rig = one_behind();
    rig.run(100 * MS);
    assert_eq!(rig.parcels.len(), 1);
    assert_eq!(rig.commit(3), 1);
    let send = rig.at(1).sends[0].clone();
    assert_eq!(send.to, NodeId(3));
    assert_eq!(send.term.0, 1);
    assert_eq!(send.to_incarnation.0, 103);

    rig.propose(1, "later");
    rig.slow_parcels = false;
    rig.deliver_all();
    assert_eq!(rig.at(3).installs[0], send.meta);
    assert_eq!(rig.commit(3), 10);
    assert_eq!(rig.servers[2].machine, rig.servers[0].machine);
    let peer = rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
    assert_eq!(peer.state, ProgressState::Replicate);
    assert_eq!(peer.matched, LogIndex(10));
    assert_eq!(rig.at(1).sends.len(), 1);
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn heartbeats_continue_during_a_snapshot_transfer() {
    // The transfer lasts ten election timeouts. No node campaigns, and the leader repeats its send
    // request in case it was lost.
    let mut options = eager();
    options.check_quorum = true;
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }

    rig.crash(2, 0);
    rig.run(10 * rig.options.election_max_ns);
    assert_eq!(rig.node(1).role(), Role::Leader, "the replies of n3 count for check-quorum");
    assert_eq!(rig.election_state(3).term, 1);
    let ids: Vec<_> = rig.at(1).sends.iter().map(|send| send.id).collect();
    assert!(ids.len() >= 2 && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
}

#[test]
fn transfers_are_limited_in_number_and_retried_with_backoff() {
    let mut options = eager();
    options.snapshot_sends_max = 1;
    let mut rig = Rig::with(5, options);
    rig.elect(1);
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2, 3]);
    }
    rig.run(100 * MS);

    let to = |rig: &mut Rig| rig.at(1).sends.iter().map(|s| s.to.0).collect::<Vec<_>>();
    assert_eq!(to(&mut rig), [4], "one at a time");

    let first = rig.at(1).sends[0].id;
    let failure = SendFailure::Overloaded;
    rig.step(1, Input::SnapshotSendFailed { id: first, failure }).unwrap();
    rig.run(100 * MS);
    assert_eq!(to(&mut rig), [4, 5], "n5 gets the free slot");
    let stale = rig.step(1, Input::SnapshotSendFailed { id: first, failure });
    assert_eq!(stale, Err(Rejected::StaleSnapshot));

    // The snapshot was delivered, but n5 lost it. The next transfer is delayed too.
    let second = rig.at(1).sends[1].id;
    rig.step(1, Input::SnapshotSent(second)).unwrap();
    rig.run(500 * MS);
    assert_eq!(to(&mut rig), [4, 5]);
    rig.run(600 * MS);
    assert_eq!(to(&mut rig)[2], 4, "the transfer to n4 is retried after one second");

    let third = rig.at(1).sends[2].id;
    rig.step(1, Input::SnapshotSendFailed { id: third, failure: SendFailure::Failed }).unwrap();
    rig.run(1_500 * MS);
    let to_4 = rig.at(1).sends.iter().filter(|send| send.to.0 == 4).count();
    assert_eq!(to_4, 2, "the backoff has doubled to two seconds");
}

#[test]
fn the_backoff_does_not_grow_while_no_entry_can_commit_without_the_receiver() {
    let mut rig = one_behind();
    rig.crash(2, 0);
    rig.run(100 * MS);

    for failures in 1..=6 {
        let id = rig.at(1).sends.last().unwrap().id;
        rig.step(1, Input::SnapshotSendFailed { id, failure: SendFailure::Overloaded }).unwrap();

        rig.run(500 * MS);
        assert_eq!(rig.at(1).sends.last().unwrap().id, id, "a retry still waits for one second");
        rig.run(700 * MS);
        assert_ne!(rig.at(1).sends.last().unwrap().id, id, "no retry after {failures} failures");
    }
}

#[test]
fn a_responsive_peer_waits_at_most_eight_retry_delays() {
    let mut rig = one_behind();
    rig.run(100 * MS);

    for delays in [1, 2, 4, 8, 8, 8] {
        let id = rig.at(1).sends.last().unwrap().id;
        rig.step(1, Input::SnapshotSendFailed { id, failure: SendFailure::Overloaded }).unwrap();

        rig.run(delays * 1_000 * MS - 200 * MS);
        assert_eq!(rig.at(1).sends.last().unwrap().id, id, "a retry before {delays} delays");
        rig.run(400 * MS);
        assert_ne!(rig.at(1).sends.last().unwrap().id, id, "no retry after {delays} delays");
    }
}

#[test]
fn a_transfer_ends_when_leadership_is_lost() {
    let mut rig = one_behind();
    rig.run(100 * MS);
    let id = rig.at(1).sends[0].id;
    rig.forge(2, 1, 7, vote(false)).unwrap();
    assert_eq!(rig.step(1, Input::SnapshotSent(id)), Err(Rejected::StaleSnapshot));
}

#[test]
fn an_acknowledgement_ends_a_transfer_before_the_driver_reports_it() {
    let mut rig = one_behind();
    rig.run(100 * MS);
    let parcel = rig.parcels.remove(0);
    rig.stage(3, parcel.image, 1, 1).unwrap();
    rig.run(100 * MS);
    let peer = rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
    assert_eq!(peer.state, ProgressState::Replicate);
    assert_eq!(peer.matched, LogIndex(9));
    assert_eq!(rig.step(1, Input::SnapshotSent(parcel.send.id)), Err(Rejected::StaleSnapshot));
}

#[test]
fn a_blank_disk_asks_for_a_snapshot_and_confirms_nothing() {
    // The replies of a blank node count towards neither a quorum nor a lease.
    let mut rig = led();
    let blank = rig.add_blank();
    rig.forge(1, blank, 1, append((0, 0), &[1], 1, 5)).unwrap();
    let reply = as_reply(&rig.only_reply(blank));
    assert_eq!(reply.result, AppendResult::NeedSnapshot);
    assert_eq!(reply.promise_ns, 0);
    assert_eq!(rig.log(blank).len(), 0);
    assert_eq!(rig.commit(blank), 0);

    // Even from a voter, a `NeedSnapshot` reply does not confirm a read round.
    rig.at(2).up = false;
    rig.at(3).up = false;
    let read = rig.read(1);
    rig.lose_all();

    let need = Message::AppendReply(raft_core::AppendReply {
        round: 2,
        result: AppendResult::NeedSnapshot,
        ..Default::default()
    });
    rig.forge(2, 1, 1, need.clone()).unwrap();
    rig.forge(3, 1, 1, need).unwrap();
    assert!(rig.at(1).ready.iter().all(|(ticket, ..)| *ticket != read));
}

#[test]
fn nothing_is_applied_before_the_install_of_a_leaders_snapshot_is_reported() {
    let mut rig = one_behind();
    rig.slow_parcels = false;
    rig.at(3).slow_apply = true;
    rig.run(200 * MS);
    rig.propose(1, "x");
    rig.run(200 * MS);
    assert_eq!(rig.at(3).installs.len(), 1);
    assert_eq!(rig.commit(3), 10);
    assert_eq!(rig.applied(3), [(1, None)]);

    rig.step(3, Input::Applied(LogIndex(9))).unwrap();
    assert_eq!(rig.applied(3), [(1, None), (10, None)]);
}

#[test]
fn a_transfer_to_a_learner_does_not_block_one_to_a_voter() {
    let mut options = eager();
    options.snapshot_sends_max = 1;
    let mut rig = led_with(options);
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    rig.run(100 * MS);

    let learner = rig.add_blank();
    rig.complete_change(1, crate::membership::changes::add_learner(learner));

    // The transfer to n3 fails. The learner takes the only transfer slot and does not release it.
    let id = rig.parcels.remove(0).send.id;
    let failure = SendFailure::Failed;
    rig.step(1, Input::SnapshotSendFailed { id, failure }).unwrap();
    rig.run(5_000 * MS);
    let mut served: Vec<u64> = rig.parcels.iter().map(|parcel| parcel.send.to.0).collect();
    served.dedup();
    assert!(served.starts_with(&[learner, 3]), "{served:?}");
}
