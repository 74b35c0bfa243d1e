//! Tests of the program. `.ci/extra/torture` runs it with real servers.

use std::process::Command;

#[test]
fn a_missing_server_is_reported_with_the_command_that_builds_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut torture = Command::new(env!("CARGO_BIN_EXE_raft-torture"));
    let output = torture.args(["--kv", "nowhere"]).current_dir(&dir).output().unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("nowhere") && error.contains("cargo build -p raft-kv"), "{error}");
}
