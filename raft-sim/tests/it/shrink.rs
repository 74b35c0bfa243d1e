//! Tests that shrinking, whether manual or during fuzzing, preserves the failure.

use std::fs;

use crate::cli_run::{at, count_at, run};

#[test]
fn a_seed_shrinks_to_the_same_failure_whatever_the_number_of_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let shrink = "shrink --system naive+apply-again --seed 3 --json --quiet";
    let mut results = [1, 2].map(|jobs| {
        let ran = run(dir.path(), &format!("{shrink} --jobs {jobs} --out {jobs}"));
        assert_eq!(ran.code, Some(0), "{ran:?}");
        let schedule = fs::read_to_string(dir.path().join(format!("{jobs}/schedule.json")));
        (ran.json(), schedule.unwrap())
    });

    for (result, _) in &mut results {
        // The path of the schedule contains the number of jobs.
        result["schedule"] = raft_json::Value::Null;
    }
    assert_eq!(results[0], results[1]);

    let result = &results[0].0;
    assert_eq!(at(result, "/ended"), "minimal");
    assert!(count_at(result, "/after/faults") <= 4, "{result}");
    assert!(count_at(result, "/after/operations") <= 4, "{result}");

    let replayed = run(dir.path(), "replay 1 --json");
    assert_eq!(at(&replayed.json(), "/files/0/fingerprint"), at(result, "/fingerprint"));
    assert_eq!(at(&replayed.json(), "/files/1/exact"), true);

    // The result is an ordinary schedule, and shrinking it again changes nothing.
    let ran = run(dir.path(), "shrink 1 --json --quiet --out again");
    assert_eq!(at(&ran.json(), "/before"), at(result, "/after"), "{ran:?}");
    assert_eq!(at(&ran.json(), "/after"), at(result, "/after"), "{ran:?}");
}

#[test]
fn a_finding_is_saved_both_shrunk_and_as_generated() {
    let dir = tempfile::tempdir().unwrap();
    let fuzz = "fuzz --system naive+vote-cleared --runs 9 --json --quiet";
    let report = run(dir.path(), fuzz).json();
    let finding = at(&report, "/findings/0");
    assert_eq!(at(finding, "/shrunk/ended"), "minimal");
    assert_eq!(at(finding, "/shrunk/after/faults"), 0);

    let fingerprint = at(finding, "/fingerprint").as_str().unwrap();
    for name in ["schedule.json", "drawn.json"] {
        let replayed =
            run(dir.path(), &format!("replay findings/{fingerprint}/{name} --json")).json();
        assert_eq!(at(&replayed, "/files/0/fingerprint"), fingerprint, "{name}");
    }

    let unshrunk = run(dir.path(), &format!("{fuzz} --shrink-events 0 --out off")).json();
    assert!(at(&unshrunk, "/findings/0/shrunk").is_null());
    assert!(dir.path().join(format!("off/findings/{fingerprint}/drawn.json")).exists());
}

#[test]
fn input_that_cannot_be_shrunk_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "shrink --system naive --seed 1");
    assert_eq!(ran.code, Some(4), "{ran:?}");
    assert!(ran.err.contains("breaks no rule"), "{ran:?}");

    for (args, expected) in [
        ("shrink", "FILE"),
        ("shrink gone.json", "gone.json"),
        ("shrink gone.json --only loss", "--seed"),
    ] {
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains(expected), "{ran:?}");
    }
}

#[cfg(unix)]
#[test]
fn an_interrupt_leaves_the_best_result_of_a_child_process() {
    use std::{
        io::{BufRead, BufReader},
        process::Stdio,
    };

    use rustix::process::{Pid, Signal, kill_process};

    use crate::{
        cli_run::{CommandOutput, program},
        python,
    };

    if !python::is_available() {
        return;
    }

    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("toy.py"), include_str!("../../examples/toy.py")).unwrap();
    let mut command = program(dir.path());
    command.args(["shrink", "--command", "python3 toy.py --careless"]);
    command.args(["--seed", "rs1:smoke:00000003", "--jobs", "1", "--out", "out", "--json"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    // The command prints its first line after it has installed the signal handler.
    BufReader::new(child.stderr.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();

    let ran = CommandOutput::of(&child.wait_with_output().unwrap());
    assert_eq!(ran.code, Some(130), "{ran:?}");
    assert_eq!(at(&ran.json(), "/ended"), "stopped");
    assert!(dir.path().join("out/story.txt").exists());
}
