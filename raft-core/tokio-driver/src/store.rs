//! The store: one file for each segment of the journal, and one for each snapshot.

use std::io::ErrorKind;

use bytes::Bytes;
use raft_core::{
    StageId,
    driver::{Batch, Journal, Scan, SnapshotFile, StoredSnapshot},
};

use crate::{Io, Result};

const SEGMENT_BYTES: u64 = 1 << 20;
const TEMPORARY: &str = "temporary";

/// Recovers the journal, or starts with `new` if the directory is empty.
pub(crate) async fn open(io: &impl Io, new: Journal) -> Result<Journal> {
    let mut scan = Scan::new(io.list().await?, SEGMENT_BYTES);
    while let Some(segment) = scan.wanted() {
        scan = scan.push(&io.read(&segment.to_string()).await?)?;
    }
    let mut journal = scan.finish(new)?;

    // The first batch makes the new boot id durable, together with what the scan has read.
    if let Some(batch) = journal.next_batch() {
        save(io, &batch).await?;
        journal.synced(batch)?;
    }
    Ok(journal)
}

/// Makes a batch durable, and deletes the segments that it makes obsolete.
pub(crate) async fn save(io: &impl Io, batch: &Batch) -> Result {
    let name = batch.segment().to_string();
    let bytes = batch.pieces().collect::<Vec<_>>().concat().into();
    if batch.is_new_file() {
        remove(io, TEMPORARY).await?;
        io.append_and_sync(TEMPORARY, bytes).await?;
        io.rename(TEMPORARY, &name).await?;
        io.sync_directory().await?;
    } else {
        io.append_and_sync(&name, bytes).await?;
    }

    for segment in batch.obsolete() {
        remove(io, &segment.to_string()).await?;
    }
    Ok(())
}

/// Makes the data of a snapshot durable.
pub(crate) async fn save_snapshot(io: &impl Io, stage: StageId, data: Bytes) -> Result {
    io.append_and_sync(&SnapshotFile(stage).to_string(), data).await?;
    Ok(io.sync_directory().await?)
}

/// Reads and verifies the data of a snapshot.
pub(crate) async fn load_snapshot(io: &impl Io, snapshot: &StoredSnapshot) -> Result<Bytes> {
    let data = match snapshot.file() {
        Some(file) => io.read(&file.to_string()).await?,
        None => Vec::new(),
    };
    if !snapshot.is_whole(&data) {
        return Err(format!("the snapshot at index {} is corrupt", snapshot.meta.index()).into());
    }
    Ok(data.into())
}

/// Removes a file if it exists.
pub(crate) async fn remove(io: &impl Io, name: &str) -> Result {
    match io.remove(name).await {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}
