//! The state of a hosted core as the oracles see it.
//!
//! A core can consider itself leader, or an entry committed, before the write that justifies this
//! is durable. The host therefore exposes new leadership and commits only after the necessary
//! writes have completed. It exposes a loss of leadership immediately.

use raft_core::{LogIndex, NodeId, Role};

use super::{Status, hosted::Host, members::IndexedConfiguration};
use crate::process::{HardRecord, NodeView};

#[derive(Debug, Default)]
pub(super) struct ObservedState {
    /// The exposed view, except for the fields that the host fills in from its own state.
    pub(super) view: NodeView,
    /// The hard state as of the last write of a vote.
    last_vote: HardRecord,
}

impl ObservedState {
    pub(super) fn is_leader(&self) -> bool {
        self.view.role == Role::Leader
    }

    /// Initializes the view from the state with which the node starts.
    pub(super) fn boot(&mut self, status: &Status, hard: HardRecord, snapshot_index: LogIndex) {
        self.on_vote_saved(hard);
        self.on_idle(status, hard, snapshot_index);
    }

    /// Records that `hard` is being written and that its vote belongs to its term.
    pub(super) fn on_vote_saved(&mut self, hard: HardRecord) {
        self.last_vote = hard;
    }

    /// Exposes an installed snapshot up to `index`, together with the `newest` configuration in the
    /// log. The library may adopt that configuration only after further writes.
    pub(super) fn on_installed(&mut self, index: LogIndex, newest: &IndexedConfiguration) {
        self.view.commit = self.view.commit.max(index);

        // A library without membership changes reports no voters.
        if !self.view.voters.is_empty() {
            self.view.configuration = newest.index;
            self.update_voters(newest.configuration.voters(), newest.configuration.outgoing());
        }
    }

    /// Shows the simulator the full status of a node that has no work left. The commit index shown
    /// is at least `snapshot_index`, the index of the newest snapshot.
    pub(super) fn on_idle(&mut self, status: &Status, hard: HardRecord, snapshot_index: LogIndex) {
        self.update_term(status, hard);
        self.view.role = status.role;
        self.view.commit = status.commit.max(snapshot_index);
        self.view.peers.clone_from(&status.peers);
        self.view.peers.sort_by_key(|peer| peer.peer);
        self.update_voters(&status.voters, &status.outgoing);
    }

    /// Shows the simulator the status of a node that is waiting for a disk write. `settled` is the
    /// last log index that no pending write changes.
    pub(super) fn on_busy(&mut self, status: &Status, hard: HardRecord, settled: LogIndex) {
        // A leader may already have sent its new commit index to followers.
        if self.is_leader() {
            self.view.commit = self.view.commit.max(status.commit.min(settled));
        }

        let still_leads = self.is_leader() && self.view.term == status.term;
        self.update_term(status, hard);
        self.view.role = match status.role {
            Role::Leader if !still_leads => Role::Candidate,
            role => role,
        };
        if !still_leads {
            self.view.peers.clear();
        }
    }

    fn update_term(&mut self, status: &Status, hard: HardRecord) {
        let HardRecord { term, vote, .. } = self.last_vote;
        self.view.term = status.term.max(hard.term);
        self.view.vote = if term == self.view.term { vote } else { None };
        self.view.leader = status.leader;
    }

    fn update_voters(&mut self, voters: &[NodeId], outgoing: &[NodeId]) {
        voters.clone_into(&mut self.view.voters);
        self.view.voters.sort_unstable();
        outgoing.clone_into(&mut self.view.outgoing);
        self.view.outgoing.sort_unstable();

        self.view.members = [voters, outgoing].concat();
        self.view.members.sort_unstable();
        self.view.members.dedup();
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
