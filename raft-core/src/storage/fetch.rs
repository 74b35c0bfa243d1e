//! Requests to read uncached entries back from the driver's storage.
//!
//! Each peer and the state machine have at most one pending request. A truncation of the requested
//! range cancels the request. A response is accepted only for a pending request, and only if its
//! terms match the term index.
//!
//! An unanswered request is repeated with the same id, so a slow response still counts. The retry
//! interval grows, and starts higher after a slow read, because each retry adds load to the same
//! disk.

use core::fmt;

use crate::{
    base::lazy::Empty,
    types::{Instant, LogIndex, NodeId},
};

/// After a slow read, the retry timeout is this multiple of that read's latency.
const LATENCY_FACTOR: u64 = 4;

/// The largest factor by which a slow read extends the retry timeout.
const TIMEOUT_FACTOR_MAX: u64 = 64;

/// The opaque id of a `ReadEntries` request. The driver passes it back unchanged with the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct FetchId {
    pub(crate) tag: u64,
    pub(crate) number: u64,
}

impl FetchId {
    /// Returns the request's sequence number within this boot, starting at 1.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.number
    }
}

/// The reason why a node reads entries from storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FetchPurpose {
    /// The entries are to be sent to this peer.
    Replicate(NodeId),
    /// The entries are needed locally, usually to apply them.
    Apply,
}

/// The reason why the driver could not read entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FetchFailure {
    /// The storage is temporarily unavailable. The node retries after one heartbeat interval.
    Busy,
    /// The entries have been compacted. If `CompactTo` or a snapshot allowed that, the node rejects
    /// the report as stale, which is harmless. Otherwise it halts.
    Compacted,
    /// The storage has lost or corrupted entries that it had acknowledged. The node halts.
    Broken,
}

impl fmt::Display for FetchFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Busy => "the log is temporarily unavailable; retry later",
            Self::Compacted => "the entries have been compacted",
            Self::Broken => "the entries are missing or corrupt",
        })
    }
}

impl core::error::Error for FetchFailure {}

/// The read request state for one peer or for the state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Fetch {
    /// No request is pending.
    #[default]
    Idle,
    /// A request is pending.
    Open {
        /// The sequence number of the request.
        number: u64,
        /// The first index requested.
        first: LogIndex,
        /// The last index requested.
        last: LogIndex,
        /// When to repeat the request with the same id, in case the driver dropped it.
        again_at: Instant,
        /// Whether the request is due to be repeated.
        again: bool,
        /// When the request was first made.
        since: Instant,
    },
    /// The storage reported that it was busy. Retry at this time.
    Later(Instant),
    /// No request is pending, and the last one was slow, taking this many nanoseconds.
    Slow(u64),
}

impl Empty for Fetch {
    const EMPTY: &'static Self = &Self::Idle;
}

impl Fetch {
    /// Cancels a pending request that includes any index at or above `from`.
    pub(crate) fn on_truncate(&mut self, from: LogIndex) {
        if matches!(self, Self::Open { last, .. } if *last >= from) {
            *self = Self::Idle;
        }
    }

    /// Returns whether a pending request includes any index at or below `upto`.
    pub(crate) fn reaches(&self, upto: LogIndex) -> bool {
        matches!(self, Self::Open { first, .. } if *first <= upto)
    }

    /// Returns the number and range of the request to emit now, if any: a repeat of an overdue
    /// request, or a new request `number` for `first..=last`. `timeout_ns` is the retry timeout
    /// if the last read was fast.
    pub(crate) fn request(
        &mut self,
        number: u64,
        first: LogIndex,
        last: LogIndex,
        since: Instant,
        timeout_ns: u64,
    ) -> Option<(u64, LogIndex, LogIndex)> {
        match self {
            Self::Idle | Self::Slow(_) => {
                // Cap the timeout, because one read during a disk stall should not delay recovery
                // from a lost request for long.
                let latency_ns = if let Self::Slow(latency_ns) = self { *latency_ns } else { 0 };
                let longest = timeout_ns.saturating_mul(TIMEOUT_FACTOR_MAX);
                let wait_ns = latency_ns.saturating_mul(LATENCY_FACTOR).clamp(timeout_ns, longest);
                let again_at = since.plus(wait_ns);

                *self = Self::Open { number, first, last, again_at, again: false, since };
                Some((number, first, last))
            }
            Self::Open { number, first, last, again, .. } => {
                core::mem::take(again).then_some((*number, *first, *last))
            }
            Self::Later(_) => None,
        }
    }

    /// Returns the state after a response at `now` to a request made at `since`.
    pub(crate) const fn answered(since: Instant, now: Instant, timeout_ns: u64) -> Self {
        let latency_ns = now.since(since);
        if latency_ns.saturating_mul(LATENCY_FACTOR) > timeout_ns {
            Self::Slow(latency_ns)
        } else {
            Self::Idle
        }
    }

    /// Expires the retry timers at `now`. No deadline at or before `now` remains, even if the
    /// entries are no longer needed.
    pub(crate) fn on_time(&mut self, now: Instant) {
        match self {
            Self::Later(at) if now >= *at => *self = Self::Idle,
            Self::Open { again_at, again, since, .. } if now >= *again_at => {
                // Wait as long again as the request has been pending, which doubles the interval.
                *again_at = now.plus(now.since(*since).max(1));
                *again = true;
            }
            Self::Idle | Self::Open { .. } | Self::Later(_) | Self::Slow(_) => {}
        }
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Later(at) => Some(*at),
            Self::Open { again_at, .. } => Some(*again_at),
            Self::Idle | Self::Slow(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: LogIndex = LogIndex(3);
    const LAST: LogIndex = LogIndex(5);

    fn pending() -> Fetch {
        let mut fetch = Fetch::Idle;
        assert_eq!(fetch.request(7, FIRST, LAST, Instant(0), 100), Some((7, FIRST, LAST)));
        fetch
    }

    #[test]
    fn a_truncation_within_the_range_cancels_the_request() {
        for from in 1..=8 {
            let mut fetch = pending();
            fetch.on_truncate(LogIndex(from));
            assert_eq!(fetch == Fetch::Idle, from <= 5, "{from}");
        }
    }

    #[test]
    fn an_overdue_request_is_repeated_once_per_timeout_with_the_same_number() {
        let mut fetch = pending();
        let again = |fetch: &mut Fetch| fetch.request(8, LogIndex(4), LAST, Instant(0), 500);

        fetch.on_time(Instant(99));
        assert_eq!(again(&mut fetch), None);

        fetch.on_time(Instant(100));
        assert_eq!(fetch.deadline(), Some(Instant(200)), "as long again as it has waited");
        assert_eq!(again(&mut fetch), Some((7, FIRST, LAST)));
        assert_eq!(again(&mut fetch), None);
    }

    #[test]
    fn a_busy_store_is_retried_after_a_delay() {
        let mut fetch = Fetch::Later(Instant(100));
        fetch.on_time(Instant(99));
        assert_eq!(fetch.request(8, FIRST, LAST, Instant(0), 500), None);

        fetch.on_time(Instant(100));
        assert_eq!(fetch.request(8, FIRST, LAST, Instant(0), 500), Some((8, FIRST, LAST)));
    }

    #[test]
    fn a_slow_read_extends_the_next_timeout() {
        let again_at = |latency_ns: u64| {
            let mut fetch = Fetch::answered(Instant(1_000), Instant(1_000 + latency_ns), 100);
            fetch.request(9, FIRST, LAST, Instant(0), 100);
            fetch.deadline()
        };

        assert_eq!(again_at(25), Some(Instant(100)));
        assert_eq!(again_at(70), Some(Instant(280)));
        assert_eq!(again_at(1 << 40), Some(Instant(6_400)), "the timeout is capped");
    }
}
