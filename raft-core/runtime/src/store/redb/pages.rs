//! Checksums of the pages of a redb file, kept in memory.
//!
//! redb verifies its pages only when it opens the file, and then serves them from its cache. These
//! checksums reveal a page that changes on the disk later.

use std::io::{self, ErrorKind};

use super::PAGE_BYTES;

const PAGE: usize = PAGE_BYTES as usize;

/// The checksum of each page that has been read or completely written since the file was opened.
#[derive(Debug, Default)]
pub(super) struct Pages(Vec<Option<u32>>);

impl Pages {
    fn sum(&mut self, page: usize) -> &mut Option<u32> {
        if self.0.len() <= page {
            self.0.resize(page + 1, None);
        }
        &mut self.0[page]
    }

    /// Returns the end of the last page that has been read or written.
    pub(super) const fn known_bytes(&self) -> u64 {
        self.0.len() as u64 * PAGE_BYTES
    }

    pub(super) fn on_set_len(&mut self, len: u64) {
        self.0.truncate((len / PAGE_BYTES) as usize);
    }

    pub(super) fn on_write(&mut self, offset: u64, bytes: &[u8]) {
        let end = offset + bytes.len() as u64;
        for page in offset / PAGE_BYTES..end.div_ceil(PAGE_BYTES) {
            *self.sum(page as usize) = None;
        }
        for (page, bytes) in whole_pages(offset, bytes) {
            *self.sum(page) = Some(crc32fast::hash(bytes));
        }
    }

    /// Checks that the pages in `bytes`, which were read at `offset`, have not changed.
    pub(super) fn verify(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        for (page, bytes) in whole_pages(offset, bytes) {
            let found = crc32fast::hash(bytes);
            if *self.sum(page).get_or_insert(found) != found {
                let cause = format!("the page at byte {} has changed on the disk", page * PAGE);
                return Err(io::Error::new(ErrorKind::InvalidData, cause));
            }
        }
        Ok(())
    }
}

fn whole_pages(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let first = offset.div_ceil(PAGE_BYTES);
    let aligned = bytes.get((first * PAGE_BYTES - offset) as usize..).unwrap_or_default();
    (first as usize..).zip(aligned.chunks_exact(PAGE))
}
