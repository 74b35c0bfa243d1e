//! Follows a replica that has started from a rolled-back directory.
//!
//! Nothing in such a directory shows the loss, so only a leader's reminder can stop the replica. The
//! oracles of Raft take the replica for down meanwhile, and the run goes on if the reminder works.

use raft_core::{Incarnation, LogIndex, Message, Node, NodeId, Output, Role};

use super::{Event, World, damage::Damage, tapes::RecordedStep};
use crate::{
    oracle::{Phase, servers},
    runtime::{Application, fs::Disk},
    tape::{self, Replica},
    units::Ns,
};

/// A running replica that has lost durable writes, and does not know it.
pub(super) struct Suspect {
    replica: Replica,
    loss: String,
}

impl Suspect {
    pub(super) fn new(node: Node, loss: String) -> Self {
        Self { replica: Replica::new(node, tape::Disk::default()), loss }
    }

    /// Repeats `steps` until the replica first counts towards a quorum. Returns the node that counts it.
    pub(super) fn follow(&mut self, steps: Vec<RecordedStep>) -> Option<NodeId> {
        for step in steps {
            let outputs = step.repeat_on(&mut self.replica).outputs;
            if let Some(supported) = outputs.iter().find_map(supported_node) {
                return Some(supported);
            }

            let node = &self.replica.node;
            let has_voted_for_itself = matches!(node.role(), Role::Candidate | Role::Leader);
            if has_voted_for_itself {
                return Some(node.id());
            }
        }
        None
    }
}

fn supported_node(output: &Output) -> Option<NodeId> {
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
    /// Copies the directory on `host`, in order to put the copy back after `age_ns`.
    pub(super) fn copy_directory(&mut self, host: usize, age_ns: Ns) -> bool {
        let server = &self.servers[host];
        if server.damage.is_some() || server.is_being_repaired {
            return false;
        }
        let Some(incarnation) = server.incarnation else { return false };

        let last = server.node().map_or(LogIndex::ZERO, |node| node.last().index);
        let copy = OldCopy { disk: server.disk.fork(), incarnation, last };
        self.push_after(age_ns, Event::RollBack { host, copy });
        true
    }

    pub(super) fn roll_back(&mut self, host: usize, copy: OldCopy) {
        let server = &self.servers[host];
        let id = server.id;
        let is_same_disk = server.incarnation == Some(copy.incarnation) && server.damage.is_none();
        if self.phase != Some(Phase::Chaos) || !is_same_disk || !self.tolerates_loss_of(host) {
            return;
        }

        // A rollback that no leader can notice would only end the run without a verdict.
        let leader = self.leader().and_then(|leader| self.node(leader));
        let progress =
            leader.and_then(|leader| leader.peers().find(|progress| progress.peer == id));
        if progress.is_none_or(|progress| progress.matched <= copy.last) {
            return;
        }

        self.begin_event("operator", host);
        self.note(|| format!("an old copy of the directory of {id} is put back by mistake"));
        self.kill(host, 0);
        self.servers[host].disk = copy.disk;
        self.servers[host].damage = Some(Damage::hidden_rollback());
    }

    /// Ends the run, because `suspect` has taken part in the protocol for the node `supported`.
    pub(super) fn on_unnoticed_rollback(&mut self, suspect: &Suspect, supported: Option<&Node>) {
        let node = &suspect.replica.node;
        self.begin_event("stopped", node.id().0 as usize - 1);
        if let Some(leader) = supported {
            self.record(servers::check_reminder(leader, node));
        }
        self.excuse_rollback(node.id(), &suspect.loss);
    }
}
