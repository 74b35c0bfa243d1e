//! The commands `kv status`, `kv compare`, `kv member`, `kv transfer` and `kv raise-version`.

use std::{
    io::{self, Write},
    process::ExitCode,
    time::Duration,
};

use raft_core::{NodeId, Role};
use raft_runtime::{Error, NodeStatus, ServerStatus};
use serde_json::json;

use super::{Group, Trouble, exit, print, print_change, text};

/// How long `kv status` waits for a server.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

const LEGEND: &str = "
Each line has a server's address, id, membership and role, and then:
  term      the number of the latest election that the server knows of
  last      the end of its log, as term/index (snapshot: the end of its newest snapshot)
  durable   the index up to which its log is on disk
  commit    the index up to which it knows that a majority has the log
  applied   the index up to which it has applied the log
  match     on the leader, the index up to which a peer has the log; the peer is receiving
            entries (Replicate) or a snapshot (Snapshot), or its log end is unknown (Probe)
  silent    on the leader, a peer that does not respond
";

/// The reports of all servers, with the members first and the leader first among them.
struct Survey {
    has_leader: bool,
    rows: Vec<Row>,
}

struct Row {
    id: NodeId,
    /// `None` if there is no leader, because only a leader can list the members.
    is_member: Option<bool>,
    /// `None` for a member whose address is unknown.
    server: Option<ServerStatus>,
}

impl Row {
    fn line(&self) -> String {
        let Some(ServerStatus { id, address, status, .. }) = &self.server else {
            return format!("{} is a member whose address is unknown", self.id);
        };
        let summary = match status {
            Ok(NodeStatus { summary, health: Some(health), .. }) if !health.is_ready() => {
                format!("{summary}; not ready: {health}")
            }
            Ok(status) => status.summary.clone(),
            Err(error) => format!("{id} does not respond: {}", reason(error)),
        };
        text(format!("{address}  {summary}").as_bytes())
    }

    fn json(&self) -> serde_json::Value {
        let result = self.server.as_ref().map(|server| &server.status);
        let status = result.and_then(|result| result.as_ref().ok());
        let health = status.and_then(|status| status.health);
        let error = match result {
            Some(result) => result.as_ref().err().map(reason),
            None => Some("the address is unknown".into()),
        };
        json!({
            "id": self.id.0,
            "address": self.server.as_ref().map(|server| &server.address),
            "member": self.is_member,
            "role": status.map(|status| status.role.to_string().to_lowercase()),
            "term": status.map(|status| status.term.0),
            "applied": status.and_then(|status| status.applied).map(|index| index.0),
            "ready": if status.is_some() { health.map(|it| it.is_ready()) } else { Some(false) },
            "health": health.map(|health| health.to_string()),
            "summary": status.map(|status| &status.summary),
            "error": error,
        })
    }
}

fn reason(error: &Error) -> String {
    match error {
        Error::TimedOut(why) => why.clone(),
        error => error.to_string(),
    }
}

impl Group {
    fn survey(&self) -> Result<Survey, Trouble> {
        let admin = self.connect()?.admin();
        let mut servers = admin.status().timeout(STATUS_TIMEOUT).wait()?;
        let leads = |it: &ServerStatus| it.status.as_ref().is_ok_and(|it| it.role == Role::Leader);
        // A leader that has lost its majority keeps its role for a moment.
        let members = servers.iter().any(leads).then(|| admin.members().timeout(STATUS_TIMEOUT));
        let members = members.and_then(|call| call.wait().ok());
        let mut rows = Vec::new();
        for &id in members.iter().flatten() {
            let server = servers.iter().position(|it| it.id == id).map(|at| servers.remove(at));
            rows.push(Row { id, is_member: Some(true), server });
        }
        let is_member = members.as_ref().map(|_| false);
        rows.extend(servers.into_iter().map(|it| Row { id: it.id, is_member, server: Some(it) }));
        Ok(Survey { has_leader: members.is_some(), rows })
    }

    /// Prints a line for each member, and then for each other server. The exit code is 1 if there is no
    /// leader. The legend goes to standard error, so that scripts see only these lines.
    pub fn status(&self) -> Result<ExitCode, Trouble> {
        let Survey { has_leader, rows } = self.survey()?;
        let first_other = rows.iter().position(|row| row.is_member == Some(false));
        for (at, row) in rows.iter().enumerate() {
            if first_other == Some(at) {
                print("no members:")?;
            }
            print(row.line())?;
        }
        let _only_a_hint = io::stderr().write_all(LEGEND.as_bytes());
        Ok(exit(has_leader))
    }

    /// Prints the result of [`Group::status`] as one JSON object.
    pub fn status_as_json(&self) -> Result<ExitCode, Trouble> {
        let Survey { has_leader, rows } = self.survey()?;
        let leader = rows.first().filter(|_| has_leader).map(|row| row.id.0);
        let servers: Vec<_> = rows.iter().map(Row::json).collect();
        print(json!({ "leader": leader, "servers": servers }).to_string())?;
        Ok(exit(has_leader))
    }

    /// Compares the states of all members. The exit code is 1 if two of them differ. Otherwise it is
    /// an error if a member could not be compared.
    pub fn compare(&self) -> Result<ExitCode, Trouble> {
        let comparison = self.connect()?.admin().compare().wait().map_err(|error| match error {
            // A large state takes long, which is no sign of an outage.
            Error::TimedOut(why) => format!("{why}: see kv status, or raise --timeout").into(),
            error => Trouble::from(error),
        })?;
        for line in comparison.to_string().lines() {
            print(text(line.as_bytes()))?;
        }

        if comparison.has_difference() || comparison.is_complete() {
            Ok(exit(!comparison.has_difference()))
        } else {
            Err("some members were not compared; fix the reasons above, and compare again".into())
        }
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
            Change::Remove => match admin.members().wait()? {
                members if members == [node] => {
                    return Err(format!("{node} is the only member; add another one first").into());
                }
                members if members.contains(&node) => {
                    (admin.remove(node), "is out: stop it, and delete its directory")
                }
                _ => {
                    // The removal still revokes the node's certificate.
                    let revokes = self.certs.is_some();
                    revokes.then(|| admin.remove(node).wait()).transpose()?;
                    print(format!("{node} is no member"))?;
                    return Ok(exit(false));
                }
            },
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
        self.with_api(|api| Ok(api.handle.admin().raise_version().wait()?))?;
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
