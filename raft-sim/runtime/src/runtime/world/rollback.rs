//! Rolls a data directory back to an old copy, and tracks the replica that starts from the copy.
//!
//! The copy is consistent, so the replica cannot detect that it has lost durable writes. Only a
//! peer can: when a node connects, a server that has been the leader sends it a *reminder* of the
//! entries that the node has acknowledged. A node that lacks them treats its disk as corrupt.
//!
//! Until then the replica is a [`Suspect`], which the Raft oracles treat as down. The run continues
//! if a reminder stops the replica. It ends if the replica takes part in a quorum first, because
//! Raft then guarantees nothing.

use raft_core::{Incarnation, LogIndex, Message, Node, NodeId, Output, Role, driver::Step};

use super::{Event, World, damage::Damage, host_of};
use crate::{
    oracle::{About, Phase, servers},
    runtime::{Application, fs::Disk},
    tape::{self, Replica},
    units::Ns,
};

/// A running replica that has lost durable writes, and does not know it.
pub(super) struct Suspect {
    /// The running node, whose steps the oracles do not see.
    replica: Replica,
    /// A description of the lost writes, for the verdict of the run.
    loss: String,
}

impl Suspect {
    pub(super) fn new(node: &Node, loss: String) -> Self {
        Self { replica: Replica::of(node, tape::Disk::default()), loss }
    }

    /// Follows `steps` until the replica first takes part in a quorum: it replies to an append,
    /// grants a vote or votes for itself.
    ///
    /// Returns the leader or candidate that may count the replica towards its quorum, or `None` if
    /// no step had such an effect.
    pub(super) fn follow_until_counted(&mut self, steps: &[Step]) -> Option<NodeId> {
        for step in steps {
            self.replica.follow(step);
            if let Some(recipient) = step.outputs.iter().find_map(vote_or_append_reply_recipient) {
                return Some(recipient);
            }

            let node = &step.state;
            let has_voted_for_itself = matches!(node.role, Role::Candidate | Role::Leader);
            if has_voted_for_itself {
                return Some(node.id);
            }
        }
        None
    }
}

/// Returns the recipient of `output`, if `output` sends a granted vote or any reply to an append.
fn vote_or_append_reply_recipient(output: &Output) -> Option<NodeId> {
    let Output::Send(envelope) = output else { return None };
    match &envelope.message {
        Message::AppendReply(_) => Some(envelope.to),
        Message::VoteReply(reply) if reply.granted => Some(envelope.to),
        _ => None,
    }
}

/// A copy of a data directory, such as the snapshot of a virtual machine.
pub(super) struct OldCopy {
    disk: Disk,
    incarnation: Incarnation,
    /// The last index of the node's log in memory when the copy was made.
    last: LogIndex,
}

impl<A: Application> World<'_, A> {
    /// Copies the data directory on `host`, and schedules a rollback to the copy after `age_ns`.
    ///
    /// Returns whether the rollback was scheduled. It is not if the server has never started from
    /// its disk, has corrupt files or is being repaired.
    pub(super) fn copy_directory(&mut self, host: usize, age_ns: Ns) -> bool {
        let server = &self.servers[host];
        if server.damage.is_some() || server.is_being_repaired {
            return false;
        }
        let Some(incarnation) = server.incarnation else { return false };

        let last = server.node().map_or(LogIndex::ZERO, |node| node.last.index);
        let copy = OldCopy { disk: server.disk.fork(), incarnation, last };
        self.push_after(age_ns, Event::RollBack { host, copy });
        true
    }

    /// Kills the server on `host`, and replaces its data directory with `copy`.
    ///
    /// Does nothing unless all of these conditions hold:
    ///
    /// - Faults are still being injected.
    /// - The server still has the disk that was copied, and that disk is not corrupt.
    /// - The cluster tolerates the loss of that disk.
    /// - The leader has an acknowledgement from the server for an entry that the copy lacks.
    pub(super) fn roll_back(&mut self, host: usize, copy: OldCopy) {
        let server = &self.servers[host];
        let id = server.id;
        let is_same_disk = server.incarnation == Some(copy.incarnation) && server.damage.is_none();
        if !self.phases.is_in(Phase::Chaos) || !is_same_disk || !self.tolerates_loss_of(host) {
            return;
        }

        // A rollback that no leader can notice would only end the run without a verdict.
        let leader = self.cluster().leader_node();
        let progress =
            leader.and_then(|leader| leader.peers().find(|progress| progress.peer == id));
        if progress.is_none_or(|progress| progress.matched <= copy.last) {
            return;
        }

        self.begin_event("operator", host);
        self.note(|| {
            format!("an old copy of the directory of {id} is put back by mistake").about(&[&id])
        });
        self.kill(host, 0);
        self.servers[host].disk = copy.disk;
        self.servers[host].damage = Some(Damage::hidden_rollback());
    }

    /// Ends the run, because `suspect` has taken part in a quorum without its durable writes.
    ///
    /// `counted_by` is the node that [`Suspect::follow_until_counted`] has returned, if it is still
    /// running. The run fails if that node is a leader whose reminder should have stopped
    /// `suspect`, and is excused otherwise.
    pub(super) fn on_unnoticed_rollback(&mut self, suspect: &Suspect, counted_by: Option<&Node>) {
        let node = &suspect.replica.state;
        self.begin_event("stopped", host_of(node.id));
        if let Some(counted_by) = counted_by {
            self.record(servers::check_reminder(counted_by, node, |index| {
                suspect.replica.term_at(index)
            }));
        }
        self.excuse_rollback(node.id, &suspect.loss);
    }
}
