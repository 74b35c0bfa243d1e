//! Lets the thread of an engine run the state machine itself, without ever waiting long for it.
//!
//! The thread in the *seat* drives the engine's tokio runtime. It leaves the seat for the jobs that one
//! turn has for state machines, and normally finds the seat vacant afterwards, so that neither a job nor its
//! result changes threads. If the jobs last a whole tick, a standby thread takes the seat, passes those that
//! have not begun to the workers, and the two threads swap their roles.

use std::{
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    mem,
    sync::{Condvar, Mutex, MutexGuard, PoisonError, mpsc},
    task::{Poll, Waker},
    time::Duration,
};

use tokio::runtime::Runtime;

use super::workers::{Completions, run_timed};
use crate::{
    engine::{Queue, Work},
    util::lock,
};

/// The interval at which the standby thread looks at the seat. An engine pauses for at most two ticks.
const TICK: Duration = Duration::from_millis(10);
/// The shortest heartbeat interval for which such a pause is harmless.
pub(super) const HEARTBEAT_MIN: Duration = Duration::from_millis(50);
/// The duration from which a job makes the later ones of its state machine go to the workers.
const SLOW_JOB: Duration = Duration::from_millis(5);
/// The number of consecutive quick jobs after which a slow state machine counts as quick again.
const QUICK_JOBS: u32 = 16;
/// The most slow state machines that are remembered, because a deleted one never becomes quick again.
const SLOW_MAX: usize = 16_384;

/// The most jobs for which the seated thread leaves at a time.
const OFFERS_MAX: usize = 256;

/// A job for the seated thread.
pub(super) struct Offer {
    pub(super) work: Work,
    pub(super) completions: Completions,
    /// Takes the job if the seated thread does not get to it.
    pub(super) workers: mpsc::Sender<Work>,
}

#[derive(Default)]
struct State {
    /// The jobs that have not begun.
    offers: VecDeque<Offer>,
    /// Makes the seated thread look for an offer, or for the end.
    waker: Option<Waker>,
    /// Whether one of the two threads runs jobs, so that the other must not leave the seat.
    has_job: bool,
    is_vacant: bool,
    /// Counts the absences, so that the standby thread can tell a long one from many short ones.
    jobs: u64,
    /// Whether the standby thread sleeps until the next job.
    is_standby_parked: bool,
    /// For each slow state machine, the number of quick jobs that it has yet to run on a worker.
    slow: BTreeMap<Queue, u32>,
    has_ended: bool,
}

#[derive(Default)]
pub(super) struct Seat {
    state: Mutex<State>,
    standby: Condvar,
}

impl Seat {
    /// Accepts `offer` for the seated thread, or passes it to a worker. The engine's task should then yield
    /// if [`Seat::has_offer`] says so.
    pub(super) fn offer(&self, offer: Offer) {
        let mut state = lock(&self.state);
        let is_slow = state.slow.contains_key(&offer.work.queue());
        if is_slow || state.has_job || state.offers.len() >= OFFERS_MAX {
            return offer.decline();
        }

        state.offers.push_back(offer);
        wake(state);
    }

    /// Returns whether an accepted job waits for the engine's task to yield.
    pub(super) fn has_offer(&self) -> bool {
        !lock(&self.state).offers.is_empty()
    }

    /// Records the duration of a job that [is usually quick](Work::is_usually_quick).
    pub(super) fn on_job_done(&self, queue: Queue, duration: Duration) {
        let slow = &mut lock(&self.state).slow;
        if duration > SLOW_JOB {
            if slow.len() >= SLOW_MAX && !slow.contains_key(&queue) {
                slow.pop_first();
            }
            slow.insert(queue, QUICK_JOBS);
        } else if let Some(left) = slow.get_mut(&queue) {
            *left -= 1;
            if *left == 0 {
                slow.remove(&queue);
            }
        }
    }

    /// Makes both threads return.
    pub(super) fn end(&self) {
        let mut state = lock(&self.state);
        state.has_ended = true;
        self.standby.notify_all();
        wake(state);
    }

    /// Runs one of the two threads until the end. Exactly one starts with `is_seated`.
    pub(super) fn serve(&self, runtime: &Runtime, mut is_seated: bool) {
        while is_seated || self.stand_by() {
            self.occupy(runtime);
            is_seated = false;
        }
    }

    /// Drives `runtime` and runs the offered jobs, until the end or until the other thread has the seat.
    fn occupy(&self, runtime: &Runtime) {
        let mut offer = runtime.block_on(self.next_offer());
        while let Some(Offer { work, completions, .. }) = offer {
            let result = run_timed(work, Some(self));

            let mut state = lock(&self.state);
            offer = state.offers.pop_front();
            if offer.is_some() {
                drop(state);
                let _engine_has_stopped = completions.blocking_send(result);
                continue;
            }
            state.has_job = false;
            let is_seated = mem::take(&mut state.is_vacant);
            drop(state);

            if !is_seated {
                let _engine_has_stopped = completions.blocking_send(result);
                return;
            }
            // Inside the runtime, waking the engine's task needs no system call.
            offer = runtime.block_on(async {
                let _engine_has_stopped = completions.send(result).await;
                self.next_offer().await
            });
        }
    }

    /// Waits for a job and vacates the seat. Returns `None` at the end.
    async fn next_offer(&self) -> Option<Offer> {
        poll_fn(|context| {
            let mut state = lock(&self.state);
            if !state.offers.is_empty() {
                state.has_job = true;
                state.is_vacant = true;
                state.jobs += 1;
                if mem::take(&mut state.is_standby_parked) {
                    self.standby.notify_one();
                }
            } else if !state.has_ended {
                state.waker = Some(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(state.offers.pop_front())
        })
        .await
    }

    /// Takes the seat once a job has lasted a whole tick. Returns `false` at the end.
    fn stand_by(&self) -> bool {
        let mut state = lock(&self.state);
        while !state.has_ended {
            let jobs = state.jobs;
            let waited = self.standby.wait_timeout_while(state, TICK, |state| !state.has_ended);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            if state.jobs != jobs {
                continue;
            }
            if mem::take(&mut state.is_vacant) {
                state.offers.drain(..).for_each(Offer::decline);
                return true;
            }

            state.is_standby_parked = true;
            let waited =
                self.standby.wait_while(state, |state| state.is_standby_parked && !state.has_ended);
            state = waited.unwrap_or_else(PoisonError::into_inner);
        }
        false
    }
}

impl Offer {
    fn decline(self) {
        let _engine_has_stopped = self.workers.send(self.work);
    }
}

fn wake(mut state: MutexGuard<'_, State>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}
