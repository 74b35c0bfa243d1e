//! How the leader of the hosts carries out an operator's order to create a group or to prefer hosts.
//!
//! The operator repeats an order until the catalogue shows its effect, so each step follows from the catalogue.

use raft_core::{GroupId, LogIndex, NodeId};

use super::catalogue_reports::Survey;
use crate::{
    engine::catalogue::{Catalogue, Phase, Placement, Row, Update},
    request::{
        command::CommandReply,
        group::{GROUPS_MAX, check_members, check_name},
    },
    schema,
    store::group_id,
};

/// The number of voters of a group whose members the caller has not listed.
const VOTERS: usize = 3;

/// The reply to an order, and the entry that the leader is to propose for it.
pub(in crate::engine::host) type Step = (CommandReply, Option<Update>);

fn propose(update: Update) -> Step {
    (CommandReply::NotYet("the hosts have not committed the request".into()), Some(update))
}

impl Survey<'_> {
    pub(super) fn create(
        &self,
        catalogue: &Catalogue,
        name: &str,
        members: Option<&[NodeId]>,
        idles: bool,
    ) -> Step {
        let id = group_id(name);
        let row = catalogue.row(id).filter(|row| !row.has_ended());
        if let Some(reason) = self.objection_to_creation(catalogue, row, name, members) {
            return (CommandReply::Declined(reason), None);
        }

        let placement = Placement {
            members: members.map_or_else(|| self.choose_hosts(id), <[_]>::to_vec),
            first: members.and_then(|members| members.first().copied()),
            idles,
        };
        let reply = match row {
            Some(row) => self.progress(row, &placement),
            None => None,
        };
        reply.map_or_else(
            || propose(Update::Place { id, name: name.into(), placement }),
            |reply| (reply, None),
        )
    }

    fn objection_to_creation(
        &self,
        catalogue: &Catalogue,
        row: Option<&Row>,
        name: &str,
        members: Option<&[NodeId]>,
    ) -> Option<String> {
        let checked = check_name(name).and(members.map_or(Ok(()), |all| check_members(name, all)));
        if let Err(error) = checked {
            return Some(error.to_string());
        }

        match row {
            Some(row) if row.name != name => {
                Some(format!("the groups `{name}` and `{}` have the same id; rename one", row.name))
            }
            Some(row) if row.is_live() => None,
            None if catalogue.rows().len() >= GROUPS_MAX => {
                Some(format!("the cluster has {GROUPS_MAX} groups, which is the limit"))
            }
            _ => self.objection_to_hosts(members?),
        }
    }

    fn objection_to_hosts(&self, hosts: &[NodeId]) -> Option<String> {
        let members = self.node.configuration_in_force_ref();
        let unknown = hosts.iter().find(|host| !members.is_member(**host))?;
        Some(format!("{unknown} is not a host of this cluster; check the id, or add that host"))
    }

    /// Returns the hosts for the group `id`, of which as many as possible are running.
    ///
    /// Each group ranks the hosts by a hash. That spreads the replicas without a count of each host's load,
    /// which would lag when many groups are created together.
    fn choose_hosts(&self, id: GroupId) -> Vec<NodeId> {
        let configuration = self.node.configuration_in_force_ref();
        let mut hosts = configuration.members();
        hosts.retain(|host| !configuration.is_witness(*host)); // A witness has no catalogue.
        hosts.sort_by_cached_key(|host| (!self.is_running(*host), schema::digest(&(id, host))));
        hosts.truncate(VOTERS);
        hosts.sort_unstable();
        hosts
    }

    /// Reports how far the group of `row` is, or returns `None` if the row needs the placement `wanted`.
    fn progress(&self, row: &Row, wanted: &Placement) -> Option<CommandReply> {
        let reason = match &row.phase {
            Phase::Live { .. } => {
                let is_done = row.placement.is_some() && row.voters_without_replica().is_empty();
                return is_done.then(|| CommandReply::Groups(vec![self.describe(row)], None));
            }
            Phase::Deleted => {
                let host = row.holders.keys().next()?;
                format!("the deleted group is still on {host}; start or remove that host")
            }
            Phase::Creating(plans) => {
                let members = &row.placement.as_ref()?.members;
                let running = || members.iter().filter(|host| self.is_running(**host));
                let has_majority = 2 * running().count() > members.len();

                match running().find(|host| !plans.contains_key(host)) {
                    _ if !has_majority && *members != wanted.members => return None,
                    _ if !has_majority => "most of the group's hosts are down".into(),
                    Some(host) => format!(
                        "{host} has not opened the group; check that it has \
                         `Config::group_machines`, and read its log"
                    ),
                    None => "the group's hosts do not agree yet; their logs have the reason".into(),
                }
            }
        };
        Some(CommandReply::NotYet(reason))
    }

    pub(super) fn prefer(&self, catalogue: &Catalogue, hosts: &[NodeId], after: LogIndex) -> Step {
        let mut hosts = hosts.to_vec();
        hosts.sort_unstable();
        hosts.dedup();

        let preference = catalogue.preference();
        if preference.index > after && preference.hosts == hosts {
            (CommandReply::Begun, None)
        } else if let Some(reason) = self.objection_to_hosts(&hosts) {
            (CommandReply::Declined(reason), None)
        } else {
            propose(Update::Prefer(hosts))
        }
    }
}
