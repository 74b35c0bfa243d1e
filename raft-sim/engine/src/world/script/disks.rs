//! The commands that complete and fail writes.

use super::{Halt, PlayResult, Player, host_index};
use crate::{units::Ns, world::Event};

impl Player<'_, '_> {
    /// Records the new write number `sequence` of node `n`, which is `due` at that time.
    pub(super) fn note_write(&mut self, n: usize, sequence: u64, due: Ns) {
        let disk = &self.world.hosts[n].disk;
        let writes_due = &mut self.servers[n].writes_due;
        writes_due.retain(|write, _| disk.is_pending(*write));
        writes_due.insert(sequence, due);

        let write = disk.pending.iter().find(|write| write.sequence == sequence);
        for entry in write.into_iter().flat_map(|write| &write.entries) {
            self.written.entry(entry.position).or_insert_with(|| entry.clone());
        }
    }

    /// Returns when the next write of node `n` can complete, and its number.
    pub(super) fn next_write(&self, n: usize) -> Option<(Ns, u64)> {
        let host = &self.world.hosts[n];
        let hangs_until = host.condition.disk_hangs_until;
        let due = |write: u64| match self.servers[n].writes_due.get(&write) {
            Some(&planned) if self.is_timed => planned.max(hangs_until),
            _ => hangs_until,
        };
        host.disk.incomplete().map(|write| (due(write), write)).min()
    }

    /// Returns the number of a write of node `n` that can complete now.
    pub(super) fn due_write(&self, n: usize) -> Option<u64> {
        self.next_write(n).filter(|(due, _)| *due <= self.world.watch.now).map(|(_, write)| write)
    }

    /// Returns the event in which the pending write number `sequence` of node `n` completes.
    pub(super) fn completion(&self, n: usize, sequence: u64) -> Event {
        Event::WriteDone { node: n as u8, boot: self.world.hosts[n].boot, sequence }
    }

    /// Completes the writes of `id` that are pending now, or only the `nth`.
    pub(super) fn sync(&mut self, id: u64, nth: Option<usize>) -> PlayResult {
        let n = host_index(id);
        for write in self.select_writes(id, nth)? {
            self.dispatch_and_finish(n, self.completion(n, write))?;
        }
        Ok(())
    }

    pub(super) fn fail_write(&mut self, id: u64, nth: usize) -> PlayResult {
        self.select_writes(id, Some(nth))?;
        self.world.hosts[host_index(id)].write_fails = true;
        self.sync(id, Some(nth))?;

        self.servers[host_index(id)].has_halted = self.cancel_restart(host_index(id));
        Ok(())
    }

    fn select_writes(&self, id: u64, nth: Option<usize>) -> Result<Vec<u64>, Halt> {
        self.require_up(id)?;
        let host = &self.world.hosts[host_index(id)];
        let pending: Vec<u64> = host.disk.incomplete().collect();

        let selected = match nth {
            _ if pending.is_empty() => Err(format!("n{id} has no pending write to sync")),
            _ if host.condition.disk_hangs(self.world.watch.now) => {
                Err(format!("the disk of n{id} hangs"))
            }
            None => Ok(pending),
            Some(nth) => pending.get(nth).map(|write| vec![*write]).ok_or(format!(
                "n{id} has no pending write number {}; it has {} pending writes",
                nth + 1,
                pending.len()
            )),
        };
        selected.map_err(Halt::NoMatch)
    }
}
