//! Recovery of a journal file, distinguishing a torn final write from corruption.
//!
//! Only the last batch can have been in progress at a power loss, and its unwritten parts are
//! either missing from the end of the file or read as zeros. An invalid record is therefore treated
//! as the end of the log only if part of it is visibly unwritten and no later record shows that it
//! was once durable.
//!
//! Any other invalid record is corruption and is reported as an error. Truncating the log there, as
//! some implementations do, could forget a vote or an acknowledgement.

use alloc::boxed::Box;

use super::{error::JournalError, log::MemoryLog, snapshots::Snapshots};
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

/// The state recovered from a journal file.
#[derive(Debug)]
pub(super) struct Replay {
    /// The id of the last file or segment.
    pub(super) file: u64,
    /// The id of the boot that wrote the file.
    pub(super) boot: BootId,
    pub(super) log: MemoryLog,
    pub(super) snapshots: Snapshots,
    /// The number of bytes at the end that belong to a torn write.
    pub(super) torn_bytes: u64,
}

/// Recovers the state from the complete contents of a journal.
pub(super) fn replay(file: &[u8]) -> Result<Replay, JournalError> {
    if file.is_empty() {
        return Err(JournalError::Empty);
    }
    let (mut head, mut at) = match JournalRecord::read(file, 0) {
        Ok((JournalRecord::Head(head), end)) => (*head, end.next_multiple_of(ALIGNMENT)),
        Ok((JournalRecord::Write(_), _)) => return Err(JournalError::OutOfOrder { at: 0 }),
        Err(FrameReadError::Broken { .. }) => return Err(JournalError::Damaged { at: 0 }),
        Err(FrameReadError::Unknown(why)) => return Err(JournalError::Unreadable { at: 0, why }),
    };
    let newest = head.snapshots.last().map(|snapshot| snapshot.meta.clone());
    let (hard, configuration) = (head.hard_state.clone(), head.configuration.clone());
    let mut log = MemoryLog::based(hard, configuration, newest, head.base);
    let mut snapshots = Snapshots { known: head.snapshots.clone(), ..Snapshots::default() };
    let mut mark = JournalWrite::mark_of(head.file);
    let mut number = 0_u64;
    let mut parts: Option<JournalWrite> = None;
    // The offset up to which all records have been applied.
    let mut good = at;
    // Where the current segment begins, and how many writes the previous one has, if it is present.
    let (mut segment_at, mut previous_writes) = (0, None);
    while at < file.len() {
        let here = at as u64;
        let (write, end) = match JournalRecord::read(file, at) {
            Ok((JournalRecord::Write(write), end)) => (write, end),
            Ok((JournalRecord::Head(next), end)) => {
                // A new segment starts here, which requires the previous one to be complete.
                let follows = next.file == next_file(&head) && next.boot == head.boot;
                if !follows {
                    return Err(JournalError::OutOfOrder { at: here });
                }
                if number < head.writes || parts.is_some() {
                    return Err(JournalError::Damaged { at: here });
                }
                (head, segment_at, previous_writes) = (*next, at, Some(number));
                let newest = head.snapshots.last().map(|snapshot| snapshot.meta.clone());
                log.continue_with_segment(head.hard_state.clone(), newest, head.base);
                snapshots.known.clone_from(&head.snapshots);
                (mark, number) = (JournalWrite::mark_of(head.file), 0);
                at = end.next_multiple_of(ALIGNMENT);
                good = at;
                continue;
            }
            Err(FrameReadError::Unknown(why)) => {
                return Err(JournalError::Unreadable { at: here, why });
            }
            Err(FrameReadError::Broken { end }) => {
                // A file's initial records were synced before it was renamed into place, so only
                // later ones can be torn.
                let next = number.saturating_add(1);
                let following = JournalWrite::mark_of(next_file(&head));
                // Each segment is a file of its own, so sectors are counted from its start.
                let segment = file.get(segment_at..).unwrap_or_default();
                let within = |at: usize| at.saturating_sub(segment_at);
                if number >= head.writes
                    && !JournalRecord::is_head(file, at)
                    && is_torn(segment, within(at), end.map(within), (&mark, next))
                    && !is_proven_durable(file, at, (&following, 0))
                {
                    break;
                }
                return Err(JournalError::Damaged { at: here });
            }
        };
        number = number.saturating_add(1);
        if (write.file, write.number) != (head.file, number) {
            return Err(JournalError::OutOfOrder { at: here });
        }
        if previous_writes.take().is_some_and(|found| write.after > found) {
            // The previous segment has lost its last writes.
            return Err(JournalError::Damaged { at: segment_at as u64 });
        }
        let more = write.more;
        let whole = join(parts.take(), write).ok_or(JournalError::OutOfOrder { at: here })?;
        at = end.next_multiple_of(ALIGNMENT);
        if more {
            parts = Some(whole);
            continue;
        }
        let contradiction = |why| JournalError::Contradiction { at: good as u64, why };
        log.apply(&whole).map_err(contradiction)?;
        if let Some(snapshot) = whole.snapshot {
            snapshots.add(snapshot);
        }
        good = at;
    }
    if number < head.writes {
        return Err(JournalError::Damaged { at: file.len() as u64 });
    }
    log.check().map_err(|why| JournalError::Contradiction { at: 0, why })?;
    let (newest, base) = (log.snapshot().map(SnapshotMeta::index), log.first().prev());
    snapshots.drop_unneeded(newest.unwrap_or_default(), base, newest.unwrap_or_default());
    snapshots.garbage.clear();
    let torn_bytes = file.len().saturating_sub(good) as u64;
    Ok(Replay { file: head.file, boot: head.boot, log, snapshots, torn_bytes })
}

/// Returns the id that the segment after the one with `head` must have.
fn next_file(head: &JournalHead) -> u64 {
    mix(head.file, head.boot.0)
}

/// Merges the continuation record `next` into the partial write `before`. Returns `None` if they
/// cannot belong to the same write.
fn join(before: Option<JournalWrite>, next: Box<JournalWrite>) -> Option<JournalWrite> {
    let Some(mut whole) = before else { return Some(*next) };
    if next.snapshot.is_some() || next.cut.is_some() {
        return None;
    }
    for run in next.entries.runs() {
        whole.entries.push(run.clone()).ok()?;
    }
    whole.hard_state = next.hard_state;
    Some(whole)
}

/// Identifies a record by its file's [`JournalWrite::mark_of`] and its sequence number.
type Wanted<'a> = (&'a [u8], u64);

/// Returns whether the invalid record `wanted` at offset `at` is a torn write: part of it never
/// reached the disk, and no later record shows that it was durable.
fn is_torn(file: &[u8], at: usize, end: Option<usize>, wanted: Wanted<'_>) -> bool {
    match end {
        Some(end) if end > file.len() => true,
        Some(end) => has_gap(file, at, end) && !is_proven_durable(file, end, wanted),
        None => {
            let sector_end = at.saturating_add(1).next_multiple_of(SECTOR_BYTES).min(file.len());
            has_gap(file, at, sector_end)
                && !is_proven_durable(file, at.saturating_add(FRAME_BYTES), wanted)
        }
    }
}

/// Returns whether any sector's share of the range `from..to` is all zeros. Records never end in a
/// zero, so in a fully written record this happens only within a long run of zeros in a payload.
fn has_gap(file: &[u8], from: usize, to: usize) -> bool {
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

/// Returns whether a record at or after offset `from` shows that the record `number` was durable
/// before it was written. Only records with the file's secret `mark` count, because payloads may
/// contain data that looks like records.
fn is_proven_durable(file: &[u8], from: usize, (mark, number): Wanted<'_>) -> bool {
    let mut at = from.next_multiple_of(ALIGNMENT);
    // Bound the work. Real records do not overlap, so only forged ones can use up this budget.
    let mut effort = file.len().saturating_mul(16);
    while at < file.len() {
        let body = file.get(at.saturating_add(BODY_AT)..).unwrap_or_default();
        if !body.starts_with(mark) {
            at = at.saturating_add(ALIGNMENT);
            continue;
        }
        match JournalRecord::read(file, at) {
            // Number 0 is used only when searching for the next segment, whose header is proof
            // enough.
            Ok((JournalRecord::Head(_), _)) if number == 0 => return true,
            Ok((JournalRecord::Write(write), _)) if write.after >= number => return true,
            Err(FrameReadError::Broken { end: None }) => {}
            Ok((_, end)) | Err(FrameReadError::Broken { end: Some(end) }) if end <= file.len() => {
                // When the budget runs out, assume the worst: an unexamined record might be the
                // proof.
                let Some(left) = effort.checked_sub(end.saturating_sub(at)) else { return true };
                effort = left;
            }
            Ok(_) | Err(_) => {}
        }
        at = at.saturating_add(ALIGNMENT);
    }
    false
}
