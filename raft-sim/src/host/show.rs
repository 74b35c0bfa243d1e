//! The state of a hosted core as the oracles see it.
//!
//! A core can consider itself leader, or an entry committed, before the write that justifies this
//! is durable. The host therefore exposes new leadership and commits only after the necessary
//! writes have completed. It exposes a loss of leadership immediately.

use raft_core::{LogIndex, NodeId, Role, Term};

use super::{Status, hosted::Host};
use crate::process::{HardRecord, NodeView};

#[derive(Debug, Default)]
pub(super) struct Tracker {
    /// The exposed view, except for the fields that the host fills in from its own state.
    pub(super) view: NodeView,
    /// The term and candidate of the last vote that was written.
    voted: (Term, Option<NodeId>),
}

impl Tracker {
    pub(super) fn leads(&self) -> bool {
        self.view.role == Role::Leader
    }

    /// Initializes the view from the state with which the node starts.
    pub(super) fn boot(&mut self, status: &Status, hard: HardRecord, saved: LogIndex) {
        self.voted(hard);
        self.rest(status, hard, saved);
    }

    /// Records that `hard` is being written and that its vote belongs to its term.
    pub(super) fn voted(&mut self, hard: HardRecord) {
        self.voted = (hard.term, hard.vote);
    }

    /// Raises the exposed commit index to `index`, the index of an installed snapshot.
    pub(super) fn committed(&mut self, index: LogIndex) {
        self.view.commit = self.view.commit.max(index);
    }

    /// Shows the simulator the full status of a node that has no work left. The commit index shown
    /// is at least `saved`, the index of the newest snapshot.
    pub(super) fn rest(&mut self, status: &Status, hard: HardRecord, saved: LogIndex) {
        self.take(status, hard);
        self.view.role = status.role;
        self.view.commit = status.commit.max(saved);
        self.view.peers.clone_from(&status.peers);
        self.view.peers.sort_by_key(|peer| peer.peer);
        self.view.voters.clone_from(&status.voters);
        self.view.voters.sort_unstable();
        self.view.outgoing.clone_from(&status.outgoing);
        self.view.outgoing.sort_unstable();
        self.view.members = [&self.view.voters[..], &self.view.outgoing[..]].concat();
        self.view.members.sort_unstable();
        self.view.members.dedup();
    }

    /// Shows the simulator the status of a node that is waiting for a disk write. `settled` is the
    /// last log index that no pending write changes.
    pub(super) fn busy(&mut self, status: &Status, hard: HardRecord, settled: LogIndex) {
        // A leader may already have sent its new commit index to followers.
        if self.leads() {
            self.view.commit = self.view.commit.max(status.commit.min(settled));
        }
        let led = self.leads() && self.view.term == status.term;
        self.take(status, hard);
        self.view.role = match status.role {
            Role::Leader if !led => Role::Candidate,
            role => role,
        };
        if !led {
            self.view.peers.clear();
        }
    }

    fn take(&mut self, status: &Status, hard: HardRecord) {
        let (term, vote) = self.voted;
        self.view.term = status.term.max(hard.term);
        self.view.vote = vote.filter(|_| term == self.view.term);
        self.view.leader = status.leader;
    }

    pub(super) fn fill(&self, host: &Host, view: &mut NodeView) {
        view.clone_from(&self.view);
        view.last = host.log.last();
        view.base = host.log.base;
        view.durable = host.durable();
        view.applied = host.applied;
        view.halted = host.halted;
    }
}
