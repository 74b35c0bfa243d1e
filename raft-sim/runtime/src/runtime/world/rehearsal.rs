//! Rehearses restarts on copies of a disk, while its server keeps running.
//!
//! A missing sync shows only if the power fails in the short time before the next sync. Real
//! crashes are too rare for that, because each one interrupts the run.

use raft_runtime::{Error, store::Storage};

use super::{World, choose, tapes::Tape};
use crate::{
    oracle::{Details, servers},
    runtime::{
        Application,
        fs::{Disk, directory},
    },
    tape,
};

/// One in this many disk jobs is followed by a rehearsal, if it changes the disk.
const ONE_IN: u64 = 12;
/// A rehearsal reads the whole log, so rehearsals become rarer with each multiple of this many entries.
/// Otherwise the cost of a run would grow with the square of its length.
const ENTRIES_AT_FULL_RATE: u64 = 2_048;

impl<A: Application> World<'_, A> {
    /// May arrange a copy of the disk on `host` during its job number `job`. Returns the random number
    /// for [`World::rehearse`] if it has done so.
    pub(super) fn prepare_rehearsal(&self, host: usize, job: u64) -> Option<u64> {
        let server = self.servers.get(host).filter(|server| server.damage.is_none())?;
        let key = (job << 24) | (self.hosts[host].boots << 8) | host as u64;
        let word = self.fates.choose(choose::REHEARSAL, key, u64::MAX);
        let entries = server.durable_disk().map_or(0, tape::Disk::last);
        let stride = 1 + entries / ENTRIES_AT_FULL_RATE;
        if !word.is_multiple_of(ONE_IN) || !(word >> 32).is_multiple_of(stride) {
            return None;
        }

        server.disk.copy_after([0, 0, 1, 1, 2, 3, 4, 6][(word >> 8) as usize % 8]);
        Some(word)
    }

    /// Checks that the server on `host` could start if it had crashed where its disk was copied.
    pub(super) fn rehearse(&mut self, host: usize, word: u64) {
        let server = &self.servers[host];
        let Some(disk) = server.disk.take_copy() else { return };
        let id = server.id;
        let possible = server.possible_disks();
        let unsynced = self.unsynced(host, &disk, "at the moment at which its disk is copied");

        let (when, result) = if (word >> 16).is_multiple_of(4) {
            // A server acts on what it has recovered from the page cache, so that must be durable too.
            disk.crash();
            let recovered = self.start_copy(host, &disk, &possible);
            disk.power_loss(word);
            let again = recovered.and_then(|kept| self.start_copy(host, &disk, &[kept]));
            ("were restarted now, and then lost power", again)
        } else {
            disk.power_loss(word);
            ("lost power now", self.start_copy(host, &disk, &possible))
        };

        let problem = result
            .err()
            .map(|details| details.within(|reason| format!("if {id} {when}: {reason}")));
        self.watch.record_evidence(|| if problem.is_some() { unsynced } else { None });
        self.record(servers::check_start(id, problem));
    }

    /// Starts a server from `disk`, and returns which of the `possible` contents it has found.
    fn start_copy(
        &self,
        host: usize,
        disk: &Disk,
        possible: &[tape::Disk],
    ) -> Result<tape::Disk, Details> {
        let id = self.servers[host].id;
        let tape = Tape::default();
        let storage = Storage::open(directory(disk), None, self.sizes.storage).map_err(Error::from);
        let started = storage.and_then(|storage| self.open_server(host, storage, &tape));
        let _engine = started.map_err(|error| super::damage::details_of(&error))?;

        let (node, log) = *tape
            .take_boot()
            .ok_or_else(|| Details::named("damage", "it would consider its files damaged"))?;
        if self.servers[host].incarnation != Some(log.hard_state().incarnation) {
            return Err(Details::named(
                "incarnation",
                format!("{id} would start with a new incarnation"),
            ));
        }
        self.reporter
            .identify_disk(&self.watch, &node, &log, possible)
            .map_err(|loss| Details::named("contents", loss))
    }
}
