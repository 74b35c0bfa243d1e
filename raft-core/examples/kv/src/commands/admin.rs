//! The commands `kv status`, `kv member`, `kv transfer` and `kv raise-version`.

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use raft_core::{NodeId, Role};
use raft_runtime::{Error, ServerStatus};

use super::{Group, Trouble, exit, print, print_change, text};

/// How long `kv status` waits for a server.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    /// Prints a line for each member, and then for each other server. The exit code is 1 if there is no
    /// leader.
    pub fn status(&self) -> Result<ExitCode, Trouble> {
        let admin = self.connect()?.admin();
        let (mut lines, mut has_leader) = (BTreeMap::new(), false);
        for ServerStatus { id, address, status, .. } in
            admin.status().timeout(STATUS_TIMEOUT).wait()?
        {
            has_leader |= status.as_ref().is_ok_and(|status| status.role == Role::Leader);
            let summary = status.map_or_else(
                |error| format!("{id} does not say how it is: {error}"),
                |it| it.summary,
            );
            lines.insert(id, text(format!("{address}  {summary}").as_bytes()));
        }
        // Only a leader can list the members.
        let members =
            if has_leader { admin.members().wait()? } else { lines.keys().copied().collect() };
        for node in &members {
            let unknown = || format!("{node} is a member whose address is unknown");
            print(lines.remove(node).unwrap_or_else(unknown))?;
        }
        if !lines.is_empty() {
            print("no members:")?;
            lines.into_values().try_for_each(print)?;
        }
        Ok(exit(has_leader))
    }

    /// Changes the membership. The exit code is 1 if the node to remove is not a member.
    pub fn member(&self, what: Change, node: NodeId) -> Result<ExitCode, Trouble> {
        let admin = self.connect()?.admin();
        let (call, result) = match what {
            Change::Add => (
                admin.add_learner(node),
                "listens and gets the data; kv member promote lets it vote after that",
            ),
            Change::Promote => (admin.promote(node), "votes"),
            Change::Remove if !admin.members().wait()?.contains(&node) => {
                print(format!("{node} is no member"))?;
                return Ok(exit(false));
            }
            Change::Remove => (admin.remove(node), "is out: stop it, and delete its directory"),
        };
        call.wait().map_err(|error| match (what, error) {
            (Change::Add, Error::Unreachable(why)) => {
                format!("{node} does not run: start it with --join ({why})").into()
            }
            (Change::Promote, Error::TimedOut(_)) => {
                format!("{node} has not caught up: kv status shows its progress").into()
            }
            (_, Error::Rejected(why)) => format!("{node}: {why}").into(),
            (_, error) => Trouble::from(error),
        })?;
        print_change(format!("{node} {result}"))?;
        Ok(exit(true))
    }

    /// Transfers leadership to `to`, or to any voter that has caught up.
    pub fn transfer(&self, to: Option<NodeId>) -> Result<ExitCode, Trouble> {
        let admin = self.connect()?.admin();
        let leader = admin.members().wait()?.first().copied();
        if let Some(leader) = leader.filter(|_| leader == to) {
            print(format!("{leader} leads already"))?;
            return Ok(exit(true));
        }
        let transferred = match to {
            Some(to) => admin.transfer_to(to).wait().map(|()| to),
            None => admin.transfer().wait(),
        };
        let leader = transferred.map_err(|error| match error {
            // A transfer changes no data, so its failure has the ordinary exit code.
            Error::Unknown(why) => format!("{why}: see kv status").into(),
            error => Trouble::from(error),
        })?;
        print_change(format!("{leader} leads"))?;
        Ok(exit(true))
    }

    /// Completes a rolling upgrade. Fails unless every member is running and has been upgraded.
    pub fn raise_version(&self) -> Result<ExitCode, Trouble> {
        self.connect()?.admin().raise_version().wait()?;
        print_change(
            "the version is raised; servers of older releases can no longer follow".into(),
        )?;
        Ok(exit(true))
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
