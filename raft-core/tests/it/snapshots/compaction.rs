//! Tests of compacting the log behind a snapshot (thesis §5).

use raft_core::{AppendResult, HaltReason, Input, LogIndex, NodeId, Rejected, Role};

use super::setup::{eager, led_with, one_behind};
use crate::rig::*;

#[test]
fn a_slow_peer_delays_compaction_up_to_a_limit() {
    let mut options = eager();
    options.retained_entries_max = 20;
    let mut rig = led_with(options);
    for _ in 0..9 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    assert_eq!(rig.node(1).snapshot().unwrap().index().0, 9);
    assert!(rig.node(1).log_base().index.0 <= 1, "n3 lacks the rest");
    assert_eq!(rig.node(2).log_base().index.0, 9, "a follower retains no entries for its peers");

    for _ in 0..14 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    let held = rig.node(1).last().index.since(rig.node(1).log_base().index);
    assert!((20..=23).contains(&held), "the limit is exceeded by at most an eighth: {held}");
    // Small advances of the compaction point are combined into a few compactions.
    assert!(rig.at(1).compactions.len() < 5, "{:?}", rig.at(1).compactions);
    assert_eq!(rig.at(1).sends.len(), 0);
}

#[test]
fn a_window_below_the_snapshot_is_kept() {
    let mut options = eager();
    options.snapshot_keep_entries = 2;
    let mut rig = led_with(options);
    for _ in 0..5 {
        rig.propose(1, "x");
        rig.deliver_all();
    }
    assert_eq!(rig.node(1).snapshot().unwrap().index().0, 6);
    assert_eq!(rig.at(1).compactions, [1, 4]);

    // Boot from a snapshot for which some covered entries were retained.
    rig.crash(1, 0);
    rig.restart(1);
    assert_eq!(rig.node(1).log_base(), at(1, 5), "the first retained entry becomes the base");
    assert_eq!(rig.node(1).last(), at(1, 6));
    assert_eq!(rig.commit(1), 6);
}

#[test]
fn a_full_term_table_accepts_no_new_terms_until_a_snapshot_frees_it() {
    let mut options = basic_options();
    options.term_runs_max = 1_024;
    let mut rig = Rig::with(3, options);

    // No entry is committed, so no snapshot can free space in the term table, and the leader has to
    // wait.
    let terms: Vec<u64> = (1..=1_026).collect();
    rig.forge(1, 3, 1_026, append((0, 0), &terms, 0, 1)).unwrap();
    assert_eq!(rig.log(3), terms[..1_024]);
    assert_eq!(rig.at(3).halted, None);
    assert_eq!(rig.only_reply(3), matched(1_024, 1));
    rig.tick(3);
    assert_eq!(rig.node(3).role(), Role::Follower, "n3 has no room for a term of its own");

    // Once some entries are committed, the follower takes a snapshot on its own, which frees space.
    rig.forge(1, 3, 1_026, append((1_024, 1_024), &terms[1_024..], 3, 2)).unwrap();
    assert_eq!(rig.at(3).asked_takes[0].1.position, at(3, 3));
    assert_eq!(rig.node(3).log_base(), at(3, 3));
    rig.forge(1, 3, 1_026, append((1_024, 1_024), &terms[1_024..], 3, 3)).unwrap();
    assert_eq!(rig.log(3), terms[2..]);
}

#[test]
fn uncommitted_terms_do_not_exhaust_a_small_term_table() {
    let mut options = basic_options();
    options.term_runs_max = 4;
    let mut rig = Rig::with(3, options);
    for id in 2..=3 {
        rig.forge(1, id, 6, append((0, 0), &[1, 2, 3, 4, 5, 6], 0, 1)).unwrap();
    }

    rig.crash(1, 0);
    rig.run(3_000 * MS);
    assert!(rig.commit(2) >= 7, "a new leader has committed all entries");
    assert!(rig.node(2).log_base().index.0 >= 6, "a snapshot has freed the old terms");
}

#[test]
fn compaction_cancels_reads_of_the_compacted_entries() {
    // The leader has requested entries for a peer from its store, and compaction then removes those
    // entries.
    let mut rig = led_with(with(|o| {
        *o = eager();
        o.tail_entries_max = 2;
        o.append_entries_max = 2;
        o.retained_entries_max = 6;
        o.inflight_messages_max = 1;
    }));
    rig.at(1).slow_reads = true;
    for _ in 0..5 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    rig.run(60 * MS);

    let request =
        rig.at(1).fetches.iter().find(|request| request.first.0 == 2).copied().expect("n3 needs 2");
    let entries = rig.entries_on_disk(1, request);

    for _ in 0..9 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    assert!(rig.node(1).log_base().index.0 > 2);

    let late = rig.step(1, Input::EntriesRead { id: request.id, entries });
    assert_eq!(late, Err(Rejected::Stale));
    assert_eq!(rig.node(1).halted(), None);
}

/// Tests a rule from §5 of the Raft thesis.
#[test]
fn the_compacted_part_of_an_append_is_ignored() {
    // No entry is appended twice, and no committed entry is truncated.
    let mut rig = one_behind();
    rig.lose_all();
    assert_eq!(rig.node(2).log_base().index.0, 9);

    // The cases are an append that ends at the compaction point, two that end before it, and one
    // that spans it.
    let cases = [
        ((0, 0), vec![1; 9], 9),
        ((1, 1), vec![1; 4], 9),
        ((1, 3), vec![], 9),
        ((1, 6), vec![1; 5], 11),
    ];
    for (round, (previous, terms, last)) in (50..).zip(cases) {
        rig.forge(1, 2, 1, append(previous, &terms, 0, round)).unwrap();
        assert_eq!(rig.node(2).last(), at(1, last), "after {previous:?}");
        let result = as_reply(&rig.sent_by(2).pop().unwrap().message).result;
        assert_eq!(result, AppendResult::Matched { matched: LogIndex(last) });
    }

    // At the compaction point itself, the consistency check works as usual.
    rig.forge(1, 2, 1, append((1, 9), &[1, 1, 1], 0, 70)).unwrap();
    assert_eq!(rig.node(2).last(), at(1, 12));
}

#[test]
fn an_append_that_contradicts_what_is_compacted_halts() {
    for (previous, terms) in [((1, 6), vec![1, 1, 2]), ((2, 6), vec![])] {
        let mut rig = one_behind();
        rig.forge(3, 2, 2, append(previous, &terms, 0, 1)).unwrap();
        let reason = HaltReason::CommittedConflict { index: LogIndex(9) };
        assert_eq!(rig.at(2).halted, Some(reason), "{previous:?}");
    }
}

#[test]
fn inspect_describes_a_disk_without_booting_a_node() {
    let mut options = eager();
    options.snapshot_keep_entries = 1;
    let mut rig = led_with(options);
    for _ in 0..6 {
        rig.propose(1, "x");
        rig.deliver_all();
    }

    let boot = rig.at(2).disk.clone().boot(9, &rig.voters);
    let inspection = raft_core::inspect(&boot).unwrap();
    assert_eq!(inspection.node, NodeId(2));
    assert_eq!(inspection.term.0, 1);
    assert_eq!(inspection.vote, Some(NodeId(1)));
    assert_eq!(inspection.first, LogIndex(6));
    assert_eq!(inspection.last, at(1, 7));
    assert_eq!(inspection.snapshot, Some(at(1, 6)));
    assert_eq!(inspection.configuration, rig.voters);
    assert_eq!(inspection.configuration_index, LogIndex(0));
    assert_eq!(inspection.membership, raft_core::Membership::Voter);
    assert!(!inspection.lost_data);

    // `inspect` predicts that a boot will detect lost data.
    let mut lost = boot;
    lost.tamper().hard_state.mark = at(1, 8);
    assert!(raft_core::inspect(&lost).unwrap().lost_data);
    let node = raft_core::Node::boot(rig.options.clone(), lost, rig.now).unwrap();
    assert_eq!(node.lifecycle(), raft_core::Lifecycle::Quarantined);
}
