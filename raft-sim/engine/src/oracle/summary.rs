//! The state of each node as the oracles know it, for a trace that starts in the middle of a run.

use raft_core::{LogIndex, NodeId, Role, Term};

use super::mirrors::NodeMirror;
use crate::process::HardRecord;

/// The state of one node. A log is a list of terms, each with its number of entries.
pub(crate) struct NodeSummary {
    pub(crate) id: NodeId,
    pub(crate) is_up: bool,
    pub(crate) role: Role,
    pub(crate) term: Term,
    pub(crate) hard: HardRecord,
    pub(crate) log: Vec<(u64, u64)>,
    pub(crate) disk: Vec<(u64, u64)>,
    pub(crate) durable: LogIndex,
    pub(crate) commit: LogIndex,
    pub(crate) applied: LogIndex,
}

impl NodeSummary {
    pub(super) fn of(node: &NodeMirror) -> Self {
        let NodeMirror { id, up, role, term, hard, commit, applied, .. } = *node;
        Self {
            id,
            is_up: up,
            role,
            term,
            hard,
            log: node.memory.terms(),
            disk: node.disk.terms(),
            durable: node.memory.common_prefix(&node.disk),
            commit,
            applied,
        }
    }
}
