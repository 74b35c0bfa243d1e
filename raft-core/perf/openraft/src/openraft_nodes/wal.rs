//! The least work that a synced log must do: serialize, checksum, write and sync, with group commit.
//!
//! The file is filled beforehand and reused, so that no sync changes its metadata. It is never read,
//! and holds no votes or snapshots. A real store would therefore be slower.

use std::{
    fs::File,
    io::{Error, Result, Seek, Write},
    iter,
    path::Path,
    sync::mpsc,
    thread,
};

use openraft::{storage::IOFlushed, type_config::alias::EntryOf};

use super::Types;

const FILE_BYTES: usize = 32 << 20;
/// Larger writes make some kernels cache the file in large pages, which slows down each sync.
const FILL_BYTES: usize = 16 << 10;
const QUEUED_MAX: usize = 65_536;

struct Record {
    bytes: Vec<u8>,
    flushed: IOFlushed<Types>,
}

#[derive(Clone)]
pub(super) struct Wal(mpsc::SyncSender<Record>);

impl Wal {
    pub(super) fn create(path: &Path) -> Result<Self> {
        let mut file = File::create(path)?;
        for _ in 0..FILE_BYTES / FILL_BYTES {
            file.write_all(&[0; FILL_BYTES])?;
        }
        file.sync_all()?;

        let (sender, records) = mpsc::sync_channel(QUEUED_MAX);
        thread::spawn(move || {
            if let Err(error) = write_records(file, &records) {
                eprintln!("cannot write the log of openraft: {error}");
            }
        });
        Ok(Self(sender))
    }

    pub(super) fn append<'a>(
        &self,
        entries: impl Iterator<Item = &'a EntryOf<Types>>,
        flushed: IOFlushed<Types>,
    ) -> Result<()> {
        let mut bytes = Vec::new();
        for entry in entries {
            postcard::to_extend(entry, &mut bytes)
                .map_err(|error| Error::other(format!("cannot encode an entry: {error}")))?;
        }
        self.0.send(Record { bytes, flushed }).map_err(|_| Error::other("the log has failed"))
    }
}

fn write_records(mut file: File, records: &mpsc::Receiver<Record>) -> Result<()> {
    // Filling the file has left the cursor at its end.
    let mut offset = FILE_BYTES;
    let mut buffer = Vec::new();

    for first in records {
        let batch: Vec<Record> = iter::once(first).chain(records.try_iter()).collect();
        buffer.clear();
        for record in &batch {
            buffer.extend_from_slice(&record.bytes);
        }
        buffer.extend(crc32fast::hash(&buffer).to_le_bytes());

        if offset + buffer.len() > FILE_BYTES {
            file.rewind()?;
            offset = 0;
        }
        file.write_all(&buffer)?;
        file.sync_data()?;
        offset += buffer.len();

        batch.into_iter().for_each(|record| record.flushed.io_completed(Ok(())));
    }
    Ok(())
}
