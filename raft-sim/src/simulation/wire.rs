//! The encodings of the application's values.

use std::fmt;

use raft_core::{
    rsm::{Encoding, FormatError, Syntax, serde_format},
    wire::CursorError,
};
use raft_runtime::{Machine, Message};
use serde::Serialize;

use super::{failure::Cause, value::Role};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wire {
    Postcard,
    Cbor,
}

/// The reason why bytes are not a value of some type.
pub(super) struct Undecodable(FormatError);

impl Wire {
    /// Returns the encoding of `M` while its group is at `version`.
    pub(super) fn at<M: Machine>(version: u32) -> Self {
        if M::ENCODING.at(version) == Encoding::Postcard { Self::Postcard } else { Self::Cbor }
    }

    pub(super) fn newest<M: Machine>() -> Self {
        Self::at::<M>(M::VERSION)
    }

    pub(super) const fn syntax(self) -> Syntax {
        match self {
            Self::Postcard => Syntax::Postcard,
            Self::Cbor => Syntax::Cbor,
        }
    }

    pub(super) fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, FormatError> {
        let mut bytes = Vec::new();
        self.syntax().write(serde_format::Role::Request, value, &mut bytes)?;
        Ok(bytes)
    }

    /// Decodes bytes that the same type has written.
    pub(super) fn decode<T: Message>(self, bytes: &[u8]) -> Result<T, Undecodable> {
        self.receive(Role::Reply, bytes)
    }

    /// Decodes bytes from another process. Only a result may have fields that `T` does not know.
    pub(super) fn receive<T: Message>(self, role: Role, bytes: &[u8]) -> Result<T, Undecodable> {
        let role = match role {
            Role::Command | Role::Query => serde_format::Role::Request,
            Role::Reply | Role::Answer => serde_format::Role::Result,
        };
        self.syntax().read(role, bytes).map_err(Undecodable)
    }

    /// Returns the cause for a value that does not survive this encoding.
    pub(super) const fn unreadable(self) -> Cause {
        match self {
            Self::Postcard => Cause::UnreadableInPostcard,
            Self::Cbor => Cause::Unreadable,
        }
    }
}

impl fmt::Display for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Postcard => "postcard",
            Self::Cbor => "CBOR",
        })
    }
}

impl Undecodable {
    pub(super) const fn has_unknown_field(&self) -> bool {
        matches!(self.0, FormatError::UnknownField)
    }

    /// Returns whether the value is shorter or longer than the type, which an unknown variant is not.
    pub(super) const fn has_wrong_length(&self) -> bool {
        matches!(self.0, FormatError::Bytes(CursorError::Short | CursorError::Trailing))
    }
}

impl fmt::Display for Undecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
