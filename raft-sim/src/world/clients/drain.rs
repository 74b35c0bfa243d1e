//! The drain phase, in which the clients' pending operations must complete after the faults have
//! healed.
//!
//! If too many operations have an unknown outcome, clients keep starting scheduled operations
//! during this phase. Think times must not cause a liveness failure, so when the phase times out,
//! clients stop starting operations and the phase is extended once for the operations that started
//! during it.

use crate::world::{World, clients::requests::owes};

/// The state of the drain phase.
#[derive(Debug, Default)]
pub(crate) struct DrainState {
    /// The number of the first operation that started during the drain phase.
    first: u64,
    /// Whether clients have stopped starting new operations.
    closed: bool,
}

impl World<'_> {
    /// Starts the drain phase and sets its deadline.
    pub(crate) fn begin_draining(&mut self) {
        self.draining.first = self.history.len();
        self.limit_draining();
        if self.needs_more_operations() {
            for client in 0..self.probe_client() {
                if self.clients[client].open.is_none() {
                    self.schedule_next_operation(client);
                }
            }
        }
    }

    fn limit_draining(&mut self) {
        let (election, timeout) = (self.election(), self.schedule.plan.work.timeout_ns);
        self.limit(election.saturating_mul(30).saturating_add(timeout.saturating_mul(4)));
    }

    /// Returns whether clients should keep starting operations, to lower the share of unknown
    /// outcomes.
    pub(crate) fn needs_more_operations(&self) -> bool {
        !self.draining.closed && owes(self.unknown_ops, &self.history)
    }

    /// Returns whether no operation is pending and no client needs to start another one.
    pub(crate) fn is_drained(&self) -> bool {
        self.clients.iter().all(|client| client.open.is_none())
            && (!self.needs_more_operations()
                || self.clients.iter().all(|client| client.begun >= client.ops.len()))
    }

    /// Handles the timeout of the drain phase. Extends the phase once if all pending operations
    /// started during it, and returns whether it did.
    pub(crate) fn extend_draining(&mut self) -> bool {
        let open = |client: &crate::world::clients::client::Client| {
            client.open.as_ref().map(|open| open.op)
        };
        let stuck = self.clients.iter().filter_map(open).any(|op| op < self.draining.first);
        if stuck || core::mem::replace(&mut self.draining.closed, true) {
            return false;
        }
        self.limit_draining();
        self.check_goal();
        true
    }
}
