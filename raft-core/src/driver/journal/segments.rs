//! The names of a journal's segments, and the index that finds an entry in them.

use alloc::{collections::VecDeque, vec::Vec};
use core::fmt;

use super::{Batch, Journal};
use crate::{
    driver::replay::Replay, input::Input, output::ReadEntries, storage::fetch::FetchFailure,
    types::LogIndex,
};

/// The name of the first segment, which is also that of a journal in a single file.
const FIRST_NAME: &str = "journal";

/// The name of one part of a journal. Use its `to_string()` as a file name or a database key.
///
/// The names are `journal`, `journal-1`, `journal-2` and so on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Segment(u64);

impl Segment {
    /// Returns the segment whose `to_string()` is `name`.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let segment = match name.strip_prefix(FIRST_NAME)? {
            "" => Self(0),
            suffix => Self(suffix.strip_prefix('-')?.parse().ok()?),
        };
        (alloc::format!("{segment}") == name).then_some(segment)
    }

    pub(super) const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str(FIRST_NAME),
            number => write!(f, "{FIRST_NAME}-{number}"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Stored {
    segment: Segment,
    /// The id in the segment's header.
    file: u64,
    /// No earlier segment has a valid entry above this index.
    base: LogIndex,
}

/// The segments in a journal's store, including the one that is being written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Segments {
    /// The size at which the journal starts a new segment.
    pub(super) bytes_max: u64,
    /// The segments in ascending order of both name and base.
    stored: VecDeque<Stored>,
    /// The segments that an earlier boot failed to delete.
    leftovers: Vec<Segment>,
    /// The last segment of the previous boot, until the first batch replaces it.
    reopened: Option<Stored>,
}

impl Segments {
    pub(super) const fn new(bytes_max: u64, leftovers: Vec<Segment>) -> Self {
        Self { bytes_max, stored: VecDeque::new(), leftovers, reopened: None }
    }

    /// Adds a segment whose entries start after `base`.
    pub(super) fn push(&mut self, segment: Segment, file: u64, base: LogIndex) {
        // A lower base truncates the entries of earlier segments.
        for earlier in self.stored.iter_mut().rev().take_while(|earlier| earlier.base > base) {
            earlier.base = base;
        }
        self.stored.push_back(Stored { segment, file, base });
    }

    /// Makes the next new segment replace the last one, and returns the base of that one.
    pub(super) fn reopen_last(&mut self) -> LogIndex {
        self.reopened = self.stored.pop_back();
        self.reopened.map_or(LogIndex::ZERO, |last| last.base)
    }

    /// Starts a segment, and returns its id. The id is `file`, unless the segment replaces another,
    /// whose id links it to the previous segment.
    pub(super) fn start(&mut self, file: u64, base: LogIndex) -> u64 {
        let (segment, file) = match (self.reopened.take(), self.stored.back()) {
            (Some(replaced), _) => (replaced.segment, replaced.file),
            (None, Some(last)) => (last.segment.next(), file),
            (None, None) => (Segment::default(), file),
        };
        self.push(segment, file, base);
        file
    }

    pub(super) fn current(&self) -> Segment {
        self.stored.back().map_or_default(|last| last.segment)
    }

    /// Returns the number of segments that a log which starts after `base` does not need.
    pub(super) fn count_obsolete(&self, base: LogIndex) -> usize {
        self.stored.partition_point(|stored| stored.base <= base).saturating_sub(1)
    }

    /// Removes and returns the segments that a log which starts after `base` does not need.
    pub(super) fn take_obsolete(&mut self, base: LogIndex) -> Vec<Segment> {
        let count = self.count_obsolete(base);
        let mut obsolete = core::mem::take(&mut self.leftovers);
        obsolete.extend(self.stored.drain(..count).map(|stored| stored.segment));
        obsolete
    }

    /// Returns the read of the prefix of `request` that one segment holds.
    fn locate(&self, request: &ReadEntries) -> Option<SegmentRead> {
        let next = self.stored.partition_point(|stored| stored.base < request.first);
        let Stored { segment, file, .. } = *self.stored.get(next.checked_sub(1)?)?;
        let last = request.last.min(self.stored.get(next)?.base);
        Some(SegmentRead { segment, file, request: ReadEntries { last, ..*request } })
    }
}

/// A request for entries that are no longer in memory, as returned by [`Journal::segment_for`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "read the segment, and pass its bytes to `answer`"]
pub struct SegmentRead {
    segment: Segment,
    file: u64,
    request: ReadEntries,
}

impl SegmentRead {
    /// Returns the segment to read. The journal no longer writes to it.
    #[must_use]
    pub const fn segment(&self) -> Segment {
        self.segment
    }

    /// Returns the input for the node, given all bytes of the segment, or `None` if it could not be
    /// read. The node then asks again if it still needs the entries. If the bytes are corrupt or
    /// belong to another segment, the input halts the node.
    #[must_use]
    pub fn answer(self, bytes: Option<&[u8]>) -> Input {
        let failure = match bytes.map(Replay::start) {
            Some(Ok(replay)) if replay.head().file == self.file => {
                return replay.log().answer(&self.request);
            }
            Some(_) => FetchFailure::Broken,
            None => FetchFailure::Busy,
        };
        Input::EntriesReadFailed { id: self.request.id, failure }
    }
}

impl Batch {
    /// Returns the segment to write this batch to. For a journal that did not come from a
    /// [`Scan`](super::Scan), this is always the first segment, `journal`.
    #[must_use]
    pub const fn segment(&self) -> Segment {
        self.segment
    }

    /// Returns the segments that may be deleted, in any order, once this batch is durable.
    #[must_use]
    pub fn obsolete(&self) -> &[Segment] {
        &self.obsolete
    }
}

impl Journal {
    /// Returns the segment to read if the first entry of `request` is no longer in memory.
    /// Otherwise, call [`Journal::answer`].
    ///
    /// Only a journal that came from a [`Scan`](super::Scan) has such entries.
    #[must_use]
    pub fn segment_for(&self, request: &ReadEntries) -> Option<SegmentRead> {
        self.segments.as_ref()?.locate(&self.evicted(request)?)
    }
}
