//! A test cluster with session clients, connected by a network that can lose messages.

use std::collections::BTreeSet;

use raft_core::{
    NodeId, Options,
    client::{Answer, Failure, Peers, Request, SessionAction, SessionClient, SessionEnd, Tag},
    rsm::{Fired, Format, Machine},
};

use crate::{
    rig::{MS, SECOND},
    rsm::world::World,
};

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
