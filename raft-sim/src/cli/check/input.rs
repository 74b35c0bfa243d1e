//! Finds and reads the histories to check: files, directories and standard input.
//!
//! Everything below a directory is either checked or listed as skipped. A file that starts like a
//! history is skipped if it turns out to have no operations, or repeats that of a Jepsen run.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use crate::{
    cli::error::CliError,
    lin::{
        Budget,
        formats::{
            FileOptions,
            survey::{Content, survey},
            text::{is_history, read_within},
        },
    },
};

/// The files in which Jepsen records the history of one run, in order of preference. They are
/// redundant, so only one is checked.
const JEPSEN_FILES: [&str; 3] = ["history.edn", "history.txt", "jepsen.log"];
/// The extensions of files that are expected to be histories.
const EXTENSIONS: [&str; 6] = ["edn", "json", "jsonl", "ndjson", "log", "txt"];
/// The stems of files that have one of those extensions but are usually not histories.
const OTHER_STEMS: [&str; 7] = ["results", "test", "schedule", "plan", "trace", "report", "readme"];

const NO_HISTORY: &str = "not a history";
const NO_OPERATIONS: &str = "no client operations, as after an aborted run";
const UNREADABLE: &str = "cannot be read, and is not named like a history";
const REPEATED: &str = "part of a Jepsen run that is checked";

/// One history to check.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    /// If `path` is a report of etcd's robustness tests, the files of its clients.
    pub(super) parts: Vec<PathBuf>,
}

impl Source {
    pub(super) const fn file(path: PathBuf) -> Self {
        Self { path, parts: Vec::new() }
    }

    /// Reads the history, from standard input if the path is `-`.
    ///
    /// # Errors
    /// Fails if the input cannot be read or is too large.
    pub(super) fn read(&self, budget: &Budget) -> Result<Vec<u8>, CliError> {
        let read = |path: &Path| {
            if path == Path::new("-") {
                return read_within(io::stdin().lock(), 0, budget);
            }
            let file = File::open(path)?;
            read_within(&file, file.metadata()?.len(), budget)
        };

        if self.parts.is_empty() {
            return read(&self.path).map_err(|error| unreadable(&self.path, &error));
        }

        let mut all: Box<dyn io::Read> = Box::new(io::empty());
        for part in &self.parts {
            let file = File::open(part).map_err(|error| unreadable(part, &error))?;
            all = Box::new(io::Read::chain(all, file));
        }
        read_within(all, 0, budget).map_err(|error| unreadable(&self.path, &error))
    }
}

fn unreadable(path: &Path, error: &io::Error) -> CliError {
    let path = path.to_path_buf();
    let why = error.to_string();
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::OutOfMemory => {
            CliError::Malformed { path, why }
        }
        _ => CliError::Unreadable { path, why },
    }
}

/// The histories that the arguments name, and the other files in their directories.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) sources: Vec<Source>,
    /// The files and directories that are not checked, each with the reason.
    pub(super) skipped: Vec<(PathBuf, &'static str)>,
}

/// A directory that has yet to be searched for histories.
struct Unvisited {
    directory: PathBuf,
    /// Whether the directory is inside the output of a run.
    is_in_run: bool,
}

impl Found {
    /// Adds the histories below `given` if it is a directory. Any other path is added as it is,
    /// including `-` and a path that does not exist.
    ///
    /// # Errors
    /// Fails if a directory cannot be read.
    pub(super) fn add(&mut self, given: &Path, options: &FileOptions) -> Result<(), CliError> {
        if !given.is_dir() {
            self.sources.push(Source::file(given.to_path_buf()));
            return Ok(());
        }

        // Links are visited last, so that Jepsen's `latest` link finds its run already visited.
        let mut directories = vec![Unvisited { directory: given.to_path_buf(), is_in_run: false }];
        let mut links = Vec::new();
        let mut visited = BTreeSet::new();
        while let Some(next) = directories.pop().or_else(|| links.pop()) {
            let Unvisited { directory, is_in_run } = next;
            let fail = |error: io::Error| unreadable(&directory, &error);
            if !visited.insert(directory.canonicalize().map_err(fail)?) {
                continue;
            }

            let entries = fs::read_dir(&directory).map_err(fail)?;
            let entries: io::Result<BTreeSet<PathBuf>> =
                entries.map(|entry| Ok(entry?.path())).collect();
            let (subdirectories, files): (Vec<_>, Vec<_>) =
                entries.map_err(fail)?.into_iter().partition(|path| path.is_dir());

            let jepsen = JEPSEN_FILES.iter().find_map(|name| {
                let mut named = files.iter().filter(|path| uncompressed_name(path) == *name);
                named.find(|path| has_content(path) && why_irrelevant(path, options).is_none())
            });
            let parts: Vec<PathBuf> =
                subdirectories.iter().filter_map(|path| etcd_client(path)).collect();
            let is_in_run = is_in_run
                || !parts.is_empty()
                || files.iter().any(|path| uncompressed_name(path) == "jepsen.log")
                || files.iter().any(|path| uncompressed_name(path).starts_with("history."));

            for path in &files {
                match why_skipped(path, jepsen, is_in_run, options) {
                    Some(why) => self.skipped.push((path.clone(), why)),
                    None => self.sources.push(Source::file(path.clone())),
                }
            }
            if !parts.is_empty() {
                self.sources.push(Source { path: directory.clone(), parts });
            }
            for path in subdirectories.into_iter().rev() {
                match &uncompressed_name(&path)[..] {
                    "independent" if jepsen.is_some() => self.skipped.push((path, REPEATED)),
                    ".git" | "lost+found" => self.skipped.push((path, NO_HISTORY)),
                    _ if path.is_symlink() => {
                        links.push(Unvisited { directory: path, is_in_run: true })
                    }
                    _ => directories.push(Unvisited { directory: path, is_in_run }),
                }
            }
        }

        self.remove_parts();
        Ok(())
    }

    /// Removes the separate entries of files that are already a part of a combined history.
    fn remove_parts(&mut self) {
        let parts: BTreeSet<PathBuf> =
            self.sources.iter().flat_map(|source| source.parts.clone()).collect();
        self.sources.retain(|source| !parts.contains(&source.path));
        self.skipped.retain(|(path, _)| !parts.contains(path));
    }
}

/// Returns why the file at `path` is not checked, or `None` if it is. `jepsen` is the file that
/// holds the history of a Jepsen run in the same directory.
fn why_skipped(
    path: &PathBuf,
    jepsen: Option<&PathBuf>,
    is_in_run: bool,
    options: &FileOptions,
) -> Option<&'static str> {
    let name = uncompressed_name(path);
    let is_jepsen_file = JEPSEN_FILES.contains(&name.as_str());
    if is_jepsen_file && let Some(jepsen) = jepsen {
        return (path != jepsen).then_some(REPEATED);
    }

    // A file that is expected to be a history is checked, so that its defects are reported. The
    // output of a run has many other files with these extensions, such as the logs of servers.
    let has_history_name = name.rsplit_once('.').is_some_and(|(stem, extension)| {
        EXTENSIONS.contains(&extension)
            && if is_in_run { stem.starts_with("history") } else { !OTHER_STEMS.contains(&stem) }
    });
    let is_expected = is_jepsen_file || (has_history_name && !name.starts_with('.'));
    if is_expected && (path.is_file() || !path.exists()) {
        return why_irrelevant(path, options);
    }

    if !has_content(path) {
        return Some(NO_HISTORY);
    }
    match File::open(path).and_then(is_history) {
        Ok(true) => why_irrelevant(path, options),
        Ok(false) => Some(NO_HISTORY),
        Err(_) => Some(UNREADABLE),
    }
}

/// Returns why the content of the file at `path` cannot affect the verdict, or `None` if it may.
fn why_irrelevant(path: &Path, options: &FileOptions) -> Option<&'static str> {
    let content = Source::file(path.to_path_buf()).read(&options.budget).ok()?;
    match survey(&content, options) {
        Content::Operations => None,
        Content::NoOperations => Some(NO_OPERATIONS),
        // A file with this name must be a history, so its content is corrupt.
        Content::Unrelated if is_named_like_history(path) => None,
        Content::Unrelated => Some(NO_HISTORY),
    }
}

/// Returns whether the name is like `history.edn` or `history-2.edn`.
fn is_named_like_history(path: &Path) -> bool {
    let name = uncompressed_name(path);
    let stem = name.split('.').next().unwrap_or_default();
    stem.trim_end_matches(|c: char| !c.is_alphabetic()) == "history"
}

/// Returns whether `path` is a regular file that is not empty. An aborted run leaves empty files.
fn has_content(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0)
}

/// Returns the file of operations in `directory`, if etcd's tests wrote it for one client.
fn etcd_client(directory: &Path) -> Option<PathBuf> {
    let file = directory.join("operations.json");
    (uncompressed_name(directory).starts_with("client-") && file.is_file()).then_some(file)
}

/// Returns the file name in lowercase and without a `.gz` suffix.
fn uncompressed_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.to_lowercase();
    name.strip_suffix(".gz").unwrap_or(&name).to_owned()
}
