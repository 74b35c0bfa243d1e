//! Serves reads after a node has reported them as ready.
//!
//! The node reports the index from which a read may be served, or the staleness of its local state.
//! The host reports this claim to the oracles, rejects the read if it is staler than the client
//! allows, and otherwise responds once the state machine has applied that index.

use raft_core::LogIndex;

use crate::{
    evidence::{Evidence, OperationStep},
    oracle::{Fact, Observation},
    units::Ns,
    workload::reads::Level,
    world::{World, clients::history::ClientResult, node::host::ClientRequest},
};

impl World<'_> {
    /// Handles the report of node `n` that the read with id `ticket` may be served once `index` is
    /// applied.
    pub(crate) fn on_read_ready(
        &mut self,
        n: usize,
        ticket: u64,
        index: LogIndex,
        staleness: Option<Ns>,
    ) {
        let Some(request) = self.take_read(n, ticket) else { return };
        let node = self.hosts[n].id;
        let too_old = request.how.is_too_old(staleness);

        self.watch.see(Observation::ReadReady {
            op: request.op,
            node,
            level: request.how.level,
            index,
            least: request.least,
            staleness,
            refused: too_old,
        });
        let staleness = if request.how.level == Level::Local { staleness } else { None };
        self.report(n, Fact::ReadReleased { index, staleness, too_stale: too_old });

        if too_old {
            self.watch.note(|| Evidence::Operation {
                op: request.op,
                step: OperationStep::Declined { n: self.hosts[n].id.0, why: "too old".to_owned() },
            });
            self.respond(n, request, ClientResult::Refused(None));
        } else if self.hosts[n].machine.applied() >= index {
            self.serve_read(n, request);
        } else {
            self.hosts[n].ready.push((index, request));
        }
    }

    /// Responds to a read with the current state of the state machine of node `n`.
    pub(crate) fn serve_read(&mut self, n: usize, request: ClientRequest) {
        let machine = &self.hosts[n].machine;
        let reply = machine.get(request.key);
        let index = machine.applied();
        let client_result = match request.how.level {
            Level::Local => ClientResult::Local(reply, index),
            _ => ClientResult::Done(reply, index),
        };
        self.respond(n, request, client_result);
    }
}
