//! The journal as files that are appended to.
//!
//! A file of 16 MiB is followed by one that goes on where it ends, and goes itself when a snapshot
//! stands for all that is in it. So nothing is ever copied while the server runs. At each start the log
//! is written anew, into a new row of files: what was read may never have been synced.

use std::{collections::VecDeque, fmt, io};

use raft_core::{LogIndex, driver::Batch};

use super::{Disk, DiskFile, Store};

const SEGMENT_BYTES: u64 = 16 << 20;
/// The single file of the first format.
const FIRST: &str = "journal";

/// A file's name: the number of its row, and its own in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name(u64, u64);

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "journal-{}-{}", self.0, self.1)
    }
}

impl Name {
    fn parse(name: &str) -> Option<Self> {
        let (row, number) = name.strip_prefix("journal-")?.split_once('-')?;
        let parsed = Self(row.parse().ok()?, number.parse().ok()?);
        (parsed.to_string() == name).then_some(parsed)
    }
}

/// All files of the journal.
pub struct FileStore {
    disk: Disk,
    newest: Name,
    /// The newest, and how far it is written. None before the first batch.
    file: Option<(DiskFile, u64)>,
    /// Those that are needed, oldest first, each with the index above which it goes on.
    row: VecDeque<(Name, LogIndex)>,
}

impl FileStore {
    /// Looks which files there are.
    pub fn open(disk: Disk) -> io::Result<Self> {
        let newest = names(&disk)?.pop().unwrap_or(Name(0, 0));
        Ok(Self { disk, newest, file: None, row: VecDeque::new() })
    }

    /// Puts a new file behind the others, or in the place of all.
    fn begin(&mut self, batch: &Batch) -> io::Result<()> {
        let above = batch.goes_on_above();
        let Name(row, number) = self.newest;
        self.newest = if above.is_some() { Name(row, number + 1) } else { Name(row + 1, 1) };
        let name = self.newest.to_string();
        self.disk.replace(&name, batch.pieces())?;
        let file = self.disk.file(&name)?;
        let end = file.size()?;
        self.file = Some((file, end));
        if above.is_none() {
            self.row.clear();
            let older = names(&self.disk)?.into_iter().filter(|name| *name != self.newest);
            for older in older.map(|name| name.to_string()).chain([FIRST.to_owned()]) {
                self.disk.remove(&older)?;
            }
        }
        self.row.push_back((self.newest, above.unwrap_or_default()));
        Ok(())
    }
}

/// All files, ascending.
fn names(disk: &Disk) -> io::Result<Vec<Name>> {
    let mut names: Vec<Name> = disk.names()?.iter().filter_map(|name| Name::parse(name)).collect();
    names.sort_unstable();
    Ok(names)
}

impl Store for FileStore {
    fn load(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut names = names(&self.disk)?;
        // A row counts from its first file on, which holds all that was there before.
        names.retain(|name| name.0 == self.newest.0);
        if names.is_empty() {
            // A journal appears under its name only when it is whole, so an empty one never began.
            return self.disk.read(FIRST).map(|file| file.filter(|file| !file.is_empty()));
        }
        // A disk may have forgotten that a file was removed, and not that a later one was.
        let gap = names.windows(2).rposition(|pair| pair[0].1 + 1 != pair[1].1);
        let mut all = Vec::new();
        for name in &names[gap.map_or(0, |at| at + 1)..] {
            all.resize(all.len().next_multiple_of(8), 0); // as records are aligned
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
                file.sync()?; // one for all writes that gathered while the last batch was under way
            }
            _ => self.begin(batch)?,
        }
        while self.row.get(1).is_some_and(|(_, above)| *above <= batch.log_begins_above())
            && let Some((oldest, _)) = self.row.pop_front()
        {
            self.disk.remove(&oldest.to_string())?;
        }
        Ok(())
    }

    fn segment_bytes(&self) -> u64 {
        SEGMENT_BYTES
    }
}
