//! The limits on client sessions. They are replicated because they affect the results of commands.

use core::fmt;

use super::codec::codec;

const SECOND_NS: u64 = 1_000_000_000;
const REPLIES_BYTES_BEFORE_ADOPTION: u64 = 64 << 10;
const WINDOW_BEFORE_ADOPTION: u64 = 64;

/// The limits on client sessions.
///
/// [`Write::SetLimits`](super::Write::SetLimits) replaces them on all replicas at the same log index.
/// A group starts with the defaults, except for a `window` of 64 and a `replies_bytes_max` of 64 KiB.
/// `raft-runtime` raises both to their defaults once every member runs release 0.3.0 or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Limits {
    /// The maximum number of open sessions. Default: 10,000.
    ///
    /// Further attempts to open one are rejected. Each session takes space in memory and in every
    /// snapshot. It must be at least 1.
    pub sessions_max: u64,
    /// The maximum distance between a write's serial number and the highest one that its client has
    /// acknowledged. Default: 4,096.
    ///
    /// This bounds both a session's concurrent writes and its cached replies. It must be at least
    /// 1.
    pub window: u64,
    /// The maximum size of the cached replies of one session, in bytes. By default, only `window`
    /// limits them.
    ///
    /// A reply that does not fit is not cached, so a retry of its write gets `Response::ReplyLost`.
    pub replies_bytes_max: u64,
    /// The minimum time to live of a session, in nanoseconds. Default: 1 s.
    ///
    /// It must exceed the leader's [`Options::election_max_ns`](crate::Options::election_max_ns),
    /// so that sessions survive an election.
    pub ttl_min_ns: u64,
    /// The maximum time to live of a session, in nanoseconds. Default: 1 hour.
    ///
    /// This bounds how long a dead client keeps its session, locks and ephemeral keys.
    pub ttl_max_ns: u64,
}

codec!(struct Limits { sessions_max, window, replies_bytes_max, ttl_min_ns, ttl_max_ns });

impl Default for Limits {
    fn default() -> Self {
        Self {
            sessions_max: 10_000,
            window: 4_096,
            replies_bytes_max: u64::MAX,
            ttl_min_ns: SECOND_NS,
            ttl_max_ns: 3_600 * SECOND_NS,
        }
    }
}

impl Limits {
    /// Returns the limits of a group that has not adopted the rules, with which its log must replay.
    pub(super) fn before_adoption() -> Self {
        Self {
            window: WINDOW_BEFORE_ADOPTION,
            replies_bytes_max: REPLIES_BYTES_BEFORE_ADOPTION,
            ..Self::default()
        }
    }

    /// Raises the window and lifts the limit on cached replies, unless an operator has chosen them.
    pub(super) fn on_adoption(&mut self) {
        if self.window == WINDOW_BEFORE_ADOPTION {
            self.window = Self::default().window;
        }
        if self.replies_bytes_max == REPLIES_BYTES_BEFORE_ADOPTION {
            self.replies_bytes_max = Self::default().replies_bytes_max;
        }
    }

    /// Checks that the limits are consistent. A leader additionally compares them with its election
    /// timeout.
    ///
    /// # Errors
    /// Returns a [`LimitsError`] for the first constraint that is violated.
    pub const fn check(&self) -> Result<(), LimitsError> {
        if self.sessions_max == 0 || self.window == 0 {
            return Err(LimitsError::Zero);
        }
        if self.ttl_min_ns == 0 || self.ttl_min_ns > self.ttl_max_ns {
            return Err(LimitsError::Ttl);
        }
        Ok(())
    }
}

/// The error returned when session [`Limits`] are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum LimitsError {
    /// `sessions_max` or `window` is 0.
    Zero,
    /// `ttl_min_ns` is 0 or greater than `ttl_max_ns`.
    Ttl,
    /// `ttl_min_ns` is not greater than the leader's maximum election timeout.
    Election,
}

impl fmt::Display for LimitsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Zero => "sessions_max and window must be at least 1",
            Self::Ttl => "ttl_min_ns must be between 1 and ttl_max_ns",
            Self::Election => "ttl_min_ns must be greater than the leader's election_max_ns",
        })
    }
}

impl core::error::Error for LimitsError {}
