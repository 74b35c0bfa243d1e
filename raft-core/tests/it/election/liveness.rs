//! Liveness tests: a node that can make progress becomes leader, and every accepted request
//! eventually completes.
//!
//! The tests use the default options unless they state otherwise.

use raft_core::{
    Capacity, ConfigAction, ConfigChange, Input, LogIndex, Membership, NoLease, NodeId, Options,
    Outcome, Priority, Proposal, ReadFailure, ReadLevel, ReadRequest, Role, Settings,
    TransferRequest, UnknownReason,
};

use crate::{membership::changes::*, rig::*};

/// Returns a three-node group with `options` in which n1 leads and all followers have replied.
pub(crate) fn steady(options: Options) -> Rig {
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig.run(200 * MS);
    rig
}

pub(crate) fn leader(rig: &Rig) -> Option<u64> {
    let leads = |id: &u64| rig.servers[*id as usize - 1].up && rig.node(*id).role() == Role::Leader;
    rig.ids().into_iter().filter(leads).max_by_key(|id| rig.node(*id).term())
}

/// Runs `rounds` rounds of 100 ms, proposing one command per round to the current leader.
pub(crate) fn work(rig: &mut Rig, rounds: u64) {
    for _ in 0..rounds {
        if let Some(id) = leader(rig) {
            let now = rig.now;
            let _refused = rig.at(id).node.propose(now, "x".into());
            rig.drain(id);
        }
        rig.run(100 * MS);
    }
}

#[test]
fn a_stalled_leader_transfers_leadership_and_does_not_campaign_again() {
    let hangs: [fn(&mut Server); 2] = [|s| s.slow_disk = true, |s| s.slow_apply = true];
    for hang in hangs {
        let mut rig = steady(Options::default());
        hang(rig.at(1));
        work(&mut rig, 60);
        let other = leader(&rig).expect("a leader is elected");
        assert_ne!(other, 1);

        let term = rig.node(other).term();
        work(&mut rig, 100);
        assert_eq!(leader(&rig), Some(other), "leadership is stable");
        assert_eq!(rig.node(other).term(), term);
    }
}

#[test]
fn a_leader_that_cannot_apply_transfers_leadership_at_protocol_level_0() {
    let mut options = Options::default();
    options.level = 0;
    let mut rig = steady(options);

    rig.at(1).poison = Some("x");
    work(&mut rig, 100);
    let other = leader(&rig).expect("a leader is elected");
    assert_ne!(other, 1);

    let term = rig.node(other).term();
    work(&mut rig, 100);
    assert_eq!(leader(&rig), Some(other), "leadership is stable");
    assert_eq!(rig.node(other).term(), term);
}

#[test]
fn a_stalled_leader_transfers_leadership_in_a_joint_configuration() {
    let mut rig = steady(Options::default());
    let voters = [1, 2].map(NodeId).to_vec();
    rig.begin_change(1, ConfigAction::ReplaceVoters { voters, explicit_leave: true });
    rig.run(200 * MS);
    assert_eq!(rig.voters_at(1), Voters { current: vec![1, 2], outgoing: vec![1, 2, 3] });

    rig.at(1).slow_apply = true;
    work(&mut rig, 60);
    assert_eq!(leader(&rig), Some(2), "n3 is leaving");
}

#[test]
fn the_leader_stays_if_every_disk_stalls() {
    let mut rig = steady(Options::default());
    for id in 1..=3 {
        rig.at(id).slow_disk = true;
    }
    work(&mut rig, 100);
    assert_eq!(leader(&rig), Some(1));
    assert_eq!(rig.node(1).term().0, 1);

    let now = rig.now;
    assert!(rig.at(1).node.propose(now, "more".into()).is_err(), "proposals are rejected");
}

#[test]
fn an_outage_long_ago_does_not_hide_a_disk_that_hangs() {
    let mut rig = steady(Options::default());
    for id in 1..=3 {
        rig.at(id).slow_disk = true;
    }
    work(&mut rig, 50);

    for id in 1..=3 {
        rig.at(id).slow_disk = false;
        rig.ack(id);
    }
    rig.run(200_000 * MS);
    assert_eq!(leader(&rig), Some(1));
    assert_eq!(rig.node(1).term().0, 1);

    rig.at(1).slow_disk = true;
    work(&mut rig, 60);
    assert_ne!(leader(&rig), Some(1), "the others have disks that work");
}

#[test]
fn a_leader_transfers_leadership_if_only_its_state_machine_failed() {
    let mut rig = steady(Options::default());
    rig.at(2).poison = Some("bad");
    rig.propose(1, "bad");
    rig.run(200 * MS);
    assert!(rig.node(2).apply_halted().is_some() && rig.node(1).apply_halted().is_none());

    rig.crash(1, 0);
    rig.advance_clock(500 * MS);
    rig.elect_among(2, &[2, 3]);
    rig.run(3_000 * MS);
    assert_eq!(leader(&rig), Some(3), "n2 cannot serve requests");
}

#[test]
fn a_node_of_priority_0_leads_only_until_another_has_caught_up() {
    let mut rig = steady(Options::default());
    rig.step(3, Input::SetEligibility { priority: 0, can_lead: true }).unwrap();
    rig.crash(2, 0);
    rig.propose(1, "x");
    rig.run(100 * MS);

    rig.crash(1, 0);
    rig.restart(2);
    rig.run(10_000 * MS);

    assert_eq!(leader(&rig), Some(2), "n2 has caught up");
    assert_eq!(rig.log(2), rig.log(3));
    assert!(rig.at(3).roles.iter().any(|(role, _)| *role == Role::Leader));
}

#[test]
fn a_transfer_without_a_target_avoids_a_voter_that_has_refused() {
    let mut rig = steady(Options::default());
    rig.step(2, Input::SetEligibility { priority: 0, can_lead: true }).unwrap();
    for _ in 0..2 {
        let _refused = rig.step(1, Input::TransferLeader(TransferRequest::default()));
        rig.run(1_000 * MS);
    }
    assert_eq!(leader(&rig), Some(3));
}

#[test]
fn a_transfer_without_a_target_retries_the_voter_that_refused_first() {
    let mut rig = steady(Options::default());
    let hand_over = |rig: &mut Rig, to| {
        rig.step(1, Input::TransferLeader(TransferRequest { to, replace: false })).unwrap();
        rig.run(1_000 * MS);
    };

    for id in [2, 3] {
        rig.step(id, Input::SetEligibility { priority: 0, can_lead: true }).unwrap();
    }
    hand_over(&mut rig, Some(NodeId(3)));

    rig.step(3, Input::SetEligibility { priority: 10, can_lead: true }).unwrap();
    hand_over(&mut rig, None);
    assert_eq!(leader(&rig), Some(1), "n2 had not been asked, and refuses");

    hand_over(&mut rig, None);
    assert_eq!(leader(&rig), Some(3));
}

#[test]
fn a_node_of_priority_0_is_eventually_elected_if_no_other_is_left() {
    let mut rig = steady(Options::default());
    for id in [2, 3] {
        rig.step(id, Input::SetEligibility { priority: 0, can_lead: true }).unwrap();
    }

    rig.crash(1, 0);
    rig.run(3_000 * MS);
    assert_eq!(leader(&rig), None, "a node of priority 1 might still campaign");

    rig.run(3_000 * MS);
    assert!(matches!(leader(&rig), Some(2 | 3)));
}

#[test]
fn a_failed_leader_does_not_wait_for_a_target_whose_disk_hangs() {
    let mut rig = Rig::with(5, with(|o| o.lease = true));
    rig.elect(1);
    rig.run(200 * MS);
    for id in [3, 4, 5] {
        rig.step(id, Input::SetEligibility { priority: 0, can_lead: true }).unwrap();
    }

    rig.at(1).poison = Some("bad");
    rig.propose(1, "bad");
    rig.deliver_all();

    // With leases, each refusal makes the leader append an entry, which n2 cannot persist.
    rig.at(2).slow_disk = true;
    rig.step(1, Input::TransferLeader(TransferRequest { to: Some(NodeId(3)), replace: true }))
        .unwrap();
    rig.run(20_000 * MS);

    assert!(matches!(leader(&rig), Some(3..=5)), "the voters of priority 0 are healthy");
}

#[test]
fn a_departing_voter_campaigns_while_its_departure_is_uncommitted() {
    // Only n2 has persisted the entry that removes or demotes it, and n1 cannot be elected without
    // n2's vote.
    for action in [remove(2), ConfigAction::Demote { node: NodeId(2) }] {
        let mut rig = Rig::with_spares(1, 1, basic_options());
        rig.elect_among(1, &[1]);
        rig.complete_change(1, add_voter(2));
        rig.run(500 * MS);
        assert_eq!(rig.node(2).membership(), Membership::Voter);

        rig.at(1).slow_disk = true;
        rig.change(1, action).unwrap();
        rig.deliver(|e| e.to.0 == 2);
        rig.lose_all();

        for id in [1, 2] {
            rig.crash(id, 0);
        }
        rig.at(1).slow_disk = false;
        for id in [1, 2] {
            rig.restart(id);
        }

        rig.run(5_000 * MS);
        assert!(leader(&rig).is_some(), "no leader was elected");
    }
}

#[test]
fn a_leader_that_is_becoming_a_witness_appends_no_new_entries() {
    let mut rig = steady(Options::default());
    rig.at(2).up = false;
    rig.change(1, ConfigAction::ToWitness { node: NodeId(3) }).unwrap();
    rig.deliver(|e| e.to.0 == 3);
    rig.lose_all();

    rig.crash(1, 0);
    rig.at(2).up = true;
    rig.advance_clock(1_000 * MS);
    rig.elect_among(3, &[2, 3]);
    rig.run(200 * MS);

    let now = rig.now;
    let last = rig.node(3).last();
    assert!(rig.at(3).node.propose(now, "x".into()).is_err(), "a future witness rejects proposals");

    // The change commits once both nodes that store data have the entry.
    rig.restart(1);
    // Each time n3 receives a reply, try to append a newer entry that would still be in flight to
    // the others.
    for _ in 0..100 {
        if leader(&rig) != Some(3) {
            break;
        }
        rig.tick(3);
        rig.deliver(|e| e.to.0 != 3);
        let now = rig.now;
        let _refused = rig.at(3).node.propose(now, "y".into());
        let _refused = rig.change(3, ConfigAction::Refresh);
        assert_eq!(rig.node(3).last(), last);
        rig.drain(3);
        rig.deliver(|e| e.to.0 == 3);
    }

    assert_ne!(rig.node(3).role(), Role::Leader);
    rig.lose_all();
    let longest = [1, 2].map(|id| rig.node(id).last()).into_iter().max();
    assert!(rig.node(3).last() <= longest.unwrap(), "n3 could vote for neither data node");
}

#[test]
fn shortening_the_timeouts_does_not_depose_the_leader() {
    let slow = with(|o| {
        o.election_min_ns = 10_000 * MS;
        o.election_max_ns = 20_000 * MS;
        o.heartbeat_ns = 2_000 * MS;
        o.check_quorum_ns = 20_000 * MS;
    });
    let mut rig = steady(slow);
    rig.run(3_500 * MS);

    let faster: Settings = Options::default().settings();
    rig.complete_change(1, ConfigAction::SetSettings(faster));
    rig.run(2_000 * MS);
    assert_eq!(leader(&rig), Some(1));
    assert_eq!(rig.node(1).term().0, 1);
}

#[test]
fn a_slow_disk_delays_an_election_and_does_not_prevent_it() {
    let mut rig = Rig::with(3, Options::default());
    for id in 1..=3 {
        rig.at(id).slow_disk = true;
    }

    // Each write takes 400 ms, which is longer than any election timeout.
    for _ in 0..40 {
        rig.run(400 * MS);
        for id in 1..=3 {
            while !rig.at(id).disk.pending.is_empty() {
                rig.ack(id);
            }
        }
        if leader(&rig).is_some() {
            return;
        }
    }
    panic!("no leader was elected; the terms are {:?}", [1, 2, 3].map(|id| rig.node(id).term().0));
}

#[test]
fn a_full_store_is_compacted_although_a_member_is_down() {
    let mut rig = steady(Options::default());
    rig.crash(3, 0);
    for _ in 0..500 {
        rig.propose(1, "x");
    }
    rig.run(200 * MS);

    for id in [1, 2] {
        rig.step(id, Input::Capacity(Capacity::ConfigOnly)).unwrap();
    }
    rig.run(200 * MS);
    assert!(rig.at(1).disk.log.len() < 10, "{} entries are left", rig.at(1).disk.log.len());
}

#[test]
fn pending_requests_end_immediately_when_the_state_machine_fails() {
    let mut rig = steady(with(|o| o.apply_inflight_entries_max = 1));
    for id in 1..=3 {
        rig.at(id).poison = Some("bad");
    }
    rig.at(1).slow_apply = true;

    rig.propose(1, "bad");
    let behind = rig.propose(1, "x");
    rig.deliver_all();
    let read = rig.read(1);
    let now = rig.now;
    let low = Proposal { payload: "y".into(), priority: Priority::Low, ..Proposal::default() };
    rig.at(1).node.propose_with(now, low).unwrap();

    rig.step(1, Input::ApplyFailed(LogIndex(2))).unwrap();
    let queues = rig.node(1).queues();
    assert_eq!(queues.proposals, 0);
    assert_eq!(queues.deferred, 0);
    assert_eq!(queues.reads, 0);

    let unknown = Outcome::Unknown(UnknownReason::ApplyHalted);
    let ended = |(first, count, outcome): &(raft_core::Ticket, u64, Outcome)| {
        (first.0..first.0 + count).contains(&behind.0) && *outcome == unknown
    };
    assert!(rig.at(1).ends.iter().any(ended), "{:?}", rig.at(1).ends);
    assert!(rig.at(1).failed_reads.iter().any(|(ticket, _)| *ticket == read));
}

#[test]
fn a_local_read_fails_if_its_minimum_index_never_commits() {
    let mut rig = steady(Options::default());
    rig.propose(1, "x");
    rig.deliver(|e| e.to.0 == 3);
    for id in [1, 2] {
        rig.crash(id, 0);
    }
    rig.lose_all();

    let min_index = rig.node(3).last().index;
    let request = ReadRequest { level: ReadLevel::Local, min_index, deadline: None };
    rig.step(3, Input::ReadWith(request)).unwrap();
    rig.run(10_000 * MS);
    assert_eq!(rig.at(3).failed_reads.len(), 1);
}

#[test]
fn the_lease_resumes_after_the_target_of_a_transfer_crashes() {
    let mut rig = steady(with(|o| o.lease = true));
    let to = Some(NodeId(2));
    rig.step(1, Input::TransferLeader(TransferRequest { to, replace: false })).unwrap();
    assert_eq!(rig.node(1).lease(), Err(NoLease::Transferring { to: NodeId(2) }));

    rig.crash(2, 0);
    rig.run(5_000 * MS);
    assert!(rig.node(1).lease().is_ok(), "{:?}", rig.node(1).lease());
}

#[test]
fn the_lease_resumes_when_the_leaders_own_write_completes_last() {
    let mut rig = steady(with(|o| o.lease = true));
    let to = Some(NodeId(2));
    let last_before = rig.node(1).last();
    rig.step(1, Input::TransferLeader(TransferRequest { to, replace: false })).unwrap();
    rig.crash(2, 0);
    rig.at(1).slow_disk = true;

    // The leader aborts the transfer by appending an entry, which n3 persists before the leader
    // does.
    for _ in 0..100 {
        if rig.node(3).last() == last_before {
            rig.run(50 * MS);
        }
    }
    assert_eq!(rig.progress(1, 3).matched, last_before.index.0 + 1);
    assert_eq!(rig.commit(1), last_before.index.0);
    assert!(rig.node(1).lease().is_err());

    rig.ack(1);
    rig.run(200 * MS);
    assert!(rig.node(1).lease().is_ok(), "{:?}", rig.node(1).lease());
}

#[test]
fn the_low_priority_quota_is_released_entry_by_entry() {
    // A bulk loader keeps two 200 kB proposals pending. The queue has room for 20 of them.
    let mut rig = steady(Options::default());
    for round in 0..100 {
        let now = rig.now;
        let payload = vec![7; 200_000].into();
        let low = Proposal { payload, priority: Priority::Low, ..Proposal::default() };
        let accepted = rig.at(1).node.propose_with(now, low);
        assert!(accepted.is_ok(), "{round}: {accepted:?}");

        // The followers get only the previous proposal, because n1 has not sent the new one yet.
        rig.deliver(|e| e.to.0 != 1);
        rig.drain(1);
        rig.deliver(|e| e.to.0 == 1);
    }
}

#[test]
fn a_member_that_keeps_up_like_the_voters_is_ready() {
    // More entries are in flight to each follower than `ready_lag_max` allows a ready member to
    // lack.
    let mut rig = Rig::with_spares(3, 1, with(|o| o.ready_lag_max = 5));
    rig.elect_among(1, &[1, 2, 3]);
    rig.run(200 * MS);

    let wanted = ConfigChange { expect: None, action: add_voter(4), force: false };
    let now = rig.now;
    rig.at(1).node.change(now, wanted).unwrap();
    rig.drain(1);

    for _ in 0..200 {
        for _ in 0..20 {
            rig.propose(1, "x");
        }
        let in_flight = rig.take(|_| true);
        rig.advance_clock(MS);
        for envelope in in_flight {
            let _refused = rig.receive(envelope);
        }
        if rig.voters_at(1).current.contains(&4) {
            return;
        }
    }

    panic!("n4 was not promoted: {:?}", rig.node(1).peer_readiness(NodeId(4)));
}

#[test]
fn readiness_depends_only_on_the_log_at_protocol_level_0() {
    let mut rig = steady(with(|o| {
        o.level = 0;
        o.ready_lag_max = 5;
    }));
    work(&mut rig, 10);

    let fourth = rig.add_blank();
    rig.begin_change(1, add_voter(fourth));
    work(&mut rig, 10);
    assert_eq!(rig.voters_at(1).current, [1, 2, 3, fourth]);

    rig.step(1, Input::TransferLeader(TransferRequest::default())).unwrap();
    rig.run(1_000 * MS);
    assert!(leader(&rig).is_some_and(|id| id != 1));
}

#[test]
fn a_linearizable_read_ends_when_its_member_becomes_a_witness() {
    let mut rig = steady(Options::default());
    rig.at(3).slow_apply = true;
    rig.propose(1, "x");
    rig.run(100 * MS);

    let request =
        ReadRequest { level: ReadLevel::Linearizable, min_index: LogIndex(0), deadline: None };
    let now = rig.now;
    let ticket = rig.at(3).node.read_with(now, request).unwrap();
    rig.drain(3);
    rig.deliver_all();

    rig.complete_change(1, ConfigAction::ToWitness { node: NodeId(3) });
    assert!(rig.at(3).ready.is_empty(), "its machine never saw that entry");
    assert_eq!(rig.at(3).failed_reads, [(ticket, ReadFailure::ApplyHalted)]);
}

#[test]
fn a_local_read_ends_when_its_member_becomes_a_witness() {
    let mut rig = steady(Options::default());
    rig.at(3).slow_apply = true;
    rig.propose(1, "x");
    rig.run(100 * MS);

    let now = rig.now;
    let min_index = LogIndex(rig.commit(3));
    let late = ReadRequest { level: ReadLevel::Local, min_index, deadline: None };
    let ticket = rig.at(3).node.read_with(now, late).unwrap();

    rig.complete_change(1, ConfigAction::ToWitness { node: NodeId(3) });
    rig.run(200 * MS);
    assert_eq!(rig.node(3).membership(), Membership::Witness);
    assert!(rig.at(3).ready.is_empty(), "its machine never saw that entry");
    assert_eq!(rig.at(3).failed_reads, [(ticket, ReadFailure::ApplyHalted)]);
}

#[test]
fn a_sole_voter_campaigns_regardless_of_its_priority() {
    let mut rig = Rig::with(1, with(|o| o.priority = 0));
    rig.run(5_000 * MS);
    assert_eq!(rig.node(1).role(), Role::Leader);
}
