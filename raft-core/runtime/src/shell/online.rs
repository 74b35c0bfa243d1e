//! Runs the subcommands of [`Config::from_args`] that address a running cluster.

use super::connect_with;
use crate::{
    Admin, AdminCommand, ClientConfig, Config, Console, Error, Handle, Identity, Result, Runtime,
    config::{ClientCommand, ClientTask, exit},
    replicated::Stateless,
};

impl Config {
    /// If [the command line](Config::from_args) has a command for a running cluster, such as `status`, runs
    /// it and exits the process.
    ///
    /// [`start`](crate::start) does this too. Call it earlier if the program first opens something that the
    /// running server has locked, such as a database. Set the cluster's name and transport before. It is not
    /// for a [`Runtime`], which opens its groups after its start.
    pub fn run_client_command(mut self) -> Self {
        match self.client_task.take() {
            Some(task) => exit(self.run_for_one_group(&task)),
            None => self,
        }
    }

    pub(super) fn run_client_command_for_groups(&mut self) {
        if let Some(task) = self.client_task.take() {
            exit(self.run_for_hosts(&task));
        }
    }

    fn run_for_one_group(&self, task: &ClientTask) -> Result<bool> {
        let connect = || -> Result<Console> {
            let handle = connect_with::<Stateless>(self.blocking_client())?;
            check_connection(&handle, task)?;
            Ok(self.console(handle.admin(), task))
        };

        match (&task.command, &task.group) {
            (ClientCommand::Admin(command), None) => connect()?.run(command),
            (ClientCommand::Backup(file), None) => connect()?.backup(file),
            _ => Err(Error::Config("this program has no named groups; see --help".into())),
        }
    }

    fn run_for_hosts(&self, task: &ClientTask) -> Result<bool> {
        let hosts = Runtime::connect_with(self.blocking_client())?;
        check_connection(&hosts.hosts, task)?;
        let admin = match &task.group {
            Some(name) => hosts.handle::<Stateless>(name)?.admin(),
            None => hosts.admin(),
        };
        let mut console = self.console(admin, task);
        console.is_named_group = task.group.is_some();

        match (&task.command, &task.group) {
            (ClientCommand::Admin(command), _) => console.run(command),
            (ClientCommand::Backup(file), _) => console.backup(file),
            (_, Some(_)) => Err(Error::Config("this command takes no --group".into())),
            (ClientCommand::Groups, None) => console.list_groups(&hosts),
            (ClientCommand::CreateGroup { name }, None) => console.create_group(&hosts, name),
            (ClientCommand::DeleteGroup { name }, None) => console.delete_group(&hosts, name),
            (ClientCommand::Drain { host }, None) => console.drain(&hosts, (*host).into()),
            (ClientCommand::Prefer { hosts: preferred }, None) => console.prefer(&hosts, preferred),
        }
    }

    /// The command blocks its thread, which may be the only one of the application's executor.
    fn blocking_client(&self) -> ClientConfig {
        ClientConfig { executor: None, ..self.client() }
    }

    fn console(&self, admin: Admin, task: &ClientTask) -> Console {
        let has_certificate = self.common.transport.identity() != Identity::Unverified;
        Console::new(admin)
            .json(task.prints_json)
            .certificates(has_certificate)
            .call_timeout(self.common.settings.call_timeout)
    }
}

/// Reports a wrong address quickly. `init` waits instead, because its servers have usually just been started.
fn check_connection(handle: &Handle<Stateless>, task: &ClientTask) -> Result<()> {
    match task.command {
        ClientCommand::Admin(AdminCommand::Init) => Ok(()),
        _ => handle.connected().wait(),
    }
}
