//! Checks that every failure has a cause, and that the cause names the input of the guilty node.

use raft_sim::{
    naive::Bug,
    outcome::{RunOptions, Verdict},
    schedule::swarm,
    story::{self, Detail},
    system::System,
    trace::record::Trace,
};

use crate::adapter_faults::toy_with;

/// Returns the part `Cause` for the first of the `seeds` on which `system` fails, on one line.
fn cause(system: &System, profile: &str, seeds: u64) -> Option<String> {
    let verdict = |schedule: &_| system.run(schedule, &RunOptions::default()).verdict;
    let schedule = (0..seeds)
        .map(|seed| swarm::schedule(swarm::plan(profile, seed).unwrap(), seed, system.name))
        .find(|schedule| matches!(verdict(schedule), Verdict::Violation(_)))?;

    let options = RunOptions { trace: true, ..RunOptions::default() };
    let trace = Trace::of_run(system, &schedule, &options, &system.run(&schedule, &options));
    let conclusion = story::account(&trace, Detail::Short).unwrap().conclusion;

    let (_, rest) = conclusion.split_once("Cause:").expect(&conclusion);
    let mut lines = rest.lines();
    let first = lines.next();
    let part = first.into_iter().chain(lines.take_while(|line| line.starts_with("   ")));
    Some(part.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" "))
}

#[test]
fn a_step_is_named_with_its_input_under_every_kind_of_rule() {
    for (bug, step, input) in [
        (Bug::VoteWithoutLog, "votes for", "a vote request"),
        (Bug::CommitRegress, "had committed", "receives from"),
        (Bug::LeaderTruncates, "truncates", "acknowledges nothing"),
        (Bug::PrevCheckSkipped, "has committed", "a heartbeat"),
    ] {
        let cause = cause(&bug.as_system(), "default", 20).unwrap();
        let (deed, inputs) = cause.split_once("- input at").expect(&cause);
        assert!(deed.contains(step) && inputs.contains(input), "{bug:?}: {cause}");
    }
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn every_planted_bug_has_a_cause() {
    // These two cannot be repeated in the same thread.
    let bugs = Bug::ALL.iter().filter(|bug| !matches!(bug, Bug::Panics | Bug::HiddenCounter));
    for (bug, cause) in bugs.filter_map(|bug| Some((bug, cause(&bug.as_system(), "mixed", 20)?))) {
        assert!(cause.len() > 20 && !cause.starts_with("No node"), "{bug:?}: {cause}");
    }
}

#[test]
fn an_input_that_has_waited_for_a_write_is_named() {
    let Some(toy) = toy_with(&[("or CARELESS", "or True")]) else { return };
    let script = "\
cluster nodes=(1,2,3); mute all; boot n1 term=1 log=1; boot n2 term=2
expire n1 election; expire n2 election; sync n2; deliver n2->n1; sync n1; sync n1; sync n1
----
";
    let ran = toy.play(script);

    let text = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
    let (_, input) = text.split_once("- input at").expect(&text);
    assert!(input.contains("n1 handles from n2 (term 3): a vote request"), "{}", ran.out);
}
