//! `request-deadline`: an accepted request completes in bounded time, even while faults last.

use std::collections::BTreeMap;

use raft_core::{NodeId, Ticket};

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState, PendingRequest},
    schedule::strike::Demand,
    units::{Ns, time},
};

/// The number of rounds (`Strictness::round`) within which every request must complete despite
/// faults.
const DEADLINE_ROUNDS: u64 = 100;
/// The number of election timeouts within which a local read that waits for an uncommitted index
/// must complete. This is slightly more than the options allow.
const UNCOMMITTED_READ_TIMEOUTS: u64 = 9;

/// The hangs that extend the deadlines of each node's requests.
#[derive(Debug)]
pub(crate) struct RequestDeadline {
    hangs: Vec<Hangs>,
}

impl RequestDeadline {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { hangs: vec![Hangs::default(); nodes] }
    }

    /// Checks that every request that node `n` has accepted completes in bounded time, even while
    /// faults are active. The node has had its current role since `role_since`.
    pub(crate) fn check(&mut self, cluster: &impl Cluster, n: usize, role_since: Ns) -> Check {
        if !cluster.schedule().plan.knobs.check_quorum {
            return Ok(());
        }

        let node = cluster.node(n);
        let hang = node.faults.total_hang.max(quorum_hang(cluster, &node));
        self.hangs[n].update(cluster.now(), hang);
        check_requests(cluster, n, &node, role_since, &self.hangs[n])
    }
}

/// For how long hangs may have held up the requests of one node.
#[derive(Clone, Debug, Default)]
struct Hangs {
    current: Ns,
    /// The longer hangs of earlier configurations, each under the time until which it counted. A
    /// request that has waited for a hanging voter can outlast the configuration that needed it.
    earlier: BTreeMap<Ns, Ns>,
}

impl Hangs {
    fn update(&mut self, now: Ns, hang: Ns) {
        if hang < self.current {
            let earlier = self.earlier.entry(now).or_default();
            *earlier = self.current.max(*earlier);
        }
        self.current = hang;
    }

    /// Returns an upper bound on the time for which hangs may have delayed a request that was
    /// accepted at `accepted_at`.
    fn longest_since(&self, accepted_at: Ns) -> Ns {
        self.earlier.range(accepted_at..).map(|(_, hang)| *hang).fold(self.current, Ns::max)
    }
}

fn check_requests(
    cluster: &impl Cluster,
    n: usize,
    node: &NodeState<'_>,
    role_since: Ns,
    hangs: &Hangs,
) -> Check {
    // The limit is generous, because on slow disks a newly added voter may need one write per
    // entry.
    let rounds = cluster.strictness().round().saturating_mul(DEADLINE_ROUNDS);
    let limit = |since: Ns| rounds.saturating_add(hangs.longest_since(since));

    let check_age = |defect: Defect, request: &PendingRequest, since: Ns, limit: Ns| {
        let age = cluster.now().saturating_sub(since);
        if age <= limit {
            return Ok(());
        }

        let id = node.id;
        let ticket = request.ticket;
        let age = time(age);
        let limit = time(limit);
        defect.at(
            id,
            format!("{id} has left ticket {ticket} pending for {age}; the limit is {limit}")
                .about(&[&id]),
        )
    };

    for read in cluster.pending_reads(n) {
        check_age(Defect::ReadOverdue, &read, read.since, limit(read.since))?;
        let uncommitted = read.local_read_at.is_some_and(|index| index > node.view.commit);
        if uncommitted && cluster.demands(Demand::Promptness) {
            let limit = node.plan.knobs.election_ns.saturating_mul(UNCOMMITTED_READ_TIMEOUTS);
            check_age(Defect::ReadOverdue, &read, read.since.max(node.faults.paused_until), limit)?;
        }
    }

    for proposal in cluster.pending_proposals(n) {
        // A proposal that a candidate has buffered may wait for the election forever if it has no
        // deadline, so only the time as leader counts.
        let since = match (Ticket(proposal.ticket).is_deferred(), node.is_leader()) {
            (false, _) => proposal.since,
            (true, true) => proposal.since.max(role_since),
            (true, false) => continue,
        };
        check_age(Defect::ProposalOverdue, &proposal, since, limit(since))?;
    }
    Ok(())
}

/// For how long hanging disks and state machines may have blocked a quorum of the voters of `node`.
fn quorum_hang(cluster: &impl Cluster, node: &NodeState<'_>) -> Ns {
    let hang = |voter: &NodeId| cluster.find(*voter).map_or(0, |voter| voter.faults.total_hang);
    let median_hang = |half: &[NodeId]| {
        let mut hangs: Vec<Ns> = half.iter().map(hang).collect();
        // Take the median, because a quorum can do without the voters that hang longest.
        hangs.sort_unstable();
        hangs.get(hangs.len() / 2).copied().unwrap_or(0)
    };
    median_hang(&node.view.voters).max(median_hang(&node.view.outgoing))
}

#[cfg(test)]
mod tests {
    use super::Hangs;

    #[test]
    fn an_earlier_hang_excuses_only_the_requests_that_it_held_up() {
        let mut hangs = Hangs::default();
        hangs.update(10, 500);
        hangs.update(20, 30);
        hangs.update(40, 0);

        assert_eq!(hangs.longest_since(15), 500);
        assert_eq!(hangs.longest_since(25), 30);
        assert_eq!(hangs.longest_since(45), 0);
    }
}
