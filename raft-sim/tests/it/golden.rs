//! Checks that stored runs of `raft-core` keep their digests and that every schedule in the
//! regression corpus passes.
//!
//! Within one release, a seed must produce the same run on every host, in both debug and release
//! builds. These tests replay stored traces in the current build, and CI also runs them in a
//! release build.

use std::path::{Path, PathBuf};

use raft_sim::{
    outcome::{RunOptions, RunOutcome, Verdict},
    process::core::Core,
    replay::replay_trace,
    schedule::{Schedule, swarm},
    system::System,
    trace::{document::read_schedule, read::read_trace, record::Trace, write::write_trace},
};

/// The profile and seed of each stored trace.
const STORED: &[(&str, u64)] = &[("smoke", 4), ("smoke", 6), ("smoke", 7)];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/traces/core")
}

fn file(profile: &str, seed: u64) -> PathBuf {
    root().join(format!("{profile}-{seed}.trace.jsonl"))
}

fn generated(profile: &str, seed: u64) -> Schedule {
    let plan = swarm::plan(profile, seed).expect("a known profile");
    swarm::schedule(plan, seed, "core")
}

fn run(schedule: &Schedule, options: &RunOptions) -> RunOutcome {
    System::of::<Core>().run(schedule, options)
}

#[test]
fn stored_traces_of_the_core_replay_to_their_digest() {
    let options = RunOptions { trace: true, materialise: true, ..RunOptions::default() };
    for &(profile, seed) in STORED {
        let path = file(profile, seed);
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            let outcome = run(&generated(profile, seed), &options);
            let schedule = outcome.materialised.clone().expect("`materialise` is set");
            let trace = Trace::of_run(&System::of::<Core>(), &schedule, &options, &outcome);
            std::fs::create_dir_all(root()).expect("the directory can be created");
            std::fs::write(&path, write_trace(&trace)).expect("a trace is written");
        }

        let bytes = std::fs::read(&path).expect("the stored trace exists");
        let trace = read_trace(&bytes).expect("the stored trace is valid");
        let system = System::of::<Core>();
        let replayed = replay_trace(&system, &trace, &RunOptions::default()).expect("a schedule");
        let divergence = replayed.divergence.map(|at| at.to_string());
        assert!(
            replayed.exact,
            "{} replays differently: {}\nrerun:  cargo run -p raft-sim -- replay {}\naccept: cargo \
             bless -p raft-sim --test it golden (give the reason in the commit)",
            path.display(),
            divergence.as_deref().unwrap_or("only the digest differs"),
            path.display(),
        );
        assert_eq!(replayed.outcome.verdict, Verdict::Clean, "{}", path.display());
        assert_eq!(replayed.outcome.fates.applied, replayed.outcome.fates.listed);
        assert!(replayed.outcome.fates.listed > 0, "the stored run must contain faults");

        // The seed must also still generate the same run.
        assert_eq!(
            run(&generated(profile, seed), &RunOptions::default()).digest,
            replayed.outcome.digest
        );
    }
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it, and .ci/simulate does without debug assertions"]
fn the_corpus_is_clean() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus/regress");
    let mut seen = 0;
    for entry in std::fs::read_dir(&corpus).expect("the corpus is there") {
        let path = entry.expect("a readable directory").path().join("schedule.json");
        let bytes = std::fs::read(&path).expect("each finding has its schedule");
        let schedule = read_schedule(&bytes).expect("a schedule");
        let system = match &*schedule.system {
            #[cfg(feature = "layer")]
            "layer" => raft_sim::layer::system(),
            #[cfg(not(feature = "layer"))]
            "layer" => continue,
            #[cfg(feature = "runtime")]
            "runtime" => raft_sim::runtime::system(),
            #[cfg(not(feature = "runtime"))]
            "runtime" => continue,
            _ => System::of::<Core>(),
        };

        let outcome = system.run(&schedule, &RunOptions::default());
        assert_eq!(
            outcome.verdict,
            Verdict::Clean,
            "rerun: cargo run --release -p raft-sim -- replay {}",
            path.display()
        );
        let ignored = outcome.stats.driver.ignored_exceptions;
        assert_eq!(ignored, 0, "{} no longer describes its run", path.display());
        seen += 1;
    }

    assert!(seen > 0, "an empty corpus shows nothing");
}

#[test]
#[cfg(feature = "layer")]
#[should_panic(expected = "of the `exceptions`, which this system does not support")]
fn an_old_schedule_of_the_layer_runs_but_does_not_pass_for_its_recorded_run() {
    let schedule = include_str!("../../testdata/schedules/layer-on-bare-nodes.json");
    raft_sim::check::replay(&raft_sim::layer::system(), schedule, &[]);
}

#[test]
fn a_voter_that_a_leader_contacts_before_its_bootstrap_still_counts() {
    let bytes = include_bytes!("../../testdata/missed-bootstrap.json");
    let schedule = read_schedule(bytes).expect("a schedule");

    let outcome = System::of::<Core>().run(&schedule, &RunOptions::default());
    assert_eq!(outcome.verdict, Verdict::Clean);
}

/// A learner is promoted at once, and crashes before it has stored the snapshot with which it caught up.
/// Its node reports no right to vote meanwhile, so the group cannot spare the disk that the schedule destroys.
#[test]
fn a_voter_that_has_caught_up_only_in_memory_does_not_justify_a_lost_disk() {
    let bytes = include_bytes!("../../testdata/caught-up-in-memory.json");
    let schedule = read_schedule(bytes).expect("a schedule");
    let verdict = System::of::<Core>().run(&schedule, &RunOptions::default()).verdict;

    assert_eq!(verdict, Verdict::Clean);
}

#[track_caller]
fn assert_lacks_quorum(schedule: &[u8]) {
    let schedule = read_schedule(schedule).expect("a schedule");
    let verdict = System::of::<Core>().run(&schedule, &RunOptions::default()).verdict;

    let Verdict::Excused(reason) = verdict else { panic!("{verdict:?}") };
    assert!(reason.starts_with("the healed nodes have no quorum"), "{reason}");
}

/// One of four voters loses its disk, and a learner that has not caught up is promoted to be another.
#[test]
fn a_voter_that_has_not_caught_up_does_not_replace_a_lost_one() {
    assert_lacks_quorum(include_bytes!("../../testdata/early-voter-and-lost-disk.json"));
}

/// Only one of the two remaining voters has the promotion, so the other needs its vote but has the
/// shorter log.
#[test]
fn an_older_configuration_does_not_help_a_node_that_cannot_win() {
    assert_lacks_quorum(include_bytes!("../../testdata/early-voter-on-the-longest-log.json"));
}

/// A server starts from a directory that is exactly as it was at an earlier time.
#[cfg(feature = "runtime")]
#[test]
fn a_rollback_without_a_trace_counts_as_lost_data_and_not_as_a_violation() {
    let bytes = include_bytes!("../../testdata/rollbacks/rollback-revives-a-deleted-group.json");
    let schedule = read_schedule(bytes).expect("a schedule");
    let verdict = raft_sim::runtime::system().run(&schedule, &RunOptions::default()).verdict;

    let Verdict::Excused(reason) = verdict else { panic!("{verdict:?}") };
    assert!(reason.starts_with("data was lost in a rollback"), "{reason}");
}

#[test]
fn every_zoo_patch_expects_a_rule_that_exists() {
    let zoo = Path::new(env!("CARGO_MANIFEST_DIR")).join("zoo");
    let entries = [zoo.join("unseen"), zoo].map(|directory| directory.read_dir().unwrap());
    let paths = entries.into_iter().flatten().map(|entry| entry.unwrap().path());

    for path in paths.filter(|path| path.is_file()) {
        let patch: toml::Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
        let id = patch["oracle"].as_str().unwrap();
        let rule = raft_sim::oracle::Rule::from_id(id);
        assert!(rule.is_some(), "{}: no rule is named `{id}`", path.display());
    }
}
