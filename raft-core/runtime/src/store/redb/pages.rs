//! Checksums of the pages of a redb file.
//!
//! redb can verify the whole file when it opens it, but never verifies a page that it reads later.
//! These checksums reveal a corrupt page before redb interprets it.

use std::{
    io::{self, ErrorKind},
    sync::Mutex,
};

use super::{
    PAGE_BYTES,
    sums::{Sum, Sums, UNKNOWN},
};
use crate::store::{Fs, FsFile, MemoryFs, memory::locked};

const PAGE: usize = PAGE_BYTES as usize;

/// A table with the checksum of each page.
#[derive(Debug)]
pub(super) struct Pages {
    table: Mutex<Sums>,
    /// Whether the table covers every page in use. Otherwise the first read of a page records its
    /// checksum, so redb must verify the whole file when it opens it.
    is_complete: bool,
}

impl Pages {
    pub(super) fn in_memory() -> io::Result<Self> {
        Self::empty(MemoryFs::new().create("checksums")?)
    }

    /// Starts a new table, discarding the contents of `table`.
    pub(super) fn empty(table: Box<dyn FsFile>) -> io::Result<Self> {
        table.set_len(0)?;
        Ok(Self { table: Sums::new(table)?.into(), is_complete: false })
    }

    pub(super) fn complete(table: Box<dyn FsFile>) -> io::Result<Self> {
        Ok(Self { table: Sums::new(table)?.into(), is_complete: true })
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the end of the last page that has been read or written.
    pub(super) fn known_bytes(&self) -> u64 {
        locked(&self.table).len() * PAGE_BYTES
    }

    pub(super) fn on_set_len(&self, len: u64) -> io::Result<()> {
        locked(&self.table).truncate(len / PAGE_BYTES)
    }

    pub(super) fn on_write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let first = offset / PAGE_BYTES;
        let end = (offset + bytes.len() as u64).div_ceil(PAGE_BYTES);

        let mut table = locked(&self.table);
        (first..end).try_for_each(|page| table.set(page, UNKNOWN))?;
        whole_pages(offset, bytes).try_for_each(|(page, bytes)| table.set(page, checksum(bytes)))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        locked(&self.table).sync()
    }

    /// Checks that the pages in `bytes`, which were read at `offset`, have not changed.
    pub(super) fn verify(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        for (page, bytes) in whole_pages(offset, bytes) {
            let found = checksum(bytes);
            let expected = locked(&self.table).get(page)?;

            if expected == UNKNOWN && !self.is_complete {
                locked(&self.table).set(page, found)?;
            } else if found != expected {
                let cause =
                    format!("the page at byte {} has changed on the disk", page * PAGE_BYTES);
                return Err(io::Error::new(ErrorKind::InvalidData, cause));
            }
        }
        Ok(())
    }
}

fn checksum(page: &[u8]) -> Sum {
    crc32fast::hash(page).to_le_bytes()
}

fn whole_pages(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (u64, &[u8; PAGE])> {
    let first = offset.div_ceil(PAGE_BYTES);
    let aligned = bytes.get((first * PAGE_BYTES - offset) as usize..).unwrap_or_default();
    let (pages, _) = aligned.as_chunks();
    (first..).zip(pages)
}
