//! The `request-completion` check: every accepted request gets a unique id (its ticket) and
//! completes exactly once.

use crate::{
    oracle::{About, Check, Cluster, Defect, RequestKind},
    schedule::strike::Demand,
    units::Ns,
};

#[derive(Debug)]
pub(crate) struct RequestCompletion {
    /// For each node, when it took its current role.
    role_since: Vec<Ns>,
}

impl RequestCompletion {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { role_since: vec![0; nodes] }
    }

    pub(crate) fn on_role(&mut self, c: &impl Cluster, n: usize) {
        let node = c.node(n);
        if node.before.role != node.view.role {
            self.role_since[n] = c.now();
        }
    }

    /// Returns when node `n` took its current role.
    pub(crate) fn role_since(&self, n: usize) -> Ns {
        self.role_since[n]
    }

    /// Checks that leader `n` has completed its pending proposals after being notified that its
    /// state machine failed.
    pub(crate) fn on_machine_failed(&self, c: &impl Cluster, n: usize) -> Check {
        let node = c.node(n);
        // The state machine layer is exempt, because it buffers client requests and retries them
        // elsewhere.
        if !c.demands(Demand::Promptness) || c.has_layer() || !node.is_leader() {
            return Ok(());
        }
        // Ignore proposals from an earlier term as leader, which may have been truncated and do not
        // wait for the state machine.
        let waiting = c.pending_proposals(n).filter(|it| it.since > self.role_since[n]).count();
        if waiting == 0 || !c.status(n).is_some_and(|status| status.machine_failed) {
            return Ok(());
        }
        let (id, applied) = (node.id, node.machine.applied());
        Defect::PendingAfterFailure.at(
            id,
            format!(
                "the state machine of {id} failed after index {applied}, but {waiting} proposals \
                 still wait for it"
            )
            .about(&[&id, &applied]),
        )
    }
}

/// Checks that the halted node `n` has completed every accepted request, except the `applying`
/// proposals that it emitted for apply.
pub(crate) fn on_halted(c: &impl Cluster, n: usize, applying: usize) -> Check {
    // With the state machine layer, client requests end together with their node.
    let (proposals, reads) = if c.has_layer() {
        (0, 0)
    } else {
        (c.pending_proposals(n).count() - applying, c.pending_reads(n).count())
    };
    let (id, operations) = (c.node(n).id, c.pending_operations(n));
    if proposals + reads + operations == 0 {
        return Ok(());
    }
    Defect::PendingAfterHalt.at(
        id,
        format!(
            "{id} halted without completing {proposals} proposals, {reads} reads and {operations} \
             operator requests"
        )
        .about(&[&id]),
    )
}

pub(crate) fn reissued(c: &impl Cluster, n: usize, ticket: u64) -> Check {
    let id = c.node(n).id;
    Defect::TicketMisused
        .at(id, format!("{id} issued ticket {ticket}, which is still pending").about(&[&id]))
}

pub(crate) fn not_pending(c: &impl Cluster, n: usize, kind: RequestKind, ticket: u64) -> Check {
    let (id, kind) = (c.node(n).id, kind.name());
    Defect::TicketMisused.at(
        id,
        format!("{id} completed {kind} ticket {ticket}, which is not pending").about(&[&id]),
    )
}
