//! The subcommands that [`Config::from_args`] offers in addition to running a server.

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use super::Config;
use crate::{Backup, Error, Maintenance, Result, group_machine::AnyMachine};

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Write a backup of the cluster at --servers, or of the stopped server in --data
    Backup {
        file: PathBuf,
        /// Back up only this named group
        #[arg(long, value_name = "NAME")]
        group: Option<String>,
    },
    /// Check that a backup is intact and that this program can load it
    Verify {
        file: PathBuf,
        /// The named group whose backup this is, unless the file has all groups
        #[arg(long, value_name = "NAME")]
        group: Option<String>,
    },
    /// Prepare the empty directory in --data, so that its server bootstraps a cluster from a backup
    Restore(RestoreArgs),
    /// Turn the stopped survivors of a lost majority into a new cluster; this may lose writes
    Recover {
        #[command(flatten)]
        args: RecoverArgs,
        /// Recover only this named group
        #[arg(long, value_name = "NAME")]
        group: Option<String>,
    },
}

/// The arguments of [`Maintenance::restore`], for a program with its own command line.
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct RestoreArgs {
    /// The backup
    pub file: PathBuf,
    /// Advance fencing tokens at least this far; they follow the clock, so only a wrong clock needs this
    #[arg(long, default_value_t = 0)]
    pub gap: u64,
}

/// The arguments of [`Maintenance::recover`], for a program with its own command line.
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct RecoverArgs {
    /// The data directories of the survivors
    #[arg(required = true)]
    pub directories: Vec<PathBuf>,
    /// Advance fencing tokens at least this far; they follow the clock, so only a wrong clock needs this
    #[arg(long, default_value_t = 0)]
    pub gap: u64,
    /// Print what would be kept and lost, and change nothing
    #[arg(long)]
    pub dry_run: bool,
}

impl Task {
    /// Returns whether the subcommand needs no connection. A recovery asks the former members.
    pub(super) const fn is_offline(&self) -> bool {
        !matches!(self, Self::Recover { .. })
    }

    /// Returns the function that prints the result. If that fails after a change, the error must not claim
    /// that the subcommand had no effect.
    pub(super) fn printer(&self) -> fn(&str) -> Result<()> {
        match self {
            Self::Restore(_) | Self::Recover { args: RecoverArgs { dry_run: false, .. }, .. } => {
                |result| print(result).map_err(Error::into_unknown)
            }
            _ => print,
        }
    }

    /// Returns the settings for this subcommand, and completes the id in `config`.
    pub(super) fn prepare(&self, config: &mut Config) -> Maintenance {
        config.server.id = config.id.unwrap_or(config.server.id);
        let mut maintenance = Maintenance::new();
        maintenance.dialer.settings = config.common.settings.clone();
        maintenance.dialer.transport = config.common.transport.clone();
        maintenance.store = config.store.take();

        if let Self::Backup { group, .. }
        | Self::Verify { group, .. }
        | Self::Recover { group, .. } = self
        {
            maintenance.group.clone_from(group);
        }
        match self {
            Self::Restore(args) => maintenance.gap(args.gap),
            Self::Recover { args, .. } => maintenance.gap(args.gap),
            Self::Backup { .. } | Self::Verify { .. } => maintenance,
        }
    }

    /// Carries out the subcommand, and prints its result.
    pub(crate) fn run(self, mut config: Config, machine: Box<dyn AnyMachine>) -> Result<()> {
        let maintenance = self.prepare(&mut config);
        let dir = config.directory();
        let print = self.printer();

        let result = match self {
            Self::Backup { file, .. } => {
                describe_backup(&file, maintenance.write_file(&dir, &file, |_| Ok(machine))?)
            }
            Self::Verify { file, .. } => {
                let import =
                    if machine.is_on_disk() { "; only a restore tests the import" } else { "" };
                let backup = maintenance.verify_and_load(&file, machine)?;
                format!("{} is intact: {backup}{import}", file.display())
            }
            Self::Restore(RestoreArgs { file, .. }) => {
                maintenance.verify_and_load(&file, machine)?;
                maintenance.restore(file, dir)?.to_string()
            }
            Self::Recover { args, .. } if args.dry_run => {
                maintenance.plan_recovery(&args.directories)?.to_string()
            }
            Self::Recover { args, .. } => {
                maintenance.recover_with(&args.directories, |_| Ok(machine))?.to_string()
            }
        };
        print(&result)
    }
}

pub(super) fn describe_backup(file: &Path, backup: Backup) -> String {
    format!("{}: {backup}; later writes may be missing", file.display())
}

fn print(result: &str) -> Result<()> {
    let printed = writeln!(std::io::stdout(), "{result}");
    printed.map_err(|error| Error::io("write to standard output", error))
}
