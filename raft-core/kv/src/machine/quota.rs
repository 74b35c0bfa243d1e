//! The limit on the size of the data.

use std::collections::BTreeMap;

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

/// The default quota of a cluster whose members all have enough memory for it.
pub(crate) const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// The values from which a cluster's quota follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The operator's quota, or [`DEFAULT_QUOTA_BYTES`] if none has been set.
    pub(crate) stored_bytes: u64,
    /// The quota that fits the memory of each member, if that is below the default.
    pub(crate) fitting_bytes: BTreeMap<NodeId, u64>,
}

impl Default for Quota {
    fn default() -> Self {
        Self { stored_bytes: DEFAULT_QUOTA_BYTES, fitting_bytes: BTreeMap::new() }
    }
}

impl Quota {
    /// Returns whether an operator has set the quota.
    #[must_use]
    pub const fn is_chosen(&self) -> bool {
        self.stored_bytes != DEFAULT_QUOTA_BYTES
    }

    /// Returns the effective quota.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        if self.is_chosen() {
            return self.stored_bytes;
        }
        self.fitting_bytes.values().copied().min().unwrap_or(DEFAULT_QUOTA_BYTES)
    }

    /// Records the quota that fits `node`, and forgets the nodes that are not `members`.
    pub(crate) fn fit(&mut self, node: NodeId, bytes: u64, members: &[NodeId]) {
        self.fitting_bytes.insert(node, bytes);
        self.fitting_bytes
            .retain(|node, bytes| members.contains(node) && *bytes < DEFAULT_QUOTA_BYTES);
    }
}
