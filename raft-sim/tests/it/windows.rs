//! Tests traces that record only a part of their run.

use raft_sim::{
    naive::Bug,
    outcome::{RunOptions, RunOutcome, WINDOW_START},
    replay,
    schedule::{Schedule, swarm},
    story::{self, Detail, cluster::Cluster},
    system::System,
    trace::record::Trace,
};

use crate::cli_run::run;

fn traced_from(system: &System, schedule: &Schedule, first: u64) -> (RunOutcome, Trace) {
    let options =
        RunOptions { trace: true, trace_events: first..u64::MAX, ..RunOptions::default() };
    let outcome = system.run(schedule, &options);
    let trace = Trace::of_run(system, schedule, &options, &outcome);
    (outcome, trace)
}

fn smoke(system: &System, seed: u64) -> Schedule {
    swarm::schedule(swarm::plan("smoke", seed).unwrap(), seed, system.name)
}

fn final_logs(trace: &Trace) -> Vec<(u64, u64, Vec<u64>)> {
    let mut cluster = Cluster::default();
    for (place, line) in trace.lines.iter().enumerate() {
        cluster.take(place, line);
    }
    cluster.nodes.values().map(|node| (node.term, node.commit, node.log.iter().collect())).collect()
}

#[test]
fn a_window_changes_no_event_and_blames_no_correct_step() {
    let named = |name| raft_sim::systems().into_iter().find(|system| system.name == name).unwrap();
    for system in ["core", "naive", "runtime"].map(named) {
        let schedule = smoke(&system, 1);
        let (whole, whole_trace) = traced_from(&system, &schedule, 0);

        for first in [whole.stats.events / 3, whole.stats.events * 2 / 3] {
            let (outcome, trace) = traced_from(&system, &schedule, first);
            let name = format!("{} from event {first}", system.name);

            assert_eq!(outcome.digest, whole.digest, "{name}");
            assert_eq!(trace.lines[0].ev, WINDOW_START, "{name}");
            assert_eq!(trace.lines[1].i, first, "{name}");
            assert_eq!(final_logs(&trace), final_logs(&whole_trace), "{name}");
            assert_eq!(story::first_wrong_step(&schedule, &trace.lines), None, "{name}");
        }
    }
}

#[test]
fn a_window_has_the_cause_of_its_failure_and_replays() {
    let system = Bug::TruncateOnStale.as_system();
    let schedule = smoke(&system, 2);
    let (whole, whole_trace) = traced_from(&system, &schedule, 0);
    let (_, trace) = traced_from(&system, &schedule, whole.stats.events / 2);

    let explanation = story::explain(&trace, Detail::Short).unwrap();
    assert!(explanation.contains("are left out"), "{explanation}");

    let step = |trace| story::first_wrong_step(&schedule, trace).expect(&explanation).1;
    let deed = |step: &str| step.split(',').next().unwrap().to_owned();
    assert_eq!(deed(&step(&trace.lines)), deed(&step(&whole_trace.lines)));

    let replayed = replay::replay_trace(&system, &trace, &RunOptions::default()).unwrap();
    assert!(replayed.divergence.is_none(), "{:?}", replayed.divergence);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_long_run_prints_every_event_and_saves_the_last_ones() {
    let dir = tempfile::tempdir().unwrap();
    let script = "cluster nodes=(1,2,3) net.delay_min_ns=1ms; elect n1; run 600s; show n1 term\n----\nn1 term=1\n";
    std::fs::write(dir.path().join("s.txt"), script).unwrap();

    let ran = run(dir.path(), "run s.txt --system naive --verbose --out out");
    assert!(ran.out.contains("the output is as expected"), "{:?}: {}", ran.code, ran.err);

    let saved = std::fs::read(dir.path().join("out/trace.jsonl")).unwrap();
    let trace = raft_sim::trace::read::read_trace(&saved).unwrap();
    assert_eq!((trace.lines[0].ev.as_str(), trace.lines.len()), (WINDOW_START, 50_001));
    assert!(ran.out.lines().count() as u64 > trace.footer.events);
}
