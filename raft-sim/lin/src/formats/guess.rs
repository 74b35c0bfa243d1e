//! Guesses the initial state of one key, for each built-in model.
//!
//! The usual evidence is a value that a client observed before any operation could have written it.
//! A value that is merely duplicated or out of order is no evidence, because an initial state would
//! then excuse a real bug. The caller verifies every guess.

use core::hash::Hash;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    hash::FixedMap,
    history::Operation,
    model::Model,
    models::{bank, counter, kv, lock, queue, rw_register, set, strings, txn},
};

/// The maximum number of guesses for one key.
const GUESSES_MAX: usize = 256;

type OperationOf<M> = Operation<<M as Model>::Call, <M as Model>::Reply>;

/// A model that can guess its initial state.
pub(super) trait Guess: Model {
    /// Returns possible initial states, in the order in which to try them. `history` has the
    /// operations of one key in order of completion, followed by those with unknown outcomes.
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<Self::State>;
}

/// The time at which the first write of each value was invoked.
struct FirstWrites<V>(FixedMap<V, u64>);

impl<V: Eq + Hash> FirstWrites<V> {
    fn of<C, R, I: IntoIterator<Item = V>>(
        history: &[&Operation<C, R>],
        written: impl Fn(&Operation<C, R>) -> I,
    ) -> Self {
        let mut times = FixedMap::default();
        for operation in history {
            for value in written(operation) {
                let time = times.entry(value).or_insert(u64::MAX);
                *time = operation.invoked.min(*time);
            }
        }
        Self(times)
    }

    /// Returns whether `reader` completed before any write of `value` was invoked.
    fn is_unwritten<C, R>(&self, value: V, reader: &Operation<C, R>) -> bool {
        self.0.get(&value).is_none_or(|&invoked| reader.returned.is_none_or(|end| end < invoked))
    }
}

/// Returns the start of `list`, up to its last unwritten item.
fn unwritten_prefix(list: &[u64], is_unwritten: impl Fn(u64) -> bool) -> Option<Vec<u64>> {
    let last = list.iter().rposition(|&item| is_unwritten(item))?;
    Some(list[..=last].to_vec())
}

impl Guess for kv::Kv {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<Self::State> {
        use kv::{Call, Reply};

        // A compare-and-set from one value to another cannot be the first write to an empty key.
        let writes = FirstWrites::of(history, |operation| match operation.call {
            _ if operation.reply == Some(Reply::Swapped { ok: false }) => None,
            Call::Put { value, .. }
            | Call::Append { value, .. }
            | Call::Cas { old: None, new: value, .. } => Some(value),
            _ => None,
        });
        let overwrite = history.iter().find(|op| matches!(op.call, Call::Put { .. }));
        let overwritten_at = overwrite.and_then(|op| op.returned).unwrap_or(u64::MAX);

        let early = history.iter().filter(|operation| operation.invoked <= overwritten_at);
        let guesses = early.filter_map(|operation| {
            let seen = match (&operation.call, operation.reply.as_ref()?) {
                (_, Reply::Value { value }) => value.as_deref()?,
                (Call::Cas { old, .. }, Reply::Swapped { ok: true }) => old.as_slice(),
                _ => return None,
            };
            unwritten_prefix(seen, |value| writes.is_unwritten(value, operation))
        });
        guesses.map(Some).take(GUESSES_MAX).collect()
    }
}

impl Guess for strings::Strings {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<String> {
        use strings::{Call, Reply};

        let first_read = history.iter().find_map(|operation| match &operation.reply {
            Some(Reply::Value(seen)) => Some((seen.as_str(), operation.returned?)),
            _ => None,
        });
        let Some((mut rest, read_at)) = first_read else { return Vec::new() };

        let mut guesses = Vec::new();
        while !rest.is_empty() && guesses.len() < GUESSES_MAX {
            guesses.insert(0, rest.to_owned());
            let mut earlier = history.iter().filter(|operation| operation.invoked <= read_at);
            let shorter = earlier.find_map(|operation| match &operation.call {
                Call::Append { value, .. } if !value.is_empty() => rest.strip_suffix(value),
                Call::Put { value, .. } if value == rest => Some(""),
                _ => None,
            });
            let Some(shorter) = shorter else { return guesses };
            rest = shorter;
        }
        Vec::new()
    }
}

impl Guess for counter::Counter {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<i128> {
        let first_read = history.iter().find_map(|operation| match operation.reply {
            Some(counter::Reply::Sum(sum)) => Some((operation, sum)),
            _ => None,
        });
        let Some((read, sum)) = first_read else { return Vec::new() };

        // The sum includes every earlier addition, and any subset of the concurrent additions.
        let mut guesses = BTreeSet::from([sum]);
        for operation in
            history.iter().filter(|op| read.returned.is_some_and(|end| op.invoked <= end))
        {
            let counter::Call::Add { by, .. } = operation.call else { continue };
            let before = guesses.iter().map(|sum| sum.saturating_sub(by.into())).collect();
            if operation.op == read.op || operation.returned.is_some_and(|at| at < read.invoked) {
                guesses = before;
            } else if guesses.len() <= GUESSES_MAX / 2 {
                guesses.extend(before);
            }
        }
        guesses.into_iter().collect()
    }
}

impl Guess for set::Set {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<Self::State> {
        use set::{Call, Reply};

        let writes = FirstWrites::of(history, |operation| match operation.call {
            Call::Add { value, .. } if operation.reply != Some(Reply::Is(false)) => Some(value),
            _ => None,
        });

        let mut elements = BTreeSet::new();
        for operation in history {
            let present = match (operation.call, &operation.reply) {
                (_, Some(Reply::All(all))) => all,
                (Call::Add { value, .. }, Some(Reply::Is(false)))
                | (
                    Call::Remove { value, .. } | Call::Contains { value, .. },
                    Some(Reply::Is(true)),
                ) => &BTreeSet::from([value]),
                _ => continue,
            };
            elements.extend(present.iter().filter(|&&value| writes.is_unwritten(value, operation)));
        }
        vec![elements]
    }
}

impl Guess for queue::Queue {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<Self::State> {
        let writes = FirstWrites::of(history, |operation| match operation.call {
            queue::Call::Enqueue { value, .. } => Some(value),
            queue::Call::Dequeue { .. } => None,
        });

        let mut taken = Vec::new();
        let mut unwritten = Vec::new();
        let mut initial_length = 0;
        for operation in history {
            let Some(queue::Reply::Taken(Some(value))) = operation.reply else { continue };
            taken.push(value);
            if writes.is_unwritten(value, operation) {
                unwritten.push(value);
                initial_length = taken.len();
            }
        }

        // A value that left the queue before an initial value was probably an initial value too.
        taken.truncate(initial_length);
        vec![unwritten, taken]
    }
}

impl Guess for lock::Lock {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<Self::State> {
        let acquisition = history.iter().find(|operation| {
            matches!(operation.call, lock::Call::Acquire { .. })
                && operation.reply == Some(lock::Reply::Done)
        });
        let acquired_at = acquisition.and_then(|op| op.returned).unwrap_or(u64::MAX);

        let owners = history.iter().filter_map(|operation| match operation.call {
            lock::Call::Release { owner, .. } if operation.invoked <= acquired_at => Some(owner),
            _ => None,
        });
        // An anonymous owner explains a lock that is never released.
        owners.chain([None]).map(Some).take(GUESSES_MAX).collect()
    }
}

impl Guess for txn::ListAppend {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<Self::State> {
        let writes = FirstWrites::of(history, |operation| {
            Vec::from_iter(operation.call.iter().filter_map(|step| match *step {
                txn::Step::Append { key, value } => Some((key, value)),
                txn::Step::Read { .. } => None,
            }))
        });

        let mut lists = BTreeMap::new();
        for operation in history {
            let keys = operation.call.iter().filter_map(|step| match *step {
                txn::Step::Read { key } => Some(key),
                txn::Step::Append { .. } => None,
            });
            for (key, seen) in keys.zip(operation.reply.iter().flatten()) {
                let is_unwritten = |value| writes.is_unwritten((key, value), operation);
                lists.entry(key).or_insert_with(|| unwritten_prefix(seen, is_unwritten));
            }
        }
        vec![lists.into_iter().filter_map(|(key, list)| Some((key, list?))).collect()]
    }
}

impl Guess for rw_register::RwRegister {
    fn guesses(history: &[&OperationOf<Self>]) -> Vec<Self::State> {
        use rw_register::Step;

        let writes = FirstWrites::of(history, |operation| operation.call.clone());
        let mut registers = BTreeMap::new();
        for operation in history {
            let reads = operation.call.iter().filter(|step| matches!(step, Step::Read { .. }));
            for (read, seen) in reads.zip(operation.reply.iter().flatten()) {
                let key = read.key();
                if let Some(value) = *seen
                    && writes.is_unwritten(Step::Write { key, value }, operation)
                {
                    registers.entry(key).or_insert(value);
                }
            }
        }
        vec![registers]
    }
}

impl Guess for bank::Bank {
    /// Returns no guess, because the model infers the initial balances itself.
    fn guesses(_history: &[&OperationOf<Self>]) -> Vec<Self::State> {
        Vec::new()
    }
}
