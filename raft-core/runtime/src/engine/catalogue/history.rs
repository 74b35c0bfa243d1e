//! Moving a row to the history that a recovery from a lost majority has begun.

use std::collections::BTreeMap;

use raft_core::{ClusterId, Incarnation, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::row::{Holder, Phase, Row};
use crate::engine::network::frame::Seat;

/// The identity of a group after a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct History {
    pub(in crate::engine) cluster: ClusterId,
    /// The cluster ids that the row may still have. There are several if a replica is recovered
    /// again before the replica has seen the row accept the earlier recovery.
    pub(in crate::engine) ancestors: Vec<ClusterId>,
    pub(in crate::engine) voters: BTreeMap<NodeId, Incarnation>,
}

impl History {
    /// Returns whether the voter on `host` has been converted from the replica `holder`.
    fn continues(&self, host: NodeId, holder: &Holder) -> bool {
        let Some(Incarnation(new)) = self.voters.get(&host).copied() else { return false };

        // Each recovery adds 1 to the incarnation.
        let former = new.saturating_sub(self.ancestors.len() as u64)..new;
        let is_unknown = holder.incarnation == Incarnation(0) && !holder.is_invited();
        holder.is_wanted() && (is_unknown || former.contains(&holder.incarnation.0))
    }
}

impl Row {
    /// Returns whether `history` continues the data that this row describes. That excludes the
    /// leftovers of a deleted group, former members, and all other recoveries once the row has accepted
    /// one.
    pub(in crate::engine) fn may_accept(&self, history: &History) -> bool {
        self.is_live()
            && history.ancestors.iter().any(|cluster| self.may_have_cluster(*cluster))
            && self
                .holders
                .iter()
                .any(|(host, holder)| self.needs(*host) && history.continues(*host, holder))
    }

    /// Returns whether a replica with the id `cluster` may belong to this group.
    pub(in crate::engine) fn may_have_cluster(&self, cluster: ClusterId) -> bool {
        self.is_split || [ClusterId(0), cluster].contains(&self.cluster)
    }

    /// Moves the row to `history` if that is allowed. The row gives up the complete replicas of the old
    /// history, and dooms those that were lost or still joining.
    pub(super) fn recover(&mut self, history: &History) {
        if !self.may_accept(history) {
            return;
        }

        self.holders.retain(|host, holder| !history.continues(*host, holder));
        for holder in self.holders.values_mut().filter(|holder| holder.is_wanted()) {
            *holder = Holder {
                incarnation: holder.incarnation,
                is_given_up: holder.is_intact(),
                is_doomed: !holder.is_intact(),
                ..Holder::default()
            };
        }
        for (&host, &incarnation) in &history.voters {
            self.holders.entry(host).or_insert(Holder { incarnation, ..Holder::default() });
        }

        self.phase = Phase::WITHOUT_INITIAL_MEMBERS;
        self.members = history.voters.keys().map(|host| (*host, Seat::VOTER)).collect();
        self.configuration_index = LogIndex::ZERO;
        self.departed_index = LogIndex::ZERO;
        self.cluster = history.cluster;
        self.is_split = false;
        self.awaited.clear();
    }
}
