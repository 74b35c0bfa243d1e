//! Tests of disks that have lost acknowledged entries, and of disks that only appear to have.
//!
//! The hard state records a log position that was durable when the hard state was written. A crash
//! cannot leave a log that ends before that position, and a truncation or snapshot installation
//! updates the position.

use raft_core::{Input, Rejected, Term};

use crate::{
    rig::*,
    snapshots::receiving::{follower, image},
};

/// The scenario comes from other Raft implementations: WARaft, RethinkDB #5289, NATS #5939, #6503.
#[test]
fn a_disk_that_lost_acknowledged_entries_stays_quarantined() {
    // The node does not vote, acknowledge entries or campaign, whatever a leader sends.
    let mut rig = Rig::new(3);
    rig.forge(1, 3, 5, append((0, 0), &[1, 1, 2, 5], 0, 1)).unwrap();
    rig.forge(1, 3, 6, append((2, 3), &[], 0, 1)).unwrap();
    assert_eq!(rig.at(3).disk.hard.mark, at(5, 4));
    rig.lose_all();

    let intact = rig.at(3).disk.clone();
    for corruption in 0..2 {
        rig.at(3).disk = intact.clone();
        rig.crash(3, 0);
        match corruption {
            0 => drop(rig.at(3).disk.log.pop()),
            _ => rig.at(3).disk.log[3].0.term = Term(4),
        }

        for _boot in 0..2 {
            rig.restart(3);
            assert_eq!(rig.node(3).lifecycle(), raft_core::Lifecycle::Quarantined);
            rig.advance_clock(10_000 * MS);
            rig.step(3, Input::Tick).unwrap();
            for message in
                [request_vote(6, 9), append((2, 3), &[], 0, 1), pre_vote(1, 1, 7, (6, 9))]
            {
                assert_eq!(rig.forge(1, 3, 7, message), Err(Rejected::Quarantined));
            }
            assert_eq!(rig.stage(3, image(5, 9), 1, 7), Err(Rejected::Quarantined));
            assert_eq!(rig.net.len(), 0);
            assert_eq!(rig.election_state(3), follower_in_term(6));
            rig.crash(3, 0);
        }
    }

    // A log that was truncated by a leader or is covered by a snapshot has lost nothing.
    rig.at(3).disk = intact;
    rig.restart(3);
    rig.forge(2, 3, 7, append((1, 2), &[7], 0, 1)).unwrap();
    assert!(rig.at(3).disk.hard.mark.index.0 < 3, "truncation lowers the watermark");
    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(rig.node(3).lifecycle(), raft_core::Lifecycle::Running);
}

#[test]
fn a_snapshot_that_replaces_the_log_lowers_the_watermark() {
    let mut rig = follower(&[1; 20], 2);
    rig.forge(1, 3, 6, append((1, 2), &[], 2, 1)).unwrap();
    assert_eq!(rig.at(3).disk.hard.mark, at(1, 20));

    rig.stage(3, image(3, 10), 2, 7).unwrap();
    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(rig.node(3).lifecycle(), raft_core::Lifecycle::Running);
    assert_eq!(rig.log(3), [3]);
}

#[test]
fn the_watermark_follows_the_log_within_one_term() {
    let options = with(|o| {
        *o = basic_options();
        o.append_entries_max = 600;
    });
    let mut rig = Rig::with(3, options);
    rig.elect(1);

    for _ in 0..6 {
        let now = rig.now;
        for _ in 0..400 {
            rig.at(1).node.propose(now, "x".into()).unwrap();
        }
        rig.drain(1);
        rig.deliver_all();
    }

    let mark = rig.at(2).disk.hard.mark.index.0;
    assert!((1_024..=2_401).contains(&mark), "{mark}");
}
