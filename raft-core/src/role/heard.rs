//! Tracking of the leader's commit index and of the state machine's staleness.
//!
//! The staleness is the time since the group's commit index was last at or below the index that
//! the state machine has now applied. Two samples are kept: the newest one that the state machine
//! has reached, and the next one that it is working towards. The result overestimates the
//! staleness, because the samples are sparse. A follower dates a sample by its arrival, so its
//! result leaves out the delay of the leader's message.

use crate::{
    base::digest::digest_fields,
    types::{Instant, LogIndex},
};

/// This node's knowledge of the group's commit index over time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownCommit {
    /// The highest commit index that the current term's leader has reported.
    commit: LogIndex,
    /// The time of the newest sample that the state machine has reached, or 0 for none.
    held: Instant,
    /// The time of the next sample, which takes effect once `committed` is applied, or 0 for none.
    next: Instant,
    /// The group's commit index at the time `next`.
    committed: LogIndex,
}

impl KnownCommit {
    /// Returns the highest commit index that the current term's leader has reported.
    #[inline(always)]
    pub(crate) const fn reported(&self) -> LogIndex {
        self.commit
    }

    /// Records the `commit` index of a message from the leader, which may have been delayed.
    #[inline(always)]
    pub(crate) fn on_reported(&mut self, commit: LogIndex) {
        self.commit = self.commit.max(commit);
    }

    /// Records that at time `at`, nothing above `committed` was committed. The sample is ignored
    /// until the `applied` index has reached the previous one.
    #[inline(always)]
    pub(crate) const fn record_sample(
        &mut self,
        at: Instant,
        committed: LogIndex,
        applied: LogIndex,
    ) {
        if applied.0 >= self.committed.0 {
            self.held = self.next;
            self.next = at;
            self.committed = committed;
        }
    }

    /// Discards the reported commit index and any unreached sample at a term change, because the
    /// new leader may report a lower index.
    pub(crate) const fn enter_term(&mut self, applied: LogIndex) {
        self.commit = LogIndex::ZERO;
        if applied.0 < self.committed.0 {
            self.next = self.held;
            self.committed = LogIndex::ZERO;
        }
    }

    /// Returns an upper bound in nanoseconds on the staleness of the state at `applied`, not
    /// counting message delay, or `None` if no bound is known.
    pub(crate) fn age_ns(&self, now: Instant, applied: LogIndex) -> Option<u64> {
        let at = if applied >= self.committed { self.next } else { self.held };
        (at > Instant(0)).then(|| now.since(at))
    }
}

digest_fields!(KnownCommit { commit, held: unless_zero, next: unless_zero, committed });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn staleness_counts_from_the_newest_applied_sample() {
        let mut known = KnownCommit::default();
        let age = |known: &KnownCommit, now, applied| known.age_ns(Instant(now), LogIndex(applied));
        assert_eq!(age(&known, 100, 50), None, "there is no sample yet");

        known.record_sample(Instant(10), LogIndex(5), LogIndex(3));
        assert_eq!(age(&known, 20, 4), None);

        // The state machine has not reached 5 yet, so the later sample is ignored.
        known.record_sample(Instant(30), LogIndex(9), LogIndex(4));
        assert_eq!((age(&known, 40, 4), age(&known, 40, 5)), (None, Some(30)));
        known.record_sample(Instant(50), LogIndex(12), LogIndex(5));
        assert_eq!((age(&known, 60, 11), age(&known, 60, 12)), (Some(50), Some(10)));

        // The next leader has reported nothing yet, and may report a lower commit index.
        known.enter_term(LogIndex(11));
        assert_eq!(age(&known, 70, 12), Some(60));
        known.record_sample(Instant(80), LogIndex(11), LogIndex(11));
        assert_eq!(age(&known, 90, 11), Some(10));
    }
}
