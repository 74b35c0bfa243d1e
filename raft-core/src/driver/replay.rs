//! Reading a journal again: up to a write that power loss cut short, and never past damage.
//!
//! Only the last batch can have been under way when the power failed, and what of it did not reach
//! the disk is missing at the end of the file or reads as zeros. So a record that is not whole is
//! the end of the log if part of it was never written, and nothing else says that it once was whole.
//! Everything else is damage to what others count on. Cutting there would forget a vote or an
//! acknowledgement. Mistakes seen elsewhere: damage in the middle of a log taken for its end.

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

/// What a disk writes as a whole, or not at all.
const SECTOR_BYTES: usize = 512;

/// What a file holds.
#[derive(Debug)]
pub(super) struct Replay {
    /// Its number.
    pub(super) file: u64,
    /// The boot that wrote it.
    pub(super) boot: BootId,
    pub(super) log: MemoryLog,
    pub(super) snapshots: Snapshots,
    /// Bytes at its end that were never completed.
    pub(super) torn_bytes: u64,
}

/// Reads a whole file.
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
    // Everything below was carried out.
    let mut good = at;
    // Where the current segment begins, and how many writes the previous one has, if it is present.
    let (mut segment_at, mut previous_writes) = (0, None);
    while at < file.len() {
        let here = at as u64;
        let (write, end) = match JournalRecord::read(file, at) {
            Ok((JournalRecord::Write(write), end)) => (write, end),
            Ok((JournalRecord::Head(next), end)) => {
                // Another file goes on from here. The one before it is whole.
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
                // The file got its name when all that it begins with was durable.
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

/// The number of the file that goes on where this one ends, if there is one.
fn next_file(head: &JournalHead) -> u64 {
    mix(head.file, head.boot.0)
}

/// `before` and what follows it of the same write. `None` if they are no parts of one.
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

/// The [`JournalWrite::mark_of`] a file, and the number of a record in it.
type Wanted<'a> = (&'a [u8], u64);

/// Whether the record `wanted`, which begins at `at` and is not whole, never was: part of it did
/// not reach the disk, and nothing behind it says that all of it once did.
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

/// Whether a sector between `from` and `to`, as far as it lies between them, is all zeros. No write
/// ends with a zero, so one that reached the disk has that only in a long payload of zeros.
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

/// Whether a record from `from` on says that the record `wanted` was durable before it. Payloads may
/// hold whole journals, and whatever else looks like records: only this file's have its mark.
fn is_proven_durable(file: &[u8], from: usize, (mark, number): Wanted<'_>) -> bool {
    let mut at = from.next_multiple_of(ALIGNMENT);
    // Records do not overlap. Where they seem to, somebody who knows the mark has made them.
    let mut effort = file.len().saturating_mul(16);
    while at < file.len() {
        let body = file.get(at.saturating_add(BODY_AT)..).unwrap_or_default();
        if !body.starts_with(mark) {
            at = at.saturating_add(ALIGNMENT);
            continue;
        }
        match JournalRecord::read(file, at) {
            // Only one of another file is looked for without a number.
            Ok((JournalRecord::Head(_), _)) if number == 0 => return true,
            Ok((JournalRecord::Write(write), _)) if write.after >= number => return true,
            Err(FrameReadError::Broken { end: None }) => {}
            Ok((_, end)) | Err(FrameReadError::Broken { end: Some(end) }) if end <= file.len() => {
                // What was not looked at may vouch for it.
                let Some(left) = effort.checked_sub(end.saturating_sub(at)) else { return true };
                effort = left;
            }
            Ok(_) | Err(_) => {}
        }
        at = at.saturating_add(ALIGNMENT);
    }
    false
}
