//! The cell through which an engine completes all calls of one batch.
//!
//! Waking a task from another thread is expensive. The engine therefore wakes only one caller of a
//! complete batch, and that caller wakes the others from inside their executor.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard},
    task::{Poll, Wake, Waker},
};

use smallvec::SmallVec;

use super::mailbox::Doorbell;
use crate::{Result, util::lock};

/// One value for each call of a batch. A batch of one call needs no allocation for it.
pub(crate) type PerCall<T> = SmallVec<[T; 1]>;

struct Cell<T> {
    /// The results that their callers have not taken, by the position of the call.
    results: PerCall<Option<Result<T>>>,
    wakers: PerCall<Option<Waker>>,
    /// Whether the engine adds no more results.
    is_complete: bool,
    /// The number of calls that have ended.
    ended: usize,
    /// The bell to ring when this many calls have ended.
    bell: Option<(usize, Arc<Doorbell>)>,
}

/// The engine's end of a cell. Dropping it wakes all callers, and ends the calls that have no result.
pub(crate) struct Replies<T> {
    cell: Arc<Mutex<Cell<T>>>,
    calls: usize,
}

/// One caller's end of a cell.
pub(crate) struct Place<T> {
    /// `None` once the call has ended.
    cell: Option<Arc<Mutex<Cell<T>>>>,
    position: usize,
}

impl<T> Replies<T> {
    pub(crate) fn new() -> Self {
        let cell = Cell {
            results: PerCall::new(),
            wakers: PerCall::new(),
            is_complete: false,
            ended: 0,
            bell: None,
        };
        Self { cell: Arc::new(Mutex::new(cell)), calls: 0 }
    }

    /// Adds a call at the next position.
    pub(crate) fn add_call(&mut self) -> Place<T> {
        self.calls += 1;
        Place { cell: Some(Arc::clone(&self.cell)), position: self.calls - 1 }
    }

    fn store(
        &self,
        results: impl Iterator<Item = (usize, Result<T>)>,
        mut on_stored: impl FnMut(&mut Cell<T>, usize),
    ) -> MutexGuard<'_, Cell<T>> {
        let mut cell = lock(&self.cell);
        cell.results.resize_with(self.calls, || None);
        for (position, result) in results {
            cell.results[position] = Some(result);
            on_stored(&mut cell, position);
        }
        cell
    }

    /// Completes the calls at the given positions, and wakes each of their callers.
    pub(crate) fn complete(&self, results: impl Iterator<Item = (usize, Result<T>)>) {
        let mut wakers = PerCall::new();
        drop(self.store(results, |cell, position| {
            wakers.extend(cell.wakers.get_mut(position).and_then(Option::take));
        }));
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Completes the last calls, and wakes one caller. That caller may never be polled, so drop this value
    /// soon. If the batch has several calls, `doorbell` rings when they have all ended.
    pub(crate) fn complete_last(
        &self,
        results: impl Iterator<Item = (usize, Result<T>)>,
        doorbell: &Arc<Doorbell>,
    ) {
        let mut cell = self.store(results, |_, _| {});
        cell.is_complete = true;
        if self.calls > 1 {
            cell.bell = Some((self.calls, Arc::clone(doorbell)));
        }

        let first = cell.wakers.iter_mut().find_map(Option::take);
        drop(cell);

        if let Some(first) = first {
            first.wake();
        }
    }

    pub(crate) const fn calls(&self) -> usize {
        self.calls
    }

    /// Returns whether some caller has neither taken its result nor dropped its call.
    pub(crate) fn has_callers(&self) -> bool {
        lock(&self.cell).ended < self.calls
    }
}

impl<T> Drop for Replies<T> {
    fn drop(&mut self) {
        let mut cell = lock(&self.cell);
        cell.is_complete = true;
        wake_all(cell);
    }
}

/// A waker may run any code, so the lock is released first.
fn wake_all<T>(mut cell: MutexGuard<'_, Cell<T>>) {
    if !cell.wakers.is_empty() {
        let wakers = mem::take(&mut cell.wakers);
        drop(cell);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }
}

impl<T> Place<T> {
    /// Returns the result of the call, or `None` if the engine has disappeared without one.
    pub(crate) fn poll(&mut self, waker: &Waker) -> Poll<Option<Result<T>>> {
        let Some(shared) = &self.cell else { return Poll::Ready(None) };
        let mut cell = lock(shared);

        if cell.is_complete || cell.results.get(self.position).is_some_and(Option::is_some) {
            let result = leave(cell, self.position);
            self.cell = None;
            return Poll::Ready(result);
        }

        while cell.wakers.len() <= self.position {
            cell.wakers.push(None);
        }
        let _earlier = cell.wakers[self.position].replace(waker.clone());
        drop(cell);
        Poll::Pending
    }
}

/// Removes the call at `position` and returns its result. Its caller may be the one who must wake the others.
fn leave<T>(mut cell: MutexGuard<'_, Cell<T>>, position: usize) -> Option<Result<T>> {
    let result = cell.results.get_mut(position).and_then(Option::take);
    let _own_waker = cell.wakers.get_mut(position).and_then(Option::take);
    cell.ended += 1;
    let ended = cell.ended;
    let bell = cell.bell.take_if(|(calls, _)| *calls == ended);

    if cell.is_complete {
        wake_all(cell);
    } else {
        drop(cell);
    }
    if let Some((_, doorbell)) = bell {
        doorbell.wake();
    }
    result
}

impl<T> Drop for Place<T> {
    fn drop(&mut self) {
        if let Some(cell) = &self.cell {
            leave(lock(cell), self.position);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a batch of three calls that wait, and the bells that their wakers ring.
    fn waiting_batch() -> (Replies<u8>, [Place<u8>; 3], [Arc<Doorbell>; 3]) {
        let mut replies = Replies::new();
        let mut places = [(); 3].map(|()| replies.add_call());
        let bells = [(); 3].map(|()| Arc::new(Doorbell::default()));
        for (place, bell) in places.iter_mut().zip(&bells) {
            assert!(place.poll(&Arc::clone(bell).into()).is_pending());
        }
        (replies, places, bells)
    }

    fn woken(bells: &[Arc<Doorbell>; 3]) -> [bool; 3] {
        bells.each_ref().map(|bell| bell.take())
    }

    fn results() -> impl Iterator<Item = (usize, Result<u8>)> {
        (0..3).map(|position| (position, Ok(position as u8)))
    }

    #[test]
    fn the_first_caller_wakes_the_others_even_if_it_drops_its_call() {
        for is_dropped in [false, true] {
            let (replies, [mut first, _second, mut third], bells) = waiting_batch();
            replies.complete_last(results(), &Arc::default());
            assert_eq!(woken(&bells), [true, false, false]);

            if is_dropped {
                drop(first);
            } else {
                assert!(matches!(first.poll(Waker::noop()), Poll::Ready(Some(Ok(0)))));
            }
            assert_eq!(woken(&bells), [false, true, true]);
            assert!(matches!(third.poll(Waker::noop()), Poll::Ready(Some(Ok(2)))));
        }
    }

    #[test]
    fn the_engine_wakes_the_callers_that_the_first_one_has_not() {
        let (replies, _places, bells) = waiting_batch();
        replies.complete_last(results(), &Arc::default());
        drop(replies);
        assert_eq!(woken(&bells), [true; 3]);
    }

    #[test]
    fn a_partial_result_wakes_only_its_caller() {
        let (replies, [mut first, mut second, _third], bells) = waiting_batch();
        replies.complete(results().skip(1).take(1));
        assert!(matches!(second.poll(Waker::noop()), Poll::Ready(Some(Ok(1)))));
        assert_eq!(woken(&bells), [false, true, false]);

        drop(replies);
        assert!(matches!(first.poll(Waker::noop()), Poll::Ready(None)));
    }
}
