//! The leader's record of replication progress for one peer (thesis §3.5, §10.2.2).
//!
//! A peer is in one of three states. In *probe*, its match index is unknown and at most one small
//! message is in flight. In *replicate*, the leader pipelines appends up to limits on messages and
//! bytes. In *snapshot*, the log can no longer supply the entries that the peer needs.

use alloc::boxed::Box;

use crate::{
    base::{digest::digest_fields, lazy::Lazy, small_queue::SmallQueue},
    log::Entries,
    options::Options,
    peer::supply::{OutgoingSnapshot, REQUESTS_MAX, SnapshotSupply, backoff_ns},
    storage::fetch::Fetch,
    types::{Instant, LogIndex},
};

/// The state of a leader's replication to one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ProgressState {
    /// The leader is searching for the point where the logs match, with one message in flight at a
    /// time.
    #[default]
    Probe,
    /// The match point is known, and the leader pipelines entries.
    Replicate,
    /// The peer needs a snapshot. Until it has one, it is sent entries only if it is a former witness
    /// without which that snapshot could never be taken.
    Snapshot,
}

/// The replication progress of one peer under the current leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) state: ProgressState,
    /// The index of the next entry to send (`nextIndex`).
    pub(crate) next: LogIndex,
    /// The highest index known to be durable on the peer and to match the leader's log
    /// (`matchIndex`).
    pub(crate) matched: LogIndex,
    /// The latest heartbeat round that the peer has acknowledged.
    pub(crate) acked_round: u64,
    /// The latest heartbeat round sent to the peer.
    pub(crate) sent_round: u64,
    /// The highest commit index sent to the peer.
    pub(crate) sent_commit: LogIndex,
    /// Whether a probe is in flight.
    pub(crate) probing: bool,
    /// A congestion window on the number of appends in flight, in addition to
    /// `inflight_messages_max`. `u16::MAX` means no limit.
    ///
    /// A rejection resets it to one, and each advance of the match index doubles it. Otherwise a
    /// peer that drops messages, or a network that reorders them, would cause a whole window to be
    /// resent for each rejection.
    window: u16,
    /// An estimate of how many unacknowledged entries the peer can buffer, or 0 for no limit beyond
    /// the options. Repeated rejections suggest that the peer has a smaller cache than the leader,
    /// and halve it. Each advance of the match index increases it.
    room: u16,
    /// The number of rejections since the peer last accepted a whole append.
    refusals: u8,
    /// The pending read of uncached entries for this peer.
    pub(crate) fetch: Lazy<Fetch>,
    /// Entries that were read from disk for this peer and are waiting to be sent.
    pub(crate) fetched: Option<Box<Entries>>,
    /// The snapshot transfer to this peer that is in progress.
    pub(crate) sending: Option<Box<OutgoingSnapshot>>,
    /// The peer's snapshot requirements and retry state.
    pub(crate) supply: Lazy<SnapshotSupply>,
    /// The last index and payload bytes of each unacknowledged append.
    inflight: SmallQueue<(LogIndex, u64)>,
    inflight_bytes: u64,
}

impl Progress {
    /// Creates the initial progress under a new leader whose log ends at `last`.
    pub(crate) fn start(last: LogIndex) -> Self {
        Self { next: last.next(), window: u16::MAX, ..Self::default() }
    }

    pub(crate) const fn window(&self) -> u64 {
        if self.window == u16::MAX { u64::MAX } else { self.window as u64 }
    }

    /// Returns the number of unacknowledged appends.
    pub(crate) fn inflight_messages(&self) -> u64 {
        self.inflight.len() as u64
    }

    /// Returns the payload of the unacknowledged appends, in bytes.
    pub(crate) const fn inflight_bytes(&self) -> u64 {
        self.inflight_bytes
    }

    /// Returns the maximum number of entries and payload bytes for the next append, or `None` if
    /// none may be sent now. One entry may be sent regardless of its size.
    ///
    /// The total in flight never exceeds the leader's own cache limits. A peer with the same
    /// options can therefore buffer all of it, however slow its disk is.
    #[inline(always)]
    pub(crate) fn allowance(&self, options: &Options) -> Option<(u64, u64)> {
        match self.state {
            ProgressState::Probe => (!self.probing).then_some((1, options.append_bytes_max)),
            // Only a former witness that the group needs for a commit is sent entries in this state.
            ProgressState::Snapshot => {
                (!self.probing).then_some((options.append_entries_max, options.append_bytes_max))
            }
            ProgressState::Replicate => {
                let window = self.window().min(u64::from(options.inflight_messages_max));
                let bytes = options.tail_bytes_max.saturating_sub(self.inflight_bytes);
                let has_room = (self.inflight.len() as u64) < window
                    && self.inflight_bytes < options.inflight_bytes_max
                    && (bytes >= options.entry_bytes_max || self.inflight_bytes == 0);

                let entries_max = options.tail_entries_max;
                let entries_max = if self.room == 0 {
                    entries_max
                } else {
                    entries_max.min(u64::from(self.room))
                };
                let entries = entries_max
                    .saturating_sub(self.unacknowledged())
                    .min(options.append_entries_max);
                (has_room && entries > 0).then_some((entries, bytes.min(options.append_bytes_max)))
            }
        }
    }

    /// Returns the number of entries sent but not yet acknowledged.
    const fn unacknowledged(&self) -> u64 {
        self.next.prev().since(self.matched)
    }

    /// Returns whether an append with `entries` entries and `bytes` of payload may be sent to a
    /// peer in the replicate state.
    #[inline(always)]
    pub(crate) fn may_send(&self, options: &Options, entries: u64, bytes: u64) -> bool {
        if self.unacknowledged() == 0 && self.room == 0 {
            // In the common case nothing is in flight, so only the per-message limits apply.
            return entries <= options.append_entries_max
                && bytes <= options.append_bytes_max
                && bytes <= options.tail_bytes_max;
        }

        let allowed = self.allowance(options);
        allowed.is_some_and(|(entries_max, bytes_max)| entries <= entries_max && bytes <= bytes_max)
    }

    /// Records that an append with `bytes` of payload, ending at index `last`, was sent.
    #[inline(always)]
    pub(crate) fn on_sent(&mut self, last: LogIndex, bytes: u64) {
        match self.state {
            ProgressState::Probe => self.probing = true,
            ProgressState::Snapshot => self.on_sent_before_snapshot(last),
            ProgressState::Replicate => {
                self.next = last.next();
                self.inflight.push((last, bytes));
                self.inflight_bytes = self.inflight_bytes.saturating_add(bytes);
            }
        }
    }

    /// Records that a former witness was sent the entries up to `last` while it needs a snapshot.
    #[cold]
    fn on_sent_before_snapshot(&mut self, last: LogIndex) {
        self.probing = true;
        if let Some(log) = &mut self.supply.stored_log {
            log.on_sent(last);
        }
    }

    /// Records that the peer has acknowledged everything up to `matched`. Returns whether the match
    /// index advanced.
    #[inline(always)]
    pub(crate) fn on_matched(&mut self, matched: LogIndex) -> bool {
        while let Some((last, bytes)) = self.inflight.first().copied() {
            if last > matched {
                break;
            }
            self.inflight_bytes = self.inflight_bytes.saturating_sub(bytes);
            self.inflight.pop();
            self.refusals = 0;
        }

        let advanced = matched > self.matched;
        if advanced {
            self.window = self.window.saturating_mul(2);
            if self.room > 0 {
                let increase = (self.room / 8).saturating_add(1);
                self.room = self.room.checked_add(increase).unwrap_or(0);
            }
            if let Some(supply) = self.supply.allocated() {
                supply.failures = 0;
                supply.requests = 0;
            }
        }

        self.matched = self.matched.max(matched);
        self.next = self.next.max(self.matched.next());
        advanced
    }

    /// Enters the replicate state after the peer has accepted an append.
    pub(crate) fn become_replicate(&mut self) {
        self.state = ProgressState::Replicate;
        self.probing = false;
        self.sending = None;
    }

    /// Enters the snapshot state, because the log cannot supply what the peer needs.
    pub(crate) fn become_snapshot(&mut self) {
        self.become_probe(LogIndex::ZERO);
        self.state = ProgressState::Snapshot;
    }

    /// Cancels a read for this peer that is affected by compaction up to `upto`.
    pub(crate) fn on_compacted(&mut self, upto: LogIndex) {
        // Also check the read's own range, because a late acknowledgement may have moved the next
        // index past it.
        if self.next <= upto || self.fetch.reaches(upto) {
            self.cancel_fetch();
        }
    }

    /// Abandons the pending read for this peer, and drops any entries that were already read.
    pub(crate) fn cancel_fetch(&mut self) {
        self.fetch.clear();
        self.fetched = None;
    }

    /// Handles a snapshot request that specifies no minimum index, and returns the index that the
    /// next snapshot must exceed.
    ///
    /// Any snapshot will do until one has been delivered without helping. `InstallMeta` has no
    /// delivery report, so it counts as unhelpful once the peer has repeated its request often
    /// enough.
    pub(crate) fn on_snapshot_request(&mut self, newest: LogIndex) -> LogIndex {
        if self.probing && self.state == ProgressState::Snapshot {
            let supply = &mut *self.supply;
            supply.requests = supply.requests.saturating_add(1);
            if supply.requests > REQUESTS_MAX {
                supply.delivered = supply.delivered.max(newest).max(LogIndex(1));
            }
        }
        self.supply.delivered
    }

    /// Delays the next snapshot for this peer, with exponential backoff.
    pub(crate) fn back_off(&mut self, now: Instant, retry_ns: u64) {
        let supply = &mut *self.supply;
        supply.after = now.plus(backoff_ns(retry_ns, supply.failures));
        supply.failures = supply.failures.saturating_add(1);
    }

    /// Caps the wait for the next snapshot at `at`.
    pub(crate) fn cap_backoff(&mut self, at: Instant) {
        if let Some(supply) = self.supply.allocated() {
            supply.after = supply.after.min(at);
        }
    }

    /// Caps the wait for the next snapshot at `at` if the peer has lost the previous one in a crash.
    /// It has then accepted appends after that snapshot, but now rejects one with a `hint` below it.
    pub(crate) fn cap_backoff_after_loss(&mut self, hint: LogIndex, at: Instant) {
        if self.state == ProgressState::Replicate && hint < self.supply.from {
            self.cap_backoff(at);
        }
    }

    /// Forgets the failed transfers if the peer's rejection of an append after `previous` has a `hint`
    /// at the latest snapshot. That snapshot has helped, even if no acknowledgement of it arrives.
    pub(crate) fn detect_installed_snapshot(&mut self, previous: LogIndex, hint: LogIndex) {
        let Some(supply) = self.supply.allocated() else { return };
        let is_delivered = supply.sent > LogIndex::ZERO && supply.delivered == supply.sent;

        if is_delivered && hint == supply.sent && previous > hint {
            supply.failures = 0;
        }
    }

    /// Records a rejected append. One rejection suggests message loss. Repeated ones suggest that
    /// the peer lacks buffer space, so less is kept in flight.
    pub(crate) fn on_refused(&mut self) {
        self.refusals = self.refusals.saturating_add(1);
        if self.state == ProgressState::Replicate && self.refusals > 1 {
            let before = if self.room == 0 { u16::MAX } else { self.room };
            let tried = u16::try_from(self.unacknowledged()).unwrap_or(u16::MAX).min(before);
            self.room = (tried / 2).max(1);
        }
    }

    /// Enters the probe state with the next index `next`, or the match index plus one if that is
    /// higher.
    pub(crate) fn become_probe(&mut self, next: LogIndex) {
        if self.state == ProgressState::Replicate {
            self.window = 1;
        }

        self.state = ProgressState::Probe;
        self.probing = false;
        self.sending = None;
        self.next = next.max(self.matched.next());
        self.inflight.clear();
        self.inflight_bytes = 0;
        self.cancel_fetch();
    }
}

digest_fields!(Progress {
    state: whole,
    next,
    matched,
    acked_round,
    sent_round,
    sent_commit,
    probing,
    window,
    room,
    refusals,
    fetch,
    fetched: whole,
    sending,
    supply,
    inflight,
    inflight_bytes
});

#[cfg(test)]
mod tests {
    use alloc::{vec, vec::Vec};

    use super::*;

    #[test]
    fn probing_allows_one_message_and_streaming_a_window() {
        let options =
            Options { inflight_messages_max: 2, inflight_bytes_max: 100, ..Options::default() };
        let mut progress = Progress::start(LogIndex(4));
        assert_eq!(progress.next, LogIndex(5));
        assert!(progress.allowance(&options).is_some());

        progress.on_sent(LogIndex(5), 10);
        assert!(progress.allowance(&options).is_none());
        assert_eq!(progress.next, LogIndex(5), "a probe may have to be sent again");

        assert!(progress.on_matched(LogIndex(5)));
        progress.become_replicate();
        assert_eq!(progress.next, LogIndex(6));

        progress.on_sent(LogIndex(6), 10);
        progress.on_sent(LogIndex(8), 10);
        assert!(progress.allowance(&options).is_none(), "two messages are in flight");
        assert!(progress.on_matched(LogIndex(7)));
        assert_eq!(progress.inflight_messages(), 1);
        assert_eq!(progress.inflight_bytes(), 10);
        progress.on_sent(LogIndex(9), 90);
        assert!(progress.allowance(&options).is_none(), "100 bytes are in flight");
    }

    #[test]
    fn entries_in_flight_never_exceed_the_cache_limits() {
        let options = Options {
            tail_entries_max: 10,
            append_entries_max: 8,
            tail_bytes_max: 100,
            entry_bytes_max: 40,
            ..Options::default()
        };
        let mut progress = Progress::start(LogIndex(0));
        progress.become_replicate();
        assert_eq!(progress.allowance(&options), Some((8, 100)), "the cache limits the bytes");

        progress.on_sent(LogIndex(8), 50);
        assert_eq!(progress.allowance(&options), Some((2, 50)));
        progress.on_sent(LogIndex(9), 20);
        assert_eq!(progress.allowance(&options), None, "the next entry may be one of 40 bytes");
        progress.on_matched(LogIndex(8));
        assert_eq!(progress.allowance(&options), Some((8, 80)));
    }

    #[test]
    fn repeated_rejections_reduce_the_entries_in_flight() {
        let options = Options::default();
        let mut progress = Progress::start(LogIndex(0));
        let entries =
            |progress: &Progress| progress.allowance(&options).map_or(0, |(entries, _)| entries);

        let mut entries_max = Vec::new();
        for _ in 0..4 {
            progress.become_replicate();
            entries_max.push(entries(&progress));
            progress.on_sent(LogIndex(progress.next.0 + 99), 99);
            // The peer buffers only ten entries, and its disk is stalled.
            progress.on_refused();
            progress.become_probe(LogIndex(11));
        }
        progress.become_replicate();
        assert_eq!(entries_max, vec![4_096, 4_096, 45, 17]);
        assert_eq!(entries(&progress), 3);

        // After a whole append has been accepted, the next rejection counts as message loss again.
        progress.on_sent(LogIndex(13), 3);
        progress.on_matched(LogIndex(13));
        let grown = entries(&progress);
        assert!(grown > 13, "{grown}");
        progress.on_refused();
        assert_eq!(entries(&progress), grown);
    }

    #[test]
    fn match_never_falls_and_next_stays_above_it() {
        let mut progress = Progress::start(LogIndex(9));
        progress.on_matched(LogIndex(7));
        assert!(!progress.on_matched(LogIndex(3)));
        assert_eq!((progress.matched, progress.next), (LogIndex(7), LogIndex(10)));
        progress.become_probe(LogIndex(2));
        assert_eq!(progress.next, LogIndex(8));
    }

    #[test]
    fn a_cap_shortens_the_backoff_but_never_extends_it() {
        let mut progress = Progress::start(LogIndex(4));
        for _ in 0..4 {
            progress.back_off(Instant(0), 10);
        }

        assert_eq!(progress.supply.after, Instant(80));

        progress.cap_backoff(Instant(10));
        assert_eq!(progress.supply.after, Instant(10));
        progress.cap_backoff(Instant(20));
        assert_eq!(progress.supply.after, Instant(10));
    }
}
