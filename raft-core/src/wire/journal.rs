//! The record formats of a journal file: a header record, followed by write records.
//!
//! After a crash, recovery must distinguish a torn write from later corruption. Each record is
//! therefore preceded by its length and the complement of that length, which show its extent even
//! if the rest is missing. Each write record states which earlier records were already durable, and
//! ends with its own nonzero sequence number, so zeros at its end show that it was never completed.

use alloc::{boxed::Box, vec::Vec};

use bytes::Bytes;

use super::{
    part::{Fields, Part, fields},
    record::{
        FORMAT, RECORD_BYTES_MAX, RECORD_HEADER_BYTES, RecordError, get_fields, put_record,
        validate_record,
    },
};
use crate::{
    base::cursor::{Cursor, CursorError, put_bytes, put_u64},
    log::Entries,
    membership::configuration::Configuration,
    output::Persist,
    snapshot::stored::StoredSnapshot,
    storage::HardState,
    types::{BootId, LogIndex},
};

const HEAD: u8 = b'j';
const WRITE: u8 = b'w';

/// The first record of a journal file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct JournalHead {
    /// The file's unique, pseudo-random id.
    pub(crate) file: u64,
    /// The id of the boot that wrote the file.
    pub(crate) boot: BootId,
    /// The disk's initial configuration.
    pub(crate) configuration: Configuration,
    pub(crate) hard_state: HardState,
    /// The valid snapshots, in ascending order of index.
    pub(crate) snapshots: Vec<StoredSnapshot>,
    /// The index after which this file's entries start.
    pub(crate) base: LogIndex,
    /// The number of following write records that were synced together with this header.
    pub(crate) writes: u64,
}

/// The changes of one [`Persist`], or one part of them if they span several records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct JournalWrite {
    /// The id of the file that the record was written to.
    pub(crate) file: u64,
    /// A durable snapshot that becomes the newest one.
    pub(crate) snapshot: Option<StoredSnapshot>,
    /// Whether to empty the log so that it continues after the snapshot.
    pub(crate) empty_log: bool,
    /// The index from which, inclusive, to truncate the log.
    pub(crate) cut: Option<LogIndex>,
    pub(crate) entries: Entries,
    pub(crate) hard_state: Option<HardState>,
    /// Whether the next record continues this write.
    pub(crate) more: bool,
    /// All records up to this sequence number were durable before this record was written. In the
    /// first write of a segment, it is the number of the previous segment's last write, or 0 if
    /// that is unknown.
    pub(crate) after: u64,
    /// The record's sequence number within its file, starting at 1.
    pub(crate) number: u64,
}

/// One record of a journal file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JournalRecord {
    Head(Box<JournalHead>),
    Write(Box<JournalWrite>),
}

fields!(JournalHead {
    file;
    boot;
    configuration;
    hard_state;
    snapshots;
    base;
    writes;
});
fields!(JournalWrite {
    file;
    snapshot;
    empty_log;
    cut;
    entries;
    hard_state;
    more;
    after;
    number;
});

/// Embeds the hard state as a nested record, so that its format is versioned independently.
impl Part for HardState {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.encode());
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Self::decode(cursor.bytes(RECORD_BYTES_MAX)?).map_err(|_| CursorError::Value)
    }
}

impl Part for StoredSnapshot {
    fn put(&self, out: &mut Vec<u8>) {
        self.stage.put(out);
        Part::put(&self.meta, out);
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Ok(Self { stage: Part::get(cursor)?, meta: Part::get(cursor)? })
    }
}

impl Part for Vec<StoredSnapshot> {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len() as u64);
        for snapshot in self {
            snapshot.put(out);
        }
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        let count = cursor.count(RECORD_HEADER_BYTES, usize::MAX)?;
        (0..count).map(|_| StoredSnapshot::get(cursor)).collect()
    }
}

impl JournalWrite {
    pub(crate) fn of(write: &Persist) -> Self {
        let published = write.snapshot();
        Self {
            snapshot: published
                .map(|publish| StoredSnapshot { stage: publish.stage, meta: publish.meta.clone() }),
            empty_log: published.is_some_and(|publish| !publish.keep_log),
            cut: write.truncate_from(),
            entries: write.entries.clone(),
            hard_state: write.hard_state().cloned(),
            ..Self::default()
        }
    }

    /// Returns the bytes that appear at offset [`BODY_AT`] of every record of the file with this
    /// id.
    pub(crate) fn mark_of(file: u64) -> Vec<u8> {
        let mut out = Vec::new();
        put_u64(&mut out, file);
        out
    }
}

/// The size of the prefix before each record: its length, and the bitwise complement of that
/// length.
pub(crate) const FRAME_BYTES: usize = 8;
/// The offset of a record's fields from the start of its prefix.
pub(crate) const BODY_AT: usize = FRAME_BYTES + RECORD_HEADER_BYTES;
/// The alignment of records, which keeps a length prefix from spanning two sectors.
pub(crate) const ALIGNMENT: usize = 8;

/// The reason why a record could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameReadError {
    /// The record is truncated or corrupt. `end` is its end offset, the end of the length prefix if that
    /// prefix is truncated, or `None` if the prefix is corrupt.
    Broken { end: Option<usize> },
    /// The record is intact, but has an unknown kind or format, or invalid contents.
    Unknown(RecordError),
}

impl JournalRecord {
    /// Appends a header record with its length prefix.
    pub(crate) fn put_head(head: &JournalHead, out: &mut Vec<u8>) {
        put_framed(HEAD, out, |out| head.put(FORMAT, out));
    }

    /// Appends a write record with its length prefix.
    pub(crate) fn put_write(write: &JournalWrite, out: &mut Vec<u8>) {
        put_framed(WRITE, out, |out| write.put(FORMAT, out));
    }

    /// Whether the record whose frame begins at `at` has the tag of a file's first record.
    pub(crate) fn is_head(file: &[u8], at: usize) -> bool {
        file.get(at.saturating_add(FRAME_BYTES)) == Some(&HEAD)
    }

    /// Decodes the record whose prefix starts at offset `at`, and returns it with its end offset.
    /// The record's data is copied out of `file`.
    pub(crate) fn read(file: &[u8], at: usize) -> Result<(Self, usize), FrameReadError> {
        let rest = file.get(at..).unwrap_or_default();
        let Some((frame, rest)) = rest.split_first_chunk::<FRAME_BYTES>() else {
            return Err(FrameReadError::Broken { end: Some(at.saturating_add(FRAME_BYTES)) });
        };
        let [l0, l1, l2, l3, complement @ ..] = *frame;
        let length = u32::from_le_bytes([l0, l1, l2, l3]);
        if length != !u32::from_le_bytes(complement) {
            return Err(FrameReadError::Broken { end: None });
        }

        let end = at.saturating_add(FRAME_BYTES).saturating_add(length as usize);
        let broken = FrameReadError::Broken { end: Some(end) };
        let record = rest.get(..length as usize).ok_or(broken)?;
        let tag = record.first().copied().unwrap_or_default();
        let format = match validate_record(tag, record) {
            Ok(valid) => valid.format,
            Err(RecordError::Short { .. } | RecordError::Checksum) => return Err(broken),
            Err(why) => return Err(FrameReadError::Unknown(why)),
        };

        let record = Bytes::copy_from_slice(record);
        let decoded = match tag {
            HEAD => {
                get_fields(format, "JournalHead", record).map(|head| Self::Head(Box::new(head)))
            }
            WRITE => {
                get_fields(format, "JournalWrite", record).map(|write| Self::Write(Box::new(write)))
            }
            found => Err(RecordError::Tag { found }),
        };
        Ok((decoded.map_err(FrameReadError::Unknown)?, end))
    }
}

fn put_framed(tag: u8, out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; FRAME_BYTES]);
    put_record(tag, out, body);

    // A record above 4 GiB could not be read back, but real records are far smaller.
    let length = out.len().saturating_sub(start).saturating_sub(FRAME_BYTES);
    let length = u32::try_from(length).unwrap_or(u32::MAX);
    let frame = [length.to_le_bytes(), (!length).to_le_bytes()];
    let placeholder = out.get_mut(start..).unwrap_or(&mut []);
    for (to, from) in placeholder.iter_mut().zip(frame.as_flattened()) {
        *to = *from;
    }

    out.resize(out.len().next_multiple_of(ALIGNMENT), 0);
}
