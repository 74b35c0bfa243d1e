//! The administrative requests that the runtime adds to the core's protocol, and their replies.
//! Variants are only ever appended.

use raft_core::{GroupId, LogIndex, NodeId, rsm::ComparisonId};
use serde::{Deserialize, Serialize};

use super::{
    comparison::Comparison,
    group::GroupInfo,
    status::{Health, NodeStatus},
};

/// An administrative request for which the core's protocol has no frame.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Status,
    Skip {
        index: LogIndex,
        digest: u64,
    },
    /// Asks the leader for a new comparison, or for the result of this one.
    Compare(Option<ComparisonId>),
    Catalogue(CatalogueCommand),
    /// A notice from a client of release 0.2.0, which has no effect.
    ImplicitOwner,
    /// Asks an initial member to bootstrap the cluster now.
    Init,
    /// Asks a host whether it has an open replica of this group, which the catalogue may not list yet.
    HasOpened(String),
}

/// A request to the leader of the hosts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CatalogueCommand {
    /// Asks for the page of groups that follows this id.
    List(Option<GroupId>),
    Describe(String),
    /// Proposes to delete this generation of the group, and describes the group.
    Delete(String, LogIndex),
    /// Is declined if the groups of this host need it.
    CheckRemoval(NodeId),
    /// Proposes that the host `to` is to get the role of `from`, and describes the group.
    Invite {
        name: String,
        generation: LogIndex,
        from: NodeId,
        to: NodeId,
    },
    /// Proposes that a former member is to delete its replica, and describes the group.
    Evict {
        name: String,
        generation: LogIndex,
        host: NodeId,
    },
    /// Makes hosts create and open the group, and describes the group once it is live.
    Create {
        name: String,
        members: Option<Vec<NodeId>>,
        idles: bool,
    },
    /// Makes these the preferred hosts, in an entry after the index `after`.
    Prefer {
        hosts: Vec<NodeId>,
        after: LogIndex,
    },
    /// Asks whether the catalogue has this group.
    Find(String),
}

impl CatalogueCommand {
    /// Returns whether all hosts must have [`HOSTS_VERSION`](crate::replicated::HOSTS_VERSION).
    pub(crate) const fn needs_newest_version(&self) -> bool {
        matches!(self, Self::Create { .. } | Self::Prefer { .. } | Self::Find(_))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CommandReply {
    Status(NodeStatus, Option<StatusExtension>),
    Begun,
    Declined(String),
    /// The comparison to ask for again later, or `None` if the server is not the leader.
    Comparing(Option<ComparisonId>),
    Compared(Comparison),
    /// Some groups, and the id after which the next page begins if there is one.
    Groups(Vec<GroupInfo>, Option<GroupId>),
    /// The server has no named groups, or runs 0.2.0 in a cluster whose catalogue has not started.
    NoCatalogue,
    /// The request is to be repeated, possibly at another leader, for the given reason.
    NotYet(String),
    /// The catalogue has the group, or the host has opened it.
    Found,
    /// The catalogue or the host lacks the group. These other hosts may have opened it just now.
    Absent(Vec<NodeId>),
}

/// The place where release 0.2.0 reads and writes a server's health. The [`NodeStatus`] of such a server
/// has `Damaged` in place of `Diverged` and `Degraded`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatusExtension {
    health: Option<Health>,
}

impl CommandReply {
    pub(crate) const fn status(status: NodeStatus) -> Self {
        let health = status.health;
        Self::Status(status, Some(StatusExtension { health }))
    }

    /// Reverses [`CommandReply::status`].
    pub(crate) fn into_status(self) -> Option<NodeStatus> {
        let Self::Status(mut status, extension) = self else { return None };
        status.health = extension.map_or(status.health, |extension| extension.health);
        Some(status)
    }
}
