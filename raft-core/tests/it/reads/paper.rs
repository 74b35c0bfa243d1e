//! Tests of the thesis's rules on request routing and reads (§6.2, §6.4).
//!
//! The thesis is Ongaro, *Consensus: Bridging Theory and Practice* (2014).

use raft_core::{Input, ReadFailure, Term};

use crate::rig::*;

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
