//! Checks the state in which a group goes idle.

use raft_core::{LogPosition, Node, Role};

use super::{super::World, GroupView, RunningReplica, changes::Stage};
use crate::{
    oracle::{About, Checked, InGroup, groups},
    runtime::Application,
    units::Ns,
};

/// A replica as of its host's last turn.
#[derive(Clone, Copy)]
pub(super) struct Observed {
    last: LogPosition,
    is_idle: bool,
    running_since: Ns,
    /// When the replica last woke or changed its log. A leader's offer to go idle is newer.
    active_at: Ns,
}

impl GroupView<'_> {
    /// Describes the replicas of the group.
    pub(super) fn describe(&self) -> String {
        let group = self.group;
        let describe = |host: usize| {
            let id = self.servers[host].id;
            let is_deleted = group.places[host].leftover.is_some();
            let deleted = if is_deleted { ", in a deleted generation" } else { "" };
            match self.any_replica(host) {
                Some(RunningReplica { node, is_idle }) => {
                    let activity = if is_idle { "idle" } else { "awake" };
                    Some(format!("{}, {activity}{deleted}", node.status()))
                }
                None if is_deleted || group.layout.has_member(host) => {
                    Some(format!("{id} has no running replica{deleted}"))
                }
                None => None,
            }
        };

        let replicas: Vec<_> = (0..self.servers.len()).filter_map(describe).collect();
        let stage = match group.stage {
            Stage::Serving => "",
            Stage::AddingLearner(_) => ", which is to get a learner",
            Stage::Joining { .. } | Stage::Removing(_) | Stage::Clearing(_) => ", which is moving",
            Stage::Closing(_) | Stage::Deleting(_) => ", which is being deleted",
        };
        format!("group {}{stage}: {}", group.name, replicas.join("; "))
    }

    /// Checks the state in which the `leader` on `host` has gone idle.
    fn check_idle_leader(&self, host: usize, leader: Observed) -> Option<Checked> {
        let engine = self.processes.engine(host)?;
        let node = self.node(host)?;
        let group = self.group;

        // A replica that was opened after the offer may have responded that it is absent.
        let is_live = |other: usize, member: &Node| {
            node.configuration_in_force_ref().is_member(member.id())
                && engine.is_host_alive(member.id())
                && group.places[other]
                    .observed
                    .is_some_and(|observed| observed.running_since < leader.active_at)
        };
        let live = group.layout.members().into_iter().filter_map(|other| {
            let member = self.node(other)?;
            is_live(other, member).then_some(member)
        });
        Some(groups::check_idling(&group.name, node, live))
    }

    /// Returns whether the operator has nothing left to do for the group, and all its members have
    /// their roles, have applied everything and are idle.
    pub(super) fn is_at_rest(&self) -> bool {
        let group = self.group;
        let Some((_, leader)) = self.leader() else { return false };
        let configuration = leader.configuration_in_force_ref();
        let members = group.layout.members();
        let is_at_rest = |host: &usize| {
            self.replica(*host).is_some_and(|RunningReplica { node, is_idle }| {
                is_idle
                    && node.applied() == leader.last().index
                    && configuration.incarnation(node.id()) == node.status().incarnation
                    && configuration.is_voter(node.id()) == group.layout.voters.contains(host)
            })
        };

        group.stage == Stage::Serving
            && group.places.iter().all(|place| place.leftover.is_none())
            && configuration.members().len() == members.len()
            && members.iter().all(is_at_rest)
    }
}

impl<A: Application> World<'_, A> {
    /// Checks the replica on `host` if it leads and has just gone idle.
    pub(super) fn observe_idling(&mut self, group: usize, host: usize) {
        let now = self.now();
        let Some(RunningReplica { node, is_idle }) = self.group(group).replica(host) else {
            self.groups.all[group].places[host].observed = None;
            return;
        };
        let id = node.id();
        let last = node.last();
        let is_leader = node.role() == Role::Leader;

        let mut observed = Observed { last, is_idle, running_since: now, active_at: now };
        let earlier = self.groups.all[group].places[host].observed;
        if let Some(earlier) = earlier {
            observed.running_since = earlier.running_since;
            let has_woken = earlier.is_idle && !is_idle;
            if earlier.last == last && !has_woken {
                observed.active_at = earlier.active_at;
            }
        }
        self.groups.all[group].places[host].observed = Some(observed);

        let has_gone_idle = is_leader && is_idle && earlier.is_some_and(|earlier| !earlier.is_idle);
        if has_gone_idle && let Some(checked) = self.group(group).check_idle_leader(host, observed)
        {
            let name = self.groups.all[group].name.clone();
            self.note(|| {
                format!("group {name} goes idle under {id}").about(&[&id, &InGroup(&name)])
            });
            self.record(checked);
        }
    }
}
