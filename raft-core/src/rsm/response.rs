//! What a write is told.

use core::fmt;

use super::{limits::LimitsError, machine::SessionId};

/// How a write ended that was committed and reached the machine. `R` is the machine's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Response<R> {
    /// The command ran, and this is its reply.
    Reply(R),
    /// The command of this serial had run before, and this was its reply. Nothing ran now.
    Replayed(R),
    /// The command ran before, and its reply was too large to be kept.
    ReplyLost {
        /// The [`SnapshotDigest`](crate::chunk::SnapshotDigest) of its bytes; 0 if it has none.
        digest: u64,
    },
    /// The session is open.
    Opened {
        /// Its name.
        session: SessionId,
        /// How long it outlives its last entry.
        ttl_ns: u64,
        /// How far a serial may be above the last one that is acknowledged.
        window: u64,
    },
    /// The session lives on.
    KeptAlive,
    /// The session is over.
    Closed {
        /// Whether it was live until now.
        was_live: bool,
    },
    /// The version or the limits are in force.
    Set,
    /// The group has agreed to pass over the entry: no machine ran it, and none will.
    Skipped,
    /// The write did nothing.
    Refused(Refusal),
}

/// Why a committed write did nothing. All replicas judge alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Refusal {
    /// The session has expired or was closed. *This* write did nothing; earlier ones of the session
    /// that are unknown stay so, and must not be repeated in another session without a look.
    SessionEnded,
    /// There never was such a session.
    NoSuchSession,
    /// The client said before that it has the reply to this serial.
    AlreadyAcknowledged,
    /// Serial 0, or one that is acknowledged in the same breath.
    InvalidSerial,
    /// Wait for earlier replies.
    WindowExceeded {
        /// The highest serial that would be taken now.
        highest: u64,
    },
    /// [`Limits::sessions_max`](super::Limits::sessions_max) are open.
    TooManySessions,
    /// The bytes are no command of this machine.
    Malformed,
    /// The command needs a version that the group does not work at yet.
    NeedsVersion {
        /// The command's.
        needs: u32,
        /// The group's.
        version: u32,
    },
    /// The limits contradict each other.
    Limits(LimitsError),
}

impl<R> Response<R> {
    /// The machine's reply, from now or from before.
    #[must_use]
    pub fn reply(self) -> Option<R> {
        match self {
            Self::Reply(reply) | Self::Replayed(reply) => Some(reply),
            _ => None,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SessionEnded => {
                f.write_str("the session has expired or was closed; open a new session")
            }
            Self::NoSuchSession => {
                f.write_str("the session does not exist in this cluster; open a new session")
            }
            Self::AlreadyAcknowledged => f.write_str(
                "the client has already acknowledged the reply to this serial; use a new \
                 serial for each command",
            ),
            Self::InvalidSerial => f.write_str("the serial must be greater than `acknowledged`"),
            Self::WindowExceeded { highest } => {
                write!(
                    f,
                    "the serial exceeds {highest}, the end of the session's window; wait for \
                     earlier replies"
                )
            }
            Self::TooManySessions => f.write_str(
                "too many sessions are open; close some, or raise `Limits::sessions_max`",
            ),
            Self::Malformed => f.write_str("the state machine cannot decode the command"),
            Self::NeedsVersion { needs: u32::MAX, .. } => {
                f.write_str("the leader rejected an earlier copy of this command")
            }
            Self::NeedsVersion { needs, version } => {
                write!(
                    f,
                    "the command needs application version {needs}, but the cluster runs \
                     version {version}; upgrade all nodes and call `raise_version`"
                )
            }
            Self::Limits(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for Refusal {}
