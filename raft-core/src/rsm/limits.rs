//! Limits that all replicas of a machine agree on, since they decide what a command does.

use core::fmt;

use super::codec::codec;

const SECOND_NS: u64 = 1_000_000_000;

/// What sessions may hold. Replicated: a group begins with the defaults, and
/// [`Write::SetLimits`](super::Write::SetLimits) replaces them for all replicas at one index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Limits {
    /// Sessions open at once.
    pub sessions_max: u64,
    /// How far the serial of a write may be above the last one whose reply the client has.
    pub window: u64,
    /// Bytes of replies that are kept for one session.
    pub replies_bytes_max: u64,
    /// Shortest time to live of a session; longer than any election takes
    /// ([`Options::election_max_ns`](crate::Options::election_max_ns)).
    pub ttl_min_ns: u64,
    /// Longest time to live of a session.
    pub ttl_max_ns: u64,
}

codec!(struct Limits { sessions_max, window, replies_bytes_max, ttl_min_ns, ttl_max_ns });

impl Default for Limits {
    fn default() -> Self {
        Self {
            sessions_max: 10_000,
            window: 64,
            replies_bytes_max: 64 << 10,
            ttl_min_ns: SECOND_NS,
            ttl_max_ns: 3_600 * SECOND_NS,
        }
    }
}

impl Limits {
    /// Whether they agree with each other. A leader also compares them with its options.
    ///
    /// # Errors
    /// [`LimitsError`] names the first relation that does not hold.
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

/// Why limits are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum LimitsError {
    /// There must be room for one session and one write of it.
    Zero,
    /// The shortest time to live is 0 or above the longest.
    Ttl,
    /// The shortest time to live is not above the leader's election timeout.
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
