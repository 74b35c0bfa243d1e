//! Checks that the reports of a fuzz campaign claim no more than its runs have shown.

use std::fs;

use raft_sim::{
    fuzz::Stop,
    oracle::Rule,
    report::{Report, junit},
};

use crate::cli_run::run;

/// A `known.toml` for `naive+vote-without-log`.
const KNOWN: &str = r#"7b7b6200 = "voters do not compare logs""#;

#[test]
fn a_campaign_that_checks_no_rule_does_not_pass() {
    let dir = tempfile::tempdir().unwrap();
    let all: Vec<&str> = Rule::GROUPS.iter().map(|group| group.id()).collect();
    let fuzz = format!("fuzz --system naive --runs 2 --without-oracle {}", all.join(","));

    let ran = run(dir.path(), &fuzz);
    assert_eq!(ran.code, Some(4), "{ran:?}");
    assert!(ran.out.contains("no rule was checked"), "{ran:?}");
}

#[test]
fn the_summary_names_the_disabled_rules() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --system naive --runs 2 --without-oracle match-acknowledged");
    assert!(ran.out.contains("Disabled   match-acknowledged"), "{ran:?}");
    assert!(ran.out.contains("no enabled rule was broken"), "{ran:?}");
}

#[test]
fn an_unsafe_recovery_counts_as_help_and_its_lost_writes_as_lost_data() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --runs 60 --only recovery,partition");
    let row = |heading| ran.out.lines().find(|line| line.trim().starts_with(heading)).unwrap();
    assert!(row("Helped").ends_with("the simulated operator forced a recovery"), "{ran:?}");
    assert!(row("Lost data").contains("the operator's forced recovery gave up"), "{ran:?}");
}

#[test]
fn a_failing_campaign_tells_a_bug_once_and_ends_with_its_rule_and_file() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --system naive+vote-without-log --runs 3 --shrink-events 0");
    let printed = format!("{}{}", ran.err, ran.out);
    assert_eq!(printed.matches("Cause:").count(), 1, "{printed}");

    let last = ran.out.lines().last().unwrap();
    let (_, file) = last.split_once(": vote-up-to-date, saved as ").expect(last);
    assert!(dir.path().join(file).is_file(), "{last}");
}

#[test]
fn a_known_finding_in_the_corpus_shows_in_every_report_and_after_a_merge() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), "fuzz --system naive --runs 10 --corpus corpus --quiet");
    fs::write(dir.path().join("known.toml"), KNOWN).unwrap();

    let fuzz = "fuzz --system naive+vote-without-log --seed 1 --runs 1 --corpus corpus --out out";
    for command in [fuzz, "merge out"] {
        let ran = run(dir.path(), &format!("{command} --junit junit.xml"));
        assert!(ran.out.contains("KNOWN: 7b7b6200 in 0 of 1 runs and "), "{ran:?}");
        assert!(ran.out.contains("clean: only known findings occurred"), "{ran:?}");

        let xml = fs::read_to_string(dir.path().join("junit.xml")).unwrap();
        assert!(xml.contains("broken by a known finding"), "{xml}");
        assert!(!xml.contains(r#"name="leader-completeness"/>"#), "{xml}");
    }
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn the_details_and_junit_list_a_rare_safety_violation_before_frequent_stalls() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive+probe-stuck --profile harsh --runs 60 --shrink-events 0 \
                --without-oracle no-redundant-retransmit --details --junit junit.xml";
    let ran = run(dir.path(), fuzz);
    let (_, details) = ran.out.split_once("\nFindings: ").unwrap();
    let xml = fs::read_to_string(dir.path().join("junit.xml")).unwrap();

    for report in [details, &xml] {
        let position = |rule| report.find(rule).unwrap();
        assert!(position("read-staleness-bound") < position("converges"), "{report}");
    }
}

#[test]
fn junit_reports_an_error_after_a_signal() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "fuzz --system naive --runs 1 --json --quiet");
    let mut report = Report::read(&ran.out).unwrap();
    report.result.stopped = Some(Stop::Sigterm);

    let xml = junit::of(&report).unwrap();
    assert!(xml.contains(r#"failures="0" errors="1""#), "{xml}");
}
