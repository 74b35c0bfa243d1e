//! The locations of each group's state record and entries in the segments.

use std::{collections::BTreeMap, ops::RangeInclusive};

use raft_core::{GroupId, LogIndex};

use super::record::{Change, Record, Trust};

/// The size up to which consecutive records of a group share one span, which is read as a whole.
const SPAN_BYTES: u64 = 64 << 10;
/// The size up to which a span may mostly consist of other records. Without such a limit, reading the
/// entries of `n` interleaved groups would read the log `n` times.
const GAPS_BYTES: u64 = 4 << 10;

/// A range of whole records in one segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Location {
    pub(super) segment: u64,
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Location {
    pub(super) const fn contains(&self, segment: u64, record: &Record) -> bool {
        self.segment == segment && self.start <= record.start && record.end <= self.end
    }
}

/// Consecutive entries of one group. Their location may also contain other records and indexes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) first: LogIndex,
    pub(super) last: LogIndex,
    pub(super) location: Location,
    /// The approximate size of these entries' records.
    bytes: u64,
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) state: Option<Location>,
    /// The spans by their last index.
    pub(super) spans: BTreeMap<LogIndex, Span>,
    /// The last index of the newest record of entries. Only a span that still ends there may grow,
    /// so a span never contains two versions of one entry.
    extendable: Option<LogIndex>,
    /// An entry that is known to be the first of its record.
    record_start: LogIndex,
}

#[derive(Default)]
pub(super) struct Index {
    pub(super) groups: BTreeMap<GroupId, Group>,
    pub(super) live: LiveBytes,
    /// The newest segment that records a compaction.
    pub(super) compacted_in: Option<u64>,
    /// The corrupt records of entries that have been found, by their segments and offsets.
    corrupt: BTreeMap<(u64, u64), Record>,
}

/// Consecutive entries of one record that are corrupt, and have no other copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    pub(super) first: LogIndex,
    pub(super) last: LogIndex,
    pub(super) group: GroupId,
    /// The place of the record.
    pub(super) location: Location,
}

/// The approximate number of bytes that are still needed in each segment.
#[derive(Default)]
pub(super) struct LiveBytes(BTreeMap<u64, u64>);

impl LiveBytes {
    pub(super) fn of(&self, segment: u64) -> u64 {
        self.0.get(&segment).copied().unwrap_or_default()
    }

    pub(super) fn total(&self) -> u64 {
        self.0.values().sum()
    }

    fn add(&mut self, segment: u64, bytes: u64) {
        *self.0.entry(segment).or_default() += bytes;
    }

    fn subtract(&mut self, segment: u64, bytes: u64) {
        match self.of(segment).saturating_sub(bytes) {
            0 => self.0.remove(&segment),
            left => self.0.insert(segment, left),
        };
    }
}

impl Span {
    /// Returns the part of the span from `first` to `last`.
    fn part(self, first: LogIndex, last: LogIndex) -> Self {
        let count = |first: LogIndex, last: LogIndex| last.since(first) + 1;
        let bytes = self.bytes.saturating_mul(count(first, last)) / count(self.first, self.last);
        Self { first, last, bytes, ..self }
    }
}

impl Index {
    /// Applies a durable record of `segment`. The entries of a group may have gaps while segments
    /// are replayed, because entries that were copied forward appear after later ones.
    pub(super) fn apply(&mut self, segment: u64, record: &Record) {
        let Record { group: id, change, start, end, .. } = *record;
        let group = self.groups.entry(id).or_default();
        let live = &mut self.live;
        let location = Location { segment, start, end };

        match change {
            Change::Remove => {
                group.set_state(None, live);
                group.remove(LogIndex::ZERO, LogIndex(u64::MAX), live);
                self.groups.remove(&id);
            }
            Change::State => group.set_state(Some(location), live),
            Change::Truncate(from) => group.remove(from, LogIndex(u64::MAX), live),
            Change::Compact(upto) => {
                group.remove(LogIndex::ZERO, upto, live);
                self.compacted_in = Some(segment);
            }
            Change::Entries(first, last) => {
                group.remove(first, last, live);
                group.append(Span { first, last, location, bytes: end - start }, live);
            }
        }
        self.note_if_corrupt(segment, record);
    }

    /// Returns whether the effect of a `record` that is about to be applied is certain. A body that has
    /// come from another record states a valid range too, but not the one that continues the log.
    pub(super) fn is_plausible(&self, record: &Record, earlier_in_save: &[Record]) -> bool {
        let (Change::Entries(first, _), Trust::Change) = (record.change, &record.trust) else {
            return true;
        };

        let spans = self.groups.get(&record.group).map(|group| &group.spans);
        let mut next = spans.and_then(|spans| Some(spans.last_key_value()?.0.next()));
        for earlier in earlier_in_save.iter().filter(|earlier| earlier.group == record.group) {
            next = match earlier.change {
                Change::Remove => None,
                Change::State => next,
                Change::Truncate(from) => next.map(|next| next.min(from)),
                Change::Compact(upto) => next.filter(|next| *next > upto.next()),
                Change::Entries(_, last) => Some(last.next()),
            };
        }
        next.is_none_or(|next| next == first)
    }

    /// Returns the span in which the entry `first` may share a record with earlier ones.
    pub(super) fn span_to_split(&self, group: GroupId, first: LogIndex) -> Option<Span> {
        let group = self.groups.get(&group).filter(|group| group.record_start != first)?;
        group.spans.range(first..).next().map(|(_, span)| *span).filter(|span| span.first <= first)
    }

    pub(super) fn note_record_start(&mut self, group: GroupId, first: LogIndex) {
        self.groups.entry(group).and_modify(|group| group.record_start = first);
    }

    pub(super) fn note_if_corrupt(&mut self, segment: u64, record: &Record) {
        if !record.corrupt_entries().is_empty() {
            self.corrupt.insert((segment, record.start), record.clone());
        }
    }

    /// Returns the entries that have only a corrupt copy, and forgets the records that have none of those.
    pub(super) fn gaps(&mut self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        self.corrupt.retain(|&(segment, _), record| {
            let Some(group) = self.groups.get(&record.group) else { return false };
            let location = Location { segment, start: record.start, end: record.end };

            let known = gaps.len();
            for (first, last) in
                record.corrupt_entries().into_iter().map(RangeInclusive::into_inner)
            {
                let spans = group.spans.range(first..).map(|(_, span)| span);
                for span in spans.take_while(|span| span.first <= last) {
                    if span.location.contains(segment, record) {
                        let (first, last) = (first.max(span.first), last.min(span.last));
                        gaps.push(Gap { first, last, group: record.group, location });
                    }
                }
            }
            gaps.len() > known
        });

        gaps.sort_by_key(|gap| (gap.group, gap.first));
        gaps
    }
}

impl Group {
    fn set_state(&mut self, state: Option<Location>, live: &mut LiveBytes) {
        if let Some(old) = std::mem::replace(&mut self.state, state) {
            live.subtract(old.segment, old.end - old.start);
        }
        if let Some(new) = state {
            live.add(new.segment, new.end - new.start);
        }
    }

    fn append(&mut self, mut span: Span, live: &mut LiveBytes) {
        live.add(span.location.segment, span.bytes);

        let before = span.first.prev();
        let is_extension = self.extendable == Some(before);
        self.extendable = Some(span.last);

        if is_extension
            && let Some(&Span { first, location, bytes, .. }) = self.spans.get(&before)
            && location.segment == span.location.segment
            && span.location.end - location.start
                <= SPAN_BYTES.min(2 * (bytes + span.bytes) + GAPS_BYTES)
        {
            self.spans.remove(&before);
            span.first = first;
            span.location.start = location.start;
            span.bytes += bytes;
        }

        self.spans.insert(span.last, span);
    }

    /// Removes the entries from `first` to `last`.
    fn remove(&mut self, first: LogIndex, last: LogIndex, live: &mut LiveBytes) {
        while let Some((_, &span)) = self.spans.range(first..).next()
            && span.first <= last
        {
            self.spans.remove(&span.last);
            live.subtract(span.location.segment, span.bytes);

            let before = (span.first < first).then(|| span.part(span.first, first.prev()));
            let after = (span.last > last).then(|| span.part(last.next(), span.last));
            for part in before.into_iter().chain(after) {
                live.add(part.location.segment, part.bytes);
                self.spans.insert(part.last, part);
            }
        }
    }
}
