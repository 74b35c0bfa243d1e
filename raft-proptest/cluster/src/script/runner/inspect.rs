//! Prints the state of nodes and disks, and filters the output.

use raft_core::Rejected;

use super::world::World;
use crate::{
    Error,
    script::{interpreter::Runner, print, step::Details, words},
};

impl World {
    pub(super) fn mute(&mut self, kinds: &[&'static str]) -> Result<(), Error> {
        // The simulator accepts this mistake, and stored schedules may contain it.
        if kinds.is_empty() {
            return Err("missing argument: expected kinds of lines, or all".to_owned().into());
        }
        self.muted.extend(kinds);
        Ok(())
    }

    pub(super) fn print_status(&mut self, nodes: &[u64]) -> Result<(), Error> {
        for &id in nodes {
            self.cluster.server(id)?;
            let text = match self.node(id) {
                Ok(node) => node.status().to_string(),
                Err(down) => down.message,
            };
            self.print_always(text);
        }
        Ok(())
    }

    pub(super) fn print_fields(&mut self, id: u64, fields: &[String]) -> Result<(), Error> {
        let status = self.node(id)?.status();
        let mut text = format!("n{id}");
        for name in fields {
            text += &format!(" {}", words::field(&status, name)?);
        }
        self.print_always(text);
        Ok(())
    }

    pub(super) fn print_details(&mut self, details: &Details) -> Result<(), Error> {
        let lines = match details {
            Details::Deadline(id) => vec![self.time_to_deadline(*id)],
            Details::Disk(nodes) => {
                nodes.iter().map(|id| self.durable_state(*id)).collect::<Result<_, _>>()?
            }
            Details::Progress(id) => self.progress(*id)?,
            Details::Rejected { node, reasons } => {
                reasons.iter().map(|name| self.rejections(*node, name)).collect::<Result<_, _>>()?
            }
        };
        self.print(lines);
        Ok(())
    }

    fn time_to_deadline(&self, id: u64) -> String {
        match self.deadline(id) {
            Some(due) => {
                format!("n{id} due in {}", words::duration(due.saturating_sub(self.now())))
            }
            None => format!("n{id} waits for nothing"),
        }
    }

    fn durable_state(&self, id: u64) -> Result<String, Error> {
        let disk = &self.cluster.server(id)?.disk;
        let log = disk.log.iter().map(|(position, entry)| words::entry(*position, entry));
        let log = log.collect::<Vec<_>>().join(",");
        let snapshot = match &disk.snapshot {
            Some(image) => format!(" snapshot={}", words::snapshot(&image.meta)),
            None => String::new(),
        };
        Ok(format!("n{id} disk{}{snapshot} log={log}", words::hard_state(&disk.hard)))
    }

    fn progress(&self, id: u64) -> Result<Vec<String>, Error> {
        let peers = self.node(id)?.peers();
        let lines: Vec<_> = peers.map(|peer| format!("n{id} to {}", print::peer(&peer))).collect();
        if lines.is_empty() {
            return Err(format!(
                "n{id} has no peer progress because it is not a leader with peers"
            )
            .into());
        }
        Ok(lines)
    }

    /// Formats how many inputs node `id` has rejected for the reason `name`.
    fn rejections(&self, id: u64, name: &str) -> Result<String, Error> {
        let known: Vec<_> = Rejected::ALL.iter().map(|rejected| rejected.name()).collect();
        if !known.contains(&name) {
            let known = known.join(", ");
            return Err(
                format!("unknown rejection reason {name:?}; expected one of {known}").into()
            );
        }

        let counts = self.node(id)?.status().rejections;
        let count = counts.iter().find(|(why, _)| why.name() == name).map_or(0, |(_, n)| *n);
        Ok(format!("n{id} {name} {count}"))
    }
}
