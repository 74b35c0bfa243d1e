//! The seal in the header of a redb file, which states that a table of checksums covers the file.
//!
//! The header is the only data that redb overwrites while it is in use, so its checksum must be in
//! the same sector to survive a crash. The seal occupies padding that redb ignores when it reads
//! and zeroes when it writes. A program that ignores the table therefore removes the seal.
//!
//! redb does not promise any of this, so the manifest pins its exact version.

use std::{
    io::{self, ErrorKind},
    ops::Range,
};

use super::PAGE_BYTES;
use crate::store::FsFile;

const HEADER_BYTES: usize = 320;
const FLAGS: usize = 9;
const TWO_PHASE_FLAG: u8 = 4;
const SEAL: Range<usize> = 56..64;
/// The offsets of the file format in the two commit slots.
const VERSIONS: [usize; 2] = [64, 192];
const TAG: [u8; 4] = *b"sums";

/// The header of redb's file format 3.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Header(pub(super) [u8; HEADER_BYTES]);

impl Header {
    pub(super) fn read(file: &dyn FsFile) -> io::Result<Self> {
        let mut bytes = [0; HEADER_BYTES];
        file.read_at(0, &mut bytes)?;
        Ok(Self(bytes))
    }

    /// Returns the header to store for the `bytes` that redb writes at offset 0.
    pub(super) fn to_store(bytes: &[u8]) -> io::Result<Self> {
        let header = bytes.try_into().ok().map(Self).filter(|header| !header.has_seal());
        let Some(header) = header else {
            return Err(io::Error::other("this version of redb has an unsupported header"));
        };

        // redb may commit in one phase when it closes after a panic. A crash can tear the pages of
        // such a commit, and only redb's own verification can tell that from corruption.
        let is_two_phase = header.0[FLAGS] & TWO_PHASE_FLAG != 0;
        Ok(if is_two_phase { header.sealed() } else { header })
    }

    /// redb reads the format before the checksum, and would take a flipped bit for an older format.
    pub(super) fn has_two_formats(&self) -> bool {
        let [first, second] = VERSIONS.map(|at| self.0[at]);
        first != second
    }

    pub(super) fn has_seal(&self) -> bool {
        self.0[SEAL].iter().any(|byte| *byte != 0)
    }

    pub(super) fn sealed(mut self) -> Self {
        self.0[SEAL].fill(0);
        let sum = crc32fast::hash(&self.0).to_le_bytes();
        self.0[SEAL].copy_from_slice([TAG, sum].as_flattened());
        self
    }

    /// Checks the seal, and that a file of `file_bytes` has all the pages that the header counts.
    pub(super) fn verify(&self, file_bytes: u64) -> io::Result<()> {
        let corrupt = |cause: String| Err(io::Error::new(ErrorKind::InvalidData, cause));
        if *self != self.sealed() {
            return corrupt("the header fails its checksum".into());
        }

        // After a crash redb trusts the file's size, and could reuse the numbers of missing pages.
        // A crash cannot cause this error, because redb syncs a larger size before the header that
        // counts it, and a smaller size after.
        let expected = self.pages().saturating_mul(PAGE_BYTES);
        if file_bytes < expected {
            return corrupt(format!("the file has {file_bytes} of {expected} bytes"));
        }
        Ok(())
    }

    /// Returns the number of pages: the header's, those of the full regions, and the remainder.
    fn pages(&self) -> u64 {
        let field =
            |at: usize| u64::from(u32::from_le_bytes(std::array::from_fn(|i| self.0[at + i])));
        let pages_per_region = field(20);
        let full_regions = field(24);
        let trailing_pages = field(28);
        1 + full_regions * pages_per_region + trailing_pages
    }
}
