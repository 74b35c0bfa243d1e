//! Serializing the state that a stopped node has after its whole log.

use raft_core::{
    LogIndex, SnapshotMeta,
    rsm::{DatabaseError, Format, Image, Replay},
    server::UNDO_FILE,
};

use crate::{
    Error, Result,
    boundary::contain,
    engine::{recorded_for_group, recorded_incarnations, recorded_types},
    store::{Stopped, StoreError},
};

/// Applies the whole log of `node`, and passes the state to `write` as a snapshot for `index`.
/// Afterwards, a database has the same contents as before.
pub(super) fn capture<F: Format, T>(
    node: &mut Stopped<'_>,
    machine: F,
    index: LogIndex,
    write: impl FnOnce(&Stopped<'_>, SnapshotMeta, &mut Image<F>) -> Result<T>,
) -> Result<T> {
    let host_record = node.host_record.as_deref();
    let (types, predecessors) = match &node.group_record {
        Some(record) => recorded_for_group(record.clone())?,
        None => (recorded_types(host_record), recorded_incarnations(host_record)),
    };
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

fn export<F: Format, T>(
    node: &Stopped<'_>,
    replay: &mut Replay<F>,
    index: LogIndex,
    write: impl FnOnce(&Stopped<'_>, SnapshotMeta, &mut Image<F>) -> Result<T>,
) -> Result<T> {
    let save_undo = |undo: &mut Image<F>| node.stage(UNDO_FILE, undo.map(Ok)).map(drop);
    let (meta, mut image) = replay.export(index, save_undo)?;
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
