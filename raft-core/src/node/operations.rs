//! Tracking of operations that complete when an entry is committed or a write is durable.

use crate::{
    error::UnknownReason,
    input::Issued,
    log::committed::CommittedLog,
    node::Node,
    requests::operations::EndCondition,
    types::{LogIndex, LogPosition, OperationTicket},
};

impl Node {
    /// Allocates the handle that identifies a new operation, and records it in the result of the
    /// current step.
    pub(crate) fn mint_operation(&mut self) -> OperationTicket {
        let ticket = self.requests.operations.mint();
        self.accepted.issued = Issued::Operation(ticket);
        ticket
    }

    /// Starts an operation that ends when the commit index reaches `position`.
    pub(crate) fn begin_until_committed(&mut self, position: LogPosition) -> OperationTicket {
        self.begin(EndCondition::Committed(position), position.index)
    }

    /// Starts an operation that ends, with `index` as its result, when all current changes are
    /// durable.
    pub(crate) fn begin_until_durable(&mut self, index: LogIndex) -> OperationTicket {
        // The next write includes every change that earlier writes did not.
        self.begin(EndCondition::Written(self.writes.issued().saturating_add(1)), index)
    }

    fn begin(&mut self, until: EndCondition, index: LogIndex) -> OperationTicket {
        let ticket = self.mint_operation();
        self.requests.operations.begin(ticket, until, index);
        ticket
    }

    /// Ends the operations whose entry is committed or whose write is durable.
    fn decide_operations(&mut self) {
        if self.requests.operations.open_count() == 0 {
            return;
        }

        // A change that was undone before being written produces no write to wait for.
        let all_written =
            self.writes.open() == 0 && !self.writes.dirty(&self.hard, self.log.last_index());
        let written = if all_written { u64::MAX } else { self.writes.written() };
        self.requests.operations.decide(&CommittedLog::new(&self.log, self.commit), written);
    }

    /// Ends all pending operations because the node has halted. Those not yet decided end with an
    /// unknown outcome.
    pub(crate) fn end_operations(&mut self, reason: UnknownReason) {
        self.decide_operations();
        if let Some(operations) = self.requests.operations.allocated() {
            operations.end_all(reason);
        }
    }

    /// Emits `OperationEnded` for each operation whose result is known.
    pub(crate) fn report_operations(&mut self) {
        self.decide_operations();
        if let Some(operations) = self.requests.operations.allocated() {
            self.outbox.extend(operations.take_reports());
        }
    }
}
