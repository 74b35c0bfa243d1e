//! `recovery-possible`: an operator can always build a working group from intact disks.

use crate::oracle::{About, Check, Cluster, Defect};

/// Reports that no second plan could be made while the first, which keeps the log of node `n`, had
/// reached only some disks.
pub(crate) fn replan_failed(cluster: &impl Cluster, n: usize, why: &str) -> Check {
    let id = cluster.node(n).id;
    let last = cluster.node(n).disk.last();
    Defect::RecoveryNotRepeatable.at(
        id,
        format!("{why}: the first plan keeps the log of {id}, which ends at {last}")
            .about(&[&id, &last]),
    )
}

/// Reports that a copy of the disk of node `n` did not work as a group of its own.
pub(crate) fn fork_failed(cluster: &impl Cluster, n: usize, why: &str) -> Check {
    let id = cluster.node(n).id;
    let applied = cluster.node(n).machine.applied();
    let details =
        format!("it must reach the state that {id} has at index {applied}").about(&[&id, &applied]);
    Defect::ForkFailed.ending_in(why, id, details)
}
