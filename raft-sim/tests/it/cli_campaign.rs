//! Tests of the `fuzz` command: its report, exit codes, signal handling and independence of
//! `--jobs`.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use raft_json::Value;

use crate::cli_run::{CommandOutput, at, count_at, program, run};

/// A system whose bug most seeds find within a few events.
const BUGGY: &str = "naive+half-is-majority";

#[test]
fn operations_that_a_system_may_ignore_are_reported_as_requested() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --system naive --profile smoke --runs 3");
    assert!(ran.out.contains("\n  Requested  ") && !ran.out.contains("Operators"), "{ran:?}");
}

#[test]
fn the_summary_counts_only_the_rules_that_were_checked() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --system naive --profile smoke --runs 3 --json");
    let report = ran.json();

    let rules = at(&report, "/oracles").as_object().unwrap();
    let checked = rules.values().filter(|rule| rule["checks"] != 0).count();
    assert!(checked < rules.len(), "the naive Raft has no sessions or watches");
    let expected = format!("{checked} of {} rule groups at least once", rules.len());
    assert!(ran.err.contains(&expected), "{ran:?}");
}

#[test]
fn the_report_has_every_field_that_figures_are_taken_from() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --system naive --runs 8 --out out --json --quiet");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let report = ran.json();
    let stored = fs::read_to_string(dir.path().join("out/report.json")).unwrap();
    assert_eq!(raft_json::from_str::<Value>(&stored).unwrap(), report);

    for figure in ["commits", "terms", "config_changes", "snapshots", "events", "unknown_ops"] {
        for p in ["p10", "p50", "p90"] {
            assert!(at(&report, &format!("/per_run/{figure}/{p}")).is_u64());
        }
    }
    for path in
        ["/runs", "/excused", "/events_per_s", "/lin/witness", "/lin/search", "/lin/unknown"]
    {
        assert!(at(&report, path).is_u64(), "{path}");
    }
    assert!(at(&report, "/wall_s").is_number());

    for axis in at(&report, "/axes").as_object().unwrap().values() {
        for field in ["/on", "/injected", "/refused"] {
            assert!(at(axis, field).is_u64());
        }
    }
    for oracle in at(&report, "/oracles").as_object().unwrap().values() {
        assert!(at(oracle, "/checks").is_u64());
    }

    assert_eq!(at(&report, "/seeds"), &raft_json::json!([[0, 8]]));
    assert_eq!(at(&report, "/exit/code"), 0);
    assert_eq!(at(&report, "/complete"), true);
    assert!(count_at(&report, "/per_run/commits/p50") > 0);
    assert_eq!(at(&report, "/findings"), &raft_json::json!([]));
}

#[test]
fn the_number_of_jobs_changes_nothing_but_the_time() {
    assert_same_report_with_any_jobs(3);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn the_number_of_jobs_changes_nothing_in_a_longer_campaign() {
    assert_same_report_with_any_jobs(30);
}

fn assert_same_report_with_any_jobs(runs: u64) {
    for system in ["naive", BUGGY] {
        let reports = [1, 2].map(|jobs| {
            let dir = tempfile::tempdir().unwrap();
            let args =
                format!("fuzz --system {system} --runs {runs} --out out --json --quiet -j {jobs}");
            let mut report = run(dir.path(), &args).json();
            let fields = report.as_object_mut().unwrap();
            for clock in ["wall_s", "events_per_s", "runs_per_s"] {
                fields.swap_remove(clock).unwrap();
            }
            report
        });
        assert_eq!(reports[0], reports[1], "{system}");
    }
}

#[test]
fn a_finding_is_printed_saved_and_reproducible_from_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let args = format!(
        "fuzz --system {BUGGY} --runs 40 --fail-fast --without-oracle leader-holds-durable-quorum \
         --json --quiet"
    );
    let ran = run(dir.path(), &args);
    assert_eq!(ran.code, Some(1), "{ran:?}");

    let report = ran.json();
    let finding = at(&report, "/findings/0");
    let fingerprint = at(finding, "/fingerprint").as_str().unwrap();
    assert_eq!(fingerprint.len(), 8);
    assert_eq!(at(finding, "/confirmed"), true);
    assert_eq!(at(&report, "/stopped"), "findings");
    assert!(ran.err.contains("FOUND") && ran.err.contains("rerun:"), "{}", ran.err);
    assert!(ran.err.contains(at(finding, "/token").as_str().unwrap()), "{}", ran.err);

    let saved = dir.path().join("findings").join(fingerprint);
    for name in ["schedule.json", "trace.jsonl", "history.jsonl", "story.txt"] {
        assert!(saved.join(name).is_file(), "{name}");
    }

    let args = "--without-oracle leader-holds-durable-quorum --json";
    let replayed = run(dir.path(), &format!("replay findings/{fingerprint} {args}"));
    assert_eq!(replayed.code, Some(1), "{replayed:?}");
    let replay_report = replayed.json();
    assert_eq!(at(&replay_report, "/files/0/fingerprint"), fingerprint);
    assert_eq!(at(&replay_report, "/files/1/exact"), true);

    // Run the printed command verbatim in a shell.
    if cfg!(unix) {
        let command = at(finding, "/command").as_str().unwrap();
        let shell =
            Command::new("sh").arg("-c").arg(command).current_dir(dir.path()).output().unwrap();
        assert_eq!(shell.status.code(), Some(1), "{command}: {:?}", CommandOutput::of(&shell));
    }
}

#[test]
fn nondeterminism_is_located_and_exits_with_5() {
    let dir = tempfile::tempdir().unwrap();
    let args = "fuzz --system naive+hidden-counter --without-oracle pure --runs 2 --json --quiet";
    let ran = run(dir.path(), args);
    assert_eq!(ran.code, Some(5), "{ran:?}");

    let report = ran.json();
    let place = at(&report, "/determinism/divergences/0/place");
    assert!(at(place, "/event").is_u64() && count_at(place, "/node") > 0, "{place}");
    assert!(!at(place, "/field").as_str().unwrap().is_empty());
    assert!(ran.err.contains("NOT DETERMINISTIC"), "{}", ran.err);

    let unchecked = run(dir.path(), &format!("{args} --no-determinism-check"));
    assert_eq!(unchecked.code, Some(0), "{unchecked:?}");
}

#[test]
fn an_empty_range_is_vacuous() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --seeds 5..5 --json --quiet");
    assert_eq!(ran.code, Some(4), "{ran:?}");
    assert_eq!(at(&ran.json(), "/vacuous/0"), "nothing ran");
    assert_eq!(ran.err, "INSUFFICIENT COVERAGE: nothing ran\n", "--quiet still prints failures");
}

#[test]
fn a_campaign_without_faults_is_not_failed_for_low_coverage() {
    let dir = tempfile::tempdir().unwrap();
    let args = "fuzz --system naive --profile calm --runs 20 --json --quiet";
    let ran = run(dir.path(), args);
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let report = ran.json();
    assert_eq!(at(&report, "/axes/loss/injected"), 0);
    assert_eq!(at(&report, "/per_run/unknown_ops/max"), 0);
}

#[test]
fn axes_can_be_chosen() {
    let dir = tempfile::tempdir().unwrap();
    let only = run(dir.path(), "fuzz --runs 10 --only loss,crash --json --quiet").json();
    for (axis, counts) in at(&only, "/axes").as_object().unwrap() {
        let expected = if ["loss", "crash"].contains(&axis.as_str()) { 10 } else { 0 };
        assert_eq!(at(counts, "/on"), expected, "{axis}");
    }

    let set = run(dir.path(), "fuzz --runs 10 --set axis.loss=0.2 --json --quiet").json();
    assert_eq!(at(&set, "/axes/loss/on"), 10);

    let without = run(dir.path(), "fuzz --runs 10 --without loss --json --quiet").json();
    assert_eq!(at(&without, "/axes/loss/on"), 0);
}

#[test]
fn time_ends_a_campaign() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --system naive --profile smoke --time 2s --json --quiet");
    let report = ran.json();
    assert_eq!(at(&report, "/stopped"), "time");
    assert_eq!(at(&report, "/complete"), true);
    let runs = at(&report, "/runs").as_u64().unwrap();
    assert_eq!(at(&report, "/seeds"), &raft_json::json!([[0, runs]]));
}

#[cfg(unix)]
#[test]
fn an_interrupt_leaves_a_valid_report_of_the_finished_runs() {
    for (signal, code, stopped) in [("INT", 130, "sigint"), ("TERM", 143, "sigterm")] {
        let dir = tempfile::tempdir().unwrap();
        let mut child = program(dir.path())
            .args(["fuzz", "--system", BUGGY, "--time", "10m", "--max-findings", "100000"])
            .args(["--out", "out", "--quiet", "--json"])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        // Wait for the first finding, which shows that the fuzz campaign is running.
        let mut line = String::new();
        BufReader::new(child.stderr.take().unwrap()).read_line(&mut line).unwrap();
        assert!(line.starts_with("FOUND"), "{line}");

        let killed = Command::new("sh")
            .arg("-c")
            // Send the signal twice, because `timeout` signals both the process and its group.
            .arg(format!("kill -{signal} {0}; kill -{signal} {0} || true", child.id()))
            .status()
            .unwrap();
        assert!(killed.success());
        let ran = CommandOutput::of(&child.wait_with_output().unwrap());
        assert_eq!(ran.code, Some(code), "{ran:?}");

        let stored = fs::read_to_string(dir.path().join("out/report.json")).unwrap();
        let report: Value = raft_json::from_str(&stored).unwrap();
        assert_eq!(report, ran.json());
        assert_eq!(at(&report, "/complete"), false);
        assert_eq!(at(&report, "/stopped"), stopped);
        assert_eq!(at(&report, "/exit/code"), code);
        let runs = at(&report, "/runs").as_u64().unwrap();
        assert!(runs > 0);
        assert_eq!(at(&report, "/seeds"), &raft_json::json!([[0, runs]]));
    }
}
