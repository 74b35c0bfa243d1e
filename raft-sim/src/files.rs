//! Atomic file output.
//!
//! Each file is written under a temporary name in its target directory and then moved into place
//! with an atomic POSIX `rename`. Another process therefore never reads a partial report, even if
//! the simulator is killed while writing.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::error::CliError;

/// Creates the directory `folder` and verifies that it is writable.
///
/// # Errors
/// Returns [`CliError::BadOutput`] if the path or one of its ancestors is a file, and
/// [`CliError::Unwritable`] if the operating system rejects the write.
pub fn prepare(folder: &Path) -> Result<(), CliError> {
    can_be_folder(folder)?;
    fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
    let probe = temporary(&folder.join("probe"));
    fs::write(&probe, b"").map_err(|error| unwritable(folder, &error))?;
    fs::remove_file(&probe).map_err(|error| unwritable(folder, &error))
}

/// Checks that `folder` could be a directory, without creating anything.
///
/// # Errors
/// Returns [`CliError::BadOutput`] if the path or one of its ancestors is a file.
pub fn can_be_folder(folder: &Path) -> Result<(), CliError> {
    let Some(file) = folder.ancestors().find(|part| part.is_file()) else { return Ok(()) };
    let why = format!("`{}` is a file, not a directory", file.display());
    Err(CliError::BadOutput { path: folder.to_path_buf(), why })
}

/// Returns `path` joined with `name` if `path` is a directory or ends in a separator, and `path`
/// itself otherwise. This lets one environment variable specify an output directory for every
/// command.
#[must_use]
pub fn in_folder(path: &Path, name: &str) -> PathBuf {
    let is_folder = path.is_dir() || path.to_string_lossy().ends_with(std::path::MAIN_SEPARATOR);
    if is_folder { path.join(name) } else { path.to_path_buf() }
}

/// Writes `content` to `path` atomically, creating parent directories as needed.
///
/// # Errors
/// Returns [`CliError::Unwritable`] if the write fails. `path` is then unchanged.
pub fn write(path: &Path, content: &[u8]) -> Result<(), CliError> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
    }
    let beside = temporary(path);
    let written = fs::write(&beside, content).and_then(|()| fs::rename(&beside, path));
    written.map_err(|error| {
        // Remove the temporary file if possible, and report the original error.
        drop(fs::remove_file(&beside));
        unwritable(path, &error)
    })
}

/// Reads a UTF-8 text file.
///
/// # Errors
/// Returns [`CliError::Unreadable`] if the file cannot be read or is not valid UTF-8.
pub fn read(path: &Path) -> Result<String, CliError> {
    fs::read_to_string(path)
        .map_err(|error| CliError::Unreadable { path: path.to_path_buf(), why: error.to_string() })
}

fn temporary(path: &Path) -> PathBuf {
    let name = path.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    path.with_file_name(format!(".{name}.{}.tmp", std::process::id()))
}

fn unwritable(path: &Path, error: &io::Error) -> CliError {
    CliError::Unwritable { path: path.to_path_buf(), why: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::{prepare, read, write};
    use crate::{error::CliError, exit::Exit};

    #[test]
    fn a_file_appears_whole_and_leaves_nothing_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a/b.json");
        write(&path, b"one").unwrap();
        write(&path, b"two").unwrap();
        assert_eq!(read(&path).unwrap(), "two");
        assert_eq!(std::fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }

    #[test]
    fn a_file_in_the_way_is_a_bad_argument() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        write(&file, b"").unwrap();
        for path in [file.clone(), file.join("below")] {
            let error = prepare(&path).unwrap_err();
            assert!(matches!(error, CliError::BadOutput { .. }), "{error}");
            assert_eq!(error.exit(), Exit::Usage);
        }
        prepare(&folder.path().join("new/folder")).unwrap();
    }
}
