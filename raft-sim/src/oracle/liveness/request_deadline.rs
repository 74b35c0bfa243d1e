//! `request-deadline`: an accepted request completes in bounded time, even while faults last.

use raft_core::{NodeId, Ticket};

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState, PendingRequest},
    schedule::strike::Demand,
    units::{Ns, time},
};

/// The number of rounds, each an election timeout plus one slow write, within which every request
/// must complete despite faults.
const ENDS_WITHIN: u64 = 100;
/// The number of election timeouts within which a local read that waits for an uncommitted index
/// must complete. This is slightly more than the options allow.
const UNCOMMITTED_WITHIN: u64 = 9;

/// Checks that every request that node `n` has accepted completes in bounded time, even while
/// faults are active. The node has had its current role since `role_since`.
pub(crate) fn check(c: &impl Cluster, n: usize, role_since: Ns) -> Check {
    if !c.schedule().plan.knobs.check_quorum {
        return Ok(());
    }
    let node = c.node(n);
    let hang = node.faults.total_hang.max(quorum_hang(c, &node));
    // The limit is generous, because on slow disks a newly added voter may need one write per
    // entry.
    let limit = c.strictness().round().saturating_mul(ENDS_WITHIN).saturating_add(hang);
    let overdue = |defect: Defect, request: &PendingRequest, since: Ns, limit: Ns| {
        let (id, ticket, age) = (node.id, request.ticket, c.now().saturating_sub(since));
        if age <= limit {
            return Ok(());
        }
        let (age, limit) = (time(age), time(limit));
        defect.at(
            id,
            format!("{id} has left ticket {ticket} pending for {age}; the limit is {limit}")
                .about(&[&id]),
        )
    };
    for read in c.pending_reads(n) {
        overdue(Defect::ReadOverdue, &read, read.since, limit)?;
        let uncommitted = read.local_read_at.is_some_and(|index| index > node.view.commit);
        if uncommitted && c.demands(Demand::Promptness) {
            let limit = node.plan.knobs.election_ns.saturating_mul(UNCOMMITTED_WITHIN);
            overdue(Defect::ReadOverdue, &read, read.since.max(node.faults.paused_until), limit)?;
        }
    }
    for proposal in c.pending_proposals(n) {
        // A proposal that a candidate has buffered may wait for the election forever if it has no
        // deadline, so only the time as leader counts.
        let since = match (Ticket(proposal.ticket).is_deferred(), node.is_leader()) {
            (false, _) => proposal.since,
            (true, true) => proposal.since.max(role_since),
            (true, false) => continue,
        };
        overdue(Defect::ProposalOverdue, &proposal, since, limit)?;
    }
    Ok(())
}

/// For how long hanging disks and state machines may have blocked a quorum of the voters of `node`.
fn quorum_hang(c: &impl Cluster, node: &NodeState<'_>) -> Ns {
    let hang = |voter: &NodeId| c.find(*voter).map_or(0, |voter| voter.faults.total_hang);
    let of = |half: &[NodeId]| {
        let mut hangs: Vec<Ns> = half.iter().map(hang).collect();
        // Take the median, because a quorum can do without the voters that hang longest.
        hangs.sort_unstable();
        hangs.get(hangs.len() / 2).copied().unwrap_or(0)
    };
    of(&node.view.voters).max(of(&node.view.outgoing))
}
