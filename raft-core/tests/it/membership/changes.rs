//! Tests of single-server membership changes: adding, promoting and demoting members, preconditions
//! and rejections (thesis §4.1, §4.2.1).
//!
//! Servers other than the initial members know the group's identity but are not in its
//! configuration.

use raft_core::{
    Change, ChangeError, ConfigAction, ConfigChange, ConfigExpect, ConfigLevel, Incarnation, Input,
    LogIndex, Membership, Message, NodeId, OperationFailure, Readiness, Rejected, Role,
    UnknownReason,
};

use crate::rig::*;

pub(crate) fn add_learner(node: u64) -> ConfigAction {
    ConfigAction::AddLearner { node: NodeId(node), incarnation: Incarnation(0), witness: false }
}

pub(crate) fn add_voter(node: u64) -> ConfigAction {
    ConfigAction::AddVoter { node: NodeId(node), incarnation: Incarnation(0), witness: false }
}

pub(crate) fn promote(node: u64) -> ConfigAction {
    ConfigAction::Promote { node: NodeId(node), if_ready: false }
}

pub(crate) fn remove(node: u64) -> ConfigAction {
    ConfigAction::Remove { node: NodeId(node) }
}

pub(crate) fn forced(action: ConfigAction) -> ConfigChange {
    ConfigChange { expect: None, action, force: true }
}

/// Returns a group of three voters led by n1, plus the non-members n4 and n5.
pub(crate) fn with_two_outside() -> Rig {
    let mut rig = Rig::with_spares(3, 2, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    rig
}

/// Returns a group in which n1 has added incarnation 999 of n4 as a learner, and n4, whose disk has
/// incarnation 104, has received that entry in an append addressed to `to_incarnation`.
fn with_another_incarnation_added(to_incarnation: Incarnation) -> Rig {
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    let other =
        ConfigAction::AddLearner { node: NodeId(4), incarnation: Incarnation(999), witness: false };
    rig.begin_change(1, other);
    let mut envelope = rig.take(|e| e.to.0 == 2).remove(0);
    rig.deliver_all();

    // The leader addresses incarnation 999, so rewrite its append to n2 into one that n4 accepts.
    envelope.to = NodeId(4);
    envelope.to_incarnation = to_incarnation;
    if let Message::AppendEntries(append) = &mut envelope.message {
        append.previous = at(0, 0);
        append.entries = rig.entries_of(1, 1, 2);
    }
    rig.receive(envelope).unwrap();
    rig
}

/// Tests a rule from §4.1 of the Raft thesis. The scenario comes from another Raft implementation:
/// raft-rs #221.
#[test]
fn a_configuration_takes_effect_when_appended_and_is_undone_by_truncation() {
    // A configuration takes effect when it is appended, not when it is committed or applied.
    let mut rig = with_two_outside();
    rig.at(2).slow_apply = true;
    rig.complete_change(1, add_learner(4));

    let change = forced(promote(4));
    let Ok(Change::Begun(ticket)) = rig.change_with(1, change) else { panic!() };
    assert_eq!(rig.voters_at(1).current, [1, 2, 3, 4]);

    rig.deliver(|e| e.to.0 == 2);
    assert_eq!(rig.voters_at(2).current, [1, 2, 3, 4], "effective at a follower before commit");
    let (committed, index, _) = rig.node(2).configuration(ConfigLevel::Committed);
    assert_eq!(committed.voters().len(), 3);
    assert_eq!(index, LogIndex(2));
    assert_eq!(rig.voters_at(3).current, [1, 2, 3]);
    rig.lose_all();

    // Remove the configuration entry from the disk of n2, so that n2 votes for n3, which lacks the
    // entry. As leader, n3 then truncates the entry from the log of n1.
    rig.at(2).disk.log.pop();
    rig.crash(2, 0);
    rig.restart(2);
    rig.elect_among(3, &[2, 3]);
    rig.run(300 * MS);

    assert_eq!(rig.node(3).role(), Role::Leader);
    for id in [1, 2, 3] {
        assert_eq!(rig.voters_at(id).current, [1, 2, 3], "n{id}");
    }
    assert_eq!(rig.operation_result(1, ticket), Some(Err(OperationFailure::Superseded)));
    let reported = &rig.reported_configs(1);
    assert_eq!(reported[reported.len() - 2..], [(3, false), (2, true)], "n1 reports the rollback");
}

/// Tests a rule from §4.1 of the Raft thesis.
#[test]
fn a_change_ends_when_a_majority_of_the_new_configuration_holds_it() {
    // The operation does not complete before a majority of the new configuration has the entry.
    let mut rig = with_two_outside();
    rig.complete_change(1, add_learner(4));
    rig.run(100 * MS);

    let ticket = rig.begin_change(1, promote(4));
    let index = rig.node(1).last().index;
    rig.deliver(|e| e.to.0 == 4);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.operation_result(1, ticket), None, "two of four are not a majority");
    assert_eq!(rig.commit(1), index.0 - 1);

    rig.deliver(|e| e.to.0 == 2);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.operation_result(1, ticket), Some(Ok(index)), "three of four");

    // When the group shrinks from four voters to three, the removed voter's acknowledgement does
    // not count.
    let ticket = rig.begin_change(1, remove(4));
    rig.deliver(|e| e.to.0 == 4);
    rig.deliver(|e| e.from.0 == 4);
    assert_eq!(rig.operation_result(1, ticket), None);
    rig.run(100 * MS);
    assert_eq!(rig.operation_result(1, ticket), Some(Ok(index.next())));

    rig.crash(4, 0);
    let write = rig.propose(1, "x");
    rig.run(100 * MS);
    assert!(rig.applied(1).iter().any(|(_, ticket)| *ticket == Some(write.0)));
}

/// Tests a rule from §4.1 of the Raft thesis. See Redpanda #17675.
#[test]
fn a_change_is_rejected_while_another_is_in_progress() {
    let mut rig = with_two_outside();
    rig.begin_change(1, add_learner(4));
    let refused = rig.change(1, add_learner(5));
    assert_eq!(refused, Err(ChangeError::ChangeInProgress { index: LogIndex(2) }));
}

/// Tests a rule from §4.1 of the Raft thesis. See Redpanda #17675.
#[test]
fn two_voters_that_are_added_while_down_are_promoted_when_they_start() {
    let mut rig = with_two_outside();
    rig.begin_change(1, add_learner(4));
    rig.deliver_all();

    rig.at(4).up = false;
    rig.at(5).up = false;
    rig.run(1_000 * MS);
    for id in [4, 5] {
        rig.begin_change(1, add_voter(id));
        rig.deliver_among(&[1, 2, 3]);
    }
    assert_eq!(rig.voters_at(1).current, [1, 2, 3]);

    rig.at(4).up = true;
    rig.at(5).up = true;
    rig.run(300 * MS);
    assert_eq!(rig.voters_at(1).current, [1, 2, 3, 4, 5]);
}

/// The scenario comes from another Raft implementation: Redpanda #17675.
#[test]
fn a_second_promotion_waits_for_the_first_to_be_committed() {
    let mut rig = with_two_outside();
    rig.complete_change(1, add_learner(4));
    rig.complete_change(1, add_learner(5));
    rig.run(100 * MS);

    rig.begin_change(1, add_voter(4));
    assert_eq!(rig.voters_at(1).current, [1, 2, 3, 4], "a ready learner is promoted immediately");
    assert!(matches!(rig.change(1, add_voter(5)), Err(ChangeError::ChangeInProgress { .. })));
    rig.deliver_among(&[1, 4]);
    assert_eq!(rig.voters_at(1).current, [1, 2, 3, 4], "two of four are not a majority");
}

/// Tests a rule from §4.1 of the Raft thesis.
#[test]
fn a_change_is_rejected_until_an_entry_of_the_leaders_term_commits() {
    // This rule prevents the bug that Ongaro reported on raft-dev in 2015, in which two leaders of
    // a four-node group each change one server.
    let mut rig = Rig::with_spares(4, 1, basic_options());
    rig.expire(1);
    rig.deliver(is_request);
    rig.deliver(|e| matches!(e.message, Message::VoteReply(_)));
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.commit(1), 0);
    rig.lose_all();

    assert_eq!(rig.change(1, add_learner(5)), Err(ChangeError::NoQuorumInTerm));
    assert_eq!(rig.change_with(1, forced(remove(4))), Err(ChangeError::NoQuorumInTerm));

    rig.run(200 * MS);
    assert!(rig.change(1, add_learner(5)).is_ok());
}

/// Tests a rule from §4.1 of the Raft thesis.
#[test]
fn commands_commit_during_a_change() {
    let mut rig = with_two_outside();
    let first = rig.propose(1, "a");
    rig.begin_change(1, add_voter(4));
    let second = rig.propose(1, "b");
    rig.run(300 * MS);

    let ends: Vec<_> = rig.applied(1).into_iter().filter_map(|(i, t)| Some((i, t?))).collect();
    assert_eq!(ends[..2], [(2, first.0), (4, second.0)], "{ends:?}");
    assert_eq!(rig.voters_at(4).current, [1, 2, 3, 4]);
}

/// Tests a rule from §4.1 of the Raft thesis.
#[test]
fn a_node_votes_before_it_learns_of_its_promotion() {
    // The group has four voters, one of which is down. n4 must grant its vote although it does not
    // yet know that it is a voter.
    let mut rig = with_two_outside();
    rig.complete_change(1, add_learner(4));
    rig.run(100 * MS);

    rig.begin_change(1, promote(4));
    rig.deliver(|e| [2, 3].contains(&e.to.0));
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.commit(1), 3);
    assert_eq!(rig.node(4).membership(), Membership::Learner, "n4 lacks the promotion entry");

    rig.crash(1, 0);
    rig.lose_all();
    rig.elect_among(2, &[2, 3, 4]);
    assert_eq!(rig.node(2).role(), Role::Leader);
}

/// Tests a rule from §4.1 of the Raft thesis.
#[test]
fn a_voter_votes_for_a_candidate_outside_its_configuration() {
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.forge(4, 2, 1, request_vote(0, 0)).unwrap();
    let sent: Vec<_> = rig.sent_by(2).into_iter().map(|e| e.message).collect();
    assert!(sent.contains(&vote(true)), "{sent:?}");
}

/// Tests a rule from §4.1 of the Raft thesis.
#[test]
fn only_voters_count_towards_a_quorum() {
    // Acknowledgements and votes from learners and non-members count towards no quorum.
    let mut rig = with_two_outside();
    rig.complete_change(1, add_learner(4));
    rig.run(60 * MS);

    let before = rig.commit(1);
    rig.propose(1, "x");
    rig.deliver(|e| e.to.0 == 4);
    rig.deliver(|e| e.from.0 == 4);
    assert_eq!(rig.commit(1), before);
    assert_eq!(rig.progress(1, 4).matched, before + 1);

    let read = rig.read(1);
    rig.deliver(|e| e.to.0 == 4);
    rig.deliver(|e| e.from.0 == 4);
    assert!(rig.at(1).ready.iter().all(|(ticket, ..)| *ticket != read));

    rig.lose_all();
    rig.expire(2);
    rig.forge(4, 2, 2, vote(true)).unwrap();
    assert_eq!(rig.forge(5, 2, 2, vote(true)), Err(Rejected::UnknownSender));
    assert_eq!(rig.node(2).role(), Role::Candidate);

    rig.forge(3, 2, 2, vote(true)).unwrap();
    assert_eq!(rig.node(2).role(), Role::Leader);
}

/// Tests a rule from §4.1 of the Raft thesis.
#[test]
fn a_new_leader_commits_the_change_that_it_inherits() {
    let mut rig = with_two_outside();
    let ticket = rig.begin_change(1, add_learner(4));
    rig.deliver(|e| e.to.0 == 2);
    rig.lose_all();

    rig.crash(1, 0);
    rig.elect_among(2, &[2, 3]);
    let (_, index, _) = rig.node(2).configuration(ConfigLevel::Committed);
    assert_eq!(index, LogIndex(2));

    rig.restart(1);
    rig.complete_change(2, add_voter(5));
    assert_eq!(rig.voters_at(3).current, [1, 2, 3, 5]);
    assert_eq!(rig.operation_result(1, ticket), None, "a ticket does not survive a restart");
}

/// The scenario comes from another Raft implementation: RaftedValue.
#[test]
fn a_change_shares_the_outcome_of_its_entry_after_a_leader_change() {
    // After a leader change, the change is committed, superseded or of unknown outcome. A retry
    // reveals the current state.
    let mut rig = with_two_outside();
    let kept = rig.begin_change(1, add_learner(4));
    rig.deliver(|e| e.to.0 == 2);
    rig.lose_all();
    rig.elect_among(2, &[1, 2, 3]);
    assert_eq!(
        rig.operation_result(1, kept),
        Some(Ok(LogIndex(2))),
        "committed by the next leader"
    );

    let retry = rig.change(2, add_learner(4));
    assert_eq!(retry, Ok(Change::Unchanged(LogIndex(2))));

    let pending = rig.begin_change(2, remove(4));
    rig.lose_all();
    rig.step(2, Input::StepDown).unwrap();
    rig.advance_clock(rig.options.pending_after_loss_ns);
    rig.step(2, Input::Tick).unwrap();
    let lost = Err(OperationFailure::Unknown(UnknownReason::LeadershipLost));
    assert_eq!(rig.operation_result(2, pending), Some(lost));

    rig.run(3_000 * MS);
    assert_eq!(rig.operation_result(2, pending), Some(lost), "the outcome is final");
}

#[test]
fn a_change_is_rejected_if_its_precondition_fails() {
    // A precondition on the configuration index or the voters makes a change a compare-and-set. A
    // change that has already taken effect is not reported as a mismatch.
    let mut rig = with_two_outside();
    rig.complete_change(1, add_learner(4));
    let request = |expect, action| ConfigChange { expect: Some(expect), action, force: false };
    let voters = |ids: &[u64]| ConfigExpect::Voters(ids.iter().copied().map(NodeId).collect());

    let (effective, ..) = rig.node(1).configuration(ConfigLevel::InForce);
    let mismatch =
        ChangeError::ConfigMismatch { index: LogIndex(2), configuration: effective.clone() };
    for wrong in [ConfigExpect::Index(LogIndex(1)), voters(&[1, 2]), voters(&[1, 2, 3, 4])] {
        let refused = rig.change_with(1, request(wrong.clone(), add_learner(5)));
        assert_eq!(refused, Err(mismatch.clone()));
        let same = rig.change_with(1, request(wrong, add_learner(4)));
        assert_eq!(same, Ok(Change::Unchanged(LogIndex(2))));
    }

    assert!(rig.change_with(1, request(ConfigExpect::Index(LogIndex(2)), add_learner(5))).is_ok());
    rig.deliver_all();
    assert!(rig.change_with(1, request(voters(&[1, 2, 3]), remove(5))).is_ok());
}

#[test]
fn errors_are_reported_in_order_of_precedence() {
    let mut rig = with_two_outside();
    assert_eq!(
        rig.change(2, add_learner(4)),
        Err(ChangeError::NotLeader { hint: Some(NodeId(1)) })
    );
    assert_eq!(rig.change(4, add_learner(4)), Err(ChangeError::NotInGroup));

    rig.begin_change(1, add_learner(4));
    // `ChangeInProgress` takes precedence over a failed precondition and over an invalid action.
    let wrong = ConfigChange {
        expect: Some(ConfigExpect::Index(LogIndex(77))),
        action: remove(1),
        force: true,
    };
    let busy = Err(ChangeError::ChangeInProgress { index: LogIndex(2) });
    assert_eq!(rig.change_with(1, wrong.clone()), busy);

    rig.deliver_all();
    assert!(matches!(rig.change_with(1, wrong), Err(ChangeError::ConfigMismatch { .. })));
    for (action, error) in [
        (remove(1), ChangeError::CannotRemoveLeader),
        (add_learner(2), ChangeError::AlreadyVoter),
        (promote(5), ChangeError::NotMember),
    ] {
        assert_eq!(rig.change(1, action), Err(error));
    }

    rig.expire(3);
    assert_eq!(rig.node(3).role(), Role::Candidate);
    let refused = rig.change(3, add_learner(5));
    assert!(matches!(refused, Err(ChangeError::ElectionInProgress { .. })));

    rig.at(1).slow_disk = true;
    assert_eq!(rig.node(1).halted(), None);
    rig.step(1, Input::Shutdown).unwrap();
    assert_eq!(rig.change(1, add_learner(5)), Err(ChangeError::Halted));
}

#[test]
fn a_change_can_be_asked_for_as_a_plain_input() {
    let mut rig = with_two_outside();
    let request =
        |action| Input::ChangeConfig(Box::new(ConfigChange { expect: None, action, force: false }));
    assert_eq!(rig.step(2, request(remove(3))).unwrap_err(), Rejected::NotLeader);
    assert_eq!(rig.step(1, request(remove(1))).unwrap_err(), Rejected::ChangeRefused);
    let issued = rig.step(1, request(remove(9))).unwrap().issued;
    assert_eq!(issued, raft_core::Issued::Unchanged(LogIndex(0)));
    let issued = rig.step(1, request(add_learner(4))).unwrap().issued;
    assert!(matches!(issued, raft_core::Issued::Operation(_)));
}

/// The scenario comes from another Raft implementation: RaftedValue.
#[test]
fn a_joiner_votes_only_once_it_is_caught_up() {
    // In a single-node group, the joining node crashes at each step of the process in turn.
    for deliveries in 0..4 {
        let mut rig = Rig::with_spares(1, 2, with(|o| o.ready_lag_max = 2));
        rig.elect(1);
        for _ in 0..10 {
            rig.propose(1, "x");
        }

        let ticket = rig.begin_change(1, add_voter(2));
        for _ in 0..deliveries {
            rig.deliver(|_| true);
        }
        if rig.voters_at(1).current.len() == 1 {
            rig.at(2).up = false;
            rig.lose_all();
        }

        let write = rig.propose(1, "y");
        rig.run(2_000 * MS);
        assert!(rig.applied(1).iter().any(|(_, t)| *t == Some(write.0)), "writes never stop");

        rig.at(2).up = true;
        rig.complete_change(1, add_learner(3));
        rig.run(1_000 * MS);
        assert_eq!(rig.voters_at(1).current, [1, 2], "n2 is promoted once it is running again");
        assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))));
    }
}

#[test]
fn a_learner_is_promoted_on_condition_only_when_ready() {
    // The learner first has not replied, then lags in applying entries, and finally is ready.
    let mut rig = Rig::with_spares(3, 1, with(|o| o.ready_lag_max = 3));
    rig.elect_among(1, &[1, 2, 3]);
    rig.at(4).slow_apply = true;
    rig.begin_change(1, add_learner(4));
    rig.deliver_among(&[1, 2, 3]);

    let if_ready = ConfigAction::Promote { node: NodeId(4), if_ready: true };
    let refused = rig.change(1, if_ready.clone());
    assert_eq!(refused, Err(ChangeError::NotReady(Readiness::Unheard)));
    assert_eq!(rig.node(1).peer_readiness(NodeId(4)), Some(Readiness::Unheard));
    assert_eq!(rig.node(1).peer_readiness(NodeId(9)), None);
    assert_eq!(rig.node(2).peer_readiness(NodeId(4)), None, "only a leader tracks readiness");

    for _ in 0..6 {
        rig.propose(1, "x");
    }
    rig.run(200 * MS);
    let last = rig.node(1).last().index.0;
    let lagging = Readiness::Lagging {
        matched: LogIndex(last),
        applied: LogIndex(0),
        needed: LogIndex(last - 3),
    };
    assert_eq!(rig.change(1, if_ready.clone()), Err(ChangeError::NotReady(lagging)));

    let emitted = rig.at(4).applies.last().unwrap().entries.last().unwrap().index;
    rig.step(4, Input::Applied(emitted)).unwrap();
    rig.at(4).slow_apply = false;
    rig.run(200 * MS);
    assert_eq!(rig.node(1).peer_readiness(NodeId(4)), Some(Readiness::Ready));
    rig.complete_change(1, if_ready);
    assert_eq!(rig.voters_at(4).current, [1, 2, 3, 4]);

    // A member that stops replying is no longer ready.
    rig.at(4).up = false;
    rig.run(1_000 * MS);
    assert_eq!(rig.node(1).peer_readiness(NodeId(4)), Some(Readiness::Unheard));
}

/// The scenario comes from another Raft implementation: WARaft.
#[test]
fn a_change_that_would_cost_the_quorum_is_refused_unless_forced() {
    // Compare with a direct count of the quorum, for every set of responsive voters and every
    // change.
    let mut refusals = 0;
    for up in 0..8_u64 {
        // Bits 0 to 2 of `up` specify whether n2 to n4 are running.
        let is_up = |id: u64| ((up >> (id - 2)) & 1) == 1;
        let mut rig = Rig::with_spares(4, 1, basic_options());
        rig.elect_among(1, &[1, 2, 3, 4]);
        rig.complete_change(1, add_learner(5));
        for id in [2, 3, 4] {
            rig.at(id).up = is_up(id);
        }
        rig.run(400 * MS);

        let responds = |id: u64| id == 1 || id == 5 || is_up(id);
        for action in [remove(2), remove(3), remove(4), promote(5)] {
            let mut after: Vec<u64> = vec![1, 2, 3, 4];
            let is_exempt = match &action {
                ConfigAction::Remove { node } => {
                    after.retain(|id| *id != node.0);
                    !responds(node.0)
                }
                _ => {
                    after.push(5);
                    false
                }
            };
            let responsive = after.iter().filter(|id| responds(**id)).count();
            let needed = after.len() / 2 + 1;

            let mut copy = rig.node(1).clone();
            let got = copy.change(rig.now, forced(action.clone()));
            assert!(got.is_ok(), "`force` skips the quorum check: {got:?}");

            let mut copy = rig.node(1).clone();
            let change = ConfigChange { expect: None, action: action.clone(), force: false };
            let got = copy.change(rig.now, change).map(|_| ());
            let want = if is_exempt || responsive >= needed {
                Ok(())
            } else {
                refusals += 1;
                Err(ChangeError::WouldBreakQuorum { responsive, needed })
            };
            assert_eq!(got, want, "{up:03b} {action:?}");
        }
    }

    assert!(refusals > 3, "{refusals}");
}

/// The scenario comes from another Raft implementation: openraft #584.
#[test]
fn a_promotion_keeps_all_match_indexes() {
    // Match indexes must not decrease when a learner is promoted under load.
    let mut rig = with_two_outside();
    rig.complete_change(1, add_learner(4));
    for _ in 0..5 {
        rig.propose(1, "x");
        rig.deliver_all();
    }

    let before = rig.progress(1, 4).matched;
    rig.begin_change(1, promote(4));
    assert_eq!(rig.progress(1, 4).matched, before);
    assert_eq!(rig.progress(1, 2).matched, before);
}

/// The scenario comes from another Raft implementation: WARaft.
#[test]
fn a_new_incarnation_inherits_no_progress() {
    // A match index, vote promise or vote belongs only to the incarnation that sent it.
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    let pinned = |incarnation| ConfigAction::AddLearner {
        node: NodeId(4),
        incarnation: Incarnation(incarnation),
        witness: false,
    };

    rig.complete_change(1, pinned(104));
    assert!(rig.progress(1, 4).matched > 0);
    assert_eq!(rig.change(1, pinned(105)), Err(ChangeError::AlreadyLearner));

    rig.complete_change(1, remove(4));
    rig.begin_change(1, pinned(105));
    assert_eq!(rig.progress(1, 4).matched, 0, "the new incarnation has acknowledged nothing");

    let index = rig.node(1).last().index.0;
    rig.lose_all();
    let from_old_incarnation = rig.forge(4, 1, 1, matched(index, 1));
    assert_eq!(from_old_incarnation, Err(Rejected::WrongIncarnation));

    let mut envelope = envelope(4, 1, 1, matched(0, 1));
    envelope.from_incarnation = Incarnation(105);
    assert!(rig.receive(envelope).is_ok());
    assert_eq!(rig.progress(1, 4).matched, 0);
}

#[test]
fn a_node_that_replays_its_earlier_incarnation_acknowledges_but_does_not_vote() {
    // n4 catches up through a log entry that added an earlier incarnation of n4. The leader
    // addresses the current incarnation, so a later entry must add that incarnation too.
    let mut rig = with_another_incarnation_added(Incarnation(104));
    assert_eq!(rig.node(4).lifecycle(), raft_core::Lifecycle::Quarantined);
    let sent = rig.sent_by(4);
    let [raft_core::Envelope { message: Message::AppendReply(reply), .. }] = &sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!(reply.result, raft_core::AppendResult::Matched { matched: LogIndex(2) });

    // n4 acknowledges the entries that it has received, but does not vote until it has the entry
    // that adds its current incarnation.
    assert_eq!(rig.forge(2, 4, 9, request_vote(1, 9)), Err(Rejected::Quarantined));
}

/// The scenario comes from other Raft implementations: RethinkDB #5289, NATS #5939, #6503.
#[test]
fn a_disk_that_was_replaced_by_another_incarnation_is_quarantined() {
    // A quarantined node does not vote, acknowledge entries or campaign.
    let mut rig = with_another_incarnation_added(Incarnation(0));
    assert_eq!(rig.node(4).lifecycle(), raft_core::Lifecycle::Quarantined);
    assert!(rig.sent_by(4).is_empty(), "no acknowledgement");
    assert_eq!(rig.forge(2, 4, 9, request_vote(1, 9)), Err(Rejected::Quarantined));
    assert_eq!(rig.forge(2, 4, 0, pre_vote(9, 1, 0, (0, 0))), Err(Rejected::Quarantined));

    rig.advance_clock(2_000 * MS);
    rig.step(4, Input::Tick).unwrap();
    assert_eq!(rig.node(4).role(), Role::Follower);
    assert_eq!(rig.election_state(4).term, 1);

    rig.crash(4, 0);
    rig.restart(4);
    assert_eq!(rig.node(4).lifecycle(), raft_core::Lifecycle::Quarantined, "also after a restart");
}

/// The scenario comes from other Raft implementations: WARaft, and RaftedValue, which had a bug in
/// which a restart preferred an older configuration.
#[test]
fn a_restart_uses_the_newest_configuration_in_the_log() {
    let mut rig = with_two_outside();
    rig.complete_change(1, add_voter(4));
    rig.complete_change(1, add_learner(5));

    for id in [2, 4] {
        let reported = rig.reported_configs(id).len();
        rig.crash(id, 0);
        rig.restart(id);
        assert_eq!(rig.voters_at(id).current, [1, 2, 3, 4], "n{id}");
        assert_eq!(rig.reported_configs(id).len(), reported, "a boot reports no configuration");
    }
    assert_eq!(rig.node(4).membership(), Membership::Voter);
}

#[test]
fn configurations_are_reported_as_effective_before_committed() {
    // Entry 2 adds n4 as a learner, and entry 3 promotes it. A report is `(index, is_committed)`.
    let mut rig = with_two_outside();
    rig.complete_change(1, add_voter(4));
    for id in [1, 2, 3, 4] {
        let reported = rig.reported_configs(id);
        let uncommitted = reported.iter().filter(|(_, committed)| !committed).count();
        assert!(reported.ends_with(&[(3, false), (3, true)]), "n{id}: {reported:?}");
        assert!(reported.windows(2).all(|pair| pair[0] < pair[1]), "n{id}: {reported:?}");
        assert!(uncommitted <= 2);
    }
}

#[test]
fn a_refresh_appends_the_same_configuration_again() {
    let mut rig = with_two_outside();
    let index = rig.complete_change(1, ConfigAction::Refresh);
    assert_eq!(index, 2);
    assert_eq!(rig.voters_at(3).current, [1, 2, 3]);

    let expect = Some(ConfigExpect::Index(LogIndex(2)));
    let change = ConfigChange { expect, action: ConfigAction::Refresh, force: false };
    assert!(rig.change_with(1, change.clone()).is_ok());
    rig.deliver_all();
    assert!(matches!(rig.change_with(1, change), Err(ChangeError::ConfigMismatch { .. })));
}

#[test]
fn a_demoted_voter_has_no_vote() {
    let mut rig = with_two_outside();
    rig.complete_change(1, ConfigAction::Demote { node: NodeId(3) });
    assert_eq!(rig.node(3).membership(), Membership::Learner);

    rig.expire(2);
    rig.lose_all();
    rig.forge(3, 2, 2, vote(true)).unwrap();
    assert_eq!(rig.node(2).role(), Role::Candidate, "a learner's vote does not count");
}

#[test]
fn a_removal_overrules_a_pending_addition() {
    let mut rig = with_two_outside();
    rig.at(4).up = false;
    let ticket = rig.begin_change(1, add_voter(4));
    rig.deliver_among(&[1, 2, 3]);
    rig.complete_change(1, remove(4));
    assert_eq!(rig.operation_result(1, ticket), Some(Err(OperationFailure::Overruled)));
}
