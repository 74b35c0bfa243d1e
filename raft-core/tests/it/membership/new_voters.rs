//! Elections that need the vote of a disk that has not caught up.

use raft_core::{ConfigAction, Incarnation, Message, NodeId, Role};

use crate::{membership::changes::*, rig::*};

/// Returns the voters n1 and n2, which have made the empty n3 a voter while it was down.
fn with_an_empty_voter(unique_incarnations: bool) -> Rig {
    let mut options = basic_options();
    options.unique_incarnations = unique_incarnations;
    let mut rig = Rig::with(2, options);
    rig.elect(1);
    rig.add_blank();
    rig.at(3).up = false;

    let incarnation = rig.node(3).status().incarnation;
    rig.complete_change(
        1,
        ConfigAction::AddLearner { node: NodeId(3), incarnation, witness: false },
    );
    rig.change_with(1, forced(promote(3))).unwrap();
    rig.run(200 * MS);
    assert_eq!(rig.voters_at(2).current, [1, 2, 3]);

    rig.lose_all();
    rig.at(3).up = true;
    rig
}

/// Stops the leader n1, and returns whether the others commit a write.
fn survives_its_leader(rig: &mut Rig) -> bool {
    rig.at(1).up = false;
    rig.lose_all();
    rig.run(5_000 * MS);

    let Some(leader) = [2, 3].into_iter().find(|id| rig.node(*id).role() == Role::Leader) else {
        return false;
    };
    rig.propose(leader, "after");
    rig.run(200 * MS);
    rig.node(leader).commit() == rig.node(leader).last().index
}

#[test]
fn an_empty_voter_votes_only_if_incarnations_are_unique() {
    assert!(survives_its_leader(&mut with_an_empty_voter(true)));
    assert!(!survives_its_leader(&mut with_an_empty_voter(false)));
}

#[test]
fn another_empty_disk_does_not_vote_in_its_place() {
    let mut rig = with_an_empty_voter(true);
    rig.restart_on_new_disk(3, Incarnation(77));
    assert!(!survives_its_leader(&mut rig));
}

#[test]
fn an_empty_voter_remembers_its_vote_after_a_restart() {
    let mut rig = with_an_empty_voter(true);
    rig.expire(2);
    let is_request = |message: &Message| matches!(message, Message::RequestVote(_));
    let mut request = rig.take(|e| e.to.0 == 3 && is_request(&e.message)).remove(0);
    rig.receive(request.clone()).unwrap();
    assert!(matches!(rig.only_reply(3), Message::VoteReply(reply) if reply.granted));

    rig.crash(3, 0);
    rig.restart(3);
    request.from = NodeId(1);
    rig.receive(request).unwrap();
    assert!(matches!(rig.only_reply(3), Message::VoteReply(reply) if !reply.granted));
}

#[test]
fn a_replaced_disk_does_not_vote_even_for_a_candidate_that_it_has_replied_to() {
    let mut options = basic_options();
    options.unique_incarnations = true;
    let mut rig = Rig::with(3, options);
    rig.elect_among(2, &[1, 2]);
    rig.lose_all();
    rig.elect_among(1, &[1, 3]);
    rig.propose(1, "committed without n2");
    rig.deliver_among(&[1, 3]);
    rig.lose_all();
    rig.restart_on_new_disk(3, Incarnation(77));

    // The deposed leader n2 gets a reply from the new disk, and then learns of the newer term.
    for peer in [3, 1] {
        rig.advance_clock(200 * MS);
        rig.tick(2);
        rig.deliver(|e| e.from.0 == 2 && e.to.0 == peer);
        rig.deliver(|e| e.to.0 == 2 && matches!(e.message, Message::AppendReply(_)));
        rig.lose_all();
    }

    rig.expire(2);
    rig.deliver_among(&[2, 3]);
    assert_eq!(rig.node(2).role(), Role::Candidate);
}

#[test]
fn a_leader_that_reaches_only_a_learner_does_not_block_the_next_election() {
    let mut rig = Rig::with(3, basic_options());
    rig.elect(1);
    rig.add_blank();
    rig.complete_change(1, add_learner(4));
    rig.run(200 * MS);

    // n3 falls behind, and the promotion reaches no follower.
    rig.propose(1, "only n2 gets this");
    rig.deliver_among(&[1, 2]);
    rig.change_with(1, forced(promote(4))).unwrap();
    rig.lose_all();

    rig.expire(2);
    rig.deliver(|e| e.to.0 == 3);
    rig.deliver(|e| matches!(e.message, Message::VoteReply(_)));
    assert_eq!(rig.node(2).role(), Role::Leader);
    rig.deliver_among(&[2, 4]);
    rig.at(2).up = false;
    rig.lose_all();

    rig.run(5_000 * MS);
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.voters_at(3).current, [1, 2, 3, 4]);
}
