//! The start of a server whose state machine keeps its state in a database.

use alloc::string::ToString;

use bytes::Bytes;

use super::{Folder, pieces::FilePieces};
use crate::{
    Incarnation, Options, StageId,
    driver::{Journal, SnapshotFile},
    rsm::{Commit, Contents, Database, DatabaseError, Format, Owner, Provisional, StartError},
};

/// The file that reverts a provisional commit. No journal refers to it, so a server removes it as
/// garbage after its start.
pub const UNDO_FILE: SnapshotFile = SnapshotFile(StageId(u64::MAX));

/// The default payload between two checkpoints. It bounds the size of a transaction, and the part
/// of the log that is applied again after a restart.
const CHECKPOINT_BYTES: u64 = 16 << 20;

/// The database of a state machine, whatever the type of that state machine.
pub(super) trait DiskState {
    fn database(&mut self) -> Option<&mut dyn Database>;

    /// Returns to the commit before `provisional`, whose export is `undo`.
    fn revert(
        &mut self,
        provisional: &Provisional,
        undo: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<(), DatabaseError>;
}

impl<M: Format> DiskState for M {
    fn database(&mut self) -> Option<&mut dyn Database> {
        self.on_disk_database()
    }

    fn revert(
        &mut self,
        provisional: &Provisional,
        undo: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<(), DatabaseError> {
        provisional.revert(self, undo)
    }
}

/// A state machine that a start takes as late as possible. Only its database is needed earlier.
pub(super) trait Source<M> {
    fn on_disk(&mut self) -> Option<&mut M>;

    fn into_machine(self) -> M;
}

/// A state machine that is created when it is first needed.
pub(super) enum Lazy<M, F> {
    OnDisk(M),
    InMemory(F),
}

impl<M: Format, F: FnOnce() -> M> Lazy<M, F> {
    pub(super) fn new(create: F) -> Self {
        if M::IS_ON_DISK { Self::OnDisk(create()) } else { Self::InMemory(create) }
    }
}

impl<M, F: FnOnce() -> M> Source<M> for Lazy<M, F> {
    fn on_disk(&mut self) -> Option<&mut M> {
        let Self::OnDisk(machine) = self else { return None };
        Some(machine)
    }

    fn into_machine(self) -> M {
        match self {
            Self::OnDisk(machine) => machine,
            Self::InMemory(create) => create(),
        }
    }
}

impl<M: Format> Source<M> for &mut Option<M> {
    fn on_disk(&mut self) -> Option<&mut M> {
        if M::IS_ON_DISK { self.as_mut() } else { None }
    }

    #[expect(clippy::expect_used, reason = "only a bug in the caller passes `None`")]
    fn into_machine(self) -> M {
        self.take().expect("the caller passes a state machine")
    }
}

/// Replaces the defaults that suit snapshots of a whole state. A transaction always needs a limit.
pub(super) fn adjust_options(options: &mut Options) {
    let default = Options::default();
    if [0, default.snapshot_bytes].contains(&options.snapshot_bytes) {
        options.snapshot_bytes = CHECKPOINT_BYTES;
    }
    if options.snapshot_entries == 0 {
        options.snapshot_entries = default.snapshot_entries;
    }
}

/// Prepares the database of `machine`, if it has one, to continue with the log in `journal`. Unless
/// the result is [`Contents::Own`], the state must be loaded from the journal's newest snapshot.
///
/// # Errors
/// Returns an error if `directory` or the database fails, or if the database does not match the
/// log.
pub fn resume_database<M: Format, F: Folder>(
    machine: Option<&mut M>,
    journal: &mut Journal,
    predecessors: &[Incarnation],
    directory: &mut F,
) -> Result<Contents, F::Error> {
    resume(machine.map(erase), journal, predecessors, directory)
}

pub(super) fn erase<M: Format>(machine: &mut M) -> &mut dyn DiskState {
    machine
}

pub(super) fn resume<F: Folder>(
    mut machine: Option<&mut (dyn DiskState + '_)>,
    journal: &mut Journal,
    predecessors: &[Incarnation],
    directory: &mut F,
) -> Result<Contents, F::Error> {
    if let Some(machine) = &mut machine {
        revert(*machine, Owner::of(journal.log().hard_state()), directory)?;
    }

    let database = machine.and_then(DiskState::database);
    Ok(reconcile(database, journal, predecessors).map_err(StartError::from)?)
}

/// Reverts the latest commit of `machine` if it is a provisional one of `owner`. The undo file may
/// be removed afterwards.
fn revert<F: Folder>(
    machine: &mut dyn DiskState,
    owner: Owner,
    directory: &mut F,
) -> Result<(), F::Error> {
    let Some(database) = machine.database() else { return Ok(()) };
    if directory.read_piece(&UNDO_FILE.to_string(), 0)?.is_empty() {
        return Ok(());
    }

    let reverted = match Commit::read(database).map_err(StartError::from)? {
        Commit::Provisional(provisional) if provisional.owner == owner => {
            if !provisional.is_undo_file(&FilePieces::new(directory, UNDO_FILE).digest()?) {
                return Err(StartError::from(DatabaseError::NotReverted).into());
            }
            let mut pieces = FilePieces::new(directory, UNDO_FILE);
            let reverted = machine.revert(&provisional, &mut pieces);
            pieces.finish()?;
            reverted
        }
        // The process that has reverted the commit may have died before that was synced.
        Commit::Checkpoint(found, checkpoint)
            if found == owner && !database.has_uncommitted_changes() =>
        {
            database.commit(&checkpoint.bytes).map_err(DatabaseError::Failed)
        }
        _ => Ok(()),
    };
    Ok(reverted.map_err(StartError::from)?)
}

/// Compares `database` with the journal, and records its checkpoint if that is newer than the
/// journal's snapshot.
fn reconcile(
    database: Option<&mut dyn Database>,
    journal: &mut Journal,
    predecessors: &[Incarnation],
) -> Result<Contents, DatabaseError> {
    let newest = journal.snapshot().map(|newest| newest.meta.clone());
    let needed = newest.as_ref().filter(|meta| meta.is_checkpoint()).map(|meta| meta.index());
    let Some(database) = database else {
        return match needed {
            Some(_) => Err(DatabaseError::NotOnDisk),
            None => Ok(Contents::Initial),
        };
    };

    let owner = Owner::of(journal.log().hard_state());
    let checkpoint = match (Contents::of(database, owner, predecessors)?, needed) {
        (Contents::Own(checkpoint), _) => checkpoint,
        (Contents::Initial, Some(needed)) => return Err(DatabaseError::Missing { needed }),
        (Contents::Stale, _) if relies_on_database(journal) => {
            return Err(DatabaseError::OtherIncarnation);
        }
        (contents, _) => return Ok(contents),
    };

    let found = checkpoint.meta.index();
    if let Some(newest) = newest {
        if newest.position == checkpoint.meta.position {
            return Ok(Contents::Own(checkpoint));
        }
        if found < newest.index() {
            return match needed {
                Some(needed) => Err(DatabaseError::Outdated { found, needed }),
                // A snapshot with a file was received, and its import has not been committed.
                None => Ok(Contents::Stale),
            };
        }
    }

    // The database commits first, so the journal may not have recorded the checkpoint. Only durable
    // entries are applied, so the log must contain its position.
    journal.adopt_checkpoint(&checkpoint.meta).map_err(|_| DatabaseError::AheadOfLog { found })?;
    // The process may have died before the commit was synced, and the log is about to rely on it.
    database.commit(&checkpoint.bytes).map_err(DatabaseError::Failed)?;
    Ok(Contents::Own(checkpoint))
}

/// Returns whether the log continues from a checkpoint or from the initial state. A blank node and a
/// witness apply nothing, and a snapshot file replaces whatever the database holds.
fn relies_on_database(journal: &Journal) -> bool {
    match journal.snapshot() {
        Some(newest) => newest.file().is_none() && !newest.meta.lacks_data(),
        None => !journal.log().configuration().is_blank(),
    }
}
