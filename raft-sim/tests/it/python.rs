//! The check that precedes every test that runs a Python program.

use std::{
    env,
    io::{self, Write},
    process::Command,
    thread,
};

/// Returns whether `python3` can be started. If not, prints that the calling test is skipped.
///
/// # Panics
/// Panics if `python3` is missing and the variable `CI` is set and not empty, because a skipped
/// test counts as passed.
#[track_caller]
pub(crate) fn is_available() -> bool {
    let Err(error) = Command::new("python3").arg("--version").output() else { return true };

    let is_ci = env::var_os("CI").is_some_and(|value| !value.is_empty());
    assert!(!is_ci, "python3 is required when CI is set, but cannot be started: {error}");

    // The test harness would capture `eprintln!`, and show nothing for a test that passes.
    let thread = thread::current();
    let test = thread.name().unwrap_or("a test");
    writeln!(io::stderr(), "SKIPPED the Python part of {test}: cannot start python3: {error}")
        .expect("standard error is writable");
    false
}
