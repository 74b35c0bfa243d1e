//! Reads and writes files, with their paths in the errors.

use std::{
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;

/// Reads a text file. Git may check it out with CRLF, but anchors have plain newlines.
pub(crate) fn read(path: &Path) -> Result<String> {
    let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
    Ok(text.replace("\r\n", "\n"))
}

pub(crate) fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<T> {
    toml::from_str(&read(path)?).with_context(|| path.display().to_string())
}

/// Writes a file, and creates its directory if necessary.
pub(super) fn write(path: &Path, content: &[u8]) -> Result<()> {
    let created = path.parent().map_or(Ok(()), fs::create_dir_all);
    created.and_then(|()| fs::write(path, content)).with_context(|| path.display().to_string())
}

/// Returns the sorted paths of the files at or below `path`, without those of builds and findings.
pub(super) fn files_below(path: &Path) -> Result<Vec<PathBuf>> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }

    let mut found = Vec::new();
    if path.is_dir() {
        for entry in fs::read_dir(path).with_context(|| path.display().to_string())? {
            let entry = entry?;
            if !["target", ".git", "findings"].iter().any(|name| entry.file_name() == *name) {
                found.extend(files_below(&entry.path())?);
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Returns the sorted paths of the files at or below `path` that have this extension.
pub(crate) fn files_of_type(path: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut files = files_below(path)?;
    files.retain(|file| file.extension().is_some_and(|found| found == extension));
    Ok(files)
}

/// Hashes the inputs of a cached result. Another version of Rust may compute another hash, which
/// only discards the cache.
pub(crate) fn hash(inputs: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    inputs.hash(&mut hasher);
    hasher.finish()
}
