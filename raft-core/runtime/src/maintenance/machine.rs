//! The state machines of named groups, without their types.

use std::fmt;

use raft_core::{SnapshotMeta, rsm::Format};

use super::{file::BackupFile, recover::Plan, write_replica};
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
}

impl fmt::Debug for GroupMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupMachine").finish_non_exhaustive()
    }
}

/// The steps of maintenance that depend on the type of a state machine.
pub(super) trait AnyMachine {
    fn back_up(
        self: Box<Self>,
        node: &mut Stopped<'_>,
        out: &mut BackupFile<'_>,
    ) -> Result<SnapshotMeta>;

    fn convert_source(self: Box<Self>, plan: &mut Plan<'_, '_>) -> Result<()>;

    /// Loads `backup`, unless that would overwrite a database.
    fn try_load(self: Box<Self>, backup: BackupData<'_>) -> Result<()>;
}

impl<F: Format + Send> AnyMachine for F {
    fn back_up(
        self: Box<Self>,
        node: &mut Stopped<'_>,
        out: &mut BackupFile<'_>,
    ) -> Result<SnapshotMeta> {
        write_replica(node, *self, out)
    }

    fn convert_source(self: Box<Self>, plan: &mut Plan<'_, '_>) -> Result<()> {
        with_large_stack(|| plan.convert_source(*self))?
    }

    fn try_load(self: Box<Self>, backup: BackupData<'_>) -> Result<()> {
        if !F::IS_ON_DISK {
            with_large_stack(|| backup.try_load(*self))??;
        }
        Ok(())
    }
}
