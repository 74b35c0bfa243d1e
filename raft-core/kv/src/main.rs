//! The command line of the server and its clients.

use std::{
    ffi::OsString,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, parser::ValueSource};
use raft_kv::{
    backup,
    commands::{Group, KeyCommand, ReaderGone, Trouble},
    demo::demo,
    server::Serve,
    settings, tls,
};
use raft_runtime::{AdminCommand, Error, RecoverArgs, RestoreArgs};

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
    #[command(flatten)]
    Admin(AdminCommand),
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
}

/// The exit code of any failure other than a request with an unknown outcome.
const EXIT_ERROR: u8 = 2;
/// The exit code of a command that may have taken effect.
const EXIT_UNKNOWN_OUTCOME: u8 = 3;

fn main() -> ExitCode {
    parse().and_then(run).unwrap_or_else(|error| ExitCode::from(report(&error)))
}

/// Prints `error`, and returns the exit code. Clap passes on `--help` as an error too.
fn report(error: &Trouble) -> u8 {
    if let Some(usage) = error.downcast_ref::<clap::Error>() {
        let is_printed = usage.print().and_then(|()| io::stdout().flush()).is_ok();
        return if is_printed && !usage.use_stderr() { 0 } else { EXIT_ERROR };
    }
    if error.is::<ReaderGone>() {
        return EXIT_ERROR;
    }

    let cluster_error = error.downcast_ref::<Error>();
    let _exit_code_suffices = writeln!(io::stderr(), "kv: {error}");

    match cluster_error {
        Some(Error::Unknown(_) | Error::ReplyLost) => EXIT_UNKNOWN_OUTCOME,
        _ => EXIT_ERROR,
    }
}

/// Parses the command line, the environment and the file of settings.
fn parse() -> Result<Arguments, Trouble> {
    let program = settings::without_empty_variables(Arguments::command());
    let matches = program.clone().try_get_matches()?;
    let mut arguments = Arguments::from_arg_matches(&matches)?;

    if let Some(file) = &arguments.config {
        arguments = Arguments::from_arg_matches(&parse_again(program, file)?)?;
    }
    if let Command::Serve(serve) = &mut arguments.command
        && matches.value_source("servers") == Some(ValueSource::CommandLine)
    {
        serve.warn_of("--servers has no effect on a server; use --peers or --join");
    }
    Ok(arguments)
}

/// Parses a valid command line with the settings in `file`, so that any mistake is in that file.
fn parse_again(program: clap::Command, file: &Path) -> Result<ArgMatches, Trouble> {
    settings::with_defaults_from(file, program)?.try_get_matches().map_err(|error| {
        let message = error.to_string();
        let cause = message.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        format!("{}: {cause}", file.display()).into()
    })
}

fn run(Arguments { command, json, group, .. }: Arguments) -> Result<ExitCode, Trouble> {
    match command {
        Command::Keys(command) => command.run(&group, json),
        Command::Admin(command) => group.administer(&command, json),
        _ if json => {
            Err("--json works with put, get, delete, cas, list, txn, watch, quota, status \
                          and members; leave it out"
                .into())
        }
        Command::Serve(flags) => flags.run(&group),
        Command::Lock { name, command } => group.lock(&name, &command),
        Command::Backup { file, data: None } => group.backup(&file),
        Command::Backup { file, data: Some(data) } => group.backup_stopped(&data, &file),
        Command::Verify { file } => backup::verify(&file),
        Command::Restore { what, data } => backup::restore(&what.file, &data, what.gap),
        Command::Recover(flags) => group.recover(&flags.directories, flags.gap, flags.dry_run),
        Command::Certs(certs) => certs.run(),
        Command::Demo => demo(),
    }
}
