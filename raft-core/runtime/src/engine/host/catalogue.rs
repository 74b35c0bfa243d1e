//! The part of the group of all hosts in the catalogue: replicating it, and serving operators.

use raft_core::{Instant, NodeId, Role};

use super::{Host, groups::Mode, proposals::Subject, survey::Survey};
use crate::{
    engine::{
        catalogue::{Batch, Catalogue, Change, Update},
        network::Network,
    },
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

impl Host {
    /// Returns what the entries that this host has applied show about the catalogue.
    fn observe_mode(&mut self) -> Mode {
        if self.group.cluster_version() >= HOSTS_VERSION {
            return Mode::Stale;
        }

        // A new cluster raises its version before it replicates its first address book.
        let node = self.group.node();
        let has_caught_up = node.term_at(node.applied()) == Some(node.term());
        let is_old = has_caught_up && !self.addresses.replicated().is_empty();
        if is_old { Mode::Legacy } else { Mode::Unknown }
    }

    /// Passes the news of the catalogue to the named groups.
    pub(super) fn read_catalogue(&mut self, now: Instant, network: &mut Network) {
        let mode = self.observe_mode();
        self.catch_up_with_catalogue(now, network, mode);
    }

    /// Returns whether this host replicates a catalogue that every connected host could follow.
    pub(super) fn can_begin_catalogue(&self) -> bool {
        let is_upgraded = |node| {
            let extension = self.peers.greeting(node).and_then(|it| it.extension.as_ref());
            extension.is_some_and(|extension| !extension.schema.is_empty())
        };
        self.groups().is_some_and(|groups| groups.supports_catalogue())
            && self.peers.connected().all(|(node, _)| is_upgraded(node))
    }

    pub(super) fn propose_update(&mut self, now: Instant, update: &Update) -> bool {
        let command = postcard::to_allocvec(update).unwrap_or_default();
        self.group.propose_command(now, command.into())
    }

    /// On the leader, proposes the batch of the host `from`. That host repeats it if it is lost.
    pub(super) fn on_batch(&mut self, now: Instant, from: NodeId, batch: Batch) {
        let hosts = self.node().configuration_in_force_ref().members();
        let is_current = |catalogue: &Catalogue| catalogue.latest_batch(from) != batch.id;
        let is_wanted = self.groups().and_then(|it| it.read_catalogue(is_current)) == Some(true);

        let is_valid = batch.host == from && hosts.contains(&from);
        let subject = Subject::Batch(from);
        if is_wanted
            && is_valid
            && !self.proposals.is_pending(subject, self.node())
            && self.propose_update(now, &Update::Batch { batch, hosts })
        {
            self.proposals.record(subject, self.group.node());
        }
    }

    pub(super) fn on_catalogue_command(&mut self, command: &CatalogueCommand) -> CommandReply {
        let node = self.group.node();
        let is_current = node.term_at(node.applied()) == Some(node.term());
        let groups = self.groups().filter(|it| it.supports_catalogue());
        let Some(groups) = groups else { return CommandReply::NoCatalogue };
        let survey = Survey { node, peers: &self.peers };
        if node.role() != Role::Leader || !is_current {
            return CommandReply::NotYet("the hosts have no leader that has caught up".into());
        } else if let Some(why) = survey.why_incomplete(groups, command) {
            return CommandReply::NotYet(why);
        }

        let reply = groups.read_catalogue(|catalogue| match command {
            CatalogueCommand::List(after) => survey.page(catalogue, *after),
            CatalogueCommand::Describe(name)
            | CatalogueCommand::Delete(name, _)
            | CatalogueCommand::Invite { name, .. }
            | CatalogueCommand::Evict { name, .. } => {
                let row = catalogue.row(group_id(name)).filter(|row| row.name == *name);
                CommandReply::Groups(
                    row.map(|row| survey.describe(row)).into_iter().collect(),
                    None,
                )
            }
            CatalogueCommand::CheckRemoval(host) => survey
                .objection(catalogue, *host)
                .map_or(CommandReply::Begun, CommandReply::Declined),
        });

        if let Some((name, change)) = change_of(command).filter(|_| reply.is_some())
            && let Some(groups) = self.groups_mut()
        {
            groups.submit(group_id(name), change);
        }
        reply.unwrap_or(CommandReply::NoCatalogue)
    }
}
