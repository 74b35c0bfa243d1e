//! A key-value model with string values that are initially empty, and get, put and append.
//!
//! Append concatenates, so the result of a read reveals the order of the appends before it.

use super::tree::{EMPTY, Tree, UNOBSERVED};
use crate::{
    hash::FixedMap,
    history::Operation,
    model::Model,
    space::{ClassId, Space, StateId, Traits},
};

/// A request to a store of strings.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Reads the value of a key.
    Get {
        /// The key to read.
        key: String,
    },
    /// Replaces the value of a key.
    Put {
        /// The key to write.
        key: String,
        /// The new value.
        value: String,
    },
    /// Appends to the value of a key.
    Append {
        /// The key to write.
        key: String,
        /// The text to append.
        value: String,
    },
}

/// A reply from a store of strings.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The value that a get returned.
    Value(String),
    /// The put or append succeeded.
    Done,
}

/// The model of a key-value store whose values are initially empty strings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Strings;

impl Model for Strings {
    type Call = Call;
    type Reply = Reply;
    type State = String;
    type Key = String;

    fn key(&self, call: &Call) -> String {
        match call {
            Call::Get { key } | Call::Put { key, .. } | Call::Append { key, .. } => key.clone(),
        }
    }

    fn initial(&self) -> String {
        String::new()
    }

    fn apply(&self, state: &mut String, call: &Call, reply: Option<&Reply>) -> bool {
        match call {
            Call::Get { .. } => match reply {
                None => true,
                Some(Reply::Value(value)) => value == state,
                Some(Reply::Done) => false,
            },
            Call::Put { value, .. } => {
                state.clone_from(value);
                reply.is_none_or(|reply| *reply == Reply::Done)
            }
            Call::Append { value, .. } => {
                state.push_str(value);
                reply.is_none_or(|reply| *reply == Reply::Done)
            }
        }
    }

    fn is_read(&self, call: &Call, _reply: Option<&Reply>) -> bool {
        matches!(call, Call::Get { .. })
    }

    fn may_see(&self, other: &Operation<Call, Reply>, write: &Operation<Call, Reply>) -> bool {
        // After a put or append of a string, the value contains that string until the next put.
        match (&write.call, &other.reply) {
            (Call::Put { value, .. }, _) if value.is_empty() => true,
            (Call::Put { value, .. } | Call::Append { value, .. }, Some(Reply::Value(seen))) => {
                seen.contains(value.as_str())
            }
            _ => false,
        }
    }

    fn fits(&self, call: &Call, reply: &Reply) -> bool {
        matches!(call, Call::Get { .. }) == matches!(reply, Reply::Value(_))
    }

    fn space<'a>(&'a self, history: &[&'a Operation<Call, Reply>]) -> Box<dyn Space + 'a> {
        Box::new(Texts::new(history, &[], ""))
    }

    fn space_from<'a>(
        &'a self,
        history: &[&'a Operation<Call, Reply>],
        first: String,
    ) -> Box<dyn Space + 'a> {
        Box::new(Texts::new(history, &[], &first))
    }

    fn space_behind<'a>(
        &'a self,
        window: &[&'a Operation<Call, Reply>],
        before: &[&'a Operation<Call, Reply>],
        first: String,
    ) -> Box<dyn Space + 'a> {
        Box::new(Texts::new(window, before, &first))
    }

    /// Guesses the initial value by taking the first read to return and stripping written strings
    /// from its end.
    fn seems_to_begin(&self, history: &[&Operation<Call, Reply>]) -> Option<(u32, String)> {
        let is_read = |op: &&&Operation<_, _>| matches!(op.reply, Some(Reply::Value(_)));
        let operation =
            history.iter().filter(is_read).min_by_key(|operation| operation.returned)?;
        let Some(Reply::Value(seen)) = &operation.reply else { return None };

        let mut prefix = seen.as_str();
        while let Some(shorter) = history.iter().find_map(|other| match &other.call {
            Call::Put { value, .. } | Call::Append { value, .. } if !value.is_empty() => {
                prefix.strip_suffix(value.as_str())
            }
            _ => None,
        }) {
            prefix = shorter;
        }

        let position = history.iter().position(|other| other.op == operation.op)?;
        (!prefix.is_empty()).then(|| (position as u32, prefix.to_owned()))
    }
}

/// The effect of an operation, in terms of the prefix tree of the values that were read.
/// Operations with equal effects are interchangeable and form one *class*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step<'a> {
    Get(StateId),
    /// A read whose result is unknown.
    GetAny,
    Never,
    Set(StateId),
    Append(&'a [u8]),
}

/// The state space of one string-valued key: a byte-level prefix tree of the values that were read.
#[derive(Debug)]
struct Texts<'a> {
    first: StateId,
    class_of: Vec<ClassId>,
    steps: Vec<Step<'a>>,
    tree: Tree,
}

impl<'a> Texts<'a> {
    /// Builds the state space for checking `history`, starting from the value `first`. Each prefix
    /// of a value that `history` reads becomes a state. Operations with the same [`Step`] are
    /// interchangeable and share one class id.
    ///
    /// `before` holds other operations on the key. They also get class ids, but the values that
    /// they read do not become states.
    fn new(
        history: &[&'a Operation<Call, Reply>],
        before: &[&'a Operation<Call, Reply>],
        first: &str,
    ) -> Self {
        let mut tree = Tree::new();
        for operation in history {
            if let (Call::Get { .. }, Some(Reply::Value(value))) =
                (&operation.call, &operation.reply)
            {
                tree.insert(EMPTY, value.bytes().map(u64::from));
            }
        }
        tree.seal();

        let path =
            |bytes: &str| bytes.bytes().fold(EMPTY, |node, byte| tree.walk(node, byte.into()));
        let mut steps = Vec::new();
        let mut classes = FixedMap::default();
        let mut class_of = Vec::with_capacity(history.len() + before.len());
        for operation in history.iter().chain(before) {
            let step = match (&operation.call, &operation.reply) {
                (Call::Get { .. }, None) => Step::GetAny,
                (Call::Get { .. }, Some(Reply::Value(value))) => Step::Get(path(value)),
                (Call::Put { value, .. }, None | Some(Reply::Done)) => Step::Set(path(value)),
                (Call::Append { value, .. }, None | Some(Reply::Done)) => {
                    Step::Append(value.as_bytes())
                }
                _ => Step::Never,
            };
            let fresh = steps.len() as ClassId;
            let class = *classes.entry(step).or_insert(fresh);
            if class == fresh {
                steps.push(step);
            }
            class_of.push(class);
        }
        Self { first: path(first), class_of, steps, tree }
    }
}

impl Space for Texts<'_> {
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
        let set = matches!(step, Step::Set(_));
        Traits {
            read: matches!(step, Step::Get(_) | Step::GetAny),
            overwrites: set,
            jumps: set,
            dead: step == Step::Set(UNOBSERVED),
        }
    }

    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        match self.steps[class as usize] {
            Step::Get(wanted) => (state == wanted).then_some(state),
            Step::GetAny => Some(state),
            Step::Never => None,
            Step::Set(next) => Some(next),
            Step::Append(bytes) => {
                Some(bytes.iter().fold(state, |node, &byte| self.tree.walk(node, byte.into())))
            }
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
            Step::Set(next) => Some(self.tree.branch(next)),
            Step::Append(&[first, ..]) => Some(self.tree.walk(EMPTY, first.into())),
            _ => None,
        }
    }

    fn bytes(&self) -> u64 {
        self.tree.bytes() + (self.class_of.len() * 4 + self.steps.len() * 32) as u64
    }
}
