//! Tests that findings are never lost, and that their saved schedules test as much as the original
//! seed.

use std::fs;

use raft_sim::{
    fuzz::recipe::Recipe,
    naive::{Bug, systems},
    outcome::RunOptions,
    schedule::{axes::AxisFilter, plan::AxisId},
    trace::document::read_schedule,
};

use crate::cli_run::{at, count_at, run};

const BUGGY: &str = "naive+half-is-majority";

#[test]
fn a_finding_is_printed_even_if_it_cannot_be_saved() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("findings"), "a file in the way").unwrap();

    let fuzz = format!("fuzz --system {BUGGY} --profile smoke --runs 20 --fail-fast");
    let ran = run(dir.path(), &fuzz);
    assert_eq!(ran.code, Some(1), "{ran:?}");
    let finding_at = ran.err.find("FOUND ").expect(&ran.err);
    let error_at = ran.err.find("cannot write").expect(&ran.err);
    assert!(finding_at < error_at && ran.err.contains("rs1:smoke:"), "{ran:?}");
    assert!(ran.err.contains("BROKEN: ") && ran.out.contains("BROKEN: "), "{ran:?}");

    // The suggested command must work without any saved file.
    let args = ran.reproduction_args();
    assert!(args.starts_with("run --seed "), "{args}");
    assert_eq!(run(dir.path(), args).code, Some(1), "{args}");
}

/// Uses a directory under `/proc`, which even root cannot create.
#[cfg(target_os = "linux")]
#[test]
fn the_verdict_is_printed_even_if_the_output_directory_is_unwritable() {
    let dir = tempfile::tempdir().unwrap();
    let buggy = format!("--system {BUGGY} --profile smoke");
    let found = run(dir.path(), &format!("fuzz {buggy} --runs 20 --json --quiet")).json();
    let seed = at(&found, "/findings/0/seeds/0");
    fs::rename(dir.path().join("findings"), dir.path().join("old")).unwrap();

    for (args, code, expected) in [
        (format!("run {buggy} --seed {seed}"), 1, "BROKEN: "),
        (format!("shrink {buggy} --seed {seed}"), 6, "BROKEN: "),
        ("merge old".to_owned(), 1, "BROKEN: "),
    ] {
        let ran = run(dir.path(), &format!("{args} --out /proc/raft-sim-out"));
        assert_eq!(ran.code, Some(code), "{args}: {ran:?}");
        assert!(ran.out.contains(expected), "{args}: {ran:?}");
        let refused = ran.err.matches("cannot write `/proc/raft-sim-out").count();
        assert_eq!(refused, 1, "{args}: {ran:?}");
    }
}

#[test]
fn two_campaigns_in_one_directory_keep_their_files_apart() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = format!("fuzz --system {BUGGY} --profile smoke --shrink-events 0 --quiet --out out");
    let first = run(dir.path(), &format!("{fuzz} --seeds 0..30 --json")).json();
    let fingerprint = at(&first, "/findings/0/fingerprint").as_str().unwrap();
    let read = |name: &str| fs::read(dir.path().join("out").join(name)).unwrap();
    let files = [
        format!("findings/{fingerprint}/schedule.json"),
        format!("findings/{fingerprint}/trace.jsonl"),
    ];
    let before = files.clone().map(|name| read(&name));

    let second = run(dir.path(), &format!("{fuzz} --seeds 100..130 --json")).json();
    assert_eq!(files.map(|name| read(&name)), before);
    let findings = at(&second, "/findings").as_array().unwrap();
    let same = findings.iter().find(|finding| finding["fingerprint"] == fingerprint).unwrap();
    let wanted = format!("out/findings/{fingerprint}-2/schedule.json");
    assert_eq!(at(same, "/schedule"), wanted.as_str());
    let parse = |name| raft_json::from_slice::<raft_json::Value>(&read(name)).unwrap();
    assert_eq!(at(&parse("report.json"), "/seeds/0/0"), 100);
    assert_eq!(at(&parse("report-2.json"), "/seeds/0/0"), 0);

    // Repeating the first fuzz campaign reuses its directory instead of creating a third.
    run(dir.path(), &format!("{fuzz} --seeds 0..30"));
    assert!(!dir.path().join(format!("out/findings/{fingerprint}-3")).exists());
}

#[test]
fn complete_means_that_all_runs_were_made() {
    let dir = tempfile::tempdir().unwrap();
    for (args, complete, stopped) in [
        ("--runs 3", true, None),
        ("--runs 100000 --time 200ms", false, Some("time")),
        ("--runs 40 --system naive+half-is-majority --fail-fast", false, Some("findings")),
    ] {
        let system = if args.contains("--system") { "" } else { "--system naive" };
        let args = format!("fuzz --profile smoke --json --quiet {system} {args}");
        let report = run(dir.path(), &args).json();
        assert_eq!(at(&report, "/complete"), complete, "{args}");
        assert_eq!(at(&report, "/stopped").as_str(), stopped, "{args}");
    }
}

/// The saved schedule must keep injecting faults after the failure, or it would test nothing beyond
/// that point once the bug is fixed.
#[test]
fn a_saved_schedule_runs_like_its_seed_once_the_bug_is_fixed() {
    let dir = tempfile::tempdir().unwrap();
    let fixed = systems()[0];
    let bug = Bug::HalfIsMajority.as_system();
    let args = format!("fuzz --system {} --seed 1 --runs 60 --json --quiet", bug.name);
    let report = run(dir.path(), &format!("{args} --only loss,duplicate,delay")).json();
    let finding = at(&report, "/findings/0");
    let fingerprint = at(finding, "/fingerprint").as_str().unwrap();

    let recipe = Recipe {
        system: fixed,
        profile: "mixed".to_owned(),
        axes: AxisFilter {
            only: vec![AxisId::Loss, AxisId::Duplicate, AxisId::Delay],
            without: Vec::new(),
        },
        settings: Vec::new(),
        script: None,
    };
    let options = RunOptions::default();
    let seed = at(finding, "/seeds/0").as_u64().unwrap();
    let from_seed = fixed.run(&recipe.schedule(seed).unwrap(), &options);

    let text = fs::read(dir.path().join(format!("findings/{fingerprint}/drawn.json"))).unwrap();
    let from_file = fixed.run(&read_schedule(&text).unwrap(), &options);
    assert!(from_seed.stats.axes[AxisId::Loss as usize].injected > 0);
    assert_eq!(from_file.digest, from_seed.digest);
    assert!(from_file.stats.events > at(finding, "/event").as_u64().unwrap());

    // Replaying the finding's directory includes the unshrunk schedule.
    let again = run(dir.path(), &format!("replay findings/{fingerprint} --system naive --json"));
    assert_eq!(at(&again.json(), "/files").as_array().unwrap().len(), 3, "{again:?}");
}

#[test]
fn a_corpus_grows_replays_and_reports_its_coverage() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive --profile smoke --corpus corpus --quiet --json";
    let first = run(dir.path(), &format!("{fuzz} --seeds 0..15")).json();
    let added = at(&first, "/corpus/added").as_u64().unwrap();
    assert!(added > 2 && added < 15, "{added}");
    assert_eq!(at(&first, "/corpus/replayed"), 0);

    let second = run(dir.path(), &format!("{fuzz} --seeds 0..15")).json();
    assert_eq!(at(&second, "/corpus/replayed"), added);
    assert_eq!(at(&second, "/corpus/added"), 0, "the same seeds reach nothing new");
    assert_eq!(at(&second, "/corpus/reached"), at(&second, "/corpus/kept_for"));
    assert_eq!(at(&second, "/runs"), 15, "replays of the corpus do not count as runs");

    // A variant that can never elect a new leader reaches fewer coverage points and fails.
    let worse = fuzz.replace("naive", "naive+sticky-for-ever");
    let ran = run(dir.path(), &format!("{worse} --seeds 0..0 --no-vacuity-gate --shrink-events 0"));
    assert_eq!(ran.code, Some(1), "{ran:?}");
    let report = ran.json();
    assert!(count_at(&report, "/corpus/reached") < count_at(&report, "/corpus/kept_for"));
    assert!(count_at(&report, "/corpus/failed") > 0);
    assert!(ran.err.contains("a schedule from the corpus"), "{ran:?}");

    let all = run(dir.path(), "replay corpus --system naive --json").json();
    assert_eq!(at(&all, "/files").as_array().unwrap().len() as u64, added);

    fs::write(dir.path().join("corpus/bad.schedule.json"), "{").unwrap();
    let ran = run(dir.path(), &format!("{fuzz} --runs 1"));
    assert_eq!(ran.code, Some(2), "{ran:?}");
    assert!(ran.err.contains("bad.schedule.json"), "{ran:?}");
}
