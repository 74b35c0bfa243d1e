//! Tests of members that return with an empty or replaced disk. They must be caught up, and no
//! quorum may rely on their vote before they are able to vote.

use raft_core::{
    AppendReply, AppendResult, ChangeError, ConfigAction, Configuration, Incarnation, Input,
    Lifecycle, Membership, Message, NodeId, OperationFailure, OperationTicket, Options, Readiness,
    Rejected, Role,
};

use crate::{
    election::liveness::{leader, steady},
    membership::changes::*,
    rig::*,
};

/// Empties the disk of the stopped server `id`, but keeps its incarnation.
fn wipe(rig: &mut Rig, id: u64) {
    let server = rig.at(id);
    server.disk = Disk::empty(hard_state(id));
    server.blank = true;
}

#[test]
fn a_wiped_member_with_its_old_incarnation_does_not_campaign_before_catching_up() {
    // n1 bootstrapped the group alone, so the first configuration that it receives after the wipe
    // lists it as the only voter.
    let mut rig = Rig::with_spares(1, 2, basic_options());
    rig.elect_among(1, &[1]);
    for id in [2, 3] {
        rig.complete_change(1, add_voter(id));
        rig.run(300 * MS);
    }

    rig.elect(2);
    rig.complete_change(2, remove(1));
    rig.run(300 * MS);

    rig.crash(1, 0);
    wipe(&mut rig, 1);
    rig.restart(1);

    rig.begin_change(2, add_voter(1));
    for _ in 0..50 {
        if rig.node(1).configuration_in_force_ref() == &Configuration::default() {
            rig.tick(2);
            rig.deliver(|_| true);
        }
    }

    rig.lose_all();
    rig.crash(2, 0);
    for _ in 0..20 {
        rig.tick(1);
    }
    assert_eq!(rig.node(1).role(), Role::Follower, "n1 must not act as the sole voter");

    rig.restart(2);
    rig.run(5_000 * MS);
    let leader = leader(&rig).unwrap();
    rig.complete_change(leader, add_voter(1));
    rig.run(1_000 * MS);
    assert_eq!(rig.node(1).membership(), Membership::Voter);
}

/// Removes n3 from a three-node group led by n1, and starts adding it again. If `wiped` is set, n3
/// returns with an empty disk.
fn readd_n3(wiped: bool) -> (Rig, OperationTicket) {
    let mut rig = steady(Options::default());
    rig.propose(1, "x");
    rig.run(100 * MS);
    rig.complete_change(1, remove(3));

    rig.crash(3, 0);
    if wiped {
        wipe(&mut rig, 3);
    }
    rig.restart(3);

    let ticket = rig.begin_change(1, add_voter(3));
    rig.run(1_000 * MS);
    (rig, ticket)
}

#[test]
fn a_member_that_returns_is_refused_if_its_disk_was_emptied() {
    let (mut rig, ticket) = readd_n3(false);
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))));
    assert_eq!(rig.node(3).membership(), Membership::Voter);

    let (mut rig, ticket) = readd_n3(true);
    assert_eq!(rig.operation_result(1, ticket), Some(Err(OperationFailure::Emptied)));
    assert_eq!(rig.node(3).membership(), Membership::Learner);
    let promote = ConfigAction::Promote { node: NodeId(3), if_ready: false };
    assert_eq!(rig.change(1, promote), Err(ChangeError::NotReady(Readiness::Emptied)));

    // Follow the error's advice: add the node again with a new incarnation.
    rig.complete_change(1, remove(3));
    rig.crash(3, 0);
    rig.restart_on_new_disk(3, Incarnation(999));
    let node = NodeId(3);
    let incarnation = Incarnation(999);
    rig.complete_change(1, ConfigAction::AddVoter { node, incarnation, witness: false });
    rig.run(1_000 * MS);
    assert_eq!(rig.node(3).membership(), Membership::Voter);
}

/// Returns groups of three voters whose leader n1 has just heard from an empty disk of n3: in
/// response to a heartbeat, in a round that n3 had acknowledged, and under a new incarnation.
fn groups_with_n3_wiped() -> [Rig; 3] {
    let stopped = || {
        let mut rig = steady(basic_options());
        rig.crash(3, 0);
        wipe(&mut rig, 3);
        rig
    };

    let mut new_round = stopped();
    new_round.restart(3);
    new_round.tick(1);
    new_round.deliver_all();

    let mut same_round = stopped();
    same_round.restart(3);
    same_round.propose(1, "x");
    same_round.deliver(|envelope| envelope.to.0 == 3);
    same_round.deliver(|envelope| envelope.from.0 == 3);

    let mut new_disk = stopped();
    new_disk.restart_on_new_disk(3, Incarnation(999));
    new_disk.tick(1);
    new_disk.deliver_all();

    [new_round, same_round, new_disk]
}

#[test]
fn a_removal_that_would_need_the_vote_of_a_wiped_disk_is_rejected() {
    let would_break_quorum = Err(ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 });

    for mut rig in groups_with_n3_wiped() {
        assert_eq!(rig.change(1, remove(2)), would_break_quorum);

        // An unresponsive voter can usually be removed, but here it is the only one that can return.
        rig.crash(2, 0);
        rig.run(5_000 * MS);
        assert_eq!(rig.change(1, remove(2)), would_break_quorum);
    }
}

#[test]
fn a_leader_does_not_trust_what_a_wiped_voter_applied_in_an_earlier_term() {
    for replies_in_first_term in [true, false] {
        let mut rig = steady(basic_options());
        rig.crash(3, 0);
        wipe(&mut rig, 3);
        if replies_in_first_term {
            rig.restart(3);
            rig.run(200 * MS);
            rig.crash(3, 0);
        }

        rig.elect_among(2, &[1, 2]);
        rig.elect_among(1, &[1, 2]);
        if !replies_in_first_term {
            rig.restart(3);
        }
        rig.crash(2, 0);
        rig.run(5_000 * MS);

        let result = rig.change(1, remove(2));
        assert!(matches!(result, Err(ChangeError::WouldBreakQuorum { .. })), "{result:?}");
    }
}

#[test]
fn a_wiped_voter_is_not_ready_to_lead_and_can_be_removed() {
    for mut rig in groups_with_n3_wiped() {
        assert_eq!(rig.node(1).peer_readiness(NodeId(3)), Some(Readiness::Unheard));
        rig.complete_change(1, remove(3));
    }
}

/// Runs a round of heartbeats, and then delivers a late reply from a time when n3 had no data.
fn deliver_late_report_of_n3(rig: &mut Rig) {
    rig.tick(1);
    let round = rig.current_round(1);
    rig.deliver_all();

    let term = rig.node(1).term().0;
    let reply = AppendReply { result: AppendResult::NeedSnapshot, round, ..AppendReply::default() };
    rig.forge(3, 1, term, Message::AppendReply(reply)).unwrap();
}

#[test]
fn a_later_acknowledgement_refutes_the_report_of_an_empty_disk() {
    let mut rig = steady(Options::default());
    deliver_late_report_of_n3(&mut rig);
    assert!(rig.change(1, remove(2)).is_err());

    rig.tick(1);
    rig.deliver_all();
    rig.complete_change(1, remove(2));
}

#[test]
fn a_late_report_of_an_empty_disk_does_not_allow_the_removal_of_a_needed_voter() {
    let mut rig = steady(Options::default());
    rig.crash(2, 0);
    rig.run(5_000 * MS);
    deliver_late_report_of_n3(&mut rig);

    let would_break_quorum = ChangeError::WouldBreakQuorum { responsive: 1, needed: 2 };
    assert_eq!(rig.change(1, remove(3)), Err(would_break_quorum));
}

#[test]
fn an_acknowledgement_from_before_a_removal_is_still_ignored_after_catching_up() {
    let (mut rig, _) = readd_n3(false);
    rig.propose(1, "y");
    let term = rig.node(1).term().0;
    let last = rig.node(1).last().index.0;

    assert_eq!(rig.forge(3, 1, term, matched(last, 1)), Err(Rejected::Stale));
}

#[test]
fn a_delayed_snapshot_request_does_not_mark_a_disk_as_emptied() {
    let mut rig = Rig::with(2, Options::default());
    rig.elect(1);
    rig.run(200 * MS);
    let third = rig.add_blank();
    let ticket = rig.begin_change(1, add_voter(third));

    let requests_snapshot = |e: &raft_core::Envelope| match &e.message {
        Message::AppendReply(reply) => {
            e.from.0 == third && reply.result == AppendResult::NeedSnapshot
        }
        _ => false,
    };

    let mut late = None;
    for _ in 0..100 {
        late = late.or_else(|| rig.net.iter().find(|e| requests_snapshot(e)).cloned());
        rig.deliver(|_| true);
        rig.advance_clock(10 * MS);
        for id in rig.ids() {
            rig.step(id, Input::Tick).unwrap();
        }
    }

    rig.run(500 * MS);
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))));
    rig.complete_change(1, remove(third));

    // The node returns with its existing disk, while a delayed message from when that disk was
    // still empty is in flight.
    let ticket = rig.begin_change(1, add_voter(third));
    let late = late.expect("the empty disk requested a snapshot");
    assert_eq!(rig.receive(late), Err(Rejected::Stale));
    rig.run(1_000 * MS);
    assert!(
        matches!(rig.operation_result(1, ticket), Some(Ok(_))),
        "{:?}",
        rig.operation_result(1, ticket)
    );
    assert_eq!(rig.node(third).membership(), Membership::Voter);
}

#[test]
fn an_unannounced_new_disk_is_quarantined_until_it_is_added() {
    let mut rig = steady(Options::default());
    rig.crash(3, 0);
    rig.restart_on_new_disk(3, Incarnation(999));
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running);
    rig.run(1_000 * MS);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);

    rig.complete_change(1, remove(3));
    let node = NodeId(3);
    let incarnation = Incarnation(999);
    rig.complete_change(1, ConfigAction::AddVoter { node, incarnation, witness: false });
    rig.run(1_000 * MS);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running, "the group knows of it now");
}

#[test]
fn a_leader_with_a_replaced_disk_can_add_members() {
    // The newest snapshot was taken before the disk of n2 was replaced.
    let mut rig = Rig::with_spares(1, 1, basic_options());
    rig.elect_among(1, &[1]);
    rig.complete_change(1, add_voter(2));
    rig.run(300 * MS);
    rig.step(1, Input::TakeSnapshot).unwrap();
    rig.complete_change(1, remove(2));
    rig.run(300 * MS);

    let mut hard = hard_state(2);
    hard.incarnation = Incarnation(999);
    rig.crash(2, 0);
    let server = rig.at(2);
    server.disk = Disk::empty(hard);
    server.blank = true;
    rig.restart(2);

    let node = NodeId(2);
    let incarnation = Incarnation(999);
    rig.complete_change(1, ConfigAction::AddVoter { node, incarnation, witness: false });
    rig.run(300 * MS);

    rig.elect(2);
    let third = rig.add_blank();
    rig.complete_change(2, add_voter(third));
    rig.run(300 * MS);
    assert_eq!(rig.node(third).membership(), Membership::Voter);
}

/// Returns a group in which n1 leads n2. The learner n3 has been removed, and its disk
/// (incarnation 103) has been replaced by an empty one (incarnation 999). n1 has a snapshot at
/// index 1. Both n1 and n2 have a snapshot at index 2, whose configuration lists incarnation 103.
fn with_a_new_disk() -> Rig {
    let mut rig = Rig::with_spares(2, 1, basic_options());
    rig.elect_among(1, &[1, 2]);
    rig.step(1, Input::TakeSnapshot).unwrap();
    assert_eq!(rig.complete_change(1, third_as_learner(103, false)), 2);
    for id in [1, 2] {
        rig.step(id, Input::TakeSnapshot).unwrap();
    }

    rig.complete_change(1, remove(3));
    rig.crash(3, 0);
    rig.restart_on_new_disk(3, Incarnation(999));
    rig
}

fn third_as_learner(incarnation: u64, witness: bool) -> ConfigAction {
    ConfigAction::AddLearner { node: NodeId(3), incarnation: Incarnation(incarnation), witness }
}

/// Runs until n3 has received the snapshot that lists its old incarnation, then drops all messages
/// in flight.
fn give_the_snapshot(rig: &mut Rig) {
    for _ in 0..100 {
        rig.tick(1);
        rig.deliver(|_| true);
        rig.deliver_parcels();
        if let Some(image) = &rig.at(3).disk.snapshot {
            assert_eq!(image.meta.configuration.incarnation(NodeId(3)), Incarnation(103));
            return rig.lose_all();
        }
    }
    panic!("n3 is sent no snapshot");
}

#[track_caller]
fn assert_n3_catches_up(rig: &mut Rig) {
    rig.run(3_000 * MS);
    let leader = leader(rig).unwrap();
    assert_eq!(rig.progress(leader, 3).matched, rig.node(leader).last().index.0);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running);
}

#[test]
fn a_member_added_without_an_incarnation_catches_up_under_the_next_leader() {
    let mut rig = with_a_new_disk();
    rig.begin_change(1, add_learner(3));
    give_the_snapshot(&mut rig);
    rig.elect_among(2, &[1, 2]);
    assert_n3_catches_up(&mut rig);
}

#[test]
fn a_member_added_without_an_incarnation_catches_up_despite_a_reply_from_its_old_disk() {
    let mut rig = with_a_new_disk();
    rig.begin_change(1, add_learner(3));
    let round = rig.current_round(1);
    let reply_to = |round| {
        let mut late = envelope(3, 1, 1, matched(2, round));
        late.from_incarnation = Incarnation(103);
        late
    };

    assert_eq!(rig.receive(reply_to(round - 1)), Err(Rejected::Stale));
    rig.receive(reply_to(round)).unwrap();
    assert_n3_catches_up(&mut rig);
}

#[test]
fn a_member_added_without_an_incarnation_catches_up_from_a_snapshot_without_data() {
    let mut rig = with_a_new_disk();
    rig.begin_change(1, third_as_learner(0, true));
    give_the_snapshot(&mut rig);
    assert!(rig.node(3).snapshot().unwrap().lacks_data());
    assert_n3_catches_up(&mut rig);
}

#[test]
fn a_member_added_without_an_incarnation_catches_up_despite_appends_for_its_old_disk() {
    let mut rig = with_a_new_disk();
    let early = rig.at(1).disk.older[0].clone();
    rig.stage(3, early, 1, 1).unwrap();

    // The first append makes n3 consider itself caught up. The second carries the configuration
    // that lists its old incarnation.
    for entries in [entries(1, &[]), rig.entries_of(1, 2, 2)] {
        let mut old = envelope(1, 3, 1, append((1, 1), &[], 1, 1));
        let Message::AppendEntries(append) = &mut old.message else { unreachable!() };
        append.entries = entries;
        old.to_incarnation = Incarnation(0);
        rig.receive(old).unwrap();
    }
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);

    rig.elect_among(2, &[1, 2]);
    rig.begin_change(2, add_learner(3));
    assert_n3_catches_up(&mut rig);
}

/// Runs ten heartbeat rounds in which n3 receives and answers heartbeats but gets no entries.
fn starve(rig: &mut Rig, leader: u64) {
    for _ in 0..10 {
        rig.tick(leader);
        for _ in 0..4 {
            rig.take(|e| e.to.0 == 3 && is_append(e) && !as_append(&e.message).entries.is_empty());
            rig.deliver(|_| true);
        }
    }
}

#[test]
fn a_voter_that_has_its_promotion_but_has_not_caught_up_is_not_counted() {
    let mut rig = with_a_new_disk();
    rig.begin_change(1, third_as_learner(999, false));
    give_the_snapshot(&mut rig);
    starve(&mut rig, 1);

    rig.begin_change(1, promote(3));
    let promotion = rig.node(1).last().index.0;
    starve(&mut rig, 1);
    rig.begin_change(1, ConfigAction::Refresh);
    starve(&mut rig, 1);

    // n3 acknowledges the entry that promotes it but reports applied index 0, which is how a node
    // signals that it cannot vote yet.
    let mut behind = envelope(3, 1, 1, matched(promotion, 1));
    behind.from_incarnation = Incarnation(999);
    rig.receive(behind).unwrap();
    assert_eq!(rig.progress(1, 3).matched, promotion);
    assert_eq!(rig.commit(1), promotion + 1);

    let refused = rig.change(1, remove(2));
    assert!(matches!(refused, Err(ChangeError::WouldBreakQuorum { .. })), "{refused:?}");
}

#[test]
fn a_responsive_voter_counts_although_it_lags_and_has_applied_nothing() {
    let lagging = || {
        let mut rig = Rig::with(3, Options::default());
        rig.at(3).slow_apply = true;
        rig.elect(1);
        rig.run(200 * MS);
        rig.at(3).slow_disk = true;
        rig.propose(1, "x");
        rig.run(200 * MS);
        rig
    };
    assert!(lagging().change(1, remove(2)).is_ok(), "n3 counts towards the quorum");

    let mut rig = lagging();
    rig.crash(2, 0);
    rig.run(2_000 * MS);
    let refused = rig.change(1, remove(3));
    assert!(matches!(refused, Err(ChangeError::WouldBreakQuorum { .. })), "{refused:?}");
}

#[test]
fn the_next_leader_does_not_count_a_voter_that_lacks_its_promotion() {
    let mut rig = with_a_new_disk();
    rig.begin_change(1, third_as_learner(999, false));
    give_the_snapshot(&mut rig);
    starve(&mut rig, 1);
    rig.begin_change(1, promote(3));
    starve(&mut rig, 1);

    rig.elect_among(2, &[1, 2]);
    starve(&mut rig, 2);
    assert_eq!(rig.node(3).last(), at(1, 2));
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);

    let refused = rig.change(2, remove(1));
    assert!(matches!(refused, Err(ChangeError::WouldBreakQuorum { .. })), "{refused:?}");

    assert_n3_catches_up(&mut rig);
    rig.complete_change(2, remove(1));
}
