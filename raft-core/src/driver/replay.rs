//! Recovery of a journal file, distinguishing a torn final write from corruption.
//!
//! Only the last batch can have been in progress at a power loss, and its unwritten parts are
//! either missing from the end of the file or read as zeros. An invalid record is therefore treated
//! as the end of the log only if part of it is visibly unwritten and no later record shows that it
//! was once durable.
//!
//! Any other invalid record is corruption and is reported as an error. Truncating the log there, as
//! some implementations do, could forget a vote or an acknowledgement.

use super::{StoredSnapshot, error::JournalError, log::MemoryLog, snapshots::Snapshots};
use crate::{
    base::rng::mix,
    snapshot::meta::SnapshotMeta,
    types::BootId,
    wire::journal::{
        ALIGNMENT, BODY_AT, FRAME_BYTES, FrameReadError, JournalHead, JournalRecord, JournalWrite,
    },
};

/// The unit that a disk is assumed to write atomically, in bytes.
const SECTOR_BYTES: usize = 512;
/// The search for a proof of durability checksums at most this multiple of the file's size.
const SEARCH_BUDGET_FACTOR: usize = 16;
/// The sequence number that stands for a segment's header. Writes count from 1.
const HEAD_NUMBER: u64 = 0;

/// The state recovered from a journal file.
#[derive(Debug)]
pub(super) struct Recovered {
    /// The id of the last file or segment.
    pub(super) file: u64,
    /// The id of the boot that wrote the file.
    pub(super) boot: BootId,
    pub(super) log: MemoryLog,
    pub(super) snapshots: Snapshots,
    /// The number of bytes at the end that belong to a torn write.
    pub(super) torn_bytes: u64,
}

/// A recovery in progress.
#[derive(Debug)]
pub(super) struct Replay {
    /// The offset of the record being read.
    offset: usize,
    /// The offset up to which all records have been applied.
    applied_offset: usize,
    /// The number of bytes after `applied_offset` in the last file read.
    torn_bytes: u64,
    segment: Segment,
    /// The records read so far of a write that spans several, merged.
    partial_write: Option<JournalWrite>,
    log: MemoryLog,
    snapshots: Snapshots,
}

/// The segment being read. A single-file journal has one segment.
#[derive(Debug)]
struct Segment {
    head: JournalHead,
    /// The offset of `head`.
    start: usize,
    /// The number of write records read so far.
    writes: u64,
    /// The number of write records in the previous segment, if that segment is present.
    previous_writes: Option<u64>,
}

impl Segment {
    /// Returns whether all records that were synced together with the header have been read.
    const fn has_initial_writes(&self) -> bool {
        self.writes >= self.head.writes
    }

    /// Returns the id that the next segment must have.
    fn next_file(&self) -> u64 {
        mix(self.head.file, self.head.boot.0)
    }
}

impl Replay {
    /// Reads `file`, which is a single-file journal, or one or more segments concatenated.
    pub(super) fn start(file: &[u8]) -> Result<Self, JournalError> {
        let (head, end) = read_head(file)?;
        let log = MemoryLog::with_base(
            head.hard_state.clone(),
            head.configuration.clone(),
            head.newest_snapshot(),
            head.base,
        );
        let snapshots = Snapshots::new(head.snapshots.clone());
        let segment = Segment { head, start: 0, writes: 0, previous_writes: None };
        let offset = end.next_multiple_of(ALIGNMENT);
        let replay = Self {
            offset,
            applied_offset: offset,
            torn_bytes: 0,
            segment,
            partial_write: None,
            log,
            snapshots,
        };
        replay.read_records(file)
    }

    /// Reads the next segment, and evicts the entries of the earlier ones.
    pub(super) fn continue_with(mut self, file: &[u8]) -> Result<Self, JournalError> {
        // A segment is started only when the previous one is durable.
        if self.torn_bytes > 0 {
            return Err(JournalError::Damaged { at: self.applied_offset as u64 });
        }

        let (head, end) = read_head(file)?;
        self.offset = 0;
        self.on_head(head, end)?;
        self.log.evict(self.segment.head.base, 0);
        self.read_records(file)
    }

    /// Reads the records from the current offset to the end of `file`, or to a torn write.
    fn read_records(mut self, file: &[u8]) -> Result<Self, JournalError> {
        while self.offset < file.len() {
            let at = self.offset as u64;
            match JournalRecord::read(file, self.offset) {
                Ok((JournalRecord::Head(head), end)) => self.on_head(*head, end)?,
                Ok((JournalRecord::Write(write), end)) => self.on_write(*write, end)?,
                Err(FrameReadError::Broken { end }) if self.is_torn_tail(file, end) => break,
                Err(FrameReadError::Broken { .. }) => return Err(JournalError::Damaged { at }),
                Err(FrameReadError::Unknown(why)) => {
                    return Err(JournalError::Unreadable { at, why });
                }
            }
        }

        if !self.segment.has_initial_writes() {
            return Err(JournalError::Damaged { at: file.len() as u64 });
        }
        self.torn_bytes = file.len().saturating_sub(self.applied_offset) as u64;
        Ok(self)
    }

    /// Returns the header of the last segment read.
    pub(super) const fn head(&self) -> &JournalHead {
        &self.segment.head
    }

    /// Returns the offset of [`Replay::head`] in the last file read.
    pub(super) const fn head_offset(&self) -> u64 {
        self.segment.start as u64
    }

    /// Returns the number of write records in the segment before the last one, or 0 if unknown.
    pub(super) fn previous_writes(&self) -> u64 {
        self.segment.previous_writes.unwrap_or(0)
    }

    pub(super) const fn log(&self) -> &MemoryLog {
        &self.log
    }

    /// Starts the next segment, whose header ends at `end`. The current segment must be complete.
    fn on_head(&mut self, head: JournalHead, end: usize) -> Result<(), JournalError> {
        let at = self.offset as u64;
        if head.file != self.segment.next_file() || head.boot < self.segment.head.boot {
            return Err(JournalError::OutOfOrder { at });
        }
        if !self.segment.has_initial_writes() || self.partial_write.is_some() {
            return Err(JournalError::Damaged { at });
        }

        self.log.continue_with_segment(&head);
        self.snapshots.known.clone_from(&head.snapshots);

        let previous_writes = Some(self.segment.writes);
        self.segment = Segment { head, start: self.offset, writes: 0, previous_writes };
        self.offset = end.next_multiple_of(ALIGNMENT);
        self.applied_offset = self.offset;
        Ok(())
    }

    /// Handles a write record that ends at `end`, and applies the write if it is now complete.
    fn on_write(&mut self, record: JournalWrite, end: usize) -> Result<(), JournalError> {
        let out_of_order = JournalError::OutOfOrder { at: self.offset as u64 };
        let segment = &mut self.segment;
        segment.writes = segment.writes.saturating_add(1);
        if record.file != segment.head.file || record.number != segment.writes {
            return Err(out_of_order);
        }
        if record.number == 1 && segment.previous_writes.is_some_and(|found| record.after > found) {
            // The previous segment has lost its last writes.
            return Err(JournalError::Damaged { at: segment.start as u64 });
        }

        let is_partial = record.more;
        let write = join(self.partial_write.take(), record).ok_or(out_of_order)?;
        self.offset = end.next_multiple_of(ALIGNMENT);
        if is_partial {
            self.partial_write = Some(write);
            return Ok(());
        }

        let at = self.applied_offset as u64;
        self.log.apply(&write).map_err(|why| JournalError::Contradiction { at, why })?;
        if let Some(snapshot) = write.snapshot {
            self.snapshots.add(snapshot);
        }
        self.applied_offset = self.offset;
        Ok(())
    }

    /// Returns whether the invalid record at the current offset is a torn write rather than
    /// corruption. `end` is the record's end, if its length is readable.
    fn is_torn_tail(&self, file: &[u8], end: Option<usize>) -> bool {
        let segment = &self.segment;
        // A file's initial records were synced before it was renamed into place, so only later
        // ones can be torn.
        if !segment.has_initial_writes() || JournalRecord::is_head(file, self.offset) {
            return false;
        }

        let record = RecordId { file: segment.head.file, number: segment.writes.saturating_add(1) };
        let next_head = RecordId { file: segment.next_file(), number: HEAD_NUMBER };

        // Each segment is a file of its own, so sectors are counted from its start.
        let bytes = file.get(segment.start..).unwrap_or_default();
        let relative = |offset: usize| offset.saturating_sub(segment.start);
        is_torn(bytes, relative(self.offset), end.map(relative), record)
            && !is_proven_durable(file, self.offset, next_head)
    }

    /// Checks that nothing is missing, and returns the recovered state.
    pub(super) fn finish(self) -> Result<Recovered, JournalError> {
        let Self { torn_bytes, segment, log, mut snapshots, .. } = self;
        log.check().map_err(|why| JournalError::Contradiction { at: 0, why })?;

        let covered = log.snapshot().map(SnapshotMeta::index).unwrap_or_default();
        snapshots.finish_recovery(covered, log.first().prev());

        Ok(Recovered {
            file: segment.head.file,
            boot: segment.head.boot,
            log,
            snapshots,
            torn_bytes,
        })
    }
}

/// Returns the header at the start of `file`, and its end offset.
fn read_head(file: &[u8]) -> Result<(JournalHead, usize), JournalError> {
    if file.is_empty() {
        return Err(JournalError::Empty);
    }

    match JournalRecord::read(file, 0) {
        Ok((JournalRecord::Head(head), end)) => Ok((*head, end)),
        Ok((JournalRecord::Write(_), _)) => Err(JournalError::OutOfOrder { at: 0 }),
        Err(FrameReadError::Broken { .. }) => Err(JournalError::Damaged { at: 0 }),
        Err(FrameReadError::Unknown(why)) => Err(JournalError::Unreadable { at: 0, why }),
    }
}

impl JournalHead {
    pub(super) fn newest_snapshot(&self) -> Option<SnapshotMeta> {
        self.snapshots.last().map(|snapshot| snapshot.meta.clone())
    }

    /// Returns the snapshot that shows whether the log of the earlier segments was reset.
    pub(super) fn snapshot_at_base(&self) -> Option<&StoredSnapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.meta.index() == self.base)
    }
}

/// Merges the continuation record `next` into the partial write `before`. Returns `None` if they
/// cannot belong to the same write.
fn join(before: Option<JournalWrite>, next: JournalWrite) -> Option<JournalWrite> {
    let Some(mut write) = before else { return Some(next) };
    if next.snapshot.is_some() || next.cut.is_some() {
        return None;
    }

    for run in next.entries.runs() {
        write.entries.push(run.clone()).ok()?;
    }
    write.hard_state = next.hard_state;
    Some(write)
}

#[derive(Clone, Copy)]
struct RecordId {
    /// The id of the record's file or segment.
    file: u64,
    /// The record's sequence number, or [`HEAD_NUMBER`].
    number: u64,
}

/// Returns whether the invalid `record` at offset `at` is a torn write: part of it never reached
/// the disk, and no later record shows that it was durable.
fn is_torn(file: &[u8], at: usize, end: Option<usize>, record: RecordId) -> bool {
    match end {
        Some(end) if end > file.len() => true,
        Some(end) => has_zeroed_sector(file, at, end) && !is_proven_durable(file, end, record),
        None => {
            let sector_end = at.saturating_add(1).next_multiple_of(SECTOR_BYTES).min(file.len());
            has_zeroed_sector(file, at, sector_end)
                && !is_proven_durable(file, at.saturating_add(FRAME_BYTES), record)
        }
    }
}

/// Returns whether any sector's share of the range `from..to` is all zeros. Records never end in a
/// zero, so in a fully written record this happens only within a long run of zeros in a payload.
fn has_zeroed_sector(file: &[u8], from: usize, to: usize) -> bool {
    let mut at = from;
    while at < to {
        let next = at.saturating_add(1).next_multiple_of(SECTOR_BYTES).min(to);
        if file.get(at..next).is_some_and(|sector| sector.iter().all(|byte| *byte == 0)) {
            return true;
        }
        at = next;
    }
    false
}

/// Returns whether a record at or after offset `from` was written when `record` was already
/// durable. Only records with the file's secret mark count, because payloads may contain data that
/// looks like records. Also returns `true` if the search exceeds its budget.
fn is_proven_durable(file: &[u8], from: usize, record: RecordId) -> bool {
    let mark = JournalWrite::mark_of(record.file);
    let mut at = from.next_multiple_of(ALIGNMENT);
    // Bound the work. Real records do not overlap, so only forged ones can use up this budget.
    let mut budget_bytes = file.len().saturating_mul(SEARCH_BUDGET_FACTOR);

    while at < file.len() {
        let body = file.get(at.saturating_add(BODY_AT)..).unwrap_or_default();
        if !body.starts_with(&mark) {
            at = at.saturating_add(ALIGNMENT);
            continue;
        }

        match JournalRecord::read(file, at) {
            // In a search for the next segment, its header is proof enough.
            Ok((JournalRecord::Head(_), _)) if record.number == HEAD_NUMBER => return true,
            Ok((JournalRecord::Write(write), _)) if write.after >= record.number => return true,
            Err(FrameReadError::Broken { end: None }) => {}
            Ok((_, end)) | Err(FrameReadError::Broken { end: Some(end) }) if end <= file.len() => {
                // When the budget runs out, assume the worst: an unexamined record might be the
                // proof.
                let Some(left) = budget_bytes.checked_sub(end.saturating_sub(at)) else {
                    return true;
                };
                budget_bytes = left;
            }
            Ok(_) | Err(_) => {}
        }
        at = at.saturating_add(ALIGNMENT);
    }
    false
}
