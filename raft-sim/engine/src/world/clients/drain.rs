//! The drain phase, in which the clients' pending operations must complete after the faults have
//! healed.
//!
//! If too many operations have an unknown outcome, clients keep starting scheduled operations
//! during this phase. Think times must not cause a liveness failure, so when the phase times out,
//! clients stop starting operations and the phase is extended once for the operations that started
//! during it.

use crate::world::{World, clients::requests::has_too_many_unknown, phases::PHASE_TIMEOUTS};

/// The number of client timeouts that the deadline of the drain phase allows for.
const CLIENT_TIMEOUTS: u64 = 4;

/// The state of the drain phase.
#[derive(Debug, Default)]
pub(crate) struct DrainState {
    /// The number of the first operation that started during the drain phase.
    first_op: u64,
    /// Whether clients have stopped starting new operations.
    closed: bool,
}

impl World<'_> {
    /// Starts the drain phase and sets its deadline.
    pub(crate) fn begin_draining(&mut self) {
        self.draining.first_op = self.history.len();
        self.set_drain_deadline();

        if self.needs_more_operations() {
            for client in 0..self.probe_client() {
                if self.clients[client].pending.is_none() {
                    self.schedule_next_operation(client);
                }
            }
        }
    }

    fn set_drain_deadline(&mut self) {
        let elections = self.election().saturating_mul(PHASE_TIMEOUTS);
        let retries = self.schedule.plan.work.timeout_ns.saturating_mul(CLIENT_TIMEOUTS);
        self.set_deadline(elections.saturating_add(retries));
    }

    /// Returns whether clients should keep starting operations, to lower the share of unknown
    /// outcomes.
    pub(crate) fn needs_more_operations(&self) -> bool {
        !self.draining.closed && has_too_many_unknown(self.unknown_ops, &self.history)
    }

    /// Returns whether no operation is pending and no client needs to start another one.
    pub(crate) fn is_drained(&self) -> bool {
        self.clients.iter().all(|client| client.pending.is_none())
            && (!self.needs_more_operations()
                || self.clients.iter().all(|client| client.ops_started >= client.ops.len()))
    }

    /// Handles the timeout of the drain phase. Extends the phase once if all pending operations
    /// started during it, and returns whether it did.
    pub(crate) fn extend_draining(&mut self) -> bool {
        let mut pending = self.clients.iter().filter_map(|client| client.pending.as_ref());
        let is_stuck = pending.any(|operation| operation.op < self.draining.first_op);
        if is_stuck || self.draining.closed {
            return false;
        }

        self.draining.closed = true;
        self.set_drain_deadline();
        self.check_goal();
        true
    }
}
