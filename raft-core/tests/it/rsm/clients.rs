//! Tests of session clients on a lossy network, with servers that restart.

use raft_core::{
    Options,
    client::{Answer, Failure, SessionEnd},
    rsm::{Plain, Response, SessionId, Write},
};

use crate::{
    rig::{MS, SECOND, with},
    rsm::{replica::Sum, service::Service},
};

fn service(clients: usize) -> Service<Plain<Sum>> {
    Service::new(Options::default(), clients, || Plain(Sum(0)))
}

#[test]
fn a_write_whose_response_is_lost_is_executed_once() {
    let mut service = service(1);
    service.open();
    service.clients[0].write(1, 5, None);
    service.turn();

    // From here on all responses are lost, and then the leader restarts.
    service.loss = 100;
    while service.world.hosts.iter().all(|host| host.replica.machine().0 != Sum(5)) {
        service.world.turn();
    }
    service.turn();
    assert_eq!(service.lost, 1);
    assert!(service.results.is_empty());

    let leader = service.world.leader();
    service.world.restart(leader).unwrap();
    service.loss = 0;
    service.run_until_results(1);
    assert_eq!(service.results[0].2, Ok(Answer::Written(Response::Replayed(5))));
    assert_eq!(service.world.read(|| ()), 5);
}

#[test]
fn many_callers_of_many_clients_each_write_once_through_loss_and_restarts() {
    let options = with(|o| {
        o.snapshot_entries = 60;
        o.snapshot_keep_entries = 0;
    });
    let mut service = Service::new(options, 4, || Plain(Sum(0)));
    service.loss = 15;
    service.world.loss = 5;

    let mut submitted = 0;
    for round in 0..60 {
        for client in &mut service.clients {
            for _ in 0..5 {
                client.write(submitted, 1, None);
                submitted += 1;
            }
        }
        for _ in 0..20 {
            service.turn();
        }
        if round % 7 == 3 {
            let at = service.world.random.below(3) as usize;
            service.world.restart(at).unwrap();
        }
    }

    service.run_until_results(submitted as usize);
    let mut callers: Vec<u64> = service.results.iter().map(|(_, caller, _)| *caller).collect();
    callers.sort_unstable();
    assert!(callers.into_iter().eq(0..submitted), "each caller gets one result");
    assert!(service.results.iter().all(|(_, _, result)| result.is_ok()));
    assert!(service.lost > 100, "{}", service.lost);

    service.world.loss = 0;
    assert_eq!(service.world.read(|| ()), submitted);
    service.world.assert_equal();
}

#[test]
fn a_write_that_times_out_ends_as_unknown_and_blocks_no_other_write() {
    let mut service = service(1);
    service.open();
    for host in &mut service.world.hosts[..2] {
        host.up = false;
    }

    let deadline = service.world.now.plus(SECOND);
    service.clients[0].write(1, 1, Some(deadline));
    service.clients[0].write(2, 1, None);
    service.clients[0].write(3, 1, None);
    service.turn();
    service.clients[0].forget(&3);

    service.run_until_results(1);
    assert!(service.world.now >= deadline && service.world.now < deadline.plus(400 * MS));
    assert_eq!(service.results[0], (0, 1, Err(Failure::Unknown)));

    for host in &mut service.world.hosts[..2] {
        host.up = true;
    }
    service.run_until_results(2);
    assert_eq!(service.results[1].1, 2);

    service.wait(SECOND);
    assert_eq!(service.results.len(), 2, "the forgotten caller gets no result");
    assert_eq!(service.world.read(|| ()), 3, "all three ran, each once");
}

#[test]
fn a_session_is_kept_alive_until_its_client_closes_it() {
    let mut service = service(1);
    service.wait(60 * SECOND);
    let session = service.clients[0].session().expect("it was kept alive");
    service.clients[0].write(1, 1, None);
    service.run_until_results(1);

    service.clients[0].close();
    service.clients[0].write(2, 1, None);
    service.run_until_results(2);
    assert_eq!(service.results[1].2, Err(Failure::SessionOver));

    service.wait(SECOND);
    assert_eq!(service.ended, [(0, SessionEnd::Closed)]);
    assert_eq!(
        service.world.write(&Write::Close { session }),
        Response::Closed { was_live: false }
    );
}

#[test]
fn a_pending_write_ends_as_unknown_when_its_session_expires() {
    let mut service = service(1);
    service.open();
    service.clients[0].write(1, 1, None);
    service.turn();

    // The client receives no responses for longer than its session's lifetime, while the group
    // keeps running.
    service.loss = 100;
    service.wait(15 * SECOND);

    service.loss = 0;
    service.clients[0].write(2, 1, None);
    service.run_until_results(2);
    assert_eq!(service.results[0], (0, 1, Err(Failure::Unknown)));
    assert_eq!(service.ended, [(0, SessionEnd::Expired)]);

    service.join();
    service.clients[1].write(3, 1, None);
    service.run_until_results(3);
    assert!(service.results[2].2.is_ok(), "a new session can write");
}

#[test]
fn a_session_that_opens_after_the_deadline_is_closed() {
    let mut service = service(0);
    service.world.leader();
    service.join();
    service.loss = 100;

    // The group executes the request, but the client never receives the response.
    let open = Write::Open { nonce: 77, ttl_ns: 3_000 * SECOND };
    let Response::Opened { session, .. } = service.world.write(&open) else { panic!("it opens") };
    service.wait(21 * SECOND);
    assert_eq!(service.ended, [(0, SessionEnd::NotOpened)]);

    service.loss = 0;
    service.wait(3 * SECOND);
    assert_ne!(session, SessionId(0));
    assert_eq!(
        service.world.write(&Write::Close { session }),
        Response::Closed { was_live: false }
    );
}
