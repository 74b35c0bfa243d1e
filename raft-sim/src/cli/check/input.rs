//! Finds and reads the histories to check: files, directories and standard input.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use crate::{cli::error::CliError, lin::formats::text::read_all};

/// The files in which Jepsen records the history of one run, in order of preference. They are
/// redundant, so only one is checked.
const JEPSEN_FILES: [&str; 5] =
    ["history.edn", "history.jsonl", "history.json", "history.txt", "jepsen.log"];
/// The file extensions of histories outside a Jepsen run directory.
const EXTENSIONS: [&str; 6] = ["edn", "json", "jsonl", "ndjson", "log", "txt"];
/// The stems of files that have one of those extensions but are not histories.
const IGNORED_STEMS: [&str; 7] =
    ["results", "test", "schedule", "plan", "trace", "report", "readme"];
/// The maximum directory depth, as a guard against cycles.
const DEPTH_MAX: usize = 32;

/// Returns `given` if it is a file, or the history files below it, sorted by name, if it is a
/// directory.
///
/// # Errors
/// Fails if a directory cannot be read.
pub(super) fn files(given: &Path) -> Result<Vec<PathBuf>, CliError> {
    if !given.is_dir() {
        return Ok(vec![given.to_path_buf()]);
    }
    let mut found = Vec::new();
    walk(given, 0, &mut found)?;
    Ok(found)
}

fn walk(folder: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<(), CliError> {
    let unreadable = |error: io::Error| CliError::Unreadable {
        path: folder.to_path_buf(),
        why: error.to_string(),
    };
    let (mut files, mut folders) = (Vec::new(), Vec::new());
    for entry in fs::read_dir(folder).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        // Do not follow symlinks to directories, because Jepsen's `latest` link would add that run
        // twice.
        let kind = entry.file_type().map_err(unreadable)?;
        if kind.is_dir() {
            folders.push(entry.path());
        } else if entry.path().is_file() {
            files.push(entry.path());
        }
    }
    files.sort();
    folders.sort();
    let jepsen_history = JEPSEN_FILES.iter().find_map(|name| {
        // An aborted run leaves empty files, so skip those.
        let full = |path: &&PathBuf| fs::metadata(path).is_ok_and(|file| file.len() > 0);
        files.iter().filter(|path| uncompressed_name(path) == *name).find(full)
    });
    if let Some(history) = jepsen_history {
        // Skip the subdirectories, which hold parts of the same run and server logs.
        found.push(history.clone());
        return Ok(());
    }
    found.extend(files.into_iter().filter(|path| {
        let name = uncompressed_name(path);
        name.rsplit_once('.').is_some_and(|(stem, ending)| {
            EXTENSIONS.contains(&ending) && !IGNORED_STEMS.contains(&stem)
        })
    }));
    if depth < DEPTH_MAX {
        for folder in folders {
            walk(&folder, depth + 1, found)?;
        }
    }
    Ok(())
}

/// Returns the file name in lowercase and without a `.gz` suffix.
fn uncompressed_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.to_lowercase();
    name.strip_suffix(".gz").unwrap_or(&name).to_owned()
}

/// Reads the file at `path`, or standard input if `path` is `-`.
///
/// # Errors
/// Fails if the input cannot be read or is too large.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    let content = if path == Path::new("-") {
        read_all(io::stdin().lock(), 0)
    } else {
        File::open(path).and_then(|file| {
            let size = file.metadata()?.len();
            read_all(file, size)
        })
    };
    content.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => {
            CliError::Malformed { path: path.to_path_buf(), why: error.to_string() }
        }
        _ => CliError::Unreadable { path: path.to_path_buf(), why: error.to_string() },
    })
}
