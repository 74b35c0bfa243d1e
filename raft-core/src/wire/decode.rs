//! Decoding of frames into envelopes.
//!
//! The frame's length and checksum are verified before its contents are parsed. Every count is
//! checked against the remaining bytes before allocating, so memory use is at most a small multiple
//! of the frame's size. Each message has exactly one valid encoding per version, except that a
//! newer release may append fields, which are ignored.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    encode::Head,
    error::DecodeError,
    frame::{Flags, HEADER_BYTES, Header, validate_frame},
    message,
    part::{Fields, Part},
};
use crate::{
    base::cursor::{Cursor, CursorError},
    message::Envelope,
    types::DiskId,
    wire::version::{NotInVersion, VERSION_MAX},
};

/// The size limits for incoming frames. Use the same limits on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Limits {
    /// The maximum size of a frame's body in bytes. Default: 64 MiB.
    ///
    /// This bounds the memory that a peer can make the receiver allocate. It must fit the largest
    /// append, which is the greater of `Options::append_bytes_max` and `Options::entry_bytes_max`
    /// plus a few bytes per entry, or replication stalls.
    pub body_bytes_max: u32,
    /// The maximum number of envelopes in one frame. Default: 4,096.
    pub envelopes_max: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self { body_bytes_max: 64 << 20, envelopes_max: 4_096 }
    }
}

/// The contents of a decoded frame. Iterate over it to get all its envelopes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Decoded {
    /// The wire version in which the frame was encoded.
    pub version: u8,
    /// The highest wire version that the sender can decode.
    pub speaks: u8,
    /// The frame's first envelope.
    pub envelope: Envelope,
    /// The remaining envelopes, if the frame is a batch.
    pub rest: Vec<Envelope>,
}

impl IntoIterator for Decoded {
    type Item = Envelope;
    type IntoIter = core::iter::Chain<core::iter::Once<Envelope>, alloc::vec::IntoIter<Envelope>>;

    fn into_iter(self) -> Self::IntoIter {
        core::iter::once(self.envelope).chain(self.rest)
    }
}

/// The minimum encoded size of an envelope: its length, its kind and nine integers.
const ENVELOPE_BYTES_MIN: u64 = 14;
/// The offset of [`Header::envelopes`] in a frame.
const ENVELOPE_COUNT_AT: usize = 12;

/// Decodes one complete frame of any version up to [`VERSION_MAX`], using [`Limits::default`].
///
/// # Errors
/// Returns a [`DecodeError`] if the frame is incomplete, too large, corrupt, malformed or of an
/// unsupported version.
pub fn decode(frame: Bytes) -> Result<Decoded, DecodeError> {
    decode_as(frame, VERSION_MAX, &Limits::default())
}

/// Decodes one complete frame of any supported version, using the given `limits`.
///
/// # Errors
/// Returns a [`DecodeError`] if the frame is incomplete, too large, corrupt, malformed or of an
/// unsupported version.
pub fn decode_within(frame: Bytes, limits: &Limits) -> Result<Decoded, DecodeError> {
    decode_as(frame, VERSION_MAX, limits)
}

/// Decodes one complete frame, accepting wire versions up to `own_max`.
pub(crate) fn decode_as(
    frame: Bytes,
    own_max: u8,
    limits: &Limits,
) -> Result<Decoded, DecodeError> {
    let header = validate_frame(&frame, limits.body_bytes_max)?;
    let Header { version, speaks, .. } = header;
    if version > own_max {
        return Err(DecodeError::Version { found: version, speaks });
    }
    let unknown = header.flags.0 & !Flags::KNOWN.0;
    if unknown != 0 {
        return Err(DecodeError::Flags { unknown });
    }

    let needed = u64::from(header.envelopes).saturating_mul(ENVELOPE_BYTES_MIN);
    if header.envelopes == 0
        || header.envelopes > limits.envelopes_max
        || needed > u64::from(header.body_bytes)
    {
        let fault = CursorError::Count;
        return Err(DecodeError::Field { part: "Header.envelopes", at: ENVELOPE_COUNT_AT, fault });
    }

    let mut cursor = Cursor::starting_at(frame, HEADER_BYTES);
    let envelope = decode_envelope(&mut cursor, version, speaks)?;
    let mut rest = Vec::new();
    if header.envelopes > 1 {
        rest.reserve_exact(header.envelopes.saturating_sub(1) as usize);
        for _ in 1..header.envelopes {
            rest.push(decode_envelope(&mut cursor, version, speaks)?);
        }
    }

    if !cursor.is_empty() {
        let fault = CursorError::Trailing;
        return Err(DecodeError::Field { part: "Header.envelopes", at: cursor.at(), fault });
    }
    Ok(Decoded { version, speaks, envelope, rest })
}

fn decode_envelope(cursor: &mut Cursor, version: u8, speaks: u8) -> Result<Envelope, DecodeError> {
    let start = cursor.at();
    let invalid_length = |fault| DecodeError::Field { part: "Envelope.length", at: start, fault };
    let len = cursor.u32_fixed().map_err(invalid_length)?;
    let outer = cursor.narrow(len as usize).map_err(invalid_length)?;

    let at = cursor.at();
    let head = Head::get(version, cursor)?;
    let kind = head.kind;
    let since = message::since(kind).ok_or(DecodeError::UnknownMessage { kind, at })?;
    if version < since {
        return Err(NotInVersion::Message { kind, version }.into());
    }

    let Some(message) = message::get(kind, version, cursor) else {
        return Err(DecodeError::UnknownMessage { kind, at });
    };
    let message = message?;
    message::expressible(&message, version)?;

    // Trailing bytes are allowed only from a sender that advertises more than version 1. They start
    // with its disk id, and a later release may have appended further fields.
    if !cursor.is_empty() && speaks <= VERSION_MAX {
        let fault = CursorError::Trailing;
        return Err(DecodeError::Field { part: "Envelope.length", at: cursor.at(), fault });
    }
    let from_disk =
        if cursor.is_empty() { DiskId::NONE } else { DiskId::get(cursor).unwrap_or_default() };
    cursor.widen(outer);

    Ok(Envelope {
        cluster: head.cluster,
        group: head.group,
        epoch: head.epoch,
        from: head.from,
        from_incarnation: head.from_incarnation,
        from_disk,
        to: head.to,
        to_incarnation: head.to_incarnation,
        term: head.term,
        message,
    })
}
