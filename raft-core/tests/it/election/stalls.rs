//! Tests of temporarily stalled disks, state machines and members: which node leads during and
//! after the stall, and how soon the group recovers. Progress is measured in applied entries.

use std::collections::BTreeMap;

use raft_core::{
    Capacity, ConfigAction, Incarnation, Input, LogIndex, NodeId, Options, ProposeError, Rejected,
    Role, Stall,
};

use crate::{
    election::liveness::{leader, steady, work},
    membership::changes::{add_voter, remove},
    rig::*,
};

/// Returns the highest applied index of any node.
fn highest_applied(rig: &Rig) -> u64 {
    rig.ids().into_iter().map(|id| rig.node(id).applied().0).max().unwrap()
}

/// Stalls all disks for `seconds` seconds while a client keeps writing.
fn outage(rig: &mut Rig, seconds: u64) {
    for id in 1..=3 {
        rig.at(id).slow_disk = true;
    }
    work(rig, 10 * seconds);

    for id in 1..=3 {
        rig.at(id).slow_disk = false;
        rig.ack(id);
    }
}

/// Makes the state machine of node `id` apply everything that is queued for it.
fn catch_up(rig: &mut Rig, id: u64) {
    rig.at(id).slow_apply = false;
    while !rig.at(id).lane.is_empty() {
        if let Some(done) = rig.execute_next(id) {
            rig.step(id, done).unwrap();
        }
    }
}

#[test]
fn one_outage_does_not_hide_the_next_leader_that_hangs() {
    for seconds in [5, 60, 600] {
        let mut rig = steady(Options::default());
        outage(&mut rig, seconds);
        work(&mut rig, 100);
        assert_eq!(leader(&rig), Some(1), "the stall affected all nodes");
        assert_eq!(rig.node(1).term().0, 1);

        rig.at(1).slow_disk = true;
        let before = highest_applied(&rig);
        work(&mut rig, 60);
        assert_ne!(leader(&rig), Some(1), "after an outage of {seconds} s");
        assert!(highest_applied(&rig) > before + 15, "{} writes", highest_applied(&rig) - before);
    }
}

#[test]
fn an_outage_of_an_idle_group_is_not_remembered_for_its_whole_length() {
    let mut rig = steady(Options::default());
    outage(&mut rig, 600);
    rig.run(1_000 * MS);

    rig.at(1).slow_disk = true;
    work(&mut rig, 400);
    assert_ne!(leader(&rig), Some(1), "half a minute at most");
}

/// Keeps a client writing for the duration of ten disk writes, where each write on server `id`
/// takes `write_ms(id)` milliseconds.
fn write_slowly(rig: &mut Rig, write_ms: impl Fn(u64) -> u64) {
    for id in 1..=3 {
        rig.at(id).slow_disk = true;
    }

    let mut began = BTreeMap::new();
    for _ in 0..write_ms(1) / 10 {
        work(rig, 1);
        for id in 1..=3 {
            while let Some((write, _)) = rig.at(id).disk.pending.front() {
                let write = (id, write.ack.sequence());
                let now = rig.now;
                let started = *began.entry(write).or_insert(now);
                if now.since(started) < write_ms(id) * MS {
                    break;
                }
                rig.ack_nth(id, 0).unwrap();
            }
        }
    }
}

#[test]
fn a_group_with_uniformly_slow_disks_keeps_its_leader_and_commits() {
    // The leader's disk is either the fastest or the slowest in the group.
    for slower in [0, 200] {
        for write_ms in [1_000, 5_000, 20_000] {
            let mut rig = steady(Options::default());
            let term = rig.node(1).term();
            let before = highest_applied(&rig);

            write_slowly(&mut rig, |id| write_ms + if id == 1 { slower } else { 100 });
            let case = format!("{write_ms} ms a write, {slower} ms more at the leader");
            assert_eq!(leader(&rig), Some(1), "{case}");
            assert_eq!(rig.node(1).term(), term, "{case}");
            let applied = highest_applied(&rig) - before;
            assert!(applied > 10, "{case}: only {applied} entries were applied");
        }
    }
}

#[test]
fn a_stalled_follower_lets_another_node_win_the_election() {
    for wait in 0..20 {
        let mut rig = steady(Options::default());
        rig.at(2).slow_apply = true;
        work(&mut rig, 50);
        rig.run(wait * 37 * MS);

        rig.crash(1, 0);
        let before = highest_applied(&rig);
        work(&mut rig, 20);
        assert_eq!(leader(&rig), Some(3), "after {wait} times 37 ms");
        assert!(highest_applied(&rig) > before);
    }
}

#[test]
fn a_stalled_node_does_not_campaign_until_some_work_completes() {
    let mut rig = steady(Options::default());
    rig.at(1).slow_apply = true;
    work(&mut rig, 60);
    let next = leader(&rig).unwrap();
    assert_ne!(next, 1);

    // Make the third node ineligible and crash the new leader, so that only n1 can lead.
    let third = if next == 2 { 3 } else { 2 };
    rig.step(third, Input::SetEligibility { priority: 10, can_lead: false }).unwrap();
    rig.crash(next, 0);
    rig.run(20_000 * MS);
    assert_eq!(rig.node(1).role(), Role::Follower);

    catch_up(&mut rig, 1);
    let before = highest_applied(&rig);
    work(&mut rig, 20);
    assert_eq!(leader(&rig), Some(1));
    assert!(highest_applied(&rig) > before);
}

#[test]
fn a_stalled_node_campaigns_if_no_other_node_can_win() {
    let mut rig = steady(Options::default());
    rig.crash(3, 0);
    rig.at(2).slow_apply = true;
    work(&mut rig, 50);

    rig.crash(1, 0);
    rig.restart(3);
    let before = rig.node(2).last().index;
    work(&mut rig, 100);
    assert_eq!(leader(&rig), Some(3), "n3 has caught up and is not stalled");
    assert!(rig.node(3).applied() > before);
}

#[test]
fn the_status_reports_the_kind_and_age_of_a_stall() {
    let mut rig = steady(Options::default());
    let idle = rig.node(1).status();
    assert_eq!(idle.stall, None);
    assert_eq!(idle.work_ages_ns(), [None; 3]);

    for id in 1..=3 {
        rig.at(id).slow_disk = true;
    }
    work(&mut rig, 100);
    for id in 1..=3 {
        let status = rig.node(id).status();
        let [write, apply, install] = status.work_ages_ns();
        assert!(write.unwrap() >= 9_000 * MS && apply.is_none() && install.is_none());
        assert_eq!(status.stall, Some(Stall::Disk), "n{id}");
        assert!(!status.health().live, "n{id}");
    }
    let now = rig.now;
    assert_eq!(rig.at(1).node.propose(now, "x".into()), Err(ProposeError::DiskHangs));

    for id in 1..=3 {
        rig.at(id).slow_disk = false;
        rig.at(id).slow_apply = true;
        rig.ack(id);
    }
    work(&mut rig, 100);
    let status = rig.node(2).status();
    assert!(status.work_ages_ns()[1].unwrap() >= 9_000 * MS, "{status}");
    assert_eq!(status.stall, Some(Stall::Machine));
    assert!(!status.health().live);
    let refused = rig.step(1, Input::Propose("x".into()));
    assert_eq!(refused, Err(Rejected::MachineHangs));

    for id in 1..=3 {
        catch_up(&mut rig, id);
    }
    rig.run(200 * MS);
    let status = rig.node(1).status();
    assert_eq!(status.stall, None);
    assert!(status.health().live);

    rig.step(1, Input::Capacity(Capacity::None)).unwrap();
    assert_eq!(rig.node(1).stall(), Some(Stall::Store));
}

#[test]
fn a_member_catches_up_promptly_after_a_long_absence() {
    for seconds in [5, 60, 130] {
        let mut rig = steady(with(|o| {
            o.snapshot_entries = 20;
            o.snapshot_keep_entries = 5;
            o.retained_entries_max = 5;
        }));
        rig.crash(3, 0);
        work(&mut rig, 10 * seconds);
        rig.restart(3);

        // With n2 down, the group needs n3 for a quorum.
        rig.crash(2, 0);
        let before = highest_applied(&rig);
        work(&mut rig, 5);
        assert!(highest_applied(&rig) > before, "away for {seconds} s");
        assert!(rig.node(3).applied() > LogIndex(10 * seconds), "{}", rig.node(3).status());
    }
}

#[test]
fn the_leader_distinguishes_a_replaced_disk_from_a_dead_member() {
    // The configuration records the incarnation of each added member, so both leaders in this test
    // know it.
    let mut rig = Rig::with_spares(1, 2, basic_options());
    rig.elect_among(1, &[1]);
    for id in [2, 3] {
        rig.complete_change(1, add_voter(id));
        rig.run(300 * MS);
    }

    rig.crash(3, 0);
    rig.run(2_000 * MS);
    let third = |rig: &Rig| rig.node(1).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
    assert!(third(&rig).silent);
    assert_eq!(third(&rig).replaced_by, None);

    rig.restart_on_new_disk(3, Incarnation(999));
    rig.run(1_000 * MS);
    assert_eq!(third(&rig).replaced_by, Some(Incarnation(999)));
    assert!(rig.node(1).status().to_string().contains("replaced"), "{}", rig.node(1).status());

    // The next leader also detects the replaced disk.
    rig.elect_among(2, &[1, 2]);
    rig.run(1_000 * MS);
    let seen = rig.node(2).peers().find(|peer| peer.peer == NodeId(3)).unwrap();
    assert_eq!(seen.replaced_by, Some(Incarnation(999)));

    // Repair the group as the status advises: remove n3 and add it with its new incarnation.
    rig.complete_change(2, remove(3));
    let node = NodeId(3);
    let incarnation = Incarnation(999);
    rig.complete_change(2, ConfigAction::AddVoter { node, incarnation, witness: false });
    rig.crash(1, 0);
    let before = highest_applied(&rig);
    work(&mut rig, 5);
    assert!(highest_applied(&rig) > before, "n3 counts");
    assert_eq!(rig.node(2).peers().find(|peer| peer.replaced_by.is_some()), None);
}

/// Restarts n1 and returns the number of milliseconds until it is leader again.
fn restart_and_time_election(rig: &mut Rig) -> u64 {
    rig.crash(1, 0);
    rig.restart(1);

    let from = rig.now;
    while rig.node(1).role() != Role::Leader {
        rig.run(MS);
    }
    rig.propose(1, "x");
    rig.now.since(from) / MS
}

#[test]
fn a_sole_voter_campaigns_immediately_after_a_restart() {
    for priority in [10, 1, 0] {
        let mut rig = Rig::with(1, with(|o| o.priority = priority));
        rig.run(5_000 * MS);
        assert!(restart_and_time_election(&mut rig) <= 2, "priority {priority}");
        rig.run(MS);
        assert_eq!(rig.node(1).applied(), rig.node(1).last().index, "the proposal is applied");
    }
}

#[test]
fn a_sole_voter_waits_until_its_vote_promise_expires() {
    // The other voters are being removed. As far as n1 knows, the change is not committed, so its
    // leader may still be active.
    let mut rig = steady(Options::default());
    rig.advance_clock(1_000 * MS);
    rig.elect(2);
    rig.run(200 * MS);

    let voters = vec![NodeId(1)];
    rig.begin_change(2, ConfigAction::ReplaceVoters { voters, explicit_leave: false });
    while rig.voters_at(1) != Voters::simple(&[1]) {
        rig.deliver(|_| true);
    }

    rig.lose_all();
    rig.crash(2, 0);
    rig.crash(3, 0);
    let promise = rig.at(1).disk.hard.promise_ns / MS;
    assert!(promise > 0, "it followed n2");

    let took = restart_and_time_election(&mut rig);
    assert!((promise..=promise + 2).contains(&took), "{took} ms for a promise of {promise}");
}
