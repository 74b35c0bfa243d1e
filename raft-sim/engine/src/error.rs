//! Errors that prevent a command from doing its work.
//!
//! Each message names what was wrong, why, and what to do next. Invalid arguments and unreadable
//! input are usage errors (exit code 2). Environment failures, such as a full disk or missing write
//! permission, have exit code 6.

use core::fmt;
use std::path::PathBuf;

use crate::exit::Exit;

/// The error returned when a command cannot do its work.
#[derive(Debug)]
#[non_exhaustive]
pub enum CliError {
    /// A name matches none of the known names.
    UnknownName {
        /// The category of the name, such as `system` (a Raft implementation) or `fault kind`.
        what: &'static str,
        /// The name that was given.
        given: String,
        /// The valid names to suggest.
        known: Vec<String>,
    },
    /// A flag or field has an invalid value.
    BadValue {
        /// The name of the flag or field.
        what: String,
        /// The value that was given.
        given: String,
        /// A description of the valid values.
        expected: String,
    },
    /// A parameter of a measurement cannot be used.
    BadParameter {
        /// The name of the parameter.
        name: String,
        /// The problem and the next step, as a phrase that follows the name.
        why: String,
    },
    /// A file or directory cannot be read.
    Unreadable {
        /// The path that could not be read.
        path: PathBuf,
        /// The operating system's error message.
        why: String,
    },
    /// An input, such as a file, a directory or a `--command`, cannot be used.
    Malformed {
        /// The path or name of the input.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// An output path is unusable regardless of permissions, for example because one of its parents
    /// is a file.
    BadOutput {
        /// The unusable output path.
        path: PathBuf,
        /// The reason why the path is unusable.
        why: String,
    },
    /// The operating system rejected a write to the output location.
    Unwritable {
        /// The path that could not be written.
        path: PathBuf,
        /// The operating system's error message.
        why: String,
    },
    /// The operating system rejected a write to a path given by a flag other than `--out`.
    UnwritableFor {
        /// The flag that specified the path.
        flag: &'static str,
        /// The path that could not be written.
        path: PathBuf,
        /// The operating system's error message.
        why: String,
    },
    /// Writing the results to stdout failed.
    Unprintable {
        /// The operating system's error message.
        why: String,
    },
    /// The simulator itself failed, for the given reason.
    Internal(String),
}

impl CliError {
    /// Returns the exit code for this error.
    #[must_use]
    pub const fn exit(&self) -> Exit {
        match self {
            Self::UnknownName { .. }
            | Self::BadValue { .. }
            | Self::BadParameter { .. }
            | Self::Unreadable { .. }
            | Self::Malformed { .. }
            | Self::BadOutput { .. } => Exit::Usage,
            Self::Unwritable { .. }
            | Self::UnwritableFor { .. }
            | Self::Unprintable { .. }
            | Self::Internal(_) => Exit::Internal,
        }
    }

    /// Converts an output error so that its message refers to `flag` instead of `--out`.
    #[doc(hidden)]
    pub fn for_flag(self, flag: &'static str) -> Self {
        match self {
            Self::BadOutput { path, why } => Self::BadValue {
                what: flag.to_owned(),
                given: path.display().to_string(),
                expected: format!("a path that can be written ({why})"),
            },
            Self::Unwritable { path, why } => Self::UnwritableFor { flag, path, why },
            other => other,
        }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownName { what, given, known } => {
                write!(f, "unknown {what} `{given}`: expected one of {}", known.join(", "))
            }
            Self::BadValue { what, given, expected } => {
                write!(f, "invalid value `{given}` for {what}: expected {expected}")
            }
            Self::BadParameter { name, why } => write!(f, "the parameter `{name}` {why}"),
            Self::Unreadable { path, why } => write!(
                f,
                "cannot read `{}`: {why}; check the path and its permissions",
                path.display()
            ),
            Self::Malformed { path, why } => write!(f, "`{}`: {why}", path.display()),
            Self::BadOutput { path, why } => write!(
                f,
                "cannot write to `{}`: {why}; choose another path with --out",
                path.display()
            ),
            Self::Unwritable { path, why } => write!(
                f,
                "cannot write `{}`: {why}; make the directory writable or choose another with \
                 --out",
                path.display()
            ),
            Self::UnwritableFor { flag, path, why } => write!(
                f,
                "cannot write `{}`: {why}; make its directory writable or choose another path \
                 with {flag}",
                path.display()
            ),
            Self::Unprintable { why } => {
                write!(
                    f,
                    "cannot write the results to stdout: {why}; check where stdout is redirected"
                )
            }
            Self::Internal(why) => write!(f, "internal error in the simulator: {why}"),
        }
    }
}

impl core::error::Error for CliError {}
