//! How an initial member offers itself to the catalogue, and bootstraps its group.

use std::collections::BTreeSet;

use raft_core::{Bootstrap, Configuration, Incarnation, Input, NodeId, Term};

use super::{Entrance, names};
use crate::{
    Error, Result,
    engine::{
        Start,
        catalogue::{Catalogue, Change, Phase, Plan, Row},
        host::{
            groups::{Io, catalogue_reports::Survey, member::Member, types::Verdicts},
            lifecycle::leader_proposals::founding,
        },
    },
    replicated::HOSTS_VERSION,
    schema,
    store::Seed,
};

impl Member {
    /// Returns the group that this replica would create.
    pub(in crate::engine::host::groups) fn plan(&self, io: &Io<'_>) -> Plan {
        let row = io.shared.registrar.row(self.id);
        let voters = || io.hosts.configuration_in_force_ref().voters().to_vec();
        let proposed = || Some(row.as_ref()?.members_listed_with(io.hosts.id())?.to_vec());
        let placed = || Some(row.as_ref()?.placement.as_ref()?.members.clone());
        let listed = self.config.members.clone().or_else(placed).or_else(proposed);
        let mut members = listed.unwrap_or_else(voters);
        members.sort_unstable();

        // The reservation may have been deleted since the replica was opened.
        let is_reserved = row.as_ref().is_some_and(Row::is_reserved);
        let seed = self.seed().filter(|seed| is_reserved || !seed.is_archived);
        let settings = self.replica.node().options().settings().encode();
        let compatible = match &self.entrance {
            Entrance::Outside(application) => application.verdicts.compatible(),
            _ => BTreeSet::new(),
        };

        Plan {
            members,
            settings,
            backup_id: seed.map(|seed| seed.backup_id),
            is_explicit: self.config.members.is_some(),
            schema: schema::digest(&self.replica.group.stated_schema().as_ref()),
            compatible,
        }
    }

    pub(super) fn offer_creation(&mut self, row: Option<&Row>, io: &mut Io<'_>) -> Result<()> {
        let me = io.hosts.id();
        let incarnation = self.replica.incarnation();
        let plan = self.plan(io);
        let Entrance::Outside(application) = &self.entrance else { return Ok(()) };
        let obstacle = match self.config.start {
            Start::Bootstrap => obstacle_to_creation(row, &plan, &application.verdicts, io),
            Start::Join => "the group does not exist, and this replica only joins it".into(),
            Start::Wait => {
                self.pause_application();
                return Ok(());
            }
        };

        let is_offered = row.is_some_and(|row| match &row.phase {
            Phase::Creating(plans) => {
                plans.get(&me) == Some(&plan) && row.holder(me, incarnation).is_some()
            }
            _ => false,
        });
        let is_new_round = self.begin_round(&obstacle, io);
        let is_deleted = row.is_some_and(|row| row.phase == Phase::Deleted && !row.has_ended());
        let is_complete = io.shared.registrar.read(Catalogue::is_complete);
        let is_possible = is_complete && !is_deleted;

        if self.config.start != Start::Bootstrap || !plan.members.contains(&me) {
            return Ok(());
        }
        // A repaired host may have set aside the only replica of a group that is older than the catalogue.
        // Withholding its registration would not protect that group, because the repair removes the host
        // for a moment, and the catalogue is then complete without it.
        if plan.backup_id.is_none() && io.shared.is_repaired {
            // Another host may still register the group, or report what this one has missed or lost.
            let hosts = io.hosts.configuration_in_force_ref().members();
            if !is_complete || hosts.into_iter().any(|host| io.peers.awaits_first_dial(host)) {
                return Ok(());
            } else if io.host.may_have_unlisted_groups {
                return Err(may_be_lost(&self.config.name));
            }
        }

        if is_new_round && let Some(row) = row {
            self.ask_for_schemas(&self.hosts_to_compare(row, io), io);
        }

        let change = match row {
            Some(row) if is_offered => excuse(row, &plan, io),
            Some(&Row { generation, .. }) if self.config.is_placed => {
                Some(Change::Offer { generation, incarnation, plan })
            }
            // The removal of a host can end the wait without any change of the catalogue.
            _ if is_possible || is_new_round => {
                Some(Change::Create { name: self.config.name.clone(), incarnation, plan })
            }
            _ => None,
        };
        if let Some(change) = change {
            io.shared.registrar.submit(self.id, change);
        }
        Ok(())
    }

    /// Bootstraps the group with these initial members, and with the data of `seed` if there is one.
    pub(super) fn create(
        &mut self,
        members: Vec<(NodeId, Incarnation)>,
        seed: Option<Seed>,
        io: &mut Io<'_>,
    ) -> Result<()> {
        let failed = |reason: String| Error::Halted(format!("cannot create the group: {reason}"));
        let first = self.intended_leader(members.iter().map(|(node, _)| *node).collect(), io);
        let members =
            Configuration::with_lives(members).map_err(|error| failed(error.to_string()))?;

        let is_restored = seed.is_some();
        let bootstrap = match seed {
            Some(seed) => Bootstrap { configuration: members, ..seed.bootstrap },
            None => Bootstrap::new(members),
        };

        if io.shared.hosts_have_rules {
            let version = self.common_version(io);
            self.founding =
                Some(founding(version, is_restored, io.shared.starts_at_newest_version));
        }
        let earlier = std::mem::replace(&mut self.entrance, Entrance::Done);

        let has_bootstrapped =
            self.replica.bootstrap(io.now, bootstrap).map_err(|error| failed(error.to_string()))?;
        if has_bootstrapped && first == Some(io.hosts.id()) {
            self.replica.step(io.now, Input::Campaign { min_term: Term::ZERO });
        }

        if let Entrance::Outside(application) = earlier
            && let Some(request) = application.early_request
        {
            self.on_message(request, io);
        }
        Ok(())
    }
}

/// Returns the change that creates the group of `row` without the members that are down, if the others suffice.
fn excuse(row: &Row, plan: &Plan, io: &Io<'_>) -> Option<Change> {
    let survey = Survey { node: io.hosts, peers: io.peers };
    let absent: Vec<_> =
        plan.members.iter().copied().filter(|host| survey.is_down(*host)).collect();

    let is_possible = io.shared.hosts_version >= HOSTS_VERSION
        && row.initial_members(io.hosts.id(), &absent).is_some();
    is_possible.then_some(Change::Excuse(absent))
}

fn may_be_lost(name: &str) -> Error {
    Error::Declined(format!(
        "no host has the group `{name}`, but this host has been repaired and may not have registered \
         its replicas before, so the group's data may be only in the `damaged.` files. Restore the group \
         from a backup; to create it empty, delete those files from the data directory and restart the \
         host"
    ))
}

/// Describes why the group of `row` is not created with `plan` yet.
fn obstacle_to_creation(
    row: Option<&Row>,
    plan: &Plan,
    verdicts: &Verdicts,
    io: &Io<'_>,
) -> String {
    let me = io.hosts.id();
    let hosts = io.hosts.configuration_in_force_ref().members();
    let is_unregistered =
        |host: &&NodeId| !io.shared.registrar.read(|catalogue| catalogue.has_registered(**host));
    if let Some(host) = plan.members.iter().find(|host| !hosts.contains(host)) {
        return format!("its initial member {host} is not in the cluster of hosts");
    } else if !plan.members.contains(&me) {
        return format!("{me} is not a voting host");
    } else if let Some(host) = hosts.iter().find(is_unregistered) {
        return format!("{host} has not registered its replicas; start that host or remove it");
    }

    let plans = match row {
        Some(row) if row.is_reserved() && row.backup_id != plan.backup_id => {
            return "the group must be created from the restored backup, which this host lacks"
                .into();
        }
        Some(Row { phase: Phase::Creating(plans), .. }) if plans.contains_key(&me) => plans,
        Some(Row { phase: Phase::Deleted, holders, .. }) => {
            let hosts = names(holders.keys());
            return format!("the deleted group is still on {hosts}; start or remove those hosts");
        }
        _ => return "the hosts have no quorum".into(),
    };

    let difference = |host: &NodeId| match plans.get(host) {
        None => Some(format!("{host} has not opened the group for creation")),
        Some(other) if other.members != plan.members => {
            Some(format!("{host} has other members for it"))
        }
        Some(other) if other.settings != plan.settings => {
            Some(format!("{host} has other timeouts or limits"))
        }
        Some(other) if !plan.accepts_types_of(other) => {
            Some(match verdicts.conflict(other.schema) {
                Some(conflict) => format!("{host} has incompatible types: {conflict}"),
                None => format!("{host} has other types, and does not respond with them"),
            })
        }
        Some(other) if !other.accepts_types_of(plan) => {
            Some(format!("{host} has not accepted the types of this host"))
        }
        Some(other) if other.backup_id != plan.backup_id => {
            Some(format!("{host} has another backup or none"))
        }
        Some(_) => None,
    };
    plan.members.iter().find_map(difference).unwrap_or_else(|| "the hosts have no quorum".into())
}
