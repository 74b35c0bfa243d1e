//! A model of transactions that read and write registers, as in Elle's rw-register workload.
//!
//! Registers that are used together form one state, and a transaction is a single operation on it.
//! Linearizability is then exactly strict serializability. Registers that no transaction connects
//! are independent, so each connected group is checked as a separate key (locality, Herlihy and
//! Wing 1990). If all written values are unique, a specialized algorithm finds the order.

mod order;

use core::slice;
use std::collections::BTreeMap;

use super::cells::{Cells, TxnStep};
use crate::{hash::FixedSet, history::Operation, model::Model, quick::Quick, space::Space};

/// One read or write within a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Writes a register.
    Write {
        /// The register to write.
        key: u64,
        /// The value to write.
        value: u64,
    },
    /// Reads a register.
    Read {
        /// The register to read.
        key: u64,
    },
}

impl Step {
    /// Returns the register that this step accesses.
    #[must_use]
    pub const fn key(self) -> u64 {
        match self {
            Self::Write { key, .. } | Self::Read { key } => key,
        }
    }
}

/// A transaction, as the sequence of its steps.
pub type Call = Vec<Step>;
/// The results of a transaction's reads, in order. `None` means that the register had not been
/// written.
pub type Reply = Vec<Option<u64>>;

/// The model of transactions over registers that initially have no value.
#[derive(Clone, Debug, Default)]
pub struct RwRegister {
    /// Maps each register to the lowest-numbered register of its connected group. If the map is
    /// empty, all registers form one group.
    groups: BTreeMap<u64, u64>,
}

impl RwRegister {
    /// Creates a model that splits the registers of `history` into as many independent groups as
    /// possible.
    #[must_use]
    pub fn of(history: &[Operation<Call, Reply>]) -> Self {
        let mut groups: BTreeMap<u64, u64> = BTreeMap::new();
        for operation in history {
            let mut steps = operation.call.iter().map(|step| step.key());
            let Some(first) = steps.next() else { continue };
            let mut first = find_root(&mut groups, first);
            for key in steps {
                let other = find_root(&mut groups, key);
                let root = first.min(other);
                groups.insert(first.max(other), root);
                first = root;
            }
        }

        let keys: Vec<u64> = groups.keys().copied().collect();
        let groups = keys.into_iter().map(|key| (key, find_root(&mut groups, key))).collect();
        Self { groups }
    }
}

/// Returns the representative of `key` in a union-find forest, and compresses the path to it.
fn find_root(parents: &mut BTreeMap<u64, u64>, key: u64) -> u64 {
    let mut root = *parents.entry(key).or_insert(key);
    while parents[&root] != root {
        root = parents[&root];
    }

    let mut at = key;
    while at != root {
        at = parents.insert(at, root).unwrap_or(root);
    }
    root
}

impl Model for RwRegister {
    type Call = Call;
    type Reply = Reply;
    type State = BTreeMap<u64, u64>;
    /// The lowest-numbered register of a connected group.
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
                Step::Write { key, value } => {
                    state.insert(key, value);
                }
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

    fn may_affect(&self, write: &Call, other: &Call) -> bool {
        write.iter().any(|step| match *step {
            Step::Write { key, .. } => other.contains(&Step::Read { key }),
            Step::Read { .. } => false,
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

/// Pairs the steps of a transaction with the results of its reads.
fn steps_of(operation: &Operation<Call, Reply>) -> Vec<(u64, TxnStep<'_>)> {
    let mut seen = operation.reply.iter().flatten();
    let step = |step: &Step| match *step {
        Step::Write { key, value } => (key, TxnStep::Write(value)),
        Step::Read { key } => {
            (key, seen.next().map_or(TxnStep::ReadUnseen, |value| TxnStep::Read(value.as_slice())))
        }
    };
    operation.call.iter().map(step).collect()
}

/// Returns each register that a transaction read, with the value that it saw.
fn reads(operation: &Operation<Call, Reply>) -> impl Iterator<Item = (u64, Option<u64>)> {
    let keys = operation.call.iter().filter_map(|step| match *step {
        Step::Read { key } => Some(key),
        Step::Write { .. } => None,
    });
    keys.zip(operation.reply.iter().flatten().copied())
}
