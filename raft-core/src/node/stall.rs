//! Stall detection for the node's disk and state machine.
//!
//! Either can hang without reporting an error. A leader in that state would keep sending heartbeats
//! and accepting requests that never complete, while healthy followers could serve them. Each node
//! therefore checks at every heartbeat whether pending work has progressed.
//!
//! A stalled leader transfers leadership, but only to a member that has made the progress that it
//! cannot make. If the storage is slow for all members, the leader stays. A stalled follower does
//! not campaign until a write or apply completes, unless it may be the only node that can win.

use crate::{
    base::{
        digest::{Digest, Digested},
        lazy::Empty,
    },
    error::Rejected,
    input::Capacity,
    node::{Node, transfer::full::GivingWay},
    peer::Peer,
    role::state::RoleState,
    status::Stall,
    types::Instant,
};

/// A stall is specific to this node once a peer has been ahead for the stall's duration divided by
/// this, or for the base stall timeout if that is shorter.
const OVERTAKEN_DIVISOR: u64 = 4;

/// A period during which work of one kind is pending and none has completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StallTimer {
    /// The progress counter at the start of the period.
    done: u64,
    pub(crate) since: Instant,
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
    pub(super) fn is_overtaken(&self, now: Instant, base_timeout_ns: u64) -> bool {
        let required_ns = (now.since(self.since) / OVERTAKEN_DIVISOR).min(base_timeout_ns);
        self.overtaken.is_some_and(|at| now.since(at) >= required_ns)
    }
}

/// Which of a node's resources have made no progress for too long.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stalls {
    pub(super) disk: bool,
    pub(super) machine: bool,
    /// The store has been full for too long.
    pub(super) store: bool,
}

impl Stalls {
    const fn any(self) -> bool {
        self.disk || self.machine || self.store
    }
}

/// The counts of emitted and completed work of one kind.
#[derive(Clone, Copy, Debug)]
struct Work {
    done: u64,
    emitted: u64,
}

impl Work {
    /// Returns the completed count if any work is pending, and otherwise `None`.
    fn open(self) -> Option<u64> {
        (self.done < self.emitted).then_some(self.done)
    }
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

/// The node's observations of its own disk and state machine, for stall detection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watchdog {
    pub(crate) disk: Option<StallTimer>,
    pub(crate) machine: Option<StallTimer>,
    /// The period during which the driver has reported its storage as full.
    pub(super) store: Option<StallTimer>,
    /// The node's attempts during that period to let another voter lead.
    pub(super) giving_way: GivingWay,
    /// The expected latency of the slower of disk and state machine in nanoseconds, or 0 if neither
    /// is slow.
    longest_ns: u64,
    /// The time at which the latency estimates expire, unless another slow item extends it.
    longest_until: Instant,
    /// A write throttle, set while a member is catching up and the log retained for it is nearly
    /// full. Once the total bytes emitted for applying reach this value, proposals are rejected
    /// until the next heartbeat.
    pub(crate) writes_upto: Option<u64>,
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

/// The base stall timeout, in maximum election timeouts without any completed work.
const STALL_TIMEOUTS: u64 = 10;

/// After this many stall timeouts without progress, requests no longer wait for the stalled work.
const STUCK_STALLS: u64 = 10;

/// How long an idle node remembers a slow item, as a multiple of that item's latency.
const ESTIMATE_LIFETIME_FACTOR: u64 = 32;

impl Node {
    /// Returns the work counts for disk writes and for applied entries.
    fn work(&self) -> [Work; 2] {
        let written = self.writes.written();
        let writes = Work { done: written, emitted: written.saturating_add(self.writes.open()) };
        let machine = &self.machine;
        // A state machine that has reported a failure is not stalled.
        let emitted = if machine.failed.is_some() { machine.applied } else { machine.emitted };
        [writes, Work { done: machine.applied.0, emitted: emitted.0 }]
    }

    /// Returns the progress counters of the disk, the state machine and a full store. Each is
    /// `None` if nothing of that kind is pending.
    fn pending_work(&self) -> [Option<u64>; 3] {
        let [writes, applies] = self.work().map(Work::open);
        [writes, applies, (self.capacity != Capacity::All).then_some(0)]
    }

    /// Updates stall detection. Called when a heartbeat is due or received, and at an election
    /// timeout.
    #[inline(always)]
    pub(crate) fn watch_for_stalls(&mut self) {
        let idle = self.writes.open() == 0 && self.machine.emitted <= self.machine.applied;
        if !idle || self.capacity != Capacity::All || self.watchdog.is_allocated() {
            self.detect_stalls();
        }
    }

    #[cold]
    #[inline(never)]
    fn detect_stalls(&mut self) {
        let now = self.now;
        let base_timeout_ns = self.default_stall_timeout();
        let [writes, applies] = self.work();
        let [disk, machine, store] = self.pending_work();

        let durable = self.writes.durable();
        let applied = self.machine.applied;
        let is_leader = matches!(self.role, RoleState::Leader(_));
        let wrote_more = |peer: &Peer| peer.progress.matched > durable;
        let applied_more = |peer: &Peer| peer.applied > applied;
        let peer_wrote_more = is_leader && self.peers.iter().any(wrote_more);
        let peer_applied_more = is_leader && self.peers.iter().any(applied_more);
        let is_disk_outpaced = self.is_outpaced(self.watchdog.disk, wrote_more);
        let is_machine_outpaced = self.is_outpaced(self.watchdog.machine, applied_more);

        let watchdog = &mut *self.watchdog;
        watchdog.update_estimates(writes, applies, now, base_timeout_ns);
        let disk_ns = watchdog.disk_latency.timeout_ns(base_timeout_ns, is_disk_outpaced);
        let machine_ns = watchdog.machine_latency.timeout_ns(base_timeout_ns, is_machine_outpaced);

        watchdog.disk = StallTimer::observe(watchdog.disk, disk, peer_wrote_more, now, disk_ns);
        watchdog.machine =
            StallTimer::observe(watchdog.machine, machine, peer_applied_more, now, machine_ns);
        watchdog.store = StallTimer::observe(watchdog.store, store, false, now, base_timeout_ns);
        if watchdog.store.is_none() {
            watchdog.giving_way = GivingWay::NONE;
        }
        self.watchdog.free_if_empty();

        if self.stalls().any() {
            self.leave_fast_path();
        }
    }

    /// Returns whether the work that `timer` watches has lagged behind other members for the base
    /// stall timeout, and a voter that could take over `is_ahead`.
    fn is_outpaced(&self, timer: Option<StallTimer>, is_ahead: impl Fn(&Peer) -> bool) -> bool {
        let overtaken_at = timer.and_then(|timer| timer.overtaken);

        overtaken_at.is_some_and(|at| self.now.since(at) >= self.default_stall_timeout())
            && self.peers.iter().any(|peer| peer.seat.may_lead() && is_ahead(peer))
    }

    pub(crate) fn default_stall_timeout(&self) -> u64 {
        self.options.election_max_ns.saturating_mul(STALL_TIMEOUTS)
    }

    /// Returns the stall timeout in nanoseconds, extended if the disk or state machine is slow.
    pub(super) fn stall_timeout(&self) -> u64 {
        self.default_stall_timeout().max(self.watchdog.longest_ns.saturating_mul(2))
    }

    /// Returns since when the timed write and the timed apply have been pending. Each is `None` if
    /// nothing is pending, or if no heartbeat has observed it yet.
    pub(crate) fn open_since(&self) -> [Option<Instant>; 2] {
        let [writes, applies] = self.work();
        let watchdog = &self.watchdog;
        [watchdog.disk_latency.open_since(writes), watchdog.machine_latency.open_since(applies)]
    }

    /// Returns the condition that prevents this node from serving writes at full speed as leader,
    /// if any: a stalled disk or state machine, full storage, or throttling for a member that is
    /// catching up.
    #[must_use]
    pub fn stall(&self) -> Option<Stall> {
        match self.stalls() {
            Stalls { disk: true, .. } => Some(Stall::Disk),
            Stalls { machine: true, .. } => Some(Stall::Machine),
            _ if self.capacity != Capacity::All => Some(Stall::Store),
            _ => self.is_throttled().then_some(Stall::Newcomer),
        }
    }

    /// Returns whether proposals are throttled until the next heartbeat so that a member can catch
    /// up.
    fn is_throttled(&self) -> bool {
        self.watchdog.writes_upto.is_some_and(|upto| self.snapshots.handed_out.bytes >= upto)
    }

    /// Returns whether this node must postpone campaigning because its disk or state machine is
    /// stalled. A node that may be the only possible winner campaigns anyway, because the group
    /// needs its log.
    pub(crate) fn waits_for_own_work(&self) -> bool {
        let Stalls { disk, machine, .. } = self.stalls();
        (disk || machine) && !self.may_be_only_winner()
    }

    /// Returns, for the disk, the state machine and the storage capacity, whether each was stalled
    /// at the last check and has made no progress since.
    pub(crate) fn stalls(&self) -> Stalls {
        let [disk, machine, store] = self.pending_work();
        let hangs = |timer: Option<StallTimer>, done: Option<u64>| {
            timer.is_some_and(|timer| timer.hangs && Some(timer.done) == done)
        };

        let watchdog = &self.watchdog;
        Stalls {
            disk: hangs(watchdog.disk, disk),
            machine: hangs(watchdog.machine, machine),
            store: hangs(watchdog.store, store),
        }
    }

    /// Whether the disk or the state machine has been stalled for so long that it may never resume.
    pub(crate) fn is_stuck(&self) -> bool {
        let Stalls { disk, machine, .. } = self.stalls();
        let limit = self.stall_timeout().saturating_mul(STUCK_STALLS);
        let exceeds_limit = |timer: Option<StallTimer>| {
            timer.is_some_and(|timer| self.now.since(timer.since) >= limit)
        };
        (disk && exceeds_limit(self.watchdog.disk))
            || (machine && exceeds_limit(self.watchdog.machine))
    }

    /// Rejects proposals while the disk or state machine is stalled, or while writes are throttled
    /// for a member that is catching up.
    pub(crate) fn check_not_stalled(&self) -> Result<(), Rejected> {
        if !self.watchdog.is_allocated() {
            return Ok(());
        }

        match self.stall() {
            Some(Stall::Disk) => Err(Rejected::DiskHangs),
            Some(Stall::Machine) => Err(Rejected::MachineHangs),
            Some(Stall::Newcomer) => Err(Rejected::CommitStalled),
            // Storage capacity is checked when the entry is appended.
            Some(Stall::Store) | None => Ok(()),
        }
    }

    /// Returns whether this node is healthy enough to serve as leader: nothing has failed or
    /// stalled, and its storage has room.
    pub(crate) fn can_serve(&self) -> bool {
        let is_healthy = self.machine.failed.is_none() && self.capacity == Capacity::All;
        is_healthy && (!self.watchdog.is_allocated() || !self.stalls().any())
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
