//! Serialization of state machines with serde.

use alloc::vec::Vec;
use core::iter::{Once, once};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    codec::Reader,
    comparison::StateDigest,
    encoding::Syntax,
    field_digests::FieldDigests,
    format::{Format, FormatError, convert_older, forward_machine},
    machine::{Applying, HostFailure, Machine, SessionId},
    pieces::Pieces,
    shape::Shape,
    value_digest::value_digest,
    watch::Scope,
};

/// The size up to which a state is measured. Commands wait for that, so it must be quick.
const MEASURED_BYTES_MAX: usize = 4 << 20;

/// Wraps a state machine whose command, reply and state implement `Serialize` and `Deserialize`,
/// and encodes them as its [`Machine::ENCODING`] specifies.
///
/// A command enters the log, and a snapshot replaces the log, only if it can be decoded again. Taking
/// a snapshot therefore needs memory for a second copy of the state. Implement [`Format`] for a state
/// that is too large for that.
///
/// Nesting is limited, so that a recursive type cannot overflow the stack. Each enum, `Some`,
/// sequence and map counts as one level. A command with more than 256 levels is rejected before it
/// enters the log, and a state with more than 4,096 levels cannot be written to a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Serde<M>(pub M);

impl<M: Machine> Machine for Serde<M> {
    forward_machine!();
}

/// The encoding of commands and replies that [`Serde`] uses. It is public only for `raft-runtime`
/// and `raft-sim`.
#[doc(hidden)]
pub mod serde_format {
    pub use super::super::{
        encoding::{Role, was_never_readable},
        shape::Shape,
        value_digest::{is_unordered_collection, named_value_digest, value_digest},
    };
    pub use crate::serde_messages as messages;
}

/// Implements the methods of [`Format`] for commands and replies, with serde in the state machine's
/// [`Machine::ENCODING`]. `FormatError`, `Reader` and `serde_format` must be in scope.
#[doc(hidden)]
#[macro_export]
macro_rules! serde_messages {
    () => {
        fn write_command(command: &Self::Command, out: &mut Vec<u8>) -> Result<(), FormatError> {
            Self::write_command_in(Self::ENCODING.new_syntax(Self::VERSION), command, out)
        }

        fn read_command(from: &mut Reader<'_>) -> Result<Self::Command, FormatError> {
            Self::read_command_in(Self::ENCODING.new_syntax(Self::VERSION), from)
        }

        fn write_reply(reply: &Self::Reply, out: &mut Vec<u8>) -> Result<(), FormatError> {
            Self::write_reply_in(Self::ENCODING.new_syntax(Self::VERSION), reply, out)
        }

        fn read_reply(from: &mut Reader<'_>) -> Result<Self::Reply, FormatError> {
            Self::read_reply_in(Self::ENCODING.new_syntax(Self::VERSION), from)
        }

        fn write_command_in(
            syntax: $crate::rsm::Syntax,
            command: &Self::Command,
            out: &mut Vec<u8>,
        ) -> Result<(), FormatError> {
            syntax.write_request(serde_format::Role::Proposal, command, out)
        }

        fn read_command_in(
            syntax: $crate::rsm::Syntax,
            from: &mut Reader<'_>,
        ) -> Result<Self::Command, FormatError> {
            syntax.read(serde_format::Role::Request, from.as_slice())
        }

        fn write_reply_in(
            syntax: $crate::rsm::Syntax,
            reply: &Self::Reply,
            out: &mut Vec<u8>,
        ) -> Result<(), FormatError> {
            syntax.write(serde_format::Role::Result, reply, out)
        }

        fn read_reply_in(
            syntax: $crate::rsm::Syntax,
            from: &mut Reader<'_>,
        ) -> Result<Self::Reply, FormatError> {
            syntax.read(serde_format::Role::Result, from.as_slice())
        }

        fn check_command_in(
            syntax: $crate::rsm::Syntax,
            from: &mut Reader<'_>,
        ) -> Result<(), FormatError> {
            syntax.check_command::<Self::Command>(from.as_slice())
        }

        fn was_never_readable(command: &[u8]) -> bool {
            // Earlier releases had only postcard.
            Self::ENCODING.syntax_at(1) == $crate::rsm::Syntax::Postcard
                && serde_format::was_never_readable::<Self::Command>(command)
        }

        fn command_shape() -> Option<serde_format::Shape> {
            Some(serde_format::Shape::of::<Self::Command>())
        }
    };
}

impl<M: Machine + Serialize + DeserializeOwned> Format for Serde<M>
where
    M::Command: Serialize + DeserializeOwned,
    M::Reply: Serialize + DeserializeOwned,
{
    type Capture = Once<Bytes>;

    const HAS_COPIES: bool = true;

    serde_format::messages!();

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        self.capture_in(M::ENCODING.new_syntax(M::VERSION))
    }

    fn capture_in(&self, syntax: Syntax) -> Result<Self::Capture, FormatError> {
        let state = self.encode_state(syntax)?;
        Self::read_back(syntax, state.into()).map(|(_, capture)| capture)
    }

    fn encode_state(&self, syntax: Syntax) -> Result<Vec<u8>, FormatError> {
        syntax.encode(&self.0)
    }

    fn read_back(syntax: Syntax, state: Bytes) -> Result<(Self, Self::Capture), FormatError> {
        Ok((Self(syntax.check_state(&state)?), once(state)))
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        self.capture_older(version, M::ENCODING.new_syntax(version))
    }

    fn capture_older(&self, version: u32, syntax: Syntax) -> Option<Self::Capture> {
        let state = self.0.to_older(version)?;

        // This code must be able to start from the snapshot too, with the same state.
        let converted = read_older::<M>(version, syntax, &state)?;
        (value_digest(&converted) == value_digest(&self.0)).then(|| once(state.into()))
    }

    fn size_hint(&self) -> Option<u64> {
        Syntax::cbor_size(&self.0, MEASURED_BYTES_MAX)
    }

    fn state_digest(&self) -> Result<StateDigest<Self::Capture>, FormatError> {
        value_digest(&self.0).map(StateDigest::Value)
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        self.restore_from_pieces(version, &mut state.into())
    }

    fn restore_from_pieces(
        &mut self,
        version: u32,
        pieces: &mut Pieces<'_>,
    ) -> Result<(), FormatError> {
        let state = pieces.rest()?;
        let syntax = pieces.syntax.unwrap_or(M::ENCODING.new_syntax(version));
        let converted = convert_older(version, &state);
        pieces.is_converted = converted.is_some();

        self.0 = match converted {
            Some(machine) => machine,
            None => syntax.read(serde_format::Role::State, &state)?,
        };
        Ok(())
    }

    fn state_shape() -> Option<Shape> {
        Some(Shape::of::<M>())
    }

    fn partial_structs() -> Vec<&'static str> {
        Shape::partial_structs::<M>()
    }

    fn field_digests(&self) -> Option<FieldDigests> {
        FieldDigests::of(&self.0)
    }

    fn decode_copy(state: &[u8]) -> Option<Self> {
        M::ENCODING.new_syntax(M::VERSION).read(serde_format::Role::State, state).ok().map(Self)
    }
}

fn read_older<M: Machine + Serialize + DeserializeOwned>(
    version: u32,
    syntax: Syntax,
    state: &[u8],
) -> Option<M> {
    convert_older(version, state).or_else(|| syntax.read(serde_format::Role::State, state).ok())
}
