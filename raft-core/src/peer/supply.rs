//! The leader's record of the snapshots that a peer needs and has been sent.

use crate::{
    base::{digest::digest_fields, lazy::Empty},
    snapshot::meta::SnapshotMeta,
    types::{Incarnation, Instant, LogIndex, LogPosition},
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
    /// The latest round in which a wiped disk responded under the peer's incarnation, or 0.
    pub(crate) wiped_round: u64,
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
        wiped_round: 0,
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
    number: u64,
    meta: SnapshotMeta,
    /// When to repeat the `SendSnapshot` output with the same id, in case the driver dropped it.
    again_at: Instant,
    /// The current standstill, as far as it falls into this transfer.
    standstill: Option<Standstill>,
}

impl OutgoingSnapshot {
    /// Starts the transfer `number` of the snapshot `meta`. Its request is repeated at `again_at`.
    pub(crate) const fn new(number: u64, meta: SnapshotMeta, again_at: Instant) -> Self {
        Self { number, meta, again_at, standstill: None }
    }

    /// Returns the number that identifies the transfer in the driver's reports.
    pub(crate) const fn number(&self) -> u64 {
        self.number
    }

    pub(crate) const fn position(&self) -> LogPosition {
        self.meta.position
    }

    pub(crate) const fn index(&self) -> LogIndex {
        self.meta.index()
    }

    /// Returns the number and metadata of the transfer if its request must be repeated at `now`, and
    /// schedules the next repetition for `again_at`.
    pub(crate) fn take_repetition(
        &mut self,
        now: Instant,
        again_at: Instant,
    ) -> Option<(u64, SnapshotMeta)> {
        if now < self.again_at {
            return None;
        }
        self.again_at = again_at;
        Some((self.number, self.meta.clone()))
    }

    /// Records the leader's `commit` index at `now`, and whether the group waits for it to rise.
    pub(crate) fn watch_commit(&mut self, commit: LogIndex, is_awaited: bool, now: Instant) {
        self.standstill = Standstill::observe(self.standstill, commit, is_awaited, now);
    }

    /// Returns whether a standstill has lasted for `timeout_ns` nanoseconds during this transfer. The
    /// peer's disk may hang, while another voter could restore the quorum.
    pub(crate) fn is_overdue(&self, now: Instant, timeout_ns: u64) -> bool {
        self.standstill.is_some_and(|standstill| now.since(standstill.since) >= timeout_ns)
    }
}

/// A period in which the commit index has stayed at `commit`, although entries were waiting or no
/// quorum could have acknowledged any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Standstill {
    commit: LogIndex,
    since: Instant,
}

impl Standstill {
    /// Returns the standstill at `now`, which continues the `earlier` one if `commit` has not changed.
    /// There is none unless the group waits for a commit (`is_awaited`).
    fn observe(
        earlier: Option<Self>,
        commit: LogIndex,
        is_awaited: bool,
        now: Instant,
    ) -> Option<Self> {
        if !is_awaited {
            return None;
        }
        match earlier {
            Some(earlier) if earlier.commit == commit => Some(earlier),
            _ => Some(Self { commit, since: now }),
        }
    }
}

/// The leader's record of the log of a former witness that waits for its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredLog {
    /// The highest index that is durable on the peer and matches the leader's log.
    index: LogIndex,
    /// The last index of the latest entries that the peer was sent while it needed a snapshot.
    sent: LogIndex,
    /// The time from which those entries count as lost.
    resend_at: Instant,
    /// The current standstill, as far as the peer's reports have seen it.
    standstill: Option<Standstill>,
}

impl StoredLog {
    /// Returns the highest index that is durable on the peer and matches the leader's log.
    pub(crate) const fn index(&self) -> LogIndex {
        self.index
    }

    /// Records the peer's report that it has stored the log up to `index`. `commit` is the leader's
    /// commit index, and `is_awaited` is whether entries wait for it to rise.
    pub(crate) fn on_report(
        &mut self,
        index: LogIndex,
        commit: LogIndex,
        is_awaited: bool,
        now: Instant,
    ) {
        self.standstill = Standstill::observe(self.standstill, commit, is_awaited, now);
        self.index = self.index.max(index);
    }

    /// Records that the peer was sent entries up to `last`.
    pub(super) const fn on_sent(&mut self, last: LogIndex) {
        self.sent = last;
    }

    /// Makes the entries in flight count as lost from `at` onwards.
    pub(crate) const fn expect_report_by(&mut self, at: Instant) {
        self.resend_at = at;
    }

    /// Returns whether the peer has stored all entries that it was sent, or they count as lost.
    pub(crate) fn awaits_entries(&self, now: Instant) -> bool {
        self.index >= self.sent || now >= self.resend_at
    }

    /// Returns whether the commit index has stayed at `commit` for `timeout_ns` nanoseconds.
    pub(crate) fn is_overdue(&self, commit: LogIndex, now: Instant, timeout_ns: u64) -> bool {
        self.standstill.is_some_and(|standstill| {
            standstill.commit == commit && now.since(standstill.since) >= timeout_ns
        })
    }
}

digest_fields!(OutgoingSnapshot { number, meta: whole, again_at, standstill });
digest_fields!(Standstill { commit, since });
digest_fields!(StoredLog { index, sent, resend_at, standstill });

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
