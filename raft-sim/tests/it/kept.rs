//! Tests that findings are never lost, and that their saved schedules test as much as the original
//! seed.

use std::fs;

use raft_sim::{
    fuzz::recipe::Recipe,
    naive::{Bug, systems},
    outcome::RunOptions,
    schedule::{axes::AxisChoice, plan::Axis},
    trace::document::read_schedule,
};

use crate::cli_run::{at, run};

const BUGGY: &str = "naive+half-is-majority";

#[test]
fn a_finding_is_told_also_where_it_cannot_be_written() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("findings"), "a file in the way").unwrap();
    let fuzz = format!("fuzz --system {BUGGY} --profile smoke --runs 20 --fail-fast");
    let ran = run(folder.path(), &fuzz);
    assert_eq!(ran.code, Some(1), "{ran:?}");
    let (told, why) = (ran.err.find("FOUND "), ran.err.find("cannot write"));
    assert!(told.is_some() && told < why && ran.err.contains("rs1:smoke:"), "{ran:?}");
    assert!(ran.err.contains("BROKEN: ") && ran.out.contains("BROKEN: "), "{ran:?}");
    // The suggested command must work without any saved file.
    let (_, again) = ran.out.split_once("reproduce with: ").unwrap();
    let (_, again) = again.lines().next().unwrap().split_once(' ').unwrap();
    assert!(again.starts_with("run --seed "), "{again}");
    assert_eq!(run(folder.path(), again).code, Some(1), "{again}");
}

/// Uses a directory under `/proc`, which even root cannot create.
#[cfg(target_os = "linux")]
#[test]
fn what_came_of_a_run_is_told_where_nothing_can_be_written() {
    let folder = tempfile::tempdir().unwrap();
    let buggy = format!("--system {BUGGY} --profile smoke");
    let found = run(folder.path(), &format!("fuzz {buggy} --runs 20 --json --quiet")).json();
    let seed = at(&found, "/findings/0/seeds/0");
    fs::rename(folder.path().join("findings"), folder.path().join("old")).unwrap();
    for (words, code, said) in [
        (format!("run {buggy} --seed {seed}"), 1, "BROKEN: "),
        (format!("shrink {buggy} --seed {seed}"), 6, "BROKEN: "),
        ("merge old".to_owned(), 1, "BROKEN: "),
    ] {
        let ran = run(folder.path(), &format!("{words} --out /proc/raft-sim-out"));
        assert_eq!(ran.code, Some(code), "{words}: {ran:?}");
        assert!(ran.out.contains(said), "{words}: {ran:?}");
        let refused = ran.err.matches("cannot write `/proc/raft-sim-out").count();
        assert_eq!(refused, 1, "{words}: {ran:?}");
    }
}

#[test]
fn two_campaigns_in_one_folder_keep_their_files_apart() {
    let folder = tempfile::tempdir().unwrap();
    let fuzz = format!("fuzz --system {BUGGY} --profile smoke --shrink-events 0 --quiet --out out");
    let first = run(folder.path(), &format!("{fuzz} --seeds 0..30 --json")).json();
    let print = at(&first, "/findings/0/fingerprint").as_str().unwrap();
    let read = |name: &str| fs::read(folder.path().join("out").join(name)).unwrap();
    let files =
        [format!("findings/{print}/schedule.json"), format!("findings/{print}/trace.jsonl")];
    let before = files.clone().map(|name| read(&name));

    let second = run(folder.path(), &format!("{fuzz} --seeds 100..130 --json")).json();
    assert_eq!(files.map(|name| read(&name)), before);
    let findings = at(&second, "/findings").as_array().unwrap();
    let same = findings.iter().find(|finding| finding["fingerprint"] == print).unwrap();
    let wanted = format!("out/findings/{print}-2/schedule.json");
    assert_eq!(at(same, "/schedule"), wanted.as_str());
    let parse = |name| serde_json::from_slice::<serde_json::Value>(&read(name)).unwrap();
    assert_eq!(at(&parse("report.json"), "/seeds/0/0"), 100);
    assert_eq!(at(&parse("report-2.json"), "/seeds/0/0"), 0);

    // Repeating the first fuzz campaign reuses its directory instead of creating a third.
    run(folder.path(), &format!("{fuzz} --seeds 0..30"));
    assert!(!folder.path().join(format!("out/findings/{print}-3")).exists());
}

#[test]
fn complete_means_that_all_runs_were_made() {
    let folder = tempfile::tempdir().unwrap();
    for (words, complete, stopped) in [
        ("--runs 3", true, None),
        ("--runs 100000 --time 200ms", false, Some("time")),
        ("--runs 40 --system naive+half-is-majority --fail-fast", false, Some("findings")),
    ] {
        let system = if words.contains("--system") { "" } else { "--system naive" };
        let words = format!("fuzz --profile smoke --json --quiet {system} {words}");
        let report = run(folder.path(), &words).json();
        assert_eq!(at(&report, "/complete"), complete, "{words}");
        assert_eq!(at(&report, "/stopped").as_str(), stopped, "{words}");
    }
}

/// The saved schedule must keep injecting faults after the failure, or it would test nothing beyond
/// that point once the bug is fixed.
#[test]
fn once_the_bug_is_mended_the_schedule_of_a_finding_is_as_hard_as_its_seed() {
    let folder = tempfile::tempdir().unwrap();
    let mended = systems()[0];
    let bug = Bug::HalfIsMajority.as_system();
    let words = format!("fuzz --system {} --seed 1 --runs 60 --json --quiet", bug.name);
    let report = run(folder.path(), &format!("{words} --only loss,duplicate,delay")).json();
    let finding = at(&report, "/findings/0");
    let print = at(finding, "/fingerprint").as_str().unwrap();
    let recipe = Recipe {
        system: mended,
        profile: "mixed".to_owned(),
        axes: AxisChoice {
            only: vec![Axis::Loss, Axis::Duplicate, Axis::Delay],
            without: Vec::new(),
        },
        settings: Vec::new(),
    };
    let options = RunOptions::default();
    let seed = at(finding, "/seeds/0").as_u64().unwrap();
    let hard = mended.run(&recipe.schedule(seed).unwrap(), &options);
    let text = fs::read(folder.path().join(format!("findings/{print}/drawn.json"))).unwrap();
    let kept = mended.run(&read_schedule(&text).unwrap(), &options);
    assert!(hard.stats.axes[Axis::Loss as usize].injected > 0);
    assert_eq!(kept.digest, hard.digest);
    assert!(kept.stats.events > at(finding, "/event").as_u64().unwrap());
    // Replaying the finding's directory includes the unshrunk schedule.
    let again = run(folder.path(), &format!("replay findings/{print} --system naive --json"));
    assert_eq!(at(&again.json(), "/files").as_array().unwrap().len(), 3, "{again:?}");
}

#[test]
fn a_corpus_grows_replays_and_tells_its_score() {
    let folder = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive --profile smoke --corpus corpus --quiet --json";
    let first = run(folder.path(), &format!("{fuzz} --seeds 0..15")).json();
    let added = at(&first, "/corpus/added").as_u64().unwrap();
    assert!(added > 2 && added < 15, "{added}");
    assert_eq!(at(&first, "/corpus/replayed"), 0);

    let second = run(folder.path(), &format!("{fuzz} --seeds 0..15")).json();
    assert_eq!(at(&second, "/corpus/replayed"), added);
    assert_eq!(at(&second, "/corpus/added"), 0, "the same seeds reach nothing new");
    assert_eq!(at(&second, "/corpus/reached"), at(&second, "/corpus/kept_for"));
    assert_eq!(at(&second, "/runs"), 15, "they are no seeds of this campaign");

    // A variant that can never elect a new leader reaches fewer coverage points and fails.
    let worse = fuzz.replace("naive", "naive+sticky-for-ever");
    let ran = run(folder.path(), &format!("{worse} --seeds 0..0 --no-vacuity-gate"));
    assert_eq!(ran.code, Some(1), "{ran:?}");
    let worse = ran.json();
    assert!(at(&worse, "/corpus/reached").as_u64() < at(&worse, "/corpus/kept_for").as_u64());
    assert!(at(&worse, "/corpus/failed").as_u64() > Some(0));
    assert!(ran.err.contains("a schedule from the corpus"), "{ran:?}");
    let all = run(folder.path(), "replay corpus --system naive --json").json();
    assert_eq!(at(&all, "/files").as_array().unwrap().len() as u64, added);

    fs::write(folder.path().join("corpus/bad.schedule.json"), "{").unwrap();
    let ran = run(folder.path(), &format!("{fuzz} --runs 1"));
    assert_eq!(ran.code, Some(2), "{ran:?}");
    assert!(ran.err.contains("bad.schedule.json"), "{ran:?}");
}
