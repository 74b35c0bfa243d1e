//! The recent changes, from which watches read.

use std::{cell::RefCell, collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use raft_core::rsm::{Applying, EventBounds, EventLog};

use super::{Changes, Event, Gap, Keys, PAGE_BYTES, Position, SECOND_NS};

/// The time for which a change is kept, so that deleted values leave snapshots and backups.
pub(super) const RETENTION_NS: u64 = 180 * SECOND_NS;
/// The size from which the history shares a value with the store, in memory and in snapshots.
/// Sharing a smaller value would leave a reference count allocated for little gain.
pub(super) const SHARED_BYTES_MIN: usize = 256;
/// The size of a change in a page, apart from its key and value.
const EVENT_BYTES: u64 = 160;
/// The number of changes that a query scans without consulting the index.
const SCAN_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) log: EventLog<Arc<Event>>,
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

fn content_bytes(event: &Event) -> usize {
    event.key.len() + event.written.as_ref().map_or(0, |(_, value)| value.len())
}

impl History {
    /// Creates a history whose first changes will be those of the entry `at`. If the store is empty
    /// then, a watch may start at any earlier position too.
    pub(super) fn starting_at(at: &Applying, is_store_empty: bool) -> Self {
        let start = Position::end_of(at.index.0.saturating_sub(1));
        let floor = if is_store_empty { Position::default() } else { start };
        Self::with(EventBounds::new(floor, start))
    }

    pub(super) fn with(bounds: EventBounds) -> Self {
        Self { log: EventLog::new(bounds), ..Self::default() }
    }

    pub(super) const fn revision(&self) -> u64 {
        self.log.head().revision
    }

    /// Appends a change, and evicts the oldest ones beyond the bounds.
    pub(super) fn record(
        &mut self,
        at: &Applying,
        key: Bytes,
        written: Option<(u64, Bytes)>,
    ) -> Arc<Event> {
        let event = Arc::new(Event { position: self.log.advance(at.index), key, written });
        self.push(at.now_ns, Arc::clone(&event));
        while let Some(oldest) = self.log.pop_excess(at.now_ns) {
            self.on_evicted(&oldest);
        }
        event
    }

    pub(super) fn push(&mut self, time_ns: u64, event: Arc<Event>) {
        self.log.push(time_ns, event.position, content_bytes(&event), event);
    }

    /// Returns the time at which [`History::expire`] evicts the oldest change.
    pub(super) fn first_expiry_ns(&self) -> Option<u64> {
        self.log.first_expiry_ns(RETENTION_NS)
    }

    /// Evicts the changes whose retention time has passed.
    pub(super) fn expire(&mut self, now_ns: u64) {
        while self.first_expiry_ns().is_some_and(|first| first <= now_ns)
            && let Some(oldest) = self.log.pop_oldest()
        {
            self.on_evicted(&oldest);
        }
    }

    fn on_evicted(&mut self, oldest: &Event) {
        let index = self.index.get_mut();
        if self.evicted < index.end {
            index.by_key.remove(&(oldest.key.clone(), self.evicted));
        }
        self.evicted += 1;
    }

    /// Returns a page of the changes of `keys` after the position `after`.
    pub(super) fn changes(&self, keys: &Keys, after: Position) -> Result<Changes, Gap> {
        let first = self.log.first_after(after)?;
        let offsets: Box<dyn Iterator<Item = usize>> = match self.look_up(keys, first) {
            Some(offsets) => Box::new(offsets.into_iter()),
            None => Box::new(first..self.log.iter().len()),
        };
        let candidates = offsets.map(|offset| self.event_at(offset));

        let mut events: Vec<Arc<Event>> = Vec::new();
        let mut bytes = 0;
        for event in candidates.filter(|event| keys.contains(&event.key)) {
            bytes += content_bytes(event) as u64 + EVENT_BYTES;
            if bytes > PAGE_BYTES
                && let Some(last) = events.last()
            {
                return Ok(Changes { until: last.position, events, has_more: true });
            }
            events.push(Arc::clone(event));
        }
        Ok(Changes { events, until: self.log.head().max(after), has_more: false })
    }

    fn event_at(&self, offset: usize) -> &Arc<Event> {
        self.log.get(offset).expect("the index lists only changes that the log has")
    }

    /// Returns the offsets in `log` of the changes of `keys` from `first` on, in order. Returns
    /// `None` if a scan from `first` is cheaper.
    fn look_up(&self, keys: &Keys, first: usize) -> Option<Vec<usize>> {
        let scan_length = self.log.iter().len() - first;
        if scan_length <= SCAN_MAX {
            return None;
        }

        let mut index = self.index.borrow_mut();
        let end = self.evicted + self.log.iter().len() as u64;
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
