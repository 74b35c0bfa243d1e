//! A directory in memory that records its operations.

#![cfg_attr(not(feature = "redb"), expect(dead_code, reason = "only `DiskKv` is crashed"))]

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

use raft_runtime::store::{Fs, FsFile, FsLock, MemoryFs};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// A file is identified by the position of the event that has created it.
type FileId = usize;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Create(String),
    Rename(String, String),
    Remove(String),
    SyncDir,
    Write(FileId, u64, Vec<u8>),
    SetLen(FileId, u64),
    Sync(FileId),
    FreeBytes,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Recorded {
    fs: MemoryFs,
    events: Arc<Mutex<Vec<Event>>>,
    ids: Arc<Mutex<BTreeMap<String, FileId>>>,
}

impl Recorded {
    pub(crate) fn events(&self) -> Vec<Event> {
        self.events.lock().unwrap().clone()
    }

    pub(crate) fn event_count(&self) -> usize {
        self.events.lock().unwrap().len()
    }

    fn record(&self, event: Event) -> usize {
        let mut events = self.events.lock().unwrap();
        events.push(event);
        events.len() - 1
    }
}

/// Returns what a power loss after `events` may leave: each unsynced sector, size and name is
/// kept or lost at random.
pub(crate) fn after_power_loss(events: &[Event], random: &mut ChaCha8Rng) -> MemoryFs {
    let fs = MemoryFs::new();
    let mut files = BTreeMap::new();
    for (at, event) in events.iter().enumerate() {
        let is_synced = events[at..].iter().any(|later| match (event, later) {
            (Event::Write(id, ..) | Event::SetLen(id, _), Event::Sync(synced)) => id == synced,
            (Event::Create(_) | Event::Rename(..) | Event::Remove(_), Event::SyncDir) => true,
            _ => false,
        });
        let mut is_kept = || is_synced || random.random();

        match event {
            Event::Create(name) => {
                let directory = if is_kept() { fs.clone() } else { MemoryFs::new() };
                let _replaced = directory.remove(name);
                files.insert(at, directory.create(name).unwrap());
            }
            Event::Rename(from, to) if is_kept() => drop(fs.rename(from, to)),
            Event::Remove(name) if is_kept() => drop(fs.remove(name)),
            Event::SetLen(id, len) if is_kept() => files[id].set_len(*len).unwrap(),
            Event::Write(id, offset, bytes) => {
                for (offset, sector) in (*offset..).step_by(512).zip(bytes.chunks(512)) {
                    if is_kept() {
                        files[id].write_at(offset, sector).unwrap();
                    }
                }
            }
            _ => {}
        }
    }
    fs
}

impl Fs for Recorded {
    fn path(&self) -> String {
        self.fs.path()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        let ids = self.ids.lock().unwrap();
        let file = self.fs.open(name)?;
        Ok(Box::new(File { file, id: ids[name], fs: self.clone() }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        let mut ids = self.ids.lock().unwrap();
        let id = *ids.entry(name.into()).or_insert_with(|| self.record(Event::Create(name.into())));
        Ok(Box::new(File { file: self.fs.create(name)?, id, fs: self.clone() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut ids = self.ids.lock().unwrap();
        self.fs.rename(from, to)?;
        let id = ids.remove(from).unwrap();
        ids.insert(to.into(), id);
        self.record(Event::Rename(from.into(), to.into()));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut ids = self.ids.lock().unwrap();
        self.fs.remove(name)?;
        ids.remove(name);
        self.record(Event::Remove(name.into()));
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.fs.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.record(Event::SyncDir);
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.record(Event::FreeBytes);
        self.fs.free_bytes()
    }

    fn lock(&self) -> io::Result<FsLock> {
        self.fs.lock()
    }

    fn exists(&self) -> io::Result<bool> {
        self.fs.exists()
    }

    fn random(&self) -> u64 {
        self.fs.random()
    }
}

#[derive(Debug)]
struct File {
    file: Box<dyn FsFile>,
    id: FileId,
    fs: Recorded,
}

impl FsFile for File {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_at(offset, out)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.fs.record(Event::Write(self.id, offset, bytes.into()));
        self.file.write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.fs.record(Event::SetLen(self.id, len));
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.fs.record(Event::Sync(self.id));
        Ok(())
    }
}
