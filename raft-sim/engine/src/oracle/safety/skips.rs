//! `skip-safety`: a command is either skipped by every state machine or applied by every one.

use raft_core::{LogIndex, NodeId};

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::{MessageKind, MessageLabel},
    schedule::strike::Demand,
};

/// Leader `n` must not replicate a command that it has skipped, because the follower would apply
/// the command before it learns of the skip.
pub(crate) fn on_sent(cluster: &impl Cluster, n: usize, to: usize, label: &MessageLabel) -> Check {
    if label.kind != MessageKind::APPEND || !cluster.demands(Demand::Portions) {
        return Ok(());
    }

    let node = cluster.node(n);
    let id = node.id;
    let MessageLabel { first, last, .. } = *label;
    let sent_and_applied = first..=last.min(node.machine.applied());

    match cluster.poisoned().iter().find(|index| sent_and_applied.contains(index)) {
        Some(index) if !node.faults.machine_failed && !cluster.majority_lost() => {
            let to = cluster.node(to).id;
            Defect::SkippedEntrySent.at(
                id,
                format!(
                    "{id} sent entries {first} to {last} to {to}, although the group has skipped \
                     entry {index}"
                )
                .about(&[&id, &to, &first, index]),
            )
        }
        _ => Ok(()),
    }
}

/// Reports that leader `n` agreed to skip the entry at `index`, which `peer` has applied.
pub(crate) fn accepted(cluster: &impl Cluster, n: usize, index: LogIndex, peer: NodeId) -> Check {
    let id = cluster.node(n).id;
    Defect::AppliedEntrySkipped.at(
        id,
        format!("{id} agreed to skip entry {index}, although it knows that {peer} has applied it")
            .about(&[&id, &peer, &index]),
    )
}
