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
/// The maximum number of open replicas on one host.
const GROUPS_MAX: usize = 65_536;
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
/// A name converts into the default: all voting hosts create the group together, and a host that
/// finds that the group already exists joins it as a voter.
#[derive(Clone, Debug)]
#[must_use]
pub struct GroupConfig {
    pub(crate) name: String,
    pub(crate) members: Option<Vec<NodeId>>,
    pub(crate) start: Start,
    pub(crate) idles: bool,
    pub(crate) backup: Option<BackupSource>,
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
        }
    }

    /// Sets the ids of the hosts that create the group, including this one. The group is created
    /// once all of them have opened it with the same members. The first one starts the first
    /// election, so it usually becomes the leader.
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

        let distinct: BTreeSet<_> = members.iter().filter(|node| node.0 > 0).collect();
        let problem = if distinct.len() != members.len() || members.len() > MEMBERS_MAX {
            format!("list at most {MEMBERS_MAX} different ids above 0")
        } else if !members.contains(&me) {
            format!(
                "{me} is not among them; use `GroupConfig::join` to become a member, or \
                 `Runtime::handle` to use the group as a client"
            )
        } else {
            return Ok(());
        };
        Err(Error::Config(format!("invalid members of the group `{}`: {problem}", self.name)))
    }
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
    /// The hosts that are to become members, or are rebuilding a lost replica.
    pub joining: Vec<NodeId>,
    /// The members and hosts that are down, or that have deleted or lost their replica.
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
