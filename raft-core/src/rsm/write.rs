//! Write requests and their encoding as log entries.
//!
//! The payload of a command entry starts with a tag byte that identifies the kind of write. A
//! replica that encounters an unknown tag stops applying entries, because ignoring the entry would
//! make its state diverge from that of replicas that understand it.

use alloc::{boxed::Box, collections::BTreeMap, string::String, vec::Vec};

use bytes::Bytes;

use super::{
    codec::{Codec, Reader},
    encoding::Syntax,
    format::{Format, FormatError},
    keyed::WriteKey,
    limits::Limits,
    machine::SessionId,
    response::Refusal,
    rules::Adopt,
    state::FIRST_VERSION,
};
use crate::{Entry, EntryKind, NodeId, base::cursor::put_u64, wire::CursorError};

/// A request that changes the replicated state. `C` is the state machine's command type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Write<C> {
    /// Executes a command without deduplication. If it is proposed twice, it is executed twice.
    Run(C),
    /// Executes a command within a session. It is executed at most once, however often it is
    /// proposed.
    InSession {
        /// The session that the command belongs to.
        session: SessionId,
        /// The command's number in the session. The client counts upwards, for example from 1.
        ///
        /// Numbers whose two top bits are `10` are reserved for
        /// [`SessionClient`](crate::client::SessionClient), which derives them from the session's nonce.
        serial: u64,
        /// The highest sequence number (`serial`) up to which the client has received the replies
        /// to all its writes, initially 0. The group discards its cached replies up to this number.
        acknowledged: u64,
        /// The command to execute.
        command: C,
    },
    /// Opens a session. If a session with the same nonce is already open, that session is returned
    /// instead, so the request is safe to retry.
    Open {
        /// A random number that the client generates once per session.
        nonce: u128,
        /// The requested time to live in nanoseconds: how long the session stays open after its
        /// last log entry. It is clamped to the range set in the [`Limits`].
        ttl_ns: u64,
    },
    /// Renews a session, and acknowledges replies so that the group can discard them.
    KeepAlive {
        /// The session to renew.
        session: SessionId,
        /// The highest sequence number (`serial`) up to which the client has received the replies
        /// to all its writes.
        acknowledged: u64,
    },
    /// Closes a session.
    Close {
        /// The session to close.
        session: SessionId,
    },
    /// Raises the group's application version to the given value. Upgrade all nodes first, because
    /// a node whose code does not support this version stops applying at this entry.
    RaiseVersion(u32),
    /// Replaces the group's replicated [`Limits`].
    SetLimits(Limits),
    /// Replaces the group's replicated address book, which
    /// [`MachineHalf::addresses`](super::MachineHalf::addresses) returns. The encoded book may take
    /// at most 64 KiB.
    ///
    /// Upgrade all nodes first, because a release without this write stops applying at its entry.
    SetAddresses(BTreeMap<NodeId, String>),
    /// Closes a session like [`Write::Close`], unless another client has opened it. That can happen
    /// in a group that has replaced an earlier one, because it issues the same session ids.
    ///
    /// Upgrade all nodes first, because a release without this write stops applying at its entry.
    CloseOwn {
        /// The session to close.
        session: SessionId,
        /// As in [`Write::KeepAlive`]. Only the numbers of a
        /// [`SessionClient`](crate::client::SessionClient) show whose session it is.
        acknowledged: u64,
    },
    /// Executes several commands within a session, each like a [`Write::InSession`] and in a log entry
    /// of its own. A batch is not atomic.
    ///
    /// Only a [`RequestHandler`](crate::client::RequestHandler) accepts this write, and only since
    /// release 0.3.0. [`Write::command`] returns `None` for it.
    Batch {
        /// The session that the commands belong to.
        session: SessionId,
        /// The serial of the first command. The others follow without a gap.
        serial: u64,
        /// As in [`Write::InSession`].
        acknowledged: u64,
        /// From 1 to [`BATCH_COMMANDS_MAX`] commands.
        #[cfg_attr(
            feature = "serde",
            serde(
                deserialize_with = "read_batch",
                bound(deserialize = "C: serde::Deserialize<'de>")
            )
        )]
        commands: Vec<C>,
    },
    /// Executes a command, unless one with the same idempotency key has run within the last 10 minutes. The
    /// response is then that of the first.
    ///
    /// Only a group of `raft-runtime` accepts this write, once every member runs release 0.3.0 or later.
    Keyed(Box<WriteKey>, C),
}

/// The most commands in a [`Write::Batch`].
pub const BATCH_COMMANDS_MAX: usize = 1_024;

/// Decodes the commands of a batch. A command may take no bytes, so the input does not bound their number.
#[cfg(feature = "serde")]
fn read_batch<'de, C: serde::Deserialize<'de>, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<Vec<C>, D::Error> {
    use serde::de::{Error, SeqAccess, Visitor};

    struct Commands<C>(Vec<C>);

    impl<'de, C: serde::Deserialize<'de>> Visitor<'de> for Commands<C> {
        type Value = Vec<C>;

        fn expecting(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
            write!(f, "at most {BATCH_COMMANDS_MAX} commands")
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut all: A) -> Result<Vec<C>, A::Error> {
            while let Some(command) = all.next_element()? {
                self.0.push(command);
                if self.0.len() > BATCH_COMMANDS_MAX {
                    return Err(Error::invalid_length(self.0.len(), &self));
                }
            }
            Ok(self.0)
        }
    }

    from.deserialize_seq(Commands(Vec::new()))
}

/// The maximum size of an encoded address book.
pub(super) const ADDRESSES_BYTES_MAX: usize = 64 << 10;

const RUN: u8 = 1;
const IN_SESSION: u8 = 2;
const OPEN: u8 = 3;
const KEEP_ALIVE: u8 = 4;
const CLOSE: u8 = 5;
const RAISE_VERSION: u8 = 6;
const SET_LIMITS: u8 = 7;
const CLOCK: u8 = 8;
const SET_ADDRESSES: u8 = 9;
const CLOSE_OWN: u8 = 10;
const ADOPT: u8 = 11;
const TYPES: u8 = 12;
/// The tags of commands in CBOR, whatever encoding the program declares.
const RUN_CBOR: u8 = 13;
const IN_SESSION_CBOR: u8 = 14;
const KEYED: u8 = 15;
const KEYED_CBOR: u8 = 16;
const CALENDAR: u8 = 17;

/// The marker of a command that its leader has decoded, in the encoding that the group started with.
const CHECKED: u32 = 0;
/// The marker that stands in for a command that its leader could not decode.
const UNDECODABLE: u32 = u32::MAX - 1;
/// The marker of a [`tombstone`], which is a version that no application reaches.
const TOMBSTONE: u32 = u32::MAX;

impl<C> Write<C> {
    /// Returns the state machine command in this write, or `None` for a batch or a write without one.
    #[must_use]
    pub const fn command(&self) -> Option<&C> {
        match self {
            Self::Run(command) | Self::InSession { command, .. } | Self::Keyed(_, command) => {
                Some(command)
            }
            _ => None,
        }
    }

    pub(super) fn into_command(self) -> Option<C> {
        match self {
            Self::Run(command) | Self::InSession { command, .. } | Self::Keyed(_, command) => {
                Some(command)
            }
            _ => None,
        }
    }

    /// Converts the commands, if the write has any.
    pub(crate) fn try_map<D, E>(
        self,
        mut command: impl FnMut(C) -> Result<D, E>,
    ) -> Result<Write<D>, E> {
        Ok(match self {
            Self::Run(old) => Write::Run(command(old)?),
            Self::Keyed(key, old) => Write::Keyed(key, command(old)?),
            Self::InSession { session, serial, acknowledged, command: old } => {
                Write::InSession { session, serial, acknowledged, command: command(old)? }
            }
            Self::Open { nonce, ttl_ns } => Write::Open { nonce, ttl_ns },
            Self::KeepAlive { session, acknowledged } => Write::KeepAlive { session, acknowledged },
            Self::Close { session } => Write::Close { session },
            Self::RaiseVersion(version) => Write::RaiseVersion(version),
            Self::SetLimits(limits) => Write::SetLimits(limits),
            Self::SetAddresses(book) => Write::SetAddresses(book),
            Self::CloseOwn { session, acknowledged } => Write::CloseOwn { session, acknowledged },
            Self::Batch { session, serial, acknowledged, commands: old } => {
                let mut commands = Vec::with_capacity(old.len());
                for old in old {
                    commands.push(command(old)?);
                }
                Write::Batch { session, serial, acknowledged, commands }
            }
        })
    }

    /// Appends the log entry payload for this write to `out`, up to where its command begins.
    /// The command follows in `syntax`, and `marker` is the result of [`marker_at`].
    pub(super) fn encode_head(&self, syntax: Syntax, marker: u32, out: &mut Vec<u8>) {
        let is_cbor = syntax == Syntax::Cbor;
        match self {
            Self::Run(_) => out.push(if is_cbor { RUN_CBOR } else { RUN }),
            Self::InSession { session, serial, acknowledged, .. } => {
                out.push(if is_cbor { IN_SESSION_CBOR } else { IN_SESSION });
                put_u64(out, session.0);
                put_u64(out, *serial);
                put_u64(out, *acknowledged);
            }
            Self::Keyed(key, _) => {
                out.push(if is_cbor { KEYED_CBOR } else { KEYED });
                key.write(out);
            }
            Self::Open { nonce, ttl_ns } => {
                out.push(OPEN);
                nonce.write(out);
                ttl_ns.write(out);
            }
            Self::KeepAlive { session, acknowledged } => {
                out.push(KEEP_ALIVE);
                session.write(out);
                acknowledged.write(out);
            }
            Self::Close { session } => {
                out.push(CLOSE);
                session.write(out);
            }
            Self::RaiseVersion(version) => {
                out.push(RAISE_VERSION);
                version.write(out);
            }
            Self::SetLimits(limits) => {
                out.push(SET_LIMITS);
                limits.write(out);
            }
            Self::SetAddresses(addresses) => {
                out.push(SET_ADDRESSES);
                addresses.write(out);
            }
            Self::CloseOwn { session, acknowledged } => {
                out.push(CLOSE_OWN);
                session.write(out);
                acknowledged.write(out);
            }
            // Each command of a batch has a payload of its own.
            Self::Batch { .. } => {}
        }

        if self.command().is_some() {
            put_u64(out, marker.into());
        }
    }

    /// Returns the payload that takes the place of this write if its command cannot be decoded. Every
    /// replica rejects it as malformed.
    #[cold]
    pub(super) fn undecodable(&self) -> Bytes {
        let mut out = Vec::new();
        self.encode_head(Syntax::Postcard, UNDECODABLE, &mut out);
        out.into()
    }
}

/// Returns the number that precedes a command which a leader has checked at application `version`.
///
/// Earlier releases put the version that the command needs there, and did not decode it. They take
/// the marker for such a version, and the group has reached it.
pub(super) const fn marker_at<M: Format>(version: u32) -> u32 {
    if M::ENCODING.has_moved_at(version) { version } else { CHECKED }
}

/// The payload of a session's write that every replica rejects, because it needs a version that no
/// application reaches. The session caches the rejection, so no duplicate with this serial runs.
pub(super) fn tombstone(session: SessionId, serial: u64, acknowledged: u64) -> Bytes {
    let mut out = alloc::vec![IN_SESSION];
    for number in [session.0, serial, acknowledged, TOMBSTONE.into()] {
        put_u64(&mut out, number);
    }
    out.into()
}

/// Returns whether the entry's payload can cause a call to the state machine, apart from the calls
/// for sessions and timers that are due at the entry.
pub(super) fn calls_machine(entry: &Entry) -> bool {
    entry.kind == EntryKind::COMMAND
        && matches!(
            entry.payload.first(),
            Some(
                &(RUN | RUN_CBOR | IN_SESSION | IN_SESSION_CBOR | KEYED | KEYED_CBOR)
                    | &(CLOSE | CLOSE_OWN | CALENDAR)
            )
        )
}

/// Returns the payload of an entry whose only purpose is to advance the replicated clock.
pub(super) const fn clock_entry() -> Bytes {
    Bytes::from_static(&[CLOCK])
}

/// Returns the payload of the clock entry at which replicas compute their digests for a comparison.
pub(super) fn comparison_entry(number: u64) -> Bytes {
    let mut out = alloc::vec![CLOCK];
    put_u64(&mut out, number);
    out.into()
}

/// Returns the payload of an entry that advances the calendar time.
pub(super) fn calendar_entry(unix_ms: u64) -> Bytes {
    let mut out = alloc::vec![CALENDAR];
    put_u64(&mut out, unix_ms);
    out.into()
}

/// Returns the payload of the entry with which a group adopts the rules.
pub(super) fn adopt_entry(adopt: Adopt) -> Bytes {
    let mut out = alloc::vec![ADOPT];
    adopt.write(&mut out);
    out.into()
}

/// Returns the payload of the entry that records the `types` of an application `version`.
pub(super) fn types_entry(version: u32, types: &Bytes) -> Bytes {
    let mut out = alloc::vec![TYPES];
    version.write(&mut out);
    types.write(&mut out);
    out.into()
}

/// A command in its encoded form. Decoding is deferred, because a skipped command must not be
/// decoded.
pub(super) struct EncodedCommand<'a> {
    /// The application version that the command requires, or the result of [`marker_at`].
    needs: u32,
    /// Whether the record's tag states CBOR.
    is_cbor: bool,
    from: Reader<'a>,
}

/// The fields of a [`Write::InSession`] whose command is still encoded.
pub(super) struct SessionCommand<'a> {
    pub(super) session: SessionId,
    pub(super) serial: u64,
    pub(super) acknowledged: u64,
    pub(super) command: EncodedCommand<'a>,
}

/// The reason why a command in the log is not executed.
pub(super) enum NotDecoded {
    /// All replicas reject the command.
    Refused(Refusal),
    /// An earlier release has appended the command without decoding it, and its replicas could not
    /// decode it either.
    NeverReadable,
    /// Other code can decode the command, and may have applied it.
    OtherCode(FormatError),
}

impl EncodedCommand<'_> {
    #[inline(always)]
    pub(super) fn syntax<M: Format>(&self) -> Syntax {
        if self.is_cbor {
            Syntax::Cbor
        } else {
            M::ENCODING.syntax_at(self.needs.max(FIRST_VERSION))
        }
    }

    /// Decodes the command, if the group's application `version` allows it.
    #[inline(always)]
    pub(super) fn decode<M: Format>(mut self, version: u32) -> Result<M::Command, NotDecoded> {
        if self.needs > version {
            return Err(NotDecoded::Refused(match self.needs {
                UNDECODABLE => Refusal::Malformed,
                needs => Refusal::NeedsVersion { needs, version },
            }));
        }

        let start = self.from.clone();
        M::read_command_in(self.syntax::<M>(), &mut self.from)
            .map_err(|error| Self::classify_error::<M>(self.needs, start.as_slice(), error))
    }

    #[cold]
    fn classify_error<M: Format>(needs: u32, command: &[u8], error: FormatError) -> NotDecoded {
        let is_checked = needs == marker_at::<M>(needs);
        if is_checked || !M::was_never_readable(command) {
            NotDecoded::OtherCode(error)
        } else {
            NotDecoded::NeverReadable
        }
    }
}

/// The parsed payload of a command entry.
pub(super) enum Record<'a> {
    Write(Write<EncodedCommand<'a>>),
    Clock,
    Calendar(u64),
    Adopt(Adopt),
    Types { version: u32, types: Bytes },
}

/// The reason why a payload could not be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordError {
    /// The tag is unknown, so the entry was written by a newer release.
    Unknown(u8),
    /// The payload is not a valid encoding. All replicas reach the same conclusion, so the write
    /// can be rejected safely.
    Malformed,
}

impl From<CursorError> for RecordError {
    fn from(_: CursorError) -> Self {
        Self::Malformed
    }
}

impl<'a> Record<'a> {
    pub(super) fn into_command(self) -> Option<EncodedCommand<'a>> {
        let Self::Write(write) = self else { return None };
        write.into_command()
    }

    pub(super) fn read(payload: &'a Bytes) -> Result<Self, RecordError> {
        let mut from = Reader::copying_from(payload, 0);
        let write = match from.tag()? {
            // The rest of the payload is the command, which the state machine's format validates
            // later.
            tag @ (RUN | RUN_CBOR) => {
                return Ok(Self::Write(Write::Run(command(from, tag == RUN_CBOR)?)));
            }
            tag @ (IN_SESSION | IN_SESSION_CBOR) => {
                let write = Write::InSession {
                    session: from.read()?,
                    serial: from.read()?,
                    acknowledged: from.read()?,
                    command: command(from, tag == IN_SESSION_CBOR)?,
                };
                return Ok(Self::Write(write));
            }
            tag @ (KEYED | KEYED_CBOR) => {
                let key = Box::new(from.read()?);
                return Ok(Self::Write(Write::Keyed(key, command(from, tag == KEYED_CBOR)?)));
            }
            OPEN => Write::Open { nonce: from.read()?, ttl_ns: from.read()? },
            KEEP_ALIVE => Write::KeepAlive { session: from.read()?, acknowledged: from.read()? },
            CLOSE => Write::Close { session: from.read()? },
            CLOSE_OWN => Write::CloseOwn { session: from.read()?, acknowledged: from.read()? },
            RAISE_VERSION => Write::RaiseVersion(from.read()?),
            SET_LIMITS => Write::SetLimits(from.read()?),
            SET_ADDRESSES if from.as_slice().len() > ADDRESSES_BYTES_MAX => {
                return Err(RecordError::Malformed);
            }
            SET_ADDRESSES => Write::SetAddresses(from.read()?),
            // The number of a comparison may follow.
            CLOCK => return Ok(Self::Clock),
            CALENDAR => return Ok(Self::Calendar(from.last()?)),
            ADOPT => return Ok(Self::Adopt(from.last()?)),
            TYPES => return Ok(Self::Types { version: from.read()?, types: from.last()? }),
            other => return Err(RecordError::Unknown(other)),
        };

        if from.as_slice().is_empty() {
            Ok(Self::Write(write))
        } else {
            Err(RecordError::Malformed)
        }
    }
}

/// Returns the command of a write without a session, which is the most common payload. Returns
/// `None` if the payload needs the general parser, [`Record::read`].
// The reader is constructed directly at the command's offset, because moving a reader that has
// already been advanced costs more than all its reads.
#[inline]
pub(super) fn plain_command(payload: &Bytes) -> Option<EncodedCommand<'_>> {
    match payload.get(..2) {
        Some([tag @ (RUN | RUN_CBOR), needs @ ..0x80]) => Some(EncodedCommand {
            needs: u32::from(*needs),
            is_cbor: *tag == RUN_CBOR,
            from: Reader::copying_from(payload, 2),
        }),
        _ => None,
    }
}

/// Parses a write in a session. Returns `None` if the payload needs the general parser.
#[inline(always)]
pub(super) fn session_command(payload: &Bytes) -> Option<SessionCommand<'_>> {
    let (&tag @ (IN_SESSION | IN_SESSION_CBOR), rest) = payload.split_first()? else {
        return None;
    };
    let (session, rest) = split_number(rest)?;
    let (serial, rest) = split_number(rest)?;
    let (acknowledged, rest) = split_number(rest)?;
    let [needs @ ..0x80, command @ ..] = rest else { return None };

    let from = Reader::copying_from(payload, payload.len().saturating_sub(command.len()));
    let command = EncodedCommand { needs: (*needs).into(), is_cbor: tag == IN_SESSION_CBOR, from };
    Some(SessionCommand { session: SessionId(session), serial, acknowledged, command })
}

/// Decodes a varint eight bytes at a time, because a client's serials take ten bytes each. Returns
/// `None` if it is invalid or has nine bytes, which leaves it to the general parser.
#[inline(always)]
fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    const CONTINUATION_BITS: u64 = 0x8080_8080_8080_8080;
    let word = match bytes {
        [byte @ ..0x80, rest @ ..] => return Some(((*byte).into(), rest)),
        _ if bytes.len() < 8 => bytes.iter().rfold(0, |word, byte| (word << 8) | u64::from(*byte)),
        _ => u64::from_le_bytes(*bytes.first_chunk()?),
    };

    // Keep the bytes up to the first one without a continuation bit, and pack their 7-bit groups.
    let ends = !word & CONTINUATION_BITS;
    let groups = word & !CONTINUATION_BITS & (ends ^ ends.wrapping_sub(1));
    let pairs = (groups & 0x007f_007f_007f_007f) | ((groups & 0x7f00_7f00_7f00_7f00) >> 1);
    let halves = (pairs & 0x0000_3fff_0000_3fff) | ((pairs & 0x3fff_0000_3fff_0000) >> 2);
    let low = (halves & 0x0fff_ffff) | ((halves >> 32) << 28);

    // This starts at the varint's last byte, or at its ninth if it does not end within the word.
    let tail = bytes.get(ends.trailing_zeros() as usize / 8..)?;
    match (ends, tail) {
        // The tenth byte can only be 1. The ninth byte's continuation bit supplies that top bit.
        (0, [ninth @ 0x80..=0xff, 1, rest @ ..]) => Some((low | (u64::from(*ninth) << 56), rest)),
        // A last byte of 0 would not be canonical.
        (1.., [1..=0x7f, rest @ ..]) => Some((low, rest)),
        _ => None,
    }
}

fn command(mut from: Reader<'_>, is_cbor: bool) -> Result<EncodedCommand<'_>, CursorError> {
    Ok(EncodedCommand { needs: from.read()?, is_cbor, from })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{cursor::Cursor, rng::mix};

    #[test]
    fn the_fast_decoder_agrees_with_the_general_one() {
        let mut lengths = [0; 11];
        for seed in 0..50_000 {
            let byte = |at| match mix(seed, at).to_le_bytes() {
                [0..8, pick, ..] => pick % 3,
                [8..40, any, ..] => any,
                [_, any, ..] => any | 0x80,
            };
            let bytes: Bytes = (0..seed % 13).map(byte).collect();

            let mut cursor = Cursor::new(&bytes);
            let decoded = cursor.u64().ok();
            let expected = if cursor.at() == 9 { None } else { decoded };
            assert_eq!(
                split_number(&bytes),
                expected.map(|number| (number, cursor.rest())),
                "{bytes:x}"
            );
            lengths[cursor.at()] += 1;
        }

        assert!(lengths.iter().all(|count| *count > 0), "{lengths:?}");
    }
}
