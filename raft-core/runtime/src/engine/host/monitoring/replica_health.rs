//! The health and status of one replica.

use raft_core::{Lifecycle, Membership, Node, Role, Stall};

use crate::{FailedEntry, Health, NodeStatus, engine::group::Group};

/// The lag at which a follower is no longer ready, in maximum election timeouts.
const LAG_TIMEOUTS: u64 = 2;

/// Returns whether `node` lags, and has not caught up since it started.
pub(in crate::engine::host) fn is_starting_behind(node: &Node) -> bool {
    node.lag_ns() == u64::MAX
}

/// The lag is a time, because a number of entries says little about the wait for them. An overload of all
/// members leaves the leader ready.
fn is_catching_up(node: &Node) -> bool {
    match node.role() {
        Role::Leader => node.term_at(node.applied()) != Some(node.term()),
        _ => node.lag_ns() > node.options().election_max_ns.saturating_mul(LAG_TIMEOUTS),
    }
}

pub(in crate::engine::host) fn health_of(group: &dyn Group, is_disk_low: bool) -> Health {
    let node = group.node();
    let status = node.status();
    let health = status.health();
    let is_machine_stalled = status.stall == Some(Stall::Machine);
    let is_in_upkeep =
        status.installing_since.is_some() || is_machine_stalled && group.is_in_upkeep();

    if node.lifecycle() != Lifecycle::Running || node.apply_halted().is_some() {
        Health::Failed
    } else if !node.configuration_in_force_ref().is_member(node.id())
        || node.membership() == Membership::Removed
    {
        Health::NotMember
    } else if status.stall == Some(Stall::Disk) || is_machine_stalled && !is_in_upkeep {
        Health::Stalled
    } else if group.comparer().alarm().distrusts_own_state(node) {
        Health::Diverged
    } else if health.stale || status.leader.is_none() {
        Health::NoLeader
    } else if is_catching_up(node) || is_in_upkeep {
        Health::CatchingUp
    } else if is_disk_low {
        Health::DiskLow
    } else {
        Health::Ready
    }
}

pub(in crate::engine::host) fn status_of(group: &dyn Group, is_disk_low: bool) -> NodeStatus {
    let status = group.node().status();
    let low = if is_disk_low { ", takes no writes: its disk is nearly full" } else { "" };
    let failed_entry = status
        .apply_halted
        .and_then(|halt| Some(FailedEntry { index: halt.index, digest: halt.digest? }));
    let difference = group.comparer().alarm().describe(group.node());
    let difference = difference.map_or_else(String::new, |difference| format!("; {difference}"));

    NodeStatus {
        role: status.role,
        term: status.term,
        summary: format!("{status}{low}{difference}"),
        health: Some(health_of(group, is_disk_low)),
        applied: Some(status.applied),
        version: Some(group.version()),
        failed_entry,
        damage: None,
    }
}
