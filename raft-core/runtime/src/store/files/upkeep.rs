//! Starting, deleting and scrubbing segments.

use raft_core::{Entries, GroupId};

use super::{
    Log,
    index::Span,
    initial_len,
    record::{Change, HEADER_BYTES, Header, Trust},
    segment::RECORDS_START,
};
use crate::store::{StoreError, dir::unless_busy};

/// The most bytes that one step of the scrub verifies, unless a single record is larger.
const SCRUB_BYTES: u64 = 256 << 10;
/// The number of steps of the scrub for which the newest segment may keep compacted entries.
const COMPACTED_STEPS_MAX: u32 = 60;

/// The record at which the scrub continues.
#[derive(Clone, Copy)]
pub(super) struct ScrubPosition {
    segment: u64,
    offset: u64,
}

impl ScrubPosition {
    pub(super) const fn start_of(segment: u64) -> Self {
        Self { segment, offset: RECORDS_START }
    }
}

impl Log {
    /// Has the next segment filled in the background once a quarter of the newest is full, so that a
    /// small log takes little space.
    pub(super) fn order_next_segment(&mut self) {
        if self.end >= self.segment_bytes / 4 {
            self.background.order_spare(self.newest.number + 1);
        }
    }

    /// Starts a new segment if the newest one is full, unless the file cannot be created.
    pub(super) fn roll_over(&mut self) -> Result<(), StoreError> {
        // The full segment grows a little further, so that the save does not wait for the filling.
        if self.end < self.segment_bytes || self.background.is_filling() {
            return Ok(());
        }
        self.start_segment()
    }

    /// Deletes the files that have held compacted entries for a minute. A quiet log would never fill its
    /// newest segment or reuse an old one, and deleted data would stay in them.
    pub(super) fn drop_compacted_entries(&mut self) -> Result<(), StoreError> {
        let has_compacted = self.index.compacted_in == Some(self.newest.number);
        let has_old_entries = has_compacted || self.background.has_obsolete();
        self.compacted_steps = if has_old_entries { self.compacted_steps + 1 } else { 0 };
        if self.compacted_steps < COMPACTED_STEPS_MAX {
            return Ok(());
        }

        self.compacted_steps = 0;
        self.begin_writing()?;
        self.start_segment()?;
        self.remove_old_segments()?;
        self.background.clear()
    }

    fn start_segment(&mut self) -> Result<(), StoreError> {
        let number = self.newest.number + 1;
        let (spare, len) = self.background.take_spare().unzip();
        let len = len.unwrap_or(initial_len(self.segment_bytes));
        let next = match spare {
            Some(spare) => self.series.link(spare, self.end),
            None => self.series.create(number, self.end, len),
        };
        let Ok(next) = next else {
            // Without space or file descriptors, the current segment can still take the save. If
            // the disk is broken, that save reports it.
            return self.series.remove(number);
        };

        self.sealed.insert(self.newest.number, self.end);
        self.newest = next;
        self.end = RECORDS_START;
        self.len = len;
        self.compacted_steps = 0;
        self.manifest.commit(self.extent())
    }

    /// Retires the oldest segments while they hold little that is needed, or while the sealed segments
    /// exceed `2 * (live bytes + segment_bytes)`. Their live records are first copied to the newest
    /// segment, until the call has copied `segment_bytes`.
    pub(super) fn remove_old_segments(&mut self) -> Result<(), StoreError> {
        let mut removed = Vec::new();
        let mut copied = 0;
        while let Some((&oldest, _)) = self.sealed.first_key_value()
            && copied < self.segment_bytes
        {
            let live = self.index.live.of(oldest);
            let allowed = 2 * (self.index.live.total() + self.segment_bytes);
            let is_wasteful = self.sealed.values().sum::<u64>() > allowed;
            let is_worth_copying = live <= self.segment_bytes / 8 || is_wasteful;
            if !is_worth_copying {
                break;
            }
            let is_copied = self.copy_forward(oldest)?;
            if !is_copied {
                break;
            }

            copied += live;
            self.sealed.remove(&oldest);
            removed.push(oldest);
        }
        if removed.is_empty() {
            return Ok(());
        }

        self.last_read = None;
        self.manifest.commit(self.extent())?;
        self.background.retire(removed)
    }

    /// Copies the live records of `segment` to the newest segment. Returns `false` if that must
    /// wait, for example because the disk is full or corrupt entries have yet to be replaced.
    fn copy_forward(&mut self, segment: u64) -> Result<bool, StoreError> {
        if self.has_gap_in(segment) {
            return Ok(false);
        }

        let has_room = match self.collect_live(segment) {
            Ok(()) if self.save.records.is_empty() => return Ok(true),
            Ok(()) => self.reserve(self.save.bytes.len() as u64)?.is_ok(),
            Err(error) if error.is_corruption() && !self.has_gap_in(segment) => return Err(error),
            Err(_) => false,
        };

        if has_room {
            self.append()?;
        }
        self.save.clear();
        Ok(has_room)
    }

    fn has_gap_in(&mut self, segment: u64) -> bool {
        self.index.gaps().iter().any(|gap| gap.location.segment == segment)
    }

    /// Adds the live state records and entries of `segment` to the next save.
    fn collect_live(&mut self, segment: u64) -> Result<(), StoreError> {
        let mut states = Vec::new();
        let mut spans = Vec::new();
        for (&id, group) in &self.index.groups {
            if let Some(location) = group.state
                && location.segment == segment
            {
                states.push((id, location));
            }
            let in_segment = group.spans.values().filter(|span| span.location.segment == segment);
            spans.extend(in_segment.map(|span| (id, *span)));
        }

        for (group, location) in states {
            let state = self.read_state(location)?;
            self.save.add_state(group, &state);
        }
        spans.into_iter().try_for_each(|(group, span)| self.collect_span(group, span))
    }

    /// Adds the entries of `span` to the next save. Their records are not joined, because that could undo
    /// [`Log::start_record_at`].
    fn collect_span(&mut self, group: GroupId, span: Span) -> Result<(), StoreError> {
        let copies = self.read_span(group, span, span.first)?;
        let next = span.first.plus(copies.iter().map(Entries::len).sum());
        if next <= span.last {
            return Err(self.missing(span, next));
        }

        copies.iter().for_each(|entries| self.save.add_entries(group, entries));
        Ok(())
    }

    /// Verifies the next records, continuing with the oldest segment after the newest.
    pub(super) fn scrub_records(&mut self) -> Result<(), StoreError> {
        let extent = self.extent();
        let is_listed = (extent.first..=extent.last).contains(&self.scrub_position.segment);
        let ScrubPosition { segment: number, offset: start } =
            if is_listed { self.scrub_position } else { ScrubPosition::start_of(extent.first) };
        let end = self.sealed.get(&number).copied().unwrap_or(self.end);

        // Open the file by its name, so that a deleted or replaced file is noticed.
        let Some(segment) = unless_busy(self.series.open(number))? else { return Ok(()) };

        let mut offset = start;
        if start < end {
            let header = segment.file.read(start, HEADER_BYTES as u64)?;
            let header = Header::read(segment.key, start, &header);
            let first_bytes = header.ok_or_else(|| segment.corrupt_record(start))?.record_bytes();
            let bytes = segment.file.read(start, first_bytes.max(SCRUB_BYTES).min(end - start))?;
            // An invalid record may only be incomplete. The next step starts with it and decides.
            for (_, record, _) in segment.records(start, &bytes).map_while(Result::ok) {
                let state = self.index.groups.get(&record.group).and_then(|group| group.state);
                let is_newest_state = record.change == Change::State
                    && state.is_some_and(|state| state.contains(number, &record));
                if is_newest_state && record.trust != Trust::Everything {
                    return Err(segment.corrupt_record(record.start));
                }

                self.index.note_if_corrupt(number, &record);
                offset = record.end;
            }
            if offset == start {
                return Err(segment.corrupt_record(start));
            }
        }

        self.scrub_position = if offset < end {
            ScrubPosition { segment: number, offset }
        } else {
            ScrubPosition::start_of(number + 1)
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft_core::{Entries, Entry, EntryKind, GroupId, LogIndex, LogPosition, Term};

    use super::COMPACTED_STEPS_MAX;
    use crate::store::{Files, MemoryFs, OpenStore, Opening, Update, dir::Dir};

    fn entries(texts: &[(u64, &'static str)]) -> Entries {
        let entry = |&(index, text): &(u64, &'static str)| {
            let entry =
                Entry { kind: EntryKind::COMMAND, payload: text.into(), ..Entry::default() };
            (LogPosition::new(Term(1), LogIndex(index)), entry)
        };
        Entries::collect(texts.iter().map(entry)).unwrap()
    }

    #[test]
    fn records_that_are_copied_forward_keep_their_own_heads() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let open = |is_new| Files.open(&Opening::new(dir.0.clone(), 1, is_new)).unwrap();
        let group = GroupId(1);
        let covered = entries(&[(1, "compacted"), (2, "covered")]);
        let later = entries(&[(3, "later")]);

        let mut store = open(true);
        for entries in [covered, later.clone()] {
            store.save(&[Update { entries, ..Update::new(group) }]).unwrap();
        }
        store.save(&[Update { compact_to: Some(LogIndex(1)), ..Update::new(group) }]).unwrap();
        (0..COMPACTED_STEPS_MAX).for_each(|_| store.scrub().unwrap());
        store.close().unwrap();

        // The head of a record ends where its payloads begin.
        let file = dir.open("journal-1-2").unwrap();
        let bytes = file.read(0, 512).unwrap();
        let head_end = bytes.array_windows().position(|window| window == b"covered").unwrap() - 1;
        file.write(head_end as u64, &[bytes[head_end] ^ 1]).unwrap();

        let mut store = open(false);
        assert!(store.read(group, LogIndex(2), LogIndex(2), u64::MAX).is_err());
        assert_eq!(store.read(group, LogIndex(3), LogIndex(3), u64::MAX).unwrap(), later);
    }

    #[test]
    fn a_compacted_entry_leaves_the_files_of_a_quiet_log_even_after_a_restart() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let open = |is_new| Files.open(&Opening::new(dir.0.clone(), 1, is_new)).unwrap();
        let is_stored = |text: &str| {
            let files = dir.list().unwrap().into_iter().map(|name| dir.read(&name).unwrap());
            files.flatten().any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
        };

        let group = GroupId(1);
        let both = entries(&[(1, "secret"), (2, "needed")]);
        let mut store = open(true);
        store
            .save(&[Update { state: Some("state".into()), entries: both, ..Update::new(group) }])
            .unwrap();
        store.save(&[Update { compact_to: Some(LogIndex(1)), ..Update::new(group) }]).unwrap();
        drop(store);
        assert!(is_stored("secret"));

        let mut store = open(false);
        (0..COMPACTED_STEPS_MAX).for_each(|_| store.scrub().unwrap());
        drop(store);
        assert!(!is_stored("secret"));

        let mut store = open(false);
        assert_eq!(store.state(group).unwrap().unwrap(), "state");
        let kept = store.read(group, LogIndex(1), LogIndex(2), u64::MAX).unwrap();
        assert_eq!(kept, entries(&[(2, "needed")]));
    }
}
