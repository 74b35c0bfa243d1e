//! The commands for operators, which the runtime implements.

use std::process::ExitCode;

use raft_core::NodeId;
use raft_runtime::{AdminCommand, Console, MemberChange};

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

    /// Prints a line for each member, and then for each other server. The exit code is 1 if there is no
    /// leader. The legend goes to standard error, so that scripts see only these lines.
    pub fn status(&self) -> Result<ExitCode, Trouble> {
        self.administer(&AdminCommand::Status, false)
    }

    /// Prints the result of [`Group::status`] as one JSON object.
    pub fn status_as_json(&self) -> Result<ExitCode, Trouble> {
        self.administer(&AdminCommand::Status, true)
    }

    /// Compares the states of all members. The exit code is 1 if two of them differ. Otherwise it is
    /// an error if a member could not be compared.
    pub fn compare(&self) -> Result<ExitCode, Trouble> {
        self.administer(&AdminCommand::Compare, false)
    }

    /// Changes the membership. The exit code is 1 if the node to remove is not a member.
    pub fn member(&self, what: Change, node: NodeId) -> Result<ExitCode, Trouble> {
        let what = match what {
            Change::Add => MemberChange::Add,
            Change::Promote => MemberChange::Promote,
            Change::Remove => MemberChange::Remove,
        };
        self.administer(&AdminCommand::Member { what, id: node.0 }, false)
    }

    /// Transfers leadership to `to`, or to any voter that has caught up.
    pub fn transfer(&self, to: Option<NodeId>) -> Result<ExitCode, Trouble> {
        self.administer(&AdminCommand::Transfer { to: to.map(|to| to.0) }, false)
    }

    /// Completes a rolling upgrade. Fails unless every member is running and has been upgraded.
    pub fn raise_version(&self) -> Result<ExitCode, Trouble> {
        self.administer(&AdminCommand::RaiseVersion, false)
    }
}

/// A change of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Change {
    /// Add a server that was started with --join as a learner
    Add,
    /// Make a learner a voter, once it has caught up
    Promote,
    /// Remove a member
    Remove,
}
