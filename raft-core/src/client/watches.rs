//! Client-side tracking of watches, which ensures that each watch fires exactly once.
//!
//! Normally the leader sends the notification. If the leader changes, the client notices when
//! another node answers, fires the watch itself, and ignores any later notification from the old
//! leader. It also ignores a notification for a change that the query's answer already reflects,
//! which can happen because a retried query registers the watch twice. Notifications can be lost
//! too, so the client periodically asks which watches are still registered.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::ops::Bound;

use super::call::CallId;
use crate::{LogIndex, NodeId, rsm::Fired};

/// The maximum number of watches in one check request.
const CHECKED_MAX: usize = 1_024;

struct Watch<K> {
    owner: K,
    call: CallId,
    /// The log index at which the query was answered, or `None` until the answer arrives.
    since: Option<LogIndex>,
    /// The node on which the watch is registered, if known.
    server: Option<NodeId>,
    /// A notification that arrived before the answer. Of several, the one with the highest index is
    /// kept, because the answer is least likely to reflect it.
    early: Option<Fired>,
}

/// Returns the lowest log index at which an answer already reflects this notification.
const fn visible_from(fired: &Fired) -> LogIndex {
    match fired {
        Fired::Changed { index, .. } => *index,
        Fired::LeaderChanged | Fired::SessionEnded(_) => LogIndex(u64::MAX),
    }
}

/// The watches of one client, keyed by watch number.
pub(super) struct WatchTable<K> {
    watches: BTreeMap<u64, Watch<K>>,
    /// The number of the watch that each call registers.
    by_call: BTreeMap<CallId, u64>,
    /// The armed watches, by [`Watch::server`].
    by_server: BTreeMap<Option<NodeId>, BTreeSet<u64>>,
    last_number: u64,
    /// The watch after which the next check resumes, or `None` if that check begins a new round.
    last_checked: Option<u64>,
}

impl<K> WatchTable<K> {
    /// Creates an empty set whose watches are numbered from `base + 1`.
    pub(super) const fn new(base: u64) -> Self {
        Self {
            watches: BTreeMap::new(),
            by_call: BTreeMap::new(),
            by_server: BTreeMap::new(),
            last_number: base,
            last_checked: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    pub(super) const fn next_number(&mut self) -> u64 {
        self.last_number = self.last_number.saturating_add(1);
        self.last_number
    }

    pub(super) fn insert(&mut self, number: u64, owner: K, call: CallId) {
        self.by_call.insert(call, number);
        self.watches.insert(number, Watch { owner, call, since: None, server: None, early: None });
    }

    /// Returns the numbers of all watches that belong to `owner`.
    pub(super) fn owned_by(&self, owner: &K) -> Vec<u64>
    where
        K: PartialEq,
    {
        let owned = self.watches.iter().filter(|(_, watch)| watch.owner == *owner);
        owned.map(|(number, _)| *number).collect()
    }

    /// Returns the next batch of watches to check, each with the index at which its query was
    /// answered. Successive calls cycle through all watches.
    pub(super) fn next_to_check(&mut self) -> Vec<(u64, LogIndex)> {
        let start = self.last_checked.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.watches.range((start, Bound::Unbounded));
        let armed = next.filter_map(|(number, watch)| Some((*number, watch.since?)));
        let armed: Vec<_> = armed.take(CHECKED_MAX).collect();

        self.last_checked = match armed.last() {
            Some((number, _)) if armed.len() == CHECKED_MAX => Some(*number),
            _ => None,
        };
        armed
    }

    /// Whether [`Self::next_to_check`] may have yet to return some watches in the current round.
    pub(super) const fn is_mid_round(&self) -> bool {
        self.last_checked.is_some()
    }

    /// Records that `server` answered a watch's query at index `since`. If a notification arrived
    /// early and is newer than the answer, removes the watch and returns its number and the
    /// notification.
    pub(super) fn on_armed(
        &mut self,
        call: CallId,
        server: Option<NodeId>,
        since: LogIndex,
    ) -> Option<(u64, Fired)> {
        let number = *self.by_call.get(&call)?;
        let watch = self.watches.get_mut(&number)?;
        watch.since = Some(since);
        watch.server = server;
        self.by_server.entry(server).or_default().insert(number);

        let fired = watch.early.take().filter(|fired| visible_from(fired) > since)?;
        self.remove(number);
        Some((number, fired))
    }

    /// Whether the request that registers this watch has been answered.
    pub(super) fn is_armed(&self, number: u64) -> bool {
        self.watches.get(&number).is_some_and(|watch| watch.since.is_some())
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        self.watches.contains_key(&number)
    }

    pub(super) fn remove(&mut self, number: u64) -> bool {
        let Some(watch) = self.watches.remove(&number) else { return false };
        self.by_call.remove(&watch.call);
        if let Some(numbers) = self.by_server.get_mut(&watch.server) {
            numbers.remove(&number);
        }
        true
    }

    /// Handles a notification from a server. Returns the watch's number and the notification if the
    /// watch should fire now.
    pub(super) fn on_fired(&mut self, call: CallId, fired: Fired) -> Option<(u64, Fired)> {
        let number = *self.by_call.get(&call)?;
        let watch = self.watches.get_mut(&number)?;

        let Some(since) = watch.since else {
            if watch.early.as_ref().is_none_or(|early| visible_from(early) < visible_from(&fired)) {
                watch.early = Some(fired);
            }
            return None;
        };
        if visible_from(&fired) <= since {
            return None;
        }

        self.remove(number);
        Some((number, fired))
    }

    /// Removes and returns the answered watches that can no longer expect a notification: those on
    /// a node for which `is_server_lost` returns true, and those on an unknown node.
    pub(super) fn take_lost(&mut self, is_server_lost: &dyn Fn(NodeId) -> bool) -> Vec<u64> {
        let mut numbers = Vec::new();
        self.by_server.retain(|server, armed| {
            let is_lost = server.is_none_or(is_server_lost);
            if is_lost {
                numbers.extend(armed.iter());
            }
            !is_lost
        });

        numbers.sort_unstable();
        for number in &numbers {
            self.remove(*number);
        }
        numbers
    }
}
