//! `recovery-possible`: an operator can always build a working group from intact disks.

use crate::oracle::{About, Check, Cluster, Defect};

/// The plan that keeps the log of node `n` has reached only some disks, and no second plan exists.
pub(crate) fn replan_failed(c: &impl Cluster, n: usize, why: &str) -> Check {
    let (id, last) = (c.node(n).id, c.node(n).disk.last());
    Defect::RecoveryNotRepeatable.at(
        id,
        format!("{why}: the first plan keeps the log of {id}, which ends at {last}")
            .about(&[&id, &last]),
    )
}

pub(crate) fn fork_failed(c: &impl Cluster, n: usize, why: &str) -> Check {
    let (id, applied) = (c.node(n).id, c.node(n).machine.applied());
    let details =
        format!("it must reach the state that {id} has at index {applied}").about(&[&id, &applied]);
    Defect::ForkFailed.ending_in(why, id, details)
}
