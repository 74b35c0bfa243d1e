//! State spaces: the numbered states and transitions that the search uses in place of a model.
//!
//! A search tries millions of transitions, and comparing and hashing full model states each time
//! would dominate its cost. So states are replaced by small ids, operations with the same call and
//! reply share one *class*, and transitions are cached rather than recomputed.

use super::{history::Operation, initial::initial_state, model::Model};
use crate::hash::FixedMap;

/// The id of a model state within a state space.
pub type StateId = u32;
/// The id of an operation class. Operations in one class behave identically, for example because
/// they have the same call and reply.
pub type ClassId = u32;
/// The branch of the states from which all others can grow, such as the empty list. See
/// [`Space::branch`].
pub const ROOT: u32 = 0;

/// Properties of an operation class that the search may rely on for pruning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traits {
    /// Whether the class leaves unchanged every state in which it is valid.
    pub read: bool,
    /// Whether the class is valid in every state and its resulting state does not depend on the
    /// previous one.
    pub overwrites: bool,
    /// Whether the class may lead to states that `Space::grows_into` does not predict. This matters
    /// only for spaces that implement that method.
    pub jumps: bool,
    /// Whether the class is a *dead write*: it is valid in every state, and no reply in the history
    /// can observe what it wrote.
    ///
    /// No read or failed compare-and-set of the history is valid in the resulting state, so only
    /// operations that observe nothing can follow until the next overwrite.
    pub dead: bool,
}

/// The numbered states and transitions of one key's history, as the search sees them.
///
/// The provided methods are optional hints for pruning, and their defaults are always safe.
pub trait Space {
    /// Returns the initial state.
    fn initial(&self) -> StateId;
    /// Returns the class of the operation at `position` in the history that this space was built
    /// from.
    fn class(&self, position: usize) -> ClassId;
    /// Returns the number of operation classes.
    fn classes(&self) -> usize;
    /// Returns the properties of `class`.
    fn traits(&self, class: ClassId) -> Traits;
    /// Returns the state after an operation of `class` runs in `state`, or `None` if its reply
    /// would be wrong there.
    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId>;
    /// Returns the estimated memory use in bytes, which counts against the budget.
    fn bytes(&self) -> u64;
    /// Returns whether a read of `class` can become valid after `state` without an operation whose
    /// class `jumps`. For example, appends can turn a list only into one of its extensions.
    ///
    /// Returning `true`, the default, is always safe but prunes less.
    fn grows_into(&self, _state: StateId, _class: ClassId) -> bool {
        true
    }
    /// Returns the branch that `state` belongs to.
    ///
    /// Branches partition the states. For lists, a branch holds those with the same first element.
    /// An operation whose class does not `jump` must stay in the same branch, or move to one from
    /// which no read can become valid again. The exception is [`ROOT`], from whose states every
    /// branch can be reached.
    fn branch(&self, _state: StateId) -> u32 {
        ROOT
    }
    /// Returns an exclusive upper bound on branch numbers. The default of 0 disables pruning by
    /// branch.
    fn branches(&self) -> usize {
        0
    }
    /// Returns the branch in which a read of `class` is valid, if there is only one such branch.
    fn needs(&self, _class: ClassId) -> Option<u32> {
        None
    }
    /// Returns the one branch that `class` can enter from another branch, or `None` if it cannot
    /// enter any.
    fn supplies(&self, _class: ClassId) -> Option<u32> {
        None
    }
    /// Collects in `helpers` the classes of unknown-outcome operations that are worth trying in
    /// `state`.
    ///
    /// A class is worth trying if it could change the behaviour of a pending operation whose class
    /// is in `open`, either directly or through further unknown-outcome operations. If `deep` is
    /// `false`, it is enough to collect the direct ones.
    ///
    /// Returns whether the list is complete. If it is not, the search may have to try all
    /// unknown-outcome operations.
    fn helpers(
        &mut self,
        _state: StateId,
        _open: &[ClassId],
        _deep: bool,
        _helpers: &mut Vec<ClassId>,
    ) -> bool {
        false
    }
}

/// A state space that works for any model, by interning states as the search reaches them.
#[derive(Debug)]
pub struct Interned<'a, M: Model + ?Sized> {
    model: &'a M,
    class_of: Vec<ClassId>,
    representative: Vec<(&'a M::Call, Option<&'a M::Reply>)>,
    traits: Vec<Traits>,
    states: Vec<M::State>,
    ids: FixedMap<M::State, StateId>,
    /// The cache of computed transitions, keyed by state and class.
    transitions: FixedMap<u64, Option<StateId>>,
    heap_bytes: usize,
}

impl<'a, M: Model + ?Sized> Interned<'a, M> {
    /// Builds the state space for one key's `history`, starting in the model's initial state for
    /// that key.
    #[must_use]
    pub fn new(model: &'a M, history: &[&'a Operation<M::Call, M::Reply>]) -> Self {
        Self::starting(model, history, initial_state(model, history))
    }

    /// Builds the state space for one key's `history`, starting in the state `first`.
    #[must_use]
    pub fn starting(
        model: &'a M,
        history: &[&'a Operation<M::Call, M::Reply>],
        first: M::State,
    ) -> Self {
        let mut classes: FixedMap<(&M::Call, Option<&M::Reply>), ClassId> = FixedMap::default();
        let mut representative = Vec::new();
        let mut traits = Vec::new();
        let mut class_of = Vec::with_capacity(history.len());
        for operation in history {
            let call = &operation.call;
            let reply = operation.reply.as_ref();
            let fresh = representative.len() as ClassId;
            let class = *classes.entry((call, reply)).or_insert(fresh);
            if class == fresh {
                representative.push((call, reply));
                traits.push(Traits { read: model.is_read(call, reply), ..Traits::default() });
            }
            class_of.push(class);
        }

        let heap_bytes = model.heap_bytes(&first);
        let mut ids = FixedMap::default();
        ids.insert(first.clone(), 0);
        Self {
            model,
            class_of,
            representative,
            traits,
            states: vec![first],
            ids,
            transitions: FixedMap::default(),
            heap_bytes,
        }
    }

    /// Returns the id of `state`, which is stored if it is new.
    fn intern(&mut self, state: M::State) -> StateId {
        if let Some(&id) = self.ids.get(&state) {
            return id;
        }

        let id = self.states.len() as StateId;
        self.heap_bytes += self.model.heap_bytes(&state);
        self.states.push(state.clone());
        self.ids.insert(state, id);
        id
    }
}

impl<M: Model + ?Sized> Space for Interned<'_, M> {
    fn initial(&self) -> StateId {
        0
    }

    fn class(&self, position: usize) -> ClassId {
        self.class_of[position]
    }

    fn classes(&self) -> usize {
        self.representative.len()
    }

    fn traits(&self, class: ClassId) -> Traits {
        self.traits[class as usize]
    }

    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        let key = (u64::from(state) << 32) | u64::from(class);
        if let Some(known) = self.transitions.get(&key) {
            return *known;
        }

        let (call, reply) = self.representative[class as usize];
        let mut next = self.states[state as usize].clone();
        let is_valid = self.model.apply(&mut next, call, reply);
        let result = if is_valid { Some(self.intern(next)) } else { None };
        self.transitions.insert(key, result);
        result
    }

    fn bytes(&self) -> u64 {
        // Each state is stored twice, in the vector and as a map key.
        let states = self.states.len() * (2 * size_of::<M::State>() + 8) + 2 * self.heap_bytes;
        (states + self.transitions.len() * 24 + self.class_of.len() * 4) as u64
    }
}
