//! State machines without their types, so that most of maintenance is compiled only once.

use std::fmt;

use raft_core::{LogIndex, SnapshotMeta, rsm::Format};

use super::capture::{WriteSnapshot, capture};
use crate::{
    Result,
    stack::with_large_stack,
    store::{BackupData, Stopped},
};

/// The state machine of one named group for [`Maintenance`](super::Maintenance), whatever its type.
pub struct GroupMachine(pub(super) Box<dyn AnyMachine>);

impl GroupMachine {
    /// Wraps a state machine like the one that [`Maintenance::backup`](super::Maintenance::backup)
    /// takes.
    pub fn new<F: Format + Send + 'static>(machine: F) -> Self {
        Self(Box::new(machine))
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        self.0.is_on_disk()
    }
}

impl fmt::Debug for GroupMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupMachine").finish_non_exhaustive()
    }
}

/// The steps of maintenance that depend on the type of a state machine.
pub(super) trait AnyMachine: Send {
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
