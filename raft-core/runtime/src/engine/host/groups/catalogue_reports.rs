//! The reports that the leader of the hosts gives operators about the groups in the catalogue.

use std::ops::Bound;

use raft_core::{GroupId, Node, NodeId};

use crate::{
    GroupInfo, GroupPhase,
    engine::{
        catalogue::{Catalogue, Holder, Phase, Row},
        host::{NamedGroups, connections::peers::Peers},
    },
    request::command::{CatalogueCommand, CommandReply},
};

/// The size at which a page of the list of groups ends, in bytes of names and members.
const PAGE_BYTES_MAX: usize = 16 << 10;
/// The estimated size of a group without its name, and of each member or holder.
const ITEM_BYTES: usize = 16;
/// The most groups that a message names.
const NAMES_MAX: usize = 5;

/// Lists the first few `names` for a message.
pub(super) fn list_names<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let others = names.len().saturating_sub(NAMES_MAX);
    let first: Vec<_> = names.take(NAMES_MAX).map(|name| format!("`{name}`")).collect();
    match others {
        0 => first.join(", "),
        _ => format!("{} and {others} more", first.join(", ")),
    }
}

/// Combines the catalogue with the hosts' membership and their connections.
pub(super) struct Survey<'a> {
    /// This host's node in the group of all hosts.
    pub(super) node: &'a Node,
    pub(super) peers: &'a Peers,
}

impl Survey<'_> {
    /// Returns why the catalogue may still lack groups that `command` concerns.
    pub(super) fn why_incomplete(
        &self,
        groups: &NamedGroups,
        command: &CatalogueCommand,
    ) -> Option<String> {
        let mut hosts = self.node.configuration_in_force_ref().members();
        if let CatalogueCommand::CheckRemoval(host) = command {
            hosts.retain(|member| member == host && self.is_running(*member));
        }
        let host = groups.read_catalogue(|catalogue| {
            hosts.into_iter().find(|host| !catalogue.has_registered(*host))
        })??;
        Some(format!("{host} has not registered its replicas; start that host or remove it"))
    }

    pub(super) fn page(&self, catalogue: &Catalogue, after: Option<GroupId>) -> CommandReply {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut groups = Vec::new();
        let mut bytes = 0;

        for (id, row) in catalogue.rows().range((start, Bound::Unbounded)) {
            groups.push(self.describe(row));
            bytes += row.name.len() + ITEM_BYTES * (1 + row.members.len() + row.holders.len());
            if bytes >= PAGE_BYTES_MAX {
                return CommandReply::Groups(groups, Some(*id));
            }
        }
        CommandReply::Groups(groups, None)
    }

    pub(super) fn describe(&self, row: &Row) -> GroupInfo {
        let members = |is_voter| {
            let seats = row.members.iter().filter(|(_, seat)| seat.is_voter == is_voter);
            seats.map(|(host, _)| *host).collect()
        };
        let can_run = |holder: &Holder| {
            !holder.is_lost && !holder.is_given_up && holder.predecessors.is_empty()
        };
        let is_available = |host: &NodeId| {
            // A running host can delete any replica.
            let holder = row.holders.get(host);
            self.is_running(*host)
                && holder.is_some_and(|holder| holder.is_doomed || can_run(holder))
        };

        // A former member that has left the cluster too is of no concern to an operator.
        let mut hosts: Vec<_> = row.holders.keys().copied().collect();
        hosts.retain(|host| {
            row.needs(*host) || self.node.configuration_in_force_ref().is_member(*host)
        });
        hosts.retain(|host| !row.has_lost_former_member(*host));

        let mut unavailable: Vec<_> = row.members.keys().chain(&hosts).copied().collect();
        unavailable.retain(|host| !is_available(host));
        unavailable.extend(&row.awaited);
        unavailable.sort_unstable();
        unavailable.dedup();

        let claimants = row.holders.iter().filter(|(_, holder)| holder.claim.is_some());
        let mut joining = row.awaited.clone();
        joining.extend(claimants.map(|(host, _)| *host));

        GroupInfo {
            name: row.name.clone(),
            generation: row.generation.0,
            phase: match row.phase {
                Phase::Creating(_) if row.is_reserved() => GroupPhase::Restoring,
                Phase::Creating(_) if row.is_being_deleted() => GroupPhase::Deleting,
                Phase::Creating(_) => GroupPhase::Creating,
                Phase::Live { .. } => GroupPhase::Live,
                Phase::Deleted => GroupPhase::Deleting,
            },
            voters: members(true),
            learners: members(false),
            hosts,
            joining: joining.into_iter().collect(),
            unavailable,
            is_split: row.is_split,
            moves: row
                .holders
                .iter()
                .filter_map(|(new, holder)| Some((holder.replaces?, *new)))
                .collect(),
        }
    }

    /// Returns whether the member `host` is this host or is connected to it, with its own disk.
    pub(super) fn is_running(&self, host: NodeId) -> bool {
        host == self.node.id() || self.running_disk_is_listed(host) == Some(true)
    }

    /// Returns whether `host` is a member that does not run, as far as this host has tried to find out.
    pub(super) fn is_down(&self, host: NodeId) -> bool {
        self.node.configuration_in_force_ref().is_member(host)
            && !self.is_running(host)
            && !self.peers.awaits_first_dial(host)
    }

    /// Returns whether the cluster lists the disk with which `host` runs, or `None` if it is down.
    fn running_disk_is_listed(&self, host: NodeId) -> Option<bool> {
        let greeting = self.peers.greeting(host)?;
        let listed = self.node.configuration_in_force_ref().incarnation(host);
        Some(greeting.hello.disks.get(&host) == Some(&listed))
    }

    /// Returns why the removal of `host` from the cluster would harm its groups.
    pub(super) fn objection(&self, catalogue: &Catalogue, host: NodeId) -> Option<String> {
        let hosts = self.node.configuration_in_force_ref();
        // A host that runs with another disk has already lost its replicas.
        if !hosts.is_member(host) || self.running_disk_is_listed(host) == Some(false) {
            return None;
        }

        let keeps_quorum = |row: &Row| {
            let voters = || row.members.iter().filter(|(_, seat)| seat.is_voter);
            let has_data = |voter: &NodeId| {
                hosts.is_member(*voter) && row.holders.get(voter).is_some_and(Holder::is_intact)
            };
            let remaining = voters().filter(|(voter, _)| **voter != host && has_data(voter));
            2 * remaining.count() > voters().count()
        };
        let is_running = self.is_running(host);
        let is_harmed = |row: &&Row| row.needs(host) && (is_running || !keeps_quorum(row));
        let harmed: Vec<_> = catalogue.rows().values().filter(is_harmed).collect();
        if harmed.is_empty() {
            return None;
        }

        let names = list_names(harmed.iter().map(|row| row.name.as_str()));
        Some(if is_running {
            format!(
                "{host} is a member of the groups {names}; drain it first, or stop it if \
                 it is to be replaced"
            )
        } else {
            format!(
                "the groups {names} have no quorum without {host}; start it again or delete those \
                 groups. If its disk is lost, remove it with `Admin::change` and `force`"
            )
        })
    }
}
