//! Taking a backup of a running cluster.

use std::{fmt, io::Write};

use raft_core::{
    ConfigAction, LogIndex, NodeId, SnapshotMeta, StageId,
    chunk::SnapshotDigest,
    client::protocol::{Operate, Operated},
};

use super::Admin;
use crate::{
    Call, Error, Result,
    request::{
        call::{Effect, Timeout},
        messages::EngineRequest,
    },
    store::BACKUP_MAGIC,
};

/// A description of a backup that was written and verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backup {
    /// The index of the last log entry that the backup includes, or the highest among its groups.
    pub index: LogIndex,
    /// The size of the replicated state, in bytes.
    pub size_bytes: u64,
}

impl Backup {
    pub(super) const EMPTY: Self = Self { index: LogIndex::ZERO, size_bytes: 0 };

    /// Describes an archive with the groups of both backups.
    pub(super) fn and(self, other: Self) -> Self {
        Self { index: self.index.max(other.index), size_bytes: self.size_bytes + other.size_bytes }
    }

    #[cfg(feature = "io")]
    pub(crate) fn of_all(groups: &[SnapshotMeta]) -> Self {
        groups.iter().map(Self::of).fold(Self::EMPTY, Self::and)
    }

    pub(crate) const fn of(meta: &SnapshotMeta) -> Self {
        Self { index: meta.index(), size_bytes: meta.size_bytes }
    }
}

impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of state, up to entry {}", self.size_bytes, self.index)
    }
}

impl Admin {
    /// Writes a backup to `out`, and returns `out` with a description. The backup includes every
    /// write that completed before the call. If the call fails, discard what it has written.
    ///
    /// The `Admin` of a [`Runtime`](super::Runtime) writes all its groups, one after the other.
    ///
    /// The timeout applies to each step, because the whole transfer may take much longer.
    pub fn backup_to<W: Write + Send + 'static>(&self, mut out: W) -> Call<(W, Backup)> {
        let admin = self.clone();
        Call::steps(|timeout| async move {
            let backup = admin.download(&mut out, "the backup", timeout).await?;
            Ok((out, backup))
        })
    }

    /// Writes a backup to `out`, which errors call `name`.
    pub(crate) async fn download(
        &self,
        out: &mut impl Write,
        name: &str,
        timeout: Timeout,
    ) -> Result<Backup> {
        let backup = match &self.hosts {
            Some(hosts) => hosts.download_all(out, name, timeout).await,
            None => self.copy_snapshot(out, name, self, timeout).await,
        };
        backup.map_err(|error| match error {
            // A backup changes nothing, so its outcome is never in doubt.
            Error::Unknown(reason) => Error::TimedOut(reason),
            error => error,
        })
    }

    /// Writes the backup of this group, with the label of `origin`.
    pub(super) async fn copy_snapshot(
        &self,
        out: &mut impl Write,
        name: &str,
        origin: &Self,
        timeout: Timeout,
    ) -> Result<Backup> {
        let cannot_write = |error| Error::io(format!("write {name}"), error);
        let (server, stage, mut meta) = self.current_snapshot(timeout).await?;
        meta.label = origin.port.submit(Effect::None, EngineRequest::BackupLabel).await?;
        out.write_all(&meta.backup_head(BACKUP_MAGIC)).map_err(cannot_write)?;

        let mut digest = SnapshotDigest::new();
        while digest.len_bytes() < meta.size_bytes {
            let offset = digest.len_bytes();
            let len = u32::try_from(meta.size_bytes - offset).unwrap_or(u32::MAX);
            match self.operate(server, Operate::Piece(stage, offset, len), timeout).await? {
                Operated::Piece(bytes) if !bytes.is_empty() => {
                    out.write_all(&bytes).map_err(cannot_write)?;
                    digest.update(&bytes);
                }
                _ => return Err(Error::unexpected_reply()),
            }
        }

        if digest.finish() != meta.digest {
            return Err(Error::Declined(format!(
                "the snapshot on {server} is corrupt, so no backup was taken; check that server's \
                 disk and try again"
            )));
        }

        out.flush().map_err(cannot_write)?;
        Ok(Backup::of(&meta))
    }

    /// Makes the leader take a snapshot that includes all completed writes.
    async fn current_snapshot(&self, timeout: Timeout) -> Result<(NodeId, StageId, SnapshotMeta)> {
        // This entry changes nothing, but its index is above those of all completed writes.
        let index = self.apply(ConfigAction::Refresh, timeout).await?;
        let leader = self.leader(timeout).await?;
        let deadline = self.port.deadline(timeout).await?;

        loop {
            let reply = self.operate(leader, Operate::Snapshot(index), timeout).await?;
            if let Operated::Snapshot(stage, meta) = reply {
                let meta = SnapshotMeta::decode(meta).map_err(|_| Error::unexpected_reply())?;
                return Ok((leader, stage, meta));
            }
            if !self.port.pause(deadline).await? {
                let reason =
                    format!("{leader} is still writing the snapshot; use a longer timeout");
                return Err(Error::TimedOut(reason));
            }
        }
    }
}
