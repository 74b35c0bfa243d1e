//! Tests that the `default` profile exposes each planted bug and that the intended oracle catches
//! it.

use std::collections::BTreeSet;

use super::{Bug, systems};
use crate::{
    oracle::Rule,
    outcome::{RunOptions, RunOutcome, Verdict},
    schedule::{Schedule, swarm},
    system::System,
};

/// Each bug must be found by a seed below this one.
const SEEDS: u64 = 250;

fn schedule_of(system: &System, seed: u64) -> Schedule {
    swarm::schedule(swarm::plan("default", seed).unwrap(), seed, system.name)
}

fn violated_oracle(outcome: &RunOutcome) -> Option<Rule> {
    match &outcome.verdict {
        Verdict::Violation(violation) => Some(violation.rule.group()),
        _ => None,
    }
}

fn system_of(bug: Bug) -> System {
    systems()[bug as usize]
}

/// Returns the seed at which the search for `bug` starts. The earlier seeds of a rare bug would only
/// take time.
const fn first_seed(bug: Bug) -> u64 {
    match bug {
        Bug::PrevCheckSkipped => 17,
        Bug::ReadBeforeOwnTerm => 21,
        Bug::HiddenCounter => 31,
        Bug::LeaseFromArrival => 98,
        Bug::PromiseBroken => 124,
        _ => 0,
    }
}

/// Returns a seed in which the intended oracle catches `bug`.
fn failing_seed(bug: Bug) -> u64 {
    let system = system_of(bug);
    let oracle = bug.breaks().unwrap();
    (first_seed(bug)..SEEDS)
        .find(|seed| {
            let outcome = system.run(&schedule_of(&system, *seed), &RunOptions::default());
            violated_oracle(&outcome) == Some(oracle)
        })
        .unwrap_or_else(|| panic!("{} is not found by {oracle} in {SEEDS} seeds", system.name))
}

/// Modelled on the tests of al8n/sailing and on CockroachDB issue 23105. A similar bug was seen in
/// WARaft.
#[test]
fn every_bug_is_found_by_its_oracle_and_its_absence_is_clean() {
    // Many bugs share a seed.
    let bugs = Bug::ALL.iter().filter(|bug| bug.breaks().is_some());
    let seeds: BTreeSet<u64> = bugs.map(|bug| failing_seed(*bug)).collect();

    let naive = system_of(Bug::None);
    for seed in seeds {
        let outcome = naive.run(&schedule_of(&naive, seed), &RunOptions::default());
        assert_eq!(outcome.verdict, Verdict::Clean, "seed {seed} without a bug");
    }
}

#[test]
fn every_oracle_has_a_bug() {
    for oracle in Rule::GROUPS {
        let planted = Bug::ALL.iter().any(|bug| bug.breaks() == Some(*oracle));
        assert!(planted || in_the_zoo(*oracle), "no planted bug breaks {oracle} first");
    }
}

/// Returns whether a patch in the bug zoo triggers `oracle`, either directly or once the first
/// oracle is disabled. The zoo covers oracles that check more than the naive Raft guarantees.
fn in_the_zoo(oracle: Rule) -> bool {
    let zoo = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../zoo")).unwrap();
    let lines = [format!("oracle = \"{oracle}\""), format!("# without it: {oracle}")];
    let files = zoo.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    let mut patches = files.map(|path| std::fs::read_to_string(path).unwrap());
    patches.any(|patch| patch.lines().any(|line| lines.iter().any(|expected| expected == line)))
}

#[test]
fn systems_are_listed_in_the_order_of_bugs() {
    for (bug, system) in Bug::ALL.iter().zip(systems()) {
        assert_eq!(bug.system(), system.name);
    }
}
