//! Tests that a restarted node recovers everything that it knew and had agreed to from its own
//! disk.

use bytes::Bytes;
use raft_core::{
    Boot, BootId, ConfigAction, Configuration, Entry, Incarnation, Input, Instant, LogIndex,
    LogPosition, Membership, Node, NodeId, Options, Role, SnapshotMeta, Term, wire,
};

use crate::{membership::changes::*, rig::*};

fn restart_all(rig: &mut Rig) {
    rig.lose_all();
    for id in rig.ids() {
        rig.crash(id, 0);
        rig.restart(id);
    }
}

#[test]
fn a_restarted_node_has_the_groups_settings_before_any_election() {
    let mut rig = led();
    let slow = with(|o| {
        o.election_min_ns = 3_000 * MS;
        o.election_max_ns = 6_000 * MS;
        o.heartbeat_ns = 1_000 * MS;
        o.check_quorum_ns = 6_000 * MS;
    });
    rig.complete_change(1, ConfigAction::SetSettings(slow.settings()));

    restart_all(&mut rig);
    for id in 1..=3 {
        assert_eq!(rig.node(id).settings().election_min_ns, 3_000 * MS, "n{id}");
    }
}

#[test]
fn a_group_has_one_set_of_settings_whatever_its_members_were_started_with() {
    let mut rig = led();
    let first = *rig.node(1).settings();

    rig.options.election_max_ns = 900 * MS;
    restart_all(&mut rig);
    rig.elect(2);
    rig.run(200 * MS);
    for id in 1..=3 {
        assert_eq!(*rig.node(id).settings(), first, "n{id}");
    }
}

#[test]
fn a_committed_witness_conversion_is_remembered_after_a_restart() {
    // An uncommitted conversion to witness waits for every data node, so the restarted node must
    // remember that the change was committed.
    let mut rig = led();
    rig.complete_change(1, ConfigAction::ToWitness { node: NodeId(3) });
    rig.run(200 * MS);

    rig.crash(2, 0);
    rig.crash(1, 0);
    rig.restart(1);
    rig.run(2_000 * MS);

    let before = rig.commit(1);
    rig.propose(1, "x");
    rig.run(200 * MS);
    assert!(rig.commit(1) > before, "a disk with data and a witness are two of three");
}

#[test]
fn a_removed_member_stays_removed() {
    for away in [false, true] {
        let mut rig = led();
        rig.at(3).up = !away;
        rig.complete_change(1, remove(3));
        rig.run(5_000 * MS);
        rig.at(3).up = true;
        rig.run(5_000 * MS);
        assert_eq!(rig.node(3).membership(), Membership::Removed, "away: {away}");

        for id in [1, 2] {
            rig.crash(id, 0);
        }
        rig.crash(3, 0);
        rig.restart(3);
        assert_eq!(rig.node(3).membership(), Membership::Removed, "away: {away}");
    }
}

#[test]
fn a_learner_that_was_down_learns_of_its_removal() {
    for witness in [false, true] {
        let mut rig = Rig::with_spares(2, 1, basic_options());
        rig.elect_among(1, &[1, 2]);
        let node = NodeId(3);
        let incarnation = Incarnation(0);
        rig.complete_change(1, ConfigAction::AddLearner { node, incarnation, witness });
        rig.run(500 * MS);

        rig.crash(3, 0);
        rig.complete_change(1, remove(3));
        rig.run(10_000 * MS);

        rig.restart(3);
        rig.run(5_000 * MS);
        assert_eq!(rig.node(3).membership(), Membership::Removed, "witness: {witness}");
    }
}

#[test]
fn a_long_promise_is_cleared_from_the_disk_when_it_expires() {
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);

    let good = *rig.node(1).settings();
    let mut mistaken = good;
    let hour = 3_600_000 * MS;
    mistaken.election_min_ns = hour;
    mistaken.election_max_ns = hour;
    mistaken.check_quorum_ns = hour;

    rig.complete_change(1, ConfigAction::SetSettings(mistaken));
    rig.run(100 * MS);
    rig.complete_change(1, ConfigAction::SetSettings(good));
    rig.run(100 * MS);
    assert_eq!(rig.at(2).disk.hard.promise_ns, hour, "it binds for an hour");

    rig.advance_clock(hour);
    rig.elect(1);
    rig.run(1_000 * MS);
    assert_eq!(rig.at(2).disk.hard.promise_ns, good.election_min_ns);
}

#[test]
fn a_missing_label_is_read_from_the_log_before_a_campaign() {
    let mut rig = led();
    let now = rig.now;
    let labelled = raft_core::Proposal { label: 41, payload: "x".into(), ..Default::default() };
    rig.at(1).node.propose_with(now, labelled).unwrap();
    rig.drain(1);
    rig.run(200 * MS);

    restart_all(&mut rig);
    rig.crash(2, 0);
    rig.restart_with(2, |boot| boot.last_label = None).unwrap();
    assert_eq!(rig.node(2).last_label(), None);

    while rig.node(2).role() != Role::Leader {
        rig.tick(2);
        rig.deliver_all();
    }
    assert_eq!(rig.node(2).last_label(), Some(41));
}

/// Where a restarted node can find the label of its last entry.
#[derive(Clone, Copy, PartialEq)]
enum LabelSource {
    Log,
    Snapshot,
}

/// Returns a group with a node that becomes leader on request, and whose driver did not supply the
/// label (41) of the last entry at boot.
fn leads_by_request(source: LabelSource) -> Rig {
    let mut options = basic_options();
    options.snapshot_keep_entries = 0;
    let mut rig = Rig::with(3, options);
    rig.elect(1);

    let now = rig.now;
    let labelled = raft_core::Proposal { label: 41, payload: "x".into(), ..Default::default() };
    rig.at(1).node.propose_with(now, labelled).unwrap();
    rig.drain(1);
    rig.run(200 * MS);
    if source == LabelSource::Snapshot {
        rig.step(2, Input::TakeSnapshot).unwrap();
        rig.finish_takes(2);
    }

    restart_all(&mut rig);
    rig.crash(2, 0);
    rig.restart_with(2, |boot| boot.last_label = None).unwrap();

    rig.step(2, Input::Campaign { min_term: Term::ZERO }).unwrap();
    rig.deliver_all();
    assert_eq!(rig.node(2).role(), Role::Leader);
    rig
}

#[test]
fn a_missing_label_is_read_from_the_log_before_a_requested_campaign() {
    assert_eq!(leads_by_request(LabelSource::Log).node(2).last_label(), Some(41));
}

#[test]
fn a_missing_label_is_taken_from_a_snapshot_that_covers_the_log() {
    let rig = leads_by_request(LabelSource::Snapshot);
    assert_eq!(rig.node(2).log_base().index, LogIndex(2), "the whole log is compacted");
    assert_eq!(rig.node(2).last_label(), Some(41));
}

#[test]
fn an_entry_read_for_its_label_is_not_applied_after_it_is_replaced() {
    let mut rig = led();
    rig.propose(1, "lost");
    rig.lose_all();

    rig.crash(1, 0);
    rig.restart_with(1, |boot| boot.last_label = None).unwrap();
    while rig.node(1).applied() == LogIndex::ZERO {
        rig.advance_clock(MS);
        rig.step(1, Input::Tick).unwrap();
    }
    while rig.node(1).last_label().is_none() {
        rig.tick(1);
    }

    rig.lose_all();
    rig.elect_among(2, &[2, 3]);
    rig.propose(2, "kept");
    rig.run(1_000 * MS);
    assert_eq!(rig.commit(1), rig.commit(2));
    assert_eq!(rig.servers[0].machine, rig.servers[1].machine);
}

#[test]
fn terms_below_the_snapshot_do_not_count_towards_the_limit() {
    let options = with(|o| o.term_runs_max = 4);
    let voters = Configuration::new([NodeId(1)]).unwrap();
    let mut hard = hard_state(1);
    hard.term = Term(9);
    let at = LogPosition::new(Term(8), LogIndex(8));
    let meta = SnapshotMeta::empty(at, voters.clone(), options.settings(), 0);
    let log = (1..=9).map(|n| (LogPosition::new(Term(n), LogIndex(n)), Entry::default()));

    let boot = Boot::from_log(BootId(1), 1, hard, voters, Some(meta), log);
    let node = Node::boot(options, boot, Instant(0)).unwrap();
    assert_eq!(node.last(), LogPosition::new(Term(9), LogIndex(9)));
    assert_eq!(node.log_base(), at);
}

#[test]
fn log_growth_accumulates_across_restarts() {
    // A durable state machine does not replay the log after a restart, so the hard state records
    // how much the log has grown.
    let options = with(|o| {
        o.snapshot_entries = 0;
        o.snapshot_growth = 1;
    });
    let mut rig = Rig::with(1, options);
    rig.elect(1);

    let payload: &'static str = "7".repeat(20_000).leak();
    for _ in 0..8 {
        rig.propose(1, payload);
        rig.run(10 * MS);
        let machine = rig.at(1).machine;
        rig.crash(1, 0);
        rig.restart_with(1, |boot| boot.applied = LogIndex(machine.applied)).unwrap();
        rig.at(1).machine = machine;
        rig.run(500 * MS);
    }

    assert!(rig.at(1).disk.snapshot.is_some(), "160 kB of log, and the limit is 64");
}

#[test]
fn zeros_after_the_last_entry_mark_the_end_of_the_log() {
    let mut file = Vec::new();
    for index in 1..=3 {
        let entry = Entry { payload: Bytes::from(vec![7; 100]), ..Entry::default() };
        wire::encode_entry(LogPosition::new(Term(1), LogIndex(index)), &entry, &mut file);
    }

    let written = file.len();
    file.resize(written + 4_096, 0);
    let mut log = Bytes::from(file.clone());
    let read = std::iter::from_fn(|| wire::decode_entry(&mut log).ok()).count();
    assert_eq!(read, 3);
    let end = wire::decode_entry(&mut log);
    assert!(matches!(end, Err(wire::RecordError::Short { .. })), "{end:?}");

    file[written + 2_000] = 1;
    let corrupt = wire::decode_entry(&mut Bytes::from(file.split_off(written)));
    assert_eq!(corrupt, Err(wire::RecordError::Tag { found: 0 }), "data follows the zeros");
}
