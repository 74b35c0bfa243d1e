//! Tests of the thesis's rules on request routing and reads (§6.2, §6.4).
//!
//! The thesis is Ongaro, *Consensus: Bridging Theory and Practice* (2014).

use raft_core::{
    EntryKind, Input, LogIndex, NodeId, ProposeError, ReadError, ReadFailure, Role, Term,
};

use crate::rig::*;

/// Tests a rule from §6.2 of the Raft thesis.
#[test]
fn a_follower_rejects_requests_with_a_leader_hint() {
    let mut rig = led_with_defaults();
    let now = rig.now;
    let hint = Some(NodeId(1));
    let node = &mut rig.at(2).node;
    assert_eq!(node.propose(now, "x".into()), Err(ProposeError::NotLeader { hint }));
    assert_eq!(node.read(now), Err(ReadError::NotLeader { hint }));
}

/// Tests a rule from §6.2 of the Raft thesis.
#[test]
fn a_node_rejects_requests_during_its_election() {
    let mut rig = led_with_defaults();
    rig.expire(2);
    let now = rig.now;
    let node = &mut rig.at(2).node;
    let term = Term(1);
    assert_eq!(node.propose(now, "x".into()), Err(ProposeError::ElectionInProgress { term }));
    assert_eq!(node.read(now), Err(ReadError::ElectionInProgress { term }));
}

/// Tests a rule from §6.2 of the Raft thesis.
#[test]
fn an_election_clears_the_leader_hint() {
    let mut rig = led_with_defaults();
    assert_eq!(rig.node(2).leader_hint(), Some(NodeId(1)));

    rig.expire(2);
    assert_eq!(rig.node(2).role(), Role::PreCandidate);
    assert_eq!(rig.node(2).leader_hint(), None);
}

/// Tests a rule from §6.2 of the Raft thesis.
#[test]
fn a_new_term_clears_the_leader_hint() {
    let mut rig = led_with_defaults();
    rig.forge(1, 3, 5, vote(false)).unwrap();
    assert_eq!(rig.node(3).leader_hint(), None);
}

/// Tests a rule from §6.4 of the Raft thesis.
#[test]
fn a_new_leader_appends_an_entry_of_its_term() {
    // The thesis uses a no-op. Here the first leader's entry records the group's initial settings
    // instead.
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 3, None, &[1, 3]);
    rig.elect(1);
    rig.propose(1, "x");

    let kinds: Vec<_> = rig
        .node(1)
        .entries_from(LogIndex(3))
        .map(|(position, entry)| (position, entry.kind))
        .collect();
    assert_eq!(kinds, [(at(4, 3), EntryKind::SETTINGS), (at(4, 4), EntryKind::COMMAND)]);
}

/// Tests a rule from §6.4 of the Raft thesis. The scenario comes from other Raft implementations:
/// raft-rs #169, Ratis-2044.
#[test]
fn a_read_waits_until_an_entry_of_the_leaders_term_commits() {
    // A confirmed heartbeat round alone is not enough.
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 3, None, &[1, 3]);
    rig.expire(1);
    rig.forge(2, 1, 4, vote(true)).unwrap();

    let read = rig.read(1);
    rig.lose_all();
    rig.forge(2, 1, 4, refused(2, (1, 1), 2)).unwrap();
    assert_eq!(rig.at(1).ready, [], "the round is confirmed, but no entry of term 4 is committed");

    rig.forge(2, 1, 4, matched(3, 2)).unwrap();
    assert_eq!(rig.at(1).ready, [(read, LogIndex(3), Term(4))]);
}

/// Tests a rule from §6.4 of the Raft thesis.
#[test]
fn the_read_index_is_the_commit_index_when_the_read_arrives() {
    let mut rig = led_with_defaults();
    let at_arrival = rig.node(1).commit();
    let read = rig.read(1);
    let round = rig.take(is_append);

    rig.propose(1, "x");
    rig.deliver_all();
    assert!(rig.commit(1) > at_arrival.0);

    for envelope in round {
        rig.receive(envelope).unwrap();
    }
    rig.deliver_all();
    assert_eq!(rig.at(1).ready, [(read, at_arrival, Term(1))]);
}

/// Tests a rule from §6.4 of the Raft thesis. The scenario comes from other Raft implementations:
/// sofa-jraft #25, Jepsen on etcd and Consul, 2014.
#[test]
fn only_a_round_begun_after_the_read_confirms() {
    // A reply to a round that started before the read does not prove that the node is still leader.
    let mut rig = led_with_defaults();
    rig.advance_clock(50 * MS);
    rig.step(1, Input::Tick).unwrap();
    rig.deliver(|e| e.from.0 == 1);
    let old = rig.take(|e| e.to.0 == 1);
    assert_eq!(old.len(), 2);

    rig.read(1);
    let new = rig.take(|e| e.from.0 == 1);
    for envelope in old {
        rig.receive(envelope).unwrap();
    }
    assert_eq!(rig.at(1).ready, []);

    rig.receive(new[0].clone()).unwrap();
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.at(1).ready.len(), 1, "one of two peers is a quorum of three");
}

#[test]
fn a_sole_voter_confirms_a_read_immediately() {
    let mut rig = Rig::new(1);
    rig.expire(1);
    rig.read(1);
    assert_eq!(rig.at(1).ready.len(), 1);
}

/// Tests a rule from §6.4 of the Raft thesis. The scenario comes from another Raft implementation:
/// RedisRaft #22.
#[test]
fn a_read_waits_for_apply() {
    // A read needs both a confirmed round and an applied read index.
    let mut rig = led_with_defaults();
    rig.at(1).slow_apply = true;
    rig.propose(1, "x");
    rig.deliver_all();

    let read = rig.read(1);
    rig.deliver_all();
    assert_eq!(rig.at(1).ready, []);

    rig.step(1, Input::Applied(LogIndex(2))).unwrap();
    assert_eq!(rig.at(1).ready, [(read, LogIndex(2), Term(1))]);
}

/// Tests a rule from §6.4 of the Raft thesis.
#[test]
fn a_thousand_reads_share_a_round() {
    let mut rig = led_with_defaults();
    for _ in 0..1_000 {
        rig.step_only(1, Input::Read).unwrap();
    }
    rig.drain(1);
    assert_eq!(rig.net.len(), 2);

    rig.deliver_all();
    assert_eq!(rig.at(1).ready.len(), 1_000);
}

/// Tests a rule from §6.4 of the Raft thesis. The scenario comes from other Raft implementations:
/// sofa-jraft #25, Jepsen on etcd and Consul, 2014.
#[test]
fn a_deposed_leader_answers_no_read() {
    let mut rig = led_with_defaults();
    let reads = [rig.read(1), rig.read(1)];
    rig.deliver(|e| e.from.0 == 1);
    let replies = rig.take(|e| e.to.0 == 1);

    rig.forge(2, 1, 9, vote(false)).unwrap();
    for envelope in replies {
        let _stale = rig.receive(envelope);
    }

    assert_eq!(rig.at(1).ready, []);
    let lost = ReadFailure::LeadershipLost;
    assert_eq!(rig.at(1).failed_reads, reads.map(|read| (read, lost)));
}

#[test]
fn a_read_is_confirmed_after_a_hundred_lost_rounds() {
    // Regression test: the leader limited its pending rounds by not starting new ones. Reads then
    // hung, because a follower does not reply to the same round twice.
    for check_quorum in [false, true] {
        let mut rig = Rig::with(3, with(|o| o.check_quorum = check_quorum));
        rig.elect(1);
        for _ in 0..100 {
            rig.read(1);
            rig.deliver(|e| e.from.0 == 1);
            rig.lose_all();
        }
        assert_eq!(rig.at(1).ready, []);

        rig.run(60 * MS);
        assert_eq!(rig.at(1).ready.len(), 100);
    }
}
