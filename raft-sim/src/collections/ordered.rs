//! A map and a set in the order of their keys. The entries lie in a list, and [`Places`] knows their
//! order. Methods are named after those of `BTreeMap` and `BTreeSet`.

use core::{borrow::Borrow, fmt};

use super::{order::arrange, places::Places};

#[derive(Clone)]
pub(crate) struct OrderedMap<K, V> {
    entries: Vec<(K, V)>,
    places: Places,
}

impl<K, V> OrderedMap<K, V> {
    pub(crate) const fn new() -> Self {
        Self { entries: Vec::new(), places: Places::new() }
    }

    pub(crate) const fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Everything, ascending by key.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.places.ascending().map(|place| (&self.entries[place].0, &self.entries[place].1))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.places.ascending().map(|place| &self.entries[place].0)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.places.ascending().map(|place| &self.entries[place].1)
    }

    pub(crate) fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    /// Values, in no order that means anything.
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.iter_mut().map(|(_, value)| value)
    }
}

impl<K: Ord, V> OrderedMap<K, V> {
    fn place<Q: Ord + ?Sized>(&self, key: &Q) -> Option<usize>
    where
        K: Borrow<Q>,
    {
        self.places.find(&|place| self.entries[place].0.borrow().cmp(key)).1
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(&self.entries[self.place(key)?].1)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let place = self.place(key)?;
        Some(&mut self.entries[place].1)
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.place(key).is_some()
    }

    /// Where the entry of `key` lies; behind all others, if the caller is to push it.
    fn place_for(&mut self, key: &K) -> usize {
        let (rank, place) = self.places.find(&|place| self.entries[place].0.cmp(key));
        if place.is_none() {
            self.places.insert(rank, self.entries.len());
        }
        place.unwrap_or(self.entries.len())
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let place = self.place_for(&key);
        if let Some((_, old)) = self.entries.get_mut(place) {
            return Some(core::mem::replace(old, value));
        }
        self.entries.push((key, value));
        None
    }

    /// The value of `key`, which is `value` if there was none.
    pub(crate) fn or_insert(&mut self, key: K, value: V) -> &mut V {
        let place = self.place_for(&key);
        if place == self.entries.len() {
            self.entries.push((key, value));
        }
        &mut self.entries[place].1
    }

    /// The value of `key`, made by `value` if there was none.
    pub(crate) fn or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        match self.place(&key) {
            Some(place) => &mut self.entries[place].1,
            None => self.or_insert(key, value()),
        }
    }

    pub(crate) fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.or_insert(key, V::default())
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let (rank, place) = self.places.find(&|place| self.entries[place].0.cmp(key));
        let place = place?;
        self.places.remove(rank);
        let (last, _) = self.entries.last()?;
        self.places.moved(&|place| self.entries[place].0.cmp(last), place);
        Some(self.entries.swap_remove(place).1)
    }
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrderedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for OrderedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for OrderedMap<K, V> {}

impl<K, V> IntoIterator for OrderedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(mut self) -> Self::IntoIter {
        arrange(self.places.to_vec(), &mut |one, other| self.entries.swap(one, other));
        self.entries.into_iter()
    }
}

impl<K: Ord, V> Extend<(K, V)> for OrderedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for OrderedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OrderedSet<K>(OrderedMap<K, ()>);

impl<K: Ord> OrderedSet<K> {
    pub(crate) const fn new() -> Self {
        Self(OrderedMap::new())
    }

    pub(crate) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &K> + Clone {
        self.0.keys()
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// Whether it is new.
    pub(crate) fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    /// Whether it was there.
    pub(crate) fn remove(&mut self, key: &K) -> bool {
        self.0.remove(key).is_some()
    }
}

impl<K: Ord> Default for OrderedSet<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K> IntoIterator for OrderedSet<K> {
    type Item = K;
    type IntoIter = core::iter::Map<std::vec::IntoIter<(K, ())>, fn((K, ())) -> K>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter().map(|(key, ())| key)
    }
}

impl<K: Ord> Extend<K> for OrderedSet<K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        for key in keys {
            self.insert(key);
        }
    }
}

impl<K: Ord> FromIterator<K> for OrderedSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut set = Self::new();
        set.extend(keys);
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::OrderedMap;
    use crate::random::stream::{Purpose, Stream};

    #[test]
    fn it_holds_what_a_tree_holds_while_pages_split_and_run_empty() {
        let mut stream = Stream::new(1, Purpose::PLAN);
        let (mut tree, mut ours) = (BTreeMap::new(), OrderedMap::new());
        for (removed_of_8, keys) in [(1, 3_000), (8, 3_000), (4, 3), (2, 3_000)] {
            for step in 0..30_000 {
                let key = stream.below(keys);
                if stream.one_in(removed_of_8, 8) {
                    assert_eq!(ours.remove(&key), tree.remove(&key));
                } else if step % 2 == 0 {
                    assert_eq!(ours.insert(key, step), tree.insert(key, step));
                } else {
                    assert_eq!(ours.or_insert(key, step), tree.entry(key).or_insert(step));
                }
                assert_eq!((ours.get(&(key + 1)), ours.len()), (tree.get(&(key + 1)), tree.len()));
            }
            assert!(ours.iter().eq(tree.iter()));
            assert!(ours.clone().into_iter().eq(tree.clone()));
        }
    }
}
