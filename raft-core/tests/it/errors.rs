//! Every public error type implements `Error`, so that `?` can box it.

use std::{error::Error, fs, path::Path};

/// The endings of the names of error types.
const SUFFIXES: [&str; 3] = ["Error", "Failure", "Refusal"];

fn sources(directory: &Path) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for file in fs::read_dir(directory).unwrap() {
        let path = file.unwrap().path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else {
            found.push((path.display().to_string(), fs::read_to_string(&path).unwrap()));
        }
    }
    found
}

/// Returns the public types in `source` that are named like errors but are none.
fn without_error_impl(source: &str) -> Vec<&str> {
    let declarations = source.lines().filter_map(|line| {
        line.strip_prefix("pub enum ").or_else(|| line.strip_prefix("pub struct "))
    });
    declarations
        .filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric()).next())
        .filter(|name| SUFFIXES.iter().any(|suffix| name.ends_with(suffix)))
        .filter(|name| !source.contains(&format!("Error for {name} ")))
        .collect()
}

#[test]
fn every_type_that_is_named_like_an_error_is_one() {
    assert_eq!(without_error_impl("pub enum LateError {\n}"), ["LateError"]);

    let mut missing = Vec::new();
    for (path, source) in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../src")) {
        missing.extend(without_error_impl(&source).iter().map(|name| format!("{path}: {name}")));
    }
    assert_eq!(missing, [""; 0]);
}

// The errors with other names.
const _: () = {
    use raft_core::{client, driver, rsm, server, wire};

    const fn is_error<E: Error + Send + Sync + 'static>() {}

    is_error::<raft_core::HaltReason>();
    is_error::<raft_core::NoLease>();
    is_error::<raft_core::NotContiguous>();
    is_error::<raft_core::Rejected>();
    is_error::<raft_core::Unfit>();
    is_error::<raft_core::UnknownReason>();
    is_error::<client::NoAnswer>();
    is_error::<client::NoPeers>();
    is_error::<driver::NoBackup>();
    is_error::<driver::NoSnapshotFile>();
    is_error::<driver::TurnedAway<()>>();
    is_error::<rsm::NotArmed>();
    is_error::<rsm::Stop>();
    is_error::<server::Halted>();
    is_error::<wire::NotInVersion>();
};
