//! The record of a committed entry that a later leader has lacked.

use raft_core::{ClusterId, HaltReason, LogIndex, Node};
use serde::{Deserialize, Serialize};

use crate::Error;

/// A replica with this record never runs again, because a snapshot of its leader would replace the entry
/// unnoticed. A recovery ends that, because it creates a cluster with another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Conflict {
    cluster: ClusterId,
    index: LogIndex,
}

impl Conflict {
    /// Returns the conflict at which `node` has halted, if that is the reason.
    pub(in crate::engine) fn of(node: &Node) -> Option<Self> {
        let HaltReason::CommittedConflict { index } = node.halted()? else { return None };
        Some(Self { cluster: node.origin().cluster, index })
    }

    /// Returns the error with which `node` must stop, unless it belongs to another cluster by now.
    pub(super) fn error_for(self, node: &Node) -> Option<Error> {
        (node.origin().cluster == self.cluster).then(|| Error::Halted(describe(self.index)))
    }
}

pub(super) fn describe(index: LogIndex) -> String {
    format!(
        "the leader lacks entry {index}, which this server knows to be committed, so other members have \
         lost data. This directory may have the last copy, and keeps it; docs/operate/repair.md has the \
         steps"
    )
}
