//! Writes, sessions and watches: everything of a handle that needs a session.
//!
//! A batch of writes waits in a backlog until a session can send it. Its commands then keep that session
//! and their serial numbers through all retries. The group limits the writes in flight per session, so a
//! handle opens further implicit sessions when their windows are full.

use std::{collections::BTreeMap, iter, mem, sync::Arc};

use raft_core::{
    Instant, NodeId,
    client::{Answer, Failure, Request, SessionAction, SessionClient, SessionEnd, Tag},
    rsm::{BATCH_COMMANDS_MAX, Response, Write, implicit_nonce},
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::{
    agreements::NotSent,
    backlog::Backlog,
    batches::{Batches, Submission, Unsent},
    context::Context,
    lookup::Absence,
    pacer::{Load, Pacer},
    sessionless::{AnswerOf, RequestOf},
    sessions::{Part, Purpose, Session, Sessions, Waiter},
    watches::{Registration, Watches},
};
use crate::{
    Error, Replicated, Result, boundary,
    engine::Decision,
    request::{
        call::complete,
        messages::OpenSession,
        writes::{Batch, WriteQueue},
    },
    util::{earliest, nanos},
};

/// The maximum number of implicit sessions that one channel has open or opening.
const IMPLICIT_MAX: usize = 128;
/// The number of writes in implicit sessions from which no further session is opened.
const WRITES_MAX: usize = 8_192;
/// The most commands in the first request to another process.
const FIRST_PART_MAX: usize = 16;
/// The factor for the time to live of an implicit session after another one has expired. The log may be
/// too slow for the keep-alives, and opening ever new sessions would then leave no room for writes.
const LONG_TTL_FACTOR: u64 = 4;
const NEVER: Instant = Instant(u64::MAX);

pub(super) struct Writer<M: Replicated> {
    queue: Arc<WriteQueue<M>>,
    /// An empty buffer for the batches from `queue`.
    inbox: Vec<Batch<M>>,
    batches: Batches<M>,
    pacer: Pacer<M::Reply>,
    sessions: Sessions<M>,
    /// The implicit sessions that are open or opening, oldest first.
    implicit: Vec<usize>,
    /// The window that the group has stated last. Until then, one session is assumed to be enough.
    window: usize,
    /// The explicit sessions that have not ended, by key.
    explicit: BTreeMap<u64, usize>,
    /// The reason why each explicit session ended, until its handle is dropped.
    ended: BTreeMap<u64, SessionEnd>,
    to_open: Backlog<(u64, OpenSession)>,
    pub(super) watches: Watches<M>,
    /// After the cluster has rejected an implicit session, when to try again. [`NEVER`] at a shutdown.
    reopen_at: Option<Instant>,
    /// Whether a session has held back a write because a connection had too much to send.
    awaits_room: bool,
    /// The most commands in a request to another process, which are copied before their size is known. It
    /// is twice the number that have fitted, or the number that fit of a request that was too large.
    part_max: usize,
    ttl_ns: u64,
    /// Whether the latest implicit session that has ended could not be opened or renewed in time.
    needs_long_ttl: bool,
    random: ChaCha8Rng,
}

impl<M: Replicated> Writer<M> {
    pub(super) fn new(queue: Arc<WriteQueue<M>>, ttl_ns: u64, random: ChaCha8Rng) -> Self {
        Self {
            queue,
            inbox: Vec::new(),
            batches: Batches::new(),
            pacer: Pacer::new(),
            sessions: Sessions::new(),
            implicit: Vec::new(),
            window: WRITES_MAX,
            explicit: BTreeMap::new(),
            ended: BTreeMap::new(),
            to_open: Backlog::default(),
            watches: Watches::new(),
            reopen_at: None,
            awaits_room: false,
            part_max: FIRST_PART_MAX,
            ttl_ns,
            needs_long_ttl: false,
            random,
        }
    }

    /// Passes `batch` to its explicit session, or queues it for an implicit one.
    fn accept(&mut self, context: &Context<'_>, batch: Batch<M>) {
        let key = batch.session;
        let batch = Unsent::new(context, batch);
        let Some(key) = key else { return self.batches.push(batch) };

        match self.explicit.get(&key).and_then(|slot| self.sessions.touch(*slot)) {
            Some(session) => submit(context, session, &mut self.batches, batch),
            None => {
                let reason = self.ended.get(&key).copied().unwrap_or(SessionEnd::Closed);
                batch.fail(&Error::SessionEnded(reason));
            }
        }
    }

    /// Accepts the queued writes, and no later ones.
    pub(super) fn close_queue(&mut self, context: &Context<'_>) {
        for batch in self.queue.close() {
            self.accept(context, batch);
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
        if let Answer::Written(Response::Opened { ttl_ns, .. }) = answer {
            session.ttl_ns = ttl_ns;
        }
        if let Answer::Written(Response::Opened { window, .. }) | Answer::Batch { window, .. } =
            answer
        {
            self.window = usize::try_from(window).unwrap_or(usize::MAX).max(1);
            self.queue.set_window(self.window);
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
        self.batches.load() != Load::None
    }

    pub(super) fn has_sessions(&self) -> bool {
        !self.sessions.is_empty()
    }

    /// Fails everything that no session has taken yet.
    pub(super) fn fail_backlog(&mut self, error: &Error) {
        self.batches.fail_backlog(error);
        self.to_open.take_all().for_each(|(_, open)| complete(open.opened, Err(error.clone())));
        self.watches.fail_due(error);
    }

    /// Fails the calls that wait for a session of a group that does not exist, and gives up the implicit
    /// sessions. A write that a session has taken waits for its timeout, because it may have been applied
    /// before the group was deleted.
    pub(super) fn on_absence(&mut self, absence: &Absence) {
        self.batches.on_absence(absence);
        self.watches.on_absence(absence);

        let sessions = &self.sessions;
        self.implicit
            .retain(|slot| sessions.get(*slot).is_some_and(|it| !absence.concerns(it.used_at)));
        self.sessions.touch_all(|session| {
            if !absence.concerns(session.used_at) {
                return;
            }
            if let Purpose::Explicit { opened, .. } = &mut session.purpose {
                let Some(opened) = opened.take() else { return };
                complete(opened, Err(absence.error.clone()));
            }
            session.client.close();
        });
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
            self.batches.deadline(),
            self.pacer.deadline(),
            self.to_open.deadline(),
            self.watches.deadline(),
            self.reopen_at,
        ])
    }

    pub(super) fn turn(
        &mut self,
        context: &mut Context<'_>,
        mut send: impl FnMut(&mut Context<'_>, NodeId, Tag, RequestOf<M>) -> Result<(), NotSent>,
    ) {
        self.expire(context);
        if self.awaits_room && !is_congested(context) {
            self.awaits_room = false;
            self.sessions.touch_all(|_| {});
        }

        // The first pass makes room in the sessions, and the others send what was then added.
        let mut has_taken_writes = false;
        loop {
            while let Some(slot) = self.sessions.next_to_poll(context.now) {
                self.poll_session(context, slot, &mut send);
            }
            if self.distribute(context) {
                continue;
            }
            // Callers on other threads could otherwise prolong the turn forever.
            if mem::replace(&mut has_taken_writes, true) || !self.take_writes(context) {
                break;
            }
        }
    }

    /// Accepts the batches that the handle has queued, unless the pacer holds them. Returns whether there
    /// were any.
    fn take_writes(&mut self, context: &Context<'_>) -> bool {
        self.pacer.advance(context.now, self.queue.total());
        let hold_until = self.pacer.hold_until(context.now, self.batches.load());
        let mut inbox = mem::take(&mut self.inbox);
        let is_held = self.queue.take(&mut inbox, hold_until.is_some());
        self.pacer.set_held_until(hold_until.filter(|_| is_held));

        let has_taken = !inbox.is_empty();
        if has_taken {
            self.pacer.on_taken(context.now);
        }
        for batch in inbox.drain(..) {
            self.accept(context, batch);
        }
        self.inbox = inbox;
        has_taken
    }

    fn expire(&mut self, context: &Context<'_>) {
        let is_full = self.reopen_at.is_some() && self.implicit.is_empty();
        self.batches.expire(context.now, || {
            if is_full { Error::SessionEnded(SessionEnd::TooMany) } else { context.timed_out() }
        });

        for (_, open) in self.to_open.take_expired(context.now) {
            complete(open.opened, Err(context.timed_out()));
        }
        if self.reopen_at.is_some_and(|at| at <= context.now) {
            self.reopen_at = None;
        }
    }

    /// Gives the next batch and the waiting watches to an implicit session, and opens the sessions that
    /// are needed. Returns whether any session has changed.
    fn distribute(&mut self, context: &mut Context<'_>) -> bool {
        let now = context.now;
        self.watches.expire_pause(now);
        let needs_implicit = self.watches.has_due() || self.batches.has_backlog();
        // While no server is connected, a write is better off in the backlog, where it cannot end
        // with a session.
        if !needs_implicit && self.to_open.is_empty() || !context.links.ensure_connected() {
            return false;
        }

        let mut has_opened = self.open_explicit(context);
        let has_batch = self.batches.has_backlog() && !is_congested(context);
        let (mut opening, mut writes) = (0, 0);
        for &slot in &self.implicit {
            let Some(session) = self.sessions.get(slot) else { continue };
            writes += session.writes;
            if !session.is_reliable(now) {
                opening += 1;
                continue;
            }

            let takes_batch =
                has_batch && session.writes < self.window && !session.client.has_unsent_writes();
            if takes_batch || self.watches.has_due() {
                self.give(context, slot, takes_batch);
                return true;
            }
        }

        let waiting = if has_batch { self.batches.backlog_calls() } else { 0 };
        let for_writes = waiting.min(WRITES_MAX.saturating_sub(writes)).div_ceil(self.window);
        let needed = for_writes.max(usize::from(self.watches.has_due()));
        for _ in opening..needed {
            has_opened |= self.open_implicit(context);
        }
        has_opened
    }

    /// Gives the waiting watches to the session at `slot`, and with `takes_batch` also the next batch.
    fn give(&mut self, context: &Context<'_>, slot: usize, takes_batch: bool) {
        let Some(session) = self.sessions.touch(slot) else { return };
        if takes_batch && let Some(batch) = self.batches.pop() {
            submit(context, session, &mut self.batches, batch);
        }
        let deadline = context.now.plus(nanos(context.call_timeout));
        self.watches.start(|key, query| {
            let number = session.client.watch(Waiter::Watch(key), query, deadline);
            session.watches.insert(number, key);
            Registration { slot, number }
        });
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
        send: &mut impl FnMut(&mut Context<'_>, NodeId, Tag, RequestOf<M>) -> Result<(), NotSent>,
    ) {
        let now = context.now;
        if let Some(session) = self.sessions.get_mut(slot) {
            context.links.postpone_retries(session.client.peers_mut(), context.route);
        }

        while let Some(session) = self.sessions.get_mut(slot) {
            let is_congested = session.client.has_unsent_writes() && is_congested(context);
            session.client.set_congested(is_congested);
            self.awaits_room |= is_congested;
            let is_local = is_leader_local(context);
            session.client.set_part_max(if is_local { BATCH_COMMANDS_MAX } else { self.part_max });

            let Some(action) = session.client.poll(now) else { break };
            if let SessionAction::Send { to, tag, request } = action {
                self.sessions.on_send(slot, tag);
                let commands = match &request {
                    Request::Write(Write::Batch { commands, .. }) => commands.len(),
                    Request::Write(Write::InSession { .. }) => 1,
                    _ => 0,
                };
                match send(context, to, tag, request) {
                    Ok(()) if is_local => {}
                    Ok(()) => self.part_max = self.part_max.max(2 * commands),
                    Err(NotSent::Never(never)) => self.on_answer(now, tag, Answer::Never(never)),
                    Err(NotSent::TooManyCommands(max)) => {
                        self.part_max = max;
                        if let Some(session) = self.sessions.get_mut(slot) {
                            session.client.batch_too_large(tag, max);
                        }
                    }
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

    fn on_action(
        &mut self,
        context: &mut Context<'_>,
        slot: usize,
        action: SessionAction<M, Waiter>,
    ) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        session.used_at = context.now;

        match action {
            SessionAction::Opened(id) => {
                context.decide(&Decision::SessionBegun { session: id });
                if let Purpose::Explicit { opened, .. } = &mut session.purpose
                    && let Some(opened) = opened.take()
                {
                    complete(opened, Ok(id));
                }
            }
            SessionAction::Done { caller: Waiter::Writes(part), result } => {
                session.writes -= part.end - part.start;
                let end = session.end;
                self.on_written(context, part, end, result);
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
            SessionAction::Ended(reason) => {
                context
                    .decide(&Decision::SessionOver { session: session.client.session(), reason });
                self.on_ended(context, slot, reason);
            }
            SessionAction::Send { .. } => {}
        }
    }

    /// Completes the calls of `part`. `end` is the reason why their session has ended, if it has.
    fn on_written(
        &mut self,
        context: &Context<'_>,
        part: Part,
        end: Option<SessionEnd>,
        result: Result<AnswerOf<M>, Failure>,
    ) {
        let writes_before = self.queue.total();
        let doorbell = &self.queue.doorbell;
        let answered = match result {
            Ok(Answer::Written(response)) => {
                self.batches.complete(part, iter::once(reply_of(response)), doorbell)
            }
            Ok(Answer::Batch { responses, .. }) => {
                self.batches.complete(part, responses.into_iter().map(reply_of), doorbell)
            }
            other => {
                let error = match other {
                    Err(Failure::SessionOver) => {
                        Error::SessionEnded(end.unwrap_or(SessionEnd::Expired))
                    }
                    Err(failure) => context.error(failure),
                    Ok(_) => Error::unexpected_reply(),
                };
                self.batches.complete(part, iter::repeat_with(|| Err(error.clone())), doorbell)
            }
        };

        if let Some(replies) = answered {
            self.pacer.on_answered(context.now, replies, writes_before);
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

/// Gives the writes that were never sent a definite result, even if the engine is dropped.
impl<M: Replicated> Drop for Writer<M> {
    fn drop(&mut self) {
        for Batch { commands, replies, .. } in self.queue.close() {
            replies.complete((0..commands.len()).map(|position| (position, Err(Error::Stopped))));
        }
        self.fail_backlog(&Error::Stopped);
    }
}

fn is_leader_local(context: &Context<'_>) -> bool {
    context.leader.is_some() && context.leader == context.links.local()
}

/// Returns whether writes should wait for the connection to the leader. A write that waits has not been
/// encoded, and has a definite result if it times out.
fn is_congested(context: &Context<'_>) -> bool {
    !is_leader_local(context) && context.links.is_congested(context.network, context.leader)
}

fn submit<M: Replicated>(
    context: &Context<'_>,
    session: &mut Session<M>,
    batches: &mut Batches<M>,
    batch: Unsent<M>,
) {
    let Some(Submission { part, commands, deadline }) = batches.submit(context, batch) else {
        return;
    };
    session.writes += commands.len();

    let waiter = Waiter::Writes(part);
    match commands.into_inner() {
        Ok([command]) => session.client.write(waiter, command, Some(deadline)),
        Err(all) => {
            session.client.write_batch(waiter, all.into_vec(), Some(deadline), Waiter::split_off)
        }
    }
}

pub(super) fn reply_of<R>(response: Response<R>) -> Result<R> {
    match response {
        Response::Reply(reply) | Response::Replayed(reply) => Ok(reply),
        Response::Refused(refusal) => Err(Error::Refused(refusal)),
        Response::Skipped => Err(Error::Skipped),
        Response::ReplyLost { .. } => Err(Error::ReplyLost),
        _ => Err(Error::unexpected_reply()),
    }
}
