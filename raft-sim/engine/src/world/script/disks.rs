//! The pending writes, and the command that fails one.

use raft_cluster::script::interpreter::{Runner, select_writes};

use super::{PlayResult, Player, host_index};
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
    pub(super) fn earliest_write(&self, n: usize) -> Option<(Ns, u64)> {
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
        self.earliest_write(n)
            .filter(|(due, _)| *due <= self.world.watch.now)
            .map(|(_, write)| write)
    }

    /// Returns the event in which the pending write number `sequence` of node `n` completes.
    pub(super) fn completion(&self, n: usize, sequence: u64) -> Event {
        Event::WriteDone { node: n as u8, boot: self.world.hosts[n].boot, sequence }
    }

    pub(super) fn fail_write(&mut self, id: u64, nth: usize) -> PlayResult {
        let write = select_writes(self, id, Some(nth))?[0];
        self.world.hosts[host_index(id)].write_fails = true;
        self.complete_write(id, write)?;

        self.servers[host_index(id)].has_halted = self.cancel_restart(host_index(id));
        Ok(())
    }
}
