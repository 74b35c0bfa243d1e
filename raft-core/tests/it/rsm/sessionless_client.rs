//! Tests of the client without a session: its retries, and its requests about members.

use raft_core::{
    Incarnation, Instant, NodeId, Options, ReadRequest,
    client::{Action, Answer, Failure, Peers, Repeat, Request, SessionlessClient, Trouble},
    rsm::{Plain, Response, Write},
};

use crate::{
    rig::{MS, SECOND},
    rsm::{replica::Sum, world::World},
};

#[test]
fn a_write_without_a_session_is_retried_only_if_that_is_safe() {
    let now = Instant(SECOND);
    let mut peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    peers.success(NodeId(1));
    let mut client = SessionlessClient::<Sum>::new(peers, SECOND);
    let write = || Request::Write(Write::Run(1));
    let deadline = Some(now.plus(10 * SECOND));
    let sent = |client: &mut SessionlessClient<Sum>, now| match client.poll(now) {
        Some(Action::Send { to, tag, .. }) => (to.0, tag),
        _ => panic!("the client sent no request"),
    };
    let done = |client: &mut SessionlessClient<Sum>, now| match client.poll(now) {
        Some(Action::Done { result, repeated, .. }) => (result, repeated),
        _ => panic!("the call is not complete"),
    };

    // After a definite rejection, the client retries on another server.
    client.ask(write(), Repeat::Unsafe, deadline);
    let (to, tag) = sent(&mut client, now);
    assert_eq!(to, 1);
    client.answer(now, tag, Answer::NotLeader(Some((NodeId(3), raft_core::Term(2)))));
    let (to, tag) = sent(&mut client, now);
    assert_eq!(to, 3);
    client.unreachable(now, tag);
    let (to, tag) = sent(&mut client, now);
    assert_eq!(to, 2);

    // If the outcome is unknown, a request that is unsafe to repeat fails, and one that is safe to
    // repeat is retried.
    client.lost(now, tag);
    assert_eq!(done(&mut client, now), (Err(Failure::Unknown), false));

    let later = now.plus(SECOND);
    client.ask(write(), Repeat::Safe, deadline);
    let (_, first) = sent(&mut client, later);
    assert!(client.poll(later).is_none());
    let (_, second) = sent(&mut client, later.plus(SECOND));
    assert!(second > first);

    // A late response to the first attempt also completes the request.
    client.answer(later, first, Answer::Written(Response::Reply(4)));
    assert_eq!(done(&mut client, later), (Ok(Answer::Written(Response::Reply(4))), true));

    // The client keeps retrying during an election, and one deadline covers all attempts.
    let start = later.plus(5 * SECOND);
    client.ask(Request::Read(ReadRequest::default(), ()), Repeat::Unsafe, Some(start.plus(SECOND)));
    let mut now = start;
    let mut attempts = 0;
    loop {
        match client.poll(now) {
            Some(Action::Send { tag, .. }) => {
                attempts += 1;
                client.answer(now, tag, Answer::NotLeader(None));
            }
            Some(Action::Done { result, .. }) => {
                assert_eq!(result, Err(Failure::TimedOut));
                break;
            }
            None => now = client.deadline().unwrap(),
        }
    }
    assert_eq!(now, start.plus(SECOND));
    assert!(attempts > 6 && attempts < 15, "{attempts}");
}

#[test]
fn a_read_moves_on_from_a_server_that_responds_only_with_busy() {
    let mut peers = Peers::new((1..=2).map(NodeId), 300 * MS).unwrap();
    peers.success(NodeId(1));
    let mut client = SessionlessClient::<Sum>::new(peers, SECOND);
    let read = Request::Read(ReadRequest::default(), ());
    client.ask(read, Repeat::Safe, Some(Instant(10 * SECOND)));

    let mut now = Instant(SECOND);
    loop {
        match client.poll(now) {
            Some(Action::Send { to: NodeId(1), tag, .. }) => client.answer(now, tag, Answer::Busy),
            Some(Action::Send { .. }) => break,
            Some(Action::Done { result, .. }) => panic!("only n1 was asked: {result:?}"),
            None => now = client.deadline().unwrap(),
        }
    }
    assert!(now < Instant(2 * SECOND), "{now:?}");
}

#[test]
fn the_error_lists_each_servers_failure_when_all_servers_fail() {
    let peers = Peers::new((1..=2).map(NodeId), 300 * MS).unwrap();
    let mut client = SessionlessClient::<Sum>::new(peers, SECOND);
    let deadline = Some(Instant(10 * SECOND));
    client.ask(Request::Write(Write::Run(1)), Repeat::Unsafe, deadline);

    for _ in 0..2 {
        let Some(Action::Send { to, tag, .. }) = client.poll(Instant(5)) else {
            panic!("no request")
        };
        match to.0 {
            1 => client.unreachable(Instant(5), tag),
            _ => client.answer(Instant(5), tag, Answer::OutOfService),
        }
    }

    let Some(Action::Done { result: Err(Failure::AllFailed(failures)), .. }) =
        client.poll(Instant(5))
    else {
        panic!("the call did not fail with AllFailed")
    };
    assert_eq!(failures, [(NodeId(1), Trouble::Unreachable), (NodeId(2), Trouble::OutOfService)]);
}

/// A client that knows one server can discover all members.
#[test]
fn a_client_learns_who_the_members_are() {
    let mut world = World::new(3, Options::default(), || Plain(Sum(0)));
    world.write(&Write::Run(1));
    world.assert_equal();
    let leader = world.leader();
    let follower = (leader + 1) % 3;

    let peers = Peers::new([NodeId(follower as u64 + 1)], 300 * MS).unwrap();
    let mut client = SessionlessClient::<Plain<Sum>>::new(peers, SECOND);
    client.ask(Request::Members, Repeat::Safe, Some(world.now.plus(3 * SECOND)));

    let members = loop {
        match client.poll(world.now) {
            Some(Action::Send { to, tag, request }) => {
                let host = &mut world.hosts[to.0 as usize - 1];
                host.desk.ask(world.now, &mut host.replica, (0, tag), request);
                let (_, answer) = host.desk.poll().expect("the response is immediate");
                client.answer(world.now, tag, answer);
            }
            Some(Action::Done { result: Ok(Answer::Members(members)), .. }) => break members,
            _ => panic!("the client did not receive the members"),
        }
    };

    assert_eq!((members[0], members.len()), (NodeId(leader as u64 + 1), 3));
    client.peers_mut().members(&members);
    assert_eq!(client.peers().iter().count(), 3);
}

#[test]
fn a_leader_without_a_quorum_does_not_report_that_a_change_is_in_effect() {
    let mut world = World::new(3, Options::default(), || Plain(Sum(0)));
    world.write(&Write::Run(1));
    let leader = world.leader();
    world.loss = 100;

    let peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    let mut client = SessionlessClient::<Plain<Sum>>::new(peers, SECOND);
    client.ask(Request::join(NodeId(3), Incarnation(0)), Repeat::Safe, None);
    let Some(Action::Send { tag, request, .. }) = client.poll(world.now) else {
        panic!("no request")
    };
    let host = &mut world.hosts[leader];
    host.desk.ask(world.now, &mut host.replica, (0, tag), request);
    world.drain(leader);

    let answer = (0..10_000).find_map(|_| {
        world.turn();
        world.hosts[leader].desk.poll()
    });
    assert!(matches!(answer, Some((_, Answer::NotLeader(_)))), "{answer:?}");
}

#[test]
fn a_node_joins_through_any_member_and_asking_again_is_harmless() {
    let mut world = World::new(3, Options::default(), || Plain(Sum(0)));
    world.write(&Write::Run(1));
    let leader = world.leader();

    // Node 3 is already a member. Node 4 is new and never responds.
    let peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    let mut client = SessionlessClient::<Plain<Sum>>::new(peers, SECOND);
    let mut join = |world: &mut World<Plain<Sum>>, node: u64, incarnation| {
        let deadline = Some(world.now.plus(3 * SECOND));
        client.ask(Request::join(NodeId(node), incarnation), Repeat::Safe, deadline);
        loop {
            while let Some(action) = client.poll(world.now) {
                match action {
                    Action::Send { to, tag, request } => {
                        let at = to.0 as usize - 1;
                        let host = &mut world.hosts[at];
                        host.desk.ask(world.now, &mut host.replica, (0, tag), request);
                        world.drain(at);
                    }
                    Action::Done { result, .. } => return result,
                }
            }
            for host in &mut world.hosts {
                while let Some(((_, tag), answer)) = host.desk.poll() {
                    client.answer(world.now, tag, answer);
                }
            }
            world.turn();
        }
    };

    let member = join(&mut world, 3, Incarnation(0));
    assert!(matches!(member, Ok(Answer::Changed { already: true, .. })), "{member:?}");

    // A node that disappears while joining does not block the group, and the join can be retried.
    assert_eq!(join(&mut world, 4, Incarnation(104)), Err(Failure::Unknown));
    assert_eq!(world.write(&Write::Run(1)), Response::Reply(2));
    assert_eq!(join(&mut world, 4, Incarnation(104)), Err(Failure::Unknown));
    let voters = |world: &World<Plain<Sum>>| {
        world.hosts[leader].replica.node().configuration_in_force_ref().parts().voters.len()
    };
    assert_eq!(voters(&world), 3);

    // Once the node is running, it catches up and becomes a voter.
    world.start_another();
    let mut joined = Err(Failure::Unknown);
    for _ in 0..10 {
        joined = join(&mut world, 4, Incarnation(104));
        if joined.is_ok() {
            break;
        }
    }

    assert!(matches!(joined, Ok(Answer::Changed { .. })), "{joined:?}");
    assert_eq!(voters(&world), 4);
    assert_eq!(world.write(&Write::Run(1)), Response::Reply(3));
    world.assert_equal();
}
