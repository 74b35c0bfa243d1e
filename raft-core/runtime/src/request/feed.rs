//! A queue of values from an engine to a handle, which ends with a reason.
//!
//! A value leaves the queue only when a future returns it, so a cancelled wait loses nothing.

use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Waker},
};

use slab::Slab;

use crate::{Error, Result, util::lock};

struct State<T> {
    items: VecDeque<T>,
    end: Option<Error>,
    wakers: Slab<Waker>,
}

/// The receiving end of a feed.
pub(crate) struct Feed<T>(Arc<Mutex<State<T>>>);

/// The sending end of a feed. Dropping it ends the feed with [`Error::Stopped`].
pub(crate) struct FeedSender<T>(Arc<Mutex<State<T>>>);

/// A feed that has no values, and therefore only reports its end.
pub(crate) type End = Feed<!>;
/// The sending end of an [`End`].
pub(crate) type EndSender = FeedSender<!>;

pub(crate) fn feed<T>() -> (FeedSender<T>, Feed<T>) {
    let state = State { items: VecDeque::new(), end: None, wakers: Slab::new() };
    let state = Arc::new(Mutex::new(state));
    (FeedSender(Arc::clone(&state)), Feed(state))
}

fn wake_all<T>(state: MutexGuard<'_, State<T>>) {
    let wakers: Vec<Waker> = state.wakers.iter().map(|(_, waker)| waker.clone()).collect();
    drop(state);
    wakers.into_iter().for_each(Waker::wake);
}

impl<T> Feed<T> {
    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).items.is_empty()
    }

    /// Waits for the next value. After the last one, returns the reason why the feed has ended.
    pub(crate) async fn next(self) -> Result<T> {
        let key = lock(&self.0).wakers.insert(Waker::noop().clone());
        let waiter = Waiter { feed: self, key };
        poll_fn(|context| waiter.poll(context)).await
    }
}

/// A pending wait, which removes its waker when it completes or is cancelled.
struct Waiter<T> {
    feed: Feed<T>,
    key: usize,
}

impl<T> Waiter<T> {
    fn poll(&self, context: &Context<'_>) -> Poll<Result<T>> {
        let mut state = lock(&self.feed.0);
        if let Some(item) = state.items.pop_front() {
            return Poll::Ready(Ok(item));
        }
        state.wakers[self.key].clone_from(context.waker());
        state.end.clone().map_or(Poll::Pending, |reason| Poll::Ready(Err(reason)))
    }
}

impl<T> Drop for Waiter<T> {
    fn drop(&mut self) {
        lock(&self.feed.0).wakers.remove(self.key);
    }
}

impl End {
    /// Waits for the end, and returns its reason.
    pub(crate) async fn reason(self) -> Error {
        let Err(reason) = self.next().await;
        reason
    }
}

impl<T> Clone for Feed<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> FeedSender<T> {
    /// Appends `item`, and returns the number of values that are now unread.
    pub(crate) fn send(&self, item: T) -> usize {
        let mut state = lock(&self.0);
        state.items.push_back(item);
        let unread = state.items.len();
        wake_all(state);
        unread
    }

    /// Ends the feed, unless it has already ended.
    pub(crate) fn end(&self, reason: Error) {
        let mut state = lock(&self.0);
        state.end.get_or_insert(reason);
        wake_all(state);
    }

    pub(crate) fn has_receiver(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

impl<T> Drop for FeedSender<T> {
    fn drop(&mut self) {
        self.end(Error::Stopped);
    }
}
