//! Serializing the state that a stopped node has after its whole log.

use bytes::Bytes;
use raft_core::{
    Incarnation, LogIndex, SnapshotMeta,
    rsm::{DatabaseError, Format, Image, Replay},
    server::UNDO_FILE,
};

use crate::{
    Error, Result,
    boundary::contain,
    engine::{recorded_for_group, recorded_incarnations, recorded_types},
    store::{RecordedTypes, Stopped, StoreError},
};

/// The serialized form of a state.
pub(crate) type Pieces<'a> = &'a mut dyn Iterator<Item = Bytes>;

/// Stores a snapshot of a node, and returns its complete metadata.
pub(crate) type WriteSnapshot<'a> =
    &'a mut dyn FnMut(&Stopped<'_>, SnapshotMeta, Pieces<'_>) -> Result<SnapshotMeta>;

/// Applies the whole log of `node`, and passes the state to `write` as a snapshot for `index`.
/// Afterwards, a database has the same contents as before.
pub(super) fn capture<F: Format>(
    node: &mut Stopped<'_>,
    machine: F,
    index: LogIndex,
    write: WriteSnapshot<'_>,
) -> Result<SnapshotMeta> {
    let (types, predecessors) = recorded(node)?;
    let mut replay = node.replay(machine, &types, &predecessors)?;

    if !F::IS_ON_DISK {
        return guard(node, || {
            let (meta, mut image) =
                replay.finish(index).map_err(|cause| unwritable(node, cause))?;
            write(node, meta, &mut image)
        });
    }

    let written = guard(node, || export(node, &mut replay, index, write));
    let reverted = node.revert(replay.into_machine(), &predecessors);
    let written = written?;
    reverted?;
    Ok(written)
}

/// Returns the types that have last run `node`, and the incarnations whose database it may replace.
fn recorded(node: &Stopped<'_>) -> Result<(RecordedTypes, Vec<Incarnation>)> {
    let host_record = node.host_record.as_deref();
    match &node.group_record {
        Some(record) => recorded_for_group(record.clone()),
        None => Ok((recorded_types(host_record), recorded_incarnations(host_record))),
    }
}

fn save_undo(node: &Stopped<'_>, undo: Pieces<'_>) -> Result<(), StoreError> {
    node.stage(UNDO_FILE, undo.map(Ok)).map(drop)
}

fn export<F: Format>(
    node: &Stopped<'_>,
    replay: &mut Replay<F>,
    index: LogIndex,
    write: WriteSnapshot<'_>,
) -> Result<SnapshotMeta> {
    let (meta, mut image) = replay.export(index, |undo: &mut Image<F>| save_undo(node, undo))?;
    let written = write(node, meta, &mut image)?;

    // The pieces of a failed export end early, which `write` does not notice.
    match image.failure() {
        Some(failure) => Err(Error::Database(DatabaseError::Failed(failure))),
        None => Ok(written),
    }
}

/// Runs `call`, and turns a panic of the state machine into an error.
fn guard<T>(node: &Stopped<'_>, call: impl FnOnce() -> Result<T>) -> Result<T> {
    contain(call)
        .map_err(|panic| unwritable(node, format!("the state machine panicked: {panic}")))?
}

fn unwritable(node: &Stopped<'_>, cause: impl std::fmt::Display) -> Error {
    StoreError::other(format!("cannot serialize the state of {}: {cause}", node.path())).into()
}
