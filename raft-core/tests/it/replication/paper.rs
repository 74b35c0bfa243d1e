//! Tests of the thesis's rules on log replication and commitment (§3.5, §3.6).
//!
//! A log is written as the list of its entries' terms. The thesis is Ongaro, *Consensus: Bridging
//! Theory and Practice* (2014).

use raft_core::{AppendResult, Input, LogIndex, Message, Rejected, Role};

use crate::rig::*;

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn a_command_becomes_an_entry_sent_to_all() {
    let mut rig = led();
    rig.at(1).slow_disk = true;
    rig.propose(1, "x");
    let write = rig.at(1).writes.last().unwrap().entries.last();
    assert_eq!(write, Some(at(1, 2)));

    let sent = rig.take(is_append);
    assert_eq!(sent.iter().map(|e| e.to.0).collect::<Vec<_>>(), [2, 3]);
    assert!(sent.iter().all(|e| as_append(&e.message).entries.last() == Some(at(1, 2))));
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn a_proposal_succeeds_only_through_an_apply() {
    let mut rig = led();
    let ticket = rig.propose(1, "x");
    assert!(rig.applied(1).iter().all(|(_, t)| t.is_none()), "not committed: not applied");

    rig.deliver_all();
    assert_eq!(rig.applied(1), [(1, None), (2, Some(ticket.0))]);
    assert_eq!(rig.at(1).ends, []);
    assert!(rig.applied(2).iter().all(|(_, t)| t.is_none()), "followers hold no tickets");
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn a_lagging_follower_catches_up() {
    let mut rig = led();
    rig.propose(1, "x");
    rig.deliver_among(&[1, 2]);
    assert_eq!(rig.commit(1), 2);
    assert_eq!(rig.log(3).len(), 1);

    rig.run(200 * MS);
    assert_eq!(rig.log(3), [1, 1]);
    assert_eq!(rig.commit(3), 2);
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn an_append_carries_the_previous_position() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 3, None, &[1, 1, 3, 3]);
    rig.elect(1);
    rig.lose_all();

    rig.propose(1, "x");
    let first = rig.take(is_append).remove(0);
    assert_eq!(first.from.0, 1);
    assert_eq!(first.term.0, 4);
    let append = as_append(&first.message);
    assert_eq!(append.previous, at(4, 5));
    assert_eq!(append.commit, LogIndex(5));

    let mut rig = Rig::new(3);
    rig.expire(1);
    rig.deliver(is_request);
    rig.deliver(|_| true);
    assert!(rig.take(is_append).iter().all(|e| as_append(&e.message).previous == at(0, 0)));
}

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
fn a_conflicting_entry_and_its_successors_are_truncated() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 3, None, &[1, 1, 2, 2]);
    rig.forge(2, 1, 3, append((1, 2), &[3], 0, 1)).unwrap();
    assert_eq!(rig.log(1), [1, 1, 3]);
    assert_eq!(rig.at(1).disk.log.len(), 3);
    let truncated_from = rig.at(1).writes.last().unwrap().truncate_from();
    assert_eq!(truncated_from, Some(LogIndex(3)));
}

/// Tests a rule from §3.5 of the Raft thesis. The scenario comes from another Raft implementation:
/// RaftedValue.
#[test]
fn an_old_append_never_truncates_matching_entries() {
    // See RaftOS #26, CCF #5991, NATS #7424 and toniq Raft.
    let mut rig = Rig::new(3);
    rig.forge(2, 1, 1, append((0, 0), &[1; 10], 0, 1)).unwrap();
    for old in [append((1, 2), &[1, 1, 1], 0, 1), append((1, 2), &[], 0, 1)] {
        rig.forge(2, 1, 1, old).unwrap();
        assert_eq!(rig.log(1), [1; 10]);
    }
    assert_eq!(rig.at(1).writes.len(), 1, "nothing was written for it");
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn commit_stops_at_what_this_leader_verified() {
    // Entries that this leader has not confirmed stay uncommitted, and the commit index never
    // decreases.
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 3, None, &[1, 1, 1, 1, 1, 2, 2, 2, 2]);
    rig.forge(2, 1, 3, append((1, 5), &[], 9, 1)).unwrap();
    assert_eq!(rig.commit(1), 5);
    rig.forge(2, 1, 3, append((1, 4), &[], 4, 2)).unwrap();
    assert_eq!(rig.commit(1), 5);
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
fn a_new_leader_resets_the_next_and_match_indexes() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 2, None, &[1, 1, 1, 2, 2, 2, 2]);
    rig.expire(1);
    rig.forge(2, 1, 3, vote(true)).unwrap();
    assert_eq!(rig.progress(1, 2), Progress { matched: 0, next: 8 });
    assert_eq!(rig.progress(1, 3), Progress { matched: 0, next: 8 });
}

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn a_match_index_never_decreases() {
    // See RaftOS #25, PySyncObj #167, WRaft #118, etcd-io/raft #149 and WARaft.
    let mut rig = led();
    for _ in 0..5 {
        rig.propose(1, "x");
    }
    rig.lose_all();

    for (ack, want) in [(5, 5), (3, 5), (6, 6), (5, 6)] {
        rig.forge(2, 1, 1, matched(ack, 0)).unwrap();
        assert_eq!(rig.progress(1, 2).matched, want);
        assert!(rig.progress(1, 2).next > want);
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

/// Tests a rule from §3.5 of the Raft thesis.
#[test]
fn one_probe_until_the_match_is_known() {
    let mut rig = Rig::new(3);
    rig.expire(1);
    rig.forge(2, 1, 1, vote(true)).unwrap();
    for _ in 0..3 {
        rig.propose(1, "x");
    }

    let probes = rig.take(|e| is_append(e) && e.to.0 == 2);
    assert_eq!(probes.len(), 1);
    assert_eq!(as_append(&probes[0].message).entries.len(), 1);

    rig.forge(2, 1, 1, matched(1, 1)).unwrap();
    let flow = rig.take(|e| is_append(e) && e.to.0 == 2);
    assert_eq!(flow.iter().map(|e| as_append(&e.message).entries.len()).sum::<u64>(), 3);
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
fn heartbeats_carry_the_commit_index() {
    let mut rig = Rig::with(3, with(|o| o.pre_vote = false));
    rig.elect(1);
    rig.propose(1, "x");
    rig.deliver_all();
    assert_eq!(rig.commit(1), 2);
    assert_eq!(rig.commit(2), 1, "the commit notice waits for the next append");

    rig.run(60 * MS);
    assert_eq!(rig.commit(2), 2);
    assert_eq!(rig.commit(3), 2);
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
fn an_old_entry_on_a_majority_is_not_committed() {
    // See LogCabin #44, PySyncObj #169, CCF #4472 and NATS #6944.
    let mut rig = figure_3_7_c();
    assert_eq!(rig.commit(1), 0);
    rig.forge(4, 1, 4, matched(2, 1)).unwrap();
    assert_eq!(rig.commit(1), 0, "four of five hold it, still not");
}

/// Tests a rule from §3.6.2 of the Raft thesis.
#[test]
fn an_entry_of_the_leaders_term_commits_all_earlier_entries() {
    // See RaftOS #30.
    let mut rig = figure_3_7_c();
    rig.forge(2, 1, 4, matched(3, 1)).unwrap();
    assert_eq!(rig.commit(1), 0);
    rig.forge(3, 1, 4, matched(3, 1)).unwrap();
    assert_eq!(rig.commit(1), 3);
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

/// Tests a rule from §3.6.2 of the Raft thesis.
#[test]
fn entries_keep_their_term() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 4, None, &[1, 2]);
    rig.elect(1);
    assert_eq!(rig.log(2), [1, 2, 5]);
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
