//! The flags of a server.

use std::{path::PathBuf, time::Duration};

use clap::{ArgMatches, Args, Command, FromArgMatches, error::ErrorKind};

use super::{
    Config, command_line::parse, parse_duration, parse_duration_or_seconds, parse_node_id,
};
use crate::{LogFormat, LogLevel, Result, store::Files, transport::LocalUsers};

// The flags that the subcommands need too.
#[derive(Args)]
pub(super) struct SharedFlags {
    /// The data directory [default: raft-nID]
    #[arg(long, value_name = "DIRECTORY")]
    data: Option<PathBuf>,
    /// The name of the cluster [default: raft]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Use mutual TLS with this identity file, or with several files separated by commas
    #[arg(long, value_name = "FILE", hide = cfg!(not(feature = "tls")))]
    pub(super) certs: Option<PathBuf>,
}

#[derive(Args)]
pub(super) struct RaftFlags {
    /// The id of this node, a number above 0; a name such as app-0, or `hostname`, gives its ordinal plus 1
    /// [default: 1 in a cluster of one]
    #[arg(long, value_parser = parse_node_id)]
    id: Option<u64>,
    /// The initial members, including this node: 1=127.0.0.1:7001,2=127.0.0.1:7002
    #[arg(long, value_name = "ID=ADDRESS", value_delimiter = ',', value_parser = parse_peer)]
    peers: Vec<(u64, String)>,
    /// The address to listen at [default: the advertised address, or 127.0.0.1:7001]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// The address at which other processes reach this node [default: from --peers or --listen]
    #[arg(long, value_name = "ADDRESS")]
    advertise: Option<String>,
    /// If the directory is empty, join the cluster at one of these addresses; without one, wait to be added
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', num_args = 0..=1)]
    join: Option<Vec<String>>,
    /// If the directory is empty, wait until an operator adds this node
    #[arg(long)]
    wait_until_added: bool,
    /// Wait for the command `init` even if all initial members are on this host
    #[arg(long)]
    no_bootstrap: bool,
    /// Stop if the data is corrupt, instead of rebuilding it from the other members
    #[arg(long)]
    no_repair: bool,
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
    #[arg(long, value_name = "TIME", value_parser = parse_duration_or_seconds)]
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
pub(super) struct ServiceFlags {
    /// Enter the cluster of --peers without an operator: as a new node, after a removal, or in place of a lost
    /// disk
    #[arg(long)]
    auto_join: bool,
    /// Also serve the probes and metrics at this address, without TLS; `off` serves none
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

/// Parses the words with which a variable or a file, which cannot have a bare flag, turns a setting on or off.
fn as_switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Overrides the settings of `$config` for which `$flags` has a value.
macro_rules! set {
    ($flags:ident, $config:ident: $($name:ident),*) => {$(
        if let Some(value) = $flags.$name {
            $config = $config.$name(value);
        }
    )*};
}

impl SharedFlags {
    pub(super) fn apply(self, mut config: Config) -> Result<Config> {
        set!(self, config: data, cluster);

        match self.certs {
            None => Ok(config),
            #[cfg(feature = "tls")]
            Some(file) => {
                let tls = crate::transport::Tls::from_file(file)?;
                config.certificates = Some(tls.clone());
                Ok(config.transport(tls))
            }
            #[cfg(not(feature = "tls"))]
            Some(_) => Err(crate::Error::Config(
                "--certs needs TLS: build this program with the feature `tls` of raft-runtime"
                    .into(),
            )),
        }
    }
}

impl ServiceFlags {
    pub(super) fn apply(self, mut config: Config) -> Config {
        config.server.joins_automatically |= self.auto_join;
        config.probes = self.probes.filter(|address| as_switch(address) != Some(false));
        set!(self, config: log_format);
        config
    }
}

impl RaftFlags {
    pub(super) fn apply(self, mut config: Config) -> Config {
        set!(self, config: id, listen, advertise, allow_users, election_timeout, heartbeat);
        set!(self, config: link_timeout, clients_max, log_level, compare_interval);
        if !self.peers.is_empty() {
            config = config.peers(self.peers);
        }
        if let Some(addresses) = self.join {
            match as_switch(&addresses.concat()) {
                Some(is_on) => config.waits_until_added |= is_on,
                None if addresses.is_empty() => config.waits_until_added = true,
                None => config = config.join(addresses),
            }
        }

        config.waits_until_added |= self.wait_until_added;
        config.server.needs_init |= self.no_bootstrap;
        config.server.repairs &= !self.no_repair;
        config.server.compares_automatically &= !self.no_automatic_comparison;
        config.is_insecure |= self.insecure;

        match self.store {
            None => config,
            Some(StoreName::Files) => config.store(Files),
            #[cfg(feature = "redb")]
            Some(StoreName::Redb) => config.store(crate::store::Redb),
            Some(StoreName::Memory) => config.in_memory(),
        }
    }
}

impl FromArgMatches for Config {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut config = Self::new();
        config.update_from_arg_matches(matches)?;
        Ok(config)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let update = |config| {
            parse::<SharedFlags>(matches)?.apply(parse::<RaftFlags>(matches)?.apply(config))
        };
        let updated = update(std::mem::take(self));
        *self = updated.map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, error))?;
        Ok(())
    }
}

impl Args for Config {
    fn augment_args(command: Command) -> Command {
        SharedFlags::augment_args(RaftFlags::augment_args(command))
    }

    fn augment_args_for_update(command: Command) -> Command {
        SharedFlags::augment_args_for_update(RaftFlags::augment_args_for_update(command))
    }
}
