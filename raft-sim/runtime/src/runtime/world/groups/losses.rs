//! Which losses of replicas a named group tolerates, and the end of a group that has lost too many.

use raft_core::{Configuration, Node, NodeId};

use super::{
    super::{World, host_of, view::ClusterView},
    CHOOSE_CHANGE, Group, GroupView, Groups,
    changes::{Deletion, Stage},
};
use crate::{
    oracle::{About, InGroup},
    runtime::Application,
    units::Ns,
};

impl Groups {
    /// Records that `host` has lost the data of all its replicas.
    pub(in crate::runtime::world) fn forget_disk(&mut self, host: usize) {
        for group in &mut self.all {
            let place = &mut group.places[host];
            group.has_lost_replica |= place.replica.take().is_some();
            place.is_broken = false;

            // An empty host outside the cluster has nothing to delete, and never learns of a deletion.
            if place.leftover.is_some() && !self.pool.hosts.contains(&host) {
                place.clear();
            }
        }
    }
}

impl GroupView<'_> {
    /// Returns whether the group is serving with all voters intact, and keeps a majority without `host`.
    pub(super) fn tolerates_loss(&self, host: usize) -> bool {
        let group = self.group;
        let voters = &group.layout.voters;
        let Some((_, leader)) = self.leader() else { return false };
        let configuration = leader.configuration_in_force_ref();
        let is_intact = |other: &usize| {
            self.node(*other).is_some_and(|node| {
                let incarnation = node.status().incarnation;
                node.configuration_index() == leader.configuration_index()
                    && node.configuration_index() <= node.commit()
                    && configuration.incarnation(node.id()) == incarnation
                    && !group.doomed.contains(&incarnation)
            })
        };

        let is_whole = group.stage == Stage::Serving
            && voters.iter().all(is_intact)
            && configuration.voters().len() == voters.len();
        is_whole && (voters.len() >= 3 || !voters.contains(&host))
    }

    /// Returns whether the intact replicas lack a quorum of a configuration that may be in effect, and
    /// cannot elect a leader that overwrites it.
    pub(super) fn is_lost(&self) -> bool {
        let group = self.group;
        let Some((oldest, committed)) = &group.committed else {
            // The catalogue may list initial members that were lost before they began.
            return group.has_lost_replica || group.places.iter().any(|place| place.is_broken);
        };

        let nodes = (0..self.servers.len()).filter_map(|host| self.node(host));
        let newer = nodes.filter(|node| node.configuration_index() > *oldest);
        let mut configurations =
            newer.map(|node| node.configuration_in_force_ref()).chain([committed]);
        let has_every_quorum =
            configurations.all(|configuration| self.has_intact_quorum(configuration, |_| true));

        let lacks_newer =
            |node: Option<&Node>| node.is_some_and(|node| node.configuration_index() == *oldest);
        !has_every_quorum && !self.has_intact_quorum(committed, lacks_newer)
    }

    /// Returns whether the intact replicas whose running node `counts` are a quorum of `configuration`.
    fn has_intact_quorum(
        &self,
        configuration: &Configuration,
        counts: impl Fn(Option<&Node>) -> bool,
    ) -> bool {
        let group = self.group;
        let node_of = |id: NodeId| self.node(host_of(id));
        let is_intact = |id: &&NodeId| {
            let place = &group.places[host_of(**id)];
            let listed = configuration.incarnation(**id);
            let may_be_deleted = group.doomed.contains(&listed) && node_of(**id).is_none();
            place.replica.is_some_and(|replica| replica.incarnation == listed)
                && !place.is_broken
                && !may_be_deleted
                && counts(node_of(**id))
        };

        [configuration.voters(), configuration.outgoing()].into_iter().all(|voters| {
            voters.is_empty() || 2 * voters.iter().filter(is_intact).count() > voters.len()
        })
    }
}

impl Group {
    /// Records whether an inspection at `now` has found the group without its quorum. Returns for how
    /// long that has been so, unless the group is being deleted.
    fn track_loss(&mut self, is_lost: bool, now: Ns) -> Option<Ns> {
        if !is_lost || self.stage.is_deletion() {
            self.lost_since = None;
            return None;
        }

        Some(now - *self.lost_since.get_or_insert(now))
    }
}

impl ClusterView<'_> {
    /// Returns whether this run lets the groups lose their replicas on `host` now.
    pub(in crate::runtime::world) fn may_groups_lose(&self, host: usize) -> bool {
        let mut groups = 0..self.groups.all.len();
        self.groups.may_lose_quorums || groups.all(|group| self.group(group).tolerates_loss(host))
    }
}

impl<A: Application> World<'_, A> {
    /// Returns for how long the inspections have found the group without its quorum, unless it has one or
    /// is being deleted.
    pub(in crate::runtime::world) fn track_loss(&mut self, index: usize) -> Option<Ns> {
        let now = self.now();
        let is_lost = self.group(index).is_lost();
        self.groups.all[index].track_loss(is_lost, now)
    }

    pub(in crate::runtime::world) fn delete_lost_group(&mut self, index: usize) {
        let name = self.groups.all[index].name.clone();
        self.begin_event("operator", self.operator());
        self.note(|| {
            format!("group {name} has lost its quorum for good").about(&[&InGroup(&name)])
        });

        let word = self.fates.choose(CHOOSE_CHANGE, self.now(), 3);
        self.begin_deletion(index, Deletion::of(word));
    }
}
