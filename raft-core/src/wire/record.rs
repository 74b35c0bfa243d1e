//! The record format for storing hard states, snapshot metadata and log entries.
//!
//! Each record has a type tag, a format version, a length and a checksum. Decoding distinguishes
//! truncation, corruption and a newer format, because each needs a different response. In
//! particular, a corrupt hard state must never be treated as "no vote", and corruption in the
//! middle of a log must never be treated as its end.

use alloc::{boxed::Box, vec::Vec};
use core::fmt;

use bytes::{Buf, Bytes};

use super::{
    checksum::checksum,
    encode::Explained,
    part::{Fields, Part, PartError, choice, fields},
};
use crate::{
    base::{
        cursor::{Cursor, CursorError, put_bytes},
        lazy::Lazy,
    },
    log::{Entry, EntryKind},
    membership::{configuration::Configuration, disks::Bindings},
    settings::Settings,
    snapshot::meta::SnapshotMeta,
    storage::{DisableReason, HardState},
    types::{DiskId, LogIndex, LogPosition},
};

/// The size of a record header in bytes: tag, format, two reserved zero bytes, body length and
/// checksum.
pub const RECORD_HEADER_BYTES: usize = 16;
/// The maximum size in bytes of a nested record, such as snapshot metadata inside a message.
pub(crate) const RECORD_BYTES_MAX: usize = 1 << 20;
/// The first format version, which is the only one of most records.
pub(super) const FORMAT: u8 = 1;
/// The newest format version of the hard state. Each hard state is written in the oldest format
/// that can represent it.
const HARD_STATE_FORMAT: u8 = 4;
/// The newest format version of a snapshot transfer message.
pub(super) const CHUNK_FORMAT: u8 = 2;

pub(super) const CHUNK: u8 = b'c';
const HARD_STATE: u8 = b'h';
const SNAPSHOT_META: u8 = b's';
const ENTRY: u8 = b'e';

/// The error returned when a record cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum RecordError {
    /// The record is truncated. At the end of a log this is a torn write, and anywhere else it is
    /// corruption.
    Short {
        /// The number of bytes required.
        needed: usize,
        /// The number of bytes given, or 0 if the rest of a log contains only zeros.
        found: usize,
    },
    /// There are extra bytes after the record.
    Trailing {
        /// The size of the record in bytes.
        record: usize,
        /// The number of bytes given.
        found: usize,
    },
    /// The first byte is not the tag of the expected record type.
    Tag {
        /// The byte that was found.
        found: u8,
    },
    /// The checksum does not match, so the record is corrupt. Treat the disk as having lost
    /// acknowledged data.
    Checksum,
    /// The record has an unknown format version. Run the newer release that wrote it.
    Format {
        /// The record's format version.
        found: u8,
    },
    /// A field is malformed, although the checksum matches.
    Field {
        /// The names of the record and the field.
        part: &'static str,
        /// The byte offset in the record.
        at: usize,
        /// The defect in the field.
        fault: CursorError,
    },
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short { needed, found } => {
                write!(f, "the record is truncated: expected {needed} bytes, found {found}")
            }
            Self::Trailing { record, found } => {
                write!(
                    f,
                    "the record is {record} bytes long, but {found} bytes were passed; pass \
                     exactly one record"
                )
            }
            Self::Tag { found } => {
                write!(
                    f,
                    "the record has the unexpected tag {found:#04x}; it is corrupt or of \
                     another type"
                )
            }
            Self::Checksum => f.write_str("checksum mismatch: the record is corrupt"),
            Self::Format { found } => {
                write!(
                    f,
                    "the record has the unsupported format {found}; run the release that wrote it"
                )
            }
            Self::Field { part, at, fault } => {
                write!(f, "invalid field {part} at byte {at}: {fault}")
            }
        }
    }
}

impl core::error::Error for RecordError {}

impl From<PartError> for RecordError {
    fn from(PartError { part, at, fault }: PartError) -> Self {
        Self::Field { part, at, fault }
    }
}

choice!(DisableReason {
    0 => Operator { .0 },
    1 => UnsupportedEntry { index, kind },
    2 => SkipAfterApply { index },
    3 => MustRejoin {},
});
fields!(HardState {
    cluster;
    group;
    node;
    incarnation;
    epoch;
    term;
    vote;
    promise_ns;
    disabled;
    mark;
    joined;
    newcomer since 2 or false;
    committed since 2 or LogPosition::ZERO;
    marker since 2 or LogPosition::ZERO;
    removed since 2 or LogIndex::ZERO;
    grown_bytes since 2 or 0;
    markers since 3 or Lazy::default();
    disk since 4 or DiskId::NONE;
    bindings since 4 or Bindings::new();
});
fields!(SnapshotMeta {
    position;
    configuration;
    configuration_index;
    settings;
    stamp;
    label;
    machine_id;
    digest;
    size_bytes;
});

impl Part for Lazy<Vec<LogIndex>> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        for index in self.iter() {
            index.put(out);
        }
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        // A false count is harmless, because decoding fails when the input runs out.
        (0..cursor.u64()?)
            .map(|_| LogIndex::get(cursor))
            .collect::<Result<Vec<_>, _>>()
            .map(Self::of)
    }
}

impl Part for Bindings {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_vec().put(out);
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        <Vec<_> as Part>::get(cursor).map(Self::from)
    }
}

impl Part for Configuration {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.encode());
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Self::decode(cursor.bytes(RECORD_BYTES_MAX)?).map_err(|_| CursorError::Value)
    }
}

impl Part for Settings {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.encode());
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Self::decode(cursor.bytes(RECORD_BYTES_MAX)?).map_err(|_| CursorError::Value)
    }
}

/// Returns the newest supported format version for records with `tag`.
const fn newest_format(tag: u8) -> u8 {
    match tag {
        HARD_STATE => HARD_STATE_FORMAT,
        CHUNK => CHUNK_FORMAT,
        _ => FORMAT,
    }
}

/// Appends a record with `tag` to `out`, using `body` to write its contents.
pub(crate) fn put_record(tag: u8, out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>)) {
    put_record_in(FORMAT, tag, out, body);
}

pub(super) fn put_record_in(
    format: u8,
    tag: u8,
    out: &mut Vec<u8>,
    body: impl FnOnce(&mut Vec<u8>),
) {
    let start = out.len();
    out.extend_from_slice(&[0; RECORD_HEADER_BYTES]);
    body(out);

    let Some((placeholder, body)) = out.get_mut(start..).and_then(<[u8]>::split_first_chunk_mut)
    else {
        return;
    };
    let placeholder: &mut [u8; RECORD_HEADER_BYTES] = placeholder;

    // Real bodies are far below 4 GiB. A larger one would be rejected when read.
    let [l0, l1, l2, l3] = u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes();
    let head = [tag, format, 0, 0, l0, l1, l2, l3];
    let sum = checksum([u64::from_le_bytes(head), 0], body).to_le_bytes();
    for (to, from) in placeholder.iter_mut().zip(head.into_iter().chain(sum)) {
        *to = from;
    }
}

/// A record whose tag, length and checksum are valid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ValidRecord {
    pub(crate) format: u8,
    /// The offset after the record's last byte.
    pub(crate) end: usize,
}

/// Validates the tag, length and checksum of the record at the start of `bytes`.
pub(crate) fn validate_record(tag: u8, bytes: &[u8]) -> Result<ValidRecord, RecordError> {
    let found = bytes.len();
    if let Some(first) = bytes.first()
        && *first != tag
    {
        return Err(RecordError::Tag { found: *first });
    }

    let short = RecordError::Short { needed: RECORD_HEADER_BYTES, found };
    let (head, rest) = bytes.split_first_chunk::<8>().ok_or(short)?;
    let (sum, rest) = rest.split_first_chunk::<8>().ok_or(short)?;
    let [_, format, r0, r1, l0, l1, l2, l3] = *head;
    let reserved = [r0, r1];
    let len = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
    let needed = RECORD_HEADER_BYTES.saturating_add(len);
    let body = rest.get(..len).ok_or(RecordError::Short { needed, found })?;

    if checksum([u64::from_le_bytes(*head), 0], body) != u64::from_le_bytes(*sum) {
        return Err(RecordError::Checksum);
    }
    if format == 0 || format > newest_format(tag) {
        return Err(RecordError::Format { found: format });
    }
    if reserved != [0, 0] {
        let fault = CursorError::Value;
        return Err(RecordError::Field { part: "Record.reserved", at: 2, fault });
    }
    Ok(ValidRecord { format, end: needed })
}

/// Whether the record at the start of `bytes`, which looks like a torn write, is in fact complete
/// and has a corrupt length field.
///
/// That is the case if its checksum matches with another length: one that differs by a bit, or one
/// that ends where the bytes end or a record with the tag `next` begins. It is also the case if the
/// length is implausible and the bytes end with a valid record.
pub(crate) fn has_corrupt_length(bytes: &[u8], next: u8) -> bool {
    /// The number of candidate offsets that are checksummed, which keeps the search linear.
    const CANDIDATES_MAX: usize = 16;
    /// A torn record may end with a record in its payload, but it hardly lacks this many bytes.
    const MISSING_BYTES_MAX: usize = 16 << 20;

    let Some((&[h0, h1, h2, h3, length @ ..], rest)) = bytes.split_first_chunk::<8>() else {
        return false;
    };
    let Some((sum, rest)) = rest.split_first_chunk::<8>() else { return false };
    let length = u32::from_le_bytes(length);
    let checksum_matches = |len: usize| {
        let head = u64::from(u32::from_le_bytes([h0, h1, h2, h3])) | ((len as u64) << 32);
        rest.get(..len).is_some_and(|body| checksum([head, 0], body) == u64::from_le_bytes(*sum))
    };

    let suffix = |at: usize| rest.get(at..).unwrap_or_default();
    let record_starts = (0..rest.len())
        .filter(|at| suffix(*at).iter().zip([next, FORMAT, 0, 0]).all(|(a, b)| *a == b));
    let flipped_lengths = (0..32).map(|bit| (length ^ (1_u32 << bit)) as usize);
    let mut lengths =
        flipped_lengths.chain([rest.len()]).chain(record_starts.clone().take(CANDIDATES_MAX));
    if lengths.any(checksum_matches) {
        return true;
    }

    let is_last = |at: usize| {
        let record = suffix(at);
        validate_record(next, record) == Ok(ValidRecord { format: FORMAT, end: record.len() })
    };
    let is_implausible = (length as usize).saturating_sub(rest.len()) > MISSING_BYTES_MAX;
    is_implausible && record_starts.rev().take(CANDIDATES_MAX).any(is_last)
}

/// Decodes a record that must occupy all of `bytes`.
pub(crate) fn get_record<T: Fields>(
    tag: u8,
    name: &'static str,
    bytes: Bytes,
) -> Result<T, RecordError> {
    let ValidRecord { format, end } = validate_record(tag, &bytes)?;
    if end != bytes.len() {
        return Err(RecordError::Trailing { record: end, found: bytes.len() });
    }
    get_fields(format, name, bytes)
}

/// Decodes the fields of a record whose header has been validated.
pub(super) fn get_fields<T: Fields>(
    format: u8,
    name: &'static str,
    record: Bytes,
) -> Result<T, RecordError> {
    let mut cursor = Cursor::starting_at(record, RECORD_HEADER_BYTES);
    let value = T::get(format, &mut cursor)?;
    if cursor.is_empty() {
        Ok(value)
    } else {
        Err(RecordError::Field { part: name, at: cursor.at(), fault: CursorError::Trailing })
    }
}

fn explain<T: Fields>(format: u8, value: &T) -> Explained {
    let mut out = Vec::new();
    value.each(format, &mut |name, bytes| out.push((name, bytes.to_vec())));
    out
}

impl HardState {
    /// Returns the oldest format version that can represent this hard state.
    fn format(&self) -> u8 {
        (FORMAT..HARD_STATE_FORMAT)
            .find(|format| Fields::is_lossless(self, *format))
            .unwrap_or(HARD_STATE_FORMAT)
    }

    /// Encodes the hard state as a checksummed record for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let format = self.format();
        put_record_in(format, HARD_STATE, &mut out, |out| Fields::put(self, format, out));
        out.into()
    }

    /// Decodes a record written by [`HardState::encode`].
    ///
    /// # Errors
    /// Returns a [`RecordError`] if the record is truncated, corrupt or in a newer format. Do not
    /// boot with an older or empty hard state instead, because the node could vote twice in a term.
    /// If the record is corrupt, add the node again with a new incarnation.
    pub fn decode(bytes: Bytes) -> Result<Self, RecordError> {
        get_record(HARD_STATE, "HardState", bytes)
    }

    /// Returns the name and encoding of each field of the record, without its header, for
    /// documentation and debugging.
    #[must_use]
    #[doc(hidden)]
    pub fn explain(&self) -> Explained {
        explain(self.format(), self)
    }
}

impl SnapshotMeta {
    /// Encodes the metadata as a checksummed record, for storage next to the snapshot data or for
    /// transfer.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_record(SNAPSHOT_META, &mut out, |out| Fields::put(self, FORMAT, out));
        out.into()
    }

    /// Decodes a record written by [`SnapshotMeta::encode`].
    ///
    /// # Errors
    /// Returns a [`RecordError`] if the record is truncated, corrupt or in a newer format.
    pub fn decode(bytes: Bytes) -> Result<Self, RecordError> {
        get_record(SNAPSHOT_META, "SnapshotMeta", bytes)
    }

    /// Returns the name and encoding of each field of the record, without its header, for
    /// documentation and debugging.
    #[must_use]
    #[doc(hidden)]
    pub fn explain(&self) -> Explained {
        explain(FORMAT, self)
    }
}

struct EntryHead {
    position: LogPosition,
    kind: u8,
    stamp: u64,
    label: u64,
}

fields!(EntryHead {
    position;
    kind;
    stamp;
    label;
});

/// Appends one log entry to `out` as a checksummed record, for drivers that store the log as a file
/// of records.
pub fn encode_entry(position: LogPosition, entry: &Entry, out: &mut Vec<u8>) {
    let head = EntryHead { position, kind: entry.kind.0, stamp: entry.stamp, label: entry.label };
    put_record(ENTRY, out, |out| {
        head.put(FORMAT, out);
        out.extend_from_slice(&entry.payload);
    });
}

/// Decodes the entry record at the front of `log`, and advances `log` past it. On an error, `log`
/// is unchanged.
///
/// # Errors
/// Returns [`RecordError::Short`] if `log` ends inside the record or contains only zeros, which is
/// what an interrupted write leaves. Any other [`RecordError`] means corruption or a newer format,
/// and truncating the log there would drop acknowledged entries.
pub fn decode_entry(log: &mut Bytes) -> Result<(LogPosition, Entry), RecordError> {
    let ValidRecord { format, end } = validate_record(ENTRY, log).map_err(|error| match error {
        RecordError::Tag { found: 0 } if log.iter().all(|byte| *byte == 0) => {
            RecordError::Short { needed: RECORD_HEADER_BYTES, found: 0 }
        }
        RecordError::Short { .. } if has_corrupt_length(log, ENTRY) => RecordError::Checksum,
        other => other,
    })?;

    let mut cursor = Cursor::starting_at(log.slice(..end), RECORD_HEADER_BYTES);
    let EntryHead { position, kind, stamp, label } = EntryHead::get(format, &mut cursor)?;
    // `log` may be the end of a much larger buffer, which a slice would keep alive.
    let payload = Bytes::copy_from_slice(cursor.rest());
    log.advance(end);
    Ok((position, Entry { kind: EntryKind(kind), stamp, label, payload }))
}

/// Embeds the metadata as a nested record, so that its format is versioned independently of the
/// wire format.
impl Part for SnapshotMeta {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.encode());
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        let bytes = cursor.bytes(RECORD_BYTES_MAX)?;
        Self::decode(bytes).map_err(|_| CursorError::Value)
    }
}

impl Part for Box<SnapshotMeta> {
    fn put(&self, out: &mut Vec<u8>) {
        Part::put(&**self, out);
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Part::get(cursor).map(Self::new)
    }
}
