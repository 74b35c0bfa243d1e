//! Finds a place at which two shapes give the same bytes different meanings.
//!
//! A shape may come from the network, so the search uses no recursion and has a bounded cost.

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    format,
    string::String,
    vec,
    vec::Vec,
};

use super::{Kind, Member, Node, Shape};

/// The most members that one comparison looks at. Further parts count as unknown.
pub(super) const MEMBERS_MAX: usize = 100_000;
/// The most combinations of aliases by which a nested field is known.
const PATHS_MAX: usize = 8;
/// The length at which the description of a place stops growing, in bytes.
const PLACE_BYTES_MAX: usize = 200;

impl Shape {
    /// Describes a part that a type with this shape and a type with the `other` shape would misread in
    /// each other's postcard, if there is one.
    ///
    /// A variant that only one type has at its end is no conflict, because it causes an error. A new name
    /// is one, unless it has the old one as an alias, because it may also have a new meaning.
    #[must_use]
    pub fn conflict_with(&self, other: &Self) -> Option<String> {
        self.find_conflict(other, true)
    }

    /// Like [`Shape::conflict_with`], but accepts a new name unless the other type has it at another
    /// position. Release 0.2.0 has accepted data by this rule.
    #[must_use]
    pub fn conflict_of_positions(&self, other: &Self) -> Option<String> {
        self.find_conflict(other, false)
    }

    fn find_conflict(&self, other: &Self, compares_names: bool) -> Option<String> {
        let root = || vec![Member { names: Vec::new(), node: Some(0) }];
        let mut comparison = Comparison {
            ours: self,
            theirs: other,
            pending: [Pair { place: String::new(), ours: root(), theirs: root() }].into(),
            visited: BTreeSet::new(),
            members_left: MEMBERS_MAX,
            compares_names,
        };

        while let Some(pair) = comparison.pending.pop_front() {
            if let Err(conflict) = comparison.compare(&pair) {
                return Some(conflict);
            }
        }
        None
    }

    pub(super) fn node(&self, member: &Member) -> Option<&Node> {
        self.nodes.get(member.node?)
    }

    /// Replaces each struct and tuple in `members` by its fields, because postcard writes nothing for
    /// such a container itself. Returns `None` if that exceeds `members_left`.
    fn flatten(&self, members: &[Member], members_left: &mut usize) -> Option<Vec<Member>> {
        let mut flat = Vec::new();
        let mut stack: Vec<Member> = members.iter().rev().cloned().collect();

        while let Some(member) = stack.pop() {
            let product = self.node(&member).filter(|node| node.kind == Kind::Product);
            let fields = product.map(|node| node.members.as_slice());
            let cost = fields.unwrap_or_default().len().max(1);
            *members_left = members_left.checked_sub(cost)?;

            match fields {
                Some(fields) => stack.extend(fields.iter().rev().map(|field| Member {
                    names: paths(&member.names, &field.names),
                    node: field.node,
                })),
                None => flat.push(member),
            }
        }
        Some(flat)
    }

    /// Returns the kind of `node`, where a sequence of bytes counts as a text.
    fn kind_of(&self, node: &Node) -> Kind {
        let is_byte = |member| self.node(member).is_some_and(|node| node.kind == Kind::U8);
        match node.members.as_slice() {
            [element] if node.kind == Kind::Sequence && is_byte(element) => Kind::Text,
            _ => node.kind,
        }
    }
}

/// Two lists of values that must mean the same.
struct Pair {
    place: String,
    ours: Vec<Member>,
    theirs: Vec<Member>,
}

struct Comparison<'a> {
    ours: &'a Shape,
    theirs: &'a Shape,
    pending: VecDeque<Pair>,
    visited: BTreeSet<(Option<usize>, Option<usize>)>,
    members_left: usize,
    compares_names: bool,
}

impl Comparison<'_> {
    fn compare(&mut self, pair: &Pair) -> Result<(), String> {
        let ours = self.ours.flatten(&pair.ours, &mut self.members_left);
        let theirs = self.theirs.flatten(&pair.theirs, &mut self.members_left);
        let Some((mut ours, mut theirs)) = ours.zip(theirs) else { return Ok(()) };

        // A member that only one side knows may have any number of fields, so the later ones cannot
        // be paired.
        let is_known = |shape: &Shape, member: &Member| shape.node(member).is_some();
        let first_unpaired = ours
            .iter()
            .zip(&theirs)
            .position(|(our, their)| is_known(self.ours, our) != is_known(self.theirs, their));
        match first_unpaired {
            Some(end) => {
                ours.truncate(end);
                theirs.truncate(end);
            }
            None => check_count(&pair.place, &ours, &theirs)?,
        }
        self.check_names(&pair.place, &ours, &theirs)?;

        for (our, their) in ours.iter().zip(&theirs) {
            let Some(our_node) = self.ours.node(our) else { continue };
            let Some(their_node) = self.theirs.node(their) else { continue };
            if self.visited.insert((our.node, their.node)) {
                self.compare_nodes(join(&pair.place, our.name()), our_node, their_node)?;
            }
        }
        Ok(())
    }

    fn check_names(&self, place: &str, ours: &[Member], theirs: &[Member]) -> Result<(), String> {
        check_order(place, ours, theirs)?;

        match ours.iter().zip(theirs).find(|(our, their)| !our.may_be(their)) {
            Some((our, their)) if self.compares_names => Err(format!(
                "{} in one type has the place of {} in the other, without `#[serde(alias)]`",
                quote(&join(place, our.name())),
                quote(&join(place, their.name()))
            )),
            _ => Ok(()),
        }
    }

    fn compare_nodes(&mut self, place: String, ours: &Node, theirs: &Node) -> Result<(), String> {
        let kind = self.ours.kind_of(ours);
        if kind != self.theirs.kind_of(theirs) {
            return Err(format!(
                "{} is {} in one type and {} in the other",
                quote(&place),
                ours.kind.describe(),
                theirs.kind.describe()
            ));
        }

        let cost = ours.members.len().saturating_add(theirs.members.len());
        let Some(left) = self.members_left.checked_sub(cost) else { return Ok(()) };
        self.members_left = left;

        if kind == Kind::Enum {
            self.check_names(&place, &ours.members, &theirs.members)?;
            for (our, their) in ours.members.iter().zip(&theirs.members) {
                let content =
                    |variant: &Member| vec![Member { names: Vec::new(), node: variant.node }];
                let place = join(&place, our.name());
                self.pending.push_back(Pair { place, ours: content(our), theirs: content(their) });
            }
        } else if kind != Kind::Text {
            let ours = ours.members.clone();
            let theirs = theirs.members.clone();
            self.pending.push_back(Pair { place, ours, theirs });
        }
        Ok(())
    }
}

/// Fails if both lists have a name, but at different positions.
fn check_order(place: &str, ours: &[Member], theirs: &[Member]) -> Result<(), String> {
    let theirs = first_positions(theirs);
    let mut ours = first_positions(ours).into_iter();

    match ours.find(|(name, position)| theirs.get(name).is_some_and(|other| other != position)) {
        Some((name, _)) => Err(format!("{} has another position", quote(&join(place, name)))),
        None => Ok(()),
    }
}

fn first_positions(members: &[Member]) -> BTreeMap<&str, usize> {
    let mut positions = BTreeMap::new();
    for (position, member) in members.iter().enumerate() {
        for name in &member.names {
            positions.entry(name.as_str()).or_insert(position);
        }
    }
    positions
}

fn check_count(place: &str, ours: &[Member], theirs: &[Member]) -> Result<(), String> {
    match ours.get(theirs.len()).or_else(|| theirs.get(ours.len())) {
        None => Ok(()),
        Some(extra) if extra.names.is_empty() => Err(format!(
            "{} has {} fields in one type and {} in the other",
            quote(place),
            ours.len(),
            theirs.len()
        )),
        Some(extra) => Err(format!("only one type has {}", quote(&join(place, extra.name())))),
    }
}

/// Returns the names of a field within a struct, given the names of each.
fn paths(outer: &[String], inner: &[String]) -> Vec<String> {
    if outer.is_empty() || inner.is_empty() {
        return outer.iter().chain(inner).take(PATHS_MAX).map(|name| join("", name)).collect();
    }
    let all = outer.iter().flat_map(|outer| inner.iter().map(move |inner| join(outer, inner)));
    all.take(PATHS_MAX).collect()
}

impl Member {
    pub(super) fn name(&self) -> &str {
        self.names.first().map_or("", String::as_str)
    }

    /// Returns whether the two members share a name, or one has none.
    pub(super) fn may_be(&self, other: &Self) -> bool {
        let is_unnamed = self.names.is_empty() || other.names.is_empty();
        is_unnamed || self.names.iter().any(|name| other.names.contains(name))
    }
}

pub(super) fn join(place: &str, name: &str) -> String {
    if name.is_empty() || place.len() > PLACE_BYTES_MAX {
        return place.into();
    }
    let name = name.get(..PLACE_BYTES_MAX).unwrap_or(name);
    if place.is_empty() { name.into() } else { format!("{place}.{name}") }
}

pub(super) fn quote(place: &str) -> String {
    if place.is_empty() { "the value".into() } else { format!("`{}`", place.escape_debug()) }
}

impl Kind {
    pub(super) const fn describe(self) -> &'static str {
        match self {
            Self::Product => "a struct",
            Self::Enum => "an enum",
            Self::Option => "an option",
            Self::Sequence => "a sequence",
            Self::Keyed => "a set or a map",
            Self::Bool => "a `bool`",
            Self::U8 => "a `u8`",
            Self::I8 => "an `i8`",
            Self::Unsigned => "a wide unsigned integer",
            Self::Signed => "a wide signed integer",
            Self::F32 => "an `f32`",
            Self::F64 => "an `f64`",
            Self::Text => "a text",
            Self::Untyped => "a value that describes itself",
        }
    }
}
