//! The files of one node: its journal, and one file for each snapshot.

use std::io::{self, ErrorKind};

use bytes::Bytes;
use raft_core::{
    StageId,
    driver::{Batch, Journal, SnapshotFile},
};

use super::driver::Result;
use crate::embed::Host;

const JOURNAL: &str = "journal";
const TEMPORARY: &str = "temporary";

/// Recovers the journal, or starts with `new` if there is none.
pub(super) async fn open(host: &Host, new: Journal) -> Result<Journal> {
    let mut journal = match host.open(JOURNAL).await {
        Err(error) if error.kind() == ErrorKind::NotFound => new,
        file => Journal::open(&file?.read().await?)?,
    };

    if let Some(batch) = journal.next_batch() {
        save(host, &batch).await?;
        journal.synced(batch)?;
    }
    Ok(journal)
}

/// Makes a batch of the journal durable.
pub(super) async fn save(host: &Host, batch: &Batch) -> io::Result<()> {
    let bytes = batch.pieces().collect::<Vec<_>>().concat();
    if !batch.is_new_file() {
        return append(host, JOURNAL, &bytes).await;
    }

    host.create(TEMPORARY).await?.set_len(0).await?;
    append(host, TEMPORARY, &bytes).await?;
    host.rename(TEMPORARY, JOURNAL).await?;
    host.sync_dir().await
}

pub(super) async fn save_snapshot(host: &Host, stage: StageId, data: &[u8]) -> io::Result<()> {
    append(host, &SnapshotFile(stage).to_string(), data).await?;
    host.sync_dir().await
}

/// Returns the data of a snapshot, which is empty if the snapshot has no `file`.
pub(super) async fn load_snapshot(host: &Host, file: Option<SnapshotFile>) -> io::Result<Bytes> {
    let Some(file) = file else { return Ok(Bytes::new()) };
    Ok(host.open(&file.to_string()).await?.read().await?.into())
}

async fn append(host: &Host, name: &str, bytes: &[u8]) -> io::Result<()> {
    let file = host.create(name).await?;
    file.append(bytes).await?;
    file.sync().await
}
