//! Support for histories that do not begin in the model's initial state.
//!
//! For example, a test may write 0 before it starts recording, or a database may still hold data
//! from an earlier run. [`Starting`] wraps a model to give it a different initial state. That state
//! need not be known in advance: [`suspect`] infers a candidate from a reply that no operation in
//! the history can explain.

use std::collections::BTreeMap;

use super::{
    Budget, Illegal,
    cut::truncate_at,
    history::Operation,
    model::Model,
    per_key::{KeyVerdict, check_key},
    quick::Quick,
    register::{self, Access},
    space::Space,
};

/// A [`Model`] wrapper that overrides the initial state of some or all keys.
///
/// It can be used like any other model, for example with [`check_model`](super::check_model), a
/// streaming check or [`explain`](super::explain()).
///
/// # Examples
///
/// ```
/// use raft_lin::history::Operation;
/// use raft_lin::initial::Starting;
/// use raft_lin::models::counter::{Call, Counter, Reply};
/// use raft_lin::{Budget, Verdict, check_model};
///
/// // The counter was already at 100 when recording began.
/// let history = [Operation {
///     op: 0,
///     client: 0,
///     invoked: 0,
///     returned: Some(1),
///     call: Call::Read { key: 0 },
///     reply: Some(Reply::Sum(100)),
///     index: None,
/// }];
/// let model = Starting::every(Counter, 100);
/// let report = check_model(&model, &history, &Budget::default(), &mut || false).unwrap();
/// assert!(matches!(report.verdict, Verdict::Ok { .. }));
/// ```
#[derive(Clone, Debug)]
pub struct Starting<M: Model> {
    model: M,
    every: Option<M::State>,
    keys: BTreeMap<M::Key, M::State>,
}

impl<M: Model> Starting<M> {
    /// Wraps `model` so that every key begins in `state`.
    #[must_use]
    pub const fn every(model: M, state: M::State) -> Self {
        Self { model, every: Some(state), keys: BTreeMap::new() }
    }

    /// Wraps `model` so that each key in `keys` begins in the state given for it. Other keys keep
    /// the model's initial state.
    #[must_use]
    pub const fn keys(model: M, keys: BTreeMap<M::Key, M::State>) -> Self {
        Self { model, every: None, keys }
    }

    /// Returns the initial state of `key` if it differs from that of the wrapped model.
    fn overridden_state(&self, key: &M::Key) -> Option<&M::State> {
        let chosen = self.keys.get(key).or(self.every.as_ref())?;
        (*chosen != self.model.initial_of(key)).then_some(chosen)
    }
}

impl<M: Model> Model for Starting<M> {
    type Call = M::Call;
    type Reply = M::Reply;
    type State = M::State;
    type Key = M::Key;

    fn key(&self, call: &M::Call) -> M::Key {
        self.model.key(call)
    }

    fn initial(&self) -> M::State {
        self.every.clone().unwrap_or_else(|| self.model.initial())
    }

    fn initial_of(&self, key: &M::Key) -> M::State {
        let chosen = self.keys.get(key).or(self.every.as_ref());
        chosen.cloned().unwrap_or_else(|| self.model.initial_of(key))
    }

    fn apply(&self, state: &mut M::State, call: &M::Call, reply: Option<&M::Reply>) -> bool {
        self.model.apply(state, call, reply)
    }

    fn is_read(&self, call: &M::Call, reply: Option<&M::Reply>) -> bool {
        self.model.is_read(call, reply)
    }

    fn fits(&self, call: &M::Call, reply: &M::Reply) -> bool {
        self.model.fits(call, reply)
    }

    /// Reports a read of the overridden initial value as a read that observed no write. Returns
    /// `None` for a write of that same value, which would make such reads ambiguous, and for a read
    /// of the empty value, which no register write produces.
    fn access(&self, call: &M::Call, reply: Option<&M::Reply>) -> Option<Access> {
        let access = self.model.access(call, reply)?;
        let Some(first) = self.overridden_state(&self.model.key(call)) else { return Some(access) };

        let mut after = first.clone();
        let matches_initial = self.model.apply(&mut after, call, reply);
        match access {
            Access::ReadUnseen => Some(access),
            Access::Read(_) if matches_initial => Some(Access::Read(None)),
            Access::Read(Some(_)) => Some(access),
            Access::Read(None) => None,
            Access::Write(_) => (after != *first).then_some(access),
        }
    }

    fn decide(&self, history: &[&Operation<M::Call, M::Reply>]) -> Quick {
        // Model-specific algorithms assume the model's own initial state, so use the register
        // algorithm if it is overridden.
        let is_overridden = |first: &&Operation<_, _>| {
            self.overridden_state(&self.model.key(&first.call)).is_some()
        };
        if history.first().is_some_and(is_overridden) {
            register::decide(self, history)
        } else {
            self.model.decide(history)
        }
    }

    fn refute(&self, history: &[&Operation<M::Call, M::Reply>]) -> Option<Vec<u32>> {
        // The invariants may assume the model's own initial state.
        if self.overridden_state(&self.model.key(&history.first()?.call)).is_some() {
            return None;
        }
        self.model.refute(history)
    }

    fn heap_bytes(&self, state: &M::State) -> usize {
        self.model.heap_bytes(state)
    }

    fn may_see(
        &self,
        other: &Operation<M::Call, M::Reply>,
        write: &Operation<M::Call, M::Reply>,
    ) -> bool {
        self.model.may_see(other, write)
    }

    fn may_affect(&self, write: &M::Call, other: &M::Call) -> bool {
        self.model.may_affect(write, other)
    }

    fn space<'a>(&'a self, history: &[&'a Operation<M::Call, M::Reply>]) -> Box<dyn Space + 'a> {
        self.model.space_from(history, initial_state(self, history))
    }

    fn space_from<'a>(
        &'a self,
        history: &[&'a Operation<M::Call, M::Reply>],
        first: M::State,
    ) -> Box<dyn Space + 'a> {
        self.model.space_from(history, first)
    }

    fn space_behind<'a>(
        &'a self,
        window: &[&'a Operation<M::Call, M::Reply>],
        before: &[&'a Operation<M::Call, M::Reply>],
        first: M::State,
    ) -> Box<dyn Space + 'a> {
        self.model.space_behind(window, before, first)
    }

    fn seems_to_begin(&self, history: &[&Operation<M::Call, M::Reply>]) -> Option<(u32, M::State)> {
        self.model.seems_to_begin(history)
    }

    fn shows(&self, call: &M::Call, reply: &M::Reply) -> Option<M::State> {
        self.model.shows(call, reply)
    }
}

/// Returns the initial state of the key that all operations in `history` belong to.
pub(super) fn initial_state<M: Model + ?Sized>(
    model: &M,
    history: &[&Operation<M::Call, M::Reply>],
) -> M::State {
    history
        .first()
        .map_or_else(|| model.initial(), |operation| model.initial_of(&model.key(&operation.call)))
}

/// An alternative initial state that may explain an apparent violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspicion<S> {
    /// The id of the operation whose reply shows a value that no operation on its key produced.
    pub op: u64,
    /// The initial state that the key must have had for that reply to be correct.
    pub first: S,
    /// Whether the key's whole history is linearizable from that initial state. This is also
    /// `false` if the budget ran out.
    pub settles: bool,
}

/// Checks whether a different initial state could explain the violation `illegal`.
///
/// Looks for a reply on the affected key that shows a value which no operation produced, but which
/// would be correct if the key had begun with that value. Returns `None` if there is no such reply,
/// or if the history up to it is not shown to be linearizable from that value.
pub fn suspect<M: Model + Clone>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Suspicion<M::State>> {
    let stuck = history.iter().find(|operation| operation.op == illegal.stuck)?;
    let key = model.key(&stuck.call);
    let mut part: Vec<&Operation<_, _>> =
        history.iter().filter(|operation| model.key(&operation.call) == key).collect();
    part.sort_by_key(|operation| operation.invoked);

    let (position, first) = model.seems_to_begin(&part)?;
    let clue = part[position as usize];
    let starting = Starting::every(model.clone(), first.clone());
    let mut is_valid_until = |at: u64| {
        let mut pending = Vec::new();
        let result =
            check_key(&starting, &key, &truncate_at(&part, at, &mut pending), budget, stop);
        matches!(result.verdict, KeyVerdict::Legal)
    };

    // The history must be linearizable up to that reply. Otherwise the value appeared partway
    // through and was not the initial state.
    if !is_valid_until(clue.returned?) {
        return None;
    }
    Some(Suspicion { op: clue.op, first, settles: is_valid_until(u64::MAX) })
}

#[cfg(all(test, feature = "formats"))]
mod tests {
    use super::*;
    use crate::{
        Verdict, check_model,
        generate::Dice,
        models::{
            counter::{self, Counter},
            kv::{Call, Kv, Reply},
            strings::{self, Strings},
        },
        reference,
        tests::short_and_long,
    };

    /// Builds a history in which the operations run one after another.
    fn sequential<C, R>(calls: impl IntoIterator<Item = (C, R)>) -> Vec<Operation<C, R>> {
        let operation = |(op, (call, reply)): (usize, (C, R))| {
            let op = op as u64;
            let invoked = op * 2;
            Operation {
                op,
                client: op,
                invoked,
                returned: Some(invoked + 1),
                call,
                reply: Some(reply),
                index: None,
            }
        };
        calls.into_iter().enumerate().map(operation).collect()
    }

    fn suspected<M: Model + Clone>(
        model: &M,
        history: &[Operation<M::Call, M::Reply>],
    ) -> Option<(u64, M::State, bool)> {
        let budget = Budget::default();
        let report = check_model(model, history, &budget, &mut || false).unwrap();
        let Verdict::Illegal(illegal) = report.verdict else { panic!("{report:?}") };
        let found = suspect(model, history, &illegal, &budget, &mut || false)?;
        Some((found.op, found.first, found.settles))
    }

    #[test]
    fn an_unwritten_value_may_be_the_initial_value() {
        let get = |value| (Call::Get { key: 0 }, Reply::Value { value: Some(vec![value]) });
        let put = |value| (Call::Put { key: 0, value }, Reply::Done);
        let swap =
            |old, new| (Call::Cas { key: 0, old: Some(old), new }, Reply::Swapped { ok: true });
        let first = Some(vec![0]);
        let expected = |op, settles| Some((op, first.clone(), settles));

        assert_eq!(suspected(&Kv, &sequential([get(0), put(1), get(1)])), expected(0, true));
        assert_eq!(suspected(&Kv, &sequential([swap(0, 1), get(1)])), expected(0, true));
        assert_eq!(suspected(&Kv, &sequential([get(0), put(1), get(0)])), expected(0, false));
        assert_eq!(suspected(&Kv, &sequential([put(1), get(0)])), None, "out of nowhere");
        assert_eq!(suspected(&Kv, &sequential([put(1), put(2), get(1)])), None, "was written");
    }

    #[test]
    fn initial_values_of_counters_and_strings_are_inferred() {
        use counter::{Call::Add, Call::Read, Reply::Done, Reply::Sum};
        let read = |sum| (Read { key: 0 }, Sum(sum));
        let history = sequential([(Add { key: 0, by: 2 }, Done), read(102)]);
        assert_eq!(suspected(&Counter, &history), Some((1, 100, true)));

        let key = || "x".to_owned();
        let get = |value: &str| {
            (strings::Call::Get { key: key() }, strings::Reply::Value(value.to_owned()))
        };
        let append =
            (strings::Call::Append { key: key(), value: "b".into() }, strings::Reply::Done);
        let history = sequential([append, get("ab")]);
        assert_eq!(suspected(&Strings, &history), Some((1, "a".to_owned(), true)));
    }

    /// Starting with a value is equivalent to writing that value before all other operations.
    fn beginning_with_a_value_is_writing_it_first(rounds: u64) {
        let mut dice = Dice::new(31);
        let mut legal = 0;
        let mut illegal = 0;

        for round in 0..rounds {
            let history = reference::random_kv(&mut dice, 6, round % 4);
            let value = dice.below(3);
            let starting = match round % 3 {
                0 => Starting::every(Kv, Some(vec![value])),
                _ => Starting::keys(Kv, BTreeMap::from([(0, Some(vec![value]))])),
            };

            let mut written = sequential([(Call::Put { key: 0, value }, Reply::Done)]);
            written[0].op = 100;
            written.extend(history.iter().cloned().map(|operation| Operation {
                invoked: operation.invoked + 2,
                returned: operation.returned.map(|at| at + 2),
                ..operation
            }));

            let expected = reference::linearizable(&Kv, &written);
            assert_eq!(reference::compare(&starting, &history), Ok(expected), "from {value}");
            if expected { legal += 1 } else { illegal += 1 }
        }

        assert!(legal > rounds / 6 && illegal > rounds / 6, "{legal} {illegal}");
    }
    short_and_long!(beginning_with_a_value_is_writing_it_first, 6_000);
}
