//! Tests of witnesses that return as data members, and need a snapshot to replace their stubs.

use raft_core::{
    AppendReply, AppendResult, ChangeError, ConfigAction, Lifecycle, LogIndex, Membership, Message,
    NodeId, ProgressState, ReadError, ReadLevel, ReadRequest, Rejected, Role,
};

use crate::{
    membership::{
        changes::*,
        joint::replace,
        witness::{add_witness, assert_same_data, kinds, with_witness},
    },
    rig::*,
};

/// Builds the reply with which a follower that has applied up to `applied` requests a snapshot.
fn need_snapshot(round: u64, applied: LogIndex) -> Message {
    let result = AppendResult::NeedSnapshot;
    Message::AppendReply(AppendReply { round, result, applied, ..AppendReply::default() })
}

#[test]
fn a_former_witness_is_quarantined_until_it_has_a_full_snapshot() {
    // A former witness does not acknowledge entries as a data member, and asks for a snapshot
    // instead.
    for reboots in [false, true] {
        let mut rig = with_witness(basic_options());
        rig.propose(1, "x");
        rig.run(100 * MS);
        rig.complete_change(1, remove(3));
        rig.run(300 * MS);

        rig.at(1).slow_takes = true;
        assert!(rig.change(1, add_learner(3)).is_ok());
        rig.run(200 * MS);
        assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);
        if reboots {
            rig.crash(3, 0);
            rig.restart(3);
            assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);
        }

        let at_leader = rig.node(1).peers().find(|p| p.peer.0 == 3).unwrap();
        assert_eq!(at_leader.state, ProgressState::Snapshot, "n3 has requested a snapshot");
        assert!(at_leader.matched < rig.node(1).last().index);

        rig.at(1).slow_takes = false;
        rig.finish_takes(1);
        rig.run(10_000 * MS);
        assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running, "reboots: {reboots}");
        assert_eq!(rig.node(3).applied(), rig.node(1).applied());
        assert_same_data(&mut rig, 3, 1);
        rig.complete_change(1, promote(3));
    }
}

#[test]
fn a_former_witness_votes_before_it_has_data() {
    // Regression test: a former witness was becoming a data voter when another required disk
    // failed. Without its vote no leader could be elected, and the entry for which it wanted a
    // snapshot could not be committed.
    let mut rig = with_removed_witness();
    rig.at(4).up = true;

    rig.at(1).slow_takes = true;
    rig.change_with(1, forced(replace(&[1, 2, 3, 4], false))).unwrap();
    rig.deliver_among(&[1, 2, 4]);
    assert_eq!(rig.node(4).lifecycle(), Lifecycle::Quarantined);

    rig.at(1).up = false;
    rig.run(30_000 * MS);
    let leader = (2..=3).find(|id| rig.node(*id).role() == Role::Leader);
    let leader = leader.expect("n2 or n3 is elected with the vote of n4");

    let before = rig.commit(leader);
    rig.propose(leader, "y");
    rig.run(10_000 * MS);
    assert!(rig.commit(leader) > before);
    assert_eq!(rig.node(4).lifecycle(), Lifecycle::Running);
    assert_same_data(&mut rig, 4, leader);
}

#[test]
fn a_former_witness_serves_no_read_before_its_state_machine_has_data() {
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);
    rig.complete_change(1, remove(3));

    rig.at(3).slow_apply = true;
    rig.begin_change(1, add_learner(3));
    rig.run(5_000 * MS);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running, "its disk has a full snapshot");

    let local = ReadRequest { level: ReadLevel::Local, ..ReadRequest::default() };
    let now = rig.now;
    assert_eq!(rig.at(3).node.read_with(now, local), Err(ReadError::NoData));

    while !rig.at(3).lane.is_empty() {
        if let Some(done) = rig.execute_next(3) {
            rig.step(3, done).unwrap();
        }
    }
    assert!(rig.at(3).node.read_with(now, local).is_ok());
    assert_same_data(&mut rig, 3, 1);
}

#[test]
fn an_idle_leader_appends_an_entry_to_take_a_newer_snapshot() {
    // A former witness whose stubs reach the commit index needs a newer snapshot. In an idle group
    // it would wait forever unless the leader appends an entry.
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);
    rig.complete_change(1, remove(3));

    rig.begin_change(1, add_learner(3));
    let round = rig.current_round(1);
    rig.deliver(|e| e.to.0 == 2);
    rig.deliver(|e| e.from.0 == 2);
    rig.lose_all();
    let last = rig.node(1).last().index;
    assert_eq!(rig.commit(1), last.0);

    let term = rig.node(1).term().0;
    let beyond_leaders_log = need_snapshot(round, last.next());
    assert_eq!(rig.forge(3, 1, term, beyond_leaders_log), Err(Rejected::Malformed));

    rig.advance_clock(10 * MS);
    for _ in 0..3 {
        rig.forge(3, 1, term, need_snapshot(round, last)).unwrap();
        assert_eq!(rig.node(1).last().index, last.next(), "repeated requests share one entry");
    }

    rig.run(5_000 * MS);
    assert!(rig.node(1).snapshot().is_some_and(|meta| meta.index() > last));
    assert_same_data(&mut rig, 3, 1);
}

#[test]
fn a_snapshot_request_overrides_earlier_acknowledgements() {
    // A later leader cannot know from which index on a former witness has real data, so a snapshot
    // request overrides earlier acknowledgements.
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);
    let last = rig.node(1).last().index;
    let term = rig.node(1).term().0;
    rig.lose_all();
    rig.forge(2, 1, term, matched(last.0, 1)).unwrap();

    let state =
        |rig: &Rig| rig.node(1).peers().find(|peer| peer.peer == NodeId(2)).map(|peer| peer.state);

    rig.forge(2, 1, term, need_snapshot(0, last.prev())).unwrap();
    assert_eq!(
        state(&rig),
        Some(ProgressState::Replicate),
        "the request predates the acknowledgement"
    );

    rig.forge(2, 1, term, need_snapshot(0, last)).unwrap();
    assert_eq!(state(&rig), Some(ProgressState::Snapshot));
}

#[test]
fn a_former_witness_is_not_counted_before_it_has_data() {
    // The node does not acknowledge entries until it has data, so a quorum that relies on it would
    // not work.
    let mut rig = with_witness(basic_options());
    rig.at(1).slow_takes = true;
    rig.at(2).up = false;
    rig.complete_change(1, remove(2));
    rig.complete_change(1, remove(3));

    // Add n3 again with its old disk, which contains stubs. After a promotion, n1 and n3 would be
    // the only voters.
    rig.complete_change(1, add_learner(3));
    rig.run(100 * MS);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined, "n3 waits for a snapshot");
    let no_quorum = ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 };
    assert_eq!(rig.change(1, promote(3)), Err(no_quorum));
}

#[test]
fn a_former_witness_that_leads_sends_a_snapshot_where_its_log_has_stubs() {
    let mut rig = with_witness(with(|o| {
        o.pre_vote = false;
        o.check_quorum = false;
    }));
    rig.complete_change(1, add_learner(4));
    rig.at(4).up = false;
    rig.propose(1, "x");
    rig.run(100 * MS);

    rig.complete_change(1, ConfigAction::Demote { node: NodeId(3) });
    rig.begin_change(1, add_voter(3));
    rig.run(5_000 * MS);
    assert_eq!(rig.node(3).membership(), Membership::Voter);
    assert!(kinds(&mut rig, 3).iter().any(|kind| kind.is_stub()), "the log of n3 still has stubs");

    // Restart n3, so that it has to read the entries that it sends from its disk.
    rig.crash(3, 0);
    rig.restart(3);
    rig.run(1_000 * MS);
    rig.elect_among(3, &[1, 2, 3]);

    rig.at(4).up = true;
    rig.run(5_000 * MS);
    assert_eq!(rig.node(3).halted(), None);
    assert_eq!(rig.node(3).role(), Role::Leader);
    assert_eq!(rig.node(4).applied(), rig.node(3).commit());
    assert!(!kinds(&mut rig, 4).iter().any(|kind| kind.is_stub()));
}

/// Returns a group with the voters n1 to n3 and the former witness n4, which is a learner and needs a
/// snapshot that covers the command "poison". `prepare` keeps the voters from applying that command.
fn with_unsupplied_learner(prepare: impl Fn(&mut Server)) -> Rig {
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    rig.complete_change(1, add_witness(4));
    for id in [1, 2, 3] {
        prepare(rig.at(id));
    }

    rig.propose(1, "poison");
    rig.run(100 * MS);
    rig.complete_change(1, remove(4));
    rig.complete_change(1, add_learner(4));
    rig.run(100 * MS);
    assert_eq!(rig.node(4).lifecycle(), Lifecycle::Quarantined);
    rig
}

fn assert_not_ready(rig: &mut Rig, leader: u64, action: ConfigAction) {
    let result = rig.change(leader, action);
    assert!(matches!(result, Err(ChangeError::NotReady(_))), "{result:?}");
}

#[test]
fn a_failed_leader_gives_no_vote_to_a_node_that_may_need_a_snapshot() {
    // After the loss of n2, the skip would wait for n4, and the snapshot for n4 would wait for the skip.
    let mut rig = with_unsupplied_learner(|server| server.poison = Some("poison"));
    assert_not_ready(&mut rig, 1, promote(4));
    assert_not_ready(&mut rig, 1, replace(&[1, 2, 4], false));

    rig.complete_change(1, remove(3));
    assert_eq!(rig.change(1, replace(&[1, 2, 3], false)), Err(ChangeError::NotMember));
}

#[test]
fn a_former_witness_gets_no_vote_before_the_leader_has_applied_its_stubs() {
    let mut rig = with_unsupplied_learner(|server| server.slow_apply = true);
    assert_not_ready(&mut rig, 1, promote(4));
}

/// Returns a group with the voters n1 to n3, which has removed its witness n4. That node is down.
fn with_removed_witness() -> Rig {
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    rig.complete_change(1, add_witness(4));
    rig.propose(1, "x");
    rig.run(100 * MS);

    rig.complete_change(1, remove(4));
    rig.at(4).up = false;
    rig
}

/// Has n1 add node `id` as a data learner, with the incarnation of its disk.
fn add_known_disk(rig: &mut Rig, id: u64) {
    let incarnation = rig.at(id).disk.hard.incarnation;
    let action = ConfigAction::AddLearner { node: NodeId(id), incarnation, witness: false };
    rig.complete_change(1, action);
}

#[test]
fn a_removed_witness_must_be_a_learner_first_if_its_vote_would_weaken_the_group() {
    let mut rig = with_removed_witness();
    assert_eq!(rig.change(1, replace(&[1, 2, 3, 4], false)), Err(ChangeError::NotMember));
}

#[test]
fn a_former_witness_that_has_not_replied_gets_no_vote_from_any_leader() {
    // If a command then failed on all state machines and one voter was lost, the skip would wait for
    // n4, and the snapshot for n4 would wait for the skip.
    for leader in [1, 2] {
        let mut rig = with_removed_witness();
        add_known_disk(&mut rig, 4);
        if leader == 2 {
            rig.crash(1, 0);
            rig.restart(1);
            rig.elect_among(2, &[1, 2, 3]);
        }

        assert_not_ready(&mut rig, leader, promote(4));
        assert_not_ready(&mut rig, leader, replace(&[1, 2, 3, 4], false));

        rig.at(4).up = true;
        rig.run(10_000 * MS);
        rig.complete_change(leader, promote(4));
        assert_same_data(&mut rig, 4, leader);
    }
}

#[test]
fn a_restarted_leader_finds_a_former_witness_in_its_log() {
    let mut rig = with_witness(basic_options());
    rig.complete_change(1, add_voter(4));
    rig.at(3).up = false;
    rig.complete_change(1, ConfigAction::Demote { node: NodeId(3) });
    add_known_disk(&mut rig, 3);

    rig.crash(1, 0);
    rig.restart(1);
    rig.elect_among(1, &[1, 2, 4]);
    assert_not_ready(&mut rig, 1, promote(3));
}

#[test]
fn a_former_witness_votes_at_once_where_the_group_had_no_voter_to_spare() {
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);
    rig.complete_change(1, remove(3));

    rig.complete_change(1, replace(&[1, 2, 3], false));
    rig.run(10_000 * MS);
    assert_same_data(&mut rig, 3, 1);
}

#[test]
fn a_former_witness_that_has_the_data_is_treated_like_any_other_node() {
    let mut rig = with_removed_witness();
    rig.at(4).up = true;
    rig.complete_change(1, add_learner(4));
    rig.run(10_000 * MS);
    rig.complete_change(1, remove(4));

    rig.complete_change(1, replace(&[1, 2, 3, 4], false));
    assert_same_data(&mut rig, 4, 1);
}
