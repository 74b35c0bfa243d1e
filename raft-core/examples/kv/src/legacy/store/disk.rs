//! Files whose writes count when they are synced, and that can be told to fail.
//!
//! A process that is killed loses nothing: the operating system has its writes already. To see what
//! losing power does, [`Faults`] hold back what was not synced, and let only parts of it through, in
//! any order, as a disk's cache does.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, ErrorKind, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, Instant},
};

use bytes::Bytes;
use raft_core::driver::{FileWork, NOTE_FILE, SnapshotFile};
use rustix::fs::statvfs;

/// With less room than this no new commands are taken: what is under way still needs some.
const ROOM_BYTES: u64 = 256 << 20;
/// What an operating system writes by itself, some day.
const WRITE_BACK: Duration = Duration::from_secs(1);
/// How the name of a file ends until it is whole.
pub const UNFINISHED: &str = ".new";
const SECTOR: u64 = 512;

/// What is wrong with a disk. Beside this it fails while a file of these names is in its folder:
/// `disk-low`, `disk-full`, `disk-broken`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Faults {
    /// What was not synced is lost when the process is killed.
    Lossy,
    /// The same, and files are not synced though they say so: a server that must be caught.
    NoSync,
}

/// A folder.
#[derive(Clone, Debug)]
pub struct Disk {
    dir: PathBuf,
    faults: Option<Faults>,
}

impl Disk {
    /// Opens a folder, and makes it if it is not there.
    pub fn open(dir: &Path, faults: Option<Faults>) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        if let Some(parent) = dir.canonicalize()?.parent() {
            File::open(parent)?.sync_all()?;
        }
        Ok(Self { dir: dir.to_path_buf(), faults })
    }

    /// A whole file; `None` if there is none of this name.
    pub fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.dir.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    /// A part of a file.
    pub fn read_piece(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut piece = vec![0; len];
        File::open(self.dir.join(name))?.read_exact_at(&mut piece, offset)?;
        Ok(piece)
    }

    /// Puts a whole file in the place of what is there under this name. Durable when it returns; a
    /// crash before that leaves the old one.
    pub fn replace(
        &self,
        name: &str,
        pieces: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> io::Result<()> {
        let new = self.dir.join(format!("{name}{UNFINISHED}"));
        let mut file = File::create(&new)?;
        for piece in pieces {
            self.check()?;
            file.write_all(piece.as_ref())?;
        }
        file.sync_all()?;
        fs::rename(new, self.dir.join(name))?;
        self.sync_names()
    }

    /// Removes what a crash left half written. Nobody may be writing.
    pub fn remove_unfinished(&self) -> io::Result<()> {
        let names = self.names()?;
        names.iter().filter(|name| name.ends_with(UNFINISHED)).try_for_each(|it| self.remove(it))
    }

    /// Opens a file for reading and writing, and makes an empty one if there is none.
    pub fn file(&self, name: &str) -> io::Result<DiskFile> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false);
        let file = file.open(self.dir.join(name))?;
        self.sync_names()?;
        let held = self.faults.map(|_| Mutex::default());
        Ok(DiskFile { disk: self.clone(), file, held })
    }

    /// Does what the transfer of a snapshot needs, and returns what was read. The file that comes in stays
    /// open.
    pub fn transfer(
        &self,
        incoming: &mut Option<(SnapshotFile, DiskFile)>,
        work: &FileWork,
    ) -> io::Result<Bytes> {
        let file = match work {
            FileWork::Read { file, offset, len, .. } => {
                return self.read_piece(&file.to_string(), *offset, *len as usize).map(Bytes::from);
            }
            FileWork::Note(note) => return self.replace(NOTE_FILE, [note]).map(|()| Bytes::new()),
            FileWork::Write { file, .. } | FileWork::Finish(file) => file,
        };
        incoming.take_if(|(other, _)| other != file);
        let (_, open) = match incoming {
            Some(open) => open,
            None => incoming.insert((*file, self.file(&file.to_string())?)),
        };
        match work {
            FileWork::Write { offset, bytes, .. } => open.write_at(*offset, bytes)?,
            _ => open.sync()?,
        }
        Ok(Bytes::new())
    }

    /// Removes a file, if there is one of this name.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.dir.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether there is room for what a busy server writes in a few seconds.
    pub fn has_room(&self) -> bool {
        if self.faults.is_some() && self.dir.join("disk-low").exists() {
            return false;
        }
        // Where nobody knows, a write that fails will tell.
        statvfs(&self.dir).map_or(true, |it| it.f_bavail.saturating_mul(it.f_frsize) > ROOM_BYTES)
    }

    /// What lies in the folder.
    pub fn names(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.dir)?
            .map(|file| Ok(file?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    /// A new name is durable when its folder is.
    fn sync_names(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn check(&self) -> io::Result<()> {
        if self.faults.is_none() {
            return Ok(());
        }
        for (name, kind) in
            [("disk-full", ErrorKind::StorageFull), ("disk-broken", ErrorKind::Other)]
        {
            if self.dir.join(name).exists() {
                return Err(io::Error::new(kind, format!("{name}, as the test wants it")));
            }
        }
        Ok(())
    }
}

/// An open file.
#[derive(Debug)]
pub struct DiskFile {
    disk: Disk,
    file: File,
    /// With faults: what was written and not synced, in order.
    held: Option<Mutex<Vec<Held>>>,
}

#[derive(Debug)]
struct Held {
    at: Instant,
    offset: u64,
    bytes: Vec<u8>,
}

impl DiskFile {
    /// Writes, for the time being.
    pub fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let Some(held) = &self.held else { return self.file.write_all_at(bytes, offset) };
        self.disk.check()?;
        let mut held = held.lock().map_err(poisoned)?;
        // Every third sector reaches the disk early, whatever comes before it. Without syncs nothing does,
        // or the damage would give them away at the next start.
        let (mut at, mut rest) = (offset, bytes);
        while !rest.is_empty() && self.disk.faults == Some(Faults::Lossy) {
            let sector = at / SECTOR;
            let len = rest.len().min((SECTOR - at % SECTOR) as usize);
            if (sector + held.len() as u64).is_multiple_of(3) {
                self.file.write_all_at(&rest[..len], at)?;
            }
            (at, rest) = (at + len as u64, &rest[len..]);
        }
        held.push(Held { at: Instant::now(), offset, bytes: bytes.to_vec() });
        Ok(())
    }

    /// Reads what was written, synced or not.
    pub fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let Some(held) = &self.held else { return self.file.read_exact_at(out, offset) };
        let held = held.lock().map_err(poisoned)?;
        let mut done = 0;
        while done < out.len() {
            match self.file.read_at(&mut out[done..], offset + done as u64)? {
                0 => break, // the rest was never written through
                read => done += read,
            }
        }
        let end = offset + out.len() as u64;
        for Held { offset: from, bytes, .. } in held.iter() {
            let (first, last) = (offset.max(*from), end.min(from + bytes.len() as u64));
            if first < last {
                let (to, from) = ((first - offset) as usize, (first - from) as usize);
                let len = (last - first) as usize;
                out[to..to + len].copy_from_slice(&bytes[from..from + len]);
                done = done.max(to + len);
            }
        }
        if done < out.len() { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// How long the file is.
    pub fn size(&self) -> io::Result<u64> {
        let written = self.file.metadata()?.len();
        let Some(held) = &self.held else { return Ok(written) };
        let held = held.lock().map_err(poisoned)?;
        let ends = held.iter().map(|held| held.offset + held.bytes.len() as u64);
        Ok(ends.fold(written, u64::max))
    }

    /// Cuts the file, or lengthens it by zeros.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.write_through(Duration::ZERO)?;
        self.file.set_len(len)
    }

    /// Makes all that was written durable.
    pub fn sync(&self) -> io::Result<()> {
        if self.held.is_some() {
            self.disk.check()?;
        }
        if self.disk.faults == Some(Faults::NoSync) {
            return self.write_through(WRITE_BACK);
        }
        self.write_through(Duration::ZERO)?;
        self.file.sync_data()
    }

    /// Lets go of what was held back for so long.
    fn write_through(&self, age: Duration) -> io::Result<()> {
        let Some(held) = &self.held else { return Ok(()) };
        let mut held = held.lock().map_err(poisoned)?;
        let old = held.iter().take_while(|held| held.at.elapsed() >= age).count();
        for Held { offset, bytes, .. } in held.drain(..old) {
            self.file.write_all_at(&bytes, offset)?;
        }
        Ok(())
    }
}

fn poisoned<T>(_: T) -> io::Error {
    io::Error::other("a thread that wrote to this file has panicked")
}
