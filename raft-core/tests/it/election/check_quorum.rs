//! Tests of check-quorum: a leader steps down when it loses contact with a quorum.
//!
//! The thesis is Ongaro, *Consensus: Bridging Theory and Practice* (2014).

use raft_core::{Input, Options, Outcome, ReadFailure, Role, UnknownReason};

use crate::rig::*;

/// Tests a rule from §6.2 of the Raft thesis.
#[test]
fn a_leader_without_a_quorum_steps_down() {
    let mut rig = led_with_defaults();
    let ticket = rig.propose(1, "x");
    rig.read(1);

    let start = rig.now;
    while rig.node(1).role() == Role::Leader {
        rig.lose_all();
        rig.tick(1);
    }
    assert!(rig.now.since(start) <= rig.options.check_quorum_ns);
    assert_eq!(rig.election_state(1), follower_in_term(1).voted_for(1));
    let (_, failure) = rig.at(1).failed_reads[0];
    assert_eq!(failure, ReadFailure::LeadershipLost);
    assert_eq!(rig.at(1).ends, [], "the proposal stays pending for `pending_after_loss_ns`");

    rig.advance_clock(rig.options.pending_after_loss_ns);
    rig.step(1, Input::Tick).unwrap();
    let unknown = Outcome::Unknown(UnknownReason::LeadershipLost);
    assert_eq!(rig.at(1).ends, [(ticket, 1, unknown)]);
}

#[test]
fn a_leader_with_a_minimal_quorum_does_not_step_down() {
    // In a three-node group, contact with one peer at a time is enough for a quorum.
    let mut rig = led_with_defaults();
    for turn in 0..40 {
        rig.tick(1);
        let peer = 2 + turn % 2;
        rig.deliver_among(&[1, peer]);
    }
    assert_eq!(rig.election_state(1), leader_in_term(1).voted_for(1));
}

#[test]
fn a_sole_voter_does_not_step_down() {
    let mut rig = Rig::with(1, Options::default());
    rig.run(5_000 * MS);
    assert_eq!(rig.election_state(1), leader_in_term(1).voted_for(1));
}
