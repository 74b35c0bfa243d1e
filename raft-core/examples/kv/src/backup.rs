//! Backups: a snapshot's description and its data in one file, taken from a group, or given to another one.

use std::{fs, io, io::Write, os::unix::fs::PermissionsExt, path::Path, process::ExitCode};

use raft_core::{SnapshotMeta, chunk::SnapshotDigest, rsm::machines::KvQuery};

use crate::{
    client::retry,
    commands::{Group, Trouble, text},
    connection::{Operate, Operated},
    store::{Disk, FOUNDING, StoreError},
};

/// How a backup begins.
pub const MAGIC: &[u8] = b"kv-backup 1\n";

/// Says which file an error is about.
fn about(file: &Path) -> impl Fn(io::Error) -> StoreError {
    |error| StoreError::Io(text(file.as_os_str().as_encoded_bytes()), error)
}

/// Writes everything to a file, as of one moment. The file is there when it is whole.
pub fn take(group: &Group, file: &Path) -> Result<ExitCode, Trouble> {
    let dir = file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let anybody = fs::Permissions::from_mode(0o666); // as far as the umask lets them
    let part = tempfile::Builder::new().prefix("kv-backup-").permissions(anybody).tempfile_in(dir);
    let mut part = part.map_err(about(file))?;

    let mut client = group.client()?;
    // Whatever was acknowledged until now is in it.
    client.read(KvQuery::Count)?;
    let seen = client.seen();
    let from = client.leader().ok_or("nobody leads now; try again")?;
    let wait = group.patience().as_nanos() as u64;
    let (stage, meta) =
        retry(group.patience(), || match client.operate(from, Operate::Snapshot(seen), wait)? {
            Operated::Snapshot(stage, meta) => Ok((stage, meta)),
            _ => Err("the snapshot is not ready".into()),
        })?;
    let meta = SnapshotMeta::decode(meta)?;
    part.write_all(&meta.backup_head(MAGIC)).map_err(about(file))?;
    let (mut offset, size) = (0, meta.size_bytes);
    let mut digest = SnapshotDigest::new();
    while offset < size {
        let len = u32::try_from(size - offset).unwrap_or(u32::MAX); // it gives what it likes
        match client.operate(from, Operate::Piece(stage, offset, len), wait)? {
            Operated::Piece(bytes) if !bytes.is_empty() => {
                part.write_all(&bytes).map_err(about(file))?;
                digest.update(&bytes);
                offset += bytes.len() as u64;
            }
            _ => return Err("a piece of the snapshot is missing; begin anew".into()),
        }
    }
    if digest.finish() != meta.digest {
        return Err(format!(
            "the snapshot on {from} is corrupt, so no backup was written: check that server's disk, \
             transfer leadership to another server and try again"
        )
        .into());
    }
    part.as_file().sync_all().map_err(about(file))?;
    part.persist(file).map_err(|error| about(file)(error.error))?;
    println!("{size} bytes in {}, up to entry {seen}", text(file.as_os_str().as_encoded_bytes()));
    Ok(ExitCode::SUCCESS)
}

/// Prepares an empty folder, so that its server founds a group with what the backup holds.
pub fn restore(file: &Path, data: &Path) -> Result<ExitCode, Trouble> {
    let whole = fs::read(file).map_err(about(file))?;
    let (meta, _) = SnapshotMeta::read_backup(MAGIC, whole.clone().into())?;
    let disk = Disk::open(data, None).map_err(about(data))?;
    if !disk.names().map_err(about(data))?.is_empty() {
        return Err(format!("{} is not empty: name a new folder", data.display()).into());
    }
    disk.replace(FOUNDING, [whole]).map_err(about(data))?;
    println!(
        "up to entry {}; do the same for each founding node, then start them with --new",
        meta.index()
    );
    Ok(ExitCode::SUCCESS)
}
