//! The bytes of a machine: of its commands, its replies and its whole state.

use alloc::vec::Vec;
use core::{fmt, iter::Once};

use bytes::Bytes;

use super::{
    codec::{Codec, Reader},
    machine::{Applying, HostFailure, Machine, SessionId},
    watch::Scope,
};
use crate::wire::CursorError;

/// A machine that can be replicated: it says how its commands, replies and states are written.
///
/// Wrap a machine in [`Plain`] if its types have a [`Codec`], or in `Serde` if they have serde's
/// (feature `postcard`). Implement this trait by hand for a format of your own, and for a machine
/// so large that its state must not be written while everything waits: then [`Format::capture`]
/// takes a cheap copy, and the pieces are written from that on any thread.
pub trait Format: Machine + Sized {
    /// The state as it stood at one moment, in pieces of any size.
    type Capture: Iterator<Item = Bytes> + Send + 'static;

    /// Appends a command.
    ///
    /// # Errors
    /// [`FormatError`] if it cannot be written; then it is never proposed.
    fn write_command(command: &Self::Command, out: &mut Vec<u8>) -> Result<(), FormatError>;

    /// Reads a command, which is all that is left. Give the same answer on every replica.
    ///
    /// # Errors
    /// [`FormatError`] if it is none; then the entry has no effect.
    fn read_command(from: &mut Reader<'_>) -> Result<Self::Command, FormatError>;

    /// Appends a reply, to be given again to whoever repeats the command.
    ///
    /// # Errors
    /// [`FormatError`] if it cannot be written: then it is given once only.
    fn write_reply(reply: &Self::Reply, out: &mut Vec<u8>) -> Result<(), FormatError>;

    /// Reads a reply.
    ///
    /// # Errors
    /// [`FormatError`] if it is none.
    fn read_reply(from: &mut Reader<'_>) -> Result<Self::Reply, FormatError>;

    /// Takes the state for a snapshot. The machine waits for this call, and for nothing after it.
    ///
    /// # Errors
    /// [`FormatError`] if the state cannot be written.
    fn capture(&self) -> Result<Self::Capture, FormatError>;

    /// The same in the format of an older [`Machine::VERSION`], at which the group still works. `None` if
    /// that cannot be had.
    fn capture_as(&self, _version: u32) -> Option<Self::Capture> {
        None
    }

    /// Replaces the state by a captured one, which code of this [`Machine::VERSION`] wrote, or older.
    ///
    /// # Errors
    /// [`FormatError`] if it cannot be read; the machine is not used any more then.
    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError>;
}

/// Why a value cannot be written, or bytes cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FormatError {
    /// The bytes are no such value.
    Bytes(CursorError),
    /// The format cannot hold the value, as with some attributes of serde.
    Unsupported,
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
            Self::Unsupported => f.write_str(
                "the format cannot represent this value; check its nesting depth and its \
                 serde attributes",
            ),
        }
    }
}

impl core::error::Error for FormatError {}

/// A machine whose types have a [`Codec`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Plain<M>(pub M);

/// Passes everything on to the machine inside.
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

        fn session_ended(&mut self, at: &Applying, session: SessionId) {
            self.0.session_ended(at, session);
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
