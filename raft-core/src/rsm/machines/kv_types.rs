//! The commands, queries and results of the key-value state machine.

use alloc::{collections::BTreeMap, string::String, vec::Vec};
use core::fmt;

use bytes::Bytes;

use crate::{
    LogIndex,
    rsm::{SessionId, codec::codec},
};

/// The value of a key, with its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Item {
    /// The stored value.
    pub value: Bytes,
    /// Application-defined attributes stored with the value.
    pub meta: BTreeMap<String, String>,
    /// The log index at which the key was created. Deleting and rewriting the key resets it.
    pub created: LogIndex,
    /// The log index of the latest write to the key.
    pub modified: LogIndex,
    /// The number of writes since the key was created, starting at 1.
    pub version: u64,
    /// The session that owns the key, if it is ephemeral.
    pub owner: Option<SessionId>,
}

codec!(struct Item { value, meta, created, modified, version, owner });

/// A write to or deletion of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Change {
    /// Writes a key, creating it if necessary.
    Put {
        /// The key to write.
        key: Bytes,
        /// The new value.
        value: Bytes,
        /// The attributes to store with the value.
        meta: BTreeMap<String, String>,
        /// Whether the key is deleted when the writing session ends. Each write replaces the key's
        /// previous ownership.
        ephemeral: bool,
    },
    /// Deletes this key.
    Delete(Bytes),
}

codec!(enum Change { 0 Put { key, value, meta, ephemeral }, 1 Delete(key) });

/// A condition on the current state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Expect {
    /// The key does not exist.
    Absent,
    /// The key exists.
    Present,
    /// The key exists and has this [`Item::version`]. In [`Kv`](super::Kv), a key that was deleted and
    /// created again repeats its versions, so use [`Expect::Modified`] to detect every change.
    Version(u64),
    /// The key exists and has this [`Item::modified`] index.
    Modified(LogIndex),
    /// The key exists and has this value.
    Value(Bytes),
}

codec!(enum Expect {
    0 Absent {},
    1 Present {},
    2 Version(version),
    3 Modified(index),
    4 Value(value),
});

/// One condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Guard {
    /// The key to check.
    pub key: Bytes,
    /// The condition that the key must satisfy.
    pub expect: Expect,
}

codec!(struct Guard { key, expect });

/// A command for the key-value state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum KvCommand {
    /// Applies a change unconditionally.
    Set(Change),
    /// Applies a change if its key satisfies a condition (compare-and-swap).
    Cas {
        /// The condition that the changed key must satisfy.
        expect: Expect,
        /// The change to apply.
        change: Change,
    },
    /// Atomically applies `then` if all guards hold, and `otherwise` if any does not.
    Transact {
        /// The conditions to check.
        guards: Vec<Guard>,
        /// The changes to apply if all guards hold.
        then: Vec<Change>,
        /// The changes to apply if any guard fails.
        otherwise: Vec<Change>,
    },
    /// Replaces the store's size limits.
    SetLimits(KvLimits),
}

codec!(enum KvCommand {
    0 Set(change),
    1 Cas { expect, change },
    2 Transact { guards, then, otherwise },
    3 SetLimits(limits),
});

impl KvCommand {
    /// Creates a command that writes `value` to `key`.
    #[must_use]
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Set(Change::put(key, value))
    }

    /// Creates a command that deletes `key`.
    #[must_use]
    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self::Set(Change::Delete(key.into()))
    }

    /// Creates a command that applies `change` if its key satisfies `expect`.
    #[must_use]
    pub const fn cas(expect: Expect, change: Change) -> Self {
        Self::Cas { expect, change }
    }
}

impl Change {
    /// Creates a change that writes a persistent key.
    #[must_use]
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Put { key: key.into(), value: value.into(), meta: BTreeMap::new(), ephemeral: false }
    }

    /// Creates a change that writes an ephemeral key, which is deleted when the command's session
    /// ends.
    #[must_use]
    pub fn put_ephemeral(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Put { key: key.into(), value: value.into(), meta: BTreeMap::new(), ephemeral: true }
    }

    /// Returns the key that this change affects.
    #[must_use]
    pub const fn key(&self) -> &Bytes {
        match self {
            Self::Put { key, .. } | Self::Delete(key) => key,
        }
    }
}

/// The effect of one [`Change`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Changed {
    /// The key was written.
    Put {
        /// The key's previous version, or `None` if it did not exist.
        previous: Option<u64>,
        /// The key's new version.
        version: u64,
        /// The key's new [`Item::modified`] index.
        modified: LogIndex,
    },
    /// The key was deleted, or did not exist.
    Deleted {
        /// The key's previous version, or `None` if it did not exist.
        previous: Option<u64>,
    },
}

codec!(enum Changed { 0 Put { previous, version, modified }, 1 Deleted { previous } });

/// The result of a [`KvCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum KvReply {
    /// The change was applied.
    Done(Changed),
    /// The condition of a compare-and-swap did not hold, so nothing was changed.
    Mismatch {
        /// The key's current version and last-modified index, or `None` if it does not exist.
        current: Option<(u64, LogIndex)>,
    },
    /// One branch of the transaction was applied.
    Transacted {
        /// Whether all guards held, so that the `then` branch was applied.
        held: bool,
        /// The effect of each change in the applied branch.
        changed: Vec<Changed>,
    },
    /// The new limits have taken effect.
    LimitsSet,
    /// The command was invalid, so nothing was changed.
    Refused(KvRefusal),
}

codec!(enum KvReply {
    0 Done(changed),
    1 Mismatch { current },
    2 Transacted { held, changed },
    3 LimitsSet {},
    4 Refused(why),
});

impl fmt::Display for Changed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put { version, .. } => write!(f, "written, version {version}"),
            Self::Deleted { previous: Some(_) } => f.write_str("removed"),
            Self::Deleted { previous: None } => f.write_str("it was not there"),
        }
    }
}

impl fmt::Display for KvReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(changed) => changed.fmt(f),
            Self::Mismatch { current: Some((version, _)) } => {
                write!(f, "not written: it is at version {version}")
            }
            Self::Mismatch { current: None } => f.write_str("not written: it is not there"),
            Self::Transacted { held, changed } => {
                let side = if *held { "as expected" } else { "not as expected" };
                write!(f, "{side}, {} keys changed", changed.len())
            }
            Self::LimitsSet => f.write_str("the key-value store's limits were updated"),
            Self::Refused(why) => write!(f, "refused: {why}"),
        }
    }
}

/// The reason why a [`KvCommand`] was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum KvRefusal {
    /// An ephemeral key can be written only within a session.
    NeedsSession,
    /// A key, or a value with its attributes, exceeds the [`KvLimits`]. A state machine that wraps
    /// the store may also report a full store in this way.
    TooLarge,
    /// The transaction has more guards and changes than the [`KvLimits`] allow.
    TooMany,
}

codec!(enum KvRefusal { 0 NeedsSession {}, 1 TooLarge {}, 2 TooMany {} });

impl fmt::Display for KvRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NeedsSession => "an ephemeral key needs a session",
            Self::TooLarge => "a key or a value is too large, or the store is full",
            Self::TooMany => "the transaction has too many conditions and changes; split it",
        })
    }
}

impl core::error::Error for KvRefusal {}

/// The size limits of the key-value store. They are replicated because they affect the results of
/// commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct KvLimits {
    /// The maximum size of a key in bytes. Default: 4 KiB.
    pub key_bytes_max: u64,
    /// The maximum size of a value and its attributes together, in bytes. Default: 1 MiB.
    pub value_bytes_max: u64,
    /// The maximum number of guards and changes in one transaction, and of items in one query
    /// result. Default: 1,000.
    pub items_max: u64,
}

codec!(struct KvLimits { key_bytes_max, value_bytes_max, items_max });

impl Default for KvLimits {
    fn default() -> Self {
        Self { key_bytes_max: 4 << 10, value_bytes_max: 1 << 20, items_max: 1_000 }
    }
}

/// A query for the key-value state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum KvQuery {
    /// Reads one key.
    Get(Bytes),
    /// Reads several keys atomically.
    GetMany(Vec<Bytes>),
    /// Reads the keys in a range, in ascending order.
    Range {
        /// The inclusive lower bound.
        from: Bytes,
        /// The exclusive upper bound, or `None` for no bound.
        to: Option<Bytes>,
        /// The maximum number of items to return, capped at [`KvLimits::items_max`].
        limit: u64,
    },
    /// Counts all keys.
    Count,
}

impl KvQuery {
    /// Creates a query that reads `key`.
    #[must_use]
    pub fn get(key: impl Into<Bytes>) -> Self {
        Self::Get(key.into())
    }
}

/// The result of a [`KvQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum KvAnswer {
    /// The result of `Get`: the item, or `None` if the key does not exist.
    Item(Option<Item>),
    /// The result of `GetMany` in request order, or of `Range` in key order. Keys that do not exist
    /// are omitted.
    Items {
        /// The keys found, with their items.
        items: Vec<(Bytes, Item)>,
        /// Whether the result was cut short by a limit.
        more: bool,
    },
    /// The result of `Count`: the number of keys.
    Count(u64),
}
