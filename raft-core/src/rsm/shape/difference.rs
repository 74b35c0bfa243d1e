//! Finds a place at which two shapes differ at all.
//!
//! The positions of a shape's nodes depend on which of its parts have the same Rust type, so equal types
//! need not have equal shapes. A shape may come from the network, so the search has a bounded cost.

use alloc::{
    collections::{BTreeSet, VecDeque},
    format,
    string::String,
};

use super::{
    Member, Node, Shape,
    compare::{MEMBERS_MAX, join, quote},
};

impl Shape {
    /// Describes a field, a variant or a kind of value that differs between this shape and the `recorded`
    /// one, if there is any. A part that either shape does not show is no difference.
    #[must_use]
    pub fn difference_from(&self, recorded: &Self) -> Option<String> {
        let mut pending =
            VecDeque::from([(String::new(), self.nodes.first()?, recorded.nodes.first()?)]);
        let mut visited = BTreeSet::new();
        let mut members_left = MEMBERS_MAX;

        while let Some((place, ours, theirs)) = pending.pop_front() {
            members_left = members_left.checked_sub(ours.members.len())?;
            if let Some(difference) = ours.difference_from(theirs, &place) {
                return Some(difference);
            }

            for (our, their) in ours.members.iter().zip(&theirs.members) {
                if let Some((our_node, their_node)) = self.node(our).zip(recorded.node(their))
                    && visited.insert((our.node, their.node))
                {
                    pending.push_back((join(&place, our.name()), our_node, their_node));
                }
            }
        }
        None
    }
}

impl Node {
    /// Compares the kinds and the lists of members, but not the members' own nodes.
    fn difference_from(&self, recorded: &Self, place: &str) -> Option<String> {
        let path = |member: &Member| quote(&join(place, member.name()));
        let is_same = |(our, their): &(&Member, &Member)| our.may_be(their);

        if self.kind != recorded.kind {
            let [ours, theirs] = [self.kind, recorded.kind].map(super::Kind::describe);
            Some(format!("{} is {ours} instead of {theirs}", quote(place)))
        } else if let Some(added) = self.member_missing_in(recorded) {
            Some(format!("{} is new", path(added)))
        } else if let Some(removed) = recorded.member_missing_in(self) {
            Some(format!("{} is missing", path(removed)))
        } else if self.members.len() != recorded.members.len() {
            let [ours, theirs] = [self.members.len(), recorded.members.len()];
            Some(format!("{} has {ours} elements instead of {theirs}", quote(place)))
        } else {
            let (moved, _) =
                self.members.iter().zip(&recorded.members).find(|pair| !is_same(pair))?;
            Some(format!("{} has another position", path(moved)))
        }
    }

    /// Returns a member that has a name or an alias which `other` lacks.
    fn member_missing_in(&self, other: &Self) -> Option<&Member> {
        let known: BTreeSet<_> = other.members.iter().flat_map(|member| &member.names).collect();
        self.members.iter().find(|member| member.names.iter().any(|name| !known.contains(name)))
    }
}
