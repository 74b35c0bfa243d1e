//! Deferred proposals, which are accepted immediately but appended later.
//!
//! A low-priority proposal is deferred so that the high-priority proposals of the same batch
//! precede it, and optionally for longer so that many share one write. A candidate may also defer
//! proposals until its election is decided.

use crate::{
    error::Rejected,
    input::{Capacity, Issued},
    node::Node,
    output::{Outcome, Output},
    requests::{
        deferred::{DeferredProposal, DeferredUsage},
        proposal::{DeferredRefusal, Proposal},
        tickets::EndedRange,
    },
    types::{Instant, LogIndex, Priority, Role, Ticket, earliest},
};

impl Node {
    /// Checks that no limit prevents deferring `proposal`.
    fn check_defer(&self, proposal: &Proposal) -> Result<(), Rejected> {
        let size = proposal.payload.len() as u64;
        let appended =
            self.requests.deferred.outstanding(self.machine.emitted, self.machine.applied);
        let (count, bytes) = match proposal.priority {
            Priority::High => {
                (self.requests.deferred.high.len(), self.requests.deferred.high.bytes)
            }
            Priority::Low => (
                self.requests.deferred.low.len().saturating_add(appended.entries),
                self.requests.deferred.low.bytes.saturating_add(appended.bytes),
            ),
        };
        if count >= u64::from(self.options.deferred_max)
            || (count > 0 && bytes.saturating_add(size) > self.options.deferred_bytes_max)
        {
            return Err(Rejected::QueueFull);
        }

        let exempt =
            if proposal.priority == Priority::High { appended } else { DeferredUsage::default() };
        if self.apply_queue_full(&exempt) {
            return Err(Rejected::ApplyQueueFull);
        }
        if self.capacity != Capacity::All {
            return Err(Rejected::CommitStalled);
        }
        Ok(())
    }

    /// Queues a proposal to be appended later, or rejects it if a limit is reached.
    pub(super) fn defer(&mut self, proposal: Proposal) -> Result<(), Rejected> {
        self.check_defer(&proposal)?;

        self.leave_fast_path();
        let deferred = &mut self.requests.deferred;
        deferred.minted = deferred.minted.saturating_add(1);
        let ticket = Ticket::deferred(deferred.minted);

        let Proposal { payload, priority, deadline, label } = proposal;
        let label_before = self.last_label;
        let waiting = DeferredProposal { ticket, payload, label, label_before, deadline };
        deferred.deadline = earliest(deferred.deadline, deadline);

        match priority {
            Priority::High => deferred.high.push(waiting),
            Priority::Low => {
                if deferred.low.waiting.is_empty() && self.options.batch_delay_ns > 0 {
                    deferred.batch_due_at = Some(self.now.plus(self.options.batch_delay_ns));
                }
                deferred.low.push(waiting);
            }
        }

        self.accepted.issued = Issued::Deferred(ticket);
        Ok(())
    }

    /// Appends the deferred proposals that are due and fit, high priority first.
    pub(crate) fn settle_deferred(&mut self) {
        if !self.requests.deferred.appended.is_empty() {
            self.forget_applied_low();
        }
        if self.requests.deferred.is_empty() || self.machine.failed.is_some() {
            return;
        }
        if self.role() != Role::Leader || self.is_handing_over() {
            return;
        }

        self.drop_overdue();
        self.append_high_priority();
        self.append_low_priority();
    }

    fn append_high_priority(&mut self) {
        while let Some(size) = self.requests.deferred.high.front_bytes() {
            if self.check_append(size).is_err() {
                break;
            }
            let Some(waiting) = self.requests.deferred.high.pop() else { break };
            let _index = self.admit(waiting);
        }
    }

    /// Appends the low-priority proposals that fit, once their batch is full or has waited long
    /// enough.
    fn append_low_priority(&mut self) {
        let batch = u64::from(self.options.batch_max);
        self.requests.deferred.batch_due |=
            self.options.batch_delay_ns == 0 || self.requests.deferred.low.len() >= batch;

        while self.requests.deferred.batch_due
            && let Some(size) = self.requests.deferred.low.front_bytes()
        {
            let full = self.apply_queue_full(&DeferredUsage::default());
            if full || self.check_store(1, size, &DeferredUsage::default()).is_err() {
                break;
            }
            let Some(waiting) = self.requests.deferred.low.pop() else { break };
            if let Some(index) = self.admit(waiting) {
                self.requests.deferred.note_appended(self.hard.term, index, size);
            }
        }

        if self.requests.deferred.low.waiting.is_empty() {
            self.requests.deferred.end_batch();
        }
    }

    /// Appends a deferred proposal and returns its index.
    ///
    /// A labelled proposal is refused instead if the log's last label has changed since it was
    /// accepted. Its label was computed from the old one, so appending it could repeat a label or
    /// make labels go backwards.
    fn admit(&mut self, waiting: DeferredProposal) -> Option<LogIndex> {
        if waiting.label != 0 && waiting.label_before != self.last_label {
            self.end_deferred(&[waiting.ticket], DeferredRefusal::LabelOutdated);
            return None;
        }

        let (index, ticket) = self.append_proposal(waiting.payload, waiting.label);
        self.outbox.push_back(Output::Admitted { deferred: waiting.ticket, ticket, index });
        Some(index)
    }

    /// Stops counting low-priority entries against their limits once they are applied, or once
    /// their proposals have ended after a lost leadership.
    fn forget_applied_low(&mut self) {
        let emitted = self.machine.emitted;
        let applied = self.machine.applied;
        let tickets = &self.requests.tickets;
        self.requests.deferred.appended.retain(|range| {
            range.last > applied && (range.last <= emitted || tickets.tracks(range.term))
        });
    }

    /// Returns the earliest time at which a deferred batch is due or a deferred proposal expires.
    pub(crate) fn deferred_deadline(&self) -> Option<Instant> {
        let deferred = &self.requests.deferred;
        if deferred.batch_due {
            deferred.deadline
        } else {
            earliest(deferred.batch_due_at, deferred.deadline)
        }
    }

    pub(crate) fn on_deferred_tick(&mut self) {
        if self.requests.deferred.batch_due_at.is_some_and(|at| self.now >= at) {
            self.requests.deferred.batch_due_at = None;
            self.requests.deferred.batch_due = true;
        }
        self.drop_overdue();
    }

    /// Refuses the deferred proposals whose deadline has passed.
    fn drop_overdue(&mut self) {
        let now = self.now;
        if self.requests.deferred.deadline.is_none_or(|at| now < at) {
            return;
        }

        let overdue = self.requests.deferred.take_overdue(now);
        self.end_deferred(&overdue, DeferredRefusal::DeadlinePassed);
    }

    /// Refuses all deferred proposals with `reason`, for example after losing leadership or
    /// an election.
    pub(crate) fn refuse_deferred(&mut self, reason: DeferredRefusal) {
        if self.requests.deferred.is_empty() {
            return;
        }

        let tickets = self.requests.deferred.take_all();
        self.end_deferred(&tickets, reason);
    }

    /// Ends `tickets` as refused, merging consecutive ones into one range.
    fn end_deferred(&mut self, tickets: &[Ticket], reason: DeferredRefusal) {
        for ticket in tickets {
            let outcome = Outcome::Refused(reason);
            match self.requests.ended.last_mut() {
                Some((range, last_outcome))
                    if *last_outcome == outcome
                        && range.first.0.saturating_add(range.count) == ticket.0 =>
                {
                    range.count = range.count.saturating_add(1);
                }
                _ => self.requests.ended.push((EndedRange { first: *ticket, count: 1 }, outcome)),
            }
        }
    }
}
