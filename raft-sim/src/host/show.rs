//! What a host lets others see of its core.
//!
//! A core is ahead of its host: it leads, or has committed, before the write is done that
//! makes it true. So leading and committing are shown at rest; that a core no longer leads is shown at
//! once.

use raft_core::{LogIndex, NodeId, Role, Term};

use super::{Status, hosted::Host};
use crate::process::{HardRecord, NodeView};

#[derive(Debug, Default)]
pub(super) struct Tracker {
    /// The view, without what the host knows better.
    pub(super) view: NodeView,
    /// The newest vote written, and in which term.
    voted: (Term, Option<NodeId>),
}

impl Tracker {
    pub(super) fn leads(&self) -> bool {
        self.view.role == Role::Leader
    }

    /// The node starts from this disk.
    pub(super) fn boot(&mut self, status: &Status, hard: HardRecord, saved: LogIndex) {
        self.voted(hard);
        self.rest(status, hard, saved);
    }

    /// `hard` is written with a vote of its term.
    pub(super) fn voted(&mut self, hard: HardRecord) {
        self.voted = (hard.term, hard.vote);
    }

    /// A snapshot says that everything up to `index` is committed.
    pub(super) fn committed(&mut self, index: LogIndex) {
        self.view.commit = self.view.commit.max(index);
    }

    /// The core is at rest. Whatever a snapshot of `saved` stands for is committed.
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

    /// The core waits for its disk, on which the log is settled up to `settled`.
    pub(super) fn busy(&mut self, status: &Status, hard: HardRecord, settled: LogIndex) {
        // What a leader has committed may already be on its way to others.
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
