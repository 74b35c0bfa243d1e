//! Errors from reading plans, schedules and traces.
//!
//! Each error names the expected kind of file, the location and the problem. Lines are counted from
//! 1, as in editors, and byte offsets from 0, as in `dd`.

use core::fmt;

/// The error returned when a plan, schedule or trace file is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadError {
    /// The expected kind of file: `plan`, `schedule` or `trace`.
    pub artefact: &'static str,
    /// The line number, starting at 1.
    pub line: u64,
    /// The byte offset, starting at 0. If the reader has converted the encoding or the line endings,
    /// the offset refers to the converted text.
    pub byte: u64,
    /// The problem at that location.
    pub problem: Problem,
}

/// The reason why a file was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Problem {
    /// The file is empty.
    Empty,
    /// The file has no `raft-sim` header.
    Foreign {
        /// The first few characters of the file.
        found: String,
    },
    /// The file is a different kind of `raft-sim` file.
    OtherArtefact {
        /// The `format` field of the file's header.
        format: String,
    },
    /// The file has an unsupported format version.
    Version {
        /// The version in the file.
        found: String,
        /// The version that this crate reads.
        known: u32,
    },
    /// The file is not valid UTF-8 or JSON, or a field has the wrong type.
    Syntax {
        /// The parser's error message.
        message: String,
    },
    /// The file is truncated.
    Truncated {
        /// A description of the missing part.
        missing: String,
    },
    /// A line does not match its checksum.
    Checksum {
        /// The checksum stored in the line.
        stated: String,
        /// The checksum computed from the line's contents.
        computed: String,
    },
    /// The file is well formed, but a field has an invalid value.
    Value {
        /// The path of the field.
        field: String,
        /// The reason why the value is invalid.
        message: String,
    },
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid {}: line {}, byte {}: ", self.artefact, self.line, self.byte)?;
        match &self.problem {
            Problem::Empty => write!(f, "the file is empty"),
            Problem::Foreign { found } => {
                write!(f, "no raft-sim header; the file begins with {found:?}")
            }
            Problem::OtherArtefact { format } => {
                write!(f, "this is a {format:?}, not a {:?}", format_name(self.artefact))
            }
            Problem::Version { found, known } => write!(
                f,
                "format version {found}, but this release reads version {known}; use the release \
                 that wrote it, or regenerate the file from its seed or schedule"
            ),
            Problem::Syntax { message } => f.write_str(message),
            Problem::Truncated { missing } => write!(f, "the file is truncated: {missing}"),
            Problem::Checksum { stated, computed } => {
                write!(
                    f,
                    "the line is corrupt: its stored checksum is {stated}, but the computed \
                     checksum is {computed}"
                )
            }
            Problem::Value { field, message } => write!(f, "{field}: {message}"),
        }
    }
}

impl core::error::Error for ReadError {}

/// Returns the value of the `format` field for a kind of file.
pub(crate) fn format_name(artefact: &str) -> String {
    format!("raft-sim-{artefact}")
}

/// Converts serde's 1-based line and column to a byte offset in `text`.
pub(crate) fn offset(text: &[u8], line: usize, column: usize) -> u64 {
    let before: usize =
        text.split_inclusive(|b| *b == b'\n').take(line.saturating_sub(1)).map(<[u8]>::len).sum();
    (before + column.saturating_sub(1)).min(text.len()) as u64
}

/// Returns the first few characters of a file, for error messages.
pub(crate) fn beginning(text: &[u8]) -> String {
    const BYTES_MAX: usize = 24;
    String::from_utf8_lossy(&text[..text.len().min(BYTES_MAX)]).into_owned()
}
