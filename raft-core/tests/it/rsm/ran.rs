//! Tests that leaders report applied commands to their host application.

use std::collections::BTreeSet;

use raft_core::{
    LogIndex, NodeId, Options, TransferRequest,
    rsm::{Plain, Response, Write},
};

use crate::{rig::SECOND, rsm::replica::Sum, rsm::world::World};

fn world(repeat_count: usize) -> World<Plain<Sum>> {
    let mut world = World::new(3, Options::default(), || Plain(Sum(0)));
    world.tell_commands(repeat_count);
    world
}

#[test]
fn only_the_leader_reports_applied_commands() {
    let mut world = world(100);
    assert_eq!(world.write(&Write::Run(5)), Response::Reply(5));

    let open = Write::Open { nonce: 1, ttl_ns: 10 * SECOND };
    let Response::Opened { session, .. } = world.write(&open) else { panic!("it opens") };
    let add = Write::InSession { session, serial: 1, acknowledged: 0, command: 2 };
    assert_eq!(world.write(&add), Response::Reply(7));
    assert_eq!(world.write(&add), Response::Replayed(7), "it ran before");
    world.wait(SECOND);

    let leader = world.leader();
    let term = world.hosts[leader].replica.node().term();
    let reports = world.ran.iter().map(|(at, _, ran)| {
        assert_eq!((*at, ran.term), (leader, term));
        (ran.command, ran.reply, ran.session)
    });
    assert!(reports.eq([(5, 5, None), (2, 7, Some(session))]));
}

/// A new leader reports the latest commands again, because the old leader's host may never have
/// learned of them.
#[test]
fn a_new_leader_repeats_recent_reports_but_none_from_before_its_restart() {
    let mut world = world(3);
    for _ in 0..5 {
        world.write(&Write::Run(1));
    }
    world.assert_equal();

    let first = world.leader();
    world.hosts[first].up = false;
    world.write(&Write::Run(1));
    let second = world.leader();

    let reported_by = |world: &World<Plain<Sum>>, at: usize| {
        let reports = world.ran.iter().filter(|(by, ..)| *by == at);
        reports.map(|(.., ran)| (ran.index, ran.reply)).collect::<Vec<_>>()
    };
    let old = reported_by(&world, first);
    let new = reported_by(&world, second);
    assert_eq!(old.len(), 5);
    assert_eq!(new.len(), 4);
    assert_eq!(new[..3], old[2..], "the last three reports are repeated");
    let (_, latest_reply) = new[3];
    assert_eq!(latest_reply, 6);

    world.hosts[first].up = true;
    world.assert_equal();
    let before = world.ran.len();
    (0..3).for_each(|at| world.restart(at).unwrap());
    world.wait(2 * SECOND);
    assert_eq!(world.read(|| ()), 6);
    assert_eq!(world.ran.len(), before, "commands replayed after a restart are not reported");

    world.write(&Write::Run(1));
    assert_eq!(world.ran.len(), before + 1);
}

/// Leaders stall and transfer leadership on a lossy network. Each command must be reported
/// at least once, and at most once per term.
#[test]
fn each_command_is_reported_at_least_once_and_at_most_once_per_term() {
    let mut world = world(50);
    world.loss = 10;
    let mut highest = LogIndex(0);
    for round in 1..=200_u64 {
        assert_eq!(world.write(&Write::Run(1)).reply(), Some(round));
        let leader = world.leader();
        match round % 9 {
            2 => {
                let to = Some(NodeId((leader as u64 + 1) % 3 + 1));
                let request = TransferRequest { to, ..TransferRequest::default() };
                let _refused = world.hosts[leader].replica.transfer(world.now, request);
            }
            5 => {
                world.hosts[leader].up = false;
                world.write(&Write::KeepAlive { session: Default::default(), acknowledged: 0 });
                world.hosts[leader].up = true;
            }
            _ => {}
        }
        highest = highest.max(world.hosts[leader].replica.applied());
    }

    world.loss = 0;
    world.assert_equal();
    let distinct: BTreeSet<_> =
        world.ran.iter().map(|(at, boot, ran)| (*at, *boot, ran.term, ran.index)).collect();
    assert_eq!(distinct.len(), world.ran.len(), "an entry was reported twice in one term");

    let replies: BTreeSet<u64> = world.ran.iter().map(|(.., ran)| ran.reply).collect();
    assert!(replies.into_iter().eq(1..=200), "each command is reported");
    assert!(world.ran.len() > 220, "only {} reports, so few were repeated", world.ran.len());
    assert!(highest > LogIndex(200), "{highest}");
}
