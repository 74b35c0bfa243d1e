//! The start of a server whose state machine keeps its state in a database.

use crate::{
    Options,
    driver::Journal,
    rsm::{Checkpoint, Database, DatabaseError, Format, Owner},
};

/// The default payload between two checkpoints. It bounds the size of a transaction, and the part
/// of the log that is applied again after a restart.
const CHECKPOINT_BYTES: u64 = 16 << 20;

/// A state machine that is created as late as possible. One on disk is needed from the beginning.
pub(super) enum Lazy<M, F> {
    OnDisk(M),
    InMemory(F),
}

impl<M: Format, F: FnOnce() -> M> Lazy<M, F> {
    pub(super) fn new(create: F) -> Self {
        if M::IS_ON_DISK { Self::OnDisk(create()) } else { Self::InMemory(create) }
    }

    pub(super) fn database(&mut self) -> Option<&mut dyn Database> {
        let Self::OnDisk(machine) = self else { return None };
        machine.on_disk_database()
    }

    pub(super) fn get(self) -> M {
        match self {
            Self::OnDisk(machine) => machine,
            Self::InMemory(create) => create(),
        }
    }
}

/// Replaces the defaults that suit snapshots of a whole state. A transaction always needs a limit.
pub(super) fn adjust(options: &mut Options) {
    let default = Options::default();
    if [0, default.snapshot_bytes].contains(&options.snapshot_bytes) {
        options.snapshot_bytes = CHECKPOINT_BYTES;
    }
    if options.snapshot_entries == 0 {
        options.snapshot_entries = default.snapshot_entries;
    }
}

/// Returns the checkpoint from which `database` continues, and makes it the journal's newest
/// snapshot. Returns `None` if the state must be loaded from the newest snapshot instead.
pub(super) fn resume(
    database: Option<&mut dyn Database>,
    journal: &mut Journal,
) -> Result<Option<Checkpoint>, DatabaseError> {
    let newest = journal.snapshot().map(|newest| newest.meta.clone());
    let needed = newest.as_ref().filter(|meta| meta.is_checkpoint()).map(|meta| meta.index());
    let Some(database) = database else {
        return needed.map_or(Ok(None), |_| Err(DatabaseError::NotOnDisk));
    };
    let Some(checkpoint) = Checkpoint::read(database, Owner::of(journal.log().hard_state()))?
    else {
        return needed.map_or(Ok(None), |needed| Err(DatabaseError::Missing { needed }));
    };
    let found = checkpoint.meta.index();
    if let Some(newest) = newest {
        if newest.position == checkpoint.meta.position {
            return Ok(Some(checkpoint));
        } else if found < newest.index() {
            // A snapshot with a file was received, and its import has not been committed.
            return needed
                .map_or(Ok(None), |needed| Err(DatabaseError::Outdated { found, needed }));
        }
    }
    // The database commits first, so the journal may not have recorded the checkpoint. Only durable
    // entries are applied, so the log must contain its position.
    journal.adopt_checkpoint(&checkpoint.meta).map_err(|_| DatabaseError::AheadOfLog { found })?;
    // The process may have died before the commit was synced, and the log is about to rely on it.
    database.commit(&checkpoint.bytes).map_err(DatabaseError::Failed)?;
    Ok(Some(checkpoint))
}
