//! The queue in which the writes of a handle gather into batches.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    task::Wake,
};

use raft_core::rsm::{BATCH_COMMANDS_MAX, Machine};

use super::{
    call::Timeout,
    mailbox::{CALLS_MAX, Doorbell},
    replies::{PerCall, Place, Replies},
};
use crate::{Error, Result, util::lock};

/// The size of a full batch until the group has stated its window. It is the default window of 0.2.0.
const FIRST_COMMANDS_MAX: usize = 64;

/// Writes that were submitted one after the other for the same session. They have the same timeout, so
/// that no command is first sent after its caller has timed out.
pub(crate) struct Batch<M: Machine> {
    /// The key of an explicit session, or `None` for the implicit one.
    pub(crate) session: Option<u64>,
    pub(crate) commands: PerCall<M::Command>,
    pub(crate) timeout: Timeout,
    pub(crate) replies: Replies<M::Reply>,
}

struct Queue<M: Machine> {
    /// Only the last batch can grow.
    batches: Vec<Batch<M>>,
    calls: usize,
    /// The size of the batch that the engine has taken last, which predicts the next one.
    usual_size: usize,
    is_closed: bool,
}

/// A bounded queue from a handle and its clones to their engine.
pub(crate) struct WriteQueue<M: Machine> {
    queue: Mutex<Queue<M>>,
    /// The number of all writes so far. It changes only while `queue` is locked.
    total: AtomicU64,
    /// The size of a full batch.
    commands_max: AtomicUsize,
    /// Rings when a batch begins, and when it is full.
    pub(crate) doorbell: Arc<Doorbell>,
}

impl<M: Machine> WriteQueue<M> {
    pub(crate) const fn new(doorbell: Arc<Doorbell>) -> Self {
        let queue = Queue { batches: Vec::new(), calls: 0, usual_size: 1, is_closed: false };
        Self {
            queue: Mutex::new(queue),
            total: AtomicU64::new(0),
            commands_max: AtomicUsize::new(FIRST_COMMANDS_MAX),
            doorbell,
        }
    }

    /// Keeps later batches within a session's `window`, so that each can be sent as a whole.
    pub(crate) fn set_window(&self, window: usize) {
        self.commands_max.store(window.min(BATCH_COMMANDS_MAX), Relaxed);
    }

    fn is_full(&self, batch: &Batch<M>) -> bool {
        batch.commands.len() >= self.commands_max.load(Relaxed)
    }

    /// Queues a write, unless the queue is full or closed, or the call would block its own engine.
    pub(crate) fn push(
        &self,
        session: Option<u64>,
        command: M::Command,
        timeout: Timeout,
    ) -> Result<Place<M::Reply>> {
        self.doorbell.note_call()?;
        let mut queue = lock(&self.queue);
        if queue.is_closed {
            return Err(Error::Stopped);
        } else if queue.calls >= CALLS_MAX {
            return Err(Error::Overloaded);
        }
        queue.calls += 1;
        self.total.store(self.total() + 1, Relaxed);

        let capacity = queue.usual_size;
        let batch = match queue.batches.last_mut() {
            Some(last)
                if last.session == session && last.timeout == timeout && !self.is_full(last) =>
            {
                last
            }
            _ => queue.batches.push_mut(Batch {
                session,
                commands: PerCall::new(),
                timeout,
                replies: Replies::new(),
            }),
        };
        if batch.commands.len() == 1 {
            batch.commands.reserve(capacity);
        }
        batch.commands.push(command);
        let place = batch.replies.add_call();

        let is_news = batch.commands.len() == 1 || self.is_full(batch);
        drop(queue);
        if is_news {
            self.doorbell.wake_by_ref();
        }
        Ok(place)
    }

    /// Returns the number of writes that have ever been queued.
    pub(crate) fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }

    /// Moves the queued batches to `into`. With `may_hold`, a batch that can still grow is left in the
    /// queue. Returns whether one was.
    pub(crate) fn take(&self, into: &mut Vec<Batch<M>>, may_hold: bool) -> bool {
        let queue = &mut *lock(&self.queue);
        let is_held = may_hold && queue.batches.last().is_some_and(|last| !self.is_full(last));
        let count = queue.batches.len() - usize::from(is_held);

        for batch in queue.batches.drain(..count) {
            queue.calls -= batch.commands.len();
            queue.usual_size = batch.commands.len();
            into.push(batch);
        }
        is_held
    }

    /// Rejects all later writes, and returns the batches that are still queued.
    pub(crate) fn close(&self) -> Vec<Batch<M>> {
        let mut queue = lock(&self.queue);
        queue.is_closed = true;
        queue.calls = 0;
        std::mem::take(&mut queue.batches)
    }
}
