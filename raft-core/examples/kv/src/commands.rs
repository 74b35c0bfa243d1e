//! The client commands. They are methods of [`Group`], and each prints its result and returns the exit code.

mod lock;

use std::{
    collections::BTreeMap,
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use raft_core::{
    NodeId, Role,
    rsm::machines::{Changed, Item, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
};
use raft_runtime::{Error, Handle, ServerStatus};

#[expect(deprecated, reason = "keeps the old paths")]
pub use crate::legacy::commands::{get, lock, member, status, transfer, watch, write};
use crate::{client, tls::Identity};

/// How long `kv status` waits for a server.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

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

    /// Prints a line for each member, and then for each other server. The exit code is 1 if there is no
    /// leader.
    pub fn status(&self) -> Result<ExitCode, Trouble> {
        let admin = self.connect()?.admin();
        let (mut lines, mut has_leader) = (BTreeMap::new(), false);
        for ServerStatus { id, address, status, .. } in
            admin.status().timeout(STATUS_TIMEOUT).wait()?
        {
            has_leader |= status.as_ref().is_ok_and(|status| status.role == Role::Leader);
            let summary = status.map_or_else(
                |error| format!("{id} does not say how it is: {error}"),
                |it| it.summary,
            );
            lines.insert(id, text(format!("{address}  {summary}").as_bytes()));
        }
        // Only a leader can list the members.
        let members =
            if has_leader { admin.members().wait()? } else { lines.keys().copied().collect() };
        for node in &members {
            let unknown = || format!("{node} is a member whose address is unknown");
            print(lines.remove(node).unwrap_or_else(unknown))?;
        }
        if !lines.is_empty() {
            print("no members:")?;
            lines.into_values().try_for_each(print)?;
        }
        Ok(exit(has_leader))
    }

    /// Changes the membership. The exit code is 1 if the node to remove is not a member.
    pub fn member(&self, what: Change, node: NodeId) -> Result<ExitCode, Trouble> {
        let admin = self.connect()?.admin();
        let (call, result) = match what {
            Change::Add => (
                admin.add_learner(node),
                "listens and gets the data; kv member promote lets it vote after that",
            ),
            Change::Promote => (admin.promote(node), "votes"),
            Change::Remove if !admin.members().wait()?.contains(&node) => {
                print(format!("{node} is no member"))?;
                return Ok(exit(false));
            }
            Change::Remove => (admin.remove(node), "is out: stop it, and delete its directory"),
        };
        call.wait().map_err(|error| match (what, error) {
            (Change::Add, Error::Unreachable(why)) => {
                format!("{node} does not run: start it with --join ({why})").into()
            }
            (Change::Promote, Error::TimedOut(_)) => {
                format!("{node} has not caught up: kv status shows its progress").into()
            }
            (_, Error::Rejected(why)) => format!("{node}: {why}").into(),
            (_, error) => Trouble::from(error),
        })?;
        print_change(format!("{node} {result}"))?;
        Ok(exit(true))
    }

    /// Transfers leadership to `to`, or to any voter that has caught up.
    pub fn transfer(&self, to: Option<NodeId>) -> Result<ExitCode, Trouble> {
        let admin = self.connect()?.admin();
        let leader = admin.members().wait()?.first().copied();
        if let Some(leader) = leader.filter(|_| leader == to) {
            print(format!("{leader} leads already"))?;
            return Ok(exit(true));
        }
        let transferred = match to {
            Some(to) => admin.transfer_to(to).wait().map(|()| to),
            None => admin.transfer().wait(),
        };
        let leader = transferred.map_err(|error| match error {
            // A transfer changes no data, so its failure has the ordinary exit code.
            Error::Unknown(why) => format!("{why}: see kv status").into(),
            error => Trouble::from(error),
        })?;
        print_change(format!("{leader} leads"))?;
        Ok(exit(true))
    }

    /// Completes a rolling upgrade. Fails unless every member is running and has been upgraded.
    pub fn raise_version(&self) -> Result<ExitCode, Trouble> {
        self.connect()?.admin().raise_version().wait()?;
        print_change(
            "the version is raised; servers of older releases can no longer follow".into(),
        )?;
        Ok(exit(true))
    }
}

/// A change of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Change {
    /// Add a server that was started with --join as a learner
    Add,
    /// Make a learner a voter, once it has caught up
    Promote,
    /// Remove a member
    Remove,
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
