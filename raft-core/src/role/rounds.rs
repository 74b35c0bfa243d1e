//! A leader's heartbeat rounds, which prove when it last had a quorum (thesis §6.2, §6.4).

use alloc::collections::VecDeque;

use crate::{base::digest::digest_fields, role::clock::LeaderClock, types::Instant};

/// The maximum number of unacknowledged rounds whose start time is stored. Beyond that, a new round
/// replaces the newest stored one. An acknowledgement of the replaced round then counts from an
/// earlier start time, which is safe. Round numbers are unaffected, so reads never wait for room.
const OPEN_ROUNDS_MAX: usize = 64;

/// The heartbeat rounds of one term as leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rounds {
    /// The latest heartbeat round started.
    round: u64,
    /// The rounds that no quorum has acknowledged yet, each with its start time.
    open_rounds: VecDeque<(u64, Instant)>,
    /// The latest round acknowledged by a quorum.
    quorum_round: u64,
    /// The start time of the latest round acknowledged by a quorum, or a lower bound on it, at
    /// which this node is known to have been leader. Initially the time of its election.
    contact: Instant,
    /// The last round that cannot support a lease, because the clock went backwards after it
    /// started.
    lease_from: u64,
    /// The earliest start of the check-quorum period. New settings and `Input::Resume` advance it.
    quorum_period_from: Instant,
}

impl Rounds {
    /// Creates the state of a leader that was elected at `now`.
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            round: 0,
            open_rounds: VecDeque::new(),
            quorum_round: 0,
            contact: now,
            lease_from: 0,
            quorum_period_from: now,
        }
    }

    /// Returns the latest round started.
    #[inline(always)]
    pub(crate) const fn latest(&self) -> u64 {
        self.round
    }

    /// Returns the latest round acknowledged by a quorum.
    #[inline(always)]
    pub(crate) const fn confirmed(&self) -> u64 {
        self.quorum_round
    }

    /// Returns the latest time at which this node is known to have been the leader.
    #[inline(always)]
    pub(crate) const fn contact(&self) -> Instant {
        self.contact
    }

    /// Starts a round at `now`, and returns its number. The round supports no lease if the clock has
    /// just gone backwards (`clock_back`).
    #[inline]
    pub(crate) fn begin(&mut self, now: Instant, clock_back: bool) -> u64 {
        if self.open_rounds.len() >= OPEN_ROUNDS_MAX {
            self.open_rounds.pop_back();
        }
        self.round = self.round.saturating_add(1);
        if clock_back {
            self.void_lease();
        }
        self.open_rounds.push_back((self.round, now));
        self.round
    }

    /// Records that a quorum has acknowledged the round `reached`, and lets the replicated `clock`
    /// count the time that this proves. `period_ns` is the check-quorum period.
    #[inline]
    pub(crate) fn confirm(
        &mut self,
        reached: u64,
        clock: &mut LeaderClock,
        now: Instant,
        period_ns: u64,
    ) {
        debug_assert!(reached <= self.round, "a quorum acknowledges only rounds that have begun");
        debug_assert!(reached > self.quorum_round, "the confirmed round only rises");

        self.quorum_round = reached;
        while let Some((round, began)) = self.open_rounds.front().copied() {
            if round > reached {
                break;
            }
            clock.advance(now, self.contact, period_ns);
            self.contact = self.contact.max(began);
            clock.on_contact(self.contact);
            self.open_rounds.pop_front();
        }
    }

    /// Excludes all rounds so far from supporting a lease, because their start times are unreliable.
    pub(crate) const fn void_lease(&mut self) {
        self.lease_from = self.round;
    }

    /// Returns whether a promise in a reply to `round` may support a lease.
    #[inline]
    pub(crate) const fn supports_lease(&self, round: u64) -> bool {
        round > self.lease_from
    }

    /// Lets the check-quorum period start no earlier than `at`, without proving any contact.
    pub(crate) fn restart_quorum_period(&mut self, at: Instant) {
        self.quorum_period_from = self.quorum_period_from.max(at);
    }

    /// Returns when check-quorum expires, given a period of `period_ns` nanoseconds.
    #[inline(always)]
    pub(crate) fn quorum_deadline(&self, period_ns: u64) -> Instant {
        self.contact.max(self.quorum_period_from).plus(period_ns)
    }

    /// Returns the latest stored time that is not after the start of `round`, or `None` if a quorum
    /// has already acknowledged a later round.
    pub(crate) fn began(&self, round: u64) -> Option<Instant> {
        if round < self.quorum_round {
            return None;
        }
        let known = self.open_rounds.iter().rev().find(|(number, _)| *number <= round);
        Some(known.map_or(self.contact, |(_, began)| *began))
    }
}

digest_fields!(Rounds {
    round,
    open_rounds,
    quorum_round,
    contact,
    lease_from,
    quorum_period_from
});
