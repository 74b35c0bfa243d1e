//! Tests of receiving snapshots: validation, publication in a single write, installation, and
//! crashes between these steps.
//!
//! n3 follows n1 and has a short log. Current and outdated snapshots arrive in every relevant
//! state, and the power fails between any two writes. Thesis §5.1 (InstallSnapshot).

use raft_core::{
    AppendResult, ClusterId, Configuration, ConfigurationParts, Envelope, GroupId, Input,
    InstallMeta, LogIndex, Message, NodeId, Options, Outcome, ProgressState, ReceivedSnapshot,
    Rejected, Role, SnapshotMeta, StageId, Term, UnknownReason,
};

use crate::{rig::*, snapshots::setup::eager};

fn voters(n: u64) -> Configuration {
    Configuration::new((1..=n).map(NodeId)).unwrap()
}

/// Builds a snapshot with some data at the given term and index.
pub(crate) fn image(term: u64, index: u64) -> Image {
    let settings = basic_options().settings();
    let mut meta = SnapshotMeta::empty(at(term, index), voters(3), settings, 0);
    meta.configuration_index = LogIndex(0);
    meta.stamp = index * 10;
    meta.digest = 77;
    meta.size_bytes = 16;
    Image { meta, machine: Machine { applied: index, hash: 1_000 + index } }
}

/// Returns a group in which n3 follows n1 in term 5. Its log has the terms in `log`, matches the
/// leader's, and is committed up to `commit`.
pub(crate) fn follower(log: &[u64], commit: u64) -> Rig {
    let mut rig = Rig::new(3);
    rig.forge(1, 3, 5, append((0, 0), log, commit, 1)).unwrap();
    rig.lose_all();
    assert_eq!(rig.log(3), log);
    assert_eq!(rig.commit(3), commit);
    rig
}

fn acknowledged_indexes(sent: &[Envelope]) -> Vec<u64> {
    let results = sent.iter().filter_map(|e| match &e.message {
        Message::AppendReply(reply) => Some(reply.result),
        _ => None,
    });
    results
        .filter_map(|result| match result {
            AppendResult::Matched { matched } => Some(matched.0),
            _ => None,
        })
        .collect()
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn a_snapshot_at_or_below_the_commit_index_is_discarded() {
    // The snapshot is late or duplicated, so its index is at most the commit index.
    for index in [1, 3, 4] {
        let mut rig = follower(&[1, 1, 2, 2, 5, 5], 4);
        let before = rig.node(3).status();

        rig.stage(3, image(if index < 3 { 1 } else { 2 }, index), 1, 5).unwrap();
        assert_eq!(rig.at(3).discards.len(), 1);
        assert_eq!(acknowledged_indexes(&rig.sent_by(3)), [6]);

        let after = rig.node(3).status();
        assert_eq!(after.last, before.last);
        assert_eq!(after.commit, before.commit);
        assert_eq!(after.applied, before.applied);
        assert_eq!(after.configuration, before.configuration);
    }
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn the_suffix_stays_exactly_if_the_log_holds_the_position() {
    // The log has entries 1 to 10, the commit index is 4, and the snapshot is at index 6.
    let log = [1, 1, 2, 2, 2, 2, 2, 2, 2, 2];
    for (term, kept) in [(2, true), (3, false)] {
        let mut rig = Rig::new(3);
        rig.boot_with_log(3, 5, None, &log);
        rig.forge(1, 3, 5, append((2, 4), &[], 4, 1)).unwrap();
        rig.lose_all();

        rig.stage(3, image(term, 6), 1, 5).unwrap();
        let write = rig.at(3).writes.last().unwrap().snapshot().cloned().unwrap();
        assert_eq!(write.keep_log, kept);
        assert_eq!(write.meta.position, at(term, 6));

        let last = if kept { at(2, 10) } else { at(3, 6) };
        assert_eq!(rig.node(3).last(), last);
        assert_eq!(rig.commit(3), 6);
        assert_eq!(rig.node(3).applied().0, 6);
        assert_eq!(rig.at(3).machine.hash, 1_006);
        assert_eq!(rig.at(3).installs.len(), 1);
        assert_eq!(acknowledged_indexes(&rig.sent_by(3)), [6], "later entries are not verified");

        // A restart recovers the same state.
        rig.crash(3, 0);
        rig.restart(3);
        assert_eq!(rig.node(3).last(), last);
        assert_eq!(rig.commit(3), 6);
    }
}

#[test]
fn a_cut_that_is_not_yet_written_is_never_made_under_a_snapshot() {
    // An append that truncates the log and a snapshot that covers the new entries both arrive
    // before the next write is issued.
    let mut rig = Rig::new(3);
    rig.boot_with_log(3, 4, None, &[3, 3, 3, 3]);
    let envelope = envelope(1, 3, 5, append((0, 0), &[4, 4, 5], 0, 1));
    rig.step_only(3, Input::Receive(Box::new(envelope))).unwrap();
    rig.stage(3, image(4, 2), 1, 5).unwrap();

    let write = rig.at(3).writes.last().unwrap();
    let publish = write.snapshot().unwrap();
    assert!(!publish.keep_log);
    assert_eq!(write.truncate_from(), None);
    assert_eq!(write.entries.first(), Some(LogIndex(3)));
    assert_eq!(rig.node(3).last(), at(5, 3));
    assert_eq!(rig.commit(3), 2);
    assert_eq!(rig.node(3).applied().0, 2);
    assert_eq!(acknowledged_indexes(&rig.sent_by(3)), [3]);

    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(rig.node(3).last(), at(5, 3));
    assert_eq!(rig.commit(3), 2);
}

#[test]
fn a_write_appends_only_entries_after_the_snapshot_that_it_publishes() {
    // One write is pending and two entries wait for the next write. The snapshot covers the first
    // of the two.
    let mut options = basic_options();
    options.persist_inflight_max = 1;
    let mut rig = Rig::with(3, options);
    rig.forge(1, 3, 5, append((0, 0), &[5], 0, 1)).unwrap();
    rig.at(3).slow_disk = true;
    rig.forge(1, 3, 5, append((5, 1), &[5], 0, 1)).unwrap();
    rig.forge(1, 3, 5, append((5, 2), &[5, 5], 0, 1)).unwrap();

    rig.stage(3, image(5, 3), 1, 5).unwrap();
    rig.at(3).slow_disk = false;
    rig.ack(3);

    let write = rig.at(3).writes.last().unwrap();
    let publish = write.snapshot().unwrap();
    assert_eq!(publish.meta.position, at(5, 3));
    assert!(!publish.keep_log);
    assert_eq!(write.entries.first(), Some(LogIndex(4)));
    assert_eq!(rig.node(3).last(), at(5, 4));
    assert_eq!(rig.node(3).durable().0, 4);
    assert_eq!(rig.commit(3), 3);
}

#[test]
fn only_entries_after_an_installed_snapshot_are_applied() {
    let mut rig = follower(&[1, 1, 2], 2);
    rig.stage(3, image(4, 6), 1, 5).unwrap();
    rig.forge(1, 3, 5, append((4, 6), &[5, 5], 8, 2)).unwrap();

    let indexes: Vec<u64> = rig.applied(3).iter().map(|(index, _)| *index).collect();
    assert_eq!(indexes, [1, 2, 7, 8]);
    assert_eq!(rig.log(3), [4, 5, 5]);
    assert_eq!(rig.node(3).applied().0, 8);
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn a_snapshot_is_accepted_by_its_term_in_every_role() {
    // A snapshot from an older term is rejected with the node's term. Any other is accepted, and does not
    // show who leads. The node must keep working afterwards.
    for role in [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader] {
        for term in [3, 4, 5, 9] {
            let mut options = basic_options();
            options.pre_vote = role == Role::PreCandidate;
            let mut rig = Rig::with(3, options);
            let has_campaigned = matches!(role, Role::Candidate | Role::Leader);
            rig.boot_with_log(3, if has_campaigned { 4 } else { 5 }, None, &[1]);
            if role != Role::Follower {
                rig.expire(3);
            }
            if role == Role::Leader {
                rig.forge(2, 3, 5, vote(true)).unwrap();
            }
            rig.lose_all();
            assert_eq!(rig.node(3).role(), role);
            assert_eq!(rig.node(3).term(), Term(5));

            let result = rig.stage(3, image(2, 6), 1, term);
            let sent = rig.sent_by(3);
            let installed = rig.at(3).installs.len();
            let case = format!("{role} term {term}: {result:?}");

            if term < 5 {
                assert_eq!(installed, 0, "{case}");
                assert_eq!(rig.at(3).discards.len(), 1, "{case}");
                assert!(sent.iter().any(|e| e.message == stale_term() && e.term.0 == 5), "{case}");
                assert_eq!(rig.node(3).role(), role, "{case}");
            } else {
                assert_eq!(installed, 1, "{case}");
                assert_eq!(rig.commit(3), 6, "{case}");
                assert_eq!(rig.node(3).role(), Role::Follower, "{case}");
                assert_eq!(rig.node(3).term(), Term(term), "{case}");
                assert_eq!(rig.node(3).leader_hint(), None, "{case}");
                assert_eq!(rig.node(3).vote().is_some(), term == 5 && has_campaigned);
            }

            rig.forge(1, 3, 10, append((1, 1), &[2], 2, 1)).unwrap();
            assert_eq!(rig.node(3).halted(), None);
        }
    }
}

/// Tests a rule from §5.1 of the Raft thesis.
#[test]
fn an_invalid_snapshot_is_rejected_and_changes_nothing() {
    let mut rig = follower(&[1, 1, 2], 2);
    type Change = fn(&mut ReceivedSnapshot);
    let cases: [(Change, Rejected); 11] = [
        (|r| r.origin.cluster = ClusterId(8), Rejected::WrongCluster),
        (|r| r.origin.group = GroupId(8), Rejected::WrongGroup),
        (|r| r.origin.epoch.number = 8, Rejected::WrongEpoch),
        (|r| r.meta.position.term = Term(6), Rejected::Malformed),
        (|r| r.meta.position.index = LogIndex(0), Rejected::Malformed),
        (|r| r.meta.position = at(0, 0), Rejected::Malformed),
        (|r| r.meta.configuration_index = LogIndex(7), Rejected::Malformed),
        (|r| r.meta.configuration = Configuration::default(), Rejected::Malformed),
        (|r| r.meta.settings.heartbeat_ns = 0, Rejected::Malformed),
        (|r| r.meta.machine_id = 9, Rejected::WrongMachine),
        (|r| r.from = NodeId(3), Rejected::Malformed),
    ];

    for (at, (change, why)) in cases.into_iter().enumerate() {
        let meta = image(4, 6).meta;
        let origin = rig.node(3).origin();
        let mut received = ReceivedSnapshot {
            stage: StageId(1),
            meta,
            from: NodeId(1),
            term: Term(5),
            origin,
            from_disk: None,
        };
        change(&mut received);
        assert_eq!(rig.step(3, Input::SnapshotReceived(Box::new(received))), Err(why), "case {at}");
    }

    for term in [0, u64::MAX] {
        let meta = image(4, 6).meta;
        let term = Term(term);
        let origin = rig.node(3).origin();
        let received = ReceivedSnapshot {
            stage: StageId(1),
            meta,
            from: NodeId(1),
            term,
            origin,
            from_disk: None,
        };
        let refused = rig.step(3, Input::SnapshotReceived(Box::new(received)));
        assert_eq!(refused, Err(Rejected::Malformed));
    }

    assert_eq!(rig.at(3).writes.len(), 1);
    assert_eq!(rig.node(3).term(), Term(5));
}

#[test]
fn settings_of_the_group_need_not_suit_a_nodes_own_options() {
    // Check-quorum is disabled on this node, so it makes no vote promises. It must still accept
    // group settings that enable leases.
    let mut rig = follower(&[1, 1, 2], 2);
    let mut image = image(4, 6);
    image.meta.settings.lease = true;
    rig.stage(3, image, 1, 5).unwrap();

    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(rig.commit(3), 6);
    assert!(rig.node(3).settings().lease);
}

#[test]
fn a_snapshot_is_acknowledged_and_installed_only_once_it_is_durable() {
    // One write contains the snapshot and the hard state. Entry 7 follows in a second write.
    let mut rig = follower(&[1, 1, 2], 2);
    rig.at(3).slow_disk = true;
    rig.stage(3, image(4, 6), 1, 6).unwrap();
    rig.forge(1, 3, 6, append((4, 6), &[6], 6, 1)).unwrap();

    let write = rig.at(3).writes[1].clone();
    assert_eq!(write.hard_state().unwrap().term, Term(6));
    assert!(write.snapshot().is_some());
    assert_eq!(write.truncate_from(), None);
    assert_eq!(rig.at(3).installs.len(), 0);
    assert_eq!(rig.sent_by(3).len(), 0);

    rig.ack_nth(3, 0).unwrap();
    assert_eq!(rig.at(3).installs.len(), 1);
    assert_eq!(acknowledged_indexes(&rig.sent_by(3)), [6]);

    rig.ack(3);
    assert_eq!(acknowledged_indexes(&rig.sent_by(3)), [7]);
}

/// Returns a group in which n3 has three pending writes: entries 4 to 6 from a former leader, a
/// snapshot from the next leader that replaces them, and entries after that snapshot.
fn three_writes() -> Rig {
    let mut rig = follower(&[1, 1, 2], 2);
    rig.at(3).slow_disk = true;
    rig.forge(1, 3, 5, append((2, 3), &[5, 5, 5], 3, 2)).unwrap();
    rig.stage(3, image(4, 8), 2, 6).unwrap();
    rig.forge(2, 3, 6, append((4, 8), &[6, 6], 8, 1)).unwrap();
    assert_eq!(rig.at(3).disk.pending.len(), 3);
    rig
}

#[test]
fn acknowledged_entries_survive_any_order_of_writes_and_any_crash() {
    // Whichever prefix of the writes survives a crash, it must contain everything that the node has
    // acknowledged.
    let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    let mut recovered = std::collections::BTreeSet::new();
    for order in orders {
        for done in 0..=3 {
            for kept in 0..=3 {
                let mut rig = three_writes();
                let acks: Vec<_> =
                    rig.at(3).disk.pending.iter().map(|(write, _)| write.ack).collect();
                for which in &order[..done] {
                    let pending = &rig.at(3).disk.pending;
                    let nth =
                        pending.iter().position(|(write, _)| write.ack == acks[*which]).unwrap();
                    rig.ack_nth(3, nth).unwrap();
                }

                let sent = rig.sent_by(3);
                let acknowledged = acknowledged_indexes(&sent).into_iter().max().unwrap_or(0);
                let durable = rig.node(3).durable().0;
                rig.crash(3, kept);
                rig.restart(3);

                let disk = &rig.at(3).disk;
                assert!(
                    disk.last().index.0 >= acknowledged,
                    "{order:?} {done} {kept}: acknowledged {acknowledged}"
                );
                assert!(
                    disk.last().index.0 >= durable,
                    "{order:?} {done} {kept}: durable {durable}"
                );
                assert!(rig.node(3).commit().0 >= if acknowledged >= 8 { 8 } else { 0 });
                let term = rig.node(3).term().0;
                recovered.insert((rig.log(3), rig.commit(3), term));
                assert_eq!(rig.node(3).lifecycle(), raft_core::Lifecycle::Running);
            }
        }
    }

    // The possible states after a crash are exactly the four prefixes of the writes.
    let want = [
        (vec![1, 1, 2], 2, 5),
        (vec![1, 1, 2, 5, 5, 5], 2, 5),
        (vec![4], 8, 6),
        (vec![4, 6, 6], 8, 6),
    ];
    assert_eq!(recovered.into_iter().collect::<Vec<_>>(), want);
}

#[test]
fn a_new_leaders_snapshot_may_contradict_entries_of_the_previous_leader() {
    // Regression test: the new leader's snapshot was rejected until a heartbeat from that leader
    // had arrived.
    let mut rig = follower(&[1, 1, 2, 5], 2);
    rig.stage(3, image(3, 4), 2, 6).unwrap();
    assert_eq!(rig.node(3).last(), at(3, 4));
    assert_eq!(rig.at(3).installs.len(), 1);
}

#[test]
fn a_store_may_publish_in_steps_if_the_hard_state_comes_first() {
    // The node learns the leader's term only from the snapshot. The log that the snapshot replaces
    // is longer, durable, and covered by the position recorded in the hard state.
    for step in 0..=2 {
        let mut rig = Rig::new(3);
        rig.boot_with_log(3, 5, None, &[1, 1, 2, 2, 2, 2, 2, 2, 2]);
        rig.forge(1, 3, 5, append((2, 9), &[5], 2, 1)).unwrap();
        rig.at(3).slow_disk = true;
        let image = image(3, 6);
        rig.stage(3, image.clone(), 2, 6).unwrap();
        let (write, _) = rig.at(3).disk.pending[0].clone();
        assert!(!write.snapshot().unwrap().keep_log);

        rig.crash(3, 0);
        let disk = &mut rig.at(3).disk;
        if step > 0 {
            disk.hard = write.hard_state().unwrap().clone();
        }
        if step > 1 {
            // After the crash, the store finds a record of the unfinished publication and completes
            // it.
            disk.snapshot = Some(image);
            disk.log.clear();
        }

        rig.restart(3);
        assert_eq!(rig.node(3).lifecycle(), raft_core::Lifecycle::Running, "step {step}");
        assert_eq!(rig.node(3).last(), if step > 1 { at(3, 6) } else { at(5, 10) });
    }
}

#[test]
fn a_truncation_after_a_pending_snapshot_limits_the_durable_index() {
    let mut rig = three_writes();
    // n1 becomes leader again and replaces entry 10 before any of the writes is durable.
    rig.forge(1, 3, 7, append((6, 9), &[7], 8, 1)).unwrap();
    assert_eq!(rig.log(3), [4, 6, 7]);

    rig.ack_nth(3, 0).unwrap();
    rig.ack_nth(3, 0).unwrap();
    assert_eq!(rig.node(3).durable().0, 8);
    rig.ack_nth(3, 0).unwrap();
    assert_eq!(rig.node(3).durable().0, 9, "the truncated entry 10 does not count");
    rig.ack(3);
    assert_eq!(rig.node(3).durable().0, 10);
    assert_eq!(rig.at(3).disk.last().index.0, 10);
}

#[test]
fn a_second_snapshot_may_come_at_every_stage_of_the_first() {
    // The first snapshot is not replaced before its write has been issued. After that, the newer
    // snapshot is installed after it.
    for acked in [false, true] {
        for executed in [false, true] {
            let mut rig = follower(&[1, 1, 2], 2);
            rig.at(3).slow_disk = true;
            rig.at(3).slow_apply = true;
            rig.stage(3, image(4, 8), 1, 5).unwrap();
            if acked {
                rig.ack(3);
                if executed {
                    let input = rig.execute_next(3).unwrap();
                    rig.step(3, input).unwrap();
                }
            }

            rig.stage(3, image(5, 12), 1, 5).unwrap();
            assert_eq!(rig.at(3).discards.len(), 0);
            rig.ack(3);
            let installs: Vec<u64> = rig.at(3).installs.iter().map(|m| m.index().0).collect();
            assert_eq!(installs.last(), Some(&12));

            while !rig.at(3).lane.is_empty() {
                if let Some(input) = rig.execute_next(3) {
                    rig.step(3, input).unwrap();
                }
            }
            assert_eq!(rig.node(3).applied().0, 12);
            assert_eq!(rig.at(3).machine.hash, 1_012);
            assert_eq!(rig.node(3).snapshot().unwrap().index().0, 12);
        }
    }
}

#[test]
fn the_second_of_two_snapshots_between_polls_is_discarded() {
    // If two snapshots arrive before the node is polled, it discards the second and reports its
    // position to the leader.
    let mut rig = follower(&[1, 1, 2], 2);
    for (stage, image) in [(91, image(4, 8)), (92, image(5, 12))] {
        rig.at(3).disk.stages.insert(stage, image.clone());
        let received = ReceivedSnapshot {
            stage: StageId(stage),
            meta: image.meta,
            from: NodeId(1),
            term: Term(5),
            origin: rig.node(3).origin(),
            from_disk: None,
        };
        rig.step_only(3, Input::SnapshotReceived(Box::new(received))).unwrap();
    }

    rig.drain(3);
    assert_eq!(rig.at(3).discards, [StageId(92)]);
    assert_eq!(rig.commit(3), 8);
}

/// The scenario comes from another Raft implementation: openraft eed681d5.
#[test]
fn a_late_applied_report_does_not_undo_an_install() {
    let mut rig = follower(&[1, 1, 2], 0);
    rig.at(3).slow_apply = true;
    rig.forge(1, 3, 5, append((2, 3), &[], 3, 2)).unwrap();
    rig.stage(3, image(4, 8), 1, 5).unwrap();
    assert_eq!(rig.at(3).lane.len(), 2 + 1, "one apply for each term, then the install");

    rig.step(3, Input::Applied(LogIndex(2))).unwrap();
    assert_eq!(rig.node(3).applied().0, 0, "the report is ignored during an install");

    rig.step(3, Input::Applied(LogIndex(8))).unwrap();
    rig.step(3, Input::Applied(LogIndex(3))).unwrap();
    assert_eq!(rig.node(3).applied().0, 8);
    assert_eq!(rig.at(3).machine.hash, 1_008);
    assert_eq!(rig.step(3, Input::Applied(LogIndex(9))), Err(Rejected::AppliedTooFar));
}

#[test]
fn a_snapshot_cancels_a_pending_read_for_apply() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(3, 5, None, &[1, 1, 2, 2]);
    rig.at(3).slow_reads = true;
    rig.forge(1, 3, 5, append((2, 4), &[], 4, 1)).unwrap();
    let request = rig.at(3).fetches[0];
    let entries = rig.entries_on_disk(3, request);

    rig.stage(3, image(4, 8), 1, 5).unwrap();
    let late = rig.step(3, Input::EntriesRead { id: request.id, entries });
    assert_eq!(late, Err(Rejected::Stale));
    assert_eq!(rig.node(3).applied().0, 8);
}

#[test]
fn proposals_that_a_snapshot_covers_end_as_unknown() {
    // The node can no longer determine whether the proposals that the snapshot covers were
    // committed.
    let mut rig = led();
    let first = rig.propose(1, "a");
    let _second = rig.propose(1, "b");
    let third = rig.propose(1, "c");
    rig.lose_all();

    rig.stage(1, image(1, 3), 2, 4).unwrap();
    let unknown = Outcome::Unknown(UnknownReason::CoveredBySnapshot);
    assert_eq!(rig.at(1).ends, [(first, 2, unknown)]);

    // The third proposal is after the snapshot and stays in the log, so it may still commit.
    rig.forge(2, 1, 4, append((1, 4), &[4], 5, 1)).unwrap();
    assert_eq!(rig.applied(1).last(), Some(&(5, None)));
    assert!(rig.applied(1).contains(&(4, Some(third.0))));
    assert_eq!(rig.at(1).ends.len(), 1);
}

/// The scenario comes from another Raft implementation: RaftedValue.
#[test]
fn a_snapshot_sets_the_configuration_the_settings_and_the_timestamp() {
    // An uncommitted configuration stops being effective when a snapshot discards its entry.
    let mut rig = follower(&[1, 1, 2], 2);
    let mut lost = append((2, 3), &[5], 2, 2);
    if let Message::AppendEntries(append) = &mut lost {
        let kind = raft_core::EntryKind::CONFIGURATION;
        let entry = raft_core::Entry { kind, payload: voters(5).encode(), ..Default::default() };
        append.entries = raft_core::Entries::collect([(at(5, 4), entry)]).unwrap();
    }
    rig.forge(1, 3, 5, lost).unwrap();
    assert_eq!(rig.node(3).status().configuration, voters(5));

    let mut image = image(6, 8);
    image.meta.configuration = voters(4);
    image.meta.configuration_index = LogIndex(3);
    image.meta.settings.version = 2;
    image.meta.settings.heartbeat_ns = 33 * MS;

    rig.stage(3, image, 2, 6).unwrap();
    assert_eq!(rig.node(3).status().configuration, voters(4));
    let reported = rig.at(3).configs.last().unwrap().clone();
    assert_eq!(reported.configuration, voters(4));
    assert_eq!(reported.index, LogIndex(3));
    assert!(reported.committed);
    assert_eq!(rig.node(3).options().heartbeat_ns, 33 * MS);

    // The node keeps the snapshot's settings after a restart and as leader.
    rig.crash(3, 9);
    rig.restart(3);
    assert_eq!(rig.node(3).options().heartbeat_ns, 33 * MS);

    rig.expire(3);
    for from in [1, 2] {
        rig.forge(from, 3, 7, vote(true)).unwrap();
    }
    assert_eq!(rig.node(3).role(), Role::Leader);
    assert_eq!(rig.node(3).options().heartbeat_ns, 33 * MS);
    let stamp = rig.node(3).entries_from(LogIndex(9)).next().unwrap().1.stamp;
    assert!(stamp >= 80, "the replicated clock never goes back: {stamp}");
}

/// The scenario comes from another Raft implementation: Redpanda #19964.
#[test]
fn a_configuration_after_the_snapshot_stays_effective() {
    let mut rig = follower(&[1, 1, 2], 1);
    let mut newer = append((2, 3), &[5], 1, 2);
    if let Message::AppendEntries(append) = &mut newer {
        let kind = raft_core::EntryKind::CONFIGURATION;
        let entry = raft_core::Entry { kind, payload: voters(5).encode(), ..Default::default() };
        append.entries = raft_core::Entries::collect([(at(5, 4), entry)]).unwrap();
    }
    rig.forge(1, 3, 5, newer).unwrap();

    rig.stage(3, image(2, 3), 1, 5).unwrap();
    assert_eq!(rig.log(3), [1, 1, 2, 5]);
    assert_eq!(rig.commit(3), 3);
    assert_eq!(rig.node(3).status().configuration, voters(5));

    // When the newer configuration is truncated, the snapshot's configuration becomes effective
    // again.
    rig.forge(2, 3, 6, append((2, 3), &[6], 3, 1)).unwrap();
    assert_eq!(rig.node(3).status().configuration, voters(3));
}

#[test]
fn a_blank_learner_joins_a_group_that_has_no_snapshot() {
    // The leader's log starts at the initial configuration, so the learner needs only that
    // configuration before the entries.
    let mut rig = Rig::new(3);
    let learner = rig.add_blank();
    let with_learner = Configuration::from_parts(ConfigurationParts {
        voters: (1..=3).map(NodeId).collect(),
        learners: vec![NodeId(learner)],
        ..Default::default()
    })
    .unwrap();
    rig.voters = with_learner.clone();
    for id in 1..=3 {
        rig.restart(id);
    }

    rig.at(learner).slow_disk = true;
    rig.elect_among(1, &[1, 2, 3]);
    rig.propose(1, "x");
    rig.run(60 * MS);
    rig.ack(learner);
    rig.run(60 * MS);

    let published = rig.at(learner).writes.iter().find_map(|w| w.snapshot().cloned()).unwrap();
    assert_eq!(published.stage, None);
    assert_eq!(published.meta.position, at(0, 0));
    assert_eq!(published.meta.configuration, with_learner);
    let peer = |rig: &Rig| rig.node(1).peers().find(|p| p.peer.0 == learner).unwrap();
    assert_eq!(peer(&rig).state, ProgressState::Snapshot, "not acknowledged until durable");

    rig.crash(learner, 0);
    rig.restart(learner);
    rig.run(60 * MS);
    assert!(
        rig.node(learner).status().configuration.is_blank()
            || !rig.at(learner).disk.pending.is_empty()
    );

    rig.ack(learner);
    rig.at(learner).slow_disk = false;
    rig.run(200 * MS);
    assert_eq!(peer(&rig).state, ProgressState::Replicate);
    assert_eq!(rig.commit(learner), rig.commit(1));
    assert_eq!(rig.servers[3].machine, rig.servers[0].machine);
    assert_eq!(rig.at(learner).installs.len(), 0, "there is nothing to install");
    assert_eq!(rig.at(learner).configs.last().unwrap().configuration, with_learner);

    rig.crash(learner, 0);
    rig.restart(learner);
    assert_eq!(rig.node(learner).status().configuration, with_learner);
}

#[test]
fn a_blank_learner_of_a_compacted_group_gets_its_snapshot() {
    let mut rig = Rig::with(3, eager());
    let learner = rig.add_blank();
    rig.voters = Configuration::from_parts(ConfigurationParts {
        voters: (1..=3).map(NodeId).collect(),
        learners: vec![NodeId(learner)],
        ..Default::default()
    })
    .unwrap();
    for id in 1..=3 {
        rig.restart(id);
    }

    rig.at(learner).up = false;
    rig.elect_among(1, &[1, 2, 3]);
    for _ in 0..7 {
        rig.propose(1, "x");
        rig.run(10 * MS);
    }

    rig.at(learner).up = true;
    rig.run(2_000 * MS);
    assert_eq!(rig.at(learner).installs.len(), 1);
    assert_eq!(rig.servers[3].machine, rig.servers[0].machine);
}

#[test]
fn a_witness_stores_only_snapshot_metadata() {
    // A witness takes snapshots without data and is sent only snapshot metadata.
    let mut rig = Rig::with(3, eager());
    rig.voters = Configuration::from_parts(ConfigurationParts {
        voters: (1..=3).map(NodeId).collect(),
        witnesses: vec![NodeId(3)],
        ..Default::default()
    })
    .unwrap();
    for id in 1..=3 {
        rig.restart(id);
    }

    rig.elect_among(1, &[1, 2]);
    for _ in 0..7 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    assert_eq!(rig.node(1).log_base().index.0, 6);

    rig.run(200 * MS);
    assert_eq!(rig.at(1).sends.len(), 0);
    assert_eq!(rig.commit(3), 8);
    let published = rig.at(3).writes.iter().filter_map(|w| w.snapshot().cloned()).next().unwrap();
    assert_eq!(published.stage, None);
    assert_eq!(published.meta.size_bytes, 0);
    assert_eq!(published.meta.index().0, 6);

    for _ in 0..4 {
        rig.propose(1, "x");
        rig.run(10 * MS);
    }
    assert_eq!(rig.at(3).asked_takes.len(), 0);
    assert!(rig.node(3).snapshot().unwrap().index().0 >= 9);
    assert_eq!(rig.node(3).log_base(), rig.node(3).snapshot().unwrap().position);
}

#[test]
fn install_meta_is_rejected_if_it_claims_data() {
    let mut rig = follower(&[1, 1, 2], 2);
    let install = InstallMeta { meta: Box::new(image(4, 6).meta), round: 2 };
    let refused = rig.forge(1, 3, 5, Message::InstallMeta(install));
    assert_eq!(refused, Err(Rejected::Malformed));

    let mut meta = image(4, 6).meta;
    meta.size_bytes = 0;
    let install = |meta| Message::InstallMeta(InstallMeta { meta: Box::new(meta), round: 2 });
    // The node responds to a snapshot from an older term with its own term.
    rig.forge(1, 3, 4, install(image(4, 6).meta)).unwrap();
    assert_eq!(rig.only_reply(3), stale_term());

    rig.forge(1, 3, 5, install(meta)).unwrap();
    assert_eq!(acknowledged_indexes(&rig.sent_by(3)), [2, 6]);
    assert_eq!(rig.commit(3), 6);
}

#[test]
fn a_young_group_takes_no_snapshot() {
    // Use the default snapshot policy.
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);
    for _ in 0..50 {
        rig.propose(1, "x");
        rig.deliver_all();
    }
    assert!(rig.servers.iter().all(|s| s.asked_takes.is_empty() && s.compactions.is_empty()));
}
