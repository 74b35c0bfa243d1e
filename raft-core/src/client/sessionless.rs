//! A client without a session. It sends each request to the leader, retries where that is safe, and
//! reports exactly one result per request.
//!
//! Reads and idempotent writes can always be retried. Any other write is retried only while it is
//! certain that no earlier attempt had an effect. Once that is no longer certain, the caller is
//! told that the outcome is unknown.

use alloc::{collections::VecDeque, vec::Vec};

use super::{
    answer::{Answer, AnswerOf, Never, Request, RequestOf},
    call::{CALLS_MAX, CallId, Failure, Repeat, Tag},
    peers::{Peers, Target, Trouble},
};
use crate::{
    Instant, NodeId, Term,
    base::{rng::mix, sorted_queue::SortedQueue},
    rsm::{Boundary, Machine, Write},
};

/// The delay before retrying at a busy server is the configured timeout divided by this number.
const BACKOFF_DIVISOR: u64 = 16;
/// On a slow link, the response timeout grows to at most this multiple of the configured one.
const TIMEOUT_FACTOR_MAX: u64 = 8;
/// On a busy connection, an attempt is retried after this multiple of the configured timeout at the
/// latest, because it may have been lost while other requests advance.
const BUSY_FACTOR_MAX: u64 = 32;
/// The maximum number of overdue attempts that a call remembers.
const OVERDUE_MAX: usize = 8;
/// The [`Call::timeout_max_ns`] of a request that is never retried early.
pub(super) const NOT_URGENT: u64 = u64::MAX;
const CLONE_PANICKED: &str = "it panicked while it cloned the request";

type Timers = SortedQueue<(Instant, CallId), ()>;

/// An output of a [`SessionlessClient`]: a request to send, or the result of a request.
pub enum Action<M: Machine> {
    /// Send a request to a server.
    Send {
        /// The server to send the request to.
        to: NodeId,
        /// The identifier of this attempt. Send it with the request, and pass it back to the client
        /// with the answer.
        tag: Tag,
        /// The request to send.
        request: RequestOf<M>,
    },
    /// A request has completed. Redirects and other retryable answers are handled internally, so
    /// they never appear as an `Ok` result.
    Done {
        /// The request that completed.
        call: CallId,
        /// The server's final answer, or the reason for the failure.
        result: Result<AnswerOf<M>, Failure>,
        /// Whether an earlier attempt had an unknown outcome, and so may have taken effect in
        /// addition to this result.
        repeated: bool,
    },
}

/// An attempt that has timed out, and whose response may still arrive.
#[derive(Clone, Copy)]
struct Overdue {
    attempt: u32,
    to: NodeId,
    sent_at: Instant,
    /// The newest term that the client knew at the timeout.
    term: Term,
}

/// The range of [`Tag::attempt`] numbers that a call has used.
#[derive(Clone, Copy)]
struct Attempts {
    first: u32,
    latest: u32,
}

impl Attempts {
    const fn contains(self, attempt: u32) -> bool {
        self.first <= attempt && attempt <= self.latest
    }
}

/// An attempt that awaits its response.
#[derive(Clone, Copy)]
struct InFlight {
    to: NodeId,
    timeout_at: Instant,
}

/// A request that is no longer pending, so that its session can send it again in another form.
pub(super) struct Withdrawn<M: Machine> {
    pub(super) request: RequestOf<M>,
    /// The number of attempts that the transport did not report as unsendable.
    pub(super) transmissions: u32,
    /// Whether an attempt has had an unknown outcome.
    pub(super) repeated: bool,
}

struct Call<M: Machine> {
    request: RequestOf<M>,
    /// Whether the request is kept for [`SessionlessClient::take_returned`] when the call ends.
    is_returned: bool,
    repeat: Repeat,
    deadline: Option<Instant>,
    /// Whether the call keeps retrying until its deadline even if all servers have failed.
    outlasts_outage: bool,
    /// An upper bound on the response timeout of an urgent request, unless the link is slower.
    timeout_max_ns: u64,
    /// `None` until the request has been sent.
    attempts: Option<Attempts>,
    /// The number of attempts that the transport did not report as unsendable.
    transmissions: u32,
    first_sent_at: Instant,
    last_sent_at: Instant,
    in_flight: Option<InFlight>,
    overdue: Vec<Overdue>,
    /// The earliest time for the next attempt.
    not_before: Instant,
    /// The server for the next attempt, if the preferred one has been busy for too long.
    detour: Option<NodeId>,
    /// Whether an earlier attempt may have taken effect.
    repeated: bool,
    /// The time under which the call is listed in [`SessionlessClient::timers`], or `None` while it
    /// is listed in [`SessionlessClient::unpolled`].
    timer: Option<Instant>,
}

impl<M: Machine> Call<M> {
    #[inline]
    fn new(mut request: RequestOf<M>, repeat: Repeat, mut deadline: Option<Instant>) -> Self {
        // A read's deadline is an instant of this client's clock, which means nothing to a server.
        if let Request::Read(how, _) = &mut request {
            deadline = deadline.into_iter().chain(how.deadline).min();
            how.deadline = None;
        }

        Self {
            repeat: if request.is_read() { Repeat::Safe } else { repeat },
            request,
            is_returned: false,
            deadline,
            outlasts_outage: deadline.is_none(),
            timeout_max_ns: NOT_URGENT,
            attempts: None,
            transmissions: 0,
            first_sent_at: Instant::default(),
            last_sent_at: Instant::default(),
            in_flight: None,
            overdue: Vec::new(),
            not_before: Instant::default(),
            detour: None,
            repeated: false,
            timer: None,
        }
    }

    /// When the call next needs attention: to be sent, retried or timed out.
    fn due(&self) -> Instant {
        let next = self.in_flight.map_or(self.not_before, |attempt| attempt.timeout_at);
        self.deadline.map_or(next, |deadline| deadline.min(next))
    }

    #[inline]
    fn reschedule(&mut self, id: CallId, timers: &mut Timers) {
        let due = self.due();
        if let Some(at) = self.timer.replace(due) {
            timers.remove(&(at, id));
        }
        timers.insert((due, id), ());
    }

    fn into_withdrawn(self) -> Withdrawn<M> {
        let Self { request, transmissions, repeated, .. } = self;
        Withdrawn { request, transmissions, repeated }
    }

    fn is_latest(&self, tag: Tag) -> bool {
        self.attempts.is_some_and(|attempts| attempts.latest == tag.attempt)
    }

    /// Records that the request is sent at `now`, and returns the number of this attempt.
    #[inline]
    fn begin_attempt(&mut self, now: Instant, has_nonce: bool) -> u32 {
        self.last_sent_at = now;
        self.transmissions = self.transmissions.saturating_add(1);
        if let Some(attempts) = &mut self.attempts {
            attempts.latest = attempts.latest.saturating_add(1);
            return attempts.latest;
        }

        let first = if has_nonce { 1 } else { first_attempt_at(now) };
        self.first_sent_at = now;
        self.attempts = Some(Attempts { first, latest: first });
        first
    }

    /// Whether the request may take effect although it ends without a response.
    ///
    /// The network may duplicate a membership change, so a server that rejected one copy may still
    /// accept another.
    fn may_take_effect(&self) -> bool {
        match self.request {
            Request::Change(_) => self.transmissions > 0,
            Request::Write(_) => self.repeated || self.in_flight.is_some(),
            _ => false,
        }
    }
}

/// A client without a session, which finds the leader, sends requests to it and retries them where
/// that is safe.
///
/// It performs no I/O and has no clock. Submit requests with [`SessionlessClient::ask`], carry out
/// the actions from [`SessionlessClient::poll`], and report each answer with
/// [`SessionlessClient::answer`]. Writes are not deduplicated. Use a
/// [`SessionClient`](super::SessionClient) for exactly-once writes.
pub struct SessionlessClient<M: Machine> {
    peers: Peers,
    /// The timeout for a single attempt, in nanoseconds.
    timeout_ns: u64,
    /// The delay before retrying a request that a server was too busy for, in nanoseconds.
    backoff_ns: u64,
    calls: SortedQueue<CallId, Call<M>>,
    /// The calls that were started since the last poll, which are due immediately.
    unpolled: SortedQueue<CallId, ()>,
    /// All other calls, ordered by [`Call::due`].
    timers: Timers,
    last_id: u64,
    /// Whether call ids start at a value that is derived from a nonce.
    has_nonce: bool,
    /// Whether the network may deliver a request twice.
    may_duplicate: bool,
    /// An estimate of the response time. It rises only with a response to an attempt that is no
    /// longer in flight.
    latency_ns: u64,
    /// The server that sent the latest answer, if that was a final answer to the attempt in flight.
    answered_by: Option<NodeId>,
    /// A lower bound on the send time of the attempt that got the latest final answer.
    answered_since: Instant,
    boundary: Option<Boundary>,
    actions: VecDeque<Action<M>>,
    /// The batches of a session whose results are among `actions`.
    returned: Vec<(CallId, Withdrawn<M>)>,
}

impl<M: Machine> SessionlessClient<M>
where
    M::Command: Clone,
    M::Query: Clone,
{
    /// Creates a client of the servers in `peers`.
    ///
    /// An attempt times out after `timeout_ns` without a response, and the client retries the
    /// request if that is safe. If responses arrive later than that, the client extends the timeout
    /// to at most `8 * timeout_ns`.
    #[must_use]
    pub const fn new(peers: Peers, timeout_ns: u64) -> Self {
        Self {
            peers,
            timeout_ns,
            backoff_ns: timeout_ns / BACKOFF_DIVISOR,
            calls: SortedQueue::new(),
            unpolled: SortedQueue::new(),
            timers: SortedQueue::new(),
            last_id: 0,
            has_nonce: false,
            may_duplicate: true,
            latency_ns: 0,
            answered_by: None,
            answered_since: Instant(0),
            boundary: None,
            actions: VecDeque::new(),
            returned: Vec::new(),
        }
    }

    /// Derives the client's tags from the random number `nonce`. Call this before the first request.
    ///
    /// A client must not mistake a late response to another client for its own. Without a nonce,
    /// tags are derived from the time of sending, which only distinguishes clients that use the
    /// same clock one after the other. Pass a nonce if clients share a connection in any other way.
    #[must_use]
    pub const fn with_nonce(mut self, nonce: u128) -> Self {
        #[expect(clippy::cast_possible_truncation, reason = "both halves are used")]
        let hash = mix((nonce >> 64) as u64, nonce as u64);
        // The top bit stays clear, so that the counter cannot overflow.
        self.last_id = hash >> 1;
        self.has_nonce = true;
        self
    }

    /// Declares that the transport never duplicates a request, which is true of TCP. The rejection of a
    /// membership change is then definite even if the leader was busy at first.
    #[must_use]
    pub const fn over_streams(mut self) -> Self {
        self.may_duplicate = false;
        self
    }

    /// Clones commands and queries inside `boundary`, so that a panic fails only its own request, with
    /// [`Never::MachineFailed`].
    pub const fn set_boundary(&mut self, boundary: Boundary) {
        self.boundary = Some(boundary);
    }

    /// Mixes `salt` into the call ids. Call this before the first request.
    pub(super) const fn salt_tags(&mut self, salt: u64) {
        self.last_id = mix(self.last_id, salt) >> 1;
    }

    /// Submits a request and returns its id. The result is reported later as [`Action::Done`].
    ///
    /// `deadline` covers all attempts. Without a deadline, the client keeps retrying for as long as
    /// no server is available. `repeat` is ignored for reads, which are always safe to retry.
    pub fn ask(
        &mut self,
        request: Request<M::Command, M::Query>,
        repeat: Repeat,
        deadline: Option<Instant>,
    ) -> CallId {
        let is_full = !self.has_room();
        let id = self.start(Call::new(request, repeat, deadline));
        if is_full {
            self.end(id, Err(Failure::QueueFull));
        }
        id
    }

    /// Submits a request that is safe to retry, like [`SessionlessClient::ask`]. The client keeps
    /// retrying it until `deadline` even while no server is available, so the request never ends with
    /// [`Failure::AllFailed`].
    pub fn ask_through_outages(&mut self, request: RequestOf<M>, deadline: Instant) -> CallId {
        let id = self.ask(request, Repeat::Safe, Some(deadline));
        if let Some(call) = self.calls.get_mut(&id) {
            call.outlasts_outage = true;
        }
        id
    }

    /// Starts a request of a session, such as a keep-alive or a write. The session bounds the number
    /// of these requests itself, so the limit on pending calls is not checked.
    ///
    /// The request is retried until `deadline`, at intervals of at most `timeout_max_ns` on a
    /// link that is fast enough for that.
    #[inline]
    pub(super) fn start_internal(
        &mut self,
        request: RequestOf<M>,
        deadline: Option<Instant>,
        timeout_max_ns: u64,
    ) -> CallId {
        self.start(Call {
            is_returned: matches!(request, Request::Write(Write::Batch { .. })),
            outlasts_outage: true,
            timeout_max_ns,
            ..Call::new(request, Repeat::Safe, deadline)
        })
    }

    #[inline]
    fn start(&mut self, call: Call<M>) -> CallId {
        self.last_id = self.last_id.saturating_add(1);
        let id = CallId(self.last_id);

        self.unpolled.insert(id, ());
        self.calls.insert(id, call);
        id
    }

    /// Returns whether the number of pending requests is below the limit, at which another
    /// request would fail with [`Failure::QueueFull`].
    #[must_use]
    pub const fn has_room(&self) -> bool {
        self.calls.len() < CALLS_MAX
    }

    /// Abandons a request, so that no result is reported for it. Returns whether the request may
    /// have taken effect, or `None` if it has already completed.
    pub fn cancel(&mut self, call: CallId) -> Option<bool> {
        let call = self.remove(call)?;
        Some(call.repeated || call.in_flight.is_some() || call.may_take_effect())
    }

    /// Removes a pending request and returns it, so that it can be resubmitted later in a different
    /// form.
    pub(super) fn withdraw(&mut self, call: CallId) -> Option<Withdrawn<M>> {
        self.remove(call).map(Call::into_withdrawn)
    }

    /// Returns the request of a call that has ended, if that was a session's batch.
    pub(super) fn take_returned(&mut self, call: CallId) -> Option<Withdrawn<M>> {
        let at = self.returned.iter().position(|(other, _)| *other == call)?;
        Some(self.returned.swap_remove(at).1)
    }

    /// Records that the request of `call` may have taken effect in an earlier call.
    pub(super) fn mark_repeated(&mut self, call: CallId) {
        self.on_unknown_outcome(call);
    }

    /// Handles a server's answer to the attempt identified by `tag`.
    pub fn answer(&mut self, now: Instant, tag: Tag, answer: AnswerOf<M>) {
        self.answered_by = None;
        let Some(call) = self.calls.get_mut(&tag.call) else { return };
        if !call.attempts.is_some_and(|attempts| attempts.contains(tag.attempt)) {
            return; // a response to an earlier client that used the same call id
        }

        let is_latest = call.is_latest(tag);
        let from = match call.in_flight {
            Some(attempt) if is_latest => Some(attempt.to),
            _ => None,
        };
        if !answer.is_final() {
            if let Some(from) = from {
                self.on_failed_attempt(now, tag.call, from, answer);
            }
            return;
        }

        // A final answer to any attempt is valid, because every attempt was sent after the request
        // was submitted.
        let overdue = call.overdue.iter().find(|overdue| overdue.attempt == tag.attempt);
        if let Some(from) = from {
            self.peers.success(from);
            self.answered_by = Some(from);
        } else if let Some(overdue) = overdue
            && overdue.term == self.peers.term()
        {
            self.peers.success(overdue.to); // the server was only slow
        }

        // For any attempt but the latest, the time of the first is a safe bound.
        self.answered_since = if is_latest { call.last_sent_at } else { call.first_sent_at };
        let latency_ns = now.since(overdue.map_or(self.answered_since, |overdue| overdue.sent_at));

        // A response that outlasted its attempt shows that the timeout is too short, so it replaces
        // the estimate. A timely response can only lower the estimate, by half of the difference.
        self.latency_ns = if from.is_none() {
            latency_ns
        } else {
            self.latency_ns.min(self.latency_ns.midpoint(latency_ns))
        };

        self.end(tag.call, Ok(answer));
    }

    /// Handles an answer to the attempt in flight that carries no result for the caller.
    fn on_failed_attempt(&mut self, now: Instant, id: CallId, from: NodeId, answer: AnswerOf<M>) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        call.in_flight = None;

        match answer {
            Answer::NotLeader(leader) => {
                let term = self.peers.term();
                self.peers.redirect(now, from, leader);
                if self.peers.term() > term {
                    self.resend_to_new_leader();
                }
            }
            Answer::NotArmed(_) => self.peers.redirect(now, from, None),
            Answer::OutOfService => self.peers.failure(now, from, Trouble::OutOfService),
            Answer::Never(never) => {
                // Retrying is pointless, but an earlier attempt may have been accepted by another
                // server.
                let is_definite = call.request.is_read() || !call.repeated;
                let failure = if is_definite { Failure::Never(never) } else { Failure::Unknown };
                self.end(id, Err(failure));
            }
            answer => {
                call.not_before = now.plus(self.backoff_ns.max(1));
                // The change that keeps the leader busy may be a duplicate of this one.
                call.repeated |= self.may_duplicate && matches!(call.request, Request::Change(_));
                if matches!(answer, Answer::Unknown) {
                    self.on_unknown_outcome(id);
                } else {
                    call.detour = self.peers.on_rejected_as_busy(now, from);
                }
            }
        }

        self.reschedule(id);
    }

    /// Reports that the attempt identified by `tag` could not be sent at all. The attempt had no
    /// effect, so the request can be retried on another server.
    pub fn unreachable(&mut self, now: Instant, tag: Tag) {
        if let Some(to) = self.take_in_flight(tag) {
            self.peers.failure(now, to, Trouble::Unreachable);
            if let Some(call) = self.calls.get_mut(&tag.call) {
                call.transmissions = call.transmissions.saturating_sub(1);
            }
        }
    }

    /// Reports that the attempt identified by `tag` was sent but will not be answered, for example
    /// because the connection broke. The outcome of the attempt is unknown.
    pub fn lost(&mut self, now: Instant, tag: Tag) {
        if let Some(to) = self.take_in_flight(tag) {
            self.peers.failure(now, to, Trouble::Silent);
            self.on_unknown_outcome(tag.call);
        }
    }

    /// Reports that the connection to server `from` broke. Every attempt in flight to that server
    /// is treated as lost.
    pub fn hung_up(&mut self, now: Instant, from: NodeId) {
        let lost: Vec<Tag> = self
            .calls
            .iter()
            .filter(|(_, call)| call.in_flight.is_some_and(|attempt| attempt.to == from))
            .filter_map(|(id, call)| Some(Tag { call: *id, attempt: call.attempts?.latest }))
            .collect();

        for tag in lost {
            self.lost(now, tag);
        }
    }

    /// Returns the next action, or `None` if there is nothing to do. Call this repeatedly until it
    /// returns `None`, after every other method call and at [`SessionlessClient::deadline`].
    pub fn poll(&mut self, now: Instant) -> Option<Action<M>> {
        if self.actions.is_empty() {
            self.advance(now);
        }
        self.actions.pop_front()
    }

    /// Returns the time at which the client must be polled again if nothing else happens first, or
    /// `None` if no request is pending.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        if self.unpolled.first_key().is_some() {
            return Some(Instant::default());
        }
        self.timers.first_key().map(|(at, _)| at)
    }

    /// Whether a request may have reached a server, or has ended.
    pub(super) fn was_sent(&self, call: CallId) -> bool {
        self.calls.get(&call).is_none_or(|call| call.transmissions > 0)
    }

    /// The number of times that a pending request has been retried.
    pub(super) fn retries(&self, call: CallId) -> u32 {
        let attempts = self.calls.get(&call).and_then(|call| call.attempts);
        attempts.map_or(0, |attempts| attempts.latest.saturating_sub(attempts.first))
    }

    /// Returns the server that sent the latest answer, if that was a final answer to the attempt in
    /// flight.
    pub(super) const fn answered_by(&self) -> Option<NodeId> {
        self.answered_by
    }

    /// Returns a lower bound on the send time of the attempt that got the latest final answer.
    pub(super) const fn answered_since(&self) -> Instant {
        self.answered_since
    }

    /// Removes and returns the newest action if it is a result, as it is after an answer has
    /// completed a request.
    pub(super) fn take_done(&mut self) -> Option<(CallId, Result<AnswerOf<M>, Failure>)> {
        match self.actions.pop_back()? {
            Action::Done { call, result, .. } => Some((call, result)),
            send @ Action::Send { .. } => {
                self.actions.push_back(send);
                None
            }
        }
    }

    /// Returns the client's view of the servers.
    #[must_use]
    pub const fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Returns the client's view of the servers mutably, for example to update it after a
    /// membership change.
    pub const fn peers_mut(&mut self) -> &mut Peers {
        &mut self.peers
    }

    fn take_in_flight(&mut self, tag: Tag) -> Option<NodeId> {
        let call = self.calls.get_mut(&tag.call).filter(|call| call.is_latest(tag))?;
        let InFlight { to, .. } = call.in_flight.take()?;
        self.reschedule(tag.call);
        Some(to)
    }

    /// Updates the call's timer. Call this after every change to a field that [`Call::due`] reads.
    fn reschedule(&mut self, id: CallId) {
        if let Some(call) = self.calls.get_mut(&id) {
            call.reschedule(id, &mut self.timers);
        }
    }

    fn remove(&mut self, id: CallId) -> Option<Call<M>> {
        self.unschedule(id)?;
        self.calls.remove(&id)
    }

    #[inline]
    fn unschedule(&mut self, id: CallId) -> Option<&Call<M>> {
        let call = self.calls.get(&id)?;
        match call.timer {
            Some(at) => self.timers.remove(&(at, id)),
            None => self.unpolled.remove(&id),
        };
        Some(call)
    }

    /// Handles an attempt with an unknown outcome. An idempotent request stays pending for a retry,
    /// and any other request fails as unknown.
    fn on_unknown_outcome(&mut self, id: CallId) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        match call.repeat {
            Repeat::Safe => call.repeated = true,
            Repeat::Unsafe => self.end(id, Err(Failure::Unknown)),
        }
    }

    /// Makes the idempotent requests in flight eligible for one immediate resend, because a leader
    /// of a newer term is now known.
    fn resend_to_new_leader(&mut self) {
        for (id, call) in self.calls.iter_mut().filter(|(_, call)| call.repeat == Repeat::Safe) {
            if call.in_flight.is_some() {
                call.in_flight = None;
                call.repeated = true;
                call.reschedule(id, &mut self.timers);
            }
        }
    }

    fn end(&mut self, id: CallId, result: Result<AnswerOf<M>, Failure>) {
        let Some(&Call { repeated, is_returned, .. }) = self.unschedule(id) else { return };
        if is_returned {
            self.returned.extend(self.calls.remove(&id).map(|call| (id, call.into_withdrawn())));
        } else {
            self.calls.discard(&id);
        }
        self.actions.push_back(Action::Done { call: id, result, repeated });
    }

    /// Ends a call with the failure `definite`, or as unknown if the request may still take effect.
    fn give_up(&mut self, id: CallId, definite: Failure) {
        let is_unknown = self.calls.get(&id).is_some_and(Call::may_take_effect);
        self.end(id, Err(if is_unknown { Failure::Unknown } else { definite }));
    }

    /// Times out overdue requests and attempts, and sends the requests that are ready.
    fn advance(&mut self, now: Instant) {
        if self.timers.first_key().is_some_and(|(at, _)| at <= now) {
            let due = self.timers.iter().take_while(|((at, _), ())| *at <= now);
            let mut due: Vec<CallId> = due.map(|((_, id), ())| *id).collect();
            due.sort_unstable(); // oldest request first
            for id in due {
                self.handle_timeout(now, id);
                self.send(now, id);
            }
        }

        while let Some(id) = self.unpolled.first_key() {
            self.unpolled.remove(&id);
            self.send(now, id);
        }
    }

    /// Gives up on the attempt in flight if it is overdue and the call has time for another. A busy
    /// connection postpones the timeout instead, unless the call is urgent.
    fn handle_timeout(&mut self, now: Instant, id: CallId) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let Some(InFlight { to, timeout_at }) = call.in_flight else { return };
        if now < timeout_at || call.deadline.is_some_and(|at| at <= now) {
            return;
        }

        let sent_at = call.last_sent_at;
        let latest = sent_at.plus(self.timeout_ns.saturating_mul(BUSY_FACTOR_MAX));
        let postponed = self.peers.busy_until(to).map(|busy_until| busy_until.min(latest));
        let is_urgent = call.timeout_max_ns != NOT_URGENT;
        if !is_urgent
            && let Some(timeout_at) = postponed
            && now < timeout_at
        {
            call.in_flight = Some(InFlight { to, timeout_at });
            return;
        }

        // The server may only be slow, and its response is still welcome.
        call.in_flight = None;
        call.outlasts_outage = true;
        if call.overdue.len() >= OVERDUE_MAX {
            call.overdue.remove(0);
        }
        if let Some(Attempts { latest: attempt, .. }) = call.attempts {
            call.overdue.push(Overdue { attempt, to, sent_at, term: self.peers.term() });
        }

        // An urgent request is retried early, which is no evidence against the server.
        if now.since(sent_at) < self.timeout_ns {
            self.peers.skip(to);
        } else {
            self.peers.failure(now, to, Trouble::Silent);
        }
        self.on_unknown_outcome(id);
    }

    /// Ends a call whose deadline has passed, or sends it if it is ready and updates its timer.
    fn send(&mut self, now: Instant, id: CallId) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        if call.deadline.is_some_and(|at| at <= now) {
            self.give_up(id, Failure::TimedOut);
            return;
        }
        if call.in_flight.is_some() || call.not_before > now {
            call.reschedule(id, &mut self.timers);
            return;
        }

        match call.detour.take().map_or_else(|| self.peers.target(now), Target::Use) {
            Target::Use(to) => {
                let request = match self.boundary {
                    Some(boundary) => boundary.call(|| call.request.clone()),
                    None => Some(call.request.clone()),
                };
                let Some(request) = request else {
                    let failure = Failure::Never(Never::MachineFailed(CLONE_PANICKED.into()));
                    self.give_up(id, failure);
                    return;
                };

                let longest_ns = self.timeout_ns.saturating_mul(TIMEOUT_FACTOR_MAX);
                let shortest_ns = self.timeout_ns.min(call.timeout_max_ns);
                let timeout_ns = self.latency_ns.saturating_mul(2).clamp(shortest_ns, longest_ns);
                call.in_flight = Some(InFlight { to, timeout_at: now.plus(timeout_ns.max(1)) });

                let tag = Tag { call: id, attempt: call.begin_attempt(now, self.has_nonce) };
                self.actions.push_back(Action::Send { to, tag, request });
            }
            Target::Wait(until) => call.not_before = until,
            // Wait until some server may be tried again.
            Target::AllFailed if call.outlasts_outage => {
                call.not_before = self.peers.next_usable();
            }
            Target::AllFailed => {
                self.give_up(id, Failure::AllFailed(self.peers.troubles(now)));
                return;
            }
        }

        call.reschedule(id, &mut self.timers);
    }
}

/// The attempt number of a request that a client without a nonce first sends at `now`.
///
/// The number is `1 + (microseconds mod 2^31)`, so a later client with the same clock starts at
/// another number until the count wraps after 36 minutes. The higher numbers are left for retries.
fn first_attempt_at(now: Instant) -> u32 {
    u32::try_from((now.0 / 1_000) & 0x7fff_ffff).unwrap_or_default().saturating_add(1)
}
