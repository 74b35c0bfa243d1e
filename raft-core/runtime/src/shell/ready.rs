//! Tracks which connections can make progress, so that idle connections cost no time.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Wake, Waker},
};

use atomic_waker::AtomicWaker;

use crate::engine::ConnectionId;

/// The connections that have been woken, in that order, each at most once.
#[derive(Default)]
pub(super) struct ReadyQueue {
    woken: Mutex<VecDeque<ConnectionId>>,
    task: AtomicWaker,
}

impl ReadyQueue {
    /// Wakes `task` when the next connection is woken.
    pub(super) fn register(&self, task: &Waker) {
        self.task.register(task);
    }

    /// Moves all woken connections to the end of `batch`.
    pub(super) fn take(&self, batch: &mut VecDeque<ConnectionId>) {
        batch.append(&mut self.woken());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.woken().is_empty()
    }

    fn woken(&self) -> MutexGuard<'_, VecDeque<ConnectionId>> {
        self.woken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The waker of one connection.
pub(super) struct Readiness {
    connection: ConnectionId,
    is_queued: AtomicBool,
    queue: Arc<ReadyQueue>,
}

impl Readiness {
    pub(super) fn new(connection: ConnectionId, queue: &Arc<ReadyQueue>) -> Arc<Self> {
        Arc::new(Self { connection, is_queued: AtomicBool::new(false), queue: queue.clone() })
    }

    /// Queues the connection without waking the task, and returns whether it was not yet queued.
    pub(super) fn enqueue(&self) -> bool {
        let is_new = !self.is_queued.swap(true, Ordering::AcqRel);
        if is_new {
            self.queue.woken().push_back(self.connection);
        }
        is_new
    }

    /// Lets the connection be queued again. Call this before polling it.
    pub(super) fn reset(&self) {
        self.is_queued.swap(false, Ordering::AcqRel);
    }
}

impl Wake for Readiness {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.enqueue() {
            self.queue.task.wake();
        }
    }
}
