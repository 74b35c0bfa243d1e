//! Selects which operations with an unknown outcome the search tries next.
//!
//! There may be thousands of them, of which few are useful in any one state. Those that directly
//! help a pending operation become ordinary candidates. The rest are represented by one
//! placeholder, which is expanded only after all other candidates have failed.

use super::{
    Candidate, Group, Lookahead, Mask, NONE, RANK_UNKNOWN_BIT, REST, Search, UNKNOWN, base_rank,
};
use crate::{
    planted::{Mistake, planted},
    space::ClassId,
};

/// Which unknown-outcome operations count as useful.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// Only those that affect a pending operation.
    Direct,
    /// Also those that affect a pending operation through other unknown-outcome operations.
    Transitive,
}

impl<M: Mask> Search<'_, M> {
    /// Adds the unknown-outcome candidates for the current search state.
    pub(super) fn push_unknown(&mut self, awaited_class: ClassId) {
        if self.layout.groups.is_empty() {
            return;
        }
        if self.lookahead == Lookahead::Off {
            for group in 0..self.layout.groups.len() {
                self.push_group(group, awaited_class);
            }
            return;
        }

        let is_complete = self.push_helpers(Depth::Direct, awaited_class);
        if !is_complete && !self.direct_helpers_only {
            if self.layout.groups.len() <= self.groups_at_once {
                self.push_rest(awaited_class);
            } else {
                self.scratch.push(Candidate { rank: u64::MAX, code: REST, next: self.state });
            }
        }
    }

    /// Adds the unknown-outcome operations that the state space reports as useful. Returns `false`
    /// if there may be others.
    fn push_helpers(&mut self, depth: Depth, awaited_class: ClassId) -> bool {
        let deep = depth == Depth::Transitive;
        self.helpers.clear();
        let is_complete =
            self.space.helpers(self.state, &self.pending_classes, deep, &mut self.helpers);
        for at in 0..self.helpers.len() {
            let group = self.layout.group_of[self.helpers[at] as usize];
            if group != NONE {
                self.push_group(group as usize, awaited_class);
            }
        }
        is_complete
    }

    fn push_rest(&mut self, awaited_class: ClassId) {
        if planted(Mistake::OnlyHelpAtOnce) {
            return;
        }
        if !self.push_helpers(Depth::Transitive, awaited_class) {
            for group in 0..self.layout.groups.len() {
                self.push_group(group, awaited_class);
            }
        }
    }

    /// Expands the placeholder candidate of the top frame, which must be the current search state,
    /// into the remaining unknown-outcome operations.
    pub(super) fn expand_rest(&mut self) {
        let awaited = self.layout.returns[self.next_return as usize];
        self.scratch.clear();
        self.pending_classes.clear();
        self.has_dead_writes = false;
        for (slot, &op) in self.pending.iter().enumerate() {
            if op != NONE && !self.placed.has(slot as u32) {
                let class = self.layout.known[op as usize].class;
                self.pending_classes.push(class);
                self.has_dead_writes |= self.layout.traits[class as usize].dead;
            }
        }

        self.push_rest(self.layout.known[awaited as usize].class);
        self.scratch.sort_unstable();
        self.scratch.dedup();

        self.candidates.extend(self.scratch.iter().map(Candidate::without_rank));
        if let Some(frame) = self.frames.last_mut() {
            frame.candidates_end = self.candidates.len() as u32;
        }
    }

    /// Adds the next unused member of `group`, if it has been invoked and has an effect (rule 3).
    fn push_group(&mut self, group: usize, awaited_class: ClassId) {
        let Group { class, members } = &self.layout.groups[group];
        let is_available = |member: u32| {
            members
                .get(member as usize)
                .is_some_and(|member| member.available_from <= self.next_return)
        };
        // Testing the first member is cheaper than counting the used ones.
        if !is_available(0) || !is_available(self.sets.count(self.used, group)) {
            return;
        }

        let Some(next) = self.space.step(self.state, *class) else { return };
        let hides_writes = self.has_dead_writes && self.layout.traits[*class as usize].overwrites;
        if next == self.state && !hides_writes {
            return;
        }

        let enables_awaited = self.space.step(next, awaited_class).is_some();
        let rank = base_rank(enables_awaited) | (1 << RANK_UNKNOWN_BIT) | group as u64;
        self.scratch.push(Candidate { rank, code: UNKNOWN | group as u32, next });
    }
}
