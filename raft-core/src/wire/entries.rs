//! The wire encoding of log entries: all entry headers, followed by all payloads.
//!
//! Terms and indexes are stored per run and timestamps as deltas, so an entry's overhead is
//! typically four to six bytes. Because the payloads are contiguous, the receiver can copy them
//! with one allocation and give each entry a slice, which releases the network buffer.

use alloc::vec::Vec;

use bytes::Bytes;

use super::part::Part;
use crate::{
    base::cursor::{Cursor, CursorError, put_u64},
    log::{Entries, Entry, EntryKind, Run},
    types::{LogIndex, LogPosition, Term},
};

/// The maximum number of entries in one message.
pub const ENTRIES_MAX: usize = 1 << 20;
/// The minimum size of an entry header: one byte each for the kind, timestamp, label and length.
const ENTRY_BYTES_MIN: usize = 4;
/// A payload may share its buffer instead of being copied if it is at least the buffer's size
/// divided by this number.
const SHARING_DIVISOR: usize = 4;

impl Part for Entries {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len());
        let Some(first) = self.first() else { return };

        let lengths_at = out.len();
        out.extend_from_slice(&[0; 8]);

        let headers_at = out.len();
        put_u64(out, first.0);
        let mut term = 0;
        let mut stamp = 0;
        let mut runs = self.runs();
        while let Some(head) = runs.first() {
            // Merge adjacent batches of entries with the same term, so that the encoding does not
            // depend on the sender's batching.
            let same_term = runs.iter().take_while(|run| run.term() == head.term()).count();
            let (group, rest) = runs.split_at_checked(same_term).unwrap_or((runs, &[]));
            runs = rest;

            put_u64(out, head.term().0.wrapping_sub(term));
            term = head.term().0;
            put_u64(out, group.iter().fold(0, |sum, run| sum.saturating_add(run.len())));
            for entry in group.iter().flat_map(Run::as_slice) {
                out.push(entry.kind.0);
                put_u64(out, entry.stamp.wrapping_sub(stamp));
                stamp = entry.stamp;
                put_u64(out, entry.label);
                put_u64(out, entry.len_bytes());
            }
        }

        let payloads_at = out.len();
        for entry in self.runs().iter().flat_map(Run::as_slice) {
            out.extend_from_slice(&entry.payload);
        }

        // An overflow here is detected when the whole body's size is checked.
        let length = |from: usize, to: usize| {
            u32::try_from(to.saturating_sub(from)).unwrap_or(u32::MAX).to_le_bytes()
        };
        let lengths = [length(headers_at, payloads_at), length(payloads_at, out.len())];
        let placeholder = out.get_mut(lengths_at..).unwrap_or(&mut []);
        for (to, from) in placeholder.iter_mut().zip(lengths.as_flattened()) {
            *to = *from;
        }
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        let count = cursor.count(ENTRY_BYTES_MIN, ENTRIES_MAX)?;
        if count == 0 {
            return Ok(Self::EMPTY);
        }

        let header_bytes = cursor.u32_fixed()? as usize;
        let payload_bytes = cursor.u32_fixed()? as usize;
        if header_bytes.saturating_add(payload_bytes) > cursor.left() {
            return Err(CursorError::Short);
        }
        if count.saturating_mul(ENTRY_BYTES_MIN) > header_bytes {
            return Err(CursorError::Count);
        }

        let mut ahead = cursor.clone();
        ahead.skip(header_bytes);
        let in_frame = ahead.take(payload_bytes)?;

        // A slice keeps its whole buffer alive. The payloads therefore stay in the frame only if
        // their mean size is at least a quarter of the frame, and are otherwise copied together.
        let shares_frame =
            payload_bytes.saturating_mul(SHARING_DIVISOR) >= cursor.whole().saturating_mul(count);
        let payloads = if shares_frame { in_frame } else { Bytes::copy_from_slice(&in_frame) };

        // The size of the frame, or the mean size of a payload in the copy. A much smaller payload
        // gets its own allocation, so that it does not keep its large neighbours alive.
        let typical_bytes =
            if shares_frame { cursor.whole() } else { payload_bytes.div_ceil(count) };
        let shared_min = typical_bytes / SHARING_DIVISOR;

        let outer = cursor.narrow(header_bytes)?;
        let entries = read_entries(cursor, count, payloads, shared_min)?;
        cursor.widen(outer);
        cursor.skip(payload_bytes);
        Ok(entries)
    }
}

/// Appends the compact encoding of `entries` that messages and journals use. It has no checksum.
/// Pass at most [`ENTRIES_MAX`] entries with less than 4 GiB of payload.
pub fn encode_entries(entries: &Entries, out: &mut Vec<u8>) {
    entries.put(out);
}

/// Decodes the output of one call of [`encode_entries`].
///
/// # Errors
/// Returns a [`CursorError`] if `bytes` is not exactly one valid encoding.
pub fn decode_entries(bytes: Bytes) -> Result<Entries, CursorError> {
    let mut cursor = Cursor::new(bytes);
    let entries = Entries::get(&mut cursor)?;
    if cursor.is_empty() { Ok(entries) } else { Err(CursorError::Trailing) }
}

/// Decodes `count` entry headers from the rest of `cursor`, and attaches each entry's part of
/// `payloads`. A payload that is shorter than `shared_min` gets its own allocation.
fn read_entries(
    cursor: &mut Cursor,
    count: usize,
    mut payloads: Bytes,
    shared_min: usize,
) -> Result<Entries, CursorError> {
    let first = cursor.u64()?;
    if first == 0 || first.checked_add(count as u64).is_none() {
        return Err(CursorError::Value);
    }

    let mut out = Entries::EMPTY;
    let mut term = 0_u64;
    let mut stamp = 0_u64;
    let mut index = first;
    let mut left = count;
    while left > 0 {
        let term_delta = cursor.u64()?;
        if term_delta == 0 {
            return Err(CursorError::Value);
        }
        term = term.checked_add(term_delta).ok_or(CursorError::Number)?;

        let run_len = cursor.count(ENTRY_BYTES_MIN, left)?;
        let position = LogPosition::new(Term(term), LogIndex(index));
        let run = match run_len {
            0 => return Err(CursorError::Count),
            1 => Run::one(position, read_entry(cursor, &mut stamp, &mut payloads, shared_min)?),
            _ => {
                let mut entries = Vec::with_capacity(run_len);
                for _ in 0..run_len {
                    entries.push(read_entry(cursor, &mut stamp, &mut payloads, shared_min)?);
                }
                Run::seal(position.term, position.index, entries).ok_or(CursorError::Value)?
            }
        };

        out.push(run).map_err(|_| CursorError::Value)?;
        left = left.saturating_sub(run_len);
        index = index.saturating_add(run_len as u64);
    }

    if cursor.is_empty() && payloads.is_empty() { Ok(out) } else { Err(CursorError::Trailing) }
}

#[inline]
fn read_entry(
    cursor: &mut Cursor,
    stamp: &mut u64,
    payloads: &mut Bytes,
    shared_min: usize,
) -> Result<Entry, CursorError> {
    let kind = EntryKind(cursor.u8()?);
    *stamp = stamp.wrapping_add(cursor.u64()?);
    let label = cursor.u64()?;
    let len = usize::try_from(cursor.u64()?).map_err(|_| CursorError::Number)?;
    if len > payloads.len() {
        return Err(CursorError::Short);
    }

    let mut payload = payloads.split_to(len);
    // A node keeps configuration and settings entries long after the log has dropped their neighbours.
    if len < shared_min || kind.is_mark() {
        payload = Bytes::copy_from_slice(&payload);
    }
    Ok(Entry { kind, stamp: *stamp, label, payload })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(shape: &[(u64, usize)], size: usize) -> Entries {
        let mut index = 6;
        let mut out = Entries::EMPTY;
        for (term, count) in shape {
            let sealed = (0..*count)
                .map(|n| Entry {
                    kind: EntryKind::COMMAND,
                    stamp: index * 1_000 + n as u64,
                    label: n as u64 % 3,
                    payload: Bytes::from(alloc::vec![n as u8; size]),
                })
                .collect();
            out.push(Run::seal(Term(*term), LogIndex(index), sealed).unwrap()).unwrap();
            index += *count as u64;
        }
        out
    }

    fn bytes(entries: &Entries) -> Vec<u8> {
        let mut out = Vec::new();
        entries.put(&mut out);
        out
    }

    fn read_all(bytes: Vec<u8>) -> Result<Entries, CursorError> {
        let mut cursor = Cursor::new(bytes.into());
        let entries = Entries::get(&mut cursor)?;
        assert!(cursor.is_empty());
        Ok(entries)
    }

    #[test]
    fn entries_round_trip_regardless_of_their_batching() {
        for shape in [&[][..], &[(1, 1)], &[(1, 5)], &[(1, 2), (1, 3), (4, 1), (4, 1), (9, 7)]] {
            for size in [0, 1, 200] {
                let entries = entries(shape, size);
                let written = bytes(&entries);
                let decoded = read_all(written.clone()).unwrap();
                assert_eq!(decoded, entries);
                assert_eq!(bytes(&decoded), written);
                for cut in 0..written.len() {
                    assert!(read_all(written[..cut].to_vec()).is_err(), "cut at {cut}");
                }
            }
        }
    }

    #[test]
    fn small_payloads_are_copied_and_large_ones_share_the_frame() {
        let within =
            |payload: &Bytes, buffer: &Bytes| buffer.as_ptr_range().contains(&payload.as_ptr());
        for (count, size, keeps) in [(1, 900, true), (3, 400, true), (8, 900, false), (1, 9, false)]
        {
            let mut frame = bytes(&entries(&[(1, count)], size));
            frame.resize(frame.len() + 60, 0);
            let frame = Bytes::from(frame);
            let read = Entries::get(&mut Cursor::new(frame.clone())).unwrap();
            for at in read.iter() {
                assert_eq!(within(&at.entry.payload, &frame), keeps, "{count} of {size}");
            }
        }
    }

    #[test]
    fn decreasing_timestamps_and_the_highest_index_round_trip() {
        let mut falling = entries(&[(3, 2)], 1).runs()[0].as_slice().to_vec();
        falling[0].stamp = u64::MAX;
        falling[1].stamp = 5;
        let last = LogIndex(u64::MAX - 2);
        let falling = Entries::from(Run::seal(Term(u64::MAX), last, falling).unwrap());
        assert_eq!(read_all(bytes(&falling)), Ok(falling));
    }

    #[test]
    fn invalid_indexes_terms_and_lengths_are_rejected() {
        let good = bytes(&entries(&[(2, 1), (3, 1)], 2));
        // The layout is count, lengths and first index, and then twice: term, count, kind,
        // timestamp (2 bytes), label and length.
        assert_eq!(good.len(), 1 + 8 + 1 + 7 + 7 + 4);

        let decode_corrupted = |at: usize, byte: u8| {
            let mut bytes = good.clone();
            bytes[at] = byte;
            read_all(bytes)
        };

        assert_eq!(decode_corrupted(9, 0), Err(CursorError::Value), "index 0");
        assert_eq!(decode_corrupted(10, 0), Err(CursorError::Value), "term 0");
        assert_eq!(decode_corrupted(11, 0), Err(CursorError::Count), "an empty run");
        assert_eq!(decode_corrupted(17, 0), Err(CursorError::Value), "the same term again");
        assert_eq!(decode_corrupted(16, 1), Err(CursorError::Trailing), "payloads end early");
        assert_eq!(decode_corrupted(16, 9), Err(CursorError::Short), "payloads end late");
        assert_eq!(decode_corrupted(0, 9), Err(CursorError::Count), "more entries than bytes");
        assert_eq!(decode_corrupted(1, 200), Err(CursorError::Short), "longer than the rest");
    }
}
