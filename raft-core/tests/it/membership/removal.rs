//! Tests of member removal: how a removed node learns of its removal, and what it may still do
//! (thesis §4.2.2, §4.2.3).

use raft_core::{
    AppendEntries, ChangeError, ConfigAction, Configuration, Entries, Entry, EntryKind, Input,
    Lifecycle, LogIndex, Membership, Message, NodeId, NotMember, Rejected, Role,
};

use crate::{membership::changes::*, rig::*};

/// The maximum number of non-members that a node remembers without replicating to them.
const NON_MEMBERS_MAX: usize = 8;

/// Returns the length of the peer list of node `id`. Only the debug output shows the whole list.
/// Compare the result for equality, so that a change of that output fails the test.
fn remembered_peers(rig: &Rig, id: u64) -> usize {
    format!("{:?}", rig.node(id)).matches("Peer {").count()
}

fn not_member(commit: u64, configuration_index: u64) -> Message {
    Message::NotMember(NotMember {
        commit: LogIndex(commit),
        configuration_index: LogIndex(configuration_index),
    })
}

fn is_not_member(envelope: &raft_core::Envelope) -> bool {
    matches!(envelope.message, Message::NotMember(_))
}

#[test]
fn a_removed_node_learns_it_from_its_own_log() {
    // The leader replicates to the removed node until that node knows that its removal is
    // committed, and then stops.
    let mut rig = led();
    let removal = rig.complete_change(1, remove(3));
    assert_eq!(rig.node(3).membership(), Membership::Removed);
    assert_eq!(rig.commit(3), removal);
    assert_eq!(rig.reported_configs(3).last(), Some(&(removal, true)));

    rig.run(200 * MS);
    rig.propose(1, "x");
    rig.run(100 * MS);
    assert_eq!(rig.node(3).last().index.0, removal, "n3 receives no later entries");

    rig.advance_clock(5_000 * MS);
    rig.step(3, Input::Tick).unwrap();
    assert_eq!(rig.election_state(3), follower_in_term(1).voted_for(1), "n3 never campaigns");
    assert_eq!(rig.change(3, add_learner(3)), Err(ChangeError::NotInGroup));
}

#[test]
fn a_quarantined_disk_receives_appends_only_with_heartbeats() {
    // Regression test: the leader and a node with an untrusted disk must not exchange appends and
    // replies in a tight loop.
    let mut rig = led();
    rig.crash(3, 0);
    for id in [1, 2] {
        // Restart the other nodes so that they forget the incarnation of n3's old disk.
        rig.crash(id, 0);
        rig.restart(id);
    }
    rig.elect_among(1, &[1, 2]);
    rig.run(1_000 * MS);

    let mut hard = hard_state(3);
    hard.incarnation.0 += 1;
    rig.at(3).disk = Disk::empty(hard);
    rig.at(3).blank = true;
    rig.restart(3);
    rig.run(1_000 * MS);

    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);
    assert!(!rig.node(1).peers().any(|peer| peer.silent));
}

#[test]
fn not_member_is_not_sent_for_a_removal_that_has_been_undone() {
    // Regression test: a `NotMember` reply was triggered by an old commit index but carried the
    // newest one. A voter then considered itself removed, and its host might have shut it down.
    let mut rig = Rig::new(5);
    rig.elect(1);
    rig.complete_change(1, remove(5));
    rig.begin_change(1, add_learner(5));
    rig.deliver(|e| e.to.0 == 2);
    let known = rig.node(2).last();
    assert!(rig.commit(2) < known.index.0);

    rig.at(2).up = false;
    rig.run(200 * MS);
    rig.complete_change(1, promote(5));
    rig.at(2).up = true;

    // Deliver both messages before the node is polled.
    let last = rig.node(5).last();
    let request = pre_vote(9, 1, 1, (last.term.0, last.index.0));
    let append = Message::AppendEntries(AppendEntries {
        previous: known,
        entries: rig.entries_of(1, known.index.0 as usize + 1, last.index.0 as usize),
        commit: last.index,
        round: 900,
        void_transfer: 0,
    });
    rig.step_only(2, Input::Receive(Box::new(envelope(5, 2, 1, request)))).unwrap();
    rig.step_only(2, Input::Receive(Box::new(envelope(1, 2, 1, append)))).unwrap();
    rig.drain(2);

    rig.deliver(|e| e.to.0 == 5);
    assert_eq!(rig.node(5).membership(), Membership::Voter);
}

#[test]
fn a_departing_peer_receives_appends_until_it_replies_or_times_out() {
    for comes_back in [true, false] {
        let mut rig = led();
        rig.at(3).up = false;
        rig.complete_change(1, remove(3));
        rig.run(1_000 * MS);

        let sent = |rig: &mut Rig| {
            rig.tick(1);
            rig.take(|e| e.from.0 == 1 && e.to.0 == 3).len()
        };
        assert!(sent(&mut rig) > 0, "it may not know yet");

        if comes_back {
            rig.at(3).up = true;
            rig.run(300 * MS);
            assert_eq!(rig.node(3).membership(), Membership::Removed);
        } else {
            rig.run(3_000 * MS);
            assert_eq!(rig.node(3).membership(), Membership::Voter);
        }

        rig.deliver_all();
        assert_eq!(sent(&mut rig), 0, "{comes_back}");
    }
}

#[test]
fn a_node_learns_of_a_missed_removal_when_it_requests_votes() {
    // With or without Pre-Vote, and however high the removed node's term is, the leader is not
    // disrupted.
    for pre_vote in [true, false] {
        let mut rig = Rig::with(4, with(|o| o.pre_vote = pre_vote));
        rig.elect(1);
        rig.at(4).up = false;
        rig.complete_change(1, remove(4));
        rig.run(5_000 * MS);
        assert_eq!(rig.node(4).membership(), Membership::Voter, "n4 has missed its removal");

        let before = rig.election_state(1);
        rig.at(4).disk.hard.term = raft_core::Term(40);
        rig.at(4).disk.hard.vote = None;
        rig.restart(4);
        rig.run(3_000 * MS);
        assert_eq!(rig.node(4).membership(), Membership::Removed, "pre-vote {pre_vote}");

        let term = rig.node(4).term().0;
        rig.run(30_000 * MS);
        assert_eq!(rig.node(4).term().0, term, "it is quiet from then on");
        assert_eq!(rig.election_state(1), before, "the leader was not disturbed");
    }
}

/// Returns a group that has removed n3 while it was down, and has given up replicating to it.
fn with_missed_removal() -> Rig {
    let mut rig = led();
    rig.at(3).up = false;
    rig.complete_change(1, remove(3));
    rig.run(60_000 * MS);
    rig
}

/// Runs the group for `duration_ms`, and returns how many `NotMember` messages were sent. All messages from
/// n3 are lost, as if it knew none of the members.
fn run_without_hearing_n3(rig: &mut Rig, duration_ms: u64) -> usize {
    let mut notices = 0;
    for _ in 0..duration_ms / 10 {
        rig.advance_clock(10 * MS);
        for id in [1, 2] {
            rig.step(id, Input::Tick).unwrap();
        }

        notices += rig.net.iter().filter(|envelope| is_not_member(envelope)).count();
        rig.deliver(|envelope| envelope.from.0 != 3);
        rig.lose_all();
    }
    notices
}

#[test]
fn any_leader_notifies_a_node_that_has_missed_its_removal() {
    for leader in [1, 2] {
        let mut rig = with_missed_removal();
        if leader == 2 {
            rig.crash(1, 0);
            rig.restart(1);
            rig.elect_among(2, &[1, 2]);
        }
        assert_eq!(rig.node(3).membership(), Membership::Voter);

        rig.at(3).up = true;
        run_without_hearing_n3(&mut rig, 10_000);
        assert_eq!(rig.node(3).membership(), Membership::Removed, "n{leader} leads");
    }
}

#[test]
fn the_notices_to_a_node_that_is_gone_become_rarer() {
    let mut rig = with_missed_removal();
    let early = run_without_hearing_n3(&mut rig, 100_000);
    rig.run(500_000 * MS);
    let late = run_without_hearing_n3(&mut rig, 100_000);

    assert!(late > 0 && 4 * late < early, "{early} notices at first, and {late} later");

    rig.complete_change(1, ConfigAction::Demote { node: NodeId(2) });
    assert!(run_without_hearing_n3(&mut rig, 10_000) > 1, "a change resets the interval");
}

#[test]
fn a_node_that_has_confirmed_its_removal_gets_no_notice() {
    let mut rig = led();
    rig.complete_change(1, remove(3));
    rig.run(200 * MS);

    assert_eq!(run_without_hearing_n3(&mut rig, 60_000), 0);
}

#[test]
fn a_node_believes_its_removal_only_on_evidence_newer_than_its_log() {
    // A node accepts `NotMember` only if the commit index in it is at least the index of the node's
    // own configuration.
    let mut rig = with_two_outside();
    rig.complete_change(1, add_voter(4));

    let newest = 3;
    let stale = rig.forge(2, 4, 1, not_member(newest - 1, 0));
    assert_eq!(stale, Err(Rejected::Stale));
    assert_eq!(rig.node(4).membership(), Membership::Voter);
    let nonsense = rig.forge(2, 4, 1, not_member(4, 5));
    assert_eq!(nonsense, Err(Rejected::Malformed));
    let leader = rig.forge(2, 1, 1, not_member(99, 99));
    assert_eq!(leader, Err(Rejected::Stale));
    assert_eq!(rig.node(1).role(), Role::Leader);

    rig.forge(2, 4, 1, not_member(newest + 1, newest + 1)).unwrap();
    assert_eq!(rig.node(4).membership(), Membership::Removed);
    rig.advance_clock(5_000 * MS);
    rig.step(4, Input::Tick).unwrap();
    assert_eq!(rig.node(4).role(), Role::Follower);

    // A node that is added again becomes a member again.
    rig.lose_all();
    rig.complete_change(1, remove(4));
    rig.complete_change(1, add_voter(4));
    assert_eq!(rig.node(4).membership(), Membership::Voter);
}

#[test]
fn a_candidate_steps_down_on_not_member_even_from_an_older_term() {
    let mut rig = Rig::new(3);
    rig.expire(3);
    rig.expire(3);
    assert_eq!(rig.election_state(3), candidate_in_term(2).voted_for(3));

    rig.lose_all();
    rig.forge(1, 3, 1, not_member(5, 5)).unwrap();
    assert_eq!(
        rig.election_state(3),
        follower_in_term(2).voted_for(3),
        "a committed removal is valid in later terms"
    );

    let blank = rig.add_blank();
    let result = rig.forge(1, blank, 1, not_member(5, 5));
    assert_eq!(result, Err(Rejected::NotInGroup), "an empty disk listens to leaders only");
    assert_eq!(rig.node(blank).membership(), Membership::Blank);
}

#[test]
fn not_member_is_sent_only_to_nodes_outside_the_committed_configuration() {
    let mut rig = with_two_outside();
    rig.begin_change(1, add_learner(4));
    rig.deliver(|e| e.to.0 == 2);
    rig.lose_all();

    // n4 is a member only in an uncommitted configuration in n2's log. n5 is in no configuration.
    for from in [3, 4, 5] {
        rig.forge(from, 2, 1, pre_vote(9, 1, 1, (1, 9))).unwrap();
        let notices = rig.take(is_not_member).len();
        assert_eq!(notices, usize::from(from != 3), "n{from}");
        rig.lose_all();
    }

    // A non-member also sends `NotMember`, because a committed configuration is valid on every
    // node.
    rig.forge(5, 4, 1, pre_vote(9, 1, 1, (1, 9))).unwrap();
    assert_eq!(rig.take(is_not_member).len(), 1);
}

/// Tests a rule from §4.2.2 of the Raft thesis.
#[test]
fn a_departing_leader_may_be_elected_to_commit_its_removal() {
    // Thesis Fig. 4.6: n1 is leaving a two-node group, and only n1 has the configuration that
    // excludes it.
    let mut rig = Rig::new(2);
    rig.elect(1);
    let only_two = ConfigAction::ReplaceVoters { voters: vec![NodeId(2)], explicit_leave: false };
    rig.begin_change(1, only_two);
    assert_eq!(rig.voters_at(1), Voters::simple(&[2]));

    rig.lose_all();
    rig.crash(1, 0);
    rig.restart(1);
    assert_eq!(rig.node(1).membership(), Membership::Voter, "not decided");

    rig.expire(2);
    rig.deliver_all();
    assert_eq!(rig.node(2).role(), Role::Candidate, "n1's log is longer");

    rig.run(5_000 * MS);
    assert_eq!(rig.node(2).role(), Role::Leader);
    assert_eq!(rig.voters_at(2).current, [2]);
    assert_eq!(rig.voters_at(1).current, [2]);
    assert_eq!(rig.node(1).membership(), Membership::Removed);
    let write = rig.propose(2, "x");
    assert!(rig.applied(2).iter().any(|(_, ticket)| *ticket == Some(write.0)));
}

/// Tests a rule from §4.2.2 of the Raft thesis.
#[test]
fn a_leader_can_be_removed_only_after_a_transfer() {
    let mut rig = led();
    assert_eq!(rig.change(1, remove(1)), Err(ChangeError::CannotRemoveLeader));

    rig.run(100 * MS);
    let now = rig.now;
    rig.at(1).node.transfer(now, raft_core::TransferRequest::default()).unwrap();
    rig.drain(1);
    let refused = rig.change(1, remove(3));
    assert!(matches!(refused, Err(ChangeError::Transferring { .. })), "{refused:?}");

    rig.run(200 * MS);
    let leader = [2, 3].into_iter().find(|id| rig.node(*id).role() == Role::Leader).unwrap();
    rig.complete_change(leader, remove(1));
    assert_eq!(rig.node(1).membership(), Membership::Removed);
}

/// The scenario comes from other Raft implementations: etcd #11038, raft-rs #584.
#[test]
fn a_replaced_leader_steps_down_and_its_successor_commits_writes() {
    let mut rig = led();
    let voters = vec![NodeId(2), NodeId(3)];
    let ticket = rig.begin_change(1, ConfigAction::ReplaceVoters { voters, explicit_leave: false });
    let lost = rig.propose(1, "x");
    rig.run(3_000 * MS);

    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))));
    assert_eq!(rig.node(1).role(), Role::Follower);
    assert_eq!(rig.node(1).membership(), Membership::Removed);

    let leader = [2, 3].into_iter().find(|id| rig.node(*id).role() == Role::Leader).unwrap();
    let write = rig.propose(leader, "y");
    rig.run(100 * MS);
    assert!(rig.applied(leader).iter().any(|(_, ticket)| *ticket == Some(write.0)));

    let ends: Vec<_> = rig.at(1).ends.iter().map(|(first, ..)| *first).collect();
    let applied = rig.applied(1).iter().any(|(_, ticket)| *ticket == Some(lost.0));
    assert!(applied || ends.contains(&lost), "the proposal is still pending");
}

#[test]
fn removing_one_of_two_voters_needs_only_the_remaining_voter() {
    let mut rig = Rig::new(2);
    rig.elect(1);
    rig.at(2).up = false;
    let ticket = rig.begin_change(1, remove(2));
    assert!(matches!(rig.operation_result(1, ticket), Some(Ok(_))), "n1 alone is a quorum");
    let write = rig.propose(1, "x");
    assert!(rig.applied(1).iter().any(|(_, ticket)| *ticket == Some(write.0)));
}

#[test]
fn a_node_remembers_a_bounded_number_of_former_members() {
    let append_configuration = |rig: &mut Rig, voters: &[u64]| {
        let previous = rig.node(2).last();
        let payload = Configuration::new(voters.iter().copied().map(NodeId)).unwrap().encode();
        let entry = Entry { kind: EntryKind::CONFIGURATION, payload, ..Entry::default() };
        let append = AppendEntries {
            previous,
            entries: Entries::collect([(at(1, previous.index.0 + 1), entry)]).unwrap(),
            commit: previous.index,
            round: 1,
            void_transfer: 0,
        };

        rig.forge(1, 2, 1, Message::AppendEntries(append)).unwrap();
        rig.lose_all();
        assert_eq!(rig.voters_at(2), Voters::simple(voters));
    };

    // Each configuration arrives in its own append, so that it becomes active on n2 and the added
    // node becomes a peer.
    let mut rig = led();
    for node in 100..140 {
        append_configuration(&mut rig, &[1, 2, 3, node]);
        append_configuration(&mut rig, &[1, 2, 3]);
    }

    assert_eq!(remembered_peers(&rig, 2), 2 + NON_MEMBERS_MAX, "n1, n3 and the former members");
}

#[test]
fn a_node_whose_addition_was_lost_learns_of_it_in_an_idle_group() {
    // Regression test: the lost entry that added n4 had a higher index than anything committed
    // since, so n4 rejected every `NotMember` as outdated.
    let mut rig = with_two_outside();
    for _ in 0..5 {
        rig.propose(1, "x");
    }
    rig.begin_change(1, add_learner(4));
    rig.deliver_among(&[1, 4]);
    let added = rig.node(4).last().index.0;

    rig.crash(1, 0);
    rig.elect_among(2, &[2, 3]);
    assert!(rig.commit(2) < added);

    rig.run(10_000 * MS);
    assert_eq!(rig.node(4).membership(), Membership::Removed);
    assert_eq!(rig.node(4).last(), rig.node(2).last(), "n4 has the committed log");
    assert!(rig.node(2).last().index.0 < added, "the leader appended no filler entries");
}

#[test]
fn a_leader_remembers_a_bounded_number_of_non_members() {
    // Each non-member reports a log that is longer than the committed one, which is a reason for
    // the leader to replicate to it. The leader does so for only one non-member at a time.
    let mut rig = led();
    rig.propose(1, "x");
    rig.run(100 * MS);
    for non_member in 100..140 {
        rig.forge(non_member, 1, 1, pre_vote(1, 1, 1, (1, 99))).unwrap();
    }

    let appends = rig.take(|e| e.to.0 >= 100 && is_append(e));
    let recipients: Vec<u64> = appends.iter().map(|envelope| envelope.to.0).collect();
    assert_eq!(recipients, [100]);
    assert_eq!(remembered_peers(&rig, 1), 3 + NON_MEMBERS_MAX, "n2, n3, n100 and the others");
}
