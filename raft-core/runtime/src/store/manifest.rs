//! The file that records how much of the log must exist, so that loss is not taken for a torn write.
//!
//! The manifest is one sector, which is overwritten in place and so needs no free space. It never
//! claims more than is durable in the log. It may therefore be updated without a sync: after a power
//! loss it is merely a little behind.

use super::{
    StoreError,
    dir::{Dir, File, seal, unless_busy, unseal},
};

pub(super) const MANIFEST_FILE: &str = "MANIFEST";
const MAGIC: &[u8; 8] = b"raftman1";
const BYTES: u64 = 64;

/// The contents of the manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Extent {
    /// Whether the store was shut down cleanly, so that `end` is exact.
    pub(super) is_clean: bool,
    /// The number of the oldest segment.
    pub(super) first: u64,
    /// The number of the newest segment.
    pub(super) last: u64,
    /// The end of the durable records in the newest segment or, for a database, the number of
    /// durable saves.
    pub(super) end: u64,
    /// The durable size of the newest segment.
    pub(super) len: u64,
}

pub(super) struct Manifest {
    file: File,
    id: u64,
    extent: Extent,
    is_synced: bool,
}

impl Manifest {
    pub(super) fn create(dir: &Dir, id: u64, extent: Extent) -> Result<Self, StoreError> {
        let mut manifest = Self { file: dir.create(MANIFEST_FILE)?, id, extent, is_synced: false };
        manifest.commit(extent)?;
        dir.sync()?;
        Ok(manifest)
    }

    pub(super) fn open(dir: &Dir, id: u64) -> Result<Self, StoreError> {
        let file = dir.open(MANIFEST_FILE)?;
        let words = unseal(MAGIC, &file.read(0, BYTES)?);
        let [owner, clean, first, last, end, len] =
            words.ok_or_else(|| file.corrupt("its checksum does not match"))?;
        if owner != id {
            return Err(file.corrupt("it does not belong to the same data directory as FORMAT"));
        }

        let extent = Extent { is_clean: clean != 0, first, last, end, len };
        Ok(Self { file, id, extent, is_synced: true })
    }

    pub(super) const fn extent(&self) -> Extent {
        self.extent
    }

    /// Records `extent` without a sync.
    pub(super) fn note(&mut self, extent: Extent) -> Result<(), StoreError> {
        self.extent = extent;
        self.is_synced = false;

        let Extent { is_clean, first, last, end, len } = extent;
        self.file.write(0, &seal(MAGIC, &[self.id, is_clean.into(), first, last, end, len]))
    }

    /// Records `extent` durably.
    pub(super) fn commit(&mut self, extent: Extent) -> Result<(), StoreError> {
        self.note(extent)?;
        if let Err(error) = self.file.sync() {
            // The operating system may now discard the page, and the next start would then accept a
            // shorter log. Another write makes the page dirty again.
            let _ = self.note(extent);
            return Err(error);
        }

        self.is_synced = true;
        Ok(())
    }

    /// Checks that the directory still contains this manifest, and makes it durable.
    pub(super) fn scrub(&mut self, dir: &Dir) -> Result<(), StoreError> {
        let found = unless_busy(Self::open(dir, self.id))?;
        if found.is_some_and(|found| found.extent != self.extent) {
            return Err(self.file.corrupt("it was replaced while the server was running"));
        }
        if self.is_synced { Ok(()) } else { self.commit(self.extent) }
    }
}
