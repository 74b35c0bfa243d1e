//! Tests of reading log entries back from the store. A node requests entries once, validates the
//! response, and repeats a request that was lost.
//!
//! The store may be busy, broken or slow, return wrong entries, or never receive the request.

use raft_core::{
    ChangeError, FetchFailure, HaltReason, Input, LogIndex, LogPosition, Rejected, Role, Term,
};

use crate::{membership::changes::remove, rig::*, snapshots::receiving::image};

/// Returns a group in which the leader n1 must read entries from its store to catch up n2. The test
/// completes these reads manually.
fn fetching() -> Rig {
    let options = with(|o| {
        *o = basic_options();
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 0;
    });
    let mut rig = Rig::with(3, options);
    rig.boot_with_log(1, 2, None, &[1, 1, 1, 2, 2]);
    rig.at(1).slow_reads = true;

    rig.expire(1);
    rig.forge(3, 1, 3, vote(true)).unwrap();
    rig.lose_all();
    rig.forge(2, 1, 3, refused(5, (0, 0), 1)).unwrap();
    rig.forge(2, 1, 3, matched(0, 1)).unwrap();
    rig.lose_all();

    let request = rig.at(1).fetches[0];
    assert_eq!(request.first, LogIndex(1));
    assert_eq!(request.last, LogIndex(5));
    assert_eq!(rig.at(1).fetches.len(), 1);
    rig
}

/// The scenario comes from another Raft implementation: openraft #1795.
#[test]
fn a_busy_store_is_retried_and_the_entries_are_then_sent() {
    let mut rig = fetching();
    let request = rig.at(1).fetches[0];
    rig.fail_read(1, request, FetchFailure::Busy);
    assert_eq!(rig.at(1).fetches.len(), 1);

    rig.tick(1);
    assert_eq!(rig.at(1).fetches.len(), 2);

    let retry = rig.at(1).fetches[1];
    rig.lose_all();
    let entries = rig.entries_on_disk(1, retry);
    rig.step(1, Input::EntriesRead { id: retry.id, entries }).unwrap();
    let sent = rig.take(|e| is_append(e) && e.to.0 == 2);
    assert_eq!(as_append(&sent[0].message).entries.first(), Some(LogIndex(1)));
    assert_eq!(rig.progress(1, 2).next, 7, "the entries from disk and from memory are sent");

    // A response to a request that has already completed is rejected as stale.
    let late = Input::EntriesReadFailed { id: request.id, failure: FetchFailure::Broken };
    assert_eq!(rig.step(1, late), Err(Rejected::Stale));
}

#[test]
fn a_lost_request_for_entries_is_retried_with_the_same_id() {
    // Regression test: a driver may drop this output, and the node then waited for the response
    // forever.
    let mut rig = fetching();
    let request = rig.at(1).fetches[0];

    rig.advance_clock(rig.options.election_max_ns);
    // Without this reply, n2 would count as unresponsive and no entries would be read for it.
    rig.forge(2, 1, 3, matched(0, 1)).unwrap();
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(rig.at(1).fetches[1], request);

    let entries = rig.entries_on_disk(1, request);
    rig.step(1, Input::EntriesRead { id: request.id, entries: entries.clone() }).unwrap();
    let twice = Input::EntriesRead { id: request.id, entries };
    assert_eq!(rig.step(1, twice), Err(Rejected::Stale), "the second response is a duplicate");
}

#[test]
fn a_busy_store_that_is_no_longer_needed_leaves_no_deadline_behind() {
    // Regression test: the node's deadline stayed in the past, which made the driver busy-loop.
    let mut rig = fetching();
    let request = rig.at(1).fetches[0];
    rig.fail_read(1, request, FetchFailure::Busy);
    rig.forge(2, 1, 3, matched(6, 1)).unwrap();

    for _ in 0..5 {
        rig.tick(1);
        assert!(rig.node(1).deadline().unwrap() > rig.now);
    }
}

#[test]
fn entries_overtaken_by_an_acknowledgement_are_not_sent() {
    // Regression test: the fetched entries were sent with the wrong previous position, which moved
    // the next index below the match index.
    let mut rig = fetching();
    let request = rig.at(1).fetches[0];
    let entries = rig.entries_on_disk(1, request);

    rig.step_only(1, Input::EntriesRead { id: request.id, entries }).unwrap();
    let ack = envelope(2, 1, 3, matched(3, 1));
    rig.step_only(1, Input::Receive(Box::new(ack))).unwrap();
    rig.drain(1);

    for sent in rig.take(is_append) {
        let append = as_append(&sent.message);
        let follows = append.entries.first().is_none_or(|i| i == append.previous.index.next());
        assert!(follows, "{append:?}");
    }
    assert!(rig.progress(1, 2).next > 3);
}

#[test]
fn compaction_cancels_a_read_that_is_no_longer_needed() {
    // Regression test: the next index had advanced, so the request stayed pending while its entries
    // were compacted. The leader then halted on the store's response.
    for dropped in [false, true] {
        let mut rig = fetching();
        let request = rig.at(1).fetches[0];
        let entries = rig.entries_on_disk(1, request);

        rig.at(1).slow_reads = false;
        for peer in [2, 3] {
            rig.forge(peer, 1, 3, matched(6, 1)).unwrap();
        }
        assert_eq!(rig.node(1).applied().0, 6);
        rig.step(1, Input::TakeSnapshot).unwrap();
        assert_eq!(rig.at(1).compactions, [6]);

        let late = if dropped {
            Input::EntriesReadFailed { id: request.id, failure: FetchFailure::Compacted }
        } else {
            Input::EntriesRead { id: request.id, entries }
        };
        assert_eq!(rig.step(1, late), Err(Rejected::Stale));
        assert_eq!(rig.at(1).halted, None);
    }
}

#[test]
fn a_store_that_returns_wrong_entries_halts_the_node() {
    let mut rig = fetching();
    let request = rig.at(1).fetches[0];
    let input = Input::EntriesRead { id: request.id, entries: entries(0, &[1, 1, 2, 2, 2]) };
    rig.step(1, input).unwrap();
    assert!(matches!(rig.at(1).halted, Some(HaltReason::ReadMismatch { .. })));
}

#[test]
fn a_broken_store_halts_the_node() {
    let mut rig = fetching();
    let request = rig.at(1).fetches[0];
    rig.fail_read(1, request, FetchFailure::Broken);
    assert_eq!(rig.at(1).halted, Some(HaltReason::ReadBroken));
}

#[test]
fn a_truncation_cancels_the_reads_that_it_affects() {
    let mut rig = fetching();
    let request = rig.at(1).fetches[0];
    let entries = rig.entries_on_disk(1, request);
    rig.forge(3, 1, 9, append((1, 3), &[9], 0, 1)).unwrap();
    assert_eq!(rig.log(1), [1, 1, 1, 9]);

    let late = Input::EntriesRead { id: request.id, entries };
    assert_eq!(rig.step(1, late), Err(Rejected::Stale));
    assert_eq!(rig.node(1).halted(), None);
}

/// Tests a rule from §3.8 of the Raft thesis.
#[test]
fn a_restarted_machine_gets_every_entry_again_in_order() {
    // The entries are read back from the store in batches of any size.
    let options = with(|o| {
        o.pre_vote = false;
        o.apply_inflight_bytes_max = 7;
    });
    let mut rig = Rig::with(3, options);
    rig.boot_with_log(1, 2, None, &[1, 1, 1, 2, 2]);
    rig.forge(2, 1, 2, append((2, 5), &[2], 6, 1)).unwrap();

    let indexes: Vec<u64> = rig.applied(1).iter().map(|(index, _)| *index).collect();
    assert_eq!(indexes, [1, 2, 3, 4, 5, 6]);
    assert!(rig.at(1).fetches.len() > 1);
    assert_eq!(rig.node(1).applied().0, 6);
}

#[test]
fn entries_are_read_in_batches_even_if_applied_one_by_one() {
    // Regression test: once the apply window was full, each applied entry triggered a separate read
    // of one entry.
    let mut options = basic_options();
    options.tail_entries_max = 8;
    options.append_entries_max = 8;
    options.apply_inflight_entries_max = 16;
    options.snapshot_entries = 0;
    let mut rig = Rig::with(1, options);
    rig.boot_with_log(1, 2, None, &[1; 400]);
    rig.at(1).slow_apply = true;
    rig.expire(1);

    for upto in 1..=400 {
        rig.step(1, Input::Applied(LogIndex(upto))).unwrap();
    }
    assert_eq!(rig.node(1).applied(), LogIndex(400));
    let reads = rig.at(1).fetches.len();
    assert!((25..=50).contains(&reads), "{reads} reads, half a window each at least");
}

#[test]
fn a_leader_discards_only_an_entry_that_it_has_and_then_steps_down() {
    let discard =
        |term, index| Input::DiscardEntries(LogPosition::new(Term(term), LogIndex(index)));
    let mut rig = fetching();
    assert_eq!(rig.step(1, discard(1, 4)), Err(Rejected::Stale), "entry 4 has another term");

    rig.step(1, discard(2, 4)).unwrap();
    assert_eq!((rig.node(1).role(), rig.node(1).last().index), (Role::Follower, LogIndex(3)));

    // A follower may have acknowledged the entry to the leader of its term.
    assert_eq!(rig.step(1, discard(1, 3)), Err(Rejected::Stale));
}

#[test]
fn a_leader_replaces_committed_entries_by_the_snapshot_of_a_follower_only_if_they_are_lost() {
    let mut rig = fetching();
    rig.forge(3, 1, 3, matched(6, 1)).unwrap();
    assert_eq!((rig.commit(1), rig.node(1).applied().0), (6, 0), "the reads have not completed");

    rig.stage(1, image(2, 4), 3, 3).unwrap();
    assert_eq!((rig.node(1).role(), rig.at(1).installs.len()), (Role::Leader, 0));

    rig.step(1, Input::EntriesLost(LogIndex(2))).unwrap();
    assert_eq!(rig.node(1).snapshot_above(), LogIndex(0));
    assert_eq!(rig.change(1, remove(2)), Err(ChangeError::MayLoseLastCopy));
    rig.stage(1, image(2, 4), 3, 3).unwrap();

    assert_eq!((rig.node(1).role(), rig.at(1).installs.len()), (Role::Follower, 1));
    assert_eq!((rig.node(1).leader_hint(), rig.node(1).last().index), (None, LogIndex(6)));
    assert_eq!(rig.node(1).snapshot_above(), LogIndex(6));
}

#[test]
fn a_committed_entry_is_never_discarded() {
    let mut rig = fetching();
    rig.forge(3, 1, 3, matched(6, 1)).unwrap();
    assert_eq!(rig.node(1).commit(), LogIndex(6));

    let discard = Input::DiscardEntries(LogPosition::new(Term(2), LogIndex(4)));
    assert_eq!(rig.step(1, discard), Err(Rejected::Stale));
    assert_eq!(rig.node(1).role(), Role::Leader);
}
