//! Tests that run complete simulations of the naive Raft implementation and of `raft-core`.

use raft_core::{LogIndex, NodeId, Role, Term};

use super::observe::{Watch, differ};
use crate::{
    fault::fates::Fates,
    naive::Bug,
    oracle::{OracleLevel, OracleSetup, Oracles, coverage::Point},
    outcome::{RunOptions, RunOutcome, Verdict},
    process::{Changed, NodeView, PeerView, Promises},
    schedule::{Exception, MessageId, Schedule, axes::AxisFilter, plan::AxisId, swarm},
    system::System,
    trace::diff,
    workload::kv::Call,
};

fn naive() -> System {
    Bug::None.as_system()
}

fn run_core(schedule: &Schedule) -> RunOutcome {
    System::of::<crate::process::core::Core>().run(schedule, &RunOptions::default())
}

fn generate(profile: &str, seed: u64) -> Schedule {
    let plan = swarm::plan(profile, seed).unwrap();
    swarm::schedule(plan, seed, "naive")
}

/// Returns a schedule without any faults.
fn calm(seed: u64) -> Schedule {
    let mut schedule = generate("smoke", seed);
    schedule.faults.clear();
    schedule.drawn = false;
    schedule.plan.axes.clear();
    schedule.plan.knobs.election_jitter_ns = schedule.plan.knobs.election_ns;
    schedule.core = (1..=u64::from(schedule.plan.voters)).collect();
    schedule
}

#[test]
fn a_schedule_without_voters_is_rejected() {
    let mut schedule = calm(1);
    schedule.plan.voters = 0;
    let outcome = naive().run(&schedule, &RunOptions::default());
    let Verdict::Internal(why) = outcome.verdict else { panic!("{:?}", outcome.verdict) };
    assert!(why.contains("plan.voters"), "{why}");
}

#[track_caller]
fn assert_clean(seed: u64, outcome: &RunOutcome) {
    assert_eq!(outcome.verdict, Verdict::Clean, "seed {seed} {:?}", outcome.stats);
}

#[test]
fn calm_runs_are_clean() {
    for seed in 0..20 {
        let schedule = calm(seed);
        let outcome = naive().run(&schedule, &RunOptions::default());
        assert_clean(seed, &outcome);
        assert_eq!(outcome.stats.unknown_ops, 0, "seed {seed}");
        assert!(outcome.stats.commits > 0, "seed {seed}");
    }
}

#[test]
fn faulty_runs_are_clean() {
    assert_naive_is_clean(3);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_faulty_runs_are_clean() {
    assert_naive_is_clean(200);
}

fn assert_naive_is_clean(seeds: u64) {
    for seed in 0..seeds {
        let schedule = generate("default", seed);
        let outcome = naive().run(&schedule, &RunOptions::default());
        assert_clean(seed, &outcome);
    }
}

/// Runs two schedules with tracing and returns both outcomes.
fn run_traced(original: &Schedule, changed: &Schedule) -> (RunOutcome, RunOutcome) {
    let options = RunOptions { trace: true, ..RunOptions::default() };
    (naive().run(original, &options), naive().run(changed, &options))
}

/// Returns the length of the common prefix of two traces, including their digests.
fn common_prefix_len(original: &RunOutcome, changed: &RunOutcome) -> usize {
    original.trace.iter().zip(&changed.trace).take_while(|(a, b)| diff::is_same(a, b)).count()
}

#[test]
fn one_payload_byte_changes_the_digest_from_there_on() {
    let schedule = calm(4);
    let mut edited = schedule.clone();
    let index = edited.ops.iter().position(|op| matches!(op.call, Call::Put { .. })).unwrap();
    if let Call::Put { value, .. } = &mut edited.ops[index].call {
        *value ^= 1;
    }

    let (original, changed) = run_traced(&schedule, &edited);

    assert_ne!(original.digest, changed.digest);
    let at = common_prefix_len(&original, &changed);
    assert_eq!(
        original.trace[at].ev, "request",
        "the request with the payload is the first to differ"
    );
    for (a, b) in original.trace.iter().zip(&changed.trace).skip(at) {
        assert_ne!(a.d, b.d, "event {}", a.i);
    }
}

#[test]
fn one_nanosecond_of_delay_changes_the_digest_from_there_on() {
    let schedule = calm(5);
    let options = RunOptions { trace: true, ..RunOptions::default() };
    let original = naive().run(&schedule, &options);

    // Identify the first delivered message from its trace line.
    let line = original.trace.iter().find(|line| line.ev == "deliver").unwrap();
    let number = |name: &str| line.rest[name].as_u64().unwrap();
    let kind = match line.rest["kind"].as_str().unwrap() {
        "pre-vote" => 1,
        "request-vote" => 3,
        other => panic!("the first message is a {other}"),
    };
    let id = MessageId {
        from: number("from"),
        to: line.n,
        kind,
        term: number("term"),
        first: number("first"),
        last: number("last"),
        nth: 0,
    };

    let mut fates = Fates::new(&schedule, false);
    let delay = fates.message(&id, 0).delay_ns;
    let mut edited = schedule.clone();
    edited.exceptions.push(Exception::Message {
        id,
        lost: false,
        delay_ns: Some(delay + 1),
        copies_ns: Vec::new(),
    });
    let changed = naive().run(&edited, &options);

    let at = common_prefix_len(&original, &changed);
    assert_eq!(changed.trace[at].ev, "deliver");
    assert_eq!(changed.trace[at].t, original.trace[at].t + 1);
    assert_ne!(original.digest, changed.digest);
}

#[test]
fn the_order_of_two_completions_changes_the_digest() {
    // If two writes of a node complete in the opposite order, the digest must differ.
    let mut schedule = calm(6);
    schedule.plan.disk.reorder = true;
    schedule.plan.disk.latency_mean_ns = schedule.plan.knobs.election_ns / 50;
    let options = RunOptions { trace: true, materialise: true, ..RunOptions::default() };

    let original = naive().run(&schedule, &options);
    schedule.plan.disk.reorder = false;
    let changed = naive().run(&schedule, &options);

    assert!(original.stats.axes[AxisId::DiskReorder as usize].injected > 0);
    assert_eq!(changed.stats.axes[AxisId::DiskReorder as usize].injected, 0);
    assert_ne!(original.digest, changed.digest);
}

#[test]
fn every_field_of_a_view_changes_the_digest() {
    let base = NodeView { peers: vec![peer()], ..NodeView::default() };
    let edits: [fn(&mut NodeView); 16] = [
        |view| view.role = Role::Candidate,
        |view| view.term = Term(9),
        |view| view.vote = Some(NodeId(2)),
        |view| view.leader = Some(NodeId(2)),
        |view| view.last.term = Term(1),
        |view| view.last.index = LogIndex(1),
        |view| view.durable = LogIndex(1),
        |view| view.commit = LogIndex(1),
        |view| view.applied = LogIndex(1),
        |view| view.halted = true,
        |view| view.peers[0].matched = LogIndex(7),
        |view| view.peers[0].next = LogIndex(7),
        |view| view.peers[0].inflight = 7,
        |view| view.peers[0].inflight_bytes = 7,
        |view| view.peers.clear(),
        |view| view.loads.reads.0 = 7,
    ];
    let digest = |view: &NodeView, changed: Changed| {
        let mut watch = watch();
        watch.digest_view(NodeId(1), changed, view);
        watch.digest.value()
    };

    for (at, edit) in edits.iter().enumerate() {
        let mut edited = base.clone();
        edit(&mut edited);
        let changed = differ(&base, &edited);
        assert_ne!(changed, Changed::default(), "edit {at} was not detected");
        assert_ne!(digest(&edited, changed), digest(&base, changed), "edit {at} kept the digest");
    }
}

fn peer() -> PeerView {
    PeerView {
        peer: NodeId(1),
        matched: LogIndex(1),
        next: LogIndex(2),
        inflight: 0,
        inflight_bytes: 0,
    }
}

fn watch() -> Watch {
    let voters = [NodeId(1)];
    let setup = OracleSetup {
        voters: &voters,
        promises: Promises::ALL,
        without: &[],
        level: OracleLevel::None,
        clock_error_ppm: 1_000,
    };
    Watch::new(Oracles::new(setup), false)
}

#[test]
fn a_panic_of_the_system_is_a_verdict() {
    let schedule = calm(1);
    let outcome = Bug::Panics.as_system().run(&schedule, &RunOptions::default());
    let Verdict::Panic { message, node, event, .. } = outcome.verdict else {
        panic!("{:?}", outcome.verdict)
    };
    assert!(message.contains("planted"), "{message}");
    assert!(node > 0);
    assert!(event > 0);
}

#[test]
fn a_run_is_a_function_of_its_schedule() {
    assert_runs_repeat(2);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_runs_are_functions_of_their_schedules() {
    assert_runs_repeat(10);
}

fn assert_runs_repeat(seeds: u64) {
    for seed in 0..seeds {
        let schedule = generate("default", seed);
        let options = RunOptions { materialise: true, ..RunOptions::default() };
        let first = naive().run(&schedule, &options);
        let second = naive().run(&schedule, &RunOptions::default());
        assert_eq!(first.digest, second.digest, "seed {seed}");
        assert_eq!(first.checkpoints, second.checkpoints, "seed {seed}");
        let third = naive().run(&first.materialised.unwrap(), &RunOptions::default());
        assert_eq!(first.digest, third.digest, "seed {seed}, materialised");
    }
}

#[test]
fn faulty_runs_of_the_core_are_clean() {
    assert_core_is_clean(4);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_faulty_runs_of_the_core_are_clean() {
    assert_core_is_clean(300);
}

/// Runs `raft-core` under the default fault profile.
fn assert_core_is_clean(seeds: u64) {
    for seed in 0..seeds {
        let plan = swarm::plan("default", seed).unwrap();
        let schedule = swarm::schedule(plan, seed, "core");
        let outcome = run_core(&schedule);
        assert_clean(seed, &outcome);
    }
}

/// The only kinds of fault in some runs of `raft-core`, and the number of those runs.
#[derive(Clone, Copy)]
struct FaultMix {
    axes: &'static [AxisId],
    seeds: u64,
}

const VERSIONS: FaultMix =
    FaultMix { axes: &[AxisId::MixedVersions, AxisId::Poison, AxisId::Crash], seeds: 120 };
const RECOVERY: FaultMix =
    FaultMix { axes: &[AxisId::Recovery, AxisId::Crash, AxisId::Snapshots], seeds: 150 };
const ADMISSION: FaultMix =
    FaultMix { axes: &[AxisId::Admission, AxisId::Delay, AxisId::Crash], seeds: 80 };
const PRESSURE: FaultMix =
    FaultMix { axes: &[AxisId::StorePressure, AxisId::Unreachable, AxisId::Partition], seeds: 60 };
const DISABLING: FaultMix = FaultMix { axes: &[AxisId::Disable, AxisId::Crash], seeds: 80 };
const CONDITIONS: FaultMix =
    FaultMix { axes: &[AxisId::ConditionalChanges, AxisId::SnapshotPolicy], seeds: 60 };
const FOUNDING: FaultMix = FaultMix {
    axes: &[AxisId::Founding, AxisId::PowerLoss, AxisId::Membership, AxisId::Snapshots],
    seeds: 60,
};

impl FaultMix {
    /// Runs `seed`, which must be clean.
    fn run(self, seed: u64) -> RunOutcome {
        let choice = AxisFilter { only: self.axes.to_vec(), without: Vec::new() };
        let plan = swarm::plan_with("smoke", seed, &choice).unwrap();
        let outcome = run_core(&swarm::schedule(plan, seed, "core"));
        assert_clean(seed, &outcome);
        outcome
    }
}

/// Runs the seeds of `mix` until each of `marks` has been hit.
#[track_caller]
fn assert_covered(mix: FaultMix, marks: &[Point]) {
    let mut missing = marks.to_vec();
    for seed in 0..mix.seeds {
        let outcome = mix.run(seed);
        missing.retain(|mark| outcome.stats.marks[*mark as usize] == 0);
        if missing.is_empty() {
            return;
        }
    }
    panic!("{missing:?} were never hit in {} seeds", mix.seeds);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn all_seeds_of_each_mix_of_faults_are_clean() {
    for mix in [VERSIONS, RECOVERY, ADMISSION, PRESSURE, DISABLING, CONDITIONS, FOUNDING] {
        for seed in 0..mix.seeds {
            mix.run(seed);
        }
    }
}

/// The scenario comes from toniq Raft.
#[test]
fn mixed_version_runs_cover_upgrades_downgrades_and_unknown_entries() {
    assert_covered(
        VERSIONS,
        &[
            Point::NodeUpgraded,
            Point::NodeDowngraded,
            Point::VersionsMixed,
            Point::MessageNotInVersion,
            Point::LevelRaised,
            Point::MachineFailed,
            Point::EntrySkipped,
            Point::UnknownEntryStopped,
        ],
    );
}

#[test]
fn a_node_that_lost_its_disk_votes_again_with_a_new_incarnation() {
    assert!((0..60).any(|seed| replaced_disks(seed) > 0));
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_nodes_that_lost_their_disks_vote_again() {
    let replaced: u64 = (0..60).map(replaced_disks).sum();
    assert!(replaced > 10, "{replaced}");
}

/// Runs `seed` with at most one fault, and returns the number of disks that were replaced.
fn replaced_disks(seed: u64) -> u64 {
    let choice = AxisFilter { only: vec![AxisId::Replace, AxisId::Hold], without: Vec::new() };
    let plan = swarm::plan_with("smoke", seed, &choice).unwrap();
    let mut schedule = swarm::schedule(plan, seed, "core");
    schedule.faults.truncate(1);

    let outcome = run_core(&schedule);
    assert_clean(seed, &outcome);
    outcome.stats.marks[Point::DiskReplaced as usize]
}

#[test]
fn excluded_nodes_do_not_disrupt_a_recovered_cluster() {
    let marks = [
        Point::MajorityGivenUp,
        Point::AcknowledgedWriteGivenUp,
        Point::OtherEpochHeard,
        Point::OldEpochLed,
    ];
    assert_covered(RECOVERY, &marks);
}

#[test]
fn requests_rejected_by_admission_limits_have_no_effect() {
    let marks = [
        Point::ProposalWaited,
        Point::ProposalKept,
        Point::KeptProposalRefused,
        Point::DeadlinePassed,
        Point::ProposalQueueFull,
        Point::ReadQueueFull,
    ];
    assert_covered(ADMISSION, &marks);
}

#[test]
fn the_cluster_survives_full_stores_failed_writes_and_unreachable_peers() {
    let marks = [
        Point::StoreWasFull,
        Point::WriteFailed,
        Point::UnreachableInTruth,
        Point::UnreachableInError,
    ];
    assert_covered(PRESSURE, &marks);
}

#[test]
fn a_disabled_node_is_silent_until_it_is_enabled() {
    let marks = [
        Point::TakenOutOfService,
        Point::OutOfServiceAfterRestart,
        Point::PutBackIntoService,
        Point::ShutDown,
    ];
    assert_covered(DISABLING, &marks);
}

#[test]
fn runs_cover_conditional_changes_and_requested_snapshots() {
    assert_covered(CONDITIONS, &[Point::ChangeExpected, Point::ChangeForced, Point::SnapshotAsked]);
}

#[test]
fn a_group_is_bootstrapped_node_by_node_and_each_disk_can_be_forked() {
    assert_covered(FOUNDING, &[Point::GroupFounded, Point::FoundingCameLate, Point::DiskForked]);
}

#[test]
fn faults_that_need_an_operator_are_skipped_on_the_naive_system() {
    let axes = [AxisId::MixedVersions, AxisId::Poison, AxisId::Replace, AxisId::Recovery];
    let choice = AxisFilter { only: axes.to_vec(), without: Vec::new() };
    let plan = swarm::plan_with("smoke", 3, &choice).unwrap();
    let outcome = naive().run(&swarm::schedule(plan, 3, "naive"), &RunOptions::default());

    assert_clean(3, &outcome);
    let counts = axes.map(|axis| outcome.stats.axes[axis as usize]);
    assert!(counts.iter().all(|count| count.injected == 0), "{counts:?}");
    assert!(counts.iter().any(|count| count.refused > 0), "{counts:?}");
}

/// In generated runs without faults, every operation must complete with a known outcome, and the
/// leader must never change.
#[test]
fn generated_calm_runs_have_one_leader_and_no_unknown_outcome() {
    assert_calm_runs_are_calm(2);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_calm_runs_have_one_leader_and_no_unknown_outcome() {
    assert_calm_runs_are_calm(usize::MAX);
}

fn assert_calm_runs_are_calm(runs_max: usize) {
    let plans = (0..400).map(|seed| (seed, swarm::plan("default", seed).unwrap()));
    let calm: Vec<_> = plans.filter(|(_, plan)| plan.stratum == "calm").collect();
    assert!(calm.len() >= 10, "{} calm runs of 400", calm.len());

    for (seed, plan) in calm.into_iter().take(runs_max) {
        let outcome = run_core(&swarm::schedule(plan, seed, "core"));
        assert_clean(seed, &outcome);
        assert_eq!(outcome.stats.unknown_ops, 0, "seed {seed}");
        assert_eq!(outcome.stats.terms, 1, "seed {seed}: the leader changed");
    }
}
