//! The event queue, which defines a total order over all future events.
//!
//! Small keys are kept in a short sorted list and a binary heap, and the event bodies in a slab.
//! Events are ordered by simulated time, then class, then a tie-breaker derived from the run's
//! seed, and finally insertion order. The tie-breaker makes the order of simultaneous events vary
//! between runs.

use core::cmp::Ordering;
use std::collections::BinaryHeap;

use crate::units::Ns;

/// The class of an event. Among simultaneous events, the lower class runs first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Class {
    /// The simulator's own events, such as boots, faults and phase deadlines.
    World = 0,
    /// Completions of disk and state machine work.
    Storage = 1,
    /// Message deliveries.
    Network = 2,
    /// Node timers.
    Timer = 3,
    /// Client wake-ups and timeouts.
    Client = 4,
}

/// The sort key of an event. It is only 24 bytes, because the heap moves keys often.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    time: Ns,
    /// The event's class in the top 8 bits, and its tie-breaker in the rest.
    rank: u64,
    /// The insertion order, which breaks the remaining ties.
    sequence: u32,
    slot: u32,
}

impl Ord for Key {
    /// Compares in reverse, so that the earliest event is at the top of the max-heap.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (other.when(), other.sequence).cmp(&(self.when(), self.sequence))
    }
}

impl Key {
    /// Returns the time and rank as one integer, which can be compared without a branch.
    #[inline]
    const fn when(&self) -> u128 {
        ((self.time as u128) << 64) | self.rank as u128
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The maximum number of keys in the short list, which an insertion sort keeps in order.
const NEAR_MAX: usize = 32;

/// A priority queue of events with bodies of type `T`.
#[derive(Debug)]
pub struct Queue<T> {
    /// The keys that precede everything in the heap, sorted with the earliest last. This list is
    /// faster because most events are due soon, whereas the heap is full of timeouts.
    near: Vec<Key>,
    heap: BinaryHeap<Key>,
    /// The keys that were queued before the run started, sorted with the earliest last. Most are
    /// far in the future and would make the heap deeper.
    planned: Vec<Key>,
    slab: Vec<Option<T>>,
    free: Vec<u32>,
    sequence: u32,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Queue<T> {
    pub fn new() -> Self {
        Self {
            near: Vec::with_capacity(NEAR_MAX + 1),
            heap: BinaryHeap::with_capacity(1024),
            planned: Vec::new(),
            slab: Vec::with_capacity(1024),
            free: Vec::with_capacity(1024),
            sequence: 0,
        }
    }

    /// Schedules `body` at `time`. Only the high 56 bits of `tie` are used.
    pub fn push(&mut self, time: Ns, class: Class, tie: u64, body: T) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slab[slot as usize] = Some(body);
                slot
            }
            None => {
                self.slab.push(Some(body));
                (self.slab.len() - 1) as u32
            }
        };

        let rank = ((class as u64) << 56) | (tie >> 8);
        self.insert_key(Key { time, rank, sequence: self.sequence, slot });
        // The counter wraps after 2^32 events. That affects only the order of exact ties, and is
        // still deterministic.
        self.sequence = self.sequence.wrapping_add(1);
    }

    #[inline]
    fn insert_key(&mut self, key: Key) {
        if self.heap.peek().is_some_and(|first| *first > key) {
            self.heap.push(key);
            return;
        }

        self.near.push(key);
        let near = self.near.as_mut_slice();
        let mut at = near.len() - 1;
        while at > 0 && near[at - 1] > key {
            near[at] = near[at - 1];
            at -= 1;
        }
        near[at] = key;

        if near.len() > NEAR_MAX {
            self.heap.extend(self.near.drain(..NEAR_MAX / 2));
        }
    }

    /// Removes and returns the earliest event and its time.
    pub fn pop(&mut self) -> Option<(Ns, T)> {
        loop {
            // An earlier key is greater, and any key is greater than `None`.
            let planned_is_next = self.planned.last() > self.near.last().or(self.heap.peek());
            let next = if planned_is_next { self.planned.pop() } else { self.near.pop() };
            let key = next.or_else(|| self.heap.pop())?;
            let body = self.slab[key.slot as usize].take();
            self.free.push(key.slot);
            if let Some(body) = body {
                return Some((key.time, body));
            }
        }
    }

    /// Removes the events that match `predicate`, and returns them with the earliest first. Their
    /// keys stay queued, and [`Queue::pop`] skips them.
    pub(crate) fn remove_where(&mut self, predicate: impl Fn(&T) -> bool) -> Vec<T> {
        let mut keys: Vec<_> = self.near.iter().chain(&self.heap).chain(&self.planned).collect();
        keys.sort_unstable();

        let mut removed = Vec::new();
        for key in keys.into_iter().rev() {
            if let Some(body) = self.slab[key.slot as usize].take_if(|body| predicate(body)) {
                removed.push(body);
            }
        }
        removed
    }

    /// Moves all queued events into the presorted list, without changing their order. Must be
    /// called at most once.
    pub fn begin(&mut self) {
        self.heap.extend(self.near.drain(..));
        self.planned = core::mem::take(&mut self.heap).into_sorted_vec();
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.near.len() + self.heap.len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::random::stream::{Purpose, Stream};

    #[test]
    fn orders_by_time_class_tie_and_insertion() {
        let mut queue = Queue::new();
        queue.push(5, Class::Client, 0, "client");
        queue.push(5, Class::World, u64::MAX, "world");
        queue.push(3, Class::Client, 0, "early");
        queue.push(5, Class::Timer, 2 << 8, "late tie");
        queue.push(5, Class::Timer, 1 << 8, "first of equals");
        queue.begin();
        queue.push(5, Class::Timer, 1 << 8, "second of equals");

        let order: Vec<_> = core::iter::from_fn(|| queue.pop().map(|(_, body)| body)).collect();
        let expected =
            ["early", "world", "first of equals", "second of equals", "late tie", "client"];
        assert_eq!(order, expected);
    }

    #[test]
    fn removed_events_keep_their_order() {
        let mut queue = Queue::new();
        for time in [3, 1, 4, 2] {
            queue.push(time, Class::Storage, 0, time);
        }

        assert_eq!(queue.remove_where(|time| *time != 2), [1, 3, 4]);
        assert_eq!(queue.pop(), Some((2, 2)));
        assert_eq!(queue.pop(), None);
    }

    #[test]
    fn near_and_distant_events_pop_in_order() {
        let mut random = Stream::new(1, Purpose::PLAN);
        let mut queue = Queue::new();
        let mut reference = BTreeSet::new();
        let mut now = 0;

        for number in 0..20_000 {
            let at = now + random.log_uniform(1, 10_000) - 1;
            let tie = random.below(3) << 8;
            queue.push(at, Class::Timer, tie, number);
            reference.insert((at, tie, number));
            if number == 50 {
                queue.begin();
            }

            // Alternate between periods in which the queue grows and periods in which it empties.
            let pops = if number > 50 { random.below(2 + number / 500 % 2 * 3) } else { 0 };
            for _ in 0..pops {
                let next = queue.pop();
                assert_eq!(next, reference.pop_first().map(|(at, _, number)| (at, number)));
                now = next.map_or(now, |(at, _)| at);
            }
        }
    }

    #[test]
    fn reuses_slots() {
        let mut queue = Queue::new();
        for round in 0..1000 {
            queue.push(round, Class::World, 0, round);
            queue.push(round, Class::Client, 0, round);
            queue.pop();
            queue.pop();
        }

        assert_eq!(queue.len(), 0);
        assert!(queue.slab.len() <= 2);
    }

    #[test]
    fn key_is_small() {
        assert_eq!(size_of::<Key>(), 24);
    }
}
