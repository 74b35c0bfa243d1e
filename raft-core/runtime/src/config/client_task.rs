//! The subcommands of [`Config::from_args`] that address a running cluster.

use std::{
    io::{self, Write},
    path::PathBuf,
    process,
    time::Duration,
};

use super::{ClientConfig, Config, check::DEFAULT_ADDRESS, parse_duration_or_seconds, tasks::Task};
use crate::{AdminCommand, Error, Result};

const HEADING: &str = "Options of commands for a running cluster";

#[derive(clap::Subcommand)]
pub(crate) enum ClientCommand {
    #[command(flatten)]
    Admin(AdminCommand),
    /// List the named groups with their members
    Groups,
    /// Delete a named group with all its data
    DeleteGroup { name: String },
    /// Move all replicas of named groups away from a host
    Drain { host: u64 },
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
    /// Print the status, the members or the groups as JSON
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
    pub(crate) timeout: Option<Duration>,
    servers: Vec<String>,
}

impl ClientFlags {
    /// Completes `command`, or a backup that names servers. Rejects the flags that would have no effect.
    pub(super) fn apply(self, command: Option<ClientCommand>, config: &mut Config) -> Result<()> {
        let Self { servers, timeout, json, group } = self;
        let command = match &config.task {
            Some(Task::Backup { file, .. }) if !servers.is_empty() && config.data.is_none() => {
                Some(ClientCommand::Backup(file.clone()))
            }
            _ => command,
        };

        if let Some(command) = command {
            config.client_task =
                Some(ClientTask { command, group, prints_json: json, servers, timeout });
            return Ok(());
        }

        let takes_group = !matches!(config.task, None | Some(Task::Restore(_)));
        let unused = [
            ("--servers", !servers.is_empty()),
            ("--timeout", timeout.is_some()),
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

impl ClientTask {
    /// Returns the configuration of a client for the cluster of the server `config`.
    pub(crate) fn client(&self, config: &Config) -> ClientConfig {
        let mut servers = self.servers.clone();
        if servers.is_empty() {
            let own = config.advertise.iter().chain(&config.listen);
            let peers = config.peers.iter().map(|(_, address)| address);
            servers.extend(own.chain(peers).chain(&config.join).cloned());
            servers.retain(|address| config.common.transport.check_address(address).is_ok());
        }
        if servers.is_empty() {
            servers.push(DEFAULT_ADDRESS.into());
        }

        // The command blocks its thread, which may be the only one of the application's executor.
        let mut client = ClientConfig { executor: None, ..config.common.clone() };
        client.settings.seeds = servers;
        client.settings.call_timeout = self.timeout.unwrap_or(client.settings.call_timeout);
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
