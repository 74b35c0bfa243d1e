//! The file `FORMAT`, which identifies a data directory, its format and its kind of store.

use super::{
    Files, OpenStore, StoreError,
    dir::{Dir, unless_busy},
    files::EntryChecksums,
};

pub(super) const FORMAT_FILE: &str = "FORMAT";
/// The next `FORMAT`. Its presence shows that a creation or migration has not finished, so the new
/// store holds nothing that was acknowledged.
pub(super) const NEXT_FORMAT_FILE: &str = "FORMAT.new";
/// The first word of every format, by which older releases recognise a directory as newer.
const PREFIX: &str = "raft-kv";
const VERSION: u32 = 4;
/// The format without [`EntryChecksums`], which 0.2.0 and other stores than [`Files`] use.
const PREVIOUS_VERSION: u32 = 3;
const BYTES_MAX: u64 = 512;
const CREATED: &str = "created";
const MIGRATED: &str = "migrated";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Format {
    pub(super) store: String,
    pub(super) id: u64,
    pub(super) is_migrated: bool,
    pub(super) entry_checksums: EntryChecksums,
}

/// The contents of a `FORMAT` file.
pub(super) enum FormatFile {
    Current(Format),
    /// Format 1 or 2, with the name of the store.
    Old(String),
    Newer(u32),
    Invalid,
}

impl Format {
    pub(super) fn new(store: &str, id: u64, is_migrated: bool) -> Self {
        let entry_checksums =
            if store == Files.name() { EntryChecksums::Present } else { EntryChecksums::Absent };
        Self { store: store.into(), id, is_migrated, entry_checksums }
    }

    fn text(&self) -> String {
        let version = match self.entry_checksums {
            EntryChecksums::Present => VERSION,
            EntryChecksums::Absent => PREVIOUS_VERSION,
        };
        let origin = if self.is_migrated { MIGRATED } else { CREATED };
        let line = format!("{PREFIX} {version} {} {:016x} {origin}", self.store, self.id);
        format!("{line} {}\n", checksum(&line))
    }

    /// Announces that a store of this format is about to be created.
    pub(super) fn begin(&self, dir: &Dir) -> Result<(), StoreError> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if !(1..=64).contains(&self.store.len()) || !self.store.chars().all(is_plain) {
            return Err(StoreError::other(format!(
                "invalid store name {:?}: use 1 to 64 ASCII letters, digits, `-` and `_`",
                self.store
            )));
        }

        // Overwrite in place, because an earlier attempt's files must not be left without this one.
        let file = dir.open_or_create(NEXT_FORMAT_FILE)?;
        let text = self.text();
        file.write(0, text.as_bytes())?;
        file.set_len(text.len() as u64)?;
        file.sync()?;
        dir.sync()
    }

    /// Makes the store that was created since [`Format::begin`] the directory's store.
    pub(super) fn commit(dir: &Dir) -> Result<(), StoreError> {
        dir.rename(NEXT_FORMAT_FILE, FORMAT_FILE)
    }

    /// Durably changes `FORMAT` to the newest version. Returns `false` if that must be tried again later.
    pub(super) fn upgrade(dir: &Dir) -> Result<bool, StoreError> {
        let found = unless_busy(FormatFile::read(dir, FORMAT_FILE))?;
        let Some(Some(FormatFile::Current(format))) = found else { return Ok(false) };
        let Some(file) = unless_busy(dir.open(FORMAT_FILE))? else { return Ok(false) };

        // The text keeps its length and lies in one sector, so this write is atomic.
        let text = Self { entry_checksums: EntryChecksums::Present, ..format }.text();
        match file.write(0, text.as_bytes()).and_then(|()| file.sync()) {
            Err(error) if error.is_full() => Ok(false),
            written => written.map(|()| true),
        }
    }
}

impl FormatFile {
    /// Reads the file `name`, or returns `None` if it is missing.
    pub(super) fn read(dir: &Dir, name: &str) -> Result<Option<Self>, StoreError> {
        let Some(file) = dir.find(name)? else { return Ok(None) };
        let bytes = file.read(0, file.size()?.min(BYTES_MAX))?;
        Ok(Some(str::from_utf8(&bytes).ok().and_then(Self::parse).unwrap_or(Self::Invalid)))
    }

    fn parse(text: &str) -> Option<Self> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let [PREFIX, version, rest @ ..] = words.as_slice() else { return None };

        if let [store, id, origin, _] = *rest {
            let id = u64::from_str_radix(id, 16).ok();
            let mut format = Format::new(store, id.unwrap_or_default(), origin == MIGRATED);
            if version.parse() == Ok(PREVIOUS_VERSION) {
                format.entry_checksums = EntryChecksums::Absent;
            }
            if format.text() == text {
                return Some(Self::Current(format));
            }
        }

        match (version.parse().ok()?, rest) {
            (1 | 2, [store @ ("File" | "Redb")]) => Some(Self::Old((*store).into())),
            (version, _) => {
                (version > VERSION && !is_corrupt(text)).then_some(Self::Newer(version))
            }
        }
    }
}

fn checksum(line: &str) -> String {
    format!("{:08x}", crc32fast::hash(line.as_bytes()))
}

/// Returns whether `text`, which states a higher format, is rather a corrupt file of this one. That is so
/// if it is cut short, or has traces of this format but no valid checksum.
fn is_corrupt(text: &str) -> bool {
    let Some(line) = text.strip_suffix('\n') else { return true };
    let (content, last_word) = line.rsplit_once(' ').unwrap_or_default();
    if last_word == checksum(content) {
        return false;
    }

    let has_checksum = last_word.len() == 8 && u32::from_str_radix(last_word, 16).is_ok();
    has_checksum || line.contains(CREATED) || line.contains(MIGRATED)
}

/// Returns the error for a directory of the newer format `version`.
pub(super) fn newer(dir: &Dir, version: u32) -> StoreError {
    let cause = format!("the data is of format {version}, and this release reads up to {VERSION}");
    StoreError::Newer { file: dir.path(FORMAT_FILE), cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_newer(bytes: &[u8]) -> bool {
        let parsed = str::from_utf8(bytes).ok().and_then(FormatFile::parse);
        matches!(parsed, Some(FormatFile::Newer(_)))
    }

    #[test]
    fn a_corrupt_version_is_not_taken_for_a_newer_one_after_further_damage() {
        let format = Format::new("File", 0x6b1f_0c2a, false);
        let corrupt = format.text().replace("raft-kv 4", "raft-kv 6").into_bytes();
        assert!(!is_newer(&corrupt));

        for offset in 0..corrupt.len() {
            assert!(!is_newer(&corrupt[..offset]), "truncated to {offset} bytes");
            for bit in 0..8 {
                let mut flipped = corrupt.clone();
                flipped[offset] ^= 1 << bit;
                assert!(!is_newer(&flipped), "bit {bit} of byte {offset}");
            }
        }
    }

    #[test]
    fn a_newer_format_may_keep_the_words_of_this_one() {
        let line = "raft-kv 5 File 000000006b1f0c2a created";
        assert!(is_newer(format!("{line} {}\n", checksum(line)).as_bytes()));
    }
}
