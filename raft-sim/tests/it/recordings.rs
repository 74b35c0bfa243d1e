//! `import` of recordings that lack some voters.
//!
//! The files come from a healthy `kv` cluster. Nodes 1 to 3 each took the leadership by a transfer,
//! node 3 took a snapshot at index 14, and node 4 joined by that snapshot and became the leader.

use std::{fs, path::Path};

use crate::cli_run::{CommandOutput, program};

/// Imports the recordings of `nodes` into `dir`.
fn import(dir: &Path, nodes: &[u64], flags: &[&str]) -> CommandOutput {
    let recordings = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/recordings");
    let files = nodes.iter().map(|node| recordings.join(format!("n{node}-00000001.part")));
    CommandOutput::of(&program(dir).arg("import").args(files).args(flags).output().unwrap())
}

#[test]
fn transfers_and_snapshots_from_an_unrecorded_leader_break_no_rule() {
    let dir = tempfile::tempdir().unwrap();
    for nodes in [&[3][..], &[4], &[3, 4]] {
        let ran = import(dir.path(), nodes, &[]);
        assert!(ran.out.contains("n1: no recording"), "{nodes:?}: {ran:?}");
        assert!(ran.out.contains("No rule was broken"), "{nodes:?}: {ran:?}");
    }
}

#[test]
fn import_accepts_and_records_the_id_of_any_rule() {
    let dir = tempfile::tempdir().unwrap();
    let ran = import(dir.path(), &[3], &["--without-oracle", "role-order,monotone"]);
    assert_ne!(ran.code, Some(2), "{ran:?}");

    let trace = fs::read_to_string(dir.path().join("trace.jsonl")).unwrap();
    let header = trace.lines().next().unwrap();
    assert!(header.contains(r#""role-order""#) && header.contains(r#""monotone""#), "{header}");
}

/// The recording is of one server that was restored with the default gap of 10^12 indexes.
#[test]
fn a_restored_cluster_is_replayed_without_memory_for_its_gap() {
    let dir = tempfile::tempdir().unwrap();
    let recording = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/recordings/restored");
    let run = |command| {
        CommandOutput::of(&program(dir.path()).arg(command).arg(&recording).output().unwrap())
    };

    let replay = run("replay");
    assert_eq!(replay.code, Some(0), "{replay:?}");
    assert!(replay.out.contains("recorded digests match"), "{replay:?}");
    assert!(!replay.out.contains("all 0 recorded"), "{replay:?}");

    let import = run("import");
    assert_eq!(import.code, Some(2), "{import:?}");
    assert!(import.err.contains("restored or recovered"), "{import:?}");
}
