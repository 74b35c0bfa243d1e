//! `storage-requests-valid`: a node refers only to entries and snapshots that its storage holds.

use raft_core::{LogIndex, NodeId};

use crate::oracle::{About, Check, Cluster, Defect, Details};

/// Checks that a request for the entries `first` to `last` is within the durable log, which ends at
/// `durable`.
pub(crate) fn on_read(node: NodeId, first: LogIndex, last: LogIndex, durable: LogIndex) -> Check {
    if first > LogIndex::ZERO && first <= last && last <= durable {
        return Ok(());
    }
    Defect::ReadOfMissingEntries.at(
        node,
        format!(
            "{node} asks for entries {first} to {last}, but its disk is durable up to {durable}"
        )
        .about(&[&node, &first, &durable]),
    )
}

pub(crate) fn compaction_beyond_snapshot(c: &impl Cluster, n: usize, index: LogIndex) -> Check {
    missing(c, n, format!("compacts its log up to index {index}").about(&[&index]))
}

pub(crate) fn missing_snapshot(c: &impl Cluster, n: usize, index: LogIndex) -> Check {
    missing(c, n, format!("installs a snapshot at index {index}").about(&[&index]))
}

pub(crate) fn missing_stage(c: &impl Cluster, n: usize, stage: u64) -> Check {
    missing(c, n, format!("publishes staged snapshot {stage}").about(&[]))
}

fn missing(c: &impl Cluster, n: usize, request: Details) -> Check {
    let id = c.node(n).id;
    let newest = c.node(n).snapshot_index();
    let details = request.within(|request| {
        format!(
            "{id} {request}, but its disk does not hold the snapshot for that; its newest snapshot \
             is at index {newest}"
        )
    });
    Defect::MissingSnapshot.at(id, details.about(&[&id, &newest]))
}
