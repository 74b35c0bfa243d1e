//! Operations at a node: begun by a step, ended by commit or by the disk, told at a settle.

use crate::{
    error::{OperationFailure, UnknownReason},
    input::Issued,
    node::Node,
    output::Output,
    requests::operations::{EndCondition, Operations, PendingOperation},
    types::{Instant, LogIndex, LogPosition, OperationTicket},
};

impl Node {
    /// A new ticket, told with the step's answer.
    pub(crate) fn mint_operation(&mut self) -> OperationTicket {
        self.requests.operations.minted = self.requests.operations.minted.saturating_add(1);
        let ticket = OperationTicket(self.requests.operations.minted);
        self.accepted.issued = Issued::Operation(ticket);
        ticket
    }

    /// Begins an operation that ends when the entry at `position` is decided.
    pub(crate) fn begin_until_committed(&mut self, position: LogPosition) -> OperationTicket {
        self.begin(EndCondition::Committed(position), position.index)
    }

    /// Begins an operation that ends, naming `index`, when all that is dirty now is durable.
    pub(crate) fn begin_until_durable(&mut self, index: LogIndex) -> OperationTicket {
        // The next write carries everything that no earlier one did.
        self.begin(EndCondition::Written(self.writes.issued().saturating_add(1)), index)
    }

    fn begin(&mut self, until: EndCondition, index: LogIndex) -> OperationTicket {
        assert!(!self.requests.operations.is_full(), "judged before it is begun (inv:bounded)");
        let ticket = self.mint_operation();
        self.requests.operations.open.push(PendingOperation {
            ticket,
            until,
            index,
            expires: None,
        });
        ticket
    }

    /// The operation is over; reported at the next settle.
    pub(crate) fn end_operation(
        &mut self,
        ticket: OperationTicket,
        result: Result<LogIndex, OperationFailure>,
    ) {
        self.requests.operations.ended.push((ticket, result));
    }

    /// Ends what is decided by now.
    fn decide_operations(&mut self) {
        if self.requests.operations.open.is_empty() {
            return;
        }
        // What was taken back before any write carried it leaves nothing to wait for.
        let all_written =
            self.writes.open() == 0 && !self.writes.dirty(&self.hard, self.log.last_index());
        let mut open = core::mem::take(&mut self.requests.operations.open);
        open.retain(|operation| {
            let result = match operation.until {
                EndCondition::Committed(at) if self.is_superseded(at) => {
                    Err(OperationFailure::Superseded)
                }
                EndCondition::Committed(at) if at.index <= self.commit => {
                    match self.log.term_at(at.index) {
                        Some(_) => Ok(operation.index),
                        // A snapshot covers it.
                        None => Err(OperationFailure::Unknown(UnknownReason::LeadershipLost)),
                    }
                }
                EndCondition::Written(upto) if all_written || self.writes.written() >= upto => {
                    Ok(operation.index)
                }
                _ => return true,
            };
            self.requests.operations.ended.push((operation.ticket, result));
            false
        });
        self.requests.operations.open = open;
    }

    /// Leadership is over: what waits for commit waits only so long.
    pub(crate) fn operations_leadership_ends(&mut self) {
        let expires = self.now.plus(self.options.pending_after_loss());
        for open in self.requests.operations.made().into_iter().flat_map(|made| &mut made.open) {
            if matches!(open.until, EndCondition::Committed(_)) {
                open.expires = open.expires.or(Some(expires));
            }
        }
    }

    pub(crate) fn operations_deadline(&self) -> Option<Instant> {
        self.requests.operations.open.iter().filter_map(|open| open.expires).min()
    }

    pub(crate) fn on_operations_tick(&mut self) {
        let now = self.now;
        let Some(Operations { open, ended, .. }) = self.requests.operations.made() else { return };
        open.retain(|open| {
            let over = open.expires.is_some_and(|at| now >= at);
            if over {
                let why = OperationFailure::Unknown(UnknownReason::LeadershipLost);
                ended.push((open.ticket, Err(why)));
            }
            !over
        });
    }

    /// The boot is over: whatever is open ends now.
    pub(crate) fn end_operations(&mut self, why: UnknownReason) {
        self.decide_operations();
        let Some(Operations { open, ended, .. }) = self.requests.operations.made() else { return };
        for open in open.drain(..) {
            ended.push((open.ticket, Err(OperationFailure::Unknown(why))));
        }
    }

    pub(crate) fn report_operations(&mut self) {
        if !self.requests.operations.open.is_empty() {
            self.decide_operations();
        }
        let Some(operations) = self.requests.operations.made() else { return };
        for (ticket, result) in operations.ended.drain(..) {
            self.outbox.push_back(Output::OperationEnded { ticket, result });
        }
    }
}
