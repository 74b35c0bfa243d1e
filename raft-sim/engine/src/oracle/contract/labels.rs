//! The `labels-monotone` check: labels, the optional numbers that proposers attach to log entries,
//! never decrease as a node applies entries.

use raft_core::SnapshotMeta;

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::Entry,
};

/// For each node, the label (a number attached by the proposer) of the last entry that it applied.
#[derive(Debug)]
pub(crate) struct Labels(Vec<u64>);

impl Labels {
    pub(crate) fn new(nodes: usize) -> Self {
        Self(vec![0; nodes])
    }

    pub(crate) fn on_start(&mut self, cluster: &impl Cluster, n: usize) {
        self.0[n] =
            cluster.node(n).disk.snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.label);
    }

    pub(crate) fn on_installed(&mut self, n: usize, meta: &SnapshotMeta) {
        self.0[n] = meta.label;
    }

    pub(crate) fn on_applying(&mut self, cluster: &impl Cluster, n: usize, entry: &Entry) -> Check {
        let before = core::mem::replace(&mut self.0[n], entry.label);
        if entry.label >= before {
            return Ok(());
        }

        let id = cluster.node(n).id;
        let index = entry.position.index;
        let label = entry.label;
        Defect::LabelDecreased.at(
            id,
            format!("{id} applied entry {index} with label {label} after label {before}")
                .about(&[&id, &index]),
        )
    }
}
