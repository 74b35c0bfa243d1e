//! One state machine in two forms, in memory and on disk.

use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
};

use raft_core::rsm::{Format, Serde};
use raft_runtime::{
    Applying, Config, DiskMachine, DiskResult, Handle, Machine, OnDisk, Replicated, Result,
};
use serde::{Deserialize, Serialize};

/// Defines two tests for each of these functions, which are generic over a [`Subject`].
macro_rules! in_memory_and_on_disk {
    ($($(#[$attribute:meta])* $test:ident),* $(,)?) => {$(
        $(#[$attribute])*
        mod $test {
            #[test]
            fn in_memory() {
                super::$test::<crate::repair::list::List>();
            }

            #[test]
            fn on_disk() {
                super::$test::<crate::repair::list::ListOnDisk>();
            }
        }
    )*};
}
pub(crate) use in_memory_and_on_disk;

/// A form of the list. Only the one on disk uses the file `database`.
pub(crate) trait Subject:
    Replicated<Command = (u32, String), Reply = (), Query = (), Answer = Vec<u32>> + Sized
{
    fn start(config: Config, database: &Path) -> Result<Handle<Self>>;

    /// Returns the argument for a call of `Maintenance`.
    fn open(database: &Path) -> impl Format + Send + use<Self>;
}

/// A list of numbers. It does not start empty, so a rebuilt server needs the initial state too.
#[derive(Serialize, Deserialize)]
pub(crate) struct List(pub(crate) Vec<u32>);

impl Machine for List {
    /// A number, and padding that fills the log.
    type Command = (u32, String);
    type Reply = ();
    type Query = ();
    type Answer = Vec<u32>;

    fn apply(&mut self, _: &Applying, (number, _): Self::Command) {
        self.0.push(number);
    }

    fn query(&self, (): ()) -> Vec<u32> {
        self.0.clone()
    }
}

impl Subject for List {
    fn start(config: Config, _: &Path) -> Result<Handle<Self>> {
        raft_runtime::start(config, Self(vec![0]))
    }

    fn open(_: &Path) -> impl Format + Send + use<> {
        Serde(Self(vec![0]))
    }
}

pub(crate) type ListOnDisk = OnDisk<ListFile>;

/// A [`List`] whose commits replace a file.
pub(crate) struct ListFile {
    list: Vec<u32>,
    path: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Commit {
    list: Vec<u32>,
    checkpoint: Vec<u8>,
}

impl ListFile {
    pub(crate) fn open(path: &Path) -> Self {
        let list = Self::latest(path).map_or(vec![0], |commit| commit.list);
        Self { list, path: path.into() }
    }

    fn latest(path: &Path) -> Option<Commit> {
        Some(postcard::from_bytes(&fs::read(path).ok()?).unwrap())
    }
}

impl DiskMachine for ListFile {
    type Command = (u32, String);
    type Reply = ();
    type Query = ();
    type Answer = Vec<u32>;
    type Export = std::iter::Once<DiskResult<Vec<u8>>>;

    fn apply(&mut self, _: &Applying, (number, _): Self::Command) -> DiskResult<()> {
        self.list.push(number);
        Ok(())
    }

    fn query(&self, (): ()) -> DiskResult<Vec<u32>> {
        Ok(self.list.clone())
    }

    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()> {
        let commit = Commit { list: self.list.clone(), checkpoint: checkpoint.into() };
        let next = self.path.with_extension("new");
        fs::write(&next, postcard::to_vec(&commit)?)?;
        Ok(fs::rename(next, &self.path)?)
    }

    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>> {
        Ok(Self::latest(&self.path).map(|commit| commit.checkpoint))
    }

    fn export(&self, _: u32) -> DiskResult<Self::Export> {
        let commit = Self::latest(&self.path).ok_or("there has been no commit")?;
        Ok(std::iter::once(Ok(postcard::to_vec(&commit.list)?)))
    }

    fn import(&mut self, _: u32, export: &mut dyn Read) -> DiskResult<()> {
        let mut bytes = Vec::new();
        export.read_to_end(&mut bytes)?;
        self.list = postcard::from_bytes(&bytes)?;
        Ok(())
    }
}

impl Subject for ListOnDisk {
    fn start(config: Config, database: &Path) -> Result<Handle<Self>> {
        // A comparison commits, and the tests depend on the entries that a database lacks.
        raft_runtime::start_on_disk(config.no_automatic_comparison(), ListFile::open(database))
    }

    fn open(database: &Path) -> impl Format + Send + use<> {
        Self::new(ListFile::open(database))
    }
}
