//! An in-memory copy of a node's durable log and hard state (thesis §3.8, §5.1).
//!
//! Each write is validated completely before it is applied, so an invalid one has no effect.
//! Entries are shared with the node, its messages and the state machine instead of being copied, so
//! the log needs little memory beyond the payloads.

use alloc::{boxed::Box, collections::VecDeque};

use super::{error::DriverError, evicted::Evicted};
use crate::{
    input::Input,
    lifecycle::fork::{Fork, ForkError, fork},
    log::{Entries, Entry, Run},
    membership::configuration::Configuration,
    options::Options,
    output::{Persist, ReadEntries},
    snapshot::{
        choose::{Inspection, inspect},
        meta::SnapshotMeta,
    },
    storage::{Boot, HardState, fetch::FetchFailure, recover::BootError, write_queue::PersistAck},
    types::{BootId, LogIndex, LogPosition},
    wire::journal::{JournalHead, JournalWrite},
};

/// The approximate size of an entry in a file in bytes, excluding its payload.
const ENTRY_BYTES: u64 = 8;
/// The approximate memory that a run takes in addition to its entries, in bytes.
const RUN_MEMORY_BYTES: u64 = 64;
/// The number of runs at the end of the log that a lookup scans before it searches all runs.
const RECENT_RUNS: usize = 8;

/// Returns the approximate size of `run` in a file, in bytes.
pub(super) fn run_bytes(run: &Run) -> u64 {
    run.len_bytes().saturating_add(run.len().saturating_mul(ENTRY_BYTES))
}

/// An in-memory copy of a node's log, hard state and newest snapshot metadata.
///
/// [`crate::driver::Journal`] uses one internally. On its own, it suits tests and drivers that
/// persist to a database: pass it every write, and it responds to [`ReadEntries`] and builds the
/// [`Boot`] for the next start.
///
/// Two logs are equal if they have the same contents, however the entries are batched. Do not
/// serialize the log of a journal that has evicted entries, because those are left out.
///
/// # Examples
///
/// ```
/// use raft_core::{ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant};
/// use raft_core::{BootId, Node, NodeId, Options, Output, driver::MemoryLog};
///
/// let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
/// let mut log = MemoryLog::new(me, Configuration::new([NodeId(1)])?);
/// let mut node = Node::boot(Options::default(), log.boot(BootId(1), 42), Instant(0))?;
/// let now = node.deadline().unwrap_or_default();
/// node.step(now, Input::Tick)?; // starts an election
/// while let Some(output) = node.poll() {
///     if let Output::Persist(write) = output {
///         log.write(&write)?; // also write it to the database, as one transaction
///         node.step(now, Input::Persisted(write.ack))?;
///     }
/// }
/// let again = Node::boot(Options::default(), log.boot(BootId(2), 42), now)?;
/// assert_eq!((again.term(), again.vote()), (node.term(), Some(NodeId(1))));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemoryLog {
    hard_state: HardState,
    /// The disk's initial configuration.
    configuration: Configuration,
    /// The metadata of the newest snapshot, whose write may not be durable yet.
    snapshot: Option<Box<SnapshotMeta>>,
    /// The index before the first entry. It exceeds the snapshot's index only during recovery.
    base: LogIndex,
    /// The entries after `base` and `evicted`, without gaps.
    runs: VecDeque<Run>,
    /// The sum of [`run_bytes`] over all runs.
    bytes: u64,
    /// The token of the latest write of this boot.
    newest: Option<PersistAck>,
    /// The entries between `base` and `runs`, which only a journal's store holds.
    #[cfg_attr(feature = "serde", serde(skip))]
    evicted: Evicted,
}

impl PartialEq for MemoryLog {
    fn eq(&self, other: &Self) -> bool {
        self.hard_state == other.hard_state
            && self.configuration == other.configuration
            && self.snapshot == other.snapshot
            && self.base == other.base
            && self.evicted.last() == other.evicted.last()
            && self.runs.iter().flat_map(Run::iter).eq(other.runs.iter().flat_map(Run::iter))
    }
}

impl Eq for MemoryLog {}

impl MemoryLog {
    /// Creates the log of a new disk. Pass a blank `configuration` for a node that will be
    /// bootstrapped or will join a group, or the members of a group started as with [`Boot::new`].
    #[must_use]
    pub const fn new(hard_state: HardState, configuration: Configuration) -> Self {
        Self {
            hard_state,
            configuration,
            snapshot: None,
            base: LogIndex::ZERO,
            runs: VecDeque::new(),
            bytes: 0,
            newest: None,
            evicted: Evicted::NONE,
        }
    }

    /// Rebuilds a log from a disk's contents: its hard state, initial configuration, newest intact
    /// snapshot and all its entries.
    ///
    /// # Errors
    /// Returns [`DriverError::Snapshot`] if the entries end before the snapshot, leave a gap after
    /// it, or conflict with it.
    pub fn restore(
        hard_state: HardState,
        configuration: Configuration,
        snapshot: Option<SnapshotMeta>,
        entries: Entries,
    ) -> Result<Self, DriverError> {
        let position = snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
        let base = entries.first().map_or(position.index, LogIndex::prev);
        let mut log = Self::with_base(hard_state, configuration, snapshot, base);
        log.append(&entries);
        log.check()?;
        Ok(log)
    }

    /// Creates an empty log that continues after `base`, without validating it against the
    /// snapshot. Call [`MemoryLog::check`] once it is filled.
    pub(super) fn with_base(
        hard_state: HardState,
        configuration: Configuration,
        snapshot: Option<SnapshotMeta>,
        base: LogIndex,
    ) -> Self {
        let snapshot = snapshot.map(Box::new);
        Self { snapshot, base, ..Self::new(hard_state, configuration) }
    }

    /// Continues with the journal segment that starts with `head`. [`MemoryLog::check`] later
    /// detects any missing entries.
    pub(super) fn continue_with_segment(&mut self, head: &JournalHead) {
        let base = head.base;
        let hard_state = head.hard_state.clone();
        let snapshot = head.newest_snapshot();

        // If the log conflicts with a snapshot at `base`, it was reset when that snapshot was
        // published. The same batch may have published newer ones.
        let at_base = head.snapshot_at_base().map(|snapshot| snapshot.meta.position);
        let fits = at_base.is_none_or(|position| self.position_at(base) == Some(position));
        if fits && self.base <= base && base <= self.last().index {
            self.truncate(base.next());
            self.hard_state = hard_state;
            self.snapshot = snapshot.map(Box::new);
        } else {
            *self = Self::with_base(hard_state, self.configuration.clone(), snapshot, base);
        }
    }

    /// Checks that the log connects to the snapshot.
    pub(super) fn check(&self) -> Result<(), DriverError> {
        let position = self.snapshot_position();
        if self.position_at(position.index) != Some(position) {
            return Err(DriverError::Snapshot { position });
        }
        Ok(())
    }

    /// Applies a write atomically: its snapshot, truncation, entries and hard state, in that order.
    /// Call this for every [`crate::Output::Persist`], in order.
    ///
    /// # Errors
    /// Returns a [`DriverError`] if the write belongs to another node, is out of order, or does
    /// not fit the log. The log is unchanged.
    pub fn write(&mut self, write: &Persist) -> Result<(), DriverError> {
        self.apply_in_order(write.ack, &JournalWrite::of(write))
    }

    /// Applies `write` after checking that `ack` is the next token of the same boot.
    pub(super) fn apply_in_order(
        &mut self,
        ack: PersistAck,
        write: &JournalWrite,
    ) -> Result<(), DriverError> {
        if self.newest.is_some_and(|newest| !newest.is_of_same_boot(ack)) {
            return Err(DriverError::OtherNode);
        }
        let expected = self.newest.map_or(0, PersistAck::sequence).saturating_add(1);
        let found = ack.sequence();
        if found != expected {
            return Err(DriverError::Order { expected, found });
        }

        self.apply(write)?;
        self.newest = Some(ack);
        Ok(())
    }

    /// Validates `write` and applies all of it, or nothing.
    pub(super) fn apply(&mut self, write: &JournalWrite) -> Result<(), DriverError> {
        self.validate(write)?;

        if let Some(snapshot) = &write.snapshot {
            if write.empty_log {
                self.runs.clear();
                self.evicted = Evicted::NONE;
                self.bytes = 0;
                self.base = snapshot.meta.index();
            }
            self.snapshot = Some(Box::new(snapshot.meta.clone()));
        }
        if let Some(from) = write.cut {
            self.truncate(from);
        }
        self.append(&write.entries);
        if let Some(hard_state) = &write.hard_state {
            self.hard_state = hard_state.clone();
        }
        Ok(())
    }

    fn validate(&self, write: &JournalWrite) -> Result<(), DriverError> {
        let old = &self.hard_state;
        let new = write.hard_state.as_ref().unwrap_or(old);
        if (old.node, old.group, old.incarnation) != (new.node, new.group, new.incarnation) {
            return Err(DriverError::OtherNode);
        }
        if new.term < old.term {
            return Err(DriverError::OldTerm { durable: old.term, found: new.term });
        }

        let mut tip = self.last();
        let mut covered = self.snapshot_position().index;
        if let Some(snapshot) = &write.snapshot {
            if snapshot.meta.size_bytes == SnapshotMeta::SIZE_UNKNOWN {
                return Err(DriverError::SizeUnknown);
            }
            covered = covered.max(snapshot.meta.index());
            if write.empty_log {
                tip = snapshot.meta.position;
            }
        }

        if let Some(from) = write.cut.filter(|from| *from <= tip.index) {
            if from <= covered {
                return Err(DriverError::Cut { from, covered });
            }
            tip = self.position_at(from.prev()).unwrap_or(tip);
        }

        if let Some(first) = write.entries.runs().first().map(Run::first_position)
            && (first.index != tip.index.next() || first.term < tip.term)
        {
            return Err(DriverError::Gap { after: tip, found: first });
        }

        self.validate_snapshot(write, tip)
    }

    /// Checks that the snapshot in `write`, if any, is at least as new as the current snapshot and
    /// matches the log. `tip` is the position after which the write's entries are appended.
    fn validate_snapshot(&self, write: &JournalWrite, tip: LogPosition) -> Result<(), DriverError> {
        let Some(position) = write.snapshot.as_ref().map(|snapshot| snapshot.meta.position) else {
            return Ok(());
        };

        // The same write may append the entries that the snapshot covers.
        let matches_log = if position.index > tip.index {
            let mut runs = write.entries.runs().iter();
            runs.any(|run| run.term() == position.term && run.get(position.index).is_some())
        } else {
            // During recovery, the segments below the base may have been deleted because a later
            // snapshot covers them.
            let is_deleted =
                self.snapshot_position().index < self.base && position.index <= self.base;
            is_deleted || write.empty_log || self.position_at(position.index) == Some(position)
        };

        let is_newest = position.index >= self.snapshot_position().index;
        if matches_log && is_newest { Ok(()) } else { Err(DriverError::Snapshot { position }) }
    }

    fn append(&mut self, entries: &Entries) {
        let runs = entries.runs().iter();
        self.bytes = runs.clone().map(run_bytes).fold(self.bytes, u64::saturating_add);
        self.runs.extend(runs.cloned());
    }

    /// Subtracts the size of the removed entries, so that the remaining ones need not be recounted.
    fn subtract_bytes(&mut self, removed: Option<Run>) {
        let bytes = removed.as_ref().map_or(0, run_bytes);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Removes the entry at `from` and all later entries.
    fn truncate(&mut self, from: LogIndex) {
        while let Some(run) = self.runs.pop_back() {
            self.subtract_bytes(run.suffix(from));
            if let Some(kept) = run.prefix(from.prev()) {
                self.runs.push_back(kept);
                return;
            }
        }
        self.evicted.truncate(from);
    }

    /// Evicts the oldest entries up to `durable` while the log takes more than about `cache_bytes`
    /// of memory. The last run stays, because booting needs the last entry.
    pub(super) fn evict(&mut self, durable: LogIndex, cache_bytes: u64) {
        while self.runs.len() > 1
            && self.memory_bytes() > cache_bytes
            && let Some(run) = self.runs.pop_front_if(|run| run.last() <= durable)
        {
            self.evicted.push(&run);
            self.subtract_bytes(Some(run));
        }
    }

    /// Evicts all runs that start at or before `index`, which must be durable.
    pub(super) fn evict_through(&mut self, index: LogIndex) {
        while let Some(run) = self.runs.pop_front_if(|run| run.first() <= index) {
            self.evicted.push(&run);
            self.subtract_bytes(Some(run));
        }
    }

    fn memory_bytes(&self) -> u64 {
        let count = self.runs.front().map_or(0, |run| self.last().index.since(run.first()));
        let entries = count.saturating_mul(size_of::<Entry>() as u64);
        let runs = (self.runs.len() as u64).saturating_mul(RUN_MEMORY_BYTES);
        self.bytes.saturating_add(entries).saturating_add(runs)
    }

    /// Returns whether `index` is at or below the last evicted entry.
    #[inline]
    fn precedes_runs(&self, index: LogIndex) -> bool {
        self.last_evicted().is_some_and(|last| index <= last)
    }

    pub(super) fn last_evicted(&self) -> Option<LogIndex> {
        self.evicted.last().map(|last| last.index)
    }

    /// Records a durable snapshot of the local state machine. Does nothing if it is not newer than
    /// the current snapshot.
    ///
    /// # Errors
    /// Returns [`DriverError::SizeUnknown`] if the size has not been filled in, or
    /// [`DriverError::Snapshot`] if the log does not contain the snapshot's position. The log is
    /// unchanged.
    pub fn snapshot_taken(&mut self, meta: SnapshotMeta) -> Result<(), DriverError> {
        if meta.index() <= self.snapshot_position().index && self.snapshot.is_some() {
            return Ok(());
        }
        let snapshot = Some(super::StoredSnapshot { stage: None, meta });
        self.apply(&JournalWrite { snapshot, ..JournalWrite::default() })
    }

    /// Drops the entries up to and including `upto`, as [`crate::Output::CompactTo`] allows.
    ///
    /// # Errors
    /// Returns [`DriverError::NotCovered`] if no recorded snapshot covers `upto`. The log is
    /// unchanged.
    pub fn compact_to(&mut self, upto: LogIndex) -> Result<(), DriverError> {
        let snapshot = self.snapshot_position().index;
        if upto > snapshot {
            return Err(DriverError::NotCovered { upto, snapshot });
        }

        while let Some(run) = self.runs.pop_front() {
            self.subtract_bytes(run.prefix(upto));
            if let Some(kept) = run.suffix(upto.next()) {
                self.runs.push_front(kept);
                break;
            }
        }

        self.evicted.compact_to(upto);
        self.base = self.base.max(upto);
        Ok(())
    }

    /// Replaces the current snapshot with an older one, or with none.
    pub(super) fn fall_back_to(&mut self, snapshot: Option<SnapshotMeta>) {
        self.snapshot = snapshot.map(Box::new);
    }

    /// Returns the input that responds to a [`ReadEntries`] request: [`Input::EntriesRead`] or
    /// [`Input::EntriesReadFailed`].
    ///
    /// The node may reject it as stale if the range has since been truncated or compacted, which is
    /// harmless.
    #[must_use]
    pub fn answer(&self, request: &ReadEntries) -> Input {
        match self.read(request.first, request.last, request.bytes_max) {
            Ok(entries) => Input::EntriesRead { id: request.id, entries },
            Err(failure) => Input::EntriesReadFailed { id: request.id, failure },
        }
    }

    /// Returns the entries from `first` to `last` without copying them. The result stops early at
    /// the end of the log or at `bytes_max` payload bytes, but has at least one entry.
    ///
    /// # Errors
    /// Returns [`FetchFailure::Compacted`] if `first` has been compacted, or
    /// [`FetchFailure::Broken`] if it is beyond `last` or the end of the log, or has been
    /// [evicted](super::Journal::evicted).
    pub fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Entries, FetchFailure> {
        if first <= self.base {
            return Err(FetchFailure::Compacted);
        }
        if self.precedes_runs(first) {
            return Err(FetchFailure::Broken);
        }

        let mut entries = Entries::EMPTY;
        let mut bytes = 0_u64;
        for run in self.runs.iter().skip(self.runs_below(first)) {
            let Some(run) = run.suffix(first).and_then(|run| run.prefix(last)) else { break };
            let Some(bytes_left) = bytes_max.checked_sub(bytes) else { break };
            if !entries.is_empty()
                && run.as_slice().first().is_some_and(|entry| entry.len_bytes() > bytes_left)
            {
                break;
            }

            let part = run.limited(u64::MAX, bytes_left);
            let is_whole_run = part.len() == run.len();
            bytes = bytes.saturating_add(part.len_bytes());
            entries.push(part).map_err(|_| FetchFailure::Broken)?;
            if !is_whole_run {
                break;
            }
        }

        if entries.is_empty() { Err(FetchFailure::Broken) } else { Ok(entries) }
    }

    /// Returns the state from which to boot a node whose state machine is loaded from the snapshot.
    /// For a persistent state machine, add [`Boot::with_applied`] and [`Boot::with_skipped`].
    ///
    /// `boot_id` must never have been used for this disk, and `seed` should differ between nodes.
    pub fn boot(&mut self, boot_id: BootId, seed: u64) -> Boot {
        self.newest = None;
        self.summary(boot_id, seed)
    }

    /// Summarizes the log as [`inspect`] does, without starting a node.
    ///
    /// # Errors
    /// Returns [`BootError::Mark`] if a configuration entry cannot be decoded.
    pub fn inspect(&self) -> Result<Inspection, BootError> {
        inspect(&self.summary(BootId::default(), 0))
    }

    /// Turns a copy of a member's log into that of a new single-voter group, as [`fork`] describes.
    ///
    /// This replaces the hard state and appends one configuration entry. Make both durable before
    /// booting.
    ///
    /// # Errors
    /// Returns a [`ForkError`] if the log cannot be forked. The log is unchanged.
    pub fn fork(&mut self, options: &Options, to: Fork) -> Result<(), ForkError> {
        let forked = fork(options, self.summary(BootId::default(), 0), to)?;
        let entries = Entries::collect([forked.entry]).map_err(|_| ForkError::NumberRange)?;
        self.append(&entries);
        self.hard_state = forked.boot.0.hard_state;
        Ok(())
    }

    fn summary(&self, boot_id: BootId, seed: u64) -> Boot {
        let hard_state = self.hard_state.clone();
        let configuration = self.configuration.clone();
        let snapshot = self.snapshot.as_deref().cloned();
        let log =
            self.runs.iter().flat_map(Run::iter).map(|stored| (stored.position, stored.entry));
        let log = self.evicted.marks().chain(log);

        let mut boot = Boot::from_log(boot_id, seed, hard_state, configuration, snapshot, log);
        self.evicted.complete(&mut boot.0);
        boot
    }

    /// Returns the current hard state.
    #[must_use]
    pub const fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// Returns the disk's initial configuration, not the currently active one.
    #[must_use]
    pub const fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// Returns the metadata of the newest snapshot, if any.
    #[must_use]
    pub fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshot.as_deref()
    }

    /// Returns the index of the first entry or, if the log is empty, of the next entry to be
    /// appended.
    #[must_use]
    pub const fn first(&self) -> LogIndex {
        self.base.next()
    }

    /// Returns the position of the last entry or, if the log is empty, the position after which it
    /// continues.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        match self.runs.back() {
            Some(run) => LogPosition::new(run.term(), run.last()),
            None => self.evicted.last().unwrap_or_else(|| self.base_position()),
        }
    }

    /// Iterates over all entries in log order, as runs. Entries that a journal has
    /// [evicted](super::Journal::evicted) are omitted.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter()
    }

    /// Returns the approximate size of the entries in a file, in bytes.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    fn snapshot_position(&self) -> LogPosition {
        self.snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position)
    }

    /// Returns the position before the first entry. Its term is 0 unless the snapshot is at that
    /// index.
    fn base_position(&self) -> LogPosition {
        let snapshot = self.snapshot_position();
        if snapshot.index == self.base {
            snapshot
        } else {
            LogPosition { index: self.base, ..LogPosition::ZERO }
        }
    }

    /// Returns the position at `index`, which may be an entry or the index before the first entry.
    pub(super) fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        if index == self.base {
            return Some(self.base_position());
        }
        if self.precedes_runs(index) {
            return self.evicted.position_at(index);
        }
        let run = self.runs.get(self.runs_below(index))?;
        (run.first() <= index).then(|| LogPosition::new(run.term(), index))
    }

    /// Returns the number of runs that end below `index`. Most lookups hit one of the newest runs,
    /// so those are checked first.
    fn runs_below(&self, index: LogIndex) -> usize {
        match self.runs.iter().rev().take(RECENT_RUNS).position(|run| run.last() < index) {
            Some(later) => self.runs.len().saturating_sub(later),
            None => self.runs.partition_point(|run| run.last() < index),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ClusterId, GroupId, Incarnation, NodeId, Term};

    #[test]
    fn eviction_changes_neither_positions_nor_the_boot_state() {
        use crate::{base::rng::mix, log::EntryKind};

        let kinds = [1, 1, 1, 0, 2, 3, 5, 0x81].map(EntryKind);
        for seed in 0..50 {
            let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
            let mut reference = MemoryLog::new(hard_state, Configuration::default());
            let mut evicting = reference.clone();
            let mut term = 1;

            for round in 0..60 {
                let random = |salt, below| mix(mix(seed, round), salt) % below;
                let covered = reference.snapshot_position().index;
                let last = reference.last().index;
                let kept = LogIndex(last.0.saturating_sub(random(1, 8))).max(covered);
                // A truncated stub may still be counted, which is safe but differs.
                let has_stubs = reference.summary(BootId(1), 0).stubs > kept;
                let cut = (random(2, 4) == 0 && !has_stubs).then(|| kept.next());
                if cut.is_some() || random(3, 5) == 0 {
                    term += 1;
                }
                let entry = |offset| Entry {
                    kind: kinds[random(10 + offset, 8) as usize],
                    stamp: round,
                    ..Entry::default()
                };
                let batch = (0..=random(4, 3)).map(entry).collect();
                let entries =
                    Run::seal(Term(term), cut.unwrap_or(last.next()), batch).unwrap().into();
                let write = JournalWrite { cut, entries, ..JournalWrite::default() };

                for log in [&mut reference, &mut evicting] {
                    log.apply(&write).unwrap();
                    if random(5, 6) == 0 {
                        let position = log.position_at(kept).unwrap();
                        let settings = Options::default().settings();
                        let voters = Configuration::default();
                        log.snapshot_taken(SnapshotMeta::empty(position, voters, settings, 0))
                            .unwrap();
                        log.compact_to(LogIndex(kept.0.saturating_sub(random(6, 4)))).unwrap();
                    }
                }

                evicting.evict(LogIndex(last.0.saturating_sub(random(7, 3))), 0);
                assert_eq!(
                    evicting.summary(BootId(1), 0),
                    reference.summary(BootId(1), 0),
                    "{seed}"
                );
                for index in (0..=reference.last().index.0 + 1).map(LogIndex) {
                    assert_eq!(evicting.position_at(index), reference.position_at(index), "{seed}");
                }
            }
            assert!(evicting.runs().count() <= 4);
        }
    }

    #[test]
    fn tracked_size_equals_the_sum_over_all_runs() {
        let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let mut log = MemoryLog::new(hard_state, Configuration::default());
        let voters = Configuration::default();
        let settings = Options::default().settings();
        let append = |log: &mut MemoryLog, count: usize| {
            let first = log.last().index.next();
            let batch = (1..=count)
                .map(|size| Entry { payload: alloc::vec![7; size].into(), ..Entry::default() })
                .collect();
            let run = Run::seal(Term(1), first, batch).unwrap();
            let mut entries = Entries::EMPTY;
            entries.push(run).unwrap();
            log.apply(&JournalWrite { entries, ..JournalWrite::default() }).unwrap();
        };

        for round in 1..40 {
            append(&mut log, round % 7 + 1);
            append(&mut log, 3);
            let from = LogIndex(log.last().index.0 - 3);
            log.apply(&JournalWrite { cut: Some(from), ..JournalWrite::default() }).unwrap();
            if round % 5 == 0 {
                let position = log.position_at(LogIndex(log.last().index.0 - 2)).unwrap();
                let meta = SnapshotMeta::empty(position, voters.clone(), settings, 0);
                log.snapshot_taken(meta).unwrap();
                log.compact_to(LogIndex(position.index.0 - 1)).unwrap();
            }

            let sum: u64 = log.runs().map(run_bytes).sum();
            assert!(sum > 0);
            assert_eq!(log.bytes(), sum, "round {round}");
        }
    }
}
