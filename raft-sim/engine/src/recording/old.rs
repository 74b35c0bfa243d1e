//! Tells how to convert the recordings of release 0.2.0 and earlier.
//!
//! Those recordings hold only inputs, so only the node of 0.2.0 can tell what came out.
//! `.ci/nightly/old_recordings` runs the commands in the message.

use std::path::{self, Path, PathBuf};

use raft_core::driver::recording::RecordingError;

use super::files::malformed;
use crate::error::CliError;

const COMMIT: &str = "2036da0d";
/// The directory into which that commit is unpacked, and the patch for it. Both are relative to the
/// root of the repository.
const SOURCE: &str = "target/raft-0.2.0";
const PATCH: &str = "raft-sim/import-0.2.0.patch";

/// Returns the error for the old part `path`, with the commands that convert `all` the old parts.
pub(super) fn needs_conversion(path: &Path, all: &[PathBuf]) -> CliError {
    let files: Vec<String> = all.iter().map(|path| shell_word(path)).collect();
    let why = format!(
        "{}. Run these two commands in the root of a Git clone of this project:\n\n    \
         git archive --prefix={SOURCE}/ {COMMIT} | tar -x && patch -d {SOURCE} -p1 <{PATCH}\n    \
         cargo run --release --locked --manifest-path {SOURCE}/Cargo.toml -p raft-sim -- import {}\n\n\
         They write trace.jsonl, which `raft-sim explain` and `raft-sim view` read",
        RecordingError::InputsOnly,
        files.join(" "),
    );
    malformed(path, &why)
}

/// Quotes `path`, and makes it absolute because the commands run in another directory.
fn shell_word(path: &Path) -> String {
    let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    shlex::try_quote(&path.to_string_lossy()).unwrap_or_default().into_owned()
}
