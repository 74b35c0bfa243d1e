//! The part of the group of all hosts in the catalogue: raising its version, and serving operators.

use raft_core::Role;

use super::{Groups, catalogue_orders::Step, catalogue_reports::Survey};
use crate::{
    engine::{
        catalogue::{Catalogue, Change},
        host::connections::peers::Peers,
    },
    replicated::{CATALOGUE_VERSION, HOSTS_VERSION},
    request::command::{CatalogueCommand, CommandReply},
    store::group_id,
};

/// Returns the change that `command` asks for, with the name of its group.
fn change_of(command: &CatalogueCommand) -> Option<(&str, Change)> {
    Some(match *command {
        CatalogueCommand::Delete(ref name, generation) => (name, Change::Delete(generation)),
        CatalogueCommand::Invite { ref name, generation, from, to } => {
            (name, Change::Invite { generation, from, to })
        }
        CatalogueCommand::Evict { ref name, generation, host } => {
            (name, Change::Evict { generation, host })
        }
        CatalogueCommand::List(_)
        | CatalogueCommand::Describe(_)
        | CatalogueCommand::CheckRemoval(_)
        | CatalogueCommand::Create { .. }
        | CatalogueCommand::Prefer { .. }
        | CatalogueCommand::Find(_) => return None,
    })
}

/// Returns the application version that the group of all hosts lacks, and that every host can run.
pub(in crate::engine::host) fn needed_version(
    groups: &mut Groups,
    has_address_book: bool,
) -> Option<u32> {
    let version = groups.main.group.cluster_version();
    if version >= HOSTS_VERSION {
        return None;
    }

    // A new cluster raises its version before it replicates its first address book.
    let node = groups.main.node();
    if !has_address_book || node.term_at(node.applied()) != Some(node.term()) {
        return None;
    } else if version < CATALOGUE_VERSION {
        return Some(CATALOGUE_VERSION);
    }

    // Only the leader knows of every host that has been added.
    let is_upgraded = groups.named()?.shared.common_version >= Some(HOSTS_VERSION);
    (is_upgraded && node.role() == Role::Leader).then_some(HOSTS_VERSION)
}

pub(in crate::engine::host) fn on_command(
    command: &CatalogueCommand,
    groups: &mut Groups,
    peers: &Peers,
) -> Step {
    let not_yet = |reason: &str| (CommandReply::NotYet(reason.into()), None);
    let version = groups.main.group.cluster_version();
    let Groups { main, named: Some(groups) } = groups else {
        return (CommandReply::NoCatalogue, None);
    };
    let survey = Survey { node: main.node(), peers };
    let node = survey.node;

    let is_current = node.term_at(node.applied()) == Some(node.term());
    if node.role() != Role::Leader || !is_current {
        return not_yet("the hosts have no leader that has caught up");
    } else if let Some(reason) = survey.why_incomplete(groups, command) {
        return not_yet(&reason);
    } else if command.needs_newest_version() && version < HOSTS_VERSION {
        return not_yet(
            "some hosts may still run 0.2.0; upgrade and start all hosts, or remove them",
        );
    }

    let Some(step) = groups.read_catalogue(|catalogue| survey.respond(catalogue, command)) else {
        return not_yet("the catalogue is still being started");
    };
    if let Some((name, change)) = change_of(command) {
        groups.submit(group_id(name), change);
    }
    step
}

impl Survey<'_> {
    fn respond(&self, catalogue: &Catalogue, command: &CatalogueCommand) -> Step {
        let row = |name: &str| catalogue.row(group_id(name)).filter(|row| row.name == name);
        let reply = match command {
            CatalogueCommand::Create { name, members, idles } => {
                return self.create(catalogue, name, members.as_deref(), *idles);
            }
            CatalogueCommand::Prefer { hosts, after } => {
                return self.prefer(catalogue, hosts, *after);
            }

            CatalogueCommand::List(after) => self.page(catalogue, *after),
            CatalogueCommand::Describe(name)
            | CatalogueCommand::Delete(name, _)
            | CatalogueCommand::Invite { name, .. }
            | CatalogueCommand::Evict { name, .. } => CommandReply::Groups(
                row(name).map(|row| self.describe(row)).into_iter().collect(),
                None,
            ),
            CatalogueCommand::CheckRemoval(host) => {
                self.objection(catalogue, *host).map_or(CommandReply::Begun, CommandReply::Declined)
            }
            CatalogueCommand::Find(name)
                if row(name).is_some_and(|row| !row.is_being_deleted()) =>
            {
                CommandReply::Found
            }
            CatalogueCommand::Find(_) => {
                let mut hosts = self.node.configuration_in_force_ref().members();
                hosts.retain(|host| !self.is_down(*host));
                CommandReply::Absent(hosts)
            }
        };
        (reply, None)
    }
}
