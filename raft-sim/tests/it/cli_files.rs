//! Tests of the commands that read or write saved runs, and of `doctor` and `selftest`.

use std::fs;

use crate::cli_run::{at, program, run};

#[test]
fn a_run_prints_its_explanation_and_its_trace_replays_exactly() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "run --system naive --seed 0x7 --out kept");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert!(ran.out.contains("rs2:mixed:00000007"), "{}", ran.out);
    assert!(ran.out.contains("Every check passed."), "{}", ran.out);
    assert_eq!(
        fs::read_to_string(dir.path().join("kept/story.txt")).unwrap().trim(),
        ran.out.trim()
    );

    let replayed = run(dir.path(), "replay kept --strict --json");
    assert_eq!(replayed.code, Some(0), "{replayed:?}");
    let report = replayed.json();
    assert_eq!(at(&report, "/files").as_array().unwrap().len(), 2);
    assert_eq!(at(&report, "/files/1/exact"), true);
    assert_eq!(at(&report, "/files/0/digest"), at(&report, "/files/1/digest"));

    let token = run(dir.path(), "run --system naive --seed rs2:mixed:00000007 --json --quiet");
    assert_eq!(at(&token.json(), "/digest"), at(&report, "/files/0/digest"));
}

#[test]
fn a_quiet_run_still_prints_its_violation() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "run --seed 5 --system naive+vote-cleared --quiet");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    assert!(
        ran.out.starts_with("seed 5: VIOLATION of ") && ran.out.lines().count() == 1,
        "{ran:?}"
    );
}

#[test]
fn a_quiet_run_that_passes_prints_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "run --seed 1 --system naive --profile smoke --quiet");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert_eq!(ran.out, "");
}

#[test]
fn a_directory_resolves_to_its_only_finding() {
    let dir = tempfile::tempdir().unwrap();
    let save = "run --seed 5 --system naive+vote-cleared --quiet --out findings";
    run(dir.path(), &format!("{save}/a"));
    let single = run(dir.path(), "explain findings");
    assert!(single.code == Some(0) && single.out.contains("BROKEN: "), "{single:?}");

    // Nodes and times can be given in the notation that the explanation uses.
    let detailed = run(dir.path(), "replay findings/a/schedule.json --node n1 --from 0.1s");
    assert!(
        detailed.code == Some(0) && detailed.out.contains("Debug output of n1"),
        "{detailed:?}"
    );

    run(dir.path(), &format!("{save}/b"));
    let several = run(dir.path(), "explain findings");
    assert_eq!(several.code, Some(2), "{several:?}");
    let listed = "contains 2 findings; pass one of them:\n  findings/a  a node voted twice";
    assert!(several.err.contains(listed), "{several:?}");
}

/// `RAFT_SIM_OUT` also names the output directory of other commands, so `export` must accept one.
#[test]
fn export_accepts_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), "run --system naive --profile smoke --quiet --out out");
    let args = ["export", "out", "--to", "shiviz"];
    let output = program(dir.path()).args(args).env("RAFT_SIM_OUT", "out").output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "out/shiviz.txt\n", "{output:?}");
    assert!(dir.path().join("out/shiviz.txt").is_file());
}

#[test]
fn a_strict_replay_fails_if_the_run_differs_from_the_trace() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), "run --system naive --seed 7 --out kept");
    // Replay the same schedule on a system whose bug shows immediately.
    let args = "replay kept/trace.jsonl --system naive+commit-regress";
    let strict = run(dir.path(), &format!("{args} --strict"));
    assert_eq!(strict.code, Some(1), "{strict:?}");
    assert!(strict.out.contains("DIFFERS from the trace"), "{strict:?}");
    assert!(strict.out.contains("event"), "{strict:?}");
}

#[test]
fn a_corrupt_trace_is_rejected_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), "run --system naive --seed 1 --profile smoke --out kept");
    let trace = fs::read_to_string(dir.path().join("kept/trace.jsonl")).unwrap();
    let lines: Vec<&str> = trace.lines().collect();
    let damaged = [
        ("cut.jsonl", lines[..lines.len() - 1].join("\n"), "the file is truncated"),
        ("bits.jsonl", trace.replacen("\"n\":1", "\"n\":2", 1), "line"),
        ("version.jsonl", trace.replacen("\"version\":2", "\"version\":99", 1), "99"),
    ];

    for (name, text, expected) in damaged {
        fs::write(dir.path().join(name), text).unwrap();
        let ran = run(dir.path(), &format!("replay {name}"));
        assert_eq!(ran.code, Some(2), "{name}: {ran:?}");
        assert!(ran.err.contains(name) && ran.err.contains(expected), "{name}: {ran:?}");
    }
}

#[test]
fn an_empty_directory_replays_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "replay .");
    assert_eq!(ran.code, Some(4), "{ran:?}");
}

#[test]
fn the_worst_of_several_histories_decides() {
    let dir = tempfile::tempdir().unwrap();
    let good = concat!(
        r#"{"i":0,"t":0,"client":0,"op":0,"type":"invoke","f":"put","key":0,"arg":1}"#,
        "\n",
        r#"{"i":1,"t":1,"client":0,"op":0,"type":"ok","f":"put","key":0,"ret":null}"#,
        "\n",
        r#"{"i":2,"t":2,"client":0,"op":1,"type":"invoke","f":"get","key":0}"#,
        "\n",
        r#"{"i":3,"t":3,"client":0,"op":1,"type":"ok","f":"get","key":0,"ret":[1]}"#,
        "\n",
    );
    fs::write(dir.path().join("good.jsonl"), good).unwrap();
    // In this version, the read misses a write that finished before the read started.
    fs::write(dir.path().join("bad.jsonl"), good.replace("[1]", "null")).unwrap();
    fs::write(dir.path().join("broken.jsonl"), good.replace("invoke", "invoked")).unwrap();

    let ran = run(dir.path(), "check good.jsonl");
    assert_eq!(ran.code, Some(0), "{ran:?}");

    let ran = run(dir.path(), "check good.jsonl bad.jsonl --json");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    let value = ran.json();
    assert_eq!(at(&value, "/files/0/verdict"), "linearizable");
    assert_eq!(at(&value, "/files/1/verdict"), "illegal");
    assert_eq!(at(&value, "/exit/code"), 1);

    let ran = run(dir.path(), "check bad.jsonl broken.jsonl good.jsonl");
    assert_eq!(ran.code, Some(2), "{ran:?}");
    assert!(ran.out.contains("NOT LINEARIZABLE") && ran.err.contains("broken.jsonl"), "{ran:?}");

    let ran = run(dir.path(), "check good.jsonl --model nope");
    assert_eq!(ran.code, Some(2), "{ran:?}");
    assert!(ran.err.contains("kv"), "{ran:?}");
}

#[test]
fn the_doctor_compares_processes() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "doctor --system naive --runs 3 --fresh --json --quiet");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let value = ran.json();
    assert_eq!(at(&value, "/golden_vectors"), true);
    assert_eq!(at(&value, "/differing"), &raft_json::json!([]));

    let args = "doctor --system naive+hidden-counter --without-oracle pure --runs 3";
    let ran = run(dir.path(), args);
    assert_eq!(ran.code, Some(5), "{ran:?}");
}

#[test]
fn selftest_names_the_oracle_that_caught_each_bug() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "selftest half-is-majority commit-regress --runs 6 --json");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let value = ran.json();
    assert_eq!(at(&value, "/bugs").as_array().unwrap().len(), 2);
    assert_eq!(at(&value, "/bugs/0/oracle"), "leader-holds-durable-quorum");
    assert_eq!(at(&value, "/bugs/0/passed"), true);

    let ran = run(dir.path(), "selftest no-such-bug");
    assert_eq!(ran.code, Some(4), "{ran:?}");
}
