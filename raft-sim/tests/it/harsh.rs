//! Tests of the `harsh` profile: the targets and timing of its faults, and the checks of a strict
//! run.

use std::ops::Range;

use raft_sim::{
    oracle::{Rule, coverage::Point},
    outcome::{RunOptions, Verdict},
    process::core::Core,
    schedule::{
        Fault, Operation, Schedule, TimedFault,
        plan::AxisId,
        strike::{Demand, LogBytes, Moment, Oddity, Strike},
        swarm,
    },
    system::System,
};

fn generated(profile: &str, seed: u64) -> Schedule {
    swarm::schedule(swarm::plan(profile, seed).unwrap(), seed, "core")
}

/// Returns a schedule of the `calm` profile with only `faults` added.
fn calm_with(seed: u64, faults: impl IntoIterator<Item = Fault>) -> Schedule {
    let mut schedule = generated("calm", seed);
    let at_ns = schedule.heal_at_ns / 4;
    schedule.faults =
        (1..).zip(faults).map(|(id, fault)| TimedFault { id, at_ns, fault }).collect();
    schedule
}

#[test]
fn faults_also_hit_nodes_that_join_later() {
    let mut struck = 0;
    for seed in 0..200 {
        let schedule = generated("harsh", seed);
        assert_eq!(schedule.check(), Ok(()), "seed {seed}");
        let voters = u64::from(schedule.plan.voters);
        struck += schedule
            .faults
            .iter()
            .filter(|timed| match &timed.fault {
                Fault::Kill { node, .. } | Fault::Pause { node, .. } => *node > voters,
                Fault::PowerLoss { nodes, .. } => nodes.iter().any(|node| *node > voters),
                Fault::Cut { links, .. } => links.iter().any(|(from, _)| *from > voters),
                _ => false,
            })
            .count();
    }
    assert!(struck > 500, "{struck}");
}

#[test]
fn a_schedule_of_the_profile_is_read_as_it_was_written() {
    for seed in 0..50 {
        let schedule = generated("harsh", seed);
        let text = raft_json::to_string(&schedule).unwrap();
        assert_eq!(raft_json::from_str::<Schedule>(&text).unwrap(), schedule);
    }
}

#[test]
fn a_fault_strikes_at_its_moment_and_once() {
    let moment = Moment::ProposalAccepted;
    let node = 0;
    let for_ns = 1_000_000;
    let strikes = [(Strike::Kill, AxisId::Crash), (Strike::PowerLoss, AxisId::PowerLoss)];

    for (strike, axis) in strikes {
        for after_outputs in [0, 1, 64] {
            let fault = Fault::AtMoment { moment, node, after_outputs, strike, for_ns };
            let outcome = System::of::<Core>().run(&calm_with(3, [fault]), &RunOptions::default());
            assert_eq!(outcome.verdict, Verdict::Clean);
            assert_eq!(outcome.stats.axes[axis as usize].injected, 1);
        }
    }
}

#[test]
fn a_rush_removes_the_think_time_of_clients() {
    let moment = Moment::ProposalAccepted;
    let strike = Strike::Rush;
    let duration = |for_ns| {
        let fault = Fault::AtMoment { moment, node: 0, after_outputs: 0, strike, for_ns };
        let outcome = System::of::<Core>().run(&calm_with(3, [fault]), &RunOptions::default());
        assert_eq!(outcome.verdict, Verdict::Clean);
        outcome.stats.virtual_ns
    };
    assert!(duration(60_000_000_000) < duration(0));
}

#[test]
fn a_correct_group_passes_the_health_and_restart_checks() {
    assert_healthy_during_upkeep(1);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_correct_groups_pass_the_health_and_restart_checks() {
    assert_healthy_during_upkeep(20);
}

fn assert_healthy_during_upkeep(seeds: u64) {
    let upkeep = [
        Operation::Transfer { to: 0, replace: false },
        Operation::TakeSnapshot,
        Operation::Transfer { to: 0, replace: false },
    ];
    let upkeep = upkeep.map(|what| Fault::Upkeep { node: 0, what });

    for seed in 0..seeds {
        let strict = Fault::Strict { also: Vec::new() };
        let schedule = calm_with(seed, [strict].into_iter().chain(upkeep.clone()));
        let outcome = System::of::<Core>().run(&schedule, &RunOptions::default());
        assert_eq!(outcome.verdict, Verdict::Clean, "seed {seed}");

        let checks = &outcome.stats.checks;
        let healthy = checks[Rule::Healthy as usize];
        let restart = checks[Rule::SameAfterRestart as usize];
        assert!(healthy > 1 && restart >= u64::from(schedule.plan.voters), "{checks:?}");
    }
}

/// Asserts that each coverage point in `marks` is hit by at least one `harsh` seed whose schedule
/// satisfies `is_relevant`.
fn assert_all_hit(marks: &[Point], seeds: Range<u64>, is_relevant: impl Fn(&Schedule) -> bool) {
    let mut hits = vec![0; marks.len()];
    for seed in seeds {
        let schedule = generated("harsh", seed);
        // `is_relevant` may have assertions of its own, so it sees every schedule.
        if !is_relevant(&schedule) || !hits.contains(&0) {
            continue;
        }

        let outcome = System::of::<Core>().run(&schedule, &RunOptions::default());
        for (hits, mark) in hits.iter_mut().zip(marks) {
            *hits += outcome.stats.marks[*mark as usize].min(1);
        }
    }
    assert!(hits.iter().all(|runs| *runs > 0), "{marks:?} in {hits:?} runs");
}

#[test]
fn limits_in_bytes_decide_what_is_kept_and_when_a_snapshot_is_due() {
    let limited = |schedule: &Schedule| {
        let byte_limits = |timed: &TimedFault| match timed.fault {
            Fault::Unlike { how: Oddity::LogBytes(LogBytes { keep, retained, .. }), .. } => {
                Some((keep, retained))
            }
            _ => None,
        };
        let limits: Vec<_> = schedule.faults.iter().filter_map(byte_limits).collect();
        assert!(limits.len() < 2 || limits.iter().any(|limit| *limit != limits[0]), "{limits:?}");
        !limits.is_empty()
    };

    let marks = [Point::SnapshotForBytes, Point::LogCutForBytes, Point::LeftBehindForBytes];
    assert_all_hit(&marks, 0..400, limited);
}

/// The coverage gate requires these points only of large campaigns.
#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn the_default_range_reaches_the_rare_coverage_points() {
    for mark in [Point::AckAboveHoleLost, Point::SnapshotResumed, Point::TransferCancelled] {
        let is_hit = |seed| {
            let outcome =
                System::of::<Core>().run(&generated("harsh", seed), &RunOptions::default());
            outcome.stats.marks[mark as usize] > 0
        };
        assert!((0..1_000).any(is_hit), "{mark:?}");
    }
}

#[test]
fn snapshots_are_sent_in_chunks_and_resume_after_a_restart() {
    let marks = [Point::SnapshotInChunks, Point::SnapshotResumed];
    let mut hits = [0; 2];
    for seed in 0..50 {
        let mut plan = swarm::plan("smoke", seed).unwrap();
        let axes = [AxisId::Snapshots, AxisId::Crash, AxisId::PowerLoss];
        plan.keep_only(&axes);
        plan.axes = axes.iter().map(|axis| axis.name().to_owned()).collect();
        plan.voters = 3;
        plan.snapshots.every_entries = 8;
        plan.snapshots.keep_entries = 1;
        plan.timed.crash_gap_ns = 1_000_000_000;
        plan.timed.down_max_ns = 2_000_000_000;

        let mut schedule = swarm::schedule(plan, seed, "core");
        let how = Oddity::LogBytes(LogBytes { keep: 1, retained: 1, growth: 0 });
        let unlike = (1..=3).map(|node| Fault::Unlike { node, how });
        let faults = unlike.chain([Fault::Chunks { bytes: 8, window: 1 }]);
        let at_start =
            (1 << 20..).zip(faults).map(|(id, fault)| TimedFault { id, at_ns: 0, fault });
        schedule.faults.splice(0..0, at_start);

        let outcome = System::of::<Core>().run(&schedule, &RunOptions::default());
        assert_eq!(outcome.verdict, Verdict::Clean, "seed {seed}");
        for (hits, mark) in hits.iter_mut().zip(marks) {
            *hits += outcome.stats.marks[mark as usize];
        }
    }

    assert!(hits.iter().all(|hits| *hits > 0), "{marks:?}: {hits:?}");
}

#[test]
fn running_members_are_checked_while_another_is_down() {
    let keeps_a_quorum = |seed: &u64| generated("calm", *seed).plan.voters >= 3;
    assert_progress_is_checked((0..20).filter(keeps_a_quorum).take(2));
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn running_members_of_many_groups_are_checked_while_another_is_down() {
    assert_progress_is_checked(0..20);
}

fn assert_progress_is_checked(seeds: impl Iterator<Item = u64>) {
    let strict = |also| Fault::Strict { also };
    let kill = Fault::Kill { node: 1, down_ns: 1 << 40, again_after_ns: 0 };
    let mut checks = [0, 0];
    for seed in seeds {
        for (checks, also) in checks.iter_mut().zip([vec![], vec![Demand::Progress]]) {
            let schedule = calm_with(seed, [strict(also), kill.clone()]);
            let outcome = System::of::<Core>().run(&schedule, &RunOptions::default());
            assert_eq!(outcome.verdict, Verdict::Clean, "seed {seed}");
            *checks += outcome.stats.checks[Rule::Healthy as usize];
        }
    }
    assert!(checks[1] > checks[0], "{checks:?}");
}

#[test]
fn any_coverage_point_can_trigger_a_fault() {
    let crashes_of_leaders = |name: &str| {
        let fault = raft_json::json!({"kind": "at-moment", "moment": name, "after_outputs": 0, "strike": "kill", "for_ns": 1000});
        let fault: Fault = raft_json::from_value(fault).unwrap();
        assert_eq!(raft_json::json!(fault)["moment"], name);

        let transfer = Fault::Operate {
            node: Fault::TO_LEADER,
            what: Operation::Transfer { to: 0, replace: false },
        };
        let mut schedule = calm_with(1, [fault, transfer]);
        schedule.faults[0].at_ns = 0;
        let outcome = System::of::<Core>().run(&schedule, &RunOptions::default());
        assert_eq!(outcome.verdict, Verdict::Clean);
        outcome.stats.hits(Point::LeaderCrashed)
    };

    assert_eq!(crashes_of_leaders("transfer-asked"), 1);
    assert_eq!(crashes_of_leaders("write-failed"), 0);
}
