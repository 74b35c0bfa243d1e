//! What can be written, and how it stands in the log.
//!
//! A command's entry begins with one byte that says what it is. A replica that meets a number it
//! does not know stops: to pass over it would make its state another one.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    codec::{Codec, Reader},
    format::{Format, FormatError},
    limits::Limits,
    machine::SessionId,
};
use crate::{base::cursor::put_u64, wire::CursorError};

/// A request that changes something. `C` is the machine's command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Write<C> {
    /// Run a command. Proposed twice, it runs twice.
    Run(C),
    /// Run a command of a session once, however often this is proposed.
    InSession {
        /// Whose.
        session: SessionId,
        /// The command's number in the session. The client counts upwards, for example from 1.
        ///
        /// Numbers whose two top bits are `10` are reserved for
        /// [`SessionClient`](crate::client::SessionClient), which derives them from the session's nonce.
        serial: u64,
        /// The client has the replies to this serial and to all below; 0 at first.
        acknowledged: u64,
        /// What to run.
        command: C,
    },
    /// Open a session, or find the one that was opened with the same nonce.
    Open {
        /// A random number, drawn once for each session.
        nonce: u128,
        /// How long it outlives its last entry; brought within the [`Limits`].
        ttl_ns: u64,
    },
    /// Keep a session alive, and tell which replies are no longer needed.
    KeepAlive {
        /// Which.
        session: SessionId,
        /// As with a command.
        acknowledged: u64,
    },
    /// End a session.
    Close {
        /// Which.
        session: SessionId,
    },
    /// Let the group work at this version of the application. All nodes must run code that knows
    /// it: those that do not stop here.
    RaiseVersion(u32),
    /// Replace the limits.
    SetLimits(Limits),
}

const RUN: u8 = 1;
const IN_SESSION: u8 = 2;
const OPEN: u8 = 3;
const KEEP_ALIVE: u8 = 4;
const CLOSE: u8 = 5;
const RAISE_VERSION: u8 = 6;
const SET_LIMITS: u8 = 7;
const CLOCK: u8 = 8;

impl<C> Write<C> {
    /// The command in it.
    #[must_use]
    pub const fn command(&self) -> Option<&C> {
        match self {
            Self::Run(command) | Self::InSession { command, .. } => Some(command),
            _ => None,
        }
    }

    /// Appends the payload of its entry. A command comes last, behind the version that it needs.
    pub(super) fn encode<M>(&self, out: &mut Vec<u8>) -> Result<(), FormatError>
    where
        M: Format<Command = C>,
    {
        match self {
            Self::Run(_) => out.push(RUN),
            Self::InSession { session, serial, acknowledged, .. } => {
                out.push(IN_SESSION);
                put_u64(out, session.0);
                put_u64(out, *serial);
                put_u64(out, *acknowledged);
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
        }
        if let Some(command) = self.command() {
            put_u64(out, u64::from(M::needs(command)));
            M::write_command(command, out)?;
        }
        Ok(())
    }
}

/// The payload of a session's write that every replica rejects, because it needs a version that no
/// application reaches. The session caches the rejection, so no duplicate with this serial runs.
pub(super) fn tombstone(session: SessionId, (serial, acknowledged): (u64, u64)) -> Bytes {
    let mut out = alloc::vec![IN_SESSION];
    for number in [session.0, serial, acknowledged, u32::MAX.into()] {
        put_u64(&mut out, number);
    }
    out.into()
}

/// Whether the machine is called for this record, and not only for sessions that are over.
pub(super) fn calls_machine(payload: &Bytes) -> bool {
    matches!(payload.first(), Some(&(RUN | IN_SESSION | CLOSE)))
}

/// The payload of an entry that only carries the time.
pub(super) const fn clock_entry() -> Bytes {
    Bytes::from_static(&[CLOCK])
}

/// A command as it stands in the log: not decoded, since a skipped one must not be.
pub(super) struct EncodedCommand<'a> {
    pub(super) needs: u32,
    pub(super) from: Reader<'a>,
}

/// An entry's payload, read.
pub(super) enum Record<'a> {
    Write(Write<EncodedCommand<'a>>),
    Clock,
}

/// Why a payload is no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordError {
    /// Newer code wrote it.
    Unknown(u8),
    /// It was written by nobody; all replicas see the same.
    Malformed,
}

impl From<CursorError> for RecordError {
    fn from(_: CursorError) -> Self {
        Self::Malformed
    }
}

impl<'a> Record<'a> {
    pub(super) fn read(payload: &'a Bytes) -> Result<Self, RecordError> {
        let mut from = Reader::copying_from(payload, 0);
        let write = match from.tag()? {
            // A command is all that is left, and is judged by the machine.
            RUN => return Ok(Self::Write(Write::Run(command(from)?))),
            IN_SESSION => {
                let (session, serial, acknowledged) = (from.read()?, from.read()?, from.read()?);
                let command = command(from)?;
                let write = Write::InSession { session, serial, acknowledged, command };
                return Ok(Self::Write(write));
            }
            OPEN => Write::Open { nonce: from.read()?, ttl_ns: from.read()? },
            KEEP_ALIVE => Write::KeepAlive { session: from.read()?, acknowledged: from.read()? },
            CLOSE => Write::Close { session: from.read()? },
            RAISE_VERSION => Write::RaiseVersion(from.read()?),
            SET_LIMITS => Write::SetLimits(from.read()?),
            CLOCK => return Ok(Self::Clock),
            other => return Err(RecordError::Unknown(other)),
        };
        if from.as_slice().is_empty() {
            Ok(Self::Write(write))
        } else {
            Err(RecordError::Malformed)
        }
    }
}

/// The command of a plain write, the commonest record; `None` leaves the payload to [`Record::read`].
// The reader is made where it is used: one that was moved after its first step costs more than all
// that it reads.
#[inline]
pub(super) fn plain_command(payload: &Bytes) -> Option<EncodedCommand<'_>> {
    match payload.get(..2) {
        Some([RUN, needs @ ..0x80]) => Some(EncodedCommand {
            needs: u32::from(*needs),
            from: Reader::copying_from(payload, 2),
        }),
        _ => None,
    }
}

fn command(mut from: Reader<'_>) -> Result<EncodedCommand<'_>, CursorError> {
    Ok(EncodedCommand { needs: from.read()?, from })
}
