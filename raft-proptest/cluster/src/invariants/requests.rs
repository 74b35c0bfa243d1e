//! Checks that every request which a node accepts ends exactly once.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{Issued, LogIndex, Node, OperationTicket, Output, ReadTicket, Ticket};

use crate::Error;

/// The pending requests of one boot of a node.
#[derive(Clone, Debug)]
pub struct Requests {
    /// The last index that the node has passed to its state machine.
    pub(super) emitted: LogIndex,
    proposals: BTreeSet<Ticket>,
    /// Each pending read, with the lowest index at which it may be served.
    reads: BTreeMap<ReadTicket, LogIndex>,
    operations: BTreeSet<OperationTicket>,
}

impl Requests {
    /// Starts tracking the requests of `node`, which has just booted.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        Self {
            emitted: node.applied(),
            proposals: BTreeSet::new(),
            reads: BTreeMap::new(),
            operations: BTreeSet::new(),
        }
    }

    /// Records a request that node `id` has accepted as pending. A read must be served at log index
    /// `floor` or later.
    ///
    /// # Errors
    /// Fails if the handle in `issued` is already pending.
    pub fn issue(&mut self, id: u64, issued: Issued, floor: LogIndex) -> Result<(), Error> {
        let is_new = match issued {
            Issued::Nothing | Issued::Unchanged(_) => true,
            Issued::Proposal(ticket) | Issued::Deferred(ticket) => self.proposals.insert(ticket),
            Issued::Read(ticket) => self.reads.insert(ticket, floor).is_none(),
            Issued::Operation(ticket) => self.operations.insert(ticket),
        };

        if !is_new {
            return Err(Error::broken("nothing-lost", format!("n{id} issued {issued:?} twice")));
        }
        Ok(())
    }

    /// Removes the pending requests whose results an output of node `id` reports.
    ///
    /// # Errors
    /// Fails if such a request is not pending, if a read is served below its floor, or if the node
    /// halts with pending requests.
    pub fn end(&mut self, id: u64, output: &Output) -> Result<(), Error> {
        match output {
            Output::Apply(apply) => match apply.first_ticket {
                Some(first) => self.end_proposals(id, first, apply.entries.len()),
                None => Ok(()),
            },
            Output::Outcome { first, count, .. } => self.end_proposals(id, *first, *count),
            Output::Admitted { deferred, ticket, .. } => {
                self.end_proposals(id, *deferred, 1)?;
                self.issue(id, Issued::Proposal(*ticket), LogIndex::ZERO)
            }
            Output::ReadReady { ticket, index, .. } => match self.reads.remove(ticket) {
                Some(floor) if *index < floor => Err(Error::broken(
                    "read-freshness",
                    format!(
                        "n{id} served read {ticket} at index {index}; expected at \
                     least index {floor}, which was committed or requested before the read began"
                    ),
                )),
                Some(_) => Ok(()),
                None => Err(not_pending(id, ticket)),
            },
            Output::ReadFailed { ticket, .. } => {
                let was_pending = self.reads.remove(ticket).is_some();
                if was_pending { Ok(()) } else { Err(not_pending(id, ticket)) }
            }
            Output::OperationEnded { ticket, .. } => {
                let was_pending = self.operations.remove(ticket);
                if was_pending { Ok(()) } else { Err(not_pending(id, ticket)) }
            }
            Output::Halted(_) => self.check_none_pending(id),
            _ => Ok(()),
        }
    }

    fn end_proposals(&mut self, id: u64, first: Ticket, count: u64) -> Result<(), Error> {
        for ticket in (first.0..first.0.saturating_add(count)).map(Ticket) {
            if !self.proposals.remove(&ticket) {
                return Err(not_pending(id, &ticket));
            }
        }
        Ok(())
    }

    pub(crate) fn check_none_pending(&self, id: u64) -> Result<(), Error> {
        let Self { proposals, reads, operations, .. } = self;
        if proposals.is_empty() && reads.is_empty() && operations.is_empty() {
            return Ok(());
        }

        Err(Error::broken(
            "nothing-lost",
            format!(
                "n{id} never ended proposals {proposals:?}, reads {:?} and operations \
             {operations:?}",
                reads.keys()
            ),
        ))
    }
}

fn not_pending(id: u64, ticket: &dyn std::fmt::Display) -> Error {
    Error::broken("nothing-lost", format!("n{id} ended ticket {ticket}, which was not pending"))
}
