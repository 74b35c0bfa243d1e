//! Maps and sorting that do the same in every run, and cost the compiler little.
//!
//! The standard library's B-tree and sorts are much code, made anew for every pair of types and every
//! closure; in this crate that was a fifth of a first build. `OrderedMap` and `Order` are compiled
//! once and compare through a pointer. Where an inner loop sorts numbers, `sort_unstable` stays.

mod hash;
mod order;
mod ordered;
mod places;

use std::collections::BTreeMap;

pub use hash::{FixedHash, FixedHasher, FixedMap, FixedSet};
pub(crate) use order::Order;
pub(crate) use ordered::{OrderedMap, OrderedSet};

/// A B-tree of `entries`, where one is promised. Collecting them would bring a sort of their own.
pub(crate) fn tree<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    let mut tree = BTreeMap::new();
    tree.extend(entries);
    tree
}
