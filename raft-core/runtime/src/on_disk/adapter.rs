//! Presents a [`DiskMachine`] to the core as a state machine with a database.

use std::{
    io::{self, ErrorKind, Read},
    sync::{Arc, OnceLock},
};

use bytes::{Buf, Bytes};
use raft_core::rsm::{
    Applying, Database, Encoding, Format, FormatError, HostFailure, Machine, Pieces, Reader, Scope,
    SessionId, StateDigest, serde_format,
};

use super::{DiskMachine, DiskResult};
use crate::boundary::contain;

/// The [`Machine`] type of the handles of a [`DiskMachine`], as in `Handle<OnDisk<M>>`.
pub struct OnDisk<M> {
    machine: M,
    /// Blows if `checkpoint`, `commit`, `export` or `import` fails, which ends the replica.
    database_fuse: Fuse,
    /// Blows if an entry fails. The latest commit is intact, and an import replaces the transaction.
    entry_fuse: Fuse,
    has_uncommitted_changes: bool,
}

/// The first failure of some operations of a database. It blocks the later ones, because a transaction
/// that lacks a change must never be committed.
#[derive(Clone, Default)]
struct Fuse(Arc<OnceLock<HostFailure>>);

impl Fuse {
    fn failure(&self) -> Option<HostFailure> {
        self.0.get().cloned()
    }

    fn is_blown(&self) -> bool {
        self.0.get().is_some()
    }

    /// Records `failure` unless the fuse has already blown. Returns the first failure.
    fn blow(&self, failure: HostFailure) -> HostFailure {
        self.0.get_or_init(|| failure).clone()
    }

    /// Runs `call` unless the fuse has blown. An error blows the fuse, but a panic unwinds to the
    /// caller and leaves the fuse intact.
    fn run<T>(&self, name: &str, call: impl FnOnce() -> DiskResult<T>) -> Result<T, HostFailure> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        call().map_err(|error| self.blow(HostFailure(format!("{name}: {error}"))))
    }

    /// Like [`Self::run`], but a panic also blows the fuse. This is for the calls that no command
    /// causes, because skipping a command cannot fix them.
    fn run_catching_panics<T>(
        &self,
        name: &str,
        call: impl FnOnce() -> DiskResult<T>,
    ) -> Result<T, HostFailure> {
        let panicked = |panic| Err(format!("the state machine panicked: {panic}").into());
        self.run(name, || contain(call).unwrap_or_else(panicked))
    }
}

impl<M: DiskMachine> OnDisk<M> {
    /// Wraps `machine` for the methods of `Maintenance` that take a state machine.
    pub fn new(machine: M) -> Self {
        Self {
            machine,
            database_fuse: Fuse::default(),
            entry_fuse: Fuse::default(),
            has_uncommitted_changes: false,
        }
    }

    /// Makes a change for the current entry, unless anything has failed before.
    fn change<T>(
        &mut self,
        name: &str,
        call: impl FnOnce(&mut M) -> DiskResult<T>,
    ) -> Result<T, HostFailure> {
        self.has_uncommitted_changes = true;
        match self.database_fuse.failure() {
            Some(failure) => Err(failure),
            None => self.entry_fuse.run(name, || call(&mut self.machine)),
        }
    }
}

impl<M: DiskMachine> Machine for OnDisk<M> {
    type Command = M::Command;
    type Reply = M::Reply;
    type Query = M::Query;
    type Answer = M::Answer;

    const VERSION: u32 = M::VERSION;
    const ENCODING: Encoding = M::ENCODING;

    fn apply(&mut self, at: &Applying, command: M::Command) -> M::Reply {
        self.try_apply(at, command).expect("a replica calls only `try_apply`")
    }

    fn query(&self, query: M::Query) -> M::Answer {
        self.try_query(query).expect("a replica calls only `try_query`")
    }

    fn try_apply(&mut self, at: &Applying, command: M::Command) -> Result<M::Reply, HostFailure> {
        self.change("apply", |machine| machine.apply(at, command))
    }

    fn try_query(&self, query: M::Query) -> Result<M::Answer, HostFailure> {
        match self.database_fuse.failure() {
            Some(failure) => Err(failure),
            None => self.machine.query(query).map_err(|error| HostFailure(error.to_string())),
        }
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        // The replica reads a failure from `entry_failure` at the end of the entry.
        let _ = self.change("session_ended", |machine| machine.session_ended(at, session));
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        let has_failed = self.database_fuse.is_blown() || self.entry_fuse.is_blown();
        if has_failed { None } else { self.machine.replicated_deadline_ns() }
    }

    fn replicated_tick(&mut self, at: &Applying) {
        // The replica reads a failure from `entry_failure` at the end of the entry.
        let _ = self.change("replicated_tick", |machine| machine.replicated_tick(at));
    }

    fn calendar_since(&self) -> Option<u32> {
        self.machine.calendar_since()
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
        // The replica reads a failure from `entry_failure` at the end of the entry.
        let _ = self.change("calendar_tick", |machine| machine.calendar_tick(at, unix_ms));
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        let has_failed = self.database_fuse.is_blown() || self.entry_fuse.is_blown();
        if has_failed { None } else { self.machine.calendar_deadline_ms() }
    }

    fn needs(command: &M::Command) -> u32 {
        M::needs(command)
    }

    fn binds_to_session(command: &M::Command) -> bool {
        M::binds_to_session(command)
    }

    fn command_frees_space(command: &M::Command) -> bool {
        M::command_frees_space(command)
    }

    fn scope(query: &M::Query) -> Scope {
        M::scope(query)
    }
}

impl<M: DiskMachine> Database for OnDisk<M> {
    fn checkpoint(&mut self) -> Result<Option<Bytes>, HostFailure> {
        Ok(self
            .database_fuse
            .run_catching_panics("checkpoint", || self.machine.checkpoint())?
            .map(Bytes::from))
    }

    fn commit(&mut self, checkpoint: &[u8]) -> Result<(), HostFailure> {
        self.database_fuse.run_catching_panics("commit", || {
            self.machine.commit(checkpoint)?;

            // The log is compacted next, and a restart needs the checkpoint in its place.
            if self.machine.checkpoint()?.as_deref() != Some(checkpoint) {
                return Err(
                    "`checkpoint` does not return the bytes that were just committed".into()
                );
            }
            Ok(())
        })?;

        self.has_uncommitted_changes = false;
        Ok(())
    }

    fn has_uncommitted_changes(&self) -> bool {
        self.has_uncommitted_changes
    }

    fn entry_failure(&self) -> Option<HostFailure> {
        self.entry_fuse.failure()
    }

    fn failure(&self) -> Option<HostFailure> {
        self.database_fuse.failure()
    }
}

impl<M: DiskMachine> Format for OnDisk<M> {
    type Capture = Export<M>;

    const IS_ON_DISK: bool = true;
    const HAS_CANONICAL_DIGEST: bool = M::HAS_CANONICAL_DIGEST;

    serde_format::messages!();

    /// Only the latest commit can be exported, which the replica does with `capture_as`.
    fn capture(&self) -> Result<Export<M>, FormatError> {
        Err(FormatError::Unsupported)
    }

    fn capture_as(&self, version: u32) -> Option<Export<M>> {
        let export = || self.database_fuse.run("export", || self.machine.export(version));
        // A panic would be the same on every replica, so it fails only this export.
        let Ok(result) = contain(export) else { return None };
        // An error has blown the fuse, so the replica reads it from `Database::failure`.
        let pieces = result.ok()?;
        Some(Export { pieces: Some(pieces), fuse: self.database_fuse.clone() })
    }

    /// The replica commits before this call.
    fn state_digest(&self) -> Result<StateDigest<Export<M>>, FormatError> {
        // The fuse is separate, because a check that only reads must not stop the group.
        let fuse = Fuse::default();
        let pieces =
            fuse.run_catching_panics("export", || self.machine.export_for_comparison()).ok();
        Ok(StateDigest::Pieces(Export { pieces, fuse }))
    }

    fn capture_failure(export: &Export<M>) -> Option<HostFailure> {
        export.fuse.failure()
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        self.restore_from_pieces(version, &mut state.into())
    }

    fn restore_from_pieces(
        &mut self,
        version: u32,
        state: &mut Pieces<'_>,
    ) -> Result<(), FormatError> {
        self.has_uncommitted_changes = true;
        let mut reader = Import { pieces: state, piece: Bytes::new() };
        // The fuse is separate, because corrupt input is not the database's failure.
        let result = Fuse::default()
            .run_catching_panics("import", || self.machine.import(version, &mut reader));

        // Read the rest even if the import has failed. An error from this `?` takes precedence over
        // `result`, because corrupt input is then the cause and the database is not at fault.
        let mut unread_bytes = reader.piece.len();
        while let Some(piece) = state.next_piece()? {
            unread_bytes += piece.len();
        }

        // The import replaces the transaction that lacked the change of a failed entry.
        self.entry_fuse = Fuse::default();

        let result = result.and_then(|()| match unread_bytes {
            0 => Ok(()),
            _ => Err(HostFailure(format!(
                "import: it has left the last {unread_bytes} bytes of the export unread"
            ))),
        });

        // The input was intact, so the database has failed. `FormatError` cannot carry that failure,
        // so `Unsupported` is a placeholder and the replica reads the cause from `Database::failure`.
        result.map_err(|failure| {
            self.database_fuse.blow(failure);
            FormatError::Unsupported
        })
    }

    fn on_disk_database(&mut self) -> Option<&mut dyn Database> {
        Some(self)
    }
}

/// The pieces of an export, which end early if the database fails.
pub struct Export<M: DiskMachine> {
    /// `None` if the export could not begin.
    pieces: Option<M::Export>,
    fuse: Fuse,
}

impl<M: DiskMachine> Iterator for Export<M> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let pieces = self.pieces.as_mut()?;
        self.fuse.run("export", || pieces.next().transpose()).ok()?.map(Bytes::from)
    }
}

struct Import<'a, 'b> {
    pieces: &'a mut Pieces<'b>,
    piece: Bytes,
}

impl Read for Import<'_, '_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() {
            let next = self.pieces.next_piece();
            let next = next.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
            self.piece = next.unwrap_or_default();
        }
        let len = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..len]);
        Ok(len)
    }
}
