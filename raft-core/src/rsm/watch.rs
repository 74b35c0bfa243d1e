//! Watches: whoever asked is told once when the answer may have changed.
//!
//! They live at the leader that answered, and nowhere else: not in the log, not in snapshots. When it
//! leads no longer it tells so, which is a reason to ask again and no promise that anything changed.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::fmt;

use bytes::Bytes;

use super::{
    machine::{ChangedKeys, SessionId},
    ranges::Ranges,
};
use crate::types::LogIndex;

/// Most watches at one node.
const WATCHES_MAX: usize = 65_536;

/// Names a watch: of which session, and the client's number for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct WatchId {
    /// Whose.
    pub session: SessionId,
    /// One number for each watch.
    pub number: u64,
}

/// What an answer depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The whole state.
    Everything,
    /// These keys, whether they are there or not.
    Keys(Vec<Bytes>),
    /// All keys from the first on, and below the second if there is one.
    Range(Bytes, Option<Bytes>),
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Cause {
    /// It was written, perhaps with an equal value.
    Written,
    /// It was removed.
    Removed,
    /// It went with the session that owned it.
    OwnerEnded,
}

/// Why a session is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Ended {
    /// Nothing was heard of it for its time to live.
    Expired,
    /// Its client closed it.
    Closed,
}

/// Why a watch fired.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Fired {
    /// What the answer depends on was changed.
    Changed {
        /// By this entry.
        index: LogIndex,
        /// The first such key, if the machine tells of keys.
        key: Option<(Bytes, Cause)>,
    },
    /// The node leads no longer: something may have been missed.
    LeaderChanged,
    /// The session is over.
    SessionEnded(Ended),
}

/// Why a watch is not armed. The question was not answered either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum NotArmed {
    /// The session is not live.
    NeedsSession,
    /// Ask at the level `Linearizable` or `ThroughLog`.
    NeedsStrongRead,
    /// The node does not lead, or hands its leadership over.
    NotLeading,
    /// A watch of this name is armed.
    Exists,
    /// Too many watches are armed here.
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

/// What an entry did beside its response. Not replicated.
#[derive(Clone, Debug, Default)]
pub(super) struct Effects {
    /// Whether anybody watches here.
    pub(super) watched: bool,
    /// `Unwatched` also stands for nothing.
    pub(super) touched: ChangedKeys,
    pub(super) ended: Vec<(SessionId, Ended)>,
}

impl Effects {
    pub(super) fn any(&self) -> bool {
        self.touched != ChangedKeys::Unwatched || !self.ended.is_empty()
    }

    /// Adds what the machine said of one call.
    pub(super) fn add(&mut self, new: ChangedKeys) {
        match (&mut self.touched, new) {
            (_, ChangedKeys::Unwatched) | (ChangedKeys::Unspecified, _) => {}
            (ChangedKeys::Keys(keys), ChangedKeys::Keys(more)) => keys.extend(more),
            (touched, new) => *touched = new,
        }
    }
}

/// All watches of one leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Watches {
    armed: BTreeMap<WatchId, Scope>,
    /// Who watches a key.
    keys: BTreeMap<Bytes, BTreeSet<WatchId>>,
    ranges: Ranges,
    /// Who watches everything.
    broad: BTreeSet<WatchId>,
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
            Scope::Everything => _ = self.broad.insert(id),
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
            Scope::Everything => _ = self.broad.remove(&id),
        }
        true
    }

    /// Takes out whom an entry concerns, in the order of their names; each with the first of its keys.
    pub(super) fn changed(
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
                    let mut concerned = self.ranges.covering(&key);
                    concerned.extend(self.keys.get(&key).into_iter().flatten().chain(&self.broad));
                    for id in concerned {
                        // So that the next key does not find it again.
                        self.cancel(id);
                        fired.insert(id, Some((key.clone(), cause)));
                    }
                }
            }
        }
        fired.into_iter().map(|(id, key)| (id, Fired::Changed { index, key })).collect()
    }

    /// Takes out the watches of a session.
    pub(super) fn of(&mut self, session: SessionId) -> Vec<WatchId> {
        let number = |number| WatchId { session, number };
        let range = number(0)..=number(u64::MAX);
        let ids: Vec<WatchId> = self.armed.range(range).map(|(id, _)| *id).collect();
        ids.iter().for_each(|id| _ = self.cancel(*id));
        ids
    }

    /// Takes out all.
    pub(super) fn clear(&mut self) -> Vec<WatchId> {
        core::mem::take(self).armed.into_keys().collect()
    }
}
