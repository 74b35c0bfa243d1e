//! The errors of patching and building a copy of the workspace.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

/// The reason why a patch could not be applied or built.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// A file or directory could not be read or written, or Cargo could not be started.
    Io {
        /// The file, directory or program.
        path: PathBuf,
        /// The error that the operating system reported.
        cause: io::Error,
    },
    /// The source directory is not a Cargo workspace.
    NoWorkspace {
        /// The manifest that was read.
        manifest: PathBuf,
    },
    /// The anchor of a hunk does not occur exactly once in its file.
    Anchor {
        /// The id of the patch.
        patch: String,
        /// The file that was searched.
        file: String,
        /// The text that was searched for.
        anchor: String,
        /// How often the anchor occurs.
        count: usize,
    },
    /// The copy does not compile.
    Build {
        /// The compiler's messages.
        output: String,
    },
}

impl Error {
    /// Returns a function that attaches `path` to an IO error.
    pub(crate) fn at(path: impl AsRef<Path>) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::Io { path: path.as_ref().to_owned(), cause }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { path, cause } => write!(f, "{}: {cause}", path.display()),
            Self::NoWorkspace { manifest } => write!(
                f,
                "{} lists no workspace members; use the root of a checkout of this project",
                manifest.display()
            ),
            Self::Anchor { patch, file, anchor, count } => write!(
                f,
                "patch `{patch}`: its anchor occurs {count} times in `{file}`, but must occur \
                 exactly once; update the anchor to match the source. The anchor is:\n{anchor}"
            ),
            Self::Build { output } => write!(f, "the patched copy does not compile:\n{output}"),
        }
    }
}

impl std::error::Error for Error {}
