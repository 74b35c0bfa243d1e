//! The recent changes, from which watches read.

use std::{
    cell::RefCell,
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use raft_core::rsm::Applying;
use serde::{Deserialize, Serialize};

use super::{Changes, EXPIRY_GROUP_NS, Event, Gap, Keys, PAGE_BYTES, Position, SECOND_NS};

/// The time for which a change is kept, so that deleted values leave snapshots and backups.
pub(super) const RETENTION_NS: u64 = 180 * SECOND_NS;
/// The size of the history that is kept for the whole retention time.
pub(super) const BYTES_MIN: u64 = 16 << 20;
/// The size up to which changes are also kept for being recent, so that a burst of writes does not
/// overtake a watcher that is reconnecting.
pub(super) const BYTES_MAX: u64 = 64 << 20;
const RECENT_NS: u64 = 10 * SECOND_NS;
/// The size from which the history shares a value with the store, in memory and in snapshots.
/// Sharing a smaller value would leave a reference count allocated for little gain.
pub(super) const SHARED_BYTES_MIN: usize = 256;
/// The memory of an event apart from its key and value.
const EVENT_BYTES: u64 = 160;
/// The number of changes that a query scans without consulting the index.
const SCAN_MAX: usize = 256;
/// The least distance between two changes that is taken for the gap of a restore or recovery.
const JUMP_MIN: u64 = 1 << 24;

/// The part of a history that has a fixed size.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Bounds {
    /// The history has all changes after this position.
    floor: Position,
    /// The position of the latest change, or of the history's start if there is none.
    head: Position,
    /// The revisions strictly between these two were skipped by a restore. A watcher at one of them
    /// has seen changes that this cluster has lost.
    skipped: (u64, u64),
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) bounds: Bounds,
    /// The changes with their replicated times, oldest first.
    pub(super) events: VecDeque<(u64, Arc<Event>)>,
    pub(super) bytes: u64,
    /// The number of changes that this replica has evicted, which is the serial number of the first.
    evicted: u64,
    index: RefCell<Index>,
}

/// The serial numbers of the changes by key. Queries extend it, so writes do not pay for it while
/// there are no watchers, and pay once for any number of them.
#[derive(Debug, Default)]
struct Index {
    by_key: BTreeSet<(Bytes, u64)>,
    /// The serial number of the first change that is not indexed yet.
    end: u64,
}

fn event_bytes(event: &Event) -> u64 {
    let value = event.written.as_ref().map_or(0, |(_, value)| value.len());
    (event.key.len() + value) as u64 + EVENT_BYTES
}

impl History {
    /// Creates a history whose first changes will be those of the entry `at`. If the store is empty
    /// then, a watch may start at any earlier position too.
    pub(super) fn starting_at(at: &Applying, is_store_empty: bool) -> Self {
        let start = Position::end_of(at.index.0.saturating_sub(1));
        let floor = if is_store_empty { Position::default() } else { start };
        Self::with(Bounds { floor, head: start, skipped: (0, 0) })
    }

    pub(super) fn with(bounds: Bounds) -> Self {
        Self { bounds, ..Self::default() }
    }

    pub(super) const fn revision(&self) -> u64 {
        self.bounds.head.revision
    }

    /// Appends a change, and evicts the oldest ones beyond the bounds.
    pub(super) fn record(
        &mut self,
        at: &Applying,
        key: Bytes,
        written: Option<(u64, Bytes)>,
    ) -> Arc<Event> {
        let bounds = &mut self.bounds;
        let revision = at.index.0;
        let distance = revision.saturating_sub(bounds.head.revision);
        if distance >= JUMP_MIN {
            // Only one gap is remembered, so no watch may start before the previous one.
            let (_, previous_gap_end) = bounds.skipped;
            bounds.floor = bounds.floor.max(Position::end_of(previous_gap_end));
            // The gap ends a little earlier, so that a watch may start just before this change.
            bounds.skipped = (bounds.head.revision, revision - JUMP_MIN / 2);
        }

        let number = if distance == 0 { bounds.head.number.saturating_add(1) } else { 0 };
        bounds.head = Position { revision, number };
        let event = Arc::new(Event { position: bounds.head, key, written });
        self.push(at.now_ns, Arc::clone(&event));
        self.evict(at.now_ns);
        event
    }

    pub(super) fn push(&mut self, time_ns: u64, event: Arc<Event>) {
        self.bytes += event_bytes(&event);
        self.events.push_back((time_ns, event));
    }

    fn evict(&mut self, now_ns: u64) {
        while let Some((time_ns, _)) = self.events.front() {
            let is_recent = now_ns.saturating_sub(*time_ns) < RECENT_NS;
            let bytes_max = if is_recent { BYTES_MAX } else { BYTES_MIN };
            if self.bytes <= bytes_max {
                return;
            }
            self.evict_oldest();
        }
    }

    /// Returns the time at which [`History::expire`] evicts the oldest change.
    pub(super) fn first_expiry_ns(&self) -> Option<u64> {
        let (time_ns, _) = self.events.front()?;
        Some(
            time_ns.saturating_add(RETENTION_NS + EXPIRY_GROUP_NS) / EXPIRY_GROUP_NS
                * EXPIRY_GROUP_NS,
        )
    }

    /// Evicts the changes whose retention time has passed.
    pub(super) fn expire(&mut self, now_ns: u64) {
        while self.first_expiry_ns().is_some_and(|first| first <= now_ns) {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        let Some((_, oldest)) = self.events.pop_front() else { return };
        let index = self.index.get_mut();
        if self.evicted < index.end {
            index.by_key.remove(&(oldest.key.clone(), self.evicted));
        }
        self.bounds.floor = self.bounds.floor.max(oldest.position);
        self.bytes -= event_bytes(&oldest);
        self.evicted += 1;
    }

    /// Returns a page of the changes of `keys` after the position `after`.
    pub(super) fn changes(&self, keys: &Keys, after: Position) -> Result<Changes, Gap> {
        let Bounds { floor, head, skipped: (gap_start, gap_end) } = self.bounds;
        let is_skipped = gap_start < after.revision && after.revision < gap_end;
        if after.revision > head.revision || is_skipped {
            return Err(Gap::UnknownPosition);
        }
        if after < floor {
            return Err(Gap::Behind(floor));
        }

        let first = self.events.partition_point(|(_, event)| event.position <= after);
        let offsets: Box<dyn Iterator<Item = usize>> = match self.look_up(keys, first) {
            Some(offsets) => Box::new(offsets.into_iter()),
            None => Box::new(first..self.events.len()),
        };
        let candidates = offsets.map(|offset| self.event_at(offset));

        let mut events: Vec<Arc<Event>> = Vec::new();
        let mut bytes = 0;
        for event in candidates.filter(|event| keys.contains(&event.key)) {
            bytes += event_bytes(event);
            if bytes > PAGE_BYTES
                && let Some(last) = events.last()
            {
                return Ok(Changes { until: last.position, events, has_more: true });
            }
            events.push(Arc::clone(event));
        }
        Ok(Changes { events, until: head.max(after), has_more: false })
    }

    fn event_at(&self, offset: usize) -> &Arc<Event> {
        let (_, event) = &self.events[offset];
        event
    }

    /// Returns the offsets in `events` of the changes of `keys` from `first` on, in order. Returns
    /// `None` if a scan from `first` is cheaper.
    fn look_up(&self, keys: &Keys, first: usize) -> Option<Vec<usize>> {
        let scan_length = self.events.len() - first;
        if scan_length <= SCAN_MAX {
            return None;
        }

        let mut index = self.index.borrow_mut();
        let end = self.evicted + self.events.len() as u64;
        let offset_of = |serial: u64| (serial - self.evicted) as usize;
        for serial in index.end.max(self.evicted)..end {
            index.by_key.insert((self.event_at(offset_of(serial)).key.clone(), serial));
        }
        index.end = end;

        let from_start = index.by_key.range((keys.start().clone(), self.evicted + first as u64)..);
        let mut related = from_start.take_while(|(key, _)| keys.contains(key));
        let offsets = related.by_ref().take(scan_length).map(|(_, serial)| offset_of(*serial));
        let mut offsets: Vec<usize> = offsets.filter(|offset| *offset >= first).collect();
        if related.next().is_some() {
            return None;
        }

        offsets.sort_unstable();
        Some(offsets)
    }
}
