//! The subcommands of a program that hosts named groups.

#[cfg(test)]
mod tests;

use std::{path::Path, sync::Arc};

use raft_core::NodeId;

use super::{
    Config, RecoverArgs,
    tasks::{Task, describe_backup},
};
use crate::{Error, GroupMachine, Maintenance, Result};

pub(super) type Machines = dyn Fn(&str, NodeId) -> Result<GroupMachine> + Send + Sync;

/// Named groups.
impl Config {
    /// Gives a [`Runtime`](crate::Runtime) the state machines of its groups. `machine` gets the name of a
    /// group and the id of a host, and may block, for example to open a database.
    ///
    /// A running host calls it to open the replicas of the groups of
    /// [`Runtime::create_group`](crate::Runtime::create_group). If it fails, only that replica stays closed,
    /// and the host tries again within 30 seconds.
    ///
    /// The [subcommands](Config::from_args) call it for any group. Without it, `backup` and `recover` fail,
    /// and `verify` and `restore` compare only checksums. Those two pass the configured id, and import
    /// nothing into a database.
    ///
    /// ```no_run
    /// use raft_runtime::{Config, GroupMachine, Runtime, machines::Kv};
    ///
    /// let config = Config::from_args()?.group_machines(|_, _| Ok(GroupMachine::new(Kv::default())));
    /// let host = Runtime::start(config)?;
    /// # Ok::<(), raft_runtime::Error>(())
    /// ```
    pub fn group_machines(
        mut self,
        machine: impl Fn(&str, NodeId) -> Result<GroupMachine> + Send + Sync + 'static,
    ) -> Self {
        let machine = Arc::new(machine);
        self.group_machines = Some(machine.clone());
        self.server.group_machines =
            Some(GroupMachine::for_engine(move |name, host| machine(name, host)));
        self
    }
}

impl Task {
    /// Carries out the subcommand for a host of named groups, and prints its result.
    pub(crate) fn run_for_groups(self, config: Config) -> Result<()> {
        let print = self.printer();
        print(&GroupTasks::run(self, config)?)
    }
}

struct GroupTasks {
    config: Config,
    maintenance: Maintenance,
}

impl GroupTasks {
    fn run(task: Task, mut config: Config) -> Result<String> {
        let maintenance = task.prepare(&mut config);
        let tasks = Self { config, maintenance };

        match task {
            Task::Backup { file, .. } => tasks.backup(&file),
            Task::Verify { file, .. } => tasks.verify(&file),
            Task::Restore(args) => tasks.restore(&args.file),
            Task::Recover { args, .. } => tasks.recover(&args),
        }
    }

    fn machines(&self) -> Result<&Machines> {
        let reason = "this subcommand needs the state machines of the groups; make the program pass \
                   them to `Config::group_machines`";
        self.config.group_machines.as_deref().ok_or_else(|| Error::Config(reason.into()))
    }

    fn backup(&self, file: &Path) -> Result<String> {
        let machine = self.machines()?;
        let dir = self.config.directory();
        if let Some(name) = &self.maintenance.group {
            let backup = self
                .maintenance
                .write_file(&dir, file, |host| Ok(machine(name, host)?.for_maintenance()))?;
            return Ok(describe_backup(file, backup));
        }

        let written = self.maintenance.backup_groups(&[dir], file, machine)?;
        let mut lines = vec![describe_backup(file, written.backup)];
        lines.extend(written.missing.iter().map(|name| {
            format!("The backup lacks the group `{name}`; back it up from a host that has it.")
        }));
        Ok(lines.join("\n"))
    }

    fn verify(&self, file: &Path) -> Result<String> {
        let path = file.display();
        let Some(machine) = &self.config.group_machines else {
            let backup = self.maintenance.verify(file)?;
            return Ok(format!(
                "{path} is intact: {backup}; loading its groups needs `Config::group_machines`"
            ));
        };

        let host = self.config.server.id;
        let backup = self.maintenance.verify_groups(file, |name| machine(name, host))?;
        Ok(format!("{path} is intact: {backup}; each state that is not on disk was loaded"))
    }

    fn restore(&self, file: &Path) -> Result<String> {
        if self.config.group_machines.is_some() {
            self.verify(file)?;
        }
        Ok(self.maintenance.restore(file, self.config.directory())?.to_string())
    }

    fn recover(&self, args: &RecoverArgs) -> Result<String> {
        let maintenance = &self.maintenance;
        let dirs = &args.directories;

        Ok(match &maintenance.group {
            Some(_) if args.dry_run => maintenance.plan_recovery(dirs)?.to_string(),
            None if args.dry_run => maintenance.plan_groups_recovery(dirs)?.to_string(),
            Some(name) => {
                let machine = self.machines()?;
                maintenance
                    .recover_with(dirs, |host| Ok(machine(name, host)?.for_maintenance()))?
                    .to_string()
            }
            None => maintenance.recover_groups(dirs, self.machines()?)?.to_string(),
        })
    }
}
