//! Serialization of a state machine's commands, replies and state.

use alloc::vec::Vec;
use core::{fmt, iter::Once};

use bytes::Bytes;

use super::{
    checkpoint::Database,
    codec::{Codec, Reader},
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

    /// Appends the encoding of `command` to `out`.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the command cannot be encoded. It is then not proposed.
    fn write_command(command: &Self::Command, out: &mut Vec<u8>) -> Result<(), FormatError>;

    /// Decodes a command from all the remaining input. The result must be the same on every
    /// replica.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the input is not a valid command. The entry then has no effect.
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
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized.
    fn capture(&self) -> Result<Self::Capture, FormatError>;

    /// Captures the current state in the format of an older [`Machine::VERSION`] that the group
    /// still uses. Returns `None` if that is not supported, in which case [`Format::capture`] is
    /// used.
    fn capture_as(&self, _version: u32) -> Option<Self::Capture> {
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
        }
    }
}

impl core::error::Error for FormatError {}

/// A wrapper that implements [`Format`] for a state machine whose state, commands and replies
/// implement [`Codec`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Plain<M>(pub M);

/// Implements the `Machine` items of a wrapper by forwarding to the inner state machine.
macro_rules! wrapped {
    () => {
        type Command = M::Command;
        type Reply = M::Reply;
        type Query = M::Query;
        type Answer = M::Answer;

        const VERSION: u32 = M::VERSION;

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

        fn command_frees_space(command: &Self::Command) -> bool {
            M::command_frees_space(command)
        }
    };
}
#[cfg(feature = "postcard")]
pub(super) use wrapped;

impl<M: Machine> Machine for Plain<M> {
    wrapped!();
}

impl<M: Machine + Codec> Format for Plain<M>
where
    M::Command: Codec,
    M::Reply: Codec,
{
    type Capture = Once<Bytes>;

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
        Ok(core::iter::once(self.0.to_bytes().into()))
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        Some(core::iter::once(self.0.to_older(version)?.into()))
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        let older = (version < M::VERSION).then(|| M::from_older(version, &state));
        self.0 = match older.flatten() {
            Some(machine) => machine,
            None => Reader::copying(&state).last()?,
        };
        Ok(())
    }
}
