//! The timers and latency estimates by which a node detects that its disk or state machine hangs.
//!
//! The node reports its pending work at every heartbeat. Work counts as stalled once none of it has
//! completed for a timeout, which grows while the work is slow everywhere.

use crate::{
    base::{
        digest::{Digest, Digested},
        lazy::Empty,
    },
    types::Instant,
};

/// After this many stall timeouts without progress, requests no longer wait for the stalled work.
const STUCK_STALLS: u64 = 10;

/// How long an idle node remembers a slow item, as a multiple of that item's latency.
const ESTIMATE_LIFETIME_FACTOR: u64 = 32;

/// A stall is specific to this node once a peer has been ahead for the stall's duration divided by
/// this, or for the base stall timeout if that is shorter.
const OVERTAKEN_DIVISOR: u64 = 4;

/// A period during which work of one kind is pending and none has completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct StallTimer {
    /// The progress counter at the start of the period.
    done: u64,
    since: Instant,
    /// Whether the period has lasted long enough to count as a stall.
    hangs: bool,
    /// The time since which another member has been ahead of this node.
    overtaken: Option<Instant>,
}

impl StallTimer {
    /// Returns the period `before`, updated with a new observation.
    ///
    /// `done` is the progress counter, or `None` if no work is pending, in which case the result is
    /// `None`. `peer_is_ahead` is whether another member is ahead. The period counts as a stall
    /// after `timeout_ns` nanoseconds.
    fn observe(
        before: Option<Self>,
        done: Option<u64>,
        peer_is_ahead: bool,
        now: Instant,
        timeout_ns: u64,
    ) -> Option<Self> {
        let done = done?;
        let restarted = Self { done, since: now, hangs: false, overtaken: None };
        let timer = before.filter(|timer| timer.done == done).unwrap_or(restarted);

        let overtaken = peer_is_ahead.then(|| timer.overtaken.unwrap_or(now));
        Some(Self { hangs: now.since(timer.since) >= timeout_ns, overtaken, ..timer })
    }

    /// Returns whether another member has been ahead for long enough to show that the stall is
    /// specific to this node. On shared storage, some member is always briefly ahead.
    fn is_overtaken(&self, now: Instant, base_timeout_ns: u64) -> bool {
        let required_ns = (now.since(self.since) / OVERTAKEN_DIVISOR).min(base_timeout_ns);
        self.overtaken.is_some_and(|at| now.since(at) >= required_ns)
    }
}

/// Which of a node's resources have made no progress for too long.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stalls {
    pub(crate) disk: bool,
    pub(crate) machine: bool,
    /// The store has been full for too long.
    pub(crate) store: bool,
}

impl Stalls {
    pub(crate) const fn any(self) -> bool {
        self.disk || self.machine || self.store
    }
}

/// The counts of emitted and completed work of one kind.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    pub(crate) done: u64,
    pub(crate) emitted: u64,
}

impl Work {
    /// Returns the completed count if any work is pending, and otherwise `None`.
    fn open(self) -> Option<u64> {
        (self.done < self.emitted).then_some(self.done)
    }
}

/// The work of a node's disk and state machine, and the state of its store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) writes: Work,
    pub(crate) applies: Work,
    pub(crate) is_store_full: bool,
}

impl Workload {
    /// Returns the progress counters of the disk, the state machine and a full store. Each is
    /// `None` if nothing of that kind is pending.
    fn pending(self) -> [Option<u64>; 3] {
        [self.writes.open(), self.applies.open(), self.is_store_full.then_some(0)]
    }
}

/// Which peers have completed more work of one kind than this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeersAhead {
    /// Whether this node leads, and any peer is ahead.
    pub(crate) any_follower: bool,
    /// Whether a voter that could take over is ahead.
    pub(crate) any_successor: bool,
}

/// A latency estimate for one kind of work, which is nonzero only while that work is slow.
///
/// One work item at a time is timed from emission to completion, which includes the time spent
/// queued behind earlier items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LatencyEstimate {
    /// The sequence number of the item being timed, or 0 for none.
    timed: u64,
    /// The time at which timing of that item began.
    from: Instant,
    /// The latency of the last slow item in nanoseconds, or half of the previous value if that is
    /// higher.
    last_ns: u64,
    /// The smaller latency of two consecutive slow items, in nanoseconds. Each faster item halves
    /// it.
    both_ns: u64,
}

/// A work item counts as slow if it takes at least the base stall timeout divided by this number.
const SLOW_ITEM_DIVISOR: u64 = 4;

/// The largest factor by which a single slow item can extend the stall timeout. It is capped
/// because one slow item may have been an outage.
const SINGLE_ITEM_FACTOR_MAX: u64 = 10;

impl LatencyEstimate {
    const NONE: Self = Self { timed: 0, from: Instant(0), last_ns: 0, both_ns: 0 };

    /// Updates the estimate. Returns the latency of the timed item in nanoseconds if it has
    /// completed and was slow, and otherwise 0.
    fn observe(&mut self, work: Work, now: Instant, base_timeout_ns: u64) -> u64 {
        if self.timed > work.done {
            if self.timed > work.emitted {
                // The item to be timed has not been emitted yet.
                self.from = now;
            }
            return 0;
        }

        let slow_or_zero = |ns: u64| if ns < base_timeout_ns / SLOW_ITEM_DIVISOR { 0 } else { ns };
        let mut latency_ns = 0;
        if self.timed > 0 {
            latency_ns = slow_or_zero(now.since(self.from));
            self.both_ns = self.last_ns.min(latency_ns).max(slow_or_zero(self.both_ns / 2));
            self.last_ns = latency_ns.max(slow_or_zero(self.last_ns / 2));
        }

        *self = match work.open() {
            Some(_) => Self { timed: work.emitted, from: now, ..*self },
            // Time the next item, to find out whether the work has become faster.
            None if self.last_ns.max(self.both_ns) > 0 => {
                Self { timed: work.done.saturating_add(1), from: now, ..*self }
            }
            None => Self::NONE,
        };
        latency_ns
    }

    /// Returns the expected latency of the next item in nanoseconds, or 0 if the work is not slow.
    fn expected_ns(&self, base_timeout_ns: u64) -> u64 {
        self.both_ns
            .max(self.last_ns.min(base_timeout_ns.saturating_mul(SINGLE_ITEM_FACTOR_MAX / 2)))
    }

    /// Returns the stall timeout for this work in nanoseconds. A single slow item does not extend it
    /// if the node `is_outpaced`, because the work is then not slow everywhere.
    fn timeout_ns(&self, base_timeout_ns: u64, is_outpaced: bool) -> u64 {
        let expected_ns =
            if is_outpaced { self.both_ns } else { self.expected_ns(base_timeout_ns) };
        base_timeout_ns.max(expected_ns.saturating_mul(2))
    }

    /// Returns since when the timed item has been pending, or `None` if it is not pending.
    fn open_since(&self, work: Work) -> Option<Instant> {
        (self.timed > work.done && self.timed <= work.emitted).then_some(self.from)
    }
}

/// The factor by which a leader with full storage stays longer each time that it has stepped down.
const BACKOFF_FACTOR: u64 = 4;

/// A node's attempts to let another voter lead since its storage became full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct GivingWay {
    step_downs: u32,
    has_offered: bool,
}

impl GivingWay {
    const NONE: Self = Self { step_downs: 0, has_offered: false };
}

/// The node's observations of its own disk and state machine, for stall detection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watchdog {
    disk: Option<StallTimer>,
    machine: Option<StallTimer>,
    /// The period during which the driver has reported its storage as full.
    store: Option<StallTimer>,
    /// The node's attempts during that period to let another voter lead.
    giving_way: GivingWay,
    /// The expected latency of the slower of disk and state machine in nanoseconds, or 0 if neither
    /// is slow.
    longest_ns: u64,
    /// The time at which the latency estimates expire, unless another slow item extends it.
    longest_until: Instant,
    /// A write throttle, set while a member is catching up and the log retained for it is nearly
    /// full. Once the total bytes emitted for applying reach this value, proposals are rejected
    /// until the next heartbeat.
    writes_upto: Option<u64>,
    disk_latency: LatencyEstimate,
    machine_latency: LatencyEstimate,
}

impl Empty for Watchdog {
    const EMPTY: &'static Self = &Self {
        disk: None,
        machine: None,
        store: None,
        giving_way: GivingWay::NONE,
        longest_ns: 0,
        longest_until: Instant(0),
        writes_upto: None,
        disk_latency: LatencyEstimate::NONE,
        machine_latency: LatencyEstimate::NONE,
    };
}

impl Watchdog {
    /// Updates the timers and estimates with the node's current `workload`, and with the peers that
    /// are ahead `on_disk` and `in_machine`.
    pub(crate) fn observe(
        &mut self,
        workload: Workload,
        on_disk: PeersAhead,
        in_machine: PeersAhead,
        now: Instant,
        base_timeout_ns: u64,
    ) {
        // Work is outpaced once it has lagged behind other members for the base stall timeout, and a
        // voter that could take over is ahead.
        let is_outpaced = |timer: Option<StallTimer>, peers: PeersAhead| {
            let overtaken_at = timer.and_then(|timer| timer.overtaken);
            peers.any_successor && overtaken_at.is_some_and(|at| now.since(at) >= base_timeout_ns)
        };

        self.update_estimates(workload.writes, workload.applies, now, base_timeout_ns);
        let disk_ns =
            self.disk_latency.timeout_ns(base_timeout_ns, is_outpaced(self.disk, on_disk));
        let machine_ns =
            self.machine_latency.timeout_ns(base_timeout_ns, is_outpaced(self.machine, in_machine));

        let [disk, machine, store] = workload.pending();
        self.disk = StallTimer::observe(self.disk, disk, on_disk.any_follower, now, disk_ns);
        self.machine =
            StallTimer::observe(self.machine, machine, in_machine.any_follower, now, machine_ns);
        self.store = StallTimer::observe(self.store, store, false, now, base_timeout_ns);
        if self.store.is_none() {
            self.giving_way = GivingWay::NONE;
        }
    }

    /// Returns, for the disk, the state machine and the storage capacity, whether each was stalled
    /// at the last check and has made no progress since.
    pub(crate) fn stalls(&self, workload: Workload) -> Stalls {
        let [disk, machine, store] = workload.pending();
        let hangs = |timer: Option<StallTimer>, done: Option<u64>| {
            timer.is_some_and(|timer| timer.hangs && Some(timer.done) == done)
        };

        Stalls {
            disk: hangs(self.disk, disk),
            machine: hangs(self.machine, machine),
            store: hangs(self.store, store),
        }
    }

    /// Returns the work in which other members have been ahead for long enough to show that a stall
    /// is specific to this node. A full store is never compared with other members.
    pub(crate) fn overtaken(&self, now: Instant, base_timeout_ns: u64) -> Stalls {
        let is_overtaken = |timer: StallTimer| timer.is_overtaken(now, base_timeout_ns);
        Stalls {
            disk: self.disk.is_some_and(is_overtaken),
            machine: self.machine.is_some_and(is_overtaken),
            store: false,
        }
    }

    /// Whether the disk or the state machine has been stalled for so long that it may never resume.
    pub(crate) fn is_stuck(&self, workload: Workload, now: Instant, base_timeout_ns: u64) -> bool {
        let Stalls { disk, machine, .. } = self.stalls(workload);
        let limit = self.stall_timeout(base_timeout_ns).saturating_mul(STUCK_STALLS);
        let exceeds_limit = |timer: StallTimer| now.since(timer.since) >= limit;

        (disk && self.disk.is_some_and(exceeds_limit))
            || (machine && self.machine.is_some_and(exceeds_limit))
    }

    /// Returns the stall timeout in nanoseconds, extended if the disk or state machine is slow.
    pub(crate) fn stall_timeout(&self, base_timeout_ns: u64) -> u64 {
        base_timeout_ns.max(self.longest_ns.saturating_mul(2))
    }

    /// Returns since when the timed write and the timed apply have been pending. Each is `None` if
    /// nothing is pending, or if no heartbeat has observed it yet.
    pub(crate) fn open_since(&self, workload: Workload) -> [Option<Instant>; 2] {
        [
            self.disk_latency.open_since(workload.writes),
            self.machine_latency.open_since(workload.applies),
        ]
    }

    /// Throttles proposals once the total bytes emitted for applying reach `bytes`.
    pub(crate) const fn throttle_at(&mut self, bytes: u64) {
        self.writes_upto = Some(bytes);
    }

    pub(crate) const fn remove_throttle(&mut self) {
        self.writes_upto = None;
    }

    /// Returns whether a throttle is set, even if it has not been reached.
    pub(crate) const fn has_throttle(&self) -> bool {
        self.writes_upto.is_some()
    }

    /// Returns whether proposals must wait for the next heartbeat, after `emitted_bytes` in total.
    pub(crate) fn is_throttled(&self, emitted_bytes: u64) -> bool {
        self.writes_upto.is_some_and(|upto| emitted_bytes >= upto)
    }

    /// Returns whether the store has been full since before `at`.
    pub(crate) fn was_full_before(&self, at: Instant) -> bool {
        self.store.is_some_and(|full| full.since < at)
    }

    /// Records that this node offers leadership because its storage is full.
    pub(crate) const fn note_offer(&mut self) {
        self.giving_way.has_offered = true;
    }

    /// Returns whether this node has offered leadership since its storage became full.
    pub(crate) const fn has_offered(&self) -> bool {
        self.giving_way.has_offered
    }

    /// Records that this node steps down because its storage is full.
    pub(crate) const fn note_step_down(&mut self) {
        self.giving_way.step_downs = self.giving_way.step_downs.saturating_add(1);
    }

    /// Returns whether this node has stepped down since its storage became full.
    pub(crate) const fn has_stepped_down(&self) -> bool {
        self.giving_way.step_downs > 0
    }

    /// Returns how long a leader with full storage serves before it steps down again, in nanoseconds.
    pub(crate) const fn patience_ns(&self, base_timeout_ns: u64) -> u64 {
        let factor = BACKOFF_FACTOR.saturating_pow(self.giving_way.step_downs);
        base_timeout_ns.saturating_mul(factor.saturating_sub(1))
    }

    /// Updates the latency estimates of the disk and the state machine.
    fn update_estimates(
        &mut self,
        writes: Work,
        applies: Work,
        now: Instant,
        base_timeout_ns: u64,
    ) {
        let is_expired = now >= self.longest_until;
        self.longest_ns = 0;

        let kinds = [(&mut self.disk_latency, writes), (&mut self.machine_latency, applies)];
        for (estimate, work) in kinds {
            if is_expired {
                estimate.last_ns = 0;
                estimate.both_ns = 0;
            }

            let latency_ns = estimate.observe(work, now, base_timeout_ns);
            if latency_ns > 0 {
                let until = now.plus(latency_ns.saturating_mul(ESTIMATE_LIFETIME_FACTOR));
                self.longest_until = self.longest_until.max(until);
            }

            self.longest_ns = self.longest_ns.max(estimate.expected_ns(base_timeout_ns));
        }

        if self.longest_ns == 0 {
            self.longest_until = Instant(0);
        }
    }
}

impl Digested for Watchdog {
    fn add_to(&self, digest: &mut Digest) {
        let Self {
            disk,
            machine,
            store,
            giving_way,
            longest_ns,
            longest_until,
            writes_upto,
            disk_latency,
            machine_latency,
        } = self;

        // The disk's progress is counted in writes, so it is relative to the completed writes.
        let written = digest.written;
        for (timer, origin) in [(disk, written), (machine, 0), (store, 0)] {
            digest.list(*timer, |digest, StallTimer { done, since, hangs, overtaken }| {
                digest.add(&(done.wrapping_sub(origin), hangs));
                digest.add(&(since, overtaken));
            });
        }

        for (estimate, origin) in [(disk_latency, written), (machine_latency, 0)] {
            let LatencyEstimate { timed, from, last_ns, both_ns } = *estimate;
            digest.add(&(timed > 0).then_some((timed.wrapping_sub(origin), from)));
            digest.add(&(last_ns, both_ns));
        }

        digest.add(&(u64::from(giving_way.step_downs), giving_way.has_offered));
        digest.add(&(*longest_ns, *writes_upto));
        digest.deadline(longest_until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_timed_from_the_last_completed_work() {
        let observe =
            |before, done, now| StallTimer::observe(before, done, false, Instant(now), 30);
        let timer = |done, since, hangs| {
            Some(StallTimer { done, since: Instant(since), hangs, overtaken: None })
        };

        let first = observe(None, Some(3), 10);
        assert_eq!(first, timer(3, 10, false));
        assert_eq!(observe(first, Some(3), 39), first, "timed from the first observation");
        assert_eq!(observe(first, Some(3), 40), timer(3, 10, true));
        assert_eq!(observe(first, Some(4), 40), timer(4, 40, false));
        assert_eq!(observe(first, None, 20), None, "there is nothing left to do");
    }

    /// Returns the expected latency after consecutive work items with the given `latencies`.
    fn expected(latencies: &[u64]) -> u64 {
        let mut estimate = LatencyEstimate::NONE;
        let mut now = 0;
        for (done, latency) in (0..).zip(latencies) {
            estimate.observe(Work { done, emitted: done + 1 }, Instant(now), 100);
            now += latency;
            estimate.observe(Work { done: done + 1, emitted: done + 1 }, Instant(now), 100);
        }
        estimate.expected_ns(100)
    }

    #[test]
    fn one_slow_item_is_capped_but_two_set_the_estimate() {
        assert_eq!(expected(&[24, 24, 24]), 0, "no item is slow");
        assert_eq!(expected(&[50]), 50);
        assert_eq!(expected(&[9_000]), 500);
        assert_eq!(expected(&[9_000, 8_000]), 8_000);
        assert_eq!(expected(&[9_000, 1, 1]), 500);
        assert_eq!(expected(&[9_000, 1, 1, 1, 1, 1, 1, 1, 1, 1]), 0, "the estimate has decayed");
        assert_eq!(expected(&[8_000, 8_000, 1, 1]), 2_000);
    }
}
