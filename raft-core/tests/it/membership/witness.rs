//! Tests of witnesses, which are voters that store no application data.
//!
//! Unless a test states otherwise, n1 and n2 store data and n3 is a witness.

use raft_core::{
    Change, ChangeError, ConfigAction, EntryKind, Envelope, HaltReason, Incarnation, Input,
    Lifecycle, LogIndex, Membership, Message, NodeId, Options, Role, Term, Ticket,
};

use crate::{membership::changes::*, rig::*};

fn to_witness(node: u64) -> ConfigAction {
    ConfigAction::ToWitness { node: NodeId(node) }
}

pub(super) fn add_witness(node: u64) -> ConfigAction {
    ConfigAction::AddVoter { node: NodeId(node), incarnation: Incarnation(0), witness: true }
}

/// Returns a group that n1 and n2 bootstrapped and that n3 has joined as a voting witness.
pub(super) fn with_witness(options: Options) -> Rig {
    let mut rig = Rig::with_spares(2, 2, options);
    rig.elect_among(1, &[1, 2]);
    rig.propose(1, "before");
    rig.run(60 * MS);
    rig.complete_change(1, add_witness(3));
    assert_eq!(rig.voters_at(3).current, [1, 2, 3]);
    rig
}

/// Returns the kind of each entry in the durable log of node `id`.
pub(super) fn kinds(rig: &mut Rig, id: u64) -> Vec<EntryKind> {
    rig.at(id).disk.log.iter().map(|(_, entry)| entry.kind).collect()
}

/// Returns whether node `id` has emitted the proposal `ticket` for apply.
fn has_applied(rig: &mut Rig, id: u64, ticket: Ticket) -> bool {
    rig.applied(id).iter().any(|(_, applied)| *applied == Some(ticket.0))
}

fn take_snapshot(rig: &mut Rig, id: u64) {
    let now = rig.now;
    rig.at(id).node.take_snapshot(now).unwrap();
    rig.drain(id);
}

#[track_caller]
pub(super) fn assert_same_data(rig: &mut Rig, id: u64, other: u64) {
    let expected = rig.at(other).machine;
    assert_eq!(rig.at(id).machine, expected, "the state machines of n{id} and n{other} differ");
}

#[test]
fn a_witness_stores_stubs_of_commands_but_complete_control_entries() {
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);

    let stub = EntryKind(EntryKind::COMMAND.0 | EntryKind::STUB);
    let settings = EntryKind::SETTINGS;
    let configuration = EntryKind::CONFIGURATION;
    assert_eq!(kinds(&mut rig, 3), [settings, stub, configuration, configuration, stub]);
    assert_eq!(kinds(&mut rig, 2)[1], EntryKind::COMMAND, "a data voter stores the command");

    let stubs = rig.at(3).disk.log.iter().filter(|(_, entry)| entry.kind == stub);
    let stub_sizes: Vec<usize> = stubs.map(|(_, entry)| entry.payload.len()).collect();
    assert_eq!(stub_sizes, [8, 8]);

    assert_eq!(rig.log(3), rig.log(1));
    assert_eq!(rig.node(3).membership(), Membership::Witness);
    assert_eq!(rig.node(3).applied(), rig.node(3).commit(), "a witness has nothing to apply");
    assert!(rig.applied(3).iter().all(|(index, _)| *index == 1), "{:?}", rig.applied(3));
}

#[test]
fn a_witness_votes_and_acknowledges_and_never_leads() {
    let mut rig = with_witness(basic_options());
    rig.at(2).up = false;
    let write = rig.propose(1, "x");
    rig.run(100 * MS);
    assert!(has_applied(&mut rig, 1, write), "n1 and the witness are a quorum");

    rig.lose_all();
    rig.at(1).up = false;
    rig.advance_clock(5_000 * MS);
    rig.step(3, Input::Tick).unwrap();
    assert_eq!(rig.node(3).role(), Role::Follower);
    // The witness sends Pre-Vote requests only to find out whether it is still a member.
    let is_pre_vote = |e: &Envelope| matches!(e.message, Message::PreVote(_));
    assert!(rig.sent_by(3).iter().all(is_pre_vote));
    rig.lose_all();

    // The witness's log is longer than n2's, so without n1 no node can be elected and the write
    // cannot be lost (TiKV RFC #31, dragonboat #106).
    rig.at(2).up = true;
    rig.expire(2);
    rig.deliver_among(&[2, 3]);
    assert_eq!(rig.node(2).role(), Role::Candidate);

    rig.at(1).up = true;
    rig.run(3_000 * MS);
    assert_eq!(rig.commit(2), rig.commit(1));
    assert!(rig.node(1).role() == Role::Leader || rig.node(2).role() == Role::Leader);

    // The witness votes for a data node whose log is up to date.
    let leader = if rig.node(1).role() == Role::Leader { 1 } else { 2 };
    let other = if leader == 1 { 2 } else { 1 };
    rig.crash(leader, 0);
    rig.lose_all();
    rig.elect_among(other, &[other, 3]);
}

/// The scenario comes from other Raft implementations: WARaft, TiKV RFC #31, dragonboat #106.
#[test]
fn witness_after_data_copy_withholds_entries_until_two_data_disks_have_them() {
    let mut rig = with_witness(with(|o| {
        o.witness_after_data_copy = true;
        o.commit_notice_ns = 0;
    }));
    rig.at(2).up = false;
    let before = rig.node(3).last().index;
    rig.propose(1, "x");
    rig.run(300 * MS);
    assert_eq!(rig.node(3).last().index, before);
    assert_eq!(rig.commit(1), before.0);

    rig.at(2).up = true;
    rig.run(200 * MS);
    assert_eq!(rig.node(3).last().index, before.next());

    // The witness also does not get an entry that the leader has not persisted yet, because two
    // data nodes must have it first.
    rig.at(1).slow_disk = true;
    rig.propose(1, "x");
    rig.run(100 * MS);
    assert_eq!(rig.node(2).last().index, before.plus(2));
    assert_eq!(rig.node(3).last().index, before.next());

    rig.at(1).slow_disk = false;
    rig.ack(1);
    rig.run(100 * MS);
    assert_eq!(rig.node(3).last().index, before.plus(2));

    // Whenever the leader might crash, every acknowledged write is durable on the other data voter.
    for round in 0..5 {
        let write = rig.propose(1, "y");
        for _ in 0..round {
            rig.deliver(|_| true);
        }
        let committed = has_applied(&mut rig, 1, write);
        let index = rig.node(1).last().index;
        if committed {
            assert!(rig.node(2).durable() >= index, "round {round}");
        }
        rig.run(100 * MS);
    }
}

#[test]
fn witness_after_data_copy_does_not_block_a_sole_data_voter() {
    let mut rig = Rig::with_spares(1, 2, with(|o| o.witness_after_data_copy = true));
    rig.elect(1);
    rig.complete_change(1, add_witness(2));
    rig.complete_change(1, add_witness(3));
    rig.propose(1, "x");
    rig.run(100 * MS);
    assert_eq!(rig.commit(1), rig.node(1).last().index.0);
}

#[test]
fn a_conversion_commits_only_when_the_remaining_data_voters_have_it() {
    // Two data voters remain after the change, so both must have the entry.
    let mut rig = led();
    rig.propose(1, "x");
    rig.run(100 * MS);

    let ticket = rig.begin_change(1, to_witness(3));
    let index = rig.node(1).last().index;
    rig.deliver(|e| e.to.0 == 3);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.operation_result(1, ticket), None, "only n1 and n3 have the entry");
    assert_eq!(rig.commit(1), index.0 - 1);
    assert_eq!(rig.node(3).membership(), Membership::Witness, "effective before commit");

    rig.deliver(|e| e.to.0 == 2);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.operation_result(1, ticket), Some(Ok(index)));

    rig.propose(1, "y");
    rig.run(100 * MS);
    let stored = kinds(&mut rig, 3);
    assert!(!stored[1].is_stub(), "x precedes the conversion");
    assert!(stored[3].is_stub(), "y follows the conversion");
    assert!(rig.applied(3).iter().all(|(at, _)| *at <= index.0));
    assert_eq!(rig.node(3).applied().0, rig.commit(3));

    // The last data voter other than the leader can become a witness too. The change then needs no
    // second data copy to commit.
    let last = rig.complete_change(1, to_witness(2));
    assert_eq!(rig.commit(1), last);
}

#[test]
fn a_conversion_is_rejected_if_a_remaining_data_voter_is_unresponsive() {
    let mut rig = led();
    rig.at(2).up = false;
    rig.run(1_000 * MS);
    let no_quorum = ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 };
    assert_eq!(rig.change(1, to_witness(3)), Err(no_quorum));
    assert_eq!(rig.change(1, to_witness(1)), Err(ChangeError::CannotRemoveLeader));
}

#[test]
fn a_future_witness_keeps_its_data_until_the_conversion_commits() {
    // Only n3 receives the change. It is uncommitted, so n3 keeps its data and can still lead.
    let mut rig = led();
    rig.propose(1, "x");
    rig.run(100 * MS);

    rig.begin_change(1, to_witness(3));
    rig.deliver(|e| e.to.0 == 3);
    rig.lose_all();
    rig.at(1).up = false;
    assert_eq!(rig.node(3).membership(), Membership::Witness);
    assert_eq!(rig.applied(3).last(), Some(&(2, None)));

    // n3 has the longest log, so it becomes leader to finish the change. The change cannot commit
    // until both remaining data voters have it.
    rig.run(1_000 * MS);
    assert_eq!(rig.node(3).role(), Role::Leader);
    assert_eq!(rig.commit(3), 2);

    rig.at(1).up = true;
    rig.run(3_000 * MS);
    assert_eq!(rig.node(3).role(), Role::Follower, "n3 steps down once the change commits");
    assert_eq!(rig.node(3).membership(), Membership::Witness);
    let leader = [1, 2].into_iter().find(|id| rig.node(*id).role() == Role::Leader).unwrap();
    assert_eq!(rig.commit(3), rig.commit(leader));
}

#[test]
fn a_witness_is_still_a_witness_after_a_restart() {
    let mut rig = with_witness(basic_options());
    for _ in 0..3 {
        rig.propose(1, "x");
    }
    rig.run(100 * MS);

    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(rig.node(3).membership(), Membership::Witness);

    rig.at(2).up = false;
    let write = rig.propose(1, "y");
    rig.run(200 * MS);
    assert!(has_applied(&mut rig, 1, write));
    assert_eq!(rig.node(3).applied(), rig.node(3).commit());

    rig.advance_clock(5_000 * MS);
    rig.step(3, Input::Tick).unwrap();
    assert_eq!(rig.node(3).role(), Role::Follower);
}

#[test]
fn the_snapshot_of_a_restarted_witness_has_the_groups_settings() {
    let mut rig = with_witness(basic_options());
    let mut settings = rig.node(1).options().settings();
    settings.apply_queue_entries_max = 7_000;
    rig.complete_change(1, ConfigAction::SetSettings(settings));
    rig.run(100 * MS);

    rig.crash(3, 0);
    rig.restart(3);
    rig.run(100 * MS);

    take_snapshot(&mut rig, 3);
    rig.run(100 * MS);
    let stored = rig.node(3).snapshot().unwrap().settings;
    assert_eq!(stored.version, 1);
    assert_eq!(stored.apply_queue_entries_max, 7_000);
}

#[test]
fn a_witness_behind_the_leaders_log_gets_a_snapshot_without_data() {
    let options = with(|o| {
        o.snapshot_entries = 10;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 0;
        o.commit_notice_ns = 0;
    });
    let mut rig = Rig::with_spares(2, 1, options);
    rig.elect_among(1, &[1, 2]);
    for _ in 0..40 {
        rig.propose(1, "x");
        rig.deliver_all();
    }
    assert!(rig.node(1).log_base().index.0 > 0);

    let ticket = rig.begin_change(1, add_witness(3));
    rig.run(5_000 * MS);
    let result = rig.operation_result(1, ticket);
    assert!(matches!(result, Some(Ok(_))), "{result:?}");
    assert!(rig.at(3).sends.is_empty() && rig.at(1).sends.is_empty(), "no data was sent");
    let meta = rig.node(3).snapshot().unwrap().clone();
    assert!(meta.lacks_data());
    assert_eq!(meta.size_bytes, 0);
    assert_eq!(rig.node(3).membership(), Membership::Witness);

    // When the same disk is added as a data member, the node asks for data, even after a restart.
    rig.complete_change(1, remove(3));
    rig.crash(3, 0);
    rig.restart(3);
    rig.begin_change(1, add_learner(3));
    let mut was_quarantined = false;
    for _ in 0..100 {
        rig.deliver(|_| true);
        rig.advance_clock(10 * MS);
        was_quarantined |= rig.node(3).lifecycle() == Lifecycle::Quarantined;
    }
    assert!(was_quarantined, "n3 must be quarantined until it has data");

    rig.run(5_000 * MS);
    assert_same_data(&mut rig, 3, 1);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running);
}

#[test]
fn a_node_halts_instead_of_applying_stubs_that_its_driver_did_not_report() {
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);

    let log = rig.at(3).disk.log.clone();
    let disk = &mut rig.at(4).disk;
    disk.log = log.into_iter().take(2).collect();
    disk.hard.term = Term(1);
    // Simulate a driver that does not report the stubs in its log at boot.
    rig.restart_with(4, |boot| boot.stubs = LogIndex::ZERO).unwrap();
    rig.forge(1, 4, 1, append((1, 2), &[], 2, 1)).unwrap();

    let reason = HaltReason::StubWithoutData { index: LogIndex(2) };
    assert_eq!(rig.node(4).halted(), Some(reason));
}

#[test]
fn a_replaced_leader_stays_until_a_remaining_voter_has_the_data() {
    // The two witnesses alone could commit the leader's removal, after which no remaining node
    // would have the data to lead.
    let mut rig = Rig::with_spares(1, 3, with(|o| o.request_timeout_ns = 60 * MS));
    rig.elect_among(1, &[1]);
    rig.complete_change(1, add_learner(4));
    rig.complete_change(1, add_witness(2));
    rig.complete_change(1, add_witness(3));

    rig.at(4).up = false;
    for _ in 0..5 {
        rig.propose(1, "while it is away");
        rig.run(60 * MS);
    }
    assert_eq!(rig.commit(1), rig.node(1).last().index.0, "the witnesses are enough to write");

    let voters = [2, 3, 4].map(NodeId).to_vec();
    let action = ConfigAction::ReplaceVoters { voters, explicit_leave: false };
    let no_quorum = ChangeError::WouldBreakQuorum { responsive: 0, needed: 1 };
    assert_eq!(rig.change(1, action.clone()), Err(no_quorum), "n4 would be the only data voter");

    let begun = rig.change_with(1, forced(action));
    let Ok(Change::Begun(ticket)) = begun else { panic!("{begun:?}") };
    rig.run(2_000 * MS);
    assert_eq!(rig.voters_at(1).current, [2, 3, 4], "{}", rig.node(1).status());
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.operation_result(1, ticket), None);

    rig.at(4).up = true;
    rig.run(5_000 * MS);
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))), "{}", rig.node(1).status());
    assert_eq!(rig.node(1).membership(), Membership::Removed);
    assert_eq!(rig.node(4).role(), Role::Leader);

    rig.propose(4, "after");
    rig.run(100 * MS);
    assert_eq!(rig.commit(4), rig.node(4).last().index.0);
}

#[test]
fn a_departing_witness_is_never_ahead_of_every_data_disk() {
    // If the witness's removal were reverted, its vote would be needed, and with the longest log it
    // would reject every node that can lead.
    let mut rig = with_witness(basic_options());
    rig.at(2).up = false;
    rig.complete_change(1, remove(2));

    rig.at(1).slow_disk = true;
    let _ticket = rig.begin_change(1, remove(3));
    let durable = rig.node(1).durable().0;
    for _ in 0..5 {
        rig.propose(1, "not on the leader's disk");
        rig.deliver_among(&[1, 3]);
    }
    assert!(rig.node(1).last().index.0 > durable + 5);
    assert!(rig.node(3).last().index.0 <= durable, "n3 has {}", rig.node(3).last());

    rig.crash(1, 0);
    rig.restart(1);
    rig.at(1).slow_disk = false;
    rig.run(5_000 * MS);
    assert_eq!(rig.node(1).role(), Role::Leader, "{}", rig.node(1).status());
}

/// Returns a group in which n3, a witness that was offline, is being re-added as a data member. It
/// has received a full snapshot that predates that change, and its log ends just before the entry
/// that removed it.
fn witness_with_full_snapshot() -> Rig {
    let mut rig = with_witness(with(|o| {
        o.pre_vote = false;
        o.check_quorum = false;
        o.commit_notice_ns = 0;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 0;
        o.append_entries_max = 1;
        o.inflight_messages_max = 1;
    }));
    rig.at(3).up = false;
    for _ in 0..10 {
        rig.propose(1, "x");
        rig.run(50 * MS);
    }

    take_snapshot(&mut rig, 1);
    rig.run(100 * MS);
    for _ in 0..3 {
        rig.propose(1, "y");
        rig.run(50 * MS);
    }

    let before = rig.node(1).last().index.0;
    rig.complete_change(1, remove(3));
    rig.begin_change(1, add_learner(3));
    rig.run(100 * MS);

    rig.at(3).up = true;
    for _ in 0..5_000 {
        if rig.node(3).last().index.0 >= before {
            break;
        }
        rig.deliver(|_| true);
        rig.deliver_parcels();
        rig.advance_clock(MS);
        for id in 1..=3 {
            rig.step(id, Input::Tick).unwrap();
        }
    }

    assert_eq!(rig.node(3).last().index.0, before);
    assert_eq!(rig.node(3).applied().0, before);
    assert_eq!(rig.node(3).membership(), Membership::Witness);
    assert!(!rig.node(3).snapshot().unwrap().lacks_data(), "n3 has received a full snapshot");
    rig
}

#[test]
fn a_witness_that_has_received_data_keeps_it_when_it_takes_a_snapshot() {
    let mut rig = witness_with_full_snapshot();
    take_snapshot(&mut rig, 3);
    rig.run(5_000 * MS);
    assert_eq!(rig.node(3).membership(), Membership::Learner);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running);
    rig.complete_change(1, promote(3));

    // n3 counts as a data copy, so n1 and n3 can commit without n2.
    rig.at(2).up = false;
    rig.propose(1, "z");
    rig.run(100 * MS);
    assert_eq!(rig.commit(1), rig.node(1).last().index.0, "committed by n1 and n3");

    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(
        rig.node(3).lifecycle(),
        Lifecycle::Running,
        "n3 must keep the data it acknowledged"
    );
}

#[test]
fn an_older_snapshot_that_arrives_late_is_not_published_over_a_newer_one() {
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);
    rig.slow_parcels = true;
    let take = |rig: &mut Rig| {
        take_snapshot(rig, 1);
        rig.at(1).disk.snapshot.clone().unwrap()
    };

    rig.complete_change(1, remove(3));
    let older = take(&mut rig);
    rig.begin_change(1, add_learner(3));
    rig.run(200 * MS);
    let newer = match rig.at(1).disk.snapshot.clone().unwrap() {
        image if image.meta.index() > older.meta.index() => image,
        _ => take(&mut rig),
    };

    let above = rig.node(3).snapshot_above();
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);
    assert!(above < older.meta.index(), "n3 needs a snapshot above {above:?}");
    assert!(newer.meta.index().0 <= rig.commit(3));

    let term = rig.node(1).term().0;
    rig.at(3).slow_disk = true;
    rig.stage(3, newer.clone(), 1, term).unwrap();
    // This older snapshot was sent first by the same leader, but arrives later.
    rig.stage(3, older, 1, term).unwrap();
    rig.ack(3);
    assert_eq!(rig.node(3).snapshot().map(|meta| meta.index()), Some(newer.meta.index()));
}

#[test]
fn entries_read_from_disk_for_a_witness_end_at_the_second_data_copy() {
    let mut options = basic_options();
    options.witness_after_data_copy = true;
    let mut rig = with_witness(options);

    rig.propose(1, "on two disks");
    rig.deliver_among(&[1, 2]);
    let safe = rig.node(2).durable();
    rig.propose(1, "on one");
    rig.lose_all();

    // After a restart, n1 has both entries, but only on its own disk. n2 votes for n1 and then
    // completes no more writes.
    rig.crash(1, 0);
    rig.restart(1);
    rig.expire(1);
    rig.deliver(is_request);
    rig.at(2).slow_disk = true;
    rig.run(500 * MS);

    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.node(2).durable(), safe);
    assert_eq!(rig.node(3).last().index, safe);
}

#[test]
fn a_future_witness_receives_a_snapshot_with_data() {
    let mut rig = crate::snapshots::setup::one_behind();
    rig.slow_parcels = false;
    rig.at(2).up = false;
    let ticket = rig.begin_change(1, to_witness(3));
    rig.run(1_000 * MS);

    assert_eq!(rig.operation_result(1, ticket), None, "the change may still be reverted");
    assert!(!rig.node(3).snapshot().unwrap().lacks_data());
    assert_same_data(&mut rig, 3, 1);
}

#[test]
fn a_witness_writes_its_own_snapshot_without_a_further_step() {
    let mut rig = with_witness(basic_options());
    let commit = rig.node(3).commit();
    take_snapshot(&mut rig, 3);
    assert_eq!(rig.at(3).disk.snapshot.as_ref().map(|image| image.meta.index()), Some(commit));
}
