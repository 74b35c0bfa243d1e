//! File input in the encodings that editors produce, and atomic file output.
//!
//! Each regular file is written under a temporary name in its target directory and then moved into
//! place with an atomic POSIX `rename`. Another process therefore never reads a partial report,
//! even if the simulator is killed while writing.

use std::{
    fs,
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use tempfile::NamedTempFile;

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

    temporary_in(directory).map(drop).map_err(|error| unwritable(directory, &error))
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

    let directory = path.parent().unwrap_or(path);
    fs::create_dir_all(directory).map_err(|error| unwritable(directory, &error))?;

    let written = temporary_in(directory).and_then(|mut staged| {
        staged.write_all(content)?;
        staged.persist(path).map(drop).map_err(|error| error.error)
    });
    written.map_err(|error| unwritable(path, &error))
}

/// Returns whether `path` leads to the standard output of this process, as `/dev/stdout` does.
#[cfg(unix)]
pub fn is_stdout(path: &Path) -> bool {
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

/// Reads a text file in UTF-8, or in UTF-16 with a byte-order mark. The result has no such mark, and
/// its lines end in `\n`.
///
/// # Errors
/// Returns [`CliError::Unreadable`] if the file cannot be read, and [`CliError::Malformed`] if it
/// is not text or exceeds 2 GiB.
pub fn read(path: &Path) -> Result<String, CliError> {
    decode(&read_bytes(path)?).map_err(|why| CliError::Malformed { path: path.to_owned(), why })
}

/// Reads a file, or a pipe up to its end.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, CliError> {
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
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => String::from_utf16le(rest).ok(),
        [0xfe, 0xff, rest @ ..] => String::from_utf16be(rest).ok(),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };

    // UTF-16 without a byte-order mark is often valid UTF-8, in which every other byte is zero.
    match text {
        Some(text) if !text.contains('\0') => Ok(text.replace("\r\n", "\n")),
        _ => Err("the file is not text in UTF-8; save the file as UTF-8".to_owned()),
    }
}

/// Creates a hidden file that is deleted unless it is persisted. Unlike the default temporary file, it
/// has the usual permissions, so that other users can read a report.
fn temporary_in(directory: &Path) -> io::Result<NamedTempFile> {
    tempfile::Builder::new().make_in(directory, |path| fs::File::create_new(path))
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

        for saved in [clean.as_bytes(), windows.as_bytes(), &little, &big] {
            assert_eq!(decode(saved).unwrap(), clean, "{saved:?}");
        }
    }

    #[test]
    fn another_encoding_is_rejected_with_advice() {
        for saved in [&b"a = \"\xe9\""[..], b"a\0=\0", b"\x89PNG\r\n\x1a\n"] {
            assert!(decode(saved).unwrap_err().contains("save the file as UTF-8"), "{saved:?}");
        }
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
