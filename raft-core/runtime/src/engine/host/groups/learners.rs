//! The replicas that have been learners of a group.
//!
//! A configuration does not show whether a replica was removed or has yet to join. Without this memory,
//! the repeated claim of a joining replica would undo its removal by an operator.

use std::collections::BTreeMap;

use raft_core::{ConfigLevel, Incarnation, LogIndex, Node, NodeId};
use serde::{Deserialize, Serialize};

/// The most hosts whose learner a replica remembers.
const HOSTS_MAX: usize = 256;

/// The latest replica on each host that a committed configuration has listed as a learner.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownLearners(BTreeMap<NodeId, Learner>);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Learner {
    incarnation: Incarnation,
    /// A committed index at which the replica was a learner. After a crash, the log may end before it.
    listed_at: LogIndex,
}

impl KnownLearners {
    /// Adds the committed learners of `own`, and returns whether any of them is new.
    pub(super) fn follow(&mut self, own: &Node) -> bool {
        let (committed, ..) = own.configuration(ConfigLevel::Committed);
        let mut has_changed = false;
        for host in committed.learners() {
            has_changed |= self.add(*host, committed.incarnation(*host), own.commit());
        }

        if self.0.len() > HOSTS_MAX {
            self.0.retain(|host, _| committed.is_member(*host));
        }
        has_changed
    }

    /// Adds a replica that was a learner at the committed index `listed_at`. Returns whether it is new.
    pub(super) fn add(
        &mut self,
        host: NodeId,
        incarnation: Incarnation,
        listed_at: LogIndex,
    ) -> bool {
        let is_new = self.0.get(&host).is_none_or(|known| known.incarnation < incarnation);
        if is_new {
            self.0.insert(host, Learner { incarnation, listed_at });
        }
        is_new
    }

    /// Returns a committed index at which the replica on `host` was a learner, if one is known.
    pub(super) fn listed_at(&self, host: NodeId, incarnation: Incarnation) -> Option<LogIndex> {
        let known = self.0.get(&host)?;
        (known.incarnation == incarnation).then_some(known.listed_at)
    }

    /// Returns whether the replica on `host` has been a learner, and `own` has committed its removal.
    pub(super) fn was_removed(&self, own: &Node, host: NodeId, incarnation: Incarnation) -> bool {
        let Some(listed_at) = self.listed_at(host, incarnation) else { return false };
        let index = own.configuration_index();

        listed_at < index
            && index <= own.commit()
            && !own.configuration_in_force_ref().is_member(host)
    }
}
