//! The database file, the checksums of its pages, and its open transaction.

use std::{
    io::ErrorKind,
    panic::{AssertUnwindSafe, catch_unwind},
};

use redb::{Database, ReadTransaction, ReadableDatabase, WriteTransaction};

use super::tables::{self, Tables};
use crate::{
    DiskResult,
    store::{Backend, Fs, FsFile, FsLock},
};

const FILE: &str = "state.redb";
const NEW_FILE: &str = "state.redb.new";
const SUMS_FILE: &str = "state.sums";
const NEW_SUMS_FILE: &str = "state.sums.new";

pub(super) struct File {
    /// The open transaction and its database. `None` after a failed commit.
    open: Option<(WriteTransaction, Database)>,
    guard: Guard,
    _lock: FsLock,
}

/// Runs the calls to one database.
#[derive(Clone)]
pub(super) struct Guard(Backend);

impl Guard {
    /// Runs `call`, unless a read has found corruption. redb would otherwise serve its cache, which
    /// may hold half of a failed change, and report later failures without their cause.
    pub(super) fn run<T>(&self, call: impl FnOnce() -> DiskResult<T>) -> DiskResult<T> {
        self.check()?;
        let result = catch_panic(call);
        self.check()?;
        result
    }

    fn check(&self) -> DiskResult<()> {
        match self.0.corruption() {
            Some(cause) => Err(format!("{FILE} or {SUMS_FILE} is corrupt: {cause}").into()),
            None => Ok(()),
        }
    }
}

/// Turns a panic into an error, because redb may panic on a corrupt file that has no checksums yet.
fn catch_panic<T>(call: impl FnOnce() -> DiskResult<T>) -> DiskResult<T> {
    let corrupt = |_| Err(format!("redb cannot read {FILE}, which is probably corrupt").into());
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(corrupt)
}

fn find(fs: &dyn Fs, name: &str) -> DiskResult<Option<Box<dyn FsFile>>> {
    match fs.open(name) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => Ok(Some(file?)),
    }
}

fn begin(database: Database) -> DiskResult<(WriteTransaction, Database)> {
    let mut transaction = database.begin_write()?;
    // Without this, a start after a crash would read the whole file. It also makes the commit
    // two-phase, which the checksums rely on.
    transaction.set_quick_repair(true);
    Ok((transaction, database))
}

/// Creates the file under another name first, because redb rejects a file that it has not finished.
fn create(fs: &dyn Fs) -> DiskResult<()> {
    let file = fs.create(NEW_FILE)?;
    file.set_len(0)?;
    let backend = Backend::recording(file, fs.create(NEW_SUMS_FILE)?)?;

    let (transaction, database) = begin(Database::builder().create_with_backend(backend)?)?;
    // An export opens these tables in a read transaction, which cannot create them.
    transaction.open_table(tables::ITEMS)?;
    transaction.open_table(tables::META)?;
    transaction.commit()?;
    database.close()?;

    Ok(fs.rename(NEW_FILE, FILE)?)
}

fn has_checksums(fs: &dyn Fs) -> DiskResult<bool> {
    let is_sealed = Backend::is_sealed(&*fs.open(FILE)?);
    let is_sealed = is_sealed.map_err(|error| match error.kind() {
        ErrorKind::InvalidData | ErrorKind::UnexpectedEof => format!("{FILE} is corrupt: {error}"),
        _ => format!("cannot read {FILE}: {error}"),
    })?;
    Ok(is_sealed && find(fs, SUMS_FILE)?.is_some())
}

/// Records the checksum of every page in use, while redb verifies the pages against its own. The
/// next start repeats this after a crash, because the name and the seal are written last.
fn add_checksums(fs: &dyn Fs, cache_bytes: usize) -> DiskResult<()> {
    let backend = Backend::recording(fs.open(FILE)?, fs.create(NEW_SUMS_FILE)?)?;
    let mut builder = Database::builder();
    builder.set_cache_size(cache_bytes).set_check_integrity_on_open(true);
    builder.create_with_backend(backend)?.close()?;

    fs.rename(NEW_SUMS_FILE, SUMS_FILE)?;
    fs.sync_dir()?;
    Ok(Backend::seal(&*fs.open(FILE)?)?)
}

fn open_backend(fs: &dyn Fs, cache_bytes: usize) -> DiskResult<Backend> {
    if find(fs, FILE)?.is_none() {
        create(fs)?;
    }
    // An earlier process may have ended before it had synced the files' names.
    fs.sync_dir()?;

    if !has_checksums(fs)? {
        add_checksums(fs, cache_bytes)?;
    }
    Ok(Backend::sealed(fs.open(FILE)?, fs.open(SUMS_FILE)?)?)
}

impl File {
    pub(super) fn open(fs: &dyn Fs, cache_bytes: usize) -> DiskResult<Self> {
        let lock = fs.lock().map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => "another server or database uses the directory".into(),
            _ => error.to_string(),
        })?;

        let backend = catch_panic(|| open_backend(fs, cache_bytes))?;
        let guard = Guard(backend.clone());
        let open = guard.run(|| {
            begin(Database::builder().set_cache_size(cache_bytes).create_with_backend(backend)?)
        })?;
        Ok(Self { open: Some(open), guard, _lock: lock })
    }

    pub(super) fn guard(&self) -> Guard {
        self.guard.clone()
    }

    fn parts(&self) -> DiskResult<&(WriteTransaction, Database)> {
        Ok(self.open.as_ref().ok_or("an earlier commit has failed")?)
    }

    /// Runs `call` in the open transaction.
    pub(super) fn with_tables<T>(
        &self,
        call: impl FnOnce(&mut Tables<'_>) -> DiskResult<T>,
    ) -> DiskResult<T> {
        self.guard.run(|| call(&mut Tables::open(&self.parts()?.0)?))
    }

    /// Removes all items, in the open transaction.
    pub(super) fn clear(&self) -> DiskResult<()> {
        self.guard.run(|| tables::clear(&self.parts()?.0))
    }

    /// Commits the open transaction, and opens the next one.
    pub(super) fn commit(&mut self) -> DiskResult<()> {
        let open = self.guard.run(|| {
            let (transaction, database) = self.open.take().ok_or("an earlier commit has failed")?;
            transaction.commit()?;
            begin(database)
        })?;
        self.open = Some(open);
        Ok(())
    }

    /// Returns a view of the latest commit, which later commits do not change.
    pub(super) fn begin_read(&self) -> DiskResult<ReadTransaction> {
        Ok(self.parts()?.1.begin_read()?)
    }
}

impl Drop for File {
    fn drop(&mut self) {
        let _like_a_crash = catch_panic(|| {
            self.open = None;
            Ok(())
        });
    }
}
