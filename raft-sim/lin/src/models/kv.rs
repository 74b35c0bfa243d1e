//! The key-value model, in which each key is either absent or holds a list of numeric tokens.
//!
//! The search represents a list only by what the replies in the history can distinguish, using a
//! prefix tree of the observed lists. The state space is then no larger than the replies, and
//! writes that were never read become interchangeable.

mod call;

pub use call::{Call, Reply};

use super::{
    helpers::{Context, Helpers},
    tree::{EMPTY, Tree, UNOBSERVED},
};
use crate::{
    hash::{FixedMap, FixedSet},
    history::Operation,
    model::Model,
    register::Access,
    space::{ClassId, Space, StateId, Traits},
};

/// The model of the key-value store that the simulator's clients use, with get, put, delete,
/// compare-and-set and append.
#[derive(Clone, Copy, Debug, Default)]
pub struct Kv;

impl Model for Kv {
    type Call = Call;
    type Reply = Reply;
    type State = Option<Vec<u64>>;
    type Key = u32;

    fn key(&self, call: &Call) -> u32 {
        match *call {
            Call::Get { key }
            | Call::Put { key, .. }
            | Call::Delete { key }
            | Call::Cas { key, .. }
            | Call::Append { key, .. } => key,
        }
    }

    fn initial(&self) -> Self::State {
        None
    }

    fn apply(&self, state: &mut Self::State, call: &Call, reply: Option<&Reply>) -> bool {
        let expected = match *call {
            Call::Get { .. } => {
                return match reply {
                    None => true,
                    Some(Reply::Value { value }) => value == state,
                    Some(Reply::Done | Reply::Swapped { .. }) => false,
                };
            }
            Call::Put { value, .. } => {
                *state = Some(vec![value]);
                Reply::Done
            }
            Call::Delete { .. } => {
                *state = None;
                Reply::Done
            }
            Call::Append { value, .. } => {
                state.get_or_insert_default().push(value);
                Reply::Done
            }
            Call::Cas { old, new, .. } => {
                let matches = match (&*state, old) {
                    (None, None) => true,
                    (Some(list), Some(token)) => list[..] == [token],
                    (None, Some(_)) | (Some(_), None) => false,
                };
                if matches {
                    *state = Some(vec![new]);
                }
                Reply::Swapped { ok: matches }
            }
        };
        reply.is_none_or(|reply| *reply == expected)
    }

    fn is_read(&self, call: &Call, reply: Option<&Reply>) -> bool {
        match call {
            Call::Get { .. } => true,
            Call::Cas { .. } => reply == Some(&Reply::Swapped { ok: false }),
            Call::Put { .. } | Call::Delete { .. } | Call::Append { .. } => false,
        }
    }

    fn access(&self, call: &Call, reply: Option<&Reply>) -> Option<Access> {
        match (call, reply) {
            (&Call::Put { value, .. }, None | Some(Reply::Done)) => Some(Access::Write(value)),
            (Call::Get { .. }, None) => Some(Access::ReadUnseen),
            (Call::Get { .. }, Some(Reply::Value { value: None })) => Some(Access::Read(None)),
            (Call::Get { .. }, Some(Reply::Value { value: Some(list) })) if list.len() == 1 => {
                Some(Access::Read(Some(list[0])))
            }
            _ => None,
        }
    }

    fn may_see(&self, other: &Operation, write: &Operation) -> bool {
        // After a put or append of a token, the list contains it until the next overwrite, so only
        // operations that can observe the token depend on the write. A delete leaves no such trace,
        // so anything may depend on it.
        let (Call::Put { value: token, .. }
        | Call::Append { value: token, .. }
        | Call::Cas { new: token, .. }) = write.call
        else {
            return true;
        };

        match (&other.call, &other.reply) {
            (Call::Cas { .. }, Some(Reply::Swapped { ok: false })) => true,
            (Call::Cas { old, .. }, _) => *old == Some(token),
            (_, Some(Reply::Value { value: Some(list) })) => list.contains(&token),
            _ => false,
        }
    }

    fn fits(&self, call: &Call, reply: &Reply) -> bool {
        matches!(
            (call, reply),
            (Call::Get { .. }, Reply::Value { .. })
                | (Call::Put { .. } | Call::Delete { .. } | Call::Append { .. }, Reply::Done)
                | (Call::Cas { .. }, Reply::Swapped { .. })
        )
    }

    fn space<'a>(&'a self, history: &[&'a Operation]) -> Box<dyn Space + 'a> {
        Box::new(Lists::new(history))
    }

    fn space_from<'a>(
        &'a self,
        history: &[&'a Operation],
        first: Self::State,
    ) -> Box<dyn Space + 'a> {
        Box::new(Lists::starting(history, first.as_deref().unwrap_or_default()))
    }

    fn space_behind<'a>(
        &'a self,
        window: &[&'a Operation],
        before: &[&'a Operation],
        first: Self::State,
    ) -> Box<dyn Space + 'a> {
        let before = Some(before).filter(|before| !before.is_empty());
        Box::new(Lists::build(window, before, first.as_deref().unwrap_or_default()))
    }

    fn seems_to_begin(&self, history: &[&Operation]) -> Option<(u32, Self::State)> {
        let written: FixedSet<u64> =
            history.iter().filter_map(|op| written_token(&op.call)).collect();
        history.iter().enumerate().find_map(|(position, operation)| {
            let seen = match (&operation.call, &operation.reply) {
                (Call::Get { .. }, Some(Reply::Value { value: Some(list) })) => &list[..],
                (Call::Cas { old: Some(old), .. }, Some(Reply::Swapped { ok: true })) => {
                    core::slice::from_ref(old)
                }
                _ => return None,
            };
            let unwritten = seen.iter().take_while(|&token| !written.contains(token)).count();
            (unwritten > 0).then(|| (position as u32, Some(seen[..unwritten].to_vec())))
        })
    }
}

/// Returns the token that `call` writes or appends, if any.
const fn written_token(call: &Call) -> Option<u64> {
    match *call {
        Call::Put { value, .. } | Call::Append { value, .. } | Call::Cas { new: value, .. } => {
            Some(value)
        }
        Call::Get { .. } | Call::Delete { .. } => None,
    }
}

/// The state of an absent key, represented as the empty list.
const ABSENT: StateId = EMPTY;

/// The effect of an operation, in terms of state ids. Operations with equal effects are
/// interchangeable and form one *class*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    /// A read that is valid only in the given state.
    Get(StateId),
    /// A read with an unknown result, which is valid in every state.
    GetAny,
    /// A reply that is valid in no state.
    Never,
    /// A write that produces the given state.
    Set(StateId),
    /// An append of the given token.
    Append(u64),
    /// A successful compare-and-set.
    Swap { old: StateId, new: StateId },
    /// A failed compare-and-set.
    Refused { old: StateId },
    /// A compare-and-set with an unknown outcome.
    Try { old: StateId, new: StateId },
}

/// The state space of one key in the key-value model, reduced to the states that its replies can
/// distinguish.
#[derive(Debug)]
pub struct Lists {
    first: StateId,
    class_of: Vec<ClassId>,
    steps: Vec<Step>,
    tree: Tree,
    /// Whether the history has neither a failed nor an ambiguous compare-and-set. If so, only
    /// operations that observe nothing are valid in the catch-all state for unobserved lists.
    no_failed_cas: bool,
    /// Whether a compare-and-set with an unknown outcome may succeed in the catch-all state for
    /// unobserved lists.
    has_ambiguous_cas: bool,
    helpers: Helpers,
}

impl Lists {
    /// Builds the state space for one key's `history`, with the key initially absent.
    #[must_use]
    pub fn new(history: &[&Operation]) -> Self {
        Self::starting(history, &[])
    }

    /// Builds the state space for one key's `history`, with the key initially holding the list
    /// `first`.
    #[must_use]
    pub fn starting(history: &[&Operation], first: &[u64]) -> Self {
        Self::build(history, None, first)
    }

    /// Builds the state space. If `before` is given, `history` is part of a longer history. A
    /// compare-and-set with an unknown outcome may then succeed in any state that cannot be
    /// distinguished from its expected value.
    fn build(history: &[&Operation], before: Option<&[&Operation]>, first: &[u64]) -> Self {
        let mut lists = Self {
            first: ABSENT,
            class_of: Vec::with_capacity(history.len()),
            steps: Vec::new(),
            tree: Tree::new(),
            no_failed_cas: true,
            has_ambiguous_cas: false,
            helpers: Helpers::default(),
        };

        // First collect the states that replies can distinguish, then work out each operation's
        // effect on them.
        for operation in history {
            match (&operation.call, &operation.reply) {
                (Call::Get { .. }, Some(Reply::Value { value: Some(list) })) => {
                    lists.tree.insert(ABSENT, list.iter().copied());
                }
                (&Call::Cas { old, .. }, reply) => {
                    if let Some(token) = old
                        && (reply.is_some() || before.is_none())
                    {
                        lists.tree.grow(ABSENT, token);
                    }
                    lists.no_failed_cas &= *reply != Some(Reply::Swapped { ok: false });
                }
                _ => {}
            }
        }
        lists.tree.seal();
        lists.first = first.iter().fold(ABSENT, |node, &token| lists.tree.walk(node, token));

        let mut classes: FixedMap<Step, ClassId> = FixedMap::default();
        for operation in history.iter().chain(before.unwrap_or_default()) {
            let step = lists.step_of(operation);
            let fresh = lists.steps.len() as ClassId;
            let class = *classes.entry(step).or_insert(fresh);
            if class == fresh {
                lists.steps.push(step);
            }
            lists.class_of.push(class);
            if operation.returned.is_none() {
                lists.helpers.add(class, step);
            }
            lists.has_ambiguous_cas |= matches!(step, Step::Try { old: UNOBSERVED, .. });
        }

        lists.no_failed_cas &= !lists.has_ambiguous_cas;
        lists.helpers.seal(&lists.tree);
        lists
    }

    fn single(&self, token: u64) -> StateId {
        self.tree.walk(ABSENT, token)
    }

    fn step_of(&self, operation: &Operation) -> Step {
        match (&operation.call, &operation.reply) {
            (Call::Get { .. }, None) => Step::GetAny,
            (Call::Get { .. }, Some(Reply::Value { value: None })) => Step::Get(ABSENT),
            (Call::Get { .. }, Some(Reply::Value { value: Some(list) })) => {
                // A read can never return an empty list, because a key without tokens is absent.
                if list.is_empty() {
                    return Step::Never;
                }
                Step::Get(list.iter().fold(ABSENT, |node, &token| self.tree.walk(node, token)))
            }
            (&Call::Put { value, .. }, None | Some(Reply::Done)) => Step::Set(self.single(value)),
            (Call::Delete { .. }, None | Some(Reply::Done)) => Step::Set(ABSENT),
            // No reply contains this token, so after the append the list cannot match any observed
            // one.
            (&Call::Append { value, .. }, None | Some(Reply::Done)) if self.tree.lacks(value) => {
                Step::Set(UNOBSERVED)
            }
            (&Call::Append { value, .. }, None | Some(Reply::Done)) => Step::Append(value),
            (&Call::Cas { old, new, .. }, reply) => {
                let old = old.map_or(ABSENT, |token| self.single(token));
                let new = self.single(new);
                match reply {
                    None => Step::Try { old, new },
                    Some(Reply::Swapped { ok: true }) => Step::Swap { old, new },
                    Some(Reply::Swapped { ok: false }) => Step::Refused { old },
                    Some(Reply::Done | Reply::Value { .. }) => Step::Never,
                }
            }
            (
                Call::Get { .. } | Call::Put { .. } | Call::Delete { .. } | Call::Append { .. },
                _,
            ) => Step::Never,
        }
    }
}

impl Space for Lists {
    fn initial(&self) -> StateId {
        self.first
    }

    fn class(&self, position: usize) -> ClassId {
        self.class_of[position]
    }

    fn classes(&self) -> usize {
        self.steps.len()
    }

    fn traits(&self, class: ClassId) -> Traits {
        let step = self.steps[class as usize];
        let is_unobserved = step == Step::Set(UNOBSERVED);
        Traits {
            read: matches!(step, Step::Get(_) | Step::GetAny | Step::Refused { .. }),
            overwrites: matches!(step, Step::Set(_)),
            // A move to the catch-all state is not a jump, because no observed list can grow from
            // there.
            jumps: matches!(step, Step::Set(_) | Step::Swap { .. } | Step::Try { .. })
                && !is_unobserved,
            dead: self.no_failed_cas && is_unobserved,
        }
    }

    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        match self.steps[class as usize] {
            Step::Get(wanted) => (state == wanted).then_some(state),
            Step::GetAny => Some(state),
            Step::Never => None,
            Step::Set(next) => Some(next),
            Step::Append(token) => Some(self.tree.walk(state, token)),
            Step::Swap { old, new } => (state == old).then_some(new),
            Step::Refused { old } => (state != old).then_some(state),
            Step::Try { old, new } => Some(if state == old { new } else { state }),
        }
    }

    fn grows_into(&self, state: StateId, class: ClassId) -> bool {
        match self.steps[class as usize] {
            Step::Get(wanted) => self.tree.holds(state, wanted),
            _ => true,
        }
    }

    fn branch(&self, state: StateId) -> u32 {
        self.tree.branch(state)
    }

    fn branches(&self) -> usize {
        self.tree.nodes()
    }

    fn needs(&self, class: ClassId) -> Option<u32> {
        match self.steps[class as usize] {
            Step::Get(wanted) => Some(self.tree.branch(wanted)),
            _ => None,
        }
    }

    fn supplies(&self, class: ClassId) -> Option<u32> {
        match self.steps[class as usize] {
            Step::Set(next) | Step::Swap { new: next, .. } | Step::Try { new: next, .. } => {
                Some(self.tree.branch(next))
            }
            Step::Append(token) => Some(self.tree.walk(ABSENT, token)),
            _ => None,
        }
    }

    fn helpers(
        &mut self,
        state: StateId,
        pending: &[ClassId],
        deep: bool,
        helpers: &mut Vec<ClassId>,
    ) -> bool {
        if self.has_ambiguous_cas {
            return false;
        }

        let Self { steps, tree, no_failed_cas, helpers: index, .. } = self;
        let pending = pending.iter().map(|&class| steps[class as usize]);
        index.find(Context { tree, no_failed_cas: *no_failed_cas, state }, pending, deep, helpers)
    }

    fn bytes(&self) -> u64 {
        self.tree.bytes() + (self.class_of.len() * 4 + self.steps.len() * 24) as u64
    }
}
