//! Taking a snapshot of the own machine.
//!
//! `TakeSnapshot` travels in order with what is to be applied, so when its turn comes the machine
//! stands exactly at the index it names. Its description is complete when it is asked for:
//! everything replicated that is not the machine's own is read off at that very index, not off the
//! newest state. Thesis §5.1.1–§5.1.2.

use alloc::boxed::Box;

use crate::{
    base::cached::Cached,
    error::Rejected,
    input::{Capacity, Changed, Input},
    node::{Node, membership::witness::DataState},
    options::Options,
    output::Output,
    snapshot::{
        PublishSnapshot, SnapshotId, SnapshotTaken, TakeSnapshotError,
        meta::SnapshotMeta,
        state::{PendingSnapshot, SnapshotThreshold},
    },
    types::{Instant, LogIndex, LogPosition, Role},
};

/// A snapshot smaller than this counts as this large when the log is measured against it: a group
/// that holds next to nothing need not take one for each entry.
const GROWTH_FLOOR_BYTES: u64 = 64 << 10;

/// What an entry takes on disk beside its payload, about.
const ENTRY_BYTES: u64 = 32;

/// Payload bytes handed out since a snapshot of `size` bytes beyond which another is due, if they
/// matter.
fn bytes_limit(options: &Options, size: u64) -> Option<u64> {
    let growth = Some(u64::from(options.snapshot_growth)).filter(|growth| *growth > 0);
    let grown = growth.map(|growth| size.max(GROWTH_FLOOR_BYTES).saturating_mul(growth));
    let most = Some(options.snapshot_bytes).filter(|bytes| *bytes > 0);
    grown.into_iter().chain(most).min()
}

/// Whether the policy asks for a snapshot when `entries` with `bytes` of payload were applied
/// since one of `size` bytes.
fn policy_wants_snapshot(options: &Options, entries: u64, bytes: u64, size: u64) -> bool {
    let by_count = options.snapshot_entries > 0 && entries >= options.snapshot_entries;
    let by_bytes = bytes_limit(options, size).is_some_and(|limit| bytes > limit);
    entries > 0 && (by_count || by_bytes)
}

/// The same at a store that is nearly full: as soon as it frees more than it takes. Small gains
/// wait for more, if `more` can come.
fn full_store_wants_snapshot(entries: u64, bytes: u64, size: u64, more: bool) -> bool {
    let freed = bytes.saturating_add(entries.saturating_mul(ENTRY_BYTES));
    freed > if more { size.max(GROWTH_FLOOR_BYTES) } else { size }
}

impl Node {
    /// Asks for a snapshot now, whatever the policy says. It is taken at what has been handed out
    /// for apply by the next settle, and told by [`Node::snapshot`] once it is durable.
    ///
    /// # Errors
    /// [`TakeSnapshotError`]: definite, nothing changed.
    pub fn take_snapshot(&mut self, now: Instant) -> Result<(), TakeSnapshotError> {
        let judged = self.check_take_snapshot();
        match self.step(now, Input::TakeSnapshot) {
            Ok(_) => Ok(()),
            Err(_) => Err(judged.err().unwrap_or(TakeSnapshotError::Halted)),
        }
    }

    fn check_take_snapshot(&self) -> Result<(), TakeSnapshotError> {
        if self.halted.is_some() {
            return Err(TakeSnapshotError::Halted);
        }
        if self.snapshots.taking.is_some() || self.snapshots.incoming().is_some() {
            return Err(TakeSnapshotError::InProgress);
        }
        let newest = self.snapshots.newest_index();
        // What is committed will be handed out; what is not may never be.
        if self.commit <= newest {
            return Err(TakeSnapshotError::NothingNew { newest });
        }
        if self.data_state() == DataState::Missing {
            Err(TakeSnapshotError::NoData)
        } else {
            Ok(())
        }
    }

    pub(crate) fn on_take_snapshot(&mut self) -> Result<(), Rejected> {
        self.check_take_snapshot().map_err(|_| Rejected::SnapshotRefused)?;
        self.snapshots.wanted = true;
        self.snapshots.retry_at.clear();
        Ok(())
    }

    /// The index of terms is close to its bound, and a snapshot here would free some of it.
    pub(super) fn term_index_needs_snapshot(&self) -> bool {
        self.term_index_is_nearly_full()
            && self
                .log
                .term_at(self.machine.handed)
                .is_some_and(|term| term != self.log.base().term)
    }

    /// The index of terms is close to its bound.
    fn term_index_is_nearly_full(&self) -> bool {
        let (runs, max) = (self.log.term_runs() as u64, u64::from(self.options.term_runs_max));
        runs.saturating_mul(4) >= max.saturating_mul(3)
    }

    /// Whether it is worth while to ask [`Node::take_if_due`], on the fast path.
    #[inline(always)]
    pub(crate) fn snapshot_may_be_due(&self) -> bool {
        let (not_due, out) = (&self.snapshots.not_due.0, &self.snapshots.handed_out);
        self.machine.handed >= not_due.upto || out.bytes > not_due.bytes
    }

    /// Whether so many bytes came since the hard state was written that a restart would count the
    /// log as much shorter than it is.
    pub(crate) fn has_grown_unwritten(&self) -> bool {
        let unwritten = self.snapshots.grown_bytes().saturating_sub(self.hard.grown_bytes);
        // The hard state says to an eighth how much the log has grown.
        unwritten > 0 && self.bytes_limit().is_some_and(|limit| unwritten > limit / 8)
    }

    fn bytes_limit(&self) -> Option<u64> {
        let size = self.snapshots.newest.as_ref().map_or(0, |meta| meta.size_bytes);
        bytes_limit(&self.options, size)
    }

    /// Works out for how long the policy asks for nothing while the fast path is kept.
    pub(crate) fn schedule_snapshot_check(&mut self) {
        let (sut, options) = (&self.snapshots, &self.options);
        let never = SnapshotThreshold { upto: LogIndex(u64::MAX), bytes: u64::MAX };
        let not_due = if sut.taking.is_some() || sut.retry_at.is_some() {
            // What ends either leaves the fast path.
            never
        } else if sut.wanted || self.term_index_is_nearly_full() || self.capacity != Capacity::All {
            SnapshotThreshold::default()
        } else {
            let upto = match options.snapshot_entries {
                0 => never.upto,
                entries => sut.newest_index().plus(entries),
            };
            // The hard state is written a few times on the way there.
            let bytes = self.bytes_limit().map_or(never.bytes, |limit| {
                let written = self.hard.grown_bytes.saturating_add(limit / 8);
                sut.sizes.newest().saturating_add(written.min(limit))
            });
            SnapshotThreshold { upto, bytes }
        };
        self.snapshots.not_due = Cached(not_due);
    }

    /// Asks for a snapshot of the machine as it will stand after all that was handed out so far.
    pub(crate) fn take_if_due(&mut self) {
        if self.has_grown_unwritten() {
            self.leave_fast_path();
        }
        let sut = &self.snapshots;
        let entries = self.machine.handed.since(sut.newest_index());
        if entries == 0 || sut.taking.is_some() || sut.retry_at.is_some() {
            return;
        }
        let bytes = sut.grown_bytes();
        let size = sut.newest.as_ref().map_or(0, |meta| meta.size_bytes);
        // A leader without room takes no commands.
        let more = || self.role() != Role::Leader || self.machine.handed < self.log.last_index();
        let pressed = self.capacity != Capacity::All
            && full_store_wants_snapshot(entries, bytes, size, more());
        let asked = sut.wanted || pressed;
        let due = asked
            || policy_wants_snapshot(&self.options, entries, bytes, size)
            || self.term_index_needs_snapshot();
        if !due || sut.incoming().is_some() {
            return;
        }
        if sut.handed_out.known_at != self.machine.handed {
            self.fetch_last_emitted();
            return;
        }
        if self.data_state() == DataState::Missing
            || self.machine.failed.is_some()
            || self.skips.straddle(self.machine.handed)
        {
            // The machine will not stand there, or whoever starts from it could not tell whether
            // it passed over the entry or applied it.
            return;
        }
        let Some(meta) = self.metadata_of_emitted() else { return };
        self.snapshots.wanted = false;
        if self.changes.witness_from.is_some() && !self.received_data_snapshot() {
            // It holds no data: the description is the whole snapshot.
            let digest = SnapshotMeta::WITHOUT_DATA;
            self.publish_own(SnapshotMeta { digest, ..meta });
            return;
        }
        let number = self.snapshots.mint();
        let id = SnapshotId { tag: self.writes.tag(), number };
        let bytes = self.snapshots.handed_out.bytes;
        self.snapshots.taking =
            Some(Box::new(PendingSnapshot { number, meta: meta.clone(), bytes }));
        let meta = Box::new(SnapshotMeta { size_bytes: SnapshotMeta::SIZE_UNKNOWN, ..meta });
        self.outbox.push_back(Output::TakeSnapshot { id, meta });
    }

    /// All that is replicated as of the last entry handed out, the machine aside.
    pub(super) fn metadata_of_emitted(&self) -> Option<SnapshotMeta> {
        let term = self.log.term_at(self.machine.handed)?;
        let (configuration_index, configuration) = self.markers.history.at(self.machine.handed);
        assert!(configuration_index <= self.machine.handed, "inv:configuration-safety");
        let out = &self.snapshots.handed_out;
        Some(SnapshotMeta {
            position: LogPosition::new(term, self.machine.handed),
            configuration: configuration.clone(),
            configuration_index,
            settings: self.settings_of_emitted(),
            stamp: out.stamp,
            label: out.label,
            machine_id: self.options.machine_id,
            digest: 0,
            size_bytes: 0,
        })
    }

    /// Reads back the last entry of what a machine on disk held at boot: its stamp and label belong
    /// into the description. Whatever is handed out next has them too, so this waits for nothing.
    fn fetch_last_emitted(&mut self) {
        let last = self.machine.handed;
        if last == self.applicable() && !self.apply_is_held() {
            self.fetch_for_machine((last, last), u64::MAX);
        }
    }

    /// Publishes a witness's own snapshot, which has no data.
    fn publish_own(&mut self, meta: SnapshotMeta) {
        // The log may still be complete, but the data is gone once it is compacted up to here.
        self.stub_appended(meta.index());
        self.writes.on_publish(meta.index());
        let publish = PublishSnapshot { stage: None, meta, keep_log: true };
        self.snapshots.pending = Some(Box::new(publish));
        // It is part of the next write, which only a settle makes.
        self.unsettled = true;
    }

    pub(crate) fn on_snapshot_taken(&mut self, taken: SnapshotTaken) -> Result<(), Rejected> {
        if taken.size_bytes == SnapshotMeta::SIZE_UNKNOWN {
            return Err(Rejected::Malformed);
        }
        let taking = self.close_taking(taken.id)?;
        if taking.index() > self.snapshots.newest_index() {
            self.snapshots.sizes.note(taking.index(), taking.bytes);
            let (digest, size_bytes) = (taken.digest, taken.size_bytes);
            let meta = SnapshotMeta { digest, size_bytes, ..taking.meta };
            self.snapshots.newest = Some(Box::new(meta));
            self.changed(Changed::SNAPSHOT);
        }
        Ok(())
    }

    /// The log stays as it is, and the snapshot is asked for again later.
    pub(crate) fn on_snapshot_failed(&mut self, id: SnapshotId) -> Result<(), Rejected> {
        self.close_taking(id)?;
        self.snapshots.wanted = true;
        self.snapshots.retry_at.set(Some(self.now.plus(self.options.snapshot_retry())));
        Ok(())
    }

    fn close_taking(&mut self, id: SnapshotId) -> Result<Box<PendingSnapshot>, Rejected> {
        let open = self.snapshots.taking.as_ref().is_some_and(|taking| taking.number == id.number);
        if !open || id.tag != self.writes.tag() {
            return Err(Rejected::StaleSnapshot);
        }
        self.snapshots.taking.take().ok_or(Rejected::StaleSnapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each limit on its own.
    #[test]
    fn the_policy_counts_entries_and_bytes_and_never_asks_for_nothing() {
        let limits = [(0, 0, 0), (3, 0, 0), (0, 2, 0), (3, 2, 0), (0, 0, 100_000), (3, 2, 100_000)];
        for (every, factor, most) in limits {
            let options = Options {
                snapshot_entries: every,
                snapshot_growth: factor,
                snapshot_bytes: most,
                ..Options::default()
            };
            for entries in 0..6 {
                for bytes in [0, 100_000, 131_072, 131_073, 200_000, 200_001] {
                    for size in [0_u64, 65_536, 100_000] {
                        let counted = every != 0 && entries >= every;
                        let measured = if size < 65_536 { 65_536 } else { size };
                        let grown = factor != 0 && bytes > measured * u64::from(factor);
                        let many = most != 0 && bytes > most;
                        let want = entries != 0 && (counted || grown || many);
                        let got = policy_wants_snapshot(&options, entries, bytes, size);
                        assert_eq!(got, want, "{options:?}: {entries} {bytes} {size}");
                    }
                }
            }
        }
    }
}
