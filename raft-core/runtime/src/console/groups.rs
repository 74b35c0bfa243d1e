//! The commands for all named groups of a cluster.

use miniserde::Serialize;
use raft_core::NodeId;

use super::{Console, print, print_change, print_json};
use crate::{Admin, Call, Error, GroupInfo, GroupPhase, Result, Runtime, request::call::Timeout};

impl Console {
    pub(crate) fn list_groups(&self, hosts: &Runtime) -> Result<bool> {
        let groups = hosts.all_groups().wait()?;
        if self.prints_json {
            print_json(&GroupsJson { groups: groups.iter().map(to_json).collect() })?;
        } else {
            groups.iter().try_for_each(|group| print(&to_line(group)))?;
        }
        Ok(true)
    }

    pub(crate) fn create_group(&self, hosts: &Runtime, name: &str) -> Result<bool> {
        self.reject_json()?;
        print_change(&to_line(&hosts.create_group(name).wait()?))
    }

    /// Returns `false` if there is no such group.
    pub(crate) fn delete_group(&self, hosts: &Runtime, name: &str) -> Result<bool> {
        self.reject_json()?;
        if !hosts.all_groups().wait()?.iter().any(|group| group.name == name) {
            print(&format!("there is no group `{name}`"))?;
            return Ok(false);
        }

        hosts.delete_group(name).wait()?;
        print_change(&format!("the group `{name}` is deleted"))
    }

    pub(crate) fn drain(&self, hosts: &Runtime, host: NodeId) -> Result<bool> {
        self.reject_json()?;
        hosts.drain(host).wait()?;
        print_change(&format!("{host} is a member of no group"))
    }

    pub(crate) fn prefer(&self, hosts: &Runtime, preferred: &[u64]) -> Result<bool> {
        self.reject_json()?;
        hosts.prefer_hosts(preferred.iter().copied()).wait()?;

        let names: Vec<_> = preferred.iter().map(|id| NodeId(*id).to_string()).collect();
        let names = if names.is_empty() { "all hosts".into() } else { names.join(", ") };
        print_change(&format!("the leaders of the groups move to {names}"))
    }

    /// Transfers the leadership of the hosts, and of each group in which `to` votes. Without `to`, the leader
    /// of the hosts gives up all its leaderships.
    pub(super) fn transfer_all(&self, hosts: &Runtime, to: Option<NodeId>) -> Result<bool> {
        let from = self.admin.members().wait()?.first().copied();
        self.transfer(to)?;

        let hosts = hosts.clone();
        let transfers = Call::<_>::steps(move |timeout: Timeout| async move {
            let transfer =
                |group: &GroupInfo, admin| transfer_group(group.clone(), admin, from, to);
            hosts.in_each_group(timeout, transfer).await
        });

        let (mut moved, mut failed) = (0, 0);
        for (group, result) in transfers.wait()? {
            match result {
                Ok(is_concerned) => moved += usize::from(is_concerned),
                Err(error) => {
                    failed += 1;
                    print(&format!("in the group `{}`: {error}", group.name))?;
                }
            }
        }
        match (failed, to) {
            (0, Some(to)) => {
                print_change(&format!("{to} leads the {moved} groups in which it votes"))
            }
            (0, None) => print_change(&format!("{moved} groups have another leader")),
            _ => Err(Error::Declined(format!("{failed} groups have kept their leaders"))),
        }
    }

    pub(super) fn raise_all_versions(&self, hosts: &Runtime) -> Result<bool> {
        self.admin.raise_version().wait()?;
        hosts.raise_group_versions().wait()?;
        print_change("each group has the highest version that all its members can run")
    }
}

/// Makes `to` lead `group`, or else another voter than `from`. Returns whether that concerns the group.
async fn transfer_group(
    group: GroupInfo,
    admin: Admin,
    from: Option<NodeId>,
    to: Option<NodeId>,
) -> Result<bool> {
    if !to.or(from).is_some_and(|host| group.voters.contains(&host)) {
        return Ok(false);
    } else if group.lacks_quorum() {
        return Err(Error::Declined("the group has no quorum".into()));
    }

    match to {
        Some(to) => admin.transfer_to(to).await?,
        None if group.voters.len() > 1 && admin.members().await?.first() == from.as_ref() => {
            admin.transfer().await?;
        }
        None => return Ok(false),
    }
    Ok(true)
}

/// The state of all groups, for the command `status`.
#[derive(Serialize)]
pub(super) struct GroupsSummary {
    count: usize,
    /// The number of groups that have a quorum, but lack a replica.
    degraded: usize,
    pub(super) without_quorum: Vec<String>,
}

impl GroupsSummary {
    pub(super) fn of(groups: &[GroupInfo]) -> Self {
        let live = || groups.iter().filter(|group| group.phase == GroupPhase::Live);
        let is_degraded =
            |group: &&GroupInfo| !group.unavailable.is_empty() && !group.lacks_quorum();
        let without_quorum = live().filter(|group| group.lacks_quorum());
        Self {
            count: live().count(),
            degraded: live().filter(is_degraded).count(),
            without_quorum: without_quorum.map(|group| group.name.clone()).collect(),
        }
    }

    pub(super) fn print(&self) -> Result<()> {
        let Self { count, degraded, without_quorum } = self;
        let lost = without_quorum.len();
        print(&format!(
            "groups: {count} live, {degraded} with an unavailable replica, {lost} without a quorum"
        ))?;
        without_quorum
            .iter()
            .try_for_each(|name| print(&format!("the group `{name}` has no quorum")))
    }
}

const fn phase(group: &GroupInfo) -> &'static str {
    match group.phase {
        GroupPhase::Creating => "creating",
        GroupPhase::Restoring => "restoring",
        GroupPhase::Live => "live",
        GroupPhase::Deleting => "deleting",
    }
}

fn lists(group: &GroupInfo) -> [(&'static str, &[NodeId]); 4] {
    [
        ("voters", &group.voters),
        ("learners", &group.learners),
        ("joining", &group.joining),
        ("unavailable", &group.unavailable),
    ]
}

fn to_line(group: &GroupInfo) -> String {
    let mut parts = vec![format!("{}: {}", group.name, phase(group))];
    for (title, hosts) in lists(group).into_iter().filter(|(_, hosts)| !hosts.is_empty()) {
        let hosts: Vec<_> = hosts.iter().map(NodeId::to_string).collect();
        parts.push(format!("{title} {}", hosts.join(", ")));
    }
    if group.is_split {
        parts.push("split into two groups".into());
    }
    parts.join("; ")
}

#[derive(Serialize)]
struct GroupsJson {
    groups: Vec<GroupJson>,
}

#[derive(Serialize)]
struct GroupJson {
    name: String,
    phase: &'static str,
    split: bool,
    voters: Vec<u64>,
    learners: Vec<u64>,
    joining: Vec<u64>,
    unavailable: Vec<u64>,
}

fn to_json(group: &GroupInfo) -> GroupJson {
    let ids = |hosts: &[NodeId]| hosts.iter().map(|host| host.0).collect();
    GroupJson {
        name: group.name.clone(),
        phase: phase(group),
        split: group.is_split,
        voters: ids(&group.voters),
        learners: ids(&group.learners),
        joining: ids(&group.joining),
        unavailable: ids(&group.unavailable),
    }
}
