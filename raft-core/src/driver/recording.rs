//! A file format for recording a node's inputs, so that its behaviour can be replayed offline.
//!
//! A recording is a sequence of *parts*. Each part starts with a checkpoint of the node and its
//! disk, followed by the steps and polls since. Any part can therefore be replayed alone, and old
//! parts can be deleted. Periodic digests of the node's state show where a replay diverges.
//!
//! This module only encodes and decodes; the driver manages the files. `docs/reference/recordings.md` specifies
//! the format.

use alloc::{string::String, vec::Vec};
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Happened, MemoryLog};
use crate::{
    Node,
    log::{Entries, stub::stubs},
    options::Revision,
    types::Instant,
    wire::{RECORD_HEADER_BYTES, RecordError, has_corrupt_length, put_record, validate_record},
};

const CHECKPOINT: u8 = b'C';
const RECORD: u8 = b'R';
/// The last byte of every record. It is nonzero, so that a complete record is distinguishable from
/// unwritten, zero-filled space.
const END: u8 = 1;
/// The version of the format, which does not follow the version of the package. It changes only
/// when a stored node can no longer be read.
const FORMAT: &str = "0.1.0";

/// The state at the start of a part of a recording.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The node, which must have no outputs left to poll.
    pub node: Node,
    /// The time on the node's clock.
    pub now: Instant,
    /// The wall-clock time in nanoseconds since the Unix epoch, for aligning the recordings of
    /// several nodes.
    pub unix_ns: u64,
    /// How this part relates to the previous one.
    pub beginning: Beginning,
    /// The contents of the node's disk. When encoded, command payloads are replaced by digests, as
    /// on a witness.
    pub disk: MemoryLog,
}

/// How a part of a recording relates to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Beginning {
    /// The node has just booted from its disk.
    Started,
    /// The part continues exactly where the previous one ends.
    Continued,
    /// Some events between the previous part and this one were not recorded.
    Gap,
}

/// A record that follows the checkpoint in a part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recorded {
    /// The next steps and polls of the node.
    Happened(Vec<Happened>),
    /// The node's [`recording_digest`](Node::recording_digest) at the given time.
    Digest(Instant, u64),
}

impl Checkpoint {
    /// Encodes the checkpoint as the first record of a part.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let disk = without_commands(&self.disk);
        let Self { node, now, unix_ns, beginning, disk: _ } = self;

        // Postcard encodes a tuple like a struct with the same fields, so this decodes as `Self`
        // without the node having to be cloned.
        let checkpoint = (node, now, unix_ns, beginning, disk);
        let newer_options = (node.options().unique_incarnations, node.options().revision);
        encode_record(CHECKPOINT, &(FORMAT, checkpoint, newer_options, node.hints()))
    }
}

impl Recorded {
    /// Encodes the record for appending to a part.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode_record(RECORD, self)
    }
}

fn without_commands(disk: &MemoryLog) -> MemoryLog {
    let mut entries = Entries::EMPTY;
    for run in disk.runs() {
        if entries.push(run.clone()).is_err() {
            break; // Unreachable, because a log has no gaps.
        }
    }

    let hard_state = disk.hard_state().clone();
    let snapshot = disk.snapshot().cloned();
    MemoryLog::restore(hard_state, disk.configuration().clone(), snapshot, stubs(&entries))
        .unwrap_or_else(|_| disk.clone())
}

fn encode_record(tag: u8, value: &impl Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    put_record(tag, &mut out, |out| {
        // Serializing plain data into memory cannot fail.
        out.extend(postcard::to_vec(value).unwrap_or_default());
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
    /// The recording has a format that this release cannot read.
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
            Self::Release { found } => write!(
                f,
                "the recording has the format {found:?}, but this release of raft-core reads the \
                 format {FORMAT:?}; replay it with the release that wrote it"
            ),
            Self::Damaged { at } => {
                write!(f, "the recording is damaged: the record at byte {at} is corrupt")
            }
            Self::Unknown { at } => write!(
                f,
                "cannot decode the record at byte {at}; replay the recording with a build \
                 that matches the server's"
            ),
        }
    }
}

impl core::error::Error for RecordingError {}

/// A reader for one part of a recording.
#[derive(Clone, Debug)]
pub struct Part {
    bytes: Bytes,
    at: usize,
}

impl Part {
    /// Decodes the checkpoint at the start of `bytes`, and returns it with a reader for the
    /// remaining records. Returns `None` if a crash left the checkpoint incomplete.
    ///
    /// # Errors
    /// Returns a [`RecordingError`] if the data is not a recording, is corrupt, or has a format
    /// that this release cannot read.
    pub fn open(bytes: Bytes) -> Result<Option<(Checkpoint, Self)>, RecordingError> {
        let mut part = Self { bytes, at: 0 };
        if part.bytes.first().is_some_and(|first| ![CHECKPOINT, 0].contains(first)) {
            return Err(RecordingError::NotOne);
        }

        let Some(body) = part.read_body(CHECKPOINT)? else { return Ok(None) };
        let mut rest = &body[..];
        let found: String = take(&mut rest)?;
        if found != FORMAT {
            return Err(RecordingError::Release { found });
        }

        let mut checkpoint: Checkpoint = take(&mut rest)?;
        restore_appended(&mut checkpoint.node, rest)?;
        Ok(Some((checkpoint, part)))
    }

    /// Returns the next record, or `None` at the end of the part. A last record that a crash left
    /// incomplete is ignored.
    ///
    /// # Errors
    /// Returns a [`RecordingError`] if the record is corrupt or cannot be decoded.
    pub fn next_record(&mut self) -> Result<Option<Recorded>, RecordingError> {
        let at = self.at;
        self.read_body(RECORD)?.map(|body| decode_body(&body, at)).transpose()
    }

    /// Returns the number of unread bytes. After the last record has been read, this is the size of
    /// any torn record at the end.
    #[must_use]
    pub fn torn_bytes(&self) -> usize {
        self.bytes.len().saturating_sub(self.at)
    }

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

/// Restores the state that follows a checkpoint. Older recordings end before some or all of it.
fn restore_appended(node: &mut Node, mut appended: &[u8]) -> Result<(), RecordingError> {
    let options = node.restored_options();
    options.unique_incarnations = take_optional(&mut appended)?.unwrap_or(false);
    options.revision = take_optional(&mut appended)?.unwrap_or(Revision::First);

    if let Some(hints) = take_optional(&mut appended)? {
        node.restore_hints(hints);
    }
    Ok(())
}

/// Takes a value from the start of `bytes`, which are the unread rest of a part's first record.
fn take<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, RecordingError> {
    let (value, rest) =
        postcard::take_from_bytes(bytes).map_err(|_| RecordingError::Unknown { at: 0 })?;
    *bytes = rest;
    Ok(value)
}

/// Like [`take`], but returns `None` if `bytes` is empty.
fn take_optional<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<Option<T>, RecordingError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    take(bytes).map(Some)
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

fn decode_body<T: DeserializeOwned>(body: &[u8], at: usize) -> Result<T, RecordingError> {
    postcard::from_bytes(body).map_err(|_| RecordingError::Unknown { at })
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{
        Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, LogIndex,
        NodeId, Options, Output,
    };

    /// Returns a recording of a single-voter group that elects itself and commits, together with
    /// the final node.
    fn sample_recording() -> (Vec<u8>, Node) {
        let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new([NodeId(1)]).unwrap();
        let mut log = MemoryLog::new(hard_state.clone(), voters.clone());
        let boot = Boot::new(BootId(1), 7, hard_state, voters);
        let options = Options { unique_incarnations: true, ..Options::default() };
        let mut node = Node::boot(options, boot, Instant(0)).unwrap();
        let checkpoint = Checkpoint {
            node: node.clone(),
            now: Instant(0),
            unix_ns: 5,
            beginning: Beginning::Started,
            disk: log.clone(),
        };
        let mut part = checkpoint.encode();

        let mut inputs = vec![Input::Tick, Input::Propose("x".into()), Input::TakeSnapshot];
        inputs.reverse();
        let mut now = Instant(0);
        while let Some(input) = inputs.pop() {
            now = node.deadline().unwrap_or(now).max(now);
            let mut happened = vec![Happened::Step(now, input.clone())];
            let _refused_is_fine = node.step(now, input);

            let mut polls = 1;
            while let Some(output) = node.poll() {
                polls += 1;
                match output {
                    Output::Persist(write) => {
                        log.write(&write).unwrap();
                        inputs.push(Input::Persisted(write.ack));
                    }
                    Output::Apply(apply) => inputs.push(Input::Applied(apply.last())),
                    _ => {}
                }
            }

            happened.push(Happened::Polls(polls));
            part.extend(Recorded::Happened(happened).encode());
            part.extend(Recorded::Digest(now, node.recording_digest(now)).encode());
        }

        assert!(node.commit() > LogIndex(1), "the node must commit the proposal");
        (part, node)
    }

    #[test]
    fn replaying_a_part_reproduces_the_node() {
        let (bytes, original) = sample_recording();
        let (Checkpoint { mut node, .. }, mut part) = Part::open(bytes.into()).unwrap().unwrap();

        let mut digests = 0;
        while let Some(record) = part.next_record().unwrap() {
            match record {
                Recorded::Happened(happened) => {
                    for event in happened {
                        match event {
                            Happened::Step(now, input) => _ = node.step(now, input),
                            Happened::Polls(count) => (0..count).for_each(|_| _ = node.poll()),
                        }
                    }
                }
                Recorded::Digest(now, digest) => {
                    assert_eq!(node.recording_digest(now), digest);
                    digests += 1;
                }
            }
        }

        assert_eq!(node, original);
        assert_eq!(part.torn_bytes(), 0);
        assert!(digests > 3);
    }

    /// The number of bytes at the end of a recording that the tests treat as its last write.
    const TAIL_BYTES: usize = 60;

    #[derive(Debug, PartialEq)]
    struct Summary {
        records: usize,
        torn_bytes: usize,
    }

    fn read_all(bytes: Vec<u8>) -> Result<Option<Summary>, RecordingError> {
        let Some((_, mut part)) = Part::open(bytes.into())? else { return Ok(None) };
        let mut records = 0;
        while part.next_record()?.is_some() {
            records += 1;
        }
        Ok(Some(Summary { records, torn_bytes: part.torn_bytes() }))
    }

    #[test]
    fn a_truncated_end_is_a_torn_write() {
        let (whole, _) = sample_recording();
        let intact = read_all(whole.clone()).unwrap().unwrap();

        for lost in 1..TAIL_BYTES {
            let torn = read_all(whole[..whole.len() - lost].to_vec()).unwrap().unwrap();
            assert!(torn.records < intact.records, "{lost} bytes short");
            assert!(torn.torn_bytes < TAIL_BYTES, "{lost} bytes short");
        }
    }

    #[test]
    fn a_zeroed_end_is_a_torn_write() {
        let (whole, _) = sample_recording();
        let intact = read_all(whole.clone()).unwrap().unwrap();

        for lost in 1..TAIL_BYTES {
            let mut bytes = whole.clone();
            bytes[whole.len() - lost..].fill(0);
            let torn = read_all(bytes).unwrap().unwrap();
            assert!(torn.records < intact.records, "{lost} bytes never written");
        }
    }

    #[test]
    fn a_flipped_bit_before_the_end_is_an_error() {
        let (whole, _) = sample_recording();

        for at in (0..whole.len() - TAIL_BYTES).step_by(7) {
            let mut corrupt = whole.clone();
            corrupt[at] ^= 0x20;
            assert!(read_all(corrupt).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_file_of_another_type_is_rejected() {
        assert_eq!(read_all(b"hello".to_vec()), Err(RecordingError::NotOne));
    }

    #[test]
    fn an_empty_file_has_no_checkpoint() {
        assert_eq!(read_all(Vec::new()), Ok(None));
    }
}
