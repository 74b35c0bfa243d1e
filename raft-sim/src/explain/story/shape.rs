//! Recognizes the repetitions of an action, whatever their times, terms and indexes are.

use core::{hash::Hash, mem::Discriminant};

use raft_core::Note;

use super::actions::Kind;
use crate::{
    collections::FixedMap,
    explain::evidence::{Field, Meaning, NodeInput, NodeOutput, OperationStep, Topic},
    schedule::{Fault, Operation},
};

/// The kind of event behind an action, where its [`Kind`] and [`Topic`] do not determine that.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Form {
    Plain,
    Message {
        kind: String,
        accepts: Option<bool>,
    },
    Input(Discriminant<NodeInput>),
    Output(Discriminant<NodeOutput>),
    Note(Discriminant<Note>),
    Request(Discriminant<Operation>),
    Step(Discriminant<OperationStep>),
    Fault(Discriminant<Fault>),
    /// The parts of a node's state that change, each with the kind of its new value.
    Fields(Vec<(Discriminant<Field>, Discriminant<Meaning>)>),
    /// The name of the coverage point of a decision or an error.
    Point(&'static str),
    /// An event that has no other form than this text.
    Quoted(String),
}

/// Everything that the repetitions of an action share, apart from their nodes.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Shape<'a> {
    pub(super) kind: Kind,
    pub(super) topic: Topic,
    pub(super) form: &'a Form,
    pub(super) flaw: Option<&'static str>,
    pub(super) is_rejected: bool,
}

/// Groups the `items` that have the same `key`, in the order of their first occurrences.
pub(super) fn group<T, K: Eq + Hash>(
    items: impl Iterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<Vec<T>> {
    let mut places: FixedMap<K, usize> = FixedMap::default();
    let mut groups: Vec<Vec<T>> = Vec::new();
    for item in items {
        let place = *places.entry(key(&item)).or_insert(groups.len());
        if place == groups.len() {
            groups.push(Vec::new());
        }
        groups[place].push(item);
    }
    groups
}
