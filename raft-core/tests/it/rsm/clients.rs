//! Tests of clients on a lossy network, with servers that restart.

use std::collections::BTreeSet;

use raft_core::{
    Incarnation, Instant, LogIndex, NodeId, Options, ReadRequest,
    client::{
        Action, Answer, CreateStep, Created, Failure, Found, GroupCreator, LightSession, Peers,
        Repeat, Request, SessionAction, SessionClient, SessionEnd, Tag, Trouble,
    },
    rsm::{Fired, Format, Machine, Plain, Refusal, Response, SessionId, Write},
};

use crate::{
    rig::{MS, with},
    rsm::replica::Sum,
    rsm::world::World,
};

const SECOND: u64 = 1_000 * MS;

type RequestOf<M> = Request<<M as Machine>::Command, <M as Machine>::Query>;
type AnswerOf<M> = Answer<<M as Machine>::Reply, <M as Machine>::Answer>;

/// A watch that has fired at a client.
#[derive(Debug, PartialEq)]
pub(crate) struct Firing {
    pub(crate) client: usize,
    pub(crate) watch: u64,
    pub(crate) event: Fired,
}

/// A test cluster with session clients and the requests in flight between the clients and the
/// servers.
pub(crate) struct Service<M: Format> {
    pub(crate) world: World<M>,
    pub(crate) clients: Vec<SessionClient<M, u64>>,
    /// The clients that are paused: they are not polled and receive nothing.
    pub(crate) paused: BTreeSet<usize>,
    /// The clients that are partitioned from all servers.
    pub(crate) partitioned: BTreeSet<usize>,
    /// The results that callers have received, in order, with the client and the caller id.
    pub(crate) results: Vec<(usize, u64, Result<AnswerOf<M>, Failure>)>,
    pub(crate) ended: Vec<(usize, SessionEnd)>,
    pub(crate) fired: Vec<Firing>,
    requests: Vec<(usize, NodeId, Tag, RequestOf<M>)>,
    /// The percentage of requests and responses that are lost.
    pub(crate) loss: u64,
    /// The number of responses that were not delivered.
    pub(crate) lost: u32,
}

impl<M: Format> Service<M>
where
    M::Command: Clone,
    M::Query: Clone,
{
    pub(crate) fn new(options: Options, clients: usize, make: fn() -> M) -> Self {
        Self::with_servers(3, options, clients, make)
    }

    /// Creates a cluster of `nodes` servers and `clients` clients.
    pub(crate) fn with_servers(
        nodes: u64,
        options: Options,
        clients: usize,
        make: fn() -> M,
    ) -> Self {
        let mut service = Self {
            world: World::new(nodes, options, make),
            clients: Vec::new(),
            paused: BTreeSet::new(),
            partitioned: BTreeSet::new(),
            results: Vec::new(),
            ended: Vec::new(),
            fired: Vec::new(),
            requests: Vec::new(),
            loss: 0,
            lost: 0,
        };
        (0..clients).for_each(|_| service.join());
        service
    }

    /// Adds a client, which starts opening its session.
    pub(crate) fn join(&mut self) {
        let now = self.world.now;
        let nodes = self.world.hosts.len() as u64;
        let peers = Peers::new((1..=nodes).map(NodeId), 300 * MS).unwrap();
        let nonce = 77 + self.clients.len() as u128;
        let time = (now, now.plus(20 * SECOND));
        self.clients.push(SessionClient::open(peers, SECOND, (nonce, 10 * SECOND), time));
    }

    /// Runs one round of the clients, the network and the servers.
    pub(crate) fn turn(&mut self) {
        self.poll_clients();
        self.deliver_requests();
        self.deliver_responses();
        self.world.turn();
    }

    fn poll_clients(&mut self) {
        for client in (0..self.clients.len()).filter(|client| !self.paused.contains(client)) {
            while let Some(action) = self.clients[client].poll(self.world.now) {
                match action {
                    SessionAction::Send { to, tag, request } => {
                        self.requests.push((client, to, tag, request));
                    }
                    SessionAction::Done { caller, result } => {
                        self.results.push((client, caller, result));
                    }
                    SessionAction::Ended(reason) => self.ended.push((client, reason)),
                    SessionAction::Fired { watch, fired } => {
                        self.fired.push(Firing { client, watch, event: fired });
                    }
                    SessionAction::Opened(_) => {}
                }
            }
        }
    }

    fn deliver_requests(&mut self) {
        for (client, to, tag, request) in core::mem::take(&mut self.requests) {
            if self.partitioned.contains(&client) {
                continue;
            }

            let at = to.0 as usize - 1;
            let now = self.world.now_at(at);
            let host = &mut self.world.hosts[at];
            if !host.up {
                self.clients[client].unreachable(self.world.now, tag);
            } else if self.world.random.below(100) >= self.loss {
                host.desk.ask(now, &mut host.replica, (client, tag), request);
                self.world.drain(at);
            }
        }
    }

    fn deliver_responses(&mut self) {
        for at in 0..self.world.hosts.len() {
            while let Some(((client, tag), answer)) = self.world.hosts[at].desk.poll() {
                let is_reachable =
                    !self.paused.contains(&client) && !self.partitioned.contains(&client);
                if self.world.random.below(100) >= self.loss && is_reachable {
                    self.clients[client].answer(self.world.now, tag, answer);
                } else {
                    self.lost += 1;
                }
            }
        }
    }

    /// Runs until `count` results in total have been delivered to callers.
    pub(crate) fn run_until_results(&mut self, count: usize) {
        for _ in 0..200_000 {
            if self.results.len() >= count {
                return;
            }
            self.turn();
        }
        panic!("only {} of {count} results arrived", self.results.len());
    }

    /// Runs until every client has an open session.
    pub(crate) fn open(&mut self) {
        while self.clients.iter().any(|client| client.session().is_none()) {
            self.turn();
        }
    }

    /// Submits `command` through `client`, runs until it completes, and returns the reply.
    pub(crate) fn call(&mut self, client: usize, command: M::Command) -> M::Reply {
        let before = self.results.len();
        self.clients[client].write(0, command, None);
        self.run_until_results(before + 1);

        match self.results.pop() {
            Some((_, _, Ok(Answer::Written(response)))) => response.reply().expect("a reply"),
            _ => panic!("the write failed"),
        }
    }

    /// Submits `query` with a watch through `client`, and returns the watch number and the query's
    /// result.
    pub(crate) fn watch(&mut self, client: usize, query: M::Query) -> (u64, M::Answer) {
        let before = self.results.len();
        let until = self.world.now.plus(20 * SECOND);
        let watch = self.clients[client].watch(0, query, until);
        self.run_until_results(before + 1);

        match self.results.pop() {
            Some((_, _, Ok(Answer::Read { answer, .. }))) => (watch, answer),
            _ => panic!("the query failed"),
        }
    }

    /// Restarts the server at `at` and breaks all client connections to it.
    pub(crate) fn restart(&mut self, at: usize) {
        self.world.restart(at).unwrap();
        let id = NodeId(at as u64 + 1);
        self.clients.iter_mut().for_each(|client| client.disconnected(id));
    }

    pub(crate) fn wait(&mut self, nanos: u64) {
        let until = self.world.now.plus(nanos);
        while self.world.now < until {
            self.turn();
        }
    }
}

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

/// A client that only reads does not open a session.
#[test]
fn a_session_is_opened_by_the_first_write_or_watch() {
    type Client = SessionClient<Plain<Sum>, u64>;
    let now = Instant(0);
    let peers = Peers::new([NodeId(1)], SECOND).unwrap();
    let mut client = Client::new(peers, SECOND, (7, 10 * SECOND), 5 * SECOND);
    let sent = |client: &mut Client| {
        let actions = std::iter::from_fn(|| client.poll(now)).filter_map(|action| match action {
            SessionAction::Send { tag, request, .. } => Some((tag, request)),
            _ => None,
        });
        actions.collect::<Vec<_>>()
    };

    client.read(1, ReadRequest::default(), (), now.plus(SECOND));
    assert!(matches!(sent(&mut client)[..], [(_, Request::Read(..))]));
    assert_eq!(client.session(), None);

    // Like a write, a watch waits for the session to open, unless the watch is cancelled first.
    let watch = client.watch(2, (), now.plus(SECOND));
    let dropped = client.watch(3, (), now.plus(SECOND));
    client.unwatch(now, dropped);
    client.write(4, 5, None);
    let requests = sent(&mut client);
    let [(_, Request::Read(..)), (open, Request::Write(Write::Open { nonce: 7, .. }))] =
        requests[..]
    else {
        panic!("{requests:?}")
    };

    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns: 10 * SECOND, window: 8 };
    client.answer(now, open, Answer::Written(opened));
    let requests = sent(&mut client);
    let watches = requests.iter().any(|(_, request)| {
        matches!(request, Request::Watch(id, ()) if (id.session, id.number) == (session, watch))
    });
    let writes = requests
        .iter()
        .any(|(_, request)| matches!(request, Request::Write(Write::InSession { command: 5, .. })));
    assert!(watches && writes && requests.len() == 2, "{requests:?}");
}

/// Returns a client of three servers whose session has been opened by the first server.
pub(crate) fn opened() -> SessionClient<Plain<Sum>, u64> {
    opened_for(60 * SECOND)
}

/// Returns a client of three servers with an open session whose time to live is `ttl_ns`.
pub(crate) fn opened_for(ttl_ns: u64) -> SessionClient<Plain<Sum>, u64> {
    let peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    let now = Instant(0);
    let mut client = SessionClient::open(peers, SECOND, (7, ttl_ns), (now, now.plus(SECOND)));
    let (_, open) = sent_to(&mut client, now);

    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns, window: 8 };
    client.answer(now, open, Answer::Written(opened));
    assert!(matches!(client.poll(now), Some(SessionAction::Opened(_))));
    client
}

pub(crate) fn sent_to(client: &mut SessionClient<Plain<Sum>, u64>, now: Instant) -> (u64, Tag) {
    match client.poll(now) {
        Some(SessionAction::Send { to, tag, .. }) => (to.0, tag),
        _ => panic!("the client sent no request"),
    }
}

/// A write that is rejected because its session has ended has an unknown outcome, because a
/// duplicate of it may have been executed earlier.
#[test]
fn a_write_that_is_rejected_for_an_ended_session_ends_as_unknown() {
    let mut client = opened();
    let now = Instant(1);
    client.write(1, 5, None);
    let (_, tag) = sent_to(&mut client, now);

    client.answer(now, tag, Answer::Written(Response::Refused(Refusal::SessionEnded)));
    let Some(SessionAction::Done { caller: 1, result }) = client.poll(now) else {
        panic!("the write did not complete")
    };
    assert_eq!(result, Err(Failure::Unknown));
}

/// The response to closing a session may overtake the response to an earlier write, which must not
/// be reported as definitely failed.
#[test]
fn a_write_that_is_overtaken_by_the_close_is_not_reported_as_failed() {
    let mut client = opened();
    let now = Instant(1);
    client.write(1, 5, None);
    let (_, write) = sent_to(&mut client, now);
    client.close();
    let (_, close) = sent_to(&mut client, now);

    client.answer(now, close, Answer::Written(Response::Closed { was_live: true }));
    client.answer(now, write, Answer::Written(Response::Reply(5)));
    let Some(SessionAction::Done { caller: 1, result }) = client.poll(now) else {
        panic!("the write did not complete")
    };
    assert_ne!(result, Err(Failure::SessionOver));
}

/// A late response from a former leader does not show which server holds the watch now.
#[test]
fn a_watch_that_a_former_leader_armed_fires_with_a_leader_change() {
    let mut client = opened();
    let watch = client.watch(1, (), Instant(30 * SECOND));
    let (first, late) = sent_to(&mut client, Instant(0));

    let now = Instant(SECOND);
    let (second, _) = sent_to(&mut client, now);
    assert_ne!(first, second);

    client.write(2, 5, None);
    let (to, tag) = sent_to(&mut client, now);
    assert_eq!(to, second);
    client.answer(now, tag, Answer::Written(Response::Reply(5)));
    assert!(matches!(client.poll(now), Some(SessionAction::Done { caller: 2, .. })));

    client.answer(now, late, Answer::Read { answer: 0, index: LogIndex(3) });
    assert!(matches!(client.poll(now), Some(SessionAction::Done { caller: 1, .. })));

    client.write(3, 5, None);
    let (_, tag) = sent_to(&mut client, now);
    client.answer(now, tag, Answer::Written(Response::Reply(5)));
    let Some(SessionAction::Fired { watch: lost, fired }) = client.poll(now) else {
        panic!("the watch did not fire")
    };
    assert_eq!((lost, fired), (watch, Fired::LeaderChanged));
}

/// The client must remember which server holds a watch, even if another response arrives before the
/// client is polled.
#[test]
fn a_client_remembers_which_server_armed_a_watch() {
    let mut client = opened();
    let now = Instant(1);
    let watch = client.watch(1, (), Instant(30 * SECOND));
    let (holder, watch_tag) = sent_to(&mut client, now);
    client.read(2, ReadRequest::default(), (), Instant(30 * SECOND));
    let (_, other) = sent_to(&mut client, now);

    client.answer(now, watch_tag, Answer::Read { answer: 0, index: LogIndex(3) });
    client.answer(now, other, Answer::NotLeader(None));

    for other in (1..=3).filter(|id| *id != holder) {
        client.disconnected(NodeId(other));
    }
    assert!(fired(&mut client, now).is_empty(), "the watch's server is still connected");

    client.disconnected(NodeId(holder));
    assert_eq!(fired(&mut client, now), [(watch, Fired::LeaderChanged)]);
}

/// The end of a session fires all of its watches, except those that have been cancelled.
#[test]
fn a_watch_that_is_cancelled_while_the_session_closes_does_not_fire() {
    let mut client = opened();
    let now = Instant(1);
    let [kept, dropped] = [1, 2].map(|caller| {
        let watch = client.watch(caller, (), Instant(30 * SECOND));
        let (_, watch_tag) = sent_to(&mut client, now);
        client.answer(now, watch_tag, Answer::Read { answer: 0, index: LogIndex(3) });
        assert!(fired(&mut client, now).is_empty());
        watch
    });

    client.close();
    let (_, close) = sent_to(&mut client, now);
    client.unwatch(now, dropped);
    client.answer(now, close, Answer::Written(Response::Closed { was_live: true }));

    let session_ended = Fired::SessionEnded(raft_core::rsm::Ended::Closed);
    assert_eq!(fired(&mut client, now), [(kept, session_ended)]);
}

#[test]
fn a_request_on_a_broken_connection_is_retried_on_another_server() {
    let mut client = opened();
    let now = Instant(1);
    client.write(1, 5, None);
    let (first, _) = sent_to(&mut client, now);

    client.hung_up(now, NodeId(first % 3 + 1));
    assert!(client.poll(now).is_none(), "no request was pending on that connection");

    client.hung_up(now, NodeId(first));
    assert_ne!(sent_to(&mut client, now).0, first);
}

/// Polls the client until it has no more actions, and returns the watches that fired.
pub(crate) fn fired(
    client: &mut SessionClient<Plain<Sum>, u64>,
    now: Instant,
) -> Vec<(u64, Fired)> {
    let actions = std::iter::from_fn(|| client.poll(now)).filter_map(|action| match action {
        SessionAction::Fired { watch, fired } => Some((watch, fired)),
        _ => None,
    });
    actions.collect()
}

#[test]
fn a_write_without_a_session_is_retried_only_if_that_is_safe() {
    let now = Instant(SECOND);
    let mut peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    peers.success(NodeId(1));
    let mut client = LightSession::<Sum>::new(peers, SECOND);
    let write = || Request::Write(Write::Run(1));
    let deadline = Some(now.plus(10 * SECOND));
    let sent = |client: &mut LightSession<Sum>, now| match client.poll(now) {
        Some(Action::Send { to, tag, .. }) => (to.0, tag),
        _ => panic!("the client sent no request"),
    };
    let done = |client: &mut LightSession<Sum>, now| match client.poll(now) {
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
fn the_error_lists_each_servers_failure_when_all_servers_fail() {
    let peers = Peers::new((1..=2).map(NodeId), 300 * MS).unwrap();
    let mut client = LightSession::<Sum>::new(peers, SECOND);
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

/// The state of a server as seen by the creator of a group.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ServerState {
    Empty,
    Started,
    Member,
}

/// Creates a group on three servers. The step in `failing` fails once, and its flag specifies
/// whether the step took effect despite the failure.
fn create(
    servers: &mut [ServerState; 3],
    mut failing: Option<(u64, CreateStep, bool)>,
) -> Created<&'static str> {
    let mut creator = GroupCreator::new((1..=3).map(NodeId), 7);
    while let Some((node, step)) = creator.poll() {
        let at = node.0 as usize - 1;
        let fails = failing.take_if(|(id, failing_step, _)| (*id, *failing_step) == (node.0, step));
        if fails.is_none_or(|(.., takes_effect)| takes_effect) {
            servers[at] = match (step, servers[at]) {
                (CreateStep::Start, ServerState::Empty) => ServerState::Started,
                (CreateStep::Remove, ServerState::Started) => ServerState::Empty,
                (CreateStep::Bootstrap | CreateStep::Join, ServerState::Started) => {
                    ServerState::Member
                }
                (_, same) => same,
            };
        }

        let result = if fails.is_some() { Err("broken") } else { Ok(()) };
        if step == CreateStep::Look {
            let found = [Found::Nothing, Found::Started(7), Found::Member(7)][servers[at] as usize];
            creator.found(result.map(|()| found));
        } else {
            creator.done(result);
        }
    }
    creator.created().cloned().expect("the creation has finished")
}

#[test]
fn a_failed_group_creation_succeeds_on_retry() {
    let mut tried = 0;
    let mut cleaned = 0;
    for node in 1..=3 {
        let steps = [CreateStep::Look, CreateStep::Start, CreateStep::Bootstrap, CreateStep::Join];
        for (step, takes_effect) in steps.into_iter().flat_map(|step| [(step, false), (step, true)])
        {
            let mut servers = [ServerState::Empty; 3];
            let first = create(&mut servers, Some((node, step, takes_effect)));
            let happens = match step {
                CreateStep::Bootstrap => node == 1,
                CreateStep::Join => node != 1,
                _ => true,
            };
            assert_eq!(first != Created::Complete, happens, "{node} {step:?}");

            match &first {
                Created::NotBegun(unfit) => {
                    assert_eq!(unfit[..], [(NodeId(node), Some("broken"))]);
                    assert_eq!(servers, [ServerState::Empty; 3]);
                }
                Created::NotStarted { node: failed_node, left, .. } => {
                    assert_eq!((failed_node.0, left.len()), (node, 0));
                    assert_eq!(servers, [ServerState::Empty; 3], "nothing is left behind");
                    cleaned += 1;
                }
                Created::NotJoined { node: failed_node, .. } => assert_eq!(failed_node.0, node),
                Created::NotFounded(_) | Created::Complete => {}
            }

            assert_eq!(create(&mut servers, None), Created::Complete, "{node} {step:?}: {first:?}");
            assert_eq!(servers, [ServerState::Member; 3]);
            tried += 1;
        }
    }
    assert_eq!((tried, cleaned), (24, 6));
}

#[test]
fn a_group_is_not_created_on_a_member_of_another_group() {
    let mut creator = GroupCreator::<()>::new((1..=2).map(NodeId), 7);
    assert_eq!(creator.poll(), Some((NodeId(1), CreateStep::Look)));
    assert_eq!(creator.poll(), None, "one step at a time");

    creator.found(Ok(Found::Member(8)));
    creator.poll();
    creator.found(Ok(Found::Nothing));
    assert_eq!(creator.created(), Some(&Created::NotBegun(vec![(NodeId(1), None)])));
    assert_eq!(creator.poll(), None);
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
    let mut client = LightSession::<Plain<Sum>>::new(peers, SECOND);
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
    let mut client = LightSession::<Plain<Sum>>::new(peers, SECOND);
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
    let mut client = LightSession::<Plain<Sum>>::new(peers, SECOND);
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
