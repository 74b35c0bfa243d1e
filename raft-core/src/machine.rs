//! The node's record of the entries that it has emitted for applying, and of their results.

use alloc::boxed::Box;

use crate::{
    base::{digest::digest_fields, lazy::Lazy, small_queue::SmallQueue},
    error::ApplyFailure,
    log::{Entries, Log},
    options::Options,
    requests::backlog::Backlog,
    storage::fetch::Fetch,
    types::LogIndex,
};

/// The node's view of its state machine's progress.
#[derive(Clone, Debug, PartialEq, Eq)]
// `repr(C)` keeps the fields that replication needs first.
#[repr(C)]
pub(crate) struct Machine {
    /// The highest index emitted for applying.
    emitted: LogIndex,
    applied: LogIndex,
    /// The last index and payload bytes of each emitted output that is not yet acknowledged.
    applying: SmallQueue<(LogIndex, u64)>,
    applying_bytes: u64,
    /// The pending read of entries that are no longer cached. The result is stored in `fetched`.
    pub(crate) fetch: Lazy<Fetch>,
    fetched: Option<Box<Entries>>,
    backlog: Lazy<Backlog>,
    /// The entry that the state machine failed to apply, if any.
    failed: Lazy<Option<ApplyFailure>>,
}

impl Machine {
    /// Creates the state at boot, for a state machine that has reached `applied`.
    pub(crate) fn recovered(applied: LogIndex) -> Self {
        Self {
            emitted: applied,
            applied,
            applying: SmallQueue::default(),
            applying_bytes: 0,
            fetch: Lazy::default(),
            fetched: None,
            backlog: Lazy::default(),
            failed: Lazy::default(),
        }
    }

    /// Returns the highest index emitted for applying.
    #[inline(always)]
    pub(crate) const fn emitted(&self) -> LogIndex {
        self.emitted
    }

    /// Returns the highest index that the state machine has applied.
    #[inline(always)]
    pub(crate) const fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Returns how many more entries and payload bytes may be emitted before some are acknowledged.
    #[inline(always)]
    pub(crate) fn room(&self, options: &Options) -> (u64, u64) {
        let in_flight = self.emitted.since(self.applied);
        (
            options.apply_inflight_entries_max.saturating_sub(in_flight),
            options.apply_inflight_bytes_max.saturating_sub(self.applying_bytes),
        )
    }

    /// Returns whether any emitted output is not yet acknowledged.
    pub(crate) fn is_busy(&self) -> bool {
        self.applying.first().is_some()
    }

    /// Records that the entries up to `last`, with `bytes` of payload, were emitted in one output.
    #[inline(always)]
    pub(crate) fn on_emitted(&mut self, last: LogIndex, bytes: u64) {
        debug_assert!(last > self.emitted, "each entry is emitted once");
        self.emitted = last;
        self.applying.push((last, bytes));
        self.applying_bytes = self.applying_bytes.saturating_add(bytes);
    }

    /// Sets the applied index to `upto`, and releases the in-flight budget of the completed
    /// outputs.
    #[inline(always)]
    pub(crate) fn on_applied(&mut self, upto: LogIndex) {
        debug_assert!(upto > self.applied, "the applied index only rises");
        debug_assert!(upto <= self.emitted, "only emitted entries are applied");

        self.applied = upto;
        while let Some((last, bytes)) = self.applying.first().copied() {
            if last > upto {
                break;
            }
            self.applying_bytes = self.applying_bytes.saturating_sub(bytes);
            self.applying.pop();
        }
    }

    /// Records that a snapshot at `index` was emitted for installing.
    pub(crate) fn on_install_emitted(&mut self, index: LogIndex) {
        // An install does not count against the limit on payload bytes in flight.
        let payload_bytes = 0;
        self.emitted = index;
        self.applying.push((index, payload_bytes));
    }

    /// Counts everything up to `index` as applied without executing it, as a witness does.
    pub(crate) fn skip_to(&mut self, index: LogIndex) {
        self.applying.clear();
        self.applying_bytes = 0;
        self.cancel_fetch();
        self.emitted = self.emitted.max(index);
        self.applied = index;
        // An earlier state machine failure no longer matters to a witness.
        self.failed.clear();
    }

    /// Abandons the pending read from disk, and drops any entries that were already read.
    pub(crate) fn cancel_fetch(&mut self) {
        self.fetch.clear();
        self.fetched = None;
    }

    /// Keeps the next `entries`, which were read back from disk, if they are all committed. Entries
    /// that were read for another purpose may still be truncated.
    pub(crate) fn keep_fetched(&mut self, entries: Entries, commit: LogIndex) {
        let is_committed = entries.last().is_some_and(|last| last.index <= commit);
        self.fetched = is_committed.then(|| Box::new(entries));
    }

    /// Returns whether entries that were read back from disk wait to be emitted.
    #[inline(always)]
    pub(crate) const fn has_fetched(&self) -> bool {
        self.fetched.is_some()
    }

    /// Removes the entries that were read back from disk, if there are any.
    #[inline]
    pub(crate) fn take_fetched(&mut self) -> Option<Entries> {
        self.fetched.take().map(|entries| *entries)
    }

    /// Returns the number and payload bytes of entries that are committed but not applied. Entries
    /// that were not cached when they were committed add to the bytes only once they are emitted.
    #[inline(always)]
    pub(crate) fn backlog(&self, commit: LogIndex) -> (u64, u64) {
        (commit.since(self.applied), self.applying_bytes.saturating_add(self.backlog.bytes()))
    }

    /// Updates the byte count of committed entries that have not been emitted yet. Does nothing
    /// while the state machine keeps up.
    #[inline]
    pub(crate) fn count_backlog(&mut self, commit: LogIndex, log: &Log) {
        if self.emitted < commit || !self.backlog.is_empty() {
            self.recount_backlog(commit, log);
        }
    }

    #[inline(never)]
    fn recount_backlog(&mut self, commit: LogIndex, log: &Log) {
        self.backlog.release_upto(self.emitted);
        let from = self.backlog.upto(self.emitted);
        if from < commit {
            self.backlog.charge(commit, log.tail().bytes_between(from, commit));
        }

        assert!(
            self.emitted < commit || self.backlog.bytes() == 0,
            "an apply backlog without entries counts no bytes"
        );
    }

    /// Returns the entry that the state machine failed to apply, if any.
    #[inline]
    pub(crate) fn failure(&self) -> Option<ApplyFailure> {
        *self.failed
    }

    #[inline(always)]
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Records that the state machine has failed, and applies nothing more until a restart.
    pub(crate) fn fail(&mut self, failure: ApplyFailure) {
        assert!(self.failed.is_none(), "a failed state machine applies no further entry");
        self.failed.set(Some(failure));
        self.fetched = None;
    }

    /// Records the digest of the failed entry after it has been read from disk.
    pub(crate) fn on_failed_read(&mut self, entries: &Entries) {
        if let Some(failure) = self.failed.allocated().and_then(Option::as_mut)
            && let Some(found) = entries.iter().find(|entry| entry.position.index == failure.index)
        {
            failure.digest = Some(found.entry.digest());
        }
    }

    /// Forgets a failure at or below `index`, where a snapshot replaces the state machine.
    pub(crate) fn forget_failure_upto(&mut self, index: LogIndex) {
        if self.failed.is_some_and(|failure| failure.index <= index) {
            self.failed.clear();
        }
    }
}

digest_fields!(Machine {
    emitted,
    applied,
    applying,
    applying_bytes,
    fetch,
    fetched: whole,
    backlog: whole,
    failed: whole
});
