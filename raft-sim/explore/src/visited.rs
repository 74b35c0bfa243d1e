//! Compact sets: the visited states of the world, and numbered values.

use std::{
    hash::{BuildHasher, Hash},
    ops::Index,
};

use hashbrown::HashTable;
use raft_sim_engine::collections::FixedHasher;

fn hash_of(value: &(impl Hash + ?Sized)) -> u64 {
    FixedHasher::default().hash_one(value)
}

/// A set that numbers its values from 0, in the order of their insertion.
#[derive(Debug)]
pub(super) struct Numbered<T> {
    pub(super) values: Vec<T>,
    numbers: HashTable<u32>,
}

impl<T> Default for Numbered<T> {
    fn default() -> Self {
        Self { values: Vec::new(), numbers: HashTable::new() }
    }
}

impl<T: Hash + Eq> Numbered<T> {
    /// Returns the number of `value`, which is inserted if it is new.
    pub(super) fn number(&mut self, value: T) -> u32 {
        let Self { values, numbers } = self;
        let is_same = |number: &u32| values[*number as usize] == value;
        let entry =
            numbers.entry(hash_of(&value), is_same, |number| hash_of(&values[*number as usize]));
        let number = *entry.or_insert(values.len() as u32).get();
        if number as usize == values.len() {
            values.push(value);
        }
        number
    }

    pub(super) const fn len(&self) -> usize {
        self.values.len()
    }
}

impl<T> Index<u32> for Numbered<T> {
    type Output = T;

    fn index(&self, number: u32) -> &T {
        &self.values[number as usize]
    }
}

/// Appends `number` in groups of seven bits, so that a small number takes one byte.
pub(super) fn put(bytes: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Removes a number that [`put`] wrote from the start of `bytes`.
pub(super) fn take(bytes: &mut &[u8]) -> usize {
    let mut number = 0;
    let mut shift = 0;
    while let Some(byte) = bytes.split_off_first() {
        number |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            break;
        }
        shift += 7;
    }
    number
}

/// The encoded states in the order of their discovery, which is the order of a breadth-first
/// search. States are compared in full, so a hash collision cannot hide one.
#[derive(Debug, Default)]
pub(super) struct Visited {
    /// For each state: its length, its bytes and the offset of its predecessor.
    records: Vec<u8>,
    offsets: HashTable<usize>,
}

/// One state in [`Visited`].
#[derive(Debug)]
pub(super) struct Stored<'a> {
    pub(super) state: &'a [u8],
    /// The offset of the state from which the search first reached this one.
    pub(super) parent: usize,
    /// The offset of the next state.
    pub(super) end: usize,
}

/// Returns the encoded state of the record at `offset`.
fn state_at(records: &[u8], offset: usize) -> &[u8] {
    let mut rest = &records[offset..];
    let len = take(&mut rest);
    &rest[..len]
}

impl Visited {
    /// Adds `state` unless the set contains it.
    pub(super) fn insert(&mut self, state: &[u8], parent: usize) {
        let Self { records, offsets } = self;
        let hash = hash_of(state);
        if offsets.find(hash, |offset| state_at(records, *offset) == state).is_some() {
            return;
        }

        offsets.insert_unique(hash, records.len(), |offset| hash_of(state_at(records, *offset)));
        put(records, state.len());
        records.extend_from_slice(state);
        put(records, parent);
    }

    pub(super) fn get(&self, offset: usize) -> Stored<'_> {
        let mut record = &self.records[offset..];
        let len = take(&mut record);
        let (state, mut rest) = record.split_at(len);
        let parent = take(&mut rest);
        Stored { state, parent, end: self.records.len() - rest.len() }
    }

    pub(super) fn len(&self) -> usize {
        self.offsets.len()
    }

    /// Returns the offset that the next new state will have.
    pub(super) const fn end(&self) -> usize {
        self.records.len()
    }

    /// Estimates the peak memory that the set needs while it takes `more` new states, in bytes.
    pub(super) fn bytes_with(&self, more: usize) -> usize {
        // A growing table exists together with its successor, which is twice as large.
        let tables = if self.len() + more > self.offsets.capacity() { 3 } else { 1 };
        self.records.len() + tables * self.offsets.allocation_size()
    }
}
