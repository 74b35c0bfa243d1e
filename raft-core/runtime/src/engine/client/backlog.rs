//! A bounded queue of calls that cannot be sent yet, each with a deadline.

use std::collections::VecDeque;

use raft_core::Instant;

use crate::request::mailbox::CALLS_MAX;

/// The minimum time between two searches for expired calls, which keeps their total cost linear.
const SEARCH_INTERVAL_NS: u64 = 10_000_000;

pub(super) struct Backlog<T> {
    calls: VecDeque<(Instant, T)>,
    /// A time at or before the earliest deadline, unless a search has just happened.
    search_at: Option<Instant>,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        Self { calls: VecDeque::new(), search_at: None }
    }
}

impl<T> Backlog<T> {
    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Appends `call`, or returns it if the backlog is full.
    pub(super) fn push(&mut self, deadline: Instant, call: T) -> Result<(), T> {
        if self.calls.len() >= CALLS_MAX {
            return Err(call);
        }

        self.search_at = Some(self.deadline().map_or(deadline, |at| at.min(deadline)));
        self.calls.push_back((deadline, call));
        Ok(())
    }

    /// Discards the calls that are no longer needed, if the backlog would otherwise have to grow.
    pub(super) fn make_room(&mut self, is_needed: impl Fn(&T) -> bool) {
        if self.calls.len() == self.calls.capacity() {
            self.calls.retain(|(_, call)| is_needed(call));
        }
    }

    pub(super) fn pop(&mut self) -> Option<(Instant, T)> {
        self.calls.pop_front()
    }

    pub(super) fn pop_if(&mut self, test: impl FnOnce(&T) -> bool) -> Option<T> {
        self.calls.pop_front_if(|(_, call)| test(call)).map(|(_, call)| call)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.calls.is_empty() { None } else { self.search_at }
    }

    /// Removes and returns the calls whose deadline has passed, if a search is due.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<T> {
        if self.deadline().is_none_or(|at| now < at) {
            return Vec::new();
        }

        let (expired, waiting): (VecDeque<_>, _) =
            self.calls.drain(..).partition(|(at, _)| *at <= now);
        self.calls = waiting;
        self.plan_search(now);
        expired.into_iter().map(|(_, call)| call).collect()
    }

    fn plan_search(&mut self, now: Instant) {
        let earliest = self.calls.iter().map(|(deadline, _)| *deadline).min();
        self.search_at = earliest.map(|at| at.max(now.plus(SEARCH_INTERVAL_NS)));
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = T> {
        self.calls.drain(..).map(|(_, call)| call)
    }
}
