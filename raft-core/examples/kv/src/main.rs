//! The command line of the server and its clients.

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{ArgGroup, Parser};
use raft_core::{
    NodeId,
    rsm::machines::{Change, Expect, KvCommand},
};
use raft_kv::{
    backup, children,
    commands::{self, Group, Trouble},
    footprint,
    server::{Serve, serve},
    tls, torture,
};
use raft_runtime::{Error, store::DEFAULT_GAP};

/// A replicated key-value store.
#[derive(Parser)]
#[command(name = "kv", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    group: Group,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Run a server
    Serve(Serve),
    /// Write a key
    Put { key: String, value: String },
    /// Read a key
    Get {
        key: String,
        /// Print the value unchanged, without escapes or a newline
        #[arg(long)]
        raw: bool,
    },
    /// Delete a key
    Delete { key: String },
    /// Write a key if it is as expected; exit code 1 if it is not
    #[command(group = ArgGroup::new("expect").required(true))]
    Cas {
        key: String,
        value: String,
        /// Expect this value
        #[arg(long, group = "expect")]
        value_is: Option<String>,
        /// Expect this version, which counts the writes since the key was created
        #[arg(long, group = "expect")]
        version_is: Option<u64>,
        /// Expect that the key does not exist
        #[arg(long, group = "expect")]
        absent: bool,
    },
    /// Print the value of a key, and its latest value after each change
    Watch {
        key: String,
        /// Exit after this number of lines
        #[arg(long)]
        count: Option<u64>,
    },
    /// Run a command while holding a lock
    ///
    /// The command receives a fencing token in KV_LOCK_TOKEN. The token increases with each grant, so
    /// the protected resource should reject a token that is lower than one it has seen.
    Lock {
        name: String,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Print the status of all servers
    Status,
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
        /// The backup
        file: PathBuf,
        /// The data directory
        #[arg(long)]
        data: PathBuf,
        /// How far to advance the log index, so that lock tokens keep increasing
        #[arg(long, default_value_t = DEFAULT_GAP)]
        gap: u64,
    },
    /// Turn the stopped survivors of a lost majority into a new cluster; this may lose writes
    Recover {
        /// The data directories of the survivors
        #[arg(required = true)]
        directories: Vec<PathBuf>,
        /// How far to advance the log index, so that lock tokens keep increasing
        #[arg(long, default_value_t = DEFAULT_GAP)]
        gap: u64,
        /// Print what would be kept and lost, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Create certificates, which servers need to accept connections from other hosts
    Certs(tls::Certs),
    /// Start three servers, write, kill the leader, read everything back
    Demo,
    /// Inject faults into a cluster, and record the history of its clients
    Torture(torture::Plan),
    /// Measure the memory, bytes written and restart time of a server with a large state
    Footprint(footprint::Plan),
}

fn main() -> ExitCode {
    let Arguments { command, group } = Arguments::parse();
    run(command, &group).unwrap_or_else(|trouble| {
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

fn run(command: Command, group: &Group) -> Result<ExitCode, Trouble> {
    match command {
        Command::Serve(it) => serve(it, group).map(|()| ExitCode::SUCCESS),
        Command::Put { key, value } => group.write(KvCommand::put(key, value)),
        Command::Get { key, raw } => group.get(key, raw),
        Command::Delete { key } => group.write(KvCommand::delete(key)),
        Command::Cas { key, value, value_is, version_is, absent: _ } => {
            let value_is = value_is.map(|value| Expect::Value(value.into()));
            let expect = value_is.or(version_is.map(Expect::Version)).unwrap_or(Expect::Absent);
            group.write(KvCommand::cas(expect, Change::put(key, value)))
        }
        Command::Watch { key, count } => group.watch(&key, count),
        Command::Lock { name, command } => group.lock(&name, &command),
        Command::Status => group.status(),
        Command::Member { what, id } => group.member(what, NodeId(id)),
        Command::Transfer { to } => group.transfer(to.map(NodeId)),
        Command::RaiseVersion => group.raise_version(),
        Command::Backup { file, data: None } => group.backup(&file),
        Command::Backup { file, data: Some(data) } => group.backup_stopped(&data, &file),
        Command::Verify { file } => backup::verify(&file),
        Command::Restore { file, data, gap } => backup::restore_with_gap(&file, &data, gap),
        Command::Recover { directories, gap, dry_run } => group.recover(&directories, gap, dry_run),
        Command::Certs(certs) => certs.run(),
        Command::Demo => children::demo(),
        Command::Torture(plan) => torture::torture(&plan),
        Command::Footprint(plan) => footprint::footprint(&plan),
    }
}
