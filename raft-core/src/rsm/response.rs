//! The results of committed writes.

use core::fmt;

use super::{limits::LimitsError, machine::SessionId};

/// The result of a write that was committed and processed by the replica. `R` is the state
/// machine's reply type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Response<R> {
    /// The command was executed, with this reply.
    Reply(R),
    /// The write was a retry of a command that had already been executed, with this reply. It was
    /// not executed again.
    Replayed(R),
    /// The command was executed, but its reply could not be cached for this retry, or could not be
    /// sent.
    ReplyLost {
        /// The [`SnapshotDigest`](crate::chunk::SnapshotDigest) of the encoded reply, or 0 if the
        /// reply could not be encoded, decoded or sent.
        digest: u64,
    },
    /// The session was opened.
    Opened {
        /// The id of the session.
        session: SessionId,
        /// The granted time to live in nanoseconds: how long the session survives after its latest
        /// write or keep-alive.
        ttl_ns: u64,
        /// The limit on unacknowledged writes: how far a write's sequence number may exceed the
        /// highest one that the client has acknowledged.
        window: u64,
    },
    /// The session was renewed.
    KeptAlive,
    /// The session is closed.
    Closed {
        /// Whether the session was still open before this write.
        was_live: bool,
    },
    /// The new application version, session limits or addresses have taken effect.
    Set,
    /// The group decided to skip the entry, so it has no effect.
    Skipped,
    /// The write was rejected and has no effect.
    Refused(Refusal),
}

/// The reason why a committed write had no effect. All replicas reach the same decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Refusal {
    /// The session is not open, normally because it has expired or was closed.
    ///
    /// This write had no effect, but earlier attempts with an unknown outcome may have. Check the
    /// state before repeating them in a new session.
    SessionEnded,
    /// The session id is not the index of an earlier entry, or the session belongs to another client
    /// or cluster.
    NoSuchSession,
    /// The client has already acknowledged the reply to the session's write with this sequence
    /// number (`serial`).
    AlreadyAcknowledged,
    /// The write's sequence number (`serial`) is not greater than its `acknowledged` field. A
    /// sequence number of 0 is therefore always invalid.
    InvalidSerial,
    /// The session has too many unacknowledged writes to accept one with this sequence number.
    /// Acknowledge earlier replies first.
    WindowExceeded {
        /// The highest sequence number (`serial`) that the session would accept for a write now.
        highest: u64,
    },
    /// [`Limits::sessions_max`](super::Limits::sessions_max) sessions are already open.
    TooManySessions,
    /// The write or its command cannot be decoded.
    Malformed,
    /// The command needs a higher application version than the group's. If `needs` is `u32::MAX`, the
    /// leader has rejected an earlier copy of the command instead.
    NeedsVersion {
        /// The application version that the command needs.
        needs: u32,
        /// The group's application version.
        version: u32,
    },
    /// The new session limits are invalid.
    Limits(LimitsError),
    /// The idempotency key has been used for another request within the last 10 minutes.
    KeyReused,
    /// The table of idempotency keys is full.
    TooManyKeys,
}

impl<R> Response<R> {
    /// Returns the state machine's reply, whether fresh or replayed, or `None` for any other
    /// response.
    #[must_use]
    pub fn reply(self) -> Option<R> {
        match self {
            Self::Reply(reply) | Self::Replayed(reply) => Some(reply),
            _ => None,
        }
    }

    /// Returns this response with a converted reply, or [`Response::ReplyLost`] if `convert` fails.
    #[doc(hidden)]
    #[inline]
    pub fn convert<S>(&self, convert: impl FnOnce(&R) -> Option<S>) -> Response<S> {
        let lost = Response::ReplyLost { digest: 0 };
        match *self {
            Self::Reply(ref reply) => convert(reply).map_or(lost, Response::Reply),
            Self::Replayed(ref reply) => convert(reply).map_or(lost, Response::Replayed),
            Self::ReplyLost { digest } => Response::ReplyLost { digest },
            Self::Opened { session, ttl_ns, window } => {
                Response::Opened { session, ttl_ns, window }
            }
            Self::KeptAlive => Response::KeptAlive,
            Self::Closed { was_live } => Response::Closed { was_live },
            Self::Set => Response::Set,
            Self::Skipped => Response::Skipped,
            Self::Refused(refusal) => Response::Refused(refusal),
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
            Self::Malformed => f.write_str(
                "the state machine cannot decode the command; check its serde attributes, and \
                 that the leader has been upgraded. If the encoding is postcard, \
                 `serde_json::Value`, `tag`, `untagged` and `skip_serializing_if` need \
                 `Encoding::Cbor` instead",
            ),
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
            Self::KeyReused => f.write_str(
                "the idempotency key has been used with a different request; use a new key for \
                 each request",
            ),
            Self::TooManyKeys => f.write_str(
                "the cluster cannot remember more idempotency keys; retry when some have expired",
            ),
        }
    }
}

impl core::error::Error for Refusal {}
