//! `unsafe-change-rejected`: a leader rejects a membership change that it knows to be harmful.

use raft_core::{LogIndex, NodeId, PeerStatus};

use crate::{
    oracle::{About, Broken, Check, Cluster, Defect, NodeState},
    schedule::{Operation, strike::Demand},
    units::Ns,
};

/// The number of minimum election timeouts without a reply after which no leader may count on a
/// voter. The unit is the longest such timeout in the schedule.
const SILENT_TIMEOUTS: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct UnsafeChanges {
    /// The violation to report if the current request is accepted. It is computed in advance,
    /// because accepting a change replaces the configuration.
    if_accepted: Option<Box<Broken>>,
}

impl UnsafeChanges {
    pub(crate) fn on_requested(&mut self, cluster: &impl Cluster, n: usize, operation: &Operation) {
        self.if_accepted = keeps_quorum(cluster, n, operation).err();
    }

    pub(crate) fn on_accepted(&mut self) -> Check {
        self.if_accepted.take().map_or(Ok(()), Err)
    }
}

/// Fails if `operation` takes the vote from a responsive voter, while so many of the other voters
/// are silent or still catching up that they could not elect a leader.
fn keeps_quorum(cluster: &impl Cluster, n: usize, operation: &Operation) -> Check {
    let (Operation::Remove { member } | Operation::Demote { member }) = *operation else {
        return Ok(());
    };
    let member = NodeId(member);
    let leader = cluster.node(n);
    let NodeState { id, view, .. } = leader;
    if !cluster.demands(Demand::Reasons) || !leader.is_leader() || !view.voters.contains(&member) {
        return Ok(());
    }

    let peers = cluster.peers(n);
    let now = cluster.local_time(n);
    let status_if_replied = |node: NodeId, within: Ns| {
        let recently = |peer: &&PeerStatus| {
            peer.answered_at.is_some_and(|at| now.saturating_sub(at.0) <= within)
        };
        peers.iter().filter(recently).find(|peer| peer.peer == node)
    };

    let silence_limit = cluster.strictness().longest_election.saturating_mul(SILENT_TIMEOUTS);
    let is_silent = |node: NodeId| node != id && status_if_replied(node, silence_limit).is_none();
    let is_joining = |node: NodeId| {
        cluster.position(node).is_some_and(|at| is_catching_up(cluster, at, view.configuration))
    };
    let others = view.voters.iter().copied().filter(|voter| *voter != member);
    let lost = others.clone().filter(|voter| is_silent(*voter) || is_joining(*voter)).count();
    let remaining = others.count();

    let caught_up = |peer: &PeerStatus| peer.matched > view.configuration;
    let responsive = member == id
        || status_if_replied(member, cluster.election_timeout() / 4).is_some_and(caught_up);
    if !responsive || lost == 0 || 2 * lost < remaining {
        return Ok(());
    }

    Defect::ChangeLosesQuorum.at(
        id,
        format!(
            "{id} agreed to take the vote from {member}, although {lost} of the {remaining} \
             remaining voters are silent or cannot vote yet"
        )
        .about(&[&id, &member]),
    )
}

/// Returns whether node `n` is up and enabled, cannot vote yet, and has a non-empty log that ends
/// before the `configuration`.
fn is_catching_up(cluster: &impl Cluster, n: usize, configuration: LogIndex) -> bool {
    let node = cluster.node(n);
    let enabled = !node.faults.disabled && node.disk.hard.disabled.is_none();
    let last = node.view.last.index;
    node.up && enabled && last > LogIndex::ZERO && last < configuration && !cluster.can_vote(n)
}

/// A conditional change must not start if its expected configuration is not the current one.
pub(crate) fn on_started(cluster: &impl Cluster, n: usize, operation: &Operation) -> Check {
    match operation {
        Operation::Conditional { expect, .. } if !expect.holds() => {
            let id = cluster.node(n).id;
            let index = cluster.node(n).view.configuration;
            Defect::PreconditionIgnored.at(
                id,
                format!(
                    "{id} started a conditional membership change whose expectation ({}) \
                     is false; its configuration is now at index {index}",
                    crate::plain::words(&expect)
                )
                .about(&[&id, &index]),
            )
        }
        _ => Ok(()),
    }
}
