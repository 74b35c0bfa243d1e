//! What a strict run asks of a leader and the entries that it sends: each goes once unless it is asked
//! for again, none that the group skips, and a peer is called silent only if it was asked something.

use raft_core::{LogIndex, Role, Term};

use super::World;
use crate::{
    process::{Claim, MessageKind, MessageLabel, PeerView},
    schedule::strike::Demand,
};

/// What passed between a leader and one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fed {
    /// The leader's term and configuration: with either all begins anew.
    under: (Term, LogIndex),
    /// The last entry sent since the peer said that it lacks something, or was given up.
    sent: LogIndex,
    /// The newest round that it was asked in, and that it answered.
    asked: u64,
    answered: u64,
}

impl World<'_> {
    fn fed(&mut self, n: usize, t: usize) -> &mut Fed {
        let nodes = self.hosts.len();
        let host = &mut self.hosts[n];
        host.special.fed.resize(nodes, Fed::default());
        let (fed, under) = (&mut host.special.fed[t], (host.view.term, host.view.configuration));
        if fed.under != under {
            *fed = Fed { under, ..Fed::default() };
        }
        fed
    }

    /// Whatever node `n` has sent node `t` counts as lost.
    pub(super) fn feed_anew(&mut self, n: usize, t: usize) {
        *self.fed(n, t) = Fed::default();
    }

    /// Node `n` is about to hear an answer of node `t`.
    pub(super) fn note_answer(&mut self, n: usize, t: usize, label: &MessageLabel) {
        let fed = self.fed(n, t);
        if !matches!(label.claim, Claim::Match(_)) {
            fed.sent = LogIndex::ZERO;
        } else if label.term == fed.under.0 {
            fed.answered = fed.answered.max(label.round);
        }
    }

    /// Node `n` sends node `t` a message.
    pub(super) fn check_feeding(&mut self, n: usize, t: usize, label: &MessageLabel) {
        if self.hosts[n].view.role != Role::Leader || !self.strict.demands(Demand::Portions) {
            return;
        }
        let fed = self.fed(n, t);
        let before = *fed;
        match label.kind {
            MessageKind::INSTALL_META => (fed.asked, fed.sent) = (label.round, LogIndex::ZERO),
            MessageKind::HEARTBEAT => fed.asked = label.round,
            MessageKind::APPEND => (fed.asked, fed.sent) = (label.round, fed.sent.max(label.last)),
            _ => return,
        }
        let host = &self.hosts[n];
        let append = label.kind == MessageKind::APPEND;
        let carries = |index: LogIndex| append && (label.first..=label.last).contains(&index);
        let passed = |index: &LogIndex| {
            *index <= host.machine.applied() && !host.machine_failed && !self.recovering.has_begun()
        };
        let lacks = |peer: &PeerView| peer.peer == self.hosts[t].id && peer.matched < before.sent;
        let owed = before.sent == LogIndex::ZERO
            || before.answered < before.asked
            || host.view.peers.iter().any(lacks);
        // A probe carries one entry, and is repeated.
        if append && label.first < before.sent.min(label.last) {
            self.broken(n, "it sends entries again that nobody said were lost");
        } else if self.poison.at().iter().copied().filter(passed).any(carries) {
            self.broken(n, "it sends a command that the group has skipped");
        } else if !owed && host.special.tuning.impatient && self.calls_silent(n, t) {
            self.broken(n, "it calls a peer silent that has answered all it was asked");
        }
    }

    fn calls_silent(&self, n: usize, t: usize) -> bool {
        let mut peers = self.hosts[n].peers().into_iter();
        peers.any(|peer| peer.peer == self.hosts[t].id && peer.silent)
    }
}
