//! Reading and replacing the entries whose records are corrupt.
//!
//! A replacement is appended like any other record. The corrupt record stays in its segment, but the index
//! no longer refers to it.

use std::fmt;

use raft_core::{Entries, Entry, GroupId, LogIndex, wire::decode_entries};

use super::{
    Log,
    index::{Gap, Location},
    record::{Change, Header, Trust},
};
use crate::store::{Store, StoreError, entries::EntryCollector};

/// The most entries in which two corrupt copies of a record may differ, if the right one is to be found.
/// Each combination costs a checksum of the record.
const DIFFERENCES_MAX: usize = 8;

/// Consecutive entries of a group that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CorruptEntries {
    pub(crate) group: GroupId,
    pub(crate) first: LogIndex,
    pub(crate) last: LogIndex,
    /// The path of their segment.
    file: String,
}

impl CorruptEntries {
    fn cause(&self) -> String {
        if self.first == self.last {
            return format!("entry {} is corrupt", self.first);
        }
        format!("the record of the entries {} to {} is corrupt", self.first, self.last)
    }

    pub(crate) fn to_error(&self) -> StoreError {
        StoreError::corrupt(&self.file, self.cause())
    }
}

impl fmt::Display for CorruptEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged: {}", self.file, self.cause())
    }
}

/// Entries as one disk has them.
pub(crate) struct EntryCopy {
    pub(crate) entries: Entries,
    /// Otherwise their positions are right, but some payloads may be corrupt.
    pub(crate) is_intact: bool,
}

/// A corrupt record whose head is intact.
struct Suspect {
    header: Header,
    entries: Entries,
}

impl Suspect {
    /// Returns the entries with which the record was written, if some combination of its own payloads
    /// and those in `copies` has the record's checksum.
    fn reconstruct(&self, copies: &[Entries]) -> Option<Entries> {
        let first = self.entries.first()?;
        let own: Vec<_> =
            self.entries.iter().map(|own| (own.position, own.entry.clone())).collect();

        let mut differences: Vec<(usize, &Entry)> = Vec::new();
        for copy in copies.iter().flat_map(Entries::iter) {
            let at = copy.position.index.since(first) as usize;
            if own
                .get(at)
                .is_some_and(|(position, own)| *position == copy.position && own != copy.entry)
            {
                differences.push((at, copy.entry));
            }
        }

        let verify = |taken: &mut dyn Iterator<Item = &(usize, &Entry)>| {
            let mut entries = own.clone();
            taken.for_each(|(at, entry)| entries[*at].1 = (*entry).clone());
            Entries::collect(entries).ok().filter(|entries| self.header.was_written_with(entries))
        };

        if differences.len() > DIFFERENCES_MAX {
            return verify(&mut differences.iter());
        }
        (0..1_u32 << differences.len()).rev().find_map(|mask| {
            let taken = differences.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
            verify(&mut taken.map(|(_, difference)| difference))
        })
    }
}

fn part(entries: &Entries, first: LogIndex, last: LogIndex, bytes_max: u64) -> Entries {
    let mut collector = EntryCollector::new(first, last, bytes_max);
    collector.add(entries.runs());
    collector.entries
}

impl Log {
    /// Returns the corrupt entries that have been found, in the order of their groups and indexes.
    pub(in crate::store) fn corrupt_entries(&mut self) -> Vec<CorruptEntries> {
        let gaps = self.index.gaps();
        let describe = |gap: &Gap| CorruptEntries {
            group: gap.record.group,
            first: gap.first,
            last: gap.last,
            file: self.series.dir.path(&self.series.name(gap.segment)),
        };
        gaps.iter().map(describe).collect()
    }

    /// Returns `index`, or the first index of `group` if the log has been compacted beyond `index`.
    fn first_stored(&self, group: GroupId, index: LogIndex) -> LogIndex {
        let oldest = self.index.groups.get(&group).and_then(|group| group.spans.values().next());
        oldest.map_or(index, |span| index.max(span.first))
    }

    fn gap_at(&mut self, group: GroupId, index: LogIndex) -> Option<Gap> {
        let has_index =
            |gap: &Gap| gap.record.group == group && (gap.first..=gap.last).contains(&index);
        self.index.gaps().into_iter().find(has_index)
    }

    fn read_suspect(&mut self, gap: Gap) -> Result<Option<Suspect>, StoreError> {
        let location =
            Location { segment: gap.segment, start: gap.record.start, end: gap.record.end };
        let mut suspect = None;
        self.visit(location, |header, record, data| {
            if record.trust != Trust::Change {
                suspect = Some(Suspect { header, entries: decode_entries(data).ok()? });
            }
            Some(())
        })?;
        Ok(suspect)
    }

    /// Like [`Store::read`], but also returns corrupt entries if their positions are intact.
    pub(in crate::store) fn read_copy(
        &mut self,
        group: GroupId,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<EntryCopy, StoreError> {
        let error = match self.read(group, first, last, bytes_max) {
            Ok(entries) => return Ok(EntryCopy { entries, is_intact: true }),
            Err(error) => error,
        };

        let first = self.first_stored(group, first);
        let Some(gap) = self.gap_at(group, first) else { return Err(error) };
        let suspect = self.read_suspect(gap)?.ok_or(error)?;
        let entries = part(&suspect.entries, first, last.min(gap.last), bytes_max);
        Ok(EntryCopy { entries, is_intact: false })
    }

    /// Replaces the corrupt entries of `group` that start with those of `copy`, as far as that allows. The
    /// copy must have the terms of the stored entries.
    pub(in crate::store) fn repair(
        &mut self,
        group: GroupId,
        copy: EntryCopy,
    ) -> Result<(), StoreError> {
        let Some(gap) = copy.entries.first().and_then(|first| self.gap_at(group, first)) else {
            return Ok(());
        };

        let replacement = match self.reconstruct(gap, &copy.entries)? {
            Some(entries) => entries,
            None if copy.is_intact => copy.entries,
            None => return Ok(()),
        };

        self.begin_writing()?;
        // Earlier repairs may have split the entries of the record into several gaps.
        for other in self.index.gaps() {
            if (other.segment, other.record.start) == (gap.segment, gap.record.start) {
                self.save
                    .add_entries(group, &part(&replacement, other.first, other.last, u64::MAX));
            }
        }
        self.append_if_room()
    }

    /// Stores the entries from `first` again if their record starts earlier, because the entries of a
    /// record share its checksum.
    pub(in crate::store) fn start_record_at(
        &mut self,
        group: GroupId,
        first: LogIndex,
    ) -> Result<(), StoreError> {
        let spans = self.index.groups.get(&group).map(|group| group.spans.range(first..));
        let Some((_, &span)) = spans.and_then(|mut spans| spans.next()) else { return Ok(()) };
        if span.first > first {
            return Ok(());
        }

        let mut rest = Entries::EMPTY;
        let visited = self.visit(span.location, |_, record, data| {
            let is_split =
                matches!(record.change, Change::Entries(from, to) if from < first && first <= to);
            if is_split && record.group == group && record.trust == Trust::Everything {
                rest = part(&decode_entries(data).ok()?, first, span.last, u64::MAX);
            }
            Some(())
        });
        match visited {
            // The scrub reports the damage.
            Err(StoreError::Corrupt { .. }) => return Ok(()),
            visited => visited?,
        }

        if rest.is_empty() {
            return Ok(());
        }
        self.save.add_entries(group, &rest);
        self.append_if_room()
    }

    /// Appends copies of stored entries. They can wait while the disk is full, because the caller repeats them.
    fn append_if_room(&mut self) -> Result<(), StoreError> {
        if self.reserve(self.save.bytes.len() as u64)?.is_err() {
            self.save.clear();
        }
        self.append()
    }

    /// Returns the original entries of the record of `gap`, if `copy` and earlier repairs reveal them.
    fn reconstruct(&mut self, gap: Gap, copy: &Entries) -> Result<Option<Entries>, StoreError> {
        let Some(suspect) = self.read_suspect(gap)? else { return Ok(None) };

        let mut copies = vec![copy.clone()];
        let group = gap.record.group;
        let mut next = self.first_stored(group, suspect.entries.first().unwrap_or(gap.first));
        let last = suspect.entries.last().map_or(gap.last, |last| last.index);
        while next <= last {
            if let Some(gap) = self.gap_at(group, next) {
                next = gap.last.next();
            } else if let Ok(repaired) = self.read(group, next, last, u64::MAX)
                && let Some(end) = repaired.last()
            {
                next = end.index.next();
                copies.push(repaired);
            } else {
                break;
            }
        }
        Ok(suspect.reconstruct(&copies))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft_core::{EntryKind, Run, Term};

    use super::*;
    use crate::store::{Files, MemoryFs, OpenStore, Opening, Update, dir::Dir};

    const GROUP: GroupId = GroupId(1);
    const ALL: (LogIndex, LogIndex) = (LogIndex(1), LogIndex(4));

    fn entries() -> Entries {
        let entry = |byte| Entry {
            kind: EntryKind::COMMAND,
            payload: vec![byte; 16].into(),
            ..Entry::default()
        };
        Run::seal(Term(3), LogIndex(1), (b'a'..=b'd').map(entry).collect()).unwrap().into()
    }

    /// Opens a store with one record of [`entries`], after `damage` has changed its segment.
    fn open_after(damage: impl FnOnce(&mut [u8])) -> Result<Box<dyn Store>, StoreError> {
        open_with_record_at(ALL.0, damage)
    }

    fn open_with_record_at(
        first: LogIndex,
        damage: impl FnOnce(&mut [u8]),
    ) -> Result<Box<dyn Store>, StoreError> {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let mut store = Files.open(&Opening::new(dir.0.clone(), 7, true))?;
        store.save(&[Update { entries: entries(), ..Update::new(GROUP) }])?;
        store.as_files().unwrap().start_record_at(GROUP, first)?;
        store.close()?;

        let file = dir.open("journal-1-1")?;
        let mut bytes = file.read(0, 512)?;
        damage(&mut bytes);
        file.write(0, &bytes)?;
        Files.open(&Opening::new(dir.0, 7, false))
    }

    fn with_corrupt_payload(byte: u8) -> Box<dyn Store> {
        open_after(|bytes| flip_payload(bytes, byte)).unwrap()
    }

    fn flip_payload(bytes: &mut [u8], byte: u8) {
        let at = bytes.windows(16).position(|payload| payload == [byte; 16]).unwrap();
        bytes[at] ^= 1;
    }

    fn copy_of(store: &mut dyn Store) -> Result<EntryCopy, StoreError> {
        store.as_files().unwrap().read_copy(GROUP, ALL.0, ALL.1, u64::MAX)
    }

    #[test]
    fn two_corrupt_copies_of_a_record_give_the_original_unless_the_same_entry_is_corrupt() {
        let mut store = with_corrupt_payload(b'b');
        for (corrupt, expected) in [(b'b', None), (b'c', Some(entries()))] {
            let copy = copy_of(&mut *with_corrupt_payload(corrupt)).unwrap();
            assert!(!copy.is_intact);

            store.as_files().unwrap().repair(GROUP, copy).unwrap();
            assert_eq!(store.read(GROUP, ALL.0, ALL.1, u64::MAX).ok(), expected);
        }
        assert_eq!(store.as_files().unwrap().corrupt_entries(), []);
    }

    #[test]
    fn entries_that_start_a_new_record_survive_damage_to_earlier_ones() {
        let first = LogIndex(3);
        let mut store = open_with_record_at(first, |bytes| flip_payload(bytes, b'b')).unwrap();

        let rest = store.read(GROUP, first, ALL.1, u64::MAX).unwrap();
        assert_eq!(rest, part(&entries(), first, ALL.1, u64::MAX));
        let corrupt = store.as_files().unwrap().corrupt_entries();
        assert_eq!(Vec::from_iter(corrupt.iter().map(|at| (at.first.0, at.last.0))), [(1, 2)]);
    }

    #[test]
    fn no_flipped_bit_is_read_as_an_entry_or_changes_a_position() {
        let positions = |entries: &Entries| Vec::from_iter(entries.iter().map(|at| at.position));
        let mut copies = 0;

        for bit in 40 * 8..176 * 8 {
            let Ok(mut store) = open_after(|bytes| bytes[bit / 8] ^= 1 << (bit % 8)) else {
                continue;
            };
            assert!(store.read(GROUP, ALL.0, ALL.1, u64::MAX).is_err(), "bit {bit}");

            if let Ok(copy) = copy_of(&mut *store) {
                assert_eq!(positions(&copy.entries), positions(&entries()), "bit {bit}");
                copies += 1;
            }
        }
        assert!(copies >= 4 * 15 * 8 - 64, "only {copies} flips were taken for corrupt payloads");
    }
}
