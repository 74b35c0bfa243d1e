//! Runs a schedule again and compares the run with a recorded trace.
//!
//! With the same release, a replay matches every line and digest of the trace. A later release may
//! behave differently. The result then reports how many events matched, and how many of the listed
//! drops, delays and duplicates still found their message or disk operation.

use crate::{
    digest::unhex,
    outcome::{RunOptions, RunOutcome},
    system::System,
    trace::{
        diff::{Divergence, lines_divergence},
        record::Trace,
    },
    world::observe::CHECKPOINT_EVERY,
};

/// How much of a trace a replay reproduced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Score {
    /// The number of events known to match before the first difference.
    pub events_met: u64,
    /// The total number of events in the trace.
    pub events: u64,
}

/// The result of replaying a trace.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The outcome of the new run.
    pub outcome: RunOutcome,
    /// Whether the final digest equals that of the trace.
    pub exact: bool,
    /// The first difference, if there is one and the trace contains the lines needed to find it.
    pub divergence: Option<Divergence>,
    /// How much of the trace was reproduced.
    pub score: Score,
}

/// The error returned when a trace cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplayError {
    /// The trace covers a single node and contains no schedule. Only a trace of a whole cluster can
    /// be replayed.
    NoSchedule,
    /// The digest in the trace's footer is not 16 hex digits.
    Digest {
        /// The text found in the footer.
        found: String,
    },
}

impl core::fmt::Display for ReplayError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::NoSchedule => f.write_str(
                "the trace has no schedule in its header: replay a trace of scope `cluster`",
            ),
            Self::Digest { found } => {
                write!(f, "the trace's last digest is {found:?}, not 16 hex digits")
            }
        }
    }
}

impl std::error::Error for ReplayError {}

/// Runs the schedule in the header of `trace` on `system`, and compares the run with the trace
/// event by event.
///
/// # Errors
/// Fails if the trace has no schedule or its final digest is malformed.
pub fn replay_trace(
    system: &System,
    trace: &Trace,
    options: &RunOptions,
) -> Result<Replayed, ReplayError> {
    let schedule = trace.header.schedule.as_ref().ok_or(ReplayError::NoSchedule)?;
    let options = RunOptions { trace: true, trace_events: trace.events(), ..options.clone() };
    compare(trace, system.without_rules(trace.header.later_rules()).run(schedule, &options))
}

/// Compares `outcome` with `trace` event by event. `outcome` must come from a run that recorded a
/// trace.
///
/// # Errors
/// Returns [`ReplayError::Digest`] if the final digest of `trace` is malformed.
pub fn compare(trace: &Trace, outcome: RunOutcome) -> Result<Replayed, ReplayError> {
    let found = &trace.footer.digest;
    let digest = unhex(found).ok_or_else(|| ReplayError::Digest { found: found.clone() })?;
    let exact = outcome.digest == digest;
    let divergence = lines_divergence(&trace.lines, &outcome.trace);

    let events = trace.footer.events;
    let events_met = match &divergence {
        Some(divergence) => divergence.event,
        None if exact => events,
        None => events_before_mismatch(&trace.footer.checkpoints, &outcome.checkpoints),
    };
    Ok(Replayed { outcome, exact, divergence, score: Score { events_met, events } })
}

/// Returns the number of events covered by the checkpoints before the first mismatch.
fn events_before_mismatch(expected: &[String], actual: &[u64]) -> u64 {
    let equal = expected.iter().zip(actual).take_while(|(a, b)| unhex(a) == Some(**b)).count();
    equal as u64 * CHECKPOINT_EVERY
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        naive::Bug,
        schedule::swarm,
        trace::{read::read_trace, write::write_trace},
    };

    fn traced(seed: u64) -> (System, Trace) {
        let system = Bug::None.as_system();
        let schedule = swarm::schedule(swarm::plan("smoke", seed).unwrap(), seed, system.name);
        let options = RunOptions { trace: true, ..RunOptions::default() };
        let outcome = system.run(&schedule, &options);
        (system, Trace::of_run(&system, &schedule, &options, &outcome))
    }

    #[test]
    fn a_trace_replays_exactly_after_a_round_trip() {
        for seed in 0..5 {
            let (system, trace) = traced(seed);
            let trace = read_trace(write_trace(&trace).as_bytes()).unwrap();

            let replayed = replay_trace(&system, &trace, &RunOptions::default()).unwrap();
            assert!(replayed.exact, "seed {seed}: {:?}", replayed.divergence);
            assert_eq!(replayed.divergence, None, "seed {seed}");
            assert_eq!(replayed.score.events_met, replayed.score.events);
        }
    }

    #[test]
    fn another_system_diverges_at_a_named_event() {
        let (_, trace) = traced(1);
        let other = Bug::AckBeforeFsync.as_system();

        let replayed = replay_trace(&other, &trace, &RunOptions::default()).unwrap();
        assert!(!replayed.exact);
        let divergence = replayed.divergence.unwrap();
        assert!(divergence.event > 0 && divergence.event < replayed.score.events);
    }

    #[test]
    fn a_trace_without_a_schedule_is_rejected() {
        let (system, mut trace) = traced(2);
        trace.header.schedule = None;

        let error = replay_trace(&system, &trace, &RunOptions::default()).unwrap_err();
        assert_eq!(error, ReplayError::NoSchedule);
    }
}
