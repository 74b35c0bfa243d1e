//! Serialization of state machines with serde, in the `postcard` format.

use alloc::vec::Vec;
use core::iter::Once;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    codec::Reader,
    format::{Format, FormatError, wrapped},
    machine::{Applying, HostFailure, Machine, SessionId},
    nesting::{self, COMMAND_DEPTH_MAX, LOGGED_DEPTH_MAX, STATE_DEPTH_MAX},
    watch::Scope,
};
use crate::wire::CursorError;

/// Wraps a state machine whose command, reply and state implement `Serialize` and `Deserialize`,
/// and encodes them with postcard.
///
/// The encoding stores values in order, without field names. You may therefore add variants at the
/// end of an enum, but any other change requires a new [`Machine::VERSION`]. These serde attributes
/// are not supported:
///
/// | attribute | what happens |
/// |---|---|
/// | `flatten` | encoding fails |
/// | `untagged`, and `tag` with or without `content` | decoding fails |
/// | `skip_serializing_if`, `skip_serializing` without `skip_deserializing` | **decoded incorrectly**, or decoding fails |
/// | `skip` on a variant that is not the last | **decoded incorrectly**, because later variants shift |
/// | `default` on a field that is missing | decoding fails |
///
/// Nesting is limited, so that a recursive type cannot overflow the stack. Each enum, `Some`,
/// sequence and map counts as one level. A command with more than 256 levels is rejected before it
/// enters the log, and a state with more than 4,096 levels cannot be written to a snapshot.
///
/// Do not use hash maps in the state. Their iteration order differs between nodes, so equal states
/// would produce different snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Serde<M>(pub M);

impl<M: Machine> Machine for Serde<M> {
    wrapped!();
}

fn write(value: &impl Serialize, out: &mut Vec<u8>, levels: u32) -> Result<(), FormatError> {
    let whole = nesting::to_extend(value, core::mem::take(out), levels);
    *out = whole.map_err(|_| FormatError::Unsupported)?;
    Ok(())
}

fn read<T: DeserializeOwned>(bytes: &[u8], levels: u32) -> Result<T, FormatError> {
    match nesting::take_from_bytes(bytes, levels) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(CursorError::Trailing.into()),
        Err(postcard::Error::DeserializeUnexpectedEnd) => Err(CursorError::Short.into()),
        Err(postcard::Error::WontImplement) => Err(FormatError::Unsupported),
        Err(_) => Err(CursorError::Value.into()),
    }
}

/// The encoding of commands and replies that [`Serde`] uses. It is public only for `raft-runtime`.
#[doc(hidden)]
pub mod serde_format {
    pub use super::super::value_digest::{is_unordered_collection, value_digest};
    use super::*;

    pub fn write_command(command: &impl Serialize, out: &mut Vec<u8>) -> Result<(), FormatError> {
        write(command, out, COMMAND_DEPTH_MAX)
    }

    pub fn write_reply(reply: &impl Serialize, out: &mut Vec<u8>) -> Result<(), FormatError> {
        write(reply, out, LOGGED_DEPTH_MAX)
    }

    pub fn read_logged<T: DeserializeOwned>(from: &Reader<'_>) -> Result<T, FormatError> {
        read(from.as_slice(), LOGGED_DEPTH_MAX)
    }
}

impl<M: Machine + Serialize + DeserializeOwned> Format for Serde<M>
where
    M::Command: Serialize + DeserializeOwned,
    M::Reply: Serialize + DeserializeOwned,
{
    type Capture = Once<Bytes>;

    fn write_command(command: &Self::Command, out: &mut Vec<u8>) -> Result<(), FormatError> {
        serde_format::write_command(command, out)
    }

    fn read_command(from: &mut Reader<'_>) -> Result<Self::Command, FormatError> {
        serde_format::read_logged(from)
    }

    fn write_reply(reply: &Self::Reply, out: &mut Vec<u8>) -> Result<(), FormatError> {
        serde_format::write_reply(reply, out)
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<Self::Reply, FormatError> {
        serde_format::read_logged(from)
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        let mut out = Vec::new();
        write(&self.0, &mut out, STATE_DEPTH_MAX)?;
        Ok(core::iter::once(out.into()))
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        Some(core::iter::once(self.0.to_older(version)?.into()))
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        let older = (version < M::VERSION).then(|| M::from_older(version, &state));
        self.0 = match older.flatten() {
            Some(machine) => machine,
            None => read(&state, STATE_DEPTH_MAX)?,
        };
        Ok(())
    }
}
