//! A sorted copy-on-write map for cheap snapshots.
//!
//! Entries are stored in reference-counted pages that a clone shares. A page is copied only when it
//! is modified, so taking a snapshot costs one reference count per page instead of a copy of every
//! entry.

use alloc::{
    sync::Arc,
    vec::{self, Vec},
};

use bytes::Bytes;

use super::{codec::Codec, format::FormatError, pieces::Pieces};
use crate::wire::CursorError;

/// The maximum number of entries per page. An insertion shifts about half a page, and about one
/// insertion in 64 shifts the list of pages, so pages must be large enough to keep that list short.
const PAGE_LEN_MAX: usize = 128;
/// The minimum size in bytes of each serialized piece of a captured map, except the last.
const PIECE_BYTES: usize = 64 << 10;

type Page<K, V> = Arc<Vec<(K, V)>>;

/// Inserts into a page, which grows in small steps because doubling would waste much of it.
fn insert_sparingly<T>(page: &mut Vec<T>, slot: usize, entry: T) {
    if page.len() == page.capacity() {
        page.reserve_exact(PAGE_LEN_MAX.saturating_sub(page.len()).min(PAGE_LEN_MAX / 8));
    }
    page.insert(slot, entry);
}

/// A sorted map that is cheap to clone, for the large parts of a state machine.
///
/// A clone shares its pages with the original, and a page is copied only when it is modified.
/// [`Format::capture`](super::Format::capture) can therefore keep a copy without delaying commands.
#[derive(Clone, Debug)]
pub struct Pages<K, V> {
    /// The non-empty pages in key order, each with its first key.
    pages: Vec<(K, Page<K, V>)>,
    len: u64,
}

impl<K, V> Default for Pages<K, V> {
    fn default() -> Self {
        Self { pages: Vec::new(), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> Pages<K, V> {
    /// Returns the number of entries.
    #[must_use]
    pub const fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the map has no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the index of the page where `key` belongs, and the result of a binary search within
    /// that page.
    fn find(&self, key: &K) -> (usize, Result<usize, usize>) {
        let page = self.pages.partition_point(|(first, _)| first <= key).saturating_sub(1);
        let slot = self
            .pages
            .get(page)
            .map_or(Err(0), |(_, entries)| entries.binary_search_by(|(other, _)| other.cmp(key)));
        (page, slot)
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        let (page, slot) = self.find(key);
        let (_, entries) = self.pages.get(page)?;
        entries.get(slot.ok()?).map(|(_, value)| value)
    }

    /// Returns the value of `key` for modification, first copying its page if that is shared.
    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (page, slot) = self.find(key);
        let slot = slot.ok()?;
        let (_, entries) = self.pages.get_mut(page)?;
        Arc::make_mut(entries).get_mut(slot).map(|(_, value)| value)
    }

    /// Sets the value of `key`.
    pub fn insert(&mut self, key: K, value: V) {
        self.replace(key, |_| value);
    }

    /// Sets `key` to the value that `make` computes from the old one, and returns the old entry.
    /// The key is looked up only once.
    pub(super) fn replace(&mut self, key: K, make: impl FnOnce(Option<&V>) -> V) -> Option<(K, V)> {
        let (page_index, slot) = self.find(&key);
        let Some((first, page)) = self.pages.get_mut(page_index) else {
            let page = Arc::new(alloc::vec![(key.clone(), make(None))]);
            self.pages.push((key, page));
            self.len = 1;
            return None;
        };

        let entries = Arc::make_mut(page);
        let slot = match slot {
            Ok(slot) => {
                let old = entries.get_mut(slot)?;
                let new = make(Some(&old.1));
                // Replace the key too, because the old key may share a buffer with the old value.
                if slot == 0 {
                    *first = key.clone();
                }
                return Some(core::mem::replace(old, (key, new)));
            }
            Err(slot) => slot,
        };

        if slot == 0 {
            *first = key.clone();
        }
        let entry = (key, make(None));
        self.len = self.len.saturating_add(1);
        if entries.len() < PAGE_LEN_MAX {
            insert_sparingly(entries, slot, entry);
            return None;
        }

        // Split first, so that the page never needs more capacity. When appending at the end, the
        // old page stays full.
        let split_at = if slot >= PAGE_LEN_MAX { PAGE_LEN_MAX } else { PAGE_LEN_MAX / 2 };
        let mut upper = entries.split_off(split_at);
        match slot.checked_sub(split_at) {
            Some(slot) => insert_sparingly(&mut upper, slot, entry),
            None => entries.insert(slot, entry),
        }
        if let Some((first, _)) = upper.first() {
            self.pages.insert(page_index.saturating_add(1), (first.clone(), Arc::new(upper)));
        }
        None
    }

    /// Removes `key`, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (page_index, slot) = self.find(key);
        let slot = slot.ok()?;
        let (first, page) = self.pages.get_mut(page_index)?;
        let entries = Arc::make_mut(page);
        let (_, value) = entries.remove(slot);
        self.len = self.len.saturating_sub(1);

        match entries.first() {
            Some((key, _)) if slot == 0 => *first = key.clone(),
            Some(_) => {}
            None => drop(self.pages.remove(page_index)),
        }
        self.merge_with_next(page_index);
        Some(value)
    }

    /// Merges a page with the next one if together they fill at most half a page, so that deletions
    /// do not leave many small pages.
    fn merge_with_next(&mut self, page_index: usize) {
        let next = page_index.saturating_add(1);
        let Some([(_, lower), (_, upper)]) = self.pages.get(page_index..=next) else { return };
        if lower.len().saturating_add(upper.len()) > PAGE_LEN_MAX / 2 {
            return;
        }

        let (_, upper) = self.pages.remove(next);
        if let Some((_, page)) = self.pages.get_mut(page_index) {
            Arc::make_mut(page).extend(upper.iter().cloned());
        }
    }

    /// Returns the number of keys less than `key`.
    pub(super) fn rank(&self, key: &K) -> usize {
        let (page, slot) = self.find(key);
        let (Ok(slot) | Err(slot)) = slot;
        let before = self.pages.iter().take(page).map(|(_, page)| page.len());
        before.fold(slot, usize::saturating_add)
    }

    /// Iterates over the entries with keys from `from` onwards, in ascending order.
    pub(super) fn range_from(&self, from: &K) -> impl Iterator<Item = (&K, &V)> {
        let (page_index, slot) = self.find(from);
        let (Ok(skip) | Err(skip)) = slot;
        let pages = self.pages.get(page_index..).unwrap_or_default();
        pages.iter().flat_map(|(_, page)| page.iter()).skip(skip).map(|(key, value)| (key, value))
    }

    /// Iterates over all entries in ascending order of key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.pages.iter().flat_map(|(_, page)| page.iter()).map(|(key, value)| (key, value))
    }
}

impl<K: Codec + Ord + Clone, V: Codec + Clone> Pages<K, V> {
    /// Captures the map's current contents, to be serialized after the prefix `head` while the map
    /// keeps changing.
    #[must_use]
    pub fn capture(&self, mut head: Vec<u8>) -> Captured<K, V> {
        self.len.write(&mut head);
        Captured { head, pages: self.pages.clone().into_iter(), written: 0 }
    }

    /// Decodes a captured map from the rest of the input. The caller must have consumed the prefix.
    pub(super) fn read(from: &mut Pieces<'_>) -> Result<Self, FormatError> {
        let map = Self::read_next(from)?;
        if from.next_piece()?.is_none() { Ok(map) } else { Err(CursorError::Trailing.into()) }
    }

    /// Decodes a map that [`Pages::capture`] has written. The caller must have consumed the prefix.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the data is corrupt, or if its keys are not in ascending order.
    pub fn read_next(from: &mut Pieces<'_>) -> Result<Self, FormatError> {
        let mut map = Self::default();
        for _ in 0..from.read::<u64>()? {
            let key = from.read()?;
            let value = from.read()?;

            let last = map.pages.last().and_then(|(_, page)| page.last());
            if last.is_some_and(|(last, _)| *last >= key) {
                return Err(CursorError::Value.into());
            }
            map.insert(key, value);
        }
        Ok(map)
    }
}

/// A point-in-time copy of a map, which yields its serialized form in pieces.
pub struct Captured<K, V> {
    head: Vec<u8>,
    pages: vec::IntoIter<(K, Page<K, V>)>,
    /// The number of entries of the first remaining page that have been serialized.
    written: usize,
}

impl<K: Codec, V: Codec> Iterator for Captured<K, V> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut out = core::mem::take(&mut self.head);
        while out.len() < PIECE_BYTES
            && let Some((_, page)) = self.pages.as_slice().first()
        {
            if let Some((key, value)) = page.get(self.written) {
                key.write(&mut out);
                value.write(&mut out);
                self.written = self.written.saturating_add(1);
            } else {
                self.pages.next();
                self.written = 0;
            }
        }
        (!out.is_empty()).then(|| out.into())
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::*;
    use crate::base::rng::mix;

    #[test]
    fn pages_match_a_btree_map_and_clones_are_independent() {
        let mut map = Pages::default();
        let mut model = BTreeMap::new();
        let mut copies = Vec::new();

        for step in 0..20_000_u64 {
            // Alternate between phases in which the map grows and shrinks.
            let insertions_in_ten = if step / 5_000 % 2 == 0 { 8 } else { 2 };
            let key = mix(1, step) % 3_000;
            if mix(2, step) % 10 < insertions_in_ten {
                map.insert(key, step);
                model.insert(key, step);
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            if let Some(value) = map.get_mut(&(key / 2)) {
                *value += 1;
                *model.get_mut(&(key / 2)).unwrap() += 1;
            }
            if step % 997 == 0 {
                copies.push((map.clone(), model.clone()));
            }
        }
        copies.push((map, model));

        for (map, model) in copies {
            assert!(map.iter().eq(model.iter()));
            assert_eq!(map.len(), model.len() as u64);
            for from in (0..3_100).step_by(101) {
                assert!(map.range_from(&from).eq(model.range(from..)), "from {from}");
                assert_eq!(map.get(&from), model.get(&from));
                assert_eq!(map.rank(&from), model.range(..from).count());
            }
            let pages = map.pages.len();
            assert!(map.pages.iter().all(|(first, page)| page[0].0 == *first));
            assert!(pages <= model.len() / 8 + 2, "{pages} pages for {}", model.len());
        }
    }

    #[test]
    fn ascending_insertions_fill_each_page() {
        let mut map = Pages::default();
        (0..100 * PAGE_LEN_MAX).for_each(|key| map.insert(key, ()));
        assert_eq!(map.pages.len(), 100);
    }
}
