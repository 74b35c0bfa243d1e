//! The times at which keys expire.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_core::rsm::{Pages, machines::Item};

use super::{Entry, SECOND_NS};

#[derive(Debug, Default)]
pub(super) struct Expiries {
    /// The replicated time at which each key expires.
    pub(super) by_key: Pages<Bytes, u64>,
    by_time: BTreeSet<(u64, Bytes)>,
}

impl Expiries {
    pub(super) fn new(by_key: Pages<Bytes, u64>) -> Self {
        let by_time = by_key.iter().map(|(key, time_ns)| (*time_ns, key.clone())).collect();
        Self { by_key, by_time }
    }

    /// Replaces the time at which `key` expires. With `None`, the key never expires.
    pub(super) fn set(&mut self, key: &Bytes, time_ns: Option<u64>) {
        if let Some(old) = self.by_key.remove(key) {
            self.by_time.remove(&(old, key.clone()));
        }
        if let Some(time_ns) = time_ns {
            self.by_key.insert(key.clone(), time_ns);
            self.by_time.insert((time_ns, key.clone()));
        }
    }

    /// Returns `item` with the time to live that `key` has left at `now_ns`.
    pub(super) fn entry(&self, key: Bytes, item: Item, now_ns: u64) -> Entry {
        let left_ns = self.by_key.get(&key).map(|end| end.saturating_sub(now_ns));
        Entry { key, item, ttl_seconds: left_ns.map(|ns| ns.div_ceil(SECOND_NS)) }
    }

    pub(super) fn first_ns(&self) -> Option<u64> {
        self.by_time.first().map(|(time_ns, _)| *time_ns)
    }

    /// Removes and returns a key that has expired at `now_ns`.
    pub(super) fn pop_due(&mut self, now_ns: u64) -> Option<Bytes> {
        let (_, key) = self.by_time.first().filter(|(time_ns, _)| *time_ns <= now_ns)?.clone();
        self.set(&key, None);
        Some(key)
    }
}
