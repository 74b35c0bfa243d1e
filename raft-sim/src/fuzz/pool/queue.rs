//! Assigns numbered pieces of work to threads, and puts their results back in order.

use core::time::Duration;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        mpsc::{self, Receiver, RecvTimeoutError, Sender},
    },
};

use crate::world::observe::{self, Place};

/// The number of jobs, per thread, that may start ahead of the oldest unfinished one.
pub(super) const WINDOW_PER_JOB: u64 = 64;

/// The numbers that the workers share.
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
    /// The limit on `next - due`. It also bounds the channel of results.
    window: u64,
}

#[derive(Default)]
struct State {
    /// The first number that no worker has claimed.
    next: u64,
    /// The number whose result the consumer needs next.
    due: u64,
    /// The exclusive upper bound on run numbers, if any.
    end: Option<u64>,
    /// The pieces in progress, each with the position that its simulated run has reached.
    running: BTreeMap<u64, Arc<Place>>,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Claims the next number. Blocks while the window is full, and returns `None` at the end.
    fn claim(&self) -> Option<u64> {
        let mut state = self.lock();
        loop {
            let number = state.next;
            if state.end.is_some_and(|end| number >= end) {
                return None;
            }
            if number < state.due + self.window {
                state.next += 1;
                state.running.insert(number, observe::place());
                return Some(number);
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn end_at(&self, number: u64) {
        let mut state = self.lock();
        state.end = Some(state.end.map_or(number, |end| end.min(number)));
        self.changed.notify_all();
    }
}

/// One thread's handle on the queue.
pub(super) struct Worker<T> {
    queue: Arc<Queue>,
    results: Sender<(u64, T)>,
    /// The piece in progress.
    current: Option<u64>,
}

impl<T> Worker<T> {
    /// Calls `work` with one number after another until the queue ends.
    pub(super) fn run(mut self, work: &dyn Fn(u64) -> T) {
        while let Some(number) = self.queue.claim() {
            self.current = Some(number);
            let result = work(number);
            self.current = None;
            self.queue.lock().running.remove(&number);
            if self.results.send((number, result)).is_err() {
                return;
            }
        }
    }
}

/// Ends the queue at a piece that panicked, because the consumer would wait for it forever.
impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        if let Some(number) = self.current {
            self.queue.end_at(number);
        }
    }
}

/// The consumer's handle on the queue. Dropping it stops the workers after their current piece.
pub(super) struct OrderedResults<T> {
    queue: Arc<Queue>,
    sender: Sender<(u64, T)>,
    receiver: Receiver<(u64, T)>,
    /// Results that arrived before their turn.
    early: BTreeMap<u64, T>,
}

impl<T> OrderedResults<T> {
    /// Creates a queue of the numbers below `count` for `jobs` workers.
    pub(super) fn new(jobs: usize, count: Option<u64>) -> Self {
        let queue = Arc::new(Queue {
            state: Mutex::new(State { end: count, ..State::default() }),
            changed: Condvar::new(),
            window: WINDOW_PER_JOB.saturating_mul(jobs as u64),
        });
        let (sender, receiver) = mpsc::channel();
        Self { queue, sender, receiver, early: BTreeMap::new() }
    }

    pub(super) fn worker(&self) -> Worker<T> {
        Worker { queue: self.queue.clone(), results: self.sender.clone(), current: None }
    }

    /// Returns the number whose result comes next, or `None` at the end of the queue.
    pub(super) fn due(&self) -> Option<u64> {
        let state = self.queue.lock();
        Some(state.due).filter(|due| state.end.is_none_or(|end| *due < end))
    }

    /// Returns the result that is due if it has arrived. Otherwise waits for any one result.
    ///
    /// # Errors
    /// No result arrived within `timeout`.
    pub(super) fn wait(&mut self, timeout: Duration) -> Result<Option<T>, RecvTimeoutError> {
        let due = self.queue.lock().due;
        if !self.early.contains_key(&due) {
            let (number, result) = self.receiver.recv_timeout(timeout)?;
            self.early.insert(number, result);
        }
        Ok(self.early.remove(&due))
    }

    /// Makes the next number due.
    pub(super) fn advance(&mut self) {
        self.queue.lock().due += 1;
        self.queue.changed.notify_all();
    }

    /// Prevents runs with this or a higher number from starting.
    pub(super) fn end_at(&self, number: u64) {
        self.queue.end_at(number);
    }

    /// Returns the pieces in progress whose results are still wanted.
    pub(super) fn running(&self) -> BTreeMap<u64, Arc<Place>> {
        let state = self.queue.lock();
        state.running.range(state.due..).map(|(number, place)| (*number, place.clone())).collect()
    }

    /// Returns all results that have arrived and were not yet returned.
    pub(super) fn take_finished(&mut self) -> BTreeMap<u64, T> {
        self.early.extend(self.receiver.try_iter());
        core::mem::take(&mut self.early)
    }
}

impl<T> Drop for OrderedResults<T> {
    fn drop(&mut self) {
        self.end_at(0);
    }
}
