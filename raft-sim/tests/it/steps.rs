//! Tests of schedules that list their timeouts, deliveries, writes and requests as explicit steps.

use raft_sim::{
    fuzz::{
        branch::Branches,
        shrink::{Keeper, Limits, SameFailure},
        trial::{self, Ended},
    },
    naive::{self, Bug},
    outcome::{RunOptions, Verdict},
    process::core::Core,
    schedule::{Exception, Schedule, swarm},
    system::System,
    trace::document::{read_schedule, write_schedule},
};

/// Returns a short run of `seed` with all of its steps listed.
fn listed(system: &System, profile: &str, seed: u64) -> Schedule {
    let mut schedule = swarm::schedule(swarm::plan(profile, seed).unwrap(), seed, system.name);
    schedule.ops.retain(|op| op.number < 6);
    schedule.exceptions.push(Exception::Record);
    let options = RunOptions { materialise: true, ..RunOptions::default() };
    system.run(&schedule, &options).materialised.unwrap()
}

/// The shrinker relies on this: whichever steps it removes, a violation is the system's fault.
#[test]
fn a_correct_system_passes_whichever_steps_are_removed() {
    assert_any_steps_may_be_removed(1);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_correct_system_passes_without_some_steps_of_several_seeds() {
    assert_any_steps_may_be_removed(3);
}

fn assert_any_steps_may_be_removed(seeds: u64) {
    let core = System::of::<Core>();
    for (system, profile) in [(core, "default"), (core, "harsh"), (naive::systems()[0], "default")]
    {
        for seed in 0..seeds {
            let all = listed(&system, profile, seed);
            assert_eq!(read_schedule(write_schedule(&all).as_bytes()).unwrap(), all);

            for one_in in [7, 60] {
                let mut fewer = all.clone();
                fewer.exceptions.clear();
                for (position, step) in all.exceptions.iter().enumerate() {
                    if position % one_in > 0 || matches!(step, Exception::Manual {}) {
                        fewer.exceptions.push(step.clone());
                    }
                }

                let verdict = system.run(&fewer, &RunOptions::default()).verdict;
                let passes = matches!(verdict, Verdict::Clean | Verdict::Excused(_));
                assert!(passes, "{} {profile} {seed}: {verdict:?}", system.name);
            }
        }
    }
}

#[test]
fn listing_the_outcomes_of_a_run_keeps_an_unknown_exception() {
    let system = naive::systems()[0];
    let mut schedule = swarm::schedule(swarm::plan("smoke", 1).unwrap(), 1, system.name);
    let unknown = Exception::Unknown(raft_json::json!({"kind": "gamma-ray"}));
    schedule.exceptions.push(unknown.clone());

    let options = RunOptions { materialise: true, ..RunOptions::default() };
    let listed = system.run(&schedule, &options).materialised.unwrap();
    assert_eq!(listed.exceptions.iter().filter(|exception| **exception == unknown).count(), 1);
}

#[test]
fn a_step_of_a_spare_node_has_no_effect_on_a_system_without_spares() {
    let system = naive::systems()[0];
    let mut schedule = swarm::schedule(swarm::plan("smoke", 1).unwrap(), 1, system.name);
    schedule.plan.operate.spares = 1;
    let spare = u64::from(schedule.plan.nodes());
    schedule.exceptions = vec![Exception::Manual {}, Exception::Timeout { node: spare, at_ns: 1 }];

    assert_eq!(system.run(&schedule, &RunOptions::default()).verdict, Verdict::Clean);
}

#[test]
fn only_listed_timeouts_start_elections_until_the_faults_are_healed() {
    for system in [System::of::<Core>(), naive::systems()[0]] {
        let mut schedule = swarm::schedule(swarm::plan("smoke", 1).unwrap(), 1, system.name);
        let election = schedule.plan.knobs.election_ns;
        schedule.faults = Vec::new();
        schedule.heal_at_ns = 10 * election;
        schedule.plan.knobs.lease = false;
        // The timer of n2 is not due yet.
        schedule.exceptions =
            vec![Exception::Manual {}, Exception::Timeout { node: 2, at_ns: election / 2 }];

        let outcome = system.run(&schedule, &RunOptions { trace: true, ..RunOptions::default() });
        assert_eq!((&outcome.verdict, outcome.fates.applied), (&Verdict::Clean, 2));
        let before = outcome.trace.iter().filter(|line| line.t < schedule.heal_at_ns);
        let active: Vec<_> =
            before.filter(|line| ["timer", "deliver", "request"].contains(&&*line.ev)).collect();
        let [timeout] = active[..] else { panic!("{active:?}") };
        assert_eq!((timeout.n, timeout.t), (2, election / 2));
        assert!(timeout.rest["view"]["role"].as_str().unwrap().ends_with("Candidate"));

        // After a branch, the steps are random again.
        schedule.exceptions.push(Exception::Redraw {
            after: timeout.i,
            key: schedule.key,
            drawn: false,
        });
        let branch = system.run(&schedule, &RunOptions { trace: true, ..RunOptions::default() });
        assert!(
            branch.trace.iter().any(|line| line.ev == "deliver" && line.t < schedule.heal_at_ns)
        );
    }
}

#[test]
fn a_step_must_name_a_node_of_the_cluster() {
    let mut schedule = swarm::schedule(swarm::plan("smoke", 1).unwrap(), 1, "core");
    schedule.exceptions = vec![Exception::Tick { node: 0, at_ns: 0 }];
    assert_eq!(schedule.check().unwrap_err().field, "exceptions[0].node");
}

struct Unsaved;

impl Keeper for Unsaved {
    fn keep(&mut self, _: &Schedule) -> Result<(), raft_sim::error::CliError> {
        Ok(())
    }

    fn stop(&mut self) -> bool {
        false
    }
}

#[test]
fn figure_8_shrinks_to_a_few_terms() {
    let system = Bug::OldTermCommit.as_system();
    let options = RunOptions::default();
    let seed = 998;
    let schedule = swarm::schedule(swarm::plan("default", seed).unwrap(), seed, system.name);
    let Ended::Failed(failure) = trial::ended(&system, &schedule, &options) else { panic!() };

    let same =
        SameFailure::new(&system, &options, failure.cause, failure.fingerprint, failure.event);
    let limits = Limits { jobs: 1, events: 1_000_000 };
    let (small, _) = same.shrink(failure.schedule, limits, &mut Unsaved).unwrap();
    assert!(same.tried(&small).fails);

    let outcome = system.run(&small, &RunOptions { trace: true, ..options.clone() });
    let trace = &outcome.trace;
    let term =
        trace.iter().filter_map(|line| line.rest.get("view")?["term"].as_u64()).max().unwrap();
    assert!(trace.len() <= 150 && term <= 6, "{} events, term {term}", trace.len());

    // A branch keeps the run up to its event, so every branch after the violation includes it.
    let tally = Branches::of(&system, &small, &options, &outcome).unwrap().tally(trace.len() - 1);
    assert_eq!(tally.broken, tally.runs);
}
