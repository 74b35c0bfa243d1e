//! Tests of the debugging commands: `explain`, `diff`, `view` and detailed `replay`.

use std::{ffi::OsString, fs, sync::LazyLock};

use raft_json::json;
use raft_sim::{
    oracle::Rule,
    outcome::{Line, RunOptions, Verdict},
    schedule::{Schedule, swarm},
    story::{self, Detail, Failure, cluster::Cluster},
    trace::record::Trace,
};

use crate::{
    cli_run::{count_at, run},
    truth::pictures::embedded_data,
};

/// The name and contents of each file of a small failing run. Shrinking is slow, so the tests share
/// one result.
static SMALL_FAILURE: LazyLock<Vec<(OsString, Vec<u8>)>> = LazyLock::new(|| {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(
        dir.path(),
        "shrink --system naive+vote-cleared --profile default --seed 5 --out one --quiet",
    );
    assert_eq!(ran.code, Some(0), "{ran:?}");

    let files = fs::read_dir(dir.path().join("one")).unwrap().map(Result::unwrap);
    files.map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect()
});

/// Returns a temporary directory whose subdirectory `one` holds a small failing run.
fn small_failure() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let one = dir.path().join("one");
    fs::create_dir(&one).unwrap();
    for (name, contents) in &*SMALL_FAILURE {
        fs::write(one.join(name), contents).unwrap();
    }
    dir
}

#[test]
fn a_schedule_and_its_trace_get_the_same_explanation() {
    let dir = small_failure();
    let explanation = run(dir.path(), "explain one");
    assert_eq!(explanation.code, Some(0), "{explanation:?}");
    assert!(explanation.out.contains("had voted for n1 in term 1"), "{}", explanation.out);
    assert!(
        explanation.out.contains("BROKEN: a node voted twice in one term."),
        "{}",
        explanation.out
    );
    assert!(explanation.out.contains("thesis §3.4"), "{}", explanation.out);

    assert_eq!(run(dir.path(), "explain one/trace.jsonl").out, explanation.out);
    let replayed = run(dir.path(), "replay one/schedule.json");
    let rule = &explanation.out[explanation.out.find("BROKEN").unwrap()..];
    assert!(replayed.out.contains(rule.trim_end()), "{}", replayed.out);

    let columns = " s  ?   │──►L1  n3 wins term 1";
    assert!(explanation.out.contains(columns), "{}", explanation.out);
    let long = run(dir.path(), "explain one --verbose").out;
    assert!(long.len() > explanation.out.len());
}

/// Returns an arbitrary schedule and a trace of the given `events` on node n3.
fn trace_of_n3(events: &[(&str, raft_json::Value)]) -> (Schedule, Vec<Line>) {
    let schedule = swarm::schedule(swarm::plan("default", 1).unwrap(), 1, "core");
    let line = |(i, (ev, rest)): (u64, &(&str, raft_json::Value))| {
        let rest = rest.as_object().unwrap().clone();
        Line { i, t: i, n: 3, ev: (*ev).to_owned(), d: String::new(), rest }
    };
    (schedule, (0..).zip(events).map(line).collect())
}

#[test]
fn a_rewritten_entry_is_not_reported_as_lost() {
    let view = |durable: u64| {
        let view = json!({ "role": "Follower", "term": 1, "last": "1/3", "durable": durable });
        json!({ "view": view })
    };
    let (schedule, lines) = trace_of_n3(&[("boot", view(3)), ("deliver", view(2))]);
    let explanation = story::one_event(&schedule, &lines, 1);
    assert!(explanation.contains("n3 rewrites entry 3 on its disk"), "{explanation}");
    assert!(!explanation.contains("now only"), "{explanation}");
}

#[test]
fn a_reply_that_waited_for_the_disk_is_shown_with_its_request() {
    let message = |kind: &str| json!({ "kind": kind, "term": 2, "text": format!("a {kind}") });
    let fact = |name: &str, kind| json!({ name: { "n": 3, "peer": 2, "message": message(kind) } });
    let received = json!({ "evidence": fact("received", "heartbeat").to_string() });
    let subject = json!({ "violation": { "nodes": [3, 2], "entries": [1] } });
    let done = json!({ "evidence": format!("{}\n{subject}", fact("sent", "response")) });
    let (schedule, lines) =
        trace_of_n3(&[("boot", json!({})), ("deliver", received), ("write-done", done)]);

    let reason = "n3 acknowledges up to 1 to n2".to_owned();
    let failure = Failure {
        rule: Some(Rule::PersistBeforeSend),
        is_hang: false,
        defect: None,
        cause: None,
        event: 2,
        reason,
    };
    let explanation = story::story(&schedule, &lines, Some(&failure), Detail::Short);
    assert!(explanation.contains("n3 receives from n2 (term 2): a heartbeat"), "{explanation}");
    assert!(explanation.contains("not on its sender's disk"), "{explanation}");
}

#[test]
fn a_stall_names_the_step_that_was_due_and_what_happened_instead() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "explain --system naive+sticky-for-ever --profile smoke --seed 2");
    for expected in ["a node had to win an election", "rejects the request of term", "  State: n"] {
        assert!(ran.out.contains(expected), "{expected}: {}", ran.out);
    }
}

#[test]
fn figure_8_is_blamed_on_the_commit_of_an_older_term() {
    let dir = tempfile::tempdir().unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/figure8.txt");
    fs::copy(script, dir.path().join("figure8.txt")).unwrap();
    let ran = run(dir.path(), "run figure8.txt --system naive+old-term-commit");
    let cause =
        ran.out.split_once("Cause:").unwrap().1.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected = "entry 2 was persisted by n1, n2 and n3, but it is an entry of an older term";
    assert!(cause.contains(expected), "{}", ran.out);
}

#[test]
fn a_panic_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "explain --system naive+panics --profile default --seed 0");
    assert!(ran.out.contains("wins term") && ran.out.contains("the system panicked"), "{ran:?}");

    let found = run(dir.path(), "fuzz --system naive+panics --profile default --runs 1 --quiet");
    assert!(found.err.contains("BROKEN: the system panicked"), "{found:?}");
    let again = run(dir.path(), "replay findings --json").json();
    assert_eq!(again["files"][1]["exact"], true, "{again:#}");
}

#[test]
fn a_replay_up_to_an_event_shows_the_state_of_every_node() {
    let dir = small_failure();
    let ran = run(dir.path(), "replay one/schedule.json --node 1 --until 20");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert!(ran.out.contains("After event 20"), "{}", ran.out);
    assert!(ran.out.contains("  n3  ") && ran.out.contains("; log empty;"), "{}", ran.out);
    assert!(ran.out.contains("Debug output of n1:\nNaive {"), "{}", ran.out);

    let all = run(dir.path(), "replay one/schedule.json --until 20");
    for node in ["n1", "n2", "n3"] {
        assert!(all.out.contains(&format!("Debug output of {node}:\nNaive {{")), "{}", all.out);
    }

    for (args, expected) in [
        ("replay one/schedule.json --node 9", "1 to 3"),
        ("replay one/schedule.json --until 99999", "the last event"),
        ("replay one/schedule.json --from 7", "300ms"),
        ("replay one one --node 1", "one file"),
    ] {
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains(expected), "{ran:?}");
    }
}

#[test]
fn two_systems_diverge_where_the_bug_shows() {
    let dir = small_failure();
    let ran = run(dir.path(), "diff one/schedule.json --system naive");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    assert!(ran.out.contains("The runs match for"), "{}", ran.out);
    let (_, blamed) = ran.out.split_once("does not allow is event").unwrap();
    assert!(blamed.contains("the first run") && blamed.contains("has forgotten"), "{}", ran.out);

    // A different implementation has different digests and writes, which alone must not count as a
    // divergence.
    let other = run(dir.path(), "diff one/schedule.json --system core");
    let (_, explanation) = other.out.split_once("The first run (naive+vote-cleared):\n").unwrap();
    let (first, second) = explanation.split_once("The second run (core):\n").unwrap();
    let event =
        |explanation: &str| explanation.split("\n  final result").next().unwrap().to_owned();
    assert_ne!(event(first), event(second), "{}", other.out);
    assert!(!other.out.contains("match for 0 events"), "{}", other.out);

    let same = run(dir.path(), "diff one/schedule.json one/trace.jsonl");
    assert_eq!(same.code, Some(0), "{same:?}");
    assert_eq!(run(dir.path(), "diff one/schedule.json").code, Some(2));
}

#[test]
fn view_writes_its_page_next_to_the_run() {
    let dir = small_failure();
    let ran = run(dir.path(), "view one");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let page = fs::read_to_string(dir.path().join("one/view.html")).unwrap();
    assert!(page.contains("breaks <b>one-vote-per-term</b>"));

    let lines = fs::read_to_string(dir.path().join("one/trace.jsonl")).unwrap().lines().count();
    let data = embedded_data(&page);
    assert_eq!(data["events"].as_array().unwrap().len(), lines - 2, "all but header and footer");

    let is_index = |at: &raft_json::Value| at.as_u64().unwrap() < lines as u64 - 2;
    let sentences = data["sentences"].as_array().unwrap();
    let mut named =
        sentences.iter().flat_map(|sentence| sentence["events"].as_array().unwrap()).peekable();
    assert!(named.peek().is_some() && named.all(is_index), "{sentences:?}");
}

#[test]
fn the_page_shows_how_long_the_failing_operation_took() {
    let dir = tempfile::tempdir().unwrap();
    let args = "view --system naive+read-without-round --profile default --seed 6 \
                 --without-oracle read-index --html page.html";
    let ran = run(dir.path(), args);
    assert_eq!(ran.code, Some(0), "{ran:?}");

    let page = fs::read_to_string(dir.path().join("page.html")).unwrap();
    let data = embedded_data(&page);
    let operation = &data["operations"][0];
    assert!(operation["text"].as_str().unwrap().contains("completed by"), "{operation}");
    assert!(count_at(operation, "/from") < count_at(operation, "/to"), "{operation}");
}

#[test]
fn random_continuations_find_the_point_of_no_return() {
    let dir = small_failure();
    let ran = run(dir.path(), "replay one/schedule.json --branch 0");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert!(ran.out.contains("With random continuations after event 0, "), "{ran:?}");
    assert!(ran.out.contains("\nPoint of no return: after event "), "{}", ran.out);

    for (args, expected) in [
        ("replay one/schedule.json --branch 99999", "the last event of this run"),
        ("replay one one --branch 1", "one file"),
        ("replay one/schedule.json --branch 1 --node 1", "cannot be used with"),
    ] {
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains(expected), "{ran:?}");
    }

    let healthy = run(dir.path(), "replay one/schedule.json --system naive --branch 1");
    assert!(healthy.err.contains("breaks no rule on naive"), "{healthy:?}");
}

#[test]
fn the_steps_of_an_explanation_do_not_depend_on_the_wording_of_its_violation() {
    let options = RunOptions { trace: true, ..RunOptions::default() };
    let failing_seeds =
        [("naive+vote-cleared", 5), ("naive+apply-skips", 2), ("naive+ack-before-fsync", 0)];

    for (name, first_seed) in failing_seeds {
        let system = raft_sim::systems().into_iter().find(|system| system.name == name).unwrap();
        let mut failures = (first_seed..100).filter_map(|seed| {
            let schedule = swarm::schedule(swarm::plan("default", seed).unwrap(), seed, name);
            let outcome = system.run(&schedule, &options);
            let Verdict::Violation(violation) = outcome.verdict else { return None };
            Some((schedule, outcome.trace, violation))
        });
        let (schedule, trace, violation) = failures.next().unwrap();

        let steps = |reason: &str| {
            let failure = Failure { reason: reason.to_owned(), ..Failure::from(&violation) };
            let text = story::story(&schedule, &trace, Some(&failure), Detail::Short);
            text.split_once("BROKEN").unwrap().0.to_owned()
        };
        assert_eq!(steps("something is wrong"), steps(&violation.reason), "{name}");
    }
}

#[test]
fn logs_reconstructed_from_a_trace_agree_on_committed_entries() {
    assert_reconstructed_logs_agree("smoke", &[3]);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn logs_reconstructed_from_long_traces_agree_on_committed_entries() {
    assert_reconstructed_logs_agree("default", &[3, 5, 8]);
}

fn assert_reconstructed_logs_agree(profile: &str, seeds: &[u64]) {
    let core = raft_sim::systems()[0];
    let options = RunOptions { trace: true, ..RunOptions::default() };
    for &seed in seeds {
        let plan = swarm::plan(profile, seed).unwrap();
        let schedule = swarm::schedule(plan, seed, core.name);
        let outcome = core.run(&schedule, &options);

        let mut cluster = Cluster::default();
        for (place, line) in outcome.trace.iter().enumerate() {
            cluster.take(place, line);
            // Committed entries must match on all nodes. 0 means that the entry is unknown.
            let Some(own) = cluster.nodes.get(&line.n) else { continue };
            for (n, other) in &cluster.nodes {
                let both = own.commit.min(other.commit) as usize;
                let mut pairs = own.log.iter().zip(other.log.iter()).take(both);
                let same = pairs.all(|(left, right)| left == right || left == 0 || right == 0);
                assert!(same, "seed {seed}, event {}: n{} and n{n}\n{cluster}", line.i, line.n);
            }
        }

        let long =
            story::explain(&Trace::of_run(&core, &schedule, &options, &outcome), Detail::Long);
        assert!(!long.unwrap().contains("(its commit index is"), "seed {seed}");
    }
}

#[test]
fn an_explanation_names_the_evidence_for_its_violation() {
    let dir = tempfile::tempdir().unwrap();
    for (args, expected) in [
        (
            "naive+half-is-majority --seed 0",
            "BROKEN: a node counted a majority that it did not have.",
        ),
        ("naive+read-without-round --seed 6 --without-oracle read-index", " served operation "),
        ("naive+refused-though-open --seed 5", "n2 had accepted operation 305, and at 28."),
        ("naive+commit-by-last --seed 6", "committed entry 149 of term 4"),
        ("naive+snapshot-misdated --seed 0", "takes a snapshot whose metadata gives entry"),
    ] {
        let ran = run(dir.path(), &format!("explain --profile default --system {args}"));
        let explanation = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(explanation.contains(expected), "{expected}: {}", ran.out);
    }
}

#[test]
fn lines_fit_the_page() {
    let dir = small_failure();
    let longest = |text: &str| text.lines().map(|line| line.chars().count()).max().unwrap();
    for args in ["explain one --verbose", "replay one/schedule.json", "run --seed 5"] {
        let ran = run(dir.path(), args);
        // Skip the first line, because the replay verdict is not wrapped so that scripts can match
        // it.
        let (_, story) = ran.out.split_once("\n").unwrap();
        assert!(longest(story) <= 100, "{}", ran.out);
    }

    let text = fs::read(dir.path().join("one/trace.jsonl")).unwrap();
    let trace = raft_sim::trace::read::read_trace(&text).unwrap();
    let narrow = story::explain_in_columns(&trace, Detail::Short, 60).unwrap();
    let (story, _) = narrow.split_once("BROKEN").unwrap();
    let (_, rows) = story.split_once("n3\n").unwrap();
    assert!(longest(rows) <= 60 && rows.contains("│"), "{rows}");
}

#[test]
fn a_count_of_one_is_singular() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "run --seed 5 --out one");
    assert!(!ran.out.contains(" 1 times"), "{}", ran.out);
    let again = run(dir.path(), "replay one/schedule.json");
    assert!(again.out.contains("Every check passed; "), "{}", again.out);
}
