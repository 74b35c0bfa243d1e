//! The steps by which a corrupt data directory becomes an empty one, which peers can fill again.
//!
//! 1. The server runs on a stand-in in memory, and leaves the corrupt files as they are. If it has
//!    found the corruption while it was running, the file `DAMAGED` records that, because a start
//!    might not find it again.
//! 2. Once the other members have shown that they have a quorum, [`Storage::set_aside`] rewrites
//!    `MEMBERS`, creates `DAMAGED.moving`, gives the files the prefix `damaged.`, creates an empty
//!    store, and removes the markers.
//!
//! A directory with either marker counts as corrupt, so a crash in step 2 leads back to step 1.

use std::{mem::replace, sync::Arc};

use bytes::Bytes;
use raft_core::server::NOTE_FILE;

use super::{
    Files, Fs, Memory, MemoryFs, OpenStore, Store, StoreError, Update,
    backup::RESTORED_FILE,
    dir::{Dir, PIECE_BYTES, unless_busy},
    files::{SegmentName, salvage_state},
    format::{FORMAT_FILE, FormatFile, NEXT_FORMAT_FILE},
    groups::split_name,
    manifest::MANIFEST_FILE,
    migrate::SINGLE_FILE,
    storage::{
        HOST, Storage, StorageOptions, create_store, is_of_store, is_snapshot, kind_of, open_store,
        opening,
    },
};

/// The markers. Each contains the name of the corrupt file and the cause, on separate lines.
const FOUND_FILE: &str = "DAMAGED";
const MOVING_FILE: &str = "DAMAGED.moving";
/// The prefix of the files that were set aside.
const ASIDE_PREFIX: &str = "damaged.";
/// A copy of the host record, from which a node with a corrupt log learns its peers.
pub(super) const MEMBERS_FILE: &str = "MEMBERS";
const NEXT_MEMBERS_FILE: &str = "MEMBERS.new";
/// The file of the store `Redb`. A build without that store must recognise it too.
pub(super) const REDB_FILE: &str = "journal.redb";

impl Storage {
    /// Opens a data directory like [`Storage::open`], but returns a stand-in if it is corrupt and
    /// [repairable](Storage::is_repairable).
    pub fn open_or_stand_in(
        fs: Arc<dyn Fs>,
        store: Option<&dyn OpenStore>,
        options: StorageOptions,
    ) -> Result<Self, StoreError> {
        let home = Dir(fs);
        let lock = home.lock()?;
        let opened = open_checked(&home, store, options);
        let kind = repairable_kind(&home, store);

        let mut storage = match opened {
            Ok((store, host_record)) => Self::new(home, lock, store, host_record, options),
            Err(damage @ StoreError::Corrupt { .. }) if kind.is_some() => {
                let (_, store) = in_memory(options)?;
                let mut storage = Self::new(home, lock, store, None, options);
                storage.stand_in(Arc::new(damage))?;
                storage
            }
            Err(error) => return Err(error),
        };
        storage.repairable_kind = kind;
        Ok(storage)
    }

    /// Returns the corruption because of which this storage is only a stand-in, if it is one.
    pub const fn damage(&self) -> Option<&Arc<StoreError>> {
        self.damage.as_ref()
    }

    /// Returns whether all of the store's data is known to be in the directory, so that it can be set
    /// aside. Only `open_or_stand_in` determines that.
    pub const fn is_repairable(&self) -> bool {
        self.repairable_kind.is_some()
    }

    /// Returns whether the directory has corrupt files, or files that a repair has set aside.
    pub(crate) fn has_damaged_files(&self) -> Result<bool, StoreError> {
        Ok(self.damage.is_some() || self.home.list()?.iter().any(|name| is_set_aside(name)))
    }

    /// Returns the path of the data directory, even if this storage is a stand-in.
    pub fn path(&self) -> String {
        self.home.0.path()
    }

    /// Makes every later start find the corruption `damage`, until the files have been set aside.
    pub fn mark_damaged(&mut self, damage: &StoreError) -> Result<(), StoreError> {
        self.has_ended = true;
        check_present(&self.home)?;
        write_marker(&self.home, FOUND_FILE, damage)
    }

    /// Closes the store without a further write, and continues with an empty one in memory.
    pub fn stand_in(&mut self, damage: Arc<StoreError>) -> Result<(), StoreError> {
        let (dir, store) = in_memory(self.options)?;
        self.dir = dir;
        self.store = store;
        self.replaced_record = replace(&mut self.host_record, read_copy(&self.home)?);
        self.damage = Some(damage);
        self.has_ended = false;
        Ok(())
    }

    /// Returns the host record in the log for which this storage stands in, if it can still be read.
    pub(crate) fn salvage_host_record(&self) -> Option<Bytes> {
        self.damage.as_ref()?;
        if self.replaced_record.is_some() {
            return self.replaced_record.clone();
        }

        match FormatFile::read(&self.home, FORMAT_FILE) {
            Ok(Some(FormatFile::Current(format))) if format.store == Files.name() => {
                salvage_state(&opening(&self.home, &format, false, self.options), HOST).ok()?
            }
            _ => None,
        }
    }

    /// Replaces the stand-in with an empty store in the directory, which holds only `host_record`.
    /// The corrupt files replace those of an earlier repair.
    pub fn set_aside(&mut self, host_record: Bytes) -> Result<(), StoreError> {
        let (Some(damage), Some(kind)) = (&self.damage, self.repairable_kind) else {
            return Err(StoreError::other("only a corrupt data directory can be set aside"));
        };

        let home = &self.home;
        let is_resumed = home.find(MOVING_FILE)?.is_some();
        if !is_resumed {
            for name in home.list()?.iter().filter(|name| is_set_aside(name)) {
                home.remove(name)?;
            }
            home.sync()?;
        }

        // The earlier copy may be outdated, and from the marker on the log cannot correct it.
        write_copy(home, &host_record)?;
        if !is_resumed {
            write_marker(home, MOVING_FILE, damage)?;
        }

        // The marker of an interrupted attempt may not be durable yet.
        home.sync()?;
        let names = home.list()?;
        for name in names.iter().filter(|name| is_data(name)) {
            let aside = format!("{ASIDE_PREFIX}{name}");
            // If both exist, the file belongs to the empty store of an interrupted attempt.
            if names.contains(&aside) { home.remove(name)? } else { home.rename(name, &aside)? }
        }
        home.sync()?;

        let mut store = create_store(home, kind, self.options)?;
        store.save(&[Update { state: Some(host_record.clone()), ..Update::new(HOST) }])?;

        // If `DAMAGED` outlived the other marker, the next attempt would remove the files just moved.
        for marker in [FOUND_FILE, MOVING_FILE] {
            home.remove(marker)?;
            home.sync()?;
        }

        self.dir = home.clone();
        self.store = store;
        self.host_record = Some(host_record);
        self.damage = None;
        self.has_ended = false;
        Ok(())
    }

    /// In a repairable directory, rewrites the copy of the host record if it is missing, outdated or
    /// corrupt. A failure only delays that until the next call, because the copy is not needed while
    /// the log is intact.
    pub(super) fn update_copy(&self) {
        let Some(record) = &self.host_record else { return };
        if !self.is_repairable() {
            return;
        }

        let is_current = match unless_busy(read_copy(&self.dir)) {
            Ok(Some(copy)) => copy.as_ref() == Some(record),
            Ok(None) => return,
            Err(_) => false,
        };
        if !is_current {
            let _ = write_copy(&self.dir, record);
        }
    }
}

fn in_memory(options: StorageOptions) -> Result<(Dir, Box<dyn Store>), StoreError> {
    let dir = Dir(Arc::new(MemoryFs::new()));
    create_store(&dir, &Memory::new(), options).map(|store| (dir, store))
}

/// Opens the store and reads the host record, unless a marker shows that the directory is corrupt.
pub(super) fn open_checked(
    dir: &Dir,
    wanted: Option<&dyn OpenStore>,
    options: StorageOptions,
) -> Result<(Box<dyn Store>, Option<Bytes>), StoreError> {
    check_markers(dir)?;
    let mut store = open_store(dir, wanted, options)?;
    let record = store.state(HOST)?;

    // The copy is written only after the record is durable in the log.
    if record.is_none() && has_had_record(dir)? {
        let cause = format!("its log is empty, although {MEMBERS_FILE} shows that it had data");
        return Err(StoreError::corrupt(dir.0.path(), cause));
    }
    Ok((store, record))
}

/// Returns whether the directory has a copy of a host record, even a corrupt one.
fn has_had_record(dir: &Dir) -> Result<bool, StoreError> {
    Ok(match read_copy(dir)? {
        Some(copy) => !copy.is_empty(),
        None => dir.find(MEMBERS_FILE)?.is_some(),
    })
}

/// Returns the corruption that a marker records, if there is one.
pub(super) fn check_markers(dir: &Dir) -> Result<(), StoreError> {
    for marker in [MOVING_FILE, FOUND_FILE] {
        let Some(file) = dir.find(marker)? else { continue };
        let text = String::from_utf8_lossy(&file.read_piece(0)?).into_owned();
        let (name, cause) = text.split_once('\n').unwrap_or(("", "the cause is lost"));
        let path = if name.is_empty() { dir.0.path() } else { dir.path(name) };
        let cause = format!("{} (as recorded in {})", cause.trim_end(), file.path);
        return Err(StoreError::corrupt(path, cause));
    }
    Ok(())
}

/// Returns an error if the directory was deleted, replaced or emptied.
pub(super) fn check_present(dir: &Dir) -> Result<(), StoreError> {
    let is_needed =
        |name: &String| [FORMAT_FILE, MOVING_FILE].contains(&&**name) || is_of_store(name);
    // Other errors, such as a lack of file descriptors, say nothing about the directory.
    let is_emptied = dir.list().is_ok_and(|names| !names.iter().any(is_needed));
    if is_emptied || matches!(dir.0.exists(), Ok(false)) {
        return Err(StoreError::Gone { dir: dir.0.path() });
    }
    Ok(())
}

/// Returns whether a repair sets a file aside. Files that others have put there stay in place.
fn is_data(name: &str) -> bool {
    [FORMAT_FILE, NEXT_FORMAT_FILE, MANIFEST_FILE, SINGLE_FILE, NOTE_FILE, RESTORED_FILE]
        .contains(&name)
        || is_log(name)
        || is_snapshot(name)
        || split_name(name).is_some()
}

fn is_set_aside(name: &str) -> bool {
    name.strip_prefix(ASIDE_PREFIX).is_some_and(is_data)
}

fn is_log(name: &str) -> bool {
    name == REDB_FILE || is_redb_part(name) || SegmentName::parse(name).is_some()
}

/// Returns whether a file continues [`REDB_FILE`].
pub(super) fn is_redb_part(name: &str) -> bool {
    let number = name.strip_prefix(REDB_FILE).and_then(|rest| rest.strip_prefix('.'));
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Returns whether the directory has a file that only a server can have written. A name such as
/// `MANIFEST` or `journal` is no proof, and a repair must not touch a directory of another program.
fn is_data_directory(dir: &Dir) -> bool {
    matches!(
        FormatFile::read(dir, FORMAT_FILE),
        Ok(Some(FormatFile::Current(_) | FormatFile::Old(_)))
    ) || matches!(read_copy(dir), Ok(Some(record)) if !record.is_empty())
        || dir
            .list()
            .is_ok_and(|names| names.iter().any(|name| is_log(name) || name == MOVING_FILE))
}

/// Returns the kind of the directory's store, if that is one whose files are all in the directory.
fn repairable_kind(dir: &Dir, wanted: Option<&dyn OpenStore>) -> Option<&'static dyn OpenStore> {
    let name = match (wanted, FormatFile::read(dir, FORMAT_FILE)) {
        (Some(wanted), _) => wanted.name().into(),
        (_, Ok(Some(FormatFile::Current(format)))) => format.store,
        _ if has_database(dir) => "Redb".into(),
        _ => Files.name().to_owned(),
    };
    let kind = kind_of(dir, &name, None).ok()?;
    is_data_directory(dir).then_some(kind)
}

/// Returns whether the directory has the file of `Redb`, or an interrupted repair has just moved it.
fn has_database(dir: &Dir) -> bool {
    let names = dir.list().unwrap_or_default();
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    has(REDB_FILE) || has(MOVING_FILE) && has(&format!("{ASIDE_PREFIX}{REDB_FILE}"))
}

fn write_marker(dir: &Dir, marker: &str, damage: &StoreError) -> Result<(), StoreError> {
    let StoreError::Corrupt { file, cause } = damage else { return Ok(()) };
    let name = file.strip_prefix(&dir.path("")).unwrap_or_default();

    // Unlike `Dir::write`, this keeps the file after a failure, because even an empty marker counts.
    let marker = dir.open_or_create(marker)?;
    dir.sync()?;
    marker.write(0, format!("{name}\n{cause}\n").as_bytes()).and_then(|()| marker.sync())
}

/// Returns the copy of the host record, or `None` if it is missing or corrupt.
fn read_copy(dir: &Dir) -> Result<Option<Bytes>, StoreError> {
    let Some(file) = dir.find(MEMBERS_FILE)? else { return Ok(None) };
    let bytes = file.read(0, file.size()?.min(PIECE_BYTES))?;

    let Some((record, checksum)) = bytes.split_last_chunk() else { return Ok(None) };
    let is_intact = crc32fast::hash(record) == u32::from_le_bytes(*checksum);
    Ok(is_intact.then(|| Bytes::copy_from_slice(record)))
}

pub(super) fn write_copy(dir: &Dir, record: &[u8]) -> Result<(), StoreError> {
    // While the log is set aside, the earlier copy is the only one, so it must not be overwritten.
    dir.write(NEXT_MEMBERS_FILE, [Ok([record, &crc32fast::hash(record).to_le_bytes()].concat())])?;
    dir.rename(NEXT_MEMBERS_FILE, MEMBERS_FILE)
}
