//! Reading and removing the log of formats 1 and 2, which is a [`Journal`] as bytes.

use raft_core::driver::Journal;

use crate::store::{
    Store, StoreError, Update,
    dir::Dir,
    entries::pieces,
    files::SegmentName,
    format::{FORMAT_FILE, NEXT_FORMAT_FILE},
    manifest::MANIFEST_FILE,
    storage::{is_snapshot, unreadable},
};

/// The single journal file of format 1.
pub(in crate::store) const SINGLE_FILE: &str = "journal";
/// The number of pieces of entries that are copied with one sync.
const PIECES_PER_SAVE: usize = 16;

/// Reads the journal of a directory whose store is called `store`. Returns `None` if the first
/// start ended before it had written one.
pub(super) fn load(
    dir: &Dir,
    store: &str,
    may_create: bool,
) -> Result<Option<Journal>, StoreError> {
    let names = dir.list()?;
    let found = match store {
        #[cfg(feature = "redb")]
        "Redb" => crate::store::redb::load_old(dir)?,
        _ => load_files(dir, &names)?,
    };
    if let Some((name, bytes)) = found {
        return Journal::open(&bytes).map(Some).map_err(|error| unreadable(dir.path(&name), error));
    }

    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    if has(MANIFEST_FILE) && !has(NEXT_FORMAT_FILE) {
        return Err(dir.corrupt(FORMAT_FILE, "it is older than the other files"));
    }
    if let Some(name) = names.iter().find(|name| is_snapshot(name)) {
        let cause = format!("it contains {name}, but the journal is missing");
        return Err(StoreError::corrupt(dir.0.path(), cause));
    }

    if may_create { Ok(None) } else { Err(StoreError::NoData { dir: dir.0.path() }) }
}

fn old_segment(name: &str) -> Option<SegmentName> {
    SegmentName::parse(name).filter(|name| name.series != SegmentName::MIGRATED_SERIES)
}

/// Returns the name of the journal's first file, and the bytes of all its files.
fn load_files(dir: &Dir, names: &[String]) -> Result<Option<(String, Vec<u8>)>, StoreError> {
    let mut segments: Vec<_> = names.iter().filter_map(|name| old_segment(name)).collect();
    segments.sort_unstable();

    // Each start wrote a new series. A crash can have brought back removed segments before a gap.
    let follows = |a: &SegmentName, b: &SegmentName| {
        a.series == b.series && a.number.checked_add(1) == Some(b.number)
    };
    let Some(segments) = segments.chunk_by(follows).next_back() else {
        let bytes = dir.read(SINGLE_FILE)?.filter(|bytes| !bytes.is_empty());
        return Ok(bytes.map(|bytes| (SINGLE_FILE.into(), bytes)));
    };

    let mut bytes = Vec::new();
    for name in segments {
        bytes.resize(bytes.len().next_multiple_of(8), 0); // Records are aligned.
        bytes.extend(dir.read(&name.to_string())?.unwrap_or_default());
    }
    Ok(segments.first().map(|first| (first.to_string(), bytes)))
}

/// Copies `journal` into the empty `store`.
pub(super) fn copy(journal: Journal, store: &mut dyn Store) -> Result<(), StoreError> {
    let group = journal.log().hard_state().group;
    let batch = journal.in_database(u64::MAX).next_batch();
    let changes = batch.as_ref().and_then(|batch| batch.changes());
    let changes = changes.ok_or_else(|| StoreError::other("the old journal has no state"))?;

    store.save(&[Update { state: changes.state.clone(), ..Update::new(group) }])?;
    for chunk in pieces(&changes.entries).collect::<Vec<_>>().chunks(PIECES_PER_SAVE) {
        let mut update = Update::new(group);
        for run in chunk.iter().flat_map(|piece| piece.runs()) {
            update.entries.push(run.clone()).map_err(StoreError::other)?;
        }
        store.save(&[update])?;
    }
    Ok(())
}

/// Frees the space of a copy that has failed. The next attempt removes whatever is left.
pub(super) fn remove_copy(dir: &Dir) {
    for name in dir.list().unwrap_or_default() {
        if SegmentName::parse(&name).is_some() && old_segment(&name).is_none() {
            // The caller reports the error of the copy instead.
            let _ = dir.remove(&name);
        }
    }
}

/// Removes the files that a committed migration has replaced, and unfinished files of that time.
pub(super) fn remove_old_files(dir: &Dir) -> Result<(), StoreError> {
    let is_old = |name: &str| name == SINGLE_FILE || old_segment(name).is_some();
    let is_unfinished = |name: &str| {
        name.strip_suffix(".new")
            .is_some_and(|stem| is_old(stem) || is_snapshot(stem) || stem == "incoming")
    };

    let mut names = dir.list()?;
    names.retain(|name| is_old(name) || is_unfinished(name));
    names.iter().try_for_each(|name| dir.remove(name))?;
    if names.is_empty() { Ok(()) } else { dir.sync() }
}
