//! Finds the commands that free space, among those that a state machine has not declared as such.
//!
//! A leader that is out of space holds such a command back, tries it on a copy of the state, and
//! proposes it only if the copy has become smaller. A trial costs as much as a snapshot, so a stream of
//! ordinary writes must not get one each, and must not crowd out a purge:
//!
//! - After a command has failed its trial, commands of the same [`Kind`] pause in proportion to the
//!   size of the state. They are rejected without a trial if the pause is long.
//! - A command that is smaller than all failed ones of its kind does not pause, because a purge carries
//!   less data than a write.
//! - The kind with the fewest failures goes first, and within a kind the smallest command.

mod profile;
mod trial;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
};

use raft_core::Instant;

use self::profile::Kind;
pub(super) use self::{
    profile::Profile,
    trial::{StateCopy, Verdicts, try_commands},
};

/// The limits on the commands that wait for a round, in number and in bytes.
const WAITING_MAX: usize = 256;
const WAITING_BYTES_MAX: usize = 16 << 20;
const KINDS_MAX: usize = 64;
/// The pause after failed trials, which is one second per 10 MB that they have processed.
const PAUSE_NS_PER_BYTE: u64 = 100;
/// The longest pause that a command waits for.
const AWAITED_PAUSE_NS_MAX: u64 = 1_000_000_000;
/// The time after which a command that still awaits its turn is rejected, before its call times out.
const WAIT_NS_MAX: u64 = 5_000_000_000;

/// The requests `R` that wait for a trial.
pub(super) struct Purges<R> {
    arrivals: u64,
    waiting: Vec<Held<R>>,
    /// The requests of the running round, in the order of their trials.
    round: Option<Vec<Held<R>>>,
    failures: BTreeMap<Kind, Failures>,
    /// The requests that are no longer held, each with whether it frees space.
    released: VecDeque<(R, bool)>,
}

struct Held<R> {
    request: R,
    profile: Profile,
    arrival: u64,
    since: Instant,
}

/// The failed trials of one kind of command, since its latest success.
struct Failures {
    count: u64,
    smallest: usize,
    pause_until: Instant,
}

impl<R> Purges<R> {
    pub(super) const fn new() -> Self {
        Self {
            arrivals: 0,
            waiting: Vec::new(),
            round: None,
            failures: BTreeMap::new(),
            released: VecDeque::new(),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.round.is_none()
    }

    /// Returns the failures that count against a command.
    fn failures_like(&self, profile: &Profile) -> Option<&Failures> {
        self.failures.get(&profile.kind).filter(|failures| failures.smallest <= profile.size)
    }

    fn due_at(&self, held: &Held<R>) -> Instant {
        self.failures_like(&held.profile).map_or(held.since, |failures| failures.pause_until)
    }

    /// Returns a value that is the lower, the more likely a command is to free space.
    fn rank(&self, held: &Held<R>) -> (u64, usize, u64) {
        let failures = self.failures_like(&held.profile).map_or(0, |failures| failures.count);
        (failures, held.profile.size, held.arrival)
    }

    pub(super) fn hold(&mut self, now: Instant, profile: Profile, request: R) {
        self.arrivals += 1;
        self.enqueue(now, Held { request, profile, arrival: self.arrivals, since: now });
    }

    fn enqueue(&mut self, now: Instant, held: Held<R>) {
        if self.due_at(&held).since(now) > AWAITED_PAUSE_NS_MAX {
            self.released.push_back((held.request, false));
            return;
        }

        self.waiting.push(held);
        while self.is_overfull()
            && let Some(worst) =
                (0..self.waiting.len()).max_by_key(|at| self.rank(&self.waiting[*at]))
        {
            self.released.push_back((self.waiting.remove(worst).request, false));
        }
    }

    fn is_overfull(&self) -> bool {
        let bytes: usize = self.waiting.iter().map(|held| held.profile.size).sum();
        self.waiting.len() > WAITING_MAX || bytes > WAITING_BYTES_MAX
    }

    /// Returns when the next round can start.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.round.is_some() {
            return None;
        }
        self.waiting.iter().map(|held| self.due_at(held)).min()
    }

    /// Starts a round if one is due, and returns whether it has.
    pub(super) fn start_round(&mut self, now: Instant) -> bool {
        if self.deadline().is_none_or(|at| now < at) {
            return false;
        }

        let waiting = mem::take(&mut self.waiting).into_iter();
        let (mut round, paused): (Vec<_>, _) = waiting.partition(|held| self.due_at(held) <= now);
        round.sort_by_cached_key(|held| self.rank(held));
        self.waiting = paused;
        self.round = Some(round);
        true
    }

    /// Returns the requests of the running round, in the order of their trials.
    pub(super) fn round(&self) -> impl Iterator<Item = &R> {
        self.round.iter().flatten().map(|held| &held.request)
    }

    pub(super) fn finish_round(&mut self, now: Instant, verdicts: &Verdicts) {
        let mut tried = self.round.take().unwrap_or_default();
        let untried = tried.split_off(verdicts.frees_space.len().min(tried.len()));
        let mut tried: Vec<_> =
            tried.into_iter().zip(verdicts.frees_space.iter().copied()).collect();

        let mut failed = BTreeSet::new();
        for (held, frees_space) in &tried {
            if *frees_space {
                self.failures.remove(&held.profile.kind);
                failed.remove(&held.profile.kind);
            } else {
                self.count_failure(&held.profile);
                failed.insert(held.profile.kind.clone());
            }
        }
        self.pause(now, &failed, verdicts.processed_bytes);

        tried.sort_by_key(|(held, _)| held.arrival);
        self.released.extend(tried.into_iter().map(|(held, frees)| (held.request, frees)));

        let later = mem::take(&mut self.waiting);
        for held in untried {
            if failed.contains(&held.profile.kind) || now.since(held.since) > WAIT_NS_MAX {
                self.released.push_back((held.request, false));
            } else {
                self.enqueue(now, held);
            }
        }
        later.into_iter().for_each(|held| self.enqueue(now, held));
    }

    fn count_failure(&mut self, profile: &Profile) {
        if self.failures.len() == KINDS_MAX && !self.failures.contains_key(&profile.kind) {
            self.failures.pop_first();
        }

        let first = Failures { count: 0, smallest: profile.size, pause_until: Instant(0) };
        let failures = self.failures.entry(profile.kind.clone()).or_insert(first);
        failures.count += 1;
        failures.smallest = failures.smallest.min(profile.size);
    }

    /// Pauses the `kinds`. The pause grows with the kinds that pause already, so that all of them
    /// together cost no more than one.
    fn pause(&mut self, now: Instant, kinds: &BTreeSet<Kind>, processed_bytes: u64) {
        let others = self.failures.values().filter(|failures| now < failures.pause_until).count();
        let pause_ns = processed_bytes.saturating_mul(PAUSE_NS_PER_BYTE * (1 + others as u64));

        for (_, failures) in self.failures.iter_mut().filter(|(kind, _)| kinds.contains(kind)) {
            failures.pause_until = now.plus(pause_ns);
        }
    }

    /// Releases all requests without a trial, and forgets the failures. A running round must still
    /// be finished.
    pub(super) fn release_all(&mut self) {
        // Each turn of a replica that has space calls this.
        if self.is_idle() && self.failures.is_empty() {
            return;
        }

        let mut all = mem::take(&mut self.waiting);
        all.extend(self.round.iter_mut().flat_map(mem::take));
        all.sort_by_key(|held| held.arrival);

        self.released.extend(all.into_iter().map(|held| (held.request, false)));
        self.failures.clear();
    }

    /// Returns a request that is no longer held, and whether it frees space.
    pub(super) fn take_released(&mut self) -> Option<(R, bool)> {
        self.released.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use serde::Serialize;

    use super::*;

    const MILLISECOND_NS: u64 = 1_000_000;

    #[derive(Clone, Debug, PartialEq, Serialize)]
    enum Command {
        Write(String),
        Purge(String),
    }

    /// Sends 100 writes per second for a minute to a leader whose state has 100 MB, and `purge` at
    /// half time. A trial takes a second. Returns the number of trials, and when `purge` was accepted.
    fn flood(purge: &Command) -> (u64, Option<u64>) {
        let mut purges = Purges::new();
        let (mut trials, mut released, mut accepted_at, mut round_ends) = (0, 0, None, None);

        for ms in 0..60_000 {
            let now = Instant(ms * MILLISECOND_NS);
            let write = (ms < 58_000 && ms % 10 == 0).then(|| Command::Write("0123456789".into()));
            for command in write.into_iter().chain((ms == 30_000).then(|| purge.clone())) {
                purges.hold(now, Profile::of(&command), command);
            }

            if round_ends == Some(ms) {
                let frees_space = vec![purges.round().next() == Some(purge)];
                purges.finish_round(now, &Verdicts { frees_space, processed_bytes: 100_000_000 });
            }
            if purges.start_round(now) {
                trials += 1;
                round_ends = Some(ms + 1_000);
            }
            while let Some((_, frees_space)) = purges.take_released() {
                released += 1;
                accepted_at = accepted_at.or(frees_space.then_some(ms));
            }
        }

        assert_eq!(released, 5_801, "each request is released once");
        (trials, accepted_at)
    }

    #[test]
    fn a_stream_of_writes_gets_few_trials_and_does_not_delay_a_purge() {
        for purge in [Command::Purge("a longer argument".into()), Command::Write(String::new())] {
            let (trials, accepted_at) = flood(&purge);
            assert!(trials <= 8, "{trials}");
            assert!(accepted_at.is_some_and(|ms| ms <= 32_000), "{accepted_at:?}");
        }
    }

    #[test]
    fn a_full_queue_rejects_the_least_promising_command() {
        let mut purges = Purges::new();
        for size in (0..=WAITING_MAX).rev() {
            purges.hold(Instant(0), Profile::of(&"x".repeat(size)), size);
        }

        assert_eq!(purges.take_released(), Some((WAITING_MAX, false)));
        assert_eq!(purges.take_released(), None);
    }
}
