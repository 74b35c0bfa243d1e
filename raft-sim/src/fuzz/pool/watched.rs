//! Executes runs on detached threads, so that a hang can be detected.
//!
//! A system under test may never return from a step. Its thread cannot be killed, but its progress
//! can be observed. If no event finishes for ten seconds, the run is abandoned and reported as a
//! hang.

use core::time::Duration;
use std::{
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
};

use crate::{
    fuzz::guard::{self, Crash},
    outcome::{RunOptions, RunOutcome},
    schedule::Schedule,
    system::{System, cut_short},
    world::observe::{self, Place},
};

/// The interval at which the waiting thread polls for progress.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of polls without progress after which a run counts as hung.
pub(super) const TIMEOUT_POLLS: u32 = 100;
/// The number of polls without progress that suffices at an event where the run is already known to
/// hang.
const KNOWN_HANG_POLLS: u32 = 10;

/// A counter of consecutive polls in which a run made no progress.
#[derive(Debug, Default)]
pub(super) struct StallTimer {
    /// The event, time and node at which the run was busy during the previous poll.
    last_position: Option<(u64, u64, u64)>,
    stalled_polls: u32,
}

impl StallTimer {
    /// Reads a run's current position from `place`, and returns the number of consecutive polls in
    /// which the run has not advanced.
    pub(super) fn poll(&mut self, place: &Place) -> u32 {
        let now = place.busy();
        let is_stalled = now.is_some() && now == self.last_position;
        let stalled_polls = if is_stalled { self.stalled_polls + 1 } else { 0 };
        *self = Self { last_position: now, stalled_polls };
        stalled_polls
    }

    /// Describes the hang of a run that has made no progress for `waited`.
    pub(super) fn crash(&self, waited: Duration) -> Crash {
        let (event, at_ns, node) = self.last_position.unwrap_or_default();
        let message = format!("a step has not returned for {} s", waited.as_secs());
        Crash { message, node, event, at_ns, ..Crash::default() }
    }
}

/// A run that finished, panicked or hung.
pub(crate) struct WatchedRun {
    /// The outcome. If a trace was requested, it is present up to any panic or hang.
    pub(crate) outcome: Box<RunOutcome>,
    /// The panic or hang that ended the run, if any.
    pub(crate) crash: Option<Crash>,
}

impl WatchedRun {
    /// Returns the outcome if the run finished.
    ///
    /// # Errors
    /// Returns the panic or hang that ended the run.
    pub(crate) fn into_result(self) -> Result<Box<RunOutcome>, Crash> {
        self.crash.map_or(Ok(self.outcome), Err)
    }
}

/// Runs `schedule` until it finishes, panics or hangs.
pub(crate) fn execute(system: &System, schedule: &Schedule, options: &RunOptions) -> WatchedRun {
    let system = *system;
    let schedule = schedule.clone();
    let options = options.clone();

    let result = wait(move || {
        let outcome = Box::new(guard::guarded(|| system.run(&schedule, &options)));
        WatchedRun { crash: guard::crash_of(&outcome), outcome }
    });
    result.unwrap_or_else(|hang| {
        let Hang { crash, place } = *hang;
        let outcome = Box::new(cut_short(&place, crash.message.clone(), crash.hangs()));
        WatchedRun { outcome, crash: Some(crash) }
    })
}

/// A hung run: its description, and the shared record of the event that it has reached.
pub(crate) struct Hang {
    pub(crate) crash: Crash,
    place: Arc<Place>,
}

/// Runs `schedule` like [`guard::run`], but gives up if it hangs.
///
/// # Errors
/// Returns the panic or hang that ended the run.
pub(crate) fn run(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
) -> Result<Box<RunOutcome>, Crash> {
    let system = *system;
    let schedule = schedule.clone();
    let options = options.clone();
    wait(move || guard::run(&system, &schedule, &options)).map_err(|hang| hang.crash)?
}

/// Runs `schedule` with a trace, which ends early on a panic. Returns `None` if the run hangs.
pub(crate) fn traced(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
) -> Option<Box<RunOutcome>> {
    let system = *system;
    let schedule = schedule.clone();
    let options = RunOptions { trace: true, ..options.clone() };
    wait(move || guard::guarded(|| Box::new(system.run(&schedule, &options)))).ok()
}

/// Repeats a run that hung as described by `crash`, to record its trace up to the hang.
pub(crate) fn traced_again(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
    crash: &Crash,
) -> Box<RunOutcome> {
    let system = *system;
    let schedule = schedule.clone();
    let options = RunOptions { trace: true, ..options.clone() };
    let known = (crash.event, crash.at_ns, crash.node);
    let work = move || guard::guarded(|| Box::new(system.run(&schedule, &options)));
    wait_for(Some(known), work).unwrap_or_else(|hang| {
        Box::new(cut_short(&hang.place, crash.message.clone(), crash.hangs()))
    })
}

/// Calls `work`, which runs a system, on a new thread and waits for its result.
///
/// # Errors
/// Returns the details of the hang if the run stops making progress.
pub(crate) fn wait<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Box<Hang>> {
    wait_for(None, work)
}

/// Calls `work` on a new thread and waits for its result. Gives up sooner if the run stalls at the
/// `known` event, time and node.
fn wait_for<T: Send + 'static>(
    known: Option<(u64, u64, u64)>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Box<Hang>> {
    let (sender, events) = mpsc::channel();
    spawn(move || {
        // A send fails only after the caller has given up on the run.
        let _ = sender.send(WorkerEvent::Started(observe::place()));
        let _ = sender.send(WorkerEvent::Done(work()));
    });

    let mut place = Arc::default();
    let mut timer = StallTimer::default();
    loop {
        match events.recv_timeout(POLL_INTERVAL) {
            Ok(WorkerEvent::Started(at)) => place = at,
            Ok(WorkerEvent::Done(result)) => return Ok(result),
            Err(RecvTimeoutError::Timeout) => {
                let is_known_hang = known.is_some() && place.busy() == known;
                let polls_max = if is_known_hang { KNOWN_HANG_POLLS } else { TIMEOUT_POLLS };
                if timer.poll(&place) >= polls_max {
                    let crash = timer.crash(POLL_INTERVAL * polls_max);
                    return Err(Box::new(Hang { crash, place }));
                }
            }
            Err(RecvTimeoutError::Disconnected) => {
                let message = "the thread of a run ended without a result".to_owned();
                let crash =
                    Crash { file: file!().into(), line: line!(), message, ..Crash::default() };
                return Err(Box::new(Hang { crash, place }));
            }
        }
    }
}

/// A message from the worker thread.
enum WorkerEvent<T> {
    /// The worker has started. The value is a shared record of the event that its run has reached.
    Started(Arc<Place>),
    Done(T),
}

#[expect(clippy::disallowed_methods, reason = "the run itself is on one thread")]
pub(super) fn spawn(work: impl FnOnce() + Send + 'static) {
    // Detach the thread, because joining it would block forever if it hangs.
    drop(thread::spawn(work));
}
