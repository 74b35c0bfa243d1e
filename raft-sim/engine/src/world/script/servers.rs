//! The commands that start and stop servers, and rewrite their disks.

use raft_cluster::script::{BootChanges, OptionChanges};
use raft_core::{Entries, LogIndex, NodeId, Term};

use super::{Halt, PlayResult, Player, host_index};
use crate::{
    evidence::Evidence,
    oracle::{Fact, Observation},
    process::{Entry, core::entry_of},
    world::Event,
};

/// The most disks that a script can replace. The oracles keep the state of each.
const REPLACEMENTS_MAX: u64 = 32;

impl Player<'_, '_> {
    pub(super) fn start(&mut self, n: usize) -> PlayResult {
        self.servers[n].append_round = 0;
        self.servers[n].has_halted = false;
        self.cancel_restart(n);
        self.dispatch(Event::Boot { node: n as u8, again_after: 0, down: 0 })?;
        self.finish_work(n, 0)
    }

    /// Stops node `n`. The first `keep` of its pending writes survive.
    pub(super) fn lose_power(&mut self, n: usize, mut keep: u64) {
        let world = &mut *self.world;
        while let Some(write) = world.hosts[n].disk.next_survivor(&mut keep) {
            world.publish(n, write);
        }
        world.crash(n, true);
        self.transfers.retain(|transfer| usize::from(transfer.from) != n);
    }

    /// Rewrites the options and the disk of `id`, which is down, and starts it.
    pub(super) fn boot_with(&mut self, id: u64, changes: &BootChanges) -> PlayResult {
        let n = host_index(id);
        let log = changes.log.as_ref().map(|log| log.after(LogIndex::ZERO)).transpose()?;

        self.configure(n, &changes.options)?;
        self.prepare_disk(n, changes)?;
        self.write_disk(n, changes.term, changes.vote, log.as_ref());
        self.require_possible_disk(id)?;
        self.start(n)
    }

    /// Gives node `n` the options of its next start.
    pub(super) fn configure(&mut self, n: usize, changes: &OptionChanges) -> PlayResult {
        if let Some(options) = self.world.script.options.get_mut(&self.world.hosts[n].id) {
            changes.apply(options)?;
            options.validate().map_err(|why| Halt::from(why.to_string()))?;
        }
        Ok(())
    }

    /// Wipes or replaces the disk of node `n`, and sets its vote promise, as `arguments` request.
    fn prepare_disk(&mut self, n: usize, arguments: &BootChanges) -> PlayResult {
        let replacements: u64 = self.world.hosts.iter().map(|host| host.incarnation - 1).sum();
        let host = &mut self.world.hosts[n];
        let node = host.id;
        let incarnation =
            arguments.life.unwrap_or(if arguments.is_wiped { 1 } else { host.incarnation });
        let is_next_disk = arguments.is_wiped && incarnation == host.incarnation + 1;
        if incarnation != host.incarnation && (!is_next_disk || replacements >= REPLACEMENTS_MAX) {
            return Err(Halt::Unsimulated(
                "this `life`; number the wiped disks of a server from 2",
            ));
        }

        if arguments.is_wiped {
            let server = &mut self.servers[n];
            server.was_wiped = true;
            server.lost_upto = server.lost_upto.max(host.disk.image.last());

            host.erase();
            host.incarnation = incarnation;
            // Other systems get their voters at every start, so they have no blank state.
            host.condition.emptied = !is_next_disk && self.world.kind.promises.operable;
            self.world.watch.note(|| Evidence::Wiped { n: node.0, next: None });
            self.world.report(n, Fact::DiskLost);
        }
        if is_next_disk {
            self.world.watch.see(Observation::DiskLost { node });
        }
        if let Some(promise) = arguments.promise {
            self.world.hosts[n].disk.image.hard.promise = promise;
        }
        Ok(())
    }

    /// Replaces the given parts of the disk of node `n`, which is down.
    fn write_disk(
        &mut self,
        n: usize,
        term: Option<Term>,
        vote: Option<Option<NodeId>>,
        log: Option<&Entries>,
    ) {
        let disk = &mut self.world.hosts[n].disk;
        let image = &mut disk.image;
        image.hard.term = term.unwrap_or(image.hard.term);
        image.hard.vote = vote.unwrap_or(image.hard.vote);
        if let Some(log) = log {
            let former_last = image.last();
            let described = log.iter().map(|at| entry_of(at.position, at.entry));
            let known = |entry: Entry| self.written.get(&entry.position).cloned().unwrap_or(entry);
            image.entries = described.map(known).collect();
            image.snapshot = None;
            image.gone = 0;
            disk.ids = image.entries.iter().map(Entry::id).collect();
            // The system's own part of the hard state may refer to the old log.
            disk.encoded_hard = None;

            if image.last() < former_last {
                self.servers[n].lost_upto = self.servers[n].lost_upto.max(former_last);
            }
        }

        let host = &self.world.hosts[n];
        self.world.watch.oracles.on_disk_rewritten(host.id, host.disk.image.hard, &host.disk.ids);
    }

    /// Fails if no run could have written the disk of `id`. The node would reject such a disk, and
    /// the oracles would blame the node for the script's mistake.
    fn require_possible_disk(&self, id: u64) -> PlayResult {
        let disk = &self.world.hosts[host_index(id)].disk;
        let current = disk.image.hard.term;
        let terms = disk.ids.iter().map(|entry| entry.position.term);
        let why = match (terms.clone().min(), terms.max()) {
            (Some(Term::ZERO), _) => "the log has an entry of term 0, but terms start at 1".into(),
            (_, Some(last)) if last > current => format!(
                "the log of n{id} reaches term {last}, but its current term is {current}; use \
                 term={last} or higher"
            ),
            _ => return Ok(()),
        };
        Err(Halt::from(why))
    }
}
