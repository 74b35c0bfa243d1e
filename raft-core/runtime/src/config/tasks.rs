//! The subcommands that [`Config::from_args`] offers in addition to running a server.

use std::{io::Write, path::PathBuf};

use raft_core::rsm::Format;

use super::Config;
use crate::{Error, Maintenance, Result, store::DEFAULT_GAP};

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Write a backup of the stopped server in --data
    Backup {
        file: PathBuf,
        /// The named group to back up, which must have this program's state machine
        #[arg(long, value_name = "NAME")]
        group: Option<String>,
    },
    /// Check that a backup is intact and that this program can load it
    Verify { file: PathBuf },
    /// Prepare the empty directory in --data, so that its server bootstraps a cluster from a backup
    Restore(RestoreArgs),
    /// Turn the stopped survivors of a lost majority into a new cluster; this may lose writes
    Recover(RecoverArgs),
}

/// The arguments of [`Maintenance::restore`], for a program with its own command line.
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct RestoreArgs {
    /// The backup
    pub file: PathBuf,
    /// How far to advance the log index, so that fencing tokens keep increasing
    #[arg(long, default_value_t = DEFAULT_GAP)]
    pub gap: u64,
}

/// The arguments of [`Maintenance::recover`], for a program with its own command line.
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct RecoverArgs {
    /// The data directories of the survivors
    #[arg(required = true)]
    pub directories: Vec<PathBuf>,
    /// How far to advance the log index, so that fencing tokens keep increasing
    #[arg(long, default_value_t = DEFAULT_GAP)]
    pub gap: u64,
    /// Print what would be kept and lost, and change nothing
    #[arg(long)]
    pub dry_run: bool,
}

impl Task {
    /// Carries out the subcommand, and prints its result.
    pub(crate) fn run<F: Format + Send>(self, mut config: Config, machine: F) -> Result<()> {
        config.server.id = config.id.unwrap_or(config.server.id);
        let dir = config.directory();
        let mut maintenance = Maintenance::new().cluster(config.common.settings.cluster);
        maintenance.store = config.store;
        let result = match self {
            Self::Backup { file, group } => {
                if let Some(name) = group {
                    maintenance = maintenance.group(name);
                }
                let backup = maintenance.backup(&dir, &file, machine)?;
                format!("{}: {backup}; later writes may be missing", file.display())
            }
            Self::Verify { file } => {
                let backup = maintenance.verify_with(&file, machine)?;
                let import = if F::IS_ON_DISK { "; only a restore tests the import" } else { "" };
                format!("{} is intact: {backup}{import}", file.display())
            }
            Self::Restore(RestoreArgs { file, gap }) => {
                maintenance.verify_with(&file, machine)?;
                maintenance.gap(gap).restore(file, dir)?.to_string()
            }
            Self::Recover(RecoverArgs { directories, gap, dry_run: true }) => {
                maintenance.gap(gap).plan_recovery(&directories)?.to_string()
            }
            Self::Recover(RecoverArgs { directories, gap, dry_run: false }) => {
                maintenance.gap(gap).recover(&directories, machine)?.to_string()
            }
        };
        print(&result)
    }

    /// Does the same for a host of named groups, whose state machines are not known yet.
    pub(crate) fn run_for_groups(self, mut config: Config) -> Result<()> {
        config.server.id = config.id.unwrap_or(config.server.id);
        let maintenance = Maintenance::new();
        let result = match self {
            Self::Verify { file } => {
                let backup = maintenance.verify(&file)?;
                format!("{} is intact: {backup}; only a restore loads its groups", file.display())
            }
            Self::Restore(RestoreArgs { file, gap }) => {
                maintenance.gap(gap).restore(file, config.directory())?.to_string()
            }
            Self::Backup { .. } | Self::Recover(_) => {
                let why = "this subcommand needs the state machines of the groups; call \
                           `Maintenance::backup_groups`, as docs/GROUPS.md describes";
                return Err(Error::Config(why.into()));
            }
        };
        print(&result)
    }
}

fn print(result: &str) -> Result<()> {
    let printed = writeln!(std::io::stdout(), "{result}");
    printed.map_err(|error| Error::io("write to standard output", error))
}
