//! `sole-voter-elects`: the only voter of a group does not wait for another leader.

use raft_core::{Membership, Role};

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState},
    schedule::strike::Demand,
    units::time,
};

/// Checks that node `n`, after starting as the only voter, campaigns as soon as its persisted
/// promise not to elect another leader has expired.
pub(crate) fn on_started(cluster: &impl Cluster, n: usize) -> Check {
    let NodeState { id, view, disk, .. } = cluster.node(n);
    let alone = view.voters == [id] && view.outgoing.is_empty();
    if !alone
        || view.role != Role::Follower
        || !cluster.demands(Demand::Promptness)
        || !cluster.can_vote(n)
    {
        return Ok(());
    }

    let promise = disk.hard.promise;
    let eligible = cluster
        .status(n)
        .is_some_and(|status| status.running && status.membership == Membership::Voter);
    let wait = cluster.next_timer(n).map(|at| at.saturating_sub(cluster.local_time(n)));
    if !eligible || wait.is_some_and(|wait| wait <= promise) {
        return Ok(());
    }

    let wait = wait.map_or_else(|| "forever".to_owned(), time);
    Defect::SoleVoterWaits.at(
        id,
        format!(
            "{id} is the only voter and waits {wait} before an election, although its vote promise \
             lasts only {}",
            time(promise)
        )
        .about(&[&id]),
    )
}
