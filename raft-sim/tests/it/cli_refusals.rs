//! Tests that invalid arguments and files produce a clear message, the right exit code and no
//! output on stdout.

use std::fs;

use crate::cli_run::{program, run};

#[test]
fn an_invalid_argument_is_a_usage_error_that_names_the_expected_value() {
    let dir = tempfile::tempdir().unwrap();
    for (args, expected) in [
        ("fuzz --bogus", "--bogus"),
        ("frobnicate", "frobnicate"),
        ("fuzz --seed lucky", "a hex number with 0x"),
        ("fuzz --seed rs999:default:00000001", "replay the run's schedule.json"),
        ("fuzz --seed rs1:default:00000001 --profile smoke", "the profile in the seed token"),
        ("fuzz --seeds 9..3", "A..B"),
        ("fuzz --seeds 0..3 --runs 4", "cannot be used with"),
        ("fuzz --time 10", "90s"),
        ("fuzz --runs many", "many"),
        ("fuzz --jobs 0", "1 or more"),
        ("fuzz --profile nope", "unknown profile `nope`: expected one of smoke, default"),
        ("selftest --profile nope", "unknown profile `nope`"),
        ("fuzz --system nope", "naive"),
        ("run --system recording", "use `explain` or `view`"),
        ("fuzz --only rain", "partition"),
        ("fuzz --without rain", "partition"),
        ("fuzz --without-oracle nope", "election-safety"),
        ("fuzz --set loss", "FIELD=VALUE"),
        ("fuzz --set axis.loss=2", "0 to 1"),
        ("fuzz --set axis.partition=1", "axis.loss"),
        ("fuzz --set knobs.speed=9", "knobs.pre_vote"),
        ("fuzz --set voters=10", "1 to 9"),
        ("run --seed 99999999999999999999", "64 bits"),
        ("replay", "FILE"),
        ("explain", "--seed"),
        ("replay x --node two", "such as 2 or n2"),
        ("replay x --from 13.3", "13.3s"),
        ("check", "FILE"),
        ("doctor --profile nope", "default"),
        ("doctor --system nope", "naive"),
    ] {
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{args}: {ran:?}");
        assert!(ran.err.contains(expected), "{args}: {ran:?}");
        assert_eq!(ran.out, "", "{args}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "nothing was written");
}

#[test]
fn environment_variables_are_flags() {
    let dir = tempfile::tempdir().unwrap();
    let output = program(dir.path()).arg("fuzz").env("RAFT_SIM_SEED", "lucky").output().unwrap();
    assert_eq!(output.status.code(), Some(2));

    let output = program(dir.path())
        .args(["fuzz", "--json", "--quiet"])
        .env("RAFT_SIM_RUNS", "2")
        .env("RAFT_SIM_PROFILE", "smoke")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(0));
    assert!(String::from_utf8_lossy(&output.stdout).contains("\"runs\": 2,"));
}

#[test]
fn only_a_misspelt_environment_variable_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let args = ["fuzz", "--runs", "1", "--profile", "smoke", "--quiet"];
    for (name, code) in [
        ("RAFT_SIM_SYSTME", 2),
        ("RAFTSIM_SEED", 2),
        ("RAFT_SIM_MAX_FINDING", 2),
        ("RAFT_SIM", 0),
        ("RAFT_SIM_VERSION", 0),
        ("RAFT_SIM_MODEL", 0),
        ("RAFT_SIM_MODE", 0),
        ("RAFT_SIM_PROFILES", 0),
    ] {
        let output = program(dir.path()).args(args).env(name, "1").output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{name}: {output:?}");
    }
}

#[test]
fn missing_and_unrecognised_files_are_rejected_by_name() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("poem.txt"), "roses are red\n").unwrap();
    fs::write(dir.path().join("empty.json"), "").unwrap();

    for (args, expected) in [
        ("replay nothing.json", "nothing.json"),
        ("replay poem.txt", "poem.txt"),
        ("replay empty.json", "empty"),
        ("check nothing.jsonl", "nothing.jsonl"),
        ("check poem.txt", "poem.txt"),
        ("check empty.json", "empty"),
    ] {
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{args}: {ran:?}");
        assert!(ran.err.contains(expected), "{args}: {ran:?}");
    }
}

#[test]
fn an_output_path_through_a_file_is_a_bad_argument() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    for args in ["fuzz --runs 1 --out file", "fuzz --runs 1 --out file/below", "run --out file"] {
        let ran = run(dir.path(), args);
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains("is a file") && ran.err.contains("--out"), "{ran:?}");
    }
}

#[test]
fn an_invalid_path_is_reported_with_its_flag() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    let ran = run(dir.path(), "fuzz --runs 1 --corpus file");
    assert_eq!(ran.code, Some(2), "{ran:?}");
    assert!(ran.err.contains("invalid value `file` for --corpus: expected a path"), "{ran:?}");
    assert!(
        ran.err.contains("is a file, not a directory") && !ran.err.contains("--out"),
        "{ran:?}"
    );
}

/// Uses a directory under `/proc`, which even root cannot create.
#[cfg(target_os = "linux")]
#[test]
fn an_unwritable_directory_is_an_io_error_before_a_campaign_runs() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["fuzz --runs 100000000", "run"] {
        let ran = run(dir.path(), &format!("{command} --out /proc/raft-sim-out"));
        assert_eq!(ran.code, Some(6), "{ran:?}");
        assert!(ran.err.contains("/proc/raft-sim-out") && ran.err.contains("--out"), "{ran:?}");
    }
}

/// A failed write to stdout, as on a full disk, must not look like a pass.
#[cfg(target_os = "linux")]
#[test]
fn results_that_cannot_be_printed_are_an_io_error() {
    let dir = tempfile::tempdir().unwrap();
    let full = fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let status = program(dir.path())
        .args(["fuzz", "--runs", "1", "--json", "--quiet", "--profile", "smoke"])
        .stdout(full)
        .status()
        .unwrap();
    assert_eq!(status.code(), Some(6));
}
