//! File input in the encodings that editors produce, and atomic file output.
//!
//! Each regular file is written under a temporary name in its target directory and then moved into
//! place with an atomic POSIX `rename`. Another process therefore never reads a partial report,
//! even if the simulator is killed while writing.

use std::{
    borrow::Cow,
    fs,
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use raft_lin::formats::text::decode_unicode;

use crate::error::CliError;

/// The maximum size of an input file other than a history. The longest traces are far smaller.
const BYTES_MAX: u64 = 2 << 30;

/// Creates `directory` and verifies that it is writable.
///
/// # Errors
/// Returns [`CliError::BadOutput`] if the path or one of its ancestors is a file, and
/// [`CliError::Unwritable`] if the operating system rejects the write.
pub fn prepare(directory: &Path) -> Result<(), CliError> {
    can_be_folder(directory)?;
    fs::create_dir_all(directory).map_err(|error| unwritable(directory, &error))?;

    let probe = temporary(&directory.join("probe"));
    fs::write(&probe, b"").map_err(|error| unwritable(directory, &error))?;
    fs::remove_file(&probe).map_err(|error| unwritable(directory, &error))
}

/// Checks that no file is in the way of `directory`, without creating anything.
///
/// # Errors
/// Returns [`CliError::BadOutput`] if the path or one of its ancestors is a file.
pub fn can_be_folder(directory: &Path) -> Result<(), CliError> {
    let Some(file) = directory.ancestors().find(|part| part.is_file()) else { return Ok(()) };
    let why = format!("`{}` is a file, not a directory", file.display());
    Err(CliError::BadOutput { path: directory.to_path_buf(), why })
}

/// Returns `path` joined with `name` if `path` is a directory or ends in a separator, and `path`
/// itself otherwise. This lets one environment variable specify an output directory for every
/// command.
#[must_use]
pub fn in_folder(path: &Path, name: &str) -> PathBuf {
    let is_directory = path.is_dir() || path.to_string_lossy().ends_with(std::path::MAIN_SEPARATOR);
    if is_directory { path.join(name) } else { path.to_path_buf() }
}

/// Writes `content` to `path`, creating parent directories as needed.
///
/// A regular file is replaced atomically. A symbolic link, pipe or device is opened and written to,
/// because a rename would replace it and its reader would get nothing.
///
/// # Errors
/// Returns [`CliError::Unwritable`] if the write fails. A regular file is then unchanged.
pub fn write(path: &Path, content: &[u8]) -> Result<(), CliError> {
    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        // Opening stdout again would truncate the file that it is redirected to.
        let written = if is_stdout(path) {
            io::stdout().write_all(content).and_then(|()| io::stdout().flush())
        } else {
            fs::write(path, content)
        };
        return written.map_err(|error| unwritable(path, &error));
    }

    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory).map_err(|error| unwritable(directory, &error))?;
    }
    let staged = temporary(path);
    let written = fs::write(&staged, content).and_then(|()| fs::rename(&staged, path));
    written.map_err(|error| {
        // Remove the temporary file if possible, and report the original error.
        drop(fs::remove_file(&staged));
        unwritable(path, &error)
    })
}

/// Returns whether `path` leads to the standard output of this process, as `/dev/stdout` does.
#[cfg(unix)]
pub(crate) fn is_stdout(path: &Path) -> bool {
    use std::os::{fd::AsFd, unix::fs::MetadataExt};

    let identity =
        |found: io::Result<fs::Metadata>| found.ok().map(|file| (file.dev(), file.ino()));
    let stdout = io::stdout().as_fd().try_clone_to_owned().map(fs::File::from);
    let stdout = identity(stdout.and_then(|file| file.metadata()));
    stdout.is_some() && stdout == identity(fs::metadata(path))
}

#[cfg(not(unix))]
pub(crate) const fn is_stdout(_: &Path) -> bool {
    false
}

/// Reads a text file in UTF-8, UTF-16 or Windows-1252. The result has no byte-order mark, and its
/// lines end in `\n`.
///
/// # Errors
/// Returns [`CliError::Unreadable`] if the file cannot be read, and [`CliError::Malformed`] if it
/// is not text or exceeds 2 GiB.
pub fn read(path: &Path) -> Result<String, CliError> {
    let bytes = read_bytes(path)?;
    let text = decode(&bytes).map_err(|why| CliError::Malformed { path: path.to_owned(), why })?;
    Ok(text.into_owned())
}

/// Reads a file, or a pipe up to its end.
pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, CliError> {
    let mut bytes = Vec::new();
    let read =
        fs::File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    read.map_err(|error| CliError::Unreadable { path: path.to_owned(), why: error.to_string() })?;

    if bytes.len() as u64 > BYTES_MAX {
        let why = format!("the file is larger than {} GiB; check the path", BYTES_MAX >> 30);
        return Err(CliError::Malformed { path: path.to_owned(), why });
    }
    Ok(bytes)
}

/// Decodes the content of a file that a person may have saved, as described at [`read`].
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    decode_unicode(bytes).or_else(|error| {
        let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
        if bytes.iter().any(is_binary) {
            return Err(error.to_string());
        }

        let (text, ..) = encoding_rs::WINDOWS_1252.decode(bytes);
        Ok(Cow::Owned(text.replace("\r\n", "\n")))
    })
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
    use super::{decode, prepare, read, write};
    use crate::{error::CliError, exit::Exit};

    #[test]
    fn a_write_replaces_the_file_and_leaves_no_temporary() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a/b.json");
        write(&path, b"one").unwrap();
        write(&path, b"two").unwrap();

        assert_eq!(read(&path).unwrap(), "two");
        assert_eq!(std::fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }

    #[test]
    fn text_reads_the_same_however_it_was_saved() {
        let clean = "a = \"é – €\"\n\nb\n";
        let windows = "\u{feff}a = \"é – €\"\r\n\r\nb\r\n";
        let little: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let legacy = b"a = \"\xe9 \x96 \x80\"\r\n\r\nb\r\n";

        for saved in [clean.as_bytes(), windows.as_bytes(), &little, &little[2..], &big, legacy] {
            assert_eq!(decode(saved).unwrap(), clean, "{saved:?}");
        }
        assert!(decode(b"\x89PNG\r\n\x1a\n").unwrap_err().contains("save the file as UTF-8"));
    }

    #[test]
    #[cfg(unix)]
    fn a_link_is_followed_even_if_its_target_does_not_exist_yet() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        let target = directory.path().join("target");
        std::os::unix::fs::symlink("target", &link).unwrap();

        for content in ["longer", "short"] {
            write(&link, content.as_bytes()).unwrap();
            assert!(link.is_symlink());
            assert_eq!(read(&target).unwrap(), content);
        }
    }

    #[test]
    fn a_file_in_the_way_is_a_bad_argument() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        write(&file, b"").unwrap();

        for path in [file.clone(), file.join("below")] {
            let error = prepare(&path).unwrap_err();
            assert!(matches!(error, CliError::BadOutput { .. }), "{error}");
            assert_eq!(error.exit(), Exit::Usage);
        }
        prepare(&directory.path().join("new/folder")).unwrap();
    }
}
