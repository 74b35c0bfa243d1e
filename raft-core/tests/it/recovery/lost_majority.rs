//! Tests of unsafe recovery and forks, which continue with the surviving nodes after a majority is
//! lost.
//!
//! An operator's recovery starts a new epoch, and nodes reject all messages from the old epoch.

use raft_core::{
    Boot, BootId, ClusterId, ConfigAction, DisableReason, Fork, ForkError, GroupId, Incarnation,
    Input, Inspection, Lifecycle, LogIndex, LogPosition, Membership, Node, NodeId, OperationTicket,
    PlanError, RecoveryEpoch, RecoveryError, RecoveryPlan, Rejected, Role, SnapshotMeta, Term,
    fork,
};

use crate::{membership::changes::remove, recovery::lifecycle::disable, rig::*};

// Unsafe recovery.

/// Returns a five-node group that has lost its leader n1 as well as n2 and n5. Of the survivors, n3
/// has a longer log than n4.
fn with_lost_majority() -> Rig {
    let mut rig = Rig::new(5);
    rig.elect(1);
    rig.propose(1, "everywhere");
    rig.deliver_all();

    rig.propose(1, "at three");
    rig.deliver(|e| e.to.0 == 3);
    rig.lose_all();

    for id in [1, 2, 5] {
        rig.crash(id, 0);
    }
    assert_eq!(rig.log(3).len(), 3);
    assert_eq!(rig.log(4).len(), 2);
    rig
}

/// Inspects the disk of server `id`, as an operator does to plan a recovery.
fn inspect(rig: &mut Rig, id: u64) -> Inspection {
    let voters = rig.voters.clone();
    raft_core::inspect(&rig.at(id).disk.boot(9, &voters)).unwrap()
}

fn plan(rig: &mut Rig, survivors: &[u64], id: u64) -> RecoveryPlan {
    let inspections: Vec<_> = survivors.iter().map(|node| inspect(rig, *node)).collect();
    let mut plan = RecoveryPlan::choose(&inspections, id).unwrap();
    plan.data_may_be_lost = true;
    plan
}

fn recover(rig: &mut Rig, id: u64, plan: &RecoveryPlan) -> Result<OperationTicket, RecoveryError> {
    let now = rig.now;
    let result = rig.at(id).node.unsafe_recover(now, plan.clone());
    rig.drain(id);
    result
}

fn accept(rig: &mut Rig, id: u64, plan: &RecoveryPlan) -> Result<OperationTicket, RecoveryError> {
    let now = rig.now;
    let result = rig.at(id).node.accept_recovery(now, plan.clone());
    rig.drain(id);
    result
}

#[test]
fn two_of_five_nodes_recover_and_reject_the_lost_nodes() {
    let mut rig = with_lost_majority();
    rig.expire(3);
    rig.deliver_all();
    assert_ne!(rig.node(3).role(), Role::Leader, "no majority");
    rig.lose_all();

    let plan = plan(&mut rig, &[3, 4], 77);
    assert_eq!(plan.keep, NodeId(3));
    assert_eq!(plan.last, at(1, 3));
    assert_eq!(plan.epoch.number, 1);

    let accepted = accept(&mut rig, 4, &plan).unwrap();
    assert_eq!(rig.at(4).operations, [(accepted, Ok(LogIndex(0)))]);
    let ticket = recover(&mut rig, 3, &plan).unwrap();
    assert!(rig.at(3).operations.is_empty(), "pending until the recovery entry commits");

    rig.elect_among(3, &[3, 4]);
    assert_eq!(rig.at(3).operations, [(ticket, Ok(LogIndex(4)))]);
    let term = plan.term.0;
    assert_eq!(rig.log(3), [1, 1, 1, term + 1, term + 2]);
    assert_eq!(rig.log(4), rig.log(3), "the keeper's tail is replicated");

    rig.propose(3, "y");
    rig.deliver_all();
    assert_eq!(rig.commit(3), 6);
    assert_eq!(rig.commit(4), 6);
    let status = rig.node(4).status();
    assert_eq!(status.configuration.voters(), [NodeId(3), NodeId(4)]);
    assert_eq!(status.configuration.parts().recoveries, [(plan.epoch, LogIndex(4))]);

    // The lost nodes return with their old state.
    for id in [1, 2, 5] {
        rig.restart(id);
    }
    let before = (rig.election_state(3), rig.log(3), rig.log(4));
    for id in [1, 2] {
        rig.expire(id);
        rig.deliver_all();
    }
    assert_eq!((rig.election_state(3), rig.log(3), rig.log(4)), before);

    let saw_wrong_epoch = |id: u64, rig: &Rig| {
        rig.node(id).status().rejections.iter().any(|(why, _)| *why == Rejected::WrongEpoch)
    };
    assert!(saw_wrong_epoch(3, &rig) && saw_wrong_epoch(4, &rig));

    // The recovered group survives a restart.
    for id in [3, 4] {
        rig.crash(id, 0);
        rig.restart(id);
    }
    rig.lose_all();
    rig.elect_among(4, &[3, 4]);
    assert_eq!(rig.node(4).epoch(), plan.epoch);
    assert_eq!(rig.node(4).status().configuration.parts().recoveries.len(), 1);
}

#[test]
fn survivors_that_were_removed_can_recover() {
    // n3 and n4 are removed while they are down. They learn of their removal, and then all other
    // nodes fail.
    let mut rig = Rig::new(5);
    rig.elect(1);
    for id in [3, 4] {
        rig.crash(id, 0);
    }
    for id in [3, 4] {
        rig.complete_change(1, remove(id));
    }

    for _ in 0..5 {
        rig.propose(1, "without them");
        rig.deliver_all();
    }
    rig.run(5_000 * MS);
    for id in [3, 4] {
        rig.restart(id);
    }
    rig.run(2_000 * MS);

    for id in [1, 2, 5] {
        rig.crash(id, 0);
    }
    rig.lose_all();
    for id in [3, 4] {
        assert_eq!(rig.node(id).membership(), Membership::Removed);
    }

    let plan = plan(&mut rig, &[3, 4], 77);
    let accepted = accept(&mut rig, 4, &plan).unwrap();
    let ticket = recover(&mut rig, 3, &plan).unwrap();
    rig.run(2_000 * MS);
    assert!(matches!(rig.operation_result(4, accepted), Some(Ok(_))));
    assert!(matches!(rig.operation_result(3, ticket), Some(Ok(_))), "the recovery has stalled");

    for id in [3, 4] {
        assert_eq!(rig.node(id).membership(), Membership::Voter);
        rig.crash(id, 0);
        rig.restart(id);
        assert_eq!(rig.node(id).membership(), Membership::Voter);
    }
}

#[test]
fn a_survivor_that_was_catching_up_votes_for_the_keeper() {
    // n4 received a snapshot on a wiped disk, and the leader was lost before n4 had caught up.
    let mut rig = with_lost_majority();
    rig.crash(4, 0);
    rig.at(4).disk.hard.newcomer = true;
    rig.restart(4);

    let plan = plan(&mut rig, &[3, 4], 77);
    accept(&mut rig, 4, &plan).unwrap();
    let ticket = recover(&mut rig, 3, &plan).unwrap();
    rig.run(2_000 * MS);
    assert!(matches!(rig.operation_result(3, ticket), Some(Ok(_))), "the recovery has stalled");
}

#[test]
fn a_snapshot_of_the_old_epoch_is_refused_like_its_messages() {
    // The old majority is still alive, leads a higher term, and sends a snapshot over the separate
    // snapshot transport.
    let mut rig = with_lost_majority();
    let old = rig.node(4).origin();
    let plan = plan(&mut rig, &[3, 4], 77);
    accept(&mut rig, 4, &plan).unwrap();
    recover(&mut rig, 3, &plan).unwrap();
    rig.elect_among(3, &[3, 4]);

    let before = (rig.election_state(4), rig.log(4), rig.node(4).status().configuration);
    let position = LogPosition::new(Term(9), LogIndex(50));
    let settings = *rig.node(4).settings();
    let meta = SnapshotMeta::empty(position, rig.voters.clone(), settings, 0);
    let image = Image { meta, machine: Machine { applied: 50, hash: 1 } };

    let refused = rig.stage_of(4, image.clone(), (1, 9, old));
    assert_eq!(refused, Err(Rejected::WrongEpoch));
    assert_eq!((rig.election_state(4), rig.log(4), rig.node(4).status().configuration), before);

    // A blank node joins the epoch of the first leader that contacts it, and then rejects all other
    // epochs.
    let blank = rig.add_blank();
    let new = rig.node(4).origin();
    rig.stage_of(blank, image.clone(), (3, 9, new)).unwrap();
    assert_eq!(rig.node(blank).origin(), new);
    assert_eq!(rig.stage_of(blank, image, (1, 10, old)), Err(Rejected::WrongEpoch));
}

#[test]
fn a_plan_whose_keeper_died_before_it_began_is_replaced_by_another() {
    let mut rig = with_lost_majority();
    let first = plan(&mut rig, &[3, 4], 77);
    accept(&mut rig, 4, &first).unwrap();

    rig.crash(3, 0);
    rig.restart(5);
    let second = plan(&mut rig, &[4, 5], 78);
    assert_eq!(second.keep, NodeId(4));
    assert_eq!(second.epoch.number, 2, "higher than the epoch that n4 has accepted");
    accept(&mut rig, 5, &second).unwrap();
    recover(&mut rig, 4, &second).unwrap();
    rig.elect_among(4, &[4, 5]);

    // If the node that the first plan kept executes that plan now, it enters an epoch that no other
    // node is in.
    rig.restart(3);
    recover(&mut rig, 3, &first).unwrap();
    let inspections = [3, 4].map(|id| inspect(&mut rig, id));
    assert_eq!(RecoveryPlan::choose(&inspections, 79), Err(PlanError::MixedIdentity(NodeId(4))));
}

#[test]
fn a_survivor_does_not_campaign_without_the_recovery_entry() {
    // Survivors that have accepted the plan can form a majority of the old configuration. They must
    // not elect a leader in the term of the recovery entry.
    let mut rig = Rig::new(3);
    rig.elect(1);
    let plan = plan(&mut rig, &[1, 2, 3], 1);
    assert_eq!(plan.keep, NodeId(1), "the lowest id breaks a tie");
    for id in [2, 3] {
        accept(&mut rig, id, &plan).unwrap();
        assert_eq!(rig.election_state(id), follower_in_term(plan.term.0 + 1).voted_for(1));
    }

    for _ in 0..20 {
        rig.tick(2);
        rig.tick(3);
    }
    assert_eq!(rig.net.len(), 0);
    assert_eq!(rig.node(2).role(), Role::Follower);

    recover(&mut rig, 1, &plan).unwrap();
    rig.elect(1);
    rig.crash(1, 0);
    rig.elect_among(2, &[2, 3]);
}

#[test]
fn an_invalid_plan_is_rejected_and_changes_nothing() {
    let mut rig = with_lost_majority();
    let good = plan(&mut rig, &[3, 4], 7);
    let check = |rig: &mut Rig, id: u64, change: &dyn Fn(&mut RecoveryPlan), error| {
        let mut plan = good.clone();
        change(&mut plan);
        let before = rig.node(id).status();
        assert_eq!(recover(rig, id, &plan), Err(error), "{error}");
        let input = Input::UnsafeRecover(Box::new(plan));
        assert_eq!(rig.step(id, input), Err(Rejected::RecoveryRefused));
        let mut after = rig.node(id).status();
        after.rejections.clone_from(&before.rejections);
        assert_eq!(before, after);
    };

    check(&mut rig, 3, &|p| p.data_may_be_lost = false, RecoveryError::NotAcknowledged);
    check(&mut rig, 4, &|_| (), RecoveryError::NotKeeper { keep: NodeId(3) });
    check(&mut rig, 3, &|p| p.survivors = vec![NodeId(4)], RecoveryError::NotSurvivor(NodeId(3)));
    let non_member = |p: &mut RecoveryPlan| p.survivors = [3, 9].map(NodeId).to_vec();
    check(&mut rig, 3, &non_member, RecoveryError::NotMember(NodeId(9)));

    let moved = RecoveryError::LogMoved { last: at(1, 3) };
    check(&mut rig, 3, &|p| p.last = at(1, 2), moved);
    check(&mut rig, 3, &|p| p.last = at(1, 4), moved);
    let term = rig.node(3).term();
    check(&mut rig, 3, &|p| p.term = Term(0), RecoveryError::TermMoved { term });
    check(&mut rig, 3, &|p| p.term = Term(u64::MAX), RecoveryError::NumberRange);
    let have = RecoveryEpoch::default();
    check(&mut rig, 3, &|p| p.epoch.number = 0, RecoveryError::OldEpoch { have });

    let twice = |p: &mut RecoveryPlan| p.survivors = [3, 3].map(NodeId).to_vec();
    let error = raft_core::ConfigurationError::Duplicate(NodeId(3));
    check(&mut rig, 3, &twice, RecoveryError::Configuration(error));

    assert_eq!(accept(&mut rig, 3, &good), Err(RecoveryError::IsKeeper));
    let mut shorter = good.clone();
    shorter.keep = NodeId(4);
    shorter.last = at(1, 2);
    assert_eq!(accept(&mut rig, 3, &shorter), Err(moved), "the keeper must have the longest log");

    let blank = rig.add_blank();
    let mut all = good.clone();
    all.survivors = [3, 4, 6].map(NodeId).to_vec();
    assert_eq!(accept(&mut rig, blank, &all), Err(RecoveryError::NotInGroup));

    disable(&mut rig, 4, 1).unwrap();
    let error = RecoveryError::WrongLifecycle(Lifecycle::Disabled);
    assert_eq!(accept(&mut rig, 4, &good), Err(error));
}

#[test]
fn competing_plans_do_not_mix_and_a_higher_epoch_supersedes_both() {
    let mut rig = with_lost_majority();
    let mine = plan(&mut rig, &[3, 4], 1);
    let theirs = RecoveryPlan { keep: NodeId(4), last: at(1, 3), ..plan(&mut rig, &[3, 4], 2) };

    recover(&mut rig, 3, &mine).unwrap();
    accept(&mut rig, 3, &theirs).unwrap_err();
    accept(&mut rig, 4, &RecoveryPlan { keep: NodeId(3), ..theirs.clone() }).unwrap();
    let have = RecoveryEpoch { number: 1, plan_id: 2 };
    assert_eq!(accept(&mut rig, 4, &mine), Err(RecoveryError::OldEpoch { have }));

    rig.expire(3);
    rig.deliver_all();
    assert_ne!(rig.node(3).role(), Role::Leader, "n3 and n4 are in different epochs");
    let inspections = [inspect(&mut rig, 3), inspect(&mut rig, 4)];
    assert_eq!(RecoveryPlan::choose(&inspections, 3), Err(PlanError::MixedIdentity(NodeId(4))));

    // Build a third plan manually, with an epoch and term that supersede both earlier plans.
    let term = rig.node(3).term().max(rig.node(4).term());
    let epoch = RecoveryEpoch { number: 2, plan_id: 3 };
    let last = rig.node(3).last();
    let third = RecoveryPlan { term, epoch, last, ..mine };

    recover(&mut rig, 3, &third).unwrap();
    accept(&mut rig, 4, &third).unwrap();
    rig.elect_among(3, &[3, 4]);
    assert_eq!(rig.node(4).epoch(), epoch);
    let recoveries = rig.node(4).status().configuration.parts().recoveries.clone();
    assert_eq!(recoveries.len(), 2, "{recoveries:?}");
}

#[test]
fn a_crash_in_the_middle_of_a_recovery_leaves_all_of_it_or_nothing() {
    for written in [0, 1] {
        let mut rig = with_lost_majority();
        let plan = plan(&mut rig, &[3, 4], 1);
        rig.at(3).slow_disk = true;
        recover(&mut rig, 3, &plan).unwrap();
        assert!(rig.net.is_empty(), "no message is sent before the epoch is durable");
        for _ in 0..5 {
            rig.tick(3);
        }
        assert!(rig.net.is_empty());

        let after = if rig.at(3).disk.pending.is_empty() { 0 } else { written };
        rig.crash(3, after);
        rig.at(3).slow_disk = false;
        rig.restart(3);
        let recovered = rig.node(3).epoch() == plan.epoch;
        assert_eq!(recovered, written == 1);
        assert_eq!(rig.log(3).len(), if recovered { 4 } else { 3 }, "epoch and entry are atomic");

        if !recovered {
            recover(&mut rig, 3, &plan).unwrap();
        }
        accept(&mut rig, 4, &plan).unwrap();
        rig.elect_among(3, &[3, 4]);
    }
}

#[test]
fn a_learner_can_be_the_only_survivor() {
    // Regression test: recovery made a learner a voter without recording its incarnation. The node
    // then treated its disk as wiped, and the group could not commit anything in the new epoch.
    for survivors in [&[1, 4][..], &[4]] {
        let mut rig = Rig::new(3);
        rig.elect(1);
        let learner = rig.add_blank();
        let action = ConfigAction::AddLearner {
            node: NodeId(4),
            incarnation: Incarnation(0),
            witness: false,
        };
        rig.complete_change(1, action);

        for id in [1, 2, 3] {
            if !survivors.contains(&id) {
                rig.crash(id, 0);
            }
        }

        let plan = plan(&mut rig, survivors, 7);
        let keep = plan.keep.0;
        assert_eq!(keep, survivors[0], "the lowest id breaks a tie");
        if keep != learner {
            accept(&mut rig, learner, &plan).unwrap();
        }
        let ticket = recover(&mut rig, keep, &plan).unwrap();
        rig.run(1_000 * MS);
        assert!(matches!(rig.operation_result(keep, ticket), Some(Ok(_))), "{survivors:?}");

        assert_eq!(rig.voters_at(learner).current, [keep]);
        if keep != learner {
            rig.complete_change(
                keep,
                ConfigAction::Promote { node: NodeId(learner), if_ready: true },
            );
            assert_eq!(rig.node(learner).lifecycle(), Lifecycle::Running);
        }
    }
}

#[test]
fn a_disk_with_an_unknown_incarnation_can_recover_alone() {
    // The replacement disk of n1 has the group's data, but the other nodes never learned its new
    // incarnation.
    let mut rig = Rig::new(3);
    rig.elect(2);
    rig.propose(2, "x");
    rig.run(100 * MS);

    rig.crash(1, 0);
    rig.at(1).disk.hard.incarnation = Incarnation(999);
    rig.at(1).disk.hard.joined = true;
    for id in [2, 3] {
        rig.crash(id, 0);
    }

    let mut inspection = inspect(&mut rig, 1);
    assert!(inspection.lost_data, "an unknown incarnation counts as lost data");
    inspection.lost_data = false;
    let mut plan = RecoveryPlan::choose(&[inspection], 7).unwrap();
    plan.data_may_be_lost = true;

    rig.restart(1);
    let ticket = recover(&mut rig, 1, &plan).unwrap();
    rig.run(1_000 * MS);
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))));
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.node(1).lifecycle(), Lifecycle::Running);
    assert_eq!(rig.node(1).configuration_in_force_ref().incarnation(NodeId(1)), Incarnation(999));
}

/// The scenario comes from another Raft implementation: WARaft.
#[test]
fn a_sole_survivor_leads_at_once() {
    let mut rig = with_lost_majority();
    rig.crash(4, 0);
    let plan = plan(&mut rig, &[3], 1);
    let ticket = recover(&mut rig, 3, &plan).unwrap();
    rig.tick(3);

    assert_eq!(rig.election_state(3), leader_in_term(plan.term.0 + 2).voted_for(3));
    assert_eq!(rig.at(3).operations, [(ticket, Ok(LogIndex(4)))]);
    assert_eq!(rig.commit(3), 5);
}

#[test]
fn a_plan_keeps_the_longest_log_and_rejects_inconsistent_survivors() {
    let mut rig = with_lost_majority();
    let three = inspect(&mut rig, 3);
    let four = inspect(&mut rig, 4);
    assert_eq!(three.last, at(1, 3));
    assert_eq!(three.first, LogIndex(1));
    assert_eq!(three.snapshot, None);

    assert_eq!(RecoveryPlan::choose(&[], 1), Err(PlanError::NoSurvivors));
    let twice = [three.clone(), three.clone()];
    assert_eq!(RecoveryPlan::choose(&twice, 1), Err(PlanError::Twice(NodeId(3))));

    let chosen = RecoveryPlan::choose(&[four.clone(), three.clone()], 1).unwrap();
    assert_eq!(chosen.keep, NodeId(3));
    assert!(!chosen.data_may_be_lost);

    let mut foreign = four.clone();
    foreign.group = GroupId(9);
    let mixed = [three.clone(), foreign];
    assert_eq!(RecoveryPlan::choose(&mixed, 1), Err(PlanError::MixedIdentity(NodeId(4))));

    let mut disabled = four.clone();
    disabled.disabled = Some(DisableReason::MustRejoin);
    let lost = [three.clone(), disabled];
    assert_eq!(RecoveryPlan::choose(&lost, 1), Err(PlanError::NotInService(NodeId(4))));

    let mut newcomer = four;
    newcomer.node = NodeId(8);
    let with_non_member = [three, newcomer];
    assert_eq!(RecoveryPlan::choose(&with_non_member, 1), Err(PlanError::NotMember(NodeId(8))));
}

// Forks.

/// The scenario comes from another Raft implementation: RaftedValue.
#[test]
fn a_fork_forms_a_new_group_that_rejects_the_old_one() {
    let mut rig = with_lost_majority();
    let options = rig.options.clone();
    let voters = rig.voters.clone();
    let now = rig.now;
    let copy = rig.at(3).disk.boot(50, &voters);
    let to = Fork { group: GroupId(2), node: NodeId(3), incarnation: Incarnation(9), plan_id: 4 };

    let forked = fork(&options, copy.clone(), to).unwrap();
    assert_eq!(fork(&options, copy.clone(), to).unwrap(), forked, "`fork` is deterministic");
    let (position, entry) = &forked.entry;
    assert_eq!(position.index, LogIndex(4), "the entry follows the retained tail");
    assert_eq!(entry.kind, raft_core::EntryKind::CONFIGURATION);
    assert_eq!(forked.boot.hard_state.term, position.term);

    let mut node = Node::boot(options.clone(), forked.boot.clone(), now).unwrap();
    assert_eq!(node.commit(), LogIndex(0), "the tail is not committed by a restore");
    let mut old = envelope(1, 3, 9, append((1, 3), &[], 3, 1));
    old.to_incarnation = Incarnation(0);
    let refused = node.step(now, Input::Receive(Box::new(old)));
    assert_eq!(refused, Err(Rejected::WrongCluster));

    // Write the fork's configuration entry to the disk. The node then leads a single-node group.
    rig.at(3).disk.hard = forked.boot.hard_state.clone();
    rig.at(3).disk.log.push(forked.entry.clone());
    rig.restart(3);
    rig.expire(3);
    assert_eq!(rig.node(3).role(), Role::Leader);
    assert_eq!(rig.commit(3), 5);
    let status = rig.node(3).status();
    assert_eq!(status.group, GroupId(2));
    assert_eq!(status.configuration.voters(), [NodeId(3)]);
    assert_eq!(status.configuration.parts().recoveries, [(status.epoch, LogIndex(4))]);
    assert!(status.cluster != ClusterId(7) && status.cluster != ClusterId(0));

    // A different plan id yields a different cluster id.
    let other = fork(&options, copy.clone(), Fork { plan_id: 5, ..to }).unwrap();
    assert_ne!(other.boot.hard_state.cluster, forked.boot.hard_state.cluster);

    let same = Fork { incarnation: copy.hard_state.incarnation, ..to };
    assert_eq!(fork(&options, copy.clone(), same), Err(ForkError::Incarnation));
    let none = Fork { incarnation: Incarnation(0), ..to };
    assert_eq!(fork(&options, copy.clone(), none), Err(ForkError::Incarnation));
    let blank = Boot::blank(BootId(1), 1, hard_state(3));
    assert_eq!(fork(&options, blank, to), Err(ForkError::Blank));
    let mut broken = copy;
    broken.tamper().terms.clear();
    assert!(matches!(fork(&options, broken, to), Err(ForkError::Boot(_))));
}

#[test]
fn a_plan_that_only_its_keeper_carried_out_can_be_followed_by_another() {
    let mut rig = Rig::new(5);
    rig.elect(1);
    rig.propose(1, "late");
    for id in [1, 2, 5] {
        rig.crash(id, 0);
    }

    let first = plan(&mut rig, &[3, 4], 77);
    let other_survivor = |plan: &RecoveryPlan| if plan.keep == NodeId(3) { 4 } else { 3 };
    let keeper = first.keep.0;
    let other: u64 = other_survivor(&first);
    recover(&mut rig, keeper, &first).unwrap();
    rig.deliver(|e| (e.from.0, e.to.0) == (1, other));
    rig.lose_all();
    assert!(accept(&mut rig, other, &first).is_err(), "its log has grown since it was inspected");

    let second = plan(&mut rig, &[3, 4], 78);
    accept(&mut rig, other_survivor(&second), &second).unwrap();
    let ticket = recover(&mut rig, second.keep.0, &second).unwrap();
    rig.run(3_000 * MS);
    assert!(matches!(rig.operation_result(second.keep.0, ticket), Some(Ok(_))));
    assert_eq!(rig.log(3), rig.log(4));
}
