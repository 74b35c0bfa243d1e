//! Tests of Pre-Vote: a node increments its term only if a quorum would vote for it.
//!
//! The thesis is Ongaro, *Consensus: Bridging Theory and Practice* (2014).

use raft_core::{Input, Message, Options, Rejected, Role, RoundId};

use crate::rig::*;

/// Removes the in-flight Pre-Vote requests and returns their round id.
fn take_pre_vote_round(rig: &mut Rig) -> RoundId {
    let requests = rig.take(|e| matches!(e.message, Message::PreVote(_)));
    match requests[0].message {
        Message::PreVote(request) => request.round,
        _ => unreachable!("just filtered"),
    }
}

fn next_pre_vote_round(rig: &mut Rig) -> RoundId {
    rig.lose_all();
    rig.tick(1);
    take_pre_vote_round(rig)
}

/// Tests a rule from §9.6 of the Raft thesis.
#[test]
fn pre_vote_changes_no_term_vote_or_timer() {
    // Both pre-candidates are granted a pre-vote.
    let mut rig = Rig::with(5, Options::default());
    rig.boot_with_log(1, 5, None, &[1]);
    rig.advance_clock(100 * MS);

    let state = rig.election_state(1);
    let deadline = rig.node(1).deadline();
    let writes = rig.at(1).writes.len();
    for candidate in [2, 3] {
        rig.forge(candidate, 1, 5, pre_vote(1, 1, 5, (1, 1))).unwrap();
        let reply = rig.only_reply(1);
        assert!(matches!(reply, Message::PreVoteReply(reply) if reply.granted));
    }
    assert_eq!(rig.election_state(1), state);
    assert_eq!(rig.node(1).deadline(), deadline);
    assert_eq!(rig.at(1).writes.len(), writes);

    // Requesting pre-votes has no more effect than granting them.
    rig.expire(1);
    assert_eq!(rig.election_state(1).term, 5);
    assert_eq!(rig.at(1).writes.len(), 0);
}

/// Tests a rule from §9.6 of the Raft thesis.
#[test]
fn a_pre_vote_needs_an_up_to_date_log_and_no_live_leader() {
    for (good_log, silent) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut rig = Rig::with(3, Options::default());
        rig.boot_with_log(1, 5, None, &[1, 1]);
        rig.forge(3, 1, 5, append((1, 2), &[], 0, 1)).unwrap();
        rig.lose_all();

        rig.advance_clock(if silent { 150 * MS } else { 149 * MS });
        let last = if good_log { (1, 2) } else { (1, 1) };
        rig.forge(2, 1, 5, pre_vote(1, 1, 5, last)).unwrap();
        let want = good_log && silent;
        assert!(matches!(rig.only_reply(1), Message::PreVoteReply(r) if r.granted == want));
    }
}

/// Tests a rule from §9.6 of the Raft thesis.
#[test]
fn pre_votes_are_not_votes() {
    let mut rig = Rig::with(5, Options::default());
    rig.expire(1);
    let round = take_pre_vote_round(&mut rig);
    for voter in [2, 3] {
        rig.forge(voter, 1, 0, pre_vote_reply(round, true)).unwrap();
    }
    assert_eq!(rig.election_state(1), candidate_in_term(1).voted_for(1));
    assert_eq!(rig.take(is_request).len(), 4);

    rig.forge(2, 1, 1, vote(true)).unwrap();
    assert_eq!(rig.node(1).role(), Role::Candidate, "two of five votes are not a quorum");
    rig.forge(4, 1, 1, vote(true)).unwrap();
    assert_eq!(rig.node(1).role(), Role::Leader);
}

/// Tests a rule from §9.6 of the Raft thesis.
#[test]
fn replies_to_an_earlier_round_are_ignored() {
    let mut rig = Rig::with(3, Options::default());
    rig.expire(1);
    let first = take_pre_vote_round(&mut rig);
    while next_pre_vote_round(&mut rig) == first {}

    assert_eq!(rig.forge(2, 1, 0, pre_vote_reply(first, true)), Err(Rejected::Stale));
    let foreign = RoundId { boot: raft_core::BootId(5), ..first };
    assert_eq!(rig.forge(2, 1, 0, pre_vote_reply(foreign, true)), Err(Rejected::Stale));
    assert_eq!(rig.node(1).role(), Role::PreCandidate);
}

/// Tests a rule from §9.6 of the Raft thesis.
#[test]
fn a_leader_is_elected_with_any_combination_of_pre_vote_and_check_quorum() {
    for (pre, check) in [(false, false), (false, true), (true, false), (true, true)] {
        let options = with(|o| {
            o.pre_vote = pre;
            o.check_quorum = check;
        });
        let mut rig = Rig::with(5, options);
        for turn in 0..30 {
            rig.advance_clock(70 * MS);
            let isolated = 1 + turn % 5;
            for id in rig.ids() {
                rig.step(id, Input::Tick).unwrap();
            }
            rig.deliver_among(
                &rig.ids().into_iter().filter(|id| *id != isolated).collect::<Vec<_>>(),
            );
        }

        rig.run(3_000 * MS);
        assert_eq!(rig.leader_ids().len(), 1, "pre-vote {pre}, check-quorum {check}");
    }
}
