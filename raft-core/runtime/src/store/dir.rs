//! Operations on an [`Fs`] whose errors name the file.

use std::{
    fmt::Display,
    io::{self, ErrorKind},
    sync::Arc,
};

use super::{Fs, FsFile, FsLock, StoreError};

/// The size of the pieces in which large files are copied, in bytes.
pub(super) const PIECE_BYTES: u64 = 1 << 20;
/// Pieces that are smaller than this are collected before they are written.
const WRITE_BYTES: usize = 256 << 10;
/// The amount of a large file after which it is synced, in bytes.
const SYNC_BYTES: u64 = 1 << 20;
/// The action in the error for a file that cannot be opened.
pub(super) const OPEN_ACTION: &str = "open";

/// Whether a new file must survive a crash.
#[derive(Clone, Copy)]
pub(crate) enum Lifetime {
    Durable,
    UntilRestart,
}

#[derive(Clone, Debug)]
pub(super) struct Dir(pub(super) Arc<dyn Fs>);

#[derive(Debug)]
pub(super) struct File {
    file: Box<dyn FsFile>,
    pub(super) path: String,
}

impl Dir {
    pub(super) fn path(&self, name: &str) -> String {
        self.0.file_path(name)
    }

    pub(super) fn corrupt(&self, name: &str, cause: impl Display) -> StoreError {
        StoreError::corrupt(self.path(name), cause)
    }

    pub(super) fn lock(&self) -> Result<FsLock, StoreError> {
        self.0.lock().map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => StoreError::InUse { dir: self.0.path() },
            _ => StoreError::io("lock", self.0.path(), error),
        })
    }

    /// Returns the names of all files, sorted.
    pub(super) fn list(&self) -> Result<Vec<String>, StoreError> {
        let mut names =
            self.0.list().map_err(|error| StoreError::io("list", self.0.path(), error))?;
        names.sort_unstable();
        Ok(names)
    }

    /// Opens a file, or returns `None` if it is missing.
    pub(super) fn find(&self, name: &str) -> Result<Option<File>, StoreError> {
        match self.0.open(name) {
            Ok(file) => Ok(Some(File { file, path: self.path(name) })),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StoreError::io(OPEN_ACTION, self.path(name), error)),
        }
    }

    /// Opens a file that must exist.
    pub(super) fn open(&self, name: &str) -> Result<File, StoreError> {
        self.find(name)?.ok_or_else(|| self.corrupt(name, "the file is missing"))
    }

    pub(super) fn open_or_create(&self, name: &str) -> Result<File, StoreError> {
        let path = self.path(name);
        let file = self.0.create(name).map_err(|error| StoreError::io("create", &path, error))?;
        Ok(File { file, path })
    }

    /// Creates an empty file, discarding any previous contents.
    pub(super) fn create(&self, name: &str) -> Result<File, StoreError> {
        let file = self.open_or_create(name)?;
        if file.size()? > 0 {
            file.set_len(0)?;
        }
        Ok(file)
    }

    /// Returns the contents of a file, or `None` if it is missing.
    pub(super) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.find(name)?.map(|file| file.read(0, file.size()?)).transpose()
    }

    /// Returns the piece of a file from `offset` on, which is empty if the file is missing.
    pub(super) fn read_piece(&self, name: &str, offset: u64) -> Result<Vec<u8>, StoreError> {
        match self.find(name)? {
            Some(file) => file.read_piece(offset),
            None => Ok(Vec::new()),
        }
    }

    /// Creates a durable file, or removes it again if that fails. A crash can leave any part of it.
    pub(super) fn write<B: AsRef<[u8]>>(
        &self,
        name: &str,
        pieces: impl IntoIterator<Item = Result<B, StoreError>>,
    ) -> Result<(), StoreError> {
        self.write_checked(name, pieces, Lifetime::Durable, |_| Ok(()))
    }

    /// Creates a file like [`Dir::write`], but syncs it only if `lifetime` requires that. Calls `check`
    /// with the length of each write first.
    pub(super) fn write_checked<B: AsRef<[u8]>>(
        &self,
        name: &str,
        pieces: impl IntoIterator<Item = Result<B, StoreError>>,
        lifetime: Lifetime,
        check: impl Fn(usize) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let write = || {
            let file = self.create(name)?;
            let mut offset = 0;
            coalesce(pieces, |bytes| {
                check(bytes.len())?;
                match lifetime {
                    Lifetime::Durable => file.write_steadily(offset, bytes)?,
                    Lifetime::UntilRestart => file.write(offset, bytes)?,
                }
                offset += bytes.len() as u64;
                Ok(())
            })?;

            match lifetime {
                Lifetime::Durable => file.sync().and_then(|()| self.sync()),
                Lifetime::UntilRestart => Ok(()),
            }
        };
        write().inspect_err(|_| drop(self.remove(name)))
    }

    /// Renames a file durably.
    pub(super) fn rename(&self, from: &str, to: &str) -> Result<(), StoreError> {
        self.0
            .rename(from, to)
            .map_err(|error| StoreError::io("rename", self.path(from), error))?;
        self.sync()
    }

    /// Removes a file if it exists. A crash can bring it back.
    pub(super) fn remove(&self, name: &str) -> Result<(), StoreError> {
        match self.0.remove(name) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(StoreError::io("remove", self.path(name), error))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.0.sync_dir().map_err(|error| StoreError::io("sync", self.0.path(), error))
    }
}

/// Passes the bytes of `pieces` to `write`, and joins the small pieces first. The writes
/// depend only on the lengths of the pieces, so a simulation repeats them exactly.
fn coalesce<B: AsRef<[u8]>>(
    pieces: impl IntoIterator<Item = Result<B, StoreError>>,
    mut write: impl FnMut(&[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut buffer = Vec::new();
    for piece in pieces {
        let piece = piece?;
        let piece = piece.as_ref();

        if !buffer.is_empty() && buffer.len() + piece.len() > WRITE_BYTES {
            write(&buffer)?;
            buffer.clear();
        }
        if piece.len() < WRITE_BYTES {
            buffer.extend_from_slice(piece);
        } else {
            write(piece)?;
        }
    }

    if buffer.is_empty() { Ok(()) } else { write(&buffer) }
}

impl File {
    pub(super) fn corrupt(&self, cause: impl Display) -> StoreError {
        StoreError::corrupt(&self.path, cause)
    }

    fn failed(&self, action: &'static str) -> impl FnOnce(io::Error) -> StoreError {
        move |error| StoreError::io(action, &self.path, error)
    }

    pub(super) fn size(&self) -> Result<u64, StoreError> {
        self.file.size().map_err(self.failed("read"))
    }

    /// Writes a part of a large file, and syncs at each multiple of [`SYNC_BYTES`]. The log's syncs would
    /// wait for seconds behind a single sync of the whole file.
    fn write_steadily(&self, mut offset: u64, mut bytes: &[u8]) -> Result<(), StoreError> {
        while let Some((head, tail)) =
            bytes.split_at_checked((SYNC_BYTES - offset % SYNC_BYTES) as usize)
        {
            self.write(offset, head)?;
            self.sync()?;
            offset += head.len() as u64;
            bytes = tail;
        }
        if bytes.is_empty() { Ok(()) } else { self.write(offset, bytes) }
    }

    /// Reads a range that the file must contain.
    pub(super) fn read(&self, offset: u64, len: u64) -> Result<Vec<u8>, StoreError> {
        let mut out = Vec::new();
        self.read_into(offset, len, &mut out).map(|()| out)
    }

    /// Reads like [`File::read`], and replaces the contents of `out` with the result.
    pub(super) fn read_into(
        &self,
        offset: u64,
        len: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), StoreError> {
        let size = usize::try_from(len).unwrap_or(usize::MAX);
        out.clear();
        out.try_reserve_exact(size).map_err(|error| self.failed("read")(error.into()))?;
        out.resize(size, 0);

        self.file.read_at(offset, out).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => self.corrupt(format_args!(
                "the file is shorter than the expected {} bytes",
                offset.saturating_add(len)
            )),
            _ => self.failed("read")(error),
        })
    }

    /// Reads the next piece from `offset` on, which is empty at the end of the file.
    pub(super) fn read_piece(&self, offset: u64) -> Result<Vec<u8>, StoreError> {
        match self.size()?.saturating_sub(offset) {
            0 => Ok(Vec::new()),
            left => self.read(offset, left.min(PIECE_BYTES)),
        }
    }

    pub(super) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.file.write_at(offset, bytes).map_err(self.failed("write"))
    }

    pub(super) fn set_len(&self, len: u64) -> Result<(), StoreError> {
        self.file.set_len(len).map_err(self.failed("resize"))
    }

    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.file.sync().map_err(self.failed("sync"))
    }

    pub(super) fn into_reader(self) -> Result<Reader, StoreError> {
        Ok(Reader { size: self.size()?, file: self.file, offset: 0 })
    }

    #[cfg(feature = "redb")]
    pub(super) fn into_inner(self) -> Box<dyn FsFile> {
        self.file
    }
}

/// Reads a file from its start to its end.
pub(super) struct Reader {
    file: Box<dyn FsFile>,
    offset: u64,
    size: u64,
}

impl Reader {
    pub(super) const fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn skip(&mut self, len: u64) {
        self.offset = self.offset.saturating_add(len).min(self.size);
    }
}

impl io::Read for Reader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = (self.size - self.offset).min(out.len() as u64) as usize;
        if len > 0 {
            self.file.read_at(self.offset, &mut out[..len])?;
        }
        self.offset += len as u64;
        Ok(len)
    }
}

/// Returns the little-endian number at byte `at`, or 0 if `bytes` is too short.
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |word| u64::from_le_bytes(*word))
}

/// Encodes `words` after `magic`, followed by their checksum as one more word.
pub(super) fn seal(magic: &[u8; 8], words: &[u64]) -> Vec<u8> {
    let mut out = Vec::with_capacity(8 * (words.len() + 2));
    out.extend_from_slice(magic);
    for word in words {
        out.extend_from_slice(&word.to_le_bytes());
    }
    out.extend_from_slice(&u64::from(crc32fast::hash(&out)).to_le_bytes());
    out
}

/// Decodes the output of [`seal`] at the start of `bytes`, or returns `None` if it is corrupt.
pub(super) fn unseal<const N: usize>(magic: &[u8; 8], bytes: &[u8]) -> Option<[u64; N]> {
    let words = std::array::from_fn(|at| u64_at(bytes, 8 * (at + 1)));
    bytes.starts_with(&seal(magic, &words)).then_some(words)
}

/// Turns the failure to open an existing file into `None`. A scrub skips such a step, because a
/// lack of file descriptors must not stop the server.
pub(super) fn unless_busy<T>(opened: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match opened {
        Err(StoreError::Io { action: OPEN_ACTION, .. }) => Ok(None),
        opened => opened.map(Some),
    }
}
