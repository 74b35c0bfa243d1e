//! The client side of a session, which applies each write of its callers at most once.
//!
//! A command gets its serial when it is first sent and keeps it through every repetition, until its
//! reply is known or the session ends, even if its caller gives up. A command without a caller is
//! acknowledged without a reply only if it never left or if it blocks the window; replicas then
//! reject all further copies of it. Thesis §6.3.
//!
//! The commands of a batch share one request, whose retry repeats them all. The group replays those that
//! have run, for example before a change of leader, and runs the others.
//!
//! When a session ends, its locks and keys go to other clients, so its own client must notice the
//! end first. The cluster measures the time to live from when it received a request, with a clock
//! that never runs fast. The client measures it from when it sent that request, which is earlier,
//! so the session expires at the client before it expires in the cluster.

mod watching;
mod writing;

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use super::{
    answer::{Answer, AnswerOf, Request},
    call::{CallId, Failure, Repeat, Tag},
    peers::Peers,
    session_action::{SessionAction, SessionEnd},
    sessionless::{Action, NOT_URGENT, SessionlessClient},
    watches::WatchTable,
    writes::Writes,
};
use crate::{
    ConfigChange, Instant, NodeId, ReadRequest,
    base::sorted_queue::SortedQueue,
    rsm::{Boundary, Ended, Machine, Refusal, Response, SessionId, Write, numbering_base},
};

/// The number of keep-alives that an idle session sends within its time to live.
const KEEP_ALIVES_PER_TTL: u64 = 3;
/// A keep-alive is retried after the time to live divided by this number, so that a lost one is
/// retried twice before the session expires.
const KEEP_ALIVE_TIMEOUT_DIVISOR: u64 = 4;
/// A session expires at its client early, by the time to live divided by this number. This is a
/// margin for clock drift and for the application to stop its work.
const EXPIRY_MARGIN_DIVISOR: u64 = 16;

/// The purpose of a pending request: maintaining the session itself, or serving a caller.
enum Purpose<K> {
    Open,
    KeepAlive,
    Close,
    CheckWatches,
    Write {
        serial: u64,
    },
    /// A request that needs no session. Its caller is `None` once it has been forgotten.
    Sessionless(Option<K>),
    Watch {
        number: u64,
        caller: Option<K>,
    },
    Unwatch,
}

/// A watch request that is queued until the session is open.
struct QueuedWatch<M: Machine, K> {
    number: u64,
    caller: K,
    /// A copy of `caller`. The caller is consumed when the query is answered, whereas the owner
    /// stays with the watch.
    owner: K,
    deadline: Instant,
    query: M::Query,
}

enum State {
    /// No request has needed a session yet.
    Idle {
        nonce: u128,
        open_timeout_ns: u64,
    },
    /// The session is being opened, and the attempt fails at this deadline.
    Opening(Instant),
    Live(SessionId),
    Closing(SessionId),
    Ended(Ended),
}

/// A client with a session, which many concurrent callers can share. Each command is executed
/// exactly once, or its caller is told that it failed or that its outcome is unknown.
///
/// `K` is any value that identifies a caller, and is returned with that caller's result. The client
/// performs no I/O and has no clock. Submit requests with methods such as [`SessionClient::write`],
/// carry out the actions from [`SessionClient::poll`], and report each answer with
/// [`SessionClient::answer`].
pub struct SessionClient<M: Machine, K> {
    calls: SessionlessClient<M>,
    state: State,
    ttl_ns: u64,
    purposes: SortedQueue<CallId, Purpose<K>>,
    /// The pending keep-alive or close request. There is at most one, so that they do not pile up
    /// during an outage.
    lifecycle_call: Option<CallId>,
    /// Whether a `CheckWatches` request is pending.
    is_checking: bool,
    /// Whether the cluster must confirm the session before it is closed, usually because a
    /// connection broke.
    needs_confirmation: bool,
    /// Whether the session is closed with [`Write::CloseOwn`].
    closes_with_proof: bool,
    writes: Writes<M::Command, K>,
    /// Whether further writes wait for the transport.
    is_congested: bool,
    /// Watches that the leader may still hold although they have ended here.
    cancelled: VecDeque<u64>,
    unwatch_calls: usize,
    queued_watches: Vec<QueuedWatch<M, K>>,
    watches: WatchTable<K>,
    /// The time of the last check for watches that are no longer registered.
    checked_at: Instant,
    /// When the latest periodic keep-alive, or the request to open the session, was started.
    keep_alive_sent_at: Instant,
    /// When the client sent the newest request that is known to have renewed the session.
    renewed_at: Instant,
    actions: VecDeque<SessionAction<M, K>>,
}

impl<M: Machine, K> SessionClient<M, K>
where
    M::Command: Clone,
    M::Query: Clone,
{
    /// Creates a client and starts opening its session immediately.
    ///
    /// `answer_ns` is the timeout for a single attempt and `ttl_ns` is the requested time to live
    /// of the session, both in nanoseconds. `nonce` must be a random number that is used only for
    /// this session. Opening fails if it has not succeeded by `until`.
    #[must_use]
    pub fn open(
        peers: Peers,
        answer_ns: u64,
        (nonce, ttl_ns): (u128, u64),
        (now, until): (Instant, Instant),
    ) -> Self {
        let mut client = Self::new(peers, answer_ns, (nonce, ttl_ns), 0);
        client.start_opening(nonce, now, until);
        client
    }

    /// Creates a client that opens its session lazily, when the first write or watch needs it. A
    /// client that only reads therefore never uses up a session.
    ///
    /// `answer_ns` is the timeout for a single attempt, `ttl_ns` is the requested time to live of
    /// the session, and `open_ns` is the timeout for opening it, all in nanoseconds. `nonce` must
    /// be a random number that is used only for this session.
    #[must_use]
    pub const fn new(
        peers: Peers,
        answer_ns: u64,
        (nonce, ttl_ns): (u128, u64),
        open_ns: u64,
    ) -> Self {
        Self {
            calls: SessionlessClient::new(peers, answer_ns).with_nonce(nonce),
            state: State::Idle { nonce, open_timeout_ns: open_ns },
            ttl_ns,
            purposes: SortedQueue::new(),
            lifecycle_call: None,
            is_checking: false,
            needs_confirmation: false,
            closes_with_proof: false,
            writes: Writes::new(numbering_base(nonce)),
            is_congested: false,
            cancelled: VecDeque::new(),
            unwatch_calls: 0,
            queued_watches: Vec::new(),
            watches: WatchTable::new(numbering_base(nonce)),
            checked_at: Instant(0),
            keep_alive_sent_at: Instant(0),
            renewed_at: Instant(0),
            actions: VecDeque::new(),
        }
    }

    /// Mixes `salt` into the client's tags. Call this before the first request.
    pub(super) const fn salt_tags(&mut self, salt: u64) {
        self.calls.salt_tags(salt);
    }

    /// Clones commands and queries inside `boundary`, like [`SessionlessClient::set_boundary`].
    pub const fn set_boundary(&mut self, boundary: Boundary) {
        self.calls.set_boundary(boundary);
    }

    /// Makes the client close its session with [`Write::CloseOwn`]. This is for a group that can be
    /// deleted and created again behind an intact connection. The client still confirms the session
    /// first, because a server may have to turn that write into [`Write::Close`].
    #[doc(hidden)]
    pub const fn close_with_proof(&mut self) {
        self.closes_with_proof = true;
    }

    fn start_opening(&mut self, nonce: u128, now: Instant, until: Instant) {
        self.state = State::Opening(until);
        self.keep_alive_sent_at = now;

        let open = Request::Write(Write::Open { nonce, ttl_ns: self.ttl_ns });
        // The request outlives `until`, so that a session that opens too late can be closed.
        self.start_internal(Purpose::Open, open, Some(until.plus(self.ttl_ns)));
    }

    /// Submits a query with the consistency given by `how`. Reads do not need a session, so they
    /// also work after the session has ended.
    pub fn read(&mut self, caller: K, how: ReadRequest, query: M::Query, deadline: Instant) {
        self.ask_sessionless(caller, Request::Read(how, query), deadline);
    }

    /// Submits a change to the group's membership or settings. Repeating the change has no further
    /// effect, so it does not need a session.
    pub fn change(&mut self, caller: K, change: ConfigChange, deadline: Instant) {
        self.ask_sessionless(caller, Request::Change(Box::new(change)), deadline);
    }

    /// Submits a request for the list of the group's members. It does not need a session.
    pub fn members(&mut self, caller: K, deadline: Instant) {
        self.ask_sessionless(caller, Request::Members, deadline);
    }

    fn ask_sessionless(
        &mut self,
        caller: K,
        request: Request<M::Command, M::Query>,
        deadline: Instant,
    ) {
        let call = self.calls.ask(request, Repeat::Safe, Some(deadline));
        self.purposes.insert(call, Purpose::Sessionless(Some(caller)));
    }

    /// Reports that the connection to server `from` broke. Requests in flight to that server are
    /// retried, and the watches registered there fire with `LeaderChanged` because their
    /// notifications may be lost.
    pub fn hung_up(&mut self, now: Instant, from: NodeId) {
        self.calls.hung_up(now, from);
        self.disconnected(from);
    }

    /// Reports that watch notifications from server `from` may have been lost, so the watches
    /// registered there fire with `LeaderChanged`. Pending requests are not affected.
    pub fn disconnected(&mut self, from: NodeId) {
        self.leader_changed(&|at| at == from);
        self.on_connection_failed();
    }

    /// The next connection may lead to another cluster, so a close request is withdrawn.
    fn on_connection_failed(&mut self) {
        self.needs_confirmation = true;
        if let State::Closing(_) = self.state {
            self.cancel_lifecycle_call();
        }
    }

    /// Closes the session. Its pending writes and watches end with it, so wait for their results
    /// first.
    ///
    /// If no server responds, the session ends as expired at the time that
    /// [`SessionClient::certain_until`] last returned.
    pub fn close(&mut self) {
        match self.state {
            State::Live(session) => {
                self.state = State::Closing(session);
                self.needs_confirmation |= self.closes_with_proof;
                self.cancel_lifecycle_call();
            }
            State::Idle { .. } | State::Opening(_) => self.end(SessionEnd::Closed),
            State::Closing(_) | State::Ended(_) => {}
        }
    }

    /// Abandons all requests of `caller`, for example because it has disconnected. The caller gets
    /// no more results and its watches are cancelled. Commands that were already sent may still be
    /// executed.
    pub fn forget(&mut self, caller: &K)
    where
        K: PartialEq,
    {
        self.writes.forget(caller);
        self.queued_watches.retain(|queued| queued.caller != *caller);
        for number in self.watches.owned_by(caller) {
            self.cancel_watch(number);
        }

        for (_, purpose) in self.purposes.iter_mut() {
            if let Purpose::Sessionless(waiting) | Purpose::Watch { caller: waiting, .. } = purpose
                && waiting.as_ref() == Some(caller)
            {
                *waiting = None;
            }
        }
    }

    /// Handles a server's answer to the attempt identified by `tag`, including watch notifications.
    pub fn answer(&mut self, now: Instant, tag: Tag, answer: AnswerOf<M>) {
        if let Answer::Fired(fired) = answer {
            if let Some((watch, fired)) = self.watches.on_fired(tag.call, fired) {
                self.actions.push_back(SessionAction::Fired { watch, fired });
            }
            return;
        }
        if let Answer::Written(Response::Refused(Refusal::WindowExceeded { highest })) = answer {
            self.hold(tag.call, highest);
            return;
        }

        let is_write = matches!(answer, Answer::Written(_) | Answer::Batch { .. });
        self.calls.answer(now, tag, answer);

        // Only the leader answers writes, so watches registered on any other node are lost.
        if let Some(leader) = self.calls.answered_by()
            && is_write
            && !self.watches.is_empty()
        {
            self.leader_changed(&|at| at != leader);
        }

        // Finish the request now, while the answering server is known. If the request was a watch,
        // that server holds it.
        if let Some((call, result)) = self.calls.take_done() {
            self.finish(call, result);
        }
    }

    /// Reports that the attempt identified by `tag` could not be sent at all.
    pub fn unreachable(&mut self, now: Instant, tag: Tag) {
        self.calls.unreachable(now, tag);
        self.on_connection_failed();
    }

    /// Reports that the attempt identified by `tag` was sent but will not be answered, for example
    /// because the connection broke.
    pub fn lost(&mut self, now: Instant, tag: Tag) {
        self.calls.lost(now, tag);
        self.on_connection_failed();
    }

    /// Returns the id of the session, or `None` if it is not open.
    #[must_use]
    pub const fn session(&self) -> Option<SessionId> {
        match self.state {
            State::Live(session) => Some(session),
            _ => None,
        }
    }

    /// Returns the client's view of the servers mutably, for example to update it after a
    /// membership change.
    pub const fn peers_mut(&mut self) -> &mut Peers {
        self.calls.peers_mut()
    }

    /// Returns the next action, or `None` if there is nothing to do. Call this repeatedly until it
    /// returns `None`, after every other method call and at [`SessionClient::deadline`].
    pub fn poll(&mut self, now: Instant) -> Option<SessionAction<M, K>> {
        while self.actions.is_empty() {
            self.advance(now);
            match self.calls.poll(now) {
                None => break,
                Some(Action::Send { to, tag, request }) => {
                    let send = SessionAction::Send { to, tag, request };
                    if self.actions.is_empty() {
                        return Some(send);
                    }
                    self.actions.push_back(send);
                }
                Some(Action::Done { call, result, .. }) => self.finish(call, result),
            }
        }
        self.actions.pop_front()
    }

    /// Returns the time at which the client must be polled again if nothing else happens first, or
    /// `None` if no timer is pending.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let lifecycle = match self.state {
            State::Opening(until) => Some(until),
            State::Live(_) => {
                let timers = [self.certain_until(), self.check_at(), self.keep_alive_at()];
                timers.into_iter().flatten().min()
            }
            State::Closing(_) => Some(self.expires_at()),
            State::Idle { .. } | State::Ended(_) => None,
        };

        lifecycle
            .into_iter()
            .chain(self.calls.deadline())
            .chain(self.queued_watches.iter().map(|queued| queued.deadline))
            .chain(self.writes.deadline())
            .min()
    }

    /// Returns when the next keep-alive is due, or `None` while one is pending. Only a confirmed
    /// write postpones it, because the leader may reject a write without renewing the session.
    fn keep_alive_at(&self) -> Option<Instant> {
        let since = self.keep_alive_sent_at.max(self.renewed_at);
        self.lifecycle_call.is_none().then(|| since.plus(self.keep_alive_interval_ns()))
    }

    /// Returns the time of the next check for watches that are no longer registered, or `None` if
    /// there are no watches.
    fn check_at(&self) -> Option<Instant> {
        (!self.watches.is_empty()).then(|| self.checked_at.plus(self.keep_alive_interval_ns()))
    }

    /// Returns the interval between keep-alives and between watch checks, in nanoseconds. It is
    /// never 0, because the next request would then always be due immediately.
    fn keep_alive_interval_ns(&self) -> u64 {
        (self.ttl_ns / KEEP_ALIVES_PER_TTL).max(1)
    }

    /// Returns the time until which the group is guaranteed not to expire the session, or `None` if
    /// the session is not open.
    ///
    /// After that time, the next call to [`SessionClient::poll`] ends the session on the client. If
    /// polling can be delayed, check this time directly, and stop any work that relies on the
    /// session, such as holding a lock, when it is reached.
    #[must_use]
    pub const fn certain_until(&self) -> Option<Instant> {
        match self.state {
            State::Live(_) => Some(self.expires_at()),
            _ => None,
        }
    }

    const fn expires_at(&self) -> Instant {
        let margin_ns = self.ttl_ns / EXPIRY_MARGIN_DIVISOR;
        self.renewed_at.plus(self.ttl_ns.saturating_sub(margin_ns))
    }

    fn start_internal(
        &mut self,
        purpose: Purpose<K>,
        request: Request<M::Command, M::Query>,
        deadline: Option<Instant>,
    ) -> CallId {
        let timeout_max_ns = match purpose {
            Purpose::KeepAlive => self.ttl_ns / KEEP_ALIVE_TIMEOUT_DIVISOR,
            _ => NOT_URGENT,
        };
        let call = self.calls.start_internal(request, deadline, timeout_max_ns);
        self.purposes.insert(call, purpose);
        call
    }

    /// Sends a keep-alive or close request, unless one is pending.
    fn send_lifecycle(&mut self, purpose: Purpose<K>, write: Write<M::Command>) {
        if self.lifecycle_call.is_none() {
            self.lifecycle_call = Some(self.start_internal(purpose, Request::Write(write), None));
        }
    }

    fn keep_alive(&mut self, session: SessionId) {
        let acknowledged = self.writes.acknowledged();
        self.send_lifecycle(Purpose::KeepAlive, Write::KeepAlive { session, acknowledged });
    }

    fn close_request(&self, session: SessionId) -> Write<M::Command> {
        if self.closes_with_proof {
            Write::CloseOwn { session, acknowledged: self.writes.acknowledged() }
        } else {
            Write::Close { session }
        }
    }

    fn cancel_lifecycle_call(&mut self) {
        if let Some(call) = self.lifecycle_call.take() {
            self.calls.cancel(call);
            self.purposes.remove(&call);
        }
    }

    fn complete(&mut self, caller: K, result: Result<AnswerOf<M>, Failure>) {
        self.actions.push_back(SessionAction::Done { caller, result });
    }

    /// Performs the work that is due: timeouts, opening the session, sending queued commands,
    /// keep-alives and watch checks.
    fn advance(&mut self, now: Instant) {
        self.expire_writes(now);
        self.expire_queued_watches(now);

        match self.state {
            State::Idle { nonce, open_timeout_ns }
                if self.writes.queued() > 0 || !self.queued_watches.is_empty() =>
            {
                self.start_opening(nonce, now, now.plus(open_timeout_ns));
            }
            State::Opening(until) if until <= now => self.end(SessionEnd::NotOpened),
            State::Live(_) | State::Closing(_) if self.expires_at() <= now => {
                self.end(SessionEnd::Expired);
            }
            State::Live(session) => {
                self.send_writes(session);
                self.send_cancellations(now, session);
                if self.keep_alive_at().is_some_and(|at| at <= now) {
                    self.keep_alive_sent_at = now;
                    self.keep_alive(session);
                }
                if self.check_at().is_some_and(|at| at <= now) {
                    self.checked_at = now;
                    self.check_watches(session);
                }
            }
            // The cluster may have been replaced by one in which another client has this session
            // id. `Write::Close` does not prove who sends it, but a keep-alive does.
            State::Closing(session) if self.needs_confirmation => self.keep_alive(session),
            State::Closing(session) => {
                self.send_lifecycle(Purpose::Close, self.close_request(session))
            }
            _ => {}
        }
    }

    fn finish(&mut self, call: CallId, result: Result<AnswerOf<M>, Failure>) {
        if renewed_session(&result) {
            self.renewed_at = self.renewed_at.max(self.calls.answered_since());
            self.needs_confirmation = false;
        }
        if self.lifecycle_call == Some(call) {
            self.lifecycle_call = None;
        }

        let batch = self.calls.take_returned(call);
        match self.purposes.remove(&call) {
            Some(Purpose::Sessionless(Some(caller))) => self.complete(caller, result),
            Some(Purpose::Watch { number, caller }) => {
                self.on_watch_done(call, number, caller, result)
            }
            Some(Purpose::Unwatch) => self.unwatch_calls = self.unwatch_calls.saturating_sub(1),
            Some(Purpose::Write { serial }) => match batch {
                Some(batch) => self.on_batch_done(serial, batch, result),
                None => self.on_write_done(serial, result),
            },
            Some(Purpose::Open) => self.on_open_done(result),
            Some(Purpose::Close) => self.end(SessionEnd::Closed),
            Some(Purpose::CheckWatches) => self.on_check_done(result),
            Some(Purpose::KeepAlive) if ends_session(&result) => {
                // A close request may have been applied before its connection failed.
                let is_closed = matches!(self.state, State::Closing(_))
                    && matches!(
                        result,
                        Ok(Answer::Written(Response::Refused(Refusal::SessionEnded)))
                    );
                self.end(if is_closed { SessionEnd::Closed } else { SessionEnd::Expired });
            }
            _ => {}
        }
    }

    fn on_open_done(&mut self, result: Result<AnswerOf<M>, Failure>) {
        match (result, &self.state) {
            (
                Ok(Answer::Written(Response::Opened { session, ttl_ns, window })),
                State::Opening(_),
            ) => {
                self.state = State::Live(session);
                self.ttl_ns = ttl_ns;
                self.writes.set_window(window);

                self.actions.push_back(SessionAction::Opened(session));
                for queued in core::mem::take(&mut self.queued_watches) {
                    self.send_watch(session, queued);
                }
            }
            // The client gave up before the session opened, so close it.
            (Ok(Answer::Written(Response::Opened { session, ttl_ns, .. })), _) => {
                let close = Request::Write(self.close_request(session));
                self.start_internal(Purpose::Close, close, Some(self.renewed_at.plus(ttl_ns)));
            }
            (Ok(Answer::Written(Response::Refused(Refusal::TooManySessions))), _) => {
                self.end(SessionEnd::TooMany);
            }
            _ => self.end(SessionEnd::NotOpened),
        }
    }

    fn end(&mut self, why: SessionEnd) {
        if matches!(self.state, State::Ended(_)) {
            return;
        }

        let ended = if why == SessionEnd::Closed { Ended::Closed } else { Ended::Expired };
        self.state = State::Ended(ended);
        for write in self.writes.abandon_all() {
            self.fail(write, Failure::SessionOver);
        }
        for queued in core::mem::take(&mut self.queued_watches) {
            self.complete(queued.caller, Err(Failure::SessionOver));
        }

        // Reads continue without a session. A pending open request also continues, so that the
        // session it creates can be closed.
        self.purposes.retain(|call, purpose| {
            let continues =
                matches!(purpose, Purpose::Sessionless(_) | Purpose::Watch { .. } | Purpose::Open);
            if !continues {
                self.calls.cancel(*call);
            }
            continues
        });

        self.cancelled.clear();
        self.end_watches();
        self.actions.push_back(SessionAction::Ended(why));
    }
}

/// Returns whether the result shows that the group applied the request, which renews the session
/// if it is still open.
fn renewed_session<R, A>(result: &Result<Answer<R, A>, Failure>) -> bool {
    match result {
        Ok(Answer::Written(response)) => !matches!(response, Response::Skipped),
        Ok(Answer::Batch { responses, .. }) => {
            responses.iter().any(|response| !matches!(response, Response::Skipped))
        }
        _ => false,
    }
}

/// Returns whether the result says that the session has ended or does not exist.
fn ends_session<R, A>(result: &Result<Answer<R, A>, Failure>) -> bool {
    matches!(result, Ok(Answer::Written(response)) if lacks_session(response))
}

const fn lacks_session<R>(response: &Response<R>) -> bool {
    matches!(response, Response::Refused(Refusal::SessionEnded | Refusal::NoSuchSession))
}
