//! A state machine whose "disk" is shared with the test, which can inspect it and make it fail.

use std::{
    io::Read,
    sync::{Arc, Mutex, MutexGuard, mpsc::Receiver},
};

use raft_runtime::{Applying, DiskMachine, DiskResult, SessionId};

/// The durable state of the database.
#[derive(Clone)]
pub(crate) struct Commit {
    pub(crate) total: u64,
    pub(crate) checkpoint: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) committed: Option<Commit>,
    /// The name of each operation so far.
    pub(crate) calls: Vec<&'static str>,
    /// The name of an operation that fails.
    failing: Option<&'static str>,
    /// The position in `calls` of an operation that fails.
    pub(crate) failing_call: Option<usize>,
    /// Whether a commit stores an empty checkpoint instead of the given one.
    pub(crate) drops_checkpoints: bool,
    /// Whether the failing operation panics instead of returning an error.
    pub(crate) panics: bool,
    /// Whether an import reads only the first byte.
    pub(crate) imports_too_little: bool,
    /// The number of zeros after the total in an export, each in a piece of its own.
    pub(crate) export_padding: usize,
    /// Delays the next export until the sender is dropped.
    pub(crate) export_gate: Option<Receiver<()>>,
}

#[derive(Clone, Default)]
pub(crate) struct Disk(Arc<Mutex<Contents>>);

impl Disk {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap()
    }

    /// Makes every call of `operation` fail, instead of the operation that has failed so far.
    pub(crate) fn fail(&self, operation: &'static str) {
        self.lock().failing = Some(operation);
    }

    /// Reverts [`Disk::fail`].
    pub(crate) fn stop_failing(&self) {
        self.lock().failing = None;
    }

    pub(crate) fn count(&self, name: &str) -> usize {
        self.lock().calls.iter().filter(|call| **call == name).count()
    }

    pub(crate) fn open(&self) -> Total {
        let total = self.lock().committed.as_ref().map_or(0, |commit| commit.total);
        Total { total, disk: self.clone() }
    }

    fn call(&self, name: &'static str) -> DiskResult<()> {
        let mut contents = self.lock();
        let fails =
            contents.failing == Some(name) || contents.failing_call == Some(contents.calls.len());
        contents.calls.push(name);
        let panics = contents.panics;
        drop(contents);

        assert!(!(fails && panics), "this panic is part of the test");
        if fails { Err("the disk is broken".into()) } else { Ok(()) }
    }
}

/// The sum of all commands.
pub(crate) struct Total {
    total: u64,
    disk: Disk,
}

impl DiskMachine for Total {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;
    type Export = Box<dyn Iterator<Item = DiskResult<Vec<u8>>> + Send>;

    fn apply(&mut self, _: &Applying, amount: u64) -> DiskResult<u64> {
        self.disk.call("apply")?;
        self.total += amount;
        Ok(self.total)
    }

    fn query(&self, (): ()) -> DiskResult<u64> {
        self.disk.call("query").map(|()| self.total)
    }

    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()> {
        self.disk.call("commit")?;
        let checkpoint = if self.disk.lock().drops_checkpoints { &[] } else { checkpoint };
        self.disk.lock().committed =
            Some(Commit { total: self.total, checkpoint: checkpoint.into() });
        self.disk.call("sync")
    }

    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>> {
        self.disk.call("checkpoint")?;
        Ok(self.disk.lock().committed.clone().map(|commit| commit.checkpoint))
    }

    fn export(&self, _: u32) -> DiskResult<Self::Export> {
        self.disk.call("export")?;
        let disk = self.disk.clone();
        let gate = self.disk.lock().export_gate.take();
        let total = self.disk.open().total;
        let padding = std::iter::repeat_n(0, self.disk.lock().export_padding);

        Ok(Box::new(total.to_le_bytes().into_iter().chain(padding).map(move |byte| {
            let _opened = gate.as_ref().map(Receiver::recv);
            disk.call("piece").map(|()| vec![byte])
        })))
    }

    fn import(&mut self, _: u32, export: &mut dyn Read) -> DiskResult<()> {
        self.disk.call("import")?;
        let mut bytes = [0; 8];
        let length = if self.disk.lock().imports_too_little { 1 } else { 8 };
        export.read_exact(&mut bytes[..length])?;
        self.total = u64::from_le_bytes(bytes);
        Ok(())
    }

    fn session_ended(&mut self, _: &Applying, _: SessionId) -> DiskResult<()> {
        self.disk.call("session_ended")
    }
}
