//! Blocking a thread on a call, without waiting forever for an engine that needs that thread.
//!
//! An engine enforces the timeouts of its calls, so they do not expire while it cannot run. A
//! blocked thread therefore watches the engine itself in these cases:
//!
//! | the thread | result |
//! |---|---|
//! | is inside the engine, for example in `Machine::needs` | The call fails before it starts. |
//! | runs the engine's work, for example `apply` | A call without a timeout gets the default one. |
//! | may be needed by the engine's executor | The call fails if the engine has stopped running. |
//!
//! Tokio does not tell whether a runtime needs the current thread, so the last case is observed.

#![cfg_attr(not(feature = "io"), expect(dead_code, reason = "only the I/O shell has runners"))]

use std::{
    cell::RefCell,
    pin::pin,
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker},
    thread::{self, ThreadId},
    time::Duration,
};

use super::{call::Effect, simulated::SimulatedThread};
use crate::{Error, Result, util::lock};

/// The shortest time without a turn after which an engine counts as blocked. An idle engine takes a
/// turn every second.
const BLOCKED_TIMEOUT_MIN: Duration = Duration::from_secs(3);

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const INSIDE_ENGINE: &str = "`wait` was called on the thread that runs this handle's server or \
    client, for example in `needs`, so the call could never complete; make it from another thread";
const INSIDE_WORK: &str = "`wait` was called inside the state machine of this handle's server, \
    which cannot continue meanwhile; make the call from another thread";
const EXECUTOR_BLOCKED: &str = "the executor of this handle has stopped running it, probably \
    because `wait` blocks the executor's thread; use `.await` or `spawn_blocking` instead";

/// The threads on which an engine's executor depends.
#[derive(Clone, Copy)]
pub(crate) enum Threads {
    /// Threads on which no caller runs.
    Private,
    /// A pool. The function returns whether the current thread may belong to it.
    Pool(fn() -> bool),
    /// The one thread that takes the turns.
    Single,
}

/// The task that runs an engine, as its callers see it.
pub(crate) struct Runner {
    threads: Threads,
    /// For [`Threads::Single`], the thread of the latest turn.
    thread: Mutex<Option<ThreadId>>,
    call_timeout: Duration,
    /// Counts the starts and the ends of turns, so it is odd during a turn.
    steps: AtomicU64,
}

/// The engine and the requests of the call for which a thread waits.
#[derive(Default)]
struct Waiting {
    runner: Option<Arc<Runner>>,
    may_have_effect: bool,
}

thread_local! {
    /// The engine whose turn this thread is taking.
    static TURN_OF: RefCell<Option<Arc<Runner>>> = const { RefCell::new(None) };
    /// The engine whose work this thread runs.
    static WORKER_OF: RefCell<Option<Arc<Runner>>> = const { RefCell::new(None) };
    static WAITING: RefCell<Option<Waiting>> = const { RefCell::new(None) };
}

/// Marks the current thread as taking a turn of an engine, until it is dropped.
pub(crate) struct Turn(());

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(runner) = TURN_OF.take() {
            runner.steps.fetch_add(1, Relaxed);
        }
    }
}

impl Runner {
    pub(crate) fn new(threads: Threads, call_timeout: Duration) -> Arc<Self> {
        Arc::new(Self { threads, thread: Mutex::new(None), call_timeout, steps: AtomicU64::new(0) })
    }

    pub(crate) fn begin_turn(self: &Arc<Self>) -> Turn {
        self.steps.fetch_add(1, Relaxed);
        if matches!(self.threads, Threads::Single) {
            *lock(&self.thread) = Some(thread::current().id());
        }
        TURN_OF.set(Some(Arc::clone(self)));
        Turn(())
    }

    /// Marks the current thread as running this engine's work from now on.
    pub(crate) fn adopt_worker(self: Arc<Self>) {
        WORKER_OF.set(Some(self));
    }

    /// Records that the call for which this thread waits, if there is one, depends on this engine.
    ///
    /// # Errors
    /// Returns an error if that call could never complete.
    pub(crate) fn note_call(self: &Arc<Self>) -> Result<()> {
        let is_waiting = with_waiting(|waiting| waiting.runner = Some(Arc::clone(self)));
        if is_waiting && TURN_OF.with_borrow(|runner| self.is(runner.as_ref())) {
            return Err(Error::Config(INSIDE_ENGINE.into()));
        }
        Ok(())
    }

    fn is(self: &Arc<Self>, other: Option<&Arc<Self>>) -> bool {
        other.is_some_and(|other| Arc::ptr_eq(self, other))
    }

    /// Waits for `signal`, or returns the reason why it will not come.
    fn watch(self: &Arc<Self>, signal: &Signal, timeout: Option<Duration>) -> Option<&'static str> {
        let is_worker = WORKER_OF.with_borrow(|runner| self.is(runner.as_ref()));
        if is_worker && timeout.is_none() {
            // The extra time lets a call that has the default timeout report its own error.
            let has_come = signal.wait(self.call_timeout + BLOCKED_TIMEOUT_MIN);
            return (!has_come).then_some(INSIDE_WORK);
        }

        if self.blocked_timeout(timeout).is_none() && !matches!(self.threads, Threads::Single) {
            signal.wait(Duration::MAX);
            return None;
        }

        // Intervals are counted, so that a suspension of the whole process counts only as one.
        let mut blocked_for = Duration::ZERO;
        while self
            .blocked_timeout(timeout)
            .is_none_or(|limit| blocked_for < limit.max(BLOCKED_TIMEOUT_MIN))
        {
            let steps = self.steps.load(Relaxed);
            if signal.wait(CHECK_INTERVAL) {
                return None;
            }
            let is_blocked = steps.is_multiple_of(2) && self.steps.load(Relaxed) == steps;
            blocked_for = if is_blocked { blocked_for + CHECK_INTERVAL } else { Duration::ZERO };
        }
        Some(EXECUTOR_BLOCKED)
    }

    /// Returns how long the current thread waits for an engine that does not run, if there is a limit.
    fn blocked_timeout(&self, timeout: Option<Duration>) -> Option<Duration> {
        let or_default = timeout.unwrap_or(self.call_timeout);
        match self.threads {
            Threads::Private => None,
            Threads::Pool(may_be_member) => may_be_member().then_some(or_default),
            Threads::Single => match *lock(&self.thread) {
                None => Some(or_default),
                Some(id) if id == thread::current().id() => Some(or_default.min(self.call_timeout)),
                // The executor has only paused, but it cannot enforce the caller's timeout meanwhile.
                Some(_) => timeout,
            },
        }
    }
}

/// Changes the record of the call for which this thread waits. Returns whether there is one.
fn with_waiting(change: impl FnOnce(&mut Waiting)) -> bool {
    // The variable no longer exists if the destructor of another one makes a call.
    let is_waiting = WAITING.try_with(|cell| {
        let mut record = cell.borrow_mut();
        let Some(waiting) = record.as_mut() else { return false };
        change(waiting);
        true
    });
    is_waiting.unwrap_or(false)
}

/// Records that the call for which this thread waits, if there is one, may have this `effect`.
pub(crate) fn note_effect(effect: Effect) {
    if matches!(effect, Effect::Possible) {
        with_waiting(|waiting| waiting.may_have_effect = true);
    }
}

#[derive(Default)]
struct Signal {
    is_set: Mutex<bool>,
    changed: Condvar,
}

impl Signal {
    /// Returns whether the signal was set within `timeout`, and clears it.
    fn wait(&self, timeout: Duration) -> bool {
        let waited =
            self.changed.wait_timeout_while(lock(&self.is_set), timeout, |is_set| !*is_set);
        let (mut is_set, _) = waited.unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *is_set)
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *lock(&self.is_set) = true;
        self.changed.notify_one();
    }
}

/// Collects what calls do on this thread, until it is dropped. It holds the outer record meanwhile.
struct Recording(Option<Waiting>);

impl Recording {
    fn start() -> Self {
        Self(WAITING.try_with(|waiting| waiting.replace(Some(Waiting::default()))).ok().flatten())
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        let _thread_is_ending = WAITING.try_with(|waiting| waiting.replace(self.0.take()));
    }
}

/// Blocks the current thread until `call` completes. `timeout` is the one that the caller has set.
pub(crate) fn wait<T>(
    call: impl Future<Output = Result<T>>,
    timeout: Option<Duration>,
) -> Result<T> {
    if SimulatedThread::is_current() {
        let reason = "`wait` would block the thread that runs the simulated cluster; pass the call to \
                   `Cluster::run` instead";
        return Err(Error::Config(reason.into()));
    }
    #[cfg(feature = "io")]
    if let Some(time) = super::virtual_time::VirtualTime::current() {
        // The erased type keeps the executor from being compiled again for each kind of call.
        let mut result = Err(Error::Stopped);
        time.block_on(
            pin!(async { result = call.await }) as std::pin::Pin<&mut dyn Future<Output = ()>>
        );
        return result;
    }

    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut call = pin!(call);
    let _recording = Recording::start();
    loop {
        if let Poll::Ready(result) = call.as_mut().poll(&mut Context::from_waker(&waker)) {
            return result;
        }

        let mut runner = None;
        let mut may_have_effect = false;
        with_waiting(|waiting| {
            runner.clone_from(&waiting.runner);
            may_have_effect = waiting.may_have_effect;
        });
        let Some(runner) = runner else {
            signal.wait(Duration::MAX);
            continue;
        };
        match runner.watch(&signal, timeout) {
            Some(reason) if may_have_effect => return Err(Error::Unknown(reason.into())),
            Some(reason) => return Err(Error::Config(reason.into())),
            None => {}
        }
    }
}
