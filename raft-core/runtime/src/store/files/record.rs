//! The records in a segment.
//!
//! A record is a header and a body, padded to a multiple of 8 bytes. The header's checksum also
//! covers the segment's secret key and the record's offset, so neither a payload that looks like a
//! record nor a record at the wrong place is accepted.

use std::ops::RangeInclusive;

use raft_core::{Entries, GroupId, LogIndex};

use super::entry_body::{EntryBody, EntryChecksums};
use crate::store::{Update, dir::u64_at, entries::pieces};

pub(super) const HEADER_BYTES: usize = 32;
pub(super) const ALIGNMENT: usize = 8;

/// The positions of the fields in a header.
mod field {
    use std::ops::Range;

    pub(super) const CHECKSUM: Range<usize> = 0..4;
    pub(super) const BODY_CHECKSUM: Range<usize> = 4..8;
    pub(super) const BODY_BYTES: Range<usize> = 8..12;
    pub(super) const KIND: usize = 12;
    pub(super) const IS_LAST: usize = 13;
    pub(super) const HEAD_CHECKSUM: Range<usize> = 14..16;
    pub(super) const GROUP: Range<usize> = 16..24;
    pub(super) const SAVE_START: Range<usize> = 24..32;
}

// The kinds of records.
const REMOVE: u8 = 1;
const STATE: u8 = 2;
const TRUNCATE: u8 = 3;
const COMPACT: u8 = 4;
const ENTRIES: u8 = 5;
const CHECKSUMMED_ENTRIES: u8 = 6;

/// The effect of a record on its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Remove,
    State,
    Truncate(LogIndex),
    Compact(LogIndex),
    /// Stores the entries from the first to the second index, replacing earlier copies.
    Entries(LogIndex, LogIndex),
}

/// How much of a record's body can be trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    Everything,
    /// The entries, except for the commands at the `corrupt` indexes.
    Head {
        corrupt: Vec<RangeInclusive<LogIndex>>,
    },
    /// Only the record's [`Change`].
    Change,
}

/// A record without its body.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) group: GroupId,
    pub(super) change: Change,
    pub(super) trust: Trust,
    /// The record's range of bytes in its segment.
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Record {
    /// Returns the indexes of the record's entries that cannot be read, in ascending order.
    pub(super) fn corrupt_entries(&self) -> Vec<RangeInclusive<LogIndex>> {
        match (&self.trust, self.change) {
            (Trust::Head { corrupt }, _) => corrupt.clone(),
            (Trust::Change, Change::Entries(first, last)) => vec![first..=last],
            _ => Vec::new(),
        }
    }
}

/// A header whose checksum matches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    /// The offset of the first record of the same save. Everything before it was durable.
    pub(super) save_start: u64,
    /// Whether the record completes its save.
    pub(super) is_last: bool,
    offset: u64,
    group: GroupId,
    kind: u8,
    body_bytes: u32,
    body_checksum: u32,
    /// 0 in other records than those of entries, and in those that 0.2.0 has written.
    head_checksum: u16,
}

fn header_checksum(key: u64, offset: u64, header: &[u8]) -> u32 {
    let mut covered = [0; 16 + HEADER_BYTES - field::CHECKSUM.end];
    covered[..8].copy_from_slice(&key.to_le_bytes());
    covered[8..16].copy_from_slice(&offset.to_le_bytes());
    covered[16..].copy_from_slice(&header[field::CHECKSUM.end..HEADER_BYTES]);
    crc32fast::hash(&covered)
}

impl Header {
    /// Decodes the header at the start of `bytes`, which were read from `offset`.
    pub(super) fn read(key: u64, offset: u64, bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..HEADER_BYTES)?;
        let u32_at = |at| u64_at(bytes, at) as u32;

        let save_start = u64_at(bytes, field::SAVE_START.start);
        let is_valid = (1..=offset).contains(&save_start)
            && u32_at(field::CHECKSUM.start) == header_checksum(key, offset, bytes);

        is_valid.then(|| Self {
            save_start,
            is_last: bytes[field::IS_LAST] != 0,
            offset,
            group: GroupId(u64_at(bytes, field::GROUP.start)),
            kind: bytes[field::KIND],
            body_bytes: u32_at(field::BODY_BYTES.start),
            body_checksum: u32_at(field::BODY_CHECKSUM.start),
            head_checksum: u32_at(field::HEAD_CHECKSUM.start) as u16,
        })
    }

    /// Returns the size of the whole record.
    pub(super) fn record_bytes(&self) -> u64 {
        (HEADER_BYTES as u64 + u64::from(self.body_bytes)).next_multiple_of(ALIGNMENT as u64)
    }

    /// Verifies the record at the start of `bytes`, and returns it with its state or encoded
    /// entries. Returns `None` if the record is incomplete, or so corrupt that its effect is unknown.
    pub(super) fn record<'a>(&self, bytes: &'a [u8]) -> Option<(Record, &'a [u8])> {
        let padded = bytes.get(HEADER_BYTES..usize::try_from(self.record_bytes()).ok()?)?;
        let (body, padding) = padded.split_at(self.body_bytes as usize);
        let is_intact = crc32fast::hash(padded) == self.body_checksum;
        let index = LogIndex(u64_at(body, 0));

        let (change, trust, data) = match self.kind {
            REMOVE if is_intact => (Change::Remove, Trust::Everything, body),
            STATE if is_intact => (Change::State, Trust::Everything, body),
            STATE => (Change::State, Trust::Change, body),
            TRUNCATE if is_intact => (Change::Truncate(index), Trust::Everything, body),
            COMPACT if is_intact => (Change::Compact(index), Trust::Everything, body),
            ENTRIES | CHECKSUMMED_ENTRIES => {
                let checksums = if self.kind == ENTRIES {
                    EntryChecksums::Absent
                } else {
                    EntryChecksums::Present
                };
                let body = EntryBody::split(body, checksums)?;
                let trust = if is_intact {
                    Trust::Everything
                } else {
                    body.examine(self.head_checksum, padding)?
                };
                (Change::Entries(body.first(), body.last()), trust, body.encoded)
            }
            _ => return None,
        };

        let end = self.offset + self.record_bytes();
        Some((Record { group: self.group, change, trust, start: self.offset, end }, data))
    }
}

/// The records of one save, encoded for a single write.
#[derive(Default)]
pub(super) struct Save {
    pub(super) bytes: Vec<u8>,
    /// The records, with offsets into `bytes` until [`Save::seal`] is called.
    pub(super) records: Vec<Record>,
    /// Whether a body exceeds the limit of the format, so that the save must not be written.
    pub(super) is_too_large: bool,
    pub(super) entry_checksums: EntryChecksums,
}

impl Save {
    /// The size of the buffer that is kept between saves.
    const KEPT_BYTES: usize = 4 << 20;

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(Self::KEPT_BYTES);
        self.records.clear();
        self.is_too_large = false;
    }

    pub(super) fn add_update(&mut self, update: &Update) {
        let group = update.group;
        if update.remove {
            self.add(group, REMOVE, Change::Remove, |_| {});
        }
        if let Some(state) = &update.state {
            self.add_state(group, state);
        }
        if let Some(from) = update.truncate_from {
            self.add(group, TRUNCATE, Change::Truncate(from), |out| put_index(from, out));
        }
        if let Some(upto) = update.compact_to {
            self.add(group, COMPACT, Change::Compact(upto), |out| put_index(upto, out));
        }
        self.add_entries(group, &update.entries);
    }

    pub(super) fn add_state(&mut self, group: GroupId, state: &[u8]) {
        self.add(group, STATE, Change::State, |out| out.extend_from_slice(state));
    }

    pub(super) fn add_entries(&mut self, group: GroupId, entries: &Entries) {
        let entry_checksums = self.entry_checksums;
        let kind = match entry_checksums {
            EntryChecksums::Present => CHECKSUMMED_ENTRIES,
            EntryChecksums::Absent => ENTRIES,
        };

        for piece in pieces(entries) {
            let Some((first, last)) = piece.first().zip(piece.last()) else { continue };
            let start = self.bytes.len();
            let mut checksum = 0;
            self.add(group, kind, Change::Entries(first, last.index), |out| {
                checksum = EntryBody::write(&piece, entry_checksums, out);
            });
            self.bytes[start..][field::HEAD_CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
        }
    }

    fn add(&mut self, group: GroupId, kind: u8, change: Change, body: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; HEADER_BYTES]);
        body(&mut self.bytes);
        let len = u32::try_from(self.bytes.len() - start - HEADER_BYTES);
        self.is_too_large |= len.is_err();
        self.bytes.resize(self.bytes.len().next_multiple_of(ALIGNMENT), 0);

        let (header, padded) = self.bytes[start..].split_at_mut(HEADER_BYTES);
        header[field::BODY_CHECKSUM].copy_from_slice(&crc32fast::hash(padded).to_le_bytes());
        header[field::BODY_BYTES].copy_from_slice(&len.unwrap_or_default().to_le_bytes());
        header[field::KIND] = kind;
        header[field::GROUP].copy_from_slice(&group.0.to_le_bytes());

        let end = self.bytes.len() as u64;
        self.records.push(Record {
            group,
            change,
            trust: Trust::Everything,
            start: start as u64,
            end,
        });
    }

    /// Completes the headers for a write at `offset` of the segment with `key`.
    pub(super) fn seal(&mut self, key: u64, offset: u64) {
        let len = self.bytes.len() as u64;
        for record in &mut self.records {
            let header = &mut self.bytes[record.start as usize..];
            header[field::IS_LAST] = u8::from(record.end == len);
            header[field::SAVE_START].copy_from_slice(&offset.to_le_bytes());

            record.start += offset;
            record.end += offset;
            let checksum = header_checksum(key, record.start, header);
            header[field::CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
        }
    }
}

fn put_index(index: LogIndex, out: &mut Vec<u8>) {
    out.extend_from_slice(&index.0.to_le_bytes());
}
