//! The filler that follows the records of a segment.
//!
//! Space is filled and synced before records are written to it, so that syncing the records changes
//! no file metadata. The filler is the segment's secret key. A sector that a crash left unwritten
//! therefore differs from a corrupt or zeroed sector, and from any payload. One word in each sector,
//! the *offset mark*, also depends on its offset. It exposes filler that belongs to another sector.

use std::ops::Range;

use super::{SECTOR_BYTES, record::ALIGNMENT, segment::Segment};
use crate::store::{StoreError, dir::u64_at};

/// The size of one write of filler. Larger writes make some kernels cache the file in large pages,
/// which slows down each small write and sync.
const FILL_BYTES: u64 = 16 << 10;
/// The place of the offset mark in its sector. It is near the end, where records rarely cover it.
const MARK_AT: u64 = SECTOR_BYTES - 2 * ALIGNMENT as u64;

/// Returns the offset of the mark in the sector that contains `offset`.
const fn mark_offset(offset: u64) -> u64 {
    offset - offset % SECTOR_BYTES + MARK_AT
}

impl Segment {
    /// Writes filler to `range`, which is aligned.
    pub(super) fn fill(&self, range: Range<u64>) -> Result<(), StoreError> {
        let mut start = range.start;
        while start < range.end {
            let end = (start + 1).next_multiple_of(FILL_BYTES).min(range.end);
            self.file.write(start, &self.filler_bytes(start..end))?;
            start = end;
        }
        Ok(())
    }

    fn filler_bytes(&self, range: Range<u64>) -> Vec<u8> {
        let words = (range.end - range.start) as usize / ALIGNMENT;
        let mut bytes = self.key.to_le_bytes().repeat(words);

        let marks = (mark_offset(range.start)..range.end).step_by(SECTOR_BYTES as usize);
        for offset in marks.filter(|offset| range.contains(offset)) {
            let word = &mut bytes[(offset - range.start) as usize..][..ALIGNMENT];
            word.copy_from_slice(&self.mark(offset).to_le_bytes());
        }
        bytes
    }

    const fn mark(&self, offset: u64) -> u64 {
        self.key ^ offset
    }

    /// Returns whether the word at `offset` of the segment's `bytes` is filler. Earlier releases have
    /// left filler without marks.
    fn is_filler(&self, bytes: &[u8], offset: u64) -> bool {
        let word = u64_at(bytes, offset as usize);
        word == self.key || (offset == mark_offset(offset) && word == self.mark(offset))
    }

    /// Returns whether the segment's `bytes` hold only filler from `start` on.
    pub(super) fn is_unwritten_from(&self, bytes: &[u8], start: u64) -> bool {
        (start..bytes.len() as u64).step_by(ALIGNMENT).all(|offset| self.is_filler(bytes, offset))
    }

    /// Returns whether a word of `record` in the segment's `bytes` still holds its own filler, and
    /// not that of another sector.
    pub(super) fn is_partly_unwritten(&self, bytes: &[u8], record: Range<u64>) -> bool {
        // Earlier records may cover a mark, and the file may end before one.
        let checkable = record.start..bytes.len() as u64;
        let is_in_place = |offset: u64| {
            let mark = mark_offset(offset);
            !checkable.contains(&mark) || self.is_filler(bytes, mark)
        };

        record.step_by(ALIGNMENT).any(|offset| self.is_filler(bytes, offset) && is_in_place(offset))
    }
}
