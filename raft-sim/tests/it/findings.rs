//! Tests that each cause produces one finding, and that muting a known finding hides no other.

use std::{collections::BTreeMap, fs};

use raft_sim::{
    fuzz::{
        recipe::Recipe,
        trial::{self, Ended},
    },
    naive::Bug,
    outcome::RunOptions,
    schedule::axes::AxisChoice,
};
use serde_json::Value;

use crate::cli_run::{at, run};

/// Counts the fingerprints of the first `wanted` failures of `bug`.
fn causes(bug: Bug, wanted: u64) -> BTreeMap<String, u64> {
    let recipe = Recipe {
        system: bug.as_system(),
        profile: "smoke".to_owned(),
        axes: AxisChoice::default(),
        settings: Vec::new(),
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
fn groups_that_do_not_recover_are_told_apart_by_why() {
    let refused = causes(Bug::StickyForEver, 20);
    let silent = causes(Bug::CandidateGivesUp, 10);
    let lagging = causes(Bug::ProbeStuck, 20);
    let main = |causes: &BTreeMap<String, u64>| {
        let (print, count) = causes.iter().max_by_key(|(_, count)| **count).unwrap();
        let all: u64 = causes.values().sum();
        assert!(causes.len() <= 3 && count * 4 >= all * 3, "{causes:?}");
        print.clone()
    };
    let (refused, silent, lagging) = (main(&refused), main(&silent), main(&lagging));
    assert!(refused != silent && silent != lagging && lagging != refused);
}

#[test]
fn failing_seeds_of_one_bug_are_one_finding_and_two_bugs_are_two() {
    // These are two different queue overflows under one invariant, a panic, and a wrong reply to a
    // client.
    let bugs = [Bug::KeptWithoutLimit, Bug::RequestsStayOpen, Bug::Panics, Bug::CommandGarbled];
    let mut mixed = BTreeMap::new();
    for (at, bug) in bugs.into_iter().enumerate() {
        let found = causes(bug, 12);
        assert_eq!(found.len(), 1, "{}: {found:?}", bug.system());
        mixed.extend(found);
        assert_eq!(mixed.len(), at + 1, "{}: {mixed:?}", bug.system());
    }
}

#[test]
fn one_bug_seen_in_several_situations_is_one_finding() {
    let folder = tempfile::tempdir().unwrap();
    // The bug has two triggers: a candidate requests votes after a Pre-Vote response or, without
    // Pre-Vote, after a timeout.
    let words =
        "fuzz --system naive+request-before-fsync --runs 12 --shrink-events 0 --json --quiet";
    let report = run(folder.path(), words).json();
    let findings = at(&report, "/findings").as_array().unwrap();
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!(
        (&findings[0]["count"], &findings[0]["also"]),
        (&report["failed"], &serde_json::json!([]))
    );
}

#[test]
fn an_id_mutes_only_its_own_cause_and_a_broad_one_comes_with_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    // Both bugs break `leader-completeness`, and earlier versions gave both the ID b5e593ff.
    let fuzz = |bug: &str| {
        let flags = "--no-vacuity-gate --shrink-events 0 --json --quiet";
        let as_then = "--profile default --without-oracle vote-up-to-date,commit-own-term";
        run(folder.path(), &format!("fuzz --system naive+{bug} {flags} {as_then}"))
    };
    let (one, other) = ("vote-without-log --seeds 16..17", "old-term-commit --seeds 17..18");
    let id = at(&fuzz(one).json(), "/findings/0/fingerprint").as_str().unwrap().to_owned();
    fs::write(folder.path().join("known.toml"), format!("{id} = 'known'")).unwrap();
    let muted = fuzz(one);
    assert!(muted.code == Some(0) && !muted.err.contains("broad"), "{muted:?}");
    assert_eq!(at(&fuzz(other).json(), "/findings/0/rule"), "leader-completeness");

    fs::write(folder.path().join("known.toml"), "b5e593ff = 'known'").unwrap();
    let muted = fuzz(one);
    assert_eq!(muted.code, Some(0), "{muted:?}");
    assert!(muted.err.contains("b5e593ff has a broad ID") && muted.err.contains(&id), "{muted:?}");
}

#[test]
fn faces_of_one_bug_are_told_with_their_ids_and_count_once() {
    let folder = tempfile::tempdir().unwrap();
    // The rule for the step itself would report every failure.
    let flags = "--profile default --without-oracle truncate-on-conflict --runs 60 --out out";
    let ran = run(folder.path(), &format!("fuzz --system naive+truncate-on-stale {flags}"));
    let report = fs::read(folder.path().join("out/report.json")).unwrap();
    let report: Value = serde_json::from_slice(&report).unwrap();
    let findings = at(&report, "/findings").as_array().unwrap();
    assert_eq!(findings.len(), 1, "{findings:#?}");
    let first = &findings[0];
    let faces = || core::iter::once(first).chain(first["also"].as_array().unwrap());
    let own = faces().filter(|face| face["oracle"] == first["oracle"]);
    let own: u64 = own.map(|face| face["count"].as_u64().unwrap()).sum();
    let others = report["failed"].as_u64().unwrap() - own;
    assert!(others > 0, "all of them broke one rule");
    let headline = ran.out.lines().find(|line| line.starts_with("BROKEN")).unwrap();
    assert!(headline.starts_with(&format!("BROKEN: in {own} of 60 runs, ")), "{headline}");
    assert!(
        headline.ends_with(&format!("; the same cause broke other rules in {others} more.")),
        "{headline}"
    );
    let print = at(&report, "/findings/0/also/0/fingerprint").as_str().unwrap();
    assert!(ran.out.contains("also appears as ") && ran.out.contains(&format!(" [{print}] (")));
}

#[test]
fn a_known_finding_is_counted_and_mutes_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let words = "fuzz --system naive+half-is-majority --profile smoke --runs 40 --json --quiet";
    let before = run(folder.path(), words).json();
    let listed = |report: &Value| -> Vec<(String, String, u64)> {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let findings = at(report, "/findings").as_array().unwrap().iter();
        let also = |f: &Value| f["also"].as_array().unwrap().clone();
        findings
            .flat_map(|f| core::iter::once(f.clone()).chain(also(f)))
            .map(|f| (text(&f["fingerprint"]), text(&f["oracle"]), f["count"].as_u64().unwrap()))
            .collect()
    };
    let mut all = listed(&before);
    let oracle = "leader-holds-durable-quorum";
    assert!(all.len() > 1, "{all:?}");

    let known = all.iter().position(|(_, of, _)| of == oracle).unwrap();
    let (print, _, count) = all.remove(known);
    let line = format!("{print} = \"waits for its mending\"\n");
    fs::write(folder.path().join("known.toml"), &line).unwrap();
    let ran = run(folder.path(), words);
    assert_eq!(ran.code, Some(1), "the others still fail it: {ran:?}");
    let after = ran.json();
    assert_eq!(listed(&after), all);
    assert_eq!((&after["runs"], &after["failed"]), (&before["runs"], &before["failed"]));
    assert_eq!(at(&after, "/muted/0/fingerprint"), print.as_str());
    assert_eq!(at(&after, "/muted/0/count"), count);

    // When a file passed with `--known` lists every finding, the fuzz campaign passes.
    let lines = all.iter().map(|(print, ..)| format!("{print} = \"too\"\n"));
    fs::write(folder.path().join("all.toml"), line + &lines.collect::<String>()).unwrap();
    let words = words.replace(" --json --quiet", " --known all.toml");
    let ran = run(folder.path(), &words);
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let told = format!("KNOWN: {print} in {count} of 40 runs: waits for its mending");
    assert!(ran.out.contains(&told) && !ran.out.contains("no rule was broken"), "{}", ran.out);
}

#[test]
fn names_of_old_files_mute_what_they_muted() {
    let folder = tempfile::tempdir().unwrap();
    // This is the legacy fingerprint that all failures to recover after healing shared.
    fs::write(folder.path().join("known.toml"), "83d4cde7 = 'old'\n").unwrap();
    let words = "fuzz --system naive+sticky-for-ever --profile smoke --runs 60 --json --quiet";
    let ran = run(folder.path(), words);
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert!(at(&ran.json(), "/muted/0/count").as_u64() > Some(0));
    assert_eq!(at(&ran.json(), "/findings"), &serde_json::json!([]));
}

#[test]
fn a_file_that_cannot_be_followed_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("bad.toml"), "live = 'all of it'\n").unwrap();
    for (words, said) in [
        ("fuzz --runs 1 --known bad.toml", "eight hex digits"),
        ("fuzz --runs 1 --known gone.toml", "gone.toml"),
    ] {
        let ran = run(folder.path(), words);
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains(said), "{ran:?}");
    }
}
