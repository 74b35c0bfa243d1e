//! Precomputed tables that describe a history to the search.
//!
//! They hold what the search looks up repeatedly: the order of the returns, the slot that each
//! operation occupies while it is pending, and the groups of equivalent unknown-outcome operations.
//! The slots follow just-in-time linearization (Lowe 2017).

use super::Lookahead;
use crate::{
    history::Operation,
    planted::{Mistake, planted},
    space::{ClassId, ROOT, Space, Traits},
};

/// The index that stands for no operation, slot, group or return.
pub(super) const NONE: u32 = u32::MAX;
/// The flag bit that marks a search candidate as an operation with an unknown outcome. The
/// remaining bits identify its group of equivalent operations.
pub(super) const UNKNOWN: u32 = 1 << 31;

/// An operation that returned a reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct CompletedOp {
    pub(super) position: u32,
    pub(super) class: ClassId,
    pub(super) slot: u32,
    /// The rank of its return among all returns.
    pub(super) rank: u32,
}

/// The return of the completed operation with the number `op`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Return {
    time: u64,
    op: u32,
}

/// A group of equivalent operations with an unknown outcome.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) class: ClassId,
    /// The operations, in order of invocation.
    pub(super) members: Vec<Member>,
}

/// An operation with an unknown outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    pub(super) position: u32,
    /// The rank of the first return after the operation's invocation.
    pub(super) available_from: u32,
}

/// One key's history, preprocessed for the search.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) known: Vec<CompletedOp>,
    /// The completed operations, in order of return.
    pub(super) returns: Vec<u32>,
    /// For each return, the number of completed operations that were invoked before it.
    pub(super) entered: Vec<u32>,
    pub(super) groups: Vec<Group>,
    /// The maximum number of completed operations that are pending at the same time.
    pub(super) slots: usize,
    pub(super) traits: Vec<Traits>,
    /// For each class, the branch that it needs if it is a read. Used by rules 6 and 7.
    pub(super) needs: Vec<Option<u32>>,
    /// For each class, the branch that it leads into. Used by rules 6 and 7.
    pub(super) supplies: Vec<Option<u32>>,
    /// The class of the operation at each position.
    pub(super) class_of: Vec<ClassId>,
    /// The group of unknown-outcome operations for each class.
    pub(super) group_of: Vec<u32>,
    /// For each branch, the rank of the first return before which an unknown-outcome operation that
    /// jumps into it is available.
    jump_from: Vec<u32>,
    /// The rank of the first return before which any unknown-outcome jump is available.
    jump_from_any: u32,
    bytes: u64,
}

impl Layout {
    /// Preprocesses `history`. Without `lookahead`, no write counts as dead.
    pub(super) fn new<C, R>(
        history: &[&Operation<C, R>],
        space: &dyn Space,
        lookahead: Lookahead,
    ) -> Self {
        let traits_of = |class| {
            let traits = space.traits(class);
            Traits { dead: traits.dead && lookahead == Lookahead::On, ..traits }
        };
        let classes = 0..space.classes() as ClassId;
        let mut layout = Self {
            known: Vec::with_capacity(history.len()),
            returns: Vec::new(),
            entered: Vec::with_capacity(history.len() + 1),
            groups: Vec::new(),
            slots: 0,
            traits: classes.clone().map(traits_of).collect(),
            needs: classes.clone().map(|class| space.needs(class)).collect(),
            supplies: classes.map(|class| space.supplies(class)).collect(),
            class_of: (0..history.len()).map(|position| space.class(position)).collect(),
            group_of: vec![NONE; space.classes()],
            jump_from: vec![NONE; space.branches()],
            jump_from_any: NONE,
            bytes: 0,
        };

        let mut returns = Vec::with_capacity(history.len());
        for (position, operation) in (0..).zip(history) {
            if let Some(time) = operation.returned {
                let class = layout.class_of[position as usize];
                returns.push(Return { time, op: layout.known.len() as u32 });
                layout.known.push(CompletedOp { position, class, slot: NONE, rank: NONE });
            }
        }
        returns.sort_unstable();

        layout.assign_slots(history, &returns);
        layout.group_unknown(history, &returns);
        layout.index_jumps();
        layout.returns = returns.into_iter().map(|Return { op, .. }| op).collect();
        layout.bytes = layout.estimate_bytes();
        layout
    }

    /// Gives each completed operation its rank, and a slot for as long as it is pending.
    fn assign_slots<C, R>(&mut self, history: &[&Operation<C, R>], returns: &[Return]) {
        let mut free = Vec::new();
        let mut next = 0;

        for (rank, &Return { time, op }) in returns.iter().enumerate() {
            while let Some(entering) = self.known.get_mut(next)
                && history[entering.position as usize].invoked < time
            {
                if let Some(slot) = free.pop() {
                    entering.slot = slot;
                } else {
                    entering.slot = self.slots as u32;
                    self.slots += 1;
                }
                next += 1;
            }
            self.entered.push(next as u32);

            let returning = &mut self.known[op as usize];
            returning.rank = rank as u32;
            free.push(returning.slot);
        }
        self.entered.push(next as u32);
    }

    /// Groups by class the operations with an unknown outcome on which a reply may depend.
    fn group_unknown<C, R>(&mut self, history: &[&Operation<C, R>], returns: &[Return]) {
        for (position, operation) in history.iter().enumerate() {
            let class = self.class_of[position];
            let traits = self.traits[class as usize];
            if operation.returned.is_some() || traits.read || traits.dead {
                continue;
            }

            let from = returns.partition_point(|other| other.time < operation.invoked);
            if from == returns.len() {
                // No operation returns after this one is invoked, so no reply can depend on it.
                continue;
            }

            let group = &mut self.group_of[class as usize];
            if *group == NONE {
                *group = self.groups.len() as u32;
                self.groups.push(Group { class, members: Vec::new() });
            }
            let member = Member { position: position as u32, available_from: from as u32 };
            self.groups[*group as usize].members.push(member);
        }
    }

    /// Fills `jump_from` and `jump_from_any` from the groups.
    fn index_jumps(&mut self) {
        for Group { class, members } in &self.groups {
            if !self.traits[*class as usize].jumps {
                continue;
            }

            let from = members[0].available_from;
            self.jump_from_any = self.jump_from_any.min(from);
            if let Some(branch) = self.supplies[*class as usize] {
                let earliest = &mut self.jump_from[branch as usize];
                *earliest = from.min(*earliest);
            }
        }
    }

    fn estimate_bytes(&self) -> u64 {
        let completed = self.known.len() * (size_of::<CompletedOp>() + 8);
        let members: usize = self.groups.iter().map(|group| group.members.len() + 4).sum();
        let classes = self.traits.len() * (size_of::<Traits>() + 24) + self.class_of.len() * 4;
        (completed + members * size_of::<Member>() + classes) as u64
    }

    /// Returns the rank of the first return before which an unknown-outcome operation is available
    /// that could make a read of `class` reachable, or `u32::MAX` if there is none.
    ///
    /// Such an operation leads either into the read's own branch or to the root, from which every
    /// branch can grow.
    pub(super) fn unknown_jump(&self, class: ClassId) -> u32 {
        match self.needs[class as usize] {
            Some(branch) if planted(Mistake::RootForgotten) => self.jump_from[branch as usize],
            Some(branch) => self.jump_from[branch as usize].min(self.jump_from[ROOT as usize]),
            None => self.jump_from_any,
        }
    }

    /// Returns the class of the candidate encoded in `code`.
    pub(super) fn class(&self, code: u32) -> ClassId {
        if code & UNKNOWN == 0 {
            self.known[code as usize].class
        } else {
            self.groups[(code & !UNKNOWN) as usize].class
        }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }
}
