//! The commands that print the state of a node, as far as every Raft implementation has it.

use raft_cluster::script::{interpreter::Runner, status_field};
use raft_core::{LogIndex, LogPosition, NodeId, Role};
use raft_json::json;

use super::{Halt, PlayResult, Player, host_index};
use crate::process::{NodeView, core::Core};

/// The fields that `show` can print on every system.
pub(super) const FIELDS: [&str; 8] =
    ["role", "term", "vote", "leader", "last", "durable", "commit", "applied"];

/// Formats one of [`FIELDS`] as `name=value`.
fn field(view: &NodeView, name: &str) -> Option<String> {
    let node = |id: Option<NodeId>| id.map_or("none".to_owned(), |id| id.to_string());
    let value = match name {
        "role" => view.role.to_string(),
        "term" => view.term.to_string(),
        "vote" => node(view.vote),
        "leader" => node(view.leader),
        "last" => view.last.to_string(),
        "durable" => view.durable.to_string(),
        "commit" => view.commit.to_string(),
        "applied" => view.applied.to_string(),
        _ => return None,
    };
    Some(format!("{name}={value}"))
}

impl Player<'_, '_> {
    /// Adds a line that is never compared with the expected output.
    pub(super) fn remark(&mut self, line: String) {
        self.world.watch.field("remark", || json!(line));
    }

    pub(super) fn note_winners(&mut self) {
        for (server, host) in self.servers.iter_mut().zip(&self.world.hosts) {
            if host.view.role != Role::Leader {
                server.leading_term = None;
            } else if server.leading_term != Some(host.view.term) {
                server.leading_term = Some(host.view.term);
                self.winners.push(host.id);
            }
        }
    }

    pub(super) fn print_winners(&mut self) -> PlayResult {
        let names: Vec<String> = self.winners.drain(..).map(|id| id.to_string()).collect();
        let list = if names.is_empty() { "none".to_owned() } else { names.join(",") };
        self.print(vec![format!("elected={list}")]);
        Ok(())
    }

    /// Returns the positions in the log of `id`, from its snapshot on if it has compacted its log.
    pub(super) fn positions(&self, id: u64) -> Vec<LogPosition> {
        let host = &self.world.hosts[host_index(id)];
        let mut cached = Vec::new();
        if let Some(process) = &host.process {
            process.log_from(LogIndex(1), &mut cached);
        }

        let base = host.view.base;
        let last = host.view.last.index;
        let first_cached = cached.first().map_or(last.next(), |entry| entry.position.index);
        let stored = host.disk.ids.iter().filter(|entry| entry.position.index < first_cached);

        let mut positions = Vec::new();
        if base.index > LogIndex::ZERO {
            positions.push(base);
        }
        for entry in stored.chain(&cached) {
            if entry.position.index > base.index {
                positions.push(entry.position);
            }
        }
        positions
    }

    pub(super) fn print_fields(&mut self, id: u64, fields: &[String]) -> PlayResult {
        self.require_up(id)?;

        let lines = match self.format_fields(id, fields)? {
            Some(values) => vec![format!("n{id} {}", values.join(" "))],
            None => Vec::new(),
        };
        self.print(lines);
        Ok(())
    }

    /// Formats the `fields` of `id`. If one of them is not among [`FIELDS`], returns `None` unless
    /// the node is a `raft-core` node whose own test runner cannot run the script.
    fn format_fields(&self, id: u64, fields: &[String]) -> Result<Option<Vec<String>>, Halt> {
        let host = &self.world.hosts[host_index(id)];
        let portable: Option<Vec<_>> = fields.iter().map(|name| field(&host.view, name)).collect();
        if portable.is_some() || !self.scenario.needs_simulator() {
            return Ok(portable);
        }

        let Some(core) = host.process.as_ref().and_then(|process| process.peek::<Core>()) else {
            return Ok(None);
        };
        let status = core.node().status();
        let mut values = Vec::new();
        for name in fields {
            values.push(status_field(&status, name).map_err(Halt::from)?);
        }
        Ok(Some(values))
    }

    /// Reports that a command such as `progress` is skipped, unless the test runner also plays the
    /// script and prints its output.
    pub(super) fn skip_details(&mut self) -> PlayResult {
        if !self.world.family.is_core || self.scenario.needs_simulator() {
            let line = "skipped, because only the test runner of raft-core has these details";
            self.print(vec![line.to_owned()]);
        }
        Ok(())
    }

    pub(super) fn print_status(&mut self, nodes: &[u64]) -> PlayResult {
        let status = |id: &u64| {
            let view = &self.world.hosts[host_index(*id)].view;
            let values: Vec<String> = FIELDS.iter().filter_map(|name| field(view, name)).collect();
            let state =
                if self.is_up(host_index(*id)) { values.join(" ") } else { "is down".to_owned() };
            format!("n{id} {state}")
        };
        self.print(nodes.iter().map(status).collect());
        Ok(())
    }
}
