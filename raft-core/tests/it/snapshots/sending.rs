//! Tests of taking snapshots by policy or on request, compacting the log, and sending snapshots to
//! peers.
//!
//! The test state machine hashes everything that it applies, and fails if a snapshot is requested
//! at any index other than its applied index. Thesis §5.

use raft_core::{
    AppendResult, Entry, EntryKind, HaltReason, Input, LogIndex, Message, NodeId, ProgressState,
    Rejected, Role, SendFailure, Settings, SnapshotTaken, TakeSnapshotError,
};

use crate::rig::*;

/// Returns options that take a snapshot every three entries and retain no entries before it.
pub(crate) fn eager() -> raft_core::Options {
    let mut options = basic_options();
    options.snapshot_entries = 3;
    options.snapshot_keep_entries = 0;
    options.retained_entries_max = 0;
    options
}

/// Returns a three-node group with `options` in which n1 leads and its first entry is on all nodes.
fn led_with(options: raft_core::Options) -> Rig {
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig
}

/// Returns a group in which n1 and n2 have committed and compacted up to index 9, while n3 is still
/// at index 1.
pub(crate) fn one_behind() -> Rig {
    let mut rig = led_with(eager());
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    assert_eq!(rig.node(1).last().index.0, 9);
    assert_eq!(rig.commit(1), 9);
    assert_eq!(rig.commit(3), 1);
    assert_eq!(rig.node(1).log_base().index.0, 9);
    rig
}

#[test]
fn a_snapshot_is_taken_every_n_entries_and_the_log_is_compacted() {
    // The test state machine checks that each snapshot is requested at its applied index.
    let mut rig = led_with(eager());
    for _ in 0..5 {
        rig.propose(1, "x");
        rig.deliver_all();
    }

    let snapshot_indexes = |rig: &mut Rig, id| -> Vec<u64> {
        rig.at(id).asked_takes.iter().map(|(_, meta)| meta.index().0).collect()
    };
    assert_eq!(snapshot_indexes(&mut rig, 1), [3, 6]);
    assert_eq!(snapshot_indexes(&mut rig, 2), [3, 6], "each server takes its own snapshots");
    assert_eq!(rig.at(1).compactions, [3, 6]);
    assert_eq!(rig.log(1), [1], "only the term at the compaction point is known");
    assert_eq!(rig.node(1).term_at(LogIndex(5)), None);
}

#[test]
fn a_snapshot_is_taken_when_the_log_outgrows_the_last_one() {
    // For the growth policy, a small snapshot counts as 64 KiB.
    let mut options = basic_options();
    options.snapshot_entries = 0;
    options.snapshot_growth = 2;
    let mut rig = led_with(options);

    let big: &'static str = Box::leak("y".repeat(50_000).into_boxed_str());
    for _ in 0..2 {
        rig.propose(1, big);
        rig.deliver_all();
    }
    assert_eq!(rig.at(1).asked_takes.len(), 0, "100,000 bytes are not over 131,072");

    rig.propose(1, big);
    rig.deliver_all();
    assert_eq!(rig.at(1).asked_takes.len(), 1);

    rig.propose(1, big);
    rig.deliver_all();
    assert_eq!(rig.at(1).asked_takes.len(), 1, "growth is counted from the latest snapshot");
}

#[test]
fn one_snapshot_at_a_time_in_the_background() {
    // Entries are applied while the snapshot is being written, and the snapshot still holds the
    // state at its own index.
    let mut rig = led_with(eager());
    rig.at(1).slow_takes = true;
    for _ in 0..9 {
        rig.propose(1, "x");
        rig.deliver_all();
    }
    assert_eq!(rig.at(1).asked_takes.len(), 1);
    assert_eq!(rig.node(1).applied().0, 10);
    assert_eq!(rig.at(1).takes[0].1.machine.applied, 3);
    assert_eq!(rig.at(1).compactions.len(), 0);
    assert_eq!(rig.node(1).snapshot(), None);

    rig.finish_takes(1);
    rig.drain(1);
    assert_eq!(rig.at(1).compactions, [3], "compaction stops at the durable snapshot");
    assert_eq!(rig.at(1).asked_takes[1].1.index().0, 10, "the next snapshot starts immediately");
}

/// The scenario comes from another Raft implementation: RaftedValue.
#[test]
fn a_snapshot_that_failed_is_taken_again_later_and_the_log_stays() {
    let mut rig = led_with(eager());
    rig.at(1).slow_takes = true;
    rig.propose(1, "x");
    rig.propose(1, "x");
    rig.deliver_all();

    let (id, _) = rig.at(1).takes.pop_front().unwrap();
    rig.step(1, Input::SnapshotFailed(id)).unwrap();
    rig.propose(1, "x");
    rig.deliver_all();
    assert_eq!(rig.at(1).asked_takes.len(), 1);
    assert_eq!(rig.log(1), [1; 4]);
    assert_eq!(rig.step(1, Input::SnapshotFailed(id)), Err(Rejected::StaleSnapshot));

    rig.run(rig.options.snapshot_retry_ns + MS);
    assert_eq!(rig.at(1).asked_takes.len(), 2);
    assert_eq!(rig.at(1).asked_takes[1].1.index().0, 4);

    rig.finish_takes(1);
    rig.drain(1);
    assert_eq!(rig.node(1).snapshot().unwrap().index().0, 4);
}

#[test]
fn a_snapshot_of_unknown_size_is_rejected() {
    // With unfilled metadata, a follower would be told that the snapshot has no data.
    let mut rig = Rig::with(1, with(|o| o.snapshot_entries = 2));
    rig.at(1).slow_takes = true;
    rig.elect(1);
    rig.propose(1, "x");

    let (id, meta) = rig.at(1).asked_takes[0].clone();
    let taken = SnapshotTaken { id, digest: meta.digest, size_bytes: meta.size_bytes };
    assert_eq!(rig.step(1, Input::SnapshotTaken(taken)), Err(Rejected::Malformed));

    let taken = SnapshotTaken { size_bytes: 0, ..taken };
    rig.step(1, Input::SnapshotTaken(taken)).unwrap();
    assert_eq!(rig.node(1).snapshot().map(|meta| meta.size_bytes), Some(0));
}

#[test]
fn a_report_with_the_id_of_another_node_or_boot_is_rejected() {
    let mut rig = led_with(eager());
    rig.at(1).slow_takes = true;
    rig.at(2).slow_takes = true;
    for _ in 0..2 {
        rig.propose(1, "x");
        rig.deliver_all();
    }

    // Reports for the first snapshot request of another node, or of an earlier boot, are rejected.
    let (foreign, _) = rig.at(2).takes.pop_front().unwrap();
    let (own, _) = rig.at(1).takes[0];
    assert_eq!(rig.step(1, Input::SnapshotFailed(foreign)), Err(Rejected::StaleSnapshot));

    rig.crash(1, 0);
    rig.restart(1);
    rig.elect(2);
    assert_eq!(rig.step(1, Input::SnapshotFailed(own)), Err(Rejected::StaleSnapshot));
}

#[test]
fn a_snapshot_is_taken_on_request_and_refused_with_a_reason() {
    let mut rig = led();
    rig.at(1).slow_takes = true;
    let now = rig.now;
    assert_eq!(rig.at(1).node.take_snapshot(now), Ok(()));
    rig.drain(1);
    assert_eq!(rig.at(1).asked_takes[0].1.position, at(1, 1));

    let error = rig.at(1).node.take_snapshot(now).unwrap_err();
    assert_eq!(error, TakeSnapshotError::InProgress);

    rig.finish_takes(1);
    rig.drain(1);
    let error = rig.at(1).node.take_snapshot(now).unwrap_err();
    assert_eq!(error, TakeSnapshotError::NothingNew { newest: LogIndex(1) });
    assert_eq!(error.to_string(), "no entry has been committed since the snapshot at index 1");

    rig.step(1, Input::Shutdown).unwrap();
    assert_eq!(rig.at(1).node.take_snapshot(now), Err(TakeSnapshotError::Halted));
}

/// Builds an append with one entry of `kind` after the entry with term 1 and index `before`.
fn append_entry(before: u64, kind: EntryKind, payload: bytes::Bytes, commit: u64) -> Message {
    let mut message = append((before.min(1), before), &[1], commit, before);
    let entry = Entry { kind, payload, stamp: before * 10, label: before * 100 };
    if let Message::AppendEntries(append) = &mut message {
        append.entries = raft_core::Entries::collect([(at(1, before + 1), entry)]).unwrap();
    }
    message
}

/// The scenario comes from another Raft implementation: RaftedValue.
#[test]
fn a_snapshot_describes_its_own_index_and_not_a_later_one() {
    // The snapshot must not contain the configuration or settings of later entries, whether or not
    // they are committed.
    let mut options = basic_options();
    options.snapshot_entries = 4;
    options.machine_id = 5;
    let mut rig = Rig::with(3, options);
    rig.at(3).slow_apply = true;

    let voters = |n| raft_core::Configuration::new((1..=n).map(NodeId)).unwrap();
    let base = rig.options.settings();
    let later = |version| {
        let mut settings: Settings = base;
        settings.version = version;
        settings
    };
    let payloads = [
        (EntryKind::COMMAND, "a".into()),
        (EntryKind::CONFIGURATION, voters(4).encode()),
        (EntryKind::SETTINGS, later(1).encode()),
        (EntryKind::COMMAND, "b".into()),
        (EntryKind::SETTINGS, later(2).encode()),
        (EntryKind::CONFIGURATION, voters(5).encode()),
    ];

    for (before, (kind, payload)) in payloads.into_iter().enumerate() {
        // The last two entries will be committed, but are applied only after the snapshot.
        let message = append_entry(before as u64, kind, payload, 4);
        rig.forge(1, 3, 1, message).unwrap();
    }
    rig.forge(1, 3, 1, append((1, 6), &[], 6, 9)).unwrap();

    let taken = rig.at(3).asked_takes[0].1.clone();
    assert_eq!(taken.position, at(1, 4));
    assert_eq!(taken.configuration, voters(4));
    assert_eq!(taken.configuration_index, LogIndex(2));
    assert_eq!(taken.settings.version, 1);
    assert_eq!(taken.stamp, 30);
    assert_eq!(taken.label, 300);
    assert_eq!(taken.machine_id, 5);

    let status = rig.node(3).status();
    assert_eq!(status.commit, LogIndex(6));
    assert_eq!(status.configuration, voters(5));

    // A restart recovers the same state from disk.
    while !rig.at(3).lane.is_empty()
        && let Some(input) = rig.execute_next(3)
    {
        rig.step(3, input).unwrap();
    }
    rig.finish_takes(3);
    rig.crash(3, 9);
    rig.restart(3);
    assert_eq!(rig.node(3).status().configuration, voters(5), "from an entry after the snapshot");
    assert_eq!(rig.commit(3), 6, "the commit index is restored from the disk");
    assert_eq!(rig.node(3).applied().0, 4, "the state machine is restored from the snapshot");
}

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

/// Tests a rule from §5 of the Raft thesis.
#[test]
fn a_peer_gets_entries_down_to_the_base_and_a_snapshot_below() {
    // The leader can send entries as long as it knows the term of the entry before the peer's next
    // index.
    for (matched_at, state) in
        [(9, ProgressState::Replicate), (8, ProgressState::Snapshot), (1, ProgressState::Snapshot)]
    {
        let mut rig = one_behind();
        rig.lose_all();
        rig.propose(1, "x");
        rig.lose_all();

        rig.forge(3, 1, 1, refused(10, (1, matched_at), 1)).unwrap();
        rig.forge(3, 1, 1, matched(matched_at, 1)).unwrap();
        let peer = rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
        assert_eq!(peer.state, state, "match {matched_at}");
        assert_eq!(rig.at(1).sends.len(), usize::from(state == ProgressState::Snapshot));

        let sent = rig.take(|e| e.to.0 == 3);
        let mut first: Vec<_> =
            sent.iter().filter_map(|e| as_append(&e.message).entries.first()).collect();
        first.dedup();
        assert_eq!(first, if matched_at == 9 { vec![LogIndex(10)] } else { vec![] });
    }
}

/// The scenario comes from another Raft implementation: openraft #1828.
#[test]
fn a_leader_with_a_fully_compacted_log_detects_a_lagging_peer() {
    // Without any proposals, a probe at the compaction point is enough to detect that the peer
    // needs a snapshot.
    let mut rig = one_behind();
    rig.lose_all();
    rig.elect_among(2, &[1, 2]);

    rig.slow_parcels = false;
    rig.run(200 * MS);
    assert_eq!(rig.commit(3), rig.commit(2));
    assert_eq!(rig.servers[2].machine, rig.servers[1].machine);
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn replication_resumes_after_a_snapshot() {
    // See §5 and §5.1 of the Raft thesis, and RaftedValue.
    let mut rig = one_behind();
    rig.run(100 * MS);
    assert_eq!(rig.parcels.len(), 1);
    assert_eq!(rig.commit(3), 1);
    let send = rig.at(1).sends[0].clone();
    assert_eq!(send.to, NodeId(3));
    assert_eq!(send.term.0, 1);
    assert_eq!(send.to_incarnation.0, 103);

    rig.propose(1, "later");
    rig.slow_parcels = false;
    rig.deliver_all();
    assert_eq!(rig.at(3).installs[0], send.meta);
    assert_eq!(rig.commit(3), 10);
    assert_eq!(rig.servers[2].machine, rig.servers[0].machine);
    let peer = rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
    assert_eq!(peer.state, ProgressState::Replicate);
    assert_eq!(peer.matched, LogIndex(10));
    assert_eq!(rig.at(1).sends.len(), 1);
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn heartbeats_continue_during_a_snapshot_transfer() {
    // The transfer lasts ten election timeouts. No node campaigns, and the leader repeats its send
    // request in case it was lost.
    let mut options = eager();
    options.check_quorum = true;
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }

    rig.crash(2, 0);
    rig.run(10 * rig.options.election_max_ns);
    assert_eq!(rig.node(1).role(), Role::Leader, "the replies of n3 count for check-quorum");
    assert_eq!(rig.election_state(3).term, 1);
    let ids: Vec<_> = rig.at(1).sends.iter().map(|send| send.id).collect();
    assert!(ids.len() >= 2 && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
}

#[test]
fn transfers_are_limited_in_number_and_retried_with_backoff() {
    let mut options = eager();
    options.snapshot_sends_max = 1;
    let mut rig = Rig::with(5, options);
    rig.elect(1);
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2, 3]);
    }
    rig.run(100 * MS);

    let to = |rig: &mut Rig| rig.at(1).sends.iter().map(|s| s.to.0).collect::<Vec<_>>();
    assert_eq!(to(&mut rig), [4], "one at a time");

    let first = rig.at(1).sends[0].id;
    let failure = SendFailure::Overloaded;
    rig.step(1, Input::SnapshotSendFailed { id: first, failure }).unwrap();
    rig.run(100 * MS);
    assert_eq!(to(&mut rig), [4, 5], "n5 gets the free slot");
    let stale = rig.step(1, Input::SnapshotSendFailed { id: first, failure });
    assert_eq!(stale, Err(Rejected::StaleSnapshot));

    // The snapshot was delivered, but n5 lost it. The next transfer is delayed too.
    let second = rig.at(1).sends[1].id;
    rig.step(1, Input::SnapshotSent(second)).unwrap();
    rig.run(500 * MS);
    assert_eq!(to(&mut rig), [4, 5]);
    rig.run(600 * MS);
    assert_eq!(to(&mut rig)[2], 4, "the transfer to n4 is retried after one second");

    let third = rig.at(1).sends[2].id;
    rig.step(1, Input::SnapshotSendFailed { id: third, failure: SendFailure::Failed }).unwrap();
    rig.run(1_500 * MS);
    let to_4 = rig.at(1).sends.iter().filter(|send| send.to.0 == 4).count();
    assert_eq!(to_4, 2, "the backoff has doubled to two seconds");
}

#[test]
fn the_backoff_does_not_grow_while_no_entry_can_commit_without_the_receiver() {
    let mut rig = one_behind();
    rig.crash(2, 0);
    rig.run(100 * MS);

    for failures in 1..=6 {
        let id = rig.at(1).sends.last().unwrap().id;
        rig.step(1, Input::SnapshotSendFailed { id, failure: SendFailure::Overloaded }).unwrap();

        rig.run(500 * MS);
        assert_eq!(rig.at(1).sends.last().unwrap().id, id, "a retry still waits for one second");
        rig.run(700 * MS);
        assert_ne!(rig.at(1).sends.last().unwrap().id, id, "no retry after {failures} failures");
    }
}

#[test]
fn a_responsive_peer_waits_at_most_eight_retry_delays() {
    let mut rig = one_behind();
    rig.run(100 * MS);

    for delays in [1, 2, 4, 8, 8, 8] {
        let id = rig.at(1).sends.last().unwrap().id;
        rig.step(1, Input::SnapshotSendFailed { id, failure: SendFailure::Overloaded }).unwrap();

        rig.run(delays * 1_000 * MS - 200 * MS);
        assert_eq!(rig.at(1).sends.last().unwrap().id, id, "a retry before {delays} delays");
        rig.run(400 * MS);
        assert_ne!(rig.at(1).sends.last().unwrap().id, id, "no retry after {delays} delays");
    }
}

#[test]
fn a_transfer_ends_when_leadership_is_lost() {
    let mut rig = one_behind();
    rig.run(100 * MS);
    let id = rig.at(1).sends[0].id;
    rig.forge(2, 1, 7, vote(false)).unwrap();
    assert_eq!(rig.step(1, Input::SnapshotSent(id)), Err(Rejected::StaleSnapshot));
}

#[test]
fn an_acknowledgement_ends_a_transfer_before_the_driver_reports_it() {
    let mut rig = one_behind();
    rig.run(100 * MS);
    let parcel = rig.parcels.remove(0);
    rig.stage(3, parcel.image, 1, 1).unwrap();
    rig.run(100 * MS);
    let peer = rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
    assert_eq!(peer.state, ProgressState::Replicate);
    assert_eq!(peer.matched, LogIndex(9));
    assert_eq!(rig.step(1, Input::SnapshotSent(parcel.send.id)), Err(Rejected::StaleSnapshot));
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

    // The cases are a duplicate of the first append, appends that end before the compaction point,
    // and one that spans it.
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
fn a_blank_disk_asks_for_a_snapshot_and_confirms_nothing() {
    // The replies of a blank node count towards neither a quorum nor a lease.
    let mut rig = led();
    let blank = rig.add_blank();
    rig.forge(1, blank, 1, append((0, 0), &[1], 1, 5)).unwrap();
    let reply = as_reply(&rig.only_reply(blank));
    assert_eq!(reply.result, AppendResult::NeedSnapshot);
    assert_eq!(reply.promise_ns, 0);
    assert_eq!(rig.log(blank).len(), 0);
    assert_eq!(rig.commit(blank), 0);

    // Even from a voter, a `NeedSnapshot` reply does not confirm a read round.
    rig.at(2).up = false;
    rig.at(3).up = false;
    let read = rig.read(1);
    rig.lose_all();

    let need = Message::AppendReply(raft_core::AppendReply {
        round: 2,
        result: AppendResult::NeedSnapshot,
        ..Default::default()
    });
    rig.forge(2, 1, 1, need.clone()).unwrap();
    rig.forge(3, 1, 1, need).unwrap();
    assert!(rig.at(1).ready.iter().all(|(ticket, ..)| *ticket != read));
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
    lost.hard_state.mark = at(1, 8);
    assert!(raft_core::inspect(&lost).unwrap().lost_data);
    let node = raft_core::Node::boot(rig.options.clone(), lost, rig.now).unwrap();
    assert_eq!(node.lifecycle(), raft_core::Lifecycle::Quarantined);
}

#[test]
fn a_durable_state_machine_resumes_at_its_applied_index() {
    // The state machine boots with an applied index after the snapshot. Those entries are not
    // applied again, and the next snapshot still includes the settings committed before the boot.
    let mut options = basic_options();
    options.snapshot_entries = 4;
    let mut rig = Rig::with(3, options);
    let mut settings = rig.options.settings();
    settings.version = 3;
    settings.heartbeat_ns = 40 * MS;
    rig.forge(1, 3, 1, append((0, 0), &[1], 1, 1)).unwrap();
    rig.forge(1, 3, 1, append_entry(1, EntryKind::SETTINGS, settings.encode(), 2)).unwrap();

    let machine = rig.at(3).machine;
    let mut boot = rig.at(3).disk.clone().boot(77, &rig.voters);
    boot = boot.with_applied(LogIndex(2));
    let options = rig.options.clone();
    let now = rig.now;
    rig.at(3).node = raft_core::Node::boot(options, boot, now).unwrap();
    rig.at(3).machine = machine;
    assert_eq!(rig.node(3).options().heartbeat_ns, 40 * MS);

    rig.forge(1, 3, 1, append((1, 2), &[1, 1], 4, 9)).unwrap();
    assert_eq!(rig.at(3).asked_takes[0].1.position, at(1, 4));
    assert_eq!(rig.at(3).asked_takes[0].1.settings, settings);
}

#[test]
fn nothing_is_applied_before_the_install_of_a_leaders_snapshot_is_reported() {
    let mut rig = one_behind();
    rig.slow_parcels = false;
    rig.at(3).slow_apply = true;
    rig.run(200 * MS);
    rig.propose(1, "x");
    rig.run(200 * MS);
    assert_eq!(rig.at(3).installs.len(), 1);
    assert_eq!(rig.commit(3), 10);
    assert_eq!(rig.applied(3), [(1, None)]);

    rig.step(3, Input::Applied(LogIndex(9))).unwrap();
    assert_eq!(rig.applied(3), [(1, None), (10, None)]);
}

#[test]
fn a_transfer_to_a_learner_does_not_block_one_to_a_voter() {
    let mut options = eager();
    options.snapshot_sends_max = 1;
    let mut rig = led_with(options);
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    rig.run(100 * MS);

    let learner = rig.add_blank();
    rig.complete_change(1, crate::membership::changes::add_learner(learner));

    // The transfer to n3 fails. The learner takes the only transfer slot and does not release it.
    let id = rig.parcels.remove(0).send.id;
    let failure = SendFailure::Failed;
    rig.step(1, Input::SnapshotSendFailed { id, failure }).unwrap();
    rig.run(5_000 * MS);
    let mut served: Vec<u64> = rig.parcels.iter().map(|parcel| parcel.send.to.0).collect();
    served.dedup();
    assert!(served.starts_with(&[learner, 3]), "{served:?}");
}
