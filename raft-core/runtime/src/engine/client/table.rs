//! A map for values whose type depends on the state machine.

use std::collections::BTreeMap;

use slab::Slab;

/// A map whose tree is compiled once for each type of key. A `BTreeMap<K, V>` would be compiled again
/// for each state machine, and is ten times as much code as a `Slab<V>`.
pub(super) struct Table<K, V> {
    slots: BTreeMap<K, usize>,
    values: Slab<V>,
}

impl<K: Ord, V> Table<K, V> {
    pub(super) const fn new() -> Self {
        Self { slots: BTreeMap::new(), values: Slab::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn contains_key(&self, key: &K) -> bool {
        self.slots.contains_key(key)
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.values.get_mut(*self.slots.get(key)?)
    }

    /// Returns the keys of the values that pass `test`.
    pub(super) fn keys_where(&self, test: impl Fn(&V) -> bool) -> Vec<K>
    where
        K: Copy,
    {
        self.slots
            .iter()
            .filter(|(_, slot)| test(&self.values[**slot]))
            .map(|(key, _)| *key)
            .collect()
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        if let Some(replaced) = self.slots.insert(key, self.values.insert(value)) {
            self.values.remove(replaced);
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        self.values.try_remove(self.slots.remove(key)?)
    }
}
