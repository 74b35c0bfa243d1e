//! Hash maps that hash the same way in every process, so that a check is reproducible.

use rustc_hash::FxBuildHasher;

/// A map for lookups only. The lint `iter_over_hash_type` forbids iterating over it.
pub(crate) type FixedMap<K, V> = hashbrown::HashMap<K, V, FxBuildHasher>;
/// A set for lookups only. The lint `iter_over_hash_type` forbids iterating over it.
pub(crate) type FixedSet<K> = hashbrown::HashSet<K, FxBuildHasher>;
