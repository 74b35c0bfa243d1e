//! Tests of clients on a lossy network, with servers that restart.

use std::collections::BTreeSet;

use raft_core::{
    Incarnation, Instant, LogIndex, NodeId, Options, ReadRequest,
    client::{
        Action, Answer, CreateStep, Created, Failure, Found, GroupCreator, LightSession, Peers,
        Repeat, Request, SessionAction, SessionClient, SessionEnd, Tag,
    },
    rsm::{Fired, Format, Plain, Refusal, Response, SessionId, Write},
};

use crate::{
    rig::{MS, with},
    rsm::replica::Sum,
    rsm::world::World,
};

const SECOND: u64 = 1_000 * MS;

type RequestOf<M> =
    Request<<M as raft_core::rsm::Machine>::Command, <M as raft_core::rsm::Machine>::Query>;
type AnswerOf<M> =
    Answer<<M as raft_core::rsm::Machine>::Reply, <M as raft_core::rsm::Machine>::Answer>;

/// A test cluster with session clients and the requests in flight between the clients and the
/// servers.
pub(crate) struct Town<M: Format> {
    pub(crate) world: World<M>,
    pub(crate) clients: Vec<SessionClient<M, u64>>,
    /// The clients that are paused: they are not polled and receive nothing.
    pub(crate) asleep: BTreeSet<usize>,
    /// The clients that are partitioned from all servers.
    pub(crate) cut_off: BTreeSet<usize>,
    /// The results that callers have received, in order, with the client and the caller id.
    pub(crate) told: Vec<(usize, u64, Result<AnswerOf<M>, Failure>)>,
    pub(crate) ended: Vec<(usize, SessionEnd)>,
    /// The watches that have fired, each with its client and its watch number.
    pub(crate) fired: Vec<(usize, u64, Fired)>,
    requests: Vec<(usize, NodeId, Tag, RequestOf<M>)>,
    /// The percentage of responses that are lost.
    pub(crate) loss: u64,
    pub(crate) lost: u32,
}

impl<M: Format> Town<M>
where
    M::Command: Clone,
    M::Query: Clone,
{
    pub(crate) fn new(options: Options, clients: usize, make: fn() -> M) -> Self {
        Self::of(3, options, clients, make)
    }

    /// Creates a cluster of `nodes` servers and `clients` clients.
    pub(crate) fn of(nodes: u64, options: Options, clients: usize, make: fn() -> M) -> Self {
        let mut sut = Self {
            world: World::new(nodes, options, make),
            clients: Vec::new(),
            asleep: BTreeSet::new(),
            cut_off: BTreeSet::new(),
            told: Vec::new(),
            ended: Vec::new(),
            fired: Vec::new(),
            requests: Vec::new(),
            loss: 0,
            lost: 0,
        };
        (0..clients).for_each(|_| sut.join());
        sut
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

    pub(crate) fn turn(&mut self) {
        for client in (0..self.clients.len()).filter(|client| !self.asleep.contains(client)) {
            while let Some(action) = self.clients[client].poll(self.world.now) {
                match action {
                    SessionAction::Send { to, tag, request } => {
                        self.requests.push((client, to, tag, request));
                    }
                    SessionAction::Done { caller, result } => {
                        self.told.push((client, caller, result));
                    }
                    SessionAction::Ended(why) => self.ended.push((client, why)),
                    SessionAction::Fired { watch, fired } => {
                        self.fired.push((client, watch, fired))
                    }
                    SessionAction::Opened(_) => {}
                }
            }
        }
        for (client, to, tag, request) in core::mem::take(&mut self.requests) {
            if self.cut_off.contains(&client) {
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
        for at in 0..self.world.hosts.len() {
            while let Some(((client, tag), answer)) = self.world.hosts[at].desk.poll() {
                let hears = !self.asleep.contains(&client) && !self.cut_off.contains(&client);
                if self.world.random.below(100) >= self.loss && hears {
                    self.clients[client].answer(self.world.now, tag, answer);
                } else {
                    self.lost += 1;
                }
            }
        }
        self.world.turn();
    }

    /// Runs until `count` results in total have been delivered to callers.
    pub(crate) fn until_told(&mut self, count: usize) {
        for _ in 0..200_000 {
            if self.told.len() >= count {
                return;
            }
            self.turn();
        }
        panic!("{} of {count} were told", self.told.len());
    }

    /// Runs until every client has an open session.
    pub(crate) fn open(&mut self) {
        while self.clients.iter().any(|client| client.session().is_none()) {
            self.turn();
        }
    }

    /// Submits `command` through `client`, runs until it completes, and returns the reply.
    pub(crate) fn call(&mut self, client: usize, command: M::Command) -> M::Reply {
        let before = self.told.len();
        self.clients[client].write(0, command, None);
        self.until_told(before + 1);
        match self.told.pop() {
            Some((_, _, Ok(Answer::Written(response)))) => response.reply().expect("a reply"),
            _ => panic!("it is answered"),
        }
    }

    /// Submits `query` with a watch through `client`, and returns the watch number and the query's
    /// result.
    pub(crate) fn watch(&mut self, client: usize, query: M::Query) -> (u64, M::Answer) {
        let before = self.told.len();
        let until = self.world.now.plus(20 * SECOND);
        let watch = self.clients[client].watch(0, query, until);
        self.until_told(before + 1);
        match self.told.pop() {
            Some((_, _, Ok(Answer::Read { answer, .. }))) => (watch, answer),
            _ => panic!("it is answered"),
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

fn town(clients: usize) -> Town<Plain<Sum>> {
    Town::new(Options::default(), clients, || Plain(Sum(0)))
}

#[test]
fn a_write_that_was_applied_though_its_answer_was_lost_is_executed_once() {
    let mut town = town(1);
    while town.clients[0].session().is_none() {
        town.turn();
    }
    town.clients[0].write(1, 5, None);
    town.turn();
    // From here on all responses are lost, and then the leader restarts.
    town.loss = 100;
    while town.world.hosts.iter().all(|host| host.replica.machine().0 != Sum(5)) {
        town.world.turn();
    }
    town.turn();
    assert_eq!((town.lost, town.told.len()), (1, 0));
    let leader = town.world.leader();
    town.world.restart(leader).unwrap();
    town.loss = 0;
    town.until_told(1);
    assert_eq!(town.told[0].2, Ok(Answer::Written(Response::Replayed(5))));
    assert_eq!(town.world.read(|| ()), 5);
}

#[test]
fn many_callers_of_many_clients_each_write_once_through_loss_and_restarts() {
    let options = with(|o| (o.snapshot_entries, o.snapshot_keep_entries) = (60, 0));
    let mut town = Town::new(options, 4, || Plain(Sum(0)));
    (town.loss, town.world.loss) = (15, 5);
    let mut asked = 0;
    for round in 0..60 {
        for client in 0..4 {
            for _ in 0..5 {
                town.clients[client].write(asked, 1, None);
                asked += 1;
            }
        }
        for _ in 0..20 {
            town.turn();
        }
        if round % 7 == 3 {
            let at = town.world.random.below(3) as usize;
            town.world.restart(at).unwrap();
        }
    }
    town.until_told(asked as usize);
    let mut callers: Vec<u64> = town.told.iter().map(|(_, caller, _)| *caller).collect();
    callers.sort_unstable();
    assert!(callers.into_iter().eq(0..asked), "each is told once");
    assert!(town.told.iter().all(|(_, _, result)| result.is_ok()));
    assert!(town.lost > 100, "{}", town.lost);
    town.world.loss = 0;
    assert_eq!(town.world.read(|| ()), asked);
    town.world.assert_equal();
}

#[test]
fn a_caller_without_patience_is_told_unknown_and_blocks_nobody() {
    let mut town = town(1);
    while town.clients[0].session().is_none() {
        town.turn();
    }
    for host in &mut town.world.hosts[..2] {
        host.up = false;
    }
    let deadline = town.world.now.plus(SECOND);
    town.clients[0].write(1, 1, Some(deadline));
    town.clients[0].write(2, 1, None);
    town.clients[0].write(3, 1, None);
    town.turn();
    town.clients[0].forget(&3);
    town.until_told(1);
    assert!(town.world.now >= deadline && town.world.now < deadline.plus(400 * MS));
    assert_eq!(town.told[0], (0, 1, Err(Failure::Unknown)));
    for host in &mut town.world.hosts[..2] {
        host.up = true;
    }
    town.until_told(2);
    assert_eq!(town.told[1].1, 2);
    town.wait(SECOND);
    assert_eq!(town.told.len(), 2, "the third has gone");
    assert_eq!(town.world.read(|| ()), 3, "all three ran, each once");
}

#[test]
fn a_session_lives_while_its_client_does_and_ends_when_it_says() {
    let mut town = town(1);
    town.wait(60 * SECOND);
    let session = town.clients[0].session().expect("it was kept alive");
    town.clients[0].write(1, 1, None);
    town.until_told(1);
    town.clients[0].close();
    town.clients[0].write(2, 1, None);
    town.until_told(2);
    assert_eq!(town.told[1].2, Err(Failure::SessionOver));
    town.wait(SECOND);
    assert_eq!(town.ended, [(0, SessionEnd::Closed)]);
    assert_eq!(town.world.write(&Write::Close { session }), Response::Closed { was_live: false });
}

#[test]
fn a_session_that_expired_while_a_write_was_under_way_says_unknown() {
    let mut town = town(1);
    while town.clients[0].session().is_none() {
        town.turn();
    }
    town.clients[0].write(1, 1, None);
    town.turn();
    // The client receives no responses for longer than its session's lifetime, while the group
    // keeps running.
    town.loss = 100;
    town.wait(15 * SECOND);
    town.loss = 0;
    town.clients[0].write(2, 1, None);
    town.until_told(2);
    assert_eq!(town.told[0], (0, 1, Err(Failure::Unknown)));
    assert_eq!(town.ended, [(0, SessionEnd::Expired)]);
    town.join();
    town.clients[1].write(3, 1, None);
    town.until_told(3);
    assert!(town.told[2].2.is_ok(), "another session begins anew");
}

#[test]
fn a_session_that_is_not_opened_in_time_is_closed_when_it_is_found_after_all() {
    let mut town = town(0);
    town.world.leader();
    town.join();
    town.loss = 100;
    // The group executes the request, but the client never receives the response.
    let open = Write::Open { nonce: 77, ttl_ns: 3_000 * SECOND };
    let Response::Opened { session, .. } = town.world.write(&open) else { panic!("it opens") };
    town.wait(21 * SECOND);
    assert_eq!(town.ended, [(0, SessionEnd::NotOpened)]);
    town.loss = 0;
    town.wait(3 * SECOND);
    assert_ne!(session, SessionId(0));
    assert_eq!(town.world.write(&Write::Close { session }), Response::Closed { was_live: false });
}

/// A client that only reads does not open a session.
#[test]
fn a_session_is_opened_when_something_needs_it() {
    type Client = SessionClient<Plain<Sum>, u64>;
    let (now, peers) = (Instant(0), Peers::new([NodeId(1)], SECOND).unwrap());
    let mut sut = Client::new(peers, SECOND, (7, 10 * SECOND), 5 * SECOND);
    let sent = |sut: &mut Client| {
        let actions = std::iter::from_fn(|| sut.poll(now)).filter_map(|action| match action {
            SessionAction::Send { tag, request, .. } => Some((tag, request)),
            _ => None,
        });
        actions.collect::<Vec<_>>()
    };
    sut.read(1, ReadRequest::default(), (), now.plus(SECOND));
    assert!(matches!(sent(&mut sut)[..], [(_, Request::Read(..))]));
    assert_eq!(sut.session(), None);

    // Like a write, a watch waits for the session to open, unless the watch is cancelled first.
    let watch = sut.watch(2, (), now.plus(SECOND));
    let dropped = sut.watch(3, (), now.plus(SECOND));
    sut.unwatch(now, dropped);
    sut.write(4, 5, None);
    let asked = sent(&mut sut);
    let [(_, Request::Read(..)), (open, Request::Write(Write::Open { nonce: 7, .. }))] = asked[..]
    else {
        panic!("{asked:?}")
    };
    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns: 10 * SECOND, window: 8 };
    sut.answer(now, open, Answer::Written(opened));
    let asked = sent(&mut sut);
    let watches = asked.iter().any(|(_, request)| {
        matches!(request, Request::Watch(id, ()) if (id.session, id.number) == (session, watch))
    });
    let writes = asked
        .iter()
        .any(|(_, request)| matches!(request, Request::Write(Write::InSession { command: 5, .. })));
    assert!(watches && writes && asked.len() == 2, "{asked:?}");
}

/// Returns a client of three servers whose session has been opened by the first server.
pub(crate) fn opened() -> SessionClient<Plain<Sum>, u64> {
    opened_for(60 * SECOND)
}

/// Returns a client of three servers with an open session whose time to live is `ttl_ns`.
pub(crate) fn opened_for(ttl_ns: u64) -> SessionClient<Plain<Sum>, u64> {
    let peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    let now = Instant(0);
    let mut sut = SessionClient::open(peers, SECOND, (7, ttl_ns), (now, now.plus(SECOND)));
    let (_, open) = sent_to(&mut sut, now);
    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns, window: 8 };
    sut.answer(now, open, Answer::Written(opened));
    assert!(matches!(sut.poll(now), Some(SessionAction::Opened(_))));
    sut
}

pub(crate) fn sent_to(sut: &mut SessionClient<Plain<Sum>, u64>, now: Instant) -> (u64, Tag) {
    match sut.poll(now) {
        Some(SessionAction::Send { to, tag, .. }) => (to.0, tag),
        _ => panic!("it asks"),
    }
}

/// A write that is rejected because its session has ended has an unknown outcome, because a
/// duplicate of it may have been executed earlier.
#[test]
fn a_write_whose_session_is_over_may_have_run() {
    let (mut sut, now) = (opened(), Instant(1));
    sut.write(1, 5, None);
    let (_, tag) = sent_to(&mut sut, now);
    sut.answer(now, tag, Answer::Written(Response::Refused(Refusal::SessionEnded)));
    let Some(SessionAction::Done { caller: 1, result }) = sut.poll(now) else { panic!("it ends") };
    assert_eq!(result, Err(Failure::Unknown));
}

/// The response to closing a session may overtake the response to an earlier write, which must not
/// be reported as definitely failed.
#[test]
fn a_write_that_was_answered_when_its_session_closed_did_not_fail() {
    let (mut sut, now) = (opened(), Instant(1));
    sut.write(1, 5, None);
    let (_, write) = sent_to(&mut sut, now);
    sut.close();
    let (_, close) = sent_to(&mut sut, now);
    sut.answer(now, close, Answer::Written(Response::Closed { was_live: true }));
    sut.answer(now, write, Answer::Written(Response::Reply(5)));
    let Some(SessionAction::Done { caller: 1, result }) = sut.poll(now) else { panic!("it ends") };
    assert_ne!(result, Err(Failure::SessionOver));
}

/// A late response from a former leader does not show which server holds the watch now.
#[test]
fn a_watch_that_a_lost_leader_armed_is_not_taken_for_another_ones() {
    let mut sut = opened();
    let watch = sut.watch(1, (), Instant(30 * SECOND));
    let (first, late) = sent_to(&mut sut, Instant(0));
    let now = Instant(SECOND);
    let (second, _) = sent_to(&mut sut, now);
    assert_ne!(first, second);
    sut.write(2, 5, None);
    let (to, tag) = sent_to(&mut sut, now);
    assert_eq!(to, second);
    sut.answer(now, tag, Answer::Written(Response::Reply(5)));
    assert!(matches!(sut.poll(now), Some(SessionAction::Done { caller: 2, .. })));
    sut.answer(now, late, Answer::Read { answer: 0, index: LogIndex(3) });
    assert!(matches!(sut.poll(now), Some(SessionAction::Done { caller: 1, .. })));
    sut.write(3, 5, None);
    let (_, tag) = sent_to(&mut sut, now);
    sut.answer(now, tag, Answer::Written(Response::Reply(5)));
    let Some(SessionAction::Fired { watch: lost, fired }) = sut.poll(now) else { panic!("lost") };
    assert_eq!((lost, fired), (watch, Fired::LeaderChanged));
}

/// The client must remember which server holds a watch, even if another response arrives before the
/// client is polled.
#[test]
fn whoever_armed_a_watch_is_known_after_other_answers() {
    let (mut sut, now) = (opened(), Instant(1));
    let watch = sut.watch(1, (), Instant(30 * SECOND));
    let (keeper, asked) = sent_to(&mut sut, now);
    sut.read(2, ReadRequest::default(), (), Instant(30 * SECOND));
    let (_, other) = sent_to(&mut sut, now);
    sut.answer(now, asked, Answer::Read { answer: 0, index: LogIndex(3) });
    sut.answer(now, other, Answer::NotLeader(None));
    for other in (1..=3).filter(|id| *id != keeper) {
        sut.disconnected(NodeId(other));
    }
    assert!(fired(&mut sut, now).is_empty(), "its keeper is there");
    sut.disconnected(NodeId(keeper));
    assert_eq!(fired(&mut sut, now), [(watch, Fired::LeaderChanged)]);
}

/// The end of a session fires all of its watches, except those that have been cancelled.
#[test]
fn a_watch_that_is_taken_back_while_the_session_closes_is_silent() {
    let (mut sut, now) = (opened(), Instant(1));
    let [kept, dropped] = [1, 2].map(|caller| {
        let watch = sut.watch(caller, (), Instant(30 * SECOND));
        let (_, asked) = sent_to(&mut sut, now);
        sut.answer(now, asked, Answer::Read { answer: 0, index: LogIndex(3) });
        assert!(fired(&mut sut, now).is_empty());
        watch
    });
    sut.close();
    let (_, close) = sent_to(&mut sut, now);
    sut.unwatch(now, dropped);
    sut.answer(now, close, Answer::Written(Response::Closed { was_live: true }));
    let over = Fired::SessionEnded(raft_core::rsm::Ended::Closed);
    assert_eq!(fired(&mut sut, now), [(kept, over)]);
}

#[test]
fn what_was_asked_on_a_connection_that_broke_is_asked_elsewhere() {
    let (mut sut, now) = (opened(), Instant(1));
    sut.write(1, 5, None);
    let (first, _) = sent_to(&mut sut, now);
    sut.hung_up(now, NodeId(first % 3 + 1));
    assert!(sut.poll(now).is_none(), "nothing was asked there");
    sut.hung_up(now, NodeId(first));
    assert_ne!(sent_to(&mut sut, now).0, first);
}

/// Polls the client until it has no more actions, and returns the watches that fired.
pub(crate) fn fired(sut: &mut SessionClient<Plain<Sum>, u64>, now: Instant) -> Vec<(u64, Fired)> {
    let actions = std::iter::from_fn(|| sut.poll(now)).filter_map(|action| match action {
        SessionAction::Fired { watch, fired } => Some((watch, fired)),
        _ => None,
    });
    actions.collect()
}

#[test]
fn a_light_write_is_repeated_only_while_it_is_certain_that_nothing_happened() {
    let now = Instant(SECOND);
    let mut peers = Peers::new((1..=3).map(NodeId), 300 * MS).unwrap();
    peers.success(NodeId(1));
    let mut sut = LightSession::<Sum>::new(peers, SECOND);
    let write = || Request::Write(Write::Run(1));
    let deadline = Some(now.plus(10 * SECOND));
    let sent = |sut: &mut LightSession<Sum>, now| match sut.poll(now) {
        Some(Action::Send { to, tag, .. }) => (to.0, tag),
        _ => panic!("it asks"),
    };
    let done = |sut: &mut LightSession<Sum>, now| match sut.poll(now) {
        Some(Action::Done { result, repeated, .. }) => (result, repeated),
        _ => panic!("it is done"),
    };
    // After a definite rejection, the client retries on another server.
    sut.ask(write(), Repeat::Unsafe, deadline);
    let (to, tag) = sent(&mut sut, now);
    assert_eq!(to, 1);
    sut.answer(now, tag, Answer::NotLeader(Some((NodeId(3), raft_core::Term(2)))));
    let (to, tag) = sent(&mut sut, now);
    assert_eq!(to, 3);
    sut.unreachable(now, tag);
    let (to, tag) = sent(&mut sut, now);
    assert_eq!(to, 2);
    // If the outcome is unknown, a request that is unsafe to repeat fails, and one that is safe to
    // repeat is retried.
    sut.lost(now, tag);
    assert_eq!(done(&mut sut, now), (Err(Failure::Unknown), false));
    let later = now.plus(SECOND);
    sut.ask(write(), Repeat::Safe, deadline);
    let (_, first) = sent(&mut sut, later);
    assert!(sut.poll(later).is_none());
    let (_, second) = sent(&mut sut, later.plus(SECOND));
    assert!(second > first);
    // A late response to the first attempt also completes the request.
    sut.answer(later, first, Answer::Written(Response::Reply(4)));
    assert_eq!(done(&mut sut, later), (Ok(Answer::Written(Response::Reply(4))), true));
    // The client keeps retrying during an election, and one deadline covers all attempts.
    let start = later.plus(5 * SECOND);
    sut.ask(Request::Read(ReadRequest::default(), ()), Repeat::Unsafe, Some(start.plus(SECOND)));
    let mut now = start;
    let mut asked = 0;
    loop {
        match sut.poll(now) {
            Some(Action::Send { tag, .. }) => {
                asked += 1;
                sut.answer(now, tag, Answer::NotLeader(None));
            }
            Some(Action::Done { result, .. }) => {
                assert_eq!(result, Err(Failure::TimedOut));
                break;
            }
            None => now = sut.deadline().unwrap(),
        }
    }
    assert_eq!(now, start.plus(SECOND));
    assert!(asked > 6 && asked < 15, "{asked}");
}

#[test]
fn when_all_fail_the_caller_is_told_who_and_how() {
    let peers = Peers::new((1..=2).map(NodeId), 300 * MS).unwrap();
    let mut sut = LightSession::<Sum>::new(peers, SECOND);
    let deadline = Some(Instant(10 * SECOND));
    sut.ask(Request::Write(Write::Run(1)), Repeat::Unsafe, deadline);
    for _ in 0..2 {
        let Some(Action::Send { to, tag, .. }) = sut.poll(Instant(5)) else { panic!("it asks") };
        match to.0 {
            1 => sut.unreachable(Instant(5), tag),
            _ => sut.answer(Instant(5), tag, Answer::OutOfService),
        }
    }
    let Some(Action::Done { result: Err(Failure::AllFailed(troubles)), .. }) = sut.poll(Instant(5))
    else {
        panic!("nobody is left")
    };
    use raft_core::client::Trouble;
    assert_eq!(troubles, [(NodeId(1), Trouble::Unreachable), (NodeId(2), Trouble::OutOfService)]);
}

/// The state of a server as seen by the creator of a group.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Site {
    Empty,
    Started,
    Member,
}

/// Creates a group on three servers. The step in `failing` fails once, and its flag specifies
/// whether the step took effect despite the failure.
fn create(
    sites: &mut [Site; 3],
    mut failing: Option<(u64, CreateStep, bool)>,
) -> Created<&'static str> {
    let mut sut = GroupCreator::new((1..=3).map(NodeId), 7);
    while let Some((node, step)) = sut.poll() {
        let at = node.0 as usize - 1;
        let fails = failing.take_if(|(id, bad, _)| (*id, *bad) == (node.0, step));
        if fails.is_none_or(|(.., done)| done) {
            sites[at] = match (step, sites[at]) {
                (CreateStep::Start, Site::Empty) => Site::Started,
                (CreateStep::Remove, Site::Started) => Site::Empty,
                (CreateStep::Bootstrap | CreateStep::Join, Site::Started) => Site::Member,
                (_, same) => same,
            };
        }
        let result = if fails.is_some() { Err("broken") } else { Ok(()) };
        if step == CreateStep::Look {
            let found = [Found::Nothing, Found::Started(7), Found::Member(7)][sites[at] as usize];
            sut.found(result.map(|()| found));
        } else {
            sut.done(result);
        }
    }
    sut.created().cloned().expect("it ends")
}

#[test]
fn a_group_that_was_not_created_is_created_by_trying_again() {
    let (mut tried, mut cleaned) = (0, 0);
    for node in 1..=3 {
        let steps = [CreateStep::Look, CreateStep::Start, CreateStep::Bootstrap, CreateStep::Join];
        for (step, done) in steps.into_iter().flat_map(|step| [(step, false), (step, true)]) {
            let mut sites = [Site::Empty; 3];
            let first = create(&mut sites, Some((node, step, done)));
            let happens = match step {
                CreateStep::Bootstrap => node == 1,
                CreateStep::Join => node != 1,
                _ => true,
            };
            assert_eq!(first != Created::Complete, happens, "{node} {step:?}");
            match &first {
                Created::NotBegun(unfit) => {
                    assert_eq!(unfit[..], [(NodeId(node), Some("broken"))]);
                    assert_eq!(sites, [Site::Empty; 3]);
                }
                Created::NotStarted { node: bad, left, .. } => {
                    assert_eq!((bad.0, left.len()), (node, 0));
                    assert_eq!(sites, [Site::Empty; 3], "nothing is left behind");
                    cleaned += 1;
                }
                Created::NotJoined { node: bad, .. } => assert_eq!(bad.0, node),
                Created::NotFounded(_) | Created::Complete => {}
            }
            assert_eq!(create(&mut sites, None), Created::Complete, "{node} {step:?}: {first:?}");
            assert_eq!(sites, [Site::Member; 3]);
            tried += 1;
        }
    }
    assert_eq!((tried, cleaned), (24, 6));
}

#[test]
fn a_group_is_not_created_over_what_belongs_to_somebody() {
    let mut sut = GroupCreator::<()>::new((1..=2).map(NodeId), 7);
    assert_eq!(sut.poll(), Some((NodeId(1), CreateStep::Look)));
    assert_eq!(sut.poll(), None, "one step at a time");
    sut.found(Ok(Found::Member(8)));
    sut.poll();
    sut.found(Ok(Found::Nothing));
    assert_eq!(sut.created(), Some(&Created::NotBegun(vec![(NodeId(1), None)])));
    assert_eq!(sut.poll(), None);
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
    let mut sut = LightSession::<Plain<Sum>>::new(peers, SECOND);
    sut.ask(Request::Members, Repeat::Safe, Some(world.now.plus(3 * SECOND)));
    let members = loop {
        match sut.poll(world.now) {
            Some(Action::Send { to, tag, request }) => {
                let host = &mut world.hosts[to.0 as usize - 1];
                host.desk.ask(world.now, &mut host.replica, (0, tag), request);
                let (_, answer) = host.desk.poll().expect("at once");
                sut.answer(world.now, tag, answer);
            }
            Some(Action::Done { result: Ok(Answer::Members(members)), .. }) => break members,
            _ => panic!("it is answered"),
        }
    };
    assert_eq!((members[0], members.len()), (NodeId(leader as u64 + 1), 3));
    sut.peers_mut().members(&members);
    assert_eq!(sut.peers().iter().count(), 3);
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
    let mut sut = LightSession::<Plain<Sum>>::new(peers, SECOND);
    let mut ask = |world: &mut World<Plain<Sum>>, node: u64, incarnation| {
        let deadline = Some(world.now.plus(3 * SECOND));
        sut.ask(Request::join(NodeId(node), incarnation), Repeat::Safe, deadline);
        loop {
            while let Some(action) = sut.poll(world.now) {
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
                    sut.answer(world.now, tag, answer);
                }
            }
            world.turn();
        }
    };
    let member = ask(&mut world, 3, Incarnation(0));
    assert!(matches!(member, Ok(Answer::Changed { already: true, .. })), "{member:?}");
    // A node that disappears while joining does not block the group, and the join can be retried.
    assert_eq!(ask(&mut world, 4, Incarnation(104)), Err(Failure::Unknown));
    assert_eq!(world.write(&Write::Run(1)), Response::Reply(2));
    assert_eq!(ask(&mut world, 4, Incarnation(104)), Err(Failure::Unknown));
    let voters = |world: &World<Plain<Sum>>| {
        world.hosts[leader].replica.node().configuration_in_force_ref().parts().voters.len()
    };
    assert_eq!(voters(&world), 3);
    // Once the node is running, it catches up and becomes a voter.
    world.start_another();
    let mut joined = Err(Failure::Unknown);
    for _ in 0..10 {
        joined = ask(&mut world, 4, Incarnation(104));
        if joined.is_ok() {
            break;
        }
    }
    assert!(matches!(joined, Ok(Answer::Changed { .. })), "{joined:?}");
    assert_eq!(voters(&world), 4);
    assert_eq!(world.write(&Write::Run(1)), Response::Reply(3));
    world.assert_equal();
}
