//! The commands, queries and results that versions 2 and 3 add. They are encoded by position, so new
//! variants go at the end.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use raft_core::{
    LogIndex, NodeId,
    rsm::{
        SessionId,
        machines::{Change, Changed, Guard, Item, KvCommand, KvQuery},
    },
};
use serde::{Deserialize, Serialize};

use super::{Gap, Position, Quota};

/// A command that needs version 2 or later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Request {
    /// Starts the history of changes, as any command does once the version is raised.
    Activate,
    /// Changes keys.
    Transact(Transaction),
    /// Creates the ephemeral key for the command's session, after all earlier requests for it.
    Lock {
        /// The key of the lock.
        key: Bytes,
        /// The value of the key while this session holds it.
        holder: Bytes,
    },
    /// Sets the quota, in bytes.
    SetQuota(u64),
    /// Limits the default quota to what fits the memory of a member. This needs version 3.
    FitQuota {
        /// The member.
        node: NodeId,
        /// The largest quota that fits its memory.
        bytes: u64,
        /// All members. The limits of other nodes are dropped.
        members: Vec<NodeId>,
    },
}

/// Applies `then` if all guards hold, and `otherwise` if not, in one atomic step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The conditions.
    pub guards: Vec<Guard>,
    /// The operations if all conditions hold.
    pub then: Vec<Operation>,
    /// The operations if a condition fails.
    pub otherwise: Vec<Operation>,
    /// For at least 10 minutes, a repetition with this key returns the first outcome and changes
    /// nothing, and a different transaction with this key is rejected.
    pub idempotency_key: Option<Bytes>,
}

impl Transaction {
    /// Creates a transaction that applies `operation` if all `guards` hold.
    #[must_use]
    pub fn of(guards: Vec<Guard>, operation: Operation) -> Self {
        Self { guards, then: vec![operation], ..Self::default() }
    }

    /// Iterates over the operations of both branches.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.then.iter().chain(&self.otherwise)
    }

    /// Converts to a command of version 1, which has no times to live and no idempotency key.
    pub(crate) fn into_base(self) -> KvCommand {
        let changes = |side: Vec<Operation>| side.into_iter().map(Change::from).collect();
        let Self { mut guards, mut then, otherwise, .. } = self;
        match (&guards[..], &then[..], &otherwise[..]) {
            // Only the reply to this form reports the key's current version.
            ([guard], [operation], []) if guard.key == operation.key() => {
                KvCommand::cas(guards.remove(0).expect, then.remove(0).into())
            }
            _ => KvCommand::Transact { guards, then: changes(then), otherwise: changes(otherwise) },
        }
    }
}

/// A write or deletion of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Writes a key, and replaces its earlier time to live.
    Put {
        /// The key.
        key: Bytes,
        /// The new value.
        value: Bytes,
        /// The time after which the key is deleted, in milliseconds of replicated time.
        ttl_ms: Option<u64>,
    },
    /// Deletes a key.
    Delete(Bytes),
}

impl Operation {
    /// Returns the key that the operation changes.
    #[must_use]
    pub const fn key(&self) -> &Bytes {
        let (Self::Put { key, .. } | Self::Delete(key)) = self;
        key
    }

    pub(crate) const fn ttl_ms(&self) -> Option<u64> {
        if let Self::Put { ttl_ms, .. } = self { *ttl_ms } else { None }
    }
}

impl From<Operation> for Change {
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::Put { key, value, .. } => Self::put(key, value),
            Operation::Delete(key) => Self::Delete(key),
        }
    }
}

/// The reply to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The request has taken effect.
    Done,
    /// A branch of the transaction was applied.
    Transacted(Outcome),
    /// The request has had no effect.
    Rejected(Rejection),
}

/// The result of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcome {
    /// Whether all guards held.
    pub succeeded: bool,
    /// The effect of each operation in the branch that was applied.
    pub changed: Vec<Changed>,
    /// The version and the latest revision of the key whose guard failed first, if that key exists.
    pub current: Option<(u64, LogIndex)>,
    /// The revision of the store afterwards. A cluster at version 1 does not report it.
    pub revision: Option<u64>,
    /// Whether this is the stored outcome of an earlier request with the same idempotency key.
    pub is_replayed: bool,
}

/// The reason why a request has had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields have the names of what they count")]
pub enum Rejection {
    /// A key is too long.
    KeyTooLarge { bytes: u64, bytes_max: u64 },
    /// A value is too long.
    ValueTooLarge { bytes: u64, bytes_max: u64 },
    /// A transaction has too many conditions and operations.
    TooManyOperations { count: u64, count_max: u64 },
    /// The data would grow beyond the quota.
    QuotaExceeded { used_bytes: u64, quota_bytes: u64 },
    /// The idempotency key has been used with a different request.
    IdempotencyKeyReused,
    /// The table of idempotency keys is full.
    TooManyIdempotencyKeys,
    /// Too many requests wait for locks.
    TooManyWaiters,
    /// A lock was requested outside a session, or a plain write would take over a key that belongs to a
    /// session or for which sessions wait.
    NeedsSession,
    /// The key of a lock holds a permanent value, so the lock would never be granted.
    NotALock,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeyTooLarge { bytes, bytes_max } => {
                write!(f, "the key has {bytes} bytes, and the limit is {bytes_max}; shorten it")
            }
            Self::ValueTooLarge { bytes_max, .. } => write!(
                f,
                "the value is larger than the limit of {bytes_max} bytes; split it over several keys"
            ),
            Self::TooManyOperations { count, count_max } => write!(
                f,
                "the transaction has {count} conditions and operations, and the limit is \
                 {count_max}; split it"
            ),
            Self::QuotaExceeded { used_bytes, quota_bytes } => write!(
                f,
                "the write would exceed the quota of {quota_bytes} bytes, of which {used_bytes} \
                 are used; delete keys, or raise the quota with `kv quota SIZE`"
            ),
            Self::IdempotencyKeyReused => f.write_str(
                "the idempotency key has been used with a different request; use a new key for \
                 each request",
            ),
            Self::TooManyIdempotencyKeys => f.write_str(
                "the cluster cannot remember more idempotency keys; retry when some have expired, \
                 or send the request without a key",
            ),
            Self::TooManyWaiters => f.write_str("too many clients wait for locks; retry later"),
            Self::NeedsSession => f.write_str(
                "the key is a lock, which only a session can hold; write another key, or use `kv lock`",
            ),
            Self::NotALock => f.write_str(
                "the lock's key holds an ordinary value without a time to live, so the lock would \
                 never be free; delete the key lock/NAME, or use another name",
            ),
        }
    }
}

/// A query that the code of version 1 cannot decode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Lookup {
    /// Reads one key, and returns a page with at most one entry.
    Get(Bytes),
    /// Reads a page of keys at the current revision. Continue with [`Lookup::ListAt`].
    List(Listing),
    /// Reads the first changes of some keys after a position.
    Changes(Keys, Position),
    /// Returns the state of a session's request for the lock with this key.
    Lock(Bytes, SessionId),
    /// Returns the stored outcome of a transaction with an idempotency key, without applying it.
    Outcome(Transaction),
    /// Reads a page of keys as they were at a revision. Pass the [`Page::revision`] of a list's first
    /// page, so that all pages show one state. Only the code of version 3 can decode this.
    ListAt(Listing, u64),
    /// Returns the values from which the quota follows. Only the code of version 3 can decode this.
    Quota,
}

/// Returns a query that a server of any version can decode. Version 1 sees an empty range, and
/// version 2 responds with [`Found::Usage`].
#[must_use]
pub const fn usage_query() -> KvQuery {
    KvQuery::Range { from: Bytes::from_static(b"\xffusage"), to: Some(Bytes::new()), limit: 0 }
}

/// A range of keys to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// The inclusive lower bound.
    pub from: Bytes,
    /// The exclusive upper bound, if there is one.
    pub to: Option<Bytes>,
    /// The maximum number of entries. A limit of 0 counts as 1.
    pub limit: u64,
    /// Whether to leave the values out.
    pub keys_only: bool,
}

impl Listing {
    /// Selects the keys that have `prefix`, and lie between `from` and `to`.
    #[must_use]
    pub fn new(prefix: Bytes, from: Option<Bytes>, to: Option<Bytes>) -> Self {
        let to = prefix_end(&prefix).into_iter().chain(to).min();
        Self { from: prefix.max(from.unwrap_or_default()), to, limit: u64::MAX, keys_only: false }
    }
}

/// Returns the first key after all keys with `prefix`, if there is one.
pub(super) fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat().into())
}

/// The keys that a watch observes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keys {
    /// Exactly this key.
    One(Bytes),
    /// All keys that start with these bytes.
    Prefix(Bytes),
}

impl Keys {
    /// Returns the key or the prefix.
    #[must_use]
    pub const fn start(&self) -> &Bytes {
        let (Self::One(start) | Self::Prefix(start)) = self;
        start
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(one) => one == key,
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

/// The result of a [`Lookup`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The result of `Get` and `List`.
    Page(Page),
    /// The result of `Changes`.
    Changes(Result<Changes, Gap>),
    /// The result of `Lock`.
    Lock(LockState),
    /// The result of [`usage_query`].
    Usage(Usage),
    /// The result of `Outcome`.
    Outcome(Result<Option<Outcome>, Rejection>),
    /// The result of `ListAt`, or `None` if the replica does not know the keys at that revision.
    PageAt(Option<Page>),
    /// The result of `Quota`.
    Quota(Quota),
}

/// Consecutive keys, as of one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Page {
    /// The keys in ascending order.
    pub entries: Vec<Entry>,
    /// The lower bound of the next page, if the range has more keys.
    pub next: Option<Bytes>,
    /// The revision of the store. A cluster at version 1 does not report it.
    pub revision: Option<u64>,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value and its versions.
    pub item: Item,
    /// The remaining time to live, rounded up to seconds.
    pub ttl_seconds: Option<u64>,
}

/// The state of a request for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockState {
    /// The session neither holds the lock nor waits for it.
    Absent,
    /// The session waits.
    Waiting,
    /// The session holds the lock, with this fencing token.
    Held(LogIndex),
}

/// The size of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// The log index of the latest change, or of the history's start if there is none. `None` until the
    /// first command or end of a session at version 2.
    pub revision: Option<u64>,
    /// The number of keys.
    pub keys: u64,
    /// The size that counts towards the quota.
    pub used_bytes: u64,
    /// The quota.
    pub quota_bytes: u64,
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The position of the change, which is unique.
    pub position: Position,
    /// The key.
    pub key: Bytes,
    /// The new version and value, or `None` if the key was deleted.
    pub written: Option<(u64, Bytes)>,
}

/// The changes of some keys between two positions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Changes {
    /// The changes in order.
    pub events: Vec<Arc<Event>>,
    /// The position up to which `events` is complete.
    pub until: Position,
    /// Whether the result was cut short by its size.
    pub has_more: bool,
}
