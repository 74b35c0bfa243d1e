//! A digest for each field of a state, by which two releases compare states whose types differ.

#[cfg(feature = "postcard")]
mod adder;
#[cfg(feature = "postcard")]
mod tree;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};

use super::codec::codec;

/// The digests of a value by the paths of its fields and variants, such as `orders.price`. The values
/// of a nested field count only for that field, and those outside all fields have the empty path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct FieldDigests {
    by_path: BTreeMap<String, u64>,
}

codec!(struct FieldDigests { by_path });

impl FieldDigests {
    /// Returns the digests of `value`, or `None` if it cannot be serialized or has too many fields.
    #[cfg(feature = "postcard")]
    pub fn of(value: &impl serde::Serialize) -> Option<Self> {
        let mut tree = tree::Tree::new();
        value.serialize(adder::Adder::new(&mut tree)).ok()?;
        Some(Self { by_path: tree.into_sums() })
    }

    /// Returns the paths whose values `later` has lost or changed. A new field is no change, and
    /// neither is a new path for the same values.
    #[must_use]
    pub fn changed_in(&self, later: &Self) -> Vec<String> {
        let added = later.by_path.iter().filter(|(path, _)| !self.by_path.contains_key(*path));
        let added: BTreeSet<u64> = added.map(|(_, digest)| *digest).collect();

        let is_kept = |path: &String, digest: u64| match later.by_path.get(path).copied() {
            None | Some(0) => digest == 0 || added.contains(&digest),
            Some(other) => other == digest,
        };
        let changed = self.by_path.iter().filter(|(path, digest)| !is_kept(path, **digest));
        changed.map(|(path, _)| path.clone()).collect()
    }
}
