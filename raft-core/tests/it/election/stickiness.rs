//! Tests of leader stickiness: a node that is in contact with a leader ignores vote requests.
//!
//! The thesis is Ongaro, *Consensus: Bridging Theory and Practice* (2014).

use raft_core::{BootError, Options, Rejected};

use crate::rig::*;

/// Tests a rule from §4.2.3 of the Raft thesis.
#[test]
fn a_vote_promise_holds_across_a_restart() {
    let mut rig = Rig::with(3, Options::default());
    rig.forge(2, 1, 1, append((0, 0), &[], 0, 1)).unwrap();
    assert_eq!(rig.net.len(), 1, "n1 has replied, so its vote promise is durable");
    let promise = rig.at(1).disk.hard.promise_ns;
    assert_eq!(promise, rig.options.election_min_ns);

    rig.lose_all();
    rig.crash(1, 0);
    rig.restart(1);
    rig.advance_clock(promise - 1);
    // The persisted promise blocks votes in both a new term and the current term, whether or not
    // check-quorum is enabled.
    assert_eq!(rig.forge(3, 1, 2, request_vote(0, 0)), Err(Rejected::LeaderAlive));
    assert_eq!(rig.forge(3, 1, 1, request_vote(0, 0)), Err(Rejected::LeaderAlive));

    rig.advance_clock(1);
    rig.forge(3, 1, 2, request_vote(0, 0)).unwrap();
    assert_eq!(rig.only_reply(1), vote(true));
}

#[test]
fn a_restarted_voter_without_a_vote_promise_votes_immediately() {
    let mut rig = Rig::with(3, Options::default());
    rig.restart(1);
    rig.forge(3, 1, 2, request_vote(0, 0)).unwrap();
    assert_eq!(rig.only_reply(1), vote(true));
}

/// Tests a rule from §4.2.3 of the Raft thesis.
#[test]
fn shorter_timeouts_do_not_shorten_a_promise() {
    let mut rig = Rig::new(3);
    rig.at(1).disk.hard.promise_ns = 900 * MS;
    rig.restart(1);
    assert!(rig.node(1).deadline().unwrap().since(rig.now) >= 900 * MS, "n1 delays its campaign");
    assert_eq!(rig.forge(3, 1, 2, request_vote(0, 0)), Err(Rejected::LeaderAlive));

    rig.advance_clock(900 * MS);
    rig.forge(3, 1, 2, request_vote(0, 0)).unwrap();
}

#[test]
fn a_vote_promise_that_is_out_of_range_fails_the_boot() {
    let mut rig = Rig::new(3);
    rig.at(1).disk.hard.promise_ns = u64::MAX;
    assert_eq!(rig.try_restart(1), Err(BootError::NumberRange));
}

/// Servers with a current leader ignore vote requests (thesis §4.2.3), which must not lock this node out.
#[test]
fn a_node_in_a_higher_term_rejoins_the_group() {
    let mut rig = Rig::new(3);
    rig.elect(1);
    rig.boot_with_log(3, 6, None, &[1]);
    rig.run(2_000 * MS);

    assert_eq!(rig.leader_ids().len(), 1);
    assert!(rig.ids().iter().all(|id| rig.election_state(*id).term >= 6));
}

/// Tests a rule from §4.2.3 of the Raft thesis.
#[test]
fn a_voter_ignores_vote_requests_after_recent_leader_contact() {
    let mut rig = Rig::with(3, Options::default());
    rig.forge(2, 1, 1, append((0, 0), &[], 0, 1)).unwrap();
    rig.lose_all();

    rig.advance_clock(rig.options.election_min_ns - 1);
    assert_eq!(rig.forge(3, 1, 10, request_vote(0, 0)), Err(Rejected::LeaderAlive));
    assert_eq!(rig.election_state(1).term, 1);
    assert_eq!(rig.net.len(), 0);

    rig.advance_clock(1);
    rig.forge(3, 1, 10, request_vote(0, 0)).unwrap();
    assert_eq!(rig.election_state(1), follower_in_term(10).voted_for(3));
    assert_eq!(rig.only_reply(1), vote(true));
}
