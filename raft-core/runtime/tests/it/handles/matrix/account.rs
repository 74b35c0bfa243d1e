//! The account in two forms, in memory and on disk.

use std::{
    fs,
    io::{ErrorKind, Read},
    iter,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use raft_core::rsm::Serde;
use raft_runtime::{
    Applying, Config, DiskMachine, DiskResult, Format, GroupConfig, Handle, Machine, OnDisk,
    Replicated, Result, Runtime, Scope, SessionId,
};
use serde::{Deserialize, Serialize};

use crate::machines::ledger::{Account, Command, Query};

/// A form of the account. Only the form on disk uses `database`.
pub(super) trait Form:
    Replicated<Command = Command, Reply = u64, Query = Query, Answer = u64> + Sized
{
    const HAS_DATABASE: bool;

    /// This form at application version 1.
    type Older: Form;

    /// Starts a server whose main group replicates the account.
    fn start(config: Config, database: &Database) -> Result<Handle<Self>>;

    /// Opens a replica of a named group that replicates the account.
    fn open(host: &Runtime, group: GroupConfig, database: &Database) -> Result<Handle<Self>>;

    /// Returns the state machine that the methods of `Maintenance` take.
    fn for_maintenance(database: &Database) -> impl Format + Replicated + Send;
}

impl<const VERSION: u32> Form for Account<VERSION> {
    const HAS_DATABASE: bool = false;

    type Older = Account<1>;

    fn start(config: Config, _: &Database) -> Result<Handle<Self>> {
        raft_runtime::start(config, Self::default())
    }

    fn open(host: &Runtime, group: GroupConfig, _: &Database) -> Result<Handle<Self>> {
        host.group(group, Self::default())
    }

    fn for_maintenance(_: &Database) -> impl Format + Replicated + Send {
        Serde(Self::default())
    }
}

/// The file that holds the latest commit of an account on disk.
#[derive(Clone)]
pub(super) struct Database {
    path: PathBuf,
    imports: Arc<AtomicUsize>,
}

#[derive(Serialize, Deserialize)]
struct Commit {
    account: Account,
    checkpoint: Vec<u8>,
}

impl Database {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, imports: Arc::default() }
    }

    /// Returns how often an export has been imported into this database.
    pub(super) fn imports(&self) -> usize {
        self.imports.load(SeqCst)
    }

    /// Returns the contents of the file, or `None` before the first commit.
    pub(super) fn bytes(&self) -> Option<Vec<u8>> {
        match fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            bytes => Some(bytes.unwrap()),
        }
    }

    fn latest_commit(&self) -> Option<Commit> {
        self.bytes().map(|bytes| postcard::from_bytes(&bytes).unwrap())
    }

    fn begin<const VERSION: u32>(&self) -> Transaction<VERSION> {
        let account = self.latest_commit().map(|commit| commit.account).unwrap_or_default();
        Transaction { account, database: self.clone() }
    }
}

pub(super) type AccountOnDisk = OnDisk<Transaction<2>>;

/// The open transaction of a [`Database`].
pub(super) struct Transaction<const VERSION: u32> {
    account: Account,
    database: Database,
}

impl<const VERSION: u32> DiskMachine for Transaction<VERSION> {
    type Command = Command;
    type Reply = u64;
    type Query = Query;
    type Answer = u64;
    type Export = iter::Once<DiskResult<Vec<u8>>>;

    const VERSION: u32 = VERSION;

    fn apply(&mut self, at: &Applying, command: Command) -> DiskResult<u64> {
        Ok(self.account.apply(at, command))
    }

    fn query(&self, query: Query) -> DiskResult<u64> {
        self.account.try_query(query).map_err(|failure| failure.0.into())
    }

    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()> {
        let commit = Commit { account: self.account.clone(), checkpoint: checkpoint.into() };
        let temporary = self.database.path.with_extension("new");
        fs::write(&temporary, postcard::to_vec(&commit)?)?;
        Ok(fs::rename(temporary, &self.database.path)?)
    }

    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>> {
        Ok(self.database.latest_commit().map(|commit| commit.checkpoint))
    }

    fn export(&self, _: u32) -> DiskResult<Self::Export> {
        let commit = self.database.latest_commit().ok_or("there has been no commit")?;
        Ok(iter::once(Ok(postcard::to_vec(&commit.account)?)))
    }

    fn import(&mut self, _: u32, export: &mut dyn Read) -> DiskResult<()> {
        let mut bytes = Vec::new();
        export.read_to_end(&mut bytes)?;

        self.account = postcard::from_bytes(&bytes)?;
        self.database.imports.fetch_add(1, SeqCst);
        Ok(())
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) -> DiskResult<()> {
        self.account.session_ended(at, session);
        Ok(())
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.account.replicated_deadline_ns()
    }

    fn replicated_tick(&mut self, at: &Applying) -> DiskResult<()> {
        self.account.replicated_tick(at);
        Ok(())
    }

    fn needs(command: &Command) -> u32 {
        <Account>::needs(command)
    }

    fn scope(query: &Query) -> Scope {
        <Account>::scope(query)
    }
}

impl<const VERSION: u32> Form for OnDisk<Transaction<VERSION>> {
    const HAS_DATABASE: bool = true;

    type Older = OnDisk<Transaction<1>>;

    fn start(config: Config, database: &Database) -> Result<Handle<Self>> {
        raft_runtime::start_on_disk(config, database.begin())
    }

    fn open(host: &Runtime, group: GroupConfig, database: &Database) -> Result<Handle<Self>> {
        host.group_on_disk(group, database.begin())
    }

    fn for_maintenance(database: &Database) -> impl Format + Replicated + Send {
        Self::new(database.begin())
    }
}
