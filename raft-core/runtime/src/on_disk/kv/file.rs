//! The database file and its open transaction.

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

pub(super) struct File {
    /// The open transaction and its database. `None` after a failed commit.
    open: Option<(WriteTransaction, Database)>,
    _lock: FsLock,
}

/// Turns a panic into an error, because redb may panic on a corrupt page.
fn guard<T>(call: impl FnOnce() -> DiskResult<T>) -> DiskResult<T> {
    let corrupt = |_| Err(format!("redb cannot read {FILE}, which is probably corrupt").into());
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(corrupt)
}

fn open_database(file: Box<dyn FsFile>, cache_bytes: usize) -> DiskResult<Database> {
    Ok(Database::builder()
        .set_cache_size(cache_bytes)
        .create_with_backend(Backend::direct(file)?)?)
}

fn begin(database: Database) -> DiskResult<(WriteTransaction, Database)> {
    let mut transaction = database.begin_write()?;
    // Without this, a start after a crash would read the whole file.
    transaction.set_quick_repair(true);
    Ok((transaction, database))
}

/// Creates the file under another name first, because redb rejects a file that it has not finished.
fn create(fs: &dyn Fs) -> DiskResult<Box<dyn FsFile>> {
    let file = fs.create(NEW_FILE)?;
    file.set_len(0)?;
    let (transaction, database) = begin(open_database(file, 0)?)?;
    // An export opens these tables in a read transaction, which cannot create them.
    transaction.open_table(tables::ITEMS)?;
    transaction.open_table(tables::META)?;
    transaction.commit()?;
    database.close()?;
    fs.rename(NEW_FILE, FILE)?;
    Ok(fs.open(FILE)?)
}

impl File {
    pub(super) fn open(fs: &dyn Fs, cache_bytes: usize) -> DiskResult<Self> {
        let lock = fs.lock().map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => "another server or database uses the directory".into(),
            _ => error.to_string(),
        })?;
        let open = guard(|| {
            let file = match fs.open(FILE) {
                Err(error) if error.kind() == ErrorKind::NotFound => create(fs)?,
                file => file?,
            };
            // An earlier process may have ended before it had synced the file's name.
            fs.sync_dir()?;
            begin(open_database(file, cache_bytes)?)
        })?;
        Ok(Self { open: Some(open), _lock: lock })
    }

    fn parts(&self) -> DiskResult<&(WriteTransaction, Database)> {
        Ok(self.open.as_ref().ok_or("an earlier commit has failed")?)
    }

    /// Runs `call` in the open transaction.
    pub(super) fn with_tables<T>(
        &self,
        call: impl FnOnce(&mut Tables<'_>) -> DiskResult<T>,
    ) -> DiskResult<T> {
        guard(|| call(&mut Tables::open(&self.parts()?.0)?))
    }

    /// Removes all items, in the open transaction.
    pub(super) fn clear(&self) -> DiskResult<()> {
        guard(|| tables::clear(&self.parts()?.0))
    }

    /// Commits the open transaction, and opens the next one.
    pub(super) fn commit(&mut self) -> DiskResult<()> {
        let (transaction, database) = self.open.take().ok_or("an earlier commit has failed")?;
        self.open = Some(guard(|| {
            transaction.commit()?;
            begin(database)
        })?);
        Ok(())
    }

    /// Returns a view of the latest commit, which later commits do not change.
    pub(super) fn begin_read(&self) -> DiskResult<ReadTransaction> {
        Ok(self.parts()?.1.begin_read()?)
    }
}

impl Drop for File {
    fn drop(&mut self) {
        let _like_a_crash = guard(|| {
            self.open = None;
            Ok(())
        });
    }
}
