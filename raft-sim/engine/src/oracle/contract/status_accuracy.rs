//! `status-accuracy`: the status that a node reports agrees with what the node knows.

use raft_core::{LogIndex, Membership, PeerStatus, Term};

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState},
    process::{MessageKind, MessageLabel},
    schedule::{Operation, strike::Demand},
};

/// The number of heartbeats for its old incarnation that a node with a replaced disk may receive
/// before it must report the problem.
const MISADDRESSED_MAX: u8 = 4;

#[derive(Clone, Copy, Debug, Default)]
struct NodeRecord {
    /// The term and last log index at which the node last sent `TimeoutNow`.
    last_transfer: Option<(Term, LogIndex)>,
    /// Consecutive heartbeats for the node's previous incarnation that it has not reacted to.
    misaddressed: u8,
}

#[derive(Debug)]
pub(crate) struct StatusAccuracy(Vec<NodeRecord>);

impl StatusAccuracy {
    pub(crate) fn new(nodes: usize) -> Self {
        Self(vec![NodeRecord::default(); nodes])
    }

    pub(crate) fn on_disk_lost(&mut self, n: usize) {
        self.0[n].misaddressed = 0;
    }

    pub(crate) fn on_sent(&mut self, n: usize, label: &MessageLabel) {
        if label.kind == MessageKind::TIMEOUT_NOW {
            self.0[n].last_transfer = Some((label.term, label.last));
        }
    }

    /// Checks what node `n` reports about its lag and its lease. `highest` is the highest commit
    /// index of any node, which avoids asking for the status of a node that cannot be lagging.
    pub(crate) fn survey(&self, cluster: &impl Cluster, n: usize, highest: LogIndex) -> Check {
        let node = cluster.node(n);
        let NodeState { id, view, .. } = node;
        let limit = node.tuning.lagging_entries;
        let behind = limit > 0 && highest.since(view.applied) > limit;
        let obsolete_transfer = self.0[n]
            .last_transfer
            .filter(|(term, last)| node.is_leader() && *term == view.term && view.commit > *last);
        let needs_status = behind || obsolete_transfer.is_some();
        if !cluster.demands(Demand::Truth) || !needs_status {
            return Ok(());
        }

        let Some(status) = cluster.status(n) else { return Ok(()) };
        if behind && !status.lagging && status.known_commit.since(view.applied) > limit {
            return Defect::LagNotReported.at(
                id,
                format!(
                    "{id} has applied index {} and knows that {} is committed, which exceeds its \
                     limit of {limit} entries, but it does not report that it lags",
                    view.applied, status.known_commit
                )
                .about(&[&id, &view.applied, &status.known_commit]),
            );
        }

        match obsolete_transfer {
            Some((term, last)) if status.fears_a_target => Defect::LeaseWithheld.at(
                id,
                format!(
                    "{id} reports that the target of its transfer in term {term} may still win, \
                     but that transfer was for index {last} and {} is now committed",
                    view.commit
                )
                .about(&[&id, &term, &last]),
            ),
            _ => Ok(()),
        }
    }

    /// Checks node `n` after a heartbeat from `from`. If the leader addresses the node's lost
    /// incarnation, the node must report that it is not participating, so that an operator can
    /// notice.
    pub(crate) fn on_heartbeat(&mut self, cluster: &impl Cluster, n: usize, from: usize) -> Check {
        let node = cluster.node(n);
        if !node.faults.unannounced || !cluster.node(from).up {
            return Ok(());
        }
        let Some(status) = cluster.status(n) else { return Ok(()) };

        let is_old = |peer: &PeerStatus| {
            peer.peer == node.id && (1..node.incarnation).contains(&peer.incarnation.0)
        };
        // In the oldest protocol version, a message cannot name the incarnation (the particular
        // disk) of its receiver. A leader may also not know that incarnation.
        let addressed = cluster.peers(from).iter().any(is_old) && node.view.term == Term::ZERO;
        let unaware = addressed
            && cluster.all_upgraded()
            && status.running
            && status.membership == Membership::Blank;

        let count = &mut self.0[n].misaddressed;
        *count = if unaware { count.saturating_add(1) } else { 0 };
        if *count <= MISADDRESSED_MAX {
            return Ok(());
        }

        let NodeState { id, incarnation, .. } = node;
        let leader = cluster.node(from).id;
        Defect::ReplacedDiskNotReported.at(
            id,
            format!(
                "{id} is incarnation {incarnation} and received {count} heartbeats from {leader} \
                 for an earlier incarnation, but still reports that it is running normally"
            )
            .about(&[&id, &leader]),
        )
    }
}

/// Checks node `n` after it has accepted `operation`. A transfer to the leader itself must cancel
/// any transfer to another node.
pub(crate) fn on_accepted(cluster: &impl Cluster, n: usize, operation: &Operation) -> Check {
    let node = cluster.node(n);
    let id = node.id;
    let term = node.view.term;
    let to_itself = matches!(operation, Operation::Transfer { to, .. } if *to == id.0);
    if !to_itself
        || !cluster.demands(Demand::Truth)
        || !cluster.status(n).is_some_and(|status| status.hands_over)
    {
        return Ok(());
    }

    Defect::TransferNotCancelled.at(
        id,
        format!(
            "{id} accepted a transfer to itself in term {term}, but is still transferring the \
             leadership to another node"
        )
        .about(&[&id, &term]),
    )
}

/// Checks that leader `n` does not report the peer `to` as silent, because that peer has replied to
/// every message.
pub(crate) fn on_idle_peer(cluster: &impl Cluster, n: usize, to: usize) -> Check {
    // Only a reply timeout below the heartbeat interval can expire while nothing is in flight.
    if !cluster.node(n).tuning.impatient {
        return Ok(());
    }

    let id = cluster.node(n).id;
    let to = cluster.node(to).id;
    let Some(peer) = cluster.peers(n).into_iter().find(|peer| peer.peer == to && peer.silent)
    else {
        return Ok(());
    };

    Defect::PeerNotSilent.at(
        id,
        format!(
            "{id} reports {to} as silent, but {to} has replied to every message and matches index \
             {}",
            peer.matched
        )
        .about(&[&id, &to, &peer.matched]),
    )
}
