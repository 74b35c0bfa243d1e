//! Who was in touch with whom, and when, by true time.
//!
//! A promise to a leader and the age of a local answer both begin with a message that was heard,
//! and nobody in the cluster knows when it was sent but its sender, by a clock that may be wrong.
//! The simulator knows both ends: for each round of a leader the moment its first message to a peer
//! left, and for each node the moment a leader last reached it. Thesis §6.4.1: promises are counted
//! from when the leader spoke.

use std::collections::VecDeque;

use raft_core::{Role, Term};

use super::mirrors::{Mirrors, NODES_MAX};
use crate::{
    collections::FixedMap,
    process::{MessageKind, MessageLabel},
    units::Ns,
};

/// Arithmetic of clocks is in whole nanoseconds: comparisons give way by so many.
pub(super) const ROUNDING_NS: Ns = 8;
/// A promise cannot matter this many times its length after it was given.
const MEMORY: u64 = 16;
/// Rounds remembered of a leader that nobody promises anything.
const ROUNDS_MAX: usize = 256;
const MILLION: u128 = 1_000_000;

/// When the messages of one round to one peer began to leave.
#[derive(Clone, Copy, Debug)]
struct RoundSent {
    term: Term,
    round: u64,
    at: Ns,
}

impl RoundSent {
    /// Rounds of a leader count upwards, and its terms as well.
    const fn when(&self) -> (Term, u64) {
        (self.term, self.round)
    }
}

/// The newest thing a peer has answered of what this leader said.
#[derive(Clone, Copy, Debug)]
struct RoundReplied {
    term: Term,
    at: Ns,
}

/// What is remembered.
#[derive(Clone, Debug)]
pub(super) struct Contacts {
    /// How far each clock may be off, in millionths.
    error_ppm: u32,
    /// By slots of leader and peer, in the order of their rounds.
    spoken: FixedMap<(usize, usize), VecDeque<RoundSent>>,
    answered: FixedMap<(usize, usize), RoundReplied>,
    /// By slot: when a leader last reached it in this boot.
    reached: Vec<Option<Ns>>,
    /// By slot: when it last began to lead, or since then was in touch with a quorum of the
    /// configuration that counted for it at that moment.
    touched: Vec<Ns>,
    /// The longest promise stated so far.
    longest: Ns,
    /// Somebody numbers its rounds: without that no answer can be traced back.
    rounds: bool,
}

impl Contacts {
    pub(super) fn new(error_ppm: u32) -> Self {
        Self {
            error_ppm,
            spoken: FixedMap::default(),
            answered: FixedMap::default(),
            reached: vec![None; NODES_MAX],
            touched: vec![0; NODES_MAX],
            longest: 0,
            rounds: false,
        }
    }

    /// Whether this system says which message an answer answers.
    pub(super) const fn counts_rounds(&self) -> bool {
        self.rounds
    }

    /// A new epoch begins: what was said and heard before is nothing to it.
    pub(super) fn begin_epoch(&mut self) {
        self.spoken.clear();
        self.answered.clear();
        self.reached.fill(None);
    }

    /// The shortest true time in which a clock may show `local`.
    pub(super) fn at_least(&self, local: Ns) -> Ns {
        let true_ns = u128::from(local) * MILLION / (MILLION + u128::from(self.error_ppm));
        Ns::try_from(true_ns).unwrap_or(Ns::MAX)
    }

    /// The longest true time in which a clock may show `local`.
    pub(super) fn at_most(&self, local: Ns) -> Ns {
        let slow = MILLION.saturating_sub(u128::from(self.error_ppm)).max(1);
        Ns::try_from(u128::from(local) * MILLION / slow).unwrap_or(Ns::MAX)
    }

    /// A message left the node at `slot`.
    pub(super) fn on_sent(&mut self, slot: usize, to: usize, label: &MessageLabel, at: Ns) {
        self.longest = self.longest.max(label.promise);
        if !begins_round(label) || label.round == 0 {
            return;
        }
        self.rounds = true;
        let said = RoundSent { term: label.term, round: label.round, at };
        let spoken = self.spoken.entry((slot, to)).or_default();
        match spoken.back() {
            Some(newest) if newest.when() == said.when() => return,
            Some(newest) if newest.when() > said.when() => {
                let Err(place) = spoken.binary_search_by_key(&said.when(), RoundSent::when) else {
                    return;
                };
                spoken.insert(place, said);
            }
            _ => spoken.push_back(said),
        }
        let oldest = at.saturating_sub(self.longest.saturating_mul(MEMORY));
        while spoken.len() > ROUNDS_MAX
            && spoken.front().is_some_and(|said| self.longest == 0 || said.at < oldest)
        {
            spoken.pop_front();
        }
    }

    /// When the messages of `round` began to leave for `peer`.
    pub(super) fn spoken(&self, leader: usize, peer: usize, term: Term, round: u64) -> Option<Ns> {
        let spoken = self.spoken.get(&(leader, peer))?;
        // Nearly all answers are to the newest round.
        if let Some(newest) = spoken.back().filter(|newest| newest.when() == (term, round)) {
            return Some(newest.at);
        }
        let place = spoken.binary_search_by_key(&(term, round), RoundSent::when).ok()?;
        Some(spoken[place].at)
    }

    /// A message reached the node at `slot`.
    pub(super) fn on_delivered(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        from: usize,
        label: &MessageLabel,
        at: Ns,
    ) {
        let leads = [MessageKind::SNAPSHOT, MessageKind::TIMEOUT_NOW];
        if begins_round(label) || leads.contains(&label.kind) {
            if label.term >= mirrors.nodes[slot].term {
                self.reached[slot] = Some(at);
            }
        } else if label.kind == MessageKind::APPEND_REPLY
            && let Some(said) = self.spoken(slot, from, label.term, label.round)
        {
            let heard = RoundReplied { term: label.term, at: said };
            let newest = self.answered.entry((slot, from)).or_insert(heard);
            if newest.term < heard.term || newest.at < heard.at {
                *newest = heard;
            }
        }
    }

    /// A process started: what the one before heard is forgotten.
    pub(super) fn on_boot(&mut self, slot: usize) {
        self.reached[slot] = None;
    }

    /// The node at `slot` leads from now on.
    pub(super) fn on_elected(&mut self, slot: usize, at: Ns) {
        self.touched[slot] = at;
    }

    /// Another configuration is about to count for the node at `slot`. What a quorum of the one
    /// before had answered stays answered: above all, who decided alone was in touch until now.
    pub(super) fn on_configuration(&mut self, mirrors: &Mirrors, slot: usize, at: Ns) {
        let touch = RoleInTerm::of(mirrors, slot);
        if touch.role == Role::Leader {
            self.touched[slot] = self.touched[slot].max(self.quorum_at(mirrors, slot, touch, at));
        }
    }

    /// For how long at most the node at `slot` was out of touch, if it never understates that: a
    /// follower with a leader, a leader with a quorum; `None` if it never was in touch.
    pub(super) fn age(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        view: RoleInTerm,
        at: Ns,
    ) -> Option<Ns> {
        if view.role != Role::Leader {
            return self.reached[slot].map(|reached| at.saturating_sub(reached));
        }
        let newest = self.touched[slot].max(self.quorum_at(mirrors, slot, view, at));
        Some(at.saturating_sub(newest))
    }

    /// The newest moment of which a quorum of the leader at `slot` has answered what it said then.
    fn quorum_at(&self, mirrors: &Mirrors, slot: usize, view: RoleInTerm, at: Ns) -> Ns {
        let quorum = mirrors.nodes[slot].quorum;
        let mut moments: Vec<(Ns, u64)> = (0..mirrors.nodes.len())
            .map(|peer| match self.answered.get(&(slot, peer)) {
                _ if peer == slot => (at, 1 << peer),
                Some(heard) if heard.term == view.term => (heard.at, 1 << peer),
                _ => (0, 1 << peer),
            })
            .collect();
        moments.sort_unstable_by(|a, b| b.cmp(a));
        let mut set = 0;
        for (moment, bit) in moments {
            set |= bit;
            if quorum.is_in(set) {
                return moment;
            }
        }
        0
    }
}

/// As what a node speaks.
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
