//! The default store: one segmented log that all groups share.
//!
//! A save appends its records to the newest segment with one write and one sync. Segments are
//! deleted oldest first, so replaying the remaining ones always gives the current state.

mod background;
mod entry_body;
mod filler;
mod gaps;
mod index;
mod record;
mod recover;
mod salvage;
mod segment;
mod upkeep;

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{Entries, GroupId, LogIndex, wire::decode_entries};

use super::{
    BackgroundWork, OpenStore, Opening, Store, StoreError, Update,
    entries::{EntryCollector, part},
    manifest::{Extent, Manifest},
};
use background::Background;
pub(super) use entry_body::EntryChecksums;
pub(crate) use gaps::CorruptEntries;
use index::{Index, Location, Span};
use record::{Change, HEADER_BYTES, Record, Save, Trust};
use recover::{Recovered, recover};
pub(super) use salvage::salvage_state;
pub(super) use segment::SegmentName;
use segment::{RECORDS_START, Segment, Series};
use upkeep::ScrubPosition;

const SECTOR_BYTES: u64 = 512;
const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// The most bytes of a segment that are filled in advance, because each start writes the filler again.
const SPARE_BYTES_MAX: u64 = 32 << 20;
/// The largest amount by which a segment grows beyond what a save and the headroom need.
const GROWTH_BYTES: u64 = 1 << 20;
/// The space that is kept free in the newest segment, so that a node can vote and restart while
/// the disk is full.
const HEADROOM_BYTES: u64 = 128 << 10;

/// The default store: checksummed segment files in the data directory.
///
/// A torn write after a crash is dropped. A missing, shortened, outdated or foreign file is an error,
/// and is left as it is. So is a corrupt file, unless the damage is confined to entries or to data that
/// is obsolete. Only a read of such entries fails.
#[derive(Clone, Copy, Debug, Default)]
pub struct Files;

impl OpenStore for Files {
    fn name(&self) -> &str {
        "File"
    }

    fn open(&self, opening: &Opening) -> Result<Box<dyn Store>, StoreError> {
        let series = Series::of(opening);
        let segment_bytes = opening.segment_bytes.clamp(SECTOR_BYTES, SEGMENT_BYTES_MAX);
        if opening.is_new {
            create(&series, segment_bytes)?;
        }

        let manifest = Manifest::open(&series.dir, series.id)?;
        let Recovered { index, sealed, newest, end, len, leftovers } =
            recover(&series, manifest.extent())?;

        Ok(Box::new(Log {
            background: Background::new(series.clone(), spare_len(segment_bytes)),
            series,
            segment_bytes,
            manifest,
            index,
            sealed,
            newest,
            end,
            len,
            leftovers: Some(leftovers),
            last_read: None,
            save: Save { entry_checksums: opening.entry_checksums, ..Save::default() },
            scrub_position: ScrubPosition::start_of(0),
            compacted_steps: 0,
        }))
    }
}

fn headroom(segment_bytes: u64) -> u64 {
    HEADROOM_BYTES.min(segment_bytes / 4)
}

fn initial_len(segment_bytes: u64) -> u64 {
    (SECTOR_BYTES + 2 * headroom(segment_bytes)).next_multiple_of(SECTOR_BYTES)
}

fn spare_len(segment_bytes: u64) -> u64 {
    (segment_bytes.min(SPARE_BYTES_MAX) + initial_len(segment_bytes)).next_multiple_of(SECTOR_BYTES)
}

fn create(series: &Series, segment_bytes: u64) -> Result<(), StoreError> {
    for name in series.dir.list()? {
        if SegmentName::parse(&name).is_some_and(|name| name.series == series.series) {
            series.dir.remove(&name)?;
        }
    }

    let len = initial_len(segment_bytes);
    series.create(1, 0, len)?;
    let extent = Extent { is_clean: true, first: 1, last: 1, end: RECORDS_START, len };
    Manifest::create(&series.dir, series.id, extent).map(drop)
}

/// An open [`Files`] store.
pub struct Log {
    series: Series,
    segment_bytes: u64,
    manifest: Manifest,
    background: Background,
    index: Index,
    /// The end of the records of each segment before the newest.
    sealed: BTreeMap<u64, u64>,
    newest: Segment,
    /// The end of the records in the newest segment.
    end: u64,
    /// The end of the filler in the newest segment.
    len: u64,
    /// The segments to remove before the first write. `None` once the log has been written.
    leftovers: Option<Vec<u64>>,
    /// The sealed segment that was read last.
    last_read: Option<Segment>,
    save: Save,
    scrub_position: ScrubPosition,
    /// The number of steps of the scrub for which the newest segment has been followed by no other,
    /// although compacted entries remain on the disk.
    compacted_steps: u32,
}

impl Log {
    fn extent(&self) -> Extent {
        let last = self.newest.number;
        let first = self.sealed.first_key_value().map_or(last, |(number, _)| *number);
        Extent { is_clean: false, first, last, end: self.end, len: self.len }
    }

    pub(super) const fn entry_checksums(&mut self) -> &mut EntryChecksums {
        &mut self.save.entry_checksums
    }

    /// Prepares the first write. Opening does not, so that a failed start leaves an existing log
    /// unchanged.
    fn begin_writing(&mut self) -> Result<(), StoreError> {
        let Some(leftovers) = self.leftovers.take() else { return Ok(()) };

        // Write the last saves again, because after a failed sync they only appear durable.
        let found = self.manifest.extent();
        if found.end < self.end {
            let maybe_unsynced = self.newest.file.read(found.end, self.end - found.end)?;
            self.newest.file.write(found.end, &maybe_unsynced)?;
        }
        // The filler may hold a torn save, or lack its offset marks.
        self.newest.fill(self.end..self.len)?;
        self.newest.file.sync()?;

        self.manifest.commit(self.extent())?;
        leftovers.iter().try_for_each(|number| self.series.remove(*number))
    }

    /// Makes sure that `bytes` more fit into durable filler, followed by enough filler to show that
    /// the file was not shortened. The inner error reports a full disk, after which the log stays
    /// usable.
    fn reserve(&mut self, bytes: u64) -> Result<Result<(), StoreError>, StoreError> {
        let needed = self.end + bytes + HEADER_BYTES as u64;
        let wanted = needed + headroom(self.segment_bytes);
        if wanted <= self.len {
            return Ok(Ok(()));
        }

        let growth = self.len.min(GROWTH_BYTES).min(self.segment_bytes.saturating_sub(wanted));
        let mut out_of_space = Ok(());
        for len in [wanted + growth, needed].map(|len| len.next_multiple_of(SECTOR_BYTES)) {
            if len <= self.len {
                break;
            }
            match self.newest.fill(self.len..len) {
                Ok(()) => {
                    self.newest.file.sync()?;
                    self.len = len;
                    break;
                }
                Err(error) if error.is_full() => {
                    self.newest.file.set_len(self.len)?;
                    self.background.clear()?;
                    out_of_space = Err(error);
                }
                Err(error) => return Err(error),
            }
        }

        Ok(if needed <= self.len { Ok(()) } else { out_of_space })
    }

    /// Writes and syncs `self.save`, for which space has been reserved.
    fn append(&mut self) -> Result<(), StoreError> {
        if self.save.is_too_large {
            return Err(StoreError::other("an entry or state record exceeds the limit of 4 GiB"));
        }
        if self.save.records.is_empty() {
            return Ok(());
        }

        self.background.keep_ahead_of(self.save.bytes.len() as u64);
        self.save.seal(self.newest.key, self.end);
        self.newest.file.write(self.end, &self.save.bytes)?;
        self.newest.file.sync()?;

        self.end += self.save.bytes.len() as u64;
        for record in &self.save.records {
            self.index.apply(self.newest.number, record);
        }
        self.save.clear();
        self.manifest.note(self.extent())
    }

    /// Reads `location`, and passes each record and its data to `visit`, which returns `None` if it cannot
    /// accept them.
    fn visit(
        &mut self,
        location: Location,
        mut visit: impl FnMut(&Record, Bytes) -> Option<()>,
    ) -> Result<(), StoreError> {
        let segment = if location.segment == self.newest.number {
            &self.newest
        } else {
            let open = self.last_read.take().filter(|open| open.number == location.segment);
            &*self.last_read.insert(open.map_or_else(|| self.series.open(location.segment), Ok)?)
        };

        let bytes = Bytes::from(segment.file.read(location.start, location.end - location.start)?);
        for item in segment.records(location.start, &bytes) {
            let (_, record, data) = item?;
            self.index.note_if_corrupt(location.segment, &record);
            visit(&record, bytes.slice_ref(data))
                .ok_or_else(|| segment.corrupt_record(record.start))?;
        }
        Ok(())
    }

    /// Returns the entries of `span`, which belongs to `group`, from `first` up to any corrupt one. Each
    /// item has the entries of one record.
    fn read_span(
        &mut self,
        group: GroupId,
        span: Span,
        first: LogIndex,
    ) -> Result<Vec<Entries>, StoreError> {
        let mut parts = Vec::new();
        let mut next = first;
        self.visit(span.location, |record, data| {
            let Change::Entries(from, to) = record.change else { return Some(()) };
            let corrupt = record.corrupt_entries().into_iter().find(|at| *at.end() >= next);
            let last = corrupt.map_or(to, |at| at.start().prev()).min(span.last);

            if record.group == group && (from..=last).contains(&next) {
                let entries = part(&decode_entries(data).ok()?, next, last);
                if entries.first() == Some(next) {
                    next = next.plus(entries.len());
                    parts.push(entries);
                }
            }
            Some(())
        })?;
        Ok(parts)
    }

    fn missing(&self, span: Span, index: LogIndex) -> StoreError {
        let cause = format!("entry {index} is corrupt or missing");
        self.series.dir.corrupt(&self.series.name(span.location.segment), cause)
    }

    fn read_state(&mut self, location: Location) -> Result<Bytes, StoreError> {
        let mut state = Bytes::new();
        self.visit(location, |record, data| {
            if record.change != Change::State || record.trust != Trust::Everything {
                return None;
            }
            state = data;
            Some(())
        })?;
        Ok(state)
    }
}

impl Store for Log {
    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        let groups = self.index.groups.iter();
        Ok(groups.filter(|(_, group)| group.state.is_some()).map(|(id, _)| *id).collect())
    }

    fn state(&mut self, group: GroupId) -> Result<Option<Bytes>, StoreError> {
        let location = self.index.groups.get(&group).and_then(|group| group.state);
        location.map(|location| self.read_state(location)).transpose()
    }

    fn read(
        &mut self,
        group: GroupId,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Entries, StoreError> {
        let mut collector = EntryCollector::new(first, last, bytes_max);
        let mut next = first;

        while let Some(indexed) = self.index.groups.get(&group)
            && let Some((_, &span)) = indexed.spans.range(next..).next()
            && span.first <= last
        {
            next = next.max(span.first);
            let parts = self.read_span(group, span, next)?;
            if parts.is_empty() && collector.entries.is_empty() {
                return Err(self.missing(span, next));
            }

            next = next.plus(parts.iter().map(Entries::len).sum());
            if !collector.add(parts.iter().flat_map(Entries::runs)) || next <= span.last {
                break;
            }
        }
        Ok(collector.entries)
    }

    fn save(&mut self, updates: &[Update]) -> Result<(), StoreError> {
        self.begin_writing()?;
        self.background.catch_up()?;
        self.roll_over()?;

        for update in updates {
            self.save.add_update(update);
        }
        self.reserve(self.save.bytes.len() as u64)??;
        self.append()?;

        self.order_next_segment();
        self.remove_old_segments()
    }

    fn take_background_work(&mut self) -> Option<BackgroundWork> {
        self.background.take_work()
    }

    fn close(&mut self) -> Result<(), StoreError> {
        self.begin_writing()?;
        self.background.clear()?;
        self.manifest.commit(Extent { is_clean: true, ..self.extent() })
    }

    fn scrub(&mut self) -> Result<(), StoreError> {
        self.manifest.scrub(&self.series.dir)?;
        self.background.catch_up()?;
        self.background.remove_surplus()?;
        self.scrub_records()?;
        self.drop_compacted_entries()
    }

    fn as_files(&mut self) -> Option<&mut Self> {
        Some(self)
    }
}
