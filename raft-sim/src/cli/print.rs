//! Output functions that tolerate a closed pipe and report other write errors.
//!
//! A reader such as `head` may close stdout early, which is not an error. Any other failure, such
//! as a full disk, loses results and is therefore reported.

use std::io::{ErrorKind, IsTerminal, Write, stderr, stdout};

use crate::{
    cli::error::CliError,
    story::{lines, words},
};

/// Prints `text` and a newline to stdout.
///
/// # Errors
/// Returns [`CliError::Unprintable`] if the write fails for any reason other than a closed pipe.
pub fn result(text: &str) -> Result<(), CliError> {
    let mut out = stdout().lock();
    let written = writeln!(out, "{text}").and_then(|()| out.flush());
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(CliError::Unprintable { why: error.to_string() })
        }
        _ => Ok(()),
    }
}

/// Prints human-readable `text` to stdout, wrapped to the terminal width and with control
/// characters made printable.
///
/// # Errors
/// Fails in the same cases as [`result`].
pub fn page(text: &str) -> Result<(), CliError> {
    result(&words::printable(&lines::wrapped(text, width(stdout().is_terminal()))))
}

/// Returns the line width in characters: the terminal's if `terminal` is set and its size is known,
/// and otherwise the default.
pub fn width(terminal: bool) -> usize {
    let size = terminal.then(terminal_size::terminal_size).flatten();
    size.map_or(lines::WIDTH, |(width, _)| width.0.into())
}

/// Prints a diagnostic message to stderr.
pub fn note(text: &str) {
    // If stderr cannot be written, there is nowhere to report that.
    drop(writeln!(stderr().lock(), "{text}"));
}
