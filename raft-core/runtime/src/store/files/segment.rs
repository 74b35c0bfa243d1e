//! One file of the log: a header, the records, and filler up to the end of the file.

use std::fmt;

use raft_core::chunk::SnapshotDigest;

use super::record::{Header, Record};
use crate::store::{
    Opening, StoreError,
    dir::{Dir, File, seal, unseal},
};

const MAGIC: &[u8; 8] = b"raftlog1";
/// The offset of the first record.
pub(super) const RECORDS_START: u64 = 40;

/// The name of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) struct SegmentName {
    pub(in crate::store) series: u64,
    pub(in crate::store) number: u64,
}

impl SegmentName {
    /// The series of a migrated directory, which format 2 never used. Other directories use 1.
    pub(in crate::store) const MIGRATED_SERIES: u64 = 0;

    pub(in crate::store) fn parse(name: &str) -> Option<Self> {
        let (series, number) = name.strip_prefix("journal-")?.split_once('-')?;
        let parsed = Self { series: series.parse().ok()?, number: number.parse().ok()? };
        (parsed.to_string() == name).then_some(parsed)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "journal-{}-{}", self.series, self.number)
    }
}

/// The segment files of one data directory.
#[derive(Clone)]
pub(super) struct Series {
    pub(super) dir: Dir,
    pub(super) id: u64,
    pub(super) series: u64,
}

pub(super) struct Segment {
    pub(super) file: File,
    pub(super) number: u64,
    /// The secret from which the filler is made, and which salts the records' checksums.
    pub(super) key: u64,
    /// The end of the records in the previous segment.
    pub(super) previous_end: u64,
}

impl Series {
    pub(super) fn of(opening: &Opening) -> Self {
        let series = if opening.is_migrated { SegmentName::MIGRATED_SERIES } else { 1 };
        Self { dir: Dir(opening.fs.clone()), id: opening.id, series }
    }

    pub(super) fn name(&self, number: u64) -> String {
        SegmentName { series: self.series, number }.to_string()
    }

    pub(super) fn key(&self, number: u64) -> u64 {
        SnapshotDigest::of([self.id.to_le_bytes(), number.to_le_bytes()].as_flattened())
    }

    /// Creates a durable segment of `len` bytes without records.
    pub(super) fn create(
        &self,
        number: u64,
        previous_end: u64,
        len: u64,
    ) -> Result<Segment, StoreError> {
        let file = self.dir.create(&self.name(number))?;
        let segment = Segment { file, number, key: self.key(number), previous_end };

        self.write_header(&segment)?;
        segment.fill(RECORDS_START..len)?;
        segment.file.sync()?;
        self.dir.sync()?;
        Ok(segment)
    }

    /// Begins a segment of at most `len` bytes in a file that may exist. It has yet to be filled and synced.
    pub(super) fn overwrite(&self, number: u64, len: u64) -> Result<Segment, StoreError> {
        let file = self.dir.open_or_create(&self.name(number))?;
        if file.size()? > len {
            file.set_len(len)?;
        }

        let segment = Segment { file, number, key: self.key(number), previous_end: 0 };
        self.write_header(&segment).map(|()| segment)
    }

    pub(super) fn renumber(&self, from: u64, to: u64) -> Result<(), StoreError> {
        self.dir.rename(&self.name(from), &self.name(to))
    }

    /// Durably records the end of the previous segment in `spare`, which was created before that end.
    pub(super) fn link(&self, spare: Segment, previous_end: u64) -> Result<Segment, StoreError> {
        let segment = Segment { previous_end, ..spare };
        self.write_header(&segment)?;
        segment.file.sync()?;
        Ok(segment)
    }

    fn write_header(&self, segment: &Segment) -> Result<(), StoreError> {
        segment.file.write(0, &seal(MAGIC, &[self.id, segment.number, segment.previous_end]))
    }

    pub(super) fn remove(&self, number: u64) -> Result<(), StoreError> {
        self.dir.remove(&self.name(number))
    }

    pub(super) fn open(&self, number: u64) -> Result<Segment, StoreError> {
        let file = self.dir.open(&self.name(number))?;
        match unseal::<3>(MAGIC, &file.read(0, RECORDS_START)?) {
            Some([id, ..]) if id != self.id => {
                Err(file.corrupt("it belongs to another data directory"))
            }
            Some([_, found, _]) if found != number => {
                Err(file.corrupt(format_args!("it contains segment {found}")))
            }
            Some([.., previous_end]) => {
                Ok(Segment { file, number, key: self.key(number), previous_end })
            }
            None => Err(file.corrupt("the checksum of its header does not match")),
        }
    }
}

impl Segment {
    pub(super) fn corrupt_record(&self, offset: u64) -> StoreError {
        self.file.corrupt(format_args!("the record at byte {offset} is corrupt or missing"))
    }

    /// Verifies the records in `bytes`, which were read from `offset`, and returns each with its
    /// data, which may be corrupt. The last item is an error if the bytes do not end with a record whose
    /// effect is known.
    pub(super) fn records<'a>(
        &'a self,
        mut offset: u64,
        mut bytes: &'a [u8],
    ) -> impl Iterator<Item = Result<(Header, Record, &'a [u8]), StoreError>> {
        std::iter::from_fn(move || {
            let rest = std::mem::take(&mut bytes);
            if rest.is_empty() {
                return None;
            }

            let Some(header) = Header::read(self.key, offset, rest) else {
                return Some(Err(self.corrupt_record(offset)));
            };
            let Some((record, data)) = header.record(rest) else {
                return Some(Err(self.corrupt_record(offset)));
            };

            offset = record.end;
            bytes = &rest[header.record_bytes() as usize..];
            Some(Ok((header, record, data)))
        })
    }
}
