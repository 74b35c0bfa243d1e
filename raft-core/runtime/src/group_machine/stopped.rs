//! State machines without their types, so that most of maintenance is compiled only once.

use raft_core::{LogIndex, SnapshotMeta, rsm::Format};

use super::capture::{WriteSnapshot, capture};
use crate::{
    Result,
    stack::with_large_stack,
    store::{BackupData, Stopped},
};

/// The steps of maintenance that depend on the type of a state machine.
pub(crate) trait AnyMachine: Send {
    fn is_on_disk(&self) -> bool;

    /// Calls [`capture`] with this state machine. The caller must have a large stack.
    fn capture(
        self: Box<Self>,
        node: &mut Stopped<'_>,
        index: LogIndex,
        write: WriteSnapshot<'_>,
    ) -> Result<SnapshotMeta>;

    /// Loads `backup`, unless that would overwrite a database.
    fn try_load(self: Box<Self>, backup: BackupData<'_>) -> Result<()>;
}

impl<F: Format + Send> AnyMachine for F {
    fn is_on_disk(&self) -> bool {
        F::IS_ON_DISK
    }

    fn capture(
        self: Box<Self>,
        node: &mut Stopped<'_>,
        index: LogIndex,
        write: WriteSnapshot<'_>,
    ) -> Result<SnapshotMeta> {
        capture(node, *self, index, write)
    }

    fn try_load(self: Box<Self>, backup: BackupData<'_>) -> Result<()> {
        if !F::IS_ON_DISK {
            with_large_stack(|| backup.try_load(*self))??;
        }
        Ok(())
    }
}
