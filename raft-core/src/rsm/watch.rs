//! Watches: one-shot notifications that the answer to a query may have changed.
//!
//! A watch exists only in the memory of the leader that answered the query. It is not stored in the
//! log or in snapshots. When that node loses leadership, it fires all its watches, which tells
//! clients to query again but does not imply that anything changed.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::fmt;

use bytes::Bytes;

use super::{
    machine::{Applying, ChangedKeys, SessionId},
    ranges::Ranges,
};
use crate::types::LogIndex;

/// The maximum number of watches registered on one node.
const WATCHES_MAX: usize = 65_536;

/// The identifier of a watch: a session and a number chosen by the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct WatchId {
    /// The session that owns the watch.
    pub session: SessionId,
    /// A number chosen by the client, unique among the watches of the session.
    pub number: u64,
}

/// The part of the state that a query's answer depends on, and that a watch on the query therefore
/// observes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The entire state, so that any change fires the watch.
    Everything,
    /// The listed keys, whether or not they currently exist.
    Keys(Vec<Bytes>),
    /// A range of keys, from an inclusive lower bound to an exclusive upper bound. `None` means
    /// that there is no upper bound.
    Range(Bytes, Option<Bytes>),
}

/// The kind of change to a watched key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Cause {
    /// The key was written, possibly with the value that it already had.
    Written,
    /// The key was removed.
    Removed,
    /// The key was removed or written because a session ended, usually the one that owned it.
    OwnerEnded,
}

/// The reason why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Ended {
    /// The group applied no write or keep-alive of the session for its whole time to live.
    Expired,
    /// The client closed the session.
    Closed,
}

/// The reason why a watch fired.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Fired {
    /// State that the watched query depends on may have changed.
    Changed {
        /// The index of the log entry that made the change.
        index: LogIndex,
        /// The smallest changed key that the watch covers, and how it changed. `None` if the state
        /// machine does not report which keys it changes, or if the key does not fit into a frame.
        key: Option<(Bytes, Cause)>,
    },
    /// The node that held the watch has lost or begun to transfer leadership, or the client lost
    /// contact with it, so a change may have been missed. Query again.
    LeaderChanged,
    /// The session that owned the watch has ended.
    SessionEnded(Ended),
}

/// The reason why a watch could not be registered. In this case the accompanying query is not
/// answered either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum NotArmed {
    /// The watch's session is not open, or belongs to another client.
    NeedsSession,
    /// The requested read consistency is too weak. A watch requires `Linearizable` or `ThroughLog`.
    NeedsStrongRead,
    /// The node is not the leader, or is transferring leadership.
    NotLeading,
    /// A watch with the same id is already registered.
    Exists,
    /// The node already has the maximum number of watches (65,536).
    TooMany,
}

impl fmt::Display for NotArmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NeedsSession => {
                "cannot register the watch, because its session has ended; open a new session"
            }
            Self::NeedsStrongRead => {
                "cannot register a watch with a lease or local read; use a linearizable read"
            }
            Self::NotLeading => {
                "cannot register the watch, because this node is not the leader; retry at \
                 the leader"
            }
            Self::Exists => "a watch with this id is already registered; use a new number",
            Self::TooMany => "the leader has too many watches; cancel some",
        })
    }
}

impl core::error::Error for NotArmed {}

/// The side effects of applying an entry that watches need to know about: changed keys and ended
/// sessions. They are local to this node and not replicated.
#[derive(Clone, Debug, Default)]
pub(super) struct Effects {
    /// Whether a watch may be registered on this node. Cancelling the last watch does not clear it.
    pub(super) watched: bool,
    /// The changes so far. `Unwatched` also means that nothing has changed.
    pub(super) touched: ChangedKeys,
    pub(super) ended: Vec<(SessionId, Ended)>,
    /// Whether the entry's command was rejected because no code could ever decode it.
    pub(super) is_undecodable: bool,
}

impl Effects {
    pub(super) fn any(&self) -> bool {
        self.touched != ChangedKeys::Unwatched || !self.ended.is_empty()
    }

    /// Prepares for a call to the state machine. If watches exist, the call is assumed to change
    /// everything unless the state machine reports specific keys.
    #[inline]
    pub(super) fn begin(&self, at: &Applying) {
        if self.watched {
            at.touched.replace(ChangedKeys::Unspecified);
        }
    }

    /// Merges in the changes that the state machine reported for one call.
    pub(super) fn add(&mut self, new: ChangedKeys) {
        match (&mut self.touched, new) {
            (_, ChangedKeys::Unwatched) | (ChangedKeys::Unspecified, _) => {}
            (ChangedKeys::Keys(keys), ChangedKeys::Keys(more)) => keys.extend(more),
            (touched, new) => *touched = new,
        }
    }
}

/// The watches registered on a leader, indexed by the state that they observe.
#[derive(Clone, Debug, Default)]
pub(super) struct Watches {
    /// All watches. Each is also in the index below that matches its scope.
    armed: BTreeMap<WatchId, Scope>,
    /// For each key, the watches that list it.
    keys: BTreeMap<Bytes, BTreeSet<WatchId>>,
    ranges: Ranges,
    /// The watches that observe the entire state.
    unscoped: BTreeSet<WatchId>,
}

impl Watches {
    pub(super) fn is_empty(&self) -> bool {
        self.armed.is_empty()
    }

    pub(super) fn arm(&mut self, id: WatchId, scope: Scope) -> Result<(), NotArmed> {
        if self.armed.contains_key(&id) {
            return Err(NotArmed::Exists);
        }
        if self.armed.len() >= WATCHES_MAX {
            return Err(NotArmed::TooMany);
        }

        match &scope {
            Scope::Keys(keys) => {
                for key in keys {
                    self.keys.entry(key.clone()).or_default().insert(id);
                }
            }
            Scope::Range(from, to) => self.ranges.insert(id, from.clone(), to.clone()),
            Scope::Everything => _ = self.unscoped.insert(id),
        }
        self.armed.insert(id, scope);
        Ok(())
    }

    pub(super) fn cancel(&mut self, id: WatchId) -> bool {
        let Some(scope) = self.armed.remove(&id) else { return false };

        match scope {
            Scope::Keys(keys) => {
                for key in keys {
                    if let Some(watchers) = self.keys.get_mut(&key) {
                        watchers.remove(&id);
                        if watchers.is_empty() {
                            self.keys.remove(&key);
                        }
                    }
                }
            }
            Scope::Range(from, _) => self.ranges.remove(id, &from),
            Scope::Everything => _ = self.unscoped.remove(&id),
        }
        true
    }

    /// Removes and returns the watches that are affected by the changes of the entry at `index`,
    /// ordered by watch id. Each is reported with the smallest changed key that it covers.
    pub(super) fn take_fired(
        &mut self,
        touched: ChangedKeys,
        index: LogIndex,
    ) -> Vec<(WatchId, Fired)> {
        let mut fired = BTreeMap::new();
        match touched {
            ChangedKeys::Unwatched => {}
            ChangedKeys::Unspecified => {
                let all = core::mem::take(self).armed;
                fired.extend(all.into_keys().map(|id| (id, None)));
            }
            ChangedKeys::Keys(mut keys) => {
                keys.sort_by(|(a, _), (b, _)| a.cmp(b));
                for (key, cause) in keys {
                    let mut affected = self.ranges.covering(&key);
                    affected
                        .extend(self.keys.get(&key).into_iter().flatten().chain(&self.unscoped));
                    for id in affected {
                        // Remove the watch now, so that a later key does not match it again.
                        self.cancel(id);
                        fired.insert(id, Some((key.clone(), cause)));
                    }
                }
            }
        }

        fired.into_iter().map(|(id, key)| (id, Fired::Changed { index, key })).collect()
    }

    /// Removes and returns all watches of `session`.
    pub(super) fn take_session(&mut self, session: SessionId) -> Vec<WatchId> {
        let range = WatchId { session, number: 0 }..=WatchId { session, number: u64::MAX };
        let ids: Vec<WatchId> = self.armed.range(range).map(|(id, _)| *id).collect();
        for id in &ids {
            self.cancel(*id);
        }
        ids
    }

    /// Removes and returns all watches.
    pub(super) fn clear(&mut self) -> Vec<WatchId> {
        core::mem::take(self).armed.into_keys().collect()
    }
}
