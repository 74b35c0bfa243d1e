//! The recent events of a state machine, and the positions from which readers resume.

use alloc::{collections::VecDeque, vec::Vec};
use core::{fmt, str::FromStr};

use bytes::Bytes;

use super::{
    codec::{Codec, codec},
    comparison::add_unordered,
    format::{Format, FormatError},
    keyed::expiry_after,
    machine::Applying,
    pieces::Pieces,
    state::State,
};
use crate::{ClusterId, LogIndex, base::rng::mix};

// Replicas must evict the same events, so these constants must never change.
const BYTES_MIN: u64 = 16 << 20;
/// The size up to which events are also kept for being recent, so that a burst of writes does not
/// overtake a reader that is reconnecting.
const BYTES_MAX: u64 = 64 << 20;
const RECENT_NS: u64 = 10_000_000_000;
/// The memory of an event apart from its content.
const EVENT_BYTES: u64 = 160;
/// The least distance between two events that is taken for the gap of a restore or recovery.
const JUMP_MIN: u64 = 1 << 24;

/// The size at which a page ends, and the most that each event adds to its content there.
const PAGE_BYTES: u64 = 256 << 10;
const PAGE_EVENT_BYTES: u64 = 24;

/// A point in the sequence of a group's events. The default precedes all events.
///
/// It is written as `REVISION.NUMBER`, or as `REVISION` for the end of that revision. An [`EventId`]
/// parses as its position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Position {
    /// The [`Applying::index`] of the call that has emitted the event.
    pub revision: u64,
    /// The number of earlier events of the same call, or `u32::MAX` for the end of the call.
    pub number: u32,
}

codec!(struct Position { revision, number });

impl Position {
    /// Returns the position after all events of `revision`.
    #[must_use]
    pub const fn end_of(revision: u64) -> Self {
        Self { revision, number: u32::MAX }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            u32::MAX => write!(f, "{}", self.revision),
            number => write!(f, "{}.{number}", self.revision),
        }
    }
}

impl FromStr for Position {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.split_once('@').map_or(text, |(position, _cluster)| position);
        let position = match text.split_once('.') {
            None => text.parse().map(Self::end_of),
            Some((revision, number)) => {
                revision.parse().and_then(|revision| Ok(Self { revision, number: number.parse()? }))
            }
        };
        position.map_err(|_| "use a revision such as 17, or the id of an event such as 17.0")
    }
}

/// A position in the events of one cluster, written as `POSITION@CLUSTER`. The default precedes all events.
///
/// Give ids to readers outside the group. A cluster that is created again repeats the positions of its
/// predecessor, but rejects its ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct EventId {
    /// The position.
    pub position: Position,
    /// The cluster, or `None` if any cluster accepts this id.
    pub cluster: Option<ClusterId>,
}

impl EventId {
    /// Returns the id of another position in the same cluster.
    #[must_use]
    pub const fn at(self, position: Position) -> Self {
        Self { position, ..self }
    }

    /// Returns this id as one of `cluster`.
    ///
    /// # Errors
    /// Returns [`Gap::UnknownPosition`] if this id belongs to another cluster.
    pub fn within(self, cluster: Option<ClusterId>) -> Result<Self, Gap> {
        if self.cluster.is_some() && self.cluster != cluster {
            return Err(Gap::UnknownPosition);
        }
        Ok(Self { cluster, ..self })
    }
}

impl From<Position> for EventId {
    fn from(position: Position) -> Self {
        Self { position, cluster: None }
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.position.fmt(f)?;
        self.cluster.map_or(Ok(()), |cluster| write!(f, "@{:x}", cluster.0))
    }
}

impl FromStr for EventId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let cluster = text.split_once('@').map(|(_, digits)| u64::from_str_radix(digits, 16));
        let cluster = cluster.transpose().or(Err("pass the id of an event unchanged"))?;
        Ok(Self { position: text.parse()?, cluster: cluster.map(ClusterId) })
    }
}

/// The reason why a reader cannot continue without missing events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Gap {
    /// The feed has only the events after this position, because earlier ones have been compacted or
    /// precede the upgrade from 0.2.0.
    Behind(Position),
    /// The cluster has never been at the reader's position.
    UnknownPosition,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Behind(oldest) => write!(
                f,
                "the reader is too far behind and may have missed events, because the history \
                 starts after {oldest}"
            ),
            Self::UnknownPosition => f.write_str(
                "the reader's position is not in this cluster's history, for example because the \
                 cluster was created again or restored from a backup",
            ),
        }
    }
}

impl core::error::Error for Gap {}

/// The part of an [`EventLog`] that has a fixed size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct EventBounds {
    /// The log has all events after this position.
    floor: Position,
    /// The position of the latest event, or of the log's start if there is none.
    head: Position,
    /// The revisions strictly between these two were skipped by a restore. A reader at one of them
    /// has seen events that this cluster has lost.
    skipped: (u64, u64),
}

codec!(struct EventBounds { floor, head, skipped });

impl EventBounds {
    /// Returns the bounds of an empty log that is at `head`, and accepts readers from `floor` on.
    #[must_use]
    pub const fn new(floor: Position, head: Position) -> Self {
        Self { floor, head, skipped: (0, 0) }
    }
}

#[derive(Clone, Debug)]
struct Logged<E> {
    time_ns: u64,
    position: Position,
    bytes: u64,
    event: E,
}

/// The latest 16 MiB of events of type `E`, and up to 64 MiB of those of the last 10 seconds.
///
/// Every replica has such a log for its feed. A state machine needs one of its own only to search the
/// events in its queries.
#[derive(Clone, Debug)]
pub struct EventLog<E> {
    bounds: EventBounds,
    events: VecDeque<Logged<E>>,
    bytes: u64,
}

impl<E> Default for EventLog<E> {
    fn default() -> Self {
        Self::new(EventBounds::default())
    }
}

impl<E> EventLog<E> {
    /// Creates a log without events. To restore a snapshot, [`push`](Self::push) its events next.
    #[must_use]
    pub const fn new(bounds: EventBounds) -> Self {
        Self { bounds, events: VecDeque::new(), bytes: 0 }
    }

    /// Returns the bounds, which a snapshot must store.
    #[must_use]
    pub const fn bounds(&self) -> EventBounds {
        self.bounds
    }

    /// Returns the position of the latest event, or of the log's start if there has been none.
    #[must_use]
    pub const fn head(&self) -> Position {
        self.bounds.head
    }

    /// Returns about how much memory the events take.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Iterates over the events with their replicated times, oldest first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u64, &E)> {
        self.events.iter().map(|logged| (logged.time_ns, &logged.event))
    }

    /// Returns the event that `offset` others precede.
    #[must_use]
    pub fn get(&self, offset: usize) -> Option<&E> {
        self.events.get(offset).map(|logged| &logged.event)
    }

    /// Returns the position for the next event, which the call with `index` emits.
    pub fn advance(&mut self, index: LogIndex) -> Position {
        let bounds = &mut self.bounds;
        let revision = index.0;
        let distance = revision.saturating_sub(bounds.head.revision);
        if distance >= JUMP_MIN {
            // Only one gap is remembered, so no reader may start before the previous one.
            let (_, previous_gap_end) = bounds.skipped;
            bounds.floor = bounds.floor.max(Position::end_of(previous_gap_end));
            // The gap ends a little earlier, so that a reader may start just before this event.
            bounds.skipped = (bounds.head.revision, revision.saturating_sub(JUMP_MIN / 2));
        }

        let number = if distance == 0 { bounds.head.number.saturating_add(1) } else { 0 };
        bounds.head = Position { revision, number };
        bounds.head
    }

    /// Appends an event whose content has `content_bytes`.
    pub fn push(&mut self, time_ns: u64, position: Position, content_bytes: usize, event: E) {
        let bytes = EVENT_BYTES.saturating_add(content_bytes as u64);
        self.bytes = self.bytes.saturating_add(bytes);
        self.events.push_back(Logged { time_ns, position, bytes, event });
    }

    /// Evicts the oldest event if the log is too large. Call this after each new event until it returns
    /// `None`.
    pub fn pop_excess(&mut self, now_ns: u64) -> Option<E> {
        let is_recent = now_ns.saturating_sub(self.events.front()?.time_ns) < RECENT_NS;
        let bytes_max = if is_recent { BYTES_MAX } else { BYTES_MIN };
        if self.bytes > bytes_max { self.pop_oldest() } else { None }
    }

    /// Returns the first multiple of 10 seconds at which the oldest event is older than `retention_ns`.
    #[must_use]
    pub fn first_expiry_ns(&self, retention_ns: u64) -> Option<u64> {
        Some(expiry_after(self.events.front()?.time_ns, retention_ns))
    }

    /// Evicts the oldest event.
    pub fn pop_oldest(&mut self) -> Option<E> {
        let oldest = self.events.pop_front()?;
        self.bounds.floor = self.bounds.floor.max(oldest.position);
        self.bytes = self.bytes.saturating_sub(oldest.bytes);
        Some(oldest.event)
    }

    /// Returns the offset of the first event after the position `after`.
    ///
    /// # Errors
    /// Returns a [`Gap`] unless the log has all events after that position.
    pub fn first_after(&self, after: Position) -> Result<usize, Gap> {
        let EventBounds { floor, head, skipped: (gap_start, gap_end) } = self.bounds;
        let is_skipped = gap_start < after.revision && after.revision < gap_end;
        if after.revision > head.revision || is_skipped {
            return Err(Gap::UnknownPosition);
        }
        // No call has the index 0, so all positions of that revision are the same.
        if after.max(Position::end_of(0)) < floor {
            return Err(Gap::Behind(floor));
        }
        Ok(self.events.partition_point(|logged| logged.position <= after))
    }
}

/// A request for a page of the feed.
#[derive(Clone, Copy)]
pub(crate) struct PageRequest {
    /// `None` asks only for the end of the feed.
    pub(crate) after: Option<EventId>,
    pub(crate) bytes_max: u64,
    pub(crate) cluster: ClusterId,
}

/// Consecutive events of a feed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct EventPage {
    /// The id that the events follow, with its cluster.
    pub after: EventId,
    /// The encoded events. One that could not be encoded, or that exceeds the page, is empty.
    pub events: Vec<(Position, Bytes)>,
}

/// The feed of a replica.
impl EventLog<Bytes> {
    /// Creates a feed that lacks the events up to the call with `index`.
    pub(super) const fn starting_after(index: LogIndex) -> Self {
        let start = Position::end_of(index.0);
        Self::new(EventBounds::new(start, start))
    }

    pub(super) fn is_unused(&self) -> bool {
        self.bounds == EventBounds::default()
    }

    /// Returns a digest of the events, which is 0 if there are none. The order of the bytes within an event
    /// does not count, because it may be that of a hash table.
    pub(super) fn digest(&self) -> u64 {
        self.events.iter().fold(0, |digest, Logged { position, event, .. }| {
            mix(mix(digest, position.revision), add_unordered(0, event))
        })
    }

    pub(super) fn page(&self, request: PageRequest) -> Result<EventPage, Gap> {
        let after = request.after.unwrap_or(self.head().into()).within(Some(request.cluster))?;
        let first = self.first_after(after.position)?;

        let mut events = Vec::new();
        let mut page_bytes = 0_u64;
        for Logged { position, event, .. } in self.events.range(first..) {
            let fits = event.len() as u64 <= request.bytes_max;
            let event = if fits { event.clone() } else { Bytes::new() };
            page_bytes =
                page_bytes.saturating_add(PAGE_EVENT_BYTES.saturating_add(event.len() as u64));
            if page_bytes > PAGE_BYTES.min(request.bytes_max) && !events.is_empty() {
                break;
            }
            events.push((*position, event));
        }
        Ok(EventPage { after, events })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        self.bounds.write(out);
        (self.events.len() as u64).write(out);
        for Logged { time_ns, position, event, .. } in &self.events {
            time_ns.write(out);
            position.write(out);
            event.write(out);
        }
    }

    pub(super) fn read(from: &mut Pieces<'_>) -> Result<Self, FormatError> {
        let mut log = Self::new(from.read()?);
        for _ in 0..from.read::<u64>()? {
            let (time_ns, position) = from.read()?;
            let event: Bytes = from.read()?;
            log.push(time_ns, position, event.len(), event);
        }
        Ok(log)
    }
}

impl<M: Format> State<M> {
    /// Moves the events that the calls with `at` have emitted to the feed.
    #[inline]
    pub(super) fn collect_events(&mut self, at: &mut Applying) {
        let emitted = at.emitted.get_mut();
        // Until the group has adopted the rules, a member may be unable to store the feed. The adoption
        // leaves a gap for the events that are dropped here.
        if !emitted.is_empty() && self.rules.is_some() {
            append(&mut self.feed, self.clock, core::mem::take(emitted));
        }
    }
}

#[inline(never)]
fn append(feed: &mut EventLog<Bytes>, now_ns: u64, emitted: Vec<(LogIndex, Bytes)>) {
    for (index, event) in emitted {
        let position = feed.advance(index);
        feed.push(now_ns, position, event.len(), event);
        // This happens for each event, because replicas get the same log in different batches.
        while feed.pop_excess(now_ns).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::rsm::{Adoption, Encoding, Plain, machines::Counter, rules::Adopt};

    const CLUSTER: ClusterId = ClusterId(7);

    fn page(feed: &EventLog<Bytes>, after: impl Into<EventId>) -> Result<Vec<(u64, usize)>, Gap> {
        let request = PageRequest { after: Some(after.into()), bytes_max: 100, cluster: CLUSTER };
        let events = feed.page(request)?.events.into_iter();
        Ok(events.map(|(position, event)| (position.revision, event.len())).collect())
    }

    fn emit(feed: &mut EventLog<Bytes>, now_ns: u64, index: u64, bytes: usize) {
        append(feed, now_ns, vec![(LogIndex(index), vec![0; bytes].into())]);
    }

    #[test]
    fn a_page_is_bounded_and_marks_an_event_that_exceeds_it() {
        let mut feed = EventLog::default();
        for (index, bytes) in [(1, 10), (2, 101), (3, 100), (4, 1)] {
            emit(&mut feed, 0, index, bytes);
        }

        assert_eq!(page(&feed, Position::default()), Ok(vec![(1, 10), (2, 0)]));
        assert_eq!(page(&feed, Position::end_of(2)), Ok(vec![(3, 100)]));
        assert_eq!(page(&feed, Position::end_of(4)), Ok(vec![]));
    }

    #[test]
    fn a_reader_learns_of_compaction_also_after_a_snapshot() {
        let mut feed = EventLog::default();
        (1..=17).for_each(|index| emit(&mut feed, 0, index, 1 << 20));
        assert_eq!(page(&feed, Position::default()).map(|events| events[0]), Ok((1, 0)));

        emit(&mut feed, RECENT_NS, 18, 1);
        let mut stored = Vec::new();
        feed.write(&mut stored);
        let feed = EventLog::read(&mut Bytes::from(stored).into()).unwrap();

        let floor = Position { revision: 2, number: 0 };
        assert_eq!(page(&feed, Position::end_of(1)), Err(Gap::Behind(floor)));
        assert_eq!(page(&feed, floor).map(|events| events[0]), Ok((3, 0)));
    }

    #[test]
    fn only_a_group_that_is_older_than_the_rules_begins_with_a_gap() {
        let emit = |state: &mut State<_>, index| {
            let mut at = Applying::at(LogIndex(index), 0);
            at.emit_encoded(vec![0].into());
            state.collect_events(&mut at);
        };

        let mut old = State::new(Plain(Counter::default()));
        emit(&mut old, 2);
        old.adopt(LogIndex(3), Adopt::new(Adoption::EXISTING, Encoding::Auto)).unwrap();
        emit(&mut old, 4);
        assert_eq!(page(&old.feed, Position::default()), Err(Gap::Behind(Position::end_of(3))));
        assert_eq!(page(&old.feed, Position::end_of(3)), Ok(vec![(4, 1)]));

        for encoding in [Encoding::Cbor, Encoding::Postcard] {
            let mut new = State::new(Plain(Counter::default()));
            let terms = Adoption { is_new: true, ..Adoption::EXISTING };
            new.adopt(LogIndex(3), Adopt::new(terms, encoding)).unwrap();
            emit(&mut new, 4);
            assert_eq!(page(&new.feed, Position::default()), Ok(vec![(4, 1)]));
        }
    }

    #[test]
    fn a_position_of_another_history_is_unknown() {
        let mut feed = EventLog::default();
        emit(&mut feed, 0, 5, 1);
        assert_eq!(page(&feed, Position::end_of(6)), Err(Gap::UnknownPosition));

        emit(&mut feed, 0, 5 + JUMP_MIN, 1); // The first event after a restore.
        assert_eq!(page(&feed, Position::end_of(6)), Err(Gap::UnknownPosition));
        assert_eq!(page(&feed, Position::default()), Ok(vec![(5, 1), (5 + JUMP_MIN, 1)]));
        assert_eq!(page(&feed, "5.0@7".parse::<EventId>().unwrap()), Ok(vec![(5 + JUMP_MIN, 1)]));
        assert_eq!(page(&feed, "5.0@8".parse::<EventId>().unwrap()), Err(Gap::UnknownPosition));
    }
}
