//! The batches of writes that a channel has taken from its handle, and the deadlines of their calls.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use raft_core::{Instant, rsm::Machine};
use slab::Slab;

use super::{
    backlog::{Backlog, SEARCH_INTERVAL_NS},
    context::Context,
    pacer::Load,
    sessions::Part,
};
use crate::{
    Error, Result,
    request::{
        mailbox::{CALLS_MAX, Doorbell},
        replies::{PerCall, Replies},
        writes::Batch,
    },
    util::earliest,
};

struct Caller {
    /// The position of the call in its [`Replies`].
    position: usize,
    deadline: Instant,
    is_waiting: bool,
}

/// A batch that no session has taken, so that none of its commands can have an effect yet.
pub(super) struct Unsent<M: Machine> {
    commands: PerCall<M::Command>,
    /// The caller of each command.
    callers: PerCall<Caller>,
    /// The earliest deadline of a caller.
    deadline: Instant,
    replies: Replies<M::Reply>,
}

impl<M: Machine> Unsent<M> {
    /// Starts the timeouts of the calls in `batch`.
    pub(super) fn new(context: &Context<'_>, batch: Batch<M>) -> Self {
        let mut deadline = Instant(u64::MAX);
        let start = |(position, timeout): (usize, &_)| {
            let own = context.deadline(*timeout);
            deadline = deadline.min(own);
            Caller { position, deadline: own, is_waiting: true }
        };
        let callers = batch.timeouts.iter().enumerate().map(start).collect();
        Self { commands: batch.commands, callers, deadline, replies: batch.replies }
    }

    pub(super) fn fail(self, error: &Error) {
        let results = self.callers.iter().map(|caller| (caller.position, Err(error.clone())));
        self.replies.complete(results);
    }

    /// Fails and removes the calls whose deadline has passed. Returns the earliest deadline of the others.
    fn expire(&mut self, now: Instant, error: impl Fn() -> Error) -> Option<Instant> {
        if now < self.deadline {
            return Some(self.deadline);
        }

        let error = error();
        let expired = self.callers.iter().filter(|caller| caller.deadline <= now);
        self.replies.complete(expired.map(|caller| (caller.position, Err(error.clone()))));

        let mut callers = self.callers.iter();
        self.commands.retain(|_| callers.next().is_some_and(|caller| now < caller.deadline));
        self.callers.retain(|caller| now < caller.deadline);
        self.deadline = self.callers.iter().map(|caller| caller.deadline).min()?;
        Some(self.deadline)
    }
}

/// A batch that a session has taken. The session enforces the latest deadline of its calls.
struct Submitted<R> {
    callers: PerCall<Caller>,
    replies: Replies<R>,
    latest_deadline: Instant,
    /// The time under which the batch is listed in [`Batches::timers`].
    timer: Option<Instant>,
    /// The number of commands for which the session has not reported a result.
    unreported: usize,
}

/// The commands of a batch, with the other arguments for `SessionClient::write_batch`.
pub(super) struct Submission<C> {
    pub(super) part: Part,
    pub(super) commands: PerCall<C>,
    pub(super) deadline: Instant,
}

pub(super) struct Batches<M: Machine> {
    /// The batches that wait for the implicit session.
    backlog: Backlog<Unsent<M>>,
    backlog_calls: usize,
    submitted: Slab<Submitted<M::Reply>>,
    /// The submitted batches in which some calls end before others.
    timers: BTreeSet<(Instant, usize)>,
}

impl<M: Machine> Batches<M> {
    pub(super) fn new() -> Self {
        Self {
            backlog: Backlog::default(),
            backlog_calls: 0,
            submitted: Slab::new(),
            timers: BTreeSet::new(),
        }
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    pub(super) fn load(&self) -> Load {
        if self.has_backlog() {
            Load::Backlog
        } else if self.submitted.is_empty() {
            Load::None
        } else {
            Load::InFlight
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.backlog.deadline(), self.timers.first().map(|(at, _)| *at)])
    }

    /// Appends `batch` to the backlog, or fails its calls if the backlog is full.
    pub(super) fn push(&mut self, batch: Unsent<M>) {
        let calls = batch.callers.len();
        if self.backlog_calls + calls > CALLS_MAX {
            return batch.fail(&Error::Overloaded);
        }
        match self.backlog.push(batch.deadline, batch) {
            Ok(()) => self.backlog_calls += calls,
            Err(batch) => batch.fail(&Error::Overloaded),
        }
    }

    pub(super) fn pop(&mut self) -> Option<Unsent<M>> {
        let (_, batch) = self.backlog.pop()?;
        self.backlog_calls -= batch.callers.len();
        Some(batch)
    }

    pub(super) fn fail_backlog(&mut self, error: &Error) {
        while let Some(batch) = self.pop() {
            batch.fail(error);
        }
    }

    /// Records that a session takes `batch`. Returns `None` if all of its calls have timed out.
    pub(super) fn submit(
        &mut self,
        context: &Context<'_>,
        mut batch: Unsent<M>,
    ) -> Option<Submission<M::Command>> {
        let first_deadline = batch.expire(context.now, || context.timed_out())?;
        let Unsent { commands, callers, replies, .. } = batch;
        let latest_deadline = callers.iter().map(|caller| caller.deadline).max()?;

        let timer = (first_deadline < latest_deadline).then_some(first_deadline);
        let unreported = commands.len();
        let slot = self.submitted.insert(Submitted {
            callers,
            replies,
            latest_deadline,
            timer,
            unreported,
        });
        self.timers.extend(timer.map(|at| (at, slot)));

        let part = Part { slot, start: 0, end: commands.len() };
        Some(Submission { part, commands, deadline: latest_deadline })
    }

    /// Completes the calls of `part` with `results`, in order. Returns the cell if those were the last calls
    /// of their batch, which then ends as in [`Replies::complete_last`].
    pub(super) fn complete(
        &mut self,
        part: Part,
        results: impl Iterator<Item = Result<M::Reply>>,
        doorbell: &Arc<Doorbell>,
    ) -> Option<Replies<M::Reply>> {
        let batch = self.submitted.get_mut(part.slot)?;
        let commands: Range<usize> = part.start..part.end;
        batch.unreported -= commands.len();

        let results = batch.callers[commands].iter_mut().zip(results);
        let results = results.filter_map(|(caller, result)| {
            std::mem::take(&mut caller.is_waiting).then_some((caller.position, result))
        });
        if batch.unreported > 0 {
            batch.replies.complete(results);
            return None;
        }

        batch.replies.complete_last(results, doorbell);
        let Submitted { replies, timer, .. } = self.submitted.remove(part.slot);
        if let Some(at) = timer {
            self.timers.remove(&(at, part.slot));
        }
        Some(replies)
    }

    /// Fails the calls whose deadline has passed. Those in the backlog get `unsent_error`.
    pub(super) fn expire(&mut self, context: &Context<'_>, unsent_error: impl Fn() -> Error) {
        let now = context.now;
        self.backlog.expire_with(now, |batch| {
            self.backlog_calls -= batch.callers.len();
            let deadline = batch.expire(now, &unsent_error);
            self.backlog_calls += batch.callers.len();
            deadline
        });

        while let Some(&(at, slot)) = self.timers.first()
            && at <= now
        {
            self.timers.remove(&(at, slot));
            let batch = &mut self.submitted[slot];
            batch.timer = batch.expire(context).map(|at| at.max(now.plus(SEARCH_INTERVAL_NS)));
            self.timers.extend(batch.timer.map(|at| (at, slot)));
        }
    }
}

impl<R> Submitted<R> {
    /// Ends the calls that time out before the batch does. Their commands stay in the batch, so their
    /// outcome is unknown. Returns the next such deadline.
    fn expire(&mut self, context: &Context<'_>) -> Option<Instant> {
        let latest = self.latest_deadline;
        let is_early = |caller: &Caller| caller.is_waiting && caller.deadline < latest;
        let error = Error::Unknown(context.diagnosis());

        let expired = self.callers.iter_mut();
        let expired = expired.filter(|caller| is_early(caller) && caller.deadline <= context.now);
        self.replies.complete(expired.map(|caller| {
            caller.is_waiting = false;
            (caller.position, Err(error.clone()))
        }));
        self.callers.iter().filter(|caller| is_early(caller)).map(|caller| caller.deadline).min()
    }
}
