//! State machines that keep their state in a database of their own.

mod adapter;
#[cfg(feature = "redb")]
mod kv;

use std::io::Read;

pub use adapter::OnDisk;
#[cfg(feature = "redb")]
pub use kv::DiskKv;
use raft_core::rsm::{Applying, Encoding, Scope, SessionId};

use crate::Message;

/// The result of an operation on a state machine's database. Any error converts with `?`.
pub type DiskResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A deterministic state machine whose state is in a database, and may be larger than memory.
///
/// There is one rule: **all changes belong to one open transaction, which only
/// [`commit`](Self::commit) ends**. Commands and queries see the changes so far, and a crash or a drop
/// discards them. The server then applies the entries since the last commit again.
///
/// Report an invalid command in its reply. The effect of an error depends on the method:
///
/// - From `query`, the error goes to the caller, and the replica continues.
/// - From `apply`, `session_ended` or a tick, it stops the state machine like a panic. The
///   server keeps running, so that an operator can restart it or skip the entry.
/// - From any other method except `export_for_comparison`, it stops the group with
///   [`Error::Database`](crate::Error::Database).
///
/// Apart from `export_for_comparison`, the provided methods mean the same as those of
/// [`Machine`](crate::Machine).
///
/// `docs/build/on-disk.md` has an example.
pub trait DiskMachine: Send + 'static {
    /// A request that may change the state.
    type Command: Message + Clone;
    /// The result of a command.
    type Reply: Message;
    /// A read-only request.
    type Query: Message + Clone;
    /// The result of a query.
    type Answer: Message;
    /// A serialized copy of the state, in pieces that each fit in memory.
    type Export: Iterator<Item = DiskResult<Vec<u8>>> + Send + 'static;

    /// The application version that this code implements.
    const VERSION: u32 = 1;

    /// How serde encodes the commands, the queries and their results. By default, a new group uses CBOR.
    const ENCODING: Encoding = Encoding::Auto;

    /// Whether equal states always have the same [`Self::export_for_comparison`], for example because
    /// the export lists the rows in the order of their keys.
    ///
    /// A comparison of the replicas then trusts every difference. Otherwise it ignores the order of the
    /// exported bytes, and imports the export in order to check a difference, which it does only for an
    /// export of up to 16 MiB.
    const HAS_CANONICAL_DIGEST: bool = false;

    /// Executes a command in the open transaction. Every replica must compute the same state and
    /// reply.
    fn apply(&mut self, at: &Applying, command: Self::Command) -> DiskResult<Self::Reply>;

    /// Evaluates a query against the current state, including the open transaction.
    fn query(&self, query: Self::Query) -> DiskResult<Self::Answer>;

    /// Stores `checkpoint` in the open transaction, and commits the transaction atomically and
    /// durably. The log is compacted afterwards, so do not return before the data is synced.
    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()>;

    /// Returns the checkpoint of the latest commit, or `None` for a new database.
    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>>;

    /// Begins to export the state **as of the latest commit**, without its checkpoint, in the format
    /// of application `version`.
    ///
    /// Commands wait for this call, so only open a read transaction here. Another thread consumes
    /// the result, which neither the open transaction nor later commits may affect.
    fn export(&self, version: u32) -> DiskResult<Self::Export>;

    /// Replaces the whole state, in the open transaction, with an export in the format of
    /// application `version`. It must read `export` to its end. A commit follows if the
    /// export's checksum is correct.
    fn import(&mut self, version: u32, export: &mut dyn Read) -> DiskResult<()>;

    /// Begins to export the latest commit like [`Self::export`], for a comparison of the replicas.
    /// The result is only hashed, and equal states must produce equal bytes.
    ///
    /// Override this if the export depends on more than the state, for example if it copies the
    /// database's files or lists rows in no fixed order. An error does not stop the group.
    fn export_for_comparison(&self) -> DiskResult<Self::Export> {
        self.export(Self::VERSION)
    }

    /// Releases what `session` owned, in the open transaction.
    fn session_ended(&mut self, at: &Applying, _session: SessionId) -> DiskResult<()> {
        at.unchanged();
        Ok(())
    }

    /// Returns the replicated time at which [`Self::replicated_tick`] should next run. It is called
    /// for every entry, so keep the value in memory, and load it when opening and importing.
    fn replicated_deadline_ns(&self) -> Option<u64> {
        None
    }

    /// Does the work that is due at `at.now_ns` in the open transaction, and moves or clears the
    /// deadline.
    fn replicated_tick(&mut self, _at: &Applying) -> DiskResult<()> {
        Ok(())
    }

    /// Returns the first version at which [`Self::calendar_tick`] is to run, or `None` for never.
    fn calendar_since(&self) -> Option<u32> {
        None
    }

    /// Receives the calendar time in milliseconds since 1970, and does the work that is due by then in the
    /// open transaction.
    fn calendar_tick(&mut self, _at: &Applying, _unix_ms: u64) -> DiskResult<()> {
        Ok(())
    }

    /// Returns the calendar time at which [`Self::calendar_tick`] should run at the latest. Keep the value
    /// in memory, like that of [`Self::replicated_deadline_ns`].
    fn calendar_deadline_ms(&self) -> Option<u64> {
        None
    }

    /// Returns the application version that the group must have reached to accept `command`.
    fn needs(_command: &Self::Command) -> u32 {
        1
    }

    /// Returns whether `command` may acquire something that [`Self::session_ended`] releases.
    fn binds_to_session(_command: &Self::Command) -> bool {
        true
    }

    /// Returns whether `command` can only shrink the state, as a deletion does.
    fn command_frees_space(_command: &Self::Command) -> bool {
        false
    }

    /// Returns the keys on which the result of `query` depends, for watches.
    fn scope(_query: &Self::Query) -> Scope {
        Scope::Everything
    }
}
