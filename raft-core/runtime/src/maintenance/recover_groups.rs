//! Recovery of the cluster of hosts and of all its named groups.
//!
//! Each group has its own recovery plan, which can be repeated by itself. The hosts are recovered first,
//! so that a group that cannot be recovered does not keep the others down.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use raft_core::{GroupId, NodeId};

use super::{
    GroupsRecovery, Maintenance, Recovery, distinct,
    hosts::read_catalogue,
    recover::{Plan, latest_recovery},
    running::OldCluster,
};
use crate::{
    Error, GroupMachine, Result,
    engine::{SharedCatalogue, name_of_group},
    store::{Part, Stopped},
};

/// The most failed groups that an error describes.
const FAILURES_MAX: usize = 5;

type Machines<'a> = &'a mut dyn FnMut(&str, NodeId) -> Result<GroupMachine>;

impl Maintenance {
    /// Does what [`Maintenance::recover`] does for the cluster of hosts of a
    /// [`Runtime`](crate::Runtime) and for each named group, unless its majority is in `dirs`. Pass the
    /// directories of **all** surviving hosts, because the replicas of other hosts count as lost.
    ///
    /// `machine` is called as for [`Maintenance::backup_groups`]. If the call fails or is interrupted,
    /// repeat it with the same arguments. Afterwards, start the hosts and open the groups as usual.
    ///
    /// # Errors
    /// Returns an error if any host of the cluster is running, if a directory is corrupt, or if the directories do not
    /// belong to one cluster. If only some groups cannot be recovered, for example because `machine`
    /// fails, the error names them, and the hosts and all other groups have been recovered.
    pub fn recover_groups(
        &self,
        dirs: &[impl AsRef<Path>],
        mut machine: impl FnMut(&str, NodeId) -> Result<GroupMachine>,
    ) -> Result<GroupsRecovery> {
        let hosts = self.open_all(distinct(dirs)?, Part::Hosts)?;
        self.check_stopped(&hosts)?;
        Pass::new(self.gap, Some(&mut machine)).run(hosts)
    }

    /// Returns what [`Maintenance::recover_groups`] would do, and changes nothing.
    ///
    /// # Errors
    /// Returns an error in the same cases as `recover_groups`, except that no state is loaded.
    pub fn plan_groups_recovery(&self, dirs: &[impl AsRef<Path>]) -> Result<GroupsRecovery> {
        let hosts = self.open_all(distinct(dirs)?, Part::Hosts)?;
        self.check_stopped(&hosts)?;
        Pass::new(self.gap, None).run(hosts)
    }

    /// Fails if any other host runs with its data, because even one can be the majority of a group.
    fn check_stopped(&self, hosts: &[Stopped<'_>]) -> Result<()> {
        let old = OldCluster::new(self.dialer.clone(), hosts, true);
        let running = old.running(None)?;
        let intact = running.intact.iter().map(|(id, address)| format!("{id} at {address}"));
        let all: Vec<_> = intact.chain(running.denied.into_values()).collect();
        if all.is_empty() {
            return Ok(());
        }
        Err(Error::Config(format!(
            "cannot recover all groups while hosts are running ({}), because their replicas would \
             count as lost; stop them and add their directories, or recover one group with --group",
            all.join("; ")
        )))
    }
}

/// One pass over all groups.
struct Pass<'a> {
    gap: u64,
    /// `None` in a dry run.
    machines: Option<Machines<'a>>,
    report: GroupsRecovery,
}

impl<'a> Pass<'a> {
    fn new(gap: u64, machines: Option<Machines<'a>>) -> Self {
        let report = GroupsRecovery { is_done: machines.is_some(), ..GroupsRecovery::default() };
        Self { gap, machines, report }
    }

    fn run(mut self, mut hosts: Vec<Stopped<'_>>) -> Result<GroupsRecovery> {
        let catalogue = read_catalogue(&mut hosts)?;
        self.report.hosts = self.recover_hosts(&mut hosts)?;
        if let Some(recovery) = &self.report.hosts {
            hosts.retain(|host| recovery.members.contains(&host.disk.node));
        }

        let expected = expected_groups(&hosts, &catalogue)?;
        let mut groups = stored_groups(&mut hosts)?;
        groups.extend(expected.iter().map(|(id, name)| (name.clone(), *id)));

        let mut failures = Vec::new();
        for (name, id) in groups {
            let replicas = self.select(&mut hosts, &name, id, &catalogue)?;
            if replicas.is_empty() {
                if let Some(expected_name) = expected.get(&id) {
                    self.report.missing.push(expected_name.clone());
                }
                continue;
            }
            match self.recover_group(&name, replicas) {
                Ok(Some(recovery)) => self.report.groups.push(recovery),
                Ok(None) => self.report.intact.push(name),
                Err(error) if hosts.iter().any(Stopped::has_failed) => return Err(error),
                Err(error) => failures.push(format!("`{name}`: {error}")),
            }
        }

        hosts.into_iter().try_for_each(Stopped::close)?;
        self.finish(&failures)
    }

    fn recover_hosts(&self, hosts: &mut [Stopped<'_>]) -> Result<Option<Recovery>> {
        let Some(plan) = Plan::if_needed(hosts.iter_mut().collect(), self.gap)? else {
            return Ok(None);
        };
        match self.machines {
            Some(_) => plan.run(|_| Ok(Box::new(SharedCatalogue::default()))).map(Some),
            None => Ok(Some(plan.report())),
        }
    }

    fn recover_group(
        &mut self,
        name: &str,
        replicas: Vec<&mut Stopped<'_>>,
    ) -> Result<Option<Recovery>> {
        let Some(plan) = Plan::if_needed(replicas, self.gap)? else { return Ok(None) };
        match &mut self.machines {
            Some(machine) => {
                plan.run(|source| Ok(machine(name, source)?.for_maintenance())).map(Some)
            }
            None => Ok(Some(plan.report())),
        }
    }

    /// Returns the replicas of a group that are its members, or none if no member has data. The
    /// operator cannot leave out the directory of another replica, because other groups need it.
    fn select<'h, 's>(
        &mut self,
        hosts: &'h mut [Stopped<'s>],
        name: &str,
        id: GroupId,
        catalogue: &SharedCatalogue,
    ) -> Result<Vec<&'h mut Stopped<'s>>> {
        let mut replicas = Vec::new();
        for host in hosts {
            if host.select(id)? {
                replicas.push(host);
            }
        }
        let mut unused: Vec<_> = replicas.iter().map(|replica| replica.disk.node).collect();

        replicas.retain(|replica| {
            is_in_service(replica) && !catalogue.has_dropped(id, replica.disk.node)
        });
        retain_members(&mut replicas);

        unused.retain(|host| replicas.iter().all(|replica| replica.disk.node != *host));
        self.report.unused.extend(unused.into_iter().map(|host| (name.to_owned(), host)));
        Ok(replicas)
    }

    fn finish(self, failures: &[String]) -> Result<GroupsRecovery> {
        if failures.is_empty() {
            return Ok(self.report);
        }

        let others = if self.report.is_done { "are ready to start" } else { "can be recovered" };
        Err(Error::Config(format!(
            "cannot recover {} of the groups; the hosts and the other groups {others}. Remove the \
             cause and repeat the command, or delete and restore these groups afterwards:\n{}",
            failures.len(),
            failures[..failures.len().min(FAILURES_MAX)].join("\n")
        )))
    }
}

/// Returns the groups in the catalogue, except those that are still to be created from an archive.
fn expected_groups(
    hosts: &[Stopped<'_>],
    catalogue: &SharedCatalogue,
) -> Result<BTreeMap<GroupId, String>> {
    let archive = hosts.iter().find_map(|host| host.archive().transpose()).transpose()?;
    let is_archived = |id| archive.is_some() && catalogue.awaits_restore(id);
    Ok(catalogue.groups_with_data().into_iter().filter(|(id, _)| !is_archived(*id)).collect())
}

fn stored_groups(hosts: &mut [Stopped<'_>]) -> Result<BTreeSet<(String, GroupId)>> {
    let mut groups = BTreeSet::new();
    for host in hosts {
        for id in host.named_groups()? {
            if let Some(record) = host.record_of(id)? {
                groups.insert((name_of_group(record)?, id));
            }
        }
    }
    Ok(groups)
}

fn is_in_service(replica: &Stopped<'_>) -> bool {
    let disk = &replica.disk;
    disk.disabled.is_none() && !disk.lost_data && disk.configuration.is_member(disk.node)
}

/// Drops the replicas that the most up-to-date one with data does not know as members, unless their
/// history is unrelated. Drops all replicas if none has data.
fn retain_members(replicas: &mut Vec<&mut Stopped<'_>>) {
    let with_data = replicas.iter().filter(|replica| {
        !replica.disk.lacks_data && !replica.disk.configuration.is_witness(replica.disk.node)
    });
    let Some(best) = with_data.max_by_key(|replica| replica.disk.last) else {
        replicas.clear();
        return;
    };
    let members = best.disk.configuration.members();
    let related = [Some(best.disk.cluster), latest_recovery(best).map(|replaced| replaced.cluster)];

    // A replica of an unrelated history stays, so that the recovery plan reports the conflict.
    replicas.retain(|replica| {
        members.contains(&replica.disk.node) || !related.contains(&Some(replica.disk.cluster))
    });
}
