//! `snapshot-transfer-intact`: a received snapshot is identical to one that another node took.

use raft_core::{NodeId, SnapshotMeta};

use crate::oracle::{About, Check, Cluster, Defect};

/// Reports that node `n` installs a snapshot that no node has taken.
pub(crate) fn unknown(cluster: &impl Cluster, n: usize, meta: &SnapshotMeta) -> Check {
    let id = cluster.node(n).id;
    let SnapshotMeta { position, digest, .. } = *meta;
    Defect::UnknownSnapshotData.at(
        id,
        format!(
            "{id} installs a snapshot at {position} with digest {digest:016x}, but no node took \
             such a snapshot"
        )
        .about(&[&id, &position]),
    )
}

/// Reports that the bytes that node `n` has received differ from the snapshot that `from` sent.
pub(crate) fn mismatched(
    cluster: &impl Cluster,
    n: usize,
    meta: &SnapshotMeta,
    from: NodeId,
) -> Check {
    let id = cluster.node(n).id;
    let SnapshotMeta { position, size_bytes: size, .. } = *meta;
    Defect::CorruptTransfer.at(
        id,
        format!(
            "{id} reports the snapshot at {position} ({size} bytes) as complete, but its bytes \
             differ from those that {from} sent"
        )
        .about(&[&id, &from, &position]),
    )
}
