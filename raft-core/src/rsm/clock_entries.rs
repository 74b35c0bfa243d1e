//! When a leader appends a clock entry, which does nothing but advance replicated time.

use super::{job::Report, recorded_node::RecordedNode, write::clock_entry};
use crate::{Input, Instant, LogIndex, LogPosition, Node, Role};

/// Appends the entries at which sessions expire and timers fire in a group without writes.
pub(super) struct ClockEntries {
    /// When the next session or timer needs an entry.
    expires_at: Option<Instant>,
    /// The report from which `expires_at` was computed.
    expiry: Expiry,
    /// The position of the latest clock entry. No other is appended until it is applied or the term
    /// ends.
    latest: Option<LogPosition>,
}

/// When the state machine's next session or timer is due.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Expiry {
    /// The replicated time of the last applied entry.
    clock: u64,
    remaining_ns: Option<u64>,
}

impl ClockEntries {
    pub(super) const fn new() -> Self {
        Self { expires_at: None, expiry: Expiry { clock: 0, remaining_ns: None }, latest: None }
    }

    /// Returns when to call [`ClockEntries::tick`], on the leader only.
    pub(super) fn deadline(&self, node: &Node) -> Option<Instant> {
        self.expires_at.filter(|_| node.role() == Role::Leader)
    }

    /// Returns whether a session or timer can expire.
    pub(super) const fn awaits_expiry(&self) -> bool {
        self.expiry.remaining_ns.is_some()
    }

    pub(super) fn on_report(&mut self, now: Instant, report: &Report, node: &mut RecordedNode) {
        // Reset the timer only if the expiry changed. A read through the log does not advance the
        // state machine's clock, and must not postpone session expiry.
        let expiry = Expiry { clock: report.clock, remaining_ns: report.expires_in };
        if expiry != self.expiry {
            self.expiry = expiry;
            self.expires_at = report.expires_in.map(|left| now.plus(left));
            self.catch_up(now, node);
        }
    }

    /// Makes the leader's timestamps continue from the state machine's clock.
    ///
    /// A cluster that is restored from a backup starts its timestamps at 0, while the state machine
    /// keeps the old cluster's clock. No session would expire until the timestamps had caught up.
    pub(super) fn catch_up(&self, now: Instant, node: &mut RecordedNode) {
        let clock = self.expiry.clock;
        if node.stamps_below(clock) {
            let _halted = node.step(now, Input::RaiseStamp(clock));
        }
    }

    /// Appends a clock entry if a session or timer may be due and no other entry has advanced
    /// replicated time.
    pub(super) fn tick(&mut self, now: Instant, applied: LogIndex, node: &mut RecordedNode) {
        if self.deadline(node).is_none_or(|at| now < at) {
            return;
        }

        // The next report normally resets this timer. Until then, it retries an entry that was
        // rejected or lost.
        self.expires_at = Some(now.plus(node.options().election_max_ns));

        let is_in_flight =
            self.latest.is_some_and(|entry| entry.term == node.term() && entry.index > applied);
        if !is_in_flight && node.propose(now, clock_entry()).is_ok() {
            self.latest = Some(node.last());
        }
    }
}
