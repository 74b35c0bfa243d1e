//! Helpers that run the simulator from a Rust test.
//!
//! [`check`] runs a range of seeds, and [`replay`] runs a saved schedule. When a seed fails, the
//! panic message describes the failure and gives a command that reproduces it. The failing schedule
//! is written to the temporary directory with every injected outcome (drop, delay, duplicate)
//! listed, so the command works on any host that has the file.

use core::ops::Range;
use std::fmt::Write as _;

use crate::{
    fuzz::watched,
    oracle::OracleId,
    outcome::{RunOptions, RunOutcome, Verdict},
    schedule::{Schedule, plan::Plan, swarm},
    story::{self, lines},
    system::System,
    trace::document::{read_schedule, write_schedule},
};

/// The number of trace lines, counted from the end, that a failure message includes.
const STORY_LINES: usize = 16;

/// Runs `plan` on `system` once for each of `seeds`.
///
/// # Panics
/// Panics on the first run whose verdict is neither clean nor excused. A run is excused if its own
/// plan made a liveness goal unreachable. The message contains the last events of the run and a
/// command that reproduces it.
pub fn check(system: &System, plan: &Plan, seeds: Range<u64>) {
    for seed in seeds {
        let schedule = swarm::schedule(plan.clone(), seed, system.name);
        let outcome = system.run(&schedule, &RunOptions::default());
        if matches!(outcome.verdict, Verdict::Clean | Verdict::Excused(_)) {
            continue;
        }
        panic!("{}", failed(system, &schedule, seed, &outcome));
    }
}

/// Replays `schedule`, the contents of a `schedule.json` file, on `system`. The oracles listed in
/// `without` are disabled.
///
/// # Panics
/// Panics with an explanation if an invariant is violated, if the system panics or hangs, or if
/// `schedule` cannot be parsed.
pub fn replay(system: &System, schedule: &str, without: &[OracleId]) {
    let schedule = match read_schedule(schedule.as_bytes()) {
        Ok(schedule) => schedule,
        Err(error) => panic!("cannot read the schedule: {error}"),
    };
    let options = RunOptions { trace: true, without: without.to_vec(), ..RunOptions::default() };
    let outcome = watched::ran(system, &schedule, &options).outcome;
    if !matches!(outcome.verdict, Verdict::Clean | Verdict::Excused(_)) {
        let explanation = story::of_failure(&schedule, &outcome);
        let explanation = explanation.unwrap_or_else(|| sentence(&outcome));
        panic!("{}", lines::wrapped(&explanation, lines::WIDTH));
    }
}

fn failed(system: &System, schedule: &Schedule, seed: u64, outcome: &RunOutcome) -> String {
    let options = RunOptions { trace: true, materialise: true, ..RunOptions::default() };
    let again = system.run(schedule, &options);
    let mut text = String::new();
    let _ = writeln!(text, "{} failed with seed {seed}: {}", system.name, sentence(outcome));
    if again.digest != outcome.digest {
        let _ = writeln!(
            text,
            "a second run of the same schedule was different: the system is not deterministic"
        );
    }
    let from = again.trace.len().saturating_sub(STORY_LINES);
    for line in &again.trace[from..] {
        let _ = write!(text, "  #{} {} ns", line.i, line.t);
        if line.n != 0 {
            let _ = write!(text, " n{}", line.n);
        }
        let _ = write!(text, " {}", line.ev);
        for (name, value) in line.rest.iter().filter(|(name, _)| *name != "view") {
            let _ = write!(text, " {name}={value}");
        }
        let _ = writeln!(text);
    }
    // Flag the saved run as generated from a seed, so that once the bug is fixed, its replay
    // continues past the failure with the seed's random faults.
    let complete = again.materialised.map(|listed| Schedule { drawn: true, ..listed });
    let complete = complete.as_ref().unwrap_or(schedule);
    let path = std::env::temp_dir().join(format!("raft-sim-{}-{seed}.schedule.json", system.name));
    match std::fs::write(&path, write_schedule(complete)) {
        Ok(()) => {
            let _ = write!(
                text,
                "reproduce: raft-sim replay --system {} {}",
                system.name,
                path.display()
            );
        }
        Err(error) => {
            let path = path.display();
            let _ = write!(text, "the schedule could not be written to {path}: {error}");
        }
    }
    text
}

fn sentence(outcome: &RunOutcome) -> String {
    match &outcome.verdict {
        Verdict::Clean => "clean".to_owned(),
        Verdict::Excused(why) => format!("excused: {why}"),
        Verdict::Violation(broken) => {
            let (oracle, event, at) = (broken.rule(), broken.event, broken.at);
            format!("{oracle} broken at event {event} ({at} ns): {}", broken.reason)
        }
        Verdict::Panic { message, node, event, at } => {
            format!("node {node} panicked at event {event} ({at} ns): {message}")
        }
        Verdict::Inconclusive(why) => format!("inconclusive: {why}"),
        Verdict::Internal(why) => format!("the simulator failed: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::naive::Bug;

    #[test]
    fn a_clean_system_passes() {
        let plan = swarm::plan("smoke", 3).unwrap();
        check(&Bug::None.as_system(), &plan, 0..3);
    }

    #[test]
    fn a_failure_tells_the_story_and_the_command() {
        let plan = swarm::plan("default", 0).unwrap();
        let system = Bug::CommitRegress.as_system();
        let caught = std::panic::catch_unwind(|| check(&system, &plan, 0..20)).unwrap_err();
        let text = caught.downcast_ref::<String>().unwrap();
        assert!(text.contains("monotone broken at event"), "{text}");
        let command = text.lines().last().unwrap();
        let path =
            command.strip_prefix("reproduce: raft-sim replay --system naive+commit-regress ");
        let bytes = std::fs::read(path.unwrap()).unwrap();
        let schedule = read_schedule(&bytes).unwrap();
        let outcome = system.run(&schedule, &RunOptions::default());
        assert!(matches!(outcome.verdict, Verdict::Violation(_)), "{:?}", outcome.verdict);
    }
}
