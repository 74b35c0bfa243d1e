//! Marks the threads that run engines in virtual time, on which a blocking call would never return.

use std::{cell::Cell, marker::PhantomData};

thread_local! {
    static SIMULATIONS: Cell<usize> = const { Cell::new(0) };
}

/// Makes [`Call::wait`](crate::Call::wait) fail on the current thread until it is dropped.
#[derive(Debug)]
pub struct SimulatedThread(PhantomData<*const ()>);

impl SimulatedThread {
    /// Marks the current thread.
    #[must_use]
    pub fn enter() -> Self {
        SIMULATIONS.set(SIMULATIONS.get() + 1);
        Self(PhantomData)
    }

    pub(crate) fn is_current() -> bool {
        SIMULATIONS.get() > 0
    }
}

impl Drop for SimulatedThread {
    fn drop(&mut self) {
        SIMULATIONS.set(SIMULATIONS.get() - 1);
    }
}
