//! Encoding and decoding one value, in either encoding.

use alloc::vec::Vec;

use serde::{Serialize, de::DeserializeOwned};

use super::{
    Encoding, Syntax,
    cbor::{self, Form},
    compact,
    sink::{Counter, Matcher, Sink},
};
use crate::rsm::{
    FormatError,
    nesting::{COMMAND_DEPTH_MAX, LOGGED_DEPTH_MAX, STATE_DEPTH_MAX},
};

/// The part that a value plays for its state machine, which sets the limits on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A command that is about to enter the log.
    Proposal,
    /// A command or a query.
    Request,
    /// The result of a command or a query. Its reader may lack fields that its writer has.
    Result,
    /// The whole state.
    State,
}

impl Role {
    pub(super) const fn levels(self) -> u32 {
        match self {
            Self::Proposal => COMMAND_DEPTH_MAX,
            Self::Request | Self::Result => LOGGED_DEPTH_MAX,
            Self::State => STATE_DEPTH_MAX,
        }
    }
}

impl Encoding {
    /// Encodes a state, for [`Machine::to_older`](crate::rsm::Machine::to_older).
    /// [`Encoding::CborSince`] and [`Encoding::Auto`] write CBOR.
    ///
    /// # Errors
    /// Returns [`FormatError::Unsupported`] if this encoding cannot represent `state`.
    pub fn encode(self, state: &impl Serialize) -> Result<Vec<u8>, FormatError> {
        self.syntax_at(u32::MAX).encode(state)
    }

    /// Decodes a state, for [`Machine::from_older`](crate::rsm::Machine::from_older).
    /// [`Encoding::CborSince`] and [`Encoding::Auto`] read CBOR.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if `bytes` is not a `T` in this encoding, or has a part that a `T`
    /// would drop.
    pub fn decode<T: Serialize + DeserializeOwned>(self, bytes: &[u8]) -> Result<T, FormatError> {
        self.syntax_at(u32::MAX).read(Role::State, bytes)
    }
}

impl Syntax {
    /// Encodes a whole state.
    pub(in crate::rsm) fn encode(self, state: &impl Serialize) -> Result<Vec<u8>, FormatError> {
        let mut bytes = Vec::new();
        self.write(Role::State, state, &mut bytes)?;
        Ok(bytes)
    }

    /// Returns the size of `state` in CBOR. Gives up after about `bytes_max`, which bounds the time.
    pub(in crate::rsm) fn cbor_size(state: &impl Serialize, bytes_max: usize) -> Option<u64> {
        let mut counter = Counter { bytes: 0, bytes_max };
        Self::Cbor.write_to(Role::State, state, &mut counter).ok()?;
        Some(counter.bytes as u64)
    }

    /// Appends the encoding of `value` to `out`. After an error, `out` has a part of it.
    #[doc(hidden)]
    #[inline]
    pub fn write(
        self,
        role: Role,
        value: &impl Serialize,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        self.write_to(role, value, out)
    }

    /// Like [`Syntax::write`], for a command or a query that older code may read.
    #[doc(hidden)]
    #[inline]
    pub fn write_request<T: Serialize + DeserializeOwned>(
        self,
        role: Role,
        value: &T,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        match self.cbor_form() {
            None => self.write_to(role, value, out),
            Some(form) => cbor::write_request(form, value, out, role.levels()),
        }
    }

    /// Decodes a value from all of `bytes`.
    #[doc(hidden)]
    #[inline]
    pub fn read<T: Serialize + DeserializeOwned>(
        self,
        role: Role,
        bytes: &[u8],
    ) -> Result<T, FormatError> {
        match self {
            Self::Postcard => compact::read(bytes, role.levels()),
            _ if role == Role::Result => cbor::read_known_fields(bytes, role.levels()),
            _ => Ok(cbor::read(bytes, role)?.value),
        }
    }

    /// Checks that the encoded state `bytes` decodes to the state that was encoded, and returns that state.
    #[doc(hidden)]
    pub fn check_state<T: Serialize + DeserializeOwned>(
        self,
        bytes: &[u8],
    ) -> Result<T, FormatError> {
        if self != Self::Postcard {
            let state = cbor::read(bytes, Role::State).ok().filter(|state| state.is_written_back);
            return state.map(|state| state.value).ok_or(FormatError::Unreadable);
        }

        let state = self.read(Role::State, bytes).map_err(|_| FormatError::Unreadable)?;
        self.check_writes_as(Role::State, &state, bytes)?;
        Ok(state)
    }

    /// Checks that the encoded command `bytes` decodes, and that decoding does not keep changing it.
    ///
    /// A type may normalize a command when it decodes it, for example by trimming a text. A type that
    /// changes the command again on each pass misreads its own output.
    #[doc(hidden)]
    pub fn check_command<T: Serialize + DeserializeOwned>(
        self,
        bytes: &[u8],
    ) -> Result<(), FormatError> {
        let command: T = if self == Self::Postcard {
            self.read(Role::Request, bytes)?
        } else {
            let decoded = cbor::read(bytes, Role::Request)?;
            // A replica of release 0.2.0 would stop at a command that only later releases can read.
            if self == Self::PrefixedCbor && decoded.needs_newer_reader {
                return Err(FormatError::Unreadable);
            }
            if decoded.is_written_back {
                return Ok(());
            }
            decoded.value
        };
        if self.check_writes_as(Role::Request, &command, bytes).is_ok() {
            return Ok(());
        }

        let mut normalized = Vec::new();
        self.write(Role::Request, &command, &mut normalized)?;
        let second_pass: T = self.read(Role::Request, &normalized)?;
        self.check_writes_as(Role::Request, &second_pass, &normalized)
    }

    fn check_writes_as(
        self,
        role: Role,
        value: &impl Serialize,
        bytes: &[u8],
    ) -> Result<(), FormatError> {
        let mut matcher = Matcher::new(bytes);
        self.write_to(role, value, &mut matcher)?;
        if matcher.has_matched() { Ok(()) } else { Err(FormatError::Unreadable) }
    }

    #[inline]
    fn write_to(
        self,
        role: Role,
        value: &impl Serialize,
        out: &mut impl Sink,
    ) -> Result<(), FormatError> {
        match self.cbor_form() {
            None => compact::write(value, out, role.levels()),
            Some(form) => cbor::write(form, value, out, role.levels()),
        }
    }

    const fn cbor_form(self) -> Option<Form> {
        match self {
            Self::Postcard => None,
            Self::PrefixedCbor => Some(Form::First),
            Self::Cbor => Some(Form::Second),
        }
    }
}
