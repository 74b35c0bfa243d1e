//! Tests of a node's status, health, counters and entry lookups, in every role.
//!
//! A status is a consistent view of the node at one point in time.

use raft_core::{Input, Lifecycle, LogIndex, Look, Membership, Node, NodeId, Role};

use crate::{
    recovery::lifecycle::{blanks, bootstrap_request, try_bootstrap},
    rig::*,
};

#[test]
fn the_status_reports_role_log_peers_and_counters() {
    let mut rig = led();
    rig.propose(1, "x");
    rig.deliver_all();
    rig.advance_clock(3 * MS);
    rig.step(1, Input::Tick).unwrap();

    let status = rig.node(1).status();
    assert_eq!(status.role, Role::Leader);
    assert_eq!(status.membership, Membership::Voter);
    assert_eq!(status.lifecycle, Lifecycle::Running);
    assert_eq!(status.node, NodeId(1));
    assert_eq!(status.commit, LogIndex(2));
    assert_eq!(status.last, at(1, 2));
    assert_eq!(status.configuration_index, LogIndex(0));
    assert!(status.configuration_committed);
    assert_eq!(status.time_in_role_ns(), 3 * MS);
    assert_eq!(status.answer_age_ns(NodeId(2)), Some(3 * MS));
    assert_eq!(status.answer_age_ns(NodeId(9)), None);

    let peer = status.peers[0];
    assert_eq!(peer.peer, NodeId(2));
    assert_eq!(peer.matched, LogIndex(2));
    assert_eq!(peer.applied, LogIndex(1));

    let counters = status.counters;
    assert_eq!(counters.elections_started, 1);
    assert_eq!(counters.elections_won, 1);
    assert_eq!(counters.entries_appended, 2);
    assert_eq!(counters.entries_committed, 2);
    let kind = |name| raft_core::Message::NAMES.iter().position(|n| *n == name).unwrap();
    assert_eq!(counters.sent[kind("RequestVote")], 2);
    assert_eq!(counters.received[kind("VoteReply")], 1, "the other came too late");
    assert!(counters.received[kind("AppendReply")] >= 4);

    let text = status.to_string();
    assert!(text.contains("n1 Voter Leader term 1") && text.contains("n2"), "{text}");

    rig.crash(2, 0);
    rig.restart(2);
    rig.expire(2);
    let status = rig.node(2).status();
    assert_eq!(status.votes, [NodeId(2)]);
    assert_eq!(status.contact, None);

    // The status is still available after the node has halted.
    rig.step(3, Input::Shutdown).unwrap();
    let text = rig.node(3).status().to_string();
    assert!(text.ends_with("halted: the driver shut the node down"), "{text}");
}

#[test]
fn a_fresh_node_is_small() {
    assert!(size_of::<Node>() <= 2_048, "{}", size_of::<Node>());
}

#[test]
fn message_names_are_in_the_order_of_the_counters() {
    let mut rig = led();
    let before = *rig.node(2).counters();
    rig.forge(3, 2, 2, request_vote(1, 9)).unwrap();
    let after = rig.node(2).counters();
    let at = raft_core::Message::NAMES.iter().position(|n| *n == "RequestVote").unwrap();
    assert_eq!(after.received[at], before.received[at] + 1);

    rig.forge(3, 2, 1, request_vote(1, 9)).unwrap_err();
    assert_eq!(rig.node(2).counters().received[at], before.received[at] + 1, "not if refused");
}

#[test]
fn health_distinguishes_live_lagging_and_stale() {
    let mut options = basic_options();
    options.lagging_entries = 2;
    options.stale_ns = 500 * MS;
    let mut rig = Rig::with(3, options);
    assert!(rig.node(2).status().health().stale, "n2 has had no contact with a leader");

    rig.elect(1);
    let health = |rig: &Rig, id| rig.node(id).status().health();
    for id in 1..=3 {
        let flags = health(&rig, id);
        assert!(flags.live && !flags.lagging && !flags.stale, "n{id}: {flags:?}");
    }

    rig.at(2).slow_apply = true;
    for _ in 0..3 {
        rig.propose(1, "x");
        rig.deliver_all();
    }
    let flags = health(&rig, 2);
    assert!(flags.live && flags.lagging && !flags.stale, "{flags:?}");

    rig.crash(1, 0);
    rig.advance_clock(499 * MS);
    rig.step(3, Input::Read).unwrap_err();
    assert!(health(&rig, 3).live);

    rig.advance_clock(MS);
    rig.step(3, Input::Read).unwrap_err();
    let flags = health(&rig, 3);
    assert!(!flags.live && flags.lagging && flags.stale, "{flags:?}");

    // A leader without a quorum is not live, even if check-quorum is disabled and it does not step
    // down.
    rig.restart(1);
    rig.elect(1);
    rig.lose_all();
    rig.advance_clock(300 * MS);
    rig.step(1, Input::Tick).unwrap();
    assert!(!health(&rig, 1).live);
}

#[test]
fn a_follower_measures_its_lag_against_the_leaders_commit_index() {
    let mut options = basic_options();
    options.lagging_entries = 2;
    options.snapshot_entries = 4;
    options.snapshot_keep_entries = 0;
    options.retained_entries_max = 0;
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig.crash(3, 0);
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_all();
    }

    // While the snapshot is in flight, heartbeats tell n3 how far behind it is.
    rig.slow_parcels = true;
    rig.restart(3);
    rig.run(200 * MS);
    let status = rig.node(3).status();
    assert_eq!(status.commit, LogIndex(1));
    assert_eq!(status.known_commit, LogIndex(9));
    assert!(status.health().live && status.health().lagging, "{:?}", status.health());
}

#[test]
fn get_entry_returns_the_entry_or_its_location() {
    let mut rig = led();
    rig.propose(1, "x");
    let look = rig.node(1).get_entry(LogIndex(2));
    let Look::Entry { position, entry, committed } = look else { panic!("{look:?}") };
    assert_eq!(position, at(1, 2));
    assert!(!committed);
    assert_eq!(entry.payload.as_ref(), &b"x"[..]);

    rig.deliver_all();
    let look = rig.node(1).get_entry(LogIndex(2));
    assert!(matches!(look, Look::Entry { committed: true, .. }));
    let first = LogIndex(1);
    assert_eq!(rig.node(1).get_entry(LogIndex(0)), Look::Compacted { first });
    assert_eq!(rig.node(1).get_entry(LogIndex(3)), Look::NotYet { last: LogIndex(2) });

    rig.crash(1, 0);
    rig.restart(1);
    let on_disk = Look::OnDisk { position: at(1, 2), committed: false };
    assert_eq!(rig.node(1).get_entry(LogIndex(2)), on_disk, "the driver's store has it");

    let mut bootstrapped = blanks(1);
    let mut bootstrap = bootstrap_request(&[1]);
    bootstrap.position = at(4, 10);
    try_bootstrap(&mut bootstrapped, 1, bootstrap).unwrap();
    let first = LogIndex(11);
    assert_eq!(bootstrapped.node(1).get_entry(LogIndex(10)), Look::Compacted { first });
}

#[test]
fn the_leader_hint_names_only_members() {
    // The sender n9 acts as leader but is not in n2's configuration.
    let mut rig = Rig::with(3, basic_options());
    rig.forge(9, 2, 4, append((0, 0), &[], 0, 1)).unwrap();
    assert_eq!(rig.node(2).leader_hint(), None);
    rig.forge(3, 2, 5, append((0, 0), &[], 0, 1)).unwrap();
    assert_eq!(rig.node(2).leader_hint(), Some(NodeId(3)));
}

#[test]
fn a_node_that_halted_is_not_shown_as_a_leader_or_candidate() {
    // A client that routes by role must not be directed to a halted node.
    let assert_shown_as_halted = |rig: &Rig| {
        let status = rig.node(1).status();
        let has_no_role_details = status.peers.is_empty()
            && status.votes.is_empty()
            && status.quorum_contact.is_none()
            && status.lease.is_err();
        assert!(has_no_role_details, "{status}");
        assert_eq!(status.role, Role::Follower, "{status}");
        assert_eq!(status.leader, None, "{status}");
        assert_eq!(status.lifecycle, Lifecycle::Halted);
        assert!(status.halted.is_some());

        let text = status.to_string();
        assert!(text.starts_with("n1 Voter HALTED term "), "{text}");
        assert!(text.ends_with("; halted: the driver shut the node down"), "{text}");
        for role in ["Leader", "Candidate", "Follower"] {
            assert!(!text.contains(role), "{text}");
        }
        assert_eq!(rig.node(1).leader_hint(), None);
    };

    for role in [Role::Leader, Role::Candidate, Role::PreCandidate] {
        let mut rig = Rig::with(3, with(|o| o.pre_vote = role == Role::PreCandidate));
        rig.expire(1);
        if role == Role::Leader {
            rig.deliver_all();
        }
        assert_eq!(rig.node(1).role(), role);

        // Check the status both before and after the `Halted` output has been polled.
        rig.step_only(1, Input::Shutdown).unwrap();
        assert_shown_as_halted(&rig);
        rig.drain(1);
        assert_shown_as_halted(&rig);
        assert_eq!(rig.node(1).role(), Role::Follower, "`Node::role` agrees with the status");
    }
}
