//! Runs that may never end: each on a thread that nobody has to wait for.
//!
//! A system under test may not return from a step. Its thread cannot be ended from outside, but what
//! it has come to can be seen: if no event ends for ten seconds, the run is given up and told. Who
//! waits goes on to look at signals and at the clock meanwhile.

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
    system::{HANGS, System, cut_short},
    world::observe::{self, Place},
};

/// How often whoever waits looks up.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Looks without any progress after which a run is given up.
pub(super) const TIMEOUT_POLLS: u32 = 100;
/// The same where the run is known to hang.
const KNOWN_HANG_POLLS: u32 = 10;

/// Counts how long a run stands still.
#[derive(Debug, Default)]
pub(super) struct StallTimer {
    seen: Option<(u64, u64, u64)>,
    stalled_polls: u32,
}

impl StallTimer {
    /// Looks at `place`; for how many looks nothing has moved there.
    pub(super) fn poll(&mut self, place: &Place) -> u32 {
        let now = place.busy();
        let still = now.is_some() && now == self.seen;
        let stalled_polls = if still { self.stalled_polls + 1 } else { 0 };
        *self = Self { seen: now, stalled_polls };
        stalled_polls
    }

    /// What the run hangs in, which stood still for so long.
    pub(super) fn crash(&self, waited: Duration) -> Crash {
        let (event, at_ns, node) = self.seen.unwrap_or_default();
        let message = format!("{HANGS}: no event ended for {} s", waited.as_secs());
        Crash { message, node, event, at_ns, ..Crash::default() }
    }
}

/// A run that was made as far as it goes.
pub(crate) struct WatchedRun {
    /// With its trace, if one was wanted, also after a panic and in a step that does not end.
    pub(crate) outcome: Box<RunOutcome>,
    /// Why it did not come to its end.
    pub(crate) crash: Option<Crash>,
}

impl WatchedRun {
    /// The outcome of a whole run.
    ///
    /// # Errors
    /// The panic, if there was one, or what the run hangs in.
    pub(crate) fn into_result(self) -> Result<Box<RunOutcome>, Crash> {
        self.crash.map_or(Ok(self.outcome), Err)
    }
}

/// Runs `schedule` as far as it goes.
pub(crate) fn ran(system: &System, schedule: &Schedule, options: &RunOptions) -> WatchedRun {
    let (system, schedule, options) = (*system, schedule.clone(), options.clone());
    let ran = wait(move || {
        let outcome = Box::new(guard::guarded(|| system.run(&schedule, &options)));
        WatchedRun { crash: guard::crash_of(&outcome), outcome }
    });
    ran.unwrap_or_else(|hangs| {
        let Hang { crash, place } = *hangs;
        let outcome = Box::new(cut_short(&place, crash.message.clone()));
        WatchedRun { outcome, crash: Some(crash) }
    })
}

/// What work hangs in.
pub(crate) struct Hang {
    pub(crate) crash: Crash,
    place: Arc<Place>,
}

/// As [`guard::run`], and does not wait for ever.
///
/// # Errors
/// The panic, if there was one, or what the run hangs in.
pub(crate) fn run(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
) -> Result<Box<RunOutcome>, Crash> {
    let (system, schedule, options) = (*system, schedule.clone(), options.clone());
    wait(move || guard::run(&system, &schedule, &options)).map_err(|hangs| hangs.crash)?
}

/// The same run with its trace, up to a panic if there is one; nothing if it hangs.
pub(crate) fn traced(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
) -> Option<Box<RunOutcome>> {
    let (system, schedule) = (*system, schedule.clone());
    let options = RunOptions { trace: true, ..options.clone() };
    wait(move || guard::guarded(|| Box::new(system.run(&schedule, &options)))).ok()
}

/// The run that hung in `crash`, once more with its trace up to there.
pub(crate) fn traced_again(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
    crash: &Crash,
) -> Box<RunOutcome> {
    let (system, schedule) = (*system, schedule.clone());
    let options = RunOptions { trace: true, ..options.clone() };
    let known = (crash.event, crash.at_ns, crash.node);
    let work = move || guard::guarded(|| Box::new(system.run(&schedule, &options)));
    wait_for(Some(known), work)
        .unwrap_or_else(|hangs| Box::new(cut_short(&hangs.place, crash.message.clone())))
}

/// Does `work`, which runs a system, and gives up if that hangs.
///
/// # Errors
/// What it hangs in.
pub(crate) fn wait<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Box<Hang>> {
    wait_for(None, work)
}

/// The same; at the place where it is `known` to hang it is given up sooner.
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
                let again = known.is_some() && place.busy() == known;
                let polls_max = if again { KNOWN_HANG_POLLS } else { TIMEOUT_POLLS };
                if timer.poll(&place) >= polls_max {
                    let crash = timer.crash(POLL_INTERVAL * polls_max);
                    return Err(Box::new(Hang { crash, place }));
                }
            }
            Err(RecvTimeoutError::Disconnected) => {
                let message = "the thread of a run ended without a result".to_owned();
                let crash = Crash { file: file!().into(), message, ..Crash::default() };
                return Err(Box::new(Hang { crash, place }));
            }
        }
    }
}

/// What a thread says of its work.
enum WorkerEvent<T> {
    /// Where it will stand.
    Started(Arc<Place>),
    Done(T),
}

#[expect(clippy::disallowed_methods, reason = "the run itself is on one thread")]
pub(super) fn spawn(work: impl FnOnce() + Send + 'static) {
    // A thread that hangs cannot be waited for, so none is.
    drop(thread::spawn(work));
}
