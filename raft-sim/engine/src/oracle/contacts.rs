//! Tracks, in simulated time, when leaders and followers were last in contact.
//!
//! Vote promises and the staleness of local reads are both measured from a message. Only the sender
//! knows when that message was sent, and only by its own drifting clock. The simulator knows the
//! true times: it records when each round of a leader was first sent to each peer, and when each
//! node last received a message from a leader. Thesis §6.4.1 measures promises from the time of
//! sending.

use std::collections::VecDeque;

use raft_core::{Role, Term};

use super::mirrors::{Mirrors, NODES_MAX};
use crate::{
    collections::FixedMap,
    process::{MessageKind, MessageLabel},
    units::Ns,
};

/// The tolerance of time comparisons, in nanoseconds, which absorbs rounding in clock arithmetic.
pub(super) const ROUNDING_NS: Ns = 8;
/// How long the send time of a heartbeat round is remembered, as a multiple of the time for which
/// followers promise not to elect another leader.
const RETAINED_PROMISES: u64 = 16;
/// The number of recent heartbeat rounds per peer whose send times are always remembered, even if
/// leases are not in use.
const ROUNDS_RETAINED: usize = 256;
const MILLION: u128 = 1_000_000;

/// The time at which a leader sent the first message of one round to one peer.
#[derive(Clone, Copy, Debug)]
struct RoundSent {
    term: Term,
    round: u64,
    at: Ns,
}

impl RoundSent {
    /// Returns the sort key of the round, which is its term and its number.
    const fn key(&self) -> (Term, u64) {
        (self.term, self.round)
    }
}

/// The term and send time of the latest round to which a peer has replied.
#[derive(Clone, Copy, Debug)]
struct RoundReplied {
    term: Term,
    at: Ns,
}

/// The contact times between all nodes.
#[derive(Clone, Debug)]
pub(super) struct Contacts {
    /// The maximum drift of any clock, in parts per million.
    error_ppm: u32,
    /// The heartbeat rounds that were sent, in order, keyed by the node indexes of the leader and
    /// the peer.
    sent: FixedMap<(usize, usize), VecDeque<RoundSent>>,
    replied: FixedMap<(usize, usize), RoundReplied>,
    /// For each node, the last time since its latest start at which it received a message from a leader
    /// of its own or a later term.
    leader_contact: Vec<Option<Ns>>,
    /// For each node, the time at which it became leader or, if later, its last quorum contact
    /// under an earlier configuration.
    quorum_contact: Vec<Ns>,
    /// The longest time for which any node has so far promised not to elect another leader.
    longest_promise: Ns,
    /// Whether the implementation numbers its rounds. Without round numbers, replies cannot be
    /// matched to requests.
    has_rounds: bool,
}

impl Contacts {
    pub(super) fn new(error_ppm: u32) -> Self {
        Self {
            error_ppm,
            sent: FixedMap::default(),
            replied: FixedMap::default(),
            leader_contact: vec![None; NODES_MAX],
            quorum_contact: vec![0; NODES_MAX],
            longest_promise: 0,
            has_rounds: false,
        }
    }

    /// Returns whether the implementation numbers its rounds, so that replies can be matched to
    /// requests.
    pub(super) const fn counts_rounds(&self) -> bool {
        self.has_rounds
    }

    /// Forgets all contacts between nodes when the cluster is forcibly recovered after losing its
    /// majority.
    pub(super) fn begin_epoch(&mut self) {
        self.sent.clear();
        self.replied.clear();
        self.leader_contact.fill(None);
    }

    /// Returns the shortest true duration that a drifting clock can measure as `local`.
    pub(super) fn at_least(&self, local: Ns) -> Ns {
        let true_ns = u128::from(local) * MILLION / (MILLION + u128::from(self.error_ppm));
        Ns::try_from(true_ns).unwrap_or(Ns::MAX)
    }

    /// Returns the longest true duration that a drifting clock can measure as `local`.
    pub(super) fn at_most(&self, local: Ns) -> Ns {
        let slow = MILLION.saturating_sub(u128::from(self.error_ppm)).max(1);
        Ns::try_from(u128::from(local) * MILLION / slow).unwrap_or(Ns::MAX)
    }

    /// Records that the node with index `slot` sent a message to the node with index `to`.
    pub(super) fn on_sent(&mut self, slot: usize, to: usize, label: &MessageLabel, at: Ns) {
        self.longest_promise = self.longest_promise.max(label.promise);
        if !begins_round(label) || label.round == 0 {
            return;
        }
        self.has_rounds = true;

        let sent = RoundSent { term: label.term, round: label.round, at };
        let rounds = self.sent.entry((slot, to)).or_default();
        match rounds.back() {
            Some(newest) if newest.key() == sent.key() => return,
            Some(newest) if newest.key() > sent.key() => {
                let Err(index) = rounds.binary_search_by_key(&sent.key(), RoundSent::key) else {
                    return;
                };
                rounds.insert(index, sent);
            }
            _ => rounds.push_back(sent),
        }

        let oldest = at.saturating_sub(self.longest_promise.saturating_mul(RETAINED_PROMISES));
        while rounds.len() > ROUNDS_RETAINED
            && rounds.front().is_some_and(|sent| self.longest_promise == 0 || sent.at < oldest)
        {
            rounds.pop_front();
        }
    }

    /// Returns the time at which `leader` first sent a message of `round` to `peer`, if that is
    /// still known.
    pub(super) fn sent_at(&self, leader: usize, peer: usize, term: Term, round: u64) -> Option<Ns> {
        let rounds = self.sent.get(&(leader, peer))?;
        // Check the latest round first, because nearly all replies belong to it.
        if let Some(newest) = rounds.back().filter(|newest| newest.key() == (term, round)) {
            return Some(newest.at);
        }

        let index = rounds.binary_search_by_key(&(term, round), RoundSent::key).ok()?;
        Some(rounds[index].at)
    }

    /// Returns the time from [`Self::sent_at`] or, if the round has been forgotten, the time of the
    /// oldest remembered round of its term, which is an upper bound. Ignoring the reply to such a
    /// round would blame a leader that reports its contact correctly.
    fn sent_no_later_than(&self, leader: usize, peer: usize, term: Term, round: u64) -> Option<Ns> {
        self.sent_at(leader, peer, term, round).or_else(|| {
            let full =
                self.sent.get(&(leader, peer)).filter(|rounds| rounds.len() >= ROUNDS_RETAINED)?;
            let oldest = full.front()?;
            (oldest.term == term && (1..oldest.round).contains(&round)).then_some(oldest.at)
        })
    }

    /// Records that the node with index `slot` received a message from the node with index `from`.
    pub(super) fn on_delivered(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        from: usize,
        label: &MessageLabel,
        at: Ns,
    ) {
        let from_leader = [MessageKind::SNAPSHOT, MessageKind::TIMEOUT_NOW];
        if begins_round(label) || from_leader.contains(&label.kind) {
            if label.term >= mirrors.nodes[slot].term {
                self.leader_contact[slot] = Some(at);
            }
        } else if label.kind == MessageKind::APPEND_REPLY
            && let Some(sent_at) = self.sent_no_later_than(slot, from, label.term, label.round)
        {
            let reply = RoundReplied { term: label.term, at: sent_at };
            let newest = self.replied.entry((slot, from)).or_insert(reply);
            if newest.term < reply.term || newest.at < reply.at {
                *newest = reply;
            }
        }
    }

    /// Forgets the last leader contact of the node at `slot`, which has restarted.
    pub(super) fn on_boot(&mut self, slot: usize) {
        self.leader_contact[slot] = None;
    }

    /// Records that the node at `slot` became leader at time `at`.
    pub(super) fn on_elected(&mut self, slot: usize, at: Ns) {
        self.quorum_contact[slot] = at;
    }

    /// Saves a leader's last quorum contact before its configuration changes. Contact under the old
    /// configuration stays valid: for example, a sole voter was in contact with a quorum until now.
    pub(super) fn on_configuration(&mut self, mirrors: &Mirrors, slot: usize, at: Ns) {
        let state = RoleInTerm::of(mirrors, slot);
        if state.role == Role::Leader {
            self.quorum_contact[slot] =
                self.quorum_contact[slot].max(self.quorum_at(mirrors, slot, state, at));
        }
    }

    /// Returns the time since the node at `slot` was last in contact with a leader or, if it is
    /// leader, with a quorum. Returns `None` if no such contact is on record.
    pub(super) fn age(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        state: RoleInTerm,
        at: Ns,
    ) -> Option<Ns> {
        if state.role != Role::Leader {
            return self.leader_contact[slot]
                .map(|leader_contact| at.saturating_sub(leader_contact));
        }

        let newest = self.quorum_contact[slot].max(self.quorum_at(mirrors, slot, state, at));
        Some(at.saturating_sub(newest))
    }

    /// Returns the latest time such that a quorum has replied to messages that the leader at `slot`
    /// sent at or after that time.
    fn quorum_at(&self, mirrors: &Mirrors, slot: usize, state: RoleInTerm, at: Ns) -> Ns {
        let quorum = mirrors.nodes[slot].quorum;
        let last_contact = |peer: usize| match self.replied.get(&(slot, peer)) {
            _ if peer == slot => at,
            Some(reply) if reply.term == state.term => reply.at,
            _ => 0,
        };
        let mut contacts: Vec<(Ns, usize)> =
            (0..mirrors.nodes.len()).map(|peer| (last_contact(peer), peer)).collect();
        contacts.sort_unstable_by(|a, b| b.cmp(a));

        // Add the nodes, most recent contact first, until they form a quorum.
        let mut set = 0_u64;
        for (time, peer) in contacts {
            set |= 1 << peer;
            if quorum.is_in(set) {
                return time;
            }
        }
        0
    }
}

/// A node's role together with its term.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoleInTerm {
    pub(super) role: Role,
    pub(super) term: Term,
}

impl RoleInTerm {
    pub(super) fn of(mirrors: &Mirrors, slot: usize) -> Self {
        let node = &mirrors.nodes[slot];
        Self { role: node.role, term: node.term }
    }
}

fn begins_round(label: &MessageLabel) -> bool {
    matches!(label.kind, MessageKind::APPEND | MessageKind::HEARTBEAT | MessageKind::INSTALL_META)
}
