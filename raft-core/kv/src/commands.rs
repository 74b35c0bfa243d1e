//! The client commands. They are methods of [`Group`] or variants of `KeyCommand`, and each prints
//! its result and returns the exit code.

mod admin;
mod keys;
mod lock;
mod watch;

use std::{
    borrow::Cow,
    ffi::OsString,
    io::{self, IsTerminal, Write},
    process::ExitCode,
    sync::LazyLock,
};

use bytes::Bytes;
use clap::ArgMatches;
pub use keys::KeyCommand;
pub use lock::Lock;
use raft_runtime::{ClientConfig, Config, Error};

pub use crate::error::{ReaderGone, Trouble};
use crate::{api::Api, client};

/// Returns the exit code for a result that is yes or no.
fn exit_code(yes: bool) -> ExitCode {
    if yes { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Converts `bytes` to text in which control characters are escaped, so that it is safe to print.
pub(crate) fn text(bytes: &[u8]) -> String {
    let mut escaped = String::new();
    for chunk in bytes.utf8_chunks() {
        escaped.extend(chunk.valid().escape_debug());
        escaped.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    escaped.replace("\\'", "'").replace("\\\"", "\"") // Quotes are harmless.
}

/// Returns a key or value as it is printed: escaped for a terminal, and unchanged otherwise.
fn printable(bytes: &[u8]) -> Cow<'_, [u8]> {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    if *IS_TERMINAL { text(bytes).into_bytes().into() } else { bytes.into() }
}

fn bytes_of(argument: OsString) -> Bytes {
    argument.into_encoded_bytes().into()
}

/// Prints a part of a long output.
fn stream(bytes: &[u8]) -> Result<(), Trouble> {
    output(bytes).map_err(|error| match &error {
        Error::Io { source, .. } if source.kind() == io::ErrorKind::BrokenPipe => ReaderGone.into(),
        _ => error.into(),
    })
}

fn output(bytes: &[u8]) -> Result<(), Error> {
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
    written.map_err(|error| Error::io("write to standard output", error))
}

/// Prints a line. Unlike `println!`, returns an error if standard output is closed or full.
pub(crate) fn print(line: impl Into<String>) -> Result<(), Error> {
    output((line.into() + "\n").as_bytes())
}

/// Prints the result of a change. If that fails, the caller does not learn the outcome, so the exit
/// code must not claim that the command had no effect.
pub(crate) fn print_change(line: String) -> Result<(), Error> {
    print(line).map_err(|error| Error::Unknown(error.to_string()))
}

/// The cluster that a command addresses.
#[derive(Debug)]
pub struct Group {
    client: ClientConfig,
    /// Whether the address is the default, which an error then points out.
    is_default: bool,
}

impl Group {
    /// Reads the flags of a client, including the identity file if one is set.
    pub fn new(matches: &ArgMatches) -> Result<Self, Trouble> {
        let mut servers = matches.get_many::<String>("servers").into_iter().flatten();
        let is_default = servers.all(|server| server == client::DEFAULT_SERVER);
        Ok(Self { client: Config::from_matches(matches)?.client(), is_default })
    }

    /// Runs `command` with a connection, and closes its sessions before the process can exit.
    fn with_api<T>(&self, command: impl FnOnce(&Api) -> Result<T, Trouble>) -> Result<T, Trouble> {
        let advice = if self.is_default { "; --servers sets another address" } else { "" };
        let handle =
            client::open_with(self.client.clone()).map_err(|error| format!("{error}{advice}"))?;
        let api = Api::new(handle);

        let result = command(&api);
        let _sessions_expire_otherwise = api.handle.shutdown().wait();
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        assert_eq!(text("Grüße, 世界 \"it's\"".as_bytes()), "Grüße, 世界 \"it's\"");
        assert_eq!(text(b"\x1b[2Jx\n\\"), "\\u{1b}[2Jx\\n\\\\");
        assert_eq!(text("a\u{202e}b".as_bytes()), "a\\u{202e}b");
    }
}
