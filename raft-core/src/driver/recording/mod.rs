//! A file format for recording what goes into a node and what comes out of it.
//!
//! A recording is a sequence of *parts*. Each part starts with a [`Checkpoint`] of the node and its
//! disk, followed by the [steps](Step) since. Any part can therefore be read alone, and old parts can
//! be deleted. Reading runs no node, so a recording shows the same under every release.
//!
//! This module only encodes and decodes. The driver collects the steps with a [`Tape`](super::Tape),
//! and manages the files. `docs/reference/recordings.md` specifies the format.

mod coder;
mod entries;
mod state;
#[cfg(test)]
mod tests;

use alloc::{string::String, vec::Vec};
use core::fmt;

use bytes::Bytes;

use self::{
    coder::{Coder, get_entries, put_entries},
    entries::KnownEntries,
};
use super::{LogChange, MemoryLog, NodeState, Step};
use crate::{
    HardState, Instant, LogIndex, Node,
    base::cursor::{Cursor, CursorError, put_bytes},
    log::{Entries, stub::stubs},
    wire::{
        RECORD_HEADER_BYTES, RecordError, has_corrupt_length,
        part::{Part as Field, choice},
        put_record, validate_record,
    },
};

const CHECKPOINT: u8 = b'C';
const RECORD: u8 = b'R';
/// The last byte of every record. It is nonzero, so that a complete record is distinguishable from
/// unwritten, zero-filled space.
const END: u8 = 1;
/// The version of the format, which does not follow the version of the package.
const FORMAT: &str = "2";
/// The version of the first format, which holds only inputs.
const INPUTS_ONLY_FORMAT: &str = "0.1.0";

/// The state at the start of a part of a recording.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checkpoint {
    /// The time on the node's clock.
    pub now: Instant,
    /// The wall-clock time in nanoseconds since the Unix epoch, for aligning the recordings of
    /// several nodes.
    pub unix_ns: u64,
    /// How this part relates to the previous one.
    pub beginning: Beginning,
    /// The node's state.
    pub state: NodeState,
    /// The hard state on the node's disk.
    pub hard_state: HardState,
    /// The index before the first entry on the disk.
    pub base: LogIndex,
    /// The entries on the disk. When encoded, command payloads are replaced by digests, as on a
    /// witness.
    pub entries: Entries,
    /// The entries in the node's memory that may not be on the disk yet.
    pub unwritten: LogChange,
}

/// How a part of a recording relates to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beginning {
    /// The node has just booted from its disk.
    Started,
    /// The part continues exactly where the previous one ends.
    Continued,
    /// Some events between the previous part and this one were not recorded.
    Gap,
}

choice!(Beginning {
    0 => Started {},
    1 => Continued {},
    2 => Gap {},
});

impl Checkpoint {
    /// Returns the checkpoint of `node`, which must have no outputs left to poll. `disk` must have
    /// its whole log in memory.
    #[must_use]
    pub fn new(
        node: &Node,
        disk: &MemoryLog,
        now: Instant,
        unix_ns: u64,
        beginning: Beginning,
    ) -> Self {
        let mut entries = Entries::EMPTY;
        for run in disk.runs() {
            if entries.push(run.clone()).is_err() {
                break; // Unreachable, because a log has no gaps.
            }
        }

        Self {
            now,
            unix_ns,
            beginning,
            state: NodeState::of(node),
            hard_state: disk.hard_state().clone(),
            base: disk.first().prev(),
            entries,
            unwritten: LogChange::of(node, node.durable().min(disk.last().index).next()),
        }
    }

    /// Returns the index of the last entry on the disk, or [`Checkpoint::base`] if it has none.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        self.entries.last().map_or(self.base, |last| last.index)
    }

    /// Encodes the checkpoint as the first record of a part.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode_record(CHECKPOINT, |out| {
            put_bytes(out, FORMAT.as_bytes());
            self.now.put(out);
            self.unix_ns.put(out);
            self.beginning.put(out);
            state::put(&self.state, None, out);
            self.hard_state.put(out);

            let known = &mut KnownEntries::default();
            self.base.put(out);
            put_entries(known, &stubs(&self.entries), out);
            self.unwritten.from.put(out);
            known.put(self.unwritten.entries.iter().map(|(at, entry)| (*at, entry)), out);
        })
    }

    /// Decodes the fields after the version of the format.
    fn decode(cursor: &mut Cursor) -> Result<Self, CursorError> {
        let known = &mut KnownEntries::default();
        Ok(Self {
            now: Field::get(cursor)?,
            unix_ns: Field::get(cursor)?,
            beginning: Field::get(cursor)?,
            state: state::get(None, cursor)?,
            hard_state: Field::get(cursor)?,
            base: Field::get(cursor)?,
            entries: get_entries(known, cursor)?,
            unwritten: LogChange { from: Field::get(cursor)?, entries: known.get(cursor)? },
        })
    }
}

/// The encoder of the records that follow the checkpoint of one part.
#[derive(Debug)]
pub struct Encoder(Coder);

impl Encoder {
    /// Creates the encoder for the part that starts with `checkpoint`.
    #[must_use]
    pub fn after(checkpoint: &Checkpoint) -> Self {
        Self(Coder::new(checkpoint.now, checkpoint.state.clone()))
    }

    /// Encodes the next `steps` as one record. Append every record to the part, because later ones
    /// refer to it.
    pub fn encode(&mut self, steps: &[Step]) -> Vec<u8> {
        encode_record(RECORD, |out| steps.iter().for_each(|step| self.0.put_step(step, out)))
    }
}

fn encode_record(tag: u8, body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    put_record(tag, &mut out, |out| {
        body(out);
        out.push(END);
    });
    out
}

/// The error returned when a recording cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordingError {
    /// The data does not start with a checkpoint.
    NotOne,
    /// The recording is of release 0.2.0 or earlier. It holds only inputs, so only the node of 0.2.0
    /// can tell what came out. `docs/reference/recordings.md` shows how to convert it.
    InputsOnly,
    /// The recording has a format that this release does not know.
    Release {
        /// The format version of the recording.
        found: String,
    },
    /// A record is corrupt.
    Damaged {
        /// The byte offset of the record.
        at: usize,
    },
    /// A record is intact, but cannot be decoded.
    Unknown {
        /// The byte offset of the record.
        at: usize,
    },
}

impl fmt::Display for RecordingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOne => f.write_str(
                "the file is not part of a recording, because it does not start with a \
                 checkpoint",
            ),
            Self::InputsOnly => f.write_str(
                "the recording is of release 0.2.0 or earlier and holds only inputs, so the \
                 `import` of 0.2.0 must convert it to a trace",
            ),
            Self::Release { found } => write!(
                f,
                "the recording has the format {found:?}, but this release of raft-core reads the \
                 format {FORMAT:?}; read it with the release that wrote it"
            ),
            Self::Damaged { at } => {
                write!(f, "the recording is damaged: the record at byte {at} is corrupt")
            }
            Self::Unknown { at } => write!(
                f,
                "cannot decode the record at byte {at}; read the recording with a build \
                 that matches the server's"
            ),
        }
    }
}

impl core::error::Error for RecordingError {}

/// A reader for one part of a recording.
#[derive(Clone, Debug)]
pub struct Part {
    records: Records,
    coder: Coder,
}

impl Part {
    /// Decodes the checkpoint at the start of `bytes`, and returns it with a reader for the
    /// remaining records. Returns `None` if a crash left the checkpoint incomplete.
    ///
    /// # Errors
    /// Returns a [`RecordingError`] if the data is not a recording, is corrupt, or has a format
    /// that this release cannot read.
    pub fn open(bytes: Bytes) -> Result<Option<(Checkpoint, Self)>, RecordingError> {
        if bytes.first().is_some_and(|first| ![CHECKPOINT, 0].contains(first)) {
            return Err(RecordingError::NotOne);
        }

        let mut records = Records { bytes, at: 0 };
        let Some(body) = records.read_body(CHECKPOINT)? else { return Ok(None) };
        let cursor = &mut Cursor::new(body);
        let unknown = |_| RecordingError::Unknown { at: 0 };
        let found = cursor.bytes(usize::MAX).map_err(unknown)?;
        match &*String::from_utf8_lossy(&found) {
            FORMAT => {}
            INPUTS_ONLY_FORMAT => return Err(RecordingError::InputsOnly),
            found => return Err(RecordingError::Release { found: found.into() }),
        }

        let checkpoint = Checkpoint::decode(cursor).map_err(unknown)?;
        let coder = Coder::new(checkpoint.now, checkpoint.state.clone());
        Ok(Some((checkpoint, Self { records, coder })))
    }

    /// Returns the steps of the next record, or `None` at the end of the part. A last record that a
    /// crash left incomplete is ignored.
    ///
    /// # Errors
    /// Returns a [`RecordingError`] if the record is corrupt or cannot be decoded.
    pub fn next_steps(&mut self) -> Result<Option<Vec<Step>>, RecordingError> {
        let at = self.records.at;
        let Some(body) = self.records.read_body(RECORD)? else { return Ok(None) };

        let cursor = &mut Cursor::new(body);
        let mut steps = Vec::new();
        while !cursor.is_empty() {
            steps.push(self.coder.get_step(cursor).map_err(|_| RecordingError::Unknown { at })?);
        }
        Ok(Some(steps))
    }

    /// Returns the number of unread bytes. After the last record has been read, this is the size of
    /// any torn record at the end.
    #[must_use]
    pub fn torn_bytes(&self) -> usize {
        self.records.bytes.len().saturating_sub(self.records.at)
    }
}

/// The records of a part, and the offset of the next one.
#[derive(Clone, Debug)]
struct Records {
    bytes: Bytes,
    at: usize,
}

impl Records {
    fn read_body(&mut self, tag: u8) -> Result<Option<Bytes>, RecordingError> {
        let rest = self.bytes.slice(self.at.min(self.bytes.len())..);
        let is_zero_from =
            |from: usize| rest.get(from..).unwrap_or_default().iter().all(|byte| *byte == 0);

        let end = match validate_record(tag, &rest) {
            Ok(valid) => valid.end,
            Err(RecordError::Short { .. } | RecordError::Checksum)
                if has_corrupt_length(&rest, RECORD) =>
            {
                return Err(RecordingError::Damaged { at: self.at });
            }
            Err(RecordError::Short { .. }) => return Ok(None),
            Err(RecordError::Tag { found: 0 }) if is_zero_from(0) => return Ok(None),
            // A zero-filled end means that the last record was only partly written.
            Err(RecordError::Checksum) if is_zero_from(last_byte(&rest)) => return Ok(None),
            Err(RecordError::Tag { .. } | RecordError::Checksum) => {
                return Err(RecordingError::Damaged { at: self.at });
            }
            Err(_) => return Err(RecordingError::Unknown { at: self.at }),
        };

        self.at = self.at.saturating_add(end);
        Ok(Some(rest.slice(RECORD_HEADER_BYTES..end.saturating_sub(1))))
    }
}

/// Returns the offset of the last byte of the record at the start of `bytes`, according to its
/// header.
fn last_byte(bytes: &[u8]) -> usize {
    let length = match bytes.first_chunk::<8>() {
        Some(&[_tag, _format, _, _, length @ ..]) => u32::from_le_bytes(length),
        None => 0,
    };
    RECORD_HEADER_BYTES.saturating_add(length as usize).saturating_sub(1)
}
