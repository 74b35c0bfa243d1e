//! Tests that each cause produces one finding, and that muting a known finding hides no other.

use std::{collections::BTreeMap, fs, path::Path};

use raft_json::Value;
use raft_sim::{
    fuzz::{
        recipe::Recipe,
        trial::{self, Ended},
    },
    naive::Bug,
    outcome::RunOptions,
    schedule::axes::AxisFilter,
};

use crate::cli_run::{CommandOutput, at, count_at, run};

/// Counts the fingerprints of the first `wanted` failures of `bug`.
fn causes(bug: Bug, wanted: u64) -> BTreeMap<String, u64> {
    let recipe = Recipe {
        system: bug.as_system(),
        profile: "smoke".to_owned(),
        axes: AxisFilter::default(),
        settings: Vec::new(),
        script: None,
    };

    let mut found = BTreeMap::new();
    for seed in 0.. {
        let trial = trial::run(&recipe, &RunOptions::default(), seed, false, false);
        if let Ended::Failed(failure) = trial.ended {
            *found.entry(failure.fingerprint.to_string()).or_default() += 1;
            if found.values().sum::<u64>() == wanted {
                break;
            }
        }
    }
    found
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn failures_to_recover_get_a_fingerprint_for_each_cause() {
    let most_common = |counts: &BTreeMap<String, u64>| {
        let (fingerprint, count) = counts.iter().max_by_key(|(_, count)| **count).unwrap();
        let all: u64 = counts.values().sum();
        assert!(counts.len() <= 3 && count * 4 >= all * 3, "{counts:?}");
        fingerprint.clone()
    };

    let refused = most_common(&causes(Bug::StickyForEver, 20));
    let silent = most_common(&causes(Bug::CandidateGivesUp, 10));
    let lagging = most_common(&causes(Bug::ProbeStuck, 20));
    assert!(refused != silent && silent != lagging && lagging != refused);
}

#[test]
fn failing_seeds_of_one_bug_are_one_finding_and_two_bugs_are_two() {
    assert_one_finding_for_each_bug(2);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_failing_seeds_of_one_bug_are_one_finding() {
    assert_one_finding_for_each_bug(12);
}

fn assert_one_finding_for_each_bug(failures: u64) {
    // These are two different queue overflows under one invariant, a panic, and a wrong reply to a
    // client.
    let bugs = [Bug::KeptWithoutLimit, Bug::RequestsStayOpen, Bug::Panics, Bug::CommandGarbled];
    let mut mixed = BTreeMap::new();
    for (at, bug) in bugs.into_iter().enumerate() {
        let found = causes(bug, failures);
        assert_eq!(found.len(), 1, "{}: {found:?}", bug.system());
        mixed.extend(found);
        assert_eq!(mixed.len(), at + 1, "{}: {mixed:?}", bug.system());
    }
}

#[test]
fn one_bug_seen_in_several_situations_is_one_finding() {
    let dir = tempfile::tempdir().unwrap();
    // The bug has two triggers: a candidate requests votes after a Pre-Vote response or, without
    // Pre-Vote, after a timeout.
    let args =
        "fuzz --system naive+request-before-fsync --runs 12 --shrink-events 0 --json --quiet";
    let report = run(dir.path(), args).json();
    let findings = at(&report, "/findings").as_array().unwrap();
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!(
        (&findings[0]["count"], &findings[0]["also"]),
        (&report["failed"], &raft_json::json!([]))
    );
}

#[test]
fn an_id_mutes_only_its_own_cause() {
    let dir = tempfile::tempdir().unwrap();
    // Both bugs break `leader-completeness`.
    let fuzz = |bug: &str| {
        let flags = "--no-vacuity-gate --shrink-events 0 --json --quiet";
        let without_steps = "--profile default --without-oracle vote-up-to-date,commit-own-term";
        run(dir.path(), &format!("fuzz --system naive+{bug} {flags} {without_steps}"))
    };
    let vote_bug = "vote-without-log --seeds 16..17";
    let commit_bug = "old-term-commit --seeds 17..18";

    let id = at(&fuzz(vote_bug).json(), "/findings/0/fingerprint").as_str().unwrap().to_owned();
    fs::write(dir.path().join("known.toml"), format!("{id} = 'known'")).unwrap();
    let muted = fuzz(vote_bug);
    assert_eq!(muted.code, Some(0), "{muted:?}");
    assert_eq!(at(&fuzz(commit_bug).json(), "/findings/0/rule"), "leader-completeness");
}

/// Fuzzes `naive` in `dir` without shrinking. `bug_and_seeds` is the name of a bug, followed by flags.
fn fuzz_naive(dir: &Path, bug_and_seeds: &str) -> CommandOutput {
    let flags = "--no-vacuity-gate --shrink-events 0 --json --quiet";
    run(dir, &format!("fuzz --system naive+{bug_and_seeds} {flags}"))
}

#[test]
fn two_stalls_without_a_leader_are_muted_one_by_one() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = |bug: &str| fuzz_naive(dir.path(), bug);
    let mute = |id: &str| fs::write(dir.path().join("known.toml"), format!("{id} = 'known'"));
    let rejects_all = "sticky-for-ever --seeds 3..4";
    let ignores_term = "pre-vote-term-ignored --seeds 14..15";

    let report = fuzz(rejects_all).json();
    mute(at(&report, "/findings/0/fingerprint").as_str().unwrap()).unwrap();
    assert_eq!(fuzz(rejects_all).code, Some(0));
    assert_eq!(fuzz(ignores_term).code, Some(1));
}

#[test]
fn an_earlier_change_of_leader_does_not_give_a_bug_a_second_id() {
    let dir = tempfile::tempdir().unwrap();
    for (bug, seeds) in [("refused-though-open", "1..3"), ("pre-vote-term-ignored", "1..15")] {
        let report = fuzz_naive(dir.path(), &format!("{bug} --seeds {seeds}")).json();

        assert_eq!(count_at(&report, "/failed"), 2, "{bug}");
        assert_eq!(count_at(&report, "/findings/0/count"), 2, "{bug}");
    }
}

#[test]
fn each_kind_of_win_without_a_majority_has_its_own_id() {
    let dir = tempfile::tempdir().unwrap();
    let report = fuzz_naive(dir.path(), "half-is-majority --seeds 0..3").json();
    let findings = at(&report, "/findings").as_array().unwrap();
    let wins = findings.iter().filter(|finding| finding["rule"] == "leader-holds-durable-quorum");

    // In the last run the candidate has also received a rejection, which it could have counted.
    assert_eq!(wins.count(), 2);
}

#[test]
fn a_win_without_a_majority_has_one_id_under_both_rules_that_count_votes() {
    let dir = tempfile::tempdir().unwrap();
    let finding = |seeds: &str| {
        let report = fuzz_naive(dir.path(), &format!("half-is-majority --seeds {seeds}")).json();
        at(&report, "/findings/0").clone()
    };

    let not_received = finding("3..4");
    let not_durable = finding("4..5");
    assert_eq!(not_received["rule"], "only-voters-count");
    assert_eq!(not_durable["rule"], "leader-holds-durable-quorum");
    assert_eq!(not_received["fingerprint"], not_durable["fingerprint"]);
}

#[test]
fn junit_does_not_pass_a_rule_whose_violation_is_counted_under_its_twin() {
    let dir = tempfile::tempdir().unwrap();
    let report = fuzz_naive(dir.path(), "half-is-majority --seeds 3..5 --junit junit.xml").json();
    assert_eq!(at(&report, "/findings/0/rule"), "only-voters-count");
    assert_eq!(count_at(&report, "/findings/0/count"), 2);

    let junit = fs::read_to_string(dir.path().join("junit.xml")).unwrap();
    let (_, case) = junit.split_once(r#"name="leader-holds-durable-quorum""#).unwrap();
    let (case, _) = case.split_once("<testcase").unwrap();
    assert!(case.contains("<skipped"), "{case}");
}

#[test]
fn symptoms_of_one_bug_are_listed_with_their_ids_and_count_once() {
    let dir = tempfile::tempdir().unwrap();
    // The rule for the step itself would report every failure.
    let flags = "--profile default --without-oracle truncate-on-conflict --seeds 5..8 --out out";
    let ran = run(dir.path(), &format!("fuzz --system naive+truncate-on-stale {flags}"));
    let report = fs::read(dir.path().join("out/report.json")).unwrap();
    let report: Value = raft_json::from_slice(&report).unwrap();
    let findings = at(&report, "/findings").as_array().unwrap();
    assert_eq!(findings.len(), 1, "{findings:#?}");

    let first = &findings[0];
    let symptoms = || core::iter::once(first).chain(first["also"].as_array().unwrap());
    let own = symptoms().filter(|symptom| symptom["oracle"] == first["oracle"]);
    let own: u64 = own.map(|symptom| symptom["count"].as_u64().unwrap()).sum();
    let others = report["failed"].as_u64().unwrap() - own;
    assert!(others > 0, "all of them broke one rule");

    let headline = ran.out.lines().find(|line| line.starts_with("BROKEN")).unwrap();
    assert!(headline.starts_with(&format!("BROKEN: in {own} of 3 runs, ")), "{headline}");
    assert!(
        headline.ends_with(&format!("; the same cause broke other rules in {others} more.")),
        "{headline}"
    );
    let fingerprint = at(&report, "/findings/0/also/0/fingerprint").as_str().unwrap();
    assert!(
        ran.out.contains("also appears as ") && ran.out.contains(&format!(" [{fingerprint}] ("))
    );

    let printed = format!("{}{}", ran.err, ran.out);
    assert!(printed.contains(&format!("[{fingerprint}] has the same cause as [")), "{printed}");
    assert_eq!(printed.matches("Cause:").count(), 1, "{printed}");
}

#[test]
fn a_known_finding_is_counted_and_mutes_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let args = "fuzz --system naive+half-is-majority --profile smoke --runs 40 --json --quiet";
    let before = run(dir.path(), args).json();
    let listed = |report: &Value| -> Vec<(String, String, u64)> {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let findings = at(report, "/findings").as_array().unwrap().iter();
        let also = |finding: &Value| finding["also"].as_array().unwrap().clone();
        findings
            .flat_map(|finding| core::iter::once(finding.clone()).chain(also(finding)))
            .map(|finding| {
                (
                    text(&finding["fingerprint"]),
                    text(&finding["oracle"]),
                    finding["count"].as_u64().unwrap(),
                )
            })
            .collect()
    };
    let mut all = listed(&before);
    let oracle = "leader-holds-durable-quorum";
    assert!(all.len() > 1, "{all:?}");

    let known = all.iter().position(|(_, of, _)| of == oracle).unwrap();
    let (fingerprint, _, count) = all.remove(known);
    let line = format!("{fingerprint} = \"not fixed yet\"\n");
    fs::write(dir.path().join("known.toml"), &line).unwrap();

    let ran = run(dir.path(), args);
    assert_eq!(ran.code, Some(1), "the others still fail it: {ran:?}");
    let after = ran.json();
    assert_eq!(listed(&after), all);
    assert_eq!((&after["runs"], &after["failed"]), (&before["runs"], &before["failed"]));
    assert_eq!(at(&after, "/muted/0/fingerprint"), fingerprint.as_str());
    assert_eq!(at(&after, "/muted/0/count"), count);

    // When a file passed with `--known` lists every finding, the fuzz campaign passes.
    let lines = all.iter().map(|(fingerprint, ..)| format!("{fingerprint} = \"too\"\n"));
    fs::write(dir.path().join("all.toml"), line + &lines.collect::<String>()).unwrap();
    let args = args.replace(" --json --quiet", " --known all.toml");
    let ran = run(dir.path(), &args);
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let expected = format!("KNOWN: {fingerprint} in {count} of 40 runs: not fixed yet");
    assert!(ran.out.contains(&expected) && !ran.out.contains("no rule was broken"), "{}", ran.out);
}

#[test]
fn an_invalid_or_missing_file_of_known_findings_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("bad.toml"), "live = 'all of it'\n").unwrap();
    for (args, expected) in [
        ("fuzz --runs 1 --known bad.toml", "eight hex digits"),
        ("fuzz --runs 1 --known gone.toml", "gone.toml"),
    ] {
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains(expected), "{ran:?}");
    }
}
