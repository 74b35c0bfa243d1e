//! The commands for operators, which the runtime implements.

use std::process::ExitCode;

use raft_runtime::{AdminCommand, Console};

use super::{Group, Trouble, exit_code};
use crate::{
    client,
    machine::{Extended::Added, Request},
};

impl Group {
    /// Runs an operator's command. With `json`, the status and the members are printed as JSON.
    pub fn administer(&self, command: &AdminCommand, json: bool) -> Result<ExitCode, Trouble> {
        if matches!(command, AdminCommand::Init) {
            // The servers have usually just been started.
            client::retry(self.patience(), || self.connect())?;
        }

        self.with_api(|api| {
            let console = Console::new(api.handle.admin()).certificates(self.certs.is_some());
            let console = console.call_timeout(self.patience()).json(json);
            let is_yes = console.run(command)?;
            if matches!(command, AdminCommand::RaiseVersion) {
                // The state machine learns its version from a command, and a quiet cluster has none.
                let _any_write_does_too = api.handle.write(Added(Request::Activate)).wait();
            }
            Ok(exit_code(is_yes))
        })
    }
}
