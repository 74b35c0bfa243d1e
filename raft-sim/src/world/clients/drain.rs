//! Draining: what clients have open after healing ends.
//!
//! Where too many outcomes are unknown, clients go on with their schedules meanwhile. How long they
//! think is their own affair: when the time of the phase is up nobody begins anything more, and only
//! what was asked shortly before is still waited for.

use crate::world::{World, clients::requests::owes};

/// How far draining is.
#[derive(Debug, Default)]
pub(crate) struct DrainState {
    /// Operations from this number on were begun in it.
    first: u64,
    /// Nobody begins another one.
    closed: bool,
}

impl World<'_> {
    /// Draining begins.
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

    /// Whether clients still begin operations to make up for those of unknown outcome.
    pub(crate) fn needs_more_operations(&self) -> bool {
        !self.draining.closed && owes(self.unknown_ops, &self.history)
    }

    /// Whether nothing is open and nobody has more to ask.
    pub(crate) fn is_drained(&self) -> bool {
        self.clients.iter().all(|client| client.open.is_none())
            && (!self.needs_more_operations()
                || self.clients.iter().all(|client| client.begun >= client.ops.len()))
    }

    /// The time is up. Whether it is given once more, because all that is open is younger than the
    /// phase.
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
