//! Deferred proposals: accepted, not yet appended.
//!
//! What low ones hold of the limits is known here, because it never costs a high one its place.

use alloc::collections::VecDeque;

use bytes::Bytes;

use crate::{
    base::lazy::Empty,
    types::{Instant, LogIndex, Term, Ticket},
};

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Waiting {
    pub(crate) ticket: Ticket,
    pub(crate) payload: Bytes,
    pub(crate) label: u64,
    /// The log's last label when it was proposed, from which its own was computed.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) label_before: Option<u64>,
    pub(crate) deadline: Option<Instant>,
}

/// Proposals of one priority in order of arrival.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Queue {
    pub(crate) waiting: VecDeque<Waiting>,
    pub(crate) bytes: u64,
}

impl Queue {
    pub(crate) fn push(&mut self, waiting: Waiting) {
        self.bytes = self.bytes.saturating_add(waiting.payload.len() as u64);
        self.waiting.push_back(waiting);
    }

    pub(crate) fn pop(&mut self) -> Option<Waiting> {
        let waiting = self.waiting.pop_front()?;
        self.bytes = self.bytes.saturating_sub(waiting.payload.len() as u64);
        Some(waiting)
    }

    pub(crate) fn front_bytes(&self) -> Option<u64> {
        self.waiting.front().map(|waiting| waiting.payload.len() as u64)
    }

    pub(crate) fn len(&self) -> u64 {
        self.waiting.len() as u64
    }
}

/// A range that holds so much is not prolonged: it counts until its last entry is applied.
const RANGE_BYTES_MAX: u64 = 16 << 10;

/// Low-priority entries of the log that still count: consecutive, of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct AppendedRange {
    pub(crate) term: Term,
    first: LogIndex,
    pub(crate) last: LogIndex,
    bytes: u64,
}

/// What low-priority entries hold of the limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeferredUsage {
    /// Of the open proposals.
    pub(crate) open: u64,
    /// Of what is not applied, in entries and payload bytes.
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// Proposals accepted and not yet appended, and the low ones that were.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Deferred {
    pub(crate) high: Queue,
    pub(crate) low: Queue,
    pub(crate) minted: u64,
    /// When the low ones have waited long enough.
    pub(crate) ripe_at: Option<Instant>,
    pub(crate) ripe: bool,
    /// The earliest deadline of those that wait, or one that has left.
    pub(crate) deadline: Option<Instant>,
    pub(crate) appended: VecDeque<AppendedRange>,
}

impl Empty for Deferred {
    const EMPTY: &'static Self = &Self {
        high: Queue { waiting: VecDeque::new(), bytes: 0 },
        low: Queue { waiting: VecDeque::new(), bytes: 0 },
        minted: 0,
        ripe_at: None,
        ripe: false,
        deadline: None,
        appended: VecDeque::new(),
    };
}

impl Deferred {
    /// How many wait: high ones of a candidate, low ones.
    pub(crate) fn waiting(&self) -> (u64, u64) {
        (self.high.len(), self.low.len())
    }

    /// Payload bytes that wait.
    pub(crate) const fn waiting_bytes(&self) -> u64 {
        self.high.bytes.saturating_add(self.low.bytes)
    }

    /// Whether nothing waits, nothing that waited still counts, and no time is awaited.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_empty()
            && self.appended.is_empty()
            && self.deadline.is_none()
            && self.ripe_at.is_none()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.high.waiting.is_empty() && self.low.waiting.is_empty()
    }

    /// What the low-priority entries of the log hold of the limits of high ones.
    pub(crate) fn outstanding(&self, handed: LogIndex, applied: LogIndex) -> DeferredUsage {
        let mut sum = DeferredUsage::default();
        for range in self.appended.iter().filter(|range| range.last > applied) {
            let before = range.first.prev();
            sum.open = sum.open.saturating_add(range.last.since(before.max(handed)));
            sum.entries = sum.entries.saturating_add(range.last.since(before.max(applied)));
            sum.bytes = sum.bytes.saturating_add(range.bytes);
        }
        sum
    }

    pub(crate) fn note_appended(&mut self, term: Term, index: LogIndex, bytes: u64) {
        match self.appended.back_mut() {
            Some(last)
                if last.term == term
                    && last.last.next() == index
                    && last.bytes < RANGE_BYTES_MAX =>
            {
                last.last = index;
                last.bytes = last.bytes.saturating_add(bytes);
            }
            _ => self.appended.push_back(AppendedRange { term, first: index, last: index, bytes }),
        }
    }

    /// Everything that decides what happens next.
    pub(crate) fn fold(&self, now: Instant, mut word: impl FnMut(u64)) {
        for queue in [&self.high, &self.low] {
            word(queue.len());
            for waiting in &queue.waiting {
                word(waiting.label);
                word(waiting.label_before.unwrap_or(u64::MAX));
                word(waiting.deadline.map_or(u64::MAX, |at| at.since(now)));
                word(waiting.payload.len() as u64);
                waiting.payload.iter().for_each(|byte| word(u64::from(*byte)));
            }
        }
        word(self.ripe_at.map_or(u64::MAX, |at| at.since(now)));
        word(u64::from(self.ripe));
        word(self.deadline.map_or(u64::MAX, |at| at.since(now)));
        for range in &self.appended {
            for number in [range.term.0, range.first.0, range.last.0, range.bytes] {
                word(number);
            }
        }
    }

    /// Names what does not hold.
    pub(crate) fn check(&self, deferred_max: u64) -> Result<(), &'static str> {
        for queue in [&self.high, &self.low] {
            if queue.len() > deferred_max {
                return Err("the deferred queue is bounded");
            }
            let bytes: u64 = queue.waiting.iter().map(|w| w.payload.len() as u64).sum();
            if bytes != queue.bytes {
                return Err("deferred bytes are what waits (seen in WARaft)");
            }
        }
        Ok(())
    }
}
