//! `snapshot-transfer-intact`: a received snapshot is identical to one that another node took.

use raft_core::{NodeId, SnapshotMeta};

use crate::oracle::{About, Check, Cluster, Defect};

pub(crate) fn unknown(c: &impl Cluster, n: usize, meta: &SnapshotMeta) -> Check {
    let (id, position, digest) = (c.node(n).id, meta.position, meta.digest);
    Defect::UnknownSnapshotData.at(
        id,
        format!(
            "{id} installs a snapshot at {position} with digest {digest:016x}, but no node took \
             such a snapshot"
        )
        .about(&[&id, &position]),
    )
}

pub(crate) fn mismatched(c: &impl Cluster, n: usize, meta: &SnapshotMeta, from: NodeId) -> Check {
    let (id, position, size) = (c.node(n).id, meta.position, meta.size_bytes);
    Defect::CorruptTransfer.at(
        id,
        format!(
            "{id} reports the snapshot at {position} ({size} bytes) as complete, but its bytes \
             differ from those that {from} sent"
        )
        .about(&[&id, &from, &position]),
    )
}
