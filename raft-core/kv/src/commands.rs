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
    path::PathBuf,
    process::ExitCode,
    sync::LazyLock,
    time::Duration,
};

pub use admin::Change;
use bytes::Bytes;
pub use keys::KeyCommand;
pub(crate) use lock::Lock;
use raft_core::rsm::machines::{Changed, Kv, KvCommand, KvReply};
use raft_runtime::{Error, Handle};

use self::keys::Run;
pub use crate::error::{ReaderGone, Trouble};
#[expect(deprecated, reason = "keeps the old paths")]
pub use crate::legacy::commands::{get, lock, member, status, transfer, watch, write};
use crate::{
    api::{Api, unexpected},
    client,
    machine::{Extended::Base, Keys},
    settings::parse_seconds,
    tls::Identity,
};

/// Returns the exit code for a result that is yes or no.
fn exit_code(yes: bool) -> ExitCode {
    if yes { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Converts `bytes` to text in which control characters are escaped, so that it is safe to print.
#[must_use]
pub fn text(bytes: &[u8]) -> String {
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

const CLIENT_OPTIONS: &str = "Options of client commands";

/// The flags that select a cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct Group {
    /// Addresses of servers; one that responds is enough
    #[arg(long, global = true, env = "KV_SERVERS", help_heading = CLIENT_OPTIONS)]
    #[arg(value_delimiter = ',', default_value = client::DEFAULT_SERVER)]
    pub servers: Vec<String>,
    /// The name of the cluster
    #[arg(long, global = true, env = "KV_CLUSTER", default_value = "kv")]
    pub cluster: String,
    /// Use mutual TLS with this identity file from `kv certs`
    #[arg(long, global = true, env = "KV_CERTS")]
    pub certs: Option<PathBuf>,
    /// The timeout of a request, in seconds or with a unit
    #[arg(long, global = true, env = "KV_TIMEOUT", default_value_t = 10, help_heading = CLIENT_OPTIONS)]
    #[arg(value_parser = parse_seconds)]
    pub timeout: u64,
}

impl Group {
    /// Reads the identity file, if one is set.
    pub fn identity(&self) -> Result<Option<Identity>, Trouble> {
        self.certs.as_deref().map(Identity::read).transpose()
    }

    /// Returns the timeout of a request.
    #[must_use]
    pub const fn patience(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    /// Connects to the cluster.
    pub fn connect(&self) -> Result<Handle<Kv>, Trouble> {
        client::open(&self.cluster, &self.servers, self.identity()?, self.patience())
    }

    /// Runs `command` with a connection, and closes its sessions before the process can exit.
    fn with_api<T>(&self, command: impl FnOnce(&Api) -> Result<T, Trouble>) -> Result<T, Trouble> {
        let handle =
            client::open_as(&self.cluster, &self.servers, self.identity()?, self.patience())?;
        let api = Api::new(handle);

        let result = command(&api);
        let _sessions_expire_otherwise = api.handle.shutdown().wait();
        result
    }

    /// Applies `command`. The exit code is 1 if a condition fails, or a single deletion finds no key.
    pub fn write(&self, command: KvCommand) -> Result<ExitCode, Trouble> {
        let Base(reply) = self.with_api(|api| Ok(api.handle.write(Base(command)).wait()?))? else {
            return Err(unexpected().into());
        };

        if matches!(reply, KvReply::Refused(_)) {
            return Err(reply.to_string().into());
        }
        print_change(reply.to_string())?;
        Ok(exit_code(has_succeeded(&reply)))
    }

    /// Prints the value of a key and a newline. On a terminal, control characters are escaped. With
    /// `raw`, prints exactly the value.
    pub fn get(&self, key: String, raw: bool) -> Result<ExitCode, Trouble> {
        Run { group: self, json: false }.get(key.into(), raw)
    }

    /// Prints the value of a key, and then every change, `count` lines in all. A cluster at version 1
    /// may skip changes.
    pub fn watch(&self, key: &str, count: Option<u64>) -> Result<ExitCode, Trouble> {
        Run { group: self, json: false }.watch(&Keys::One(key.to_owned().into()), None, count)
    }
}

const fn has_succeeded(reply: &KvReply) -> bool {
    match reply {
        KvReply::Done(changed) => !matches!(changed, Changed::Deleted { previous: None }),
        KvReply::Transacted { held, .. } => *held,
        KvReply::LimitsSet => true,
        _ => false,
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "tests the old functions")]
mod tests {
    use raft_core::client::NoAnswer;

    use super::*;
    use crate::legacy::commands::as_no_answer;

    #[test]
    fn an_unknown_outcome_is_still_recognised_by_a_downcast() {
        let is_unknown =
            |error: Error| as_no_answer(error.into()).downcast_ref().map(NoAnswer::is_unknown);
        assert_eq!(is_unknown(Error::Unknown(String::new())), Some(true));
        assert_eq!(is_unknown(Error::TimedOut(String::new())), Some(false));
    }

    #[test]
    fn transactions_and_new_limits_can_succeed() {
        assert!(has_succeeded(&KvReply::LimitsSet));
        for held in [false, true] {
            assert_eq!(has_succeeded(&KvReply::Transacted { held, changed: Vec::new() }), held);
        }
    }
}
