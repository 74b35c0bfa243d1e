//! The part of the group of all hosts in the catalogue: showing whether it has begun, and serving operators.

use raft_core::Role;

use super::{Groups, catalogue_reports::Survey};
use crate::{
    engine::{catalogue::Change, group::Group, host::connections::peers::Peers},
    replicated::HOSTS_VERSION,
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
        | CatalogueCommand::CheckRemoval(_) => return None,
    })
}

/// Returns whether the entries that `main` has applied include the start of the catalogue.
pub(in crate::engine::host) fn has_begun(main: &mut dyn Group) -> bool {
    main.cluster_version() >= HOSTS_VERSION
}

/// Returns whether `main` has caught up with a cluster that was created without a catalogue.
pub(in crate::engine::host) fn is_missing(main: &mut dyn Group, has_address_book: bool) -> bool {
    // A new cluster raises its version before it replicates its first address book.
    let node = main.node();
    let has_caught_up = node.term_at(node.applied()) == Some(node.term());
    has_caught_up && has_address_book && !has_begun(main)
}

pub(in crate::engine::host) fn on_command(
    command: &CatalogueCommand,
    groups: &mut Groups,
    peers: &Peers,
) -> CommandReply {
    let Groups { main, named: Some(groups) } = groups else { return CommandReply::NoCatalogue };
    let survey = Survey { node: main.node(), peers };
    let node = survey.node;
    let is_current = node.term_at(node.applied()) == Some(node.term());
    if node.role() != Role::Leader || !is_current {
        return CommandReply::NotYet("the hosts have no leader that has caught up".into());
    } else if let Some(reason) = survey.why_incomplete(groups, command) {
        return CommandReply::NotYet(reason);
    }

    let reply = groups.read_catalogue(|catalogue| match command {
        CatalogueCommand::List(after) => survey.page(catalogue, *after),
        CatalogueCommand::Describe(name)
        | CatalogueCommand::Delete(name, _)
        | CatalogueCommand::Invite { name, .. }
        | CatalogueCommand::Evict { name, .. } => {
            let row = catalogue.row(group_id(name)).filter(|row| row.name == *name);
            CommandReply::Groups(row.map(|row| survey.describe(row)).into_iter().collect(), None)
        }
        CatalogueCommand::CheckRemoval(host) => {
            survey.objection(catalogue, *host).map_or(CommandReply::Begun, CommandReply::Declined)
        }
    });

    if let Some((name, change)) = change_of(command)
        && reply.is_some()
    {
        groups.submit(group_id(name), change);
    }
    reply.unwrap_or_else(|| CommandReply::NotYet("the catalogue is still being started".into()))
}
