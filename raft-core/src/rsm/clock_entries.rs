//! When a leader appends a clock entry, which does nothing but advance replicated time.

use super::{job::Report, recorded_node::RecordedNode, write::clock_entry};
use crate::{Input, Instant, LogIndex, LogPosition, Node, Role};

/// The time without an entry after which a leader appends one. A new leader continues from the time
/// of the last entry, so this bounds the time that a failover or a restart loses.
const QUIET_NS: u64 = 10_000_000_000;
/// The lower bound of that time in heartbeat intervals, so that a slow group can still go idle.
const QUIET_HEARTBEATS: u64 = 20;

/// Appends the entries at which sessions expire and timers fire in a group without writes, and those
/// that record the time for the next leader.
pub(super) struct ClockEntries {
    /// When the log will have been quiet for too long.
    quiet_until: Instant,
    /// Whether the server rejects writes for lack of space. A quiet log must then not grow either.
    is_out_of_space: bool,
    /// When the next session or timer needs an entry.
    expires_at: Option<Instant>,
    /// The report from which `expires_at` was computed.
    expiry: Expiry,
    /// The position of the latest clock entry. No other is appended until it is applied or the term
    /// ends.
    latest: Option<LogPosition>,
    /// The entry before the unbroken run of entries up to `latest` that only record the time.
    before_quiet: LogIndex,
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
        Self {
            quiet_until: Instant(u64::MAX),
            is_out_of_space: false,
            expires_at: None,
            expiry: Expiry { clock: 0, remaining_ns: None },
            latest: None,
            before_quiet: LogIndex::ZERO,
        }
    }

    pub(super) const fn set_out_of_space(&mut self, is_out_of_space: bool) {
        self.is_out_of_space = is_out_of_space;
    }

    pub(super) const fn is_out_of_space(&self) -> bool {
        self.is_out_of_space
    }

    /// Returns when to call [`ClockEntries::tick`], on the leader only.
    pub(super) fn deadline(&self, node: &Node) -> Option<Instant> {
        if node.role() != Role::Leader {
            return None;
        }
        Some(self.expires_at.map_or(self.quiet_until, |at| at.min(self.quiet_until)))
    }

    /// Returns whether a session or timer can expire.
    pub(super) const fn awaits_expiry(&self) -> bool {
        self.expiry.remaining_ns.is_some()
    }

    /// Returns the index of the last entry, not counting those that this leader has appended to a quiet
    /// log.
    pub(super) fn last_active(&self, node: &Node) -> LogIndex {
        if self.latest == Some(node.last()) { self.before_quiet } else { node.last().index }
    }

    pub(super) fn on_report(&mut self, now: Instant, report: &Report, node: &mut RecordedNode) {
        // Reset the timer only if the expiry changed. A read through the log does not advance the
        // state machine's clock, and must not postpone session expiry.
        let expiry = Expiry { clock: report.clock, remaining_ns: report.expires_in };
        if expiry.clock != self.expiry.clock {
            self.quiet_until = now.plus(quiet_ns(node));
        }
        if expiry != self.expiry {
            self.expiry = expiry;
            self.expires_at = report.expires_in.map(|left| now.plus(left));
            self.catch_up(now, node);
        }
    }

    /// Records that the node has begun or ceased to serve as the leader.
    pub(super) fn on_leadership_changed(&mut self, now: Instant, node: &mut RecordedNode) {
        self.quiet_until = now.plus(quiet_ns(node));
        self.catch_up(now, node);
    }

    /// Makes the leader's timestamps continue from the state machine's clock.
    ///
    /// A cluster that is restored from a backup starts its timestamps at 0, while the state machine
    /// keeps the old cluster's clock. No session would expire until the timestamps had caught up.
    fn catch_up(&self, now: Instant, node: &mut RecordedNode) {
        let clock = self.expiry.clock;
        if node.stamps_below(clock) {
            let _halted = node.step(now, Input::RaiseStamp(clock));
        }
    }

    /// Appends a clock entry if a session or timer may be due, or if the log has been quiet for long.
    pub(super) fn tick(&mut self, now: Instant, applied: LogIndex, node: &mut RecordedNode) {
        if self.deadline(node).is_none_or(|at| now < at) {
            return;
        }

        // The next report normally resets these timers. Until then, they retry an entry that was
        // rejected or lost.
        self.quiet_until = now.plus(quiet_ns(node));
        let is_expiry = self.expires_at.is_some_and(|at| at <= now);
        if is_expiry {
            self.expires_at = Some(now.plus(node.options().election_max_ns));
        } else if self.is_out_of_space {
            return;
        }

        let is_in_flight =
            self.latest.is_some_and(|entry| entry.term == node.term() && entry.index > applied);
        let last_active = self.last_active(node);
        if !is_in_flight && node.propose(now, clock_entry()).is_ok() {
            self.latest = Some(node.last());
            self.before_quiet = if is_expiry { node.last().index } else { last_active };
        }
    }
}

pub(super) fn quiet_ns(node: &Node) -> u64 {
    QUIET_NS.max(node.options().heartbeat_ns.saturating_mul(QUIET_HEARTBEATS))
}
