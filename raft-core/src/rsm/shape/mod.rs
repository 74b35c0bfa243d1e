//! The shape of a serde type, which is all that postcard knows about it.
//!
//! Postcard stores no names and no types, so bytes that were written for one shape are often valid
//! for another, and then mean something else. Comparing the shapes finds that before any value is read.
//!
//! The crate `serde-reflection` does not fit this purpose, because it rejects a generic type that
//! occurs twice, such as `Result`, and needs a list of all enums and samples of validated types.

mod compare;
mod difference;
mod probe;
mod skipped;

use alloc::{
    collections::{BTreeMap, VecDeque},
    string::String,
    vec::Vec,
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::{
    probe::{Finding, Form, Name, Names, TypeKey},
    skipped::Space,
};

/// The most nodes in a shape. Further parts of a type remain unknown.
const NODES_MAX: usize = 4_096;

/// The structure of a type, as a graph whose first node is the type itself. It has no names of types,
/// so it does not depend on the compiler or on the module that holds the type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    nodes: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Node {
    kind: Kind,
    members: Vec<Member>,
}

/// A field, a variant, or the content of a collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Member {
    /// The name and the aliases of a field or a variant, in any order.
    names: Vec<String>,
    /// The position of the member's node, or `None` if the member is unknown.
    node: Option<usize>,
}

/// The kinds of value that postcard encodes differently. Variants are only ever appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Kind {
    /// A struct, a tuple or a unit.
    Product,
    Enum,
    Option,
    /// A sequence, whose member is its element.
    Sequence,
    Bool,
    U8,
    I8,
    /// A wider unsigned integer. All are varints, so a value that does not fit causes an error.
    Unsigned,
    Signed,
    F32,
    F64,
    /// A string, a character or a byte string.
    Text,
    /// A value whose form depends on the data, which postcard cannot read.
    Untyped,
    /// A set, whose member is its element, or a map, whose members are its key and its value. It has
    /// the bytes of a sequence, but would drop duplicates.
    Keyed,
}

impl Shape {
    /// Finds the shape of `T` by running its `Deserialize` implementation on made-up input. A part
    /// that cannot be reached remains unknown, for example the value of a map whose keys are validated.
    #[must_use]
    pub fn of<T: DeserializeOwned>() -> Self {
        Explorer::default().explore(probe::find::<T>).shape
    }

    /// Returns the names of the structs in `T` that have a field which serde skips. This misses a field
    /// of a variant or of a struct with `flatten`, and a small one that takes the place of padding.
    #[must_use]
    pub fn partial_structs<T: DeserializeOwned>() -> Vec<&'static str> {
        let Explorer { shape, spaces, .. } = Explorer::default().explore(probe::find::<T>);
        let is_explored = |node: &Node| node.members.iter().all(|member| member.node.is_some());

        let partial = spaces.iter().filter(|(node, space)| {
            space.hides_a_field() && shape.nodes.get(**node).is_some_and(is_explored)
        });
        partial.map(|(_, space)| space.name).collect()
    }

    /// Returns whether a part of the type needs an encoding that describes itself.
    #[must_use]
    pub fn needs_names(&self) -> bool {
        self.nodes.iter().any(|node| node.kind == Kind::Untyped)
    }
}

/// A member that has not been probed yet.
struct Slot {
    parent: usize,
    position: usize,
    /// The names and aliases of all the parent's members.
    names: Names,
    /// The positions of the members that lead from the root to this one.
    path: Vec<usize>,
}

#[derive(Default)]
struct Explorer {
    shape: Shape,
    /// The node of each type that has been found, which ends the recursion of a recursive type.
    known: BTreeMap<TypeKey, usize>,
    slots: VecDeque<Slot>,
    /// The memory of each node that is a struct.
    spaces: BTreeMap<usize, Space>,
}

impl Explorer {
    fn explore(mut self, find: fn(&[usize], Option<Name>) -> Finding) -> Self {
        if let Finding::Form(form) = find(&[], None) {
            self.add(form, &[]);
        }

        while let Some(slot) = self.slots.pop_front() {
            match find(&slot.path, None) {
                Finding::Form(form) => self.fill(&slot, form),
                Finding::Absent => self.resolve_aliases(&slot, find),
                _ => {}
            }
        }
        self
    }

    /// Returns the node of `form`, and creates it if its type is new.
    fn add(&mut self, form: Form, path: &[usize]) -> Option<usize> {
        if let Some(node) = form.key.and_then(|key| self.known.get(&key)) {
            return Some(*node);
        }
        let node = self.shape.nodes.len();
        if node >= NODES_MAX {
            return None;
        }

        let mut members = Vec::new();
        for position in 0..form.members {
            let names = form.names.get(position).map(|name| String::from(*name));
            members.push(Member { names: names.into_iter().collect(), node: None });
            self.slots.push_back(Slot {
                parent: node,
                position,
                names: form.names,
                path: [path, &[position]].concat(),
            });
        }

        if let Some(key) = form.key {
            self.known.insert(key, node);
        }
        if let Some(space) = form.space {
            self.spaces.insert(node, space);
        }
        self.shape.nodes.push(Node { kind: form.kind, members });
        Some(node)
    }

    fn fill(&mut self, slot: &Slot, form: Form) {
        let node = self.add(form, &slot.path);
        let parent = self.shape.nodes.get_mut(slot.parent);
        if let Some(member) = parent.and_then(|parent| parent.members.get_mut(slot.position)) {
            member.node = node;
        }

        if let Some(space) = self.spaces.get_mut(&slot.parent) {
            space.add_field(form.size_bytes);
        }
    }

    /// Removes a member that does not exist, and the later ones. Serde lists aliases among the names of
    /// a type's members, so the position of each name must then be probed.
    fn resolve_aliases(&mut self, slot: &Slot, find: fn(&[usize], Option<Name>) -> Finding) {
        let Some(parent) = self.shape.nodes.get_mut(slot.parent) else { return };
        if parent.members.len() <= slot.position {
            return;
        }

        parent.members.truncate(slot.position);
        for member in &mut parent.members {
            member.names.clear();
        }

        for name in slot.names {
            if let Finding::Position(position) = find(&slot.path, Some(name))
                && let Some(member) = parent.members.get_mut(position)
            {
                member.names.push(String::from(*name));
            }
        }
    }
}
