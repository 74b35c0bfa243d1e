//! Tests that a restarted node recovers everything that it knew and had agreed to from its own
//! disk.
//!
//! No leader is running after the restarts, so a node cannot relearn anything from a peer.

use bytes::Bytes;
use raft_core::{
    Boot, BootId, ConfigAction, Configuration, Entry, Incarnation, Input, Instant, LogIndex,
    LogPosition, Membership, Node, NodeId, Options, Role, SnapshotMeta, Term, TermRun, wire,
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
fn settings_are_the_groups_before_anybody_leads() {
    let mut rig = led();
    let slow = with(|o| {
        (o.election_min_ns, o.election_max_ns) = (3_000 * MS, 6_000 * MS);
        (o.heartbeat_ns, o.check_quorum_ns) = (1_000 * MS, 6_000 * MS);
    });
    rig.carry(1, ConfigAction::SetSettings(slow.settings()));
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
fn a_decided_witness_holds_nobody_up() {
    // An uncommitted conversion to witness waits for every data node, so the restarted node must
    // remember that the change was committed.
    let mut rig = led();
    rig.carry(1, ConfigAction::ToWitness { node: NodeId(3) });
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
        rig.carry(1, remove(3));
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
fn a_learner_that_was_away_asks_and_is_told_that_it_is_removed() {
    for witness in [false, true] {
        let mut rig = Rig::joined_by(2, 1, plain());
        rig.elect_among(1, &[1, 2]);
        let (node, incarnation) = (NodeId(3), Incarnation(0));
        rig.carry(1, ConfigAction::AddLearner { node, incarnation, witness });
        rig.run(500 * MS);
        rig.crash(3, 0);
        rig.carry(1, remove(3));
        rig.run(10_000 * MS);
        rig.restart(3);
        rig.run(5_000 * MS);
        assert_eq!(rig.node(3).membership(), Membership::Removed, "witness: {witness}");
    }
}

#[test]
fn a_long_promise_leaves_the_disk_when_it_is_over() {
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);
    let good = *rig.node(1).settings();
    let mut slip = good;
    let hour = 3_600_000 * MS;
    (slip.election_min_ns, slip.election_max_ns, slip.check_quorum_ns) = (hour, hour, hour);
    rig.carry(1, ConfigAction::SetSettings(slip));
    rig.run(100 * MS);
    rig.carry(1, ConfigAction::SetSettings(good));
    rig.run(100 * MS);
    assert_eq!(rig.at(2).disk.hard.promise_ns, hour, "it binds for an hour");
    rig.pass(hour);
    rig.elect(1);
    rig.run(1_000 * MS);
    assert_eq!(rig.at(2).disk.hard.promise_ns, good.election_min_ns);
}

#[test]
fn a_label_that_nobody_told_is_looked_up_before_a_campaign() {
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

/// Returns a group with a node that becomes leader on request, and whose driver did not supply the
/// label (41) of the last entry at boot.
fn leads_by_request(snapshot: bool) -> Rig {
    let mut options = plain();
    options.snapshot_keep_entries = 0;
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    let now = rig.now;
    let labelled = raft_core::Proposal { label: 41, payload: "x".into(), ..Default::default() };
    rig.at(1).node.propose_with(now, labelled).unwrap();
    rig.drain(1);
    rig.run(200 * MS);
    if snapshot {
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
fn a_label_that_nobody_told_is_looked_up_by_who_is_asked_to_campaign() {
    assert_eq!(leads_by_request(false).node(2).last_label(), Some(41));
}

#[test]
fn a_label_that_nobody_told_is_that_of_a_snapshot_that_covers_the_log() {
    let rig = leads_by_request(true);
    assert_eq!(rig.node(2).log_base().index, LogIndex(2), "nothing of the log is left to look at");
    assert_eq!(rig.node(2).last_label(), Some(41));
}

#[test]
fn what_was_read_for_its_label_is_not_applied_once_another_entry_stands_there() {
    let mut rig = led();
    rig.propose(1, "lost");
    rig.lose_all();
    rig.crash(1, 0);
    rig.restart_with(1, |boot| boot.last_label = None).unwrap();
    while rig.node(1).applied() == LogIndex::ZERO {
        rig.pass(MS);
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
fn what_a_store_keeps_below_its_snapshot_takes_no_room() {
    let options = with(|o| o.term_runs_max = 4);
    let voters = Configuration::new([NodeId(1)]).unwrap();
    let mut hard = hard_state(1);
    hard.term = Term(9);
    let at = LogPosition::new(Term(8), LogIndex(8));
    let meta = SnapshotMeta::empty(at, voters.clone(), options.settings(), 0);
    let terms: Vec<_> = (1..=9).map(|n| TermRun { first: LogIndex(n), term: Term(n) }).collect();
    let boot = Boot::new(BootId(1), 1, hard, voters).with_snapshot(meta);
    let boot = boot.with_log(terms, LogIndex(9), 0).with_applied(LogIndex(8));
    let node = Node::boot(options, boot, Instant(0)).unwrap();
    assert_eq!((node.last(), node.log_base()), (LogPosition::new(Term(9), LogIndex(9)), at));
}

#[test]
fn a_log_counts_as_grown_over_restarts() {
    // A durable state machine does not replay the log after a restart, so the hard state records
    // how much the log has grown.
    let mut rig = Rig::with(1, with(|o| (o.snapshot_entries, o.snapshot_growth) = (0, 1)));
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
fn a_log_that_power_loss_left_longer_ends_where_its_entries_do() {
    let mut file = Vec::new();
    for index in 1..=3 {
        let entry = Entry { payload: Bytes::from(vec![7; 100]), ..Entry::default() };
        wire::encode_entry(LogPosition::new(Term(1), LogIndex(index)), &entry, &mut file);
    }
    let whole = file.len();
    file.resize(whole + 4_096, 0);
    let mut log = Bytes::from(file.clone());
    let read = std::iter::from_fn(|| wire::decode_entry(&mut log).ok()).count();
    let end = wire::decode_entry(&mut log);
    assert!(matches!((read, end), (3, Err(wire::RecordError::Short { .. }))));
    file[whole + 2_000] = 1;
    let damaged = wire::decode_entry(&mut Bytes::from(file.split_off(whole)));
    assert_eq!(damaged, Err(wire::RecordError::Tag { found: 0 }), "something was there once");
}
