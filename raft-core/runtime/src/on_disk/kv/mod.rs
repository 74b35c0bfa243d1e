//! The key-value state machine on the embedded database redb.

mod file;
mod stream;
mod tables;

use std::{collections::BTreeSet, fmt, io::Read, sync::Arc};

use bytes::Bytes;
use raft_core::rsm::{
    Applying, Encoding, Machine, Pages, Scope, SessionId,
    machines::{Change, Item, Kv, KvAnswer, KvCommand, KvLimits, KvQuery, KvReply},
};

use self::{file::File, stream::Decoder, tables::Tables};
use super::{DiskMachine, DiskResult};
use crate::{DatabaseError, Error, Result, store::Fs};

/// The key-value store [`Kv`] with its data in a [redb](https://docs.rs/redb) database.
///
/// It has the commands, replies and snapshot format of `Kv`, so a backup of either restores into
/// the other. All members of one group must use the same of the two.
pub struct DiskKv {
    file: File,
    limits: KvLimits,
}

impl DiskKv {
    /// Opens or creates a database in `directory`, which must not be the server's data directory.
    /// The database uses about `cache_bytes` of memory; 64 MiB is a good start.
    ///
    /// If the database has no checksums of its pages yet, this reads all of it to add them.
    ///
    /// # Errors
    /// Returns an error if the directory is locked, or if the database is corrupt or unreadable.
    #[cfg(feature = "io")]
    pub fn open(directory: impl AsRef<std::path::Path>, cache_bytes: usize) -> Result<Self> {
        Self::open_in(Arc::new(crate::store::OsFs::new(directory)?), cache_bytes)
    }

    /// Opens a database like `open`, in any file system.
    ///
    /// # Errors
    /// Returns an error if the directory is locked, or if the database is corrupt or unreadable.
    pub fn open_in(fs: Arc<dyn Fs>, cache_bytes: usize) -> Result<Self> {
        let open = || {
            let file = File::open(&*fs, cache_bytes)?;
            let limits = file.with_tables(|tables| tables.limits())?;
            DiskResult::Ok(Self { file, limits })
        };
        open().map_err(|error| {
            let failure = format!("cannot open the database in {}: {error}", fs.path());
            Error::Database(DatabaseError::Failed(raft_core::rsm::HostFailure(failure)))
        })
    }
}

impl fmt::Debug for DiskKv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskKv").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// Returns the keys that `command` can read or change.
fn keys_of(command: &KvCommand, limits: KvLimits) -> BTreeSet<Bytes> {
    match command {
        KvCommand::Set(change) | KvCommand::Cas { change, .. } => [change.key().clone()].into(),
        KvCommand::Transact { guards, then, otherwise }
            if (guards.len() + then.len() + otherwise.len()) as u64 <= limits.items_max =>
        {
            let changed = then.iter().chain(otherwise).map(Change::key);
            guards.iter().map(|guard| &guard.key).chain(changed).cloned().collect()
        }
        KvCommand::Transact { .. } | KvCommand::SetLimits(_) => BTreeSet::new(),
    }
}

/// Runs `command` on a [`Kv`] that holds only the command's keys, and stores the changes. The two
/// state machines therefore cannot differ in what a command does.
fn apply(
    tables: &mut Tables<'_>,
    limits: KvLimits,
    at: &Applying,
    command: KvCommand,
) -> DiskResult<KvReply> {
    let mut items = Pages::default();
    let mut before = Vec::new();
    for key in keys_of(&command, limits) {
        let old = tables.get(&key)?;
        if let Some(old) = &old {
            items.insert(key.clone(), old.clone());
        }
        before.push((key, old));
    }

    let mut kv = Kv::from_items(items, limits);
    let reply = kv.apply(at, command);

    for (key, old) in before {
        let new = kv.get(&key);
        if new != old.as_ref() {
            tables.replace(&key, old.and_then(|old| old.owner), new)?;
        }
    }
    Ok(reply)
}

impl DiskMachine for DiskKv {
    type Command = KvCommand;
    type Reply = KvReply;
    type Query = KvQuery;
    type Answer = KvAnswer;
    type Export = Box<dyn Iterator<Item = DiskResult<Vec<u8>>> + Send>;

    const ENCODING: Encoding = Encoding::Postcard;
    const HAS_CANONICAL_DIGEST: bool = true;

    fn apply(&mut self, at: &Applying, command: KvCommand) -> DiskResult<KvReply> {
        let limits = self.limits;
        if let KvCommand::SetLimits(new) = command {
            self.file.with_tables(|tables| tables.set_limits(new))?;
            self.limits = new;
        }
        self.file.with_tables(|tables| apply(tables, limits, at, command))
    }

    fn query(&self, query: KvQuery) -> DiskResult<KvAnswer> {
        let items_max = usize::try_from(self.limits.items_max).unwrap_or(usize::MAX);
        self.file.with_tables(|tables| {
            Ok(match query {
                KvQuery::Get(key) => KvAnswer::Item(tables.get(&key)?),
                KvQuery::GetMany(keys) => KvAnswer::Items {
                    more: keys.len() > items_max,
                    items: tables.get_many(keys.into_iter().take(items_max))?,
                },
                KvQuery::Range { from, to, limit } => {
                    let limit = usize::try_from(limit).unwrap_or(usize::MAX).min(items_max);
                    let (items, more) = tables.range(&from, to.as_deref(), limit)?;
                    KvAnswer::Items { items, more }
                }
                KvQuery::Count => KvAnswer::Count(tables.count()?),
            })
        })
    }

    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()> {
        self.file.with_tables(|tables| tables.set_checkpoint(checkpoint))?;
        self.file.commit()
    }

    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>> {
        self.file.with_tables(|tables| tables.checkpoint())
    }

    fn export(&self, _: u32) -> DiskResult<Self::Export> {
        Ok(Box::new(stream::export(&self.file)?))
    }

    fn import(&mut self, _: u32, export: &mut dyn Read) -> DiskResult<()> {
        let mut from = Decoder::new(export);
        self.limits = from.read()?;
        self.file.clear()?;
        self.file.with_tables(|tables| {
            tables.set_limits(self.limits)?;
            for _ in 0..from.read::<u64>()? {
                let (key, item): (Bytes, Item) = from.read()?;
                tables.replace(&key, None, Some(&item))?;
            }
            from.finish()
        })
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) -> DiskResult<()> {
        at.unchanged();
        self.file.with_tables(|tables| {
            while let Some(key) = tables.first_owned_by(session)? {
                at.removed(&key);
                tables.replace(&key, Some(session), None)?;
            }
            Ok(())
        })
    }

    fn binds_to_session(command: &KvCommand) -> bool {
        Kv::binds_to_session(command)
    }

    fn command_frees_space(command: &KvCommand) -> bool {
        Kv::command_frees_space(command)
    }

    fn scope(query: &KvQuery) -> Scope {
        Kv::scope(query)
    }
}
