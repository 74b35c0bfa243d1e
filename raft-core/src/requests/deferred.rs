//! The queues of deferred proposals, which are accepted but not yet appended.
//!
//! This module also tracks how much of the node's limits low-priority entries use, so that they
//! never cause a high-priority proposal to be rejected.

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

use crate::{
    base::{digest::digest_fields, lazy::Empty},
    options::Options,
    requests::{proposal::Proposal, tickets::Tickets},
    types::{Instant, LogIndex, Priority, Term, Ticket, earliest},
};

/// A proposal that has been accepted and waits to be appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeferredProposal {
    pub(crate) ticket: Ticket,
    pub(crate) payload: Bytes,
    pub(crate) label: u64,
    /// The application-defined number (label) of the last log entry at the time of the proposal,
    /// from which the proposal's own label was computed.
    label_before: Option<u64>,
    deadline: Option<Instant>,
}

impl DeferredProposal {
    /// Returns whether the proposal has a label that was computed from another one than `last_label`.
    /// Appending the proposal could then repeat a label or make labels go backwards.
    pub(crate) fn has_outdated_label(&self, last_label: Option<u64>) -> bool {
        self.label != 0 && self.label_before != last_label
    }
}

/// The deferred proposals of one priority, in order of arrival.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Queue {
    waiting: VecDeque<DeferredProposal>,
    bytes: u64,
}

impl Queue {
    fn push(&mut self, proposal: DeferredProposal) {
        self.bytes = self.bytes.saturating_add(proposal.payload.len() as u64);
        self.waiting.push_back(proposal);
    }

    fn pop(&mut self) -> Option<DeferredProposal> {
        let proposal = self.waiting.pop_front()?;
        self.bytes = self.bytes.saturating_sub(proposal.payload.len() as u64);
        Some(proposal)
    }

    fn front_bytes(&self) -> Option<u64> {
        self.waiting.front().map(|proposal| proposal.payload.len() as u64)
    }

    fn len(&self) -> u64 {
        self.waiting.len() as u64
    }
}

/// The payload size at which a range of low-priority entries stops growing. A range counts in full
/// until its last entry is applied, so this bounds the overcount.
const RANGE_BYTES_MAX: u64 = 16 << 10;

/// A range of consecutive low-priority log entries of one term that are not yet all applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AppendedRange {
    term: Term,
    first: LogIndex,
    last: LogIndex,
    bytes: u64,
}

/// The share of the node's limits that appended low-priority entries use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeferredUsage {
    /// The number of low-priority proposals that have not ended.
    pub(crate) open: u64,
    /// The number of low-priority entries that are not yet applied.
    pub(crate) entries: u64,
    /// The payload size of those entries.
    pub(crate) bytes: u64,
}

/// The deferred proposals, and the low-priority entries that are appended but not yet applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deferred {
    high: Queue,
    low: Queue,
    /// The number of deferred tickets issued in this boot.
    minted: u64,
    /// When the batch delay of the waiting low-priority proposals ends.
    batch_due_at: Option<Instant>,
    /// Whether the waiting low-priority proposals may be appended now.
    batch_due: bool,
    /// A lower bound on the deadlines of the waiting proposals. It may belong to one that has
    /// already left the queue.
    deadline: Option<Instant>,
    appended: VecDeque<AppendedRange>,
}

impl Empty for Deferred {
    const EMPTY: &'static Self = &Self {
        high: Queue { waiting: VecDeque::new(), bytes: 0 },
        low: Queue { waiting: VecDeque::new(), bytes: 0 },
        minted: 0,
        batch_due_at: None,
        batch_due: false,
        deadline: None,
        appended: VecDeque::new(),
    };
}

impl Deferred {
    /// Returns the payload bytes of all waiting proposals.
    pub(crate) const fn waiting_bytes(&self) -> u64 {
        self.high.bytes.saturating_add(self.low.bytes)
    }

    /// Returns whether no proposal is waiting, no low-priority entry is outstanding, and no timer
    /// is set.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_empty()
            && self.appended.is_empty()
            && self.deadline.is_none()
            && self.batch_due_at.is_none()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.high.waiting.is_empty() && self.low.waiting.is_empty()
    }

    const fn queue(&self, priority: Priority) -> &Queue {
        match priority {
            Priority::High => &self.high,
            Priority::Low => &self.low,
        }
    }

    /// Returns the number of waiting proposals with `priority`.
    pub(crate) fn count(&self, priority: Priority) -> u64 {
        self.queue(priority).len()
    }

    /// Returns whether the limits allow deferring `proposal`. The `appended` low-priority entries
    /// count against the limits of that priority.
    pub(crate) fn has_room_for(
        &self,
        proposal: &Proposal,
        appended: &DeferredUsage,
        options: &Options,
    ) -> bool {
        let size = proposal.payload.len() as u64;
        let (count, bytes) = match proposal.priority {
            Priority::High => (self.high.len(), self.high.bytes),
            Priority::Low => (
                self.low.len().saturating_add(appended.entries),
                self.low.bytes.saturating_add(appended.bytes),
            ),
        };

        let fits = count == 0 || bytes.saturating_add(size) <= options.deferred_bytes_max;
        fits && count < u64::from(options.deferred_max)
    }

    /// Queues `proposal` and returns its ticket. `label_before` is the label of the last log entry.
    pub(crate) fn push(
        &mut self,
        proposal: Proposal,
        label_before: Option<u64>,
        now: Instant,
        batch_delay_ns: u64,
    ) -> Ticket {
        self.minted = self.minted.saturating_add(1);
        let ticket = Ticket::deferred(self.minted);

        let Proposal { payload, priority, deadline, label } = proposal;
        let waiting = DeferredProposal { ticket, payload, label, label_before, deadline };
        self.deadline = earliest(self.deadline, deadline);

        match priority {
            Priority::High => self.high.push(waiting),
            Priority::Low => {
                if self.low.waiting.is_empty() && batch_delay_ns > 0 {
                    self.batch_due_at = Some(now.plus(batch_delay_ns));
                }
                self.low.push(waiting);
            }
        }
        ticket
    }

    /// Makes the low-priority proposals due if they fill a batch, or if batches are not delayed.
    pub(crate) fn close_full_batch(&mut self, options: &Options) {
        let batch = u64::from(options.batch_max);
        self.batch_due |= options.batch_delay_ns == 0 || self.low.len() >= batch;
    }

    /// Returns the payload size of the next proposal with `priority`, if one is due to be appended.
    pub(crate) fn next_due_bytes(&self, priority: Priority) -> Option<u64> {
        if priority == Priority::Low && !self.batch_due {
            return None;
        }
        self.queue(priority).front_bytes()
    }

    /// Removes the oldest waiting proposal with `priority`.
    pub(crate) fn pop(&mut self, priority: Priority) -> Option<DeferredProposal> {
        match priority {
            Priority::High => self.high.pop(),
            Priority::Low => self.low.pop(),
        }
    }

    /// Resets the batch delay if no low-priority proposal is waiting.
    pub(crate) fn end_empty_batch(&mut self) {
        if self.low.waiting.is_empty() {
            self.end_batch();
        }
    }

    /// Returns the earliest time at which a deferred batch is due or a deferred proposal expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.batch_due { self.deadline } else { earliest(self.batch_due_at, self.deadline) }
    }

    /// Makes the low-priority proposals due if their batch delay has ended at `now`.
    pub(crate) fn on_tick(&mut self, now: Instant) {
        if self.batch_due_at.is_some_and(|at| now >= at) {
            self.batch_due_at = None;
            self.batch_due = true;
        }
    }

    /// Stops counting low-priority entries against their limits once they are applied, or once
    /// their proposals have ended after a lost leadership.
    pub(crate) fn forget_applied(
        &mut self,
        emitted: LogIndex,
        applied: LogIndex,
        tickets: &Tickets,
    ) {
        self.appended.retain(|range| {
            range.last > applied && (range.last <= emitted || tickets.tracks(range.term))
        });
    }

    /// Resets the batch delay, once no low-priority proposal is waiting.
    const fn end_batch(&mut self) {
        self.batch_due = false;
        self.batch_due_at = None;
    }

    /// Removes the waiting proposals whose deadline has passed at `now`, and returns their tickets.
    pub(crate) fn take_overdue(&mut self, now: Instant) -> Vec<Ticket> {
        if self.deadline.is_none_or(|at| now < at) {
            return Vec::new();
        }

        let mut overdue = Vec::new();
        let mut next = None;
        for queue in [&mut self.high, &mut self.low] {
            let bytes = &mut queue.bytes;
            queue.waiting.retain(|waiting| match waiting.deadline {
                Some(at) if now >= at => {
                    *bytes = bytes.saturating_sub(waiting.payload.len() as u64);
                    overdue.push(waiting.ticket);
                    false
                }
                at => {
                    next = earliest(next, at);
                    true
                }
            });
        }

        self.deadline = next;
        overdue
    }

    /// Removes all waiting proposals, and returns their tickets, high priority first.
    pub(crate) fn take_all(&mut self) -> Vec<Ticket> {
        let high = core::mem::take(&mut self.high);
        let low = core::mem::take(&mut self.low);
        self.end_batch();
        self.deadline = None;

        high.waiting.iter().chain(&low.waiting).map(|proposal| proposal.ticket).collect()
    }

    /// Returns how much of the limits the appended low-priority entries use, given the last emitted
    /// and the last applied index.
    pub(crate) fn outstanding(&self, emitted: LogIndex, applied: LogIndex) -> DeferredUsage {
        let mut sum = DeferredUsage::default();
        for range in self.appended.iter().filter(|range| range.last > applied) {
            let before = range.first.prev();
            sum.open = sum.open.saturating_add(range.last.since(before.max(emitted)));
            sum.entries = sum.entries.saturating_add(range.last.since(before.max(applied)));
            sum.bytes = sum.bytes.saturating_add(range.bytes);
        }
        sum
    }

    /// Records that a low-priority entry with `bytes` of payload was appended at `index`.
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

    /// Checks the queues' invariants, and returns a description of the first that is violated.
    pub(crate) fn check(&self, deferred_max: u64) -> Result<(), &'static str> {
        for queue in [&self.high, &self.low] {
            if queue.len() > deferred_max {
                return Err("the deferred queue is bounded");
            }
            let bytes: u64 =
                queue.waiting.iter().map(|proposal| proposal.payload.len() as u64).sum();
            if bytes != queue.bytes {
                return Err("the deferred byte count equals the size of the queued payloads");
            }
        }
        Ok(())
    }
}

digest_fields!(Deferred { high, low, minted, batch_due_at, batch_due, deadline, appended: whole });
digest_fields!(Queue { waiting, bytes });
digest_fields!(DeferredProposal { ticket: whole, payload: bytes, label, label_before, deadline });
