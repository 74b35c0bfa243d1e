//! The commands with which an operator administers a running cluster.

mod groups;
mod members;
mod status;

use std::{
    env,
    io::{self, Write},
    num::ParseIntError,
    path::Path,
    time::Duration,
};

pub use members::MemberChange;
use raft_core::{LogIndex, NodeId};

use self::status::STATUS_TIMEOUT;
use crate::{Admin, Backup, Error, Result};

/// A command for a running cluster, which a [`Console`] carries out.
#[derive(Clone, Debug, clap::Subcommand)]
#[non_exhaustive]
pub enum AdminCommand {
    /// Create a new cluster, once all its initial members are running
    ///
    /// The exit code is 1 if the cluster already exists.
    Init,
    /// Print the status of all servers
    Status,
    /// List the members with their roles
    Members,
    /// Check that all servers have the same state
    ///
    /// The exit code is 1 if two servers differ, and otherwise 2 if a server could not be compared.
    Compare,
    /// Change the membership
    Member {
        /// The change
        what: MemberChange,
        /// The id of the node
        id: u64,
    },
    /// Transfer leadership to a node, or to any voter that has caught up
    Transfer {
        /// The id of the next leader
        to: Option<u64>,
    },
    /// Complete a rolling upgrade, after all servers have been upgraded
    RaiseVersion,
    /// Skip a command that crashes the state machine
    Skip {
        /// The index of the failed entry, from `status`
        index: u64,
        /// The digest of that entry in hexadecimal, from `status`
        #[arg(value_parser = parse_digest)]
        digest: u64,
    },
}

fn parse_digest(text: &str) -> Result<u64, ParseIntError> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16)
}

/// Carries out an operator's commands, and prints their results to standard output.
///
/// [`Config::from_args`](crate::Config::from_args) and [`Config::from_args_with`](crate::Config::from_args_with)
/// already offer them. With the `Admin` of a [`Runtime`](crate::Runtime), the commands cover all its groups.
#[derive(Debug)]
#[must_use]
pub struct Console {
    admin: Admin,
    /// The name of this program, for advice.
    program: String,
    prints_json: bool,
    has_certificates: bool,
    status_timeout: Duration,
    pub(crate) is_named_group: bool,
}

impl Console {
    /// Creates a console for the cluster of `admin`.
    pub fn new(admin: Admin) -> Self {
        let path = env::args_os().next().unwrap_or_default();
        let program = Path::new(&path).file_stem().unwrap_or_default().to_string_lossy().into();
        Self {
            admin,
            program,
            prints_json: false,
            has_certificates: false,
            status_timeout: STATUS_TIMEOUT,
            is_named_group: false,
        }
    }

    /// Prints the status and the members as JSON. Other commands are then rejected.
    pub const fn json(mut self, prints_json: bool) -> Self {
        self.prints_json = prints_json;
        self
    }

    /// States that the cluster uses certificates, which even the removal of a non-member revokes.
    pub const fn certificates(mut self, has_certificates: bool) -> Self {
        self.has_certificates = has_certificates;
        self
    }

    /// States the timeout of the handle's calls. A status waits for a silent server for a fifth of
    /// `timeout`, but at least for 2 seconds or the whole `timeout`, whichever is shorter.
    pub fn call_timeout(mut self, timeout: Duration) -> Self {
        self.status_timeout = (timeout / 5).max(STATUS_TIMEOUT).min(timeout);
        self
    }

    /// Runs `command`. Returns `false` if there is no leader for a status, if the replicas differ, if a
    /// node to remove is not a member, or if the cluster to create exists.
    ///
    /// # Errors
    /// Returns an error if the command is rejected, fails, or cannot compare every member and finds no
    /// difference. If a change cannot be printed, that is [`Error::Unknown`].
    pub fn run(&self, command: &AdminCommand) -> Result<bool> {
        if !matches!(command, AdminCommand::Status | AdminCommand::Members) {
            self.reject_json()?;
        }

        match *command {
            AdminCommand::Init => self.init(),
            AdminCommand::Status => self.status(),
            AdminCommand::Members => self.list_members(),
            AdminCommand::Compare => self.compare(),
            AdminCommand::Member { what, id } => self.change_member(what, NodeId(id)),
            AdminCommand::Transfer { to } => match &self.admin.hosts {
                Some(hosts) => self.transfer_all(hosts, to.map(NodeId)),
                None => self.transfer(to.map(NodeId)),
            },
            AdminCommand::RaiseVersion => match &self.admin.hosts {
                Some(hosts) => self.raise_all_versions(hosts),
                None => self.raise_version(),
            },
            AdminCommand::Skip { index, digest } => self.skip(LogIndex(index), digest),
        }
    }

    /// Writes a verified backup to `file`, and returns `true`.
    ///
    /// # Errors
    /// Returns the error of [`Admin::backup`], except that a timeout becomes `Error::Declined`. Also
    /// fails if JSON was requested, or if the result cannot be printed.
    pub fn backup(&self, file: &Path) -> Result<bool> {
        self.reject_json()?;
        let taken = self.admin.backup(file).wait();
        let Backup { index, size_bytes, .. } = taken.map_err(|error| match error {
            Error::TimedOut(_) => Error::Declined(format!(
                "{error}; if the cluster has no leader, stop a server and back up its directory \
                 with --data"
            )),
            error => error,
        })?;

        print(&format!("{size_bytes} bytes of state in {}, up to entry {index}", file.display()))?;
        Ok(true)
    }

    fn reject_json(&self) -> Result<()> {
        let reason = "this command does not print JSON; leave --json out";
        if self.prints_json { Err(Error::Config(reason.into())) } else { Ok(()) }
    }

    fn init(&self) -> Result<bool> {
        if self.is_named_group {
            return Err(Error::Config(
                "`init` creates the cluster of the hosts; leave --group out".into(),
            ));
        }
        if self.admin.init().wait()? {
            return print_change("the cluster has been created");
        }
        print("the cluster already exists; nothing was changed").map(|()| false)
    }

    fn compare(&self) -> Result<bool> {
        let comparison = self.admin.compare().wait().map_err(|error| match error {
            // A large state takes long, which is no sign of an outage.
            Error::TimedOut(reason) => Error::Declined(format!(
                "{reason}: see {} status, or raise --timeout",
                self.program
            )),
            error => error,
        })?;
        comparison.to_string().lines().try_for_each(print)?;

        if comparison.has_difference() || comparison.is_complete() {
            return Ok(!comparison.has_difference());
        }
        let reason = "some members were not compared; fix the reasons above, and compare again";
        Err(Error::Declined(reason.into()))
    }

    /// The console may not know the state machine, so it asks for the newest version that any member has.
    fn raise_version(&self) -> Result<bool> {
        let members = self.admin.members().wait()?;
        let mut servers = self.admin.status().wait()?;
        servers.retain(|server| members.contains(&server.id));
        let versions = servers.into_iter().filter_map(|server| server.status.ok()?.version);

        let mut admin = self.admin.clone();
        admin.version = versions.fold(admin.version, u32::max);
        admin.raise_version().wait()?;
        print_change(&format!(
            "the version is raised to {}; servers of older releases can no longer follow",
            admin.version
        ))
    }

    fn skip(&self, index: LogIndex, digest: u64) -> Result<bool> {
        self.admin.skip(index, digest).wait()?;
        print_change(&format!(
            "the leader has proposed to skip entry {index}; start each server again that stops for it"
        ))
    }
}

/// Prints a line with its control characters escaped, because it may have text from a server.
fn print(line: &str) -> Result<()> {
    let escape = |c: char| if c.is_control() { c.escape_debug().collect() } else { c.to_string() };
    write_line(&line.chars().map(escape).collect::<String>())
}

fn print_json(value: &impl miniserde::Serialize) -> Result<()> {
    write_line(&miniserde::json::to_string(value))
}

fn write_line(line: &str) -> Result<()> {
    writeln!(io::stdout(), "{line}").map_err(|error| Error::io("write to standard output", error))
}

/// Prints the result of a change. If that fails, the error must not claim that the command had no effect.
fn print_change(line: &str) -> Result<bool> {
    print(line).map(|()| true).map_err(Error::into_unknown)
}
