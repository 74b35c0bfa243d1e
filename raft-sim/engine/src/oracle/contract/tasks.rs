//! The violations that the host detects in a node that runs as async tasks.

use raft_core::NodeId;

use crate::oracle::{About, Check, Cluster, Defect, Op, configurations::describe_mismatch};

pub(crate) fn succeeded_unapplied(cluster: &impl Cluster, n: usize, op: u64) -> Check {
    let id = cluster.node(n).id;
    let details = format!("{id} reports success for operation {op}, which it has not applied");
    Defect::WriteNotApplied.at(id, details.about(&[&id, &Op(op)]))
}

pub(crate) fn other_voters(
    cluster: &impl Cluster,
    n: usize,
    voters: &[NodeId],
    outgoing: &[NodeId],
) -> Check {
    let node = cluster.node(n);
    let id = node.id;
    let index = node.view.configuration;
    let newest = [&node.view.voters[..], &node.view.outgoing];
    let details = describe_mismatch(id, [voters, outgoing], index, newest);
    Defect::ConfigurationNotStored.at(id, details.about(&[&id, &index]))
}

pub(crate) fn thread_used(cluster: &impl Cluster, n: usize) -> Check {
    let id = cluster.node(n).id;
    let details = format!(
        "{id} uses `spawn_blocking`, `tokio::fs` or a thread of its own, whose timing no seed can \
         repeat; run that work in a task"
    );
    Defect::ThreadUsed.at(id, details.about(&[&id]))
}
