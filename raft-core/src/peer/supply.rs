//! The leader's record of the snapshots that a peer needs and has been sent.

use crate::{
    base::lazy::Empty,
    snapshot::meta::SnapshotMeta,
    types::{Incarnation, Instant, LogIndex},
};

/// A peer's snapshot requirements, transfer history and retry state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SnapshotSupply {
    /// The index that a snapshot must exceed to help the peer, or 0 for any snapshot.
    pub(crate) above: LogIndex,
    /// The index of the newest snapshot delivered in this term, or 0. If the peer asks again, that
    /// snapshot did not help.
    pub(crate) delivered: LogIndex,
    /// The index of the snapshot after which the log is retained for this peer. It is 0 once the
    /// peer has caught up, the transfer has failed, or the log has been compacted anyway.
    pub(crate) from: LogIndex,
    /// The index of the newest snapshot sent in this term. Unlike `from`, it is never reset.
    pub(crate) sent: LogIndex,
    /// The incarnation that had acknowledged entries before the peer was removed, or 0 for none.
    pub(crate) former_incarnation: Incarnation,
    /// The latest round that the peer had acknowledged when it was removed, or that had ended when it
    /// was added. Replies to that or earlier rounds say nothing about its disk now.
    pub(crate) distrusted_round: u64,
    /// Whether the peer has returned under `former_incarnation` with an empty disk.
    pub(crate) emptied: bool,
    /// The number of snapshot requests received while an `InstallMeta` message was outstanding.
    pub(crate) requests: u32,
    /// The earliest time at which another snapshot may be sent.
    pub(crate) after: Instant,
    /// The number of attempts to supply a snapshot since the peer last made progress or became
    /// responsive again.
    pub(crate) failures: u32,
    /// The incarnation of the latest different disk that has responded under this peer's id, or 0
    /// for none. It is cleared when the peer replies after it has been unresponsive.
    pub(crate) replaced_by: Incarnation,
    /// The highest applied index that the peer reported before it restarted or this node became
    /// leader.
    pub(crate) applied_earlier: LogIndex,
    /// The peer's match index and the time since which it has not risen. Updated only while a change
    /// waits for this peer to store a copy of the data.
    pub(crate) matched_since: (LogIndex, Instant),
    /// The number of the latest leadership transfer that the peer declined or let time out, or 0.
    pub(crate) failed_transfer: u64,
    /// The round that the peer must acknowledge to show that it still has its disk, after an empty
    /// or different disk has replied in its place.
    pub(crate) proof_round: u64,
    /// The log that the peer has reported while it lacked data.
    pub(crate) stored_log: Option<StoredLog>,
}

impl SnapshotSupply {
    /// Resets the backoff when an unresponsive peer replies again, because failures during its
    /// absence are irrelevant. A snapshot that was delivered still gets `retry_ns` to take effect.
    pub(crate) fn on_return(&mut self, now: Instant, retry_ns: u64) {
        let pause = if self.from == LogIndex::ZERO { 0 } else { retry_ns };
        self.after = self.after.min(now.plus(pause));
        self.failures = 0;
        self.replaced_by = Incarnation::NONE;
    }
}

impl Empty for SnapshotSupply {
    const EMPTY: &'static Self = &Self {
        above: LogIndex::ZERO,
        delivered: LogIndex::ZERO,
        from: LogIndex::ZERO,
        sent: LogIndex::ZERO,
        former_incarnation: Incarnation::NONE,
        distrusted_round: 0,
        emptied: false,
        requests: 0,
        after: Instant(0),
        failures: 0,
        replaced_by: Incarnation::NONE,
        applied_earlier: LogIndex::ZERO,
        failed_transfer: 0,
        proof_round: 0,
        stored_log: None,
        matched_since: (LogIndex::ZERO, Instant(0)),
    };
}

/// The number of repeated snapshot requests after which an `InstallMeta` message counts as not
/// having helped.
pub(crate) const REQUESTS_MAX: u32 = 8;

/// A snapshot transfer in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OutgoingSnapshot {
    pub(crate) number: u64,
    pub(crate) meta: SnapshotMeta,
    /// When to repeat the `SendSnapshot` output with the same id, in case the driver dropped it.
    pub(crate) again_at: Instant,
    /// The current standstill, as far as it falls into this transfer.
    pub(crate) standstill: Option<Standstill>,
}

impl OutgoingSnapshot {
    pub(crate) const fn index(&self) -> LogIndex {
        self.meta.index()
    }
}

/// A period in which the commit index has stayed at `commit`, although entries were waiting or no
/// quorum could have acknowledged any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standstill {
    pub(crate) commit: LogIndex,
    pub(crate) since: Instant,
}

/// The leader's record of the log of a former witness that waits for its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredLog {
    /// The highest index that is durable on the peer and matches the leader's log.
    pub(crate) index: LogIndex,
    /// The last index of the latest entries that the peer was sent while it needed a snapshot.
    pub(crate) sent: LogIndex,
    /// The time from which those entries count as lost.
    pub(crate) resend_at: Instant,
    /// The current standstill, as far as the peer's reports have seen it.
    pub(crate) standstill: Option<Standstill>,
}

/// The maximum number of times that the retry delay doubles.
const BACK_OFF_MAX: u32 = 5;

/// Returns the retry delay in nanoseconds after `failures` consecutive failures.
pub(crate) fn backoff_ns(retry_ns: u64, failures: u32) -> u64 {
    retry_ns.saturating_mul(1 << failures.min(BACK_OFF_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_doubles_the_pause_up_to_a_bound() {
        let pauses: [u64; 8] = core::array::from_fn(|n| backoff_ns(3, n as u32));
        assert_eq!(pauses, [3, 6, 12, 24, 48, 96, 96, 96]);
        assert_eq!(backoff_ns(u64::MAX, 4), u64::MAX);
    }
}
