//! `skip-safety`: a command is either skipped by every state machine or applied by every one.

use raft_core::{LogIndex, NodeId};

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::{MessageKind, MessageLabel},
    schedule::strike::Demand,
};

/// Leader `n` must not replicate a command that it has skipped, because the follower would apply
/// the command before it learns of the skip.
pub(crate) fn on_sent(c: &impl Cluster, n: usize, to: usize, label: &MessageLabel) -> Check {
    if label.kind != MessageKind::APPEND || !c.demands(Demand::Portions) {
        return Ok(());
    }
    let node = c.node(n);
    let (id, first, last) = (node.id, label.first, label.last);
    let skipped = first..=last.min(node.machine.applied());
    match c.poisoned().iter().find(|index| skipped.contains(index)) {
        Some(index) if !node.faults.machine_failed && !c.majority_lost() => {
            let to = c.node(to).id;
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

pub(crate) fn accepted(c: &impl Cluster, n: usize, index: LogIndex, peer: NodeId) -> Check {
    let id = c.node(n).id;
    Defect::AppliedEntrySkipped.at(
        id,
        format!("{id} agreed to skip entry {index}, although it knows that {peer} has applied it")
            .about(&[&id, &peer, &index]),
    )
}
