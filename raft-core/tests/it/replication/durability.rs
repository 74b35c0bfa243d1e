//! Tests of the thesis's rules on crashes, persistence, timing, batching and pipelining (§3.7 to
//! §3.9, §8.1, §10.2).
//!
//! The tests control when each write is acknowledged. The thesis is Ongaro, *Consensus: Bridging
//! Theory and Practice* (2014).

use raft_core::{Input, ProgressState, Ticket};

use crate::rig::*;

/// Tests a rule from §3.7 of the Raft thesis.
#[test]
fn a_dead_peer_gets_a_bounded_number_of_messages() {
    // The clock does not advance during the proposals, so no heartbeat or commit notice is due.
    let mut options = basic_options();
    options.commit_notice_ns = 5 * MS;
    let window = options.inflight_messages_max as usize;
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig.crash(3, 0);

    let mut sent = 0;
    for _ in 0..3 * window {
        rig.propose(1, "x");
        while !rig.net.is_empty() {
            sent += rig.take(|e| e.to.0 == 3).len();
            rig.deliver(|_| true);
        }
    }
    assert_eq!(rig.commit(1), rig.node(1).last().index.0, "n1 and n2 have committed every entry");
    assert_eq!(sent, window, "n3 gets one window of appends and nothing more");
    assert!(rig.node(1).peers().all(|peer| peer.inflight as usize <= window));

    rig.restart(3);
    rig.run(300 * MS);
    assert_eq!(rig.log(3), rig.log(1));
}

/// Tests a rule from §3.7 of the Raft thesis.
#[test]
fn a_crash_between_write_and_answer_is_harmless() {
    let mut rig = Rig::new(3);
    rig.at(1).slow_disk = true;
    rig.forge(2, 1, 1, request_vote(0, 0)).unwrap();
    rig.crash(1, 1);
    rig.restart(1);

    rig.forge(3, 1, 1, request_vote(0, 0)).unwrap();
    assert_eq!(rig.only_reply(1), vote(false));
    rig.forge(2, 1, 1, request_vote(0, 0)).unwrap();
    assert_eq!(rig.only_reply(1), vote(true));

    rig.forge(2, 1, 1, append((0, 0), &[1], 0, 1)).unwrap();
    rig.crash(1, 9);
    rig.lose_all();
    rig.restart(1);
    rig.forge(2, 1, 1, append((0, 0), &[1], 0, 1)).unwrap();
    assert_eq!(rig.only_reply(1), matched(1, 1));
    assert_eq!(rig.log(1), [1]);
}

/// Tests a rule from §3.8 of the Raft thesis. The scenario comes from other Raft implementations:
/// hashicorp/raft #661, ClickHouse #111551, PySyncObj #84, #202, NodeDB #161, WARaft.
#[test]
fn term_and_vote_are_one_write() {
    for survives in [0, 1] {
        let mut rig = Rig::new(3);
        rig.boot_with_log(1, 4, Some(3), &[]);
        rig.at(1).slow_disk = true;
        rig.forge(2, 1, 5, request_vote(0, 0)).unwrap();

        rig.crash(1, survives);
        rig.restart(1);
        let state = rig.election_state(1);
        assert_eq!(state.term, if survives == 1 { 5 } else { 4 });
        assert_eq!(state.vote, if survives == 1 { Some(2) } else { Some(3) });
    }
}

/// Tests a rule from §3.9 of the Raft thesis.
#[test]
fn only_a_majority_makes_progress() {
    let mut rig = Rig::new(5);
    rig.elect(1);
    rig.propose(1, "minority");
    rig.deliver_among(&[1, 2]);
    assert_eq!(rig.commit(1), 1);

    rig.elect_among(3, &[3, 4, 5]);
    rig.propose(3, "majority");
    rig.deliver_among(&[3, 4, 5]);
    assert_eq!(rig.commit(3), 3);
    assert_eq!(rig.commit(1), 1);
}

/// Tests a rule from §8.1 of the Raft thesis. The scenario comes from another Raft implementation:
/// braft #119, #132.
#[test]
fn a_crash_during_a_truncation_leaves_a_valid_log() {
    for survive in 0..=2 {
        let mut rig = Rig::new(3);
        rig.boot_with_log(1, 2, None, &[1, 2, 2]);
        rig.at(1).slow_disk = true;
        rig.forge(2, 1, 3, append((1, 1), &[3], 0, 1)).unwrap();
        rig.forge(2, 1, 3, append((3, 2), &[3, 3], 0, 1)).unwrap();

        rig.crash(1, survive);
        rig.restart(1);
        let want = [&[1, 2, 2][..], &[1, 3], &[1, 3, 3, 3]][survive];
        assert_eq!(rig.log(1), want);
    }
}

/// Tests a rule from §10.2.1 of the Raft thesis.
#[test]
fn an_entry_can_commit_before_the_leader_has_persisted_it() {
    let mut rig = led();
    rig.at(1).slow_disk = true;
    rig.propose(1, "x");
    assert_eq!(rig.net.len(), 2, "sent before it is durable here");
    rig.deliver_all();
    assert_eq!(rig.commit(1), 2);
    assert_eq!(rig.node(1).durable().0, 1);
    assert_eq!(rig.node(1).applied().0, 1);

    rig.crash(1, 0);
    rig.elect_among(2, &[2, 3]);
    rig.at(1).slow_disk = false;
    rig.restart(1);
    rig.run(200 * MS);
    assert_eq!(rig.log(1), [1, 1, 2]);
    assert_eq!(rig.node(1).applied().0, 3);
}

/// Tests a rule from §10.2.2 of the Raft thesis.
#[test]
fn a_batch_is_one_write_and_one_message() {
    let mut rig = led();
    let writes = rig.at(1).writes.len();
    for n in 0..1_000 {
        let accepted = rig.step_only(1, Input::Propose("x".into())).unwrap();
        assert_eq!(accepted.issued, raft_core::Issued::Proposal(Ticket(2 + n)));
    }
    rig.drain(1);
    assert_eq!(rig.at(1).writes.len() - writes, 1);
    assert_eq!(rig.net.len(), 2);

    rig.deliver_all();
    assert_eq!(rig.commit(1), 1_001);
    assert_eq!(rig.at(2).writes.last().unwrap().entries.len(), 1_000);
}

#[test]
fn a_batch_is_split_at_the_byte_limit_of_an_append() {
    let mut rig = Rig::with(3, with(|o| o.append_bytes_max = 10));
    rig.elect(1);
    for payload in ["aaaa", "bbbb", "cccc", "a payload of more than the limit"] {
        rig.step_only(1, Input::Propose(payload.into())).unwrap();
    }
    rig.drain(1);

    let to_2 = rig.take(|e| e.to.0 == 2 && is_append(e));
    let sizes: Vec<u64> = to_2.iter().map(|e| as_append(&e.message).entries.len()).collect();
    assert_eq!(sizes, [2, 1, 1]);
}

/// Tests a rule from §10.2.2 of the Raft thesis.
#[test]
fn lost_appends_are_sent_again() {
    let mut rig = led();
    for _ in 0..3 {
        rig.propose(1, "x");
    }

    let mut appends = rig.take(|e| e.to.0 == 2);
    appends.remove(1);
    for envelope in appends {
        rig.receive(envelope).unwrap();
    }
    assert_eq!(rig.log(2).len(), 2);

    rig.deliver_all();
    assert_eq!(rig.log(2), [1, 1, 1, 1], "the refusal of the third brings the second");

    // If all appends and replies are lost, the next heartbeat detects the missing entries.
    rig.propose(1, "x");
    rig.lose_all();
    rig.run(120 * MS);
    assert_eq!(rig.log(3).len(), 5);
    assert_eq!(rig.node(1).peers().next().unwrap().state, ProgressState::Replicate);
}

/// Tests a rule from §10.2.2 of the Raft thesis.
#[test]
fn any_order_of_arrival_is_safe() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut rig = led();
        for _ in 0..3 {
            rig.propose(1, "x");
        }

        let window = rig.take(|e| e.to.0 == 2);
        for at in order {
            rig.receive(window[at].clone()).unwrap();
        }
        rig.deliver_all();
        assert_eq!(rig.log(2), rig.log(1), "{order:?}");
        assert_eq!(rig.commit(1), 4, "{order:?}");
    }
}

/// If the network reorders a whole window of appends, the follower rejects nearly all of them. The
/// leader must resend the window once, not once per rejection, which would take about 100,000
/// appends for a backlog of 100 entries.
#[test]
fn a_reordered_window_is_sent_again_once_not_once_for_each_refusal() {
    const WINDOW: usize = 40;
    let mut rig = Rig::with(3, with(|o| o.append_entries_max = 1));
    rig.elect(1);
    rig.deliver_all();
    for _ in 0..WINDOW {
        rig.propose(1, "x");
    }

    let mut appends = 0;
    loop {
        let mut window = rig.take(|e| e.to.0 == 2);
        appends += window.len();
        window.reverse();
        for envelope in window {
            rig.receive(envelope).unwrap();
        }

        let replies = rig.take(|e| e.from.0 == 2);
        if replies.is_empty() {
            break;
        }
        for envelope in replies {
            rig.receive(envelope).unwrap();
        }
    }
    assert!((WINDOW..=5 * WINDOW).contains(&appends), "{appends} appends for {WINDOW} entries");

    rig.run(120 * MS);
    assert_eq!(rig.log(2), rig.log(1), "the heartbeats find what is still missing");
}

/// Tests a rule from §3.8 of the Raft thesis. The scenario comes from other Raft implementations:
/// dragonboat #201, hiqlite #361, YugabyteDB #23453.
#[test]
fn an_entry_counts_towards_a_commit_only_where_it_is_durable() {
    // The leader counts its own copy of an entry only once that copy is durable.
    let mut rig = led();
    for id in [1, 3] {
        rig.at(id).slow_disk = true;
    }
    rig.crash(2, 0);

    rig.propose(1, "x");
    rig.deliver_all();
    rig.ack(3);
    rig.deliver_all();
    assert_eq!(rig.commit(1), 1, "one durable copy of three");

    rig.ack(1);
    assert_eq!(rig.commit(1), 2);
}

/// Tests a rule from §10.2.2 of the Raft thesis.
#[test]
fn appends_are_pipelined_up_to_the_window() {
    let options = with(|o| {
        o.append_entries_max = 2;
        o.inflight_messages_max = 3;
    });
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    for _ in 0..10 {
        rig.step_only(1, Input::Propose("x".into())).unwrap();
    }
    rig.drain(1);

    let firsts = |rig: &mut Rig| -> Vec<u64> {
        let sent = rig.take(|e| e.to.0 == 2 && is_append(e));
        sent.iter().map(|e| as_append(&e.message).entries.first().unwrap().0).collect()
    };
    assert_eq!(firsts(&mut rig), [2, 4, 6]);
    assert_eq!(rig.node(1).peers().next().unwrap().inflight, 3);

    rig.forge(2, 1, 1, matched(5, 0)).unwrap();
    assert_eq!(firsts(&mut rig), [8, 10], "two answered, two more");
}
