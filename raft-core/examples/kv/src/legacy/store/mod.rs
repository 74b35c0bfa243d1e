//! What a node keeps in its folder.
//!
//! | name | what |
//! |---|---|
//! | `FORMAT` | which store this is, and which release of its format; locked while a server runs |
//! | `journal-N-M`, or `journal.redb` | the log and the hard state, as the records of a [`Journal`] |
//! | `snapshot-N` | the data of a snapshot; the journal says which of them count |
//! | `incoming` | the description of a snapshot of which a beginning is here |
//! | `founding` | what `kv restore` left for the first start |
//!
//! A [`Store`] only keeps bytes: which bytes make a write durable, and what a crash leaves of them, is
//! the journal's business. So a store of your own is two functions.

mod disk;
mod file;
mod redb;
#[path = "../../store/shared.rs"]
mod shared;

use std::{error::Error, fmt, fs::File, io, path::Path};

use raft_core::driver::{Batch, Folder, Journal, JournalError};

pub use disk::{Disk, DiskFile, Faults};
pub use shared::SharedStore;

/// Keeps the records of a journal.
pub trait Store: Send {
    /// All records in their order; `None` if there never were any.
    fn load(&mut self) -> io::Result<Option<Vec<u8>>>;

    /// Writes a batch as one. It is durable when this returns `Ok`.
    fn save(&mut self, batch: &Batch) -> io::Result<()>;

    /// For [`Journal::in_segments`]: how large a file gets before another one goes on.
    fn segment_bytes(&self) -> u64 {
        0
    }
}

/// Which store a folder has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// Files that are appended to.
    File,
    /// An embedded database, `redb`.
    Redb,
}

/// The newest format that this release reads.
const FORMAT: u32 = 2;
const FORMAT_FILE: &str = "FORMAT";

impl Kind {
    /// The format that this release writes. Data of an older one is read, and written anew with the
    /// first batch of each start.
    const fn format(self) -> u32 {
        match self {
            Self::File => 2, // 1 had a single file `journal`
            Self::Redb => 1,
        }
    }
}

/// Why a folder cannot be used.
#[derive(Debug)]
pub enum StoreError {
    /// It holds no data, and nobody said that it should begin.
    NoData(String),
    /// It holds files, and none of a server.
    NotOurs(String),
    /// A newer release wrote it.
    Newer(u32),
    /// It has another store than the one asked for.
    OtherStore(Kind),
    /// Another process has it open.
    InUse(String),
    /// The journal cannot be read.
    Journal(JournalError),
    /// The operating system says no.
    Io(String, io::Error),
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoData(dir) => write!(
                f,
                "{dir} holds no data. To found a group say --new, to join one say --join. If this \
                 node ever ran, its disk is lost: say --join, and take it out of the group and in again"
            ),
            Self::NotOurs(dir) => {
                write!(f, "{dir} holds files of something else: name an empty folder with --data")
            }
            Self::Newer(found) => write!(
                f,
                "the data is of format {found}, and this release reads up to {FORMAT}: start a newer one"
            ),
            Self::OtherStore(kind) => {
                write!(f, "the data is kept by the store {kind:?}: leave out --store")
            }
            Self::InUse(dir) => write!(f, "another server runs on {dir}"),
            Self::Journal(error) => error.fmt(f),
            Self::Io(what, error) => write!(f, "{what}: {error}"),
        }
    }
}

impl Error for StoreError {}

/// An open folder.
pub struct Opened {
    /// Its files.
    pub disk: Disk,
    /// Its journal's bytes.
    pub store: Box<dyn Store>,
    /// What the store held; `None` on a new disk.
    pub journal: Option<Journal>,
    /// Holds the lock.
    pub lock: File,
}

/// What the core reads at the start.
impl Folder for Opened {
    type Error = Box<dyn Error>;

    fn names(&mut self) -> Result<Vec<String>, Box<dyn Error>> {
        Ok(self.disk.names()?)
    }

    fn read(&mut self, name: &str) -> Result<Vec<u8>, Box<dyn Error>> {
        Ok(self.disk.read(name)?.unwrap_or_default())
    }

    fn write(&mut self, batch: &Batch) -> Result<(), Box<dyn Error>> {
        Ok(self.store.save(batch)?)
    }
}

/// Opens the folder of a server. An empty one is only taken if `may_begin` says so: a disk that lost its
/// data must not be taken for a new one, or it could vote twice.
pub fn open(
    dir: &Path,
    kind: Option<Kind>,
    may_begin: bool,
    faults: Option<Faults>,
) -> Result<Opened, StoreError> {
    let name = || dir.display().to_string();
    let io = |error| StoreError::Io(name(), error);
    let disk = Disk::open(dir, faults).map_err(io)?;
    let found = disk.read(FORMAT_FILE).map_err(io)?;
    let kind = match found {
        Some(text) => {
            let (format, found) = parse(&text).ok_or_else(|| StoreError::NotOurs(name()))?;
            if format > FORMAT {
                return Err(StoreError::Newer(format));
            }
            if kind.is_some_and(|kind| kind != found) {
                return Err(StoreError::OtherStore(found));
            }
            if format < found.format() {
                // An older release must not take what comes now for an empty disk.
                let _until_it_is_said = lock(dir)?;
                mark(&disk, found).map_err(io)?;
            }
            found
        }
        None => {
            let names = disk.names().map_err(io)?;
            // Of an interrupted first start there is the beginning of our own mark.
            let ours = |name: &String| {
                [FORMAT_FILE, FOUNDING].contains(&name.trim_end_matches(disk::UNFINISHED))
            };
            if !names.iter().all(ours) {
                return Err(StoreError::NotOurs(name()));
            }
            if !may_begin {
                return Err(StoreError::NoData(name()));
            }
            let kind = kind.unwrap_or(Kind::File);
            mark(&disk, kind).map_err(io)?;
            kind
        }
    };
    let lock = lock(dir)?;
    disk.remove_unfinished().map_err(io)?;
    let mut store: Box<dyn Store> = match kind {
        Kind::File => Box::new(file::FileStore::open(disk.clone()).map_err(io)?),
        Kind::Redb => Box::new(redb::RedbStore::open(&disk).map_err(io)?),
    };
    let journal = store.load().map_err(io)?;
    let journal = journal.map(|bytes| Journal::open(&bytes)).transpose();
    let journal = journal.map_err(StoreError::Journal)?;
    if journal.is_none() && !may_begin {
        return Err(StoreError::NoData(name()));
    }
    Ok(Opened { disk, store, journal, lock })
}

/// Says what lies in the folder.
fn mark(disk: &Disk, kind: Kind) -> io::Result<()> {
    disk.replace(FORMAT_FILE, [format!("raft-kv {} {kind:?}\n", kind.format())])
}

/// Keeps other servers out of the folder.
fn lock(dir: &Path) -> Result<File, StoreError> {
    let name = dir.display().to_string();
    let lock =
        File::open(dir.join(FORMAT_FILE)).map_err(|error| StoreError::Io(name.clone(), error))?;
    lock.try_lock().map_err(|_| StoreError::InUse(name))?;
    Ok(lock)
}

/// What `kv restore` leaves in an empty folder.
pub const FOUNDING: &str = "founding";

fn parse(text: &[u8]) -> Option<(u32, Kind)> {
    let text = std::str::from_utf8(text).ok()?;
    let mut words = text.strip_prefix("raft-kv ")?.split_whitespace();
    let format = words.next()?.parse().ok()?;
    let kind = match words.next()? {
        "File" => Kind::File,
        "Redb" => Kind::Redb,
        // Of a newer format: that is said first.
        _ if format > FORMAT => Kind::File,
        _ => return None,
    };
    Some((format, kind))
}
