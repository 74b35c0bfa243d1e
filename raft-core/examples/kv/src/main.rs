//! The command line of the server and its clients.

use std::{
    ffi::OsString,
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{CommandFactory, Parser};
use raft_core::NodeId;
use raft_kv::{
    backup, children,
    commands::{self, Group, KeyCommand, ReaderGone, Trouble},
    footprint,
    server::{Serve, serve},
    settings, soak, tls, torture,
};
use raft_runtime::{Error, RecoverArgs, RestoreArgs};

/// A replicated key-value store.
#[derive(Parser)]
#[command(name = "kv", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// A TOML file of settings, with the names of flags; flags and the environment override it
    #[arg(long, global = true, env = "KV_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print each result as a line of JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    group: Group,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Run a server; without arguments, a cluster of one
    Serve(Serve),
    #[command(flatten)]
    Keys(KeyCommand),
    /// Run a command while holding a lock
    ///
    /// The command receives a fencing token in KV_LOCK_TOKEN. The token increases with each grant, so
    /// the protected resource should reject a token that is lower than one it has seen.
    Lock {
        name: OsString,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Print the status of all servers
    Status,
    /// Check that all servers have the same state
    ///
    /// The exit code is 1 if two servers differ, and otherwise 2 if a server could not be compared.
    Compare,
    /// Change the membership
    Member { what: commands::Change, id: u64 },
    /// Transfer leadership to a node, or to any voter that has caught up
    Transfer { to: Option<u64> },
    /// Complete a rolling upgrade, after all servers have been upgraded
    RaiseVersion,
    /// Write a consistent backup to a file
    Backup {
        file: PathBuf,
        /// Back up the directory of a stopped server instead of the running cluster
        #[arg(long)]
        data: Option<PathBuf>,
    },
    /// Check a backup without restoring it
    Verify { file: PathBuf },
    /// Prepare an empty directory, so that its server bootstraps a cluster from a backup
    Restore {
        #[command(flatten)]
        what: RestoreArgs,
        /// The data directory
        #[arg(long)]
        data: PathBuf,
    },
    /// Turn the stopped survivors of a lost majority into a new cluster; this may lose writes
    Recover(RecoverArgs),
    /// Create certificates, which servers need to accept connections from other hosts
    Certs(tls::Certs),
    /// Start three servers, write, kill the leader, read everything back
    Demo,
    /// Inject faults into a cluster, and check what its clients see
    Torture(torture::Plan),
    /// Measure the memory, bytes written and restart time of a server with a large state
    Footprint(footprint::Plan),
    /// Follow the memory of three servers under many writes and watchers
    Soak(soak::Plan),
}

fn main() -> ExitCode {
    parse().and_then(run).unwrap_or_else(|trouble| {
        if let Some(usage) = trouble.downcast_ref::<clap::Error>() {
            let is_printed = usage.print().and_then(|()| io::stdout().flush()).is_ok();
            return ExitCode::from(if is_printed && !usage.use_stderr() { 0 } else { 2 });
        } else if trouble.is::<ReaderGone>() {
            return ExitCode::from(2);
        }
        let error = trouble.downcast_ref::<Error>();
        let hint = match error {
            Some(Error::TimedOut(_) | Error::SessionEnded(_)) => {
                "kv: probably most servers are down (see kv status), or their disks are nearly full\n"
            }
            _ => "",
        };
        let _exit_code_suffices = write!(io::stderr(), "kv: {trouble}\n{hint}");
        let may_have_effect = matches!(error, Some(Error::Unknown(_) | Error::ReplyLost));
        ExitCode::from(if may_have_effect { 3 } else { 2 })
    })
}

/// Parses the command line, the environment and the file of settings.
fn parse() -> Result<Arguments, Trouble> {
    let given: Vec<OsString> = std::env::args_os().collect();
    let arguments = Arguments::try_parse_from(&given)?;
    let Some(file) = &arguments.config else { return Ok(arguments) };
    let matches = Arguments::command().try_get_matches_from(&given)?;
    let all = settings::add_from_file(file, (&Arguments::command(), &matches), given)?;
    Arguments::try_parse_from(all).map_err(|error| {
        let message = error.to_string();
        let cause = message.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        format!("{}: {cause}", file.display()).into()
    })
}

fn run(Arguments { command, json, group, .. }: Arguments) -> Result<ExitCode, Trouble> {
    match command {
        Command::Keys(command) => command.run(&group, json),
        Command::Status if json => group.status_as_json(),
        _ if json => Err("--json works with put, get, delete, cas, list, txn, watch, quota and \
                          status; leave it out"
            .into()),
        Command::Serve(it) => serve(it, &group).map(|()| ExitCode::SUCCESS),
        Command::Lock { name, command } => group.lock_os(&name, &command),
        Command::Status => group.status(),
        Command::Compare => group.compare(),
        Command::Member { what, id } => group.member(what, NodeId(id)),
        Command::Transfer { to } => group.transfer(to.map(NodeId)),
        Command::RaiseVersion => group.raise_version(),
        Command::Backup { file, data: None } => group.backup(&file),
        Command::Backup { file, data: Some(data) } => group.backup_stopped(&data, &file),
        Command::Verify { file } => backup::verify(&file),
        Command::Restore { what, data } => backup::restore_with_gap(&what.file, &data, what.gap),
        Command::Recover(it) => group.recover(&it.directories, it.gap, it.dry_run),
        Command::Certs(certs) => certs.run(),
        Command::Demo => children::demo(),
        Command::Torture(plan) => torture::torture(&plan),
        Command::Footprint(plan) => footprint::footprint(&plan),
        Command::Soak(plan) => soak::soak(&plan),
    }
}
