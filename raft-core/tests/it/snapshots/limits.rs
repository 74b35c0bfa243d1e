//! Tests of the byte limits on log entries that are retained before a snapshot, for a slow peer,
//! and during a snapshot transfer.

use bytes::Bytes;
use raft_core::{Capacity, Input, LogIndex, NodeId, Options, ProgressState, Rejected, SendFailure};

use crate::{rig::*, snapshots::setup::eager};

/// A command of 100 bytes.
const COMMAND: &str = "0123456789012345678901234567890123456789012345678901234567890123456789\
                       012345678901234567890123456789";

fn proposal() -> Input {
    Input::Propose(Bytes::from_static(COMMAND.as_bytes()))
}

/// Returns a three-node group that n1 leads, with the [`eager`] options as modified by `change`.
fn eager_group(change: impl FnOnce(&mut Options)) -> Rig {
    let mut options = eager();
    change(&mut options);
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig
}

fn base(rig: &Rig, id: u64) -> u64 {
    rig.node(id).log_base().index.0
}

#[test]
fn the_window_below_a_snapshot_has_a_limit_in_bytes() {
    for (bytes, expected_base) in [(u64::MAX, 0), (700, 12), (350, 15), (0, 18)] {
        let mut rig = eager_group(|o| {
            o.snapshot_keep_entries = 1_000;
            o.snapshot_keep_bytes = bytes;
        });
        for _ in 0..18 {
            rig.propose(1, COMMAND);
            rig.deliver_all();
        }

        assert_eq!(rig.node(1).snapshot().unwrap().index(), LogIndex(18));
        assert_eq!(base(&rig, 1), expected_base, "{bytes} bytes below the snapshot");
    }
}

#[test]
fn entries_retained_for_an_absent_member_have_a_limit_in_bytes() {
    let mut rig = eager_group(|o| {
        o.retained_entries_max = 10_000;
        o.retained_bytes_max = 1_500;
    });
    for _ in 0..60 {
        rig.propose(1, COMMAND);
        rig.deliver_among(&[1, 2]);
    }

    let kept = rig.node(1).last().index.0 - base(&rig, 1);
    assert!(
        (9..=18).contains(&kept),
        "{kept} entries of 100 bytes are kept; the limit is 1,500 bytes"
    );
}

/// Returns a group in which n3 has fallen behind and a snapshot for it is in flight.
fn with_a_transfer(retained_bytes: u64) -> Rig {
    let mut rig = eager_group(|o| {
        o.retained_entries_max = 5;
        o.retained_bytes_max = retained_bytes;
    });
    rig.slow_parcels = true;
    for _ in 0..9 {
        rig.propose(1, COMMAND);
        rig.deliver_among(&[1, 2]);
    }

    rig.run(100 * MS);
    assert_eq!(rig.parcels.len(), 1);
    rig
}

/// The leader must retain the entries that are written during a transfer, because a follower under
/// load would otherwise need one snapshot after another.
#[test]
fn entries_written_during_a_transfer_are_retained() {
    let mut rig = with_a_transfer(1 << 20);
    for _ in 0..60 {
        rig.propose(1, COMMAND);
        rig.run(5 * MS);
    }
    assert_eq!(rig.node(1).last().index.0, 70);

    rig.slow_parcels = false;
    rig.run(100 * MS);
    let peer = rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
    assert_eq!(peer.state, ProgressState::Replicate);
    assert_eq!(peer.matched, LogIndex(70));
    assert_eq!(rig.at(1).sends.len(), 1);
    assert!(base(&rig, 1) >= 60, "the log is compacted once n3 has caught up");
}

#[test]
fn writes_are_throttled_near_the_retention_limit_and_compacted_beyond_it() {
    let mut rig = with_a_transfer(4_000);
    let mut accepted = Vec::new();

    // Try ten proposals per heartbeat interval.
    for _ in 0..40 {
        let mut of_ten = 0;
        for _ in 0..10 {
            match rig.step(1, proposal()) {
                Ok(_) => of_ten += 1,
                Err(error) => assert_eq!(error, Rejected::CommitStalled),
            }
            rig.deliver_all();
        }
        rig.run(50 * MS);
        accepted.push(of_ten);
    }

    assert_eq!(accepted[..2], [10, 10], "there is room");
    let slow = accepted.iter().filter(|of_ten| **of_ten <= 2).count();
    assert!(slow >= 5, "{accepted:?}");
    assert!(accepted.iter().all(|of_ten| *of_ten > 0), "writes must never stop: {accepted:?}");
    assert!(base(&rig, 1) > 9, "entries after the in-flight snapshot are compacted");
}

/// Proposes ten commands to n1 within one heartbeat interval, and returns how many were accepted.
fn accepted_of_ten(rig: &mut Rig) -> usize {
    let mut accepted = 0;
    for _ in 0..10 {
        accepted += usize::from(rig.step(1, proposal()).is_ok());
        rig.deliver_all();
    }
    rig.run(50 * MS);
    accepted
}

#[test]
fn a_transfer_whose_entries_were_compacted_throttles_no_writes() {
    let mut rig = with_a_transfer(4_000);
    let from = rig.parcels[0].send.meta.index().0;
    for _ in 0..100 {
        if base(&rig, 1) > from {
            break;
        }
        accepted_of_ten(&mut rig);
    }
    assert!(base(&rig, 1) > from, "entries after the in-flight snapshot are compacted");

    let accepted: Vec<_> = (0..10).map(|_| accepted_of_ten(&mut rig)).collect();
    assert_eq!(accepted, [10; 10], "throttling can no longer help n3");
}

#[test]
fn a_member_that_has_caught_up_gets_no_extra_retention() {
    let mut rig = with_a_transfer(4_000);
    rig.slow_parcels = false;
    rig.run(200 * MS);
    assert_eq!(rig.progress(1, 3).matched, rig.node(1).last().index.0, "n3 has caught up");

    // The disk of n3 stalls, but n3 still replies.
    rig.at(3).slow_disk = true;
    let accepted: Vec<_> = (0..4).map(|_| accepted_of_ten(&mut rig)).collect();
    assert_eq!(accepted, [10; 4]);
    let kept = rig.node(1).last().index.0 - base(&rig, 1);
    assert!(kept <= 10, "{kept} entries are kept, and 5 is the limit");
}

#[test]
fn a_failed_transfer_retains_no_entries() {
    let mut rig = with_a_transfer(4_000);
    let id = rig.parcels.remove(0).send.id;
    rig.step(1, Input::SnapshotSendFailed { id, failure: SendFailure::Failed }).unwrap();

    // The transfer may have failed because the follower's disk is full, for example. The leader
    // retries after one second.
    let accepted: Vec<_> = (0..10).map(|_| accepted_of_ten(&mut rig)).collect();
    assert_eq!(accepted, [10; 10]);
    let kept = rig.node(1).last().index.0 - base(&rig, 1);
    assert!(kept <= 10, "{kept} entries are kept, and 5 is the limit");
}

#[test]
fn writes_are_throttled_for_a_transfer_even_if_snapshots_are_rare() {
    // More is written between two snapshots than the retention limit allows.
    let mut rig = eager_group(|o| {
        o.retained_entries_max = 5;
        o.retained_bytes_max = 4_000;
        o.snapshot_entries = 60;
    });
    rig.slow_parcels = true;
    for _ in 0..60 {
        rig.propose(1, COMMAND);
        rig.deliver_among(&[1, 2]);
    }
    rig.run(100 * MS);
    assert_eq!(rig.parcels.len(), 1);

    let accepted: Vec<_> = (0..6).map(|_| accepted_of_ten(&mut rig)).collect();
    assert_eq!(accepted[..2], [10, 10], "there is room");
    assert!(accepted[5] <= 2, "writes are throttled near the limit: {accepted:?}");

    rig.slow_parcels = false;
    rig.run(200 * MS);
    assert_eq!(rig.at(1).sends.len(), 1, "the first snapshot was enough");
    assert_eq!(rig.progress(1, 3).matched, rig.node(1).last().index.0);
    assert_eq!(accepted_of_ten(&mut rig), 10);
}

#[test]
fn the_first_snapshot_keeps_no_more_below_it_than_later_ones() {
    let mut rig = eager_group(|o| {
        o.snapshot_keep_entries = 1_000;
        o.snapshot_keep_bytes = 0;
    });
    for _ in 0..3 {
        rig.propose(1, COMMAND);
        rig.deliver_all();
    }

    let newest = rig.node(1).snapshot().unwrap().index().0;
    assert_eq!(base(&rig, 1), newest);
}

#[test]
fn the_byte_threshold_triggers_a_snapshot_regardless_of_the_entry_count() {
    let mut rig = eager_group(|o| {
        o.snapshot_entries = 1_000;
        o.snapshot_bytes = 1_000;
    });
    for _ in 0..35 {
        rig.propose(1, COMMAND);
        rig.deliver_all();
    }

    let taken: Vec<u64> = rig.at(2).asked_takes.iter().map(|(_, meta)| meta.index().0).collect();
    assert_eq!(taken, [11, 22, 33], "each time after more than a thousand bytes");
    assert_eq!(base(&rig, 2), 33);
}

/// Regression test: a follower whose store was nearly full took only one snapshot and then
/// accumulated 200 MB of log.
#[test]
fn a_nearly_full_store_triggers_snapshots_until_it_has_room() {
    let large: &'static str = "7".repeat(10_000).leak();
    let mut rig = eager_group(|o| {
        o.snapshot_entries = 0;
        o.snapshot_bytes = 0;
    });
    rig.step(2, Input::Capacity(Capacity::ConfigOnly)).unwrap();

    let kept = |rig: &Rig, id| rig.node(id).last().index.0 - base(rig, id);
    for at in 0..200 {
        rig.propose(1, large);
        rig.deliver_all();
        assert!(kept(&rig, 2) <= 8, "{} commands of 10 kB are kept after {at}", kept(&rig, 2));
    }
    assert!(kept(&rig, 3) > 200, "n3 has room");

    rig.step(2, Input::Capacity(Capacity::All)).unwrap();
    let taken = rig.at(2).asked_takes.len();
    for _ in 0..20 {
        rig.propose(1, large);
        rig.deliver_all();
    }
    assert_eq!(rig.at(2).asked_takes.len(), taken, "n2 takes no snapshots once it has room");
    assert_eq!(rig.servers[1].machine, rig.servers[0].machine);
}

#[test]
fn a_leader_compacts_entries_that_were_in_flight_when_its_store_filled() {
    let large: &'static str = "7".repeat(10_000).leak();
    let mut rig = eager_group(|o| {
        o.snapshot_entries = 0;
        o.snapshot_bytes = 0;
    });

    rig.propose(1, large);
    rig.step(1, Input::Capacity(Capacity::None)).unwrap();
    rig.deliver_all();
    assert_eq!(base(&rig, 1), rig.node(1).last().index.0, "a full store compacts its whole log");
}
