//! Tests of joint consensus (thesis §4.3), in which decisions need two majorities until the joint
//! configuration is committed and left.
//!
//! Unless a test states otherwise, the old voters are n1 to n3 and the new voters are n4 to n6.

use raft_core::{
    Change, ChangeError, ConfigAction, ConfigChange, ConfigLevel, Input, LogIndex, Membership,
    Message, NodeId, OperationFailure, Role,
};

use crate::{
    membership::changes::{add_learner, forced, promote},
    rig::*,
};

pub(crate) fn replace(voters: &[u64], explicit_leave: bool) -> ConfigAction {
    let voters = voters.iter().copied().map(NodeId).collect();
    ConfigAction::ReplaceVoters { voters, explicit_leave }
}

/// Returns a group in which n1 leads the voters n1 to n3, and n4 to n6 are caught-up learners.
fn with_three_learners() -> Rig {
    let mut rig = Rig::with_spares(3, 3, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    for id in [4, 5, 6] {
        rig.complete_change(1, add_learner(id));
    }
    rig.run(100 * MS);
    rig
}

/// Returns a group in which n1 has appended, but not replicated, a joint configuration that
/// replaces the voters n1 to n3 with n4 to n6.
fn joint(explicit: bool) -> Rig {
    let mut rig = with_three_learners();
    rig.begin_change(1, replace(&[4, 5, 6], explicit));
    assert_eq!(rig.voters_at(1), Voters { current: vec![4, 5, 6], outgoing: vec![1, 2, 3] });
    rig
}

/// Tests a rule from §4.3 of the Raft thesis.
#[test]
fn both_majorities_commit_the_joint_entry_then_the_new_one_alone() {
    // The leader appends the final configuration exactly when the joint configuration commits.
    let mut rig = joint(false);
    let index = rig.node(1).last().index;
    rig.deliver(|e| [2, 3].contains(&e.to.0));
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.commit(1), index.0 - 1, "only the old voters have the entry");
    assert_eq!(rig.node(1).last().index, index);

    rig.deliver(|e| e.to.0 == 4);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.commit(1), index.0 - 1, "one of three of the new half");

    rig.deliver(|e| e.to.0 == 5);
    rig.deliver(|e| e.from.0 == 5);
    assert_eq!(rig.commit(1), index.0);
    assert_eq!(rig.node(1).last().index, index.next());
    assert_eq!(rig.voters_at(1), Voters::simple(&[4, 5, 6]));

    // The final configuration commits with the acknowledgements of n4 to n6 alone.
    rig.lose_all();
    rig.at(2).up = false;
    rig.at(3).up = false;
    rig.run(400 * MS);
    let early_leader = [4, 5, 6].into_iter().find(|id| rig.node(*id).role() == Role::Leader);
    rig.run(2_000 * MS);

    let has_leader = [4, 5, 6].iter().any(|id| rig.node(*id).role() == Role::Leader);
    assert!(early_leader.is_some() || has_leader);
    for id in [4, 5, 6] {
        assert!(rig.commit(id) > index.0, "n{id}");
    }
    assert_eq!(rig.node(1).membership(), Membership::Removed);
}

/// Tests a rule from §4.2.2 of the Raft thesis.
#[test]
fn an_outgoing_leader_leads_until_its_removal_commits_but_is_not_counted() {
    // The outgoing leader keeps its term, and still reports the changes that it has committed.
    let mut rig = joint(false);
    let ticket = rig.at(1).operations.last().map(|(ticket, _)| *ticket);
    assert_eq!(ticket, Some(raft_core::OperationTicket(3)), "the joint change is the fourth");
    let ticket = raft_core::OperationTicket(4);

    rig.deliver(|e| e.to.0 != 1);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.voters_at(1), Voters::simple(&[4, 5, 6]));

    let index = rig.node(1).last().index;
    rig.deliver(|e| e.to.0 == 4);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.commit(1), index.0 - 1, "n1 and n4 are one of three");
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.operation_result(1, ticket), None);

    rig.deliver(|e| e.to.0 == 5);
    rig.lose_all();
    rig.forge(5, 1, 1, matched(index.0, 1)).unwrap();
    assert_eq!(rig.operation_result(1, ticket), Some(Ok(index)));
    assert_eq!(rig.election_state(1), follower_in_term(1).voted_for(1), "in the same term");
    assert_eq!(rig.node(1).membership(), Membership::Removed);

    let sent = rig.sent_by(1);
    let announcements =
        sent.iter().filter(|e| is_append(e) && as_append(&e.message).commit == index);
    assert!(announcements.count() >= 3, "{sent:?}");
    assert_eq!(rig.change(1, add_learner(2)), Err(ChangeError::NotInGroup));

    rig.advance_clock(5_000 * MS);
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(rig.election_state(1), follower_in_term(1).voted_for(1), "n1 never campaigns");
}

/// Tests a rule from §4.3 of the Raft thesis.
#[test]
fn a_joint_quorum_is_a_majority_of_each_voter_set() {
    // A majority of the union of both voter sets is not enough. There are three old voters and nine
    // new ones, which include the old three.
    let mut rig = Rig::with_spares(3, 6, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    for id in 4..=9 {
        rig.complete_change(1, add_learner(id));
    }

    let change = forced(replace(&[1, 2, 3, 4, 5, 6, 7, 8, 9], true));
    assert!(rig.change_with(1, change).is_ok());
    rig.lose_all();

    let index = rig.node(1).last().index.0;
    let node = rig.node(1).clone();
    let machine = rig.at(1).machine;
    for set in 0..256_u64 {
        // n1 has the entry itself. Bit `i` of `set` specifies whether node `i + 2` acknowledges it.
        rig.at(1).node = node.clone();
        rig.at(1).machine = machine;
        let acks: Vec<u64> = (2..=9).filter(|id| (set >> (id - 2)) & 1 == 1).collect();
        for id in &acks {
            rig.forge(*id, 1, 1, matched(index, 1)).unwrap();
        }
        rig.lose_all();

        let old = 1 + acks.iter().filter(|id| **id <= 3).count();
        let new = 1 + acks.len();
        let want = old >= 2 && new >= 5;
        assert_eq!(rig.commit(1) >= index, want, "{acks:?}");
    }
}

/// The scenario comes from another Raft implementation: CCF #3948, #4018.
#[test]
fn votes_in_a_joint_configuration_need_both_halves() {
    let mut rig = joint(true);
    rig.deliver_all();
    rig.crash(1, 0);

    rig.expire(2);
    rig.deliver_among(&[2, 3]);
    assert_eq!(rig.node(2).role(), Role::Candidate, "two of three of the old half only");

    rig.lose_all();
    rig.expire(4);
    rig.deliver_among(&[2, 4, 5]);
    assert_eq!(rig.node(4).role(), Role::Candidate, "one of three of the old half");

    rig.lose_all();
    rig.expire(4);
    rig.deliver_among(&[2, 3, 4, 5]);
    assert_eq!(rig.node(4).role(), Role::Leader, "a voter of the new half may lead");
    assert_eq!(rig.voters_at(4).outgoing, [1, 2, 3], "joint until a request to leave");

    rig.restart(1);
    rig.complete_change(4, ConfigAction::LeaveJoint);
    assert_eq!(rig.voters_at(4), Voters::simple(&[4, 5, 6]));
}

/// The scenario comes from other Raft implementations: etcd #12136, matrixcube #72.
#[test]
fn a_new_leader_leaves_the_joint_configuration_it_finds() {
    // The leader crashes before it has replicated the entry that leaves the joint configuration.
    for committed in [false, true] {
        let mut rig = joint(false);
        rig.deliver(|e| e.to.0 != 1);
        if committed {
            rig.deliver(|e| e.to.0 == 1);
        }
        rig.lose_all();

        rig.crash(1, 0);
        rig.run(3_000 * MS);
        for id in [4, 5, 6] {
            assert_eq!(rig.voters_at(id), Voters::simple(&[4, 5, 6]), "n{id}, {committed}");
        }

        rig.restart(1);
        rig.run(3_000 * MS);
        assert_eq!(rig.node(1).membership(), Membership::Removed);
    }
}

/// The scenario comes from another Raft implementation: etcd #12582.
#[test]
fn a_joint_configuration_is_left_once() {
    let mut rig = joint(false);
    for _ in 0..4 {
        rig.propose(1, "x");
    }
    rig.run(500 * MS);

    let configurations = |rig: &mut Rig, id| {
        let log = &rig.at(id).disk.log;
        let kind = raft_core::EntryKind::CONFIGURATION;
        log.iter().filter(|(_, entry)| entry.kind == kind).count()
    };
    assert_eq!(configurations(&mut rig, 4), 5, "three learners, joint, new");
}

/// Tests a rule from §4.3 of the Raft thesis.
#[test]
fn no_change_while_joint() {
    let mut rig = joint(true);
    let index = rig.node(1).last().index;
    let busy = Err(ChangeError::ChangeInProgress { index });
    assert_eq!(rig.change(1, add_learner(7)), busy);
    assert_eq!(rig.change(1, ConfigAction::LeaveJoint), busy, "not before it is committed");

    rig.deliver_all();
    assert_eq!(rig.change(1, add_learner(7)), busy, "committed, and joint");
    assert_eq!(rig.change(1, ConfigAction::Refresh), busy);
    rig.run(1_000 * MS);
    assert_eq!(rig.voters_at(1).outgoing, [1, 2, 3], "an explicit joint configuration stays");

    let left = rig.begin_change(1, ConfigAction::LeaveJoint);
    assert!(matches!(
        rig.change(1, ConfigAction::LeaveJoint),
        Err(ChangeError::ChangeInProgress { .. })
    ));
    rig.run(100 * MS);
    assert_eq!(rig.operation_result(1, left), Some(Ok(index.next())));
    assert_eq!(rig.operation_result(1, raft_core::OperationTicket(4)), Some(Ok(index.next())));
}

/// The scenario comes from another Raft implementation: openraft 6c0ccaf3.
#[test]
fn a_group_of_one_does_not_commit_a_joint_entry_alone() {
    // Before the change, the only other members are learners (see also openraft beb0302b).
    let mut rig = Rig::with_spares(1, 2, basic_options());
    rig.elect(1);
    rig.begin_change(1, add_learner(2));
    rig.begin_change(1, add_learner(3));
    rig.run(100 * MS);

    rig.begin_change(1, replace(&[1, 2, 3], false));
    let index = rig.node(1).last().index;
    assert_eq!(rig.commit(1), index.0 - 1);
    assert_eq!(rig.voters_at(1).outgoing, [1]);
    rig.run(100 * MS);
    assert_eq!(rig.voters_at(1), Voters::simple(&[1, 2, 3]));
}

/// The scenario comes from another Raft implementation: braft #410.
#[test]
fn the_commit_index_is_the_lower_of_the_two_majorities() {
    let mut rig = joint(true);
    let index = rig.node(1).last().index.0;
    rig.propose(1, "x");
    rig.lose_all();

    for id in [2, 3] {
        rig.forge(id, 1, 1, matched(index + 1, 1)).unwrap();
    }
    for id in [4, 5, 6] {
        rig.forge(id, 1, 1, matched(index - 1, 1)).unwrap();
    }
    assert_eq!(rig.commit(1), index - 1);

    rig.forge(4, 1, 1, matched(index + 1, 1)).unwrap();
    rig.forge(5, 1, 1, matched(index, 1)).unwrap();
    assert_eq!(rig.commit(1), index);
}

#[test]
fn the_quorum_check_of_a_joint_change_covers_the_new_voters() {
    let mut rig = with_three_learners();
    rig.at(5).up = false;
    rig.at(6).up = false;
    rig.run(1_000 * MS);

    let no_quorum = ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 };
    assert_eq!(rig.change(1, replace(&[4, 5, 6], false)), Err(no_quorum));
    let same = ConfigChange { expect: None, action: replace(&[1, 2, 3], false), force: false };
    assert_eq!(rig.change_with(1, same), Ok(Change::Unchanged(LogIndex(4))));

    rig.at(5).up = true;
    rig.run(400 * MS);
    rig.begin_change(1, replace(&[4, 5, 6], false));
    rig.run(2_000 * MS);
    assert_eq!(rig.voters_at(4), Voters::simple(&[4, 5, 6]));
}

/// Tests a rule from §4.3 of the Raft thesis.
#[test]
fn the_halves_never_decide_alone() {
    // Crash the leader after each message of the change in turn. Then let the old and the new
    // voters each try to make progress alone.
    for steps in 0..30 {
        let mut rig = joint(false);
        for _ in 0..steps {
            if rig.net.is_empty() {
                break;
            }
            let envelope = rig.net.remove(0);
            let _refused = rig.receive(envelope);
        }

        rig.crash(1, 0);
        rig.lose_all();

        let mut leaders = Vec::new();
        for side in [[2, 3].as_slice(), &[4, 5, 6]] {
            for round in 0..3 {
                let id = side[round % side.len()];
                rig.advance_clock(400 * MS);
                rig.step(id, Input::Tick).unwrap();
                rig.deliver_among(side);
            }
            for id in side {
                if rig.node(*id).role() == Role::Leader {
                    leaders.push((*id, rig.node(*id).term()));
                }
            }
        }

        let terms: std::collections::BTreeSet<_> = leaders.iter().map(|(_, term)| term).collect();
        assert_eq!(terms.len(), leaders.len(), "{steps}: {leaders:?}");
        let old = leaders.iter().any(|(id, _)| *id <= 3);
        let new = leaders.iter().any(|(id, _)| *id > 3);
        assert!(!(old && new), "{steps}: both halves decide alone: {leaders:?}");
    }
}

/// Tests a rule from §4.2.4 of the Raft thesis.
#[test]
fn a_change_survives_its_leader_at_every_step() {
    // Afterwards all nodes must agree that the change is either complete or reverted, and writes
    // must succeed.
    for steps in 0..40 {
        let mut rig = joint(false);
        for _ in 0..steps {
            if rig.net.is_empty() {
                break;
            }
            let envelope = rig.net.remove(0);
            let _refused = rig.receive(envelope);
        }

        rig.crash(1, 0);
        rig.lose_all();
        rig.restart(1);
        rig.run(4_000 * MS);

        let leaders: Vec<u64> =
            rig.ids().into_iter().filter(|id| rig.node(*id).role() == Role::Leader).collect();
        assert_eq!(leaders.len(), 1, "{steps}");
        let leader = leaders[0];
        let (configuration, _, committed) = rig.node(leader).configuration(ConfigLevel::InForce);
        assert!(committed && !configuration.is_joint(), "{steps}");

        let members = configuration.members();
        let write = rig.propose(leader, "z");
        rig.run(300 * MS);
        assert!(rig.applied(leader).iter().any(|(_, t)| *t == Some(write.0)), "{steps}");
        for member in members {
            assert_eq!(rig.voters_at(member.0), rig.voters_at(leader), "{steps} {member}");
            assert_eq!(rig.commit(member.0), rig.commit(leader), "{steps} {member}");
        }
    }
}

#[test]
fn a_candidate_counts_votes_against_its_latest_configuration() {
    // A candidate becomes a follower before its log can change, so votes are always counted against
    // its current configuration.
    let mut rig = with_three_learners();
    rig.begin_change(1, promote(4));
    rig.deliver_all();

    rig.crash(1, 0);
    rig.expire(2);
    let asked: Vec<u64> = rig.take(is_request).iter().map(|e| e.to.0).collect();
    assert_eq!(asked, [1, 3, 4], "the promoted one is asked, learners are not");

    let term = rig.node(2).term().0;
    rig.forge(5, 2, term, vote(true)).unwrap();
    rig.forge(3, 2, term, vote(true)).unwrap();
    assert_eq!(rig.node(2).role(), Role::Candidate, "two of four");

    rig.forge(4, 2, term, vote(true)).unwrap();
    assert_eq!(rig.node(2).role(), Role::Leader);
    assert!(rig.net.iter().all(|e| !matches!(e.message, Message::VoteReply(_))));
}

/// Returns a group that is stuck in a joint configuration. n1 and n2 store data and n3 is a
/// witness. n4 is replacing n2, but crashes after both voter sets have the joint entry.
fn stranded() -> (Rig, raft_core::OperationTicket) {
    let mut rig = Rig::with_spares(3, 1, with(|_| ()));
    rig.elect_among(1, &[1, 2, 3]);
    rig.complete_change(1, ConfigAction::ToWitness { node: NodeId(3) });
    rig.complete_change(1, add_learner(4));

    let ticket = rig.begin_change(1, replace(&[1, 3, 4], true));
    rig.run(100 * MS);
    assert_eq!(rig.voters_at(3), Voters { current: vec![1, 3, 4], outgoing: vec![1, 2, 3] });
    rig.crash(4, 0);
    rig.run(1_000 * MS);
    (rig, ticket)
}

#[test]
fn a_joint_change_can_be_reverted_after_a_new_voter_crashes() {
    let (mut rig, ticket) = stranded();
    let no_quorum = ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 };
    assert_eq!(
        rig.change(1, ConfigAction::LeaveJoint),
        Err(no_quorum),
        "n4 would hold half the data"
    );

    let revert = rig.begin_change(1, replace(&[1, 2, 3], false));
    rig.run(200 * MS);
    let index = rig.node(1).status().configuration_index;
    assert_eq!(rig.operation_result(1, revert), Some(Ok(index)));
    assert_eq!(rig.operation_result(1, ticket), Some(Err(OperationFailure::Overruled)));
    assert_eq!(rig.voters_at(2), Voters::simple(&[1, 2, 3]));

    // After the revert, the crashed node is a learner and can be removed.
    rig.complete_change(1, crate::membership::changes::remove(4));
    let write = rig.propose(1, "after");
    rig.run(100 * MS);
    assert!(rig.applied(1).iter().any(|(_, ticket)| *ticket == Some(write.0)));
    assert_eq!(rig.servers[1].machine, rig.servers[0].machine);
}

/// A leader may revert a joint configuration only after both voter sets have committed that
/// configuration and an entry of the leader's term. Otherwise an earlier leader may already have
/// switched to the new voters, which could then commit entries on their own.
#[test]
fn a_joint_change_can_be_reverted_only_when_that_is_safe() {
    let mut rig = joint(true);
    let index = rig.node(1).last().index;
    let old = || replace(&[1, 2, 3], false);
    assert_eq!(rig.change(1, old()), Err(ChangeError::ChangeInProgress { index }));

    rig.deliver_all();
    assert_eq!(
        rig.change(1, replace(&[1, 2], false)),
        Err(ChangeError::ChangeInProgress { index }),
        "the old half, and nothing else"
    );

    // n4 leaves the joint configuration, but no other node receives that entry.
    rig.elect(4);
    rig.begin_change(4, ConfigAction::LeaveJoint);
    assert_eq!(rig.voters_at(4), Voters::simple(&[4, 5, 6]));
    rig.lose_all();

    rig.at(4).up = false;
    rig.expire(2);
    rig.deliver(|e| is_request(e) && e.to.0 != 4);
    rig.deliver(|e| e.to.0 == 2);
    assert_eq!(rig.node(2).role(), Role::Leader);
    assert_eq!(rig.change(2, old()), Err(ChangeError::NoQuorumInTerm));

    rig.deliver(|e| e.to.0 <= 3);
    rig.deliver(|e| e.to.0 == 2);
    assert_eq!(rig.change(2, old()), Err(ChangeError::NoQuorumInTerm), "the old half alone");

    rig.run(100 * MS);
    rig.complete_change(2, old());
    rig.at(4).up = true;
    rig.run(1_000 * MS);
    for id in rig.ids() {
        assert_eq!(rig.voters_at(id), Voters::simple(&[1, 2, 3]), "n{id}");
    }
}

#[test]
fn a_joint_configuration_is_not_left_for_voters_that_have_failed() {
    let mut rig = joint(true);
    rig.run(100 * MS);
    rig.crash(5, 0);
    rig.crash(6, 0);
    rig.run(5_000 * MS);

    let would_break_quorum = ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 };
    assert_eq!(rig.change(1, ConfigAction::LeaveJoint), Err(would_break_quorum));

    rig.complete_change(1, replace(&[1, 2, 3], false));
    assert_eq!(rig.voters_at(1), Voters::simple(&[1, 2, 3]));
}
