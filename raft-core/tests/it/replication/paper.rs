//! Tests of the thesis's rules on log replication and commitment (§3.5, §3.6).
//!
//! A log is written as the list of its entries' terms. The thesis is Ongaro, *Consensus: Bridging
//! Theory and Practice* (2014).

use raft_core::{AppendResult, Input, LogIndex, Message, Rejected, Role};

use crate::rig::*;

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn an_append_is_rejected_if_its_previous_entry_is_missing() {
    for (log, previous) in [(&[1, 1][..], (2, 3)), (&[1, 1], (2, 2)), (&[], (1, 1)), (&[2], (1, 1))]
    {
        let mut rig = Rig::new(3);
        rig.boot_with_log(1, 3, None, log);

        rig.forge(2, 1, 3, append(previous, &[3], 9, 1)).unwrap();
        let reply = as_reply(&rig.only_reply(1));
        assert!(matches!(reply.result, AppendResult::Refused { previous: p, hint }
            if p.0 == previous.1 && hint.index.0 <= previous.1 && hint.term.0 <= previous.0));
        assert_eq!(rig.log(1), log);
        assert_eq!(rig.commit(1), 0);

        rig.forge(2, 1, 3, append((0, 0), &[], 0, 2)).unwrap();
        assert_eq!(rig.only_reply(1), matched(0, 2), "position 0 always matches");
    }
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn a_late_refusal_is_ignored() {
    // A rejection at or below the match index is stale.
    let mut rig = led();
    rig.propose(1, "x");
    rig.deliver_all();

    let before = rig.progress(1, 2);
    rig.forge(2, 1, 1, refused(1, (0, 0), 1)).unwrap();
    rig.forge(2, 1, 1, refused(2, (1, 1), 1)).unwrap();
    assert_eq!(rig.progress(1, 2), before);
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn every_log_of_figure_3_6_becomes_the_leaders() {
    // Each term in the follower's log may cost at most one rejection.
    let leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    let followers: [&[u64]; 6] = [
        &[1, 1, 1, 4, 4, 5, 5, 6, 6],
        &[1, 1, 1, 4],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
        &[1, 1, 1, 4, 4, 4, 4],
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ];
    for log in followers {
        let mut rig = Rig::new(3);
        rig.boot_with_log(1, 7, None, &leader);
        rig.boot_with_log(2, 7, None, log);
        rig.boot_with_log(3, 7, None, &leader);
        rig.expire(1);
        rig.deliver_among(&[1, 3]);
        rig.tick(1);

        let mut refusals = 0;
        while !rig.net.is_empty() {
            let is_rejection = |e: &&raft_core::Envelope| {
                matches!(&e.message, Message::AppendReply(r)
                if matches!(r.result, AppendResult::Refused { .. }))
            };
            refusals += rig.net.iter().filter(is_rejection).count();
            rig.deliver(|_| true);
        }

        let terms = log.iter().collect::<std::collections::BTreeSet<_>>().len();
        assert!(refusals <= terms, "{refusals} refusals for {log:?}");
        assert_eq!(rig.log(2), rig.log(1), "{log:?}");
        assert_eq!(rig.log(1), [&leader[..], &[8]].concat(), "the leader's own log only grew");
    }
}

/// Tests a rule from §3.5 of the Raft thesis. The scenario comes from other Raft implementations:
/// openraft d60f1e85, async-raft #143.
#[test]
fn the_commit_index_is_the_highest_index_on_a_majority() {
    // Try up to 243 combinations of match indexes for each group size, including followers that
    // have no entry (see hashicorp/raft 163a55f).
    for n in [1, 2, 3, 4, 5, 7] {
        for code in 0..3_u64.pow(n as u32 - 1).min(243) {
            let mut rig = Rig::new(n);
            rig.expire(1);
            for voter in 2..=n {
                let _late = rig.forge(voter, 1, 1, vote(true));
            }
            rig.propose(1, "x");

            let matches: Vec<u64> = (0..n as u32 - 1).map(|i| code / 3_u64.pow(i) % 3).collect();
            for (peer, ack) in (2..).zip(&matches) {
                rig.forge(peer, 1, 1, matched(*ack, 0)).unwrap();
            }

            let all: Vec<u64> = matches.iter().copied().chain([2]).collect();
            let half = n as usize / 2;
            let holds = |v: &u64| all.iter().filter(|m| *m >= v).count() > half;
            assert_eq!(rig.commit(1), (0..=2).rev().find(holds).unwrap(), "{all:?}");
        }
    }
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn replication_works_with_one_entry_per_message() {
    let options = with(|o| {
        o.append_entries_max = 1;
        o.inflight_messages_max = 1;
    });
    let mut rig = Rig::with(3, options);
    rig.boot_with_log(1, 3, None, &[1, 1, 2, 3, 3]);
    rig.elect(1);

    for _ in 0..5 {
        rig.propose(1, "x");
    }
    rig.run(100 * MS);
    assert_eq!(rig.log(2), rig.log(1));
    assert_eq!(rig.commit(3), 11);
}

/// Tests a rule from §3.6.3 of the Raft thesis.
#[test]
fn a_log_with_falling_terms_is_refused() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 5, None, &[3]);
    assert_eq!(rig.forge(2, 1, 5, append((3, 1), &[2], 0, 1)), Err(Rejected::Malformed));
    assert_eq!(rig.forge(2, 1, 5, append((3, 1), &[6], 0, 1)), Err(Rejected::Malformed));

    rig.at(1).disk.hard.term.0 = 2;
    assert!(rig.try_restart(1).is_err(), "no entry is of a later term than the disk's");
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn a_follower_acknowledges_only_verified_entries() {
    // The follower does not acknowledge entries beyond those that the leader sent.
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 3, None, &[1, 1, 1, 2, 2, 2]);
    rig.forge(2, 1, 3, append((1, 1), &[1], 0, 1)).unwrap();
    assert_eq!(rig.only_reply(1), matched(2, 1));
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn applies_are_contiguous_and_windowed() {
    let options = with(|o| {
        o.pre_vote = false;
        o.apply_inflight_entries_max = 3;
    });
    let mut rig = Rig::with(1, options);
    rig.expire(1);
    rig.at(1).slow_apply = true;
    for _ in 0..7 {
        rig.propose(1, "x");
    }

    for (done, emitted) in [(2, 5), (2, 5), (3, 6), (6, 8)] {
        let _ = rig.step(1, Input::Applied(LogIndex(done)));
        let indexes: Vec<u64> = rig.applied(1).iter().map(|(index, _)| *index).collect();
        let want: Vec<u64> = (1..=emitted).collect();
        assert_eq!(indexes, want, "applied {done}");
    }
    assert_eq!(rig.step(1, Input::Applied(LogIndex(9))), Err(Rejected::AppliedTooFar));
}

/// Builds the state of thesis Fig. 3.7 (c): S1 leads term 4, and the entry of term 2 is on a
/// majority.
fn figure_3_7_c() -> Rig {
    let mut rig = Rig::new(5);
    rig.boot_with_log(1, 3, None, &[1, 2]);
    rig.boot_with_log(2, 3, None, &[1, 2]);
    for id in [3, 4] {
        rig.boot_with_log(id, 3, None, &[1]);
    }
    rig.boot_with_log(5, 3, None, &[1, 3]);

    rig.expire(1);
    rig.deliver(is_request);
    rig.deliver(|e| e.to.0 == 1 && [2, 3, 4].contains(&e.from.0));
    assert_eq!(rig.election_state(1), leader_in_term(4).voted_for(1));

    rig.lose_all();
    rig.forge(2, 1, 4, matched(2, 1)).unwrap();
    rig.forge(3, 1, 4, refused(2, (1, 1), 1)).unwrap();
    rig.lose_all();

    // S3 receives the entry of term 2, but not the entry of term 4.
    rig.forge(1, 3, 4, append((1, 1), &[2], 0, 1)).unwrap();
    rig.deliver(|e| e.from.0 == 3);
    rig.lose_all();
    assert_eq!(rig.log(1), [1, 2, 4]);
    assert_eq!(rig.log(3), [1, 2]);
    assert_eq!(rig.progress(1, 3).matched, 2);
    rig
}

/// Tests a rule from §3.6.2 of the Raft thesis.
#[test]
fn an_old_entry_on_a_majority_may_be_overwritten() {
    let mut rig = figure_3_7_c();
    rig.crash(1, 0);
    while rig.node(5).role() != Role::Leader {
        rig.expire(5);
        rig.deliver_among(&[2, 3, 4, 5]);
    }

    for id in [2, 3, 4] {
        assert_eq!(rig.log(id), rig.log(5));
    }
    assert_eq!(rig.log(5)[..2], [1, 3]);

    rig.restart(1);
    rig.run(200 * MS);
    assert_eq!(rig.log(1), rig.log(5));
    assert_eq!(rig.commit(1), rig.commit(5));
}
