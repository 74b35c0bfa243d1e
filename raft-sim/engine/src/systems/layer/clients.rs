//! The clients of one node, which forward workload operations through `raft_core::client`.
//!
//! A random number selects how an operation is sent, and an extra action such as taking the lock,
//! setting a watch or changing the session limits.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft_core::{
    Instant, LogIndex, NodeId, ReadLevel, ReadRequest,
    client::{
        Action, Answer, CallId, Failure, Never, Peers, Repeat, Request, SessionAction,
        SessionClient, SessionEnd, SessionlessClient, Tag,
    },
    rsm::{Cause, Ended, Fired, Limits, Response, SessionId, Write},
};

use super::{
    App, Asked, Command, Found, News, Outcome, Query, Reply, WatchName, model, talk::LIGHT,
};
use crate::{
    oracle::{Rule, coverage::Point},
    units::Ns,
};

type Machine = raft_core::rsm::Plain<App>;
type AnswerOf = Answer<Reply, Found>;

/// The smallest session window that a client sets.
const WINDOW_MIN: u64 = 8;

/// The time for which a client retries a request, in election timeouts.
const REQUEST_ELECTIONS: u64 = 16;

/// The time to live of a session, in election timeouts. An outage of a few expires only some sessions.
const TTL_ELECTIONS: u64 = 4;

/// The time for which a patient client without a session waits for one response, in election timeouts.
const PATIENT_ELECTIONS: u64 = 8;

/// The purpose of a request, which determines how its result is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// A workload read, with its caller's number.
    Read(u64),
    /// The initial query of a watch. It has a `caller` if it also serves a workload read.
    Watch { id: u64, caller: Option<u64> },
    /// A workload write, with its caller's number.
    Write(u64),
    /// A lock command, for which no caller waits.
    Lock,
    /// A write of the session's ephemeral key.
    Register,
    /// A read that checks whether this session's ephemeral key exists.
    CheckKey(SessionId),
}

/// A session's client.
struct Client {
    number: u64,
    driver: SessionClient<Machine, Purpose>,
    session: Option<SessionId>,
    /// Whether the session has written its ephemeral key.
    registered: bool,
    ended: bool,
    /// The last time at which a workload write failed with `Unknown` or `SessionOver`.
    unknown_at: Option<Instant>,
}

struct Watch {
    /// The id that [`Purpose::Watch`] contains.
    id: u64,
    key: Bytes,
    armed: bool,
}

/// An output of a node's clients: a request to send or an event to report.
pub(super) enum ClientOutput {
    Send { to: NodeId, client: u64, tag: Tag, request: Asked },
    News(News),
}

/// All clients of one node in one boot.
pub(super) struct Clients {
    peers: Vec<NodeId>,
    /// The maximum election timeout, after which a client also retries a request.
    election_ns: Ns,
    seed: u64,
    light: SessionlessClient<Machine>,
    /// The pending workload requests of the client that has no session.
    calls: BTreeMap<CallId, Purpose>,
    /// The session clients, oldest first. New requests use the last client.
    clients: Vec<Client>,
    clients_created: u64,
    watched: BTreeMap<WatchName, Watch>,
    watches_created: u64,
    outputs: VecDeque<ClientOutput>,
}

impl Clients {
    /// Creates the clients for the group of `peers`. `seed` must be unique to this boot.
    pub(super) fn new(peers: &[NodeId], election_ns: Ns, seed: u64) -> Self {
        // Only a patient client learns what a deposed leader reports about its uncommitted entries.
        let attempt_ns = election_ns * if seed.is_multiple_of(4) { 1 } else { PATIENT_ELECTIONS };
        Self {
            peers: peers.to_vec(),
            election_ns,
            seed,
            light: SessionlessClient::new(peers_of(peers, election_ns), attempt_ns),
            calls: BTreeMap::new(),
            clients: Vec::new(),
            clients_created: 0,
            watched: BTreeMap::new(),
            watches_created: 0,
            outputs: VecDeque::new(),
        }
    }

    fn report(&mut self, news: News) {
        self.outputs.push_back(ClientOutput::News(news));
    }

    /// Returns the index of the client for new requests, and creates a client if none is live.
    fn current_client(&mut self) -> usize {
        self.clients.retain(|client| !client.ended || client.driver.deadline().is_some());
        if self.clients.last().is_none_or(|client| client.ended) {
            self.clients_created += 1;
            let nonce = (u128::from(self.seed) << 64) | u128::from(self.clients_created);
            let election_ns = self.election_ns;
            let (ttl_ns, request_ns) =
                (TTL_ELECTIONS * election_ns, REQUEST_ELECTIONS * election_ns);
            let peers = peers_of(&self.peers, election_ns);
            let driver = SessionClient::new(peers, election_ns, (nonce, ttl_ns), request_ns);
            self.clients.push(Client {
                number: self.clients_created,
                driver,
                session: None,
                registered: false,
                ended: false,
                unknown_at: None,
            });
        }
        self.clients.len() - 1
    }

    /// Performs the extra action of an operation, and returns the operation's deadline.
    fn begin_operation(&mut self, now: Instant, choice: u64) -> Instant {
        let until = now.plus(REQUEST_ELECTIONS * self.election_ns);
        self.run_extra_action(now, choice >> 8, until);
        until
    }

    /// Sends a write, usually in a session. Its outcome is reported under the number `caller`.
    pub(super) fn write(&mut self, now: Instant, caller: u64, command: Command, choice: u64) {
        let until = self.begin_operation(now, choice);
        let at = self.current_client();
        if choice.is_multiple_of(4) {
            let write = Request::Write(Write::Run(command));
            let call = self.light.ask(write, Repeat::Unsafe, Some(until));
            self.calls.insert(call, Purpose::Write(caller));
        } else {
            self.clients[at].driver.write(Purpose::Write(caller), command, Some(until));
        }
    }

    /// Reads `key` by setting a watch, without a session, or in a session.
    pub(super) fn read(&mut self, now: Instant, caller: u64, key: u32, choice: u64) {
        let until = self.begin_operation(now, choice);
        let at = self.current_client();
        let read_at = |level| ReadRequest { level, ..ReadRequest::default() };
        match choice % 8 {
            0..3 => self.watch(at, Some(caller), Query::Key(key), until),
            3 => {
                let read = Request::Read(read_at(ReadLevel::Linearizable), Query::Key(key));
                let call = self.light.ask(read, Repeat::Safe, Some(until));
                self.calls.insert(call, Purpose::Read(caller));
            }
            choice => {
                let level =
                    if choice == 4 { ReadLevel::ThroughLog } else { ReadLevel::Linearizable };
                let driver = &mut self.clients[at].driver;
                driver.read(Purpose::Read(caller), read_at(level), Query::Key(key), until);
            }
        }
    }

    fn watch(&mut self, at: usize, caller: Option<u64>, query: Query, until: Instant) {
        self.watches_created += 1;
        let id = self.watches_created;
        let key = query.key();

        let client = &mut self.clients[at];
        let number = client.driver.watch(Purpose::Watch { id, caller }, query, until);
        self.watched.insert(WatchName(client.number, number), Watch { id, key, armed: false });
    }

    /// Performs the extra action that `choice` selects, if any.
    fn run_extra_action(&mut self, now: Instant, choice: u64, until: Instant) {
        let at = self.current_client();
        let client = &mut self.clients[at];
        let mut write = |purpose, command| client.driver.write(purpose, command, None);

        match choice % 32 {
            0..3 => write(Purpose::Register, Command::Register),
            3..6 => write(Purpose::Lock, Command::Acquire),
            6..8 => write(Purpose::Lock, Command::Release),
            8..12 => self.watch(at, None, Query::Lock, until),
            12..14 => {
                if client.registered
                    && let Some(session) = client.session
                {
                    client.driver.read(
                        Purpose::CheckKey(session),
                        ReadRequest::default(),
                        Query::Member(session),
                        until,
                    );
                }
            }
            14 => {
                let mut limits = Limits::default();
                limits.window = WINDOW_MIN + choice % 64;
                let set = Request::Write(Write::SetLimits(limits));
                self.light.ask(set, Repeat::Safe, Some(until));
            }
            15 => self.cancel_watch(now, at),
            16 => {
                client.driver.close();
                if let Some(session) = client.session {
                    self.report(News::Left(session));
                }
            }
            _ => {}
        }
    }

    /// Cancels the oldest watch of the client at index `at`, if it has any.
    fn cancel_watch(&mut self, now: Instant, at: usize) {
        let client = &mut self.clients[at];
        let oldest = self.watched.keys().find(|WatchName(owner, _)| *owner == client.number);
        let Some(&name @ WatchName(_, number)) = oldest else { return };

        client.driver.unwatch(now, number);
        if self.watched.remove(&name).is_some_and(|watch| watch.armed) {
            self.report(News::Disarmed(name));
        }
    }

    /// Delivers a server's response to the client with this `number`.
    pub(super) fn answer(&mut self, now: Instant, number: u64, tag: Tag, answer: AnswerOf) {
        if number == LIGHT {
            self.light.answer(now, tag, answer);
        } else if let Some(client) = self.clients.iter_mut().find(|client| client.number == number)
        {
            client.driver.answer(now, tag, answer);
        }
    }

    /// Notifies the session clients that the connection to the server `from` broke.
    pub(super) fn disconnected(&mut self, from: NodeId) {
        self.clients.iter_mut().for_each(|client| client.driver.disconnected(from));
    }

    /// Returns the next request to send or event to report.
    pub(super) fn poll(&mut self, now: Instant) -> Option<ClientOutput> {
        for at in 0..self.clients.len() {
            while self.outputs.is_empty() {
                let Some(action) = self.clients[at].driver.poll(now) else { break };
                self.on_action(now, at, action);
            }
        }

        while self.outputs.is_empty() {
            match self.light.poll(now)? {
                Action::Send { to, tag, request } => {
                    self.outputs.push_back(ClientOutput::Send { to, client: LIGHT, tag, request });
                }
                Action::Done { call, result, .. } => {
                    if let Some(purpose) = self.calls.remove(&call) {
                        self.on_done(LIGHT, purpose, result);
                    }
                }
            }
        }
        self.outputs.pop_front()
    }

    fn on_action(&mut self, now: Instant, at: usize, action: SessionAction<Machine, Purpose>) {
        let client = &mut self.clients[at];
        let number = client.number;
        match action {
            SessionAction::Send { to, tag, request } => {
                self.outputs.push_back(ClientOutput::Send { to, client: number, tag, request });
            }
            SessionAction::Opened(session) => {
                client.session = Some(session);
                self.report(News::Opened(session));
                self.report(News::Met(Point::SessionOpened));
            }
            SessionAction::Done { caller, result } => {
                if matches!(caller, Purpose::Write(_))
                    && matches!(result, Err(Failure::Unknown | Failure::SessionOver))
                {
                    client.unknown_at = Some(now);
                }
                // A skipped command has not written the key.
                let skipped = matches!(result, Ok(Answer::Written(Response::Skipped)));
                if caller == Purpose::Register && result.is_ok() && !skipped {
                    client.registered = true;
                }
                self.on_done(number, caller, result);
            }
            SessionAction::Fired { watch, fired } => self.on_fired(WatchName(number, watch), fired),
            SessionAction::Ended(reason) => {
                client.ended = true;
                let session = client.session;
                let in_flight = client.unknown_at == Some(now);
                if reason == SessionEnd::Expired && in_flight {
                    self.report(News::Met(Point::SessionExpiredInFlight));
                }
                if let Some(session) = session {
                    self.report(News::Left(session));
                }
            }
        }
    }

    fn on_done(&mut self, client: u64, purpose: Purpose, result: Result<AnswerOf, Failure>) {
        match &result {
            Ok(Answer::Written(Response::Replayed(_))) => {
                self.report(News::Met(Point::WriteReplayed))
            }
            Ok(Answer::Written(Response::Skipped)) => self.report(News::Met(Point::SkipTold)),
            _ => {}
        }

        match purpose {
            Purpose::Read(caller) | Purpose::Write(caller) => {
                self.report(News::Answered(caller, outcome(result)));
            }
            Purpose::Watch { id, caller } => {
                self.activate_watch(client, id, &result);
                if let Some(caller) = caller {
                    self.report(News::Answered(caller, outcome(result)));
                }
            }
            Purpose::CheckKey(session) => {
                if let Ok(Answer::Read { answer: Found::Member(false), index }) = result {
                    self.report(News::Missing { session, index });
                }
            }
            Purpose::Lock | Purpose::Register => {}
        }
    }

    /// Activates a watch if its initial query succeeded, and otherwise drops the watch.
    fn activate_watch(&mut self, client: u64, id: u64, result: &Result<AnswerOf, Failure>) {
        let mut watches =
            self.watched.range_mut(WatchName(client, 0)..=WatchName(client, u64::MAX));
        let Some((&name, watched)) = watches.find(|(_, watched)| watched.id == id) else { return };

        if let Ok(Answer::Read { index, .. }) = result {
            watched.armed = true;
            let key = watched.key.clone();
            self.report(News::Armed { watch: name, key, since: *index });
        } else {
            self.watched.remove(&name);
        }
    }

    fn on_fired(&mut self, watch: WatchName, fired: Fired) {
        let Some(watched) = self.watched.remove(&watch).filter(|watched| watched.armed) else {
            let how = "a watch fires that is not armed, or fires twice".to_owned();
            self.report(News::Broken { rule: Rule::Watches, how });
            return;
        };

        match &fired {
            Fired::Changed { key: Some((_, Cause::OwnerEnded)), .. } => {
                self.report(News::Met(Point::OwnersWatchFired))
            }
            Fired::LeaderChanged => self.report(News::Met(Point::LeaderChangedWithWatches)),
            _ => {}
        }

        let changed_at = match fired {
            Fired::Changed { index, key } => {
                let is_watched_key = key.is_none_or(|(key, _)| key == watched.key);
                Some(if is_watched_key { index } else { LogIndex::ZERO })
            }
            Fired::LeaderChanged | Fired::SessionEnded(Ended::Expired | Ended::Closed) => None,
        };
        self.report(News::Fired { watch, changed_at });
    }

    /// Returns the earliest time at which a client must be polled again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let sessions = self.clients.iter().filter_map(|client| client.driver.deadline());
        sessions.chain(self.light.deadline()).min()
    }
}

fn peers_of(peers: &[NodeId], election_ns: Ns) -> Peers {
    Peers::new(peers.iter().copied(), election_ns).expect("a group has voters")
}

/// Converts a client's result to the outcome of a workload operation.
fn outcome(result: Result<AnswerOf, Failure>) -> Outcome {
    match result {
        Ok(Answer::Written(Response::Reply(reply) | Response::Replayed(reply))) => {
            Outcome::Done(model::written(reply.op, reply.swapped))
        }
        Ok(Answer::Written(Response::ReplyLost { .. })) | Err(Failure::Unknown) => Outcome::Unknown,
        // These respond to other requests, so the model rejects them.
        Ok(Answer::Written(
            Response::Opened { .. } | Response::KeptAlive | Response::Closed { .. } | Response::Set,
        )) => Outcome::Done(model::written(None, None)),
        Ok(Answer::Read { answer: Found::Tokens(values), .. }) => {
            Outcome::Done(model::found(values.as_deref()))
        }
        Err(Failure::Never(Never::TooLarge { max })) => {
            panic!("a command with its session exceeds the simulator's limit of {max} bytes")
        }
        _ => Outcome::NoEffect,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_expects_no_key_whose_write_was_skipped() {
        let mut clients = Clients::new(&[NodeId(1)], 100, 0);
        let at = clients.current_client();

        let reply = Response::Reply(Reply { op: None, swapped: None, lock: None });
        for (response, is_written) in [(Response::Skipped, false), (reply, true)] {
            let result = Ok(Answer::Written(response));
            let done = SessionAction::Done { caller: Purpose::Register, result };
            clients.on_action(Instant(0), at, done);
            assert_eq!(clients.clients[at].registered, is_written);
        }
    }
}
