//! Type erasure for models.
//!
//! The code that checks, explains and compares histories is large, and would be compiled again for
//! every model. This module represents calls and replies as indexes into one history and calls the
//! real model through dynamic dispatch, so that code is compiled once. The state space, which a
//! search queries millions of times, remains the model's own implementation.

use core::{
    any::Any,
    cell::OnceCell,
    cmp::Ordering,
    fmt::{self, Debug},
    hash::{Hash, Hasher},
};
use std::collections::BTreeMap;

use super::{
    history::Operation, model::Model, quick::Quick, register::Access, space::Space, split::Part,
    window::with_unknown_outcome,
};

/// A type-erased call or reply, identified by the index of its operation in the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpIndex {
    position: u32,
    /// An equivalence class, shared by calls (or replies) that are known to be equal.
    class: u32,
}

impl PartialEq for OpIndex {
    fn eq(&self, other: &Self) -> bool {
        self.class == other.class
    }
}

impl Eq for OpIndex {}

impl Hash for OpIndex {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.class.hash(hasher);
    }
}

/// A type-erased operation.
pub(super) type Op = Operation<OpIndex, OpIndex>;
/// An operation with the call and reply types of model `M`.
type TypedOperation<M> = Operation<<M as Model>::Call, <M as Model>::Reply>;

/// A model together with the typed history that type-erased operations refer to.
pub(super) struct BoundModel<M: Model> {
    model: M,
    history: Vec<TypedOperation<M>>,
    /// The distinct keys in sorted order.
    keys: Vec<M::Key>,
    /// For each operation, the index of its key in `keys`.
    key_of: Vec<u32>,
    /// For each operation, a lazily created copy with an unknown outcome.
    unknown_outcome: Vec<OnceCell<Box<TypedOperation<M>>>>,
}

impl<M: Model<State: 'static>> BoundModel<M> {
    pub(super) fn new(model: M, history: Vec<TypedOperation<M>>) -> Self {
        let mut numbers: BTreeMap<M::Key, u32> = BTreeMap::new();
        let mut key_of: Vec<u32> = Vec::with_capacity(history.len());
        for operation in &history {
            let next = numbers.len() as u32;
            let number = *numbers.entry(model.key(&operation.call)).or_insert(next);
            key_of.push(number);
        }

        let mut rank = vec![0; numbers.len()];
        for (position, &number) in numbers.values().enumerate() {
            rank[number as usize] = position as u32;
        }
        for number in &mut key_of {
            *number = rank[*number as usize];
        }

        let unknown_outcome = history.iter().map(|_| OnceCell::new()).collect();
        Self { model, history, keys: numbers.into_keys().collect(), key_of, unknown_outcome }
    }

    /// Returns the type-erased model for the operations from [`BoundModel::operations`].
    pub(super) fn model(&self) -> Erased<'_> {
        Erased(self)
    }

    /// Returns the typed history.
    pub(super) fn history(&self) -> &[TypedOperation<M>] {
        &self.history
    }

    /// Returns the type-erased history, in which no two calls or replies compare equal.
    pub(super) fn operations(&self) -> Vec<Op> {
        self.erase(|position| (position, position))
    }

    /// Returns the type-erased history, in which equal calls and equal replies compare equal. This
    /// takes quadratic time, so use it only for small histories.
    pub(super) fn operations_compared(&self) -> Vec<Op> {
        let history = &self.history;
        let first = |predicate: &dyn Fn(&TypedOperation<M>) -> bool| {
            history.iter().position(predicate).unwrap_or_default() as u32
        };
        self.erase(|position| {
            let operation = &history[position as usize];
            (
                first(&|other| other.call == operation.call),
                first(&|other| other.reply == operation.reply),
            )
        })
    }

    /// Erases the history. `classes` maps a position to the classes of its call and its reply.
    fn erase(&self, classes: impl Fn(u32) -> (u32, u32)) -> Vec<Op> {
        let erase = |(operation, position): (&TypedOperation<M>, u32)| {
            let (call, reply) = classes(position);
            Operation {
                op: operation.op,
                client: operation.client,
                invoked: operation.invoked,
                returned: operation.returned,
                call: OpIndex { position, class: call },
                reply: operation.reply.is_some().then_some(OpIndex { position, class: reply }),
                index: operation.index,
            }
        };
        self.history.iter().zip(0..).map(erase).collect()
    }

    fn call(&self, at: OpIndex) -> &M::Call {
        &self.history[at.position as usize].call
    }

    fn reply(&self, at: Option<&OpIndex>) -> Option<&M::Reply> {
        self.history[at?.position as usize].reply.as_ref()
    }

    fn typed(&self, operation: &Op) -> &TypedOperation<M> {
        let position = operation.call.position as usize;
        let known = &self.history[position];
        if operation.reply.is_some() || known.reply.is_none() {
            return known;
        }
        self.unknown_outcome[position].get_or_init(|| Box::new(with_unknown_outcome(known)))
    }

    fn all_typed(&self, operations: &[&Op]) -> Part<'_, M> {
        operations.iter().map(|operation| self.typed(operation)).collect()
    }
}

/// The object-safe form of the `Model` trait.
trait DynModel {
    fn key(&self, call: OpIndex) -> u32;
    fn print_key(&self, key: u32, f: &mut fmt::Formatter<'_>) -> fmt::Result;
    fn initial(&self) -> State;
    fn initial_of(&self, key: u32) -> State;
    fn apply(&self, state: &mut State, call: OpIndex, reply: Option<&OpIndex>) -> bool;
    fn is_read(&self, call: OpIndex, reply: Option<&OpIndex>) -> bool;
    fn fits(&self, call: OpIndex, reply: OpIndex) -> bool;
    fn access(&self, call: OpIndex, reply: Option<&OpIndex>) -> Option<Access>;
    fn decide(&self, history: &[&Op]) -> Quick;
    fn refute(&self, history: &[&Op]) -> Option<Vec<u32>>;
    fn heap_bytes(&self, state: &State) -> usize;
    fn may_see(&self, other: &Op, write: &Op) -> bool;
    fn may_affect(&self, write: OpIndex, other: OpIndex) -> bool;
    fn space(&self, history: &[&Op], first: Option<State>) -> Box<dyn Space + '_>;
    fn space_behind(&self, window: &[&Op], before: &[&Op], first: State) -> Box<dyn Space + '_>;
    fn seems_to_begin(&self, history: &[&Op]) -> Option<(u32, State)>;
    fn shows(&self, call: OpIndex, reply: OpIndex) -> Option<State>;
}

impl<M: Model<State: 'static>> DynModel for BoundModel<M> {
    fn key(&self, call: OpIndex) -> u32 {
        self.key_of[call.position as usize]
    }

    fn print_key(&self, key: u32, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.keys[key as usize].fmt(f)
    }

    fn initial(&self) -> State {
        State::of(self.model.initial())
    }

    fn initial_of(&self, key: u32) -> State {
        State::of(self.model.initial_of(&self.keys[key as usize]))
    }

    fn apply(&self, state: &mut State, call: OpIndex, reply: Option<&OpIndex>) -> bool {
        self.model.apply(state.get_mut(), self.call(call), self.reply(reply))
    }

    fn is_read(&self, call: OpIndex, reply: Option<&OpIndex>) -> bool {
        self.model.is_read(self.call(call), self.reply(reply))
    }

    fn fits(&self, call: OpIndex, reply: OpIndex) -> bool {
        let reply = self.reply(Some(&reply));
        reply.is_none_or(|reply| self.model.fits(self.call(call), reply))
    }

    fn access(&self, call: OpIndex, reply: Option<&OpIndex>) -> Option<Access> {
        self.model.access(self.call(call), self.reply(reply))
    }

    fn decide(&self, history: &[&Op]) -> Quick {
        self.model.decide(&self.all_typed(history))
    }

    fn refute(&self, history: &[&Op]) -> Option<Vec<u32>> {
        self.model.refute(&self.all_typed(history))
    }

    fn heap_bytes(&self, state: &State) -> usize {
        self.model.heap_bytes(state.get())
    }

    fn may_see(&self, other: &Op, write: &Op) -> bool {
        self.model.may_see(self.typed(other), self.typed(write))
    }

    fn may_affect(&self, write: OpIndex, other: OpIndex) -> bool {
        self.model.may_affect(self.call(write), self.call(other))
    }

    fn space(&self, history: &[&Op], first: Option<State>) -> Box<dyn Space + '_> {
        let history = self.all_typed(history);
        match first {
            Some(first) => self.model.space_from(&history, first.take()),
            None => self.model.space(&history),
        }
    }

    fn space_behind(&self, window: &[&Op], before: &[&Op], first: State) -> Box<dyn Space + '_> {
        self.model.space_behind(&self.all_typed(window), &self.all_typed(before), first.take())
    }

    fn seems_to_begin(&self, history: &[&Op]) -> Option<(u32, State)> {
        let (position, first) = self.model.seems_to_begin(&self.all_typed(history))?;
        Some((position, State::of(first)))
    }

    fn shows(&self, call: OpIndex, reply: OpIndex) -> Option<State> {
        self.model.shows(self.call(call), self.reply(Some(&reply))?).map(State::of)
    }
}

/// The type-erased model of a [`BoundModel`] history.
#[derive(Clone, Copy)]
pub(super) struct Erased<'a>(&'a dyn DynModel);

impl<'t> Model for Erased<'t> {
    type Call = OpIndex;
    type Reply = OpIndex;
    type State = State;
    type Key = Key<'t>;

    fn key(&self, call: &OpIndex) -> Key<'t> {
        Key { rank: self.0.key(*call), model: self.0 }
    }

    fn initial(&self) -> State {
        self.0.initial()
    }

    fn initial_of(&self, key: &Key<'t>) -> State {
        self.0.initial_of(key.rank)
    }

    fn apply(&self, state: &mut State, call: &OpIndex, reply: Option<&OpIndex>) -> bool {
        self.0.apply(state, *call, reply)
    }

    fn is_read(&self, call: &OpIndex, reply: Option<&OpIndex>) -> bool {
        self.0.is_read(*call, reply)
    }

    fn fits(&self, call: &OpIndex, reply: &OpIndex) -> bool {
        self.0.fits(*call, *reply)
    }

    fn access(&self, call: &OpIndex, reply: Option<&OpIndex>) -> Option<Access> {
        self.0.access(*call, reply)
    }

    fn decide(&self, history: &[&Op]) -> Quick {
        self.0.decide(history)
    }

    fn refute(&self, history: &[&Op]) -> Option<Vec<u32>> {
        self.0.refute(history)
    }

    fn heap_bytes(&self, state: &State) -> usize {
        self.0.heap_bytes(state)
    }

    fn may_see(&self, other: &Op, write: &Op) -> bool {
        self.0.may_see(other, write)
    }

    fn may_affect(&self, write: &OpIndex, other: &OpIndex) -> bool {
        self.0.may_affect(*write, *other)
    }

    fn space<'a>(&'a self, history: &[&'a Op]) -> Box<dyn Space + 'a> {
        self.0.space(history, None)
    }

    fn space_from<'a>(&'a self, history: &[&'a Op], first: State) -> Box<dyn Space + 'a> {
        self.0.space(history, Some(first))
    }

    fn space_behind<'a>(
        &'a self,
        window: &[&'a Op],
        before: &[&'a Op],
        first: State,
    ) -> Box<dyn Space + 'a> {
        self.0.space_behind(window, before, first)
    }

    fn seems_to_begin(&self, history: &[&Op]) -> Option<(u32, State)> {
        self.0.seems_to_begin(history)
    }

    fn shows(&self, call: &OpIndex, reply: &OpIndex) -> Option<State> {
        self.0.shows(*call, *reply)
    }
}

/// A type-erased key, represented by its rank among the keys of the history.
#[derive(Clone, Copy)]
pub(super) struct Key<'a> {
    rank: u32,
    model: &'a dyn DynModel,
}

impl Debug for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.model.print_key(self.rank, f)
    }
}

impl Ord for Key<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank.cmp(&other.rank)
    }
}

impl PartialOrd for Key<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.rank == other.rank
    }
}

impl Eq for Key<'_> {}

/// A type-erased model state.
pub(super) struct State(Box<dyn AnyState>);

impl State {
    pub(super) fn of<S: AnyState>(state: S) -> Self {
        Self(Box::new(state))
    }

    /// Returns the concrete state. Panics if `S` is not the state type of the model that created
    /// it.
    pub(super) fn get<S: 'static>(&self) -> &S {
        let state: &dyn Any = &*self.0;
        state.downcast_ref().expect("a state is only used with the model that created it")
    }

    fn get_mut<S: 'static>(&mut self) -> &mut S {
        let state: &mut dyn Any = &mut *self.0;
        state.downcast_mut().expect("a state is only used with the model that created it")
    }

    fn take<S: 'static>(self) -> S {
        let state: Box<dyn Any> = self.0;
        *state.downcast().expect("a state is only used with the model that created it")
    }
}

/// The object-safe operations that a [`State`] needs from the value that it holds.
pub(super) trait AnyState: Any + Debug {
    fn dyn_clone(&self) -> Box<dyn AnyState>;
    fn dyn_eq(&self, other: &dyn Any) -> bool;
    fn dyn_hash(&self, hasher: &mut dyn Hasher);
}

impl<S: Clone + Debug + Eq + Hash + 'static> AnyState for S {
    fn dyn_clone(&self) -> Box<dyn AnyState> {
        Box::new(self.clone())
    }

    fn dyn_eq(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }

    fn dyn_hash(&self, mut hasher: &mut dyn Hasher) {
        self.hash(&mut hasher);
    }
}

impl Clone for State {
    fn clone(&self) -> Self {
        Self(self.0.dyn_clone())
    }
}

impl Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.0.dyn_eq(&*other.0)
    }
}

impl Eq for State {}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.dyn_hash(hasher);
    }
}
