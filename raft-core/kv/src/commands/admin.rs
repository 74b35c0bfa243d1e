//! The command `kv raise-version`, which adds a step to that of the runtime.

use std::process::ExitCode;

use raft_runtime::{AdminCommand, Console};

use super::{Group, Trouble, exit_code};
use crate::machine::{Extended::Added, Request};

impl Group {
    /// Completes a rolling upgrade.
    pub fn raise_version(&self, json: bool) -> Result<ExitCode, Trouble> {
        self.with_api(|api| {
            let console = Console::new(api.handle.admin()).json(json);
            let is_yes = console.run(&AdminCommand::RaiseVersion)?;
            // The state machine learns its version from a command, and a quiet cluster has none.
            let _any_write_does_too = api.handle.write(Added(Request::Activate)).wait();
            Ok(exit_code(is_yes))
        })
    }
}
