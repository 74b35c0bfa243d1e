//! A write-ahead log format for a node's durable state (thesis §3.8, §5.1).
//!
//! The journal collects the node's writes into batches, and releases their acknowledgements only
//! when the driver reports a batch as durable. A write therefore cannot be acknowledged too early,
//! and many writes share one sync. The driver needs only two file operations: appending, and
//! atomically replacing the file.

mod database;
mod scan;
mod segments;

use alloc::{sync::Arc, vec, vec::Vec};

use super::{
    SnapshotFile, StoredSnapshot,
    error::{DriverError, JournalError},
    log::{MemoryLog, run_bytes},
    replay::{Recovered, Replay},
    snapshots::Snapshots,
};
use crate::{
    base::rng::mix,
    error::Rejected,
    input::{Accepted, Input},
    lifecycle::fork::{Fork, ForkError},
    log::{Entries, Run},
    membership::configuration::Configuration,
    node::Node,
    options::Options,
    output::{Persist, ReadEntries},
    snapshot::{
        SnapshotTaken,
        choose::{ChooseError, FoundSnapshot, choose_snapshot},
        meta::SnapshotMeta,
    },
    storage::{Boot, HardState},
    types::{BootId, Instant, LogIndex, StageId},
    wire::journal::{JournalHead, JournalRecord, JournalWrite},
};
pub use database::Changes;
use database::Database;
pub use scan::Scan;
use segments::Segments;
pub use segments::{Segment, SegmentRead};

/// The maximum payload of one record in bytes, unless a single entry is larger. A piece of a batch
/// ends with the record that reaches this size.
const PIECE_BYTES: u64 = 1 << 20;
/// The maximum number of entries in one record.
const PIECE_ENTRIES: u64 = 1 << 16;
/// The approximate size of a record in bytes, excluding its entries.
const RECORD_BYTES: u64 = 64;
/// The base-2 logarithm of the number of snapshot file ids available to each boot.
const STAGES_BITS: u32 = 36;
/// The number of snapshot file ids reserved for one receiver of snapshot chunks.
const STAGES_PER_RECEIVER: u64 = 1 << 20;
/// The salt that makes the node's random seed differ from the next file id.
const SEED_SALT: u64 = u64::MAX;
/// The allowance in bytes that keeps a small file from being rewritten just to reclaim space.
const WASTE_BYTES_MIN: u64 = 1 << 16;

/// A node's log, hard state and snapshot list, together with the file format that makes them
/// durable.
///
/// The journal performs no I/O, and keeps the uncompacted log in memory. The driver stores it in
/// one file, as follows:
///
/// 1. At startup, pass the file's contents to [`Journal::open`], or call [`Journal::new`] for a new
///    disk. Write the first batch, and then start the node from [`Journal::boot`].
/// 2. Pass the journal every [`Persist`], [`ReadEntries`] and `CompactTo` output, and every
///    snapshot taken.
/// 3. When the node has no more outputs, write and sync the [`Journal::next_batch`]. Then pass the
///    inputs that [`Journal::synced`] returns to the node.
///
/// The [module documentation](crate::driver) has a complete example. To keep older entries out of
/// memory, or to use a key-value database, start from a [`Scan`] instead of step 1. For a database
/// that must hold each entry under its index, see [`Journal::in_database`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Journal {
    log: MemoryLog,
    snapshots: Snapshots,
    /// The index of the newest durable snapshot.
    durable: LogIndex,
    /// The index of the newest snapshot that the node knows to be durable.
    #[cfg_attr(feature = "serde", serde(rename = "told"))]
    reported: LogIndex,
    /// The compaction point that is safe after any crash: no recovered log needs a snapshot below
    /// this index.
    base: LogIndex,
    /// An index that the state machine has reached, so no older snapshot will be installed.
    #[cfg_attr(feature = "serde", serde(rename = "passed"))]
    applied: LogIndex,
    boot: BootId,
    /// The pseudo-random id of the current file, from which the next file's id is derived.
    file: u64,
    /// The next unused id for a file of snapshot data.
    stages: u64,
    /// The writes that have been applied in memory but are not yet in a batch.
    #[cfg_attr(feature = "serde", serde(rename = "fresh"))]
    unbatched: Vec<JournalWrite>,
    /// The inputs to pass to the node once the next batch is durable.
    reports: Vec<Input>,
    /// Whether the next batch starts a new file or, in a database, replaces the state record.
    #[cfg_attr(feature = "serde", serde(rename = "anew"))]
    needs_new_file: bool,
    /// The number of batches created so far.
    batches: u64,
    /// The number of the batch being written, if any.
    #[cfg_attr(feature = "serde", serde(rename = "under_way"))]
    in_flight: Option<u64>,
    #[cfg_attr(feature = "serde", serde(skip))]
    instance: InstanceId,
    /// The sequence number of the file's last record, including the batch being written.
    number: u64,
    #[cfg_attr(feature = "serde", serde(rename = "begun"))]
    boot_phase: BootPhase,
    /// The approximate size of the current file in bytes.
    file_bytes: u64,
    torn_bytes: u64,
    /// The files of a journal that came from a [`Scan`], or `None` for a single file.
    #[cfg_attr(feature = "serde", serde(default))]
    segments: Option<Segments>,
    /// The index up to which the files match the in-memory log.
    #[cfg_attr(feature = "serde", serde(default))]
    written: LogIndex,
    /// The index after which the current file's entries start.
    #[cfg_attr(feature = "serde", serde(default))]
    file_base: LogIndex,
    /// The number of calls to [`Journal::discard`] since the node started.
    #[cfg_attr(feature = "serde", serde(default))]
    discards: u64,
    /// The snapshot files that are being sent to peers.
    #[cfg_attr(feature = "serde", serde(default))]
    sending: Vec<SnapshotFile>,
    #[cfg_attr(feature = "serde", serde(default))]
    database: Option<Database>,
}

/// A group of journal records to write in order and make durable with one sync.
///
/// After the sync, pass the batch to [`Journal::synced`]. The node can keep running meanwhile, with
/// its writes collecting for the next batch, so another thread may do the I/O. If writing fails, do
/// not retry. Pass [`Batch::failed`] to the node, and restart from the file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[must_use = "write it, sync the file, and give it back to `Journal::synced`"]
pub struct Batch {
    head: Option<JournalHead>,
    segment: Segment,
    obsolete: Vec<Segment>,
    writes: Vec<JournalWrite>,
    reports: Vec<Input>,
    /// The log's compaction point when the batch was created.
    base: LogIndex,
    /// The index of the newest snapshot when the batch was created.
    snapshot: LogIndex,
    number: u64,
    #[cfg_attr(feature = "serde", serde(skip))]
    instance: InstanceId,
    #[cfg_attr(feature = "serde", serde(default))]
    changes: Option<Changes>,
}

/// The progress of the node's startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
enum BootPhase {
    /// The first batch has not been synced yet.
    #[cfg_attr(feature = "serde", serde(rename = "No"))]
    NotDurable,
    /// The first batch, which records the boot id, is durable.
    Durable,
    /// A node has been booted from the journal.
    Booted,
}

/// Identifies one in-memory journal, so that a batch from an earlier instance on the same file is
/// rejected. It is ignored by comparisons, and is absent after deserialization.
#[derive(Clone, Debug, Default)]
struct InstanceId(Option<Arc<()>>);

impl InstanceId {
    fn is_same(&self, other: &Self) -> bool {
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
    /// Returns whether the batch must be written to a new file instead of being appended.
    ///
    /// The new file must appear atomically, and replaces any file with the name of
    /// [`Batch::segment`]. Write the pieces to a temporary file, sync it, rename it, and sync the
    /// directory. The old file stays valid until the rename, so a crash loses nothing.
    #[must_use]
    pub const fn is_new_file(&self) -> bool {
        self.head.is_some()
    }

    /// Iterates over the bytes to write, in pieces of about 1 MiB that are encoded on demand.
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

    /// Returns the input to pass to the node if the batch could not be written. The node then halts
    /// and ends all pending requests. Use [`Journal::open`] to recover what the file contains.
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
    /// Creates the journal of a new disk.
    ///
    /// Pass a blank `configuration` for a node that will be bootstrapped or will join a group, or
    /// the members of a group started as with [`Boot::new`]. `secret` must be a random number
    /// generated once per disk. A client that could guess it could craft commands that look like
    /// journal records after a crash.
    ///
    /// If a node has lost its journal, give it a new incarnation. Under the old one, its peers
    /// refuse it, because the [id of the disk](crate::DiskId) is derived from `secret`.
    #[must_use]
    pub fn new(hard_state: HardState, configuration: Configuration, secret: u64) -> Self {
        let log = MemoryLog::new(hard_state, configuration);
        Self::for_boot(log, Snapshots::default(), BootId(1), secret)
    }

    /// Recovers a journal from the complete contents of its file, or of its segments concatenated
    /// in order.
    ///
    /// A torn write at the end was never acknowledged, so it is ignored, and the first batch
    /// rewrites the file without it. A write counts as torn only if the file ends inside it or one
    /// of its sectors is all zeros, which is how unwritten sectors read on common file systems. Any
    /// other invalid record is reported as corruption.
    ///
    /// One case is indistinguishable from a torn write and is also ignored: the last batch was
    /// durable, a write in it is corrupt, and that write's payload contains a whole sector of
    /// zeros.
    ///
    /// # Errors
    /// Returns a [`JournalError`] if the file is empty, corrupt or unreadable. Do not boot from the
    /// disk or modify it; each variant describes the remedy.
    pub fn open(file: &[u8]) -> Result<Self, JournalError> {
        Replay::start(file)?.finish().map(Self::recovered)
    }

    fn recovered(Recovered { file, boot, log, snapshots, torn_bytes }: Recovered) -> Self {
        let boot = BootId(boot.0.saturating_add(1));
        Self { torn_bytes, ..Self::for_boot(log, snapshots, boot, file) }
    }

    /// Turns the journal of a copied disk into that of a new single-voter group, as
    /// [`MemoryLog::fork`] does. Call this before booting. The next batch makes the change
    /// durable, and [`Journal::boot`] fails until then.
    ///
    /// # Errors
    /// Returns a [`ForkError`] if the disk cannot be forked. The journal is consumed, but its file
    /// is unchanged.
    pub fn fork(mut self, options: &Options, to: Fork) -> Result<Self, ForkError> {
        self.log.fork(options, to)?;
        // Diverge from the file ids of the original journal, which may still be in use. The id of
        // a segment cannot, because it links the segment to the previous one.
        if self.segments.is_none() {
            self.file = mix(self.file, to.plan_id);
        }
        self.needs_new_file = true;
        if self.boot_phase == BootPhase::Durable {
            self.boot_phase = BootPhase::NotDurable;
        }
        Ok(self)
    }

    /// Creates a journal whose first batch rewrites the whole file under a new id. Every boot does
    /// so, because the file that was read may never have been synced, or a failed sync may have
    /// left pages that only appear durable.
    fn for_boot(log: MemoryLog, snapshots: Snapshots, boot: BootId, file: u64) -> Self {
        Self {
            durable: LogIndex::ZERO,
            reported: LogIndex::ZERO,
            base: LogIndex::ZERO,
            applied: log.snapshot().map(SnapshotMeta::index).unwrap_or_default(),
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
            boot_phase: BootPhase::NotDurable,
            file_bytes: 0,
            torn_bytes: 0,
            segments: None,
            written: LogIndex::ZERO,
            file_base: LogIndex::ZERO,
            discards: 0,
            sending: Vec::new(),
            database: None,
        }
    }

    /// Returns the number of bytes at the end of the opened file that were ignored as a torn write.
    #[must_use]
    pub const fn torn_bytes(&self) -> u64 {
        self.torn_bytes
    }

    /// Returns the state from which to boot the node, including a durable boot id and a random
    /// seed. For a persistent state machine, add [`Boot::with_applied`] and [`Boot::with_skipped`].
    ///
    /// # Errors
    /// Returns [`DriverError::BootNotDurable`] until the first batch is durable, because the next
    /// boot would otherwise reuse this boot's id. Returns [`DriverError::BootedAlready`] on a
    /// second call.
    pub fn boot(&mut self) -> Result<Boot, DriverError> {
        match self.boot_phase {
            BootPhase::NotDurable => return Err(DriverError::BootNotDurable),
            BootPhase::Durable => self.boot_phase = BootPhase::Booted,
            BootPhase::Booted => return Err(DriverError::BootedAlready),
        }

        // Derive the seed from the file id, which is random. Otherwise a wiped disk could repeat its
        // id, and groups with the same node ids would use the same election timeouts.
        Ok(self.log.boot(self.boot, mix(self.file, SEED_SALT)))
    }

    /// Applies a write to the in-memory log and queues it for the next batch. Call this for every
    /// [`crate::Output::Persist`], in order. [`Journal::synced`] later returns the acknowledgement.
    ///
    /// # Errors
    /// Returns a [`DriverError`] if the write belongs to another node, is out of order, or does
    /// not fit the log. The journal is unchanged.
    pub fn write(&mut self, write: &Persist) -> Result<(), DriverError> {
        let change = JournalWrite::of(write);
        self.log.apply_in_order(write.ack, &change)?;
        self.enqueue(change);
        self.reports.push(Input::Persisted(write.ack));
        Ok(())
    }

    /// Queues a change that has been applied in memory for the next batch.
    fn enqueue(&mut self, change: JournalWrite) {
        if let Some(snapshot) = &change.snapshot {
            self.snapshots.add(snapshot.clone());
        }

        if change.empty_log {
            self.written = LogIndex::ZERO;
        } else if let Some(cut) = change.cut {
            self.written = self.written.min(cut.prev());
        }

        if self.database.is_some() {
            self.needs_new_file |= change.hard_state.is_some() || change.snapshot.is_some();
        } else {
            self.unbatched.push(change);
        }
    }

    /// Records a snapshot of the local state machine whose data is durable in the file of `stage`,
    /// an id from [`Journal::new_stage`].
    ///
    /// Call this instead of passing [`Input::SnapshotTaken`] to the node; [`Journal::synced`]
    /// returns that input once the record is durable. `meta` is the metadata from
    /// [`crate::Output::TakeSnapshot`], and `taken` supplies the digest and size.
    ///
    /// # Errors
    /// Returns a [`DriverError`] if the snapshot does not fit the log. The journal is unchanged.
    pub fn snapshot_taken(
        &mut self,
        stage: StageId,
        meta: SnapshotMeta,
        taken: SnapshotTaken,
    ) -> Result<(), DriverError> {
        let taken = taken.normalized();
        let meta = SnapshotMeta { digest: taken.digest, size_bytes: taken.size_bytes, ..meta };
        let applied = meta.index();
        let snapshot = StoredSnapshot { stage: Some(stage), meta };

        let newest = self.log.snapshot().map(SnapshotMeta::index);
        if newest.is_some_and(|newest| newest >= snapshot.meta.index()) {
            // A newer snapshot from a leader was published while this one was being taken.
            self.snapshots.add(snapshot);
        } else {
            let change = JournalWrite { snapshot: Some(snapshot), ..JournalWrite::default() };
            self.log.apply(&change)?;
            self.enqueue(change);
        }

        self.applied = self.applied.max(applied);
        self.reports.push(Input::SnapshotTaken(taken));
        Ok(())
    }

    /// Returns the input that responds to a [`ReadEntries`] request. The node may reject it as
    /// stale if the range has since been truncated or compacted, which is harmless.
    ///
    /// If the journal came from a [`Scan`], try [`Journal::segment_for`] first.
    #[must_use]
    pub fn answer(&self, request: &ReadEntries) -> Input {
        self.log.answer(request)
    }

    /// Drops the entries up to and including `upto`, as [`crate::Output::CompactTo`] allows. Once
    /// more than half of a single-file journal is obsolete, beyond a small allowance, the next batch
    /// rewrites it.
    ///
    /// # Errors
    /// Returns [`DriverError::NotCovered`] if no recorded snapshot covers `upto`. The journal is
    /// unchanged.
    pub fn compact_to(&mut self, upto: LogIndex) -> Result<(), DriverError> {
        self.log.compact_to(upto)?;
        // `CompactTo` implies that a durable snapshot covers `upto` and that the state machine has
        // applied it.
        self.base = self.base.max(upto);
        self.applied = self.applied.max(upto);
        Ok(())
    }

    /// Returns a batch with all changes since the previous one. Returns `None` if there are no
    /// changes, or if the previous batch has not been passed to [`Journal::synced`] yet.
    #[must_use = "write it, sync the file, and give it back to `Journal::synced`"]
    pub fn next_batch(&mut self) -> Option<Batch> {
        if self.in_flight.is_some() {
            return None;
        }

        // The driver passes the previous batch's reports to the node before it requests another
        // batch.
        self.reported = self.durable;
        if let Some(database) = self.database {
            let changes = self.take_changes(database)?;
            return Some(Batch { changes: Some(changes), ..self.start_batch() });
        }

        self.needs_new_file |= self.should_rotate_file();
        if !self.needs_new_file && self.unbatched.is_empty() && self.reports.is_empty() {
            return None;
        }

        self.snapshots.drop_unneeded(self.reported, self.base, self.applied);
        let needs_new_file = core::mem::take(&mut self.needs_new_file);
        let writes = if needs_new_file { self.start_file() } else { self.take_unbatched() };
        self.written = self.log.last().index;

        let head = needs_new_file.then(|| self.head(self.file_base, writes.len() as u64));
        let mut batch = Batch { head, writes, ..self.start_batch() };
        if let Some(segments) = &mut self.segments {
            batch.segment = segments.current();
            batch.obsolete = segments.take_obsolete(batch.base);
        }
        Some(batch)
    }

    fn should_rotate_file(&self) -> bool {
        let Some(segments) = &self.segments else {
            // Rewrite the file when more than half of it is obsolete.
            let live_bytes = self.log.bytes().saturating_add(WASTE_BYTES_MIN);
            return self.file_bytes >= live_bytes.saturating_mul(2);
        };

        let is_full = self.file_bytes >= segments.bytes_max && !self.reports.is_empty();
        // A segment never modifies another.
        let truncates_earlier_segment = self.written < self.file_base;
        // Compaction can delete only whole segments.
        let has_snapshot = self.unbatched.iter().any(|write| write.snapshot.is_some());
        // A full disk must get its space back even if the node writes nothing more.
        let frees_space = segments.count_obsolete(self.log.first().prev()) > 0;
        is_full || truncates_earlier_segment || has_snapshot || frees_space
    }

    /// Switches to a new file, and returns the records that follow its header.
    fn start_file(&mut self) -> Vec<JournalWrite> {
        let is_continuation = self.segments.is_some();
        let previous_writes = self.number;
        let base = self.log.first().prev();

        self.file = mix(self.file, self.boot.0);
        self.file_base = if is_continuation { self.written.max(base) } else { base };
        if let Some(segments) = &mut self.segments {
            self.file = segments.start(self.file, self.file_base);
        }
        self.file_bytes = 0;
        self.number = 0;
        // The file is built from the in-memory log, which already includes these writes.
        self.unbatched = Vec::new();

        let first = self.file_base.next();
        let runs = self.log.runs().filter_map(|run| run.suffix(first));
        let mut writes = Vec::new();
        for entries in group_into_records(runs) {
            writes.push(JournalWrite { entries, ..JournalWrite::default() });
        }
        if is_continuation && writes.is_empty() {
            writes.push(JournalWrite::default());
        }

        self.number_records(&mut writes);
        if is_continuation && let Some(first) = writes.first_mut() {
            // This lets a reader notice if the previous segment is truncated later.
            first.after = previous_writes;
        }
        writes
    }

    /// Returns the queued writes as records to append to the current file.
    fn take_unbatched(&mut self) -> Vec<JournalWrite> {
        let mut writes = Vec::new();
        for write in core::mem::take(&mut self.unbatched) {
            split(write, &mut writes);
        }
        self.number_records(&mut writes);
        writes
    }

    fn head(&self, base: LogIndex, writes: u64) -> JournalHead {
        JournalHead {
            file: self.file,
            boot: self.boot,
            configuration: self.log.configuration().clone(),
            hard_state: self.log.hard_state().clone(),
            snapshots: self.snapshots.known.clone(),
            base,
            writes,
        }
    }

    /// Returns the next batch with its reports but without contents, and marks it as in flight.
    fn start_batch(&mut self) -> Batch {
        let number = self.batches.saturating_add(1);
        self.batches = number;
        self.in_flight = Some(number);

        Batch {
            head: None,
            segment: Segment::default(),
            obsolete: Vec::new(),
            writes: Vec::new(),
            reports: core::mem::take(&mut self.reports),
            base: self.log.first().prev(),
            snapshot: self.log.snapshot().map(SnapshotMeta::index).unwrap_or_default(),
            number,
            instance: self.instance.clone(),
            changes: None,
        }
    }

    /// Assigns sequence numbers to the records of a batch, and marks all earlier records as durable
    /// in them.
    fn number_records(&mut self, writes: &mut [JournalWrite]) {
        let after = self.number;
        for write in writes {
            self.number = self.number.saturating_add(1);
            write.file = self.file;
            write.after = after;
            write.number = self.number;

            let runs = write.entries.runs().iter().map(run_bytes);
            let bytes = runs.fold(RECORD_BYTES, u64::saturating_add);
            self.file_bytes = self.file_bytes.saturating_add(bytes);
        }
    }

    /// Records that `batch` has been completely written and synced. Returns the inputs to pass to
    /// the node, in order.
    ///
    /// # Errors
    /// Returns [`DriverError::OtherBatch`] if `batch` is not this journal's pending batch. The
    /// journal is unchanged.
    pub fn synced(&mut self, batch: Batch) -> Result<Vec<Input>, DriverError> {
        if self.in_flight != Some(batch.number) || !self.instance.is_same(&batch.instance) {
            return Err(DriverError::OtherBatch);
        }

        self.in_flight = None;
        // The journal may have been forked while the batch was being written.
        if self.boot_phase == BootPhase::NotDurable && !self.needs_new_file {
            self.boot_phase = BootPhase::Durable;
        }
        self.base = self.base.max(batch.base);
        self.durable = self.durable.max(batch.snapshot);
        self.evict();
        Ok(batch.reports)
    }

    /// Returns the newest snapshot, from which the driver loads the state machine at startup.
    #[must_use]
    pub fn snapshot(&self) -> Option<&StoredSnapshot> {
        self.snapshots.known.last()
    }

    /// Looks up the snapshot that an [`crate::Output::InstallSnapshot`] or
    /// [`crate::Output::SendSnapshot`] refers to.
    ///
    /// Returns `None` if a newer snapshot has replaced it. In that case, report a send as failed
    /// and skip an install.
    #[must_use]
    pub fn snapshot_of(&self, meta: &SnapshotMeta) -> Option<&StoredSnapshot> {
        self.snapshots.known.iter().find(|known| known.meta == *meta)
    }

    /// Records that the snapshot from an [`crate::Output::InstallSnapshot`] has been installed, so
    /// that older snapshots can become garbage. Returns the input to pass to the node.
    #[must_use]
    pub fn installed(&mut self, meta: &SnapshotMeta) -> Input {
        self.applied = self.applied.max(meta.index());
        Input::Applied(meta.index())
    }

    /// Falls back to the previous snapshot because the newest one is corrupt or missing. Call this
    /// before booting the node, and then load [`Journal::snapshot`] again.
    ///
    /// # Errors
    /// Returns a [`ChooseError`] if the previous snapshot and the log do not cover everything that
    /// the corrupt one did. The journal is unchanged, and the node must be added again with a new
    /// incarnation.
    pub fn snapshot_is_damaged(&mut self) -> Result<(), ChooseError> {
        let newest = self.snapshots.known.len().saturating_sub(1);
        let found: Vec<_> = (self.snapshots.known.iter().enumerate())
            .map(|(at, known)| FoundSnapshot { meta: &known.meta, sound: at < newest })
            .collect();
        let log = &self.log;
        let term_at = |index| log.position_at(index).map(|position| position.term);
        choose_snapshot(&found, log.first(), log.last().index, term_at)?;

        self.snapshots.discard_newest();
        let older = self.snapshots.known.last().map(|known| known.meta.clone());
        self.log.fall_back_to(older);
        self.needs_new_file = true;
        Ok(())
    }

    /// Allocates a stage id for a snapshot that is being taken, received or used for a bootstrap.
    /// Write the data to the [`SnapshotFile`] of that id.
    ///
    /// Ids never repeat on a disk, so a delayed deletion cannot remove another snapshot.
    ///
    /// # Errors
    /// Returns [`DriverError::BootNotDurable`] until the first batch is durable.
    pub fn new_stage(&mut self) -> Result<StageId, DriverError> {
        self.take_stages(1).map(StageId)
    }

    /// Reserves 2^20 consecutive ids under which a [`crate::chunk::ChunkReceiver`] can store
    /// incoming snapshots, and returns the first.
    ///
    /// # Errors
    /// Returns [`DriverError::BootNotDurable`] until the first batch is durable.
    pub fn new_stages(&mut self) -> Result<u64, DriverError> {
        self.take_stages(STAGES_PER_RECEIVER)
    }

    fn take_stages(&mut self, count: u64) -> Result<u64, DriverError> {
        if self.boot_phase == BootPhase::NotDurable {
            return Err(DriverError::BootNotDurable);
        }

        let first = self.stages;
        self.stages = first.saturating_add(count);
        Ok(first)
    }

    /// Reports a file called `name` that exists in the data directory at startup.
    ///
    /// A snapshot file that is incomplete, unpublished or obsolete becomes garbage, unless it is
    /// protected with [`Journal::keep`]. Other files are ignored.
    pub fn found(&mut self, name: &str) {
        if let Ok(file) = name.parse() {
            self.snapshots.discard_unless_kept(file);
        }
    }

    /// Protects the file of a partly received snapshot ([`crate::chunk::Partial`]) from garbage
    /// collection, so that its transfer can resume. Call this before [`Journal::take_garbage`].
    pub fn keep(&mut self, stage: StageId) {
        self.snapshots.keep(SnapshotFile(stage));
    }

    /// Passes `input` to `node`. If the node rejects a received snapshot, the file of that snapshot
    /// becomes garbage.
    ///
    /// # Errors
    /// Returns the error of [`Node::step`].
    pub fn step(
        &mut self,
        node: &mut Node,
        now: Instant,
        input: Input,
    ) -> Result<Accepted, Rejected> {
        let Input::SnapshotReceived(received) = &input else { return node.step(now, input) };
        let stage = received.stage;
        node.step(now, input).inspect_err(|_| self.discard(stage))
    }

    /// Marks the file of `stage` as garbage, unless the journal refers to it. Call this for
    /// [`crate::Output::DiscardSnapshot`], and for a chunk receiver's `Discard`.
    pub fn discard(&mut self, stage: StageId) {
        self.discards = self.discards.wrapping_add(1);
        self.snapshots.discard(SnapshotFile(stage));
    }

    /// Returns the number of calls to [`Journal::discard`] since the node started.
    pub(crate) const fn discards(&self) -> u64 {
        self.discards
    }

    /// Sets the files that transfers are reading, which [`Journal::take_garbage`] must not return.
    pub(super) fn set_sending(&mut self, files: impl Iterator<Item = SnapshotFile>) {
        self.sending.clear();
        self.sending.extend(files);
    }

    /// Returns the snapshot files that are no longer needed, which the driver should delete.
    ///
    /// After a restart, the list may include files that were already deleted, so ignore missing
    /// files. A file that [`Transfers`](super::Transfers) is sending is returned only after the
    /// transfer has ended. If you send snapshots yourself, keep the file open or report that the
    /// send failed.
    pub fn take_garbage(&mut self) -> Vec<SnapshotFile> {
        self.snapshots.drop_unneeded(self.reported, self.base, self.applied);
        self.snapshots.take_garbage_except(&self.sending)
    }

    /// Returns the in-memory log and hard state, including changes that are not yet durable.
    #[must_use]
    pub const fn log(&self) -> &MemoryLog {
        &self.log
    }
}

/// Splits `runs` into groups of entries that each fit in one record.
fn group_into_records(runs: impl Iterator<Item = Run>) -> impl Iterator<Item = Entries> {
    let mut out = vec![Entries::EMPTY];
    let mut bytes = 0_u64;
    let mut count = 0_u64;

    for run in runs {
        let mut rest = Some(run);
        while let Some(run) = rest {
            let part = run.limited(PIECE_ENTRIES, PIECE_BYTES);
            rest = run.suffix(part.last().next());

            bytes = bytes.saturating_add(part.len_bytes());
            count = count.saturating_add(part.len());
            if bytes > PIECE_BYTES || count > PIECE_ENTRIES {
                bytes = part.len_bytes();
                count = part.len();
                out.push(Entries::EMPTY);
            }

            if let Some(group) = out.last_mut() {
                let contiguous = group.push(part);
                debug_assert_eq!(
                    contiguous,
                    Ok(()),
                    "the journal's entries have consecutive indexes"
                );
            }
        }
    }

    out.into_iter().filter(|entries| !entries.is_empty())
}

/// Appends `write` to `out`, split into as many records as its entries need.
fn split(mut write: JournalWrite, out: &mut Vec<JournalWrite>) {
    let entries = core::mem::take(&mut write.entries);
    let hard_state = write.hard_state.take();

    // The snapshot and the truncation go in the first record, and the hard state in the last.
    let mut groups = group_into_records(entries.runs().iter().cloned());
    write.entries = groups.next().unwrap_or_default();
    for entries in groups {
        out.push(JournalWrite { more: true, ..write });
        write = JournalWrite { entries, ..JournalWrite::default() };
    }
    out.push(JournalWrite { more: false, hard_state, ..write });
}
