//! The clusters that recoveries from a lost majority have replaced.
//!
//! A recovered cluster has a new id, so it ignores the members of the old one. Those could still
//! form a majority among themselves if they return. The new members therefore name the old cluster
//! in their greetings, and an old member stops when one of its peers' addresses responds that way.

use raft_core::{ClusterId, LogPosition, NodeId};
use serde::{Deserialize, Serialize};

use super::Host;
use crate::{
    Error,
    engine::{
        Identity,
        network::{Failure, FailureKind, frame::Greeting},
    },
};

/// A cluster that a recovery has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replaced {
    pub(crate) cluster: ClusterId,
    /// The survivor whose log was kept, and the end of that log.
    pub(crate) source: NodeId,
    pub(crate) kept: LogPosition,
    /// The members that are not in the new cluster.
    pub(crate) lost: Vec<NodeId>,
    pub(crate) gap: u64,
}

#[cfg(feature = "io")]
impl Replaced {
    /// The number of recoveries that a cluster remembers.
    const REMEMBERED: usize = 8;

    /// Returns the recovery that has created the cluster `own`, according to a host record.
    pub(crate) fn latest(record: &[u8], own: ClusterId) -> Option<Self> {
        let record = super::HostRecord::decode(record)?;
        record.replaced.into_iter().rfind(|it| it.cluster != own)
    }

    /// Returns the host record of a survivor after this recovery, given its record and its
    /// incarnation before.
    pub(crate) fn add_to(
        &self,
        record: Option<&[u8]>,
        members: &raft_core::Configuration,
        former: raft_core::Incarnation,
    ) -> bytes::Bytes {
        let record = record.and_then(super::HostRecord::decode);
        let super::HostRecord {
            mut addresses,
            replicates_addresses,
            mut replaced,
            removals,
            incarnations,
            ..
        } = record.unwrap_or_default();
        addresses.retain(|node, _| members.is_member(*node));
        replaced.retain(|it| it.cluster != self.cluster);
        replaced.push(self.clone());
        replaced.drain(..replaced.len().saturating_sub(Self::REMEMBERED));
        let mut record = super::HostRecord {
            addresses,
            replicates_addresses,
            is_voter: true,
            replaced,
            removals,
            incarnations,
            ..Default::default()
        };
        record.add_incarnation(former);
        record.encode()
    }
}

/// Returns the recovery by which the sender of `new` has replaced the cluster of `old`'s sender.
fn replacement<'a>(new: &'a Greeting, old: &Greeting) -> Option<&'a Replaced> {
    let mut replaced = new.extension.iter().flat_map(|it| &it.replaced);
    replaced.find(|it| Some(it.cluster) == old.cluster_id())
}

impl Host {
    /// Copies the list of replaced clusters from a peer, so that later members also announce it.
    pub(super) fn learn_of_recoveries(&mut self) {
        let own = self.node().origin().cluster;
        // An interrupted recovery can leave a record that names the node's own cluster.
        self.record.replaced.retain(|it| it.cluster != own);
        let peers = self.peers.connected().filter_map(|(_, it)| it.extension.as_ref());
        for peer in peers.filter(|peer| peer.cluster == own) {
            if peer.replaced.len() > self.record.replaced.len() {
                self.record.replaced.clone_from(&peer.replaced);
            }
        }
    }

    /// Rejects a server of a replaced cluster, and stops this server if its own cluster is replaced.
    ///
    /// Only a connection that this server has dialed can stop it. A recovered copy of a directory,
    /// as in a drill, is therefore harmless at any address that is not a member's.
    pub(super) fn check_not_replaced(
        &mut self,
        theirs: &Greeting,
        dialed: Option<Identity>,
    ) -> Result<(), Failure> {
        let Some(node) = theirs.hello.node else { return Ok(()) };
        if [Some(Identity::Unverified), Some(Identity::Node(node))].contains(&dialed)
            && let Some(replaced) = replacement(theirs, &self.greeting)
        {
            let kept = replaced.kept.index;
            let own = match self.repair.is_stand_in {
                true => "data is corrupt".into(),
                false => format!("log ends at entry {}", self.node().last().index),
            };
            let is_left_out = replaced.lost.contains(&self.node().id())
                || !theirs.hello.disks.contains_key(&self.node().id());
            let advice = match is_left_out {
                true => {
                    "If you need this node's data, take a backup of its directory. Then start \
                         it with --join in an empty directory"
                }
                false => {
                    "The recovery has not converted this directory; stop the other survivors, \
                     and repeat the command"
                }
            };
            self.failure.get_or_insert(Error::Halted(format!(
                "{node} reports that a recovery has replaced this cluster and kept its log up to \
                 entry {kept}; this node's {own}. {advice}"
            )));
        }
        replacement(&self.greeting, theirs).map_or(Ok(()), |_| {
            let why = format!(
                "{node} still belongs to the cluster that a recovery has replaced; stop it, and \
                 start it with --join in an empty directory"
            );
            Err(Failure::new(FailureKind::Foreign, why))
        })
    }
}
