//! Tests that merging the shards of a fuzz campaign gives the same report as a single process.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use raft_json::Value;

use crate::cli_run::{at, run};

/// A fuzz command that produces several findings within a few fast seeds.
const CAMPAIGN: &str = "fuzz --system naive+half-is-majority --profile smoke --shrink-events 3000";

/// Returns the relative path and contents of every file under `dir`.
fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    let mut unvisited = vec![dir.to_path_buf()];
    while let Some(next) = unvisited.pop() {
        for entry in fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                unvisited.push(path);
            } else {
                let text = fs::read(&path).unwrap();
                found.push((path.strip_prefix(dir).unwrap().to_path_buf(), text));
            }
        }
    }
    found.sort();
    found
}

/// Parses a report and removes its wall-clock measurements.
fn without_timings(text: &[u8]) -> Value {
    let mut report: Value = raft_json::from_slice(text).unwrap();
    for clock in ["wall_s", "events_per_s", "runs_per_s"] {
        report.as_object_mut().unwrap().swap_remove(clock).unwrap();
    }
    report
}

#[test]
fn merged_shards_equal_one_campaign_despite_interrupted_and_duplicate_shards() {
    let single = tempfile::tempdir().unwrap();
    let sharded = tempfile::tempdir().unwrap();
    let whole = run(single.path(), &format!("{CAMPAIGN} --runs 50 --out out --quiet"));
    assert_eq!(whole.code, Some(1), "{whole:?}");

    for shard in 1..=4 {
        let args = format!("{CAMPAIGN} --runs 50 --shard {shard}/4 --out parts/{shard} --quiet");
        run(sharded.path(), &args);
    }

    // Add an interrupted copy of shard 2 and a complete duplicate of shard 3.
    for (shard, more) in [(2, "--fail-fast"), (3, "")] {
        let args = format!("{CAMPAIGN} --runs 50 --shard {shard}/4 --out again/{shard} --quiet");
        run(sharded.path(), &format!("{args} {more}"));
    }

    let merged = run(sharded.path(), "merge again/3 parts again/2/report.json --out out --json");
    assert_eq!(merged.code, Some(1), "{merged:?}");
    assert!(merged.err.contains("6 reports, of which 2 added no new seeds"), "{merged:?}");

    let left = files(&single.path().join("out"));
    let right = files(&sharded.path().join("out"));
    assert!(left.len() > 6, "there are findings: {left:?}");
    assert_eq!(left.len(), right.len());
    for ((name, left), (other, right)) in left.iter().zip(&right) {
        assert_eq!(name, other);
        if name.ends_with("report.json") {
            assert_eq!(without_timings(left), without_timings(right));
            assert_eq!(without_timings(right), without_timings(merged.out.as_bytes()));
        } else {
            assert!(left == right, "{} differs", name.display());
        }
    }

    // Also compare with `diff`, as a user would.
    let diff = Command::new("diff")
        .args(["-r", "-I", r#""wall_s""#, "-I", r#"_per_s""#])
        .args([single.path().join("out"), sharded.path().join("out")])
        .output();
    if let Ok(diff) = diff {
        assert!(diff.status.success(), "{}", String::from_utf8_lossy(&diff.stdout));
    }

    // A merged report can be merged again with its own shards.
    let again = run(sharded.path(), "merge out parts --json --quiet");
    assert_eq!(without_timings(again.out.as_bytes())["seeds"], raft_json::json!([[0, 50]]));
    assert_eq!(at(&again.json(), "/runs"), 50);
}

#[test]
fn a_missing_shard_is_named_and_fails_the_merge() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive --profile smoke --quiet --runs 12";
    for shard in [1, 2, 4] {
        let ran = run(dir.path(), &format!("{fuzz} --shard {shard}/4 --out parts/{shard}"));
        assert_eq!(ran.code, Some(0), "{ran:?}");
    }

    let merged = run(dir.path(), "merge parts --out whole");
    assert_eq!(merged.code, Some(4), "{merged:?}");
    assert!(merged.out.contains("MISSING: no report for shard 3 of 4"), "{merged:?}");
    let report = fs::read(dir.path().join("whole/report.json")).unwrap();
    let report: Value = raft_json::from_slice(&report).unwrap();
    assert_eq!(at(&report, "/complete"), false);
    assert_eq!(at(&report, "/seeds"), &raft_json::json!([[0, 6], [9, 12]]));

    run(dir.path(), &format!("{fuzz} --shard 3/4 --out late"));
    let merged = run(dir.path(), "merge whole late --json --quiet");
    assert_eq!(merged.code, Some(0), "{merged:?}");
    assert_eq!(at(&merged.json(), "/complete"), true);
    let single = run(dir.path(), &format!("{fuzz} --json"));
    assert_eq!(without_timings(merged.out.as_bytes()), without_timings(single.out.as_bytes()));
}

/// Asserts that the merge of `reports` fails for missing seeds, and that a merge of its result does too.
#[track_caller]
fn assert_incomplete(dir: &Path, reports: &str) {
    for command in [format!("merge {reports} --out merged"), "merge merged".to_owned()] {
        let merged = run(dir, &command);
        assert_eq!(merged.code, Some(4), "{command}: {merged:?}");
        assert!(merged.out.contains("MISSING: "), "{command}: {merged:?}");
    }
}

#[test]
fn shards_of_different_divisions_do_not_complete_each_other() {
    for other in ["--shard 3/4", "--seed 100 --shard 2/2", "--seed 2 --shard 2/2"] {
        let dir = tempfile::tempdir().unwrap();
        let fuzz = "fuzz --system naive --profile smoke --quiet --runs 8";
        run(dir.path(), &format!("{fuzz} --shard 1/2 --out a"));
        run(dir.path(), &format!("{fuzz} {other} --out b"));
        assert_incomplete(dir.path(), "a b");
    }
}

/// Writes the report of `shard` of 2, as if it had ended after two of its 50 seeds for `reason`.
fn write_stopped_shard(dir: &Path, shard: u32, reason: &str) {
    let first = 50 * (shard - 1);
    let fuzz =
        format!("fuzz --system naive --profile smoke --seed {first} --runs 2 --json --quiet");
    let mut report = run(dir, &fuzz).json();

    report["asked"]["seeds"] = raft_json::json!([[0, 100]]);
    report["asked"]["parts"] = raft_json::json!({ "numbers": [shard], "of": 2 });
    report["complete"] = false.into();
    report["stopped"] = reason.into();
    fs::write(dir.join(format!("{shard}.json")), report.to_string()).unwrap();
}

#[test]
fn an_interrupted_shard_stays_missing_in_a_second_merge() {
    for other_reason in ["sigterm", "time"] {
        let dir = tempfile::tempdir().unwrap();
        write_stopped_shard(dir.path(), 1, "sigterm");
        write_stopped_shard(dir.path(), 2, other_reason);
        assert_incomplete(dir.path(), "1.json 2.json");
    }
}

#[test]
fn a_time_limit_does_not_excuse_the_shard_of_a_smaller_campaign() {
    let dir = tempfile::tempdir().unwrap();
    write_stopped_shard(dir.path(), 1, "time");
    run(dir.path(), "fuzz --system naive --profile smoke --quiet --runs 8 --shard 2/2 --out small");
    assert_incomplete(dir.path(), "1.json small");
}

#[test]
fn a_rerun_that_reaches_its_time_limit_replaces_an_interrupted_shard() {
    // The names decide which of two reports with the same seeds is counted.
    for interrupted in ["0.json", "9.json"] {
        let dir = tempfile::tempdir().unwrap();
        write_stopped_shard(dir.path(), 1, "sigterm");
        fs::rename(dir.path().join("1.json"), dir.path().join(interrupted)).unwrap();
        write_stopped_shard(dir.path(), 1, "time");
        write_stopped_shard(dir.path(), 2, "time");

        let merged = run(dir.path(), &format!("merge {interrupted} 1.json 2.json"));
        assert_eq!(merged.code, Some(0), "{merged:?}");
    }
}

#[test]
fn shards_with_only_a_time_limit_can_be_merged_one_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive --profile smoke --quiet --no-vacuity-gate --time 1s";
    run(dir.path(), &format!("{fuzz} --shard 1/2 --out a"));
    run(dir.path(), &format!("{fuzz} --shard 2/2 --out b"));
    assert_incomplete(dir.path(), "a");

    for command in ["merge merged b --out whole", "merge whole a"] {
        let merged = run(dir.path(), command);
        assert_eq!(merged.code, Some(0), "{command}: {merged:?}");
    }
}

#[test]
fn repeated_merges_into_one_directory_do_not_grow() {
    let dir = tempfile::tempdir().unwrap();
    write_stopped_shard(dir.path(), 1, "time");
    run(dir.path(), "merge 1.json --out merged");
    let first = files(&dir.path().join("merged"));
    assert_eq!(first.len(), 1);

    assert_incomplete(dir.path(), "1.json merged");
    assert!(files(&dir.path().join("merged")) == first, "the second merge has changed the report");
}

#[test]
fn a_merge_of_two_campaigns_can_be_completed_later() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive --profile smoke --quiet --seed 1000 --runs 8";
    run(dir.path(), &format!("{fuzz} --shard 1/2 --out a"));
    run(dir.path(), &format!("{fuzz} --shard 2/2 --out b"));
    write_stopped_shard(dir.path(), 1, "time");
    write_stopped_shard(dir.path(), 2, "time");
    assert_incomplete(dir.path(), "a 1.json 2.json");

    let merged = run(dir.path(), "merge merged b");
    assert_eq!(merged.code, Some(0), "{merged:?}");
}

#[test]
fn a_second_merge_still_reports_the_time_limit() {
    let dir = tempfile::tempdir().unwrap();
    write_stopped_shard(dir.path(), 1, "time");
    write_stopped_shard(dir.path(), 2, "time");

    for command in ["merge 1.json 2.json --out merged", "merge merged"] {
        let merged = run(dir.path(), command);
        assert_eq!(merged.code, Some(0), "{merged:?}");
        assert!(merged.out.contains("(stopped at the time limit)"), "{merged:?}");
    }
}

/// Simulates a CI job that kept only the report and not the findings directory.
#[test]
fn a_merged_finding_without_its_files_is_shown_by_its_seed() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), &format!("{CAMPAIGN} --runs 20 --out part --quiet"));
    fs::remove_dir_all(dir.path().join("part/findings")).unwrap();

    let merged = run(dir.path(), "merge part");
    assert_eq!(merged.code, Some(1), "{merged:?}");
    let args = merged.reproduction_args();
    assert!(args.starts_with("run --seed ") && args.contains("--profile smoke"), "{args}");
    assert_eq!(run(dir.path(), args).code, Some(1), "{args}");
}

#[test]
fn incompatible_reports_are_rejected_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --profile smoke --quiet --system naive";
    run(dir.path(), &format!("{fuzz} --seeds 0..4 --out a"));
    run(dir.path(), &format!("{fuzz} --seeds 4..6 --only loss --out plan"));
    run(dir.path(), &format!("{fuzz} --seeds 2..6 --out overlap"));
    let other_system = fuzz.replace("naive", "naive+commit-regress");
    run(dir.path(), &format!("{other_system} --seeds 4..6 --out system"));

    fs::create_dir(dir.path().join("empty")).unwrap();
    fs::write(dir.path().join("cut.json"), "{\"format\": \"raft-sim-report\"").unwrap();
    fs::write(dir.path().join("other.json"), "{}").unwrap();
    let report = fs::read_to_string(dir.path().join("a/report.json")).unwrap();
    let edited = report.replacen("\"runs\": 4", "\"runs\": -4", 1);
    fs::write(dir.path().join("edited.json"), edited).unwrap();

    for (args, expected) in [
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
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{args}: {ran:?}");
        assert!(ran.err.contains(expected), "{args}: {ran:?}");
    }

    // Adjacent seed ranges with the same settings merge into one fuzz campaign, wherever they were
    // split.
    run(dir.path(), &format!("{fuzz} --seeds 4..6 --out b"));
    let merged = run(dir.path(), "merge b a --json --quiet").json();
    let single = run(dir.path(), &format!("{fuzz} --seeds 0..6 --json"));
    let mut merged = without_timings(merged.to_string().as_bytes());
    // Each fuzz campaign runs its first seed twice to check determinism.
    assert_eq!(merged["determinism"]["rechecked"], 2);
    merged["determinism"]["rechecked"] = 1.into();
    assert_eq!(merged, without_timings(single.out.as_bytes()));
}
