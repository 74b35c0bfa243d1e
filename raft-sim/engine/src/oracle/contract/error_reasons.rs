//! `error-reasons-true`: the reason that a node gives for rejecting a request is true.

use raft_core::{LogIndex, PeerStatus};

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState},
    schedule::strike::Demand,
};

/// The allowance, in bytes, for low-priority proposals that may still count towards the limit after
/// they have been applied.
const COUNTED_LATE: u64 = 16 << 10;

/// A node that rejects a write because a queue is full must have a queue that is nearly full.
pub(crate) fn on_write_rejected(cluster: &impl Cluster, n: usize, why: &str) -> Check {
    if !cluster.demands(Demand::Reasons) || why != "queue-full" {
        return Ok(());
    }

    let node = cluster.node(n);
    let NodeState { id, view, .. } = node;
    let (deferred, _) = view.loads.deferred;
    let (deferred_bytes, _) = view.loads.deferred_bytes;
    let count = view.last.index.since(view.applied) + deferred;

    let unapplied = view.applied.next()..=view.durable;
    let written_entries =
        node.disk.entries.iter().filter(|entry| unapplied.contains(&entry.position.index));
    let written_bytes: usize = written_entries.map(|entry| entry.payload.len()).sum();
    // Assume the maximum size for the unwritten entries, the rejected proposal, and one entry that
    // is still counted after being applied.
    let assumed_bytes =
        (view.last.index.since(view.durable) + 2).saturating_mul(cluster.command_bytes_max());
    let bytes = written_bytes as u64 + assumed_bytes + deferred_bytes + COUNTED_LATE;

    let limits = &node.plan.admission;
    let count_max = limits.deferred.min(limits.proposals);
    let bytes_max = limits.deferred_bytes;
    if count >= u64::from(count_max) || bytes >= bytes_max {
        return Ok(());
    }

    Defect::QueueNotFull.at(
        id,
        format!(
            "{id} rejected a write because its queue is full, but it holds {count} of {count_max} \
             proposals and at most {bytes} of {bytes_max} bytes"
        )
        .about(&[&id]),
    )
}

/// Checks that a voter does lag if its leader reports it as lagging.
#[derive(Debug, Default)]
pub(crate) struct LaggingVoters {
    /// The highest commit index of any node.
    commit: LogIndex,
    /// The value of `commit` at the latest restart or election. Both lower the applied indexes in a
    /// leader's status, so a peer may have reported up to this index without the status showing it.
    reported_earlier: LogIndex,
}

impl LaggingVoters {
    pub(crate) fn on_start(&mut self) {
        self.reported_earlier = self.commit;
    }

    pub(crate) fn on_role(&mut self, cluster: &impl Cluster, n: usize) {
        if cluster.node(n).is_leader() {
            self.reported_earlier = self.commit;
        }
    }

    pub(crate) fn on_commit(&mut self, cluster: &impl Cluster, n: usize) -> Check {
        self.commit = self.commit.max(cluster.node(n).view.commit);
        check_lagging(cluster, n, self.reported_earlier)
    }
}

/// Checks, after leader `n` has committed, that it does not report its most advanced voter as
/// lagging. A voter that has all committed entries is ready to lead, however many entries are in
/// flight.
fn check_lagging(cluster: &impl Cluster, n: usize, reported_earlier: LogIndex) -> Check {
    let node = cluster.node(n);
    let NodeState { id, view, .. } = node;
    let lag = match node.tuning.ready_lag {
        0 => u64::from(cluster.schedule().plan.conditions.ready_lag),
        own => own,
    };
    let busy = lag > 0 && view.last.index.since(view.commit) >= lag;
    let steady = node.is_leader() && view.outgoing.is_empty();
    if !busy || !steady || !cluster.demands(Demand::Reasons) {
        return Ok(());
    }

    let peers = cluster.peers(n);
    let furthest = peers.iter().map(|peer| peer.applied).max();
    let keeps_up = |peer: &&PeerStatus| {
        view.voters.contains(&peer.peer)
            && view.members.contains(&peer.peer)
            && peer.matched >= view.commit.max(view.configuration)
            && Some(peer.applied) == furthest
            // A leader at protocol level 0 ignores applied indexes.
            && (node.level == Some(0) || reported_earlier.since(peer.applied) <= lag)
    };
    let Some(peer) =
        peers.iter().filter(keeps_up).find(|peer| cluster.reports_lagging(n, peer.peer))
    else {
        return Ok(());
    };

    Defect::VoterNotLagging.at(
        id,
        format!(
            "{id} reports {} as lagging, but that voter matches index {} (commit index {}) and no \
             peer has applied more than its {}",
            peer.peer, peer.matched, view.commit, peer.applied
        )
        .about(&[&id, &peer.peer, &peer.matched, &view.commit]),
    )
}
