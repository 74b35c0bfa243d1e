//! The client commands. They are methods of [`Group`], and each prints its result and returns the exit code.

mod admin;
mod lock;

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

pub use admin::Change;
use raft_core::rsm::machines::{Changed, Item, Kv, KvAnswer, KvCommand, KvQuery, KvReply};
use raft_runtime::{Error, Handle};

#[expect(deprecated, reason = "keeps the old paths")]
pub use crate::legacy::commands::{get, lock, member, status, transfer, watch, write};
use crate::{client, tls::Identity};

/// The reason why a command has failed.
pub type Trouble = Box<dyn std::error::Error>;

/// Returns the exit code for a result that is yes or no.
fn exit(yes: bool) -> ExitCode {
    ExitCode::from(u8::from(!yes))
}

/// Converts `bytes` to text in which control characters are escaped, so that it is safe to print.
#[must_use]
pub fn text(bytes: &[u8]) -> String {
    let escaped = String::from_utf8_lossy(bytes).escape_debug().to_string();
    escaped.replace("\\'", "'").replace("\\\"", "\"") // Quotes are harmless.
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
fn print_change(line: String) -> Result<(), Error> {
    print(line).map_err(|error| Error::Unknown(error.to_string()))
}

const CLIENTS: &str = "Options of client commands";

/// The flags that select a cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct Group {
    /// Addresses of servers; one that responds is enough
    #[arg(long, global = true, env = "KV_SERVERS", help_heading = CLIENTS)]
    #[arg(value_delimiter = ',', default_value = "127.0.0.1:7001")]
    pub servers: Vec<String>,
    /// The name of the cluster
    #[arg(long, global = true, env = "KV_CLUSTER", default_value = "kv")]
    pub cluster: String,
    /// Use mutual TLS with this identity file from `kv certs`
    #[arg(long, global = true, env = "KV_CERTS")]
    pub certs: Option<PathBuf>,
    /// The timeout of a request, in seconds
    #[arg(long, global = true, default_value_t = 10, help_heading = CLIENTS)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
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

    /// Runs `command` with a handle, and closes the handle's sessions before the process can exit.
    fn with_sessions<T>(
        &self,
        command: impl FnOnce(&Handle<Kv>) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let kv = self.connect()?;
        let result = command(&kv);
        let _sessions_expire_otherwise = kv.shutdown().wait();
        result
    }
}

impl Group {
    /// Changes a key. The exit code is 1 if the key was not as expected.
    pub fn write(&self, command: KvCommand) -> Result<ExitCode, Trouble> {
        let reply = self.with_sessions(|kv| Ok(kv.write(command).wait()?))?;
        let done = match &reply {
            KvReply::Refused(_) => return Err(reply.to_string().into()),
            KvReply::Done(changed) => !matches!(changed, Changed::Deleted { previous: None }),
            _ => false,
        };
        print_change(reply.to_string())?;
        Ok(exit(done))
    }

    /// Prints the value of a key. With `raw`, control characters are not escaped.
    pub fn get(&self, key: String, raw: bool) -> Result<ExitCode, Trouble> {
        let KvAnswer::Item(Some(item)) = self.connect()?.read(KvQuery::get(key)).wait()? else {
            let _exit_code_suffices = writeln!(io::stderr(), "kv: there is no such key");
            return Ok(exit(false));
        };
        if raw { output(&item.value) } else { print(text(&item.value)) }?;
        Ok(exit(true))
    }

    /// Prints the value of a key, and then its latest value after each change, `count` times in all.
    pub fn watch(&self, key: &str, count: Option<u64>) -> Result<ExitCode, Trouble> {
        self.with_sessions(|kv| {
            let mut watch = kv.watch(KvQuery::get(key.to_owned()));
            for printed in 0..count.unwrap_or(u64::MAX) {
                let next = watch.next();
                let next = if printed == 0 { next.timeout(self.patience()) } else { next };
                match next.wait()? {
                    KvAnswer::Item(Some(Item { value, version, .. })) => {
                        print(format!("{version}: {}", text(&value)))?;
                    }
                    _ => print("it is not there")?,
                }
            }
            Ok(exit(true))
        })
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
}
