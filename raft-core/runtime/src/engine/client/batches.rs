//! The batches of writes that a channel has taken from its handle.

use std::sync::Arc;

use raft_core::{Instant, rsm::Machine};
use slab::Slab;

use super::{backlog::Backlog, context::Context, lookup::Absence, pacer::Load, sessions::Part};
use crate::{
    Error, Result,
    request::{
        mailbox::{CALLS_MAX, Doorbell},
        replies::{PerCall, Replies},
        writes::Batch,
    },
};

/// A batch that no session has taken, so that none of its commands can have an effect yet.
pub(super) struct Unsent<M: Machine> {
    commands: PerCall<M::Command>,
    begun_at: Instant,
    deadline: Instant,
    replies: Replies<M::Reply>,
}

impl<M: Machine> Unsent<M> {
    /// Starts the timeout of `batch`.
    pub(super) fn new(context: &Context<'_>, batch: Batch<M>) -> Self {
        let deadline = context.deadline(batch.timeout);
        Self { commands: batch.commands, begun_at: context.now, deadline, replies: batch.replies }
    }

    pub(super) fn fail(self, error: &Error) {
        let results = (0..self.commands.len()).map(|position| (position, Err(error.clone())));
        self.replies.complete(results);
    }
}

/// A batch that a session has taken. The session enforces its deadline.
struct Submitted<R> {
    replies: Replies<R>,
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
    /// The batches that wait for an implicit session.
    backlog: Backlog<Unsent<M>>,
    backlog_calls: usize,
    submitted: Slab<Submitted<M::Reply>>,
}

impl<M: Machine> Batches<M> {
    pub(super) fn new() -> Self {
        Self { backlog: Backlog::default(), backlog_calls: 0, submitted: Slab::new() }
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    pub(super) const fn backlog_calls(&self) -> usize {
        self.backlog_calls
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
        self.backlog.deadline()
    }

    /// Appends `batch` to the backlog, or fails its calls if the backlog is full.
    pub(super) fn push(&mut self, batch: Unsent<M>) {
        let calls = batch.commands.len();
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
        self.backlog_calls -= batch.commands.len();
        Some(batch)
    }

    pub(super) fn fail_backlog(&mut self, error: &Error) {
        while let Some(batch) = self.pop() {
            batch.fail(error);
        }
    }

    pub(super) fn on_absence(&mut self, absence: &Absence) {
        while let Some(batch) = self.backlog.pop_if(|batch| absence.concerns(batch.begun_at)) {
            self.backlog_calls -= batch.commands.len();
            batch.fail(&absence.error);
        }
    }

    /// Records that a session takes `batch`. Returns `None` if it has timed out.
    pub(super) fn submit(
        &mut self,
        context: &Context<'_>,
        batch: Unsent<M>,
    ) -> Option<Submission<M::Command>> {
        if batch.deadline <= context.now {
            batch.fail(&context.timed_out());
            return None;
        }

        let Unsent { commands, deadline, replies, .. } = batch;
        let slot = self.submitted.insert(Submitted { replies, unreported: commands.len() });
        let part = Part { slot, start: 0, end: commands.len() };
        Some(Submission { part, commands, deadline })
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
        batch.unreported -= part.end - part.start;

        let results = (part.start..part.end).zip(results);
        if batch.unreported > 0 {
            batch.replies.complete(results);
            return None;
        }

        batch.replies.complete_last(results, doorbell);
        Some(self.submitted.remove(part.slot).replies)
    }

    /// Fails the batches in the backlog whose deadline has passed.
    pub(super) fn expire(&mut self, now: Instant, error: impl Fn() -> Error) {
        for batch in self.backlog.take_expired(now) {
            self.backlog_calls -= batch.commands.len();
            batch.fail(&error());
        }
    }
}
