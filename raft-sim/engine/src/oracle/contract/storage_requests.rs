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

pub(crate) fn compaction_beyond_snapshot(
    cluster: &impl Cluster,
    n: usize,
    index: LogIndex,
) -> Check {
    missing(cluster, n, format!("compacts its log up to index {index}").about(&[&index]))
}

pub(crate) fn missing_snapshot(cluster: &impl Cluster, n: usize, index: LogIndex) -> Check {
    missing(cluster, n, format!("installs a snapshot at index {index}").about(&[&index]))
}

pub(crate) fn missing_stage(cluster: &impl Cluster, n: usize, stage: u64) -> Check {
    missing(cluster, n, format!("publishes staged snapshot {stage}").about(&[]))
}

fn missing(cluster: &impl Cluster, n: usize, request: Details) -> Check {
    let id = cluster.node(n).id;
    let newest = cluster.node(n).snapshot_index();
    let details = request.within(|request| {
        format!(
            "{id} {request}, but its disk does not hold the snapshot for that; its newest snapshot \
             is at index {newest}"
        )
    });
    Defect::MissingSnapshot.at(id, details.about(&[&id, &newest]))
}
