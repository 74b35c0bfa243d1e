//! Rule ids reach every output, and each of them can disable its rule.

use std::fs;

use raft_sim::{
    fuzz::{gate, summary::Summary},
    oracle::{Rule, coverage::Point},
};

use crate::cli_run::{at, run};

const TICKET_TWICE: &str = "--system naive+ticket-twice --profile default";
const FINGERPRINT: &str = "ec2edfc8";

fn fuzz(flags: &str) -> String {
    format!(
        "fuzz {TICKET_TWICE} --seeds 6..7 --no-vacuity-gate --shrink-events 0 --out out {flags}"
    )
}

#[test]
fn a_finding_names_its_rule_and_keeps_its_oracle() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), &fuzz("--json"));
    assert!(ran.err.contains(&format!("FOUND request-completion [{FINGERPRINT}]")), "{}", ran.err);

    let report = ran.json();
    assert_eq!(at(&report, "/findings/0/rule"), "request-completion");
    assert_eq!(at(&report, "/findings/0/oracle"), "lane-order");

    for command in ["replay", "explain"] {
        let ran = run(dir.path(), &format!("{command} out/findings/{FINGERPRINT}/trace.jsonl"));
        assert!(ran.out.contains("request-completion"), "{command}: {}", ran.out);
        assert!(!ran.out.contains("lane-order"), "{command}: {}", ran.out);
    }
}

#[test]
fn a_rule_is_disabled_by_its_own_id_and_by_that_of_its_oracle() {
    let dir = tempfile::tempdir().unwrap();
    for (id, found) in
        [("request-completion", false), ("lane-order", false), ("flow-control", true)]
    {
        let ran = run(dir.path(), &format!("run {TICKET_TWICE} --seed 6 --without-oracle {id}"));
        assert_ne!(ran.code, Some(2), "{id}: {}", ran.err);
        assert_eq!(ran.out.contains("invalid ticket"), found, "{id}: {}", ran.out);
    }
}

#[test]
fn a_disabled_rule_is_recorded_for_replay() {
    let dir = tempfile::tempdir().unwrap();
    let report = run(dir.path(), &fuzz("--json --without-oracle flow-control")).json();
    let command = at(&report, "/findings/0/command").as_str().unwrap();
    assert!(command.ends_with("--without-oracle flow-control"), "{command}");
    assert_eq!(at(&report, "/plan/without_oracle/0"), "flow-control");
    let trace = dir.path().join(format!("out/findings/{FINGERPRINT}/trace.jsonl"));
    assert!(fs::read_to_string(trace).unwrap().contains(r#""without":["flow-control"]"#));
}

#[test]
fn a_merged_report_keeps_the_disabled_rules() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), &fuzz("--without-oracle flow-control,pure"));
    let merged = run(dir.path(), "merge out --json --junit junit.xml").json();
    let flags = "--without-oracle pure --without-oracle flow-control";
    let command = at(&merged, "/findings/0/command").as_str().unwrap();
    assert!(command.ends_with(flags), "{command}");

    let junit = fs::read_to_string(dir.path().join("junit.xml")).unwrap();
    assert!(junit.contains(flags) && junit.contains(r#"name="flow-control""#), "{junit}");

    let details = run(dir.path(), "merge out --details").out;
    let is_listed = |line: &str| line.contains("flow-control") && line.ends_with("(disabled)");
    assert!(details.lines().any(is_listed), "{details}");
}

#[test]
fn the_timeline_and_the_selftest_name_the_rule() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), &format!("view {TICKET_TWICE} --seed 6 --html page.html"));
    let page = fs::read_to_string(dir.path().join("page.html")).unwrap();
    assert!(page.contains("breaks <b>request-completion</b>"));

    let ran = run(dir.path(), "selftest ticket-twice --runs 7");
    assert!(ran.out.contains("request-completion") && !ran.out.contains("lane-order"), "{ran:?}");
}

#[test]
fn every_coverage_point_is_reported_and_those_of_raft_are_gated() {
    let dir = tempfile::tempdir().unwrap();
    let report = run(dir.path(), &fuzz("--json")).json();
    let rare = [Point::AckAboveHoleLost, Point::SnapshotResumed, Point::TransferCancelled];

    for (index, point) in Point::ALL.iter().enumerate() {
        assert!(at(&report, &format!("/marks/{}", point.name())).is_object(), "{point:?}");

        let mut summary = Summary::new();
        summary.marks.runs = if rare.contains(point) { 2_000 } else { 1_000 };
        summary.marks.armed[index] = summary.marks.runs;
        let gaps: Vec<Point> = gate::gaps(&summary).iter().map(|gap| gap.point).collect();
        let is_of_runtime = index >= Point::DamageAtStart as usize;
        let expected = if is_of_runtime { Vec::new() } else { vec![*point] };
        assert_eq!(gaps, expected);
    }
}

/// A delayed heartbeat with a low commit index once made a replaced disk believe that it had caught up.
#[test]
fn a_delayed_heartbeat_does_not_let_a_new_disk_vote() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "run --seed 505 --only replace,membership --quiet");
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

#[test]
fn a_forbidden_step_is_reported_by_its_own_rule_within_a_hundred_seeds() {
    // The number is a seed that shows the bug. The search starts there to save time.
    let planted = [
        ("old-term-append", 0, "append of an old term accepted"),
        ("old-term-vote", 36, "vote request of an old term granted"),
        ("newer-term-ignored", 2, "newer term ignored"),
        ("vote-term-ignored", 0, "newer term ignored"),
        ("candidate-stays", 0, "candidate does not yield to its leader"),
        ("late-heartbeat", 2, "append without leadership"),
        ("vote-without-log", 0, "vote for an outdated log"),
        ("old-term-commit", 0, "commit of an old term by counting replicas"),
        ("old-term-ack", 2, "match index without an acknowledgement"),
        ("truncate-on-stale", 0, "truncation without a conflict"),
        ("read-before-own-term", 1, "read index too low"),
        ("read-without-round", 0, "read without a quorum"),
    ];

    for (bug, first_seed, headline) in planted {
        let dir = tempfile::tempdir().unwrap();
        let fuzz = format!("fuzz --system naive+{bug} --shrink-events 0 --json");

        // A fuzz campaign continues after a finding, so each seed gets its own.
        let mut findings = String::new();
        let is_found = (first_seed..100).any(|seed| {
            let report = run(dir.path(), &format!("{fuzz} --seeds {seed}..{}", seed + 1)).json();
            findings += &at(&report, "/findings").to_string();
            findings.contains(headline)
        });
        assert!(is_found, "{bug}: {findings}");
    }
}

#[test]
fn the_manual_states_every_rule() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/rules.md");
    let page = fs::read_to_string(path).unwrap();
    for rule in Rule::ALL {
        assert!(page.contains(&format!("| `{rule}` | {} |", rule.statement())), "{rule}");
    }
}
