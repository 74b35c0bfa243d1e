//! The [`Instance`] of a [`DiskMachine`], whose database is in a temporary directory.

use std::{path::Path, sync::Arc};

use raft_runtime::{Applying, DiskMachine, DiskResult, OnDisk, SessionId};
use tempfile::TempDir;

use super::{
    failure::{Cause, Checked, call},
    instance::{self, Code, Database, Export, Inspection, Instance, Snapshot, try_call},
    value::Encoded,
    wire::Wire,
};

/// The checkpoint of a commit whose only purpose is a snapshot.
const SNAPSHOT_CHECKPOINT: &[u8] = b"snapshot";

/// Opens the database in a directory, or creates it if the directory is empty.
pub(super) type OpenDatabase<M> = Arc<dyn Fn(&Path) -> DiskResult<M> + Send + Sync>;

pub(super) fn code<M: DiskMachine>(open: OpenDatabase<M>, inspection: Inspection<M>) -> Code {
    Code::new::<OnDisk<M>>(Arc::new(move |directory| {
        let directory = match directory {
            Some(directory) => directory,
            None => try_call("creating a directory", || TempDir::with_prefix("raft-sim-"))?,
        };
        let machine = try_call("opening the database", || open(directory.path()))?;
        Ok(Box::new(Running { machine, directory, inspection: inspection.clone() }))
    }))
}

/// Reads the rest of an export in the format of `version`.
pub(super) fn finish(export: Export, version: u32) -> Checked<Snapshot> {
    let pieces = try_call("`export`", || export.collect::<DiskResult<Vec<_>>>())?;
    Ok(Snapshot { version, bytes: pieces.concat().into() })
}

struct Running<M> {
    /// This field is first, so that the database is closed before its directory is deleted.
    machine: M,
    directory: TempDir,
    inspection: Inspection<M>,
}

impl<M: DiskMachine> Instance for Running<M> {
    fn apply(&mut self, at: &Applying, command: &Encoded) -> Checked<Encoded> {
        let command = instance::admit::<OnDisk<M>>(at.version, command)?;
        let reply = try_call("`apply`", || self.machine.apply(at, command))?;
        instance::encode_reply::<OnDisk<M>>(at.version, &reply)
    }

    fn end_session(&mut self, at: &Applying, session: SessionId) -> Checked {
        try_call("`session_ended`", || self.machine.session_ended(at, session))
    }

    fn deadline(&self) -> Checked<Option<u64>> {
        call("`replicated_deadline_ns`", || self.machine.replicated_deadline_ns())
    }

    fn tick(&mut self, at: &Applying) -> Checked {
        try_call("`replicated_tick`", || self.machine.replicated_tick(at))
    }

    fn calendar_since(&self) -> Checked<Option<u32>> {
        call("`calendar_since`", || self.machine.calendar_since())
    }

    fn calendar_deadline(&self) -> Checked<Option<u64>> {
        call("`calendar_deadline_ms`", || self.machine.calendar_deadline_ms())
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) -> Checked {
        try_call("`calendar_tick`", || self.machine.calendar_tick(at, unix_ms))
    }

    fn answer(&self, query: &Encoded) -> Checked<Encoded> {
        let query = instance::watch::<OnDisk<M>>(query)?;
        let answer = try_call("`query`", || self.machine.query(query))?;
        Encoded::of(&answer, Wire::newest::<OnDisk<M>>())
    }

    fn capture(&mut self, version: u32) -> Checked<Snapshot> {
        let version = version.min(M::VERSION);
        self.commit(SNAPSHOT_CHECKPOINT)?;
        finish(self.export(version)?, version)
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Checked {
        self.import(snapshot)?;
        self.commit(SNAPSHOT_CHECKPOINT)
    }

    fn conversion(&self, _: &Snapshot) -> Cause {
        Cause::DatabaseConversion
    }

    fn state(&mut self) -> Checked<Encoded> {
        self.commit(SNAPSHOT_CHECKPOINT)?;
        let export = try_call("`export`", || self.machine.export_for_comparison())?;
        Ok(Encoded::of_opaque(finish(Box::new(export), M::VERSION)?.bytes.into()))
    }

    fn debug(&self) -> Option<String> {
        self.inspection.debug(&self.machine)
    }

    fn check_invariants(&self) -> Checked {
        self.inspection.check_invariants(&self.machine)
    }

    fn database(&mut self) -> Option<&mut dyn Database> {
        Some(self)
    }

    fn close(self: Box<Self>) -> Checked<Option<TempDir>> {
        let Self { machine, directory, .. } = *self;
        call("dropping the state machine", || drop(machine))?;
        Ok(Some(directory))
    }
}

impl<M: DiskMachine> Database for Running<M> {
    fn commit(&mut self, checkpoint: &[u8]) -> Checked {
        try_call("`commit`", || self.machine.commit(checkpoint))
    }

    fn checkpoint(&self) -> Checked<Option<Vec<u8>>> {
        try_call("`checkpoint`", || self.machine.checkpoint())
    }

    fn export(&self, version: u32) -> Checked<Export> {
        Ok(Box::new(try_call("`export`", || self.machine.export(version))?))
    }

    fn import(&mut self, snapshot: &Snapshot) -> Checked {
        try_call("`import`", || self.machine.import(snapshot.version, &mut &*snapshot.bytes))
    }
}
