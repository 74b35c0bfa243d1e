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
            let incarnation = committed.incarnation(*host);
            if self.0.get(host).is_none_or(|known| known.incarnation < incarnation) {
                self.0.insert(*host, Learner { incarnation, listed_at: own.commit() });
                has_changed = true;
            }
        }

        if self.0.len() > HOSTS_MAX {
            self.0.retain(|host, _| committed.is_member(*host));
        }
        has_changed
    }

    /// Returns whether the replica on `host` has been a learner, and `own` has committed its removal.
    pub(super) fn was_removed(&self, own: &Node, host: NodeId, incarnation: Incarnation) -> bool {
        let Some(known) = self.0.get(&host) else { return false };
        let index = own.configuration_index();

        known.incarnation == incarnation
            && known.listed_at < index
            && index <= own.commit()
            && !own.configuration_in_force_ref().is_member(host)
    }
}
