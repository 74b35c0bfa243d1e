//! Traces runs of any length in bounded memory.
//!
//! A run is deterministic, so a long one is simply repeated: once to count its events, and again to
//! record the last ones or to pass on each line.

use std::sync::mpsc;

use super::watched::{self, POLL_INTERVAL, TIMEOUT_POLLS, WatchedRun};
use crate::{
    fuzz::guard,
    outcome::{Line, RunOptions, RunOutcome},
    schedule::Schedule,
    system::System,
    world::observe,
};

/// The number of events that a trace in memory holds.
pub(crate) const EVENTS: u64 = 50_000;
/// The number of lines by which a run may be ahead of the reader of its stream.
const LINES_AHEAD: usize = 1_024;

/// Returns whether the whole trace of the run with `outcome` fits into a window.
pub(crate) const fn fits(outcome: &RunOutcome) -> bool {
    outcome.stats.events < EVENTS
}

/// Runs `schedule`, and traces its first events.
pub(crate) fn first(system: &System, schedule: &Schedule, options: &RunOptions) -> WatchedRun {
    let options = RunOptions { trace: true, trace_events: 0..EVENTS, ..options.clone() };
    watched::execute(system, schedule, &options)
}

/// Runs `schedule`, and traces its last events.
pub(crate) fn last(system: &System, schedule: &Schedule, options: &RunOptions) -> WatchedRun {
    let mut run = first(system, schedule, options);
    if fits(&run.outcome) {
        return run;
    }

    let trace_events = run.outcome.stats.events - EVENTS..u64::MAX;
    let options = RunOptions { trace: true, trace_events, ..options.clone() };
    if let Some(crash) = run.crash.as_ref().filter(|crash| crash.hangs()) {
        run.outcome = watched::traced_again(system, schedule, &options, crash);
        return run;
    }

    drop(run);
    watched::execute(system, schedule, &options)
}

/// Runs `schedule`, and yields the line of each event while it runs. The stream ends early if the run
/// panics or hangs.
pub(crate) fn stream(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
) -> impl Iterator<Item = Line> + use<> {
    let (system, schedule) = (*system, schedule.clone());
    let options = RunOptions { trace: true, trace_events: 0..u64::MAX, ..options.clone() };

    let (sender, lines) = mpsc::sync_channel(LINES_AHEAD);
    watched::spawn(move || {
        observe::place().stream_to(sender);
        drop(guard::run(&system, &schedule, &options));
    });
    core::iter::from_fn(move || lines.recv_timeout(POLL_INTERVAL * TIMEOUT_POLLS).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{naive::Bug, schedule::swarm};

    #[test]
    fn a_stream_has_the_events_of_the_trace() {
        let system = Bug::None.as_system();
        let schedule = swarm::schedule(swarm::plan("smoke", 1).unwrap(), 1, system.name);
        let options = RunOptions::default();

        let identity = |line: Line| (line.i, line.d);
        let trace = first(&system, &schedule, &options).outcome.trace;
        assert_ne!(trace.len(), 0);
        assert!(
            stream(&system, &schedule, &options).map(identity).eq(trace.into_iter().map(identity))
        );
    }
}
