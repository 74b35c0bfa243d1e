//! Whole runs of the system `runtime`.

use raft_core::Term;

use super::{World, partitions::links_of};
use crate::{
    evidence::{self, Evidence},
    oracle::{Defect, Phase, Rule},
    outcome::{RunOptions, Verdict},
    runtime::{sample::Sample, system},
    schedule::{Schedule, strike::Hanging, swarm},
};

#[test]
fn a_run_is_clean_and_repeats_exactly() {
    assert_clean_and_repeatable("smoke");
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_long_run_is_clean_and_repeats_exactly() {
    assert_clean_and_repeatable("runtime");
}

fn assert_clean_and_repeatable(profile: &str) {
    let schedule = swarm::schedule(swarm::plan(profile, 1).unwrap(), 1, "runtime");
    let first = system().run(&schedule, &RunOptions::default());
    assert_eq!(first.verdict, Verdict::Clean);
    assert!(first.stats.commits > 0);

    let traced = system().run(&schedule, &RunOptions { trace: true, ..RunOptions::default() });
    assert_eq!(traced.digest, first.digest);
}

/// In this run, all members move to other addresses while a server is joining.
#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_stranded_server_gets_new_addresses_and_every_call_has_an_end_in_the_trace() {
    let seed = 0x95b3d;
    let schedule = swarm::schedule(swarm::plan("groups", seed).unwrap(), seed, "runtime");
    let outcome = system().run(&schedule, &RunOptions { trace: true, ..RunOptions::default() });
    assert_eq!(outcome.verdict, Verdict::Clean);

    let facts = outcome.trace.iter().flat_map(|line| evidence::of(&line.rest));
    let ids: Vec<u64> = facts
        .filter_map(|fact| match fact {
            Evidence::Operation { op, .. } => Some(op),
            _ => None,
        })
        .collect();
    assert!(!ids.is_empty());
    for id in &ids {
        assert!(ids.iter().filter(|other| *other == id).count() > 1, "call {id} has no end");
    }
}

/// The shrinker relies on this to tell a failure from the effects of ending a run early.
#[test]
fn a_run_that_ends_at_its_limit_has_that_many_events() {
    let mut schedule = swarm::schedule(swarm::plan("runtime", 1).unwrap(), 1, "runtime");
    schedule.plan.events_max = 200;

    let outcome = system().run(&schedule, &RunOptions::default());
    assert!(matches!(outcome.verdict, Verdict::Inconclusive(_)), "{:?}", outcome.verdict);
    assert!(outcome.stats.events >= 200, "{} events", outcome.stats.events);
}

#[test]
fn a_server_that_starts_from_an_older_directory_has_lost_durable_writes() {
    let schedule = swarm::schedule(swarm::plan("calm", 0).unwrap(), 0, "runtime");
    let sample = Sample { padding: 0, ballast: 0, uses_calendar: false };
    let options = RunOptions::default();
    let election_ns = schedule.plan.knobs.election_ns;

    let mut world = World::new(&sample, &schedule, &options);
    world.queue_schedule();
    world.run_until(4 * election_ns);
    let older = world.servers[0].disk.fork();
    world.run_until(10 * election_ns);

    world.kill(0, 0);
    world.servers[0].disk = older;
    world.run_until(11 * election_ns);

    let Verdict::Violation(violation) = world.finish().verdict else { panic!("no violation") };
    assert_eq!(violation.rule, Rule::StoreDurable);
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced_long_before_it_counts_as_stalled() {
    const SECOND_NS: u64 = 1_000_000_000;

    let mut plan = swarm::plan("calm", 0).unwrap();
    plan.voters = 3;
    plan.knobs.election_ns = SECOND_NS / 2;
    plan.chaos_ns = 20 * SECOND_NS;
    let schedule = swarm::schedule(plan, 0, "runtime");
    let sample = Sample { padding: 0, ballast: 0, uses_calendar: false };
    let options = RunOptions::default();

    let mut world = World::new(&sample, &schedule, &options);
    world.queue_schedule();
    world.run_until(3 * SECOND_NS);
    let hung = world.cluster().leader().unwrap();
    world.hosts[hung].process.as_mut().unwrap().stalls.hang(Hanging::Disk, 20 * SECOND_NS);

    world.run_until(6 * SECOND_NS);
    assert_ne!(world.cluster().leader().unwrap(), hung);
}

/// Runs three voters without faults until they have a leader, calls `tamper` with the leader's host,
/// and returns the reason of the violation that follows.
fn violation_after(tamper: impl FnOnce(&mut World<'_, Sample>, usize)) -> String {
    let mut plan = swarm::plan("calm", 0).unwrap();
    plan.voters = 3;
    plan.heal_quorum_only = true;
    let schedule = Schedule { core: vec![1, 2], ..swarm::schedule(plan, 0, "runtime") };
    let sample = Sample { padding: 0, ballast: 0, uses_calendar: false };
    let options = RunOptions::default();

    let mut world = World::new(&sample, &schedule, &options);
    world.queue_schedule();
    world.run_until(6 * schedule.plan.knobs.election_ns);

    let leader = world.cluster().leader().unwrap();
    tamper(&mut world, leader);
    let Verdict::Violation(violation) = world.finish().verdict else { panic!("no violation") };
    violation.reason
}

#[test]
fn a_false_match_index_is_reported() {
    let reason = violation_after(|world, leader| {
        world.servers[(leader + 1) % 3].replica.as_mut().unwrap().disk.ids.clear();
        world.check_match_indexes(leader);
    });
    assert!(reason.starts_with(Defect::MatchBeyondLog.headline()), "{reason}");
}

#[test]
fn a_false_leadership_is_reported() {
    for held in [None, Some(Term(1))] {
        let reason = violation_after(|world, leader| {
            world.caller(leader).unwrap().leadership.set(held);
            world.check_leadership(leader);
        });
        assert!(reason.contains("but its handle reports"), "{reason}");
    }
}

#[test]
fn a_healed_majority_that_makes_no_progress_is_reported() {
    let reason = violation_after(|world, _| {
        world.on_phase_limit(Phase::Chaos);
        assert_eq!(world.partitions.isolated(), [2]);
        world.cut(links_of(0, 2), u64::MAX);
        world.run_until(u64::MAX);
    });
    assert!(reason.starts_with(Defect::NoProgress.headline()), "{reason}");
}

#[test]
fn committed_configurations_are_counted() {
    let has_changes = |seed| {
        let schedule = swarm::schedule(swarm::plan("runtime", seed).unwrap(), seed, "runtime");
        system().run(&schedule, &RunOptions::default()).stats.config_changes > 0
    };
    assert!((0..20).any(has_changes));
}

#[test]
fn a_fault_follows_a_decision_of_the_runtime_at_once() {
    use crate::{
        oracle::coverage::Point,
        schedule::{
            Fault, TimedFault,
            strike::{Moment, Strike},
        },
    };

    let mut schedule = swarm::schedule(swarm::plan("runtime", 1).unwrap(), 1, "runtime");
    schedule.plan.events_max = 300;
    let moment = Moment::Point(Point::PeerConnected);
    let fault =
        Fault::AtMoment { moment, node: 2, after_outputs: 0, strike: Strike::Kill, for_ns: 1_000 };
    schedule.faults = vec![TimedFault { id: 1, at_ns: 0, fault }];

    let outcome = system().run(&schedule, &RunOptions { trace: true, ..RunOptions::default() });
    let mut facts = outcome.trace.iter().flat_map(|line| evidence::of(&line.rest));
    facts.find(|fact| matches!(fact, Evidence::Decided { process, point: Point::PeerConnected, .. } if process == "n2")).expect("n2 connects to a peer");

    let is_later_step = |fact: &Evidence| {
        matches!(fact, Evidence::Strike { .. } | Evidence::Time { .. } | Evidence::Received { .. })
    };
    assert_eq!(
        facts.find(is_later_step),
        Some(Evidence::Strike { n: 2, strike: Strike::Kill, moment })
    );
}
