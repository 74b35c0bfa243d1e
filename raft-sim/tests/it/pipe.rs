//! Systems that are a command to run: the toy in Python, and processes that misbehave.

use std::process::Command;

use raft_sim::{
    oracle::OracleId,
    outcome::{RunOptions, RunOutcome, Verdict},
    pipe,
    schedule::swarm,
    system::System,
};

fn run(system: &System, seed: u64) -> RunOutcome {
    let plan = swarm::plan("default", seed).unwrap();
    system.run(&swarm::schedule(plan, seed, system.name), &RunOptions::default())
}

/// The toy with `flags`, where there is a Python.
fn toy(flags: &str) -> Option<System> {
    Command::new("python3").arg("--version").output().ok()?;
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/toy.py");
    Some(pipe::system(&format!("python3 '{file}' {flags}")).unwrap())
}

#[test]
fn a_core_in_another_language_runs_like_any_other() {
    let (Some(sound), Some(careless)) = (toy(""), toy("--careless")) else { return };
    for seed in 0..4 {
        let (first, second) = (run(&sound, seed), run(&sound, seed));
        assert!(matches!(first.verdict, Verdict::Clean | Verdict::Excused(_)), "{first:?}");
        assert_eq!(first.digest, second.digest, "seed {seed}");
    }
    let Verdict::Violation(found) = run(&careless, 16).verdict else { panic!("it is not found") };
    assert_eq!(found.oracle, OracleId::LeaderCompleteness);
}

/// What is said of a process that greets, hears one line, and then does `then`.
#[cfg(unix)]
fn finding(then: &str) -> String {
    let hello = r#"{"raft_sim":1,"name":"bad","promises":[],"liberties":[]}"#;
    let command = format!(r#"sh -c 'echo "$0"; read line && {then}' '{hello}'"#);
    match run(&pipe::system(&command).unwrap(), 0).verdict {
        Verdict::Violation(violation) => violation.reason,
        other => panic!("{other:?}"),
    }
}

#[cfg(unix)]
#[test]
fn a_process_that_misbehaves_is_a_finding_with_node_and_line() {
    let told = r#"it was told {"do":"boot","node":1,"#;
    let ended = finding("echo no room >&2; exit 3");
    assert!(ended.contains("it ended without an answer (exit status: 3): no room"), "{ended}");
    assert!(ended.contains("n1 ") && ended.contains(told), "{ended}");
    let unread = finding("echo hello; read line");
    assert!(unread.contains("in its line hello") && unread.contains(told), "{unread}");
    let slip = finding(r#"echo "{\"statsu\": 1}"; read line"#);
    assert!(slip.contains("`status` is missing"), "{slip}");
    let late = finding("sleep 100");
    assert!(late.contains("it did not answer within 5 s") && late.contains(told), "{late}");
}

#[test]
fn a_command_that_cannot_be_one_is_refused() {
    let refused = |command: &str| pipe::system(command).unwrap_err();
    assert_eq!(refused("a 'b"), "the command has an unclosed quotation mark");
    assert_eq!(refused(""), "the command is empty");
    assert!(
        refused("./there-is-no-such-program")
            .starts_with("cannot start ./there-is-no-such-program: ")
    );
}
