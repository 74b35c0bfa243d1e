//! The commands `kv backup` and `kv restore`.

use std::{path::Path, process::ExitCode};

use raft_runtime::{Backup, store};

use crate::commands::{Group, Trouble, print, text};
#[expect(deprecated, reason = "keeps the old path")]
pub use crate::legacy::commands::take;

/// The first bytes of a backup.
pub const MAGIC: &[u8] = store::BACKUP_MAGIC;

impl Group {
    /// Writes a verified backup of the cluster to `file`.
    pub fn backup(&self, file: &Path) -> Result<ExitCode, Trouble> {
        let Backup { index, size_bytes, .. } = self.connect()?.admin().backup(file).wait()?;
        let name = text(file.as_os_str().as_encoded_bytes());
        print(format!("{size_bytes} bytes in {name}, up to entry {index}"))?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Prepares the empty directory `data`, so that its server bootstraps a cluster from a backup.
pub fn restore(file: &Path, data: &Path) -> Result<ExitCode, Trouble> {
    let index = store::restore(file, data)?.index();
    print(format!(
        "up to entry {index}; do the same for each initial member, then start them with --new"
    ))?;
    Ok(ExitCode::SUCCESS)
}
