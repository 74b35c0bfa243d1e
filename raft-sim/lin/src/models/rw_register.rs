//! Transactions that read and write registers.
//!
//! All registers that are used together are one state, and a transaction is one operation on it: an
//! order that respects real time is then exactly strict serializability. Registers that no
//! transaction connects do not affect each other, so each group of connected ones is a key of its
//! own (Herlihy and Wing 1990, locality). Where every write has a value of its own, `order.rs` finds
//! the order. The shape of histories is that of Elle's rw-register.

mod order;

use core::slice;
use std::collections::BTreeMap;

use super::cells::{Cells, TxnStep};
use crate::{hash::FixedSet, history::Operation, model::Model, quick::Quick, space::Space};

/// One step of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Write a register.
    Write {
        /// Which register.
        key: u64,
        /// What.
        value: u64,
    },
    /// Read a register.
    Read {
        /// Which register.
        key: u64,
    },
}

impl Step {
    /// The register it is about.
    #[must_use]
    pub const fn key(self) -> u64 {
        match self {
            Self::Write { key, .. } | Self::Read { key } => key,
        }
    }
}

/// A transaction.
pub type Call = Vec<Step>;
/// What its reads saw, in their order; `None`: nothing was written yet.
pub type Reply = Vec<Option<u64>>;

/// The model; registers start without a value.
#[derive(Clone, Debug, Default)]
pub struct RwRegister {
    /// The first register of each one's group; without groups all are together.
    groups: BTreeMap<u64, u64>,
}

impl RwRegister {
    /// The one that splits `history` best.
    #[must_use]
    pub fn of(history: &[Operation<Call, Reply>]) -> Self {
        let mut groups: BTreeMap<u64, u64> = BTreeMap::new();
        let root = |groups: &mut BTreeMap<u64, u64>, key: u64| {
            let mut root = *groups.entry(key).or_insert(key);
            while groups[&root] != root {
                root = groups[&root];
            }
            // The way is short for whoever comes next.
            let mut at = key;
            while at != root {
                at = groups.insert(at, root).unwrap_or(root);
            }
            root
        };
        for operation in history {
            let mut steps = operation.call.iter().map(|step| step.key());
            let Some(first) = steps.next() else { continue };
            let mut first = root(&mut groups, first);
            for key in steps {
                let other = root(&mut groups, key);
                let (least, most) = (first.min(other), first.max(other));
                groups.insert(most, least);
                first = least;
            }
        }
        let keys: Vec<u64> = groups.keys().copied().collect();
        let groups = keys.into_iter().map(|key| (key, root(&mut groups, key))).collect();
        Self { groups }
    }
}

impl Model for RwRegister {
    type Call = Call;
    type Reply = Reply;
    type State = BTreeMap<u64, u64>;
    /// The first register of those that are used together.
    type Key = u64;

    fn key(&self, call: &Call) -> u64 {
        call.first().and_then(|step| self.groups.get(&step.key())).copied().unwrap_or_default()
    }

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn apply(&self, state: &mut Self::State, call: &Call, reply: Option<&Reply>) -> bool {
        let mut seen = reply.map(|reply| reply.iter());
        for step in call {
            match *step {
                Step::Write { key, value } => drop(state.insert(key, value)),
                Step::Read { key } => {
                    let Some(seen) = &mut seen else { continue };
                    if seen.next() != Some(&state.get(&key).copied()) {
                        return false;
                    }
                }
            }
        }
        true
    }

    fn is_read(&self, call: &Call, _reply: Option<&Reply>) -> bool {
        call.iter().all(|step| matches!(step, Step::Read { .. }))
    }

    fn decide(&self, history: &[&Operation<Call, Reply>]) -> Quick {
        order::decide(history)
    }

    fn may_see(&self, other: &Operation<Call, Reply>, write: &Operation<Call, Reply>) -> bool {
        reads(other).any(|(key, seen)| {
            seen.is_some_and(|value| write.call.contains(&Step::Write { key, value }))
        })
    }

    fn fits(&self, call: &Call, reply: &Reply) -> bool {
        call.iter().filter(|step| matches!(step, Step::Read { .. })).count() == reply.len()
    }

    fn heap_bytes(&self, state: &Self::State) -> usize {
        state.len() * 24
    }

    fn space<'a>(&'a self, history: &[&'a Operation<Call, Reply>]) -> Box<dyn Space + 'a> {
        self.space_from(history, BTreeMap::new())
    }

    fn space_from<'a>(
        &'a self,
        history: &[&'a Operation<Call, Reply>],
        first: Self::State,
    ) -> Box<dyn Space + 'a> {
        let transactions: Vec<_> = history.iter().map(|operation| steps_of(operation)).collect();
        let first = first.iter().map(|(&key, value)| (key, slice::from_ref(value)));
        Box::new(Cells::new(&transactions, first))
    }

    fn seems_to_begin(&self, history: &[&Operation<Call, Reply>]) -> Option<(u32, Self::State)> {
        let mut first = BTreeMap::new();
        let mut clue = None;
        let written: FixedSet<Step> =
            history.iter().flat_map(|op| op.call.iter().copied()).collect();
        for (position, operation) in history.iter().enumerate() {
            for (key, seen) in reads(operation) {
                let Some(value) = seen else { continue };
                if !written.contains(&Step::Write { key, value }) && !first.contains_key(&key) {
                    first.insert(key, value);
                    clue.get_or_insert(position as u32);
                }
            }
        }
        clue.map(|clue| (clue, first))
    }
}

/// The steps of a transaction, with what its reads saw.
fn steps_of(operation: &Operation<Call, Reply>) -> Vec<(u64, TxnStep<'_>)> {
    let mut seen = operation.reply.iter().flatten();
    let step = |step: &Step| match *step {
        Step::Write { key, value } => (key, TxnStep::Write(value)),
        Step::Read { key } => {
            (key, seen.next().map_or(TxnStep::ReadUnseen, |held| TxnStep::Read(held.as_slice())))
        }
    };
    operation.call.iter().map(step).collect()
}

/// What a transaction read, and what it saw there.
fn reads(operation: &Operation<Call, Reply>) -> impl Iterator<Item = (u64, Option<u64>)> {
    let keys = operation.call.iter().filter_map(|step| match *step {
        Step::Read { key } => Some(key),
        Step::Write { .. } => None,
    });
    keys.zip(operation.reply.iter().flatten().copied())
}
