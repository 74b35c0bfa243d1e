//! Tests of systems that run as a child process: the Python example, and processes that misbehave.

use std::{fs, path::Path};

use raft_sim::{
    fuzz::fingerprint,
    oracle::{Rule, Violation},
    outcome::{RunOptions, RunOutcome, Verdict},
    pipe,
    schedule::swarm,
    system::System,
};

use crate::python;

fn run(system: &System, profile: &str, seed: u64) -> RunOutcome {
    let plan = swarm::plan(profile, seed).unwrap();
    system.run(&swarm::schedule(plan, seed, system.name), &RunOptions::default())
}

/// Returns the Python example system with `flags`, or `None` if Python is not installed.
fn toy(flags: &str) -> Option<System> {
    if !python::is_available() {
        return None;
    }

    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/toy.py");
    Some(pipe::system(&format!("python3 '{file}' {flags}")).unwrap())
}

#[test]
fn a_core_in_another_language_runs_like_any_other() {
    assert_toy_passes_and_repeats("smoke", 1);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_core_in_another_language_passes_several_seeds() {
    assert_toy_passes_and_repeats("default", 4);
}

fn assert_toy_passes_and_repeats(profile: &str, seeds: u64) {
    let Some(correct) = toy("") else { return };
    for seed in 0..seeds {
        let first = run(&correct, profile, seed);
        let second = run(&correct, profile, seed);
        assert!(matches!(first.verdict, Verdict::Clean | Verdict::Excused(_)), "{first:?}");
        assert_eq!(first.digest, second.digest, "seed {seed}");
    }
}

#[test]
fn the_planted_bug_of_a_core_in_another_language_is_found() {
    let Some(careless) = toy("--careless") else { return };
    let Verdict::Violation(found) = run(&careless, "default", 16).verdict else {
        panic!("the planted bug was not found")
    };
    assert_eq!(found.rule.group(), Rule::LeaderCompleteness);
}

/// Returns the Python example with `old` replaced by `new`, or `None` if Python is not installed.
fn edited_toy(directory: &Path, old: &str, new: &str) -> Option<System> {
    if !python::is_available() {
        return None;
    }

    let source = include_str!("../../examples/toy.py");
    assert!(source.contains(old), "the example lacks `{old}`");

    let file = directory.join("toy.py");
    fs::write(&file, source.replace(old, new)).unwrap();
    Some(pipe::system(&format!("python3 '{}'", file.display())).unwrap())
}

/// Asserts that `seeds` seeds of `profile` pass on the Python example with `old` replaced by `new`.
#[track_caller]
fn assert_edit_is_lawful((old, new): (&str, &str), profile: &str, seeds: u64) {
    let directory = tempfile::tempdir().unwrap();
    let Some(system) = edited_toy(directory.path(), old, new) else { return };

    for seed in 0..seeds {
        let verdict = run(&system, profile, seed).verdict;
        assert!(matches!(verdict, Verdict::Clean | Verdict::Excused(_)), "{verdict:?}");
    }
}

const REPLY_WITHOUT_MATCH_INDEX: (&str, &str) = (", matched=matched)", ")");
const REJECTION_WITH_END_OF_LOG: (&str, &str) = (
    "if current else None",
    "if current else len(self.log) if self.last()[0] == self.term else None",
);

#[test]
fn a_reply_need_not_state_its_match_index() {
    assert_edit_is_lawful(REPLY_WITHOUT_MATCH_INDEX, "smoke", 1);
}

#[test]
fn the_rejection_of_an_outdated_append_may_state_an_entry_of_the_current_term() {
    assert_edit_is_lawful(REJECTION_WITH_END_OF_LOG, "smoke", 1);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn lawful_variants_of_the_example_pass_several_seeds() {
    assert_edit_is_lawful(REPLY_WITHOUT_MATCH_INDEX, "default", 3);
    assert_edit_is_lawful(REJECTION_WITH_END_OF_LOG, "default", 3);
}

/// Plants a bug that executes `action` first for each message of `kind` that meets `condition`, and
/// asserts that one of the first seeds reports it under `headline`.
#[track_caller]
fn assert_step_is_found(kind: &str, condition: &str, action: &str, headline: &str) {
    let first_line = r#"if message["term"] > self.term:"#;
    let bug =
        format!("if message['kind'] == '{kind}' and {condition}: {action}\n        {first_line}");
    let directory = tempfile::tempdir().unwrap();
    let Some(system) = edited_toy(directory.path(), first_line, &bug) else { return };

    let reason = (0..10).find_map(|seed| {
        let schedule = swarm::schedule(swarm::plan("mixed", seed).unwrap(), seed, system.name);
        match system.run(&schedule, &RunOptions::default()).verdict {
            Verdict::Violation(violation) => Some(violation.reason),
            _ => None,
        }
    });
    assert!(reason.as_ref().is_some_and(|reason| reason.starts_with(headline)), "{reason:?}");
}

const NEWER_TERM_AT_CANDIDATE: &str = "self.role == 'Candidate' and message['term'] > self.term";

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_candidate_must_adopt_the_term_of_a_vote_request_or_reply() {
    for kind in ["request-vote", "vote-reply"] {
        assert_step_is_found(kind, NEWER_TERM_AT_CANDIDATE, "return", "newer term ignored");
    }
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_candidate_that_gives_up_must_still_adopt_the_term() {
    let give_up = "self.role = 'Follower'; return";
    assert_step_is_found("vote-reply", NEWER_TERM_AT_CANDIDATE, give_up, "newer term ignored");
}

#[test]
fn a_candidate_that_adopts_a_term_must_become_a_follower() {
    let adopt = "self.term = message['term']; self.vote = 0; self.votes = set(); self.save_vote()";
    assert_step_is_found("request-vote", NEWER_TERM_AT_CANDIDATE, adopt, "candidacy continued");
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_candidate_must_not_discard_the_appends_of_its_leader() {
    let condition = "self.role == 'Candidate' and message['term'] == self.term";
    assert_step_is_found("append", condition, "return", "candidate does not yield");
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn a_follower_must_not_store_an_outdated_append_that_it_rejects() {
    let condition = "self.role == 'Follower' and message['term'] < self.term and message['entries'] \
                     and message['previous'] == len(self.log) \
                     and message['previous_term'] == self.last()[0]";
    let store = "self.store_entries(sender, message)";
    assert_step_is_found("append", condition, store, "append of an old term accepted");
}

/// Returns the violation for a process that sends its greeting, reads one line, and then runs
/// the shell command `then`.
#[cfg(unix)]
fn finding(then: &str) -> Violation {
    let hello = r#"{"raft_sim":1,"name":"bad","promises":[],"liberties":[]}"#;
    let command = format!(r#"sh -c 'echo "$0"; read line && {then}' '{hello}'"#);
    match run(&pipe::system(&command).unwrap(), "default", 0).verdict {
        Verdict::Violation(violation) => violation,
        other => panic!("{other:?}"),
    }
}

#[cfg(unix)]
#[test]
fn a_process_that_misbehaves_is_a_finding_with_node_and_line() {
    let request = r#"the request was {"do":"boot","node":1,"#;
    let exited = finding("echo no room >&2; exit 3").reason;
    assert!(
        exited.contains("the process exited without responding (exit status: 3): no room"),
        "{exited}"
    );
    assert!(exited.contains("n1 ") && exited.contains(request), "{exited}");

    let malformed = finding("echo hello; read line").reason;
    assert!(
        malformed.contains("in the response hello") && malformed.contains(request),
        "{malformed}"
    );

    let misspelt = finding(r#"echo "{\"statsu\": 1}"; read line"#).reason;
    assert!(misspelt.contains("`status` is missing"), "{misspelt}");

    let late = finding("sleep 100").reason;
    assert!(
        late.contains("the process did not respond within 5 s") && late.contains(request),
        "{late}"
    );
}

#[cfg(unix)]
#[test]
fn a_request_states_the_time() {
    let echoed = finding(r#"echo "${line##*,}" >&2"#).reason;
    assert!(echoed.contains(r#""now":""#), "{echoed}");
}

#[test]
fn an_invalid_command_is_rejected() {
    let error_of = |command: &str| pipe::system(command).unwrap_err();
    assert_eq!(error_of("a 'b"), "the command has an unclosed quotation mark");
    assert_eq!(error_of(""), "the command is empty");
    assert!(
        error_of("./there-is-no-such-program")
            .starts_with("cannot start ./there-is-no-such-program: ")
    );
}

/// Muting one protocol error in `known.toml` must not hide another.
#[cfg(unix)]
#[test]
fn each_protocol_error_has_its_own_finding_id() {
    let id = |script: &str| fingerprint::of_violation(&finding(script), &[]);
    let mut ids = vec![id("echo no room >&2; exit 3")];
    for response in [
        r#"{"work": true}"#,
        r#"{"work": [{"do": "fly"}]}"#,
        r#"{"work": [{"do": true}]}"#,
        r#"{"work": [{"do": "send", "to": 2, "term": 1, "kind": "gossip"}]}"#,
        r#"{"status": {"role": "King"}}"#,
        r#"{"status": {"role": "Leader", "term": "x"}}"#,
        r#"{"status": {"role": "Follower", "term": 0, "commit": 0}, "extra": 1}"#,
    ] {
        let own = id(&format!(r#"echo "{}"; read line"#, response.replace('"', r#"\""#)));
        assert!(!ids.contains(&own), "{response}");
        ids.push(own);
    }
}
