//! Serialization of a state machine's commands, replies and state.

use alloc::vec::Vec;
use core::{fmt, iter::Once};

use bytes::Bytes;

use super::{
    checkpoint::Database,
    codec::{Codec, Reader},
    comparison::StateDigest,
    encoding::Syntax,
    field_digests::FieldDigests,
    machine::{Applying, HostFailure, Machine, SessionId},
    pieces::Pieces,
    watch::Scope,
};
use crate::wire::CursorError;

/// A state machine together with the serialization of its commands, replies and state, which
/// replication requires.
///
/// Wrap a state machine in [`Plain`] if its types implement [`Codec`], or in `Serde` (feature
/// `postcard`) if they implement serde's traits. Implement this trait directly for a custom format,
/// or if the state is too large to serialize while commands wait. In that case, make
/// [`Format::capture`] take a cheap copy that is serialized later on another thread.
pub trait Format: Machine + Sized {
    /// A point-in-time copy of the state, which yields its serialized form in pieces of any size.
    type Capture: Iterator<Item = Bytes> + Send + 'static;

    /// Whether the state is in the database that [`Format::on_disk_database`] returns.
    #[doc(hidden)]
    const IS_ON_DISK: bool = false;

    /// Whether equal states always have the same [`Format::state_digest`], for example because the
    /// capture lists a `BTreeMap`.
    ///
    /// A comparison of the replicas then trusts every difference. Otherwise it ignores the order of the
    /// captured bytes, and restores the state in order to check a difference, which it does only for a
    /// state of up to 16 MiB.
    const HAS_CANONICAL_DIGEST: bool = false;

    /// Whether [`Format::encode_state`], [`Format::read_back`] and [`Format::decode_copy`] are
    /// implemented.
    #[doc(hidden)]
    const HAS_COPIES: bool = false;

    /// Appends the encoding of `command` to `out`.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the command cannot be encoded. It is then not proposed.
    fn write_command(command: &Self::Command, out: &mut Vec<u8>) -> Result<(), FormatError>;

    /// Decodes a command from all the remaining input. The result must be the same on every
    /// replica.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the input is not a valid command. A leader then rejects the
    /// command. A replica that finds it in its log stops with
    /// [`Stop::Undecodable`](super::Stop::Undecodable), unless it was
    /// [never readable](super::Event::NeverReadable).
    fn read_command(from: &mut Reader<'_>) -> Result<Self::Command, FormatError>;

    /// Appends the encoding of `reply` to `out`, so that it can be cached for a client that retries
    /// the command.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the reply cannot be encoded. It is then delivered only once.
    fn write_reply(reply: &Self::Reply, out: &mut Vec<u8>) -> Result<(), FormatError>;

    /// Decodes a reply.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the input is not a valid reply.
    fn read_reply(from: &mut Reader<'_>) -> Result<Self::Reply, FormatError>;

    /// Captures the current state for a snapshot. Commands wait for this call, but not for the
    /// iteration over its result.
    ///
    /// The snapshot replaces the log, so [`Format::restore`] must be able to read it. The replica
    /// cannot check that, because it has only one state machine.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized.
    fn capture(&self) -> Result<Self::Capture, FormatError>;

    /// Captures the current state in the format of an older [`Machine::VERSION`] that the group
    /// still uses. Returns `None` if that is not supported, in which case [`Format::capture`] is
    /// used.
    fn capture_as(&self, _version: u32) -> Option<Self::Capture> {
        None
    }

    /// Returns about how many bytes [`Format::capture`] would yield, if that is quick to tell. Commands
    /// wait for this call.
    ///
    /// `raft-runtime` uses the result to replace a large snapshot soon after the state has shrunk. With
    /// the default, `None`, it replaces that snapshot only because of its age.
    fn size_hint(&self) -> Option<u64> {
        None
    }

    /// Replaces the state with the serialized `state`, which is in the format of application
    /// version `version`. That is at most this code's [`Machine::VERSION`].
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be decoded. The state machine is not used
    /// again until a later restore succeeds.
    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError>;

    /// Replaces the state like [`Format::restore`], but reads it in pieces, so that the serialized
    /// state need not fit in memory. The default collects and verifies the pieces, and calls
    /// `restore`.
    ///
    /// The checksum is verified last, so an implementation must not panic on corrupt bytes. If the
    /// checksum is wrong, the result is discarded even if this method returns `Ok`.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state is corrupt or cannot be decoded. The state machine is
    /// not used again until a later restore succeeds.
    fn restore_from_pieces(
        &mut self,
        version: u32,
        state: &mut Pieces<'_>,
    ) -> Result<(), FormatError> {
        self.restore(version, state.rest()?)
    }

    /// Like [`Format::write_command`], in `syntax` if serde encodes the commands.
    #[doc(hidden)]
    #[inline]
    fn write_command_in(
        _syntax: Syntax,
        command: &Self::Command,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        Self::write_command(command, out)
    }

    /// Like [`Format::read_command`], in `syntax` if serde encodes the commands.
    #[doc(hidden)]
    #[inline]
    fn read_command_in(
        _syntax: Syntax,
        from: &mut Reader<'_>,
    ) -> Result<Self::Command, FormatError> {
        Self::read_command(from)
    }

    /// Like [`Format::write_reply`], in `syntax` if serde encodes the replies.
    #[doc(hidden)]
    #[inline]
    fn write_reply_in(
        _syntax: Syntax,
        reply: &Self::Reply,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        Self::write_reply(reply, out)
    }

    /// Like [`Format::read_reply`], in `syntax` if serde encodes the replies.
    #[doc(hidden)]
    #[inline]
    fn read_reply_in(_syntax: Syntax, from: &mut Reader<'_>) -> Result<Self::Reply, FormatError> {
        Self::read_reply(from)
    }

    /// Checks that the replicas can decode a command that was just encoded in `syntax`.
    #[doc(hidden)]
    #[inline]
    fn check_command_in(syntax: Syntax, from: &mut Reader<'_>) -> Result<(), FormatError> {
        Self::read_command_in(syntax, from).map(drop)
    }

    /// Like [`Format::capture`], in `syntax` if serde encodes the state.
    #[doc(hidden)]
    fn capture_in(&self, _syntax: Syntax) -> Result<Self::Capture, FormatError> {
        self.capture()
    }

    /// Does the first part of [`Format::capture_in`], which is the only one that needs this state machine.
    #[doc(hidden)]
    fn encode_state(&self, _syntax: Syntax) -> Result<Vec<u8>, FormatError> {
        Err(FormatError::Unsupported)
    }

    /// Checks the result of [`Format::encode_state`]. Returns the state machine that `state` decodes to,
    /// and `state` as a capture.
    #[doc(hidden)]
    fn read_back(_syntax: Syntax, _state: Bytes) -> Result<(Self, Self::Capture), FormatError> {
        Err(FormatError::Unsupported)
    }

    /// Like [`Format::capture_as`], for a group that stores the state of `version` in `syntax`.
    #[doc(hidden)]
    fn capture_older(&self, version: u32, _syntax: Syntax) -> Option<Self::Capture> {
        self.capture_as(version)
    }

    /// Returns whether the code that proposed `command` may have failed to decode it too. This is
    /// asked about an undecodable command that an earlier release has appended without a check.
    #[doc(hidden)]
    fn was_never_readable(_command: &[u8]) -> bool {
        true
    }

    /// Returns the shape of the commands, if serde encodes them in the log.
    #[cfg(feature = "postcard")]
    #[doc(hidden)]
    fn command_shape() -> Option<super::shape::Shape> {
        None
    }

    /// Returns the shape of the state, if serde encodes it.
    #[cfg(feature = "postcard")]
    #[doc(hidden)]
    fn state_shape() -> Option<super::shape::Shape> {
        None
    }

    /// Returns the names of the structs in the state that have a field which serde skips.
    #[doc(hidden)]
    fn partial_structs() -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns the digests of the state's fields, if serde encodes the state.
    #[doc(hidden)]
    fn field_digests(&self) -> Option<FieldDigests> {
        None
    }

    /// Encodes the state for [`Format::decode_copy`].
    #[doc(hidden)]
    fn encode_copy(&self) -> Option<Vec<u8>> {
        self.encode_state(Self::ENCODING.new_syntax(Self::VERSION)).ok()
    }

    /// Returns the state machine that a snapshot with this `state` would restore.
    #[doc(hidden)]
    fn decode_copy(_state: &[u8]) -> Option<Self> {
        None
    }

    /// Returns a digest of the current state, by which replicas are compared. Commands wait for this
    /// call, but not for the hashing of the pieces.
    ///
    /// The default hashes the result of [`Format::capture`]. Override it if equal states can have
    /// different captures, and set [`Format::HAS_CANONICAL_DIGEST`] once they cannot have different
    /// digests.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized. The replica is then not compared.
    fn state_digest(&self) -> Result<StateDigest<Self::Capture>, FormatError> {
        self.capture().map(StateDigest::Pieces)
    }

    /// Returns the database of a state machine on disk.
    #[doc(hidden)]
    fn on_disk_database(&mut self) -> Option<&mut dyn Database> {
        None
    }

    /// Returns the failure that has made `capture` end early, if any.
    #[doc(hidden)]
    fn capture_failure(_capture: &Self::Capture) -> Option<HostFailure> {
        None
    }
}

/// The error returned when a value cannot be encoded or decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FormatError {
    /// The bytes are not a valid encoding.
    Bytes(CursorError),
    /// The format cannot represent the value, as happens with some serde attributes.
    Unsupported,
    /// The snapshot data that the state is read from is corrupt or truncated.
    Corrupt,
    /// The value was encoded, but its encoding does not decode to the same value.
    Unreadable,
    /// The bytes do not fit the type. For example, a field is missing or a variant is unknown.
    OtherTypes,
    /// The bytes have a field or an element that the type would drop.
    UnknownField,
    /// The type expects CBOR, but the bytes have another encoding.
    NotCbor,
}

impl From<CursorError> for FormatError {
    fn from(error: CursorError) -> Self {
        Self::Bytes(error)
    }
}

impl fmt::Display for FormatError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(error) => error.fmt(f),
            Self::Corrupt => f.write_str("the snapshot data is corrupt or truncated"),
            Self::Unsupported => f.write_str(
                "the format cannot represent this value; check its nesting depth and its \
                 serde attributes",
            ),
            Self::Unreadable => f.write_str(
                "the value cannot be read back from its encoding; check its serde attributes. \
                 If the encoding is postcard, `serde_json::Value`, `tag`, `untagged` and \
                 `skip_serializing_if` need `Encoding::Cbor` instead",
            ),
            Self::OtherTypes => f.write_str(
                "the bytes were written for other types: a field is missing or has another type, \
                 or a variant is unknown",
            ),
            Self::UnknownField => {
                f.write_str("the bytes have a field or an element that these types would drop")
            }
            Self::NotCbor => f.write_str(
                "the bytes are not CBOR; a group that has used postcard needs `Encoding::CborSince` \
                 with a new application version",
            ),
        }
    }
}

impl core::error::Error for FormatError {}

/// A wrapper that implements [`Format`] for a state machine whose state, commands and replies
/// implement [`Codec`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Plain<M>(pub M);

/// Implements the `Machine` items of a wrapper by forwarding to the inner state machine.
macro_rules! forward_machine {
    () => {
        type Command = M::Command;
        type Reply = M::Reply;
        type Query = M::Query;
        type Answer = M::Answer;

        const VERSION: u32 = M::VERSION;
        const ENCODING: $crate::rsm::Encoding = M::ENCODING;

        fn apply(&mut self, at: &Applying, command: Self::Command) -> Self::Reply {
            self.0.apply(at, command)
        }

        fn query(&self, query: Self::Query) -> Self::Answer {
            self.0.query(query)
        }

        fn needs(command: &Self::Command) -> u32 {
            M::needs(command)
        }

        fn binds_to_session(command: &Self::Command) -> bool {
            M::binds_to_session(command)
        }

        fn scope(query: &Self::Query) -> Scope {
            M::scope(query)
        }

        fn try_apply(
            &mut self,
            at: &Applying,
            command: Self::Command,
        ) -> Result<Self::Reply, HostFailure> {
            self.0.try_apply(at, command)
        }

        fn try_query(&self, query: Self::Query) -> Result<Self::Answer, HostFailure> {
            self.0.try_query(query)
        }

        fn session_ended(&mut self, at: &Applying, session: SessionId) {
            self.0.session_ended(at, session);
        }

        fn replicated_deadline_ns(&self) -> Option<u64> {
            self.0.replicated_deadline_ns()
        }

        fn replicated_tick(&mut self, at: &Applying) {
            self.0.replicated_tick(at);
        }

        fn calendar_since(&self) -> Option<u32> {
            self.0.calendar_since()
        }

        fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
            self.0.calendar_tick(at, unix_ms);
        }

        fn calendar_deadline_ms(&self) -> Option<u64> {
            self.0.calendar_deadline_ms()
        }

        fn command_frees_space(command: &Self::Command) -> bool {
            M::command_frees_space(command)
        }
    };
}
#[cfg(feature = "postcard")]
pub(super) use forward_machine;

impl<M: Machine> Machine for Plain<M> {
    forward_machine!();
}

impl<M: Machine + Codec> Format for Plain<M>
where
    M::Command: Codec,
    M::Reply: Codec,
{
    type Capture = Once<Bytes>;

    const HAS_COPIES: bool = true;

    fn write_command(command: &Self::Command, out: &mut Vec<u8>) -> Result<(), FormatError> {
        command.write(out);
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<Self::Command, FormatError> {
        Ok(from.last()?)
    }

    fn write_reply(reply: &Self::Reply, out: &mut Vec<u8>) -> Result<(), FormatError> {
        reply.write(out);
        Ok(())
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<Self::Reply, FormatError> {
        Ok(from.last()?)
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        read_back_plain::<M>(self.0.to_bytes().into()).map(|(_, capture)| capture)
    }

    fn encode_state(&self, _: Syntax) -> Result<Vec<u8>, FormatError> {
        Ok(self.0.to_bytes())
    }

    fn read_back(_: Syntax, state: Bytes) -> Result<(Self, Self::Capture), FormatError> {
        read_back_plain(state)
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        let state = Bytes::from(self.0.to_older(version)?);
        // This code must be able to start from the snapshot too.
        decode_plain::<M>(version, &state).ok()?;
        Some(core::iter::once(state))
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        self.0 = decode_plain(version, &state)?;
        Ok(())
    }

    fn decode_copy(state: &[u8]) -> Option<Self> {
        Reader::copying(&Bytes::copy_from_slice(state)).last().ok().map(Self)
    }
}

fn read_back_plain<M: Codec>(state: Bytes) -> Result<(Plain<M>, Once<Bytes>), FormatError> {
    let machine = Reader::copying(&state).last().map_err(|_| FormatError::Unreadable)?;
    Ok((Plain(machine), core::iter::once(state)))
}

fn decode_plain<M: Machine + Codec>(version: u32, state: &Bytes) -> Result<M, CursorError> {
    match convert_older(version, state) {
        Some(machine) => Ok(machine),
        None => Reader::copying(state).last(),
    }
}

/// Decodes `state` with [`Machine::from_older`], if `version` is older than this code's.
pub(super) fn convert_older<M: Machine>(version: u32, state: &[u8]) -> Option<M> {
    if version < M::VERSION { M::from_older(version, state) } else { None }
}
