//! Runs real servers and clients in virtual time, for the tests of this crate.
//!
//! Without the feature `virtual-time`, every thread is in real time.

use std::{
    cell::{Cell, RefCell},
    sync::{Arc, Weak},
    time::Duration,
};

use tokio::{
    runtime::{Handle, Runtime},
    time::{Instant, timeout},
};

/// The virtual time after which a blocking call counts as hung.
const TIME_LIMIT: Duration = Duration::from_mins(5);

thread_local! {
    static CURRENT: RefCell<Weak<VirtualTime>> = const { RefCell::new(Weak::new()) };
    static SEEDS: Cell<u64> = const { Cell::new(0) };
}

/// A tokio runtime with a paused clock, which runs everything that one thread starts.
///
/// While this value exists, the servers and clients that its thread starts have no threads of their
/// own, and follow the runtime's clock. They run, and time passes, only while that thread is in
/// [`Call::wait`](crate::Call::wait) or [`VirtualTime::block_on`]. Dropping the value ends them like a
/// crash.
#[derive(Debug)]
pub struct VirtualTime {
    runtime: Runtime,
    start: Instant,
    start_since_1970: Duration,
}

impl VirtualTime {
    /// Puts the current thread into the time of `runtime`, which must be single-threaded and paused.
    /// The wall clock of its servers starts at `since_1970`.
    #[cfg(feature = "virtual-time")]
    #[must_use]
    pub fn enter(runtime: Runtime, since_1970: Duration) -> Arc<Self> {
        let start = now_in(&runtime);
        let time = Arc::new(Self { runtime, start, start_since_1970: since_1970 });
        CURRENT.set(Arc::downgrade(&time));
        time
    }

    /// Returns the virtual time of the current thread, or `None` if the thread is in real time.
    #[must_use]
    pub fn current() -> Option<Arc<Self>> {
        if !cfg!(feature = "virtual-time") {
            return None;
        }
        // The variable no longer exists if the destructor of another one makes a call.
        CURRENT.try_with(|current| current.borrow().upgrade()).ok().flatten()
    }

    /// Returns the executor of the servers and clients.
    #[must_use]
    pub fn executor(&self) -> &Handle {
        self.runtime.handle()
    }

    /// Returns the reading of the virtual clock.
    #[must_use]
    pub fn now(&self) -> Instant {
        now_in(&self.runtime)
    }

    /// Runs the servers and clients until `future` completes.
    ///
    /// # Panics
    /// Panics if that takes five minutes of virtual time.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let output = self.runtime.block_on(async { timeout(TIME_LIMIT, future).await });
        output.unwrap_or_else(|_| panic!("still waiting after {TIME_LIMIT:?} of virtual time"))
    }

    /// Returns the time of the wall clock.
    #[must_use]
    pub fn since_1970(&self) -> Duration {
        self.start_since_1970 + (self.now() - self.start)
    }

    /// Returns a seed that differs for each engine of this thread, and is the same in every run.
    pub(crate) fn next_seed() -> [u8; 32] {
        let number = SEEDS.replace(SEEDS.get() + 1);
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&number.to_le_bytes());
        seed
    }
}

fn now_in(runtime: &Runtime) -> Instant {
    let _context = runtime.enter();
    Instant::now()
}
