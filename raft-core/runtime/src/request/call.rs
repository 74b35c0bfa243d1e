//! The future that the calls of a handle return.

use std::{
    fmt,
    marker::PhantomData,
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_channel::oneshot;
use raft_core::{Instant, ReadLevel};

use super::{blocking, replies::Place};
use crate::{Error, Result, util::nanos};

/// The channel on which an engine completes a call.
pub(crate) type Reply<T> = oneshot::Sender<Result<T>>;

/// Completes a call, unless its caller has stopped waiting.
pub(crate) fn complete<T>(reply: Reply<T>, result: Result<T>) {
    let _ = reply.send(result);
}

/// The time limit of a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Timeout {
    #[default]
    Default,
    After(Duration),
    /// An instant of the engine's clock, for one step of a longer operation.
    At(Instant),
}

impl Timeout {
    /// Returns `None` unless the caller has set a timeout.
    pub(crate) fn if_set(self) -> Option<Self> {
        (!matches!(self, Self::Default)).then_some(self)
    }

    pub(crate) fn deadline(self, now: Instant, default: Duration) -> Instant {
        match self {
            Self::Default => now.plus(nanos(default)),
            Self::After(duration) => now.plus(nanos(duration)),
            Self::At(deadline) => deadline,
        }
    }
}

/// The options that a caller may set before a call starts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallOptions {
    pub(crate) timeout: Timeout,
    pub(crate) level: ReadLevel,
}

/// Whether the outcome of a request is reported as unknown if the engine disappears.
#[derive(Clone, Copy)]
pub(crate) enum Effect {
    None,
    Possible,
}

/// A call that has started.
pub(crate) enum Pending<T> {
    /// The engine holds the [`Reply`]. The last field keeps the engine running.
    Reply(oneshot::Receiver<Result<T>>, Effect, Arc<dyn Owner>),
    /// A write in a batch. The last field keeps the engine running.
    Write(Place<T>, Arc<dyn Owner>),
    Future(Pin<Box<dyn Future<Output = Result<T>> + Send>>),
    Failed(Error),
}

/// Something that keeps the engine of a call running.
pub(crate) trait Owner: Send + Sync {
    /// Records that a call depends on the engine; see [`blocking::Runner::note_call`].
    fn note_call(&self) -> Result<()>;
}

impl<T> Pending<T> {
    /// Starts a call whose request `submit` passes to the engine that `owner` keeps running.
    pub(crate) fn submit<O: Owner + 'static>(
        owner: Arc<O>,
        effect: Effect,
        submit: impl FnOnce(&O, Reply<T>) -> Result<()>,
    ) -> Self {
        let (reply, receiver) = oneshot::channel();
        match submit(&owner, reply) {
            Ok(()) => {
                blocking::note_effect(effect);
                Self::Reply(receiver, effect, owner)
            }
            Err(error) => Self::Failed(error),
        }
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let (polled, effect, owner) = match self.get_mut() {
            Self::Reply(receiver, effect, owner) => {
                (Pin::new(receiver).poll(context).map(Result::ok), *effect, owner)
            }
            Self::Write(place, owner) => (place.poll(context.waker()), Effect::Possible, owner),
            Self::Future(future) => return future.as_mut().poll(context),
            Self::Failed(error) => return Poll::Ready(Err(error.clone())),
        };

        let error = match polled {
            Poll::Ready(Some(result)) => return Poll::Ready(result),
            Poll::Ready(None) => Error::Stopped,
            Poll::Pending => {
                // The call may have started before its thread began to wait.
                blocking::note_effect(effect);
                let Err(error) = owner.note_call() else { return Poll::Pending };
                error
            }
        };

        Poll::Ready(Err(match effect {
            Effect::None => error,
            Effect::Possible => Error::Unknown(error.to_string()),
        }))
    }
}

enum State<T> {
    Unsent(Box<dyn FnOnce(CallOptions) -> Pending<T> + Send>),
    Started(Pending<T>),
}

/// A request to the cluster, which starts when it is first polled or when [`Call::wait`] is called.
///
/// A call is a future that works on any executor. Dropping it after it has started does not cancel
/// the request, so a write may still be applied.
#[must_use = "a call does nothing until you `.await` it or call `.wait()`"]
pub struct Call<T, Kind = ()> {
    state: State<T>,
    options: CallOptions,
    kind: PhantomData<fn() -> Kind>,
}

/// Marks the [`Call`] of a read, which has a [`level`](Call::level).
#[derive(Debug)]
pub enum Read {}

impl<T, Kind> Call<T, Kind> {
    pub(crate) fn new(start: impl FnOnce(CallOptions) -> Pending<T> + Send + 'static) -> Self {
        let state = State::Unsent(Box::new(start));
        Self { state, options: CallOptions::default(), kind: PhantomData }
    }

    /// Creates a call that consists of several steps.
    pub(crate) fn steps<F>(run: impl FnOnce(Timeout) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        Self::new(|options| Pending::Future(Box::pin(run(options.timeout))))
    }

    /// Sets the time after which the call fails, including all retries.
    ///
    /// The default is 10 seconds, unless the configuration sets another. Calls that wait for an
    /// event, such as [`Watch::next`](crate::Watch::next), have no timeout by default.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = Timeout::After(timeout);
        self
    }

    /// Blocks the current thread until the call completes. In async code, use `.await` instead.
    ///
    /// # Errors
    /// Returns the same errors as the future. It also returns an error where blocking would never
    /// end, which is [`Error::Unknown`] if a write was submitted and [`Error::Config`] otherwise:
    ///
    /// - Immediately on the thread of a simulated cluster, and in a callback that the same server's
    ///   engine makes, such as `Machine::needs`.
    /// - If the thread may be needed by the handle's executor, which has
    ///   not run the handle for the call's timeout or the default one, and for at least 3 seconds.
    ///   A single-threaded executor needs only the thread that last ran the handle. Other threads
    ///   outlast its pauses, up to the timeout that the caller has set.
    /// - Inside the server's own state machine, 3 seconds after the default timeout, unless the caller
    ///   has set a timeout.
    pub fn wait(self) -> Result<T> {
        let timeout = match self.options.timeout {
            Timeout::After(timeout) => Some(timeout),
            Timeout::Default | Timeout::At(_) => None,
        };
        blocking::wait(self, timeout)
    }
}

impl<T> Call<T, Read> {
    /// Sets the consistency of the read. The default is [`ReadLevel::Linearizable`].
    pub const fn level(mut self, level: ReadLevel) -> Self {
        self.options.level = level;
        self
    }
}

impl<T, Kind> Future for Call<T, Kind> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let this = self.get_mut();
        let finished = State::Started(Pending::Failed(Error::Stopped));
        let mut pending = match mem::replace(&mut this.state, finished) {
            State::Unsent(start) => start(this.options),
            State::Started(pending) => pending,
        };

        let result = Pin::new(&mut pending).poll(context);
        if result.is_pending() {
            this.state = State::Started(pending);
        }
        result
    }
}

impl<T, Kind> fmt::Debug for Call<T, Kind> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("options", &self.options).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Barrier, task::Waker, thread};

    use super::*;

    struct Engine;

    impl Owner for Engine {
        fn note_call(&self) -> Result<()> {
            Ok(())
        }
    }

    /// Returns a call that is waiting for its result, and the channel that completes it.
    fn waiting_call<T>() -> (Pending<T>, Reply<T>) {
        let mut submitted = None;
        let mut call = Pending::submit(Arc::new(Engine), Effect::None, |_, reply| {
            submitted = Some(reply);
            Ok(())
        });

        let mut context = Context::from_waker(Waker::noop());
        assert!(Pin::new(&mut call).poll(&mut context).is_pending());
        (call, submitted.unwrap())
    }

    #[test]
    fn a_call_may_be_dropped_while_the_engine_completes_it() {
        const ROUNDS: usize = 1_000;
        const CALLS: usize = 2_000;
        let result = Arc::new(());

        for _ in 0..ROUNDS {
            let (calls, replies): (Vec<_>, Vec<_>) = (0..CALLS).map(|_| waiting_call()).unzip();
            let start = Barrier::new(2);

            // The threads begin at opposite ends, so that they meet at some call.
            thread::scope(|scope| {
                scope.spawn(|| {
                    start.wait();
                    for reply in replies {
                        complete(reply, Ok(Arc::clone(&result)));
                    }
                });
                start.wait();
                calls.into_iter().rev().for_each(drop);
            });

            assert_eq!(Arc::strong_count(&result), 1, "a result was not dropped exactly once");
        }
    }
}
