//! `import` and `replay` of stored recordings. The tests of `kv` check the recordings of real servers.

use std::{
    fs,
    path::{Path, PathBuf},
};

use raft_core::{LogIndex, driver::recording::Part};

use crate::cli_run::{CommandOutput, program};

/// The recording of the leader of two voters.
fn recording() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../raft-core/testdata/recording/n1-00000001.part")
}

/// A recording that holds only inputs.
fn old_recording() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/recordings/restored/n1-00000001.part")
}

fn run(dir: &Path, command: &str, path: &Path, flags: &[&str]) -> CommandOutput {
    CommandOutput::of(&program(dir).arg(command).arg(path).args(flags).output().unwrap())
}

#[test]
fn a_voter_without_a_recording_is_named() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["import", "replay"] {
        let ran = run(dir.path(), command, &recording(), &[]);
        assert_eq!(ran.code, Some(0), "{ran:?}");
        assert!(ran.out.contains("n2: no recording"), "{ran:?}");
        assert!(ran.out.contains("wins term"), "{ran:?}");
    }
}

#[test]
fn import_accepts_and_records_the_id_of_any_rule() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "import", &recording(), &["--without-oracle", "role-order,monotone"]);
    assert_ne!(ran.code, Some(2), "{ran:?}");

    let trace = fs::read_to_string(dir.path().join("trace.jsonl")).unwrap();
    let header = trace.lines().next().unwrap();
    assert!(header.contains(r#""role-order""#) && header.contains(r#""monotone""#), "{header}");
}

#[test]
fn a_restored_cluster_is_read_without_memory_for_its_gap() {
    let dir = tempfile::tempdir().unwrap();
    let (mut checkpoint, _) = Part::open(fs::read(recording()).unwrap().into()).unwrap().unwrap();
    checkpoint.base = LogIndex(1_000_000_000_000);
    let part = dir.path().join("n1-00000001.part");
    fs::write(&part, checkpoint.encode()).unwrap();

    let replay = run(dir.path(), "replay", &part, &[]);
    assert_eq!(replay.code, Some(0), "{replay:?}");
    assert!(replay.out.contains("1 process start"), "{replay:?}");

    let import = run(dir.path(), "import", &part, &[]);
    assert_eq!(import.code, Some(2), "{import:?}");
    assert!(import.err.contains("restored or recovered"), "{import:?}");
}

#[test]
fn a_part_that_does_not_continue_its_predecessor_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (mut checkpoint, _) = Part::open(fs::read(recording()).unwrap().into()).unwrap().unwrap();
    checkpoint.beginning = raft_core::driver::recording::Beginning::Continued;
    checkpoint.unix_ns += 60_000_000_000;
    fs::copy(recording(), dir.path().join("n1-00000001.part")).unwrap();
    fs::write(dir.path().join("n1-00000003.part"), checkpoint.encode()).unwrap();

    for command in ["import", "replay"] {
        let ran = run(dir.path(), command, dir.path(), &[]);
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains("steps before this part are missing"), "{ran:?}");
    }
}

/// `.ci/nightly/old_recordings` runs the commands.
#[test]
fn an_old_recording_gets_the_commands_that_convert_it() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["import", "replay"] {
        let ran = run(dir.path(), command, &old_recording(), &[]);
        assert_eq!(ran.code, Some(2), "{ran:?}");

        let line = |start: &str| {
            ran.err.lines().find(|line| line.trim_start().starts_with(start)).unwrap()
        };
        assert!(line("git archive").ends_with("raft-sim/import-0.2.0.patch"), "{ran:?}");
        assert!(line("cargo run").contains("restored/n1-00000001.part"), "{ran:?}");
    }
}

#[test]
fn the_old_parts_of_an_upgraded_server_are_skipped() {
    let dir = tempfile::tempdir().unwrap();
    fs::copy(old_recording(), dir.path().join("n1-00000001.part")).unwrap();
    fs::copy(recording(), dir.path().join("n1-00000002.part")).unwrap();

    let ran = run(dir.path(), "import", dir.path(), &[]);
    assert!(ran.out.contains("No rule was broken"), "{ran:?}");
}
