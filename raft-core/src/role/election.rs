//! The election timer, and the backoff by which candidates avoid splitting the vote (thesis §3.4, §9).

use crate::{
    base::{digest::digest_fields, rng::Jitter},
    options::Options,
    role::{rivalry::Rivalry, state::RoleState},
    settings::Settings,
    types::Instant,
};

/// A range of election timeouts that is narrower than the shortest timeout divided by this does not
/// separate candidates.
const NARROW_RANGE_DIVISOR: u64 = 16;

/// The number of lost elections after which the randomized backoff stops growing.
const SLOW_LOSSES_MAX: u8 = 8;

/// The factor by which each lost election widens the range of the randomized backoff.
const BACKOFF_FACTOR: u64 = 16;

/// How long a less suitable node defers to better candidates, in maximum election timeouts.
pub(crate) const OTHERS_FIRST_TIMEOUTS: u64 = 4;

/// The number of election timeouts for which a node with priority 0 defers to others. This equals
/// the wait of a node with priority 1.
const UNOPPOSED_TIMEOUTS: u8 = 10;

/// Scales an election timeout by `10 / priority`. Priority 0 is not scaled.
fn stretch(wait_ns: u64, priority: u8) -> u64 {
    match u64::from(priority) {
        0 | 10.. => wait_ns,
        tenths => wait_ns.checked_div(tenths).unwrap_or(wait_ns).saturating_mul(10),
    }
}

/// The shortest and the longest election timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ElectionRange {
    pub(crate) min_ns: u64,
    pub(crate) max_ns: u64,
}

impl ElectionRange {
    pub(crate) const fn of(settings: &Settings) -> Self {
        Self { min_ns: settings.election_min_ns, max_ns: settings.election_max_ns }
    }
}

/// The election timer and campaign state.
#[derive(Clone, Debug, PartialEq, Eq)]
// `repr(C)` keeps the fields that replication needs first.
#[repr(C)]
pub(crate) struct Election {
    /// The time at which the election timer expires.
    at: Instant,
    jitter: Jitter,
    /// For a candidate, when to repeat its vote requests. For a follower, when it last cast or sent
    /// a vote.
    retry_at: Instant,
    /// The number of pre-vote rounds in this boot. 32 bits are sufficient.
    pre_vote_rounds: u32,
    /// Whether this node has already delayed its campaign to let better candidates go first.
    waited: bool,
    /// Whether this node may be the only one that can win. Set while no leader is known, if it
    /// rejected a candidate with an outdated log or no other node campaigned in time.
    needed: bool,
    /// The number of elections, since a leader was last known, in which this node's own vote was
    /// slow to persist and a voter rejected it. The count is capped.
    slow_losses: u8,
    /// For a node with priority 0, the number of timeouts at which a quorum would have elected it
    /// and there was still no leader. A timeout without such a quorum lowers the count by one.
    unopposed: u8,
}

impl Election {
    /// Creates the state at boot. `seed` determines the randomized timeouts.
    pub(crate) fn new(seed: u64, now: Instant) -> Self {
        Self {
            at: now,
            jitter: Jitter::new(seed),
            retry_at: now,
            pre_vote_rounds: 0,
            waited: false,
            needed: false,
            slow_losses: 0,
            unopposed: 0,
        }
    }

    /// Returns the time at which the election timer expires.
    #[inline(always)]
    pub(crate) const fn deadline(&self) -> Instant {
        self.at
    }

    /// Restarts the election timer with a newly randomized timeout (hashicorp/raft #50), scaled by
    /// the node's priority.
    #[inline(always)]
    pub(crate) fn restart(&mut self, now: Instant, range: ElectionRange, priority: u8) {
        let timeout_ns = self.jitter.between(range.min_ns, range.max_ns);
        self.at = now.plus(stretch(timeout_ns, priority));
    }

    /// Makes the timer expire at `at`, whether that is earlier or later than before.
    pub(crate) const fn expire_at(&mut self, at: Instant) {
        self.at = at;
    }

    /// Makes the timer expire no earlier than `at`.
    pub(crate) fn postpone_to(&mut self, at: Instant) {
        self.at = self.at.max(at);
    }

    /// Makes the timer expire no later than `at`.
    pub(crate) fn advance_to(&mut self, at: Instant) {
        self.at = self.at.min(at);
    }

    /// Postpones the timer as if it had been restarted at the earlier time `alive_at`.
    pub(crate) fn resume(
        &mut self,
        now: Instant,
        alive_at: Instant,
        range: ElectionRange,
        priority: u8,
    ) {
        let old_deadline = self.at;
        self.restart(now, range, priority);
        self.at = old_deadline.max(alive_at.plus(self.at.since(now)));
    }

    /// Shortens the running election timer if the current priority has stretched it beyond any timeout
    /// of the `new_priority`.
    pub(crate) fn adapt(
        &mut self,
        now: Instant,
        range: ElectionRange,
        priority: u8,
        new_priority: u8,
    ) {
        let longest_ns = stretch(range.max_ns, new_priority);
        if longest_ns < stretch(range.max_ns, priority) {
            self.advance_to(now.plus(longest_ns));
        }
    }

    /// Adds a random delay to a repeated candidacy if the election timeouts leave almost no range.
    /// With `election_min_ns == election_max_ns`, candidates would otherwise split the vote forever.
    pub(crate) fn spread(&mut self, options: &Options) {
        let min = options.election_min_ns;
        let max = options.election_max_ns;
        if max.saturating_sub(min) < min / NARROW_RANGE_DIVISOR {
            self.at = self.at.plus(self.jitter.between(0, min));
        }
    }

    /// Delays the campaign by `delay_ns` nanoseconds so that better candidates go first, unless this
    /// node has already done so. Returns whether it delayed the campaign.
    pub(crate) const fn delay_once(&mut self, now: Instant, delay_ns: u64) -> bool {
        if delay_ns == 0 || self.waited {
            return false;
        }
        self.stay_out_until(now.plus(delay_ns));
        true
    }

    /// Leaves the elections until `at` to other nodes. The campaign then starts without further delay.
    pub(crate) const fn stay_out_until(&mut self, at: Instant) {
        self.at = at;
        self.waited = true;
    }

    /// Returns for how long a node in `role` delays its next campaign to let a rival go first.
    pub(crate) fn wait_after_split(&self, role: &RoleState, options: &Options) -> u64 {
        let RoleState::Candidate(rivalry) = role else { return 0 };
        let has_slow_disk = self.slow_losses > 1;
        rivalry.delay_ns(has_slow_disk, options)
    }

    /// If the election timer would expire within two writes of `write_ns` each, sets it to a random
    /// time between two and six such writes, or more after lost elections.
    pub(crate) fn extend(&mut self, now: Instant, write_ns: u64, options: &Options) {
        let min_ns = write_ns.saturating_mul(2);
        if now.plus(min_ns) <= self.at {
            return;
        }

        let max_ns =
            write_ns.saturating_mul(6).saturating_add(self.split_vote_backoff(write_ns, options));
        self.at = now.plus(self.jitter.between(min_ns, max_ns));
    }

    /// Returns by how much the lost elections widen the range of an extended timeout.
    ///
    /// Nodes that time out within one write of each other both campaign. If a quorum needs all of
    /// three nodes, more than half of their elections split in the initial range.
    fn split_vote_backoff(&self, write_ns: u64, options: &Options) -> u64 {
        // A longer write may have been an outage.
        let step_ns = write_ns.min(options.election_max_ns).saturating_mul(2);
        step_ns.saturating_mul(self.slow_losses.into())
    }

    /// Shortens an extended election timer after the first rejected vote.
    ///
    /// A rejection means that there is a competing or better candidate, so the wait chosen by
    /// [`Election::extend`] may be wasted, and the disk may have recovered
    /// by now. Each such loss widens the random range by a factor of 16, until it exceeds the write
    /// latency. The best candidate chooses from the first half of that range, because its rivals wait for it.
    pub(crate) fn on_first_rejection(
        &mut self,
        now: Instant,
        rivalry: &Rivalry,
        options: &Options,
    ) {
        let normal_ns = stretch(options.election_max_ns, options.priority);
        if self.at <= now.plus(normal_ns) {
            return;
        }

        self.slow_losses = self.slow_losses.saturating_add(1).min(SLOW_LOSSES_MAX);
        let factor = BACKOFF_FACTOR.saturating_pow(self.slow_losses.into());
        let factor = if rivalry.retries_first() { factor / 2 } else { factor };
        let max_ns = options.election_max_ns.saturating_mul(factor);
        let timeout_ns = self.jitter.between(options.election_min_ns, max_ns);
        self.advance_to(now.plus(stretch(timeout_ns, options.priority)));
    }

    /// Shortens an extended timer, so that it leaves just enough time for another node's election.
    pub(crate) fn shorten_backoff(
        &mut self,
        now: Instant,
        range: ElectionRange,
        options: &Options,
    ) {
        let max_ns = options.election_max_ns.saturating_mul(OTHERS_FIRST_TIMEOUTS);
        let at = now.plus(stretch(max_ns, options.priority));
        let extended = self.at;
        if self.waited || extended <= at {
            return;
        }

        self.restart(now, range, options.priority);
        self.at = at.plus(self.at.since(now));
        // Repeated requests could otherwise postpone the election forever.
        self.advance_to(extended);
    }

    /// Records that this node starts a regular election. Its next one may be delayed again.
    pub(crate) const fn on_campaign(&mut self) {
        self.waited = false;
    }

    /// Starts a pre-vote round, and returns its number.
    pub(crate) fn begin_pre_vote(&mut self) -> u64 {
        self.pre_vote_rounds = self.pre_vote_rounds.saturating_add(1);
        self.pre_vote_round()
    }

    /// Returns the number of the latest pre-vote round.
    pub(crate) fn pre_vote_round(&self) -> u64 {
        self.pre_vote_rounds.into()
    }

    /// Records that a candidate has scheduled its requests, which it repeats after one heartbeat interval.
    pub(crate) const fn on_requests_scheduled(&mut self, now: Instant, options: &Options) {
        self.retry_at = now.plus(options.heartbeat_ns);
    }

    /// Returns when a candidate repeats its requests.
    pub(crate) const fn retry_at(&self) -> Instant {
        self.retry_at
    }

    /// Records that this node has voted for another one, and starts timing the write of that vote.
    pub(crate) const fn on_vote_cast(&mut self, now: Instant) {
        self.retry_at = now;
    }

    /// Extends the election timer after this node sent a granted vote, in proportion to how long
    /// the vote took to persist. Otherwise, if the candidate loses, several voters would campaign
    /// within one write latency of each other. The measured time is capped at the maximum election
    /// timeout, because a longer write may have been an outage.
    pub(crate) fn on_vote_sent(&mut self, now: Instant, options: &Options) {
        let write_ns = now.since(self.retry_at);
        self.retry_at = now;
        self.extend(now, write_ns.min(options.election_max_ns), options);
    }

    /// Resets the backoff, because this node has won an election.
    pub(crate) const fn on_won(&mut self) {
        self.waited = false;
        self.slow_losses = 0;
    }

    /// Resets the backoff, because another node leads.
    pub(crate) const fn on_leader_known(&mut self) {
        self.needed = false;
        self.waited = false;
        self.slow_losses = 0;
    }

    /// Returns whether this node has seen evidence that no other node can win.
    pub(crate) const fn is_needed(&self) -> bool {
        self.needed
    }

    /// Records that this node may be the only one that can win, until a leader is known.
    pub(crate) const fn mark_needed(&mut self) {
        self.needed = true;
    }

    /// Counts a timeout of a node with priority 0. `had_leader` is whether a leader was in contact
    /// recently, and `has_quorum` whether a quorum would have elected this node.
    pub(crate) fn count_unopposed(&mut self, had_leader: bool, has_quorum: bool) {
        self.unopposed = if had_leader || self.needed {
            0
        } else if has_quorum {
            self.unopposed.saturating_add(1).min(UNOPPOSED_TIMEOUTS)
        } else {
            // Decrement instead of resetting, because replies may have been lost.
            self.unopposed.saturating_sub(1)
        };
    }

    /// Returns whether a node with priority 0 has deferred to others for long enough. One timeout is
    /// enough if the node `goes_first`.
    pub(crate) const fn was_unopposed_long_enough(&self, goes_first: bool) -> bool {
        let required = if goes_first { 1 } else { UNOPPOSED_TIMEOUTS };
        self.unopposed >= required
    }
}

// The random number generator is skipped, because it differs with every restart of the timer.
digest_fields!(Election {
    at, retry_at, pre_vote_rounds, waited, needed, slow_losses, unopposed
} skip { jitter });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_priority_stretches_the_wait() {
        let waits = [10, 5, 4, 2, 1].map(|priority| stretch(1_000, priority));
        assert_eq!(waits, [1_000, 2_000, 2_500, 5_000, 10_000]);
        assert_eq!(stretch(1_000, 0), 1_000, "priority 0 is not scaled");
        assert_eq!(stretch(u64::MAX, 1), u64::MAX);
    }
}
