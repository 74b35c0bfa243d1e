//! Tests the `own_raft` example, and the checks that its host relaxes.

#[allow(unreachable_pub, reason = "it is a program of its own")]
#[path = "../../examples/own_raft.rs"]
mod example;

use raft_sim::{
    oracle::{Rule, coverage::Tally},
    outcome::{RunOptions, RunOutcome, Verdict},
    schedule::{Schedule, swarm},
    system::System,
};

const SEEDS: u64 = 300;

fn generated(system: &System, seed: u64) -> Schedule {
    swarm::schedule(swarm::plan("default", seed).unwrap(), seed, system.name)
}

fn run(system: &System, seed: u64) -> RunOutcome {
    system.run(&generated(system, seed), &RunOptions::default())
}

#[track_caller]
fn assert_passes(seed: u64, outcome: &RunOutcome) {
    let verdict = &outcome.verdict;
    assert!(matches!(verdict, Verdict::Clean | Verdict::Excused(_)), "seed {seed}: {verdict:?}");
}

/// Returns the oracle that reports the first violation of `system`, if any seed has one.
fn first_violation(system: &System) -> Option<Rule> {
    (0..SEEDS).find_map(|seed| match run(system, seed).verdict {
        Verdict::Violation(violation) => Some(violation.rule.group()),
        _ => None,
    })
}

#[test]
fn the_correct_core_passes() {
    let [small, _] = example::systems();
    for seed in 0..8 {
        assert_passes(seed, &run(&small, seed));
    }
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn the_correct_core_passes_and_hits_every_reachable_coverage_point() {
    let [small, _] = example::systems();
    let mut tally = Tally::default();
    for seed in 0..SEEDS {
        let plan = generated(&small, seed).plan;
        let outcome = run(&small, seed);
        assert_passes(seed, &outcome);

        let declared = (small.promises, small.liberties);
        tally.add(|axis| plan.has(axis), plan.voters, declared, small.unit(), &outcome.stats.marks);
    }

    let missing: Vec<_> = tally.gaps().iter().map(|gap| gap.point.name()).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn the_planted_bug_is_found() {
    let [_, careless] = example::systems();
    assert_eq!(first_violation(&careless), Some(Rule::LeaderCompleteness));
}

/// Without the `no_leases` deviation, the correct core would be reported for violating lease
/// guarantees that it never made.
#[test]
fn a_core_without_leases_is_not_held_to_them() {
    let [small, _] = example::systems();
    let mut leases = small;
    leases.liberties.no_leases = false;
    assert_eq!(first_violation(&leases), Some(Rule::LeaseBound));
}
