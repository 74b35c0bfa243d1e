//! Deferred proposals, which are accepted immediately but appended later.
//!
//! A low-priority proposal is deferred so that the high-priority proposals of the same batch
//! precede it, and optionally for longer so that many share one write. A candidate may also defer
//! proposals until its election is decided.

use crate::{
    error::Rejected,
    input::{Capacity, Issued},
    node::Node,
    output::Output,
    requests::{
        deferred::{DeferredProposal, DeferredUsage},
        proposal::{DeferredRefusal, Proposal},
    },
    types::{LogIndex, Priority, Role},
};

impl Node {
    /// Checks that no limit prevents deferring `proposal`.
    fn check_defer(&self, proposal: &Proposal) -> Result<(), Rejected> {
        let appended =
            self.requests.deferred.outstanding(self.machine.emitted(), self.machine.applied());
        if !self.requests.deferred.has_room_for(proposal, &appended, &self.options) {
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
        let delay_ns = self.options.batch_delay_ns;
        let ticket = self.requests.deferred.push(proposal, self.last_label, self.now, delay_ns);
        self.accepted.issued = Issued::Deferred(ticket);
        Ok(())
    }

    /// Appends the deferred proposals that are due and fit, high priority first.
    pub(crate) fn settle_deferred(&mut self) {
        let Some(deferred) = self.requests.deferred.allocated() else { return };
        deferred.forget_applied(
            self.machine.emitted(),
            self.machine.applied(),
            &self.requests.tickets,
        );
        if deferred.is_empty() || self.machine.has_failed() {
            return;
        }
        if self.role() != Role::Leader || self.is_handing_over() {
            return;
        }

        self.requests.refuse_overdue(self.now);
        self.append_high_priority();
        self.append_low_priority();
    }

    fn append_high_priority(&mut self) {
        while let Some(size) = self.requests.deferred.next_due_bytes(Priority::High) {
            if self.check_append(size).is_err() {
                break;
            }
            let Some(waiting) = self.requests.deferred.pop(Priority::High) else { break };
            let _index = self.admit(waiting);
        }
    }

    /// Appends the low-priority proposals that fit, once their batch is full or has waited long
    /// enough.
    fn append_low_priority(&mut self) {
        self.requests.deferred.close_full_batch(&self.options);
        while let Some(size) = self.requests.deferred.next_due_bytes(Priority::Low) {
            let full = self.apply_queue_full(&DeferredUsage::default());
            if full || self.check_store(1, size, &DeferredUsage::default()).is_err() {
                break;
            }
            let Some(waiting) = self.requests.deferred.pop(Priority::Low) else { break };
            if let Some(index) = self.admit(waiting) {
                self.requests.deferred.note_appended(self.hard.term, index, size);
            }
        }

        self.requests.deferred.end_empty_batch();
    }

    /// Appends a deferred proposal and returns its index, or refuses it if its label is outdated.
    fn admit(&mut self, waiting: DeferredProposal) -> Option<LogIndex> {
        if waiting.has_outdated_label(self.last_label) {
            self.requests.ended.refuse(&[waiting.ticket], DeferredRefusal::LabelOutdated);
            return None;
        }

        let (index, ticket) = self.append_proposal(waiting.payload, waiting.label);
        self.outbox.push_back(Output::Admitted { deferred: waiting.ticket, ticket, index });
        Some(index)
    }
}
