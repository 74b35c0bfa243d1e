//! Tests of taking snapshots by policy or on request (thesis §5).
//!
//! The test state machine hashes everything that it applies, and fails if a snapshot is requested
//! at any index other than its applied index.

use raft_core::{
    Entry, EntryKind, Input, LogIndex, Message, NodeId, Rejected, Settings, SnapshotTaken,
    TakeSnapshotError,
};

use super::setup::{eager, led_with};
use crate::rig::*;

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
