//! A synchronous client that sends one request at a time and waits for its result. It is intended
//! for tools and tests.

use alloc::{boxed::Box, collections::BTreeSet, string::String, vec::Vec};
use core::fmt;

use super::{
    answer::{Answer, AnswerOf, Never, Request},
    call::{CallId, Failure, Tag},
    peers::{NoPeers, Peers},
    protocol::{Book, Frame, FrameOf, Operate, Operated, RANDOM_NUMBER},
    session::SessionClient,
    session_action::{SessionAction, SessionEnd},
};
use crate::{
    ConfigChange, Instant, LogIndex, NodeId, ReadRequest, Role,
    base::rng::mix,
    rsm::{Machine, NotArmed, Refusal, Response},
};

/// How long to avoid a server after it reports that it is not the leader, in nanoseconds. This is
/// shorter than an election, because a leadership transfer completes almost immediately.
const REDIRECT_BACKOFF_NS: u64 = 100_000_000;
/// How long to wait for an answer before trying another server, in nanoseconds.
const ATTEMPT_TIMEOUT_NS: u64 = 2_000_000_000;
/// The session's time to live, in nanoseconds.
const TTL_NS: u64 = 10_000_000_000;
/// The timeout for closing the session and for a status request, in nanoseconds.
const SHORT_TIMEOUT_NS: u64 = 1_000_000_000;
/// The difference between the nonces of a client's consecutive sessions. It is large and odd, so
/// that the nonces differ from those of clients that were given consecutive numbers.
const NONCE_STEP: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
/// A time in the past, until which a wait does not block.
const NO_WAIT: Instant = Instant(0);
const NO_TIMEOUT: Instant = Instant(u64::MAX);
/// The tag of a request whose response is ignored. No call has this id.
const PROBE: Tag = Tag { call: CallId(0), attempt: 0 };

/// The I/O that a [`BlockingClient`] needs: a clock and connections to the servers.
pub trait Wires<M: Machine> {
    /// Returns the current time of a monotonic clock.
    fn now(&self) -> Instant;

    /// Returns the addresses of the known servers.
    fn book(&self) -> &Book;

    /// Sends a frame to server `to`. Returns `false` if the server is unreachable.
    fn send(&mut self, to: NodeId, frame: FrameOf<M>) -> bool;

    /// Checks whether `frame` can be sent at all. The default implementation accepts every frame.
    ///
    /// # Errors
    /// [`Never::TooLarge`] if the frame exceeds the transport's limit. The request then fails
    /// immediately and has no effect.
    fn check(&self, _frame: &FrameOf<M>) -> Result<(), Never> {
        Ok(())
    }

    /// Blocks until a frame arrives, a connection closes, or the time `until` is reached.
    ///
    /// Returns the server and its frame, or the server and `None` if the connection to it closed.
    /// Returns `None` on timeout. If `until` is in the past, this must return a frame that has
    /// already arrived, if any, without blocking.
    fn receive(&mut self, until: Instant) -> Option<(NodeId, Option<FrameOf<M>>)>;
}

/// The error returned by the methods of [`BlockingClient`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoAnswer {
    /// The request failed. The [`Failure`] says whether it may have taken effect.
    Failed(Failure),
    /// The session has ended.
    Ended(SessionEnd),
    /// The command was rejected and had no effect.
    Refused(Refusal),
    /// The group skipped the command's log entry, so the command had no effect.
    Skipped,
    /// The command was executed, but its reply is no longer available.
    ReplyLost,
    /// The watch could not be registered.
    NotArmed(NotArmed),
    /// The given server is unreachable or did not answer in time.
    Silent(NodeId),
    /// The server rejected an operator request, for the given reason.
    TurnedDown(String),
}

impl NoAnswer {
    /// Returns whether the outcome is unknown, meaning that the request may or may not have taken
    /// effect, or whether it has taken effect and its reply was lost.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Failed(Failure::Unknown) | Self::ReplyLost)
    }
}

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(failure) => failure.fmt(f),
            Self::Ended(end) => write!(f, "the session has ended: {end}"),
            Self::Refused(refusal) => refusal.fmt(f),
            Self::Skipped => {
                f.write_str("the command was skipped by the cluster and has no effect")
            }
            Self::ReplyLost => f.write_str(
                "the command was applied, but its reply was too large to return; read the \
                 state instead of retrying",
            ),
            Self::NotArmed(why) => why.fmt(f),
            Self::Silent(node) => {
                write!(f, "{node} does not respond; check that it is running and reachable")
            }
            Self::TurnedDown(why) => f.write_str(why),
        }
    }
}

impl core::error::Error for NoAnswer {}

/// A blocking wrapper of [`SessionClient`] for a single caller. Each write is applied at most once,
/// however often it is retried.
///
/// The client sends keep-alives only while one of its methods runs. If none is called for the
/// session's time to live, the session expires and the next write or watch opens a new one. If the
/// old session may have held a lock or an ephemeral key (see [`Machine::binds_to_session`]), that
/// call first fails once with [`Failure::SessionOver`], so that the caller learns of the loss. Call
/// [`BlockingClient::changed`] to keep a session alive.
///
/// ```no_run
/// use raft_core::{client::{BlockingClient, Wires}, rsm::machines::{Counter, CounterCommand}};
///
/// fn add(sockets: impl Wires<Counter>, random: u128) -> Result<(), Box<dyn std::error::Error>> {
///     let mut client = BlockingClient::new(sockets, random, 10_000_000_000)?;
///     let total = client.write(CounterCommand::Add(5))?;
///     assert!(client.read(())? >= total);
///     Ok(())
/// }
/// ```
pub struct BlockingClient<M: Machine, W> {
    /// The client's clock and connections.
    pub wires: W,
    session: SessionClient<M, ()>,
    nonce: u128,
    ttl_ns: u64,
    /// Whether the session may hold something whose loss has not been reported to the caller.
    may_own_resources: bool,
    /// Servers to which even a minimal request could not be sent.
    unreachable: BTreeSet<NodeId>,
    /// The latest call that could not be sent to a reachable server.
    unsendable: Option<CallId>,
    /// The number of the latest operator request.
    operation: u64,
    /// The timeout of each request, including its retries.
    timeout_ns: u64,
    /// The highest index at which a query has been answered.
    seen: LogIndex,
    /// The result of the most recent request, once it has completed.
    result: Option<Result<AnswerOf<M>, Failure>>,
    fired: bool,
    ended: Option<SessionEnd>,
    pending_operation: Option<OperationId>,
    operation_result: Option<Operated>,
}

/// Identifies an operator request.
#[derive(Clone, Copy, PartialEq, Eq)]
struct OperationId {
    server: NodeId,
    number: u64,
}

impl<M: Machine, W: Wires<M>> BlockingClient<M, W>
where
    M::Command: Clone,
    M::Query: Clone,
{
    /// Creates a client for the servers in the address book of `wires`.
    ///
    /// `timeout_ns` is the timeout for each request in nanoseconds, including all retries. `nonce`
    /// must be a random number that no other client uses. A session is opened when the first write
    /// or watch needs one.
    ///
    /// # Errors
    /// Returns [`NoPeers`] if the address book is empty.
    pub fn new(wires: W, nonce: u128, timeout_ns: u64) -> Result<Self, NoPeers> {
        let peers = Peers::new(wires.book().keys().copied(), REDIRECT_BACKOFF_NS)?;
        let mut session =
            SessionClient::new(peers, ATTEMPT_TIMEOUT_NS, (nonce, TTL_NS), timeout_ns);

        // A program that never opens a session may pass the same nonce each time. Servers must not
        // take its requests for duplicates.
        let salt = nonce.to_le_bytes().into_iter().map(u64::from).fold(wires.now().0, mix);
        session.salt_tags(salt);

        Ok(Self {
            wires,
            session,
            nonce,
            ttl_ns: TTL_NS,
            may_own_resources: false,
            unreachable: BTreeSet::new(),
            unsendable: None,
            operation: RANDOM_NUMBER | (salt >> 2),
            timeout_ns,
            seen: LogIndex::ZERO,
            result: None,
            fired: false,
            ended: None,
            pending_operation: None,
            operation_result: None,
        })
    }

    /// Sets the time to live of the client's sessions, which is 10 seconds by default. Call this
    /// before the first request.
    #[must_use]
    pub fn with_ttl(mut self, ttl_ns: u64) -> Self {
        self.ttl_ns = ttl_ns;
        self.replace_session();
        self
    }

    fn replace_session(&mut self) {
        self.nonce = self.nonce.wrapping_add(NONCE_STEP);
        let peers = self.session.peers_mut().clone();
        let session = (self.nonce, self.ttl_ns);
        self.session = SessionClient::new(peers, ATTEMPT_TIMEOUT_NS, session, self.timeout_ns);
        self.session.salt_tags(self.operation);
        self.ended = None;
    }

    /// Replaces the session if it has ended, for example while the client was idle. Fails once
    /// instead if the session may have owned something.
    fn renew_session(&mut self) -> Result<(), NoAnswer> {
        self.run(NO_WAIT, |_| true);
        if self.ended.is_none() {
            return Ok(());
        }

        if self.may_own_resources {
            self.may_own_resources = false;
            return Err(NoAnswer::Failed(Failure::SessionOver));
        }
        self.replace_session();
        Ok(())
    }

    /// Executes a command exactly once and returns its reply.
    ///
    /// # Errors
    /// Returns [`NoAnswer`] if the command is rejected or skipped, its reply is lost, the session
    /// ends, or no answer arrives within the client's timeout. [`NoAnswer::is_unknown`] tells
    /// whether the outcome is unknown.
    pub fn write(&mut self, command: M::Command) -> Result<M::Reply, NoAnswer> {
        self.renew_session()?;

        let binds = M::binds_to_session(&command);
        self.session.write((), command, Some(self.deadline()));
        let result = self.await_result();

        let may_have_run = result.as_ref().err().is_none_or(NoAnswer::is_unknown);
        self.may_own_resources |= binds && may_have_run;
        match result? {
            Answer::Written(Response::Reply(reply) | Response::Replayed(reply)) => Ok(reply),
            Answer::Written(Response::Refused(refusal)) => Err(NoAnswer::Refused(refusal)),
            Answer::Written(Response::Skipped) => Err(NoAnswer::Skipped),
            _ => Err(NoAnswer::ReplyLost),
        }
    }

    /// Runs a linearizable query on the state machine and returns its answer.
    ///
    /// # Errors
    /// Returns [`NoAnswer`] if the query is rejected or fails, or if no server answers it within the
    /// client's timeout.
    pub fn read(&mut self, query: M::Query) -> Result<M::Answer, NoAnswer> {
        self.session.read((), ReadRequest::default(), query, self.deadline());
        self.await_read()
    }

    /// Runs a query and registers a watch on its result. Call [`BlockingClient::changed`] to wait
    /// until the result may have changed.
    ///
    /// # Errors
    /// Returns [`NoAnswer`] if the watch cannot be registered, the session has ended, or no answer
    /// arrives within the client's timeout.
    pub fn watch(&mut self, query: M::Query) -> Result<M::Answer, NoAnswer> {
        self.renew_session()?;
        self.session.watch((), query, self.deadline());
        self.await_read()
    }

    /// Waits up to `wait_ns` nanoseconds for a watch to fire, and keeps the session alive in the
    /// meantime. Returns `true` if a watch fired, which means that its result may have changed, and
    /// `false` on timeout.
    ///
    /// # Errors
    /// Returns [`NoAnswer::Ended`] if the session has ended.
    pub fn changed(&mut self, wait_ns: u64) -> Result<bool, NoAnswer> {
        let until = self.wires.now().plus(wait_ns);
        self.run(until, |client| client.fired || client.ended.is_some());
        match self.ended {
            Some(end) => Err(NoAnswer::Ended(end)),
            None => Ok(core::mem::take(&mut self.fired)),
        }
    }

    /// Returns the time until which the session is guaranteed not to expire, or `None` if no
    /// session is open. See [`SessionClient::certain_until`].
    pub const fn certain_until(&self) -> Option<Instant> {
        self.session.certain_until()
    }

    /// Returns the highest log index at which any query of this client has been answered.
    pub const fn seen(&self) -> LogIndex {
        self.seen
    }

    /// Changes the group's membership or settings. Repeating the request has no further effect.
    ///
    /// # Errors
    /// Returns [`NoAnswer`] if the change is rejected or does not complete within the client's
    /// timeout.
    pub fn change(&mut self, change: ConfigChange) -> Result<(), NoAnswer> {
        self.session.change((), change, self.deadline());
        self.await_result().map(drop)
    }

    /// Returns the group's members, with the leader first.
    ///
    /// # Errors
    /// Returns [`NoAnswer`] if no leader answers within the client's timeout.
    pub fn members(&mut self) -> Result<Vec<NodeId>, NoAnswer> {
        self.session.members((), self.deadline());
        match self.await_result()? {
            Answer::Members(members) => Ok(members),
            _ => Err(NoAnswer::ReplyLost),
        }
    }

    /// Sends an operator request to the server `to`, and waits for its response.
    ///
    /// # Errors
    /// [`NoAnswer::TurnedDown`] if the server rejects the request, and [`NoAnswer::Silent`] if it
    /// does not respond within `wait_ns`. A leadership transfer that was sent and not answered may
    /// still happen, so it fails with [`Failure::Unknown`].
    pub fn operate(
        &mut self,
        to: NodeId,
        request: Operate,
        wait_ns: u64,
    ) -> Result<Operated, NoAnswer> {
        let now = self.wires.now();
        self.operation = self.operation.wrapping_add(1);
        self.pending_operation = Some(OperationId { server: to, number: self.operation });
        self.operation_result = None;

        let is_transfer = matches!(request, Operate::Transfer(_));
        let was_sent = self.wires.send(to, Frame::Operate(self.operation, request));
        if was_sent {
            self.run(now.plus(wait_ns), |client| client.pending_operation.is_none());
        }

        match self.operation_result.take() {
            Some(Operated::Refused(why)) => Err(NoAnswer::TurnedDown(why)),
            None if was_sent && is_transfer => Err(NoAnswer::Failed(Failure::Unknown)),
            operation_result => operation_result.ok_or(NoAnswer::Silent(to)),
        }
    }

    /// Asks every known server for its status, and returns the one that claims to be the leader in
    /// the highest term, if any.
    pub fn leader(&mut self) -> Option<NodeId> {
        let nodes = self.wires.book().clone().into_keys();
        let mut leaders = Vec::new();
        for node in nodes {
            let status = self.operate(node, Operate::Status, SHORT_TIMEOUT_NS);
            if let Ok(Operated::Status(Role::Leader, term, _)) = status {
                leaders.push((term, node));
            }
        }
        leaders.into_iter().max().map(|(_, node)| node)
    }

    /// Closes the session, which immediately releases everything that it owns. Waits up to one
    /// second for confirmation. If the request does not get through, the session expires after its
    /// time to live.
    pub fn close(mut self) {
        self.session.close();
        let until = self.wires.now().plus(SHORT_TIMEOUT_NS);
        self.run(until, |client| client.ended.is_some());
    }

    fn deadline(&self) -> Instant {
        self.wires.now().plus(self.timeout_ns)
    }

    fn await_read(&mut self) -> Result<M::Answer, NoAnswer> {
        match self.await_result()? {
            Answer::Read { answer, index } => {
                self.seen = self.seen.max(index);
                Ok(answer)
            }
            Answer::NotArmed(why) => Err(NoAnswer::NotArmed(why)),
            _ => Err(NoAnswer::ReplyLost),
        }
    }

    /// Blocks until the current request completes. No timeout is needed here, because the request
    /// has its own deadline.
    fn await_result(&mut self) -> Result<AnswerOf<M>, NoAnswer> {
        self.run(NO_TIMEOUT, |client| client.result.is_some());
        self.result.take().unwrap_or(Err(Failure::Unknown)).map_err(NoAnswer::Failed)
    }

    /// Drives the session until `is_done` returns true or the time `until` is reached.
    fn run(&mut self, until: Instant, is_done: impl Fn(&Self) -> bool) {
        loop {
            // Process frames that have already arrived before checking timeouts, because this
            // process may have been suspended.
            while let Some((from, frame)) = self.wires.receive(NO_WAIT) {
                self.on_frame(from, frame);
            }
            while let Some(action) = self.session.poll(self.wires.now()) {
                self.on_action(action);
            }

            if is_done(self) || until <= self.wires.now() {
                return;
            }
            let due = self.session.deadline().map_or(until, |due| due.min(until));
            if let Some((from, frame)) = self.wires.receive(due) {
                self.on_frame(from, frame);
            }
        }
    }

    fn on_action(&mut self, action: SessionAction<M, ()>) {
        match action {
            SessionAction::Send { to, tag, request } => self.send(to, tag, request),
            SessionAction::Done { result, .. } => self.result = Some(result),
            SessionAction::Fired { .. } => self.fired = true,
            SessionAction::Ended(end) => self.ended = Some(end),
            SessionAction::Opened(_) => {}
        }
    }

    fn send(&mut self, to: NodeId, tag: Tag, request: Request<M::Command, M::Query>) {
        let frame = Frame::Ask(tag, Box::new(request));
        if let Err(never) = self.wires.check(&frame) {
            self.session.answer(self.wires.now(), tag, Answer::Never(never));
            return;
        }
        if self.wires.send(to, frame) {
            self.unreachable.remove(&to);
            return;
        }

        // A transport without `check` reports an oversized frame like an outage. A minimal request
        // shows which of the two it is.
        let probe = Frame::Ask(PROBE, Box::new(Request::Members));
        if self.unreachable.contains(&to) || !self.wires.send(to, probe) {
            self.unreachable.insert(to);
            self.session.unreachable(self.wires.now(), tag);
            return;
        }

        // The first failure may have been a broken connection, so the request gets a second try.
        let is_second = self.unsendable == Some(tag.call);
        self.unsendable = Some(tag.call);
        let answer = if is_second { Answer::Never(Never::Unwritable) } else { Answer::Busy };
        self.session.answer(self.wires.now(), tag, answer);
    }

    fn on_frame(&mut self, from: NodeId, frame: Option<FrameOf<M>>) {
        let now = self.wires.now();
        match frame {
            Some(Frame::Answer(tag, answer)) => self.session.answer(now, tag, *answer),
            Some(Frame::Operated(number, result))
                if self.pending_operation == Some(OperationId { server: from, number }) =>
            {
                self.pending_operation = None;
                self.operation_result = Some(*result);
            }
            Some(_) => {}
            None => {
                if self.pending_operation.is_some_and(|operation| operation.server == from) {
                    self.pending_operation = None;
                }
                self.session.hung_up(now, from);
            }
        }
    }
}
