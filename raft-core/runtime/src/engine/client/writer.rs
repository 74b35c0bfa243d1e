//! Writes, sessions and watches: everything of a handle that needs a session.
//!
//! A write waits in a backlog until a session has room for it. It then keeps that session and its
//! serial number through all retries. The cluster limits the writes in flight per session, so a
//! busy handle opens several implicit sessions.

use std::collections::BTreeMap;

use raft_core::{
    Instant, NodeId,
    client::{Answer, Failure, Never, SessionAction, SessionClient, SessionEnd, Tag},
    rsm::{Response, implicit_nonce},
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use slab::Slab;

use super::{
    backlog::Backlog,
    context::Context,
    sessionless::{AnswerOf, RequestOf},
    sessions::{Purpose, Session, Sessions, Waiter},
    watches::{Registration, Watches},
};
use crate::{
    Error, Replicated, Result, boundary,
    request::{
        call::{Reply, complete},
        messages::OpenSession,
    },
    util::{earliest, nanos},
};

/// The maximum number of implicit sessions that one channel has open or opening.
const IMPLICIT_MAX: usize = 128;
/// The number of writes in flight that a session is assumed to allow before it is open.
const USUAL_WINDOW: usize = 64;
/// The most writes in flight per session, even if the cluster allows more.
const WINDOW_MAX: usize = 512;
/// The number of writes that are sent before the connection is checked for congestion again.
const BATCH_WRITES: usize = 16;
/// The factor for the time to live of an implicit session after another one has expired. The log may be
/// too slow for the keep-alives, and opening ever new sessions would then leave no room for writes.
const LONG_TTL_FACTOR: u64 = 4;
const NEVER: Instant = Instant(u64::MAX);

pub(super) struct Writer<M: Replicated> {
    sessions: Sessions<M>,
    /// The implicit sessions that are open or opening, oldest first.
    implicit: Vec<usize>,
    /// The explicit sessions that have not ended, by key.
    explicit: BTreeMap<u64, usize>,
    /// The reason why each explicit session ended, until its handle is dropped.
    ended: BTreeMap<u64, SessionEnd>,
    to_open: Backlog<(u64, OpenSession)>,
    backlog: Backlog<(M::Command, Reply<M::Reply>)>,
    replies: Slab<Reply<M::Reply>>,
    pub(super) watches: Watches<M>,
    /// After the cluster has rejected an implicit session, when to try again. [`NEVER`] at a shutdown.
    reopen_at: Option<Instant>,
    ttl_ns: u64,
    /// Whether the latest implicit session that has ended could not be opened or renewed in time.
    needs_long_ttl: bool,
    random: ChaCha8Rng,
}

impl<M: Replicated> Writer<M> {
    pub(super) fn new(ttl_ns: u64, random: ChaCha8Rng) -> Self {
        Self {
            sessions: Sessions::new(),
            implicit: Vec::new(),
            explicit: BTreeMap::new(),
            ended: BTreeMap::new(),
            to_open: Backlog::default(),
            backlog: Backlog::default(),
            replies: Slab::new(),
            watches: Watches::new(),
            reopen_at: None,
            ttl_ns,
            needs_long_ttl: false,
            random,
        }
    }

    /// Queues a write for the explicit session with the given key, or for any implicit session.
    pub(super) fn write(
        &mut self,
        key: Option<u64>,
        command: M::Command,
        deadline: Instant,
        reply: Reply<M::Reply>,
    ) {
        let Some(key) = key else {
            if let Err((_, reply)) = self.backlog.push(deadline, (command, reply)) {
                complete(reply, Err(Error::Overloaded));
            }
            return;
        };

        match self.explicit.get(&key).and_then(|slot| self.sessions.touch(*slot)) {
            Some(session) => submit(session, &mut self.replies, deadline, command, reply),
            None => {
                let reason = self.ended.get(&key).copied().unwrap_or(SessionEnd::Closed);
                complete(reply, Err(Error::SessionEnded(reason)));
            }
        }
    }

    pub(super) fn open(&mut self, key: u64, open: OpenSession, deadline: Instant) {
        if let Err((_, open)) = self.to_open.push(deadline, (key, open)) {
            complete(open.opened, Err(Error::Overloaded));
        }
    }

    pub(super) fn close(&mut self, key: u64) {
        self.ended.remove(&key);
        if let Some(session) = self.explicit.remove(&key).and_then(|slot| self.sessions.touch(slot))
        {
            session.client.close();
        }
    }

    pub(super) fn unwatch(&mut self, now: Instant, key: u64) {
        if let Some(Registration { slot, number }) = self.watches.remove(key)
            && let Some(session) = self.sessions.touch(slot)
        {
            session.watches.remove(&number);
            session.used_at = now;
            session.client.unwatch(now, number);
        }
    }

    pub(super) fn on_answer(&mut self, now: Instant, tag: Tag, answer: AnswerOf<M>) {
        let Some(session) = self.sessions.touch_owner_of(tag) else { return };
        if let Answer::Written(Response::Opened { window, ttl_ns, .. }) = answer {
            session.ttl_ns = ttl_ns;
            session.window = usize::try_from(window).unwrap_or(usize::MAX).clamp(1, WINDOW_MAX);
        }
        session.client.answer(now, tag, answer);
    }

    pub(super) fn on_not_sent(&mut self, now: Instant, tag: Tag) {
        if let Some(session) = self.sessions.touch_owner_of(tag) {
            session.client.unreachable(now, tag);
        }
    }

    pub(super) fn for_each_session(
        &mut self,
        mut change: impl FnMut(&mut SessionClient<M, Waiter>),
    ) {
        self.sessions.touch_all(|session| change(&mut session.client));
    }

    /// Returns whether any write is waiting in the backlog or is pending in a session.
    pub(super) fn has_writes(&self) -> bool {
        !self.backlog.is_empty() || !self.replies.is_empty()
    }

    pub(super) fn has_sessions(&self) -> bool {
        !self.sessions.is_empty()
    }

    /// Fails everything that no session has taken yet.
    pub(super) fn fail_backlog(&mut self, error: &Error) {
        self.backlog.take_all().for_each(|(_, reply)| complete(reply, Err(error.clone())));
        self.to_open.take_all().for_each(|(_, open)| complete(open.opened, Err(error.clone())));
        self.watches.fail_due(error);
    }

    /// Closes all sessions before a shutdown.
    pub(super) fn close_all(&mut self) {
        self.fail_backlog(&Error::Stopped);
        self.implicit.clear();
        self.reopen_at = Some(NEVER);

        // A task that holds a lock must learn of the end before the cluster does.
        for session in self.explicit.values().filter_map(|slot| self.sessions.get(*slot)) {
            if let Purpose::Explicit { ended, .. } = &session.purpose {
                ended.end(Error::Stopped);
            }
        }
        self.for_each_session(SessionClient::close);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([
            self.sessions.deadline(),
            self.backlog.deadline(),
            self.to_open.deadline(),
            self.watches.deadline(),
            self.reopen_at,
        ])
    }

    pub(super) fn turn(
        &mut self,
        context: &mut Context<'_>,
        mut send: impl FnMut(&mut Context<'_>, NodeId, Tag, RequestOf<M>) -> Result<(), Never>,
    ) {
        self.expire(context);
        // The first pass makes room in the sessions, and the second sends what was then added.
        loop {
            while let Some(slot) = self.sessions.next_to_poll(context.now) {
                self.poll_session(context, slot, &mut send);
            }
            if !self.distribute(context) {
                break;
            }
        }
    }

    fn expire(&mut self, context: &Context<'_>) {
        let is_full = self.reopen_at.is_some() && self.implicit.is_empty();
        for (_, reply) in self.backlog.take_expired(context.now) {
            let error = if is_full {
                Error::SessionEnded(SessionEnd::TooMany)
            } else {
                context.timed_out()
            };
            complete(reply, Err(error));
        }

        for (_, open) in self.to_open.take_expired(context.now) {
            complete(open.opened, Err(context.timed_out()));
        }
        if self.reopen_at.is_some_and(|at| at <= context.now) {
            self.reopen_at = None;
        }
    }

    /// Gives the waiting writes and watches to sessions, and opens the sessions that are needed.
    /// Returns whether any session has changed.
    fn distribute(&mut self, context: &mut Context<'_>) -> bool {
        let now = context.now;
        self.watches.expire_pause(now);
        let has_work =
            self.watches.has_due() || !self.backlog.is_empty() || !self.to_open.is_empty();
        // While no server is connected, a write is better off in the backlog, where it cannot end
        // with a session.
        if !has_work || !context.links.ensure_connected() {
            return false;
        }

        let mut has_changed = self.open_explicit(context);
        let mut opening = 0;
        let mut allowance = writes_allowed(context);
        let is_congested = allowance == 0;
        for &slot in &self.implicit {
            let Some(session) = self.sessions.get(slot) else { continue };
            if !session.is_reliable(now) {
                opening += 1;
                continue;
            }

            let has_room =
                session.writes < session.window && !self.backlog.is_empty() && !is_congested;
            if (has_room || self.watches.has_due())
                && let Some(session) = self.sessions.touch(slot)
            {
                while session.writes < session.window
                    && allowance > 0
                    && let Some((deadline, (command, reply))) = self.backlog.pop()
                {
                    submit(session, &mut self.replies, deadline, command, reply);
                    allowance -= 1;
                }

                let deadline = now.plus(nanos(context.call_timeout));
                self.watches.start(|key, query| {
                    let number = session.client.watch(Waiter::Watch(key), query, deadline);
                    session.watches.insert(number, key);
                    Registration { slot, number }
                });

                has_changed = true;
                if allowance == 0 {
                    return true;
                }
            }
        }

        let writes = if is_congested { 0 } else { self.backlog.len() };
        let mut needed = writes.div_ceil(USUAL_WINDOW);
        if self.watches.has_due() {
            needed = needed.max(1);
        }
        for _ in opening..needed {
            has_changed |= self.open_implicit(context);
        }
        has_changed
    }

    /// Opens the requested sessions whose callers still wait. Returns whether there were any.
    fn open_explicit(&mut self, context: &Context<'_>) -> bool {
        let mut has_opened = false;
        while let Some((deadline, (key, OpenSession { ttl, opened, ended }))) = self.to_open.pop() {
            if !opened.is_canceled() {
                let purpose = Purpose::Explicit { key, opened: Some(opened), ended };
                let slot = self.new_session(context, nanos(ttl), deadline, purpose);
                self.explicit.insert(key, slot);
                has_opened = true;
            }
        }
        has_opened
    }

    /// Opens another implicit session. Returns `false` if that is not allowed now.
    fn open_implicit(&mut self, context: &Context<'_>) -> bool {
        if self.implicit.len() >= IMPLICIT_MAX || self.reopen_at.is_some() {
            return false;
        }

        let factor = if self.needs_long_ttl { LONG_TTL_FACTOR } else { 1 };
        let ttl_ns = self.ttl_ns.saturating_mul(factor);
        let slot = self.new_session(context, ttl_ns, context.now.plus(ttl_ns), Purpose::Implicit);
        self.implicit.push(slot);
        true
    }

    fn new_session(
        &mut self,
        context: &Context<'_>,
        ttl_ns: u64,
        deadline: Instant,
        purpose: Purpose,
    ) -> usize {
        let nonce = match purpose {
            Purpose::Implicit => implicit_nonce(self.random.random()),
            Purpose::Explicit { .. } => self.random.random(),
        };
        let mut client = SessionClient::open(
            context.links.peers(context.leader),
            context.links.answer_ns(),
            (nonce, ttl_ns),
            (context.now, deadline),
        );

        client.set_boundary(boundary::FOR_CORE);
        if context.route.is_some() {
            client.close_with_proof();
        }
        self.sessions.insert(context.now, client, purpose)
    }

    fn poll_session(
        &mut self,
        context: &mut Context<'_>,
        slot: usize,
        send: &mut impl FnMut(&mut Context<'_>, NodeId, Tag, RequestOf<M>) -> Result<(), Never>,
    ) {
        let now = context.now;
        if let Some(session) = self.sessions.get_mut(slot) {
            context.links.postpone_retries(session.client.peers_mut(), context.route);
        }

        while let Some(action) =
            self.sessions.get_mut(slot).and_then(|session| session.client.poll(now))
        {
            if let SessionAction::Send { to, tag, request } = action {
                self.sessions.on_send(slot, tag);
                if let Err(never) = send(context, to, tag, request) {
                    self.on_answer(now, tag, Answer::Never(never));
                }
            } else {
                self.on_action(context, slot, action);
            }
        }

        let Some(session) = self.sessions.get(slot) else { return };
        let is_unused = matches!(session.purpose, Purpose::Implicit)
            && session.client.session().is_some()
            && session.writes == 0
            && session.watches.is_empty();
        // An unused session is closed shortly before it would need its first keep-alive.
        let close_at = is_unused.then(|| session.used_at.plus(self.ttl_ns / 4));
        if close_at.is_some_and(|close_at| close_at <= now) {
            self.implicit.retain(|other| *other != slot);
            if let Some(session) = self.sessions.touch(slot) {
                session.client.close();
            }
        } else {
            self.sessions.set_deadline(slot, earliest([session.client.deadline(), close_at]));
        }
    }

    fn on_action(&mut self, context: &Context<'_>, slot: usize, action: SessionAction<M, Waiter>) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        session.used_at = context.now;

        match action {
            SessionAction::Opened(id) => {
                if let Purpose::Explicit { opened, .. } = &mut session.purpose
                    && let Some(opened) = opened.take()
                {
                    complete(opened, Ok(id));
                }
            }
            SessionAction::Done { caller: Waiter::Write(slot), result } => {
                session.writes -= 1;
                if let Some(reply) = self.replies.try_remove(slot) {
                    complete(reply, write_result(context, session.end, result));
                }
            }
            SessionAction::Done { caller: Waiter::Watch(key), result } => {
                let retry_at = context.now.plus(context.links.backoff_ns().max(1));
                let result = result.map_err(|failure| context.error(failure));
                if let Some(number) = self.watches.on_result(key, result, retry_at) {
                    session.watches.remove(&number);
                }
            }
            SessionAction::Fired { watch, .. } => {
                if let Some(key) = session.watches.remove(&watch) {
                    self.watches.on_fired(key);
                }
            }
            SessionAction::Ended(reason) => self.on_ended(context, slot, reason),
            SessionAction::Send { .. } => {}
        }
    }

    fn on_ended(&mut self, context: &Context<'_>, slot: usize, reason: SessionEnd) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        session.end = Some(reason);

        let Purpose::Explicit { key, opened, ended } = &mut session.purpose else {
            self.implicit.retain(|other| *other != slot);
            self.needs_long_ttl = matches!(reason, SessionEnd::Expired | SessionEnd::NotOpened);
            if reason == SessionEnd::TooMany {
                self.reopen_at.get_or_insert(context.now.plus(context.links.answer_ns().max(1)));
            }
            return;
        };

        if self.explicit.remove(key).is_some() {
            self.ended.insert(*key, reason);
        }
        let error = if reason == SessionEnd::NotOpened {
            context.timed_out()
        } else {
            Error::SessionEnded(reason)
        };
        if let Some(opened) = opened.take() {
            complete(opened, Err(error.clone()));
        }
        ended.end(error);
    }
}

/// Returns the number of writes that may leave the backlog now. A write that stays there has not
/// been encoded, and has a definite result if it times out.
fn writes_allowed(context: &Context<'_>) -> usize {
    if context.leader.is_some() && context.leader == context.links.local() {
        usize::MAX
    } else if context.links.is_congested(context.network, context.leader) {
        0
    } else {
        BATCH_WRITES
    }
}

fn submit<M: Replicated>(
    session: &mut Session<M>,
    replies: &mut Slab<Reply<M::Reply>>,
    deadline: Instant,
    command: M::Command,
    reply: Reply<M::Reply>,
) {
    session.writes += 1;
    session.client.write(Waiter::Write(replies.insert(reply)), command, Some(deadline));
}

fn write_result<R, A>(
    context: &Context<'_>,
    end: Option<SessionEnd>,
    result: Result<Answer<R, A>, Failure>,
) -> Result<R> {
    match result {
        Ok(Answer::Written(Response::Reply(reply) | Response::Replayed(reply))) => Ok(reply),
        Ok(Answer::Written(Response::Refused(refusal))) => Err(Error::Refused(refusal)),
        Ok(Answer::Written(Response::Skipped)) => Err(Error::Skipped),
        Ok(Answer::Written(Response::ReplyLost { .. })) => Err(Error::ReplyLost),
        Ok(_) => Err(Error::Unknown("the server sent a reply of the wrong kind".into())),
        Err(Failure::SessionOver) => Err(Error::SessionEnded(end.unwrap_or(SessionEnd::Expired))),
        Err(failure) => Err(context.error(failure)),
    }
}
