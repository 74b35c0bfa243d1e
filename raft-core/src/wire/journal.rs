//! The records of a journal: what its file begins with, and the writes that follow.
//!
//! A file of records must tell, after a crash, a write that was cut short from one that was damaged
//! later. So the length of each stands before it twice, which shows how far it goes even if nothing
//! else is left. A write says up to which number everything was durable before it, and ends with its
//! own number: it never ends with a byte of 0, and a stretch of zeros that reaches its end was never
//! written.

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
    snapshot::{meta::SnapshotMeta, stored::StoredSnapshot},
    storage::HardState,
    types::{BootId, LogIndex},
};

const HEAD: u8 = b'j';
const WRITE: u8 = b'w';

/// The first record of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct JournalHead {
    /// A number that no other file has.
    pub(crate) file: u64,
    /// The boot that wrote it.
    pub(crate) boot: BootId,
    /// What the disk was born with.
    pub(crate) configuration: Configuration,
    pub(crate) hard_state: HardState,
    /// Ascending.
    pub(crate) snapshots: Vec<StoredSnapshot>,
    /// The log goes on above this index.
    pub(crate) base: LogIndex,
    /// So many writes follow that belong to what the file begins with.
    pub(crate) writes: u64,
}

/// What one [`Persist`] changes, or a part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct JournalWrite {
    /// Of the file it was written to.
    pub(crate) file: u64,
    /// Durable from now on, and newer than all others.
    pub(crate) snapshot: Option<StoredSnapshot>,
    /// The log is emptied and goes on above the snapshot.
    pub(crate) empty_log: bool,
    /// This index and all above it go.
    pub(crate) cut: Option<LogIndex>,
    pub(crate) entries: Entries,
    pub(crate) hard_state: Option<HardState>,
    /// The next record belongs to the same write.
    pub(crate) more: bool,
    /// Everything up to this number was durable before this was written. In the first write of a
    /// segment, it is the number of the previous segment's last write, or 0 if that is unknown.
    pub(crate) after: u64,
    /// Counts the writes of a file from 1.
    pub(crate) number: u64,
}

/// A record of a journal.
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

/// A record inside: its format counts apart from what is around it.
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
        put_bytes(out, &self.meta.encode());
    }
    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        let stage = Part::get(cursor)?;
        let meta = SnapshotMeta::decode(cursor.bytes(RECORD_BYTES_MAX)?);
        Ok(Self { stage, meta: meta.map_err(|_| CursorError::Value)? })
    }
}

impl Part for Vec<StoredSnapshot> {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len() as u64);
        self.iter().for_each(|snapshot| snapshot.put(out));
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

    /// What stands [`BODY_AT`] bytes behind the start of each write to this file.
    pub(crate) fn mark_of(file: u64) -> Vec<u8> {
        let mut out = Vec::new();
        put_u64(&mut out, file);
        out
    }
}

/// Before each record: its length, and its length with all bits flipped.
pub(crate) const FRAME_BYTES: usize = 8;
/// Where the fields of a record begin, counted from its frame.
pub(crate) const BODY_AT: usize = FRAME_BYTES + RECORD_HEADER_BYTES;
/// Records begin at multiples of this, so that no frame is ever on two sectors.
pub(crate) const ALIGNMENT: usize = 8;

/// Why there is no record to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameReadError {
    /// It is not whole. `end` is where it should end, if its frame still says so.
    Broken { end: Option<usize> },
    /// It is whole, and of a kind or format that is not known here, or without meaning.
    Unknown(RecordError),
}

impl JournalRecord {
    /// Appends the first record of a file, in its frame.
    pub(crate) fn put_head(head: &JournalHead, out: &mut Vec<u8>) {
        put_framed(HEAD, out, |out| head.put(FORMAT, out));
    }

    /// Appends a write, in its frame.
    pub(crate) fn put_write(write: &JournalWrite, out: &mut Vec<u8>) {
        put_framed(WRITE, out, |out| write.put(FORMAT, out));
    }

    /// Whether the record whose frame begins at `at` has the tag of a file's first record.
    pub(crate) fn is_head(file: &[u8], at: usize) -> bool {
        file.get(at.saturating_add(FRAME_BYTES)) == Some(&HEAD)
    }

    /// Reads the record whose frame begins at `at`, and says where it ends. What it holds shares
    /// nothing with `file`.
    pub(crate) fn read(file: &[u8], at: usize) -> Result<(Self, usize), FrameReadError> {
        let rest = file.get(at..).unwrap_or_default();
        let Some((frame, rest)) = rest.split_first_chunk::<FRAME_BYTES>() else {
            return Err(FrameReadError::Broken { end: Some(at.saturating_add(FRAME_BYTES)) });
        };
        let [l0, l1, l2, l3, flipped @ ..] = *frame;
        let length = u32::from_le_bytes([l0, l1, l2, l3]);
        if length != !u32::from_le_bytes(flipped) {
            return Err(FrameReadError::Broken { end: None });
        }
        let end = at.saturating_add(FRAME_BYTES).saturating_add(length as usize);
        let broken = FrameReadError::Broken { end: Some(end) };
        let record = rest.get(..length as usize).ok_or(broken)?;
        let tag = record.first().copied().unwrap_or_default();
        let format = match validate_record(tag, record) {
            Ok((format, _)) => format,
            Err(RecordError::Short { .. } | RecordError::Checksum) => return Err(broken),
            Err(why) => return Err(FrameReadError::Unknown(why)),
        };
        let record = Bytes::copy_from_slice(record);
        let read = match tag {
            HEAD => {
                get_fields(format, "JournalHead", record).map(|head| Self::Head(Box::new(head)))
            }
            WRITE => {
                get_fields(format, "JournalWrite", record).map(|write| Self::Write(Box::new(write)))
            }
            found => Err(RecordError::Tag { found }),
        };
        read.map(|read| (read, end)).map_err(FrameReadError::Unknown)
    }
}

fn put_framed(tag: u8, out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; FRAME_BYTES]);
    put_record(tag, out, body);
    // A longer one could not be read back; no value of ours comes near that.
    let length = out.len().saturating_sub(start).saturating_sub(FRAME_BYTES);
    let length = u32::try_from(length).unwrap_or(u32::MAX);
    let frame = [length.to_le_bytes(), (!length).to_le_bytes()];
    let room = out.get_mut(start..).unwrap_or(&mut []);
    for (to, from) in room.iter_mut().zip(frame.as_flattened()) {
        *to = *from;
    }
    out.resize(out.len().next_multiple_of(ALIGNMENT), 0);
}
