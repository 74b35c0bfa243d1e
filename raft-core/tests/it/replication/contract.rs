//! Tests of the contract between a node and its driver: output ordering, persistence before
//! sending, acknowledgements, tickets and queue limits.
//!
//! The tests also check that late or incorrect driver reports do no harm.

use raft_core::{
    BootError, HaltReason, Input, Instant, LogIndex, Node, NodeId, Note, Options, ProposeError,
    ReadError, Rejected, Role, Term, Ticket,
};

use crate::rig::*;

fn leader() -> Rig {
    let mut rig = Rig::new(3);
    rig.elect(1);
    rig
}

/// Returns a three-node group in which the writes of n1 complete only when the test acknowledges
/// them.
fn slow() -> Rig {
    let mut rig = Rig::new(3);
    rig.at(1).slow_disk = true;
    rig
}

/// The scenario comes from another Raft implementation: NodeDB #161.
#[test]
fn messages_are_sent_as_soon_as_their_write_is_durable_and_no_earlier() {
    // Each case has a message type, an action that triggers the message, and the number of messages
    // that are sent once the write is durable.
    type Trigger = fn(&mut Rig);
    let cases: [(&str, Trigger, usize); 5] = [
        ("VoteReply", |rig| _ = rig.forge(2, 1, 3, request_vote(0, 0)), 1),
        ("AppendReply", |rig| _ = rig.forge(2, 1, 3, append((0, 0), &[1], 0, 1)), 1),
        ("AppendReply", |rig| _ = rig.forge(2, 1, 3, append((1, 7), &[], 0, 1)), 1),
        (
            "PreVoteReply",
            |rig| {
                let _ = rig.forge(3, 1, 3, vote(false));
                let _ = rig.forge(2, 1, 3, pre_vote(1, 1, 3, (0, 0)));
            },
            1,
        ),
        ("RequestVote", |rig| rig.expire(1), 2),
    ];

    for (name, trigger, count) in cases {
        let mut rig = slow();
        trigger(&mut rig);
        assert_eq!(rig.net.len(), 0, "{name} left before its write");

        rig.ack(1);
        let sent: Vec<_> = rig.net.iter().map(|e| e.message.name()).collect();
        assert_eq!(sent, vec![name; count]);
    }
}

#[test]
fn a_follower_replies_with_its_durable_index_and_again_when_it_advances() {
    // See §3.8 of the Raft thesis.
    let mut rig = slow();
    rig.forge(2, 1, 1, append((0, 0), &[1], 0, 1)).unwrap();
    rig.ack(1);
    assert_eq!(rig.only_reply(1), matched(1, 1));

    rig.forge(2, 1, 1, append((1, 1), &[1, 1], 0, 2)).unwrap();
    assert_eq!(rig.only_reply(1), matched(1, 2), "a new round is acknowledged immediately");
    rig.forge(2, 1, 1, append((1, 1), &[1, 1], 0, 2)).unwrap();
    assert!(rig.net.is_empty(), "a duplicate append gets no reply");

    rig.ack(1);
    assert_eq!(rig.only_reply(1), matched(3, 2));
}

#[test]
fn duplicate_foreign_and_unissued_acknowledgements_are_detected() {
    let mut rig = slow();
    rig.expire(1);
    let first = rig.last_ack(1);
    rig.ack(1);

    let before = rig.node(1).status();
    rig.step(1, Input::Persisted(first)).unwrap();
    assert_eq!(rig.node(1).status(), before, "a duplicate is ignored");

    // An acknowledgement from before a restart is rejected.
    rig.crash(1, 0);
    rig.restart(1);
    assert_eq!(rig.step(1, Input::Persisted(first)), Err(Rejected::ForeignAck));
    assert_eq!(rig.step(1, Input::PersistFailed(first)), Err(Rejected::ForeignAck));

    // To get an acknowledgement that was never issued, let the node issue a write and then roll the
    // node back to an earlier clone.
    let earlier = rig.node(1).clone();
    rig.expire(1);
    let future = rig.last_ack(1);
    for input in [Input::Persisted(future), Input::PersistFailed(future)] {
        rig.at(1).node = earlier.clone();
        rig.at(1).halted = None;
        rig.step(1, input).unwrap();
        assert_eq!(rig.at(1).halted, Some(HaltReason::AckNeverIssued));
    }
}

#[test]
fn a_failed_write_halts_for_this_boot() {
    // The failed write includes a truncation. The test harness checks that nothing is sent or
    // persisted after the halt.
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 2, None, &[1, 2, 2]);
    rig.at(1).slow_disk = true;
    rig.forge(2, 1, 3, append((1, 1), &[3], 0, 1)).unwrap();

    let ack = rig.last_ack(1);
    rig.step(1, Input::PersistFailed(ack)).unwrap();
    assert_eq!(rig.at(1).halted, Some(HaltReason::PersistFailed));
    assert_eq!(rig.node(1).deadline(), None);

    assert_eq!(rig.forge(2, 1, 3, append((1, 1), &[3], 0, 2)), Err(Rejected::Halted));
    assert_eq!(rig.step(1, Input::Tick), Err(Rejected::Halted));
    let now = rig.now;
    assert_eq!(rig.at(1).node.propose(now, "x".into()), Err(ProposeError::Halted));
    assert_eq!(rig.at(1).node.read(now), Err(ReadError::Halted));

    rig.crash(1, 0);
    rig.restart(1);
    assert_eq!(rig.log(1), [1, 2, 2], "the disk is unchanged");
}

/// Returns options with an in-memory log of six entries and at most two writes in flight.
fn small_in_memory_log() -> Options {
    with(|o| {
        o.pre_vote = false;
        o.persist_inflight_max = 2;
        o.tail_entries_max = 6;
        o.append_entries_max = 6;
    })
}

#[test]
fn a_leader_rejects_proposals_while_its_in_memory_log_is_full() {
    let mut rig = Rig::with(3, small_in_memory_log());
    rig.elect(1);
    rig.at(1).slow_disk = true;

    let mut tickets = 0;
    let now = rig.now;
    loop {
        match rig.at(1).node.propose(now, "x".into()) {
            Ok(_) => tickets += 1,
            Err(error) => break assert_eq!(error, ProposeError::CommitStalled),
        }
        rig.drain(1);
    }
    assert_eq!(tickets, 6);
    assert_eq!(rig.at(1).disk.pending.len(), 2);

    rig.ack(1);
    assert_eq!(rig.node(1).durable().0, 7);
    let refused = rig.at(1).node.propose(now, "x".into());
    assert_eq!(refused, Err(ProposeError::CommitStalled), "uncommitted entries stay in memory");

    rig.deliver_all();
    rig.propose(1, "room again");
}

#[test]
fn a_follower_accepts_the_prefix_that_fits_into_memory_and_the_rest_later() {
    let mut rig = Rig::with(3, small_in_memory_log());
    rig.at(1).slow_disk = true;
    rig.forge(2, 1, 1, append((0, 0), &[1; 4], 0, 1)).unwrap();
    rig.forge(2, 1, 1, append((1, 4), &[1; 4], 0, 1)).unwrap();
    assert_eq!(rig.log(1).len(), 6);

    rig.ack(1);
    let reply = as_reply(&rig.sent_by(1).last().unwrap().message);
    assert_eq!(reply.result, raft_core::AppendResult::Matched { matched: LogIndex(6) });
    rig.forge(2, 1, 1, append((1, 6), &[1; 4], 0, 2)).unwrap();
    assert_eq!(rig.log(1).len(), 10);
}

/// Returns a group in which n1 led term 1, appended two proposals that it never replicated, and was
/// deposed. Also returns the first ticket.
fn with_deposed_leader() -> (Rig, Ticket) {
    let mut rig = leader();
    let ticket = rig.propose(1, "a");
    rig.propose(1, "b");
    rig.lose_all();
    rig.forge(2, 1, 2, append((1, 1), &[], 1, 1)).unwrap();
    rig.lose_all();
    assert_eq!(rig.at(1).ends, []);
    (rig, ticket)
}

/// The scenario comes from other Raft implementations: openraft #2096, summitdb #5.
#[test]
fn a_proposal_can_be_applied_after_leadership_is_lost() {
    let (mut rig, ticket) = with_deposed_leader();
    rig.forge(2, 1, 2, append((1, 3), &[2], 4, 2)).unwrap();
    assert_eq!(rig.applied(1)[1..], [(2, Some(ticket.0)), (3, Some(ticket.0 + 1)), (4, None)]);

    rig.advance_clock(9_000 * MS);
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(rig.at(1).ends, [], "an applied proposal does not also time out");
}

#[test]
fn a_clock_that_goes_back_is_counted_and_loses_no_input() {
    let mut rig = leader();
    let deadline = rig.node(1).deadline();
    rig.now = Instant(5);
    rig.propose(1, "x");
    rig.deliver_all();
    assert_eq!(rig.commit(1), 2);
    assert_eq!(rig.node(1).deadline(), deadline);
    assert!(rig.node(1).status().clock_regressions > 0);
}

#[test]
fn a_leader_asked_to_step_down_waits_longer_than_the_others() {
    let mut rig = leader();
    rig.step(1, Input::StepDown).unwrap();
    assert_eq!(rig.election_state(1), follower_in_term(1).voted_for(1));
    assert!(rig.node(1).deadline().unwrap().since(rig.now) >= rig.options.election_max_ns);
    assert_eq!(rig.step(1, Input::StepDown), Err(Rejected::NotLeader));
}

#[test]
fn notes_explain_decisions_without_changing_the_state() {
    let mut pair: Vec<Node> = Vec::new();
    for notes in [false, true] {
        let mut rig = Rig::with(3, with(|o| o.notes = notes));
        rig.boot_with_log(1, 5, None, &[1, 1]);
        rig.forge(2, 1, 5, request_vote(1, 1)).unwrap();
        rig.forge(2, 1, 5, append((1, 1), &[2], 0, 1)).unwrap();
        rig.forge(2, 1, 5, append((4, 7), &[], 0, 1)).unwrap();
        let _refused = rig.forge(3, 1, 6, request_vote(4, 9));

        let emitted = &rig.at(1).notes;
        let want: &[Note] = &[
            Note::LogBehind { candidate: NodeId(2), ours: at(1, 2) },
            Note::Truncated { from: LogIndex(2) },
            Note::AppendRefused { previous: at(4, 7), hint: at(2, 2) },
            Note::LeaderAlive { candidate: NodeId(3) },
        ];
        assert_eq!(emitted, if notes { want } else { &[] });
        pair.push(rig.node(1).clone());
    }

    let now = Instant(1_000 * MS);
    assert_eq!(pair[0].semantic_digest(now), pair[1].semantic_digest(now));
}

#[test]
fn status_answers_in_every_role_and_after_a_halt() {
    let mut rig = leader();
    rig.propose(1, "x");
    let status = rig.node(1).status();
    assert_eq!(status.role, Role::Leader);
    assert_eq!(status.leader, Some(NodeId(1)));
    assert_eq!(status.last, at(1, 2));
    assert_eq!(status.peers.len(), 2);
    assert_eq!(status.queues.proposals, 1);
    assert!(status.quorum_contact.is_some());
    assert!(status.to_string().contains("Leader"));
    assert!(rig.node(2).status().peers.is_empty());

    rig.step(1, Input::Shutdown).unwrap();
    assert!(rig.node(1).status().to_string().contains("halted"));
}

#[test]
fn impossible_disks_do_not_boot() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 5, Some(2), &[1, 5]);
    rig.at(1).disk.hard.term = Term(4);
    let error = BootError::TermRegression { hard_state: Term(4), log: Term(5) };
    assert_eq!(rig.try_restart(1), Err(error), "a term below the log's");

    rig.at(1).disk.hard.term = Term(5);
    rig.options.heartbeat_ns = 0;
    assert!(matches!(rig.try_restart(1), Err(BootError::Options(_))));
}

#[test]
fn equal_steps_give_equal_outputs() {
    // Equal sequences of inputs must always produce equal outputs.
    let run = |options: Options| {
        let mut rig = Rig::with(3, options);
        rig.run(1_000 * MS);
        let leader = rig.leader_ids()[0];
        rig.propose(leader, "x");
        rig.run(100 * MS);
        rig.servers
            .drain(..)
            .map(|s| (s.node, s.history.writes, s.history.applies))
            .collect::<Vec<_>>()
    };

    assert!(run(Options::default()) == run(Options::default()));
}

#[test]
fn the_digest_covers_pending_replies_but_not_counters() {
    let mut rig = Rig::new(3);
    rig.at(1).slow_disk = true;
    let digest = |rig: &Rig| rig.node(1).semantic_digest(rig.now);
    let fresh = digest(&rig);
    rig.step(1, Input::Applied(LogIndex(9))).unwrap_err();
    assert_eq!(digest(&rig), fresh, "the digest ignores counters");

    rig.forge(2, 1, 1, vote(false)).unwrap();
    let without_reply = digest(&rig);
    rig.forge(3, 1, 1, pre_vote(1, 1, 1, (0, 0))).unwrap();
    assert_ne!(digest(&rig), without_reply, "a reply is pending");
}

#[test]
fn the_digest_covers_state_that_only_later_outputs_reveal() {
    let follower = |round| {
        let mut rig = Rig::new(3);
        rig.forge(2, 1, 1, append((0, 0), &[1], 0, round)).unwrap();
        rig.node(1).semantic_digest(rig.now)
    };
    assert_eq!(follower(1), follower(1));
    assert_ne!(follower(1), follower(2), "the next reply repeats the round");

    let booted = |restarts, options: Options| {
        let mut rig = Rig::with(3, options);
        (0..restarts).for_each(|_| rig.restart(1));
        rig.node(1).semantic_digest(rig.now)
    };
    let fixed = with(|options| options.election_max_ns = options.election_min_ns);
    assert_ne!(booted(1, fixed.clone()), booted(2, fixed.clone()), "pre-votes carry the boot id");
    let mut narrow = fixed.clone();
    narrow.append_entries_max = 1;
    assert_ne!(booted(0, fixed), booted(0, narrow), "the options limit each append");
}

#[test]
fn the_digest_does_not_depend_on_the_origin_of_the_clock() {
    let digests_after = |nanos| {
        let mut rig = Rig::new(3);
        rig.advance_clock(nanos);
        rig.ids().into_iter().for_each(|id| rig.restart(id));
        rig.elect(1);
        rig.propose(1, "x");
        rig.run(200 * MS);
        [1, 2, 3].map(|id| rig.node(id).semantic_digest(rig.now))
    };
    assert_eq!(digests_after(0), digests_after(7_000 * MS));
}

#[test]
fn the_bytes_being_applied_are_bounded_across_batches() {
    // Regression test: the limit was applied to each apply batch instead of to all batches in
    // flight.
    let options = with(|o| {
        o.pre_vote = false;
        o.apply_inflight_bytes_max = 10;
    });
    let mut rig = Rig::with(1, options);
    rig.expire(1);
    rig.at(1).slow_apply = true;

    for _ in 0..9 {
        rig.propose(1, "four");
    }
    assert_eq!(rig.applied(1).last(), Some(&(4, Some(4))), "12 bytes: the third reached the limit");

    rig.step(1, Input::Applied(LogIndex(3))).unwrap();
    assert_eq!(rig.applied(1).last(), Some(&(6, Some(6))));
    rig.step(1, Input::Applied(LogIndex(6))).unwrap();
    assert_eq!(rig.applied(1).last(), Some(&(9, Some(9))));
}
