//! Tests of a wiped disk that keeps its incarnation, in groups whose disks have ids.

use raft_core::{
    AppendReply, AppendResult, Boot, BootId, Bootstrap, ConfigAction, Configuration, DisableReason,
    DiskId, Envelope, Fork, GroupId, HardState, Incarnation, Input, Instant, Lifecycle, LogIndex,
    Message, Node, NodeId, Options, Output, RecoveryPlan, Role, SendSnapshot,
    chunk::{ChunkMessage, ChunkOptions, ChunkSender, SenderOutput},
    fork, inspect,
};

use crate::{
    membership::changes::{add_learner, add_voter, remove},
    rig::*,
};

/// Boots node `id` so that its disk gets an id.
fn start(rig: &mut Rig, id: u64) {
    rig.advance_clock(1);
    rig.restart_with(id, |boot| boot.omits_disk_id = false).unwrap();
}

/// Cuts the power of node `id`, and boots it from what its disk has encoded.
fn restart(rig: &mut Rig, id: u64) {
    rig.crash(id, 0);
    let hard = &mut rig.at(id).disk.hard;
    *hard = HardState::decode(hard.encode()).unwrap();
    start(rig, id);
}

/// Starts node `id` on an empty disk under its old incarnation. Unless the disk `is_blank`, the
/// node takes itself for an initial voter again.
fn wipe(rig: &mut Rig, id: u64, is_blank: bool) {
    rig.crash(id, 0);
    let server = rig.at(id);
    server.disk = Disk::empty(hard_state(id));
    server.blank = is_blank;
    start(rig, id);
}

/// Returns a group of `voters` led by n1, in which no follower has heard from another one.
fn group_with(voters: u64, options: Options) -> Rig {
    let mut rig = Rig::with(voters, options);
    (1..=voters).for_each(|id| start(&mut rig, id));
    rig.elect(1);
    rig.run(SECOND);
    rig
}

fn group() -> Rig {
    group_with(3, Options::default())
}

/// Commits a write on n1 and n2 while n3 is down, and stops n1.
fn commit_without_n3(rig: &mut Rig) {
    rig.crash(3, 0);
    rig.propose(1, "x");
    rig.run(100 * MS);
    assert_eq!(rig.commit(1), rig.node(2).last().index.0);
    rig.crash(1, 0);
    restart(rig, 3);
}

fn join(rig: &mut Rig, action: impl FnOnce(u64) -> ConfigAction) -> u64 {
    let id = rig.add_blank();
    start(rig, id);
    rig.begin_change(1, action(id));
    rig.run(SECOND);
    assert_eq!(rig.commit(id), rig.commit(1));
    id
}

fn knows(rig: &mut Rig, id: u64, peer: u64) -> bool {
    let disk = rig.at(peer).disk.hard.disk;
    rig.at(id).disk.hard.disk_of(NodeId(peer), hard_state(peer).incarnation) == Some(disk)
}

fn is_quarantined(rig: &Rig, id: u64) -> bool {
    rig.node(id).disabled() == Some(DisableReason::MustRejoin)
}

/// Returns the peers that n1 reports as wiped.
fn reported(rig: &Rig) -> Vec<u64> {
    rig.node(1).peers().filter(|peer| peer.wiped).map(|peer| peer.peer.0).collect()
}

fn is_disks(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Disks(_))
}

#[track_caller]
fn assert_healthy(rig: &mut Rig) {
    rig.run(2 * SECOND);
    let [leader] = rig.leader_ids()[..] else { panic!("no single leader") };
    rig.propose(leader, "y");
    rig.run(SECOND);
    for id in rig.ids() {
        assert_eq!(rig.node(id).lifecycle(), Lifecycle::Running, "n{id}");
        assert_eq!(rig.commit(id), rig.node(leader).last().index.0, "n{id}");
    }
    assert!(rig.node(leader).peers().all(|peer| !peer.wiped));
}

#[test]
fn a_restarted_follower_refuses_a_wiped_voter_that_it_knows_only_through_the_leader() {
    for options in [Options::default(), basic_options()] {
        let mut rig = group_with(3, options);
        commit_without_n3(&mut rig);
        let committed = rig.node(2).last();
        wipe(&mut rig, 2, false);
        rig.run(3 * SECOND);
        assert_eq!(rig.leader_ids().iter().filter(|id| **id != 1).count(), 0);
        assert!(is_quarantined(&rig, 2));

        restart(&mut rig, 2);
        assert_eq!(rig.node(2).lifecycle(), Lifecycle::Quarantined);
        restart(&mut rig, 1);
        rig.run(3 * SECOND);
        assert_eq!(rig.node(3).term_at(committed.index), Some(committed.term));
    }
}

#[test]
fn a_wiped_voter_does_not_vote_twice_in_a_term() {
    let mut rig = group_with(3, basic_options());
    rig.elect_among(2, &[2, 3]);
    let term = rig.node(2).term();

    // n1 has missed that election, and campaigns in the same term.
    rig.step(1, Input::StepDown).unwrap();
    wipe(&mut rig, 3, false);
    rig.expire(1);
    rig.deliver_among(&[1, 3]);
    assert_eq!(rig.node(3).vote(), Some(NodeId(1)));
    assert_eq!((rig.node(1).term(), rig.node(1).role()), (term, Role::Candidate));
}

#[test]
fn a_wiped_leader_that_campaigns_gets_no_vote_and_raises_no_term() {
    let mut rig = group_with(3, basic_options());
    wipe(&mut rig, 1, false);
    for _ in 0..3 {
        rig.lose_all();
        rig.expire(1);
    }
    rig.deliver_all();
    assert_eq!(rig.election_state(2), follower_in_term(1).voted_for(1));
    assert!(is_quarantined(&rig, 1));
}

#[test]
fn a_leader_reports_any_wiped_member_until_it_is_replaced() {
    let add_witness = |id| ConfigAction::AddVoter {
        node: NodeId(id),
        incarnation: Incarnation(0),
        witness: true,
    };
    let actions: [&dyn Fn(u64) -> ConfigAction; 3] = [&add_learner, &add_voter, &add_witness];
    for action in actions {
        let mut rig = group();
        let id = join(&mut rig, action);
        assert!(knows(&mut rig, 2, id) && knows(&mut rig, id, 2));

        wipe(&mut rig, id, true);
        rig.run(SECOND);
        assert_eq!(reported(&rig), [id]);
        assert!(rig.node(1).status().to_string().contains("wiped"));
        assert!(is_quarantined(&rig, id));
        assert_eq!(rig.node(id).last().index, LogIndex::ZERO);

        rig.complete_change(1, remove(id));
        rig.at(id).disk = Disk::empty(hard_state(id));
        rig.at(id).disk.hard.incarnation = Incarnation(999);
        start(&mut rig, id);
        rig.begin_change(1, action(id));
        assert_healthy(&mut rig);
    }
}

#[test]
fn a_wiped_disk_that_bootstraps_again_is_refused() {
    let bootstrap = |rig: &mut Rig, id: u64| {
        wipe(rig, id, true);
        let voters = (1..=3).map(|id| (NodeId(id), hard_state(id).incarnation));
        let request = Bootstrap::new(Configuration::with_lives(voters).unwrap());
        rig.step(id, Input::Bootstrap(Box::new(request))).unwrap();
    };
    let mut rig = Rig::with(3, Options::default());
    (1..=3).for_each(|id| bootstrap(&mut rig, id));
    rig.elect(1);
    rig.run(SECOND);

    commit_without_n3(&mut rig);
    bootstrap(&mut rig, 2);
    rig.run(3 * SECOND);
    assert_ne!(rig.node(3).role(), Role::Leader);
    assert!(is_quarantined(&rig, 2));
}

#[test]
fn a_member_that_was_away_learns_the_disks_with_its_snapshot() {
    let mut rig = group_with(
        3,
        with(|options| {
            options.snapshot_keep_entries = 0;
            options.retained_entries_max = 1;
        }),
    );
    rig.crash(3, 0);
    let id = join(&mut rig, add_voter);
    rig.step(1, Input::TakeSnapshot).unwrap();
    rig.step(1, Input::Compact(LogIndex(rig.commit(1)))).unwrap();
    assert!(!knows(&mut rig, 3, id));

    restart(&mut rig, 3);
    rig.run(2 * SECOND);
    assert!(rig.node(3).snapshot().is_some());
    assert!(knows(&mut rig, 3, id));
}

#[test]
fn a_leader_repeats_its_bindings_until_they_are_durable_and_then_stops() {
    let mut rig = group();
    rig.at(3).slow_disk = true;
    let id = rig.add_blank();
    start(&mut rig, id);
    rig.begin_change(1, add_learner(id));
    rig.run(200 * MS);
    assert!(!knows(&mut rig, 3, id));

    rig.crash(3, 0);
    rig.at(3).slow_disk = false;
    start(&mut rig, 3);
    rig.run(SECOND);
    assert!(knows(&mut rig, 3, id));

    rig.tick(1);
    assert_eq!(rig.take(is_disks), []);
}

#[test]
fn the_bound_disk_is_welcome_after_a_start_on_an_empty_volume() {
    let mut rig = group();
    let disk = rig.at(2).disk.clone();
    wipe(&mut rig, 2, false);
    rig.run(SECOND);
    assert_eq!(reported(&rig), [2]);

    rig.crash(2, 0);
    rig.at(2).disk = disk;
    start(&mut rig, 2);
    assert_healthy(&mut rig);
}

#[test]
fn a_disk_that_only_some_members_took_for_the_first_is_quarantined_when_they_meet() {
    // n4 and n5 start only after n3 was wiped, so they bind the wrong disk.
    let mut rig = Rig::with(5, basic_options());
    (1..=5).for_each(|id| start(&mut rig, id));
    rig.elect_among(1, &[1, 2, 3]);
    wipe(&mut rig, 3, false);
    rig.expire(3);
    rig.deliver_among(&[3, 4, 5]);
    assert!(knows(&mut rig, 4, 3));

    rig.crash(3, 0);
    rig.run(3 * SECOND);
    start(&mut rig, 3);
    let disk = rig.at(3).disk.hard.disk;
    let incarnation = hard_state(3).incarnation;
    assert_ne!(rig.at(4).disk.hard.disk_of(NodeId(3), incarnation), Some(disk));
    rig.run(SECOND);
    assert!(is_quarantined(&rig, 3));
}

#[test]
fn a_disk_that_restarts_before_its_first_write_may_change_its_id() {
    let mut rig = Rig::with(3, Options::default());
    (1..=3).for_each(|id| start(&mut rig, id));
    rig.expire(2);
    rig.deliver(|envelope| envelope.from.0 == 2);
    rig.lose_all();
    restart(&mut rig, 2);
    assert_healthy(&mut rig);
}

#[test]
fn disks_of_an_earlier_release_are_protected_after_a_rolling_upgrade() {
    let mut rig = led_with_defaults();
    for id in [2, 3, 1] {
        restart(&mut rig, id);
        assert_healthy(&mut rig);
    }
    assert_eq!(rig.at(2).disk.hard.disk, DiskId::INHERITED);

    let follower = if rig.leader_ids() == [2] { 3 } else { 2 };
    wipe(&mut rig, follower, false);
    rig.run(SECOND);
    assert!(is_quarantined(&rig, follower));
}

#[test]
fn a_store_that_drops_the_ids_raises_no_alarm() {
    let mut rig = group();
    for has_id in [false, true] {
        rig.crash(2, 0);
        let stored = rig.at(2).disk.hard.clone();
        let hard = &mut rig.at(2).disk.hard;
        *hard = hard_state(2);
        (hard.term, hard.vote) = (stored.term, stored.vote);
        if has_id {
            start(&mut rig, 2)
        } else {
            rig.restart(2)
        }
        assert_healthy(&mut rig);
    }
}

#[test]
fn a_leader_reports_a_wiped_voter_even_without_disk_ids() {
    for is_blank in [false, true] {
        let mut rig = led_with_defaults();
        rig.run(SECOND);
        rig.crash(3, 0);
        rig.at(3).disk = Disk::empty(hard_state(3));
        rig.at(3).blank = is_blank;
        rig.restart(3);
        rig.run(SECOND);
        assert_eq!(reported(&rig), [3]);
    }
}

#[test]
fn unique_incarnations_need_no_disk_ids() {
    let mut rig = group_with(3, with(|options| options.unique_incarnations = true));
    assert_eq!(rig.at(1).disk.hard.disk, DiskId::NONE);
    assert!(rig.at(1).disk.hard.encode()[1] < 4, "0.2.0 can read the hard state");
}

#[test]
fn a_recovery_binds_the_survivors_anew() {
    let mut rig = group();
    rig.crash(3, 0);
    wipe(&mut rig, 2, false);
    restart(&mut rig, 1);
    rig.lose_all();

    let voters = rig.voters.clone();
    let disks = [1, 2].map(|id| inspect(&rig.at(id).disk.boot(99, &voters)).unwrap());
    let mut plan = RecoveryPlan::choose(&disks, 7).unwrap();
    plan.data_may_be_lost = true;
    rig.step(2, Input::AcceptRecovery(Box::new(plan.clone()))).unwrap();
    rig.step(1, Input::UnsafeRecover(Box::new(plan))).unwrap();
    rig.run(3 * SECOND);
    assert_eq!(rig.commit(2), rig.node(1).last().index.0);
    assert!(knows(&mut rig, 1, 2));
}

#[test]
fn a_fork_forgets_all_disks() {
    let mut rig = group();
    assert!(knows(&mut rig, 2, 1));

    let voters = rig.voters.clone();
    let to = Fork { group: GroupId(9), node: NodeId(4), incarnation: Incarnation(1), plan_id: 3 };
    let forked = fork(&Options::default(), rig.at(2).disk.boot(99, &voters), to).unwrap();
    let hard = &forked.boot.hard_state;
    assert_eq!(hard.disk, DiskId::NONE);
    assert_eq!(hard.disk_of(NodeId(1), hard_state(1).incarnation), None);
}

#[test]
fn disks_with_the_same_boot_get_different_ids() {
    let first_id_at = |now: u64| {
        let boot =
            Boot::new(BootId(1), 42, hard_state(1), Configuration::new([NodeId(1)]).unwrap());
        let mut node = Node::boot(Options::default(), boot, Instant(0)).unwrap();
        node.step(Instant(now), Input::Tick).unwrap();
        let stored = std::iter::from_fn(|| node.poll()).find_map(|output| match output {
            Output::Persist(write) => write.hard_state().map(|hard| hard.disk),
            _ => None,
        });
        stored.unwrap()
    };
    assert_ne!(first_id_at(SECOND), first_id_at(SECOND + 1));
}

/// Returns options under which a leader keeps no entries for a peer that lags.
fn compacting() -> Options {
    let mut options = basic_options();
    options.snapshot_keep_entries = 0;
    options.retained_entries_max = 1;
    options
}

/// Lets the leader n1 commit and compact entries with the `reachable` nodes only, and holds back its
/// snapshots.
fn compact_among(rig: &mut Rig, reachable: &[u64]) {
    rig.slow_parcels = true;
    for _ in 0..4 {
        rig.propose(1, "x");
        rig.deliver_among(reachable);
        rig.lose_all();
    }
    rig.step(1, Input::TakeSnapshot).unwrap();
    rig.step(1, Input::Compact(LogIndex(rig.commit(1)))).unwrap();
}

/// Returns the request of n1 to send its snapshot to `to`.
fn offer_to(rig: &mut Rig, to: u64) -> SendSnapshot {
    rig.at(1).sends.iter().rfind(|send| send.to.0 == to).expect("a snapshot is sent").clone()
}

/// Returns the first message of a chunked transfer, as its receiver decodes it, and its format.
fn on_the_wire(send: SendSnapshot) -> (ChunkMessage, u8) {
    let mut sender = ChunkSender::new(ChunkOptions::default(), NodeId(1), send, Instant(0));
    let Some(SenderOutput::Send(offer)) = sender.poll() else { panic!("no offer") };
    let record = offer.encode();
    (ChunkMessage::decode(record.clone()).unwrap(), record[1])
}

#[test]
fn a_snapshot_of_a_wiped_leader_does_not_pass_for_one_of_its_old_disk() {
    // n4 and n5 start only after n1 was wiped, so the empty disk can win the same term again.
    let mut rig = Rig::with(5, compacting());
    (1..=5).for_each(|id| start(&mut rig, id));
    rig.elect_among(1, &[1, 2, 3]);
    rig.lose_all();
    let last = rig.node(3).last();

    wipe(&mut rig, 1, false);
    rig.elect_among(1, &[1, 4, 5]);
    assert_eq!(rig.node(1).term(), rig.node(3).term());
    compact_among(&mut rig, &[1, 4, 5]);

    // A late reply to the old disk requests the snapshot, which is all that n3 gets from the new one.
    let reply = AppendReply { result: AppendResult::NeedSnapshot, ..AppendReply::default() };
    let need = envelope(3, 1, 1, Message::AppendReply(reply));
    rig.receive(Envelope { from_disk: rig.servers[2].disk.hard.disk, ..need }).unwrap();
    rig.tick(1);
    rig.lose_all();
    let send = offer_to(&mut rig, 3);
    assert_eq!(on_the_wire(send.clone()).0.stream().from_disk, send.from_disk);

    rig.deliver_parcels();
    assert_eq!((rig.node(3).last(), rig.node(3).snapshot()), (last, None));
    assert!(rig.at(3).disk.stages.is_empty());
    rig.deliver(is_disks);
    assert!(is_quarantined(&rig, 1));
}

#[test]
fn a_snapshot_names_its_disk_only_to_a_peer_that_can_read_it() {
    for (has_id, format) in [(true, 2), (false, 1)] {
        // Without an id, n3 responds like a node of 0.2.0.
        let mut rig = Rig::with(3, compacting());
        (1..=3).filter(|id| *id != 3 || has_id).for_each(|id| start(&mut rig, id));
        rig.elect(1);
        compact_among(&mut rig, &[1, 2]);
        rig.run(SECOND);
        assert_eq!(on_the_wire(offer_to(&mut rig, 3)).1, format);

        rig.deliver_parcels();
        assert!(rig.node(3).snapshot().is_some());
    }
}

#[test]
fn a_node_takes_a_snapshot_of_the_bound_disk_right_after_a_restart() {
    let mut rig = group_with(3, compacting());
    compact_among(&mut rig, &[1, 2]);
    rig.run(SECOND);

    restart(&mut rig, 3);
    rig.deliver_parcels();
    assert!(rig.node(3).snapshot().is_some());
}

#[test]
fn a_new_member_joins_by_snapshot() {
    let mut rig = group_with(3, with(|options| options.snapshot_keep_entries = 0));
    rig.propose(1, "x");
    rig.run(SECOND);
    rig.step(1, Input::TakeSnapshot).unwrap();
    rig.step(1, Input::Compact(LogIndex(rig.commit(1)))).unwrap();

    let id = join(&mut rig, add_voter);
    assert!(rig.node(id).snapshot().is_some_and(|meta| meta.size_bytes > 0));
}
