//! The command line of the server and its clients. The runtime adds the flags of a server, the operator's
//! commands, and a variable for each flag.

use std::{
    ffi::OsString,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Arg, ArgMatches, CommandFactory, FromArgMatches, Parser};
use raft_kv::{
    client::DEFAULT_SERVER,
    commands::{Group, KeyCommand, ReaderGone, Trouble},
    demo::demo,
    machine::Keyspace,
    server::{Serve, data_directory},
    settings, tls,
};
use raft_runtime::{Config, Error};

/// A replicated key-value store.
#[derive(Parser)]
#[command(name = "kv", version, subcommand_required = true, arg_required_else_help = true)]
struct Arguments {
    /// `None` for a command of the runtime.
    #[command(subcommand)]
    command: Option<Command>,
    /// A TOML file of settings, with the names of flags; flags and the environment override it
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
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

/// Gives a flag of the runtime the default that it has in `kv`.
fn with_own_default(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "cluster" => flag.default_value("kv").help("The name of the cluster"),
        "data" => flag.help("The data directory [default: kv-nID]"),
        "servers" => flag.default_value(DEFAULT_SERVER).help("Addresses of servers; one is enough"),
        "timeout" => flag.default_value("10s").help("The timeout of a request"),
        "group" => flag.hide(true),
        _ => flag,
    }
}

/// Parses the command line, the environment and the file of settings.
fn parse() -> Result<ArgMatches, Trouble> {
    let mut program = Config::command(Arguments::command())?.mut_args(with_own_default);
    for for_groups in ["groups", "create-group", "delete-group", "drain", "prefer"] {
        program = program.mut_subcommand(for_groups, |command| command.hide(true));
    }

    let matches = program.clone().try_get_matches()?;
    match matches.get_one::<PathBuf>("config") {
        Some(file) => parse_again(program, file),
        None => Ok(matches),
    }
}

/// Parses a valid command line with the settings in `file`, so that any mistake is in that file.
fn parse_again(program: clap::Command, file: &Path) -> Result<ArgMatches, Trouble> {
    settings::with_defaults_from(file, program)?.try_get_matches().map_err(|error| {
        let message = error.to_string();
        let cause = message.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        format!("{}: {cause}", file.display()).into()
    })
}

fn run(matches: ArgMatches) -> Result<ExitCode, Trouble> {
    let json = matches.get_flag("json");
    let group = || Group::new(&matches);
    if matches.contains_id("group") {
        return Err("kv has no named groups; leave --group out".into());
    }

    match Arguments::from_arg_matches(&matches)?.command {
        Some(Command::Keys(command)) => command.run(&group()?, json),
        None if matches.subcommand_name() == Some("raise-version") => group()?.raise_version(json),
        None => {
            // The runtime carries out its command, and exits the process unless that fails.
            let config = Config::from_matches(&matches)?.data(data_directory(&matches, 1));
            raft_runtime::start_with_format(config, Keyspace::default())?;
            Ok(ExitCode::SUCCESS)
        }
        _ if json => {
            Err("--json works with put, get, delete, cas, list, txn, watch, quota, status \
                          and members; leave it out"
                .into())
        }
        Some(Command::Serve(flags)) => flags.run(&matches),
        Some(Command::Lock { name, command }) => group()?.lock(&name, &command),
        Some(Command::Certs(certs)) => certs.run(),
        Some(Command::Demo) => demo(),
    }
}
