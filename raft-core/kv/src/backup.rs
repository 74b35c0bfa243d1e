//! The commands `kv backup`, `kv verify`, `kv restore` and `kv recover`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use raft_runtime::{Console, Maintenance};

use crate::{
    commands::{Group, print, print_change, text},
    error::Trouble,
    machine::Keyspace,
};

impl Group {
    /// Writes a verified backup of the cluster to `file`.
    pub fn backup(&self, file: &Path) -> Result<ExitCode, Trouble> {
        Console::new(self.connect()?.admin()).backup(file)?;
        Ok(ExitCode::SUCCESS)
    }

    /// Writes a verified backup of the stopped server in the directory `data` to `file`.
    pub fn backup_stopped(&self, data: &Path, file: &Path) -> Result<ExitCode, Trouble> {
        let backup =
            Maintenance::new().cluster(&self.cluster).backup(data, file, Keyspace::default())?;
        print_success(format!(
            "{} bytes of state in {}, up to entry {}; writes that had not reached {} are missing",
            backup.size_bytes,
            printable(file),
            backup.index,
            printable(data)
        ))
    }

    /// Turns the stopped survivors in `dirs` into a new cluster, or with `dry_run` only describes it.
    pub fn recover(&self, dirs: &[PathBuf], gap: u64, dry_run: bool) -> Result<ExitCode, Trouble> {
        let mut maintenance = Maintenance::new().cluster(&self.cluster).gap(gap);
        if let Some(identity) = self.identity()? {
            maintenance = maintenance.transport(identity.transport);
        }

        if dry_run {
            return print_success(maintenance.plan_recovery(dirs)?.to_string());
        }
        print_change(maintenance.recover(dirs, Keyspace::default())?.to_string())?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Checks a backup without restoring it.
pub fn verify(file: &Path) -> Result<ExitCode, Trouble> {
    let backup = Maintenance::new().verify_with(file, Keyspace::default())?;
    print_success(format!("{} is intact: {backup}", printable(file)))
}

/// Prepares the empty directory `data`, so that its server bootstraps a cluster from a backup.
/// The log index advances by at least `gap`.
pub fn restore(file: &Path, data: &Path, gap: u64) -> Result<ExitCode, Trouble> {
    let maintenance = Maintenance::new().gap(gap);
    maintenance.verify_with(file, Keyspace::default())?;
    let restored = maintenance.restore(file, data)?;
    print_change(format!("{restored}, then start them and run `kv init`"))?;
    Ok(ExitCode::SUCCESS)
}

fn printable(path: &Path) -> String {
    text(path.as_os_str().as_encoded_bytes())
}

fn print_success(result: String) -> Result<ExitCode, Trouble> {
    print(result)?;
    Ok(ExitCode::SUCCESS)
}
