//! Operations that visit every group of a cluster, such as backups, comparisons and draining a host.

use std::{collections::BTreeMap, future::poll_fn, io::Write, task::Poll};

use raft_core::{Instant, LogIndex, NodeId};

use super::{Admin, Backup, Runtime, ServerStatus};
use crate::{
    Call, Error, GroupInfo, GroupPhase, Health, Result,
    replicated::Stateless,
    request::{call::Timeout, command::CatalogueCommand},
    store::{ARCHIVE_END, ARCHIVE_MAGIC, archive_label},
};

/// The most times that a drain starts over in one group, because other operators keep changing it.
const MOVE_ATTEMPTS_MAX: usize = 16;

/// The most groups that [`Runtime::in_each_group`] visits at the same time.
const VISITS_MAX: usize = 32;

/// Names the group in the error of a call that concerns many.
fn in_group(name: &str, error: &Error) -> Error {
    let reason = format!("in the group `{name}`: {error}");
    match error {
        Error::TimedOut(_) => Error::TimedOut(reason),
        Error::Unreachable(_) => Error::Unreachable(reason),
        error if error.is_unknown() => Error::Unknown(reason),
        _ => Error::Declined(reason),
    }
}

impl Runtime {
    /// Completes a rolling upgrade in every group, like [`Admin::raise_version`] does in one. Each group
    /// moves to the highest version that the code of all its members has.
    ///
    /// The timeout applies to each group. The call ends at the first group that fails, for example
    /// because a member is down, and can be repeated.
    pub fn raise_group_versions(&self) -> Call<()> {
        let runtime = self.clone();
        Call::steps(move |timeout| async move {
            for group in runtime.live_groups(timeout).await? {
                let admin = runtime.admin_of(&group.name)?;
                let deadline = admin.port.deadline(timeout).await?;
                let raised = admin.raise_to_common_version(deadline).await;
                raised.map_err(|error| in_group(&group.name, &error))?;
            }
            Ok(())
        })
    }

    /// Moves all replicas and leaderships of `host` to other hosts, after which it can be removed.
    ///
    /// Each group gets a new member in the same role, on the running host with the fewest replicas. That
    /// host must open the group, by itself or through [`Runtime::wanted_groups`]. A group
    /// that already has a member on every other running host only loses `host`. The call is declined if
    /// each remaining host has a replica that is not a member, such as one that was removed and not deleted.
    ///
    /// The timeout applies to each step. The call ends at the first group that fails, and can be repeated.
    pub fn drain(&self, host: impl Into<NodeId>) -> Call<()> {
        let runtime = self.clone();
        let host = host.into();
        Call::steps(move |timeout| async move {
            let groups = runtime.live_groups(timeout).await?;
            let mut loads = runtime.replica_counts(&groups, timeout).await?;
            loads.remove(&host);

            for group in groups.iter().filter(|group| involves(group, host)) {
                let moved = runtime.drain_group(&group.name, host, &mut loads, timeout).await;
                moved.map_err(|error| in_group(&group.name, &error))?;
            }
            Ok(())
        })
    }

    /// Calls `visit` for each live group, and returns the results with the groups, in the order of their names.
    pub(crate) async fn in_each_group<T, F: Future<Output = T>>(
        &self,
        timeout: Timeout,
        visit: impl Fn(&GroupInfo, Admin) -> F,
    ) -> Result<Vec<(GroupInfo, T)>> {
        let mut waiting = self.live_groups(timeout).await?.into_iter();
        let mut visits = Vec::new();
        let mut results = Vec::new();

        loop {
            while visits.len() < VISITS_MAX
                && let Some(group) = waiting.next()
            {
                visits.push((Box::pin(visit(&group, self.admin_of(&group.name)?)), group));
            }
            if visits.is_empty() {
                results.sort_by(|(a, _): &(GroupInfo, T), (b, _)| a.name.cmp(&b.name));
                return Ok(results);
            }

            let (at, result) = poll_fn(|context| {
                for (at, (visit, _)) in visits.iter_mut().enumerate() {
                    if let Poll::Ready(result) = visit.as_mut().poll(context) {
                        return Poll::Ready((at, result));
                    }
                }
                Poll::Pending
            })
            .await;
            results.push((visits.swap_remove(at).1, result));
        }
    }

    fn admin_of(&self, name: &str) -> Result<Admin> {
        Ok(self.handle::<Stateless>(name)?.admin())
    }

    async fn live_groups(&self, timeout: Timeout) -> Result<Vec<GroupInfo>> {
        let mut groups = self.admin().list_groups(timeout).await?;
        groups.retain(|group| group.phase == GroupPhase::Live);
        Ok(groups)
    }

    /// Returns the number of replicas on each running host.
    async fn replica_counts(
        &self,
        groups: &[GroupInfo],
        timeout: Timeout,
    ) -> Result<BTreeMap<NodeId, usize>> {
        let admin = self.admin();
        let members = admin.ask_members(timeout).await?;
        let mut servers = admin.statuses(timeout).await?;
        servers.retain(|server| server.status.is_ok() && members.contains(&server.id));

        let count = |host| groups.iter().filter(|group| group.is_member(host)).count();
        Ok(servers.iter().map(|server| (server.id, count(server.id))).collect())
    }

    async fn live_group(&self, name: &str, timeout: Timeout) -> Result<Option<GroupInfo>> {
        let hosts = self.admin();
        let deadline = hosts.port.deadline(timeout).await?;
        let group =
            hosts.ask_about_group(CatalogueCommand::Describe(name.into()), deadline).await?;
        Ok(group.filter(|group| group.phase == GroupPhase::Live))
    }

    /// Reads the row before each step, because the group may have been deleted or created again, and
    /// another drain may have taken the successor.
    async fn drain_group(
        &self,
        name: &str,
        from: NodeId,
        loads: &mut BTreeMap<NodeId, usize>,
        timeout: Timeout,
    ) -> Result<()> {
        for _ in 0..MOVE_ATTEMPTS_MAX {
            let group = self.live_group(name, timeout).await?;
            let Some(group) = group.filter(|group| involves(group, from)) else { return Ok(()) };

            match choose_successor(&group, from, loads)? {
                Some(to) if !has_joined(&group, to) => {
                    *loads.entry(to).or_default() += 1;
                    self.invite(&group, from, to, timeout).await?;
                }
                _ => return self.evict(&group, from, timeout).await,
            }
        }
        Err(Error::Unknown("its members keep changing; repeat the call".into()))
    }

    /// Waits until `to` has joined in the role of `from`, or can no longer do so.
    async fn invite(
        &self,
        group: &GroupInfo,
        from: NodeId,
        to: NodeId,
        timeout: Timeout,
    ) -> Result<()> {
        let generation = LogIndex(group.generation);
        let invite = CatalogueCommand::Invite { name: group.name.clone(), generation, from, to };
        let has_ended = |group: &GroupInfo| {
            let is_taken = involves(group, to) && !group.moves.contains(&(from, to));
            has_joined(group, to)
                || is_taken
                || !has_seat(group, from)
                || group.phase != GroupPhase::Live
        };

        let problem = format!("{to} has not opened the group, or has not caught up");
        self.admin().repeat_until(invite, generation, has_ended, &problem, timeout).await
    }

    /// Removes `from` from the members of `group`, and has it delete its replica.
    async fn evict(&self, group: &GroupInfo, from: NodeId, timeout: Timeout) -> Result<()> {
        let admin = self.admin_of(&group.name)?;
        let mut voters = group.voters.clone();
        let deadline = admin.port.deadline(timeout).await?;
        if voters.contains(&from) {
            voters.retain(|voter| *voter != from);
            admin.await_quorum(&voters, deadline).await?;
        }
        admin.remove_member(from, deadline).await?;

        let generation = LogIndex(group.generation);
        let evict = CatalogueCommand::Evict { name: group.name.clone(), generation, host: from };
        let is_gone = |group: &GroupInfo| {
            !has_seat(group, from)
                && (!group.hosts.contains(&from) || group.unavailable.contains(&from))
        };
        let problem = format!("{from} has not deleted its replica");
        self.admin().repeat_until(evict, generation, is_gone, &problem, timeout).await
    }

    /// Writes an archive with a backup of each group to `out`, which errors call `file`.
    pub(super) async fn download_all(
        &self,
        out: &mut impl Write,
        file: &str,
        timeout: Timeout,
    ) -> Result<Backup> {
        let cannot_write = |error| Error::io(format!("write {file}"), error);
        let groups = self.admin().list_groups(timeout).await?;
        let mut total = Backup::EMPTY;
        out.write_all(ARCHIVE_MAGIC).map_err(cannot_write)?;

        for group in groups {
            match group.phase {
                GroupPhase::Live => {}
                GroupPhase::Restoring => return Err(in_group(&group.name, &not_restored())),
                GroupPhase::Creating | GroupPhase::Deleting => continue,
            }
            out.write_all(&archive_label(&group.name)).map_err(cannot_write)?;
            let backup =
                self.admin_of(&group.name)?.copy_snapshot(out, file, &self.admin(), timeout).await;
            total = total.and(backup.map_err(|error| in_group(&group.name, &error))?);
        }

        out.write_all(ARCHIVE_END).and_then(|()| out.flush()).map_err(cannot_write)?;
        Ok(total)
    }
}

fn has_seat(group: &GroupInfo, host: NodeId) -> bool {
    group.is_member(host) || group.awaits(host)
}

fn involves(group: &GroupInfo, host: NodeId) -> bool {
    has_seat(group, host) || group.hosts.contains(&host)
}

fn has_joined(group: &GroupInfo, host: NodeId) -> bool {
    group.is_member(host) && !group.joining.contains(&host)
}

/// Returns the running host that is to take the place of `from`, unless `from` has no seat or
/// all hosts are members already.
fn choose_successor(
    group: &GroupInfo,
    from: NodeId,
    loads: &BTreeMap<NodeId, usize>,
) -> Result<Option<NodeId>> {
    if !has_seat(group, from) {
        return Ok(None);
    }

    let begun = group.moves.iter().find(|(old, new)| *old == from && loads.contains_key(new));
    let free = loads.iter().filter(|(host, _)| !involves(group, **host));
    let least_loaded = free.min_by_key(|(_, load)| **load).map(|(host, _)| *host);
    let successor = begun.map(|(_, new)| *new).or(least_loaded);

    match loads.keys().find(|host| !group.is_member(**host)) {
        Some(host) if successor.is_none() => Err(Error::Declined(format!(
            "{host} cannot take the place of {from}, because it has a replica that is not a \
             member; let that replica join, or call `Runtime::delete` on {host}"
        ))),
        _ => Ok(successor),
    }
}

fn not_restored() -> Error {
    Error::Declined("it has not been created from its backup yet; open it or delete it".into())
}

impl Admin {
    /// Waits until a majority of `voters` has running replicas with data.
    async fn await_quorum(&self, voters: &[NodeId], deadline: Instant) -> Result<()> {
        let can_vote = |server: &&ServerStatus| {
            let health = server.status.as_ref().ok().and_then(|status| status.health);
            voters.contains(&server.id) && matches!(health, Some(Health::Ready | Health::DiskLow))
        };

        let retry_until = self.port.end_of_grace(deadline).await?;
        loop {
            let servers = self.statuses(Timeout::At(deadline)).await?;
            if 2 * servers.iter().filter(can_vote).count() > voters.len() {
                return Ok(());
            } else if !self.port.pause(retry_until).await? {
                let reason =
                    "the other voters have no quorum; start their hosts and open their replicas";
                return Err(Error::Declined(reason.into()));
            }
        }
    }

    async fn raise_to_common_version(mut self, deadline: Instant) -> Result<()> {
        let members = self.ask_members(Timeout::At(deadline)).await?;
        let servers = self.statuses(Timeout::At(deadline)).await?;
        let members = servers.into_iter().filter(|server| members.contains(&server.id));

        self.version = members.filter_map(|server| server.status.ok()?.version).min().unwrap_or(1);
        self.raise(deadline).await
    }
}
