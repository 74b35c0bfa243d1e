//! The log in memory, as it is on disk: it carries out writes, gives entries back, and boots.
//!
//! What a write changes is judged as a whole before anything moves, so a driver's mistake is told
//! and has done nothing. Entries stay in the runs they came in and are shared with the node, the
//! messages and the machine: holding the log costs hardly more than its payloads. Thesis §3.8
//! (persisted state), §5.1 (a log that goes on above a snapshot).

use alloc::{boxed::Box, collections::VecDeque};

use super::error::Mistake;
use crate::{
    input::Input,
    lifecycle::fork::{Fork, ForkError, fork},
    log::{Entries, Run},
    membership::configuration::Configuration,
    options::Options,
    output::{Persist, ReadEntries},
    snapshot::{
        choose::{Inspection, inspect},
        meta::SnapshotMeta,
    },
    storage::{Boot, HardState, fetch::FetchFailure, recover::BootError, write_queue::PersistAck},
    types::{BootId, LogIndex, LogPosition},
    wire::journal::JournalWrite,
};

/// What an entry costs in a file beside its payload, roughly.
const ENTRY_BYTES: u64 = 8;

/// About how much of a file the run takes.
pub(super) fn run_bytes(run: &Run) -> u64 {
    run.len_bytes().saturating_add(run.len().saturating_mul(ENTRY_BYTES))
}

/// The log and the hard state of one disk, held in memory.
///
/// [`crate::driver::Journal`] has one and makes it durable as a file. Alone it serves a driver whose
/// store is a database, and tests: tell it each write that the store carries out, and it answers
/// [`ReadEntries`] and makes the [`Boot`] of the next start.
///
/// ```
/// use raft_core::{ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant};
/// use raft_core::{BootId, Node, NodeId, Options, Output, driver::MemoryLog};
///
/// let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
/// let mut log = MemoryLog::new(me, Configuration::new([NodeId(1)])?);
/// let mut node = Node::boot(Options::default(), log.boot(BootId(1), 42), Instant(0))?;
/// let now = node.deadline().unwrap_or_default();
/// node.step(now, Input::Tick)?; // it campaigns
/// while let Some(output) = node.poll() {
///     if let Output::Persist(write) = output {
///         log.write(&write)?; // and the database, as one transaction
///         node.step(now, Input::Persisted(write.ack))?;
///     }
/// }
/// let again = Node::boot(Options::default(), log.boot(BootId(2), 42), now)?;
/// assert_eq!((again.term(), again.vote()), (node.term(), Some(NodeId(1))));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Equal if they hold the same, whatever runs it comes in.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemoryLog {
    hard_state: HardState,
    /// What the disk was born with.
    configuration: Configuration,
    /// The newest durable one.
    snapshot: Option<Box<SnapshotMeta>>,
    /// The log goes on above this index; never above the snapshot's.
    base: LogIndex,
    /// Without a hole, from `base` on.
    runs: VecDeque<Run>,
    /// The [`run_bytes`] of them all.
    bytes: u64,
    /// The newest write of this boot.
    newest: Option<PersistAck>,
}

impl PartialEq for MemoryLog {
    fn eq(&self, other: &Self) -> bool {
        (&self.hard_state, &self.configuration, &self.snapshot, self.base)
            == (&other.hard_state, &other.configuration, &other.snapshot, other.base)
            && self.runs.iter().flat_map(Run::iter).eq(other.runs.iter().flat_map(Run::iter))
    }
}

impl Eq for MemoryLog {}

impl MemoryLog {
    /// The log of an empty disk. `configuration` names the members of a group that is started by
    /// [`Boot::new`]; it is blank for a disk that will be founded or joins a group.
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
        }
    }

    /// The log of a disk that holds this: `snapshot` is the newest that is whole, `entries` are all
    /// there are.
    ///
    /// # Errors
    /// [`Mistake::Snapshot`] if the entries do not reach up to the snapshot, or begin above it:
    /// something of the disk is missing.
    pub fn restore(
        hard_state: HardState,
        configuration: Configuration,
        snapshot: Option<SnapshotMeta>,
        entries: Entries,
    ) -> Result<Self, Mistake> {
        let position = snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
        let base = entries.first().map_or(position.index, LogIndex::prev);
        let mut log = Self::based(hard_state, configuration, snapshot, base);
        log.append(&entries);
        log.check().map(|()| log)
    }

    /// A log without entries yet, which [`MemoryLog::check`] may find wanting.
    pub(super) fn based(
        hard_state: HardState,
        configuration: Configuration,
        snapshot: Option<SnapshotMeta>,
        base: LogIndex,
    ) -> Self {
        let snapshot = snapshot.map(Box::new);
        Self { snapshot, base, ..Self::new(hard_state, configuration) }
    }

    /// Another file goes on above `base`, with this hard state and newest snapshot. What is missing
    /// below is found by [`MemoryLog::check`].
    pub(super) fn continue_with_segment(
        &mut self,
        hard_state: HardState,
        snapshot: Option<SnapshotMeta>,
        base: LogIndex,
    ) {
        // A log that contradicted a snapshot was emptied, and goes on above it.
        let newest = snapshot.as_ref().map(|meta| meta.position).filter(|at| at.index == base);
        let fits = newest.is_none_or(|newest| self.position_at(base) == Some(newest));
        if fits && self.base <= base && base <= self.last().index {
            self.cut(base.next());
            (self.hard_state, self.snapshot) = (hard_state, snapshot.map(Box::new));
        } else {
            *self = Self::based(hard_state, self.configuration.clone(), snapshot, base);
        }
    }

    /// Whether log and snapshot connect.
    pub(super) fn check(&self) -> Result<(), Mistake> {
        let snapshot = self.snapshot_position();
        let held = self.position_at(snapshot.index);
        let fits = held.is_some_and(|held| held == snapshot);
        if fits { Ok(()) } else { Err(Mistake::Snapshot { position: snapshot }) }
    }

    /// Carries out a write: snapshot, cut, entries and hard state, in this order and as one. Call
    /// it for every [`crate::Output::Persist`], in the order they are handed out.
    ///
    /// # Errors
    /// [`Mistake`]: nothing changed. The write is of another node or out of its turn.
    pub fn write(&mut self, write: &Persist) -> Result<(), Mistake> {
        self.apply_in_order(write.ack, &JournalWrite::of(write))
    }

    /// Refuses a write of another node or boot, and one out of its turn; else it is carried out.
    pub(super) fn apply_in_order(
        &mut self,
        ack: PersistAck,
        write: &JournalWrite,
    ) -> Result<(), Mistake> {
        if self.newest.is_some_and(|newest| !newest.is_of_same_boot(ack)) {
            return Err(Mistake::OtherNode);
        }
        let expected = self.newest.map_or(0, PersistAck::sequence).saturating_add(1);
        let found = ack.sequence();
        if found != expected {
            return Err(Mistake::Order { expected, found });
        }
        self.apply(write)?;
        self.newest = Some(ack);
        Ok(())
    }

    /// Carries out all parts of `write`, or none.
    pub(super) fn apply(&mut self, write: &JournalWrite) -> Result<(), Mistake> {
        self.validate(write)?;
        if let Some(snapshot) = &write.snapshot {
            if write.empty_log {
                self.runs.clear();
                self.bytes = 0;
                self.base = snapshot.meta.index();
            }
            self.snapshot = Some(Box::new(snapshot.meta.clone()));
        }
        if let Some(from) = write.cut {
            self.cut(from);
        }
        self.append(&write.entries);
        if let Some(hard_state) = &write.hard_state {
            self.hard_state = hard_state.clone();
        }
        Ok(())
    }

    fn validate(&self, write: &JournalWrite) -> Result<(), Mistake> {
        let (old, new) = (&self.hard_state, write.hard_state.as_ref().unwrap_or(&self.hard_state));
        if (old.node, old.group, old.incarnation) != (new.node, new.group, new.incarnation) {
            return Err(Mistake::OtherNode);
        }
        if new.term < old.term {
            return Err(Mistake::OldTerm { durable: old.term, found: new.term });
        }
        let mut tip = self.last();
        let mut covered = self.snapshot_position().index;
        if let Some(snapshot) = &write.snapshot {
            if snapshot.meta.size_bytes == SnapshotMeta::SIZE_UNKNOWN {
                return Err(Mistake::SizeUnknown);
            }
            covered = covered.max(snapshot.meta.index());
            if write.empty_log {
                tip = snapshot.meta.position;
            }
        }
        if let Some(from) = write.cut.filter(|from| *from <= tip.index) {
            if from <= covered {
                return Err(Mistake::Cut { from, covered });
            }
            tip = self.position_at(from.prev()).unwrap_or(tip);
        }
        if let Some(first) = write.entries.runs().first().map(Run::first_position)
            && (first.index != tip.index.next() || first.term < tip.term)
        {
            return Err(Mistake::Gap { after: tip, found: first });
        }
        let Some(position) = write.snapshot.as_ref().map(|snapshot| snapshot.meta.position) else {
            return Ok(());
        };
        // The entries that it covers may come with the same write.
        let held = if position.index > tip.index {
            let mut runs = write.entries.runs().iter();
            runs.any(|run| run.term() == position.term && run.get(position.index).is_some())
        } else {
            // Where the files below the base are gone, a later snapshot stands for them.
            let gone = self.snapshot_position().index < self.base && position.index <= self.base;
            gone || write.empty_log || self.position_at(position.index) == Some(position)
        };
        let newest = position.index >= self.snapshot_position().index;
        if held && newest { Ok(()) } else { Err(Mistake::Snapshot { position }) }
    }

    fn append(&mut self, entries: &Entries) {
        let runs = entries.runs().iter();
        self.bytes = runs.clone().map(run_bytes).fold(self.bytes, u64::saturating_add);
        self.runs.extend(runs.cloned());
    }

    /// Counts only what goes, so that no entry is looked at twice.
    fn subtract_bytes(&mut self, gone: Option<Run>) {
        let bytes = gone.as_ref().map_or(0, run_bytes);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Removes `from` and everything above it.
    fn cut(&mut self, from: LogIndex) {
        while let Some(run) = self.runs.pop_back() {
            self.subtract_bytes(run.suffix(from));
            if let Some(kept) = run.prefix(from.prev()) {
                self.runs.push_back(kept);
                return;
            }
        }
    }

    /// A snapshot of the own machine is durable. One that is older than what is known already is of
    /// no use and changes nothing.
    ///
    /// # Errors
    /// [`Mistake::SizeUnknown`] if digest and size are not filled in, [`Mistake::Snapshot`] if the
    /// log does not hold its position. Nothing changed.
    pub fn snapshot_taken(&mut self, meta: SnapshotMeta) -> Result<(), Mistake> {
        if meta.index() <= self.snapshot_position().index && self.snapshot.is_some() {
            return Ok(());
        }
        let snapshot = Some(super::StoredSnapshot { stage: None, meta });
        self.apply(&JournalWrite { snapshot, ..JournalWrite::default() })
    }

    /// Drops everything up to and including `upto`, as [`crate::Output::CompactTo`] asks.
    ///
    /// # Errors
    /// [`Mistake::NotCovered`] if no snapshot that was told here covers it. Nothing changed.
    pub fn compact_to(&mut self, upto: LogIndex) -> Result<(), Mistake> {
        let snapshot = self.snapshot_position().index;
        if upto > snapshot {
            return Err(Mistake::NotCovered { upto, snapshot });
        }
        while let Some(run) = self.runs.pop_front() {
            self.subtract_bytes(run.prefix(upto));
            if let Some(kept) = run.suffix(upto.next()) {
                self.runs.push_front(kept);
                break;
            }
        }
        self.base = self.base.max(upto);
        Ok(())
    }

    /// Goes on from an older snapshot, or from none.
    pub(super) fn fall_back_to(&mut self, snapshot: Option<SnapshotMeta>) {
        self.snapshot = snapshot.map(Box::new);
    }

    /// What to tell the node that asked for entries: [`Input::EntriesRead`] with as many as its
    /// limit allows, or [`Input::EntriesReadFailed`]. If the node refuses it as stale, all is well:
    /// what it asked for was cut or compacted since.
    #[must_use]
    pub fn answer(&self, ask: &ReadEntries) -> Input {
        match self.read(ask.first, ask.last, ask.bytes_max) {
            Ok(entries) => Input::EntriesRead { id: ask.id, entries },
            Err(failure) => Input::EntriesReadFailed { id: ask.id, failure },
        }
    }

    /// The entries from `first` on: up to `last`, the end of the log or `bytes_max` payload bytes,
    /// whichever comes first, but one always. They share the memory of the log.
    ///
    /// # Errors
    /// [`FetchFailure::Compacted`] if `first` was dropped, [`FetchFailure::Broken`] if it was never
    /// written, or cut.
    pub fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Entries, FetchFailure> {
        if first <= self.base {
            return Err(FetchFailure::Compacted);
        }
        let mut out = Entries::EMPTY;
        let mut bytes = 0_u64;
        let start = self.runs.partition_point(|run| run.last() < first);
        for run in self.runs.iter().skip(start) {
            let Some(run) = run.suffix(first).and_then(|run| run.prefix(last)) else { break };
            let Some(left) = bytes_max.checked_sub(bytes) else { break };
            if !out.is_empty() && run.as_slice().first().is_some_and(|e| e.len_bytes() > left) {
                break;
            }
            let some = run.limited(u64::MAX, left);
            let all = some.len() == run.len();
            bytes = bytes.saturating_add(some.len_bytes());
            out.push(some).map_err(|_| FetchFailure::Broken)?;
            if !all {
                break;
            }
        }
        if out.is_empty() { Err(FetchFailure::Broken) } else { Ok(out) }
    }

    /// What a node starts from: everything that this disk holds, for a machine that is made anew
    /// from the snapshot. If the machine has a disk of its own, add [`Boot::with_applied`] and
    /// [`Boot::with_skipped`].
    ///
    /// `boot_id` must never have been used for this disk before; `seed` is another one on each node.
    pub fn boot(&mut self, boot_id: BootId, seed: u64) -> Boot {
        self.newest = None;
        self.summary(boot_id, seed)
    }

    /// What an operator wants to know of this disk, as [`inspect`] tells it, without a start.
    ///
    /// # Errors
    /// [`BootError::Mark`] if a configuration in the log cannot be read.
    pub fn inspect(&self) -> Result<Inspection, BootError> {
        inspect(&self.summary(BootId::default(), 0))
    }

    /// Makes of a copy of a member's disk the disk of a new group of one, as [`fork`] describes it:
    /// replaces the hard state, and appends the entry by which it is the only voter. Make both
    /// durable before you boot.
    ///
    /// # Errors
    /// [`ForkError`]: nothing changed.
    pub fn fork(&mut self, options: &Options, to: Fork) -> Result<(), ForkError> {
        let forked = fork(options, self.summary(BootId::default(), 0), to)?;
        let decree = Entries::collect([forked.entry]).map_err(|_| ForkError::NumberRange)?;
        self.append(&decree);
        self.hard_state = forked.boot.hard_state;
        Ok(())
    }

    fn summary(&self, boot_id: BootId, seed: u64) -> Boot {
        let (hard_state, configuration) = (self.hard_state.clone(), self.configuration.clone());
        let snapshot = self.snapshot.as_deref().cloned();
        let log = self.runs.iter().flat_map(Run::iter).map(|at| (at.position, at.entry));
        Boot::from_log(boot_id, seed, hard_state, configuration, snapshot, log)
    }

    /// The newest hard state.
    #[must_use]
    pub const fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// What the disk was born with.
    #[must_use]
    pub const fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// The newest durable snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshot.as_deref()
    }

    /// Index of the first entry; of the next one if there is none.
    #[must_use]
    pub const fn first(&self) -> LogIndex {
        self.base.next()
    }

    /// Position of the last entry; where the log goes on if there is none.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        match self.runs.back() {
            Some(run) => LogPosition::new(run.term(), run.last()),
            None => self.base_position(),
        }
    }

    /// All entries, in order.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter()
    }

    /// About how much of a file the entries take.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    fn snapshot_position(&self) -> LogPosition {
        self.snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position)
    }

    /// Right below the first entry. The term is known only where the snapshot says it.
    fn base_position(&self) -> LogPosition {
        let snapshot = self.snapshot_position();
        if snapshot.index == self.base {
            snapshot
        } else {
            LogPosition { index: self.base, ..LogPosition::ZERO }
        }
    }

    /// The position of the entry at `index`, or right below the first one.
    pub(super) fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        if index == self.base {
            return Some(self.base_position());
        }
        let run = self.runs.get(self.runs.partition_point(|run| run.last() < index))?;
        (run.first() <= index).then(|| LogPosition::new(run.term(), index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        log::Entry,
        types::{ClusterId, GroupId, Incarnation, NodeId, Term},
    };

    #[test]
    fn the_running_sum_is_that_of_all_runs() {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let mut log = MemoryLog::new(hard, Configuration::default());
        let voters = Configuration::default();
        let settings = Options::default().settings();
        let add = |log: &mut MemoryLog, count: usize| {
            let first = log.last().index.next();
            let some = (1..=count)
                .map(|size| Entry { payload: alloc::vec![7; size].into(), ..Entry::default() })
                .collect();
            let run = Run::seal(Term(1), first, some).unwrap();
            let mut entries = Entries::EMPTY;
            entries.push(run).unwrap();
            log.apply(&JournalWrite { entries, ..JournalWrite::default() }).unwrap();
        };
        for round in 1..40 {
            add(&mut log, round % 7 + 1);
            add(&mut log, 3);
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
