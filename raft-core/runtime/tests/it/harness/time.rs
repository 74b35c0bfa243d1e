//! Waiting and concurrency that work both in real and in virtual time.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    thread,
    time::{Duration, Instant, SystemTime},
};

use futures_channel::oneshot;
use raft_runtime::{Call, Result, engine::VirtualTime};
use tokio::runtime::Builder;

use super::LONG_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps the current thread in virtual time for as long as the result exists.
pub(super) fn enter_virtual_time() -> Arc<VirtualTime> {
    VirtualTime::current().unwrap_or_else(|| {
        let paused = Builder::new_current_thread().enable_time().start_paused(true).build();
        VirtualTime::enter(paused.unwrap(), SystemTime::UNIX_EPOCH.elapsed().unwrap())
    })
}

fn now() -> Instant {
    VirtualTime::current().map_or_else(Instant::now, |time| time.now().into_std())
}

/// Blocks the test for `duration`, while its servers run.
pub(crate) fn sleep(duration: Duration) {
    match VirtualTime::current() {
        Some(time) => time.block_on(async { tokio::time::sleep(duration).await }),
        None => thread::sleep(duration),
    }
}

/// Blocks the test until `future` completes, while its servers run.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    match VirtualTime::current() {
        Some(time) => time.block_on(future),
        None => pollster::block_on(future),
    }
}

/// A future that runs concurrently with the test. It continues if this value is dropped.
pub(crate) struct Task<T>(oneshot::Receiver<T>);

impl<T: Send + 'static> Task<T> {
    pub(crate) fn spawn(future: impl Future<Output = T> + Send + 'static) -> Self {
        let (sender, output) = oneshot::channel();
        let run = async move {
            let _may_be_unwanted = sender.send(future.await);
        };
        match VirtualTime::current() {
            Some(time) => drop(time.executor().spawn(run)),
            None => drop(thread::spawn(|| pollster::block_on(run))),
        }
        Self(output)
    }

    #[track_caller]
    pub(crate) fn join(self) -> T {
        block_on(self.0).expect("the task has panicked")
    }
}

/// Starts all calls, and then returns their results one by one.
pub(crate) fn together<T, Kind>(
    calls: impl Iterator<Item = Call<T, Kind>>,
) -> impl Iterator<Item = Result<T>> {
    let start = |call: Call<T, Kind>| {
        let mut call = call.timeout(LONG_TIMEOUT);
        let early = Pin::new(&mut call).poll(&mut Context::from_waker(Waker::noop()));
        (early, call)
    };

    let started: Vec<_> = calls.map(start).collect();
    started.into_iter().map(|(early, call)| match early {
        Poll::Ready(result) => result,
        Poll::Pending => call.wait(),
    })
}

/// Polls `condition` until it holds, and panics with the name of the `event` if it never does.
#[track_caller]
pub(crate) fn wait_until(event: &str, mut condition: impl FnMut() -> bool) {
    let began = now();
    while !condition() {
        assert!(now() - began < LONG_TIMEOUT, "timed out after {LONG_TIMEOUT:?}: {event}");
        sleep(POLL_INTERVAL);
    }
}

/// Like [`wait_until`], for a condition that its line of code describes well enough.
#[track_caller]
pub(crate) fn until(condition: impl FnMut() -> bool) {
    wait_until("the condition is still false", condition);
}
