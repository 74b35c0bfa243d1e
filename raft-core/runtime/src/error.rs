//! The error type of the runtime.

use std::{fmt, io, sync::Arc};

use raft_core::{
    client::{Never, SessionEnd},
    rsm::{DatabaseError, EventId, Gap, NotArmed, Refusal},
};

use crate::{boundary::Panic, store::StoreError};

/// A result whose error is the runtime's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason why a server did not start or has stopped, or why a call failed.
///
/// A call that fails has had no effect and never will, with two exceptions: [`Error::Unknown`] and
/// [`Error::ReplyLost`]. An administrative call with several steps, such as a drain, also keeps the
/// effects of the steps that it has completed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration or an argument is invalid.
    #[error("{0}")]
    Config(String),
    /// The operating system reported an error.
    #[error("cannot {action}: {source}")]
    #[non_exhaustive]
    Io {
        /// The action that failed, such as "listen at 127.0.0.1:7001".
        action: String,
        /// The error of the operating system.
        source: Arc<io::Error>,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Store(Arc<StoreError>),
    /// The database of a state machine on disk has failed, or does not fit the log.
    #[error(transparent)]
    Database(DatabaseError),
    /// The server cannot continue, for the given reason.
    #[error("the server has halted: {0}")]
    Halted(String),
    /// No server could be reached, or not the one that the call needs, for the given reason.
    #[error("{0}")]
    Unreachable(String),
    /// The call did not complete before its timeout. Contains the most likely reason.
    #[error("the call timed out and had no effect: {0}")]
    TimedOut(String),
    /// The call may have taken effect, or may still do so. Contains the reason for the doubt.
    #[error("the outcome is unknown, so read the state before you retry: {0}")]
    Unknown(String),
    /// The command was applied, but its reply could not be delivered or decoded.
    #[error(
        "the command was applied, but its reply was too large, or could not be encoded or decoded; \
         read the state"
    )]
    ReplyLost,
    /// The request is invalid, so a retry would fail as well.
    #[error(transparent)]
    Rejected(Never),
    /// The replicas rejected the command when they reached it in the log.
    #[error(transparent)]
    Refused(Refusal),
    /// An operator made the cluster skip the command.
    #[error("the cluster skipped the command, so it had no effect")]
    Skipped,
    /// The leader could not register a watch.
    #[error("{0}")]
    Watch(NotArmed),
    /// The session has ended or could not be opened.
    #[error("{0}")]
    SessionEnded(SessionEnd),
    /// A server or a check in the handle rejected an administrative request, for the given reason.
    #[error("{0}")]
    Declined(String),
    /// The named group of the handle does not exist, and no running host has opened it. Contains the name.
    #[error("there is no group `{0}`; check the name, or create the group")]
    NoSuchGroup(String),
    /// The handle has too many pending calls.
    #[error("the call was not sent because too many are pending; retry when some have completed")]
    Overloaded,
    /// The reader of [`Handle::applied`](crate::Handle::applied) has fallen too far behind.
    #[error("applied commands were dropped because they were not read in time; subscribe again")]
    Lagged,
    /// The reader of a [`Feed`](crate::Feed) cannot continue without missing events.
    #[error("{0}; read the state again, and continue from `Handle::feed_end`")]
    Gap(Gap),
    /// The event with this id was too large for a frame, or could not be encoded or decoded.
    #[error(
        "the event {0} is too large, or cannot be encoded or decoded; upgrade the reader, or skip the \
         event by starting a feed after this id"
    )]
    UnreadableEvent(EventId),
    /// The call needs the handle of a server, but this handle has no replica in this process. The
    /// handle of a named group also returns this for calls that concern its host, such as `metrics`.
    #[error("this call works only on a handle whose replica is in this process")]
    NotAServer,
    /// The server or client of this handle has been shut down, or has failed.
    #[error(
        "the server or client has stopped; if it has failed, `Handle::stopped` returns the cause"
    )]
    Stopped,
}

impl Error {
    pub(crate) fn unexpected_reply() -> Self {
        Self::Unknown("the server sent a reply of the wrong kind".into())
    }

    /// Converts the refusal of a write that names its session by an id.
    pub(crate) const fn of_refusal(refusal: Refusal) -> Self {
        match refusal {
            Refusal::SessionEnded | Refusal::NoSuchSession => {
                Self::SessionEnded(SessionEnd::Expired)
            }
            refusal => Self::Refused(refusal),
        }
    }

    /// Converts the error of one step into that of a call whose earlier steps may have taken effect.
    pub(crate) fn into_unknown(self) -> Self {
        if self.is_unknown() { self } else { Self::Unknown(self.to_string()) }
    }

    /// Returns whether the outcome of the call is unknown, so that it may or may not take effect.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Creates an [`Error::Io`]. `action` completes the sentence "cannot ...".
    pub fn io(action: impl Into<String>, source: io::Error) -> Self {
        Self::Io { action: action.into(), source: Arc::new(source) }
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Database(error) => Self::Database(error),
            error => Self::Store(Arc::new(error)),
        }
    }
}

/// Prints the same text as `Display`, because a `main` that returns an error prints it with `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns the error of a replica whose state machine has panicked before it could run.
pub(crate) fn loading_panicked(panic: &Panic) -> Error {
    Error::Halted(format!("the state machine panicked while it loaded a snapshot: {panic}"))
}
