//! Tests of the thesis's rules on terms and elections, mainly those of §3.3, §3.4 and §3.6.1.
//!
//! The thesis is Ongaro, *Consensus: Bridging Theory and Practice* (2014).

use raft_core::{Message, Options, Rejected, Role, RoundId};

use crate::rig::*;

/// Returns vote, append and Pre-Vote messages from a peer in `term` whose log ends at `last`.
fn one_of_each(term: u64, last: (u64, u64)) -> Vec<Message> {
    let round = RoundId { number: 1, ..RoundId::default() };
    vec![
        request_vote(last.0, last.1),
        vote(true),
        vote(false),
        append(last, &[], 0, 1),
        matched(0, 0),
        refused(1, (0, 0), 0),
        stale_term(),
        pre_vote_reply(round, false),
        pre_vote_reply(round, true),
        pre_vote(1, 1, term, last),
    ]
}

/// Returns one three-node group per role, in which n1 has that role in term 5. Its log has two
/// entries of term 1, plus one of term 5 if it is the leader.
fn in_each_role() -> Vec<Rig> {
    let begin = |term| {
        let mut rig = Rig::new(3);
        rig.boot_with_log(1, term, None, &[1, 1]);
        rig
    };

    let follower = begin(5);
    let mut candidate = begin(4);
    candidate.expire(1);

    let mut leader = begin(4);
    leader.expire(1);
    leader.forge(2, 1, 5, vote(true)).unwrap();

    let mut pre = Rig::with(3, with(|o| o.check_quorum = false));
    pre.boot_with_log(1, 5, None, &[1, 1]);
    pre.expire(1);

    let rigs = vec![follower, candidate, leader, pre];
    let roles: Vec<_> = rigs.iter().map(|rig| rig.node(1).role()).collect();
    assert_eq!(roles, [Role::Follower, Role::Candidate, Role::Leader, Role::PreCandidate]);
    assert!(rigs.iter().all(|rig| rig.node(1).term().0 == 5));
    rigs
}

/// Tests a rule from §3.3 of the Raft thesis.
#[test]
fn role_changes_follow_the_diagram() {
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);
    rig.crash(1, 0);
    rig.run(2_000 * MS);
    rig.restart(1);
    rig.run(2_000 * MS);

    for server in &rig.servers {
        let mut old_role = Role::Follower;
        for (role, _) in &server.roles {
            let legal = match (old_role, role) {
                (Role::Leader, to) => *to == Role::Follower,
                (Role::Follower, to) => *to != Role::Leader,
                (Role::PreCandidate | Role::Candidate, _) => true,
            };
            assert!(legal, "{old_role} to {role}");
            old_role = *role;
        }
    }
}

/// Tests a rule from §3.3 of the Raft thesis.
#[test]
fn the_term_starts_at_zero_and_survives_restarts() {
    let mut rig = Rig::new(3);
    assert_eq!(rig.node(1).term().0, 0);
    for want in 1..=3 {
        rig.expire(1);
        assert_eq!(rig.node(1).term().0, want);
        rig.crash(1, 0);
        rig.restart(1);
        assert_eq!(rig.node(1).term().0, want, "the rig checks that it never falls in between");
    }
}

/// Tests a rule from §3.3 of the Raft thesis. The scenario comes from other Raft implementations:
/// openraft #1220, databend #16175, toniq Raft.
#[test]
fn a_higher_term_makes_a_follower_without_a_vote() {
    for kind in 0..8 {
        for mut rig in in_each_role() {
            let message = one_of_each(6, (1, 2)).remove(kind);
            let name = message.name();
            let granted = matches!(message, Message::RequestVote(_)).then_some(2);
            let old_role = rig.node(1).role();

            rig.forge(2, 1, 6, message).unwrap();
            // The leader's log is one entry longer than the candidate's, so it does not grant its
            // vote.
            let vote = granted.filter(|_| old_role != Role::Leader);
            let expected = ElectionState { role: Role::Follower, term: 6, vote };
            assert_eq!(rig.election_state(1), expected, "{name} at a {old_role}");
        }
    }
}

/// Tests a rule from §3.3 of the Raft thesis. The scenario comes from other Raft implementations:
/// WARaft and toniq Raft.
#[test]
fn a_request_of_an_older_term_is_rejected_with_the_current_term() {
    for mut rig in in_each_role() {
        rig.lose_all();
        let state = rig.election_state(1);
        let log = rig.log(1);

        for message in [request_vote(3, 9), append((1, 2), &[4], 9, 1)] {
            rig.forge(2, 1, 4, message).unwrap();
            let reply = rig.sent_by(1).remove(0);
            assert_eq!(reply.term.0, 5);
            let refused = match reply.message {
                Message::VoteReply(vote) => !vote.granted,
                other => other == stale_term(),
            };
            assert!(refused);
            assert_eq!(rig.election_state(1), state);
            assert_eq!(rig.log(1), log);
        }
    }
}

/// Tests a rule from §3.3 of the Raft thesis.
#[test]
fn a_reply_of_an_older_term_is_ignored() {
    // The scenario comes from Xraft #33, little-raft #44 and toniq Raft.
    let mut rig = in_each_role().remove(1);
    assert_eq!(rig.forge(2, 1, 4, vote(true)), Err(Rejected::Stale));
    assert_eq!(rig.node(1).role(), Role::Candidate);

    let mut rig = in_each_role().remove(2);
    assert_eq!(rig.forge(2, 1, 4, matched(3, 1)), Err(Rejected::Stale));
    assert_eq!(rig.progress(1, 2).matched, 0);
    assert_eq!(rig.commit(1), 0);
}

/// Tests a rule from §3.3 of the Raft thesis.
#[test]
fn messages_carry_a_durable_term() {
    // The test harness checks this for every message. Here a slow disk delays the write of the
    // term.
    let mut rig = Rig::new(3);
    rig.at(1).slow_disk = true;
    rig.forge(2, 1, 3, append((0, 0), &[], 0, 1)).unwrap();
    rig.forge(3, 1, 2, append((0, 0), &[], 0, 1)).unwrap();
    assert!(rig.net.is_empty(), "term 3 is not durable: not even a refusal leaves");

    rig.ack(1);
    assert_eq!(rig.net.len(), 2);
}

/// Tests a rule from §3.3 of the Raft thesis.
#[test]
fn handling_a_message_twice_changes_nothing_more() {
    let mut rig = Rig::new(3);
    rig.expire(1);

    let mut seen = Vec::new();
    while !rig.net.is_empty() {
        let envelope = rig.net.remove(0);
        let to = envelope.to.0;
        let _first = rig.receive(envelope.clone());
        let before = (rig.election_state(to), rig.log(to), rig.commit(to));
        let _second = rig.receive(envelope.clone());
        assert_eq!((rig.election_state(to), rig.log(to), rig.commit(to)), before, "{envelope:?}");
        seen.push(envelope);
    }

    let before: Vec<_> =
        rig.ids().iter().map(|id| (rig.election_state(*id), rig.log(*id))).collect();
    for envelope in seen {
        let _late = rig.receive(envelope);
    }
    rig.deliver_all();
    let after: Vec<_> =
        rig.ids().iter().map(|id| (rig.election_state(*id), rig.log(*id))).collect();
    assert_eq!(before, after);
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn servers_start_and_restart_as_followers() {
    for (term, vote, log) in [(0, None, &[][..]), (3, Some(1), &[1, 3]), (9, None, &[2])] {
        for n in [1, 3] {
            let mut rig = Rig::new(n);
            rig.boot_with_log(1, term, vote, log);
            assert_eq!(rig.election_state(1), ElectionState { role: Role::Follower, term, vote });
        }
    }
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn a_new_leader_sends_appends_immediately_and_then_heartbeats() {
    let mut rig = Rig::new(5);
    rig.expire(1);
    rig.lose_all();
    rig.forge(2, 1, 1, vote(true)).unwrap();
    rig.forge(3, 1, 1, vote(true)).unwrap();
    assert_eq!(rig.take(is_append).len(), 4, "the deciding vote sends to all");

    rig.advance_clock(rig.options.heartbeat_ns - 1);
    rig.step(1, raft_core::Input::Tick).unwrap();
    assert_eq!(rig.take(is_append).len(), 0);

    rig.advance_clock(1);
    rig.step(1, raft_core::Input::Tick).unwrap();
    assert_eq!(rig.take(is_append).len(), 4, "one heartbeat a peer");
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn only_leader_contact_and_granted_votes_restart_the_election_timer() {
    let moved = |message: Message, term: u64| {
        let mut rig = Rig::new(3);
        rig.boot_with_log(1, 5, None, &[1, 1]);
        let before = rig.node(1).deadline();
        rig.advance_clock(100 * MS);
        let _any = rig.forge(2, 1, term, message);
        rig.node(1).deadline() != before
    };

    assert!(moved(append((1, 2), &[5], 0, 1), 5));
    assert!(moved(append((4, 7), &[5], 0, 1), 5), "a mismatch is contact with a leader too");
    assert!(moved(request_vote(1, 2), 5), "a granted vote");
    assert!(!moved(request_vote(1, 1), 5), "a refused vote");
    assert!(!moved(request_vote(1, 1), 6), "a refused vote of a new term");
    assert!(!moved(append((1, 2), &[], 0, 1), 4), "a stale append");
    assert!(!moved(request_vote(9, 9), 4), "a stale request");
    assert!(
        !moved(pre_vote(1, 1, 5, (1, 2)), 5),
        "a pre-vote, granted or not (hashicorp/raft #609)"
    );
    for reply in [vote(true), vote(false), matched(0, 0), stale_term()] {
        assert!(!moved(reply, 5), "a reply");
    }
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn a_vote_restarts_the_election_timer_once_it_is_durable() {
    // The timer restarts when the vote is persisted and sent, not when it is granted in memory.
    let mut rig = Rig::new(3);
    rig.at(1).slow_disk = true;
    let first_deadline = rig.node(1).deadline().unwrap();

    rig.advance_clock(100 * MS);
    rig.forge(2, 1, 1, request_vote(0, 0)).unwrap();
    assert_eq!(rig.election_state(1), follower_in_term(1).voted_for(2));
    assert_eq!(rig.node(1).deadline(), Some(first_deadline), "the vote is not durable yet");

    // The write completes 1 ns before the first deadline, so only a restart leaves a full timeout.
    rig.advance_clock(first_deadline.since(rig.now) - 1);
    rig.ack(1);
    assert_eq!(rig.only_reply(1), vote(true));
    assert!(rig.node(1).deadline().unwrap().since(rig.now) >= rig.options.election_min_ns);
}

#[test]
fn a_deposed_leader_starts_its_election_timer() {
    let mut deposed = in_each_role().remove(2);
    deposed.forge(2, 1, 6, vote(false)).unwrap();
    let wait = deposed.node(1).deadline().unwrap().since(deposed.now);
    assert!(wait >= deposed.options.election_min_ns, "a deposed leader starts one");
}

/// Tests a rule from §3.4 of the Raft thesis. The scenario comes from another Raft implementation:
/// NebulaGraph #2405, #685.
#[test]
fn a_node_votes_only_for_the_first_candidate_of_a_term() {
    // A repeated request from the same candidate is granted again. Leaders and candidates have
    // already voted for themselves.
    let mut rig = Rig::new(3);
    rig.forge(2, 1, 5, request_vote(0, 0)).unwrap();
    rig.forge(3, 1, 5, request_vote(0, 0)).unwrap();
    rig.forge(2, 1, 5, request_vote(0, 0)).unwrap();
    let replies: Vec<_> = rig.sent_by(1).into_iter().map(|e| (e.to.0, e.message)).collect();
    assert_eq!(replies, [(2, vote(true)), (3, vote(false)), (2, vote(true))]);
    assert_eq!(rig.at(1).writes.len(), 1, "one write for one vote");

    for mut rig in in_each_role().drain(1..3) {
        rig.lose_all();
        rig.forge(2, 1, 5, request_vote(4, 9)).unwrap();
        assert_eq!(rig.only_reply(1), vote(false));
    }
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn a_majority_of_all_voters_elects() {
    for (n, needed) in [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2), (6, 3), (7, 3), (9, 4)] {
        let mut rig = Rig::new(n);
        rig.expire(1);
        for voter in 2..2 + needed {
            assert_eq!(rig.node(1).role(), Role::Candidate, "{n} voters, {voter}");
            rig.forge(voter, 1, 1, vote(true)).unwrap();
        }
        assert_eq!(rig.node(1).role(), Role::Leader, "{n} voters");
    }
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn a_voter_counts_once() {
    // Duplicate votes, rejections, votes from old terms and votes from non-members do not count.
    let mut rig = Rig::new(5);
    rig.boot_with_log(1, 4, None, &[]);
    rig.expire(1);

    for _ in 0..3 {
        rig.forge(2, 1, 5, vote(true)).unwrap();
    }
    rig.forge(3, 1, 5, vote(false)).unwrap();
    assert_eq!(rig.forge(4, 1, 4, vote(true)), Err(Rejected::Stale));
    assert_eq!(rig.forge(9, 1, 5, vote(true)), Err(Rejected::UnknownSender));
    assert_eq!(rig.forge(1, 1, 5, vote(true)), Err(Rejected::UnknownSender));
    assert_eq!(rig.node(1).role(), Role::Candidate);

    rig.forge(4, 1, 5, vote(true)).unwrap();
    assert_eq!(rig.node(1).role(), Role::Leader);
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn a_sole_voter_elects_itself() {
    // With or without Pre-Vote, the node becomes leader only after its own vote is durable. The
    // scenario comes from toniq Raft.
    for options in [basic_options(), Options::default()] {
        let mut rig = Rig::with(1, options);
        rig.at(1).slow_disk = true;
        rig.expire(1);
        assert_eq!(rig.node(1).role(), Role::Candidate);

        rig.ack(1);
        assert_eq!(rig.election_state(1), leader_in_term(1).voted_for(1));
        assert!(rig.net.is_empty());
    }
}

/// Tests a rule from §3.6.1 of the Raft thesis.
#[test]
fn a_vote_is_denied_to_a_candidate_with_an_outdated_log() {
    // Compare all small logs against the ordering of `(term, index)`. The last entry decides,
    // whether or not it is committed.
    for ours in [&[][..], &[1], &[1, 1], &[2], &[1, 2], &[2, 2, 2], &[3]] {
        for term in 0..=3 {
            for index in 0..=4 {
                if (term == 0) != (index == 0) {
                    continue;
                }
                let mut rig = Rig::new(3);
                rig.boot_with_log(1, 4, None, ours);
                rig.forge(2, 1, 5, request_vote(term, index)).unwrap();

                let last = (ours.last().copied().unwrap_or(0), ours.len() as u64);
                assert_eq!(
                    rig.only_reply(1),
                    vote((term, index) >= last),
                    "{last:?} {term}/{index}"
                );
            }
        }
    }
}

/// Tests a rule from §3.6.1 of the Raft thesis.
#[test]
fn entries_that_are_not_durable_count_when_logs_are_compared() {
    let mut rig = Rig::new(3);
    rig.at(1).slow_disk = true;
    rig.forge(2, 1, 1, append((0, 0), &[1, 1], 0, 1)).unwrap();
    rig.forge(3, 1, 2, request_vote(1, 1)).unwrap();
    rig.ack(1);

    let replies = rig.take(|e| e.to.0 == 3);
    assert_eq!(replies[0].message, vote(false));
}

/// Tests a rule from §3.6.1 of the Raft thesis.
#[test]
fn no_message_carries_entries_towards_a_leader() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(2, 2, None, &[1, 2, 2]);
    rig.boot_with_log(3, 2, None, &[1, 2]);
    rig.elect(2);

    rig.propose(2, "x");
    while !rig.net.is_empty() {
        let toward = rig.net.iter().any(|e| e.to.0 == 2 && is_append(e));
        assert!(!toward, "{:?}", rig.net);
        rig.deliver(|_| true);
    }

    assert_eq!(rig.log(1), [1, 2, 2, 3, 3]);
    assert_eq!(rig.log(3), rig.log(1));
}

/// Tests a rule from §3.4 of the Raft thesis.
#[test]
fn a_follower_waits_for_its_timeout() {
    let mut rig = Rig::new(3);
    let due = rig.node(1).deadline().unwrap();
    rig.advance_clock(due.since(rig.now) - 1);
    rig.step(1, raft_core::Input::Tick).unwrap();
    assert_eq!(rig.node(1).role(), Role::Follower);

    rig.advance_clock(1);
    rig.step(1, raft_core::Input::Tick).unwrap();
    assert_eq!(rig.node(1).role(), Role::Candidate);
}
