//! The subcommands of [`Config::from_args`] that address a running cluster.

use std::{
    io::{self, Write},
    path::PathBuf,
    process,
    time::Duration,
};

use clap::{ArgMatches, parser::ValueSource};

use super::{ClientConfig, Config, check::DEFAULT_ADDRESS, parse_duration_or_seconds, tasks::Task};
use crate::{AdminCommand, Error, Result};

const HEADING: &str = "Options of commands for a running cluster";

#[derive(clap::Subcommand)]
pub(crate) enum ClientCommand {
    #[command(flatten)]
    Admin(AdminCommand),
    /// List the named groups with their members
    Groups,
    /// Create a named group unless it exists, and make its hosts open it
    CreateGroup { name: String },
    /// Delete a named group with all its data
    DeleteGroup { name: String },
    /// Move all replicas of named groups away from a host
    Drain { host: u64 },
    /// Make these hosts lead the named groups; without any, spread the leaders over all hosts
    Prefer { hosts: Vec<u64> },
    #[command(skip)]
    Backup(PathBuf),
}

#[derive(clap::Args)]
pub(super) struct ClientFlags {
    /// Addresses of servers; one that responds is enough [default: those of the other flags]
    #[arg(long, global = true, value_name = "ADDRESS", value_delimiter = ',', help_heading = HEADING)]
    servers: Vec<String>,
    /// The timeout of a request [default: 10s]
    #[arg(long, global = true, value_name = "TIME", help_heading = HEADING,
          value_parser = parse_duration_or_seconds)]
    timeout: Option<Duration>,
    /// Print the result as JSON, if the command can
    #[arg(long, global = true, help_heading = HEADING)]
    json: bool,
    /// Address this named group
    #[arg(long, global = true, value_name = "NAME", help_heading = HEADING)]
    group: Option<String>,
}

pub(crate) struct ClientTask {
    pub(crate) command: ClientCommand,
    pub(crate) group: Option<String>,
    pub(crate) prints_json: bool,
}

impl ClientFlags {
    /// Completes `command`, or a backup of a running cluster. Rejects the flags that would have no effect.
    pub(super) fn apply(
        self,
        command: Option<ClientCommand>,
        matches: &ArgMatches,
        config: &mut Config,
    ) -> Result<()> {
        let Self { servers, timeout, json, group } = self;
        // A variable is meant for all commands, so only the command line shows the purpose of this one.
        let is_given = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        let command = match &config.task {
            Some(Task::Backup { file, .. }) if !servers.is_empty() && !is_given("data") => {
                Some(ClientCommand::Backup(file.clone()))
            }
            _ => command,
        };

        config.servers = servers;
        let settings = &mut config.common.settings;
        settings.call_timeout = timeout.unwrap_or(settings.call_timeout);
        if let Some(command) = command {
            config.client_task = Some(ClientTask { command, group, prints_json: json });
            return Ok(());
        } else if config.task.is_none() && matches.subcommand_name().is_some() {
            return Ok(()); // The program's own subcommand may use any of these flags.
        }

        let takes_group = !matches!(config.task, None | Some(Task::Restore(_)));
        let unused = [
            ("--servers", is_given("servers")),
            ("--json", json),
            ("--group", group.is_some() && !takes_group),
        ];
        match unused.iter().find(|(_, is_given)| *is_given) {
            None => Ok(()),
            Some((flag, _)) => Err(Error::Config(format!(
                "{flag} is for the commands that address a running cluster, and not a data directory; \
                 leave it out"
            ))),
        }
    }
}

impl Config {
    /// Returns the configuration of a client of this server's cluster, for example for a subcommand of your
    /// own. Its addresses are those of `--servers`, or else all that this configuration has.
    pub fn client(&self) -> ClientConfig {
        let mut servers = self.servers.clone();
        if servers.is_empty() {
            let own = self.advertise.iter().chain(&self.listen);
            let peers = self.peers.iter().map(|(_, address)| address);
            servers.extend(own.chain(peers).chain(&self.join).cloned());
            servers.retain(|address| self.common.transport.check_address(address).is_ok());
        }
        if servers.is_empty() {
            servers.push(DEFAULT_ADDRESS.into());
        }

        let mut client = self.common.clone();
        client.settings.seeds = servers;
        client
    }
}

/// Ends the process with the result of a command for a running cluster.
pub(crate) fn exit(result: Result<bool>) -> ! {
    process::exit(match result {
        Ok(true) => 0,
        Ok(false) => 1,
        Err(error) => {
            let _exit_code_suffices = writeln!(io::stderr(), "Error: {error}");
            if error.is_unknown() { 3 } else { 2 }
        }
    })
}
