//! Tests that merging the shards of a fuzz campaign gives the same report as a single process.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::cli_run::{at, run};

/// A fuzz command that produces several findings within a few fast seeds.
const CAMPAIGN: &str = "fuzz --system naive+half-is-majority --profile smoke --shrink-events 3000";

/// Returns the relative path and contents of every file under `folder`.
fn files(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    let mut open = vec![folder.to_path_buf()];
    while let Some(next) = open.pop() {
        for entry in fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                open.push(path);
            } else {
                let text = fs::read(&path).unwrap();
                found.push((path.strip_prefix(folder).unwrap().to_path_buf(), text));
            }
        }
    }
    found.sort();
    found
}

/// Parses a report and removes its wall-clock measurements.
fn timeless(text: &[u8]) -> Value {
    let mut report: Value = serde_json::from_slice(text).unwrap();
    for clock in ["wall_s", "events_per_s", "runs_per_s"] {
        report.as_object_mut().unwrap().remove(clock).unwrap();
    }
    report
}

#[test]
fn sixteen_parts_are_the_whole_also_if_some_were_interrupted_or_made_twice() {
    let (one, many) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let whole = run(one.path(), &format!("{CAMPAIGN} --runs 50 --out out --quiet"));
    assert_eq!(whole.code, Some(1), "{whole:?}");
    for shard in 1..=16 {
        let words = format!("{CAMPAIGN} --runs 50 --shard {shard}/16 --out parts/{shard} --quiet");
        run(many.path(), &words);
    }
    // Add an interrupted copy of shard 5 and a complete duplicate of shard 9.
    for (shard, more) in [(5, "--fail-fast"), (9, "")] {
        let words = format!("{CAMPAIGN} --runs 50 --shard {shard}/16 --out again/{shard} --quiet");
        run(many.path(), &format!("{words} {more}"));
    }
    let merged = run(many.path(), "merge again/9 parts again/5/report.json --out out --json");
    assert_eq!(merged.code, Some(1), "{merged:?}");
    assert!(merged.err.contains("18 reports, of which 2 added no new seeds"), "{merged:?}");
    let (left, right) = (files(&one.path().join("out")), files(&many.path().join("out")));
    assert!(left.len() > 6, "there are findings: {left:?}");
    assert_eq!(left.len(), right.len());
    for ((name, left), (other, right)) in left.iter().zip(&right) {
        assert_eq!(name, other);
        if name.ends_with("report.json") {
            assert_eq!(timeless(left), timeless(right));
            assert_eq!(timeless(right), timeless(merged.out.as_bytes()));
        } else {
            assert!(left == right, "{} differs", name.display());
        }
    }
    // Also compare with `diff`, as a user would.
    let (left, right) = (one.path().join("out"), many.path().join("out"));
    let diff = Command::new("diff")
        .args(["-r", "-I", r#""wall_s""#, "-I", r#"_per_s""#])
        .args([left, right])
        .output();
    if let Ok(diff) = diff {
        assert!(diff.status.success(), "{}", String::from_utf8_lossy(&diff.stdout));
    }
    // A merged report can be merged again with its own shards.
    let again = run(many.path(), "merge out parts --json --quiet");
    assert_eq!(timeless(again.out.as_bytes())["seeds"], serde_json::json!([[0, 50]]));
    assert_eq!(at(&again.json(), "/runs"), 50);
}

#[test]
fn a_missing_part_is_named_and_no_pass() {
    let folder = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive --profile smoke --quiet --runs 12";
    for shard in [1, 2, 4] {
        let ran = run(folder.path(), &format!("{fuzz} --shard {shard}/4 --out parts/{shard}"));
        assert_eq!(ran.code, Some(0), "{ran:?}");
    }
    let merged = run(folder.path(), "merge parts --out whole");
    assert_eq!(merged.code, Some(4), "{merged:?}");
    assert!(merged.out.contains("MISSING: no report for shard 3 of 4"), "{merged:?}");
    let report = fs::read(folder.path().join("whole/report.json")).unwrap();
    let report: Value = serde_json::from_slice(&report).unwrap();
    assert_eq!(at(&report, "/complete"), false);
    assert_eq!(at(&report, "/seeds"), &serde_json::json!([[0, 6], [9, 12]]));

    run(folder.path(), &format!("{fuzz} --shard 3/4 --out late"));
    let merged = run(folder.path(), "merge whole late --json --quiet");
    assert_eq!(merged.code, Some(0), "{merged:?}");
    assert_eq!(at(&merged.json(), "/complete"), true);
    let single = run(folder.path(), &format!("{fuzz} --json"));
    assert_eq!(timeless(merged.out.as_bytes()), timeless(single.out.as_bytes()));
}

/// Simulates a CI job that kept only the report and not the findings directory.
#[test]
fn a_merged_finding_without_its_files_is_shown_by_its_seed() {
    let folder = tempfile::tempdir().unwrap();
    run(folder.path(), &format!("{CAMPAIGN} --runs 20 --out part --quiet"));
    fs::remove_dir_all(folder.path().join("part/findings")).unwrap();
    let merged = run(folder.path(), "merge part");
    assert_eq!(merged.code, Some(1), "{merged:?}");
    let (_, again) = merged.out.split_once("reproduce with: ").unwrap();
    let (_, again) = again.lines().next().unwrap().split_once(' ').unwrap();
    assert!(again.starts_with("run --seed ") && again.contains("--profile smoke"), "{again}");
    assert_eq!(run(folder.path(), again).code, Some(1), "{again}");
}

#[test]
fn reports_that_are_no_parts_of_one_campaign_are_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --profile smoke --quiet --system naive";
    let made = [
        ("a", "--seeds 0..4"),
        ("system", "--seeds 4..6 --system naive+commit-regress"),
        ("plan", "--seeds 4..6 --only loss"),
        ("overlap", "--seeds 2..6"),
    ];
    for (name, more) in made {
        // A repeated flag is rejected, so pass `--system` only once.
        let fuzz = if more.contains("--system") {
            fuzz.replace(" --system naive", "")
        } else {
            fuzz.into()
        };
        run(folder.path(), &format!("{fuzz} {more} --out {name}"));
    }
    fs::create_dir(folder.path().join("empty")).unwrap();
    fs::write(folder.path().join("cut.json"), "{\"format\": \"raft-sim-report\"").unwrap();
    fs::write(folder.path().join("other.json"), "{}").unwrap();
    let report = fs::read_to_string(folder.path().join("a/report.json")).unwrap();
    let edited = report.replacen("\"runs\": 4", "\"runs\": -4", 1);
    fs::write(folder.path().join("edited.json"), edited).unwrap();
    for (words, said) in [
        (
            "merge a system",
            "system is naive+commit-regress in this report but naive in `a/report.json`",
        ),
        ("merge a plan", "--only is loss in this report but not set in `a/report.json`"),
        ("merge a overlap", "(both contain seed 2)"),
        ("merge a empty", "no report.json"),
        ("merge a gone", "gone"),
        ("merge a cut.json", "invalid JSON"),
        ("merge other.json", "not a fuzz report"),
        ("merge edited.json", "`runs` is not a whole number"),
        ("merge", "REPORT"),
        ("fuzz --shard 5/4", "such as 3/16"),
        ("fuzz --shard 1/4 --seed random", "the same seed for every shard"),
    ] {
        let ran = run(folder.path(), words);
        assert_eq!(ran.code, Some(2), "{words}: {ran:?}");
        assert!(ran.err.contains(said), "{words}: {ran:?}");
    }
    // Adjacent seed ranges with the same settings merge into one fuzz campaign, wherever they were
    // split.
    run(folder.path(), &format!("{fuzz} --seeds 4..6 --out b"));
    let merged = run(folder.path(), "merge b a --json --quiet").json();
    let single = run(folder.path(), &format!("{fuzz} --seeds 0..6 --json"));
    let mut merged = timeless(merged.to_string().as_bytes());
    // Each fuzz campaign runs its first seed twice to check determinism.
    assert_eq!(merged["determinism"]["rechecked"], 2);
    merged["determinism"]["rechecked"] = 1.into();
    assert_eq!(merged, timeless(single.out.as_bytes()));
}
