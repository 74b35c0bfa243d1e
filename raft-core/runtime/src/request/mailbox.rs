//! The queues through which handles pass requests to their engine.

use std::{
    mem,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::{Wake, Waker},
};

use atomic_waker::AtomicWaker;

use super::{blocking::Runner, call::Owner};
use crate::{Error, Result, util::lock};

/// The maximum number of calls that may wait in one queue.
pub(crate) const CALLS_MAX: usize = 65_536;

/// Notifies an engine that it has something to do.
#[derive(Default)]
pub(crate) struct Doorbell {
    has_rung: AtomicBool,
    waker: AtomicWaker,
    /// The task that runs the engine, unless the engine is simulated.
    runner: OnceLock<Arc<Runner>>,
}

impl Doorbell {
    pub(super) fn note_call(&self) -> Result<()> {
        self.runner.get().map_or(Ok(()), Runner::note_call)
    }

    #[cfg(feature = "io")]
    pub(crate) fn set_runner(&self, runner: Arc<Runner>) {
        self.runner.get_or_init(|| runner);
    }

    pub(crate) fn register(&self, waker: &Waker) {
        self.waker.register(waker);
    }

    /// Makes the engine's caller poll again, without causing another turn at the same time.
    pub(crate) fn wake_without_ringing(&self) {
        self.waker.wake();
    }

    pub(crate) fn is_ringing(&self) -> bool {
        self.has_rung.load(Ordering::Acquire)
    }

    /// Returns whether the bell has rung since the last call.
    pub(crate) fn take(&self) -> bool {
        self.is_ringing() && self.has_rung.swap(false, Ordering::AcqRel)
    }
}

impl Wake for Doorbell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.has_rung.store(true, Ordering::Release);
        self.waker.wake();
    }
}

/// A bounded queue from any number of handles to one engine.
pub(crate) struct Mailbox<T> {
    /// The requests, or `None` once the engine accepts no more.
    queue: Mutex<Option<Vec<T>>>,
    /// Whether the engine has left requests in the queue, for which the bell no longer rings.
    has_leftovers: AtomicBool,
    doorbell: Arc<Doorbell>,
}

impl<T: Send> Owner for Mailbox<T> {
    fn note_call(&self) -> Result<()> {
        self.doorbell.note_call()
    }
}

impl<T> Mailbox<T> {
    pub(crate) const fn new(doorbell: Arc<Doorbell>) -> Self {
        Self {
            queue: Mutex::new(Some(Vec::new())),
            has_leftovers: AtomicBool::new(false),
            doorbell,
        }
    }

    /// Queues a request, unless the queue is full or closed, or the call would block its own engine.
    pub(crate) fn push(&self, request: T) -> Result<()> {
        self.doorbell.note_call()?;
        self.push_below(CALLS_MAX, request)
    }

    /// Queues a request that releases an object, or registers a watch or a subscription. It is exempt
    /// from the limit, because the caller cannot report an error. Abandoned registrations must be
    /// [withdrawn](Self::withdraw_excess), so that the application's live objects bound the excess.
    pub(crate) fn push_release(&self, request: T) {
        // An engine that has stopped has nothing left to release.
        let _ = self.push_below(usize::MAX, request);
    }

    /// Removes and returns the newest request beyond the limit that `is_abandoned`.
    pub(crate) fn withdraw_excess(&self, is_abandoned: impl Fn(&T) -> bool) -> Option<T> {
        let mut guard = lock(&self.queue);
        let queue = guard.as_mut()?;
        let offset = queue.get(CALLS_MAX..)?.iter().rposition(is_abandoned)?;
        Some(queue.remove(CALLS_MAX + offset))
    }

    fn push_below(&self, limit: usize, request: T) -> Result<()> {
        let mut guard = lock(&self.queue);
        let queue = guard.as_mut().ok_or(Error::Stopped)?;
        if queue.len() >= limit {
            return Err(Error::Overloaded);
        }

        queue.push(request);
        let is_first = queue.len() == 1 || self.has_leftovers.load(Ordering::Relaxed);
        drop(guard);

        if is_first {
            self.doorbell.wake_by_ref();
        }
        Ok(())
    }

    /// Exchanges the queued requests for the empty buffer `into`.
    pub(crate) fn take(&self, into: &mut Vec<T>) {
        if let Some(queue) = &mut *lock(&self.queue) {
            mem::swap(queue, into);
        }
    }

    /// Removes and returns the queued requests that are `wanted`.
    pub(crate) fn take_if(&self, wanted: impl Fn(&T) -> bool) -> Vec<T> {
        let mut guard = lock(&self.queue);
        let Some(queue) = guard.as_mut() else { return Vec::new() };

        let taken = queue.extract_if(.., |request| wanted(request)).collect();
        self.has_leftovers.store(!queue.is_empty(), Ordering::Relaxed);
        taken
    }

    /// Rejects all later requests, and returns those that are still queued.
    pub(crate) fn close(&self) -> Vec<T> {
        lock(&self.queue).take().unwrap_or_default()
    }
}
