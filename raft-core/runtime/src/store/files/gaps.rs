//! Reading and replacing the entries whose records are corrupt.
//!
//! A replacement is appended like any other record. The corrupt record stays in its segment, but the index
//! no longer refers to it.

use std::fmt;

use raft_core::{Entries, GroupId, LogIndex, wire::decode_entries};

use super::{
    Log,
    index::Gap,
    record::{Change, Trust},
};
use crate::store::{StoreError, entries::part};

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
        format!("the entries {} to {} are corrupt", self.first, self.last)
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

/// Searches `gaps`, which are sorted by group and index.
fn gap_at(gaps: &[Gap], group: GroupId, index: LogIndex) -> Option<Gap> {
    let gap = gaps.get(gaps.partition_point(|gap| (gap.group, gap.last) < (group, index)))?;
    (gap.group == group && gap.first <= index).then_some(*gap)
}

impl Log {
    /// Returns the corrupt entries that have been found, in the order of their groups and indexes.
    pub(in crate::store) fn corrupt_entries(&mut self) -> Vec<CorruptEntries> {
        let gaps = self.index.gaps();
        let describe = |gap: &Gap| CorruptEntries {
            group: gap.group,
            first: gap.first,
            last: gap.last,
            file: self.series.dir.path(&self.series.name(gap.location.segment)),
        };
        gaps.iter().map(describe).collect()
    }

    /// Returns the corrupt entries at which a read of `group` from `first` has failed, if at least their
    /// positions are intact.
    pub(in crate::store) fn read_corrupt(
        &mut self,
        group: GroupId,
        first: LogIndex,
    ) -> Result<Option<Entries>, StoreError> {
        // The log may have been compacted beyond `first`.
        let oldest = self.index.groups.get(&group).and_then(|group| group.spans.values().next());
        let first = oldest.map_or(first, |span| first.max(span.first));
        let Some(gap) = gap_at(&self.index.gaps(), group, first) else { return Ok(None) };

        let mut corrupt = None;
        self.visit(gap.location, |record, data| {
            if record.trust != Trust::Change {
                corrupt = Some(part(&decode_entries(data).ok()?, first, gap.last));
            }
            Some(())
        })?;
        Ok(corrupt)
    }

    /// Replaces the corrupt entries of `group` that start with those of one of the `copies`, which must have
    /// the terms of the stored entries.
    pub(in crate::store) fn repair(
        &mut self,
        group: GroupId,
        copies: &[Entries],
    ) -> Result<(), StoreError> {
        self.begin_writing()?;
        let gaps = self.index.gaps();
        for copy in copies {
            if let Some(gap) = copy.first().and_then(|first| gap_at(&gaps, group, first)) {
                self.save.add_entries(group, &part(copy, gap.first, gap.last));
            }
        }
        self.append_if_room().map(drop)
    }

    /// Stores the entries from `first` again if their record starts earlier, because the entries of a
    /// record share its head.
    pub(in crate::store) fn start_record_at(
        &mut self,
        group: GroupId,
        first: LogIndex,
    ) -> Result<(), StoreError> {
        let Some(span) = self.index.span_to_split(group, first) else { return Ok(()) };

        let mut rest = Entries::EMPTY;
        let visited = self.visit(span.location, |record, data| {
            let is_split =
                matches!(record.change, Change::Entries(from, to) if from < first && first <= to);
            if is_split && record.group == group && record.trust == Trust::Everything {
                rest = part(&decode_entries(data).ok()?, first, span.last);
            }
            Some(())
        });
        match visited {
            // The scrub reports the damage.
            Err(StoreError::Corrupt { .. }) => return Ok(()),
            visited => visited?,
        }

        self.save.add_entries(group, &rest);
        if rest.is_empty() || self.append_if_room()? {
            self.index.note_record_start(group, first);
        }
        Ok(())
    }

    /// Appends copies of stored entries. Returns `false` if the disk is full; the caller then repeats them.
    fn append_if_room(&mut self) -> Result<bool, StoreError> {
        if self.reserve(self.save.bytes.len() as u64)?.is_err() {
            self.save.clear();
            return Ok(false);
        }
        self.append().map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft_core::{Entry, EntryKind, Run, Term};

    use super::*;
    use crate::store::{
        Files, MemoryFs, OpenStore, Opening, Store, Update, dir::Dir, files::EntryChecksums,
    };

    const GROUP: GroupId = GroupId(1);
    const FIRST: LogIndex = LogIndex(1);
    const PAYLOAD_BYTES: usize = 16;

    /// Each payload repeats the entry's index plus 100.
    fn entries(count: u8) -> Entries {
        let entry = |index: u8| Entry {
            kind: EntryKind::COMMAND,
            payload: vec![100 + index; PAYLOAD_BYTES].into(),
            ..Entry::default()
        };
        Run::seal(Term(3), FIRST, (1..=count).map(entry).collect()).unwrap().into()
    }

    /// Opens a store with one record of `entries`, after `damage` has changed its segment.
    fn open_after(
        entries: Entries,
        entry_checksums: EntryChecksums,
        damage: impl FnOnce(&mut [u8]),
    ) -> Result<Box<dyn Store>, StoreError> {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let opening = Opening { entry_checksums, ..Opening::new(dir.0.clone(), 7, true) };
        let mut store = Files.open(&opening)?;
        store.save(&[Update { entries, ..Update::new(GROUP) }])?;
        store.close()?;

        let file = dir.open("journal-1-1")?;
        let mut bytes = file.read(0, 4096)?;
        damage(&mut bytes);
        file.write(0, &bytes)?;
        Files.open(&Opening::new(dir.0, 7, false))
    }

    fn flip_payload(bytes: &mut [u8], index: u8) {
        let payload = [100 + index; PAYLOAD_BYTES];
        let at = bytes.array_windows().position(|window| *window == payload).unwrap();
        bytes[at] ^= 1;
    }

    fn corrupt_ranges(store: &mut dyn Store) -> Vec<(u64, u64)> {
        let corrupt = store.as_files().unwrap().corrupt_entries();
        corrupt.iter().map(|at| (at.first.0, at.last.0)).collect()
    }

    fn read_from(store: &mut dyn Store, first: LogIndex) -> Result<Entries, StoreError> {
        store.read(GROUP, first, LogIndex(u64::MAX), u64::MAX)
    }

    #[test]
    fn two_copies_of_a_record_repair_each_other_if_each_entry_is_intact_in_one() {
        let with_corrupt = |is_corrupt: fn(&u8) -> bool| {
            let damage = |bytes: &mut [u8]| {
                (1..=60).filter(is_corrupt).for_each(|index| flip_payload(bytes, index));
            };
            open_after(entries(60), EntryChecksums::Present, damage).unwrap()
        };
        let mut store = with_corrupt(|index| index % 3 != 0);
        let mut peer = with_corrupt(|index| index % 3 == 0);
        assert_eq!(corrupt_ranges(&mut *store)[..2], [(1, 2), (4, 5)]);

        let fetch = |(first, _)| read_from(&mut *peer, LogIndex(first)).unwrap();
        let copies: Vec<_> = corrupt_ranges(&mut *store).into_iter().map(fetch).collect();
        store.as_files().unwrap().repair(GROUP, &copies).unwrap();

        assert_eq!(corrupt_ranges(&mut *store), []);
        assert_eq!(read_from(&mut *store, FIRST).unwrap(), entries(60));
    }

    #[test]
    fn entries_that_start_a_new_record_survive_damage_to_the_head_of_earlier_ones() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let mut store = Files.open(&Opening::new(dir.0.clone(), 7, true)).unwrap();
        store.save(&[Update { entries: entries(4), ..Update::new(GROUP) }]).unwrap();
        store.as_files().unwrap().start_record_at(GROUP, LogIndex(3)).unwrap();
        store.close().unwrap();

        // The label of the last entry ends two bytes before the payloads.
        let file = dir.open("journal-1-1").unwrap();
        let bytes = file.read(0, 512).unwrap();
        let payloads = bytes.array_windows().position(|window| *window == [101; PAYLOAD_BYTES]);
        file.write(payloads.unwrap() as u64 - 2, &[1]).unwrap();

        let mut store = Files.open(&Opening::new(dir.0, 7, false)).unwrap();
        assert_eq!(corrupt_ranges(&mut *store), [(1, 2)]);
        let rest = read_from(&mut *store, LogIndex(3)).unwrap();
        assert_eq!(rest, part(&entries(4), LogIndex(3), LogIndex(4)));
    }

    #[test]
    fn a_record_of_format_3_loses_all_its_commands_but_keeps_their_positions() {
        let damage = |bytes: &mut [u8]| flip_payload(bytes, 2);
        let mut store = open_after(entries(4), EntryChecksums::Absent, damage).unwrap();

        assert_eq!(corrupt_ranges(&mut *store), [(1, 4)]);
        let corrupt = store.as_files().unwrap().read_corrupt(GROUP, FIRST).unwrap().unwrap();
        assert_eq!(corrupt.last(), entries(4).last());
    }

    #[test]
    fn a_flipped_bit_is_never_read_and_costs_one_entry_unless_it_is_in_the_head() {
        let mut single_losses = 0;

        for bit in 40 * 8..200 * 8 {
            let damage = |bytes: &mut [u8]| bytes[bit / 8] ^= 1 << (bit % 8);
            let Ok(mut store) = open_after(entries(4), EntryChecksums::Present, damage) else {
                continue;
            };

            let mut lost = 0;
            for index in (1..=4).map(LogIndex) {
                match store.read(GROUP, index, index, u64::MAX) {
                    Ok(read) => assert_eq!(read, part(&entries(4), index, index), "bit {bit}"),
                    Err(_) => lost += 1,
                }
                if let Some(corrupt) = store.as_files().unwrap().read_corrupt(GROUP, index).unwrap()
                {
                    assert_eq!(corrupt.last(), part(&entries(4), index, index).last(), "bit {bit}");
                }
            }
            single_losses += usize::from(lost == 1);
        }
        assert_eq!(single_losses, 4 * (PAYLOAD_BYTES + 4) * 8, "each payload and its checksum");
    }
}
