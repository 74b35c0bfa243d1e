//! The journal as append-only segment files.
//!
//! A segment is deleted once a snapshot covers all its entries. Each start rewrites the log into a
//! new generation of segments, because the data that it has read may never have been synced.

use std::{collections::VecDeque, fmt, io};

use raft_core::{LogIndex, driver::Batch};

use super::{Disk, DiskFile, Store};

const SEGMENT_BYTES: u64 = 16 << 20;
/// The only file of format 1.
const FORMAT_1_FILE: &str = "journal";

/// The name of a segment: its generation, and its number in that generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    generation: u64,
    number: u64,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "journal-{}-{}", self.generation, self.number)
    }
}

impl Name {
    fn parse(name: &str) -> Option<Self> {
        let (generation, number) = name.strip_prefix("journal-")?.split_once('-')?;
        let parsed = Self { generation: generation.parse().ok()?, number: number.parse().ok()? };
        (parsed.to_string() == name).then_some(parsed)
    }
}

/// All files of the journal.
pub struct FileStore {
    disk: Disk,
    newest: Name,
    /// The newest segment and its size, after the first batch.
    file: Option<(DiskFile, u64)>,
    /// The live segments, oldest first, each with the index after which it starts.
    segments: VecDeque<(Name, LogIndex)>,
}

impl FileStore {
    /// Finds the newest segment.
    pub fn open(disk: Disk) -> io::Result<Self> {
        let newest = list_segments(&disk)?.pop().unwrap_or(Name { generation: 0, number: 0 });
        Ok(Self { disk, newest, file: None, segments: VecDeque::new() })
    }

    /// Starts the next segment, or a new generation that replaces all segments.
    fn begin(&mut self, batch: &Batch) -> io::Result<()> {
        let above = batch.goes_on_above();
        let Name { generation, number } = self.newest;
        self.newest = match above {
            Some(_) => Name { generation, number: number + 1 },
            None => Name { generation: generation + 1, number: 1 },
        };

        let name = self.newest.to_string();
        self.disk.replace(&name, batch.pieces())?;
        let file = self.disk.file(&name)?;
        let end = file.size()?;
        self.file = Some((file, end));

        if above.is_none() {
            self.segments.clear();
            let older = list_segments(&self.disk)?.into_iter().filter(|name| *name != self.newest);
            for older in older.map(|name| name.to_string()).chain([FORMAT_1_FILE.to_owned()]) {
                self.disk.remove(&older)?;
            }
        }
        self.segments.push_back((self.newest, above.unwrap_or_default()));
        Ok(())
    }
}

/// Returns the names of all segments in ascending order.
fn list_segments(disk: &Disk) -> io::Result<Vec<Name>> {
    let mut names: Vec<Name> = disk.names()?.iter().filter_map(|name| Name::parse(name)).collect();
    names.sort_unstable();
    Ok(names)
}

impl Store for FileStore {
    fn load(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut names = list_segments(&self.disk)?;
        // The first segment of a generation contains everything from earlier generations.
        names.retain(|name| name.generation == self.newest.generation);
        if names.is_empty() {
            // A journal is renamed only when it is complete, so an empty file is no journal.
            return self.disk.read(FORMAT_1_FILE).map(|file| file.filter(|file| !file.is_empty()));
        }

        // A crash may have undone the removal of one segment but not that of a later one.
        let gap = names.array_windows().rposition(|[name, next]| name.number + 1 != next.number);
        let mut all = Vec::new();
        for name in &names[gap.map_or(0, |at| at + 1)..] {
            all.resize(all.len().next_multiple_of(8), 0); // Records are aligned.
            all.extend(self.disk.read(&name.to_string())?.unwrap_or_default());
        }
        Ok(Some(all))
    }

    fn save(&mut self, batch: &Batch) -> io::Result<()> {
        match &mut self.file {
            Some((file, end)) if !batch.is_new_file() => {
                for piece in batch.pieces() {
                    file.write_at(*end, &piece)?;
                    *end += piece.len() as u64;
                }
                file.sync()?;
            }
            _ => self.begin(batch)?,
        }

        while self.segments.get(1).is_some_and(|(_, above)| *above <= batch.log_begins_above())
            && let Some((oldest, _)) = self.segments.pop_front()
        {
            self.disk.remove(&oldest.to_string())?;
        }
        Ok(())
    }

    fn segment_bytes(&self) -> u64 {
        SEGMENT_BYTES
    }
}
