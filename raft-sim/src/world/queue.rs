//! The event queue: one total order over everything that will happen.
//!
//! Small keys in a short list and a binary heap, bodies in a slab beside them. Events are ordered by
//! world time, then class, then a keyed tie (so that simultaneous events are permuted by the run's
//! key and not by accident), then order of insertion.

use core::cmp::Ordering;
use std::collections::BinaryHeap;

use crate::units::Ns;

/// Classes of events; at equal times the lower class goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Class {
    /// Boots, faults, phase limits.
    World = 0,
    /// Disk and machine.
    Storage = 1,
    /// Messages.
    Network = 2,
    /// Timers.
    Timer = 3,
    /// Clients.
    Client = 4,
}

/// 24 bytes; the heap moves nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    time: Ns,
    /// Class in the top 8 bits, tie below.
    rank: u64,
    /// Order of insertion in the high half, slot in the low half.
    sequence: u32,
    slot: u32,
}

impl Ord for Key {
    /// Reversed: the heap keeps its greatest on top, we want the earliest.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (other.when(), other.sequence).cmp(&(self.when(), self.sequence))
    }
}

impl Key {
    /// Time and rank as one number, which is compared without a branch.
    #[inline]
    const fn when(&self) -> u128 {
        (self.time as u128) << 64 | self.rank as u128
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Keys that are kept in order by moving them one by one.
const NEAR_MAX: usize = 32;

/// The queue.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// What comes before all of the heap, the earliest last. Most events are due soon after they are made,
    /// while the heap is full of timeouts.
    near: Vec<Key>,
    heap: BinaryHeap<Key>,
    /// What was known before the run began, the earliest last: most of it is far away, and would make
    /// the heap deep for everything else.
    planned: Vec<Key>,
    slab: Vec<Option<T>>,
    free: Vec<u32>,
    sequence: u32,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        Self {
            near: Vec::with_capacity(NEAR_MAX + 1),
            heap: BinaryHeap::with_capacity(1024),
            planned: Vec::new(),
            slab: Vec::with_capacity(1024),
            free: Vec::with_capacity(1024),
            sequence: 0,
        }
    }

    /// Adds `body` at `time`. Only the low 56 bits of `tie` count.
    pub(crate) fn push(&mut self, time: Ns, class: Class, tie: u64, body: T) {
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
        let rank = (class as u64) << 56 | tie >> 8;
        self.place(Key { time, rank, sequence: self.sequence, slot });
        // Wraps after 2^32 events: order among exact ties only, and still the same every time.
        self.sequence = self.sequence.wrapping_add(1);
    }

    #[inline]
    fn place(&mut self, key: Key) {
        if self.heap.peek().is_some_and(|first| *first > key) {
            return self.heap.push(key);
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

    /// The earliest event.
    pub(crate) fn pop(&mut self) -> Option<(Ns, T)> {
        loop {
            let planned = self.planned.last() > self.near.last().or(self.heap.peek());
            let next = if planned { self.planned.pop() } else { self.near.pop() };
            let key = next.or_else(|| self.heap.pop())?;
            let body = self.slab[key.slot as usize].take();
            self.free.push(key.slot);
            if let Some(body) = body {
                return Some((key.time, body));
            }
        }
    }

    /// Sets aside all that is in the queue so far; once, and the order stays the same.
    pub(crate) fn begin(&mut self) {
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
    fn any_mix_of_soon_and_late_comes_out_in_order() {
        let mut s = Stream::new(1, Purpose::PLAN);
        let (mut queue, mut twin, mut now) = (Queue::new(), BTreeSet::new(), 0);
        for number in 0..20_000 {
            let (at, tie) = (now + s.log_uniform(1, 10_000) - 1, s.below(3) << 8);
            queue.push(at, Class::Timer, tie, number);
            twin.insert((at, tie, number));
            if number == 50 {
                queue.begin();
            }
            // Spells in which it grows, and in which it runs dry.
            for _ in 0..if number > 50 { s.below(2 + number / 500 % 2 * 3) } else { 0 } {
                let next = queue.pop();
                assert_eq!(next, twin.pop_first().map(|(at, _, number)| (at, number)));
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
