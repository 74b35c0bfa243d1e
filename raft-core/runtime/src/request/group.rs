//! The configuration, the name and the status of a named group.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use raft_core::{NodeId, Role};
use serde::{Deserialize, Serialize};

use crate::{Error, Result, store::BackupSource, util::lock};

/// The maximum length of a group's name, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The maximum number of replicas that an application opens on one host, and of the groups in a cluster at
/// which `Runtime::create_group` creates no more.
pub(crate) const GROUPS_MAX: usize = 65_536;
/// The maximum number of initial members of a group.
const MEMBERS_MAX: usize = 9;

/// The behaviour of a server that belongs to no cluster yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// Bootstrap a cluster with all nodes in `ServerSettings::peers`, once they are all reachable
    /// and empty.
    Bootstrap,
    /// Ask the cluster at `Settings::seeds` to add this node as a voter.
    Join,
    /// Wait until an operator adds this node, or until a leader contacts it.
    Wait,
}

/// The name of a group, and the way in which an empty replica becomes a member.
///
/// A name converts into the default. With it, [`Runtime::create_group`](crate::Runtime::create_group)
/// chooses the hosts. With [`Runtime::group`](crate::Runtime::group), all voting hosts create the group
/// together, and a host that finds that the group already exists joins it as a voter.
#[derive(Clone, Debug)]
#[must_use]
pub struct GroupConfig {
    pub(crate) name: String,
    pub(crate) members: Option<Vec<NodeId>>,
    pub(crate) start: Start,
    pub(crate) idles: bool,
    pub(crate) backup: Option<BackupSource>,
    /// Whether the host has opened the replica by itself, for `Runtime::create_group`.
    pub(crate) is_placed: bool,
}

impl GroupConfig {
    /// Creates the default configuration for the group `name`, which has 1 to 255 bytes.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            members: None,
            start: Start::Bootstrap,
            idles: true,
            backup: None,
            is_placed: false,
        }
    }

    /// Returns the configuration of a replica that its host opens by itself.
    pub(crate) fn placed(name: &str, idles: bool) -> Self {
        Self { idles, is_placed: true, ..Self::new(name) }
    }

    /// Sets the ids of the hosts that create the group. A host that opens the group must be among them.
    ///
    /// The group is created once a majority has opened it with the same members, and the others are
    /// down or have opened it too. The first one usually becomes the leader, and takes the leadership back
    /// after a restart.
    pub fn members(mut self, members: impl IntoIterator<Item = impl Into<NodeId>>) -> Self {
        self.members = Some(members.into_iter().map(Into::into).collect());
        self
    }

    /// Makes the group start with the state in the file `backup`, if it has to be created. Give all
    /// initial members the same backup. A group that exists ignores it.
    #[cfg(feature = "io")]
    pub fn restore(self, backup: impl Into<std::path::PathBuf>) -> Self {
        self.restore_with_gap(backup, 0)
    }

    /// Like [`GroupConfig::restore`], but the log continues at least `gap` indexes and terms after the
    /// backup. Only hosts whose clocks are behind need that. Give all initial members the same gap.
    #[cfg(feature = "io")]
    pub fn restore_with_gap(mut self, backup: impl Into<std::path::PathBuf>, gap: u64) -> Self {
        self.backup = Some(BackupSource::of_file(backup.into(), gap));
        self
    }

    /// Makes an empty replica ask the group to add it as a voter. It never creates the group.
    pub const fn join(mut self) -> Self {
        self.start = Start::Join;
        self
    }

    /// Makes an empty replica wait until it is added with [`Admin::add`](crate::Admin::add) or
    /// [`Admin::add_learner`](crate::Admin::add_learner).
    pub const fn wait_until_added(mut self) -> Self {
        self.start = Start::Wait;
        self
    }

    /// Keeps the group's heartbeats running while this replica is open, even if the group has
    /// nothing to do.
    pub const fn never_idle(mut self) -> Self {
        self.idles = false;
        self
    }

    pub(crate) fn check(&self, me: NodeId) -> Result<()> {
        check_name(&self.name)?;
        let (Some(members), Start::Bootstrap) = (&self.members, self.start) else { return Ok(()) };

        check_members(&self.name, members)?;
        if members.contains(&me) {
            return Ok(());
        }
        Err(Error::Config(format!(
            "invalid members of the group `{}`: {me} is not among them; use `GroupConfig::join` to \
             become a member, or `Runtime::handle` to use the group as a client",
            self.name
        )))
    }

    /// Checks a configuration for `Runtime::create_group`.
    pub(crate) fn check_order(&self) -> Result<()> {
        check_name(&self.name)?;
        if self.start != Start::Bootstrap || self.backup.is_some() {
            return Err(Error::Config(
                "`join`, `wait_until_added` and `restore` concern a single replica; pass them to \
                 `Runtime::group` instead of `Runtime::create_group`"
                    .into(),
            ));
        }
        self.members.as_ref().map_or(Ok(()), |members| check_members(&self.name, members))
    }
}

pub(crate) fn check_members(name: &str, members: &[NodeId]) -> Result<()> {
    let distinct: BTreeSet<_> = members.iter().filter(|node| node.0 > 0).collect();
    if distinct.len() == members.len() && (1..=MEMBERS_MAX).contains(&members.len()) {
        return Ok(());
    }
    Err(Error::Config(format!(
        "invalid members of the group `{name}`: list 1 to {MEMBERS_MAX} different ids above 0"
    )))
}

impl<T: Into<String>> From<T> for GroupConfig {
    fn from(name: T) -> Self {
        Self::new(name)
    }
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    let length = name.len();
    Err(Error::Config(format!("a group's name has {length} bytes: use 1 to {NAME_BYTES_MAX}")))
}

/// One replica in the result of [`Runtime::groups`](crate::Runtime::groups).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The name of the group.
    pub name: String,
    /// The replica's role, or `None` if the replica is not running.
    pub role: Option<Role>,
    /// Whether the replica has stopped its timer, because the group has nothing to do.
    pub is_idle: bool,
    /// Whether a [comparison](crate::Admin::compare) has found that no majority shares the
    /// replica's state, so that the replica rejects calls.
    pub is_diverged: bool,
    /// Whether the host has lost the replica's data, and has not got its role back yet. Open the
    /// group to rebuild the replica.
    pub is_lost: bool,
}

/// One group in the result of [`Runtime::all_groups`](crate::Runtime::all_groups).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupInfo {
    /// The name of the group.
    pub name: String,
    /// A number that is higher for each later group with the same name.
    pub generation: u64,
    /// Whether the group has been created, and whether it is being deleted.
    pub phase: GroupPhase,
    /// The voters, as the group's replicas have last reported them.
    pub voters: Vec<NodeId>,
    /// The learners, as the group's replicas have last reported them.
    pub learners: Vec<NodeId>,
    /// The hosts that have a replica or have lost one. A former member remains until it deletes or
    /// loses its data, or leaves the cluster.
    pub hosts: Vec<NodeId>,
    /// The hosts that are to become members, such as one that was down when the group was created, or that
    /// are rebuilding a lost replica.
    pub joining: Vec<NodeId>,
    /// The members and hosts that are down, or that have deleted, lost or not yet opened their replica.
    pub unavailable: Vec<NodeId>,
    /// Whether the replicas belong to two different groups, which an earlier release could create.
    pub is_split: bool,
    /// Each member that is being drained, with the host that takes its place.
    pub(crate) moves: Vec<(NodeId, NodeId)>,
}

impl GroupInfo {
    pub(crate) fn is_member(&self, host: NodeId) -> bool {
        self.voters.contains(&host) || self.learners.contains(&host)
    }

    /// Returns whether `host` was down when the group was created, and has no replica yet.
    pub(crate) fn awaits(&self, host: NodeId) -> bool {
        self.joining.contains(&host) && !self.hosts.contains(&host)
    }

    /// Returns whether half of the voters or more are unavailable.
    pub(crate) fn lacks_quorum(&self) -> bool {
        let missing = self.voters.iter().filter(|voter| self.unavailable.contains(voter));
        !self.voters.is_empty() && 2 * missing.count() >= self.voters.len()
    }
}

/// The stage of its life in which a group is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum GroupPhase {
    /// Some initial members have not opened the group yet.
    Creating,
    /// The group waits to be created from a backup.
    Restoring,
    /// The group has been created.
    Live,
    /// The group has been deleted, and some hosts still have their replicas.
    Deleting,
}

/// The names of the replicas that are open on a host.
#[derive(Clone, Default)]
pub(crate) struct Names(Arc<Mutex<BTreeSet<String>>>);

impl Names {
    pub(crate) fn reserve(&self, name: &str) -> Result<NameGuard> {
        let mut open = lock(&self.0);
        if open.len() >= GROUPS_MAX {
            let reason = format!("this host has {GROUPS_MAX} open groups, which is the limit");
            return Err(Error::Config(reason));
        }
        if !open.insert(name.into()) {
            let reason =
                format!("the group `{name}` is already open on this host; clone its handle");
            return Err(Error::Config(reason));
        }

        Ok(NameGuard(self.clone(), name.into()))
    }
}

/// Reserves the name of an open replica until it is dropped.
pub(crate) struct NameGuard(Names, String);

impl Drop for NameGuard {
    fn drop(&mut self) {
        let Self(Names(open), name) = self;
        lock(open).remove(name);
    }
}
