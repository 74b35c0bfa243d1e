//! Tests of converting a voter into a witness when a disk is lost before the change commits.

use raft_core::{
    ConfigAction, Incarnation, Input, Lifecycle, LogIndex, Membership, Message, NodeId,
    OperationFailure, Options, Role, SendFailure,
};

use crate::{membership::changes::*, rig::*};

fn to_witness(node: u64) -> ConfigAction {
    ConfigAction::ToWitness { node: NodeId(node) }
}

fn add_witness(node: u64) -> ConfigAction {
    ConfigAction::AddVoter { node: NodeId(node), incarnation: Incarnation(0), witness: true }
}

/// Asserts that one of the nodes in `side` is leader and can commit a write, and returns that
/// leader.
fn assert_commits_among(rig: &mut Rig, side: &[u64]) -> u64 {
    let leader = side.iter().copied().find(|id| rig.node(*id).role() == Role::Leader);
    let leader = leader.expect("a leader is elected");

    rig.propose(leader, "after");
    rig.run(200 * MS);
    let node = rig.node(leader);
    assert_eq!(node.commit(), node.last().index, "{}", node.status());
    leader
}

/// Commits the pending change and lets only n2 learn of the commit, so that n2 drops its data. Then
/// stops n1.
fn announce_commit_only_to_n2(rig: &mut Rig) {
    rig.deliver(|e| e.to.0 != 1);
    rig.deliver(|e| e.to.0 == 1);
    rig.advance_clock(60 * MS);
    rig.tick(1);
    rig.deliver(|e| e.to.0 == 2);
    assert_eq!(rig.commit(2), rig.commit(1));
    assert_eq!(rig.commit(3), rig.commit(1) - 1);

    rig.lose_all();
    rig.at(1).up = false;
}

/// Returns options with which a lagging follower is sent one entry per message.
fn one_by_one() -> Options {
    let mut options = basic_options();
    options.append_bytes_max = 1;
    options
}

#[test]
fn a_conversion_is_reverted_if_another_data_voter_is_lost() {
    let mut rig = led();
    let ticket = rig.begin_change(1, to_witness(2));
    rig.deliver(|e| e.to.0 == 2);
    rig.at(3).up = false;
    rig.run(3_000 * MS);

    assert_eq!(rig.operation_result(1, ticket), Some(Err(OperationFailure::Overruled)));
    assert_eq!(assert_commits_among(&mut rig, &[1, 2]), 1);
    assert_eq!(rig.node(2).membership(), Membership::Voter);
    assert_eq!(rig.servers[1].machine, rig.servers[0].machine, "two copies as before");

    // After the lost node has been removed, the conversion succeeds.
    rig.complete_change(1, remove(3));
    let ticket = rig.begin_change(1, to_witness(2));
    rig.run(100 * MS);
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))));
}

#[test]
fn a_new_leader_reverts_an_uncommitted_conversion() {
    // The new leader reverts the change, whether the change would have made the leader itself or
    // another node a witness.
    for (witness, other) in [(2, 3), (3, 2)] {
        let mut rig = led();
        rig.begin_change(1, to_witness(witness));
        rig.deliver(|e| e.to.0 != 1);
        rig.lose_all();

        rig.at(1).up = false;
        rig.run(6_000 * MS);
        assert_commits_among(&mut rig, &[2, 3]);
        for id in [witness, other] {
            assert_eq!(rig.node(id).membership(), Membership::Voter);
        }
        assert_eq!(rig.servers[1].machine, rig.servers[2].machine);

        rig.at(1).up = true;
        rig.run(1_000 * MS);
        assert_eq!(rig.node(1).membership(), Membership::Voter);
        assert_eq!(rig.servers[0].machine, rig.servers[2].machine);
    }
}

#[test]
fn a_committed_conversion_is_not_reverted() {
    let mut rig = led();
    rig.begin_change(1, to_witness(2));
    announce_commit_only_to_n2(&mut rig);
    rig.run(3_000 * MS);
    assert_eq!(assert_commits_among(&mut rig, &[2, 3]), 3);
    assert_eq!(rig.node(2).membership(), Membership::Witness);
}

#[test]
fn a_committed_conversion_is_not_reverted_if_the_witness_reports_no_applied_index() {
    // n2 uses protocol level 0, whose replies do not report the applied index.
    let mut rig = led();
    rig.begin_change(1, to_witness(2));
    announce_commit_only_to_n2(&mut rig);

    let end = rig.now.plus(5_000 * MS);
    while rig.now < end {
        while !rig.net.is_empty() {
            for envelope in rig.net.iter_mut().filter(|e| e.from.0 == 2) {
                if let Message::AppendReply(reply) = &mut envelope.message {
                    reply.applied = LogIndex(0);
                }
            }
            rig.deliver(|_| true);
        }
        rig.advance_clock(10 * MS);
        for id in [2, 3] {
            rig.step(id, Input::Tick).unwrap();
        }
    }

    assert_eq!(assert_commits_among(&mut rig, &[2, 3]), 3);
    assert_eq!(rig.node(2).membership(), Membership::Witness);
}

#[test]
fn a_committed_conversion_is_not_reverted_if_the_witness_is_down() {
    // The other three of the five voters form a majority without n1, which committed the change,
    // and without n2.
    let mut rig = Rig::with_spares(4, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3, 4]);
    rig.complete_change(1, add_witness(5));
    rig.run(100 * MS);

    rig.begin_change(1, to_witness(2));
    announce_commit_only_to_n2(&mut rig);
    rig.at(2).up = false;
    rig.run(5_000 * MS);
    let leader = assert_commits_among(&mut rig, &[3, 4]);

    // If the change had been reverted, n2 could not vote now until it had received data again.
    rig.at(leader).up = false;
    rig.at(2).up = true;
    rig.run(5_000 * MS);
    let other = if leader == 3 { 4 } else { 3 };
    assert_commits_among(&mut rig, &[other]);
}

#[test]
fn a_lagging_voter_keeps_its_data_if_its_conversion_is_reverted() {
    let mut rig = Rig::with(3, one_by_one());
    rig.elect(1);
    rig.at(3).up = false;
    let ticket = rig.begin_change(1, to_witness(2));
    rig.run(100 * MS);

    rig.at(2).slow_disk = true;
    for _ in 0..5 {
        rig.propose(1, "x");
    }
    rig.run(3_000 * MS);

    // The change is reverted and the revert commits without n2, whose log contains the change but
    // not the revert.
    rig.crash(2, 0);
    rig.at(2).slow_disk = false;
    rig.lose_all();
    rig.at(3).up = true;
    rig.run(1_000 * MS);
    assert_eq!(rig.operation_result(1, ticket), Some(Err(OperationFailure::Overruled)));

    rig.restart(2);
    rig.run(100 * MS);
    assert_eq!(rig.node(2).lifecycle(), Lifecycle::Running, "it needs no snapshot");
    assert_eq!(rig.servers[1].machine, rig.servers[0].machine);
}

#[test]
fn the_former_leader_reports_that_its_conversion_was_overruled() {
    let mut rig = Rig::with(3, one_by_one());
    rig.elect(1);
    let ticket = rig.begin_change(1, to_witness(2));
    rig.deliver(|e| e.to.0 != 1);
    rig.lose_all();

    rig.at(1).up = false;
    rig.run(1_000 * MS);
    let leader = if rig.node(2).role() == Role::Leader { 2 } else { 3 };
    rig.propose(leader, "between");
    rig.run(3_000 * MS);

    rig.at(1).up = true;
    rig.run(1_000 * MS);
    assert_eq!(rig.operation_result(1, ticket), Some(Err(OperationFailure::Overruled)));
}

#[test]
fn a_voter_leaves_although_the_disk_that_was_to_hold_its_data_is_lost() {
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    rig.complete_change(1, add_witness(4));
    rig.run(100 * MS);

    let ticket = rig.begin_change(1, remove(2));
    rig.at(3).up = false;
    rig.run(500 * MS);
    assert_eq!(rig.operation_result(1, ticket), None, "it may still come back");

    rig.run(3_000 * MS);
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))), "{}", rig.node(1).status());
    assert_eq!(assert_commits_among(&mut rig, &[1, 4]), 1);
}

#[test]
fn a_later_request_overrules_the_pending_addition_of_a_witness() {
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    rig.propose(1, "before");
    rig.at(4).up = false;

    let as_witness = rig.begin_change(1, add_witness(4));
    rig.deliver_among(&[1, 2, 3]);
    let as_voter = rig.begin_change(1, add_voter(4));
    assert_eq!(rig.operation_result(1, as_witness), Some(Err(OperationFailure::Overruled)));

    rig.at(4).up = true;
    rig.run(1_000 * MS);
    assert!(matches!(rig.operation_result(1, as_voter), Some(Ok(_))), "{}", rig.node(1).status());
    assert_eq!(rig.node(4).membership(), Membership::Voter);
    assert_eq!(rig.servers[3].machine, rig.servers[0].machine);
}

#[test]
fn a_learner_that_holds_stubs_gets_data_before_it_votes() {
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    rig.propose(1, "before");
    let action =
        ConfigAction::AddLearner { node: NodeId(4), incarnation: Incarnation(0), witness: true };
    rig.complete_change(1, action);
    rig.propose(1, "as a stub");
    rig.run(100 * MS);
    assert_eq!(rig.node(4).membership(), Membership::Witness);

    let ticket = rig.begin_change(1, add_voter(4));
    rig.deliver(|_| true);
    assert_eq!(rig.node(4).lifecycle(), Lifecycle::Quarantined, "it waits for a snapshot");
    assert_eq!(rig.operation_result(1, ticket), None);

    rig.run(10_000 * MS);
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))), "{}", rig.node(1).status());
    assert_eq!(rig.node(4).membership(), Membership::Voter);
    assert_eq!(rig.servers[3].machine, rig.servers[0].machine);

    // Convert n4 to a witness and back to a data voter, without removing it from the group.
    for (action, membership) in
        [(add_witness(4), Membership::Witness), (add_voter(4), Membership::Voter)]
    {
        rig.complete_change(1, ConfigAction::Demote { node: NodeId(4) });
        rig.begin_change(1, action);
        rig.run(10_000 * MS);
        assert_eq!(rig.node(4).membership(), membership, "{}", rig.node(1).status());
        assert_eq!(rig.voters_at(1).current, [1, 2, 3, 4]);
    }
}

#[test]
fn a_voter_that_fails_to_store_its_snapshots_does_not_block_a_removal() {
    let mut options = Options::default();
    options.snapshot_entries = 2;
    options.snapshot_keep_entries = 0;
    options.retained_entries_max = 1;
    let mut rig = Rig::with(4, options);
    rig.elect(1);
    rig.complete_change(1, to_witness(4));

    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 3, 4]);
    }
    rig.change_with(1, forced(remove(3))).unwrap();
    rig.run(500 * MS);
    assert!(rig.node(1).commit() < rig.node(1).configuration_index(), "the removal waits for n2");

    for _ in 0..20 {
        while let Some(parcel) = rig.parcels.pop() {
            let failure = SendFailure::Failed;
            let _repeated_request =
                rig.step(1, Input::SnapshotSendFailed { id: parcel.send.id, failure });
        }
        rig.run(500 * MS);
    }
    assert_eq!(assert_commits_among(&mut rig, &[1]), 1);
}
