//! The command `status`.

use std::{
    io::{self, Write},
    time::Duration,
};

use miniserde::Serialize;
use raft_core::{NodeId, Role};

use super::{Console, groups::GroupsSummary, print, print_json};
use crate::{Error, NodeStatus, Result, ServerStatus, request::status::Probed};

/// How long the command waits for a server, unless the timeout of requests is shorter or much longer.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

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
    others: Vec<OtherAddress>,
}

/// An address that the command was given, and that no row has.
#[derive(Serialize)]
struct OtherAddress {
    address: String,
    /// The server that has responded there.
    id: Option<u64>,
    summary: String,
}

impl OtherAddress {
    fn new(address: String, probed: Probed, servers: &[ServerStatus]) -> Self {
        let (id, summary) = match probed {
            Probed::Denied(reason) | Probed::Absent(reason) => {
                (None, format!("not usable: {reason}"))
            }
            Probed::Server { id, advertised, cluster, .. } => {
                let is_listed = servers
                    .iter()
                    .any(|server| server.id == id && Some(&server.address) == advertised.as_ref());
                let summary = match cluster {
                    _ if is_listed => format!("another address of {id}"),
                    None => format!("{id} runs there, and has not joined a cluster"),
                    Some(_) => format!("{id} runs there, but the servers above do not list it"),
                };
                (Some(id.0), summary)
            }
        };
        Self { address, id, summary }
    }
}

struct Row {
    id: NodeId,
    /// `None` if there is no leader, because only a leader can list the members.
    is_member: Option<bool>,
    /// `None` for a member whose address is unknown.
    server: Option<ServerStatus>,
}

#[derive(Serialize)]
struct StatusJson {
    leader: Option<u64>,
    servers: Vec<ServerJson>,
    other_addresses: Vec<OtherAddress>,
    /// `None` unless the servers are hosts of named groups, and their catalogue responds.
    groups: Option<GroupsSummary>,
}

#[derive(Serialize)]
struct ServerJson {
    id: u64,
    address: Option<String>,
    member: Option<bool>,
    role: Option<String>,
    term: Option<u64>,
    applied: Option<u64>,
    ready: Option<bool>,
    health: Option<String>,
    summary: Option<String>,
    failed_entry: Option<EntryJson>,
    error: Option<String>,
}

#[derive(Serialize)]
struct EntryJson {
    index: u64,
    digest: String,
}

impl Row {
    fn line(&self) -> String {
        let Some(ServerStatus { id, address, status, .. }) = &self.server else {
            return format!("{} is a member whose address is unknown", self.id);
        };
        let summary = match status {
            Ok(NodeStatus { summary, failed_entry: Some(entry), .. }) => format!(
                "{summary}; not ready: it has failed at entry {} with the digest {:016x}",
                entry.index, entry.digest
            ),
            Ok(NodeStatus { summary, health: Some(health), .. }) if !health.is_ready() => {
                format!("{summary}; not ready: {health}")
            }
            Ok(status) => status.summary.clone(),
            Err(error) => format!("{id} does not respond: {}", reason(error)),
        };
        format!("{address}  {summary}")
    }

    fn json(&self) -> ServerJson {
        let result = self.server.as_ref().map(|server| &server.status);
        let status = result.and_then(|result| result.as_ref().ok());
        let health = status.and_then(|status| status.health);
        let error = match result {
            Some(result) => result.as_ref().err().map(reason),
            None => Some("the address is unknown".into()),
        };

        ServerJson {
            id: self.id.0,
            address: self.server.as_ref().map(|server| server.address.clone()),
            member: self.is_member,
            role: status.map(|status| status.role.to_string().to_lowercase()),
            term: status.map(|status| status.term.0),
            applied: status.and_then(|status| status.applied).map(|index| index.0),
            ready: if status.is_some() {
                health.map(|health| health.is_ready())
            } else {
                Some(false)
            },
            health: health.map(|health| health.to_string()),
            summary: status.map(|status| status.summary.clone()),
            failed_entry: status.and_then(|status| status.failed_entry).map(|entry| EntryJson {
                index: entry.index.0,
                digest: format!("{:016x}", entry.digest),
            }),
            error,
        }
    }
}

fn reason(error: &Error) -> String {
    match error {
        Error::TimedOut(reason) => reason.clone(),
        error => error.to_string(),
    }
}

impl Console {
    /// Prints a line for each member, each other server, and each other address that was given. Returns
    /// whether there is a leader, and each named group has a quorum. The legend goes to standard error, so
    /// that scripts see only these lines.
    pub(super) fn status(&self) -> Result<bool> {
        let mut survey = self.survey()?;
        // The first address may be that of a new server, and only the others lead to the cluster.
        if !survey.has_leader && survey.others.iter().any(|other| other.id.is_some()) {
            survey = self.survey()?;
        }

        let Survey { has_leader, rows, others } = survey;
        let hosts = self.admin.hosts.as_ref().filter(|_| has_leader);
        let groups =
            hosts.map(|hosts| hosts.all_groups().wait().map(|all| GroupsSummary::of(&all)));
        let is_serving = has_leader
            && groups
                .as_ref()
                .is_none_or(|it| it.as_ref().is_ok_and(|it| it.without_quorum.is_empty()));
        if self.prints_json {
            let leader = if has_leader { rows.first().map(|row| row.id.0) } else { None };
            let servers: Vec<_> = rows.iter().map(Row::json).collect();
            let groups = groups.and_then(Result::ok);
            print_json(&StatusJson { leader, servers, other_addresses: others, groups })?;
            return Ok(is_serving);
        }

        let first_other = rows.iter().position(|row| row.is_member == Some(false));
        for (at, row) in rows.iter().enumerate() {
            if first_other == Some(at) {
                print("no members:")?;
            }
            print(&row.line())?;
        }

        if !others.is_empty() {
            print("other addresses:")?;
        }
        for OtherAddress { address, summary, .. } in &others {
            print(&format!("{address}  {summary}"))?;
        }

        match groups {
            Some(Ok(groups)) => groups.print()?,
            Some(Err(error)) => print(&format!("groups: unknown, because {}", reason(&error)))?,
            None => {}
        }

        let _only_a_hint = io::stderr().write_all(LEGEND.as_bytes());
        Ok(is_serving)
    }

    fn survey(&self) -> Result<Survey> {
        let admin = &self.admin;
        let mut servers = admin.status().timeout(self.status_timeout).wait()?;
        let leads = |server: &ServerStatus| {
            server.status.as_ref().is_ok_and(|status| status.role == Role::Leader)
        };
        // A leader that has lost its majority keeps its role for a moment.
        let members = if servers.iter().any(leads) {
            admin.members().timeout(self.status_timeout).wait().ok()
        } else {
            None
        };

        let known = servers.iter().map(|server| server.address.clone()).collect();
        let probes = admin.probe_seeds(known).timeout(self.status_timeout).wait()?;
        let describe = |(address, probed)| OtherAddress::new(address, probed, &servers);
        let others = probes.into_iter().map(describe).collect();

        let mut rows = Vec::new();
        for &id in members.iter().flatten() {
            let server =
                servers.iter().position(|server| server.id == id).map(|at| servers.remove(at));
            rows.push(Row { id, is_member: Some(true), server });
        }

        let is_member = if members.is_some() { Some(false) } else { None };
        rows.extend(servers.into_iter().map(|server| Row {
            id: server.id,
            is_member,
            server: Some(server),
        }));
        Ok(Survey { has_leader: members.is_some(), rows, others })
    }
}
