//! The invariants that a test cluster checks.
//!
//! This file has the checks of a single node, which hold even if its peers lie.

mod requests;
mod safety;

use raft_core::{
    Changed, Instant, LogIndex, LogPosition, Node, NodeId, Output, Rejected, Role, Status, Term,
};

pub use self::requests::Requests;
pub(crate) use self::safety::{Safety, check_commit_is_durable};
use crate::{Error, server::Server};

/// The part of a node's state that is compared from one step to the next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeState {
    id: u64,
    boot: u64,
    term: Term,
    vote: Option<NodeId>,
    role: Role,
    last: LogPosition,
    durable: LogIndex,
    commit: LogIndex,
    applied: LogIndex,
}

impl NodeState {
    pub(crate) fn of(server: &Server) -> Self {
        Self { id: server.id, boot: server.next_boot, ..Self::of_node(&server.node) }
    }

    fn of_node(node: &Node) -> Self {
        Self {
            id: node.id().0,
            boot: 0,
            term: node.term(),
            vote: node.vote(),
            role: node.role(),
            last: node.last(),
            durable: node.durable(),
            commit: node.commit(),
            applied: node.applied(),
        }
    }

    /// Checks that the node can go from this state to `next` within one boot.
    pub(crate) fn check_successor(&self, next: &Self) -> Result<(), Error> {
        let id = self.id;
        if self.boot != next.boot {
            return Ok(());
        }

        for (name, old, new) in [
            ("term", self.term.0, next.term.0),
            ("commit index", self.commit.0, next.commit.0),
            ("applied index", self.applied.0, next.applied.0),
        ] {
            if new < old {
                return Err(Error::broken(
                    "monotone",
                    format!("the {name} of n{id} fell from {old} to {new}"),
                ));
            }
        }

        if self.term == next.term && self.vote.is_some() && self.vote != next.vote {
            return Err(Error::broken(
                "one-vote-per-term",
                format!(
                    "n{id} changed its vote in term {} from {:?} to {:?}",
                    self.term, self.vote, next.vote
                ),
            ));
        }
        Ok(())
    }

    /// Checks that `reported` covers the differences between this state and `next`, except a cleared
    /// vote, because a driver may look only at the parts that an accepted step reports as changed.
    pub(crate) fn check_reported(&self, next: &Self, reported: Changed) -> Result<(), Error> {
        let parts = [
            (self.term != next.term, Changed::TERM),
            (self.vote != next.vote && next.vote.is_some(), Changed::VOTE),
            (self.role != next.role, Changed::ROLE),
            (self.last != next.last, Changed::LOG),
            (self.durable != next.durable, Changed::DURABLE),
            (self.commit != next.commit, Changed::COMMIT),
            (self.applied != next.applied, Changed::APPLIED),
        ];

        match parts.iter().find(|(differs, part)| *differs && !reported.any(*part)) {
            Some((_, missing)) if self.boot == next.boot => Err(format!(
                "n{} changed from {self:?} to {next:?}, but Accepted::changed is {reported:?} and \
                 lacks {missing:?}",
                self.id
            )
            .into()),
            _ => Ok(()),
        }
    }
}

/// Checks that a node can go from `before` to `after` within one boot.
///
/// # Errors
/// Fails if the term, commit index or applied index has decreased, or if the vote has changed within
/// its term.
pub fn check_successor(before: &Node, after: &Node) -> Result<(), Error> {
    NodeState::of_node(before).check_successor(&NodeState::of_node(after))
}

/// Runs the node's own consistency check.
pub(crate) fn consistent(node: &Node) -> Result<(), Error> {
    node.check().map_err(|violation| {
        format!("Node::check failed: {violation}; status: {}", node.status()).into()
    })
}

/// Checks that a rejected input changed nothing in the node except counters, its time and its lease.
pub(crate) fn unchanged(before: &Node, after: &Node, now: Instant) -> Result<(), Error> {
    let old = before.status();
    let mut new = after.status();

    // A lease read that is rejected because the clock went back revokes the lease on purpose.
    let lease_rejections = |status: &Status| {
        status.rejections.iter().copied().find(|(why, _)| *why == Rejected::LeaseUnavailable)
    };
    let may_revoke = new.clock_regressions != old.clock_regressions
        && lease_rejections(&new) != lease_rejections(&old);

    new.rejections.clone_from(&old.rejections);
    new.clock_regressions = old.clock_regressions;
    // A lease expires through the passage of time alone.
    new.lease = old.lease;
    new.now = old.now;

    let changed = if old != new {
        format!("its status changed from {old:?} to {new:?}")
    } else if before.deadline() != after.deadline() {
        format!("its deadline moved from {:?} to {:?}", before.deadline(), after.deadline())
    } else if !may_revoke && before.semantic_digest(now) != after.semantic_digest(now) {
        "its semantic digest changed".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::broken("nothing-lost", format!("{} rejected an input, but {changed}", after.id())))
}

/// Checks that a node may emit `output` now.
pub(crate) fn allowed_output(server: &Server, output: &Output) -> Result<(), Error> {
    let Server { id, node, disk, .. } = server;
    let halted = server.halted.is_some() && node.halted().is_some();

    match output {
        // A halted node still explains why it rejects an input.
        Output::Note(_) => Ok(()),
        _ if halted => {
            Err(Error::broken("nothing-lost", format!("n{id} emitted {output:?} after it halted")))
        }
        Output::Send(envelope) if envelope.term > disk.hard.term => Err(Error::broken(
            "persist-before-send",
            format!(
                "n{id} sent a message in term {}, but its durable term is {}",
                envelope.term, disk.hard.term
            ),
        )),
        Output::Send(envelope) if envelope.term != node.term() && !server.late_polls => {
            Err(format!(
                "n{id} sent a message in term {}, but is in term {}",
                envelope.term,
                node.term()
            )
            .into())
        }
        _ => Ok(()),
    }
}
