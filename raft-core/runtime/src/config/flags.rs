//! The command line of a server.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand, error::ErrorKind};

use super::{
    ClientCommand, Config, client_task::ClientFlags, parse_duration, parse_node_id, tasks::Task,
};
use crate::{Error, LogFormat, LogLevel, Result, store::Files, transport::LocalUsers};

const ABOUT: &str = "Runs one server of a Raft cluster";

#[derive(Args)]
struct RaftFlags {
    /// The id of this node, a number above 0; a name such as app-0, or `hostname`, gives its ordinal plus 1
    /// [default: 1 in a cluster of one]
    #[arg(long, value_parser = parse_node_id)]
    id: Option<u64>,
    /// The data directory [default: raft-nID]
    #[arg(long, value_name = "DIRECTORY")]
    data: Option<PathBuf>,
    /// The initial members, including this node: 1=127.0.0.1:7001,2=127.0.0.1:7002
    #[arg(long, value_name = "ID=ADDRESS", value_delimiter = ',', value_parser = parse_peer)]
    peers: Vec<(u64, String)>,
    /// The address to listen at [default: the advertised address, or 127.0.0.1:7001]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// The address at which other processes reach this node [default: from --peers or --listen]
    #[arg(long, value_name = "ADDRESS")]
    advertise: Option<String>,
    /// If the directory is empty, join the cluster at one of these addresses
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    join: Vec<String>,
    /// If the directory is empty, wait until an operator adds this node
    #[arg(long)]
    wait_until_added: bool,
    /// Wait for the command `init` even if all initial members are on this host
    #[arg(long)]
    no_bootstrap: bool,
    /// Stop if the data is corrupt, instead of rebuilding it from the other members
    #[arg(long)]
    no_repair: bool,
    /// The name of the cluster [default: raft]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Use mutual TLS with this identity file, or with several files separated by commas
    #[arg(long, value_name = "FILE", hide = cfg!(not(feature = "tls")))]
    certs: Option<PathBuf>,
    /// The users that may connect without TLS besides the server's own and root: numeric ids, or `all`
    #[arg(long, value_name = "UID,...")]
    allow_users: Option<LocalUsers>,
    /// Allow all users and other hosts to connect without TLS
    #[arg(long)]
    insecure: bool,
    /// The log store of a new directory [default: files]
    #[arg(long, ignore_case = true)]
    store: Option<StoreName>,
    /// The time without a leader after which an election starts [default: 500ms]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    election_timeout: Option<Duration>,
    /// The interval between heartbeats [default: a fifth of the election timeout]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    heartbeat: Option<Duration>,
    /// The time after which a connection without replies is closed
    /// [default: 3s, or six election timeouts if that is longer]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    link_timeout: Option<Duration>,
    /// The maximum number of client connections [default: 16384]
    #[arg(long, value_name = "NUMBER")]
    clients_max: Option<usize>,
    /// A fixed interval at which the leader checks that all replicas have the same state
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    compare_interval: Option<Duration>,
    /// Compare the replicas only at --compare-interval, and when an operator asks
    #[arg(long)]
    no_automatic_comparison: bool,
    /// The least severe lines to log [default: from RUST_LOG, or info]
    #[arg(long, value_name = "LEVEL", ignore_case = true)]
    log_level: Option<LogLevel>,
}

// A program that flattens `Config` into its own command line does not get these flags, because it may have
// its own of the same names.
#[derive(Args)]
struct ServiceFlags {
    /// Enter the cluster of --peers without an operator: as a new node, after a removal, or in place of a lost
    /// disk
    #[arg(long)]
    auto_join: bool,
    /// Also serve the probes and metrics at this address, without TLS
    #[arg(long, value_name = "ADDRESS")]
    probes: Option<String>,
    /// The form of the log [default: text]
    #[arg(long, value_name = "FORMAT", ignore_case = true)]
    log_format: Option<LogFormat>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum StoreName {
    #[value(alias = "file")]
    Files,
    #[cfg(feature = "redb")]
    Redb,
    Memory,
}

fn parse_peer(text: &str) -> Result<(u64, String), String> {
    let (id, address) = text.split_once('=').ok_or("write ID=ADDRESS, as in 1=127.0.0.1:7001")?;
    let id = id.trim().parse().map_err(|_| format!("`{id}` is not an id: use a number above 0"))?;
    Ok((id, address.trim().to_owned()))
}

impl RaftFlags {
    /// Overrides the settings of `config` for which a flag was given.
    fn apply(self, mut config: Config) -> Result<Config> {
        macro_rules! set {
            ($($name:ident),*) => {$(
                if let Some(value) = self.$name {
                    config = config.$name(value);
                }
            )*};
        }

        set!(id, data, listen, advertise, cluster, allow_users);
        set!(election_timeout, heartbeat, link_timeout, clients_max, log_level);
        set!(compare_interval);
        if !self.peers.is_empty() {
            config = config.peers(self.peers);
        }
        if !self.join.is_empty() {
            config = config.join(self.join);
        }

        config.waits_until_added |= self.wait_until_added;
        config.server.needs_init |= self.no_bootstrap;
        config.server.repairs &= !self.no_repair;
        config.server.compares_automatically &= !self.no_automatic_comparison;
        config.is_insecure |= self.insecure;

        config = match self.store {
            None => config,
            Some(StoreName::Files) => config.store(Files),
            #[cfg(feature = "redb")]
            Some(StoreName::Redb) => config.store(crate::store::Redb),
            Some(StoreName::Memory) => config.in_memory(),
        };

        match self.certs {
            None => Ok(config),
            #[cfg(feature = "tls")]
            Some(file) => Ok(config.transport(crate::transport::Tls::from_file(file)?)),
            #[cfg(not(feature = "tls"))]
            Some(_) => Err(Error::Config(
                "--certs needs TLS: build this program with the feature `tls` of raft-runtime"
                    .into(),
            )),
        }
    }
}

impl Config {
    /// Reads the configuration from the command line of this process. `--help` prints all flags and
    /// exits.
    ///
    /// The command line may instead have one of the subcommands `backup`, `verify`, `restore` and
    /// `recover`. [`start`](crate::start) then runs that [`Maintenance`](crate::Maintenance)
    /// operation, prints the result and, if it has succeeded, exits the process. A
    /// [`Runtime`](crate::Runtime) also needs [`Config::group_machines`] for that.
    ///
    /// The [commands for a running cluster](crate::AdminCommand), such as `status`, work in the same way, and
    /// always exit the process. `docs/operate/commands.md` lists them.
    ///
    /// The server is a [service](Config::service). If the process has no `tracing` subscriber
    /// when the server starts, the server calls [`log_to_stderr`](crate::log_to_stderr).
    ///
    /// # Errors
    /// Returns an error if the subcommand is unknown, so that the program can handle it, or if the flags
    /// cannot be applied, for example because the identity file is unusable.
    ///
    /// For an unknown or malformed flag, and for any failure of a command for a running cluster, this
    /// function instead prints the error and exits with code 2. An error from `main` would give code 1,
    /// which means the result "no".
    pub fn from_args() -> Result<Self> {
        let matches = match command_with_subcommands().try_get_matches() {
            Ok(matches) => matches,
            Err(error) if error.kind() == ErrorKind::InvalidSubcommand => {
                return Err(usage_error(&error));
            }
            Err(error) => error.exit(),
        };

        match Self::from_process_matches(&matches) {
            Err(error) if has_client_command(&matches) => super::exit(Err(error)),
            result => result,
        }
    }

    fn from_process_matches(matches: &ArgMatches) -> Result<Self> {
        let mut config =
            Self::new().service().log_format(LogFormat::Text).with_all_matches(matches)?;
        config.task = subcommand(matches)?;
        parse::<ClientFlags>(matches)?.apply(subcommand(matches)?, &mut config)?;
        Ok(config)
    }

    /// Reads the configuration from a list of arguments without the name of a program, such as
    /// `["--id", "1", "--data", "n1"]`. It prints nothing and installs no subscriber.
    ///
    /// # Errors
    /// Returns an error if a flag is unknown or malformed, if the identity file is unusable, and for
    /// `--help`.
    pub fn from_arg_list(arguments: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self> {
        let arguments = arguments.into_iter().map(Into::<OsString>::into);
        let matches = command().no_binary_name(true).try_get_matches_from(arguments);
        Self::new().with_all_matches(&matches.map_err(|error| usage_error(&error))?)
    }

    fn with_all_matches(mut self, matches: &ArgMatches) -> Result<Self> {
        let ServiceFlags { auto_join, probes, log_format } = parse(matches)?;
        self.server.joins_automatically = auto_join;
        self.probes = probes;
        self.log_format = log_format.or(self.log_format);
        self.with_matches(matches)
    }

    fn with_matches(self, matches: &ArgMatches) -> Result<Self> {
        parse::<RaftFlags>(matches)?.apply(self)
    }
}

fn command() -> Command {
    let command = Command::new("server").about(ABOUT);
    ServiceFlags::augment_args(Config::augment_args(command))
}

fn command_with_subcommands() -> Command {
    let mut server = command();
    for flag in ["data", "cluster", "certs"] {
        server = server.mut_arg(flag, |arg| arg.global(true));
    }

    let with_client = ClientCommand::augment_subcommands(ClientFlags::augment_args(server));
    Task::augment_subcommands(with_client).about(ABOUT).long_about(None)
}

/// Returns whether the subcommand is one for a running cluster.
fn has_client_command(matches: &ArgMatches) -> bool {
    match matches.subcommand_name() {
        Some("backup") => matches.contains_id("servers") && !matches.contains_id("data"),
        name => name.is_some_and(ClientCommand::has_subcommand),
    }
}

fn parse<T: FromArgMatches>(matches: &ArgMatches) -> Result<T> {
    T::from_arg_matches(matches).map_err(|error| usage_error(&error))
}

/// Returns the subcommand if it is one of `T`.
fn subcommand<T: Subcommand>(matches: &ArgMatches) -> Result<Option<T>> {
    match matches.subcommand_name() {
        Some(name) if T::has_subcommand(name) => parse(matches).map(Some),
        _ => Ok(None),
    }
}

fn usage_error(error: &clap::Error) -> Error {
    Error::Config(error.to_string().trim_start_matches("error: ").trim_end().to_owned())
}

impl FromArgMatches for Config {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut config = Self::new();
        config.update_from_arg_matches(matches)?;
        Ok(config)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let updated = std::mem::take(self).with_matches(matches);
        *self = updated.map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, error))?;
        Ok(())
    }
}

impl Args for Config {
    fn augment_args(command: Command) -> Command {
        RaftFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        RaftFlags::augment_args_for_update(command)
    }
}
