//! The body of a record of entries, and what remains usable of a corrupt one.
//!
//! Besides the checksum of the whole body, there is one of its *head*: the range, the positions and the payloads
//! that the node itself reads. After a payload is corrupted, the node can thus still start and vote. Each
//! entry also has a checksum of its own, so that damage to one entry spares the others.

use std::ops::RangeInclusive;

use bytes::Bytes;
use raft_core::{
    Entries, LogIndex,
    wire::{decode_entries, encode_entries},
};

use super::record::Trust;
use crate::store::{dir::u64_at, entries::PIECE_ENTRIES};

/// The size of the first and last index.
const RANGE_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = size_of::<u32>();

/// Whether a record has a checksum for each entry. Directories of format 3 have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::store) enum EntryChecksums {
    #[default]
    Present,
    Absent,
}

/// The parts of a body, which may be corrupt.
pub(super) struct EntryBody<'a> {
    range: &'a [u8; RANGE_BYTES],
    checksums: &'a [[u8; CHECKSUM_BYTES]],
    pub(super) encoded: &'a [u8],
}

impl<'a> EntryBody<'a> {
    /// Appends the body for `entries` to `out`, and returns the head checksum for the record's header.
    pub(super) fn write(entries: &Entries, checksums: EntryChecksums, out: &mut Vec<u8>) -> u16 {
        let range = [entries.first().unwrap_or_default(), entries.last().unwrap_or_default().index];
        let range = range.map(|index| index.0.to_le_bytes());
        out.extend_from_slice(range.as_flattened());

        let mut table_bytes = 0;
        if checksums == EntryChecksums::Present {
            out.extend_from_slice(&(entries.len() as u32).to_le_bytes());
            table_bytes = entries.len() as usize * CHECKSUM_BYTES;
        }
        let table_at = out.len();
        out.resize(table_at + table_bytes, 0);
        encode_entries(entries, out);

        let (table, encoded) = out[table_at..].split_at_mut(table_bytes);
        let head = head_checksum(range.as_flattened(), encoded, entries);
        for (slot, checksum) in
            table.as_chunks_mut().0.iter_mut().zip(entry_checksums(head, entries))
        {
            *slot = checksum;
        }
        shorten(head)
    }

    pub(super) fn split(body: &'a [u8], checksums: EntryChecksums) -> Option<Self> {
        let (range, rest) = body.split_first_chunk()?;
        let (table, encoded) = match checksums {
            EntryChecksums::Absent => (&[][..], rest),
            EntryChecksums::Present => {
                let (count, rest) = rest.split_first_chunk()?;
                let table_bytes =
                    (u32::from_le_bytes(*count) as usize).saturating_mul(CHECKSUM_BYTES);
                // A corrupt count leaves only the range.
                rest.split_at_checked(table_bytes).unwrap_or_default()
            }
        };
        Some(Self { range, checksums: table.as_chunks().0, encoded })
    }

    pub(super) fn first(&self) -> LogIndex {
        LogIndex(u64_at(self.range, 0))
    }

    pub(super) fn last(&self) -> LogIndex {
        LogIndex(u64_at(self.range, 8))
    }

    /// Returns what is intact in this corrupt body, or `None` if even its range is in doubt.
    pub(super) fn examine(&self, expected_head: u16, padding: &[u8]) -> Option<Trust> {
        let (first, last) = (self.first(), self.last());
        // The encoding states the range again, unless it is the corrupt part.
        let Ok(entries) = decode_entries(Bytes::copy_from_slice(self.encoded)) else {
            let is_possible =
                LogIndex::ZERO < first && first <= last && last.since(first) < PIECE_ENTRIES;
            return is_possible.then_some(Trust::Change);
        };
        if entries.first() != Some(first) || entries.last()?.index != last {
            return None;
        }

        let head = head_checksum(self.range, self.encoded, &entries);
        if shorten(head) != expected_head {
            return Some(Trust::Change);
        }

        let mut corrupt: Vec<RangeInclusive<LogIndex>> = Vec::new();
        for (at, checksum) in entry_checksums(head, &entries).enumerate() {
            if self.checksums.get(at) != Some(&checksum) {
                let index = first.plus(at as u64);
                let adjacent = corrupt.pop_if(|earlier| earlier.end().next() == index);
                corrupt.push(adjacent.map_or(index, |earlier| *earlier.start())..=index);
            }
        }

        // A flawless body that does not match its header belongs to another record.
        let is_foreign = corrupt.is_empty() && padding.iter().all(|byte| *byte == 0);
        Some(if is_foreign { Trust::Change } else { Trust::Head { corrupt } })
    }
}

fn head_checksum(range: &[u8], encoded: &[u8], entries: &Entries) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(range);
    hasher.update(&encoded[..encoded.len() - entries.len_bytes() as usize]);
    for stored in entries.iter().filter(|stored| stored.entry.kind.is_mark()) {
        hasher.update(&stored.entry.payload);
    }
    hasher.finalize()
}

/// Fits a head checksum into a header. The result is never 0, which 0.2.0 has written there.
fn shorten(head: u32) -> u16 {
    ((head ^ head >> 16) as u16).max(1)
}

/// Each checksum also depends on the `head` and the index, so that a payload is valid in no other place.
fn entry_checksums(head: u32, entries: &Entries) -> impl Iterator<Item = [u8; CHECKSUM_BYTES]> {
    entries.iter().map(move |stored| {
        let mut hasher = crc32fast::Hasher::new_with_initial(head ^ stored.position.index.0 as u32);
        hasher.update(&stored.entry.payload);
        hasher.finalize().to_le_bytes()
    })
}
