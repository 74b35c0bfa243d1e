//! The whole command line of a program: its own part, the server's flags and the operator's commands.

use std::{env, ffi::OsString};

use clap::{
    Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, Parser, Subcommand,
    builder::BoolishValueParser, error::ErrorKind,
};

use super::{
    ClientCommand, Config,
    client_task::ClientFlags,
    flags::{RaftFlags, ServiceFlags, SharedFlags},
    tasks::Task,
};
use crate::{Error, LogFormat, Result};

/// The subcommand that gets the flags of the server, if the program has it.
const SERVE: &str = "serve";
/// The flags that concern a single call, so that a variable for them would break the other commands.
const WITHOUT_VARIABLE: [&str; 2] = ["json", "group"];

/// The command line.
impl Config {
    /// Reads the configuration from the command line of this process, and from variables such as `RAFT_ID`.
    /// `--help` prints all flags and exits.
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
        let program = Command::new("raft").about("Runs one server of a Raft cluster");
        match Self::command(program)?.try_get_matches() {
            Ok(matches) => Self::from_matches(&matches),
            Err(error) if error.kind() == ErrorKind::InvalidSubcommand => Err(usage_error(&error)),
            Err(error) => error.exit(),
        }
    }

    /// Does the same as [`Config::from_args`] for a program with flags and subcommands of its own, and
    /// returns those too. [`Config::command`] describes how the two parts combine.
    ///
    /// ```no_run
    /// use raft_runtime::{Config, machines::Kv};
    ///
    /// #[derive(clap::Parser)]
    /// #[command(name = "shop")]
    /// struct Flags {
    ///     /// The address of the web server; `SHOP_HTTP` sets it too
    ///     #[arg(long, default_value = "127.0.0.1:8080")]
    ///     http: String,
    /// }
    ///
    /// let (config, Flags { http }) = Config::from_args_with()?;
    /// let shop = raft_runtime::start_with_format(config, Kv::default())?; // `shop status` ends here
    /// # Ok::<(), raft_runtime::Error>(())
    /// ```
    ///
    /// `P` is also parsed for an operator's command. Give each flag a default, and make a field for
    /// subcommands an `Option`, which is then `None`.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Config::command`] and [`Config::from_matches`].
    pub fn from_args_with<P: Parser>() -> Result<(Self, P)> {
        let mut program = Self::command(P::command())?;
        let matches = program.get_matches_mut();
        let own =
            P::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut program).exit());
        Ok((Self::from_matches(&matches)?, own))
    }

    /// Adds the server's flags and the operator's commands to `program`, for a program that must change
    /// the result or its defaults before it parses. Pass the matches to [`Config::from_matches`].
    ///
    /// - If `program` has a subcommand `serve`, the flags that only a server needs belong to that.
    /// - Each flag of the program and of `serve` gets a variable, unless it is hidden or has one. For example,
    ///   that of `--log-level` in the program `kv` is `KV_LOG_LEVEL`. An empty variable counts as not set.
    /// - The id of each added flag is its name with underscores.
    ///
    /// # Errors
    /// Returns an error if a flag or a subcommand of `program` has the name of an added one.
    pub fn command(mut program: Command) -> Result<Command> {
        let empty = || Command::new("");
        let server = ServiceFlags::augment_args(RaftFlags::augment_args(empty()));
        let shared = SharedFlags::augment_args(empty()).mut_args(|flag| flag.global(true));
        let global = ClientFlags::augment_args(shared);
        let commands = Task::augment_subcommands(ClientCommand::augment_subcommands(empty()));

        check_flags(&program, &global)?;
        program.get_subcommands().try_for_each(|command| check_flags(command, &global))?;
        check_flags(program.find_subcommand(SERVE).unwrap_or(&program), &server)?;
        let mut names = commands.get_subcommands().map(Command::get_name);
        if let Some(name) = names.find(|name| program.find_subcommand(name).is_some()) {
            return Err(name_is_taken(name));
        }

        let prefix = program.get_name().to_owned();
        let add = |command: Command, flags: &Command| {
            let flags = flags.get_arguments().map(|flag| flag.clone().display_order(None));
            command.args(flags).mut_args(|flag| with_variable(flag, &prefix))
        };
        program = match program.find_subcommand(SERVE) {
            Some(_) => program.mut_subcommand(SERVE, |serve| add(serve, &server)),
            None => add(program, &server),
        };
        let commands =
            commands.get_subcommands().map(|command| command.clone().display_order(None));
        Ok(add(program, &global).subcommands(commands))
    }

    /// Reads the configuration like [`Config::from_args`], from the matches of a [`Config::command`].
    ///
    /// # Errors
    /// Returns an error if the flags cannot be applied, for example because the identity file is unusable.
    /// With a command for a running cluster, this function instead prints the error and exits with code 2.
    pub fn from_matches(matches: &ArgMatches) -> Result<Self> {
        let client: ClientFlags = parse(matches)?;
        let mut config = Self::new().service().log_format(LogFormat::Text);
        config.task = subcommand(matches)?;
        client.apply(subcommand(matches)?, matches, &mut config)?;

        // A program with the subcommand `serve` has the flags of a server only there. A switch always has a
        // value where it is defined.
        let server = match matches.subcommand() {
            Some((SERVE, serve)) => serve,
            _ => matches,
        };
        if matches!(server.try_get_one::<bool>("wait_until_added"), Ok(Some(_))) {
            config =
                parse::<ServiceFlags>(server)?.apply(parse::<RaftFlags>(server)?.apply(config));
        }

        let mut shared: SharedFlags = parse(matches)?;
        let is_client = config.client_task.is_some();
        if !is_client && config.task.as_ref().is_some_and(Task::is_offline) {
            shared.certs = None; // An expired certificate in a variable must not prevent a restore.
        }
        match shared.apply(config) {
            Err(error) if is_client => super::exit(Err(error)),
            result => result,
        }
    }

    /// Reads the configuration from a list of arguments without the name of a program, such as
    /// `["--id", "1", "--data", "n1"]`. It reads no variables, prints nothing and installs no subscriber.
    ///
    /// # Errors
    /// Returns an error if a flag is unknown or malformed, if the identity file is unusable, and for
    /// `--help`.
    pub fn from_arg_list(arguments: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self> {
        let arguments = arguments.into_iter().map(Into::<OsString>::into);
        let command = ServiceFlags::augment_args(Self::augment_args(Command::new("server")));
        let matches = command.no_binary_name(true).try_get_matches_from(arguments);
        let matches = matches.map_err(|error| usage_error(&error))?;
        Ok(parse::<ServiceFlags>(&matches)?.apply(parse(&matches)?))
    }

    /// Returns the identity from `--certs`, so that the program can use it on a port of its own.
    #[cfg(feature = "tls")]
    #[must_use]
    pub const fn certificates(&self) -> Option<&crate::transport::Tls> {
        self.certificates.as_ref()
    }
}

/// Fails if `command` has a flag with the id or the name of one of the flags of `added`.
fn check_flags(command: &Command, added: &Command) -> Result<()> {
    let is_taken = |flag: &&Arg| {
        command
            .get_arguments()
            .any(|own| own.get_id() == flag.get_id() || own.get_long() == flag.get_long())
    };
    match added.get_arguments().find(is_taken) {
        Some(flag) => Err(name_is_taken(&flag.get_id().as_str().replace('_', "-"))),
        None => Ok(()),
    }
}

fn name_is_taken(name: &str) -> Error {
    Error::Config(format!(
        "the program has an argument or a subcommand `{name}`, and so does the runtime; rename it, or \
         use that of the runtime"
    ))
}

/// Gives `flag` its variable, unless that is empty, as templates make it.
fn with_variable(mut flag: Arg, prefix: &str) -> Arg {
    let name =
        flag.get_long().filter(|name| !flag.is_hide_set() && !WITHOUT_VARIABLE.contains(name));
    if let (None, Some(name)) = (flag.get_env(), name) {
        let variable = format!("{prefix}_{name}").to_ascii_uppercase();
        // clap takes only static text, and a process reads its command line once.
        let variable: &'static str = variable.replace(|c: char| !c.is_alphanumeric(), "_").leak();
        flag = flag.env(variable);
    }

    if flag.get_env().and_then(env::var_os).is_some_and(|value| value.is_empty()) {
        flag = flag.env(None);
    }
    match flag.get_action() {
        ArgAction::SetTrue => flag.value_parser(BoolishValueParser::new()),
        _ => flag,
    }
}

pub(super) fn parse<T: FromArgMatches>(matches: &ArgMatches) -> Result<T> {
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
