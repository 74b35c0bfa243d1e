//! The drain phase, in which the clients' pending operations must complete after the faults have
//! healed.
//!
//! If too many operations have an unknown outcome, clients keep starting scheduled operations
//! during this phase. Think times must not cause a liveness failure, so when the phase times out,
//! clients stop starting operations and the phase is extended once for the operations that started
//! during it.

use crate::world::{
    World,
    clients::{history::History, pool::Clients},
    phases::PHASE_TIMEOUTS,
};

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

impl DrainState {
    /// Starts the phase after the operations that are in `history` now.
    fn begin(&mut self, history: &History) {
        self.first_op = history.len();
    }

    /// Returns whether clients should keep starting operations, to lower the share of unknown
    /// outcomes.
    pub(crate) fn needs_more_operations(&self, history: &History) -> bool {
        !self.closed && history.has_too_many_unknown()
    }

    /// Returns whether no operation is pending and no client needs to start another one.
    pub(crate) fn is_complete(&self, clients: &Clients, history: &History) -> bool {
        let has_started_all = |client| clients.has_started_all(client);
        clients.all_pending().next().is_none()
            && (!self.needs_more_operations(history) || (0..clients.count()).all(has_started_all))
    }

    /// Stops the clients from starting operations, unless they have been stopped already or an
    /// operation from before the phase is still pending. Returns whether it did.
    fn close(&mut self, clients: &Clients) -> bool {
        if self.closed || clients.all_pending().any(|operation| operation.op < self.first_op) {
            return false;
        }

        self.closed = true;
        true
    }
}

impl World<'_> {
    /// Starts the drain phase and sets its deadline.
    pub(crate) fn begin_draining(&mut self) {
        self.drain.begin(&self.history);
        self.set_drain_deadline();

        if self.drain.needs_more_operations(&self.history) {
            for client in 0..self.clients.probe() {
                if self.clients.pending(client).is_none() {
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

    /// Handles the timeout of the drain phase. Extends the phase once if all pending operations
    /// started during it, and returns whether it did.
    pub(crate) fn extend_draining(&mut self) -> bool {
        if !self.drain.close(&self.clients) {
            return false;
        }

        self.set_drain_deadline();
        self.check_goal();
        true
    }
}
