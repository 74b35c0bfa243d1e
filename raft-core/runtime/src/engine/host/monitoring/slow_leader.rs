//! Noticing that a leader is much slower than a majority of the other voters.
//!
//! A leader replies only to what it has stored and applied itself, so its disk and its state machine limit
//! the whole group. It therefore times one entry after another, both here and on the others. Only the
//! comparison counts, so leadership stays where it is if all members are slow.

use std::{fmt, time::Duration};

use raft_core::{Instant, LogIndex, Node, PeerStatus, Role, Term};

/// How many times as long as the majority the leader may take. On equal disks, an entry can wait for a few
/// other syncs.
const FACTOR_MAX: u64 = 6;
/// The time below which an entry never counts as slow.
const SLOW_NS_MIN: u64 = 50_000_000;
/// The least delay that is worth a change of leader, however short the election timeout is.
const TOLERANCE_NS_MIN: u64 = 1_000_000_000;
/// The tolerances of the state machine, relative to that of the disk. It has work that the followers lack,
/// such as backups, and above all queries, which would follow the leadership.
const MACHINE_TOLERANCES: u64 = 3;
const QUERY_TOLERANCES: u64 = 6;

#[derive(Default)]
pub(in crate::engine::host) struct Slowness {
    term: Term,
    disk: Race,
    machine: Race,
    report_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Disk,
    Machine,
}

/// The reason why a leader should hand over.
pub(in crate::engine::host) struct Lag {
    part: Part,
    index: LogIndex,
    own_ns: u64,
    majority_ns: u64,
}

/// The comparison of one part of the leader with the majority.
#[derive(Default)]
struct Race {
    /// The newest entry that is due, and since when.
    newest: LogIndex,
    newest_at: Instant,
    sample: Option<Sample>,
    /// The total delay of the slow samples directly before the current one.
    earlier_delay_ns: u64,
}

#[derive(Clone, Copy)]
struct Sample {
    index: LogIndex,
    began_at: Instant,
    majority_ns: Option<u64>,
}

impl Sample {
    /// Returns by how much the leader has exceeded the time that it may take.
    fn delay_ns(self, now: Instant) -> u64 {
        let own_ns = now.since(self.began_at);
        if own_ns < SLOW_NS_MIN {
            return 0;
        }
        self.majority_ns.map_or(0, |ns| own_ns.saturating_sub(ns.saturating_mul(FACTOR_MAX)))
    }
}

impl Race {
    /// Records that the leader has finished the entries up to `done`, of those up to `due`. Returns the
    /// sample if it lacks the majority's time.
    fn advance(&mut self, now: Instant, due: LogIndex, done: LogIndex) -> Option<&mut Sample> {
        if due != self.newest {
            self.newest = due;
            self.newest_at = now;
        }

        if let Some(finished) = self.sample.take_if(|sample| sample.index <= done) {
            self.earlier_delay_ns = match finished.delay_ns(now) {
                0 => 0,
                delay_ns => self.earlier_delay_ns.saturating_add(delay_ns),
            };
        }
        if self.sample.is_none() && done < due {
            self.sample = Some(Sample { index: due, began_at: self.newest_at, majority_ns: None });
        }
        self.sample.as_mut().filter(|sample| sample.majority_ns.is_none())
    }

    fn lag(&self, now: Instant, part: Part, tolerance_ns: u64) -> Option<Lag> {
        let sample = self.sample?;
        let delay_ns = sample.delay_ns(now);
        let is_slow =
            delay_ns > 0 && delay_ns.saturating_add(self.earlier_delay_ns) >= tolerance_ns;

        let own_ns = now.since(sample.began_at);
        is_slow.then_some(Lag {
            part,
            index: sample.index,
            own_ns,
            majority_ns: sample.majority_ns?,
        })
    }
}

impl Slowness {
    /// Follows the progress of `node`. Returns a lag at most once per heartbeat.
    pub(in crate::engine::host) fn update(
        &mut self,
        now: Instant,
        node: &Node,
        has_reads: bool,
    ) -> Option<Lag> {
        if node.role() != Role::Leader {
            return None;
        }
        if self.term != node.term() || node.transfer_status().is_some() {
            *self = Self { term: node.term(), ..Self::default() };
        }

        // A commit beyond the leader's own disk shows that a majority of the others has stored the entry.
        if let Some(sample) = self.disk.advance(now, node.last().index, node.durable())
            && sample.index <= node.commit()
        {
            sample.majority_ns = Some(now.since(sample.began_at));
        }
        if let Some(sample) = self.machine.advance(now, node.commit(), node.applied())
            && now.since(sample.began_at) >= SLOW_NS_MIN
            && has_majority_applied(node, sample.index)
        {
            sample.majority_ns = Some(now.since(sample.began_at));
        }
        if has_reads {
            self.machine.earlier_delay_ns = 0;
        }

        let lag = self.lag(now, node, has_reads)?;
        if now < self.report_at {
            return None;
        }
        self.report_at = now.plus(node.options().heartbeat_ns);
        Some(lag)
    }

    fn lag(&self, now: Instant, node: &Node, has_reads: bool) -> Option<Lag> {
        let tolerance_ns = node.options().election_max_ns.max(TOLERANCE_NS_MIN);
        let tolerances = if has_reads { QUERY_TOLERANCES } else { MACHINE_TOLERANCES };

        let of_disk = self.disk.lag(now, Part::Disk, tolerance_ns);
        // The node itself hands over if its state machine has failed.
        if of_disk.is_some() || node.apply_halted().is_some() {
            return of_disk;
        }
        self.machine.lag(now, Part::Machine, tolerance_ns.saturating_mul(tolerances))
    }
}

fn has_majority_applied(node: &Node, index: LogIndex) -> bool {
    let voters = node.configuration_in_force_ref().voters();
    let ahead =
        node.peers().filter(|status| status.applied >= index && voters.contains(&status.peer));
    2 * ahead.count() > voters.len()
}

impl Lag {
    /// Returns whether `peer` has done the work for which the leader is too slow.
    pub(in crate::engine::host) fn is_ahead(&self, peer: &PeerStatus) -> bool {
        match self.part {
            Part::Disk => peer.matched >= self.index,
            Part::Machine => peer.applied >= self.index,
        }
    }
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failure = match self.part {
            Part::Disk => "its disk is slow: it has not stored",
            Part::Machine => "its state machine is slow: it has not applied",
        };
        let own = Duration::from_nanos(self.own_ns);
        let majority = Duration::from_nanos(self.majority_ns);
        let index = self.index;
        write!(f, "{failure} entry {index} in {own:.1?}, whereas a majority took {majority:.1?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND_NS: u64 = 1_000_000;

    /// Returns the millisecond at which a leader with these latencies, in turn, hands over within a minute.
    fn hands_over_at(own_ms: &[u64], majority_ms: u64) -> Option<u64> {
        let mut race = Race::default();
        let mut done = LogIndex::ZERO;
        let mut began_ms = 0;

        (0..60_000).find(|&now_ms| {
            if now_ms - began_ms == own_ms[done.0 as usize % own_ms.len()] {
                done = done.next();
                began_ms = now_ms;
            }

            let now = Instant(now_ms * MILLISECOND_NS);
            if let Some(sample) = race.advance(now, done.next(), done)
                && now_ms - began_ms == majority_ms
            {
                sample.majority_ns = Some(majority_ms * MILLISECOND_NS);
            }
            race.lag(now, Part::Disk, TOLERANCE_NS_MIN).is_some()
        })
    }

    #[test]
    fn a_hung_or_steadily_slow_leader_hands_over() {
        assert_eq!(hands_over_at(&[60_000], 2), Some(1_012));
        assert_eq!(hands_over_at(&[300], 2), Some(1_048));
    }

    #[test]
    fn a_leader_stays_if_all_are_slow_or_its_delays_are_rare_or_short() {
        assert_eq!(hands_over_at(&[2_000, 10_000], 1_900), None);
        assert_eq!(hands_over_at(&[900, 2], 1), None);
        assert_eq!(hands_over_at(&[40], 1), None);
    }
}
