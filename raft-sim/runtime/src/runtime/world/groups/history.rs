//! Checks that each generation of a named group has one history, that no replica loses its data without
//! a cause, and that learners stay learners.

use raft_core::{ClusterId, Incarnation, Node, NodeId};

use super::{super::World, Opening, RunningReplica};
use crate::{
    oracle::{About, InGroup, groups},
    runtime::Application,
};

/// The replica that a host has stored.
#[derive(Clone, Copy)]
pub(super) struct KnownReplica {
    pub(super) incarnation: Incarnation,
    has_data: bool,
}

impl KnownReplica {
    fn of(node: &Node) -> Self {
        let has_data = !node.configuration_in_force_ref().is_blank();
        Self { incarnation: node.status().incarnation, has_data }
    }
}

impl<A: Application> World<'_, A> {
    /// Checks the replica on `host` after a turn.
    pub(super) fn observe_history(&mut self, group: usize, host: usize) {
        let Some(opening) = self.group(group).opening(host) else { return };
        let Some(generation) = opening.generation() else { return };
        let Some(RunningReplica { node, .. }) = self.group(group).any_replica(host) else { return };

        let id = node.id();
        let cluster = node.origin().cluster;
        let has_data = !node.configuration_in_force_ref().is_blank();
        let place = &self.groups.all[group].places[host];
        let is_deleted = place.leftover.is_some();

        if !is_deleted && place.observed.is_none() && !self.check_opened_replica(group, host) {
            return;
        }

        let clusters = &self.groups.all[group].clusters;
        if has_data && clusters[generation] != Some(cluster) {
            if clusters.contains(&Some(cluster)) && self.servers[host].may_be_rolled_back() {
                return self.excuse_rollback(id, "it has the replica of a deleted group again");
            }
            self.on_new_history(group, generation, id, cluster);
        }
        if !is_deleted {
            if opening == Opening::Member(self.groups.all[group].generation())
                && let Some(known) = &mut self.groups.all[group].places[host].replica
            {
                known.has_data = has_data;
            }
            self.observe_configuration(group, host);
        }
    }

    /// Handles a replica whose cluster id is new to its generation.
    fn on_new_history(&mut self, index: usize, generation: usize, id: NodeId, cluster: ClusterId) {
        let group = &mut self.groups.all[index];
        let name = group.name.clone();
        let ledger = group.ledger.clone();

        let checked = groups::check_new_history(&name, id, cluster, generation, &group.clusters);
        group.clusters[generation] = Some(cluster);
        self.record(checked);

        if ledger.lock().generation() < generation {
            self.replay_group(index);
            self.note(|| format!("group {name} has been created again").about(&[&InGroup(&name)]));
            ledger.lock().begin_generation(generation);
        }
    }

    /// Compares the replica that `host` has just opened with the one that it had before. Returns
    /// `false` if an undetectable rollback of the disk has ended the run.
    fn check_opened_replica(&mut self, index: usize, host: usize) -> bool {
        let Some(node) = self.group(index).node(host) else { return true };
        let id = node.id();
        let opened = KnownReplica::of(node);
        let group = &mut self.groups.all[index];
        let name = group.name.clone();
        let earlier = group.places[host].replica.replace(opened);

        let is_same = earlier.is_some_and(|earlier| earlier.incarnation == opened.incarnation);
        let other = if is_same { None } else { earlier };
        group.has_lost_replica |= other.is_some();
        let has_vanished = other.is_some_and(|replica| {
            replica.has_data && !group.doomed.contains(&replica.incarnation)
        });
        let has_returned = !is_same && opened.has_data;

        if (has_vanished || has_returned) && self.servers[host].may_be_rolled_back() {
            self.excuse_rollback(id, &format!("group {name} has another replica"));
            return false;
        }
        self.record(groups::check_opening(&name, id, has_vanished));
        true
    }

    /// Records the configuration of the replica on `host` if it is the newest committed one.
    fn observe_configuration(&mut self, index: usize, host: usize) {
        let Some(node) = self.group(index).node(host) else { return };
        let group = &self.groups.all[index];
        let at = node.configuration_index();
        let configuration = node.configuration_in_force_ref();
        let is_newer = group.committed.as_ref().is_none_or(|(newest, _)| *newest < at);
        if !is_newer || at > node.commit() || configuration.is_blank() {
            return;
        }

        let learners = group.layout.learners.iter().map(|host| self.servers[*host].id);
        let checked = groups::check_learners(&group.name, learners, configuration, at);
        self.groups.all[index].committed = Some((at, configuration.clone()));
        self.record(checked);
    }
}
