//! The promises not to vote on which check-quorum and leases rest (thesis §4.2.3, §6.4.1).

use crate::{base::digest::digest_fields, types::Instant};

/// This node's vote promises: commitments to a leader not to help elect another node for some time.
#[derive(Clone, Debug, PartialEq, Eq)]
// `repr(C)` keeps the fields that replication needs first.
#[repr(C)]
pub(crate) struct OwnPromise {
    /// When this node's promises not to elect another leader expire, counting only those made since
    /// it started.
    until: Instant,
    /// How long this node promises, in append replies, not to elect another leader, in nanoseconds.
    /// It is 0 if leases are off.
    ns: u64,
    /// The expiry of this node's last promise not to vote on which a leader may have based a lease.
    stated_until: Instant,
    /// The duration, found on disk, of this node's promise not to elect another leader. The node
    /// grants no regular vote for this many nanoseconds after boot.
    boot_ns: u64,
}

impl OwnPromise {
    /// Creates the state at boot from the promise duration in the hard state.
    pub(crate) const fn recovered(boot_ns: u64) -> Self {
        Self { until: Instant(0), ns: 0, stated_until: Instant(0), boot_ns }
    }

    /// Promises not to help elect another node for `duration_ns` nanoseconds from `now`.
    #[inline(always)]
    pub(crate) fn extend(&mut self, now: Instant, duration_ns: u64) {
        self.until = self.until.max(now.plus(duration_ns));
    }

    /// Records that append replies state the latest promise, of `duration_ns` nanoseconds, if leases
    /// are enabled (`lease`).
    #[inline(always)]
    pub(crate) const fn state(&mut self, duration_ns: u64, lease: bool) {
        // With leases off, report no promise, because `ForgetLeader` may break it. The leader may
        // already have newer settings that enable leases, and must not rely on it.
        self.ns = if lease { duration_ns } else { 0 };
        if lease {
            self.stated_until = self.until;
        }
    }

    /// Returns the duration that append replies state, in nanoseconds.
    #[inline(always)]
    pub(crate) const fn stated_ns(&self) -> u64 {
        self.ns
    }

    /// Returns the expiry of the last promise on which a lease may be based, if that is after `now`.
    pub(crate) fn stated_beyond(&self, now: Instant) -> Option<Instant> {
        (now < self.stated_until).then_some(self.stated_until)
    }

    /// Returns whether a promise made in this boot still holds at `at`.
    #[inline]
    pub(crate) fn outlasts(&self, at: Instant) -> bool {
        at < self.until
    }

    /// Returns whether a promise from before the restart may still hold after `uptime_ns` nanoseconds.
    #[inline]
    pub(crate) const fn holds_from_boot(&self, uptime_ns: u64) -> bool {
        uptime_ns < self.boot_ns
    }

    /// Returns when all promises expire, including one from before the restart at `booted_at`.
    pub(crate) fn expiry(&self, booted_at: Instant) -> Instant {
        booted_at.plus(self.boot_ns).max(self.until)
    }

    /// Withdraws the promises of this boot. The caller must have checked that no lease depends on them.
    pub(crate) const fn revoke(&mut self) {
        self.until = Instant(0);
        self.stated_until = Instant(0);
    }

    /// Checks the promises against the duration `recorded_ns` in the hard state.
    pub(crate) fn check(&self, now: Instant, recorded_ns: u64) -> Result<(), &'static str> {
        if self.until > now.plus(recorded_ns) {
            return Err(
                "the remaining time of a promise not to vote is at most the hard state's promise_ns",
            );
        }
        if self.stated_until > self.until.max(now) {
            return Err(
                "this node withholds its vote for at least as long as it promised a leader",
            );
        }
        Ok(())
    }
}

digest_fields!(OwnPromise { until: deadline, ns, stated_until: unless_zero, boot_ns });
