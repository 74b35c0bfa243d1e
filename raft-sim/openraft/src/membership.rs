//! Translates openraft's memberships.

use std::collections::BTreeSet;

use raft_sim_tokio::{Members, NodeId};

/// The contents of a membership of openraft.
pub struct VoterSets {
    /// One set of voters, or the old and the new one.
    pub sets: Vec<BTreeSet<u64>>,
    pub learners: BTreeSet<u64>,
}

impl From<Members> for VoterSets {
    fn from(members: Members) -> Self {
        let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
        let halves = [members.outgoing, members.voters].into_iter();
        Self {
            sets: halves.filter(|half| !half.is_empty()).map(ids).collect(),
            learners: ids(members.learners),
        }
    }
}

impl VoterSets {
    pub fn members(sets: &[BTreeSet<u64>], learners: impl Iterator<Item = u64>) -> Members {
        assert!(sets.len() <= 2, "the simulator stores at most two sets of voters");
        let mut halves = sets.iter().rev().map(|set| set.iter().copied().map(NodeId).collect());
        Members {
            voters: halves.next().unwrap_or_default(),
            outgoing: halves.next().unwrap_or_default(),
            learners: learners.map(NodeId).collect(),
        }
    }
}
