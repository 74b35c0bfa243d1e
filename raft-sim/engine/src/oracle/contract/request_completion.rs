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

    pub(crate) fn on_role(&mut self, cluster: &impl Cluster, n: usize) {
        let node = cluster.node(n);
        if node.before.role != node.view.role {
            self.role_since[n] = cluster.now();
        }
    }

    /// Returns when node `n` took its current role.
    pub(crate) fn role_since(&self, n: usize) -> Ns {
        self.role_since[n]
    }

    /// Checks that leader `n` has completed its pending proposals after being notified that its
    /// state machine failed.
    pub(crate) fn on_machine_failed(&self, cluster: &impl Cluster, n: usize) -> Check {
        let node = cluster.node(n);
        if !cluster.demands(Demand::Promptness) || !node.is_leader() {
            return Ok(());
        }

        // Ignore proposals from an earlier term as leader, which may have been truncated and do not
        // wait for the state machine.
        let waiting = cluster
            .pending_proposals(n)
            .filter(|proposal| proposal.since > self.role_since[n])
            .count();
        if waiting == 0 || !cluster.status(n).is_some_and(|status| status.machine_failed) {
            return Ok(());
        }

        let id = node.id;
        let applied = node.machine.applied();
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
pub(crate) fn on_halted(cluster: &impl Cluster, n: usize, applying: usize) -> Check {
    let proposals = cluster.pending_proposals(n).count() - applying;
    let reads = cluster.pending_reads(n).count();
    let operations = cluster.pending_operations(n);
    if proposals + reads + operations == 0 {
        return Ok(());
    }

    let id = cluster.node(n).id;
    Defect::PendingAfterHalt.at(
        id,
        format!(
            "{id} halted without completing {proposals} proposals, {reads} reads and {operations} \
             operator requests"
        )
        .about(&[&id]),
    )
}

pub(crate) fn reissued(cluster: &impl Cluster, n: usize, ticket: u64) -> Check {
    let id = cluster.node(n).id;
    Defect::TicketMisused
        .at(id, format!("{id} issued ticket {ticket}, which is still pending").about(&[&id]))
}

pub(crate) fn not_pending(
    cluster: &impl Cluster,
    n: usize,
    kind: RequestKind,
    ticket: u64,
) -> Check {
    let id = cluster.node(n).id;
    let kind = kind.name();
    Defect::TicketMisused.at(
        id,
        format!("{id} completed {kind} ticket {ticket}, which is not pending").about(&[&id]),
    )
}
