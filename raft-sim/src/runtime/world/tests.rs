//! Whole runs of the system `runtime`.

use super::World;
use crate::{
    oracle::{Rule, RuleSet},
    outcome::{RunOptions, Verdict},
    runtime::{sample::Sample, system},
    schedule::swarm,
};

#[test]
fn a_run_is_clean_and_repeats_exactly() {
    let schedule = swarm::schedule(swarm::plan("runtime", 1).unwrap(), 1, "runtime");
    let first = system().run(&schedule, &RunOptions::default());
    assert_eq!(first.verdict, Verdict::Clean);
    assert!(first.stats.commits > 0);
    let traced = system().run(&schedule, &RunOptions { trace: true, ..RunOptions::default() });
    assert_eq!(traced.digest, first.digest);
}

#[test]
fn a_server_that_starts_from_an_older_directory_has_lost_durable_writes() {
    let schedule = swarm::schedule(swarm::plan("calm", 0).unwrap(), 0, "runtime");
    let (sample, options) = (Sample { padding: 0, ballast: 0 }, RunOptions::default());
    let election_ns = schedule.plan.knobs.election_ns;
    let mut world = World::new(&sample, &schedule, &options, RuleSet::default());
    world.queue_schedule();
    world.run_until(4 * election_ns);
    let older = world.servers[0].disk.fork();
    world.run_until(10 * election_ns);
    world.crash(0, false, 0);
    world.servers[0].disk = older;
    world.run_until(11 * election_ns);
    let Verdict::Violation(violation) = world.finish().verdict else { panic!("no violation") };
    assert_eq!(violation.rule(), Rule::StoreDurable);
}
