//! `unsafe-change-rejected`: a leader rejects a membership change that it knows to be harmful.

use raft_core::{LogIndex, NodeId, PeerStatus};

use crate::{
    oracle::{About, Broken, Check, Cluster, Defect},
    schedule::{Operation, strike::Demand},
    units::Ns,
};

/// The number of minimum election timeouts without a reply after which no leader may count on a
/// voter.
const UNHEARD_FOR: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct UnsafeChanges {
    /// The violation to report if the current request is accepted. It is computed in advance,
    /// because accepting a change replaces the configuration.
    if_accepted: Option<Box<Broken>>,
}

impl UnsafeChanges {
    pub(crate) fn on_requested(&mut self, c: &impl Cluster, n: usize, what: &Operation) {
        self.if_accepted = keeps_quorum(c, n, what).err();
    }

    pub(crate) fn on_accepted(&mut self) -> Check {
        self.if_accepted.take().map_or(Ok(()), Err)
    }
}

/// Fails if `what` takes the vote from a responsive voter, while so many of the other voters are
/// silent or still catching up that they could not elect a leader.
fn keeps_quorum(c: &impl Cluster, n: usize, what: &Operation) -> Check {
    let (Operation::Remove { member } | Operation::Demote { member }) = *what else {
        return Ok(());
    };
    let (leader, member) = (c.node(n), NodeId(member));
    let (id, view) = (leader.id, leader.view);
    if !c.demands(Demand::Reasons) || !leader.is_leader() || !view.voters.contains(&member) {
        return Ok(());
    }
    let catching_up = |at: usize| {
        let node = c.node(at);
        let enabled = !node.faults.disabled && node.disk.hard.disabled.is_none();
        let begun = node.up && node.view.last.index > LogIndex::ZERO;
        enabled && begun && node.view.last.index < view.configuration && !c.can_vote(at)
    };
    let (peers, now) = (c.peers(n), c.local_time(n));
    let replied = |node: NodeId, within: Ns| {
        let recently = |peer: &&PeerStatus| {
            peer.answered_at.is_some_and(|at| now.saturating_sub(at.0) <= within)
        };
        peers.iter().filter(recently).find(|peer| peer.peer == node)
    };
    let long = c.strictness().longest_election.saturating_mul(UNHEARD_FOR);
    let unavailable = |node: &&NodeId| {
        **node != id && replied(**node, long).is_none()
            || c.position(**node).is_some_and(catching_up)
    };
    let caught_up = |peer: &PeerStatus| peer.matched > view.configuration;
    let responsive =
        member == id || replied(member, c.election_timeout() / 4).is_some_and(caught_up);
    let others = view.voters.iter().filter(|voter| **voter != member);
    let (lost, remaining) = (others.clone().filter(unavailable).count(), others.count());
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

/// A conditional change must not start if its expected configuration is not the current one.
pub(crate) fn on_started(c: &impl Cluster, n: usize, what: &Operation) -> Check {
    match what {
        Operation::Conditional { expect, .. } if !expect.holds() => {
            let (id, index) = (c.node(n).id, c.node(n).view.configuration);
            Defect::PreconditionIgnored.at(
                id,
                format!(
                    "{id} started a conditional membership change whose expectation ({expect:?}) \
                     is false; its configuration is now at index {index}"
                )
                .about(&[&id, &index]),
            )
        }
        _ => Ok(()),
    }
}
