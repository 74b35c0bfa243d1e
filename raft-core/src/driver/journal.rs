//! The journal: what makes a node's disk durable, as one file of records.
//!
//! It takes what the node asks for, gathers it into batches, and only when a batch is durable does
//! it hand out what the node may be told. So nothing can be acknowledged too early, any number of
//! writes share one sync, and a driver does to its file one of two things: it appends, or puts a new
//! file in the place of the old one. Thesis §3.8 (persisted state), §5.1 (snapshots and the log).

use alloc::{sync::Arc, vec, vec::Vec};

use super::{
    SnapshotFile, StoredSnapshot,
    error::{JournalError, Mistake},
    log::{MemoryLog, run_bytes},
    replay::{Replay, replay},
    snapshots::Snapshots,
};
use crate::{
    base::rng::mix,
    input::Input,
    lifecycle::fork::{Fork, ForkError},
    log::{Entries, Run},
    membership::configuration::Configuration,
    options::Options,
    output::{Persist, ReadEntries},
    snapshot::{
        SnapshotTaken,
        choose::{ChooseError, FoundSnapshot, choose_snapshot},
        meta::SnapshotMeta,
    },
    storage::{Boot, HardState},
    types::{BootId, LogIndex, StageId},
    wire::journal::{JournalHead, JournalRecord, JournalWrite},
};

/// Most payload bytes of one record, and of one piece of a batch, unless a single entry has more.
const PIECE_BYTES: u64 = 1 << 20;
/// Most entries of one record.
const PIECE_ENTRIES: u64 = 1 << 16;
/// What a record costs beside its entries, roughly.
const RECORD_BYTES: u64 = 64;
/// Each boot has so many numbers for snapshots, as a power of two, and a receiver of chunks so many
/// of them.
const STAGES_BITS: u32 = 36;
const STAGES_OF_RECEIVER: u64 = 1 << 20;
/// Tells a node's seed from the number of the next file.
const SEED: u64 = u64::MAX;
/// A file is not written anew for less than this.
const WASTE_BYTES_MIN: u64 = 1 << 16;

/// What one node keeps on its disk, and the records that make it durable.
///
/// It is a plain value and knows no files. Keep one file for it, and do three things:
///
/// 1. At the start, [`Journal::open`] the file, or make a [`Journal::new`] for a disk that never had
///    one. Write the first batch, then boot from [`Journal::boot`].
/// 2. Hand it every [`Persist`], every snapshot taken, every [`ReadEntries`] and every
///    `CompactTo`.
/// 3. After polling the node empty, write the [`Journal::next_batch`], make it durable, and tell the
///    node what [`Journal::synced`] says.
///
/// The whole loop is in the description of [the module](crate::driver).
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Journal {
    log: MemoryLog,
    snapshots: Snapshots,
    /// The newest snapshot that is durable, and the newest of which the node knows that.
    durable: LogIndex,
    #[cfg_attr(feature = "serde", serde(rename = "told"))]
    reported: LogIndex,
    /// No crash leaves a log that begins further below than this index.
    base: LogIndex,
    /// The machine has passed this index: no older snapshot will be installed.
    passed: LogIndex,
    boot: BootId,
    /// The number of the file. The next one's is made of it.
    file: u64,
    /// The next number for a snapshot.
    stages: u64,
    /// Carried out in memory, and not yet part of a batch.
    #[cfg_attr(feature = "serde", serde(rename = "fresh"))]
    unbatched: Vec<JournalWrite>,
    /// What the node is told when they are durable.
    reports: Vec<Input>,
    /// The next batch begins a new file.
    #[cfg_attr(feature = "serde", serde(rename = "anew"))]
    needs_new_file: bool,
    /// Batches so far, and the one that is being written.
    batches: u64,
    #[cfg_attr(feature = "serde", serde(rename = "under_way"))]
    in_flight: Option<u64>,
    #[cfg_attr(feature = "serde", serde(skip))]
    instance: InstanceId,
    /// Number of the last record of the file, the batch under way included.
    number: u64,
    #[cfg_attr(feature = "serde", serde(rename = "begun"))]
    boot_phase: BootPhase,
    /// About how large the file is.
    file_bytes: u64,
    torn_bytes: u64,
    /// From this size on the next file goes on where this one ends; 0 if there is one file.
    #[cfg_attr(feature = "serde", serde(default))]
    segment_bytes: u64,
    /// The log is in the files up to here, as it is now.
    #[cfg_attr(feature = "serde", serde(default))]
    written: LogIndex,
    /// The file holds what came into the log above this index.
    #[cfg_attr(feature = "serde", serde(default))]
    file_base: LogIndex,
    /// How often received data was not wanted.
    #[cfg_attr(feature = "serde", serde(default))]
    discards: u64,
    /// The snapshot files that are being sent to peers.
    #[cfg_attr(feature = "serde", serde(default))]
    sending: Vec<SnapshotFile>,
}

/// What is to be made durable next, as one: in the order of its pieces, with one sync at the end.
///
/// After the sync give it back to [`Journal::synced`]. Meanwhile the node goes on, and what it asks
/// for gathers for the batch after this one, so a batch may well be written by another thread. If it
/// cannot be written, do not try again: tell the node what [`Batch::failed`] says, and start it anew
/// from the file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[must_use = "write it, sync the file, and give it back to `Journal::synced`"]
pub struct Batch {
    head: Option<JournalHead>,
    /// The new file needs those before it.
    #[cfg_attr(feature = "serde", serde(default))]
    goes_on: bool,
    writes: Vec<JournalWrite>,
    reports: Vec<Input>,
    /// The log went on above this index.
    base: LogIndex,
    /// The newest snapshot with it.
    snapshot: LogIndex,
    number: u64,
    #[cfg_attr(feature = "serde", serde(skip))]
    instance: InstanceId,
}

/// How far the start of the node has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
enum BootPhase {
    No,
    /// The number of this boot is durable.
    Durable,
    /// A node has it.
    Booted,
}

/// Tells the journals of one process apart, also two of the same file: a writer may still have a
/// batch of the one before. It is no part of what they hold, and those that serde brings back have
/// none.
#[derive(Clone, Debug, Default)]
struct InstanceId(Option<Arc<()>>);

impl InstanceId {
    fn is(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Some(this), Some(other)) => Arc::ptr_eq(this, other),
            (this, other) => this.is_none() && other.is_none(),
        }
    }
}

impl PartialEq for InstanceId {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for InstanceId {}

impl Batch {
    /// Whether the pieces make a new file, which then takes the place of the old one: write it under
    /// another name, sync it, rename it, sync the folder. Until the rename the old file is the
    /// journal, so no crash loses anything. Otherwise the pieces go to the end of the file.
    #[must_use]
    pub const fn is_new_file(&self) -> bool {
        self.head.is_some()
    }

    /// Of a journal [in segments](Journal::in_segments): whether the new file goes on where the one
    /// before it ends, and above which index. That one, and those before it, are needed until
    /// [`Batch::log_begins_above`] has come that far. `None` if the new file stands alone.
    #[must_use]
    pub fn goes_on_above(&self) -> Option<LogIndex> {
        self.head.as_ref().filter(|_| self.goes_on).map(|head| head.base)
    }

    /// Once this batch is durable, nothing up to this index is needed.
    #[must_use]
    pub const fn log_begins_above(&self) -> LogIndex {
        self.base
    }

    /// The bytes, in pieces of about a megabyte. Each is encoded when it is asked for.
    pub fn pieces(&self) -> impl Iterator<Item = Vec<u8>> + '_ {
        let mut head = self.head.as_ref();
        let mut writes = self.writes.iter();
        core::iter::from_fn(move || {
            let mut out = Vec::new();
            if let Some(head) = head.take() {
                JournalRecord::put_head(head, &mut out);
            }
            while (out.len() as u64) < PIECE_BYTES {
                let Some(write) = writes.next() else { break };
                JournalRecord::put_write(write, &mut out);
            }
            (!out.is_empty()).then_some(out)
        })
    }

    /// What to tell the node if the batch could not be written. It halts, and ends whatever it had
    /// accepted. What the file holds now is for [`Journal::open`] to say.
    #[must_use]
    pub fn failed(self) -> Input {
        let first = self.reports.iter().find_map(|report| match report {
            Input::Persisted(ack) => Some(Input::PersistFailed(*ack)),
            _ => None,
        });
        first.unwrap_or(Input::Shutdown)
    }
}

impl Journal {
    /// The journal of a disk that never had one. `configuration` names the members of a group that
    /// is started by [`Boot::new`]; it is blank for a disk that will be founded or joins a group.
    /// `secret` is a random number, drawn once for each disk: whoever could guess it could write
    /// commands that look like the journal's own records after a crash.
    ///
    /// A disk that lost its journal is no new disk: under its old incarnation it could vote twice.
    #[must_use]
    pub fn new(hard_state: HardState, configuration: Configuration, secret: u64) -> Self {
        let log = MemoryLog::new(hard_state, configuration);
        Self::begin(log, Snapshots::default(), BootId(1), secret)
    }

    /// Reads the journal's file, as a whole; of several, one behind the other. A write that power loss cut short at its end was never
    /// acknowledged and is left out; the first batch writes the file anew without it.
    ///
    /// It is told from damage by what is missing of it: the file ends early, or sectors that were
    /// never written read as zeros, as on any filesystem that does not show what others deleted.
    /// In one case nothing tells them apart: the last batch was durable, a sector of it holds nothing
    /// but zeros because a payload does, and the same write is damaged. Then that is left out too.
    ///
    /// # Errors
    /// [`JournalError`]: do not boot from this disk, and leave it as it is. Each variant says what
    /// helps.
    pub fn open(file: &[u8]) -> Result<Self, JournalError> {
        let Replay { file, boot, log, snapshots, torn_bytes } = replay(file)?;
        let boot = BootId(boot.0.saturating_add(1));
        Ok(Self { torn_bytes, ..Self::begin(log, snapshots, boot, file) })
    }

    /// Makes of the journal of a copied disk that of a new group of one, before it is booted:
    /// see [`MemoryLog::fork`]. The first batch makes it durable.
    ///
    /// # Errors
    /// [`ForkError`]: this disk cannot be forked so, and the journal is gone; the file is as it was.
    pub fn fork(mut self, options: &Options, to: Fork) -> Result<Self, ForkError> {
        self.log.fork(options, to)?;
        // The original goes on too.
        self.file = mix(self.file, to.plan_id);
        self.needs_new_file = true;
        Ok(self)
    }

    /// A file that was read may never have been synced, and a failed sync may have left pages that
    /// only look durable. So each boot writes its file anew, with its own number.
    fn begin(log: MemoryLog, snapshots: Snapshots, boot: BootId, file: u64) -> Self {
        Self {
            durable: LogIndex::ZERO,
            reported: LogIndex::ZERO,
            base: LogIndex::ZERO,
            passed: log.snapshot().map(SnapshotMeta::index).unwrap_or_default(),
            log,
            snapshots,
            boot,
            file,
            stages: boot.0 << STAGES_BITS,
            unbatched: Vec::new(),
            reports: Vec::new(),
            needs_new_file: true,
            batches: 0,
            in_flight: None,
            instance: InstanceId(Some(Arc::new(()))),
            number: 0,
            boot_phase: BootPhase::No,
            file_bytes: 0,
            torn_bytes: 0,
            segment_bytes: 0,
            written: LogIndex::ZERO,
            file_base: LogIndex::ZERO,
            discards: 0,
            sending: Vec::new(),
        }
    }

    /// Keeps the journal in several files, so that what is of no use goes without writing the rest
    /// anew: a file of about `bytes` is followed by one that [goes on](Batch::goes_on_above) where it
    /// ends. Only the first batch of a boot writes all of it. [`Journal::open`] takes the files that
    /// are left as one, the oldest first. With 0 there is one file again.
    #[must_use]
    pub const fn in_segments(mut self, bytes: u64) -> Self {
        self.segment_bytes = bytes;
        self
    }

    /// How many bytes at the end of the file that was opened belong to a write that power loss cut
    /// short. What stands before them is whole.
    #[must_use]
    pub const fn torn_bytes(&self) -> u64 {
        self.torn_bytes
    }

    /// What the node starts from, everything included. The number of the boot is the journal's own
    /// count, and durable. If the machine has a disk of its own, add [`Boot::with_applied`] and
    /// [`Boot::with_skipped`].
    ///
    /// # Errors
    /// [`Mistake::BootNotDurable`] before the first batch is durable: what a node says in a boot
    /// that nobody remembers could be taken for an answer to the next one. [`Mistake::BootedAlready`]
    /// the second time.
    pub fn boot(&mut self) -> Result<Boot, Mistake> {
        match self.boot_phase {
            BootPhase::No => return Err(Mistake::BootNotDurable),
            BootPhase::Durable => self.boot_phase = BootPhase::Booted,
            BootPhase::Booted => return Err(Mistake::BootedAlready),
        }
        // The file's number is random and anew in each boot: groups whose members have the same ids, and
        // restarted together, would else draw the same election timeouts.
        Ok(self.log.boot(self.boot, mix(self.file, SEED)))
    }

    /// Carries out a write in memory. It is durable, and the node may be told, once the next batch
    /// is. Call it for every [`crate::Output::Persist`], in the order they are handed out.
    ///
    /// # Errors
    /// [`Mistake`]: nothing changed. The write is of another node or out of its turn.
    pub fn write(&mut self, write: &Persist) -> Result<(), Mistake> {
        let change = JournalWrite::of(write);
        self.log.apply_in_order(write.ack, &change)?;
        self.add(change);
        self.reports.push(Input::Persisted(write.ack));
        Ok(())
    }

    /// Something was carried out, and is for the next batch.
    fn add(&mut self, change: JournalWrite) {
        if let Some(snapshot) = &change.snapshot {
            self.snapshots.add(snapshot.clone());
        }
        if change.empty_log {
            self.written = LogIndex::ZERO;
        } else if let Some(cut) = change.cut {
            self.written = self.written.min(cut.prev());
        }
        self.unbatched.push(change);
    }

    /// A snapshot of the own machine is durable in the file of `stage`, a [`Journal::new_stage`]. Call
    /// it instead of reporting [`Input::SnapshotTaken`]: `meta` is what came with [`crate::Output::TakeSnapshot`]; `taken` adds digest and size, and
    /// is what the node is told once the next batch is durable.
    ///
    /// # Errors
    /// [`Mistake`]: nothing changed, and the snapshot does not fit this log.
    pub fn snapshot_taken(
        &mut self,
        stage: StageId,
        meta: SnapshotMeta,
        taken: SnapshotTaken,
    ) -> Result<(), Mistake> {
        let taken = taken.plain();
        let meta = SnapshotMeta { digest: taken.digest, size_bytes: taken.size_bytes, ..meta };
        let passed = meta.index();
        let snapshot = StoredSnapshot { stage: Some(stage), meta };
        let newest = self.log.snapshot().map(SnapshotMeta::index);
        if newest.is_some_and(|newest| newest >= snapshot.meta.index()) {
            // A leader's was published while this one was written.
            self.snapshots.add(snapshot);
        } else {
            let change = JournalWrite { snapshot: Some(snapshot), ..JournalWrite::default() };
            self.log.apply(&change)?;
            self.add(change);
        }
        self.passed = self.passed.max(passed);
        self.reports.push(Input::SnapshotTaken(taken));
        Ok(())
    }

    /// What to tell the node that asked for entries. If it refuses that as stale, all is well: what
    /// it asked for was cut or compacted since.
    #[must_use]
    pub fn answer(&self, ask: &ReadEntries) -> Input {
        self.log.answer(ask)
    }

    /// Drops the log up to and including `upto`, as [`crate::Output::CompactTo`] asks. When more than
    /// half of the file is of no use, the next batch is a new file.
    ///
    /// # Errors
    /// [`Mistake::NotCovered`] if no snapshot known here covers it. Nothing changed.
    pub fn compact_to(&mut self, upto: LogIndex) -> Result<(), Mistake> {
        self.log.compact_to(upto)?;
        // A durable snapshot covers it, and the machine has applied it.
        (self.base, self.passed) = (self.base.max(upto), self.passed.max(upto));
        Ok(())
    }

    /// What is to be made durable next: everything that was told here since the last batch. `None`
    /// if there is nothing, or if a batch is still under way: they are written one after the other.
    #[must_use = "write it, sync the file, and give it back to `Journal::synced`"]
    pub fn next_batch(&mut self) -> Option<Batch> {
        if self.in_flight.is_some() {
            return None;
        }
        // The reports of the last batch were passed on before another one is asked for.
        self.reported = self.durable;
        let goes_on = self.segment_bytes > 0 && self.boot_phase != BootPhase::No;
        self.needs_new_file |= if goes_on {
            // No file changes what another one holds.
            self.file_bytes >= self.segment_bytes || self.written < self.file_base
        } else {
            // More than half of the file is of no use.
            let live = self.log.bytes().saturating_add(WASTE_BYTES_MIN);
            self.file_bytes >= live.saturating_mul(2)
        };
        if !self.needs_new_file && self.unbatched.is_empty() && self.reports.is_empty() {
            return None;
        }
        self.snapshots.drop_unneeded(self.reported, self.base, self.passed);
        let unbatched = core::mem::take(&mut self.unbatched);
        let needs_new_file = core::mem::take(&mut self.needs_new_file);
        let mut writes = Vec::new();
        let (base, previous_writes) = (self.log.first().prev(), self.number);
        if needs_new_file {
            self.file_base = if goes_on { self.written.max(base) } else { base };
            let first = self.file_base.next();
            let runs = self.log.runs().filter_map(|run| run.suffix(first));
            let whole = |entries| JournalWrite { entries, ..JournalWrite::default() };
            writes.extend(pieces(runs).map(whole));
            if goes_on && writes.is_empty() {
                writes.push(JournalWrite::default());
            }
            (self.number, self.file_bytes) = (0, 0);
            self.file = mix(self.file, self.boot.0);
        } else {
            unbatched.into_iter().for_each(|write| split(write, &mut writes));
        }
        self.count(&mut writes);
        if let Some(first) = writes.first_mut().filter(|_| needs_new_file && goes_on) {
            // This lets a reader notice if the previous segment is truncated later.
            first.after = previous_writes;
        }
        self.written = self.log.last().index;
        let head = needs_new_file.then(|| JournalHead {
            file: self.file,
            boot: self.boot,
            configuration: self.log.configuration().clone(),
            hard_state: self.log.hard_state().clone(),
            snapshots: self.snapshots.known.clone(),
            base: self.file_base,
            writes: writes.len() as u64,
        });
        let number = self.batches.saturating_add(1);
        (self.batches, self.in_flight) = (number, Some(number));
        let instance = self.instance.clone();
        let reports = core::mem::take(&mut self.reports);
        let snapshot = self.log.snapshot().map(SnapshotMeta::index).unwrap_or_default();
        Some(Batch { head, goes_on, writes, reports, base, snapshot, number, instance })
    }

    /// Numbers the records of a batch. Everything before it is durable.
    fn count(&mut self, writes: &mut [JournalWrite]) {
        let after = self.number;
        for write in writes {
            self.number = self.number.saturating_add(1);
            (write.file, write.after, write.number) = (self.file, after, self.number);
            let runs = write.entries.runs().iter().map(run_bytes);
            let bytes = runs.fold(RECORD_BYTES, u64::saturating_add);
            self.file_bytes = self.file_bytes.saturating_add(bytes);
        }
    }

    /// The batch is durable: it was written to its end and synced. Returns what to tell the node
    /// now, in order.
    ///
    /// # Errors
    /// [`Mistake::OtherBatch`] if it is not the one under way here; nothing changed.
    pub fn synced(&mut self, batch: Batch) -> Result<Vec<Input>, Mistake> {
        if self.in_flight != Some(batch.number) || !self.instance.is(&batch.instance) {
            return Err(Mistake::OtherBatch);
        }
        self.in_flight = None;
        if self.boot_phase == BootPhase::No {
            self.boot_phase = BootPhase::Durable;
        }
        self.base = self.base.max(batch.base);
        self.durable = self.durable.max(batch.snapshot);
        Ok(batch.reports)
    }

    /// The newest snapshot, from which the machine is made at the start.
    #[must_use]
    pub fn snapshot(&self) -> Option<&StoredSnapshot> {
        self.snapshots.known.last()
    }

    /// The snapshot that [`crate::Output::InstallSnapshot`] or [`crate::Output::SendSnapshot`] names.
    /// `None` if it is gone because a newer one took its place meanwhile: then a send has failed, and
    /// an install is no longer needed.
    #[must_use]
    pub fn snapshot_of(&self, meta: &SnapshotMeta) -> Option<&StoredSnapshot> {
        self.snapshots.known.iter().find(|known| known.meta == *meta)
    }

    /// The machine was replaced by the snapshot that [`crate::Output::InstallSnapshot`] names. Returns
    /// what to tell the node. Older snapshots are garbage from now on.
    #[must_use]
    pub fn installed(&mut self, meta: &SnapshotMeta) -> Input {
        self.passed = self.passed.max(meta.index());
        Input::Applied(meta.index())
    }

    /// The newest snapshot turned out to be damaged or missing, before the node was started: go on
    /// from the one before it, which [`Journal::snapshot`] then names.
    ///
    /// # Errors
    /// [`ChooseError`] if that one and the log do not hold all that the damaged one stood for. The
    /// disk has lost something: add the node again as a new incarnation. Nothing changed.
    pub fn snapshot_is_damaged(&mut self) -> Result<(), ChooseError> {
        let newest = self.snapshots.known.len().saturating_sub(1);
        let found: Vec<_> = (self.snapshots.known.iter().enumerate())
            .map(|(at, known)| FoundSnapshot { meta: &known.meta, sound: at < newest })
            .collect();
        let log = &self.log;
        let term_at = |index| log.position_at(index).map(|position| position.term);
        choose_snapshot(&found, log.first(), log.last().index, term_at)?;
        if let Some(damaged) = self.snapshots.known.pop() {
            self.snapshots.garbage.extend(damaged.file());
        }
        let older = self.snapshots.known.last().map(|known| known.meta.clone());
        self.log.fall_back_to(older);
        self.needs_new_file = true;
        Ok(())
    }

    /// A number for a snapshot that is taken, begins to come in, or is staged for a founding. It was
    /// never used before on this disk, so nothing that is deleted late hits other data. The data goes
    /// to the [`SnapshotFile`] of this number.
    ///
    /// # Errors
    /// [`Mistake::BootNotDurable`] before the first batch is durable.
    pub fn new_stage(&mut self) -> Result<StageId, Mistake> {
        self.take_stages(1).map(StageId)
    }

    /// Where a [`crate::chunk::ChunkReceiver`] begins to count: a million numbers are its own.
    ///
    /// # Errors
    /// [`Mistake::BootNotDurable`] before the first batch is durable.
    pub fn new_stages(&mut self) -> Result<u64, Mistake> {
        self.take_stages(STAGES_OF_RECEIVER)
    }

    fn take_stages(&mut self, count: u64) -> Result<u64, Mistake> {
        if self.boot_phase == BootPhase::No {
            return Err(Mistake::BootNotDurable);
        }
        let first = self.stages;
        self.stages = first.saturating_add(count);
        Ok(first)
    }

    /// Tells of a file that lies in the folder at the start. If it is a snapshot that was never
    /// finished or published, or one that is no longer needed, it is garbage; but see
    /// [`Journal::keep`].
    pub fn found(&mut self, name: &str) {
        if let Ok(file) = name.parse()
            && !self.snapshots.kept.contains(&file)
        {
            self.snapshots.discard(file);
        }
    }

    /// A transfer goes on with what an earlier boot received of a snapshot, a
    /// [`crate::chunk::Partial`]: its file is no garbage. Say so before you ask for that.
    pub fn keep(&mut self, stage: StageId) {
        let file = SnapshotFile(stage);
        self.snapshots.garbage.retain(|garbage| *garbage != file);
        self.snapshots.kept.push(file);
    }

    /// The data of this number is not needed: [`crate::Output::DiscardSnapshot`] or a receiver of
    /// chunks says so, or the node refused it. Its file is garbage, unless the journal names it.
    pub fn discard(&mut self, stage: StageId) {
        self.discards = self.discards.wrapping_add(1);
        self.snapshots.discard(SnapshotFile(stage));
    }

    /// How often something was discarded in this boot.
    pub(super) const fn discards(&self) -> u64 {
        self.discards
    }

    /// Sets the files that transfers are reading, which [`Journal::take_garbage`] must not return.
    pub(super) fn set_sending(&mut self, files: impl Iterator<Item = SnapshotFile>) {
        self.sending.clear();
        self.sending.extend(files);
    }

    /// Files that nobody needs any more: delete them. After a restart it names files that you deleted
    /// before: a missing file is no error. A file that [`Transfers`](super::Transfers) is sending is
    /// returned only after the transfer has ended. If you send snapshots yourself, keep the file
    /// open or report that the send failed.
    pub fn take_garbage(&mut self) -> Vec<SnapshotFile> {
        self.snapshots.drop_unneeded(self.reported, self.base, self.passed);
        let garbage = core::mem::take(&mut self.snapshots.garbage).into_iter();
        let (sending, unused) = garbage.partition(|file| self.sending.contains(file));
        self.snapshots.garbage = sending;
        unused
    }

    /// The log and the hard state, as they are in memory: the batches to come included.
    #[must_use]
    pub const fn log(&self) -> &MemoryLog {
        &self.log
    }
}

/// Entries in pieces that fit a record.
fn pieces(runs: impl Iterator<Item = Run>) -> impl Iterator<Item = Entries> {
    let mut out = vec![Entries::EMPTY];
    let (mut bytes, mut count) = (0_u64, 0_u64);
    for run in runs {
        let mut rest = Some(run);
        while let Some(run) = rest {
            let some = run.limited(PIECE_ENTRIES, PIECE_BYTES);
            rest = run.suffix(some.last().next());
            bytes = bytes.saturating_add(some.len_bytes());
            count = count.saturating_add(some.len());
            if bytes > PIECE_BYTES || count > PIECE_ENTRIES {
                (bytes, count) = (some.len_bytes(), some.len());
                out.push(Entries::EMPTY);
            }
            if let Some(open) = out.last_mut() {
                let contiguous = open.push(some);
                debug_assert_eq!(contiguous, Ok(()), "a log has no hole");
            }
        }
    }
    out.into_iter().filter(|entries| !entries.is_empty())
}

/// Appends `write` in as many records as it needs.
fn split(mut write: JournalWrite, out: &mut Vec<JournalWrite>) {
    let entries = core::mem::take(&mut write.entries);
    let mut pieces = pieces(entries.runs().iter().cloned()).peekable();
    let mut last = write.hard_state.take();
    loop {
        write.entries = pieces.next().unwrap_or_default();
        write.more = pieces.peek().is_some();
        if !write.more {
            write.hard_state = last.take();
        }
        let more = write.more;
        out.push(core::mem::take(&mut write));
        if !more {
            return;
        }
    }
}
