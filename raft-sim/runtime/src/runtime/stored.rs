//! A simulated state machine on disk, for one of the named groups of a run.
//!
//! Its open transaction is a state machine in memory, which a crash discards. A commit replaces one
//! file on the server's simulated disk, so it can fail, be torn or be interrupted like any write.

use std::{
    io::{ErrorKind, Read},
    sync::Arc,
};

use raft_core::rsm::{Applying, DatabaseError, Format, HostFailure, Scope, SessionId};
use raft_runtime::{DiskMachine, DiskResult, Error, OnDisk, Replicated, Result, store::Fs};
use serde::{Deserialize, Serialize};

/// The size of the pieces of an export.
const PIECE_BYTES: usize = 1 << 10;

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct Commit {
    checkpoint: Vec<u8>,
    /// The serialized state, for which all versions must use the same format.
    state: Vec<u8>,
}

pub(super) struct Stored<M> {
    machine: M,
    file: String,
    fs: Arc<dyn Fs>,
}

impl<M: Format + Replicated + Send> Stored<M> {
    /// Loads the latest commit in `file`, if there is one, into `machine`.
    pub(super) fn open(machine: M, fs: Arc<dyn Fs>, file: &str) -> Result<OnDisk<Self>> {
        let mut stored = Self { machine, file: file.into(), fs };
        let failed = |reason: String| Error::Database(DatabaseError::Failed(HostFailure(reason)));
        if let Some(Commit { state, .. }) =
            stored.latest().map_err(|error| failed(error.to_string()))?
        {
            stored
                .machine
                .restore(M::VERSION, state.into())
                .map_err(|error| failed(error.to_string()))?;
        }
        Ok(OnDisk::new(stored))
    }

    fn latest(&self) -> DiskResult<Option<Commit>> {
        let file = match self.fs.open(&self.file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file?,
        };

        let mut bytes = vec![0; file.size()? as usize];
        file.read_at(0, &mut bytes)?;
        let commit = postcard::from_bytes(&bytes).map_err(|_| "the stored state is corrupt")?;
        Ok(Some(commit))
    }
}

impl<M: Format + Replicated + Send> DiskMachine for Stored<M> {
    type Command = M::Command;
    type Reply = M::Reply;
    type Query = M::Query;
    type Answer = M::Answer;
    type Export = std::vec::IntoIter<DiskResult<Vec<u8>>>;

    const VERSION: u32 = M::VERSION;

    fn apply(&mut self, at: &Applying, command: M::Command) -> DiskResult<M::Reply> {
        Ok(self.machine.try_apply(at, command)?)
    }

    fn query(&self, query: M::Query) -> DiskResult<M::Answer> {
        Ok(self.machine.try_query(query)?)
    }

    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()> {
        let state = self.machine.capture()?.collect::<Vec<_>>().concat();
        let commit = Commit { checkpoint: checkpoint.to_vec(), state };
        let bytes = postcard::to_vec(&commit).map_err(|error| error.to_string())?;

        let next = format!("{}.new", self.file);
        let file = self.fs.create(&next)?;
        file.set_len(0)?;
        file.write_at(0, &bytes)?;
        file.sync()?;
        self.fs.rename(&next, &self.file)?;
        Ok(self.fs.sync_dir()?)
    }

    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>> {
        Ok(self.latest()?.map(|commit| commit.checkpoint))
    }

    fn export(&self, _: u32) -> DiskResult<Self::Export> {
        let Commit { state, .. } = self.latest()?.ok_or("nothing has been committed")?;
        let pieces: Vec<_> = state.chunks(PIECE_BYTES).map(|piece| Ok(piece.to_vec())).collect();
        Ok(pieces.into_iter())
    }

    fn import(&mut self, version: u32, export: &mut dyn Read) -> DiskResult<()> {
        let mut state = Vec::new();
        export.read_to_end(&mut state)?;
        Ok(self.machine.restore(version, state.into())?)
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) -> DiskResult<()> {
        self.machine.session_ended(at, session);
        Ok(())
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.machine.replicated_deadline_ns()
    }

    fn replicated_tick(&mut self, at: &Applying) -> DiskResult<()> {
        self.machine.replicated_tick(at);
        Ok(())
    }

    fn calendar_since(&self) -> Option<u32> {
        self.machine.calendar_since()
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) -> DiskResult<()> {
        self.machine.calendar_tick(at, unix_ms);
        Ok(())
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.machine.calendar_deadline_ms()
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
